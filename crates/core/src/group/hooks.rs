//! The only way from the group coordinator to elastic groups.
//!
//! Every method has a default that does what Kafka does, so a coordinator whose hooks override nothing never
//! splits a partition. A hook reads the model and records changes of cursors, sharers and the decision log. It
//! cannot call the coordinator: when it needs a new group epoch, it returns [`Rebalance::Needed`].

use std::collections::{BTreeMap, BTreeSet};

use anabranch_wire::ErrorCode;

use super::api::{Caller, Connection, FetchAnswer, OffsetFetch};
use super::assign::{self, Plan, Problem};
use super::model::change::GroupChange;
use super::model::client::ClientSoftware;
use super::model::state::{Current, Member};
use super::model::{GroupEdit, GroupView, TopicPartition};
use super::topics::Topics;
use crate::cursor::Plain;
use crate::ids::TopicId;

/// Extension points of [`GroupCoordinator`](super::coordinator::GroupCoordinator).
pub(crate) trait Hooks {
    /// Returns the software of the client that sent a request, or `None` if it is not known.
    fn client_software(&self, caller: &Caller) -> Option<ClientSoftware> {
        caller.software.clone()
    }

    /// Reports an event in a group.
    fn on_event(&mut self, _group: &mut GroupEdit<'_, '_>, _event: Event<'_>) {}

    /// Returns the partitions of a topic that no member of the group is to be assigned.
    fn withheld_partitions(
        &self,
        _group: GroupView<'_>,
        _topics: &dyn Topics,
        _topic: TopicId,
    ) -> BTreeSet<i32> {
        BTreeSet::new()
    }

    /// Computes the target assignment of a new group epoch.
    fn assign(&mut self, group: &mut GroupEdit<'_, '_>, problem: &mut Problem) -> Plan {
        assign::assign(group.view().assignor(), problem)
    }

    /// Returns whether [`Self::assign`] has placed whole partitions of the group, which a client leader would undo.
    fn has_placements(&self, _group: GroupView<'_>, _topics: &dyn Topics) -> bool {
        false
    }

    /// Returns whether a classic member's client works properly only if it is named the leader.
    fn must_be_leader(&self, _member: &Member) -> bool {
        false
    }

    /// Returns whether a member may get a partition of its target assignment now.
    fn may_take(&self, group: GroupView<'_>, tp: TopicPartition, member_id: &str) -> bool {
        group
            .consumer()
            .is_some_and(|consumer| consumer.is_free_for(tp, member_id))
    }

    /// Runs after a request has shown which partitions a member still owns.
    fn ownership_reported(
        &mut self,
        _group: &mut GroupEdit<'_, '_>,
        _member_id: &str,
        _report: OwnershipReport<'_>,
    ) -> Rebalance {
        Rebalance::NotNeeded
    }

    /// Returns whether a classic member that has to rejoin is told so only at a later heartbeat.
    fn defers_rejoin(&self, _group: GroupView<'_>, _member_id: &str, _now_ms: u64) -> bool {
        false
    }

    /// Returns whether a member whose assignment has to change keeps it until a later heartbeat. Otherwise it is told now.
    fn postpones_assignment(&mut self, _group: &GroupEdit<'_, '_>, _member_id: &str) -> bool {
        false
    }

    /// Returns whether a classic member that has joined and not synced stays beyond its session timeout.
    fn awaits_sync(&self, _group: GroupView<'_>, _member_id: &str) -> bool {
        false
    }

    /// Returns whether a member has a connection, or has closed only idle ones.
    fn may_be_running(&self, _group: &str, _member_id: &str) -> bool {
        false
    }

    /// Returns how a member's client behaves if it stops its heartbeats at a change of its assignment; `None` if it never does.
    fn silent_client(&self, _member: &Member) -> Option<SilentClient> {
        None
    }

    /// Returns when a member's partitions were last fetched on an open connection of its client, in monotonic milliseconds.
    fn fetched_ms(&self, _group: GroupView<'_>, _member_id: &str, _now_ms: u64) -> Option<u64> {
        None
    }

    /// Returns whether an operator has skipped a record that a member had, and the member has not committed since.
    fn is_at_skipped_record(&self, _group: &str, _member_id: &str) -> bool {
        false
    }

    /// Returns whether a member has sent a group request or fetched its slice on this connection.
    fn uses_connection(&self, _group: &str, _member_id: &str, _connection: Connection) -> bool {
        false
    }

    /// Returns for how many milliseconds a member may keep its assignment after Kafka would have removed it.
    fn removal_wait_ms(&self, _group: GroupView<'_>, _topics: &dyn Topics, _member_id: &str) -> u64 {
        0
    }

    /// Reports that Kafka would remove a member now that has such a wait. Returns whether it is waited for.
    fn removal_due(&mut self, _group: &GroupEdit<'_, '_>, _member_id: &str, _cause: RemovalCause) -> bool {
        false
    }

    /// Returns the heartbeat interval for KIP-848 members, in milliseconds.
    fn heartbeat_interval_ms(&self, _group: GroupView<'_>, _topics: &dyn Topics, configured_ms: i32) -> i32 {
        configured_ms
    }

    /// Returns whether a member of a group has used the caller's connection, also one that is gone since.
    fn has_carried_member(&self, _caller: &Caller, _group: &str) -> bool {
        false
    }

    /// Returns the offset that is meant by one that a tool commits to a group without members.
    fn offset_of_tool(&self, _group: &mut GroupEdit<'_, '_>, _tp: TopicPartition, sent: i64) -> i64 {
        sent
    }

    /// Sees an offset commit that passed Kafka's checks. Returns the partition's error code if the hook has
    /// handled the commit, or `None` if the coordinator is to store it. Sets `rebalance` if the group epoch must rise.
    fn commit_offset(
        &mut self,
        _group: &mut GroupEdit<'_, '_>,
        _committer: Committer<'_>,
        _tp: TopicPartition,
        _commit: &Plain,
        _rebalance: &mut Rebalance,
    ) -> Option<ErrorCode> {
        None
    }

    /// Restarts the retention of a split partition's offsets.
    fn renew_split(&mut self, _group: &mut GroupEdit<'_, '_>, _tp: TopicPartition) {}

    /// Sees an offset commit with a generation and no member id, which Kafka rejects. Returns whether it took effect.
    fn commit_without_member(
        &mut self,
        _group: &mut GroupEdit<'_, '_>,
        _tp: TopicPartition,
        _offset: i64,
    ) -> bool {
        false
    }

    /// Sees the offsets of a TxnOffsetCommit that passed Kafka's checks, and may reject them all. It may remove those
    /// that are to have no effect. Sets `rebalance` if the group epoch must rise.
    fn stage_offsets(
        &mut self,
        _group: &mut GroupEdit<'_, '_>,
        _committer: Committer<'_>,
        _transactional_id: &str,
        _offsets: &mut BTreeMap<TopicPartition, Plain>,
        _rebalance: &mut Rebalance,
    ) -> Result<(), ErrorCode> {
        Ok(())
    }

    /// Sees the response to a successful OffsetFetch, and may replace offsets in it.
    fn fetch_offsets(
        &mut self,
        _group: &mut GroupEdit<'_, '_>,
        _caller: &Caller,
        _request: &OffsetFetch,
        _response: &mut FetchAnswer,
    ) {
    }
}

/// Kafka's coordinator, without elastic groups.
impl Hooks for () {}

/// An event in a group. All but the last three concern only groups that the broker assigns or mirrors.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Event<'a> {
    /// A member joined or rejoined over the caller's connection.
    Joined { caller: &'a Caller, member_id: &'a str },
    /// A member sent another group request over the caller's connection.
    Seen { caller: &'a Caller, member_id: &'a str },
    /// A member is about to be added or updated to this value, at its own request.
    MemberUpdating(&'a Member),
    /// A member's current assignment changed.
    AssignmentChanged { member_id: &'a str, before: &'a Current },
    /// A member left or was removed from the group. `held` was its assignment.
    MemberRemoved {
        member_id: &'a str,
        held: &'a Current,
        session_expired: bool,
        /// When Kafka would have removed it, in monotonic milliseconds. That is now unless it was waited for.
        due_ms: u64,
    },
    /// A static member came back and took over the assignment of `old`. The two ids may be equal.
    MemberReplaced { old: &'a str, new: &'a str },
    /// A member is about to join with an assignor that runs in a client.
    ClientAssigns,
    /// The committed offsets of these partitions are about to be deleted.
    DeletingOffsets(&'a [TopicPartition]),
    /// The coordinator is about to record this change.
    Recording(&'a GroupChange),
}

/// Why Kafka would remove a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RemovalCause {
    /// Its heartbeats stopped so many milliseconds ago.
    SessionTimeout { silent_ms: u64 },
    /// It has not rejoined, synced or revoked in time.
    RebalanceTimeout,
    /// It has left.
    Leave,
}

/// What a client does with its connections while it works on a batch and sends no heartbeats.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SilentClient {
    StaysConnected,
    ClosesIdleConnections,
}

/// The request that showed which partitions a member owns.
#[derive(Clone, Copy, Debug)]
pub(crate) enum OwnershipReport<'a> {
    /// Heartbeat or ConsumerGroupHeartbeat.
    Heartbeat,
    /// JoinGroup. `before` was the member's assignment until then.
    Join { before: &'a Current, owns_nothing: bool },
}

/// The sender of an offset commit.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Committer<'a> {
    /// Empty for a tool or a consumer with a manual assignment.
    pub(crate) member_id: &'a str,
    /// Generation or member epoch.
    pub(crate) epoch: i32,
    pub(crate) group_has_members: bool,
    pub(crate) is_transactional: bool,
}

/// Whether the coordinator has to raise the group epoch, so that target assignments follow a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use = "target assignments stay as they are until the group epoch is raised"]
pub(crate) enum Rebalance {
    NotNeeded,
    Needed,
}

impl Rebalance {
    pub(crate) fn needed_if(is_needed: bool) -> Self {
        if is_needed { Self::Needed } else { Self::NotNeeded }
    }
}

impl std::ops::BitOrAssign for Rebalance {
    fn bitor_assign(&mut self, other: Self) {
        if other == Self::Needed {
            *self = other;
        }
    }
}
