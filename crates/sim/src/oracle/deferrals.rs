//! `group defer`: a boundary follows from an operator's command, its coming and going changes no record's fate, and no
//! member reads on both sides of it.
//!
//! A boundary is accepted here before any other oracle goes by it. `work` and `callbacks` then check each side by itself.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_core::cursor::{Cursor, Live, Pieces, SliceId};
use anabranch_core::group::state::{Group, Member};
use anabranch_core::log::Log;
use anabranch_core::node::Node;
use anabranch_core::slots::SlotSet;

use super::boundary::{Boundary, Side};
use super::commits::Key;
use super::exemptions::Exemption;
use super::placement::Placement;
use super::progress::Facts;
use super::{Oracles, Verdict, Violation};
use crate::message::Tp;
use crate::sights::Sight;

/// The sentence about commands.
pub const COMMANDED: &str =
    "a boundary is set only on an operator's command, at the end of the log, and does not move";
/// The sentence about the start and the end.
pub const UNCHANGED: &str = "setting and removing a boundary leave the same records to be done";
/// The sentence about roles.
pub const ONE_SIDE: &str = "with two members or more, no member gets records of both sides of a boundary, unless it has finished its backlog";
/// The sentence about a cancel.
pub const IN_ORDER_AGAIN: &str =
    "in the slices that members get after a cancel, no record passes an undone one of its key";
/// The sentence about the end.
pub const ENDS: &str = "once faults have healed, every boundary goes";

/// Replaces a command's log end once the partition has got its boundary.
const USED: i64 = i64::MAX;

/// A partition's durable boundary.
#[derive(Debug)]
struct Running {
    /// The step at which it became durable.
    since: u64,
    has_met_fault: bool,
    /// Whether its group has been restarted or moved since, so that the broker has forgotten the commits that it has seen.
    has_restarted: bool,
    cancel: Option<Cancel>,
}

/// The loss of a partition's keepers.
#[derive(Debug)]
struct Cancel {
    /// The step at which it became durable.
    step: u64,
    /// The slices of the chains from before it. Their members have yet to revoke.
    old_slices: BTreeSet<SliceId>,
}

impl Running {
    fn observe(&mut self, cursor: &Cursor, step: u64) {
        let Cursor::Divided(split) = cursor else { return };
        if !has_no_keepers(cursor) {
            self.cancel = None;
            return;
        }
        let cancel = self.cancel.get_or_insert_with(|| Cancel {
            step,
            old_slices: split.chains().map(|(name, _)| name).collect(),
        });
        for (name, chain) in split.chains() {
            if cancel.old_slices.contains(&name) {
                cancel.old_slices.extend(chain.ids());
            }
        }
    }
}

/// A client's latest assignment of a partition.
#[derive(Debug, Default)]
struct Assignment {
    step: u64,
    /// The step of the assignment before it. The broker has chosen the slots of this one since.
    previous: u64,
    /// The sides of the records that the client has begun, until it revokes the partition.
    sides: Vec<Side>,
    /// The slice of the latest record of the backlog among them.
    backlog_slice: Option<SliceId>,
}

/// What operators have asked for, and what has come of it.
#[derive(Debug, Default)]
pub struct Deferrals {
    /// The broker's value of `elastic.slices.max` is 1.
    pub allows_one_slice_by_default: bool,
    /// The commands that have started a deferral, by group. Each has the log ends of its moment.
    commands: BTreeMap<String, Vec<BTreeMap<Tp, i64>>>,
    /// The groups that may be without keepers, for what an operator or a client has done.
    cancelled: BTreeSet<String>,
    /// The groups that an operator has ever given `elastic.slices.max=1`. The durable history of several nodes lacks
    /// the settings of groups.
    limited: BTreeSet<String>,
    running: BTreeMap<Key, Running>,
    assignments: BTreeMap<(usize, Key), Assignment>,
    /// The latest step until which each group had a reason to give one member both sides; `u64::MAX` while it has one.
    mixed_until: BTreeMap<String, u64>,
    /// Whether each member prefers the range assignor, by group.
    prefers_range: BTreeMap<String, BTreeMap<String, bool>>,
    /// Each counts once in a run.
    pub(crate) sights: BTreeSet<Sight>,
}

impl Deferrals {
    /// Notes a command that starts a deferral, with the ends of all logs.
    pub fn commanded(&mut self, group: &str, ends: BTreeMap<Tp, i64>) {
        self.commands.entry(group.to_owned()).or_default().push(ends);
    }

    /// Notes that an operator has cancelled a deferral, or that a group has done something else that ends its keepers.
    pub fn cancelled(&mut self, group: &str) {
        self.cancelled.insert(group.to_owned());
    }

    /// Notes that an operator allows each partition of a group only one member.
    pub fn limited(&mut self, group: &str) {
        self.limited.insert(group.to_owned());
    }

    /// Notes that a member has sought out of its slice on assignment, or that a script which looks like one waits. One
    /// member may then get the whole partition, so that the broker learns whose Fetch that is.
    pub(super) fn left_slice(&mut self, group: &str, step: u64) {
        let until = self.mixed_until.entry(group.to_owned()).or_default();
        *until = step.max(*until);
    }

    /// Notes a fault.
    pub fn fault(&mut self) {
        for running in self.running.values_mut() {
            running.has_met_fault = true;
        }
    }

    /// Notes a situation if it concerns a group with a boundary. Without `group`, it concerns all.
    pub fn meets(&mut self, group: Option<&str>, sight: Sight) {
        let all = self.running.iter_mut();
        for (_, running) in all.filter(|(key, _)| group.is_none_or(|id| id == key.0)) {
            running.has_restarted |=
                matches!(sight, Sight::RestartWhileDeferring | Sight::DeferringGroupMoved);
            self.sights.insert(sight);
        }
    }

    /// Returns whether a partition has a durable boundary.
    pub fn has_boundary(&self, key: &Key) -> bool {
        self.running.contains_key(key)
    }

    /// Checks that a new boundary follows from a command, and uses that command up. `node` is the state before it.
    pub(super) fn check_command(&mut self, node: &Node, key: &Key, cursor: &Cursor) -> Verdict {
        let (group, tp) = key;
        let former = node.groups().cursor_of(group, *tp);
        let before = former.and_then(Boundary::of);
        let Some(after) = Boundary::of(cursor).filter(|after| Some(after) != before.as_ref()) else {
            return Ok(());
        };
        let log = node
            .topic_by_id(tp.0)
            .and_then(|topic| node.log(topic.log(tp.1)?));
        // A member may have committed beyond the end.
        let end = log
            .map(Log::next_offset)
            .max(former.and_then(|cursor| resume(cursor).highest()));
        // A node learns late that Kafka has deleted a topic.
        let is_in_log = log.is_none() || Some(after.offset) <= end;
        let commands = self.commands.entry(group.clone()).or_default();
        let fitting = commands
            .iter()
            .position(|ends| ends.get(tp) <= Some(&after.offset));
        // A co-partitioned topic joins a running deferral at its committed offset, which breaks no order.
        let mut others = node
            .groups()
            .groups()
            .get(group)
            .into_iter()
            .flat_map(|it| it.cursors.values());
        let is_running = others.any(|other| Boundary::of(other).is_some() && !has_no_keepers(other));
        let is_neutral = former.and_then(|cursor| resume(cursor).lowest()) == Some(after.offset);
        if fitting.is_none() && before.is_none() && is_running && is_neutral {
            return Ok(());
        }
        let Some(used) = fitting.filter(|_| before.is_none() && is_in_log) else {
            let detail = format!(
                "{key:?} ends at {end:?}; its boundary goes from {:?} to {}, after commands at {:?}",
                before.map(|before| before.offset),
                after.offset,
                Vec::from_iter(commands.iter().map(|ends| ends.get(tp)))
            );
            return Err(Violation::new(COMMANDED, detail).about(key));
        };
        for ends in &mut commands[..=used] {
            ends.insert(*tp, USED);
        }
        Ok(())
    }

    /// Notes a partition's durable cursor.
    pub(super) fn stored(&mut self, key: &Key, cursor: &Cursor, step: u64, is_whole: bool) {
        if Boundary::of(cursor).is_some() {
            let running = self.running.entry(key.clone()).or_insert(Running {
                since: step,
                has_met_fault: false,
                has_restarted: false,
                cancel: None,
            });
            running.observe(cursor, step);
            self.sights.insert(Sight::DeferralStarted);
        } else if let Some(ended) = self.running.remove(key) {
            // An edit drops a boundary with the split, as for a reset or a seek.
            self.sights.insert(match (is_whole, ended.has_met_fault) {
                (false, _) => Sight::BoundaryDropped,
                (true, false) => Sight::DeferralEnded,
                (true, true) => Sight::DeferralEndedAfterFault,
            });
        }
    }

    /// Checks a record that overtakes the backlog of its key, in a slice that has been there since a step. After the end
    /// there is no boundary, and `work` allows no overtaking at all.
    pub(super) fn check_overtaking(&self, key: &Key, offset: i64, since: Option<u64>) -> Verdict {
        let cancel = self.running.get(key).and_then(|running| running.cancel.as_ref());
        let Some((cancel, slice)) = cancel.zip(super::slice_of(offset)) else {
            return Ok(());
        };
        if since <= Some(cancel.step) || cancel.old_slices.contains(&slice) {
            return Ok(());
        }
        let detail = format!(
            "{key:?}: the record at {} overtakes in {slice:?}, after the cancel of step {}",
            super::log_offset(offset),
            cancel.step
        );
        Err(Violation::new(IN_ORDER_AGAIN, detail).about(key))
    }

    /// Notes after a durable change whether a group may give one member both sides. `must_merge` says whether a client
    /// or an operator has done something that ends its splits.
    pub(super) fn observe(&mut self, node: &Node, id: &str, must_merge: bool, step: u64) {
        let Some(group) = node.groups().groups().get(id) else {
            return;
        };
        let members = group
            .consumer()
            .into_iter()
            .flat_map(|group| group.members.values());
        let readers = members.filter(|state| !state.member.topics.is_empty());
        let readers = Vec::from_iter(readers.map(|state| &state.member));
        // Consumers that share their memory of offsets may hold no slice, as a restarted one beside its predecessor.
        let has_twin = |one: &&&Member| {
            let is_alike = |other: &&&Member| {
                (&other.client_id, &other.client_host) == (&one.client_id, &one.client_host)
            };
            one.recognised().habits().shares_offsets && readers.iter().filter(is_alike).count() > 1
        };
        let fit_readers = readers.len() - readers.iter().filter(has_twin).count();
        let is_cancelled = self.cancelled.contains(id) && group.cursors.values().any(has_no_keepers);
        let slices_max = node.groups().brakes(id).slices_max;
        let may_be_one = self.allows_one_slice_by_default || self.limited.contains(id);
        let allows_one_slice = slices_max.map_or(may_be_one, |most| most == 1);
        let has_one_reader = fit_readers < 2 || allows_one_slice;
        let may_become_siblings = self.may_become_siblings(id, &readers);
        let until = self.mixed_until.entry(id.to_owned()).or_default();
        *until = if must_merge || is_cancelled || has_one_reader || has_unlike_siblings(node, group) {
            u64::MAX
        } else if may_become_siblings {
            step
        } else {
            step.min(*until)
        };
    }

    /// Returns whether a join or leave may have just made the range assignor that of a group with several topics. Those
    /// become co-partitioned then, and one member gets them whole if their slots have different owners.
    fn may_become_siblings(&mut self, id: &str, members: &[&Member]) -> bool {
        let preferences = members.iter().map(|member| {
            let classic = member.classic.iter().flat_map(|classic| &classic.protocols);
            let first = classic.chain(&member.assignor).next();
            (
                member.member_id.clone(),
                first.is_some_and(|name| name == "range"),
            )
        });
        let after: BTreeMap<String, bool> = preferences.collect();
        let before = self
            .prefers_range
            .insert(id.to_owned(), after.clone())
            .unwrap_or_default();
        let kinds: BTreeSet<&bool> = before.values().chain(after.values()).collect();
        before != after && kinds.len() > 1 && members.iter().any(|member| member.topics.len() > 1)
    }

    /// Returns whether an operator has ever asked a group to defer.
    pub(super) fn watches(&self, group: &str) -> bool {
        self.commands.contains_key(group)
    }

    /// Notes an assignment callback.
    pub(super) fn assigned(&mut self, client: usize, key: &Key, step: u64) {
        let assignment = self.assignments.entry((client, key.clone())).or_default();
        *assignment = Assignment {
            step,
            previous: assignment.step,
            ..Assignment::default()
        };
    }

    /// Notes that a client has lost one partition, or all.
    pub(super) fn revoked(&mut self, client: usize, tp: Option<Tp>) {
        for ((of, key), assignment) in &mut self.assignments {
            if *of == client && tp.is_none_or(|tp| tp == key.1) {
                assignment.sides.clear();
            }
        }
    }

    /// Checks the side of a record that a member begins. Returns the exemption that it needs.
    ///
    /// A member that has finished its backlog may help with new records. It gets those in another slice, and no backlog
    /// after them.
    pub(super) fn begins(
        &mut self,
        client: usize,
        key: &Key,
        side: Side,
        slice: Option<SliceId>,
    ) -> Result<Option<Exemption>, Violation> {
        let own = self.assignments.get_mut(&(client, key.clone()));
        let Some(own) = own.filter(|_| side != Side::Both) else {
            return Ok(None);
        };
        if side == Side::Backlog {
            own.backlog_slice = slice;
        }
        if own.sides.contains(&side) {
            return Ok(None);
        }
        own.sides.push(side);
        let chosen_since = |key: &Key, assignment: &Assignment| {
            let boundary = self.running.get(key).map_or(0, |running| running.since);
            assignment.previous.max(boundary)
        };
        let own = chosen_since(key, &self.assignments[&(client, key.clone())]);
        let mut exemption = None;
        for ((of, other), assignment) in &self.assignments {
            if *of != client || !assignment.sides.iter().any(|had| had.is_across(side)) {
                continue;
            }
            // A member that has finished its backlog is meant to help with new records, in another slice.
            if side != Side::Backlog && (other != key || assignment.backlog_slice != slice) {
                continue;
            }
            if self.mixed_until.get(&key.0) < Some(&own.min(chosen_since(other, assignment))) {
                let detail =
                    format!("{key:?}: client {client} begins {side:?}, and has {assignment:?} of {other:?}");
                return Err(Violation::new(ONE_SIDE, detail));
            }
            exemption = Some(Exemption::BothSides);
        }
        Ok(exemption)
    }
}

fn has_no_keepers(cursor: &Cursor) -> bool {
    match cursor {
        Cursor::Divided(split) => split.deferral().is_some_and(|deferral| deferral.keepers() == 0),
        Cursor::Plain(_) => false,
    }
}

/// Returns whether a group may be joining a partition that has a boundary with one that has other slots. One member
/// must then read both whole. That comes of a topic that was created or has grown, of another assignor, or of a crash
/// between the boundaries of one command.
fn has_unlike_siblings(node: &Node, group: &Group) -> bool {
    let members = group
        .consumer()
        .into_iter()
        .flat_map(|group| group.members.values());
    let members = Vec::from_iter(members.map(|state| &state.member));
    let offers_range = members.iter().any(|member| {
        let classic = member.classic.iter().flat_map(|classic| &classic.protocols);
        classic.chain(&member.assignor).any(|name| name == "range")
    });
    let names = members.iter().flat_map(|member| &member.topics);
    let topics = Vec::from_iter(names.filter_map(|name| node.topic_by_name(name)));
    let has_unlike = |((id, partition), cursor): (&Tp, &Cursor)| {
        let Some((own, topic)) = Boundary::of(cursor).zip(node.topic_by_id(*id)) else {
            return false;
        };
        let mut siblings = topics
            .iter()
            .filter(|other| other.partitions() == topic.partitions());
        siblings.any(|other| {
            let boundary = group.cursors.get(&(other.id, *partition)).and_then(Boundary::of);
            boundary.is_none_or(|other| !other.has_slots_of(&own))
        })
    };
    offers_range && group.cursors.iter().any(has_unlike)
}

/// Returns where each slot of a cursor is resumed.
fn resume(cursor: &Cursor) -> Pieces {
    match cursor {
        Cursor::Plain(plain) => Pieces::of(plain.offset, &SlotSet::all()),
        Cursor::Divided(split) => split.resume(&Live::default()),
    }
}

/// Checks that a split cursor which replaces another has the same records left. `facts` has the ordinary slots.
pub(super) fn check_unchanged(key: &Key, before: &Cursor, after: &Cursor, facts: &Facts<'_>) -> Verdict {
    let places = [before, after].map(|cursor| (Placement::of(cursor), resume(cursor)));
    for (offset, id, slot) in facts.records.all().filter(|(offset, ..)| *offset >= facts.start) {
        let [was_left, is_left] = places
            .each_ref()
            .map(|(placement, resume)| resume.from_of(placement.slot(id, slot, offset)) <= Some(offset));
        if was_left != is_left {
            let fate = if is_left { "comes again" } else { "is passed over" };
            let detail = format!("{key:?}: the record at {offset}, of slot {}, {fate}", slot.get());
            return Err(Violation::new(UNCHANGED, detail).about(key));
        }
    }
    Ok(())
}

impl Oracles {
    /// Checks that no partition has a boundary any more.
    ///
    /// # Errors
    /// One has.
    pub fn check_boundaries_gone(&mut self) -> Verdict {
        let node = self.replay.node();
        for (id, group) in node.groups().groups() {
            for (tp, cursor) in &group.cursors {
                let Some(boundary) = Boundary::of(cursor) else {
                    continue;
                };
                // Such a group commits the last record of its backlog only with a later one, and producers have stopped.
                // Only its commits show that, so it keeps its keepers if they were made before a restart.
                let key = (id.clone(), *tp);
                let has_restarted = self
                    .deferrals
                    .running
                    .get(&key)
                    .is_some_and(|it| it.has_restarted);
                if self.outside.last_offset_groups.contains(id) && (has_no_keepers(cursor) || has_restarted) {
                    self.exemptions.note(Exemption::BoundaryAtLastOffset);
                    continue;
                }
                let detail = format!("{key:?} has a boundary at {}", boundary.offset);
                return Err(Violation::new(ENDS, detail).about(&key));
            }
        }
        Ok(())
    }
}
