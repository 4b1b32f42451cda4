//! Durable before visible, over HTTP as over Kafka's protocol: nobody is told of a decision, a share or an offset that a crash
//! could still take back.

use std::time::Duration;

use anabranch_core::ids::Lsn;
use anabranch_core::limits::{ADMIN_DISK_WAIT_MS_MAX, reached};
use axum::extract::State;
use axum::http::header::RETRY_AFTER;
use axum::http::{HeaderValue, StatusCode};
use axum::response::Response;

use super::routes::{Door, broker, refused};
use crate::broker::Broker;
use crate::broker::backend::NotHeld;
use crate::support::durable::Failed;

/// What was done may be acknowledged: it is durable, as everything is that is acknowledged. Else the answer that says so.
pub(super) async fn durable(broker: &Broker, after: Lsn) -> Result<(), Box<Response>> {
    let reached = broker.shared.durable.reached(after).await;
    reached.map_err(|failed| {
        let code = match failed {
            Failed::Store => "failed",
            Failed::DiskFull => "disk-stalled",
        };
        unavailable(code, &failed.to_string())
    })
}

/// What was seen of the broker's state before this call may be told. The wait has a bound, unlike that of an order: whoever
/// looks at a broker whose disk stands still is better served by being told so.
pub(super) async fn seen_is_durable(broker: &Broker) -> Result<(), Box<Response>> {
    let now_ms = broker.clock.now().mono_ms;
    let (seen, waited_ms) = broker.with(|core| (core.node().state_lsn(), core.group_clock.waited_ms(now_ms)));
    // Counted from when the disk stopped, so that a tool with a hundred questions waits once.
    let wait = Duration::from_millis(ADMIN_DISK_WAIT_MS_MAX.saturating_sub(waited_ms));
    let waited = tokio::time::timeout(wait, durable(broker, seen)).await;
    waited.unwrap_or_else(|_| {
reached::ADMIN_DISK_WAIT_MS_MAX.count();
        // A back end without space of its own writes to Kafka.
        let (code, write, check) = if broker.backend.space().is_none() {
            ("unavailable", "write to Kafka", "Kafka is reachable and accepts writes")
        } else {
            ("disk-stalled", "disk write", "the disk is full or stalled")
        };
        let text = format!(
            "{write} pending for more than {ADMIN_DISK_WAIT_MS_MAX} ms; the API only returns durable state. Check \
             whether {check}, then retry"
        );
        Err(unavailable(code, &text))
    })
}

/// Holds an answer back until the state that it was made from is durable.
pub(super) async fn when_durable(State(door): State<Door>, response: Response) -> Response {
    let waited = async { seen_is_durable(&*broker(&door)?).await };
    match waited.await {
        Ok(()) => response,
        Err(refusal) => *refusal,
    }
}

pub(super) fn unavailable(code: &str, text: &str) -> Box<Response> {
    Box::new(refused(StatusCode::SERVICE_UNAVAILABLE, code, text))
}

/// Returns the response for a group that a node does not hold. `Retry-After` says that the node is still taking it.
pub(super) fn not_held(why: NotHeld) -> Box<Response> {
    let is_pending = matches!(why, NotHeld::Pending(_));
    let mut response = unavailable("unavailable", &why.into_reason());
    if is_pending {
        response
            .headers_mut()
            .insert(RETRY_AFTER, HeaderValue::from_static("1"));
    }
    response
}
