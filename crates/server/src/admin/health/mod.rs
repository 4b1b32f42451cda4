//! The state of a group in one sentence, with what helps. The console, `top` and `group explain` all show this one.
//!
//! Hidden topics are left out before anything is summed or worded.

mod advice;
mod apart;
mod backlog;
mod bottleneck;
mod brakes;
mod checked_items;
mod deferral;
mod diagnosis;
mod enabling;
mod failing_keys;
mod failing_records;
mod fetch_limits;
mod former_topics;
mod hot_keys;
mod keepers;
mod ordering;
mod restarts;
mod retention;
mod share_groups;
mod slice_ids;
mod stalled_keys;
mod timeouts;

use std::sync::Arc;

use anabranch_core::elastic::PartitionView;
use anabranch_core::group::history::EventKind;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::{Extension, Json};

use super::deferral::report;
use super::durably::unavailable;
use super::messages::read_off_worker;
use super::model::{Deferral, Health, LagHistory};
use super::records::SeesRecords;
use super::routes::{Live, Rejection, refused};
use super::state::Admin;
use super::visibility::Visibility;
use super::{custody, groups};
use crate::broker::apart::GroupApart;
use crate::broker::backend::KafkaOffsets;
use crate::broker::{Broker, Core, lags, unread};
use apart::Report;
use backlog::add_backlog;
use diagnosis::Facts;
pub(super) use diagnosis::{key_words, plural};
use fetch_limits::TopicLimit;
pub(super) use hot_keys::KeySamples;
pub(super) use keepers::member_names;

/// Partitions that are searched for a hot key.
const HOT_PARTITIONS_MAX: usize = 3;

fn no_group(group: &str) -> Rejection {
    refused(
        StatusCode::NOT_FOUND,
        "not-found",
        &format!("there is no group {group:?}"),
    )
    .into()
}

pub(super) async fn health(
    State(admin): State<Admin>,
    Live(broker): Live,
    sees_records: SeesRecords,
    Extension(visible): Extension<Visibility>,
    Path(group): Path<String>,
) -> Result<Json<Health>, Rejection> {
    take(admin, broker, visible, sees_records, group).await.map(Json)
}

pub(super) async fn lag(
    State(admin): State<Admin>,
    Live(broker): Live,
    Extension(visible): Extension<Visibility>,
    Path(group): Path<String>,
) -> Result<Json<LagHistory>, Rejection> {
    let is_share_group = broker.with(|core| core.node().shares().groups().contains_key(&group));
    if !is_share_group && !custody::is_known(&broker, &group) {
        return Err(no_group(&group));
    }
    Ok(Json(LagHistory {
        samples: admin.monitor().lag(&group, &visible),
        group,
    }))
}

/// Examines a group.
pub(super) async fn take(
    admin: Admin,
    broker: Arc<Broker>,
    visible: Visibility,
    SeesRecords(sees_records): SeesRecords,
    group: String,
) -> Result<Health, Rejection> {
    if let Some(view) = broker.share_view(&group) {
        let is_stopped = view.members == 0;
        let mut health = share_groups::examine(&broker, &visible, sees_records, view).await;
        let recent = broker.with(|core| admin.monitor().recent(core.node(), &group, &visible));
        health.drain = recent.forecast(is_stopped).filter(|_| health.unread > 0);
        ordering::describe(&mut health, &broker, &visible).await;
        return Ok(health);
    }
    let in_kafka = broker.backend.stored_offsets(&group).await;
    let in_kafka = in_kafka.map_err(|why| unavailable("unavailable", &why))?;
    unread::search_in_memory(&broker, &group, &in_kafka);
    let read = broker.with(|core| core.node().groups().topics_read(&group));
    let is_wanted = |topic: &str| visible.topic(topic) && read.contains(topic);
    let mut fullest = groups::fullest(&broker, &group, is_wanted, usize::MAX);
    // Split partitions are counted anyway.
    let mut unsplit = 0..HOT_PARTITIONS_MAX;
    fullest.retain(|one| one.count.is_none() || unsplit.next().is_some());
    let counted = groups::count_with(&broker, &group, &fullest, None).await;
    lags::refresh(&broker, &group, lags::STATUS_WAIT).await;
    let may_read = |topic: &str| sees_records && visible.records(topic);
    let mut set_apart = None;
    let snapshot = broker.look_at(&group, &counted).map(|(snapshot, _)| snapshot);
    let facts = broker.with(|core| {
        let mut facts = members(&broker, core, &group, &in_kafka)?;
        let apart = GroupApart::of(core.node(), &group);
        add_backlog(
            &mut facts,
            core,
            &visible,
            snapshot.as_ref(),
            apart.as_ref(),
            &in_kafka,
            broker.clock.now(),
        );
        if let Some(apart) = &apart {
            let viewer = apart::Viewer {
                visible: &visible,
                may_read: &may_read,
            };
            let now = core.group_clock.now(broker.clock.now());
            let report = Report::new(core.node(), now, &facts, apart, &in_kafka, &viewer);
            // Those keys and partitions have sentences of their own.
            fullest.retain(|one| !report.has_slots_in(one.key) && !apart.withheld.contains_key(&one.key));
            set_apart = Some(report);
        }
        facts.stalls = admin.monitor().stalls(core.node(), &group, snapshot.as_ref());
        facts.recent = admin.monitor().recent(core.node(), &group, &visible);
        Some(facts)
    });
    let Some(mut facts) = facts else {
        return super::in_kafka::health(&broker, &visible, SeesRecords(sees_records), group).await;
    };
    facts.may_be_elsewhere = broker.backend.has_other_coordinators();
    let custody = broker.backend.custody(&group);
    let passed = custody.as_ref().filter(|custody| custody.state == "passed");
    facts.direct_members = passed.map_or(0, |custody| custody.direct_members as u64);
    facts.samples = admin.monitor().lag(&group, &visible);
    let findings = admin.order_watch().sentences(&group, &visible);
    if let Some(at_ms) = passed.and_then(|_| released_at(&broker, &group)) {
        facts.ignore_release(at_ms);
    }
    let set_apart = match set_apart {
        Some(report) => Some(report.name_keys(&admin, &broker).await?),
        None => None,
    };
    if let Some(snapshot) = snapshot.filter(|_| facts.unread > 0) {
        fullest.sort_by_cached_key(|one| {
            let view = snapshot
                .topics
                .get(&one.key.0)
                .and_then(|topic| topic.partitions.get(&one.key.1));
            std::cmp::Reverse(view.map(PartitionView::remaining))
        });
        fullest.truncate(HOT_PARTITIONS_MAX);
        let admin = admin.clone();
        let found = read_off_worker(Arc::clone(&broker), move |broker| {
            let find = |one: &groups::Banded| {
                let decoder = admin.decoder(&snapshot.topics.get(&one.key.0)?.name);
                admin
                    .key_samples()
                    .find(broker, &decoder, &group, &snapshot, one.key)
            };
            Ok(fullest.iter().filter_map(find).collect())
        });
        facts.hot_keys = found.await?;
    }
    facts.stalls.retain(|stall| visible.topic(&stall.topic));
    for stall in facts.stalls.iter_mut().chain(&mut facts.uncommitted_starts) {
        stall.may_read = may_read(&stall.topic);
    }
    for hot in &mut facts.hot_keys {
        hot.key.take_if(|_| !may_read(&hot.topic));
    }
    let limiter = facts.limiter;
    let keepers = broker.with(|core| {
        let separation = core.node().groups().separation(&facts.group)?;
        Some(keepers::describe(separation, &facts.client_ids))
    });
    let deferring = Some(report::current(&broker, &visible, &facts.group).await).filter(Deferral::is_active);
    let speed_up = facts.speed_up_deferred();
    let client_ids = facts.client_ids.clone();
    let suspended = facts.suspended;
    let mut health = facts.into_health();
    if let Some(deferring) = &deferring {
        deferral::diagnose(&mut health, deferring, speed_up, suspended);
    }
    if let Some(report) = set_apart {
        report.describe(&mut health);
    }
    health.keepers = keepers;
    health.custody_text = custody.as_ref().map(custody::sentence);
    health.custody = custody;
    ordering::describe(&mut health, &broker, &visible).await;
    health.ordering.extend(findings);
    let limits = broker.with(|core| {
        let now = core.group_clock.now(broker.clock.now());
        let limits = core.node().groups().fetch_limits(now, &health.group);
        TopicLimit::visible(core.node(), limits, &visible)
    });
    fetch_limits::describe(&mut health, &limits);
    restarts::describe(&mut health, &client_ids);
    bottleneck::describe(&mut health, &broker, &visible, limiter);
    if let Some(wait) = broker.standing_wait(&health.group, &|topic| visible.topic(topic)) {
        health.summary = format!("{} {wait}", health.summary);
    }
    let viewer = super::brakes::KeyViewer {
        visible: visible.clone(),
        sees_records,
    };
    let set = super::brakes::status(&broker, &viewer, &health.group);
    brakes::describe(&mut health, set, limiter);
    if let Some(deferring) = deferring {
        deferral::describe(&mut health, deferring);
    }
    broker.with(|core| {
        failing_records::describe(&mut health, core.node(), &visible);
        timeouts::describe(&mut health, core.node());
        enabling::describe(&mut health, core.node(), &visible);
        checked_items::describe(&mut health, core.node(), &visible);
        add_losses(&mut health, core, &visible);
        let now = core.group_clock.now(broker.clock.now());
        former_topics::describe(&mut health, core.node(), now, &visible, &in_kafka);
        slice_ids::describe(&mut health, core.node(), &visible);
        if core.node().has_drill(&health.group) {
            let drill = "A drill (`anabranch group drill`) pauses the planner and holds slices back on purpose. Wait for its end.";
            health.action = Some(drill.to_owned());
            // Tools would offer to skip the records that are held back.
            health.stalls.clear();
        }
    });
    let failing = broker.with(|core| {
        let now = core.group_clock.now(broker.clock.now());
        failing_keys::find(
            core.node(),
            now,
            &health.group,
            &in_kafka,
            &apart::Viewer {
                visible: &visible,
                may_read: &may_read,
            },
        )
    });
    failing_keys::describe(&mut health, failing, &client_ids, &admin, &broker).await?;
    stalled_keys::describe(&mut health, &admin, &broker).await?;
    retention::describe(&mut health, &broker, &visible, &in_kafka).await?;
    Ok(health)
}

/// Returns when a group whose mode is `off` was last given back to Kafka, in milliseconds since 1970.
fn released_at(broker: &Broker, group: &str) -> Option<i64> {
    let history = broker.with(|core| {
        let groups = core.node().groups();
        let is_released = groups.is_released(&core.node().partitions(), group);
        groups.histories().get(group).filter(|_| is_released).cloned()
    })?;
    let release = history.events().rfind(|event| event.kind == EventKind::Release)?;
    Some(release.at_ms)
}

/// Adds the records that a group has lost, which no lag shows.
fn add_losses(health: &mut Health, core: &Core, visible: &Visibility) {
    let node = core.node();
    for (_, topic, lost) in node
        .groups()
        .lost_records()
        .filter(|(group, ..)| *group == health.group)
    {
        if let Some(topic) = node.topic_by_id(topic).filter(|topic| visible.topic(&topic.name)) {
            health.lost_records += lost;
            health.summary = format!(
                "{} It has lost about {} of {}, which were deleted or skipped; the broker's log has the cause and the offsets.",
                health.summary,
                plural(lost, "record"),
                topic.name
            );
        }
    }
}

/// Starts the facts of a group with its members; `None` if there is no such group.
fn members(broker: &Broker, core: &Core, group: &str, in_kafka: &KafkaOffsets) -> Option<Facts> {
    let groups = core.node().groups();
    // A node forgets a passed group when its last member has failed.
    if !groups.groups().contains_key(group) && groups.failing_records(group).is_empty() && in_kafka.is_empty()
    {
        return None;
    }
    let now = core.group_clock.now(broker.clock.now());
    let members = groups.members(now, group);
    Some(Facts {
        limiter: groups.group_limiter(now, group),
        disconnected: groups.disconnected_members(group),
        group: group.to_owned(),
        client_ids: members
            .into_iter()
            .map(|one| (one.member_id, one.client_id))
            .collect(),
        is_rebalancing: groups
            .describe(&core.node().partitions(), group)
            .state
            .ends_with("Rebalance"),
        ..Facts::default()
    })
}
