//! The classic requests on their way in: what is checked for every group, and which kind of group answers.
//!
//! A client leads, as on Kafka, unless the group's consumers need the broker to assign.

use anabranch_wire::ErrorCode;
use bytes::Bytes;

use super::api::{
    Caller, Connection, Heartbeat, JoinAnswer, JoinGroup, LeaveAnswer, LeaveGroup, SyncAnswer, SyncGroup,
    Token,
};
use super::assign::Assignor;
use super::client_assigned::common_protocols;
use super::coordinator::GroupCoordinator;
use super::hooks::{Event, Hooks};
use super::protocol::Subscription;
use super::state::ConsumerGroup;
use super::step::{Effects, Step};
use super::topics::Topics;
use crate::ids::Now;
use crate::limits::reached;

/// The protocol type of consumers.
pub(super) const CONSUMER: &str = "consumer";

/// Who answers a JoinGroup.
enum Host {
    /// The broker assigns.
    Broker,
    /// A client leads.
    Leader,
}

/// Takes its group's dead-letter topic out of a consumer's subscription, where a pattern in the client may have put it.
/// Returns `None` if the group has none.
fn without_own_letters(topics: &dyn Topics, request: &JoinGroup) -> Option<JoinGroup> {
    let letters = topics.dead_letter_topic(&request.group_id);
    let letters = letters.filter(|_| request.protocol_type == CONSUMER)?;
    let mut request = request.clone();
    for (_, metadata) in &mut request.protocols {
        if let Some(shortened) = super::protocol::without_topic(metadata, letters) {
            *metadata = shortened;
        }
    }
    Some(request)
}

impl<H: Hooks> GroupCoordinator<H> {
    /// Handles JoinGroup. The answer comes as a reply under `token`, at once or later.
    /// `fresh` becomes the id of a new member.
    pub(crate) fn join(
        &mut self,
        now: Now,
        topics: &dyn Topics,
        fresh: [u8; 16],
        token: Token,
        caller: &Caller,
        request: &JoinGroup,
    ) -> Effects {
        let mut step = Step::new(now, topics);
        let caller = self.with_software(caller);
        let shortened = without_own_letters(topics, request);
        let request = shortened.as_ref().unwrap_or(request);
        let done = self
            .check_join(topics, request)
            .and_then(|()| self.host(&mut step, request));
        match done {
            Err(error) => step.reply_join(token, refused_join(error, &request.member_id)),
            Ok(Host::Broker) => self.join_or_hold(&mut step, fresh, token, (caller, request)),
            Ok(Host::Leader) => self.join_barrier(&mut step, fresh, token, &caller, request),
        }
        step.effects
    }

    /// Handles SyncGroup. The answer comes as a reply under `token`: at once, or when the leader has sent its plan.
    pub(crate) fn sync(
        &mut self,
        now: Now,
        topics: &dyn Topics,
        token: Token,
        caller: &Caller,
        request: &SyncGroup,
    ) -> Effects {
        let mut step = Step::new(now, topics);
        let group = request.group_id.as_str();
        self.review_assigner(&mut step, group);
        self.seen(&mut step, caller, group, &request.member_id);
        if self.is_barrier_occupied(group) {
            self.sync_barrier(&mut step, token, request);
        } else {
            let answer = match self.check_group_id(group) {
                Err(error) => Err(error),
                Ok(()) => self.sync_consumer(&step, request),
            };
            let refused = |error| SyncAnswer {
                error,
                ..SyncAnswer::default()
            };
            step.reply_sync(token, answer.unwrap_or_else(refused));
        }
        step.effects
    }

    /// Handles Heartbeat.
    pub(crate) fn heartbeat(
        &mut self,
        now: Now,
        topics: &dyn Topics,
        caller: &Caller,
        request: &Heartbeat,
    ) -> (ErrorCode, Effects) {
        let mut step = Step::new(now, topics);
        self.review_assigner(&mut step, &request.group_id);
        self.seen(&mut step, caller, &request.group_id, &request.member_id);
        let error = match self.check_group_id(&request.group_id) {
            Err(error) => error,
            Ok(()) if self.is_barrier_occupied(&request.group_id) => {
                self.heartbeat_barrier(&mut step, request)
            }
            Ok(()) => self.heartbeat_consumer(&mut step, request),
        };
        (error, step.effects)
    }

    /// Handles LeaveGroup. A member that sends its own may be waited for. Others' parked requests may be answered by it.
    pub(crate) fn leave(
        &mut self,
        now: Now,
        topics: &dyn Topics,
        connection: Connection,
        request: &LeaveGroup,
    ) -> (LeaveAnswer, Effects) {
        let mut step = Step::new(now, topics);
        self.review_assigner(&mut step, &request.group_id);
        let answer = match self.check_group_id(&request.group_id) {
            Err(error) => LeaveAnswer {
                error,
                members: Vec::new(),
            },
            Ok(()) if self.is_barrier_occupied(&request.group_id) => self.leave_barrier(&mut step, request),
            Ok(()) => self.leave_as_classic(&mut step, connection, request),
        };
        (answer, step.effects)
    }

    /// Reports the connection of a group request to the hooks, if the request names a member.
    pub(super) fn seen(&mut self, step: &mut Step<'_>, caller: &Caller, group: &str, member_id: &str) {
        if self.member(group, member_id).is_some() {
            self.emit(step, group, Event::Seen { caller, member_id });
        }
    }

    /// Returns the caller with the client software that the hooks know for it.
    pub(super) fn with_software(&self, caller: &Caller) -> Caller {
        Caller {
            software: self.hooks.client_software(caller),
            ..caller.clone()
        }
    }

    /// The checks of JoinGroup that need no state.
    fn check_join(&self, topics: &dyn Topics, request: &JoinGroup) -> Result<(), ErrorCode> {
        let settings = &self.settings;
        self.check_group_id(&request.group_id)?;
        if reached::SESSION_TIMEOUT_MS_MIN.when(request.session_timeout_ms < settings.session_timeout_ms_min)
            || reached::SESSION_TIMEOUT_MS_MAX
                .when(request.session_timeout_ms > settings.session_timeout_ms_max)
        {
            return Err(ErrorCode::InvalidSessionTimeout);
        }
        if request.protocol_type.is_empty() || request.protocols.is_empty() {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        let longest = request
            .member_id
            .len()
            .max(request.instance_id.as_ref().map_or(0, String::len));
        let metadata: usize = request
            .protocols
            .iter()
            .map(|(name, bytes)| name.len() + bytes.len())
            .sum();
        let is_unnamed = request.instance_id.as_ref().is_some_and(String::is_empty);
        if reached::MEMBER_ID_BYTES_MAX.when(longest > settings.member_id_bytes_max)
            || reached::MEMBER_METADATA_BYTES_MAX.when(metadata > settings.member_metadata_bytes_max)
            || is_unnamed
        {
            return Err(ErrorCode::InvalidRequest);
        }
        if topics.is_share_group(&request.group_id) {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        if !self.has_room_for(&request.group_id) {
            return Err(ErrorCode::GroupMaxSizeReached);
        }
        Ok(())
    }

    /// Which kind of group answers; an answer that surprises gets a notice.
    fn host(&mut self, step: &mut Step<'_>, request: &JoinGroup) -> Result<Host, ErrorCode> {
        let group = request.group_id.as_str();
        self.review_assigner(step, group);
        let has_members = |consumer: &ConsumerGroup| consumer.led.is_none() && !consumer.members.is_empty();
        if self.consumer(group).is_some_and(has_members) {
            return self.check_protocols(step, request).map(|()| Host::Broker);
        }
        let is_consumer = request.protocol_type == CONSUMER;
        let known = is_consumer
            .then(|| known_subscription(&request.protocols))
            .flatten();
        if let Some(subscription) = known.filter(|_| !self.has_opaque_leader(group)) {
            if self.joiner_needs_broker(step.topics, request, &subscription.topics) {
                self.take_over(step, group);
                self.answer_adopted(step, group);
                return Ok(Host::Broker);
            }
            return Ok(Host::Leader);
        }
        // Only its own leader could assign this member anything, so it waits until the group continues.
        if self.model.view(group).brakes().needs_broker() && !self.has_opaque_leader(group) {
            return Err(ErrorCode::CoordinatorLoadInProgress);
        }
        if let Some(first) = unknown_first(request).filter(|_| is_consumer) {
            let text = format!(
                "assignor {first:?} is not known here, so a client leads the group and it is not split"
            );
            self.notice_once(step, group, text);
        }
        self.emit(step, group, Event::ClientAssigns);
        Ok(Host::Leader)
    }

    /// Checks whether the sender fits into a group whose members the broker assigns.
    fn check_protocols(&mut self, step: &mut Step<'_>, request: &JoinGroup) -> Result<(), ErrorCode> {
        let group = request.group_id.as_str();
        if request.protocol_type != CONSUMER {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        let (Some(first), Some(consumer)) = (unknown_first(request), self.consumer(group)) else {
            return Ok(());
        };
        let mut names = request.protocols.iter().map(|(name, _)| name.as_str());
        let fits = if consumer.members.values().all(|state| state.member.is_classic()) {
            // As on Kafka. Without a common protocol, no client could lead once the splits have ended.
            let common = common_protocols(consumer);
            consumer.members.contains_key(&request.member_id) || names.any(|name| common.contains(name))
        } else {
            !has_user_data(request) || names.any(|name| Assignor::of_protocol(name).is_some())
        };
        if !fits {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        let text = format!(
            "assignor {first:?} is not known; {:?} assigns while the group is split or has members of the consumer protocol",
            self.model.view(group).assignor().name()
        );
        self.notice_once(step, group, text);
        Ok(())
    }
}

/// Returns a consumer's subscription if its first assignor is known here and its metadata can be read.
pub(super) fn known_subscription(protocols: &[(String, Bytes)]) -> Option<Subscription> {
    let (name, metadata) = protocols.first()?;
    Assignor::of_protocol(name)?;
    Subscription::parse(metadata).ok()
}

/// Returns the name of the sender's first protocol, unless it is an assignor that is known here.
fn unknown_first(request: &JoinGroup) -> Option<&str> {
    let (name, _) = request.protocols.first()?;
    Assignor::of_protocol(name).is_none().then_some(name)
}

/// Whether the member's first protocol carries data for a leader of its own; unreadable metadata counts as such.
fn has_user_data(request: &JoinGroup) -> bool {
    let Some((_, metadata)) = request.protocols.first() else {
        return false;
    };
    Subscription::parse(metadata).map_or(true, |subscription| {
        subscription.user_data.is_some_and(|data| !data.is_empty())
    })
}

pub(super) fn refused_join(error: ErrorCode, member_id: &str) -> JoinAnswer {
    JoinAnswer {
        error,
        generation_id: -1,
        member_id: member_id.to_owned(),
        ..JoinAnswer::default()
    }
}
