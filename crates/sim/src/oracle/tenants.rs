//! Brakes on keys and partitions hold, and hold nothing else up. Keepers are apart from loud keys, and the layout ends.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use anabranch_core::group::{Part, PartBrake};
use anabranch_core::node::Node;

use super::commits::Key;
use super::truth::Barrier;
use super::{Oracles, Verdict, Violation, watch};
use crate::message::Tp;
use crate::record;

/// The sentence about deliveries.
pub const STOPPED: &str =
    "once `suspend` has returned, no member gets a record of that key or partition until `continue`";
/// The sentence about commits.
pub const NOT_PASSED: &str = "no committed offset passes a suspended record";
/// The sentence about the command.
pub const STOPS: &str = "once faults have healed, `suspend` returns";
/// The sentence about the other tenants.
pub const OTHERS_FLOW: &str = "once faults have healed, all records that are not suspended are processed";
/// The sentence about keepers.
pub const APART: &str =
    "once the moves have had their time, a member that reads a loud slot's backlog has no other slots";
/// The sentence about the end.
pub const LAYOUT_ENDS: &str = "once faults have healed and brakes are lifted, the layout for keys ends";
/// The sentence about twins.
pub const SAME_WITHOUT_LOUD_KEY: &str =
    "without a loud key, `elastic.keepers` changes nothing that members see";

/// How long a member may have both kinds of slots, in milliseconds: the session of a dead owner, a commit and two
/// revocations fit into it.
const MIXING_MS_MAX: u64 = 25_000;

/// What the operator is about.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Phase {
    /// Sets and removes brakes.
    #[default]
    Changing,
    /// Removes the limits, and keeps the suspensions.
    Holding,
    /// Removes all brakes.
    Lifting,
}

/// What the operator has last seen of a group.
#[derive(Debug, Default)]
pub struct Status {
    /// Its brakes.
    pub parts: BTreeMap<Part, PartBrake>,
    /// Whether the layout for keys stands in for the planner, or a partition is withheld.
    pub has_layout: bool,
    /// The members that have a loud slot with a backlog, and quiet slots too, and have not been asked to revoke any.
    pub mixing: BTreeSet<String>,
}

/// What the operator has asked for, and was told.
#[derive(Debug, Default)]
pub struct Tenants {
    /// What the operator is about.
    pub phase: Phase,
    /// How often the operator has continued a part.
    pub continuations: u64,
    /// The parts for which `suspend` has returned, by group.
    stopped: BTreeMap<String, BTreeSet<Part>>,
    /// The parts whose latest command does not suspend them, by group. At a node it can take effect long after it was sent.
    continued: BTreeMap<String, BTreeSet<Part>>,
    /// When each group has last had a command for a part, in milliseconds since the start of the run.
    commanded_ms: BTreeMap<String, u64>,
    /// The resets of keys that the operator has asked for: the partition, the key and the offset.
    resets: BTreeSet<(Key, Vec<u8>, i64)>,
    /// The records of batches that cannot be opened, across which a key was reset.
    crossed: BTreeMap<Key, BTreeSet<i64>>,
    statuses: BTreeMap<String, Status>,
    /// Since when each group has had a member with both kinds of slots, in milliseconds since the start of the run.
    mixing_since_ms: BTreeMap<String, u64>,
}

impl Tenants {
    /// Notes that `suspend` has returned.
    pub fn stopped(&mut self, group: &str, part: Part) {
        self.stopped.entry(group.to_owned()).or_default().insert(part);
    }

    /// Returns whether `suspend` has returned for a part, and the operator has not continued it since.
    pub fn has_stopped(&self, group: &str, part: &Part) -> bool {
        self.stopped.get(group).is_some_and(|parts| parts.contains(part))
    }

    /// Notes a command that sets the brake of a part. It need not become durable.
    pub fn commanded(&mut self, group: &str, part: &Part, brake: PartBrake, now_ms: u64) {
        self.commanded_ms.insert(group.to_owned(), now_ms);
        let continued = self.continued.entry(group.to_owned()).or_default();
        if !brake.is_suspended {
            continued.insert(part.clone());
            self.continuations += 1;
        } else if !continued.remove(part) {
            return;
        }
        if let Some(parts) = self.stopped.get_mut(group) {
            parts.remove(part);
        }
    }

    /// Notes a command that resets a key in a partition, or that retention nears a suspended key's records below an offset.
    /// It need not become durable.
    pub fn reset(&mut self, key: Key, value: &[u8], offset: i64) {
        self.resets.insert((key, value.to_vec(), offset));
    }

    /// Returns whether the operator has asked for that.
    pub(super) fn has_reset(&self, key: &Key, value: &[u8], offset: i64) -> bool {
        self.resets.contains(&(key.clone(), value.to_vec(), offset))
    }

    /// Returns whether the operator has asked to discard a record of a key, in any group.
    pub(super) fn has_discarded(&self, tp: Tp, value: &[u8], offset: i64) -> bool {
        let mut resets = self.resets.iter();
        resets.any(|(key, of, to)| key.1 == tp && of == value && offset < *to)
    }

    /// Notes that a key was reset across these records, of batches that cannot be opened.
    pub(super) fn reset_across(&mut self, key: &Key, offsets: impl Iterator<Item = i64>) {
        self.crossed.entry(key.clone()).or_default().extend(offsets);
    }

    /// Returns whether a record is one of those. No broker can take one key's records out of its batch.
    pub(super) fn was_reset_across(&self, key: &Key, offset: i64) -> bool {
        self.crossed.get(key).is_some_and(|all| all.contains(&offset))
    }

    /// Ends the stops that an earlier `continue` has ended only now. `node` is the durable state.
    pub(super) fn note_late_continuations(&mut self, node: &Node) {
        for (group, parts) in &mut self.stopped {
            let continued = self.continued.get(group);
            parts.retain(|part| {
                continued.is_none_or(|continued| !continued.contains(part))
                    || node.groups().brakes(group).part(part).is_suspended
            });
        }
    }

    /// Returns whether the operator has changed the brake of a part of a group after a moment of the run.
    pub fn has_commanded_since(&self, group: &str, since_ms: u64) -> bool {
        self.commanded_ms
            .get(group)
            .is_some_and(|at_ms| *at_ms >= since_ms)
    }

    /// Returns whether the operator has ever braked a part of a group.
    pub fn has_ever_braked(&self, group: &str) -> bool {
        self.commanded_ms.contains_key(group)
    }

    /// Notes what the operator sees of a group, `now_ms` after the start of the run.
    pub fn shown(&mut self, group: &str, status: Status, now_ms: u64) {
        if status.mixing.is_empty() {
            self.mixing_since_ms.remove(group);
        } else {
            self.mixing_since_ms.entry(group.to_owned()).or_insert(now_ms);
        }
        self.statuses.insert(group.to_owned(), status);
    }

    /// Begins to count the time of the moves again.
    pub fn restart(&mut self) {
        self.mixing_since_ms.clear();
    }

    /// Checks that no member of a group has had both kinds of slots for long.
    ///
    /// # Errors
    /// One has.
    pub fn check_apart(&self, group: &str, now_ms: u64) -> Verdict {
        match self.mixing_since_ms.get(group) {
            Some(since_ms) if now_ms - since_ms > MIXING_MS_MAX => {
                let members = &self.statuses[group].mixing;
                let detail = format!("group {group} has mixed since {since_ms} ms, now in {members:?}");
                Err(Violation::new(APART, detail))
            }
            _ => Ok(()),
        }
    }

    /// Checks that no group has a brake or a layout for keys.
    ///
    /// # Errors
    /// One has. That is a violation only once the run has waited long enough.
    pub fn check_ended(&self) -> Verdict {
        let mut statuses = self.statuses.iter();
        match statuses.find(|(_, status)| status.has_layout || !status.parts.is_empty()) {
            Some((group, status)) => Err(Violation::new(LAYOUT_ENDS, format!("group {group}: {status:?}"))),
            None => Ok(()),
        }
    }

    /// Checks that `suspend` has returned for all suspended parts.
    ///
    /// # Errors
    /// It has not. That is a violation only once the run has waited long enough.
    pub fn check_stopped(&self) -> Verdict {
        for (group, status) in &self.statuses {
            if let Some(part) = status.parts.keys().find(|part| !self.has_stopped(group, part)) {
                return Err(Violation::new(STOPS, format!("group {group}: {part:?}")));
            }
        }
        Ok(())
    }

    /// Returns whether `suspend` has returned for a key of a group.
    pub fn has_stopped_key(&self, group: &str) -> bool {
        let mut parts = self.stopped.get(group).into_iter().flatten();
        parts.any(|part| matches!(part, Part::Key(_)))
    }
}

impl Oracles {
    /// Returns the stopped part that a record is of, if there is one.
    fn stopped_part(&self, (group, tp): &Key, offset: i64) -> Option<&Part> {
        let parts = self.tenants.stopped.get(group)?;
        let topic = &self.replay.node().topic_by_id(tp.0)?.name;
        let (id, _) = self.replay.truth().of(*tp)?.at(offset)?;
        parts.iter().find(|part| match part {
            Part::Key(key) => record::ordering_key(id) == Some(key.as_slice()),
            Part::Topic(name) => name == topic,
            Part::Partition(name, partition) => name == topic && *partition == tp.1,
        })
    }

    /// Checks the record at a log offset, which a member begins.
    pub(super) fn check_not_stopped(&self, key: &Key, member: &str, offset: i64) -> Verdict {
        match self.stopped_part(key, offset) {
            Some(part) => {
                let detail = format!("{key:?}: {member} begins the record at {offset}, of {part:?}");
                Err(Violation::new(STOPPED, detail).about(key))
            }
            None => Ok(()),
        }
    }

    /// Checks the durable offsets of the groups with a stopped part. A record that a member has sought past counts as
    /// processed.
    pub(super) fn check_not_passed(&self) -> Verdict {
        let node = self.replay.node();
        let groups = node.groups().groups().iter();
        let has_stopped = |id: &str| self.tenants.stopped.get(id).is_some_and(|all| !all.is_empty());
        for (id, group) in groups.filter(|(id, _)| has_stopped(id)) {
            for (tp, cursor) in &group.cursors {
                let key = (id.clone(), *tp);
                let committed = cursor.outside_view(None).offset;
                let mut next = watch::start_of(node, &self.log_start, *tp);
                while let Some(offset) = self.delivery.gap(&key, next, committed) {
                    if let Some(part) = self.stopped_part(&key, offset) {
                        let detail = format!("{key:?} is at {committed}, after {offset} of {part:?}");
                        return Err(Violation::new(NOT_PASSED, detail).about(&key));
                    }
                    next = offset + 1;
                }
            }
        }
        Ok(())
    }

    /// Returns the offsets of the unprocessed records among `offsets` that no suspension holds up.
    /// A suspended key holds up its own records, and all from a batch that cannot be opened on, which may have some of them.
    /// A record without its key does the same only in a run in which retention never nears.
    pub fn unsuspended(&self, key: &Key, offsets: Range<i64>, nears_retention: bool) -> Vec<i64> {
        let Range { start, end } = offsets;
        let Some(records) = self.replay.truth().of(key.1) else {
            return Vec::new();
        };
        let holds_all = |barrier: &Barrier| match barrier {
            Barrier::Unopened => true,
            Barrier::Keyless => self.work.orders_missing_keys && !nears_retention,
        };
        let mut barriers = records.barriers().range(start..);
        let barrier = barriers
            .find(|(_, barrier)| holds_all(barrier))
            .filter(|_| self.tenants.has_stopped_key(&key.0));
        let end = barrier.map_or(end, |(offset, _)| end.min(*offset));
        let waiting = records.range(start, end).filter(|(offset, _)| {
            !self.delivery.has(key, *offset) && self.stopped_part(key, *offset).is_none()
        });
        waiting.map(|(offset, _)| offset).collect()
    }
}
