//! Whether Kafka or a node coordinates a group, in upstream mode.

use axum::Json;
use axum::extract::Path;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};

use super::routes::{Live, refused};

pub(super) async fn custody(Live(broker): Live, Path(group): Path<String>) -> Response {
    let is_known = broker.with(|core| core.node().groups().groups().contains_key(&group));
    let text = match broker.backend.custody(&group) {
        Some(custody) if is_known => return Json(custody).into_response(),
        Some(_) => format!("group {group:?} has not used this shard"),
        None => "this broker is not in upstream mode, and coordinates all its groups itself".to_owned(),
    };
    refused(StatusCode::NOT_FOUND, "not-found", &text)
}
