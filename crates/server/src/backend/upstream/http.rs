//! Which routes of the HTTP API a node serves. It does not search records, and a standby has no state.

use axum::extract::Request;
use axum::http::{Method, StatusCode};
use axum::response::Response;

use super::Shard;
use crate::admin::routes::refused;
use crate::broker::backend::Backend;

/// Returns whether a route below `/api/v1/` is served. A new one is not, until it is listed here.
fn is_served(method: &Method, route: &str) -> bool {
    let parts: Vec<&str> = route.split('/').collect();
    match parts[..] {
        [
            "groups",
            _,
            "split" | "merge" | "pause" | "resume" | "skip" | "enable" | "release" | "drill" | "suspend"
            | "continue" | "limit" | "defer" | "reset-key",
        ]
        | ["cluster", "finalize"]
        | ["cluster", "nodes", _, "drain" | "undrain"] => true,
        ["overview" | "events" | "counters" | "decisions" | "broker"]
        | ["groups" | "topics", _]
        | ["topics", _, "record"]
        | [
            "groups",
            _,
            "offsets" | "plan" | "reset-plan" | "custody" | "health" | "lag" | "history" | "owners"
            | "ordering" | "signs" | "brakes" | "deferral",
        ] => method == Method::GET || method == Method::HEAD,
        _ => false,
    }
}

fn owner_of(shard: &Shard) -> String {
    if shard.node.directory().is_some() {
        return "it has no shard at the moment, so ask another node".to_owned();
    }
    let shown = super::shown::shard_of(&shard.node.view.borrow().placement, shard.settings.index);
    match (shown.owner.filter(|id| *id != shard.node.id), shown.http) {
        (Some(_), Some(address)) => format!("the owner's HTTP port is {address}"),
        (Some(_), None) => "the owner has no HTTP port".to_owned(),
        (None, _) => "the shard has no owner at the moment".to_owned(),
    }
}

pub(super) fn reject(shard: &Shard, request: &Request) -> Option<Response> {
    let route = request.uri().path().strip_prefix("/api/v1/")?;
    if matches!(route, "cluster" | "cluster/format") {
        return None;
    }
    if !shard.is_owner {
        let text = match shard.outage() {
            Some(outage) => format!("this node is not ready: {}", outage.trim_end()),
            None => format!("this node is a standby; {}", owner_of(shard)),
        };
        return Some(refused(StatusCode::SERVICE_UNAVAILABLE, "standby", &text));
    }
    let text = "not available in upstream mode: read records, change topics and reset offsets with a Kafka client \
                    or the anabranch CLI, so that Kafka's rights apply";
    (!is_served(request.method(), route)).then(|| refused(StatusCode::NOT_IMPLEMENTED, "upstream-mode", text))
}
