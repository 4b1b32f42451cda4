//! The history of a group: its events and the planner's decisions as one list.
//!
//! - `owners` looks up which members had a record or a key, and `answer` words the result.
//! - `stalls` adds what the monitor finds.

mod answer;
pub(super) mod owners;
pub(crate) mod stalls;

use std::collections::BTreeSet;

use anabranch_core::group::history::{Event, History};
use anabranch_core::limits::ADMIN_ROWS_MAX;
use anabranch_core::node::Node;
use axum::extract::{Path, Query};
use axum::http::StatusCode;
use axum::{Extension, Json};
use serde::Deserialize;

use super::messages::read_off_worker;
use super::model::{Decision, GroupHistory, HistoryEntry, Verdict};
use super::routes::{Live, Rejection, refused};
use super::visibility::{Visibility, replace_topics};
use super::{decisions, order_watch, ordering};
use crate::broker::Broker;

/// Which entries are asked for.
#[derive(Debug, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct Window {
    /// Only entries up to this time, in milliseconds since 1970.
    until_ms: Option<i64>,
    /// The most entries to return, the latest of them: up to 1,000.
    limit: Option<usize>,
}

/// Copies the history of a group, which is empty if it has not begun.
fn history_of(node: &Node, group: &str) -> Result<History, Rejection> {
    let text = match node.groups().histories().get(group) {
        _ if node.shares().groups().contains_key(group) => {
            format!("group {group:?} is a share group, and only consumer groups have a history")
        }
        Some(history) => return Ok(history.clone()),
        None if node.groups().groups().contains_key(group) => return Ok(History::default()),
        None => format!(
            "there is no history of a group {group:?}: it has had no members here, was deleted, or has been gone for too long"
        ),
    };
    Err(refused(StatusCode::NOT_FOUND, "not-found", &text).into())
}

pub(super) async fn history(
    Live(broker): Live,
    Extension(visible): Extension<Visibility>,
    Path(group): Path<String>,
    Query(window): Query<Window>,
) -> Result<Json<GroupHistory>, Rejection> {
    let history = broker.with(|core| history_of(core.node(), &group))?;
    let listed = read_off_worker(broker, move |broker| {
        Ok(list(broker, &visible, group, &history, &window))
    });
    listed.await.map(Json)
}

fn list(
    broker: &Broker,
    visible: &Visibility,
    group: String,
    history: &History,
    window: &Window,
) -> GroupHistory {
    let decisions = broker.with(|core| decisions::of_group(core, visible, &group));
    let mut entries: Vec<HistoryEntry> = decisions.into_iter().map(of_decision).collect();
    let mut hidden = BTreeSet::new();
    let mut topics: BTreeSet<String> = broker.with(|core| {
        let read = core.node().share_topics(&group).into_iter();
        read.filter(|topic| visible.topic(topic))
            .map(str::to_owned)
            .collect()
    });
    for event in history.events() {
        if event.topic.is_empty() || visible.topic(&event.topic) {
            topics.insert(event.topic.clone());
            entries.push(of_event(event));
        } else {
            hidden.insert(event.topic);
        }
    }
    entries.retain(|entry| window.until_ms.is_none_or(|until_ms| entry.time_ms <= until_ms));
    // The sort is stable, so a decision stays before the moves of its millisecond.
    entries.sort_by_key(|entry| entry.time_ms);
    let limit = window.limit.unwrap_or(ADMIN_ROWS_MAX).min(ADMIN_ROWS_MAX);
    let earlier = entries.len().saturating_sub(limit);
    entries.drain(..earlier);
    // A reason can name further topics, which the group may no longer read.
    for entry in &mut entries {
        entry.text = replace_topics(&entry.text, |name| hidden.contains(name));
        if matches!(visible, Visibility::Restricted(_)) {
            broker.with(|core| visible.redact(core.node(), &group, &mut entry.text));
        }
    }
    let ordering_keys = broker.with(|core| {
        let keys = topics
            .iter()
            .filter_map(|topic| ordering::of_topic(core.node(), &group, topic));
        keys.collect()
    });
    GroupHistory {
        group,
        ordering_keys,
        begins_ms: history.begins_ms(),
        entries,
        has_earlier: earlier > 0,
    }
}

fn of_event(event: Event) -> HistoryEntry {
    HistoryEntry {
        time_ms: event.at_ms,
        kind: order_watch::kind_of(&event).to_owned(),
        text: event.sentence(),
        member: Some(event.member).filter(|id| !id.is_empty()),
        topic: Some(event.topic).filter(|name| !name.is_empty()),
    }
}

fn of_decision(decision: Decision) -> HistoryEntry {
    let kind = match decision.outcome {
        Verdict::Decided => "decision",
        Verdict::Refused => "refusal",
    };
    HistoryEntry {
        time_ms: decision.time_ms,
        kind: kind.to_owned(),
        member: None,
        topic: Some(decision.topic).filter(|name| !name.is_empty()),
        text: match decision.result.zip(decision.handover_ms) {
            Some((result, ms)) => format!("{}; {result} after {ms} ms", decision.text),
            None => decision.text,
        },
    }
}
