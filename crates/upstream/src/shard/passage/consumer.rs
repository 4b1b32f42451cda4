//! Forwards the heartbeats of the consumer protocol (KIP-848), and withholds assignments while the group is taken or
//! suspended.

use anabranch_core::group::{ConsumerHeartbeat, Observed};
use anabranch_core::ids::TopicId;
use anabranch_core::limits::HEARTBEAT_WHILE_IDLE_MS;
use anabranch_wire::ErrorCode;
use anabranch_wire::msg::consumer_group_heartbeat::{Assignment, TopicPartitions};
use anabranch_wire::msg::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};

use super::{Forwarder, Passage, UNAVAILABLE, observe};
use crate::cluster::TIMEOUT;
use crate::description::{Description, is_unsupported};
use crate::shard::Host;

/// The member epoch that leaves the group for good.
pub(super) const LEAVE: i32 = -1;

pub(super) type Partitions = Vec<(TopicId, Vec<i32>)>;

/// Returns the partitions in a fixed order, without empty topics.
fn sorted(topics: &[TopicPartitions]) -> Partitions {
    let topics = topics.iter().filter(|topic| !topic.partitions.is_empty());
    let mut all = Vec::from_iter(topics.map(|topic| (TopicId(topic.topic_id), topic.partitions.clone())));
    all.iter_mut().for_each(|(_, indexes)| indexes.sort_unstable());
    all.sort_unstable();
    all
}

pub(super) fn to_assignment(partitions: Partitions) -> Assignment {
    let topic_partitions =
        Vec::from_iter(partitions.into_iter().map(|(topic, partitions)| TopicPartitions {
            topic_id: topic.0,
            partitions,
        }));
    Assignment { topic_partitions }
}

impl Passage {
    /// Notes Kafka's response to a heartbeat that reported `owned`. Returns the assignment that the member has yet to
    /// acknowledge.
    ///
    /// Kafka sends an assignment once. librdkafka gives up on a response after one heartbeat interval and does not ask
    /// for it again, so Kafka would wait for a revocation until the member's rebalance timeout.
    fn note_response(
        &mut self,
        id: &str,
        owned: Option<&Partitions>,
        assignment: Option<&[(TopicId, Vec<i32>)]>,
    ) -> Option<Partitions> {
        let earlier = self.unacknowledged.remove(id);
        // Two heartbeats were in flight, so either may have the older assignment. The next one asks Kafka.
        if !self.verified.insert(id.to_owned()) {
            self.verified.remove(id);
            return None;
        }
        let latest = assignment.map(<[_]>::to_vec).or(earlier);
        let open = latest.filter(|latest| Some(latest) != owned)?;
        self.unacknowledged.insert(id.to_owned(), open.clone());
        Some(open)
    }
}

fn rejected(error: ErrorCode, why: &str) -> ConsumerGroupHeartbeatResponse {
    ConsumerGroupHeartbeatResponse {
        error_code: error.code(),
        error_message: Some(why.to_owned()),
        ..Default::default()
    }
}

fn fenced() -> ConsumerGroupHeartbeatResponse {
    rejected(
        ErrorCode::FencedMemberEpoch,
        "the member is not in the group: join with epoch 0",
    )
}

impl<H: Host> Forwarder<H> {
    /// Forwards a ConsumerGroupHeartbeat. The error is UNSUPPORTED_VERSION if Kafka lacks the protocol.
    pub async fn consumer_heartbeat(
        self,
        mut request: ConsumerGroupHeartbeatRequest,
    ) -> ConsumerGroupHeartbeatResponse {
        request.member_epoch = self.epoch_in_kafka(&request.member_id, request.member_epoch);
        let group = &request.group_id;
        let id = &request.member_id;
        let epoch = request.member_epoch;
        if epoch > 0 && !self.is_member(group, id) {
            return fenced();
        }
        let _in_flight = (epoch == 0).then(|| self.begin_join());
        // A response that is lost may have had an assignment.
        let was_verified = self.passage().verified.remove(id);
        let mut response = match self.send(group, &request, 2 * TIMEOUT).await {
            Ok(response) => response,
            Err(failure) if is_unsupported(&failure) => {
                rejected(ErrorCode::UnsupportedVersion, &failure.to_string())
            }
            Err(failure) => rejected(failure.code_or(UNAVAILABLE), &failure.to_string()),
        };
        match self.check(group, id, response.error_code) {
            ErrorCode::None if epoch == LEAVE => self.forget(group, id),
            ErrorCode::None => {
                let mut assignment = response
                    .assignment
                    .as_ref()
                    .map(|new| sorted(&new.topic_partitions));
                if assignment.is_none() && epoch > 0 && !was_verified {
                    let found = Description::of_consumers(&self.shard.locks.cluster, group).await;
                    let own = found
                        .ok()
                        .and_then(|found| found.members.into_iter().find(|one| one.id == *id));
                    let Some(own) = own else { return response };
                    self.passage().overridden.insert(own.id);
                    assignment = Some(own.assignment);
                }
                let group = group.clone();
                let id = response.member_id.as_ref().unwrap_or(id).clone();
                self.copy_heartbeat(request, assignment.as_deref(), &mut response);
                if response.assignment.is_some() {
                    self.await_first_assignment(&group, &id).await;
                }
            }
            // Kafka's error for a group that has become a classic one is fatal to clients.
            ErrorCode::GroupIdNotFound if epoch != 0 => return fenced(),
            ErrorCode::GroupIdNotFound if self.may_be_locked(group).await => {
                return rejected(
                    ErrorCode::CoordinatorLoadInProgress,
                    "the group is locked in Kafka",
                );
            }
            _ => {}
        }
        response
    }

    /// Copies an accepted heartbeat, and puts the assignment that the member is to have into the response.
    fn copy_heartbeat(
        &self,
        request: ConsumerGroupHeartbeatRequest,
        assignment: Option<&[(TopicId, Vec<i32>)]>,
        response: &mut ConsumerGroupHeartbeatResponse,
    ) {
        let request = &ConsumerHeartbeat {
            version: self.version,
            group_id: request.group_id,
            member_id: response.member_id.clone().unwrap_or(request.member_id),
            member_epoch: request.member_epoch,
            instance_id: request.instance_id,
            rack_id: request.rack_id,
            rebalance_timeout_ms: request.rebalance_timeout_ms,
            topic_names: request.subscribed_topic_names,
            topic_regex: request.subscribed_topic_regex,
            assignor: request.server_assignor,
            owned: request.topic_partitions.as_deref().map(sorted),
        };
        let (group, id, mut passage) = (&request.group_id, &request.member_id, self.passage());
        let caller = &self.caller;
        let epoch = response.member_epoch;
        let kafkas_interval_ms = response.heartbeat_interval_ms;
        let is_urgent = !passage.urgent.is_empty();
        if passage.is_draining || is_urgent {
            passage
                .unhurried
                .retain(|other| other != id && self.is_member(group, other));
            response.heartbeat_interval_ms = response.heartbeat_interval_ms.min(HEARTBEAT_WHILE_IDLE_MS);
        }
        // An outage may have begun since the planner asked for the group. Unless it ends soon, the takeover fails.
        let is_spared = || {
            passage.requests.is_empty()
                && !passage.overridden.contains(id)
                && self.shard.host.with(|core| {
                    let node = core.node();
                    node.groups().has_gone_silent(
                        core.group_clock.now(core.now),
                        &node.partitions(),
                        group,
                        id,
                    )
                })
        };
        let is_suspended = self.shard.read(|node| node.groups().brakes(group).is_suspended);
        let is_withheld = is_suspended
            || (is_urgent
                && self
                    .shard
                    .read(|node| passage.urgent.withholds(node, group, id, assignment)))
            || (passage.is_draining && passage.unhurried.is_empty() && !is_spared());
        observe(
            &self.shard,
            group,
            Observed::ConsumerHeartbeat {
                caller,
                request,
                epoch,
                assignment,
                is_withheld,
            },
        );
        if request.member_epoch == 0 {
            passage.note_member_change();
        }
        self.keep_session(&mut passage, (group, id), epoch, kafkas_interval_ms);
        if epoch < 0 || !passage.is_open {
            return;
        }
        let unacknowledged = passage.note_response(id, request.owned.as_ref(), assignment);
        if is_withheld {
            passage.overridden.insert(id.clone());
            response.assignment = Some(Assignment::default());
            self.entered.lock.wake.notify_one();
        } else if passage.overridden.contains(id) {
            let target = self
                .member(group, id, |state| state.target.clone())
                .unwrap_or_default();
            let target = Vec::from_iter(
                target
                    .into_iter()
                    .map(|(topic, indexes)| (topic, Vec::from_iter(indexes))),
            );
            let target = to_assignment(target);
            // Kafka does not send an unchanged assignment again, so it is repeated until the member reports it.
            if request.owned == Some(sorted(&target.topic_partitions)) {
                passage.overridden.remove(id);
            }
            response.assignment = Some(target);
        } else if response.assignment.is_none() {
            response.assignment = unacknowledged.map(to_assignment);
        }
    }
}
