//! Samples the topics that a group may not split before that, and stores the result in the group's settings.
//!
//! [`Node::due_trials`](anabranch_core::node::Node::due_trials) says which they are.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anabranch_advice::survey::{Evidence, Log, SAMPLE_BYTES, TopicTrial};
use anabranch_core::elastic::SignKind;
use anabranch_core::group::Topics;
use anabranch_core::node::{DueTrial, Requested};
use anabranch_core::ordering::{
    MessageType, OrderBy, OrderSettings, OrderingKey, TrialResult, rejection_text,
};

use super::message_types::Discovery;
use crate::admin::custody::store_with;
use crate::admin::signs::{accepted, logs_of, survey};
use crate::broker::Broker;
use crate::broker::backend::KafkaOffsets;
use crate::support::on_thread;

/// A topic with fewer records that have the ordering key is sampled again when it has twice as many.
const ENOUGH_RECORDS: u64 = 500;

/// No further trial of a round begins after so long.
const ROUND_TIME: Duration = Duration::from_secs(1);

/// A trial without a result is repeated after the first of these times, which doubles up to the second.
const RETRY_MIN: Duration = Duration::from_secs(1);
const RETRY_MAX: Duration = Duration::from_secs(300);

/// A topic of a group under an ordering key.
type Subject = (String, String, OrderingKey);

/// The last attempts of the trials that are still due.
#[derive(Default)]
pub(super) struct Attempts(BTreeMap<Subject, Attempt>);

struct Attempt {
    at: Instant,
    pause: Duration,
    /// The sum of the topic's end offsets, if it had no record.
    empty_at: Option<u64>,
    /// Whether a sign was reported.
    has_reported: bool,
}

/// A trial that is due, with the group's lag in its topic.
pub(super) struct Due {
    pub(super) group: String,
    pub(super) trial: DueTrial,
    pub(super) lag: u64,
}

/// The sample of one topic.
struct Sampled {
    /// `None` if no record was read.
    trial: Option<TopicTrial>,
    /// The number of offsets that the topic has, and the sum of its end offsets.
    offsets: u64,
    ends: u64,
}

/// What a sample decides.
#[derive(Debug, Default, PartialEq, Eq)]
struct Decision {
    result: Option<TrialResult>,
    /// The messages to approve where the ordering key has none yet; `None` if the sample vouches for none.
    messages: Option<Vec<MessageType>>,
    /// The texts of the signs that count.
    signs: Vec<String>,
}

impl Due {
    fn subject(&self) -> Subject {
        (
            self.group.clone(),
            self.trial.topic.clone(),
            self.trial.key.clone(),
        )
    }
}

impl Attempts {
    /// Runs one round, with the longest backlogs first. Returns the signs that are to be reported.
    pub(super) async fn run(&mut self, broker: &Arc<Broker>, mut all: Vec<Due>) -> Vec<Discovery> {
        let subjects = BTreeSet::from_iter(all.iter().map(Due::subject));
        self.0.retain(|subject, _| subjects.contains(subject));
        all.retain(|due| {
            self.0.get(&due.subject()).is_none_or(|last| {
                last.at.elapsed() >= last.pause || last.empty_at.is_some_and(|ends| ends != due.trial.ends)
            })
        });
        all.sort_by_key(|due| Reverse(due.lag));
        let began = Instant::now();
        let mut discoveries = Vec::new();
        for due in all.iter().take_while(|_| began.elapsed() < ROUND_TIME) {
            let last = self.0.remove(&due.subject());
            let sampled = sample(broker, due).await;
            let kinds = broker.with(|core| accepted(core.node(), &due.group));
            let decision = sampled
                .as_ref()
                .map(|sampled| decide(&due.trial, sampled, &kinds));
            let decision = decision.unwrap_or_default();
            let is_stored = store(broker, due, &decision).await;
            let has_reported = last.as_ref().is_some_and(|last| last.has_reported);
            if !has_reported {
                discoveries.extend(discoveries_of(due, &decision));
            }
            let is_empty = sampled.is_some_and(|sampled| sampled.offsets == 0);
            let has_progress = is_stored && decision.result.is_some();
            let last = last.filter(|last| !has_progress && last.empty_at.is_some() == is_empty);
            let attempt = Attempt {
                at: Instant::now(),
                pause: last.map_or(RETRY_MIN, |last| RETRY_MAX.min(2 * last.pause)),
                empty_at: is_empty.then_some(due.trial.ends),
                has_reported: has_reported || !decision.signs.is_empty(),
            };
            self.0.insert(due.subject(), attempt);
        }
        discoveries
    }
}

/// Takes the sample of `group enable`. Returns `None` if the topic cannot be described.
async fn sample(broker: &Arc<Broker>, due: &Due) -> Option<Sampled> {
    let group = due.group.clone();
    let DueTrial { topic, key, .. } = due.trial.clone();
    broker.backend.refresh_topic(&topic).await.ok()?;
    let broker = Arc::clone(broker);
    let read = move || {
        let (mut logs, is_compacted) = broker.with(|core| {
            let node = core.node();
            let is_compacted = node.partitions().is_compacted(node.topic_by_name(&topic)?.id);
            Some((logs_of(node, &group, &topic, &KafkaOffsets::new())?, is_compacted))
        })?;
        // The group may be past the last record of the message that the field numbers were meant for.
        for log in logs.iter_mut().filter(|_| key.reads_protobuf()) {
            log.committed = None;
        }
        let sum = |of: fn(&Log) -> u64| logs.iter().map(of).fold(0, u64::saturating_add);
        let offsets = sum(|log| log.offsets.end.saturating_sub(log.offsets.start));
        let ends = sum(|log| log.offsets.end);
        let topics = BTreeSet::from([topic.clone()]);
        let evidence = Evidence {
            survey: survey(&broker, [(topic.clone(), logs)].into(), SAMPLE_BYTES),
            compacted: BTreeSet::from_iter(is_compacted.then(|| topic.clone())),
            ..Evidence::default()
        };
        let order_by: OrderBy = key.as_str().parse().ok()?;
        let mut trial = evidence.report(&topics, &order_by, 0).trials.remove(&topic);
        // A read that failed may have left out the very records with a sign.
        let has_error = evidence
            .survey
            .topics
            .values()
            .any(|sample| sample.error.is_some());
        let is_enough = |trial: &TopicTrial| trial.present as u64 >= ENOUGH_RECORDS;
        trial.take_if(|trial| has_error && trial.signs.is_empty() && !is_enough(trial));
        Some(Sampled { trial, offsets, ends })
    };
    on_thread(read).await?
}

/// Judges a sample. `accepted` are the kinds of signs in the group's settings.
fn decide(due: &DueTrial, sampled: &Sampled, accepted: &BTreeSet<SignKind>) -> Decision {
    let Some(trial) = &sampled.trial else {
        return Decision::default();
    };
    let signs = trial.signs.iter();
    let counted = signs.filter(|sign| !due.has_acceptance || !accepted.contains(&sign.kind));
    let mut signs = Vec::from_iter(counted.map(|sign| sign.text.clone()));
    if trial.missing > 0 && !due.has_acceptance && accepted.contains(&SignKind::MissingKeys) {
        signs.push(format!(
            "records of {} lack the ordering key {}, and the slices of this group do not merge at such records",
            due.topic, due.key
        ));
    }
    let records = (trial.present + trial.missing) as u64;
    let estimate = sampled.offsets.saturating_mul(trial.present as u64) / records;
    let result = if !signs.is_empty() {
        TrialResult::Rejected
    } else if trial.present == 0 {
        return Decision::default();
    } else if estimate >= ENOUGH_RECORDS {
        TrialResult::Passed
    } else {
        TrialResult::PassedUpTo(sampled.ends.saturating_add(records.min(ENOUGH_RECORDS)))
    };
    Decision {
        result: due.needs_result.then_some(result),
        messages: signs.is_empty().then(|| trial.messages.oldest.clone()),
        signs,
    }
}

/// Returns whether the decision is durable.
async fn store(broker: &Arc<Broker>, due: &Due, decision: &Decision) -> bool {
    if decision.result.is_none() && decision.messages.is_none() {
        return false;
    }
    let DueTrial { topic, key, .. } = &due.trial;
    let record = |settings: &mut OrderSettings| {
        if let Some(result) = decision.result {
            settings.record(topic, key, result);
        }
        if let Some(mut messages) = decision.messages.clone() {
            let approved = settings.messages(topic).unwrap_or_default();
            messages.retain(|new| approved.iter().all(|old| old.alternative() != new.alternative()));
            settings.approve(topic, key, &messages);
        }
    };
    let stored = store_with(broker, Requested::Nothing, |node| {
        Ok(node.record_trial(&due.group, record))
    });
    stored.await.is_ok()
}

fn discoveries_of(due: &Due, decision: &Decision) -> Vec<Discovery> {
    let DueTrial { topic, key, .. } = &due.trial;
    if decision.signs.is_empty() {
        return Vec::new();
    }
    let consequence = if due.trial.needs_result {
        format!("topic {topic} {}", rejection_text(topic, key))
    } else {
        format!(
            "no Protobuf message of topic {topic} is approved for the ordering key {key}, since its records show a sign \
             against that. Slices merge at its records; `anabranch group enable --dry-run` says more"
        )
    };
    let discovery = |text, is_in_settings| Discovery {
        group: due.group.clone(),
        topic: topic.clone(),
        key: key.clone(),
        text,
        is_in_settings,
    };
    let signs = decision.signs.iter();
    let signs = signs.map(|text| discovery(format!("a sign against a split: {text}"), false));
    Vec::from_iter(signs.chain([discovery(consequence, due.trial.needs_result)]))
}

#[cfg(test)]
mod tests {
    use anabranch_advice::survey::SampledMessages;
    use anabranch_core::elastic::Sign;

    use super::*;

    /// A topic all of whose records were sampled, in a group that has accepted `ordering-key` and `missing-keys`.
    struct Case {
        present: usize,
        missing: usize,
        has_sign: bool,
        has_acceptance: bool,
    }

    impl Case {
        fn result(&self) -> Option<TrialResult> {
            let key: OrderingKey = "value:/id".parse().unwrap();
            let due = DueTrial {
                topic: "t".to_owned(),
                key: key.clone(),
                ends: 0,
                needs_result: true,
                has_acceptance: self.has_acceptance,
            };
            let sign = Sign {
                kind: SignKind::OrderingKey,
                text: String::new(),
            };
            let trial = TopicTrial {
                key,
                present: self.present,
                missing: self.missing,
                signs: Vec::from_iter(self.has_sign.then_some(sign)),
                messages: SampledMessages::default(),
            };
            let offsets = (self.present + self.missing) as u64;
            let sampled = Sampled {
                trial: Some(trial),
                offsets,
                ends: offsets,
            };
            decide(
                &due,
                &sampled,
                &[SignKind::MissingKeys, SignKind::OrderingKey].into(),
            )
            .result
        }
    }

    #[test]
    fn only_enough_records_with_the_key_pass_for_good_and_an_acceptance_counts_only_where_it_was_meant() {
        let case = |present, missing, has_sign, has_acceptance| Case {
            present,
            missing,
            has_sign,
            has_acceptance,
        };
        for (case, expected) in [
            (case(500, 0, false, false), Some(TrialResult::Passed)),
            (case(20, 0, false, false), Some(TrialResult::PassedUpTo(40))),
            (case(20, 0, true, false), Some(TrialResult::Rejected)),
            (case(500, 0, true, true), Some(TrialResult::Passed)),
            (case(500, 1, false, false), Some(TrialResult::Rejected)),
            (case(20, 980, false, true), Some(TrialResult::PassedUpTo(1_500))),
            (case(0, 1_000, false, true), None),
        ] {
            assert_eq!(case.result(), expected);
        }
    }
}
