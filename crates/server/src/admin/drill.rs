//! The route of `anabranch group drill`, and the timer that ends a drill without its command.

use std::sync::{Arc, Weak};
use std::time::Duration;

use anabranch_core::group::elastic::{DrillAction, DrillReport};
use axum::Json;
use axum::extract::Path;
use axum::http::StatusCode;

use super::durably::durable;
use super::model::{DrillMember, DrillRequest, DrillStatus};
use super::routes::{Live, Rejection, bad_request, refused};
use crate::broker::Broker;

const REVIEW_INTERVAL: Duration = Duration::from_millis(200);

fn action(request: &DrillRequest) -> Result<DrillAction<'_>, String> {
    let name = request.action.as_str();
    let order = request.order.as_deref();
    let connector = request.connector.as_deref();
    if name != "begin" && order.or(connector).is_some() {
        return Err("only the action begin takes `order` and `connector`".to_owned());
    }
    if let Some(order) = order.filter(|order| !matches!(*order, "key" | "none")) {
        return Err(format!("`order` is {order:?}; use key or none"));
    }
    Ok(match (name, request.member.as_deref()) {
        ("begin", None) => DrillAction::Begin { order, connector },
        ("watch", None) => DrillAction::Watch,
        ("hold", Some(member)) => DrillAction::Hold(member),
        ("hold-all", None) => DrillAction::HoldAll,
        ("resume", None) => DrillAction::Resume,
        ("hand-over", Some(member)) => DrillAction::HandOver(member),
        ("fail-commits", None) => DrillAction::FailCommits,
        ("reassign", None) => DrillAction::Reassign,
        ("return", None) => DrillAction::Return,
        ("end", None) => DrillAction::End,
        _ => {
            return Err(format!(
                "`action` is {name:?}; use hold or hand-over with `member`, or else begin, watch, hold-all, resume, \
                 fail-commits, reassign, return or end"
            ));
        }
    })
}

pub(super) async fn drill(
    Live(broker): Live,
    Path(group): Path<String>,
    Json(request): Json<DrillRequest>,
) -> Result<Json<DrillStatus>, Rejection> {
    let action = action(&request).map_err(|why| bad_request(&why))?;
    let drilled = broker.drill(&group, request.id, action);
    let drilled = drilled.map_err(|why| refused(StatusCode::CONFLICT, "not-possible", &why))?;
    if drilled.needs_reviews {
        tokio::spawn(review(Arc::downgrade(&broker), group));
    }
    durable(&broker, drilled.after).await?;
    Ok(Json(status(drilled.report, drilled.now_ms)))
}

async fn review(broker: Weak<Broker>, group: String) {
    while broker.upgrade().is_some_and(|broker| broker.review_drill(&group)) {
        tokio::time::sleep(REVIEW_INTERVAL).await;
    }
}

fn status(report: DrillReport, now_ms: u64) -> DrillStatus {
    let members = report.members.into_iter().map(|(member, seen)| DrillMember {
        member,
        delivered: seen.delivered,
        has_shared: seen.has_shared,
        is_moving: seen.is_moving,
        failed_commits: seen.failed_commits,
        commit_error: seen.commit_error.map(|error| error.to_string()),
        next_heartbeat_ms: seen.next_heartbeat_ms.and_then(|at_ms| at_ms.checked_sub(now_ms)),
    });
    DrillStatus {
        members: members.collect(),
        redelivered: report.redelivered,
        rejected_commits: report.rejected_commits,
        overtaken_commits: report.overtaken_commits,
    }
}
