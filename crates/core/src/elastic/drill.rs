//! The broker's part of `anabranch group drill`: it holds slices back, fails commits on request, and counts
//! what happens.
//!
//! The CLI chooses the steps. The settings of a drill are in `node::drill`. All of this is volatile.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_wire::ErrorCode;
use anabranch_wire::slot::Slot;

use super::Elastic;
use super::delivery::SliceFetch;
use super::gate::{Permitted, Reassignment};
use crate::cursor::{Position, ReadPlan, Record, SliceId, SliceOffset};
use crate::group::hooks::Rebalance;
use crate::group::model::{GroupEdit, GroupView, Model, TopicPartition};
use crate::group::offsets::find;
use crate::group::state::Sharing;
use crate::group::{CommitAnswer, Topics};

/// A request within a drill.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DrillAction<'a> {
    /// Treats the group as enabled, and stops the planner's own splits and merges.
    Begin {
        /// `elastic.order`; `None` keeps a declared order, and is `key` otherwise.
        order: Option<&'a str>,
        /// `elastic.connector`; `None` keeps the group's.
        connector: Option<&'a str>,
    },
    /// Only renews the lease.
    Watch,
    /// Delivers no more records of the slices of the member with this id.
    Hold(&'a str),
    /// Ends a hold.
    Resume,
    /// Deals the slices of the member with this id among all members.
    HandOver(&'a str),
    /// Rejects the commits of the present slices.
    FailCommits,
    /// Revokes every slice, and grants its slots to the same member under a new slice id.
    Reassign,
    /// Treats the group's `elastic.mode` as `off`, so that it returns to log offsets.
    Return,
    /// Does the same, and ends the drill as soon as no partition is split.
    End,
    /// Delivers no more records of the slices of any present member.
    HoldAll,
}

/// What the broker has seen since a drill began.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DrillReport {
    /// The present members, by id.
    pub members: BTreeMap<String, DrilledMember>,
    /// Records that were delivered again under another slice id.
    pub redelivered: u64,
    /// Commits that [`DrillAction::FailCommits`] has rejected, one for each partition.
    pub rejected_commits: u64,
    /// Commits that failed only because a rebalance overtook them, as happens to any application on Kafka.
    pub overtaken_commits: u64,
}

/// One member of a drilled group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DrilledMember {
    /// Records of slices that it was sent.
    pub delivered: u64,
    /// Whether it and another member were sent records of one partition.
    pub has_shared: bool,
    /// Whether it has yet to revoke a partition, or to take slots.
    pub is_moving: bool,
    /// Its OffsetCommit requests that failed, other than rejected and overtaken ones.
    pub failed_commits: u64,
    /// The error of the latest of them.
    pub commit_error: Option<ErrorCode>,
    /// When its next heartbeat is expected, in monotonic milliseconds; `None` before it has sent two.
    pub next_heartbeat_ms: Option<u64>,
    last_heartbeat_ms: Option<u64>,
}

/// The drills in progress, by group id.
#[derive(Debug, Default)]
pub(crate) struct Drills {
    groups: BTreeMap<String, Drill>,
}

#[derive(Debug, Default)]
struct Drill {
    is_returning: bool,
    /// The ids of the members whose slices are held back.
    held: BTreeSet<String>,
    partitions: BTreeMap<TopicPartition, DrilledPartition>,
    /// Whether the drill has rejected a part of the OffsetCommit that is being handled.
    has_rejected: bool,
    report: DrillReport,
}

#[derive(Debug, Default)]
struct DrilledPartition {
    /// The furthest delivery of each slot.
    furthest: BTreeMap<Slot, Position>,
    /// The ids of the members that were sent records.
    readers: BTreeSet<String>,
    /// The slices whose commits are rejected.
    failing: BTreeSet<SliceId>,
}

fn reader<'a>(group: GroupView<'a>, tp: TopicPartition, plan: &ReadPlan) -> Option<&'a str> {
    Some(group.split_cursor(tp)?.chain(plan.chain)?.member())
}

/// Lists the members that hold slices, each with the partition.
fn holders(group: GroupView<'_>) -> Vec<(TopicPartition, String)> {
    let mut found = Vec::new();
    for (tp, _) in group.split_cursors() {
        let owners = group.owners(tp).into_iter().flatten();
        let holding = owners.filter(|id| group.held_chain(tp, id).is_some());
        found.extend(holding.map(|id| (tp, id.clone())));
    }
    found
}

impl Drills {
    /// Returns whether a drill decides about a group's splits and merges, in place of the planner.
    pub(crate) fn is_in_charge(&self, group: &str) -> bool {
        self.groups.get(group).is_some_and(|drill| !drill.is_returning)
    }

    /// Makes a Fetch of a slice that is held back wait, as if its member's window were full.
    pub(crate) fn hold_back(&self, model: &Model, tp: TopicPartition, found: SliceFetch) -> SliceFetch {
        let SliceFetch::Read(mut read) = found else {
            return found;
        };
        let is_held = self.groups.get(&read.group).is_some_and(|drill| {
            reader(model.view(&read.group), tp, &read.plan).is_some_and(|id| drill.held.contains(id))
        });
        if !is_held {
            return SliceFetch::Read(read);
        }
        read.records_max = 0;
        SliceFetch::Full(read)
    }

    /// Counts the records of a response.
    pub(crate) fn delivered(
        &mut self,
        group: GroupView<'_>,
        tp: TopicPartition,
        plan: &ReadPlan,
        records: &[Record],
    ) {
        let Some(drill) = self.groups.get_mut(group.id).filter(|_| !records.is_empty()) else {
            return;
        };
        let partition = drill.partitions.entry(tp).or_default();
        for record in records {
            let at = Position {
                slice: plan.slice,
                offset: record.offset,
            };
            let furthest = partition.furthest.entry(record.slot).or_insert(at);
            drill.report.redelivered += u64::from(at.offset <= furthest.offset && at.slice != furthest.slice);
            if at.offset >= furthest.offset {
                *furthest = at;
            }
        }
        if let Some(id) = reader(group, tp, plan) {
            partition.readers.insert(id.to_owned());
            drill.report.members.entry(id.to_owned()).or_default().delivered += records.len() as u64;
        }
    }

    /// Returns whether a commit is to fail, and counts it if so.
    pub(super) fn rejects(&mut self, group: &str, tp: TopicPartition, offset: i64) -> bool {
        let Some(drill) = self.groups.get_mut(group) else {
            return false;
        };
        let slice = SliceOffset::from_wire(offset).and_then(SliceOffset::slice);
        let partition = drill.partitions.get(&tp);
        let fails = partition
            .zip(slice)
            .is_some_and(|(partition, id)| partition.failing.contains(&id));
        drill.has_rejected |= fails;
        drill.report.rejected_commits += u64::from(fails);
        fails
    }

    /// Notes the response to an OffsetCommit.
    pub(crate) fn commit_handled(
        &mut self,
        group: GroupView<'_>,
        topics: &dyn Topics,
        member_id: &str,
        response: &CommitAnswer,
    ) {
        let Some(drill) = self.groups.get_mut(group.id) else {
            return;
        };
        let mut codes = response.iter().flat_map(|(_, all)| all).map(|(_, code)| *code);
        let has_rejected = std::mem::take(&mut drill.has_rejected);
        let Some(error) = codes.find(|code| !code.is_ok()).filter(|_| !has_rejected) else {
            return;
        };
        let is_led_by_client = group.consumer().is_none_or(|consumer| consumer.led.is_some());
        let owns_all = response.iter().all(|(topic, all)| {
            find(topics, topic).is_some_and(|topic| {
                all.iter()
                    .all(|(index, _)| group.is_owner((topic.id, *index), member_id))
            })
        });
        match error {
            // The member is reported as gone, unless a node has removed all members at a release.
            ErrorCode::UnknownMemberId => {}
            ErrorCode::IllegalGeneration | ErrorCode::RebalanceInProgress | ErrorCode::StaleMemberEpoch
                if owns_all || is_led_by_client =>
            {
                drill.report.overtaken_commits += 1;
            }
            _ => {
                if let Some(member) = drill.report.members.get_mut(member_id) {
                    member.failed_commits += 1;
                    member.commit_error = Some(error);
                }
            }
        }
    }

    /// Notes a member's heartbeat.
    pub(crate) fn heartbeat(&mut self, now_ms: u64, group: &str, member_id: &str) {
        if let Some(drill) = self.groups.get_mut(group)
            && let Some(member) = drill.report.members.get_mut(member_id)
            && let Some(last_ms) = member.last_heartbeat_ms.replace(now_ms)
        {
            member.next_heartbeat_ms = Some(now_ms + now_ms.saturating_sub(last_ms));
        }
    }

    pub(crate) fn remove(&mut self, group: &str) {
        self.groups.remove(group);
    }
}

impl Elastic {
    /// Carries out the part of an action that needs neither settings nor the planner.
    pub(crate) fn drill(&mut self, group: &mut GroupEdit<'_, '_>, action: DrillAction<'_>) -> Rebalance {
        let drill = self.drills.groups.entry(group.id.to_owned()).or_default();
        let held_before = drill.held.clone();
        let mut rebalance = Rebalance::NotNeeded;
        match action {
            DrillAction::Begin { .. } => drill.is_returning = false,
            DrillAction::Watch | DrillAction::HandOver(_) => {}
            DrillAction::Hold(member_id) => drill.held = BTreeSet::from([member_id.to_owned()]),
            DrillAction::HoldAll => {
                drill.held = holders(group.view()).into_iter().map(|(_, id)| id).collect();
            }
            DrillAction::Resume => drill.held.clear(),
            DrillAction::FailCommits => {
                for (tp, split) in group.view().split_cursors() {
                    let slices = split.chains().flat_map(|(_, chain)| chain.slices());
                    drill.partitions.entry(tp).or_default().failing = slices.map(|slice| slice.id).collect();
                }
            }
            DrillAction::Reassign => {
                for (tp, member_id) in holders(group.view()) {
                    let slice = Permitted::for_operator(Reassignment { tp, member_id });
                    rebalance |= self.ownership.assign_again(group, &slice);
                }
            }
            DrillAction::Return | DrillAction::End => {
                drill.is_returning = true;
                drill.held.clear();
                drill
                    .partitions
                    .values_mut()
                    .for_each(|partition| partition.failing.clear());
                self.control.plan_soon(group);
            }
        }
        if held_before != drill.held {
            let split = Vec::from_iter(group.view().split_cursors().map(|(tp, _)| tp));
            group.effects().moved.extend(split);
        }
        // The time of a hold says nothing about the member's speed.
        for id in held_before
            .into_iter()
            .filter(|id| group.view().member(id).is_some())
        {
            let now_ms = group.now().mono_ms;
            self.delivery
                .estimators
                .report(now_ms, group.id, &id, |estimator| estimator.withheld(now_ms));
        }
        rebalance
    }

    /// Plans the handover of a member's slices in all partitions.
    pub(crate) fn plan_hand_over(
        &self,
        group: &GroupEdit<'_, '_>,
        mut snapshot: super::Snapshot,
        member_id: &str,
    ) -> Vec<super::Decision> {
        super::sibling_view::combine_siblings(group, &self.ownership, &mut snapshot);
        let split = group.view().split_cursors();
        Vec::from_iter(split.flat_map(|(tp, _)| {
            super::split_evenly(&snapshot, tp, Some(member_id), super::Cause::Drill).decisions
        }))
    }

    /// Forgets the members and slices that are gone, and returns what a drill has seen.
    pub(crate) fn review_drill(&mut self, group: GroupView<'_>) -> DrillReport {
        let Some(drill) = self.drills.groups.get_mut(group.id) else {
            return DrillReport::default();
        };
        drill.report.members.retain(|id, _| group.member(id).is_some());
        for (tp, partition) in &mut drill.partitions {
            partition.readers.retain(|id| group.member(id).is_some());
            // A small slice id may soon name another slice.
            let split = group.split_cursor(*tp);
            partition
                .failing
                .retain(|id| split.is_some_and(|split| split.chain_with(*id).is_some()));
        }
        for id in group.members().map(|state| &state.member.member_id) {
            let member = drill.report.members.entry(id.clone()).or_default();
            let mut readers = drill.partitions.values().map(|partition| &partition.readers);
            member.has_shared = readers.any(|readers| readers.len() > 1 && readers.contains(id));
            let mut shared = group.consumer().into_iter().flat_map(|consumer| &consumer.shared);
            member.is_moving = shared.any(|(tp, sharers)| {
                let mut pending = self.ownership.grants().of_partition(group.id, *tp);
                sharers.get(id) == Some(&Sharing::Yields) || pending.any(|(receiver, _)| receiver == id)
            });
        }
        drill.report.clone()
    }
}
