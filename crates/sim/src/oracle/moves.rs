//! A group that moves between Kafka and a node loses no record, and works on one side at a time.
//!
//! The moving group has a topic of its own, since Kafka loses records there: no other oracle would hold for it. The
//! offsets in Kafka are checked for all groups.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_core::ids::TopicId;

use super::commits::Key;
use super::exemptions::Exemption;
use super::{Oracles, Verdict, Violation};
use crate::message::Tp;
use crate::record::RecordId;

/// The sentence about the lock.
pub const ONE_SIDE: &str = "members never work in Kafka and at a node at once";
/// The sentence about takeovers and releases.
pub const ONE_READER: &str = "no partition is read in Kafka and at a node at once";
/// The sentence about the mirror.
pub const SAFE_OFFSET: &str = "the offset in Kafka never passes an unprocessed record";
/// The sentence about the end of the lock.
pub const GIVEN_BACK: &str = "a group whose members have left the node is given back to Kafka";
/// The sentence about the cache.
pub const CURRENT: &str =
    "an unsplit partition shows no record that Kafka lost over a second before the Fetch";

/// The time between two heartbeats of a member at a node, in milliseconds.
pub const HEARTBEAT_MS: u64 = 600;

/// The moving group.
pub const GROUP: &str = "movers";
/// Its topic.
pub const TOPIC: &str = "moving";
/// That topic's only partition.
pub const PARTITION: Tp = (TopicId([2; 16]), 0);

/// The group protocol of the moving group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Protocol {
    /// KIP-848 in front of a Kafka without it: the group is held whenever it has members at the node.
    #[default]
    Held,
    /// KIP-848.
    Consumer,
    /// Classic; members revoke before they join.
    Eager,
    /// Classic; members keep the partition through a rebalance.
    Cooperative,
}

impl Protocol {
    /// Chooses one.
    pub fn draw(rng: &mut crate::rng::Rng) -> Self {
        [
            Self::Held,
            Self::Held,
            Self::Consumer,
            Self::Consumer,
            Self::Eager,
            Self::Cooperative,
        ][rng.index(6)]
    }

    /// Returns the assignor of classic members.
    pub fn assignor(self) -> Option<&'static str> {
        match self {
            Self::Held | Self::Consumer => None,
            Self::Eager => Some("range"),
            Self::Cooperative => Some("cooperative-sticky"),
        }
    }
}

/// Where a member is connected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Side {
    /// To Kafka.
    Kafka,
    /// To a node.
    Node,
}

/// The log of the moving group, and what it has processed.
#[derive(Debug, Default)]
pub struct Moves {
    /// Whether the group's members at the node are to run.
    pub is_visiting: bool,
    /// Their protocol.
    pub protocol: Protocol,
    /// Until when each of those clients may process records without another heartbeat, in milliseconds.
    pub reads_until_ms: BTreeMap<usize, u64>,
    /// The losses of records that have not excused a second reader yet.
    unused_losses: u32,
    /// Whether an operator has forced a release that has not excused a second reader yet.
    pub is_forced: bool,
    /// Until when the last of them excuses readers, in milliseconds.
    excused_until_ms: u64,
    log: Vec<RecordId>,
    /// The offset of each lost record, and when it was lost, in milliseconds since the start of the run.
    lost: BTreeMap<RecordId, (i64, u64)>,
    /// Where each record was processed last.
    processed: BTreeMap<RecordId, Side>,
    /// The offsets of losses that the manual lets a group skip.
    excused: BTreeSet<i64>,
    /// The step since which the direct consumer is a member.
    direct_since: Option<u64>,
}

impl Moves {
    /// Appends records, and returns their ids.
    pub fn produce(&mut self, count: u64) -> Vec<RecordId> {
        let first = (self.log.len() + self.lost.len()) as u64;
        self.log.extend(first..first + count);
        Vec::from_iter(first..first + count)
    }

    /// Notes that Kafka loses the records from an offset on. `is_followed` says whether an owner knows the partition.
    pub fn lost(&mut self, from: i64, now_ms: u64, is_followed: bool) {
        self.unused_losses += 1;
        let lost = self.log.split_off(from as usize);
        let was_read_directly = lost.iter().any(|id| self.processed.get(id) == Some(&Side::Kafka));
        self.lost
            .extend((from..).zip(lost).map(|(offset, id)| (id, (offset, now_ms))));
        if !is_followed || was_read_directly {
            self.excuse_losses();
        }
    }

    /// Notes that the owner cannot know how far the losses so far went. The group may skip the records that replace them.
    pub fn excuse_losses(&mut self) {
        self.excused.extend(self.lost.values().map(|(offset, _)| *offset));
    }

    /// Notes that a member has processed a record.
    pub fn processed(&mut self, id: RecordId, side: Side) {
        self.processed.insert(id, side);
    }

    /// Returns the record that Kafka has at an offset.
    pub fn at(&self, offset: i64) -> RecordId {
        self.log[offset as usize]
    }

    /// Checks a record of the unsplit partition, in the response to a Fetch of `sent_ms`.
    pub fn check_fetched(&self, offset: i64, id: RecordId, sent_ms: u64) -> Verdict {
        let lost_ms = self.lost.get(&id).map(|(_, at_ms)| *at_ms);
        if self.log.get(offset as usize) == Some(&id) || lost_ms.is_some_and(|at_ms| sent_ms <= at_ms + 1_000)
        {
            return Ok(());
        }
        let detail = format!("a Fetch of {sent_ms} ms has record {id} at {offset}, lost at {lost_ms:?} ms");
        Err(Violation::new(CURRENT, detail))
    }

    /// Checks the offset at which a direct consumer would resume.
    pub fn check_offset(&self, offset: i64) -> Verdict {
        let is_owed =
            |(at, id): &(i64, &RecordId)| !self.processed.contains_key(id) && !self.excused.contains(at);
        let Some((gap, _)) = (0..offset).zip(&self.log).find(is_owed) else {
            return Ok(());
        };
        let detail = format!("{GROUP} has {offset} in Kafka, and has not processed offset {gap}");
        Err(Violation::new(SAFE_OFFSET, detail))
    }

    /// Notes whether the direct consumer is a member.
    pub fn direct_member(&mut self, is_member: bool, step: u64) {
        self.direct_since = self.direct_since.or(Some(step)).filter(|_| is_member);
    }

    /// Checks that a node has accepted the heartbeat which a member sent at the step `sent`.
    pub fn check_member(&self, member: &str, sent: u64) -> Verdict {
        match self
            .direct_since
            .filter(|since| *since < sent && self.protocol == Protocol::Held)
        {
            Some(since) => Err(Violation::new(
                ONE_SIDE,
                format!("{member} is a member at a node, and Kafka has had one since step {since}"),
            )),
            None => Ok(()),
        }
    }
}

impl Oracles {
    /// Checks that no member at a node may process records while the direct consumer does. After Kafka has lost records
    /// or a forced release, the node removes the members, which hear of that at their next heartbeat.
    pub fn read_directly(&mut self, now_ms: u64) {
        let (mut readers, after_ms) = (
            self.moves.reads_until_ms.iter(),
            now_ms.max(self.moves.excused_until_ms),
        );
        let Some((client, until_ms)) = readers.find(|(_, until_ms)| after_ms < **until_ms) else {
            return;
        };
        let detail =
            format!("client {client} reads until {until_ms} ms, and the direct consumer at {now_ms} ms");
        let exemption = if std::mem::take(&mut self.moves.is_forced) {
            Exemption::ReadAfterForce
        } else if self.moves.unused_losses > 0 {
            self.moves.unused_losses -= 1;
            Exemption::ReadAfterLoss
        } else {
            return self.judge(Err(Violation::new(ONE_READER, detail)));
        };
        // The response to an earlier heartbeat may still be under way.
        self.moves.excused_until_ms = now_ms + HEARTBEAT_MS;
        self.exemptions.note(exemption);
    }

    /// Checks an offset that a placeholder has committed in Kafka.
    pub fn mirrored(&mut self, key: &Key, offset: i64) {
        self.commits.retention.mirrored(key, self.step);
        if key.0 == GROUP {
            self.judge(self.moves.check_offset(offset));
        } else if let Some(gap) = self.delivery.gap(key, self.log_start.allowed(key.1), offset) {
            let detail = format!("{key:?} has {offset} in Kafka, and has not processed offset {gap}");
            self.judge(Err(Violation::new(SAFE_OFFSET, detail).about(key)));
        } else if let Some(passed) = self.first_uncommitted(key, offset) {
            // The member may have processed the record, but the broker could only guess that.
            let detail = format!("{key:?} has {offset} in Kafka, and has not committed offset {passed}");
            self.judge(Err(Violation::new(SAFE_OFFSET, detail).about(key)));
        }
    }

    fn first_uncommitted(&self, key: &Key, end: i64) -> Option<i64> {
        let facts = self.facts(self.replay.truth().in_group(key)?, key.1);
        let found = self.progress.first_uncommitted(key, end, &facts);
        found.filter(|_| !self.outside.may_have_reached(key, end))
    }

    /// Counts the records that the moving group was allowed to skip, once it is at the end of its log.
    pub fn moved_back(&mut self) {
        for _ in self
            .moves
            .log
            .iter()
            .filter(|id| !self.moves.processed.contains_key(id))
        {
            self.exemptions.note(Exemption::UnseenLoss);
        }
    }

    /// Notes that a tool has committed in Kafka. That offset replaces the cursor at the node.
    pub fn reset_in_kafka(&mut self, key: &Key) {
        if self.progress.was_divided(key) {
            self.outside.durable(key, None, self.step, true);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replaced_record_is_owed_again_and_only_lost_offsets_are_ever_excused() {
        let mut moves = Moves::default();
        moves.produce(3);
        (0..2).for_each(|id| moves.processed(id, Side::Node));
        let safe = |moves: &Moves| (0..=5).rfind(|offset| moves.check_offset(*offset).is_ok());
        assert_eq!(safe(&moves), Some(2));
        moves.lost(1, 0, true);
        moves.produce(4);
        assert_eq!(safe(&moves), Some(1));
        assert!(moves.check_fetched(1, 1, 1_000).is_ok() && moves.check_fetched(1, 1, 1_001).is_err());
        moves.excuse_losses();
        assert_eq!(safe(&moves), Some(3));
    }
}
