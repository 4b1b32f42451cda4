//! Passes durable changes of groups on to the oracles that watch divided cursors, one by one, since a crash may come after
//! any; and sees what has happened.

use anabranch_core::cursor::{Cursor, CursorChange, Edit, SliceIdsChange};
use anabranch_core::elastic::{Cause, Decision, Kind, Outcome, WhyNot};
use anabranch_core::group::GroupChange;
use anabranch_core::node::Node;

use super::batches::Batches;
use super::callbacks::Callbacks;
use super::chains::Chains;
use super::commits::{Commits, FORWARD, Key};
use super::deferrals::{self, Deferrals};
use super::delivery::Delivery;
use super::enabling::{self, Enabling};
use super::epochs::Epochs;
use super::exemptions::{Exemption, Exemptions};
use super::ledger::Ledger;
use super::log_start::LogStart;
use super::marks::Marks;
use super::metadata::Metadata;
use super::outside::Outside;
use super::placement::Placement;
use super::progress::{Causes, Facts, Progress};
use super::queues::Queues;
use super::removals::Removals;
use super::rewinds::Scope;
use super::rising::Rising;
use super::slices::Slices;
use super::starts::Starts;
use super::steering::Steering;
use super::story::{self, Story};
use super::strangers::Strangers;
use super::tenants::Tenants;
use super::truth::{Records, Truth};
use super::{Oracles, Verdict, Violation, slots};
use crate::message::Tp;
use crate::sights::Sight;

/// The sentence about decisions.
pub const REPLAYED: &str = "the recorded inputs of a decision lead to it again";

/// Those who watch.
#[derive(Debug)]
#[expect(missing_docs, reason = "each field is the oracle of the module of its name")]
pub struct Watch<'a> {
    pub decisions: &'a mut crate::fingerprint::Digest,
    pub epochs: &'a mut Epochs,
    pub progress: &'a mut Progress,
    pub slices: &'a mut Slices,
    pub outside: &'a mut Outside,
    pub delivery: &'a mut Delivery,
    pub log_start: &'a LogStart,
    /// The names of the topics that Kafka has deleted.
    pub deleted_in_kafka: &'a std::collections::BTreeMap<anabranch_core::ids::TopicId, String>,
    pub strangers: &'a Strangers,
    pub enabling: &'a Enabling,
    pub ledger: &'a Ledger,
    pub tenants: &'a mut Tenants,
    pub replays: &'a mut super::replays::Replays,
    pub queues: &'a mut Queues,
    pub story: &'a mut Story,
    pub batches: &'a Batches,
    pub callbacks: &'a mut Callbacks,
    pub rising: &'a mut Rising,
    pub starts: &'a mut Starts,
    pub steering: &'a mut Steering,
    pub commits: &'a mut Commits,
    pub chains: &'a mut Chains,
    pub deferrals: &'a mut Deferrals,
    pub removals: &'a mut Removals,
    pub marks: &'a mut Marks,
    pub metadata: &'a mut Metadata,
    pub exemptions: &'a mut Exemptions,
    /// What is seen.
    pub sights: &'a mut Vec<Sight>,
    /// The step of the run.
    pub step: u64,
    /// Its time, in milliseconds since the start of the run.
    pub now_ms: u64,
}

impl Oracles {
    /// Everything up to this entry is durable; after a restart, and nothing else.
    pub fn committed(&mut self, upto: u64, is_restart: bool) {
        self.excuse_resets();
        let mut watch = Watch {
            now_ms: self.ms_at(self.step),
            removals: &mut self.removals,
            decisions: &mut self.decisions,
            epochs: &mut self.epochs,
            progress: &mut self.progress,
            slices: &mut self.slices,
            outside: &mut self.outside,
            queues: &mut self.queues,
            story: &mut self.story,
            sights: &mut self.sights,
            callbacks: &mut self.callbacks,
            rising: &mut self.rising,
            starts: &mut self.starts,
            steering: &mut self.steering,
            commits: &mut self.commits,
            chains: &mut self.chains,
            deferrals: &mut self.deferrals,
            marks: &mut self.marks,
            metadata: &mut self.metadata,
            exemptions: &mut self.exemptions,
            delivery: &mut self.delivery,
            log_start: &self.log_start,
            deleted_in_kafka: &self.deleted_in_kafka,
            strangers: &self.strangers,
            enabling: &self.enabling,
            ledger: &self.ledger,
            tenants: &mut self.tenants,
            replays: &mut self.replays,
            batches: &self.batches,
            step: self.step,
        };
        let verdict = match is_restart {
            true => self.replay.recovered(upto, &mut watch),
            false => self.replay.committed(upto, &mut watch),
        };
        self.judge(verdict);
        self.tenants.note_late_continuations(self.replay.node());
        self.judge(self.check_not_passed());
    }
}

impl Watch<'_> {
    /// Checks the removals of a durable change, and the offsets that it stores as whole cursors. `node` is the state before the change.
    pub(super) fn changing(&mut self, node: &Node, truth: &Truth, change: &GroupChange) -> Verdict {
        self.removals.changing(node, change, self.step, self.now_ms)?;
        let GroupChange::Cursors { group, cursors } = change else {
            return Ok(());
        };
        let found = node.groups().groups().get(group);
        for (topic, partition, cursor) in cursors {
            let key = (group.clone(), (*topic, *partition));
            let offset = cursor.outside_view(None).offset;
            let before = found.and_then(|group| group.cursors.get(&key.1));
            self.deferrals.check_command(node, &key, cursor)?;
            if let (Cursor::Divided(_), Some(before)) = (cursor, before) {
                let none = Records::default();
                let facts = Facts {
                    records: truth.of(key.1).unwrap_or(&none),
                    delivery: self.delivery,
                    start: start_of(node, self.log_start, key.1),
                };
                deferrals::check_unchanged(&key, before, cursor, &facts)?;
                if before.outside_view(None).offset <= offset {
                    continue;
                }
            }
            let before = before.map(|cursor| cursor.outside_view(None).offset);
            if before <= Some(offset) {
                // A node asks Kafka for the log start by name, which a new topic may have taken meanwhile.
                let name = self.deleted_in_kafka.get(topic);
                let successor = name.and_then(|name| node.topic_by_name(name));
                let successor = successor.map_or(key.1, |topic| (topic.id, *partition));
                let start = |tp| start_of(node, self.log_start, tp);
                if (offset <= start(key.1).max(start(successor))
                    || self.queues.resets.is_unwanted(&key, offset))
                    && self.commits.set_by_broker(&key, offset, self.step)
                {
                    self.exemptions.note(Exemption::OffsetAtLogStart);
                } else if before.is_none()
                    && self.tenants.has_ever_braked(group)
                    && self.delivery.gap(&key, start(key.1), offset).is_none()
                    && self.commits.set_by_broker(&key, offset, self.step)
                {
                    self.exemptions.note(Exemption::OffsetAtFirstPosition);
                }
            } else if !self.commits.rewinds.take_reset(&key, offset) {
                if !self.commits.rewinds.take(&key, Scope::Unsplit, Some(offset)) {
                    let detail = format!("{key:?}: from {before:?} back to {offset}");
                    return Err(Violation::new(FORWARD, detail).about(&key));
                }
                self.exemptions.note(Exemption::CommitFell);
            }
        }
        Ok(())
    }

    /// A change of a group is durable and made.
    pub(super) fn changed(&mut self, node: &Node, truth: &mut Truth, change: &GroupChange) -> Verdict {
        self.story.group_changed(self.step, change);
        self.starts.changed(node, change);
        self.metadata.changed(node, change, self.step);
        self.observe_deferral(node, change);
        match change {
            GroupChange::CursorEdits {
                group,
                topic,
                partition,
                changes,
            } => {
                let key = (group.clone(), (*topic, *partition));
                let verdict = self.edited(node, truth, &key, changes);
                if let Some(cursor) = node.groups().cursor_of(group, key.1) {
                    self.deferrals.stored(&key, cursor, self.step, false);
                    truth.set_placement(&key, Placement::of(cursor));
                }
                verdict.map_err(|violation| violation.about(&key))
            }
            GroupChange::Cursors { group, cursors } => {
                for (topic, partition, cursor) in cursors {
                    let key = (group.clone(), (*topic, *partition));
                    let offset = cursor.outside_view(None).offset;
                    self.deferrals.stored(&key, cursor, self.step, true);
                    truth.set_placement(&key, Placement::of(cursor));
                    if let Cursor::Divided(split) = cursor {
                        self.story.add(self.step, Some(&key), || story::replaced(split));
                        slots::check(&key, split)?;
                        self.progress.replaced(&key, split);
                        self.outside.durable(&key, Some(cursor), self.step, false);
                    } else if self.progress.was_divided(&key) {
                        self.progress.set(&key, offset);
                        self.outside.durable(&key, Some(cursor), self.step, false);
                    } else {
                        self.outside.committed_unsplit(&key, offset);
                    }
                }
                Ok(())
            }
            GroupChange::CursorsGone { group, partitions } => {
                for tp in partitions {
                    let key = (group.clone(), *tp);
                    if self.progress.was_divided(&key) {
                        self.outside.durable(&key, None, self.step, true);
                    }
                }
                Ok(())
            }
            GroupChange::SliceIds {
                topic,
                partition,
                changes,
                ..
            } => {
                for change in changes {
                    if let SliceIdsChange::Retired { ids, at_ms } = change {
                        self.slices.rested.retired((*topic, *partition), ids, *at_ms);
                        self.sights.push(Sight::IdsRetired);
                    }
                }
                Ok(())
            }
            GroupChange::Shared {
                group,
                topic,
                partition,
                sharers,
            } => {
                self.steering
                    .shared((group.clone(), (*topic, *partition)), sharers);
                Ok(())
            }
            GroupChange::NeverSplit {
                group,
                reason: Some(reason),
            } => {
                let cause = self.marks.marked(node, group, reason)?;
                self.exemptions.note(cause);
                self.sights.push(Sight::MarkedNeverSplit);
                Ok(())
            }
            GroupChange::NeverSplit { reason: None, .. } | GroupChange::Gone { .. } => {
                self.marks.cleared(change.group());
                Ok(())
            }
            GroupChange::Decided { group, decision } => {
                self.decisions.add_bytes(&decision.encode());
                self.enabling.check_decision(node, group, decision)?;
                self.strangers.decided(node, group, decision)?;
                self.decided(decision)
            }
            GroupChange::Refused { refusal, .. } => match refusal.replay() {
                Outcome::Refused { why_not, about }
                    if why_not == refusal.why_not && about == refusal.about =>
                {
                    self.decisions.add_bytes(&refusal.encode());
                    self.sights.extend(refused(&refusal.why_not));
                    Ok(())
                }
                other => Err(Violation::new(REPLAYED, format!("{refusal:?} is {other:?}"))),
            },
            _ => Ok(()),
        }
    }

    fn edited(&mut self, node: &Node, truth: &Truth, key: &Key, edits: &[CursorChange]) -> Verdict {
        let Some(cursor) = node
            .groups()
            .groups()
            .get(&key.0)
            .and_then(|group| group.cursors.get(&key.1))
        else {
            return Ok(());
        };
        for change in edits {
            self.story.add(self.step, Some(key), || story::edit(&change.edit));
        }
        if let Cursor::Divided(divided) = cursor {
            slots::check(key, divided)?;
            let may_fall = |to| {
                to >= self.log_start.highest(key.1)
                    || self.commits.rewinds.allows(key, Scope::Slice, Some(to))
                    || self.commits.awaits_since_in_log(key, to)
            };
            self.chains.edited(key, edits, divided, may_fall)?;
            if divided.chains().any(|(_, chain)| chain.slices().len() > 2) {
                self.sights.push(Sight::ChainOfMany);
            }
        }
        let named = self.slices.edited(key, edits, &Placement::of(cursor), self.step);
        // A node that drops a topic which Kafka has deleted may crash after its ids, and the next one may use them again.
        if !self.deleted_in_kafka.contains_key(&key.1.0) {
            named?;
        }
        let is_key_reset = self.own_slots_edited(truth, key, edits, cursor)?;
        let none = Records::default();
        let facts = Facts {
            records: truth.in_group(key).unwrap_or(&none),
            delivery: self.delivery,
            start: start_of(node, self.log_start, key.1),
        };
        let is_unsplit = matches!(cursor, Cursor::Plain(_));
        let must_end = if is_unsplit {
            self.why_split_must_end(node, key)
        } else {
            self.marks.is_marked(&key.0).then_some(Exemption::EndForMark)
        };
        let has_members = !node.groups().groups()[&key.0].is_empty();
        if is_unsplit
            && has_members
            && self
                .commits
                .rewinds
                .is_reset_to(key, cursor.outside_view(None).offset)
        {
            self.rising.excuse(key, Exemption::FallAfterRewind);
        }
        let mut causes = Causes {
            rewinds: &mut self.commits.rewinds,
            must_end,
            may_delete: node.topic_by_id(key.1.0).is_none() || node.groups().groups()[&key.0].is_empty(),
            used: self.exemptions,
        };
        let steered = self.progress.edited(key, edits, cursor, &mut causes, &facts)?;
        self.sights.extend(steered);
        self.outside
            .durable(key, Some(cursor), self.step, is_key_reset || steered.is_some());
        if is_unsplit && (must_end.is_some() || Self::is_switched_off(node, key)) {
            self.rising.had_to_unsplit(key);
        }
        let is_reset = steered == Some(Sight::DivisionReset);
        for edit in edits.iter().map(|change| &change.edit) {
            self.sights.extend(seen(edit, is_reset));
        }
        Ok(())
    }

    /// Shows the oracle of deferrals what a durable change means for a group that an operator has asked to defer.
    fn observe_deferral(&mut self, node: &Node, change: &GroupChange) {
        let id = change.group();
        let Some(group) = node
            .groups()
            .groups()
            .get(id)
            .filter(|_| self.deferrals.watches(id))
        else {
            return;
        };
        if matches!(change, GroupChange::MemberGone { .. }) {
            self.deferrals.meets(Some(id), Sight::MemberLostWhileDeferring);
        }
        let mut keys = group.cursors.keys().map(|tp| (id.to_owned(), *tp));
        let must_merge = keys
            .any(|key| self.why_split_must_end(node, &key).is_some() || Self::is_switched_off(node, &key));
        let is_disabled = enabling::is_disabled(node, id) || Strangers::reads_compacted_topic(node, id);
        // A member that commits its last offset reaches the boundary only with a later record.
        if must_merge || is_disabled || self.outside.last_offset_groups.contains(id) {
            self.deferrals.cancelled(id);
        }
        self.deferrals.observe(node, id, must_merge, self.step);
    }

    /// Returns why a split must end even if that repeats records, or `None` if it need not.
    fn why_split_must_end(&self, node: &Node, (group, tp): &Key) -> Option<Exemption> {
        let consumer = node
            .groups()
            .groups()
            .get(group)
            .and_then(|group| group.consumer());
        if self.marks.is_marked(group) {
            Some(Exemption::EndForMark)
        } else if consumer.is_some_and(|consumer| self.strangers.unfit(consumer).is_some()) {
            Some(Exemption::EndForClient)
        } else {
            self.slices.may_be_out_of_ids(*tp).then_some(Exemption::EndForIds)
        }
    }

    /// Returns whether the operator has asked for log offsets in a partition.
    fn is_switched_off(node: &Node, (group, tp): &Key) -> bool {
        let group = node.groups().groups().get(group);
        let has_mode = |topic, modes: &[&str]| {
            let mode = node
                .topic_by_id(topic)
                .and_then(|topic| topic.configs.get("elastic.mode"));
            mode.is_some_and(|mode| modes.contains(&mode.as_str()))
        };
        // A topic that is switched off takes those with it that are co-partitioned with it.
        let mut others = group.into_iter().flat_map(|group| group.cursors.keys());
        has_mode(tp.0, &["off", "queues"]) || others.any(|other| has_mode(other.0, &["off"]))
    }

    fn decided(&mut self, decision: &Decision) -> Verdict {
        self.sights.extend(match decision.change.kind {
            _ if decision.cause.is_for_keepers() => Some(Sight::MovedForKeepers),
            // Whole partitions are placed by the assignor.
            Kind::Balance => None,
            Kind::Split => Some(Sight::Split),
            Kind::Steal => Some(Sight::Stolen),
            Kind::Isolate => Some(Sight::Isolated),
            Kind::Merge => Some(Sight::Merged),
            Kind::Return => Some(Sight::TransitReturned),
            Kind::Fold => Some(Sight::Folded),
            Kind::Plain => Some(Sight::MadePlain),
        });
        match decision.replay() {
            Some(Outcome::Change(change)) if change == decision.change => Ok(()),
            None if !matches!(
                decision.cause,
                Cause::Load | Cause::Standing | Cause::Operator | Cause::Drill
            ) =>
            {
                Ok(())
            }
            other => Err(Violation::new(REPLAYED, format!("{decision:?} is {other:?}"))),
        }
    }
}

fn refused(why_not: &WhyNot) -> Option<Sight> {
    match why_not {
        WhyNot::Paused => Some(Sight::RefusedPaused),
        WhyNot::SlicesMax { .. } => Some(Sight::RefusedBeyondMax),
        WhyNot::NeverCommits => Some(Sight::RefusedWithoutCommits),
        _ => None,
    }
}

fn seen(edit: &Edit, is_reset: bool) -> Option<Sight> {
    match edit {
        Edit::Divide { .. } => Some(Sight::Divided),
        Edit::Succeed { transit, .. } if !transit.is_empty() => Some(Sight::Released),
        Edit::Advance { opened, .. } if !opened.is_empty() => Some(Sight::FenceOpened),
        Edit::Plain { .. } if !is_reset => Some(Sight::PlainAgain),
        _ => None,
    }
}

/// Below this, records of a partition are deleted, or are about to be.
pub(super) fn start_of(node: &Node, log_start: &LogStart, tp: Tp) -> i64 {
    let log = node
        .topic_by_id(tp.0)
        .and_then(|topic| topic.log(tp.1))
        .and_then(|log| node.log(log));
    let decided = log.map_or(0, anabranch_core::log::Log::decided_start);
    decided.max(log_start.allowed(tp))
}
