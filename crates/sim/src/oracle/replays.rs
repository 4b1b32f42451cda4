//! A seek to a time is not cut short: the group is delivered every record from that time on again, of all keys.
//!
//! As on Kafka, a seek is lost with the partition unless a commit has followed it. But the broker revokes a split partition
//! in order to carry the seek out. So there it counts from the Fetch on, if that comes on the connection of the member's slice.

use std::collections::BTreeMap;
use std::ops::Range;

use anabranch_core::cursor::{ChainState, Cursor, SliceId};
use anabranch_core::group::{Connection, Coordinator};

use super::commits::Key;
use super::delivery::Delivery;
use super::work::Worker;
use super::{Oracles, Verdict, Violation, log_offset, slice_of, watch};
use crate::message::Tp;
use crate::sights::Sight;

/// The sentence.
pub const SENTENCE: &str = "after a seek to a time the group is delivered every record from there on";

/// The seeks to a time of all groups.
#[derive(Debug, Default)]
pub struct Replays {
    seeks: Vec<Seek>,
    /// The step at which each client was last assigned a partition.
    assigned: BTreeMap<(usize, Tp), u64>,
    /// The slice that each connection has fetched last.
    slices: BTreeMap<(Connection, Tp), SliceId>,
}

#[derive(Debug)]
struct Seek {
    key: Key,
    client: usize,
    member: String,
    step: u64,
    /// The offset of the time.
    to: i64,
    /// The offset from which on records are due: other seeks may have replaced this one.
    due: i64,
    /// The member has had the partition ever since.
    is_owned: bool,
    proof: Option<Proof>,
    /// A Fetch of it came on a new connection while its member held a slice.
    is_on_new_connection: bool,
    /// What the group was delivered since.
    since: Delivery,
}

/// Why a seek outlasts its member's assignment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Proof {
    Fetch,
    Commit,
}

impl Replays {
    /// Notes an assignment.
    pub(super) fn assigned(&mut self, client: usize, tp: Tp, step: u64) {
        self.assigned.insert((client, tp), step);
    }

    /// Notes that a client has lost one partition, or all.
    pub(super) fn revoked(&mut self, client: usize, tp: Option<Tp>) {
        let seeks = self.seeks.iter_mut();
        for seek in seeks.filter(|seek| seek.client == client && tp.is_none_or(|tp| tp == seek.key.1)) {
            seek.is_owned = false;
        }
    }

    /// Notes that a client is assigned a partition again, and has kept the position that it has had since step `since`.
    pub fn position_kept(&mut self, client: usize, tp: Tp, since: u64, position: Option<i64>) {
        let mut seeks = self.seeks.iter_mut().rev();
        let latest = seeks.find(|seek| (seek.client, seek.key.1) == (client, tp) && seek.step >= since);
        if let Some(seek) = latest.filter(|seek| position == Some(seek.to)) {
            seek.is_owned = true;
        }
    }

    /// Notes a Fetch that the broker is about to look at. `groups` is its present state.
    pub fn fetched(&mut self, groups: &Coordinator, connection: Connection, tp: Tp, offset: i64) {
        if let Some(id) = slice_of(offset) {
            self.slices.insert((connection, tp), id);
            return;
        }
        let before = self.slices.get(&(connection, tp)).copied();
        let open = self.seeks.iter_mut().filter(|seek| seek.is_owned);
        for seek in open.filter(|seek| (seek.key.1, seek.to) == (tp, offset)) {
            let group = groups.groups().get(&seek.key.0);
            if let Some(Cursor::Divided(split)) = group.and_then(|group| group.cursors.get(&tp))
                && let Some((name, chain)) = split.chain_of(&seek.member)
                && chain.state() == ChainState::Held
            {
                match before.and_then(|id| split.chain_with(id)) {
                    Some((fetched, _)) if fetched == name => seek.proof = seek.proof.or(Some(Proof::Fetch)),
                    _ => seek.is_on_new_connection = true,
                }
            }
        }
    }

    /// Notes that a commit is acknowledged which a member sent at step `began`.
    pub(super) fn committed(&mut self, key: &Key, member: &str, began: u64) {
        for seek in &mut self.seeks {
            if seek.is_owned && seek.key == *key && seek.member == member && seek.step < began {
                seek.proof = Some(Proof::Commit);
            }
        }
    }

    /// Notes a restart of the broker, which may have lost what a Fetch has changed.
    pub fn restarted(&mut self) {
        self.slices.clear();
        for seek in &mut self.seeks {
            seek.proof.take_if(|proof| *proof == Proof::Fetch);
        }
    }

    /// Notes that a record is delivered to a member.
    pub(super) fn delivered(&mut self, key: &Key, offset: i64) {
        for seek in self.seeks.iter_mut().filter(|seek| seek.key == *key) {
            seek.since.processed(key, offset, offset + 1);
        }
    }

    /// Notes that the group may go on at another offset, whatever its members have sought so far.
    pub fn moved(&mut self, key: &Key, offset: i64) {
        for seek in self.seeks.iter_mut().filter(|seek| seek.key == *key) {
            seek.due = seek.due.max(offset);
        }
    }
}

impl Oracles {
    /// Returns the first of some offsets whose record was sent at `ms` or later, or -1. The server's search of the
    /// timestamps has tests of its own.
    pub fn first_sent_since(&self, tp: Tp, mut offsets: Range<i64>, ms: u64) -> i64 {
        let records = self.replay.truth().of(tp);
        let sent_ms = |offset| Some(self.ledger.get(records?.at(offset)?.0)?.sent_ms);
        offsets.find(|offset| sent_ms(*offset) >= Some(ms)).unwrap_or(-1)
    }

    /// Notes that a member which had come to `done` seeks to the offset `to` of a time.
    pub fn sought_time(&mut self, worker: &Worker<'_>, tp: Tp, done: i64, to: i64) {
        let key = (worker.group.to_owned(), tp);
        self.story.add(self.step, Some(&key), || {
            format!(
                "{} seeks from {} to a time, at {to}",
                worker.member,
                log_offset(done)
            )
        });
        self.commits.may_return(key.clone(), to, done);
        if to > log_offset(done) {
            self.delivery.processed(&key, 0, to);
        }
        // Of seeks by members that share the partition, any may count as the last one.
        let assigned = self.replays.assigned.get(&(worker.client, tp)).copied();
        let others = self.replays.seeks.iter();
        let rivals = others.filter(|seek| {
            seek.key == key && seek.client != worker.client && (seek.is_owned || Some(seek.step) > assigned)
        });
        let due = rivals.map(|seek| seek.to).fold(to, i64::max);
        self.replays.moved(&key, to);
        self.replays.seeks.push(Seek {
            key,
            client: worker.client,
            member: worker.member.to_owned(),
            step: self.step,
            to,
            due,
            is_owned: true,
            proof: None,
            is_on_new_connection: false,
            since: Delivery::default(),
        });
    }

    /// Checks that every seek that counts has been carried out to the end of its log.
    pub fn check_replays(&mut self) -> Verdict {
        let node = self.replay.node();
        let mut seen = Vec::new();
        for seek in &self.replays.seeks {
            let (key, (topic, partition)) = (&seek.key, seek.key.1);
            let log = node.topic_by_id(topic).and_then(|topic| topic.log(partition));
            let (Some(log), Some(_)) = (log.and_then(|log| node.log(log)), seek.proof) else {
                continue;
            };
            let start = watch::start_of(node, &self.log_start, key.1);
            // Its offset reset may be the first that the broker sees of it.
            if seek.is_on_new_connection && seek.to < start {
                continue;
            }
            let from = seek.due.max(start);
            if let Some(gap) = seek.since.gap(key, from, log.next_offset()) {
                let (member, to, step) = (&seek.member, seek.to, seek.step);
                let detail =
                    format!("{key:?}: {member} sought to {to} at step {step}, and {gap} has not come since");
                return Err(Violation::new(SENTENCE, detail).about(key));
            }
            seen.push(match seek.proof {
                Some(Proof::Fetch) => Sight::ReplayedSplit,
                _ => Sight::Replayed,
            });
        }
        self.sights.extend(seen);
        Ok(())
    }
}
