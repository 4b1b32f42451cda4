//! What comes before and after a request's handler if other nodes serve too.
//!
//! A request about a group runs within the group's [`Stay`], and otherwise gets NOT_COORDINATOR.

use std::sync::Arc;

use anabranch_core::ids::Lsn;
use anabranch_upstream::directory::Item;
use anabranch_upstream::shard::spread::{Location, Stay, Tenure};
use anabranch_wire::ErrorCode;
use anabranch_wire::api::ApiKey;
use anabranch_wire::frame::{Incoming, PREFIX_LEN, encode_request};
use anabranch_wire::msg::share_fetch::LeaderIdAndEpoch;
use anabranch_wire::msg::*;
use bytes::Buf;

use super::{Handled, Routed, add, handle, offsets, transactions};
use crate::api::check_names;
use crate::api::dispatch::{Call, decode};
use crate::api::groups::refused_join;
use crate::api::rules::Rule;
use crate::net::connection::{Close, Pending, Reply};
use crate::net::throttle::Response;

/// A client that gets an error with it asks for metadata.
const NO_LEADER: LeaderIdAndEpoch = LeaderIdAndEpoch {
    leader_id: -1,
    leader_epoch: -1,
};

type Rejection = Box<dyn FnOnce() -> Result<Reply, Close> + Send>;

/// Makes the rest of a request end with a stay.
fn within(stay: Stay, pending: Option<Handled>, reject: Rejection) -> Handled {
    Ok(match pending.transpose()? {
        None => Pending::Ready(reject()?),
        Some(ready @ Pending::Ready(_)) => ready,
        Some(Pending::Later(rest)) => {
            Pending::Later(Box::pin(
                async move { stay.run(rest).await.unwrap_or_else(reject) },
            ))
        }
        Some(Pending::Undecided(rest)) => {
            Pending::Undecided(Box::pin(
                async move { stay.run(rest).await.unwrap_or_else(reject) },
            ))
        }
        Some(Pending::Preparing(rest)) => Pending::Preparing(Box::pin(async move {
            let next = stay.run(rest).await;
            within(stay, next, reject)
        })),
    })
}

/// Without a tenure the node is a standby, and has no group.
struct Gate<'a, 'b>(Option<Arc<Tenure>>, Routed<'a, 'b>);

impl Gate<'_, '_> {
    /// Serves a request if all its groups are here. `fill` makes the response for an error code.
    fn of<R: Rule<Response: Response> + Send + 'static>(
        self,
        groups: impl FnOnce(&R) -> Vec<String>,
        fill: impl FnOnce(R, i16, &mut R::Response) + Send + 'static,
    ) -> Handled {
        let Routed(_, call, incoming) = &self.1;
        let (request, to, broker) = (
            decode::<R>(call, incoming)?,
            call.reply_to(),
            Arc::clone(call.broker),
        );
        let groups = groups(&request);
        let is_for_leader = matches!(
            R::KEY,
            ApiKey::Fetch | ApiKey::ListOffsets | ApiKey::ShareFetch | ApiKey::ShareAcknowledge
        );
        let error = if is_for_leader {
            ErrorCode::NotLeaderOrFollower
        } else {
            ErrorCode::NotCoordinator
        };
        let reject = move || {
            let mut response = R::Response::default();
            fill(request, broker.code(error), &mut response);
            to.encode(&response, Lsn(0))
        };
        self.enter(groups, Box::new(reject))
    }

    /// Serves those groups of a batch that are here. `fill` adds the results of the others.
    fn of_each<R: Rule<Response: Response> + Clone + Send + Sync + 'static, I>(
        self,
        list: fn(&mut R) -> &mut Vec<I>,
        id: fn(&I) -> &String,
        fill: fn(R, i16, &mut R::Response),
    ) -> Handled {
        let Self(tenure, Routed(shard, mut call, incoming)) = self;
        let mut request = decode::<R>(&call, incoming)?;
        check_names(list(&mut request).len())?;
        let (foreign, own): (Vec<I>, Vec<I>) =
            std::mem::take(list(&mut request)).into_iter().partition(|one| {
                tenure
                    .as_ref()
                    .is_none_or(|tenure| tenure.locate(Item::Group(id(one))) == Location::Elsewhere)
            });
        let (groups, mut incoming) = (Vec::from_iter(own.iter().map(id).cloned()), incoming.clone());
        if !foreign.is_empty() {
            let (mut rejected, code) = (request.clone(), call.code(ErrorCode::NotCoordinator));
            *list(&mut rejected) = foreign;
            call.amend(move |response: &mut R::Response| fill(rejected.clone(), code, response));
            if own.is_empty() {
                return call.now(&R::Response::default());
            }
            *list(&mut request) = own;
            incoming = with_body(&incoming, &request).ok_or(Close::Unanswerable)?;
        }
        Gate(tenure, Routed(shard, call, &incoming)).of(|_: &R| groups, fill)
    }

    fn enter(self, groups: Vec<String>, reject: Rejection) -> Handled {
        check_names(groups.len())?;
        let Self(tenure, Routed(shard, call, incoming)) = self;
        let Some(tenure) = tenure else {
            return reject().map(Pending::Ready);
        };
        let incoming = incoming.clone();
        let serve = move |call: Call<'_>, entered: Result<Stay, Location>| {
            let pending = entered
                .as_ref()
                .ok()
                .and_then(|stay| stay.step(|| handle(Routed(shard, call, &incoming))));
            within(entered.unwrap_or_default(), pending, reject)
        };
        match tenure.try_enter(&groups) {
            Err(Location::Moving) => call.prepare(|mut call| async move {
                let entered = tenure.enter(&groups).await;
                serve(call.call(), entered)
            }),
            entered => serve(call, entered),
        }
    }
}

fn with_body(Incoming { header, .. }: &Incoming, body: &impl Rule) -> Option<Incoming> {
    let mut frame = encode_request(
        header.correlation_id,
        header.client_id.as_deref(),
        body,
        header.api_version,
    )
    .ok()?;
    frame.advance(PREFIX_LEN);
    Incoming::parse(frame.copy_to_bytes(frame.remaining())).ok()
}

/// Handles a request at the owner with this tenure, or one that a standby does not serve.
pub(super) fn route(tenure: Option<Arc<Tenure>>, routed: Routed<'_, '_>) -> Handled {
    use ApiKey::*;
    let (key, version, gate) = (routed.1.header.api_key, routed.1.version(), Gate(tenure, routed));
    if let Some(tenure) = &gate.0
        && matches!(
            key,
            Fetch
                | Produce
                | JoinGroup
                | Heartbeat
                | ConsumerGroupHeartbeat
                | ShareGroupHeartbeat
                | ShareFetch
                | StreamsGroupHeartbeat
        )
    {
        tenure.note_client(gate.1.1.peer.listener);
    }
    macro_rules! with_one_error {
        ($request:ty) => {
            gate.of(
                |r: &$request| vec![r.group_id.clone()],
                |_, code, to| to.error_code = code,
            )
        };
    }
    macro_rules! with_an_error_each {
        ($request:ty, $ids:ident, $results:ident) => {
            gate.of_each(
                |r: &mut $request| &mut r.$ids,
                |id| id,
                |r, code, to| {
                    add(&mut to.$results, r.$ids, |id, to| {
                        (to.group_id, to.error_code) = (id, code);
                    })
                },
            )
        };
    }
    match key {
        SyncGroup => with_one_error!(SyncGroupRequest),
        Heartbeat => with_one_error!(HeartbeatRequest),
        LeaveGroup => with_one_error!(LeaveGroupRequest),
        ConsumerGroupHeartbeat => with_one_error!(ConsumerGroupHeartbeatRequest),
        OffsetDelete => with_one_error!(OffsetDeleteRequest),
        ShareGroupHeartbeat => with_one_error!(ShareGroupHeartbeatRequest),
        AlterShareGroupOffsets => with_one_error!(AlterShareGroupOffsetsRequest),
        DeleteShareGroupOffsets => with_one_error!(DeleteShareGroupOffsetsRequest),
        StreamsGroupHeartbeat => with_one_error!(StreamsGroupHeartbeatRequest),
        StreamsGroupTopologyDescriptionUpdate => {
            with_one_error!(StreamsGroupTopologyDescriptionUpdateRequest)
        }
        StreamsGroupDescribe => with_an_error_each!(StreamsGroupDescribeRequest, group_ids, groups),
        DescribeGroups => with_an_error_each!(DescribeGroupsRequest, groups, groups),
        ConsumerGroupDescribe => with_an_error_each!(ConsumerGroupDescribeRequest, group_ids, groups),
        ShareGroupDescribe => with_an_error_each!(ShareGroupDescribeRequest, group_ids, groups),
        DeleteGroups => with_an_error_each!(DeleteGroupsRequest, groups_names, results),
        JoinGroup => gate.of(
            |r: &JoinGroupRequest| vec![r.group_id.clone()],
            |r, code, to| *to = refused_join(code, r.member_id),
        ),
        OffsetCommit => gate.of(
            |r: &OffsetCommitRequest| vec![r.group_id.clone()],
            |r, code, to| *to = offsets::rejected_commit(r, || code),
        ),
        TxnOffsetCommit => gate.of(
            |r: &TxnOffsetCommitRequest| vec![r.group_id.clone()],
            |r, code, to| *to = transactions::rejected_offsets(r, code),
        ),
        OffsetFetch if version >= 8 => gate.of_each(
            |r: &mut OffsetFetchRequest| &mut r.groups,
            |one| &one.group_id,
            reject_offset_fetches,
        ),
        OffsetFetch => gate.of(
            |r: &OffsetFetchRequest| vec![r.group_id.clone()],
            reject_offset_fetch,
        ),
        DescribeShareGroupOffsets => gate.of_each(
            |r: &mut DescribeShareGroupOffsetsRequest| &mut r.groups,
            |one| &one.group_id,
            |r, code, to| {
                add(&mut to.groups, r.groups, |one, to| {
                    (to.group_id, to.error_code) = (one.group_id, code);
                });
            },
        ),
        ShareFetch => gate.of(
            |r: &ShareFetchRequest| Vec::from_iter(r.group_id.clone()),
            reject_share_fetch,
        ),
        ShareAcknowledge => gate.of(
            |r: &ShareAcknowledgeRequest| Vec::from_iter(r.group_id.clone()),
            reject_acknowledge,
        ),
        _ if gate.0.is_none() => redirect(key, gate),
        _ => handle(gate.1),
    }
}

/// Sends the client of a standby to the owner. After a closed connection some libraries would ask the same node for ever.
fn redirect(key: ApiKey, gate: Gate<'_, '_>) -> Handled {
    match key {
        ApiKey::Fetch => gate.of(|_| Vec::new(), reject_fetch),
        ApiKey::ListOffsets => gate.of(|_| Vec::new(), reject_list_offsets),
        ApiKey::AddOffsetsToTxn => gate.of(
            |_: &AddOffsetsToTxnRequest| Vec::new(),
            |_, code, to| to.error_code = code,
        ),
        ApiKey::EndTxn => gate.of(|_: &EndTxnRequest| Vec::new(), |_, code, to| to.error_code = code),
        _ => Err(Close::Standby),
    }
}

fn reject_fetch(request: FetchRequest, code: i16, response: &mut FetchResponse) {
    if request.session_epoch > 0 {
        response.error_code = ErrorCode::FetchSessionIdNotFound.code();
        return;
    }
    add(&mut response.responses, request.topics, |topic, to| {
        (to.topic, to.topic_id) = (topic.topic, topic.topic_id);
        add(&mut to.partitions, topic.partitions, |one, to| {
            (to.partition_index, to.error_code, to.high_watermark) = (one.partition, code, -1);
            to.records = Some(bytes::Bytes::new().into());
        });
    });
}

fn reject_list_offsets(request: ListOffsetsRequest, code: i16, response: &mut ListOffsetsResponse) {
    add(&mut response.topics, request.topics, |topic, to| {
        to.name = topic.name;
        add(&mut to.partitions, topic.partitions, |one, to| {
            (to.partition_index, to.error_code) = (one.partition_index, code);
        });
    });
}

/// librdkafka looks for the coordinator after NOT_COORDINATOR, but repeats an OffsetFetch only if a partition has this
/// error too. Without it the member keeps its partitions and never reads them. Other clients go by the group's error.
const ASK_AGAIN: ErrorCode = ErrorCode::UnstableOffsetCommit;

fn reject_offset_fetches(request: OffsetFetchRequest, code: i16, response: &mut OffsetFetchResponse) {
    add(&mut response.groups, request.groups, |group, to| {
        (to.group_id, to.error_code) = (group.group_id, code);
        add(&mut to.topics, group.topics.unwrap_or_default(), |topic, to| {
            to.name = topic.name;
            add(&mut to.partitions, topic.partition_indexes, |index, to| {
                (to.partition_index, to.committed_offset, to.error_code) = (index, -1, ASK_AGAIN.code());
            });
        });
    });
}

/// Up to version 7 some clients go by the partitions, and know [`ASK_AGAIN`] only if they ask for stable offsets.
fn reject_offset_fetch(request: OffsetFetchRequest, code: i16, response: &mut OffsetFetchResponse) {
    response.error_code = code;
    let code = if request.require_stable {
        ASK_AGAIN.code()
    } else {
        code
    };
    add(
        &mut response.topics,
        request.topics.unwrap_or_default(),
        |topic, to| {
            to.name = topic.name;
            add(&mut to.partitions, topic.partition_indexes, |index, to| {
                (to.partition_index, to.committed_offset, to.error_code) = (index, -1, code);
            });
        },
    );
}

/// Only the first request of a session names all its partitions, so a later one makes the client open another.
fn reject_share_fetch(request: ShareFetchRequest, code: i16, response: &mut ShareFetchResponse) {
    if request.share_session_epoch != 0 {
        response.error_code = ErrorCode::ShareSessionNotFound.code();
        return;
    }
    add(&mut response.responses, request.topics, |topic, to| {
        to.topic_id = topic.topic_id;
        add(&mut to.partitions, topic.partitions, |one, to| {
            (to.partition_index, to.error_code, to.current_leader) = (one.partition_index, code, NO_LEADER);
        });
    });
}

fn reject_acknowledge(request: ShareAcknowledgeRequest, code: i16, response: &mut ShareAcknowledgeResponse) {
    add(&mut response.responses, request.topics, |topic, to| {
        to.topic_id = topic.topic_id;
        add(&mut to.partitions, topic.partitions, |one, to| {
            (to.partition_index, to.error_code, to.current_leader) = (one.partition_index, code, NO_LEADER);
        });
    });
}
