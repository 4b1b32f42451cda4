//! An owner as its clients meet it: the requests of each connection, and what they wait for in Kafka.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use anabranch_core::group::{Caller, FetchAnswer, InheritedOffsets, OffsetFetch, SyncGroup, TopicRef};
use anabranch_core::ids::Lsn;
use anabranch_core::meta::Resource;
use anabranch_core::node::{AlterConfig, AlterOp, Requested, SettingsDraft};
use anabranch_upstream::directory::Item;
use anabranch_upstream::kafka::Kafka as _;
use anabranch_upstream::placeholder::Partitions;
use anabranch_upstream::shard::group_lock::{self, Admission, Entered};
use anabranch_upstream::shard::passage::{self, Forwarder};
use anabranch_upstream::shard::{Host, Shard, offsets, topics};
use anabranch_wire::ErrorCode;
use anabranch_wire::msg::consumer_protocol::ConsumerProtocolSubscription;
use tokio::sync::oneshot;

use super::kafka::topic;
use super::node::Handle;
use super::spread::{self, Stay};
use super::{Layout, commits, forwarding, lock};
use crate::broker::handle::ready;
use crate::broker::{Process, Settings, Slot};
use crate::message::{Answer, Request};
use crate::net::{CallId, Lane};
use crate::oracle::moves::GROUP;
use crate::run::Ctx;
use crate::sights::Sight;

/// What Kafka's part of a request has led to.
pub(super) enum Prepared {
    /// The engine handles the request, perhaps while its group stays held.
    Pass(Option<Entered>),
    /// The offsets that an OffsetFetch of a held group inherits.
    Inherit(Entered, InheritedOffsets),
    Respond(Answer, Lsn),
    /// A forwarded commit or a setting may have been stored. The model's clients take only a lost response for that.
    InDoubt,
}

impl Prepared {
    fn refused(error: ErrorCode) -> Self {
        Self::Respond(Answer::Refused(error), Lsn(0))
    }
}

/// The requests of one connection that the engine has not seen. The first may wait for Kafka.
#[derive(Default)]
pub(super) struct Inbox {
    pub(super) requests: VecDeque<(CallId, Request)>,
    first: Option<oneshot::Receiver<(Prepared, Stay)>>,
}

pub(super) struct Instance {
    pub(super) shard: Shard<Handle>,
    /// Names it in its chores. `None` until it serves.
    pub(super) life: Option<u64>,
    /// When the first sessions of the members begin, in milliseconds since the start of the run.
    pub(super) grace_until_ms: u64,
    /// The members that it took over, and that have sent it no heartbeat.
    pub(super) silent: BTreeSet<String>,
    pub(super) inboxes: BTreeMap<Lane, Inbox>,
    /// The requests that wait for the coordinator, each with the stay of its group.
    pub(super) parked: Vec<(Lane, CallId, Stay)>,
}

impl Drop for Instance {
    fn drop(&mut self) {
        // The process and its shard refer to each other.
        let mut process = lock(&self.shard.host.process);
        process.owner = None;
        process.lanes.clear();
    }
}

impl Instance {
    /// Returns whether its journal has all its entries.
    pub(super) fn is_durable(&self) -> bool {
        let process = lock(&self.shard.host.process);
        process.node().state_lsn() <= process.committed()
    }

    /// Handles the requests that need not wait any longer.
    pub(super) fn take_requests(&mut self, ctx: &mut Ctx<'_>, settings: &Settings) {
        let shard = &self.shard;
        for (lane, inbox) in &mut self.inboxes {
            while let Some((call, request)) = inbox.requests.front() {
                let at_once = inbox.first.is_none().then(|| try_enter(shard, request)).flatten();
                let (mut prepared, stay) = match at_once {
                    Some(stay) => (Prepared::Pass(None), stay),
                    None => {
                        let first = inbox.first.get_or_insert_with(|| {
                            let caller = lock(&shard.host.process).caller(ctx, *lane, *call);
                            let unknown = unknown_topics(ctx, shard, request);
                            let work = enter(shard.clone(), Caller::clone(&caller), request.clone(), unknown);
                            shard.host.prepare(work)
                        });
                        let Ok(prepared) = first.try_recv() else { break };
                        prepared
                    }
                };
                inbox.first = None;
                if has_ended(&stay) && matches!(prepared, Prepared::Pass(_) | Prepared::Inherit(..)) {
                    prepared = Prepared::refused(ErrorCode::NotCoordinator);
                }
                if let Some((call, request)) = inbox.requests.pop_front() {
                    if spread::is_placed(shard) && matches!(request, Request::Join(_) | Request::Sync(_)) {
                        self.parked.push((*lane, call, stay));
                    }
                    let is_commit = matches!(
                        (&prepared, &request),
                        (Prepared::Pass(_), Request::OffsetCommit(_))
                    );
                    let commit = is_commit.then(|| request.clone());
                    complete(shard, ctx, settings, (*lane, call), request, prepared);
                    if let Some(commit) = commit {
                        inbox.first = commits::await_kafka(shard, (*lane, call), &commit);
                        if inbox.first.is_some() {
                            inbox.requests.push_front((call, commit));
                        }
                    }
                }
            }
        }
        self.inboxes.retain(|_, inbox| !inbox.requests.is_empty());
        self.end_parked(ctx);
    }

    /// Rejects the requests that wait for the coordinator of a group that has left.
    fn end_parked(&mut self, ctx: &mut Ctx<'_>) {
        let mut process = lock(&self.shard.host.process);
        self.parked.retain(|(lane, call, stay)| {
            let mut slots = process.lanes.get(lane).into_iter().flatten();
            let Some(&(_, Slot::Parked(token))) = slots.find(|(other, _)| other == call) else {
                return false;
            };
            if !has_ended(stay) {
                return true;
            }
            ctx.saw(Sight::JoinEndedByMove);
            process.deliver(token, Answer::Refused(ErrorCode::NotCoordinator), Lsn(0));
            let now = process.group_now(ctx);
            let outcome = process.engine.disconnected(now, token);
            process.pass_on(outcome);
            false
        });
    }

    /// Handles a request whose connection has broken, unless it would have to wait.
    pub(super) fn take_late(
        &self,
        ctx: &mut Ctx<'_>,
        settings: &Settings,
        from: (Lane, CallId),
        request: Request,
    ) {
        if try_enter(&self.shard, &request).is_some() {
            complete(&self.shard, ctx, settings, from, request, Prepared::Pass(None));
        }
    }
}

pub(super) fn has_ended(stay: &Stay) -> bool {
    stay.step(|| ()).is_none()
}

/// Returns the stay of a request that waits neither for Kafka nor for a move.
fn try_enter(shard: &Shard<Handle>, request: &Request) -> Option<Stay> {
    let needs_kafka = match request {
        _ if forwarded_version(shard, request).is_some() => true,
        Request::OffsetFetch(_) | Request::ListOffsets { .. } => true,
        Request::OffsetCommit(commit) => commit.generation_or_epoch < 0,
        Request::Sync(sync) => !unknown_in(shard, sync).is_empty(),
        Request::AlterConfig { .. } => shard.host.layout == Layout::Spread,
        other => admission(other).is_some(),
    };
    spread::try_enter(shard, request.group()).filter(|_| !needs_kafka)
}

/// Returns the version in which a request is forwarded while Kafka coordinates its group.
fn forwarded_version(shard: &Shard<Handle>, request: &Request) -> Option<i16> {
    forwarding::version(request).filter(|_| request.group().is_some_and(|id| shard.host.passes_group(id)))
}

/// Returns the topics that a request names and the engine lacks, in the default layout. A real client would have asked
/// a node for their metadata.
fn unknown_topics(ctx: &Ctx<'_>, shard: &Shard<Handle>, request: &Request) -> Vec<String> {
    let named = match request {
        _ if shard.host.layout == Layout::Fixed => Vec::new(),
        Request::OffsetFetch(fetch) => fetch.topics.iter().flatten().map(|one| one.0.clone()).collect(),
        Request::OffsetCommit(commit) => commit.topics.iter().map(|one| one.0.clone()).collect(),
        Request::ListOffsets { tp, .. } => vec![TopicRef::Id(tp.0)],
        Request::AlterConfig {
            resource: Resource::Topic(topic),
            ..
        } => vec![TopicRef::Name(topic.clone())],
        _ => Vec::new(),
    };
    let (in_kafka, process) = (ctx.oracle.replay.node(), lock(&shard.host.process));
    let topics = named.iter().filter_map(|topic| match topic {
        TopicRef::Name(name) => in_kafka.topic_by_name(name),
        TopicRef::Id(id) => in_kafka.topic_by_id(*id),
    });
    let unknown = topics.filter(|topic| {
        let known = process.node().topic_by_id(topic.id);
        known.is_none_or(|known| known.partitions() < topic.partitions())
    });
    unknown.map(|topic| topic.name.clone()).collect()
}

/// Prepares a request within the stay of its group.
async fn enter(
    shard: Shard<Handle>,
    caller: Caller,
    request: Request,
    unknown: Vec<String>,
) -> (Prepared, Stay) {
    let Some(stay) = spread::enter(&shard, request.group()).await else {
        return (Prepared::refused(ErrorCode::NotCoordinator), Stay::default());
    };
    let if_moved = match &request {
        Request::OffsetCommit(commit) if commit.generation_or_epoch < 0 => Prepared::InDoubt,
        _ => Prepared::refused(ErrorCode::NotCoordinator),
    };
    let work = async {
        if !unknown.is_empty() {
            let described = spread::describe_topics(&shard, &unknown).await;
            described.or(Err(ErrorCode::LeaderNotAvailable))?;
        }
        prepare(&shard, caller, request).await
    };
    let prepared = stay.run(Box::pin(work)).await;
    (
        prepared.map_or(if_moved, |done| done.unwrap_or_else(Prepared::refused)),
        stay,
    )
}

fn unknown_in(shard: &Shard<Handle>, sync: &SyncGroup) -> Vec<String> {
    group_lock::unknown_in(shard, sync.assignments.iter().map(|(_, bytes)| bytes))
}

/// Returns what a join needs.
fn admission(request: &Request) -> Option<Admission> {
    let (group, topics, is_new_member) = match request {
        Request::Join(join) => {
            let (_, subscription) = ConsumerProtocolSubscription::parse_lenient(&join.protocols[0].1).ok()?;
            (&join.group_id, subscription.topics, join.member_id.is_empty())
        }
        Request::ConsumerHeartbeat(beat) if beat.member_epoch >= 0 => {
            (&beat.group_id, beat.topic_names.clone()?, beat.member_epoch == 0)
        }
        _ => return None,
    };
    Some(Admission {
        group: group.clone(),
        topics,
        pattern: None,
        is_new_member,
    })
}

async fn prepare(shard: &Shard<Handle>, caller: Caller, request: Request) -> Result<Prepared, ErrorCode> {
    if let Request::Sync(sync) = &request {
        let adopted = topics::adopt(shard, &unknown_in(shard, sync)).await;
        adopted.or(Err(ErrorCode::CoordinatorNotAvailable))?;
    }
    if let Request::OffsetCommit(commit) = &request
        && commit.generation_or_epoch < 0
    {
        return commits::without_epoch(shard, &caller, commit).await;
    }
    if let Some(version) = forwarded_version(shard, &request) {
        if let Request::Join(join) = &request
            && join.member_id.is_empty()
        {
            passage::take_before_join(shard, GROUP, join.instance_id.as_deref(), &join.protocols[0].0).await;
        }
        let entered = match admission(&request) {
            Some(admission) => admission.enter(shard).await.map_err(|refused| refused.code())?,
            None => group_lock::enter(shard, GROUP).await?,
        };
        if entered.is_held() {
            return Ok(Prepared::Pass(Some(entered)));
        }
        let forwarder = Forwarder::new(shard, entered, caller, version);
        return Ok(Prepared::Respond(
            forwarding::forward(forwarder, request).await,
            Lsn(0),
        ));
    }
    if let Some(admission) = admission(&request) {
        return Ok(Prepared::Pass(Some(match admission.try_admit(shard) {
            Some(entered) => entered,
            None => admission.admit(shard).await.map_err(|refused| refused.code())?,
        })));
    }
    match request {
        Request::OffsetFetch(request) => look_up(shard, &caller, &request).await,
        Request::ListOffsets { tp, .. } => {
            let log = lock(&shard.host.process).log_of(tp)?;
            let bounds = shard.logs.refresh(&[log]).await.remove(&log).and_then(Result::ok);
            let name = name_of(shard, &TopicRef::Id(tp.0)).unwrap_or_default();
            bounds
                .filter(|_| shard.locate(Item::Topic(&name)).is_served())
                .map(|_| Prepared::Pass(None))
                .ok_or(ErrorCode::NotLeaderOrFollower)
        }
        Request::AlterConfig { resource, key, value } => {
            let change = AlterConfig {
                name: key.to_owned(),
                op: value.as_ref().map_or(AlterOp::Delete, |_| AlterOp::Set),
                value,
            };
            let decide = |draft: &mut SettingsDraft<'_>| {
                let changes = std::slice::from_ref(&change);
                let commands = draft.node().incremental_alter_configs(&resource, changes)?;
                draft.run(Requested::Settings(&resource, changes), commands);
                Ok::<_, anabranch_core::Refused>(())
            };
            match spread::change_settings(shard, shard.host.link.now().0, decide).await {
                Some(Ok(())) => Ok(Prepared::Respond(Answer::Done { low_watermark: None }, Lsn(0))),
                Some(Err(refused)) => Err(refused.code()),
                None => Ok(Prepared::InDoubt),
            }
        }
        _ => Ok(Prepared::Pass(None)),
    }
}

/// Returns a topic's name. The model's clients use ids, and a node serves only the versions that have names.
pub(super) fn name_of(shard: &Shard<Handle>, topic: &TopicRef) -> Option<String> {
    match topic {
        TopicRef::Name(name) => Some(name.clone()),
        TopicRef::Id(id) => Some(lock(&shard.host.process).node().topic_by_id(*id)?.name.clone()),
    }
}

async fn look_up(
    shard: &Shard<Handle>,
    caller: &Caller,
    request: &OffsetFetch,
) -> Result<Prepared, ErrorCode> {
    let (asked, mut partitions) = (request.topics.as_deref().unwrap_or_default(), Partitions::new());
    for (topic, indexes) in asked {
        if let Some(name) = name_of(shard, topic) {
            partitions.entry(name).or_default().extend(indexes);
        }
    }
    let (entered, stored) = offsets::look_up(shard, &request.group_id, Some(&partitions), false).await?;
    if entered.is_held() {
        return Ok(Prepared::Inherit(entered, stored));
    }
    passage::note_offset_fetch(shard, caller, request, &stored);
    let found = FetchAnswer::from_iter(asked.iter().map(|(topic, indexes)| {
        let all = name_of(shard, topic).and_then(|name| stored.get(&name));
        (
            topic.clone(),
            Vec::from_iter(indexes.iter().filter_map(|index| all?.get(index).cloned())),
        )
    }));
    Ok(Prepared::Respond(Answer::Offsets(found), Lsn(0)))
}

fn complete(
    shard: &Shard<Handle>,
    ctx: &mut Ctx<'_>,
    settings: &Settings,
    (lane, call): (Lane, CallId),
    request: Request,
    prepared: Prepared,
) {
    let mut process = lock(&shard.host.process);
    let (answer, after) = match (prepared, request) {
        (Prepared::InDoubt, _) => return ctx.cut(lane),
        (Prepared::Respond(answer, after), _) => (answer, after),
        // The real request has the topic's name, so it never concerns a deleted one.
        (_, Request::ListOffsets { tp, .. })
            if shard.host.layout == Layout::Spread && topic(ctx, "", tp.0).is_none() =>
        {
            (Answer::Refused(ErrorCode::UnknownTopicOrPartition), Lsn(0))
        }
        (Prepared::Inherit(_entered, stored), Request::OffsetFetch(request)) => {
            let (caller, now) = (process.caller(ctx, lane, call), process.group_now(ctx));
            let (found, outcome) = process.engine.group(now, |groups, topics, now| {
                groups.fetch(now, topics, &caller, &request, &stored)
            });
            (
                found.map_or_else(Answer::Refused, Answer::Offsets),
                process.pass_on(outcome),
            )
        }
        (prepared, request) => {
            let joins = admission(&request);
            match &request {
                Request::Leave(leave) => shard.locks.wake(&leave.group_id),
                Request::ConsumerHeartbeat(beat) if beat.member_epoch < 0 => shard.locks.wake(&beat.group_id),
                _ => {}
            }
            changing_topics(shard, &mut process, request, |process, request| {
                process.receive(ctx, settings, lane, call, request);
            });
            if let (Prepared::Pass(Some(entered)), Some(admission)) = (prepared, joins) {
                let caller = process.caller(ctx, lane, call);
                drop(process);
                admission.joined(shard, &entered, &caller);
            }
            return;
        }
    };
    if matches!(answer, Answer::Refused(ErrorCode::NotLeaderOrFollower)) {
        ctx.saw(Sight::BoundsUnavailable);
    }
    process
        .lanes
        .entry(lane)
        .or_default()
        .push_back((call, ready(answer, after)));
    process.stirred.insert(lane);
}

/// Handles a request, and shows the shard what it has done to a topic. On fixed shards the administrator's
/// topics change in the engine, where the oracles know them, and the model Kafka follows the journal.
fn changing_topics(
    shard: &Shard<Handle>,
    process: &mut Process,
    request: Request,
    handle: impl FnOnce(&mut Process, Request),
) {
    let name = match &request {
        Request::CreateTopic(topic) => topic.name.clone(),
        Request::DeleteTopic { name } | Request::CreatePartitions { name, .. } => name.clone(),
        _ => return handle(process, request),
    };
    let before = process.node().topic_by_name(&name).cloned();
    handle(process, request);
    if let Some(topic) = process.node().topic_by_name(&name) {
        let known = before.map_or(0, |before| before.logs.len());
        for (index, log) in (0..).zip(&topic.logs).skip(known) {
            shard
                .logs
                .add(*log, (&name.as_str().into(), topic.id.0), index, None);
        }
    } else if let Some(topic) = before {
        topic.logs.iter().for_each(|log| shard.logs.remove(*log));
        let now = shard.host.link.engine_time();
        let ((), outcome) = process
            .engine
            .update(now, |update| topics::delete(shard, update, topic.id));
        process.pass_on(outcome);
    }
}
