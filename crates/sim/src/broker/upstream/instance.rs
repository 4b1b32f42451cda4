//! An owner as its clients meet it: the requests of each connection, and what they wait for in Kafka.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use anabranch_core::group::{Caller, FetchAnswer, InheritedOffsets, OffsetCommit, OffsetFetch, TopicRef};
use anabranch_core::ids::Lsn;
use anabranch_upstream::placeholder::Partitions;
use anabranch_upstream::shard::group_lock::{self, Admission, Entered};
use anabranch_upstream::shard::passage::{self, Forwarder};
use anabranch_upstream::shard::{Host, Shard, offsets, topics};
use anabranch_upstream::{Failure, error_code};
use anabranch_wire::ErrorCode;
use anabranch_wire::msg::OffsetCommitRequest;
use anabranch_wire::msg::consumer_protocol::ConsumerProtocolSubscription;
use anabranch_wire::msg::offset_commit::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use tokio::sync::oneshot;

use super::node::Handle;
use super::{forwarding, lock};
use crate::broker::handle::ready;
use crate::broker::{Process, Settings};
use crate::message::{Answer, Request};
use crate::net::{CallId, Lane};
use crate::oracle::moves::GROUP;
use crate::run::Ctx;
use crate::sights::Sight;

/// What Kafka's part of a request has led to.
enum Prepared {
    /// The engine handles the request, perhaps while its group stays held.
    Pass(Option<Entered>),
    /// The offsets that an OffsetFetch of a held group inherits.
    Inherit(Entered, InheritedOffsets),
    Respond(Answer, Lsn),
    /// A forwarded commit may have been stored. The model's clients take only a lost response for that.
    InDoubt,
}

/// The requests of one connection that the engine has not seen. The first may wait for Kafka.
#[derive(Default)]
pub(super) struct Inbox {
    pub(super) requests: VecDeque<(CallId, Request)>,
    first: Option<oneshot::Receiver<Prepared>>,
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
    /// Handles the requests that need not wait any longer.
    pub(super) fn take_requests(&mut self, ctx: &mut Ctx<'_>, settings: &Settings) {
        for (lane, inbox) in &mut self.inboxes {
            while let Some((call, request)) = inbox.requests.front() {
                if inbox.first.is_none() && needs_kafka(&self.shard, request) {
                    let caller = lock(&self.shard.host.process).caller(ctx, *lane, *call);
                    let (shard, request) = (self.shard.clone(), request.clone());
                    inbox.first = Some(self.shard.host.prepare(async move {
                        let refused = |error| Prepared::Respond(Answer::Refused(error), Lsn(0));
                        prepare(&shard, Caller::clone(&caller), request)
                            .await
                            .unwrap_or_else(refused)
                    }));
                }
                let first = inbox.first.as_mut().map(oneshot::Receiver::try_recv);
                let Ok(prepared) = first.unwrap_or(Ok(Prepared::Pass(None))) else {
                    break;
                };
                inbox.first = None;
                if let Some((call, request)) = inbox.requests.pop_front() {
                    complete(&self.shard, ctx, settings, (*lane, call), request, prepared);
                }
            }
        }
        self.inboxes.retain(|_, inbox| !inbox.requests.is_empty());
    }

    /// Handles a request whose connection has broken, unless it would have to wait.
    pub(super) fn take_late(
        &self,
        ctx: &mut Ctx<'_>,
        settings: &Settings,
        from: (Lane, CallId),
        request: Request,
    ) {
        if !needs_kafka(&self.shard, &request) {
            complete(&self.shard, ctx, settings, from, request, Prepared::Pass(None));
        }
    }
}

fn needs_kafka(shard: &Shard<Handle>, request: &Request) -> bool {
    match request {
        _ if shard.host.passes_groups() && forwarding::version(request).is_some() => true,
        Request::OffsetFetch(_) | Request::ListOffsets { .. } => true,
        Request::OffsetCommit(commit) => commit.generation_or_epoch < 0,
        other => admission(other).is_some(),
    }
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
    if let Some(version) = forwarding::version(&request).filter(|_| shard.host.passes_groups()) {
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
        Request::OffsetCommit(request) => commit_as_tool(shard, &request).await,
        Request::ListOffsets { tp, .. } => {
            let log = lock(&shard.host.process).log_of(tp)?;
            let bounds = shard.logs.refresh(&[log]).await.remove(&log).and_then(Result::ok);
            bounds
                .map(|_| Prepared::Pass(None))
                .ok_or(ErrorCode::NotLeaderOrFollower)
        }
        _ => Ok(Prepared::Pass(None)),
    }
}

/// Returns a topic's name. The model's clients use ids, and a node serves only the versions that have names.
fn name_of(shard: &Shard<Handle>, topic: &TopicRef) -> Option<String> {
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

/// Handles a commit of the administrator, which names one partition.
async fn commit_as_tool(shard: &Shard<Handle>, request: &OffsetCommit) -> Result<Prepared, ErrorCode> {
    let entered = group_lock::enter(shard, &request.group_id).await?;
    if entered.is_held() {
        return Ok(Prepared::Pass(Some(entered)));
    }
    let (topic, one) = (&request.topics[0].0, &request.topics[0].1[0]);
    let forwarded = OffsetCommitRequest {
        group_id: request.group_id.clone(),
        topics: vec![OffsetCommitRequestTopic {
            name: name_of(shard, topic).ok_or(ErrorCode::UnknownTopicId)?,
            partitions: vec![OffsetCommitRequestPartition {
                partition_index: one.partition,
                committed_offset: one.offset,
                ..Default::default()
            }],
            ..Default::default()
        }],
        ..Default::default()
    };
    let committed: Result<_, Failure> = offsets::commit_in_kafka(shard, 9..=9, &forwarded).await;
    Ok(committed.map_or(Prepared::InDoubt, |(response, after)| {
        let error = error_code(response.topics[0].partitions[0].error_code);
        Prepared::Respond(
            Answer::Committed(vec![(topic.clone(), vec![(one.partition, error)])]),
            after,
        )
    }))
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
        (Prepared::Inherit(_entered, stored), Request::OffsetFetch(request)) => {
            let (caller, now) = (process.caller(ctx, lane, call), process.group_now(ctx));
            let (found, outcome) = process.engine.group(now, |groups, topics, now| {
                groups.fetch_inheriting(now, topics, &caller, &request, &stored)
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

/// Handles a request, and shows the shard what it has done to a topic. The administrator's topics change in the
/// engine, where the oracles know them, and the model Kafka follows the journal.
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
