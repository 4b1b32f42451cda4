//! One API for all nodes of a deployment. The node that gets a request authenticates and authorizes it. It then passes
//! it to the node that has its group or topic, or joins the lists of all nodes.

use std::net::SocketAddr;
use std::sync::Arc;

use anabranch_core::limits::ADMIN_ROWS_MAX;
use axum::Router;
use axum::extract::{ConnectInfo, FromRequestParts, Query, RawPathParams, Request};
use axum::http::request::Parts;
use axum::middleware::Next;
use axum::response::Response;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use tower_service::Service;

use super::durably::unavailable;
use super::identity::Identity;
use super::model::{Decisions, Overview};
use super::outlook::OverviewWithOutlooks;
use super::records::SeesRecords;
use super::routes::{Live, Rejection};
use super::state::Admin;
use super::visibility::Visibility;
use crate::broker::Broker;
use crate::broker::cluster::{Addressed, Requester, Subject};
use crate::support::clock::wall_ms;

/// Who has sent a request, and whether it has come through another node.
#[derive(Clone)]
pub(super) struct Origin {
    /// Without the permissions, which may change while the request lasts.
    pub(super) requester: Requester,
    pub(super) identity: Option<Identity>,
    /// That node asks the others itself.
    pub(super) is_relayed: bool,
}

impl FromRequestParts<Admin> for Origin {
    type Rejection = Rejection;

    async fn from_request_parts(parts: &mut Parts, admin: &Admin) -> Result<Self, Rejection> {
        let identity = parts.extensions.get::<Identity>().cloned();
        if let Some(requester) = parts.extensions.get::<Requester>().cloned() {
            return Ok(Self {
                requester,
                identity,
                is_relayed: true,
            });
        }
        let SeesRecords(sees_records) = SeesRecords::from_request_parts(parts, admin).await?;
        let peer = parts.extensions.get::<ConnectInfo<SocketAddr>>();
        let requester = Requester {
            user: identity
                .as_ref()
                .map(|identity| identity.principal().name().to_owned()),
            peer: peer
                .ok_or_else(|| unavailable("unavailable", "the client's address is not known"))?
                .0,
            // A node before 0.9.0 ignores `granted`, and must not show every record then.
            sees_records: sees_records && identity.as_ref().and_then(Identity::granted).is_none(),
            granted: None,
        };
        Ok(Self {
            requester,
            identity,
            is_relayed: false,
        })
    }
}

#[derive(Deserialize)]
struct OfGroup {
    group: String,
}

/// Lets the back end choose the node for a request about one group or topic.
pub(super) async fn route(
    Live(broker): Live,
    origin: Origin,
    parameters: RawPathParams,
    request: Request,
    next: Next,
) -> Response {
    let subject = match parameters.iter().next() {
        Some(("group", id)) => Some(Subject::Group(id.to_owned())),
        Some(("topic", name)) => Some(Subject::Topic(name.to_owned())),
        _ if matches!(request.uri().path(), "/api/v1/events" | "/api/v1/decisions") => {
            Query::try_from_uri(request.uri())
                .ok()
                .map(|Query(OfGroup { group })| Subject::Group(group))
        }
        _ => None,
    };
    let Some(subject) = subject else {
        return next.run(request).await;
    };
    let identity = origin.identity.clone();
    let is_valid = Box::new(move || identity.as_ref().is_none_or(Identity::is_valid));
    let granted = move |origin: &Origin| origin.identity.as_ref().and_then(Identity::granted);
    let sent = granted(&origin);
    let requester = origin.requester();
    let is_unchanged = Box::new(move || granted(&origin) == sent);
    let routed = Arc::clone(&broker.backend).route_http(
        Addressed {
            subject,
            requester,
            is_valid,
            is_unchanged,
        },
        request,
        next,
    );
    ARRIVAL.scope(tokio::time::Instant::now(), routed).await
}

tokio::task_local! {
    static ARRIVAL: tokio::time::Instant;
}

/// Returns when the request that this task serves has reached the broker. Outside a request it returns the present time.
pub(super) fn arrival() -> tokio::time::Instant {
    ARRIVAL
        .try_with(|arrived_at| *arrived_at)
        .unwrap_or_else(|_| tokio::time::Instant::now())
}

/// Serves the requests that other nodes pass on.
#[derive(Clone)]
pub(crate) struct Relayed(Router);

impl Relayed {
    pub(crate) fn new(admin: Admin) -> Self {
        Self(super::routes::unguarded(admin))
    }

    /// Serves a request, and shows only what its sender may see.
    pub(crate) async fn serve(
        mut self,
        broker: &Broker,
        mut requester: Requester,
        mut request: Request,
    ) -> Response {
        let identity = Identity::vouched_for(&requester);
        requester.granted = None;
        let extensions = request.extensions_mut();
        match Identity::visibility(identity.as_ref(), broker, None) {
            Ok(visible) => extensions.insert(visible),
            Err(response) => return *response,
        };
        if let Some(identity) = identity {
            extensions.insert(identity);
        }
        extensions.insert(ConnectInfo(requester.peer));
        extensions.insert(requester);
        let Ok(response) = ARRIVAL
            .scope(tokio::time::Instant::now(), self.0.call(request))
            .await;
        response
    }
}

impl Origin {
    /// Describes the sender to another node, with the permissions that Kafka has last granted.
    fn requester(&self) -> Requester {
        let granted = self.identity.as_ref().and_then(Identity::granted);
        Requester {
            granted: granted.map(Arc::unwrap_or_clone),
            ..self.requester.clone()
        }
    }

    /// Returns the documents of the other nodes, and the nodes that have sent none.
    pub(super) async fn ask<T: DeserializeOwned>(&self, broker: &Broker, uri: String) -> (Vec<T>, Vec<i32>) {
        let (mut documents, mut missing) = (Vec::new(), Vec::new());
        if !self.is_relayed {
            for (node, body) in Arc::clone(&broker.backend).ask_nodes(self.requester(), uri).await {
                match body.and_then(|body| serde_json::from_slice(&body).ok()) {
                    Some(document) => documents.push(document),
                    None => missing.push(node),
                }
            }
        }
        (documents, missing)
    }

    /// Adds the overviews that the other nodes have for this query.
    pub(super) async fn overview(
        &self,
        broker: &Broker,
        mut all: OverviewWithOutlooks,
        query: &str,
        limit: Option<usize>,
    ) -> OverviewWithOutlooks {
        let (others, missing) = self
            .ask::<OverviewWithOutlooks>(broker, format!("/api/v1/overview?{query}"))
            .await;
        if !others.is_empty() || !missing.is_empty() {
            let mut overviews = Vec::new();
            for other in others {
                overviews.push(other.overview);
                for (group, outlook) in other.group_outlooks {
                    all.group_outlooks.entry(group).or_insert(outlook);
                }
            }
            let rows_max = limit.unwrap_or(ADMIN_ROWS_MAX).min(ADMIN_ROWS_MAX);
            join(&mut all.overview, overviews, rows_max);
            all.overview.missing_nodes = missing;
        }
        all
    }

    /// Lists decisions as [`super::decisions::list`] does, those of all nodes unless a group is named. Also returns whether
    /// there are other nodes, whose decisions wake no waiter here.
    pub(super) async fn decisions(
        &self,
        broker: &Broker,
        visible: &Visibility,
        group: Option<&str>,
        after: Option<u64>,
        limit: usize,
    ) -> Result<(Decisions, bool), Box<Response>> {
        // Ids begin with the time. One node may list a decision from after this moment while another misses an earlier one.
        let complete_below = wall_ms().unsigned_abs().saturating_mul(1_000);
        let own = super::decisions::list(broker, visible, group, after, limit);
        if group.is_some() {
            return Ok((own, false));
        }
        let from = after.map_or_else(String::new, |after| format!("&after={after}"));
        let (others, missing) = self
            .ask::<Decisions>(broker, format!("/api/v1/decisions?limit={limit}{from}"))
            .await;
        if let Some(node) = missing.first() {
            return Err(unavailable(
                "unavailable",
                &format!("node {node} has not sent its decisions; retry, or name a group"),
            ));
        }
        if others.is_empty() {
            return Ok((own, false));
        }
        let all = others.into_iter().chain([own]).flat_map(|one| one.decisions);
        let mut decisions = Vec::from_iter(all.filter(|one| one.seq < complete_below));
        decisions.sort_by(|a, b| (a.seq, &a.group).cmp(&(b.seq, &b.group)));
        decisions.dedup_by(|a, b| (a.seq, &a.group) == (b.seq, &b.group));
        if after.is_none() {
            decisions.drain(..decisions.len().saturating_sub(limit));
        }
        decisions.truncate(limit);
        let next = decisions.last().map(|one| one.seq).or(after).or(Some(0));
        Ok((Decisions { decisions, next }, true))
    }
}

/// Adds overviews to one. Two nodes may both have a topic without a shard, or a group that is moving.
fn join(all: &mut Overview, others: Vec<Overview>, rows_max: usize) {
    let sum = |a: Option<f64>, b: Option<f64>| a.into_iter().chain(b).reduce(|a, b| a + b);
    let totals = &mut all.totals;
    for other in others {
        totals.topics += other.totals.topics;
        totals.partitions += other.totals.partitions;
        totals.groups += other.totals.groups;
        totals.members += other.totals.members;
        totals.unread = totals.unread.saturating_add(other.totals.unread);
        totals.in_rate = sum(totals.in_rate, other.totals.in_rate);
        totals.out_rate = sum(totals.out_rate, other.totals.out_rate);
        all.topics_left_out += other.topics_left_out;
        all.groups_left_out += other.groups_left_out;
        all.topics.extend(other.topics);
        all.groups.extend(other.groups);
        all.gains.extend(other.gains);
    }
    all.topics.sort_by(|a, b| a.topic.cmp(&b.topic));
    all.groups.sort_by(|a, b| a.group.cmp(&b.group));
    for pair in all
        .topics
        .windows(2)
        .filter(|pair| pair[0].topic == pair[1].topic)
    {
        totals.topics = totals.topics.saturating_sub(1);
        totals.partitions = totals.partitions.saturating_sub(pair[1].partitions.into());
    }
    all.topics.dedup_by(|a, b| a.topic == b.topic);
    all.groups.dedup_by(|a, b| a.group == b.group);
    all.topics_left_out += all.topics.len().saturating_sub(rows_max) as u64;
    all.groups_left_out += all.groups.len().saturating_sub(rows_max) as u64;
    all.topics.truncate(rows_max);
    all.groups.truncate(rows_max);
}
