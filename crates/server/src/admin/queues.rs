//! The routes of a topic in queue mode.

use anabranch_core::node::QueueOrder;
use anabranch_wire::ErrorCode;
use axum::extract::Path;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};

use super::durably::durable;
use super::model::QueueWish;
use super::routes::{Live, refused};
use super::view;
use super::visibility::Visibility;
use crate::broker::Broker;

pub(super) async fn queues(
    Live(broker): Live,
    Extension(visible): Extension<Visibility>,
    Path(topic): Path<String>,
) -> Response {
    shown_queues(&broker, &visible, &topic)
}

fn shown_queues(broker: &Broker, visible: &Visibility, topic: &str) -> Response {
    match view::queues(broker, visible, topic) {
        Some(queues) => Json(queues).into_response(),
        None => {
            let text = format!("there is no topic {topic:?} in queue mode (elastic.mode=queues)");
            refused(StatusCode::NOT_FOUND, "not-found", &text)
        }
    }
}

pub(super) async fn wish_queues(
    Live(broker): Live,
    Path(topic): Path<String>,
    Extension(visible): Extension<Visibility>,
    Json(body): Json<QueueWish>,
) -> Response {
    order_queues(&broker, &visible, &topic, QueueOrder::Wish(body.count)).await
}

pub(super) async fn force_queues(
    Live(broker): Live,
    Extension(visible): Extension<Visibility>,
    Path(topic): Path<String>,
) -> Response {
    order_queues(&broker, &visible, &topic, QueueOrder::Force).await
}

/// Gives an operator's order about queues; the answer is how they are then.
async fn order_queues(broker: &Broker, visible: &Visibility, topic: &str, order: QueueOrder) -> Response {
    match broker.order_queues(topic, order) {
        Ok(after) => match durable(broker, after).await {
            Ok(()) => shown_queues(broker, visible, topic),
            Err(response) => *response,
        },
        Err(why) if why.code() == ErrorCode::UnknownTopicOrPartition => {
            refused(StatusCode::NOT_FOUND, "not-found", why.message())
        }
        Err(why) => refused(StatusCode::BAD_REQUEST, "not-possible", why.message()),
    }
}
