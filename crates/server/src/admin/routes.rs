//! The administration API: requests over HTTP to the engine and back.
//!
//! Who may read and who may order is said in [`super::guard`] and [`super::access`].

use std::sync::{Arc, Weak};
use std::time::Duration;

use anabranch_core::Refused;
use anabranch_core::group::Order;
use anabranch_core::ids::TopicId;
use anabranch_core::limits::ADMIN_ROWS_MAX;
use anabranch_core::security::{Operation, ResourceType};
use anabranch_engine::counting::Thought;
use anabranch_wire::ErrorCode;
use axum::body::to_bytes;
use axum::extract::{DefaultBodyLimit, FromRequestParts, Path, Query, RawQuery, State};
use axum::http::header::CONTENT_TYPE;
use axum::http::request::Parts;
use axum::http::{HeaderValue, StatusCode};
use axum::middleware;
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodRouter, get, post};
use axum::{Extension, Json, Router};
use serde::Deserialize;

use super::durably::{durable, not_held, unavailable, when_durable};
use super::groups::{count, no_group};
use super::identity::Identity;
use super::model::{Counters, Order as OrderBody, PlannerSwitch, Refusal, RefusalDetail};
use super::nodes::Origin;
use super::queues::{force_queues, queues, wish_queues};
use super::repeats::{self, RequestIds};
use super::state::Admin;
use super::visibility::Visibility;
use super::{
    brakes, broker_info, decisions, deferral, events, groups, guard, health, history, messages, offsets,
    records, search, skip, topic_changes, topics,
};
use crate::broker::Broker;

/// Longest wait for a decision, whatever a request asks for.
const WAIT_MAX: Duration = Duration::from_secs(60);

/// Longest text of the framework that is passed on.
const REFUSAL_BYTES_MAX: usize = 4_096;

/// The largest body of a request, in bytes.
const BODY_BYTES_MAX: usize = 2 << 20;

/// How requests find the broker: it may end before the listener.
pub(crate) type Door = Weak<Broker>;

/// A path and its handler.
pub(super) type Route = (&'static str, MethodRouter<Admin>);

/// What is asked of the state by GET and changes nothing. It is told once it is durable.
pub(super) fn reads() -> Vec<Route> {
    vec![
        ("/api/v1/groups/{group}", get(groups::group)),
        ("/api/v1/groups/{group}/offsets", get(offsets::offsets)),
        ("/api/v1/groups/{group}/plan", get(plan)),
        (
            "/api/v1/groups/{group}/reset-plan",
            get(super::reset_plan::reset_plan),
        ),
        ("/api/v1/groups/{group}/custody", get(super::custody::custody)),
        ("/api/v1/groups/{group}/brakes", get(brakes::brakes)),
        ("/api/v1/groups/{group}/deferral", get(deferral::deferral)),
        ("/api/v1/groups/{group}/health", get(health::health)),
        ("/api/v1/groups/{group}/lag", get(health::lag)),
        ("/api/v1/groups/{group}/history", get(history::history)),
        ("/api/v1/groups/{group}/owners", get(history::owners::owners)),
        ("/api/v1/groups/{group}/ordering", get(super::ordering::ordering)),
        ("/api/v1/groups/{group}/signs", get(super::signs::signs)),
        ("/api/v1/topics/{topic}/record", get(records::record)),
        ("/api/v1/topics/{topic}", get(topics::topic)),
        ("/api/v1/topics/{topic}/messages", get(messages::messages)),
        ("/api/v1/topics/{topic}/queues", get(queues)),
        ("/api/v1/decisions", get(decided)),
        ("/api/v1/broker/configs", get(broker_info::configs)),
    ]
}

/// Returns the routes that only read, but use POST because their request is too long for a URL.
pub(super) fn searches() -> Vec<Route> {
    vec![("/api/v1/topics/{topic}/search", post(search::search))]
}

/// What is asked by GET and answered at once, also while the disk stands still: rates and sums, like `/metrics`. A stream of
/// events begins at once, and holds back by itself what is not durable.
pub(super) fn gauges() -> Vec<Route> {
    vec![
        ("/api/v1/overview", get(overview)),
        ("/api/v1/events", get(events::events)),
        ("/api/v1/counters", get(counters)),
        ("/api/v1/broker", get(broker_info::info)),
        ("/api/v1/cluster", get(broker_info::cluster)),
        ("/api/v1/cluster/format", get(broker_info::data_format)),
    ]
}

/// What is ordered by POST.
pub(super) fn orders() -> Vec<Route> {
    vec![
        ("/api/v1/groups/{group}/split", post(split)),
        ("/api/v1/groups/{group}/merge", post(merge)),
        ("/api/v1/groups/{group}/pause", post(pause)),
        ("/api/v1/groups/{group}/resume", post(resume)),
        ("/api/v1/groups/{group}/suspend", post(brakes::suspend)),
        ("/api/v1/groups/{group}/continue", post(brakes::end_suspension)),
        ("/api/v1/groups/{group}/limit", post(brakes::limit)),
        ("/api/v1/groups/{group}/defer", post(deferral::defer)),
        ("/api/v1/groups/{group}/enable", post(super::enable::enable)),
        ("/api/v1/groups/{group}/release", post(super::custody::release)),
        ("/api/v1/groups/{group}/drill", post(super::drill::drill)),
        ("/api/v1/groups/{group}/reset", post(offsets::reset)),
        ("/api/v1/groups/{group}/reset-key", post(brakes::reset_key)),
        ("/api/v1/groups/{group}/skip", post(skip::skip)),
        ("/api/v1/cluster/finalize", post(broker_info::finalize)),
        ("/api/v1/cluster/nodes/{node}/drain", post(broker_info::drain)),
        ("/api/v1/cluster/nodes/{node}/undrain", post(broker_info::undrain)),
        ("/api/v1/topics/{topic}/queues/wish", post(wish_queues)),
        ("/api/v1/topics/{topic}/queues/force", post(force_queues)),
    ]
}

/// Returns the routes that do what otherwise only a Kafka client can.
pub(super) fn topic_orders() -> Vec<Route> {
    vec![
        ("/api/v1/topics/{topic}/create", post(topic_changes::create)),
        ("/api/v1/topics/{topic}/configure", post(topic_changes::configure)),
        (
            "/api/v1/topics/{topic}/partitions",
            post(topic_changes::add_partitions),
        ),
        ("/api/v1/topics/{topic}/delete", post(topic_changes::delete)),
        ("/api/v1/topics/{topic}/produce", post(topic_changes::produce)),
    ]
}

/// The routes, to be nested under nothing.
pub(crate) fn routes(admin: Admin) -> Router {
    // The innermost layer, so that a request has passed every guard when it goes to another node.
    let to_node = middleware::from_fn_with_state(admin.clone(), super::nodes::route);
    let add = |router: Router<Admin>, (path, handler): Route| {
        router.route(path, handler.route_layer(to_node.clone()))
    };
    let changes = topic_orders().into_iter().fold(Router::new(), add);
    let orders = orders().into_iter().fold(changes, add);
    let orders = orders.route_layer(middleware::from_fn_with_state(
        RequestIds::default(),
        repeats::reject,
    ));
    let orders = orders.layer(middleware::from_fn_with_state(admin.guard(), guard::may_order));
    let reads = reads().into_iter().fold(Router::new(), add);
    let reads = reads.route_layer(middleware::map_response_with_state(admin.clone(), when_durable));
    let searches = searches().into_iter().fold(Router::new(), add);
    let searches = searches.layer(middleware::from_fn(guard::same_origin));
    let all = gauges()
        .into_iter()
        .fold(reads, add)
        .merge(searches)
        .merge(orders);
    all.layer(DefaultBodyLimit::max(BODY_BYTES_MAX))
        .layer(middleware::map_response(in_our_words))
        .with_state(admin)
}

/// Returns the routes for requests that have passed the guards of another node.
pub(super) fn unguarded(admin: Admin) -> Router {
    let add = |router: Router<Admin>, (path, handler): Route| router.route(path, handler);
    let reads = reads().into_iter().fold(Router::new(), add);
    let reads = reads.route_layer(middleware::map_response_with_state(admin.clone(), when_durable));
    let all = gauges().into_iter().chain(orders()).fold(reads, add);
    all.layer(middleware::map_response(in_our_words))
        .with_state(admin)
}

/// What the framework refuses before a handler sees it (a number that is none, say) is said in a document as well.
async fn in_our_words(response: Response) -> Response {
    let is_json = |kind: &HeaderValue| kind.as_bytes().starts_with(b"application/json");
    if !response.status().is_client_error() || response.headers().get(CONTENT_TYPE).is_some_and(is_json) {
        return response;
    }
    let status = response.status();
    if status == StatusCode::PAYLOAD_TOO_LARGE {
        let text = format!("the request body has more than {BODY_BYTES_MAX} bytes");
        return refused(status, "bad-request", &text);
    }
    let words = to_bytes(response.into_body(), REFUSAL_BYTES_MAX)
        .await
        .unwrap_or_default();
    let words = String::from_utf8_lossy(&words).into_owned();
    let reason = status.canonical_reason().unwrap_or("rejected").to_lowercase();
    refused(
        status,
        "bad-request",
        if words.is_empty() { &reason } else { &words },
    )
}

pub(crate) fn refused(status: StatusCode, code: &str, message: &str) -> Response {
    let error = RefusalDetail {
        code: code.to_owned(),
        message: message.to_owned(),
        signs: Vec::new(),
    };
    (status, Json(Refusal { error })).into_response()
}

pub(super) fn bad_request(message: &str) -> Response {
    refused(StatusCode::BAD_REQUEST, "bad-request", message)
}

/// The error response of a handler.
pub(super) struct Rejection(Box<Response>);

impl IntoResponse for Rejection {
    fn into_response(self) -> Response {
        *self.0
    }
}

impl From<Box<Response>> for Rejection {
    fn from(response: Box<Response>) -> Self {
        Self(response)
    }
}

impl From<Response> for Rejection {
    fn from(response: Response) -> Self {
        Self(Box::new(response))
    }
}

impl From<Refused> for Rejection {
    fn from(error: Refused) -> Self {
        let (status, code) = match error.code() {
            ErrorCode::UnknownTopicOrPartition => (StatusCode::NOT_FOUND, "not-found"),
            ErrorCode::TopicAlreadyExists => (StatusCode::CONFLICT, "exists"),
            ErrorCode::InconsistentTopicId => (StatusCode::CONFLICT, "other-id"),
            ErrorCode::ThrottlingQuotaExceeded => (StatusCode::TOO_MANY_REQUESTS, "quota-exceeded"),
            ErrorCode::KafkaStorageError
            | ErrorCode::NotController
            | ErrorCode::NotLeaderOrFollower
            | ErrorCode::UnknownServerError => (StatusCode::SERVICE_UNAVAILABLE, "unavailable"),
            _ => (StatusCode::BAD_REQUEST, "not-possible"),
        };
        refused(status, code, error.message()).into()
    }
}

/// The broker, or the answer of a request that comes after it.
pub(crate) fn broker(door: &Door) -> Result<Arc<Broker>, Box<Response>> {
    door.upgrade()
        .ok_or_else(|| unavailable("unavailable", "the broker is shutting down"))
}

/// Extracts the [`broker`] for a handler.
pub(super) struct Live(pub(super) Arc<Broker>);

impl FromRequestParts<Admin> for Live {
    type Rejection = Rejection;

    async fn from_request_parts(_: &mut Parts, admin: &Admin) -> Result<Self, Rejection> {
        Ok(Self(broker(admin.door())?))
    }
}

/// Which rows are wanted.
#[derive(Debug, Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct Rows {
    /// Only topics and groups whose name contains this, in any case.
    contains: Option<String>,
    /// The most topics and the most groups to return: up to 1,000.
    limit: Option<usize>,
}

async fn overview(
    State(admin): State<Admin>,
    Live(broker): Live,
    Extension(visible): Extension<Visibility>,
    origin: Origin,
    RawQuery(query): RawQuery,
    Query(Rows { contains, limit }): Query<Rows>,
) -> Response {
    crate::broker::lags::refresh_all(&broker).await;
    let own = if contains.is_none() && limit.is_none() {
        admin.overview(&broker, &visible)
    } else {
        let rows_max = limit.unwrap_or(ADMIN_ROWS_MAX).min(ADMIN_ROWS_MAX);
        Arc::new(admin.overview_of(&broker, &visible, &contains.unwrap_or_default(), rows_max))
    };
    let own = admin.with_outlooks(&broker, &visible, &own);
    let query = query.unwrap_or_default();
    Json(origin.overview(&broker, own, &query, limit).await).into_response()
}

async fn counters(Live(broker): Live) -> Response {
    let slices = broker.scans.totals();
    Json(Counters {
        state_bytes_total: broker.with(|core| core.engine.state_bytes()),
        slice_read_bytes_total: slices.read,
        slice_opened_bytes_total: slices.opened,
        slice_delivered_bytes_total: slices.delivered,
    })
    .into_response()
}

async fn plan(
    Live(broker): Live,
    Extension(visible): Extension<Visibility>,
    Path(group): Path<String>,
) -> Response {
    order(&broker, &visible, &group, Order::Plan, true).await
}

async fn split(
    Live(broker): Live,
    identity: Option<Extension<Identity>>,
    Path(group): Path<String>,
    Json(body): Json<OrderBody>,
) -> Response {
    ordered(&broker, identity.as_deref(), &group, &body, Order::Split).await
}

async fn merge(
    Live(broker): Live,
    identity: Option<Extension<Identity>>,
    Path(group): Path<String>,
    Json(body): Json<OrderBody>,
) -> Response {
    ordered(&broker, identity.as_deref(), &group, &body, Order::Merge).await
}

async fn ordered(
    broker: &Arc<Broker>,
    identity: Option<&Identity>,
    group: &str,
    body: &OrderBody,
    kind: impl Fn((TopicId, i32)) -> Order,
) -> Response {
    if body.member.is_some() {
        return refused(
            StatusCode::BAD_REQUEST,
            "member-not-chosen",
            "the planner chooses the members; omit the field `member`",
        );
    }
    let authorized = || -> Result<_, Box<Response>> {
        if let Some(identity) = identity {
            identity.require(broker, (Operation::Describe, ResourceType::Topic, &body.topic))?;
        }
        let visible = Identity::visibility(identity, broker, None)?;
        Ok((visible, key_of(broker, &body.topic, body.partition)?))
    };
    match authorized() {
        Ok((visible, key)) => {
            // A split needs its group held, and its topic at the group's node.
            let is_unprepared = |custody: super::model::Custody| match custody.state.as_str() {
                "passed" | "taking" => {
                    broker
                        .group_read(|groups, topics| groups.allows_splits(topics, group, key.0))
                        .0
                }
                state => state == "held" && broker.backend.is_elsewhere(&body.topic),
            };
            let splits = !body.dry_run && matches!(kind(key), Order::Split(_));
            if splits
                && broker.backend.custody(group).is_some_and(is_unprepared)
                && let Err(why) = broker.backend.hold_group(group, &body.topic, key.1).await
            {
                return *not_held(why);
            }
            order(broker, &visible, group, kind(key), body.dry_run).await
        }
        Err(response) => *response,
    }
}

/// The partition that an order names.
pub(super) fn key_of(broker: &Broker, topic: &str, partition: i32) -> Result<(TopicId, i32), Box<Response>> {
    let key = broker.with(|core| {
        let topic = core.node().topic_by_name(topic)?;
        topic.log(partition).map(|_| (topic.id, partition))
    });
    key.ok_or_else(|| Box::new(topics::no_partition(topic, partition)))
}

/// Gives an order, counting for the planner what it asks for.
async fn order(
    broker: &Arc<Broker>,
    visible: &Visibility,
    group: &str,
    order: Order,
    dry_run: bool,
) -> Response {
    if order != Order::Plan
        && let Some(rejection) =
            brakes::reject_move(broker, group).or_else(|| deferral::reject_move(broker, group))
    {
        return rejection;
    }
    let mut thought = Thought::default();
    loop {
        let Some((ordered, tasks, after)) = broker.order(group, thought.counted(), (order, dry_run)) else {
            return no_group(group);
        };
        if tasks.is_empty() {
            return match durable(broker, after).await {
                Ok(()) => Json(broker.with(|core| decisions::of_request(core, visible, group, &ordered)))
                    .into_response(),
                Err(response) => *response,
            };
        }
        let Some(tasks) = thought.to_count(tasks) else {
            break;
        };
        match count(broker, tasks).await {
            Some(more) => thought.learn(more),
            None => break,
        }
    }
    refused(
        StatusCode::SERVICE_UNAVAILABLE,
        "uncounted",
        "the remaining records could not be counted in time; retry",
    )
}

async fn pause(Live(broker): Live, Path(group): Path<String>) -> Response {
    set_paused(&broker, &group, true).await
}

async fn resume(Live(broker): Live, Path(group): Path<String>) -> Response {
    set_paused(&broker, &group, false).await
}

async fn set_paused(broker: &Arc<Broker>, group: &str, paused: bool) -> Response {
    let Some(after) = broker.set_paused(group, paused) else {
        return no_group(group);
    };
    if let Err(response) = durable(broker, after).await {
        return *response;
    }
    let brakes = broker.with(|core| core.node().groups().brakes(group));
    Json(PlannerSwitch::of(&brakes)).into_response()
}

/// Which decisions are asked for.
#[derive(Debug, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct Wanted {
    /// Only decisions about this group.
    group: Option<String>,
    /// Return the oldest decisions after this `seq`; if absent, the latest.
    after: Option<u64>,
    /// The most decisions to return: up to 1,000.
    limit: Option<usize>,
    /// How long to wait for the first one: up to 60,000 ms, 0 if absent.
    wait_ms: Option<u64>,
}

async fn decided(
    Live(broker): Live,
    identity: Option<Extension<Identity>>,
    origin: Origin,
    Query(wanted): Query<Wanted>,
) -> Response {
    let wait = Duration::from_millis(wanted.wait_ms.unwrap_or(0)).min(WAIT_MAX);
    let deadline = tokio::time::Instant::now() + wait;
    let limit = wanted.limit.unwrap_or(ADMIN_ROWS_MAX).min(ADMIN_ROWS_MAX);
    loop {
        // Registered before the look, so that a decision in between is not missed.
        let news = broker.decided.notified();
        tokio::pin!(news);
        news.as_mut().enable();
        let visible = match Identity::visibility(identity.as_deref(), &broker, wanted.group.as_deref()) {
            Ok(visible) => visible,
            Err(response) => return *response,
        };
        let listed = origin.decisions(&broker, &visible, wanted.group.as_deref(), wanted.after, limit);
        let (found, has_others) = match listed.await {
            Ok(listed) => listed,
            Err(response) => return *response,
        };
        if !found.decisions.is_empty() || tokio::time::Instant::now() >= deadline {
            return Json(found).into_response();
        }
        tokio::select! {
            () = news => {}
            () = tokio::time::sleep(Duration::from_secs(1)), if has_others => {}
            () = tokio::time::sleep_until(deadline) => {}
        }
    }
}
