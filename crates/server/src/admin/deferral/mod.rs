//! The routes of `anabranch group defer`. `report` makes their document.
//!
//! A request is either rejected before anything changes, or begins the deferral. It waits for no member: the phase says
//! how far the start has come.

pub(super) mod report;

use std::sync::Arc;

use anabranch_core::group::deferral::{DeferralRequest, MIN_LAG_DEFAULT, NotDeferred};
use axum::extract::Path;
use axum::http::StatusCode;
use axum::response::Response;
use axum::{Extension, Json};

use super::brakes::{require_known, topic_if_empty};
use super::durably::{durable, not_held, seen_is_durable, unavailable};
use super::model::{DeferRequest, Deferral};
use super::routes::{Live, Rejection, bad_request, refused};
use super::visibility::Visibility;
use crate::broker::backend::{Hold, KafkaOffsets, NotHeld};
use crate::broker::{Broker, lags, progress};

/// The group of a request, and what its sender may see.
struct Target<'a> {
    broker: &'a Arc<Broker>,
    visible: &'a Visibility,
    group: &'a str,
}

pub(super) async fn deferral(
    Live(broker): Live,
    Extension(visible): Extension<Visibility>,
    Path(group): Path<String>,
) -> Result<Json<Deferral>, Rejection> {
    require_known(&broker, &group)?;
    Ok(Json(report::current(&broker, &visible, &group).await))
}

pub(super) async fn defer(
    Live(broker): Live,
    Extension(visible): Extension<Visibility>,
    Path(group): Path<String>,
    Json(request): Json<DeferRequest>,
) -> Result<Json<Deferral>, Rejection> {
    if request.cancel && (request.keepers.is_some() || request.min_lag.is_some()) {
        return Err(bad_request("`cancel` takes neither `keepers` nor `min_lag`").into());
    }
    if request.min_lag == Some(0) {
        return Err(bad_request(
            "`min_lag` is 0, and a partition without lag has nothing to defer; give 1 or more",
        )
        .into());
    }
    require_known(&broker, &group)?;
    if broker.share_view(&group).is_some() {
        let text = format!("group {group:?} cannot defer: it is a share group, which has no slices");
        return Err(refused(StatusCode::CONFLICT, "not-possible", &text).into());
    }
    let target = Target {
        broker: &broker,
        visible: &visible,
        group: &group,
    };
    let deferral = if request.cancel {
        target.cancel(request.execute).await?
    } else {
        target.start(request).await?
    };
    seen_is_durable(&broker).await?;
    Ok(Json(deferral))
}

/// Returns the rejection of a request that would move slots of a group that defers; `None` if it does not.
pub(super) fn reject_move(broker: &Broker, group: &str) -> Option<Response> {
    let text = "the group defers its backlog, so its slices are fixed; `anabranch group defer` changes the number of \
                keepers, or cancels that";
    broker
        .with(|core| core.node().groups().is_deferring(group))
        .then(|| refused(StatusCode::CONFLICT, "deferring", text))
}

impl<'a> Target<'a> {
    async fn start(&self, request: DeferRequest) -> Result<Deferral, Rejection> {
        let broker = self.broker;
        // Another node may just have enabled the group, or finalized the data format.
        let refreshed = broker.backend.refresh_settings().await;
        refreshed.map_err(|why| unavailable("unavailable", &why))?;
        let checked = broker.with(|core| core.node().deferral_request(request.keepers, request.min_lag))?;
        let min_lag = request.min_lag.unwrap_or(MIN_LAG_DEFAULT);
        let in_kafka = broker.backend.stored_offsets(self.group).await;
        let in_kafka = in_kafka.map_err(|why| unavailable("unavailable", &why))?;
        self.require_offsets(min_lag, &in_kafka)?;
        // A node changes the cursors of a group without members only while it holds that.
        let topic = topic_if_empty(broker, self.group).await?;
        let _held_while_empty = self.hold(topic.as_deref()).await?;
        let plan = self.plan(checked, min_lag, &in_kafka).await?;
        if !request.execute {
            return Ok(plan);
        }
        broker.backend.gather_topics(self.group).await;
        let topic = broker.with(|core| core.node().topics_read_by(self.group).pop_first());
        let _held = self.hold(topic.as_deref()).await?;
        let (started, after) = broker.defer(self.group, checked);
        started.map_err(|why| self.rejection(&why))?;
        durable(broker, after).await?;
        tracing::info!(
            group = self.group,
            keepers = plan.keepers,
            "deferral requested through the HTTP API"
        );
        Ok(report::current(broker, self.visible, self.group).await)
    }

    /// Fails if a start would leave out a lagging partition because a node has no cursor for it, and only Kafka has its offset.
    fn require_offsets(&self, min_lag: u64, in_kafka: &KafkaOffsets) -> Result<(), Rejection> {
        let is_missing = self.broker.with(|core| {
            let node = core.node();
            let read = node.groups().topics_read(self.group);
            let mut partitions = progress::in_kafka(node, in_kafka);
            !node.groups().is_deferring(self.group)
                && partitions
                    .any(|partition| read.contains(&partition.topic.name) && partition.lag() >= min_lag)
        });
        if !is_missing {
            return Ok(());
        }
        let why = "only Kafka has its offset in a lagging partition; start its members at the node, and repeat this once \
                   they have committed";
        Err(self.rejection(&NotDeferred::Unfit(why.to_owned())))
    }

    /// Has a node take the group from Kafka, for as long as the result lives.
    async fn hold(&self, topic: Option<&'a str>) -> Result<Option<Hold<'a>>, Rejection> {
        let Some(topic) = topic else { return Ok(None) };
        let held = self.broker.backend.hold_group(self.group, topic, 0).await;
        Ok(held.map_err(not_held)?)
    }

    async fn plan(
        &self,
        request: DeferralRequest,
        min_lag: u64,
        in_kafka: &KafkaOffsets,
    ) -> Result<Deferral, Rejection> {
        let broker = self.broker;
        for topic in broker.with(|core| core.node().topics_read_by(self.group)) {
            let refreshed = broker.backend.refresh_topic(&topic).await;
            refreshed.map_err(|why| unavailable("unavailable", &why))?;
        }
        lags::refresh(broker, self.group, lags::PLAN_WAIT).await;
        let plan = broker.plan_deferral(self.group, request);
        if matches!(plan, Ok(_) | Err(NotDeferred::NoLag { .. })) {
            let checked = broker.with(|core| {
                let groups = core.node().groups();
                if groups.is_deferring(self.group) {
                    return Ok(());
                }
                let is_in_kafka = |key| in_kafka.contains_key(&key);
                groups.check_commits(&core.node().partitions(), self.group, min_lag, &is_in_kafka)
            });
            checked.map_err(|why| self.rejection(&why))?;
        }
        let plan = plan.map_err(|why| self.rejection(&why))?;
        Ok(report::of_plan(broker, self.visible, self.group, plan))
    }

    /// Cancels the deferral. Without `execute` it only checks that there is one.
    async fn cancel(&self, execute: bool) -> Result<Deferral, Rejection> {
        let before = report::current(self.broker, self.visible, self.group).await;
        if !before.is_active() {
            return Err(self.rejection(&NotDeferred::NotDeferring));
        }
        if !execute {
            return Ok(before);
        }
        let (cancelled, after) = self.broker.cancel_deferral(self.group);
        cancelled.map_err(|why| self.rejection(&why))?;
        durable(self.broker, after).await?;
        tracing::info!(group = self.group, "deferral cancelled through the HTTP API");
        Ok(report::current(self.broker, self.visible, self.group).await)
    }

    fn rejection(&self, why: &NotDeferred) -> Rejection {
        let group = self.group;
        let reason = self
            .broker
            .with(|core| report::reason(core.node(), self.visible, group, why));
        let (status, text) = match why {
            NotDeferred::NotHeld(_) => {
                return not_held(NotHeld::Pending(format!(
                    "group {group:?} cannot defer yet: {reason}"
                )))
                .into();
            }
            NotDeferred::NoGroup => (StatusCode::NOT_FOUND, format!("there is no group {group:?}")),
            NotDeferred::NotDeferring => (
                StatusCode::CONFLICT,
                format!("group {group:?} does not defer, so there is nothing to cancel"),
            ),
            _ => (
                StatusCode::CONFLICT,
                format!("group {group:?} cannot defer: {reason}"),
            ),
        };
        refused(status, why.code(), &text).into()
    }
}
