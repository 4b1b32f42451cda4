//! Watches for what the sample of `group enable` could not show, and reports it in the log, in the group's history
//! and in `group explain`. It changes nothing in a group but the settings that say where its ordering keys hold.
//!
//! - Topics on which an ordering key was not tried. The group does not split them before that (`trials`).
//! - Records that slices have delivered without their ordering key, if the operator accepts that. The engine counts them.
//! - Records of a second Protobuf message, in which the ordering key's field number means something else (`approvals`,
//!   `message_types`).
//! - The signs in the next records of any other topic that comes later, and of each topic at its first split in this
//!   process. Those are only reported.

mod approvals;
mod message_types;
mod trials;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Unbounded};
use std::ops::ControlFlow;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anabranch_advice::survey::{Log, RecordSignKind};
use anabranch_core::elastic::{Mode, RecordOrder};
use anabranch_core::group::Topics;
use anabranch_core::group::history::{Event, EventKind};
use anabranch_core::ids::TopicId;
use anabranch_core::node::Node;
use anabranch_core::ordering::{OrderBy, OrderingKey, SETTING};
use anabranch_engine::split_topics::MissingKeys;

use super::health::plural;
use super::signs::{logs_of, survey};
use super::state::Admin;
use super::visibility::Visibility;
use crate::broker::Broker;
use crate::broker::backend::KafkaOffsets;
use crate::support::on_thread;
use approvals::Approvals;
use message_types::{Discovery, MessageTypes};
use trials::Attempts;

const INTERVAL: Duration = Duration::from_secs(1);

/// Further records without their ordering key are reported after so long.
const REPORT_INTERVAL: Duration = Duration::from_secs(3_600);

/// A sample has the records that the group reads next in one partition, so it costs few reads of its own.
const SAMPLE_OFFSETS: u64 = 1_024;
const SAMPLE_BYTES: u64 = 3 << 20;

/// A smaller sample is taken again when the partition has twice as many records.
const ENOUGH_OFFSETS: u64 = 500;

/// The most samples in one round, and the most sentences on one group.
const SAMPLES_MAX: usize = 4;
const SENTENCES_MAX: usize = 10;

/// A stored history has no kind for these entries, so they are pauses with a topic, which no other pause has.
const STORED_KIND: EventKind = EventKind::Pause;

/// Returns the kind under which an event is shown.
pub(super) fn kind_of(event: &Event) -> &'static str {
    if event.kind == STORED_KIND && !event.topic.is_empty() {
        "order"
    } else {
        event.kind.code()
    }
}

/// Describes records without their ordering key, in sentences without the last full stop.
pub(super) fn missing_text(topic: &str, missing: &MissingKeys) -> String {
    let (partition, offset) = missing.latest;
    format!(
        "the ordering key {} was missing in {} that a split of {topic} delivered, the latest at offset {offset} of \
         {topic}-{partition}. Such records kept no order with the others; add an alternative to {SETTING}, or correct \
         the producer",
        missing.key,
        plural(missing.records, "record")
    )
}

/// What is known of the topics of each group that has settings, or has been split.
#[derive(Default)]
pub(super) struct OrderWatch(Mutex<BTreeMap<String, WatchedGroup>>);

/// A group under one value of `elastic.order.by`.
#[derive(Default)]
struct WatchedGroup {
    order_by: OrderBy,
    topics: BTreeMap<String, WatchedTopic>,
}

#[derive(Default)]
struct WatchedTopic {
    /// Whether the group did not read it when its ordering keys were first seen.
    is_later: bool,
    /// Whether the group still reads it.
    is_read: bool,
    /// The offsets of its last sample.
    sampled: u64,
    /// Whether it had been split by then.
    was_split: bool,
    /// Sentences without the last full stop.
    findings: Vec<String>,
    /// The same of its trial and of unrelated Protobuf messages, which no later sample takes back.
    discoveries: Vec<String>,
}

/// A topic of which a sample is due.
struct Due {
    group: String,
    topic: String,
    log: Log,
    key: Option<OrderingKey>,
    is_compacted: bool,
    is_split: bool,
}

/// When the records without their ordering key were last reported, and how many there were in all.
type Reported = BTreeMap<(String, TopicId), (Instant, u64)>;

/// Watches for as long as it is polled.
pub(crate) async fn run(admin: Admin, broker: Arc<Broker>) {
    let mut reported = Reported::new();
    let mut message_types = MessageTypes::default();
    let mut approvals = Approvals::default();
    let mut attempts = Attempts::default();
    loop {
        tokio::time::sleep(INTERVAL).await;
        let is_idle = broker.with(|core| {
            core.node().state().configured_groups() == 0 && core.engine.split_topics().iter().next().is_none()
        });
        if is_idle {
            admin.order_watch().groups().clear();
            continue;
        }
        let review = {
            let admin = admin.clone();
            let broker = Arc::clone(&broker);
            move || admin.order_watch().review(&broker)
        };
        let (samples, trials) = on_thread(review).await.unwrap_or_default();
        let mut discoveries = attempts.run(&broker, trials).await;
        let admin = admin.clone();
        let broker = Arc::clone(&broker);
        let round = move || {
            discoveries.extend(approvals.review(&broker, admin.registry()));
            for due in &samples {
                admin.order_watch().sample(&broker, due);
            }
            discoveries.extend(message_types.review(&broker, admin.registry()));
            for discovery in discoveries {
                report(&broker, &discovery.group, &discovery.topic, &discovery.text);
                admin.order_watch().remember(discovery);
            }
            (report_missing(&broker, &reported), message_types, approvals)
        };
        (reported, message_types, approvals) = on_thread(round).await.unwrap_or_default();
    }
}

fn report(broker: &Broker, group: &str, topic: &str, text: &str) {
    tracing::warn!(group, "{text}");
    let event = Event::of_topic(STORED_KIND, topic, text);
    broker.group(|groups, topics, now| ((), groups.note(now, topics, group, event)));
}

fn report_missing(broker: &Broker, before: &Reported) -> Reported {
    let counts = broker.with(|core| {
        core.engine.prune_split_topics();
        let all = core.engine.split_topics().iter();
        Vec::from_iter(all.filter_map(|(group, id, missing)| {
            let missing = missing?.clone();
            Some((
                (group.to_owned(), id),
                core.node().topic_by_id(id)?.name.clone(),
                missing,
            ))
        }))
    });
    let reported = counts.into_iter().map(|(key, topic, missing)| {
        let is_current =
            |(at, total): &&(Instant, u64)| *total == missing.total || at.elapsed() < REPORT_INTERVAL;
        let last = before.get(&key).filter(is_current).copied().unwrap_or_else(|| {
            report(broker, &key.0, &topic, &missing_text(&topic, &missing));
            (Instant::now(), missing.total)
        });
        (key, last)
    });
    reported.collect()
}

impl OrderWatch {
    /// Its lock may be taken under the engine's, but not the other way round.
    fn groups(&self) -> MutexGuard<'_, BTreeMap<String, WatchedGroup>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the findings in those of a group's topics that the user may describe.
    pub(super) fn sentences(&self, group: &str, visible: &Visibility) -> Vec<String> {
        let groups = self.groups();
        let topics = groups.get(group).into_iter().flat_map(|group| &group.topics);
        let findings = topics
            .filter(|(name, topic)| topic.is_read && visible.topic(name))
            .flat_map(|(_, topic)| topic.discoveries.iter().chain(&topic.findings));
        let mut sentences = findings.map(|text| {
            let (first, rest) = text.split_at(text.ceil_char_boundary(1));
            format!("{}{rest}.", first.to_uppercase())
        });
        let mut shown = Vec::from_iter(sentences.by_ref().take(SENTENCES_MAX));
        if let more @ 1.. = sentences.count() as u64 {
            shown.push(format!(
                "The group's history has {} like these.",
                plural(more, "more warning")
            ));
        }
        shown
    }

    /// Keeps a discovery for `group explain`, unless the topic has another ordering key by now.
    fn remember(&self, discovery: Discovery) {
        if let Some(group) = self.groups().get_mut(&discovery.group)
            && group.order_by.of_topic(&discovery.topic) == Some(&discovery.key)
            && let Some(topic) = group.topics.get_mut(&discovery.topic)
            && topic.discoveries.len() < SENTENCES_MAX
            && !topic.discoveries.contains(&discovery.text)
            && !discovery.is_in_settings
        {
            topic.discoveries.push(discovery.text);
        }
    }

    /// Follows the topics of all groups. Returns the samples for reports and the trials that are due. May block.
    fn review(&self, broker: &Broker) -> (Vec<Due>, Vec<trials::Due>) {
        let mut split: BTreeMap<String, BTreeSet<TopicId>> = BTreeMap::new();
        let mut ids = BTreeSet::new();
        broker.with(|core| {
            for (group, topic, _) in core.engine.split_topics().iter() {
                split.entry(group.to_owned()).or_default().insert(topic);
            }
            ids.extend(core.node().state().all_group_configs().keys().cloned());
        });
        ids.extend(split.keys().cloned());
        self.groups().retain(|id, _| ids.contains(id));
        let mut due = Vec::new();
        let mut trials = Vec::new();
        let mut after = Unbounded;
        broker.in_paced_portions(|core| {
            let mut groups = self.groups();
            let mut done = 0;
            for id in ids.range::<String, _>((after, Unbounded)) {
                if let Some(state) = core.node().groups().groups().get(id) {
                    let group = groups.entry(id.clone()).or_default();
                    group.update(core.node(), id);
                    if !state.is_empty() {
                        due.extend(group.due(core.node(), id, split.get(id)));
                    }
                    if !group.order_by.is_empty() {
                        trials.extend(due_trials(core.node(), id));
                    }
                    done += state.cursors.len();
                }
                done += 4;
                if broker.ends_portion(done) {
                    after = Excluded(id);
                    return ControlFlow::Continue(());
                }
            }
            ControlFlow::Break(())
        });
        due.retain(|due: &Due| !broker.backend.is_elsewhere(&due.topic));
        due.truncate(SAMPLES_MAX);
        (due, trials)
    }

    /// Samples a topic, and reports its findings if they are the first, or if it is split for the first time.
    fn sample(&self, broker: &Broker, due: &Due) {
        let Due {
            group, topic, key, ..
        } = due;
        let offsets = due.log.offsets.end - due.log.offsets.start;
        let survey = survey(
            broker,
            [(topic.clone(), vec![due.log.clone()])].into(),
            SAMPLE_BYTES,
        );
        let signs = survey.topics[topic].signs(key.as_ref(), due.is_compacted);
        let mut groups = self.groups();
        let Some(watched) = groups.get_mut(group) else {
            return;
        };
        let Some(state) = watched.topics.get_mut(topic) else {
            return;
        };
        // The engine counts missing keys exactly. And many entities look like unique keys in so few records, which
        // the operator has seen and accepted unless the topic came later.
        let signs = signs.into_iter().filter(|sign| {
            state.is_later || !matches!(sign.kind, RecordSignKind::Missing | RecordSignKind::NoRepeats)
        });
        let findings = Vec::from_iter(signs.map(|sign| format!("a sign against a split: {}", sign.text)));
        let is_news = findings.len() > state.findings.len() || due.is_split != state.was_split;
        state.findings.clone_from(&findings);
        state.sampled = offsets;
        state.was_split = due.is_split;
        drop(groups);
        for text in findings.iter().filter(|_| is_news) {
            report(broker, group, topic, text);
        }
    }
}

impl WatchedGroup {
    /// Follows the group's ordering keys and topics.
    fn update(&mut self, node: &Node, id: &str) {
        let order_by = node.order_by(id);
        if order_by != self.order_by {
            self.order_by = order_by;
            self.topics.clear();
        }
        let read = node.share_topics(id);
        // A node knows no topic of a group whose members have left, and they may return with more.
        if read.is_empty() {
            return;
        }
        let is_later = !self.topics.is_empty();
        for name in &read {
            if !self.topics.contains_key(*name) {
                let topic = WatchedTopic {
                    is_later,
                    ..WatchedTopic::default()
                };
                self.topics.insert((*name).to_owned(), topic);
            }
        }
        self.topics.retain(|name, topic| {
            topic.is_read = read.contains(name.as_str());
            // An operator has answered the findings: the records need no order.
            let is_unordered =
                |found: TopicId| node.partitions().record_order(id, found) == RecordOrder::None;
            if !topic.findings.is_empty()
                && self.order_by.of_topic(name).is_none()
                && node
                    .topic_by_name(name)
                    .is_some_and(|found| is_unordered(found.id))
            {
                topic.findings.clear();
                topic.was_split = false;
            }
            topic.is_read || node.topic_by_name(name).is_some()
        });
    }

    /// Iterates over the topics that need a sample. `split` are those that were delivered in slices.
    fn due<'a>(
        &'a self,
        node: &'a Node,
        id: &'a str,
        split: Option<&'a BTreeSet<TopicId>>,
    ) -> impl Iterator<Item = Due> + 'a {
        self.topics.iter().filter_map(move |(name, state)| {
            let topic = node.topic_by_name(name).filter(|_| state.is_read)?.id;
            let is_split = split.is_some_and(|split| split.contains(&topic));
            // Its trial reports the signs of a later topic without an entry.
            if !is_split && (!state.is_later || self.order_by.inherited_by(name).is_some()) {
                return None;
            }
            let topics = node.partitions();
            let key = self.order_by.of_topic(name).cloned();
            let order = topics.record_order(id, topic);
            let is_due = is_split && !state.was_split;
            let needs_order = order == RecordOrder::Key || (key.is_some() && order == RecordOrder::None);
            if (!is_due && state.sampled >= ENOUGH_OFFSETS)
                || !needs_order
                || topics.elastic_mode(id, topic) != Mode::Slices
            {
                return None;
            }
            let log = next_records(logs_of(node, id, name, &KafkaOffsets::new())?)?;
            let has_grown = log.offsets.end - log.offsets.start > 2 * state.sampled;
            (is_due || has_grown).then(|| Due {
                group: id.to_owned(),
                topic: name.clone(),
                log,
                key,
                is_compacted: topics.is_compacted(topic),
                is_split,
            })
        })
    }
}

fn due_trials(node: &Node, group: &str) -> impl Iterator<Item = trials::Due> {
    node.due_trials(group).into_iter().map(move |trial| {
        let logs = logs_of(node, group, &trial.topic, &KafkaOffsets::new());
        trials::Due {
            group: group.to_owned(),
            lag: logs.iter().flatten().map(Log::lag).fold(0, u64::saturating_add),
            trial,
        }
    })
}

/// Returns the offsets that the group reads next in the partition with the most lag, or else that partition's last ones.
fn next_records(logs: Vec<Log>) -> Option<Log> {
    let mut log = logs
        .into_iter()
        .filter(|log| !log.offsets.is_empty())
        .max_by_key(Log::lag)?;
    let start = log
        .position()
        .min(log.offsets.end.saturating_sub(SAMPLE_OFFSETS))
        .max(log.offsets.start);
    log.offsets = start..log.offsets.end.min(start + SAMPLE_OFFSETS);
    Some(log)
}
