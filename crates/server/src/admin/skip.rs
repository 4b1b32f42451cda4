//! A record that no member can process: the group goes on without it.

use anabranch_core::group::NotSkipped;
use anabranch_core::security::{Operation, ResourceType};
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};

use super::access::Identity;
use super::durably::durable;
use super::model::Skip;
use super::routes::{Door, broker, key_of, refused};

pub(super) async fn skip(
    State(door): State<Door>,
    Path(group): Path<String>,
    identity: Option<Extension<Identity>>,
    Json(order): Json<Skip>,
) -> Response {
    let done = async {
        let broker = broker(&door)?;
        if let Some(identity) = &identity {
            identity.require(
                &broker,
                (Operation::Read, ResourceType::Topic, order.topic.as_str()),
            )?;
        }
        let key = key_of(&broker, &order.topic, order.partition)?;
        let after = broker.skip_record(&group, key, order.offset);
        durable(&broker, after.map_err(|why| not_skipped(&group, &order, &why))?).await
    };
    match done.await {
        Ok(()) => Json(order).into_response(),
        Err(response) => *response,
    }
}

fn not_skipped(group: &str, order: &Skip, why: &NotSkipped) -> Box<Response> {
    let place = format!("{}-{}", order.topic, order.partition);
    let (status, code, text) = match why {
        NotSkipped::Unknown => (
            StatusCode::NOT_FOUND,
            "not-found",
            format!("group {group:?} has no committed offset in {place}"),
        ),
        NotSkipped::NotDivided => (
            StatusCode::CONFLICT,
            "not-divided",
            format!(
                "{place} is not split, so its consumer would commit its old offset again; stop the group and reset its \
                 offset to {}",
                order.offset.saturating_add(1)
            ),
        ),
        NotSkipped::NotNext(next) => {
            let stand = next
                .iter()
                .map(|(member, offset)| format!("{member} at {offset}"));
            let stand: Vec<String> = stand.collect();
            let stand = match stand.is_empty() {
                true => "no member has an uncommitted record of it".to_owned(),
                false => format!("the members are at other offsets: {}", stand.join(", ")),
            };
            let text = format!("no member is at offset {} of {place}; {stand}", order.offset);
            (StatusCode::CONFLICT, "not-next", text)
        }
    };
    Box::new(refused(status, code, &text))
}
