//! A record that no member can process: the group goes on without it.

use std::ops::ControlFlow;
use std::sync::Arc;

use anabranch_core::cursor::SliceOffset;
use anabranch_core::group::{NotSkipped, Topics};
use anabranch_core::ids::TopicId;
use anabranch_core::limits::SKIPPED_RECORDS_MAX;
use anabranch_core::security::{Operation, ResourceType};
use axum::extract::Path;
use axum::http::StatusCode;
use axum::response::Response;
use axum::{Extension, Json};

use super::durably::{durable, not_held};
use super::identity::Identity;
use super::messages::read_off_worker;
use super::model::Skip;
use super::monitor::FOLLOW_SKIP_MS;
use super::records::LogReader;
use super::routes::{Live, Rejection, key_of, refused};
use crate::broker::Broker;
use crate::broker::apart::suspended_slots;

pub(super) async fn skip(
    Live(broker): Live,
    Path(group): Path<String>,
    identity: Option<Extension<Identity>>,
    Json(mut order): Json<Skip>,
) -> Result<Json<Skip>, Rejection> {
    if let Some(identity) = &identity {
        identity.require(
            &broker,
            (Operation::Read, ResourceType::Topic, order.topic.as_str()),
        )?;
    }
    let held = broker
        .backend
        .hold_group(&group, &order.topic, order.partition)
        .await;
    let held = held.map_err(not_held)?;
    let key = key_of(&broker, &order.topic, order.partition)?;
    let inherited = held.as_ref().and_then(|held| held.committed.clone());
    let end = broker.with(|core| core.node().partitions().high_watermark(key.0, key.1));
    order.offset = SliceOffset::log_offset(order.offset, end).unwrap_or(order.offset);
    if is_suspended(&broker, &group, &order, key).await? {
        let text = format!(
            "the record at offset {} of {}-{} is suspended with its key or partition, so no member is failing at it. Run \
             `anabranch group continue` for that part, and skip the record only if a member then fails",
            order.offset, order.topic, order.partition
        );
        return Err(refused(StatusCode::CONFLICT, "suspended", &text).into());
    }
    if let Some(member) = hung_holder(&broker, &group, key, order.offset) {
        let text = format!(
            "member {member:?} has not polled since an earlier record was skipped, and may still be working on that one; \
             skipping offset {} of {}-{} would not help it. Restart the member, and skip again only if it then fails",
            order.offset, order.topic, order.partition
        );
        return Err(refused(StatusCode::CONFLICT, "needs-restart", &text).into());
    }
    let (result, after) = broker
        .group(|groups, topics, now| groups.skip_record(now, topics, &group, key, order.offset, inherited));
    result.map_err(|why| not_skipped(&group, &order, &why))?;
    durable(&broker, after).await?;
    drop(held);
    Ok(Json(order))
}

/// Returns whether a record belongs to a suspended part of a group.
async fn is_suspended(
    broker: &Arc<Broker>,
    group: &str,
    order: &Skip,
    key: (TopicId, i32),
) -> Result<bool, Rejection> {
    let slots = broker.with(|core| suspended_slots(core.node(), group, &order.topic, key));
    if slots.is_empty() || slots.is_all() {
        return Ok(slots.is_all());
    }
    let offset = order.offset;
    let reader = broker.with(|core| LogReader::of(core.node(), key));
    let Some(reader) = reader.filter(|reader| (reader.start..reader.end).contains(&offset)) else {
        return Ok(false);
    };
    let scheme = broker.with(|core| {
        core.node()
            .groups()
            .slot_scheme(&core.node().partitions(), group, key)
    });
    let first = read_off_worker(Arc::clone(broker), move |broker| {
        reader.visit(broker, offset, 1, |first| {
            ControlFlow::Break(first.offset == offset && slots.contains(first.slot(&scheme)))
        })
    });
    Ok(first.await?.break_value() == Some(true))
}

/// Returns a member that has a record and has not followed an earlier skip; `None` also if this record is skipped already.
fn hung_holder(broker: &Broker, group: &str, key: (TopicId, i32), offset: i64) -> Option<String> {
    broker.with(|core| {
        let now = core.group_clock.now(broker.clock.now());
        let groups = core.node().groups();
        let skipped = groups.groups().get(group)?.skipped.get(&key);
        if skipped.is_some_and(|skipped| skipped.contains(&offset)) {
            return None;
        }
        let mut holders = groups.holders_of(group, key, offset).into_iter();
        holders.find(|member| groups.pending_skip_ms(now, group, member) >= Some(FOLLOW_SKIP_MS))
    })
}

fn not_skipped(group: &str, order: &Skip, why: &NotSkipped) -> Box<Response> {
    let (place, offset) = (format!("{}-{}", order.topic, order.partition), order.offset);
    let (code, text) = match why {
        NotSkipped::Unknown => (
            "not-found",
            format!(
                "group {group:?} has no committed offset in {place}; stop its consumers, set where they start with \
                 `anabranch group reset`, and skip again"
            ),
        ),
        NotSkipped::NotDivided => (
            "not-divided",
            format!(
                "the members of group {group:?} use an assignor of their own, so the broker cannot make them drop the \
                 record; stop them, and skip again"
            ),
        ),
        NotSkipped::NeedsSlices { committed, reason } => (
            "not-divided",
            format!(
                "group {group:?} has committed offset {committed} of {place}, and can skip a later record only if it may \
                 be split: {reason}. Skip again when it has committed {offset}, or stop it and reset its offset to {}, \
                 which also skips the records between",
                offset + 1
            ),
        ),
        NotSkipped::NotNext(_) => ("not-next", format!("no member is at offset {offset} of {place}")),
        NotSkipped::OutOfRange(log) => (
            "not-next",
            format!(
                "{place} has no record at offset {offset}; it starts at {} and ends before {}",
                log.start, log.end
            ),
        ),
        NotSkipped::Passed(committed) => (
            "not-next",
            format!(
                "group {group:?} is past offset {offset} of {place} already: it has committed {committed}"
            ),
        ),
        NotSkipped::TooMany => (
            "too-many",
            format!(
                "group {group:?} has {SKIPPED_RECORDS_MAX} skipped records of {place} before it; let it pass some first"
            ),
        ),
    };
    let status = if *why == NotSkipped::Unknown {
        StatusCode::NOT_FOUND
    } else {
        StatusCode::CONFLICT
    };
    Box::new(refused(status, code, &text))
}
