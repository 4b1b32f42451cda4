//! How many records a reset skips and repeats. The slices of a split partition stand at different offsets, so it can do both.

use std::sync::Arc;

use anabranch_core::cursor::Pieces;
use anabranch_core::elastic::Precision;
use anabranch_core::group::{CountWanted, Counts, Topics};
use anabranch_core::ids::{Offset, TopicId};
use anabranch_core::ordering::SlotScheme;
use anabranch_wire::slot::SLOTS;
use axum::extract::{Path, Query};
use axum::{Extension, Json};
use serde::Deserialize;

use super::groups::{count, no_group};
use super::model::ResetStep;
use super::routes::{Live, Rejection};
use super::topics::{no_partition, no_topic};
use super::visibility::Visibility;
use crate::broker::Broker;

/// A reset of one partition.
#[derive(Debug, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct Proposal {
    /// Name of the topic.
    pub(super) topic: String,
    /// Number of the partition.
    pub(super) partition: i32,
    /// The log offset to reset it to.
    pub(super) offset: i64,
    /// Whether that is the offset of a time. If it takes a slice back, the partition resumes no later than its slowest slice.
    #[serde(default)]
    pub(super) by_time: bool,
}

pub(super) async fn reset_plan(
    Live(broker): Live,
    Extension(visible): Extension<Visibility>,
    Path(group): Path<String>,
    Query(proposal): Query<Proposal>,
) -> Result<Json<ResetStep>, Rejection> {
    if !visible.topic(&proposal.topic) {
        return Err(no_topic(&proposal.topic).into());
    }
    plan(&broker, &group, &proposal).await.map(Json)
}

/// Returns what a reset would do. An offset outside the log counts as its nearest end.
pub(super) async fn plan(
    broker: &Arc<Broker>,
    group: &str,
    proposal: &Proposal,
) -> Result<ResetStep, Rejection> {
    let (key, mut step) = broker.with(|core| {
        let node = core.node();
        node.groups().groups().get(group).ok_or_else(|| no_group(group))?;
        let topic = node
            .topic_by_name(&proposal.topic)
            .ok_or_else(|| no_topic(&proposal.topic))?;
        let log = topic.log(proposal.partition).and_then(|log| node.log(log));
        let log = log.ok_or_else(|| no_partition(&proposal.topic, proposal.partition))?;
        let key = (topic.id, proposal.partition);
        let mut new_offset = proposal.offset.min(log.high_watermark()).max(log.start());
        if proposal.by_time {
            new_offset = node
                .groups()
                .rewind_target(&node.partitions(), group, key, new_offset);
        }
        let mut step = ResetStep {
            partition: proposal.partition,
            current: node.groups().committed(group, key),
            new_offset,
            log_end: log.high_watermark(),
            ..ResetStep::default()
        };
        // Without a commit, a group with `auto.offset.reset=earliest` would begin at the start. At a node, Kafka may have one.
        if step.current.is_none() && !broker.backend.has_other_coordinators() {
            step.skipped_records = log.records_between(log.start(), new_offset);
            step.is_estimate = step.skipped_records > 0;
        }
        Ok::<_, Rejection>((key, step))
    })?;
    let ((resume, scheme), _) = broker.group_read(|groups, topics| {
        let resume = groups
            .resume_points(group, key)
            .raised(topics.log_start(key.0, key.1));
        (resume, groups.slot_scheme(topics, group, key))
    });
    add_counts(broker, key, &resume, &scheme, &mut step).await;
    Ok(step)
}

/// Counts the records that a step skips and repeats of these slots, which resume at their offsets now.
pub(super) async fn add_counts(
    broker: &Arc<Broker>,
    key: (TopicId, i32),
    resume: &Pieces,
    scheme: &SlotScheme,
    step: &mut ResetStep,
) {
    let (topic, partition) = key;
    // Slots that all resume at one offset need no count by slot.
    let offsets = resume
        .iter()
        .map(|(from, _)| from)
        .chain([step.new_offset])
        .filter(|_| resume.iter().any(|(_, slots)| !slots.is_all()));
    let tasks = broker.count_tasks(offsets.map(|from| CountWanted {
        topic,
        partition,
        from,
        scheme: scheme.clone(),
    }));
    let counted = count(broker, tasks).await.unwrap_or_default();
    let counts_from = |from: Offset| counted.records_from(key, from, scheme);
    for (from, slots) in resume.iter() {
        let low = from.min(step.new_offset);
        let high = from.max(step.new_offset).min(step.log_end);
        let all = broker.with(|core| {
            core.node()
                .partitions()
                .records_between(topic, partition, low, high)
        });
        let records = match counts_from(low).zip(counts_from(high)) {
            _ if slots.is_all() || all == 0 => all,
            Some((low, high))
                if [&low, &high]
                    .iter()
                    .all(|one| one.precision() == Precision::Exact) =>
            {
                low.total_of(slots).saturating_sub(high.total_of(slots))
            }
            sampled => {
                step.is_estimate = true;
                let evenly = (
                    scheme.weigh(slots, low..high, i64::abs_diff),
                    high.abs_diff(low).max(1).saturating_mul(SLOTS as u64),
                );
                // A sample reaches to the end of the log, and a boundary may lie between.
                let sampled = sampled.filter(|_| scheme.deferral().is_none());
                let (part, whole) =
                    sampled.map_or(evenly, |(low, _)| (low.total_of(slots), low.total().max(1)));
                (all as f64 * part as f64 / whole as f64).ceil() as u64
            }
        };
        if from < step.new_offset {
            step.skipped_records += records;
        } else {
            step.repeated_records += records;
        }
    }
}
