//! Kafka's group APIs and the coordinator's timers. All of these go straight to [`crate::group`]; a drill
//! only watches.

use anabranch_wire::ErrorCode;

use super::Coordinator;
use crate::Refused;
use crate::group::{
    Caller, CommitAnswer, Connection, ConsumerDescribed, ConsumerHeartbeat, ConsumerHeartbeatAnswer,
    Described, Effects, FetchAnswer, Heartbeat, InheritedOffsets, JoinGroup, LeaveAnswer, LeaveGroup, Leaver,
    Listed, MemberView, OffsetCommit, OffsetDeleteAnswer, OffsetFetch, QueueReaders, SyncGroup, Token,
    Topics,
};
use crate::ids::{Now, TopicId};

impl Coordinator {
    /// Handles JoinGroup. The response is a reply under `token`: at once if the broker assigns, else when the join
    /// phase ends. `fresh` becomes the id of a new member.
    pub fn join(
        &mut self,
        now: Now,
        topics: &dyn Topics,
        fresh: [u8; 16],
        token: Token,
        caller: &Caller,
        request: &JoinGroup,
    ) -> Effects {
        self.inner.join(now, topics, fresh, token, caller, request)
    }

    /// Handles SyncGroup. The response is a reply under `token`: at once, or when the leader has sent the
    /// assignment.
    pub fn sync(
        &mut self,
        now: Now,
        topics: &dyn Topics,
        token: Token,
        caller: &Caller,
        request: &SyncGroup,
    ) -> Effects {
        self.inner.sync(now, topics, token, caller, request)
    }

    /// Handles Heartbeat.
    pub fn heartbeat(
        &mut self,
        now: Now,
        topics: &dyn Topics,
        caller: &Caller,
        request: &Heartbeat,
    ) -> (ErrorCode, Effects) {
        let drills = &mut self.inner.parts_mut().1.drills;
        drills.heartbeat(now.mono_ms, &request.group_id, &request.member_id);
        self.inner.heartbeat(now, topics, caller, request)
    }

    /// Handles LeaveGroup. A member that may have left in the middle of a batch can keep its assignment for a while. The
    /// effects may hold replies to parked requests of other members.
    pub fn leave(
        &mut self,
        now: Now,
        topics: &dyn Topics,
        connection: Connection,
        request: &LeaveGroup,
    ) -> (LeaveAnswer, Effects) {
        let (model, elastic) = self.inner.parts_mut();
        for Leaver { member_id, .. } in &request.members {
            // An operator's tool can name a member too.
            if elastic
                .clients
                .is_used_by(connection, &request.group_id, member_id)
            {
                elastic
                    .clients
                    .leave_requested(model.view(&request.group_id), member_id);
            }
        }
        self.inner.leave(now, topics, connection, request)
    }

    /// Returns the members that keep their assignment after a timeout, each with the end of that in monotonic milliseconds.
    pub fn overdue_members(&self, group: &str) -> Vec<(String, u64)> {
        self.inner.overdue_members(group)
    }

    /// Returns the ids of the members that have let their rebalance timeout pass in a move of the broker, which waits for them.
    pub fn late_members(&self, group: &str) -> Vec<String> {
        self.inner.late_members(group).into_iter().collect()
    }

    /// Returns whether an overdue member uses a connection. Closing that as idle would give its keys to others.
    pub fn is_connection_awaited(&self, connection: Connection) -> bool {
        self.inner.is_connection_awaited(connection)
    }

    /// Handles ConsumerGroupHeartbeat. `fresh` becomes the member id if the client has none (version 0).
    pub fn consumer_heartbeat(
        &mut self,
        now: Now,
        topics: &dyn Topics,
        fresh: [u8; 16],
        caller: &Caller,
        request: &ConsumerHeartbeat,
    ) -> (Result<ConsumerHeartbeatAnswer, Refused>, Effects) {
        let (model, elastic) = self.inner.parts_mut();
        elastic
            .drills
            .heartbeat(now.mono_ms, &request.group_id, &request.member_id);
        if request.member_epoch < 0 {
            elastic
                .clients
                .leave_requested(model.view(&request.group_id), &request.member_id);
        }
        self.inner.consumer_heartbeat(now, topics, fresh, caller, request)
    }

    /// Handles OffsetCommit. An error about the sender is returned for every partition, and nothing is stored. An
    /// error about one partition is returned for that one alone.
    pub fn commit(
        &mut self,
        now: Now,
        topics: &dyn Topics,
        caller: &Caller,
        request: &OffsetCommit,
    ) -> (CommitAnswer, Effects) {
        let completed = self.inner.commit_with_member_id(caller.connection, request);
        let request = completed.as_ref().unwrap_or(request);
        let (response, effects) = self.inner.commit(now, topics, caller, request);
        let (model, elastic) = self.inner.parts_mut();
        let group = model.view(&request.group_id);
        elastic
            .drills
            .commit_handled(group, topics, &request.member_id, &response);
        (response, effects)
    }

    /// Handles one group of an OffsetFetch, in which a partition that the group has not committed here has its offset
    /// from `inherited`. That makes no cursor, so the partition is not split before the group's first commit here.
    pub fn fetch(
        &mut self,
        now: Now,
        topics: &dyn Topics,
        caller: &Caller,
        request: &OffsetFetch,
        inherited: &InheritedOffsets,
    ) -> (Result<FetchAnswer, ErrorCode>, Effects) {
        self.inner.fetch(now, topics, caller, request, inherited)
    }

    /// Returns whether a group has members, including those that wait for their first generation.
    pub fn has_members(&self, group: &str) -> bool {
        self.inner.has_members(group)
    }

    /// Handles OffsetDelete. Offsets of a topic that a member subscribes to cannot be deleted.
    pub fn delete_offsets(
        &mut self,
        now: Now,
        topics: &dyn Topics,
        group: &str,
        wanted: &[(String, Vec<i32>)],
    ) -> (Result<OffsetDeleteAnswer, ErrorCode>, Effects) {
        self.inner.delete_offsets(now, topics, group, wanted)
    }

    /// Handles DeleteGroups for one group.
    pub fn delete_group(&mut self, now: Now, topics: &dyn Topics, group: &str) -> (ErrorCode, Effects) {
        self.inner.delete_group(now, topics, group)
    }

    /// Handles ListGroups. An empty filter matches every group; names are compared case-insensitively.
    pub fn list(&self, states: &[String], types: &[String]) -> Vec<Listed> {
        self.inner.list(states, types)
    }

    /// Returns the first `count` rows of an unfiltered [`Coordinator::list`] whose ids come after `after`.
    pub fn list_after(&self, after: Option<&str>, count: usize) -> Vec<Listed> {
        self.inner.list_after(after, count)
    }

    /// Handles DescribeGroups for one group.
    pub fn describe(&self, topics: &dyn Topics, group: &str) -> Described {
        self.inner.describe(topics, group)
    }

    /// Handles ConsumerGroupDescribe for one group. A group of classic members only is not found, so that tools
    /// fall back to DescribeGroups.
    pub fn describe_consumer(&self, topics: &dyn Topics, group: &str) -> Result<ConsumerDescribed, Refused> {
        self.inner.describe_consumer(topics, group)
    }

    /// Returns the members of a group, for metrics and consoles.
    pub fn members(&self, now: Now, group: &str) -> Vec<MemberView> {
        self.inner.members(now, group)
    }

    /// Forgets a parked request whose connection has closed. A member that never learned its id is removed, so that
    /// the others do not wait for it.
    pub fn disconnected(&mut self, now: Now, topics: &dyn Topics, token: Token) -> Effects {
        self.inner.disconnected(now, topics, token)
    }

    /// Rebalances the groups whose topics were created, deleted or grown. Call it after every such change.
    pub fn topics_changed(&mut self, now: Now, topics: &dyn Topics) -> Effects {
        self.inner.topics_changed(now, topics)
    }

    /// Returns when [`Coordinator::on_time`] is to be called next, in monotonic milliseconds.
    pub fn next_deadline(&self) -> Option<u64> {
        self.inner.next_deadline()
    }

    /// Handles all deadlines that have passed.
    pub fn on_time(&mut self, now: Now, topics: &dyn Topics) -> Effects {
        self.inner.handle_timeouts(now, topics)
    }

    /// Deletes the expired offsets of these groups, and the groups that then have neither members nor offsets.
    pub fn expire(&mut self, now: Now, topics: &dyn Topics, ids: Vec<String>) -> Effects {
        self.inner.expire(now, topics, ids)
    }

    /// Returns the groups that read these topics in queue mode, with the number of their members that do.
    pub fn queue_readers<'a>(
        &mut self,
        topics: &dyn Topics,
        of: impl Iterator<Item = &'a TopicId>,
    ) -> QueueReaders {
        self.inner.queue_readers(topics, of)
    }

    /// Stores the offsets that groups need before the queue counts of a topic become `next`.
    pub(crate) fn prepare_queue_change(
        &mut self,
        now: Now,
        topics: &dyn Topics,
        topic: TopicId,
        next: Option<&crate::queues::Queues>,
    ) -> Effects {
        self.inner.prepare_queue_change(now, topics, topic, next)
    }

    /// Rebalances groups that have finished a queue above the read queue count, or that no longer share a partition
    /// of a topic in queue mode. Call it periodically.
    pub fn recheck_queues(&mut self, now: Now, topics: &dyn Topics) -> Effects {
        self.inner.recheck_queues(now, topics)
    }
}
