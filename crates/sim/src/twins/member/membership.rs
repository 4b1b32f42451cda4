//! A member's side of both group protocols, with the libraries' default timeouts.
//!
//! ```text
//! classic:  Stable -- heartbeat --> MustRejoin -- eager: revoke all --> WillJoin --> Joining --> callbacks --> Stable
//!                                       ^------------- cooperative, after a revocation --------------'
//! KIP-848:  Stable -- heartbeat with an assignment --> callbacks --> heartbeat that acknowledges it
//! ```
//!
//! Heartbeats are sent in the background. librdkafka also joins there, while Java takes one step of a rebalance in
//! each poll, and a cooperative or KIP-848 member gets records in between. Java's KIP-848 consumer does not wake an
//! idle poll for a step: that waits for a Fetch response or for the poll's timeout.
//!
//! A member that exceeds `max.poll.interval.ms` leaves, stays connected, and joins again at its next poll. With KIP-848
//! librdkafka only stops its heartbeats, and leaves at that poll.

use std::collections::BTreeSet;
use std::sync::Arc;

use anabranch_core::group::protocol::decode_assignment;
use anabranch_core::group::{
    Answer, Caller, ConsumerHeartbeat, Heartbeat, JoinAnswer, JoinGroup, LeaveGroup, Leaver, SyncGroup,
};
use anabranch_wire::ErrorCode;

use super::assignors::partitions_of;
use super::fetcher::Fetcher;
use super::{Event, RETRY_BACKOFF, assignors};
use crate::rng::Rng;
use crate::twins::application::{Application, Commit, Library, POLL_INTERVAL_S, Protocol};
use crate::twins::broker::GROUP;
use crate::twins::run::World;
use crate::twins::time::{Micros, ORIGIN, micros};
use crate::twins::topics::TopicLayout;

const SESSION_TIMEOUT_MS: i32 = 45_000;
const POLL_INTERVAL_MS: i32 = (POLL_INTERVAL_S * 1e3) as i32;
const CLASSIC_HEARTBEAT_INTERVAL: Micros = 3_000_000;

/// librdkafka's least time between two joins, except after a cooperative revocation.
const JOIN_INTERVAL: Micros = 1_000_000;

/// The timeout with which the application calls Java's `poll`.
const POLL_TIMEOUT: Micros = 1_000_000;

/// What the application thread has to do in a poll.
pub(super) enum Rebalance {
    /// Send the auto-commit that comes before a cooperative Java member's JoinGroup.
    CommitBeforeJoin,
    /// Get no more records of these partitions, which a later poll revokes.
    Withhold(BTreeSet<i32>),
    /// Run the callbacks that lead to this assignment.
    To(BTreeSet<i32>),
    /// Drop all partitions without a commit.
    Lost,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Stable,
    MustRejoin,
    /// The broker has removed the member, or it has timed out.
    Fenced,
    /// The application thread runs the callbacks that come before a join.
    Revoking,
    /// It sends JoinGroup at this time.
    WillJoin(Micros),
    /// JoinGroup is in flight, and no heartbeats are sent.
    Joining,
    Syncing,
    /// A classic member's assignment waits for its callbacks, or they run.
    Assigning,
}

pub(super) struct Membership {
    member: usize,
    pub(super) caller: Arc<Caller>,
    pub(super) id: String,
    /// The generation or member epoch.
    pub(super) epoch: i32,
    state: State,
    /// Whether it has exceeded `max.poll.interval.ms`, and not polled since. The library then fails each commit.
    pub(super) has_timed_out: bool,
    /// A JoinGroup response that the library has not read yet.
    joined: Option<JoinAnswer>,
    /// The error of a SyncGroup response that the library has not read yet.
    sync_error: Option<ErrorCode>,
    /// An assignment whose callbacks have not begun.
    target: Option<BTreeSet<i32>>,
    /// The assignment that Java's KIP-848 consumer is moving to, and when it took its last step.
    reconciling: Option<BTreeSet<i32>>,
    last_step: Micros,
    /// The latest assignment. A KIP-848 member ignores a repetition of it, and a `sticky` member reports it.
    latest: BTreeSet<i32>,
    next_heartbeat: Micros,
    last_join: Micros,
    /// Draws member ids, and how much of a poll's timeout is left.
    rng: Rng,
}

fn leaves_only_in_poll(application: &Application) -> bool {
    application.library == Library::Librdkafka && matches!(application.protocol, Protocol::Consumer(_))
}

impl Membership {
    pub(super) fn new(member: usize, caller: Arc<Caller>, seed: u64) -> Self {
        Self {
            member,
            caller,
            id: String::new(),
            epoch: 0,
            state: State::WillJoin(ORIGIN),
            has_timed_out: false,
            joined: None,
            sync_error: None,
            target: None,
            reconciling: None,
            last_step: ORIGIN,
            latest: BTreeSet::new(),
            next_heartbeat: ORIGIN,
            last_join: ORIGIN,
            rng: Rng::new(seed),
        }
    }

    pub(super) fn start(&mut self, world: &mut World<'_>) {
        if let Protocol::Consumer(_) = world.application.protocol {
            self.id = format!("{:08x}-pod{}", self.rng.bits() as u32, self.member);
        } else {
            self.heartbeat_in(world, CLASSIC_HEARTBEAT_INTERVAL);
        }
    }

    /// Leaves the group. A consumer that closes ignores the response.
    pub(super) fn leave(&self, world: &mut World<'_>) {
        self.send_leave(world);
    }

    /// Does what the library does when the application has not polled in time. It does not look while it joins.
    pub(super) fn time_out(&mut self, world: &mut World<'_>) {
        if self.epoch == 0 || matches!(self.state, State::Joining | State::Syncing) {
            return;
        }
        world.broker.note(format_args!("pod{} times out", self.member));
        world.history.timeouts += 1;
        world.history.membership_changes.push(world.now());
        if !leaves_only_in_poll(world.application) {
            self.send_leave(world);
        }
        if !matches!(world.application.protocol, Protocol::Consumer(_)) {
            self.id.clear();
        }
        self.epoch = 0;
        self.state = State::Fenced;
        self.has_timed_out = true;
    }

    fn send_leave(&self, world: &mut World<'_>) {
        let broker = &mut world.broker;
        broker.note(format_args!("pod{} leaves", self.member));
        if let Protocol::Consumer(_) = world.application.protocol {
            let request = ConsumerHeartbeat {
                version: 1,
                group_id: GROUP.to_owned(),
                member_id: self.id.clone(),
                member_epoch: -1,
                rebalance_timeout_ms: -1,
                ..ConsumerHeartbeat::default()
            };
            let _ = broker.request(|groups, topics, now| {
                groups.consumer_heartbeat(now, topics, [0; 16], &self.caller, &request)
            });
        } else {
            let request = LeaveGroup {
                group_id: GROUP.to_owned(),
                members: vec![Leaver {
                    member_id: self.id.clone(),
                    instance_id: None,
                }],
            };
            broker.request(|groups, topics, now| groups.leave(now, topics, self.caller.connection, &request));
        }
    }

    pub(super) fn is_stable(&self) -> bool {
        self.state == State::Stable
    }

    pub(super) fn receive(&mut self, layout: TopicLayout, answer: Answer) {
        match answer {
            Answer::Join(joined) => self.joined = Some(joined),
            Answer::Sync(synced) if synced.error.is_ok() => {
                let topics = decode_assignment(&synced.assignment).unwrap_or_default();
                self.latest = partitions_of(&topics, |name, index| layout.number_by_name(name, index));
                self.target = Some(self.latest.clone());
                self.state = State::Assigning;
            }
            Answer::Sync(synced) => self.sync_error = Some(synced.error),
        }
    }

    /// Takes the step of a join that needs no callback. Java calls this in a poll, librdkafka at any time.
    pub(super) fn advance(&mut self, world: &mut World<'_>, fetcher: &Fetcher) {
        let application = world.application;
        if let Some(joined) = self.joined.take() {
            self.on_joined(world, joined);
        }
        if let Some(error) = self.sync_error.take() {
            self.on_error(world, error);
        }
        let is_librdkafka = application.library == Library::Librdkafka;
        if self.state == State::MustRejoin && is_librdkafka && application.protocol == Protocol::Cooperative {
            self.join_at(world, self.last_join + JOIN_INTERVAL);
        }
        if matches!(self.state, State::WillJoin(at) if at <= world.now()) {
            self.join(world, fetcher);
        }
    }

    /// Returns what a poll has to do for a rebalance, if anything.
    pub(super) fn take_rebalance(&mut self, world: &mut World<'_>, fetcher: &Fetcher) -> Option<Rebalance> {
        let application = world.application;
        match (self.state, application.protocol) {
            (State::Fenced, _) => {
                if std::mem::take(&mut self.has_timed_out) && leaves_only_in_poll(application) {
                    self.leave(world);
                }
                self.state = State::Revoking;
                self.target = None;
                self.reconciling = None;
                Some(Rebalance::Lost)
            }
            (State::MustRejoin, Protocol::Eager(_)) => {
                self.state = State::Revoking;
                Some(Rebalance::To(BTreeSet::new()))
            }
            (State::MustRejoin, _) if application.library == Library::Librdkafka => None,
            (State::MustRejoin, _) => {
                let is_auto = matches!(application.commit, Commit::Timer(_));
                let commit_s = if is_auto { application.commit_s() } else { 0.0 };
                self.join_at(world, world.now() + micros(commit_s));
                Some(Rebalance::CommitBeforeJoin)
            }
            _ if application.is_java_kip848() => self.reconcile(world, fetcher),
            _ => self.target.take().map(Rebalance::To),
        }
    }

    /// Takes the next step of Java's KIP-848 consumer: withhold, revoke, assign.
    fn reconcile(&mut self, world: &mut World<'_>, fetcher: &Fetcher) -> Option<Rebalance> {
        if world.now() == self.last_step {
            return None;
        }
        let Some(target) = &self.reconciling else {
            let revoked = fetcher.assigned_beyond(self.target.as_ref()?);
            self.reconciling = self.target.take();
            self.await_next_poll(world);
            return Some(Rebalance::Withhold(revoked));
        };
        if fetcher.assigned_beyond(target).is_empty() {
            self.reconciling.take().map(Rebalance::To)
        } else {
            Some(Rebalance::To(target & &fetcher.assigned()))
        }
    }

    fn await_next_poll(&mut self, world: &mut World<'_>) {
        self.last_step = world.now();
        world.schedule(world.now() + POLL_TIMEOUT, self.member, Event::Wake);
    }

    /// Continues after the callbacks for a [`Rebalance`].
    pub(super) fn end_callbacks(&mut self, world: &mut World<'_>, fetcher: &Fetcher, has_revoked: bool) {
        let is_librdkafka = world.application.library == Library::Librdkafka;
        match self.state {
            State::Revoking if is_librdkafka => self.join_at(world, self.last_join + JOIN_INTERVAL),
            State::Revoking => self.join(world, fetcher),
            State::Assigning if has_revoked && is_librdkafka => self.join(world, fetcher),
            State::Assigning if has_revoked => self.state = State::MustRejoin,
            State::Assigning => self.state = State::Stable,
            State::Stable if self.reconciling.is_some() => self.await_next_poll(world),
            State::Stable => self.consumer_heartbeat(world, Some(fetcher.assigned())),
            _ => {}
        }
    }

    fn join_at(&mut self, world: &mut World<'_>, at: Micros) {
        self.state = State::WillJoin(at);
        world.schedule(at.max(world.now()), self.member, Event::Wake);
    }

    fn join(&mut self, world: &mut World<'_>, fetcher: &Fetcher) {
        let assignor = match world.application.protocol {
            Protocol::Eager(assignor) => assignor,
            Protocol::Cooperative => "cooperative-sticky",
            Protocol::Consumer(_) => {
                self.state = State::Stable;
                return self.consumer_heartbeat(world, Some(BTreeSet::new()));
            }
        };
        let layout = world.application.layout();
        let subscription = assignors::subscription(layout, assignor, &fetcher.assigned(), &self.latest);
        let is_librdkafka = world.application.library == Library::Librdkafka;
        let request = JoinGroup {
            version: if is_librdkafka { 5 } else { 9 },
            group_id: GROUP.to_owned(),
            session_timeout_ms: SESSION_TIMEOUT_MS,
            rebalance_timeout_ms: POLL_INTERVAL_MS,
            member_id: self.id.clone(),
            instance_id: None,
            protocol_type: "consumer".to_owned(),
            protocols: vec![(assignor.to_owned(), subscription)],
        };
        self.state = State::Joining;
        self.last_join = world.now();
        let fresh_id = self.rng.id();
        world.broker.note(format_args!("pod{} joins", self.member));
        world
            .broker
            .request_waiting(self.member, |groups, topics, now, token| {
                groups.join(now, topics, fresh_id, token, &self.caller, &request)
            });
    }

    fn on_joined(&mut self, world: &mut World<'_>, joined: JoinAnswer) {
        if joined.error == ErrorCode::MemberIdRequired {
            self.id = joined.member_id;
            self.state = State::WillJoin(world.now());
            return;
        }
        if !joined.error.is_ok() {
            return self.on_error(world, joined.error);
        }
        let request = SyncGroup {
            assignments: assignors::assign(&joined, world.application.layout()),
            group_id: GROUP.to_owned(),
            generation_id: joined.generation_id,
            member_id: joined.member_id.clone(),
            instance_id: None,
            protocol_type: joined.protocol_type,
            protocol_name: joined.protocol_name,
        };
        self.id = joined.member_id;
        self.epoch = joined.generation_id;
        self.state = State::Syncing;
        if world.application.library != Library::Librdkafka {
            self.heartbeat_in(world, CLASSIC_HEARTBEAT_INTERVAL);
        }
        world
            .broker
            .request_waiting(self.member, |groups, topics, now, token| {
                groups.sync(now, topics, token, &self.caller, &request)
            });
    }

    /// Handles the error of a JoinGroup, SyncGroup or heartbeat.
    fn on_error(&mut self, world: &mut World<'_>, error: ErrorCode) {
        world
            .broker
            .note(format_args!("pod{} gets {error:?}", self.member));
        let is_classic = !matches!(world.application.protocol, Protocol::Consumer(_));
        match error {
            ErrorCode::UnknownMemberId | ErrorCode::IllegalGeneration | ErrorCode::FencedMemberEpoch => {
                if is_classic && error == ErrorCode::UnknownMemberId {
                    self.id.clear();
                }
                self.epoch = 0;
                self.state = State::Fenced;
            }
            ErrorCode::RebalanceInProgress if self.state == State::Stable => self.state = State::MustRejoin,
            _ if matches!(self.state, State::Joining | State::Syncing) => {
                self.join_at(world, world.now() + RETRY_BACKOFF);
            }
            _ => {}
        }
    }

    fn heartbeat_in(&mut self, world: &mut World<'_>, interval: Micros) {
        self.next_heartbeat = world.now() + interval;
        world.history.heartbeat_interval = world.history.heartbeat_interval.max(interval);
        world.schedule(self.next_heartbeat, self.member, Event::HeartbeatTimer);
    }

    pub(super) fn on_heartbeat_timer(&mut self, world: &mut World<'_>) {
        if world.now() != self.next_heartbeat {
            return;
        }
        if let Protocol::Consumer(_) = world.application.protocol {
            if self.is_stable() {
                self.consumer_heartbeat(world, None);
            }
            return;
        }
        self.heartbeat_in(world, CLASSIC_HEARTBEAT_INTERVAL);
        if self.epoch == 0 || matches!(self.state, State::Joining | State::Syncing) {
            return;
        }
        let request = Heartbeat {
            group_id: GROUP.to_owned(),
            generation_id: self.epoch,
            member_id: self.id.clone(),
            instance_id: None,
        };
        let error = world
            .broker
            .request(|groups, topics, now| groups.heartbeat(now, topics, &self.caller, &request));
        if !error.is_ok() {
            self.on_error(world, error);
        }
    }

    /// Sends a KIP-848 heartbeat. `owned` is `None` if the member has nothing to acknowledge.
    fn consumer_heartbeat(&mut self, world: &mut World<'_>, owned: Option<BTreeSet<i32>>) {
        let Protocol::Consumer(assignor) = world.application.protocol else {
            return;
        };
        let is_first = self.epoch == 0;
        let layout = world.application.layout();
        let by_topic = |owned: BTreeSet<i32>| {
            Vec::from_iter(layout.indexes(owned.iter()).map(|(topic, all)| (topic.id, all)))
        };
        let request = ConsumerHeartbeat {
            version: 1,
            group_id: GROUP.to_owned(),
            member_id: self.id.clone(),
            member_epoch: self.epoch,
            rebalance_timeout_ms: if is_first { POLL_INTERVAL_MS } else { -1 },
            topic_names: is_first.then(|| layout.topics().map(|topic| topic.name.to_owned()).collect()),
            assignor: is_first.then(|| assignor.to_owned()),
            owned: owned.map(by_topic),
            ..ConsumerHeartbeat::default()
        };
        let response = world.broker.request(|groups, topics, now| {
            groups.consumer_heartbeat(now, topics, [0; 16], &self.caller, &request)
        });
        match response {
            Ok(response) => {
                self.epoch = response.member_epoch;
                let assignment = response
                    .assignment
                    .map(|topics| partitions_of(&topics, |id, index| layout.number(*id, index)));
                if let Some(changed) = assignment.filter(|new| is_first || *new != self.latest) {
                    self.latest.clone_from(&changed);
                    self.target = Some(changed);
                    let is_java = world.application.is_java_kip848();
                    let delay = if is_java {
                        1 + self.rng.below(POLL_TIMEOUT as u64)
                    } else {
                        0
                    };
                    world.schedule(world.now() + delay as Micros, self.member, Event::Wake);
                }
                self.heartbeat_in(world, Micros::from(response.heartbeat_interval_ms) * 1_000);
            }
            Err(refused) => {
                self.on_error(world, refused.code());
                self.heartbeat_in(world, RETRY_BACKOFF);
                world.schedule(world.now() + RETRY_BACKOFF, self.member, Event::Wake);
            }
        }
    }
}
