//! What a reset asks the broker about split partitions and suspended groups.

use anabranch_server::admin::model::Deferral;

use super::{Step, Target};
use crate::client::{Admin, AdminUrl, TopicPartition};
use crate::failure::{Failure, Outcome};
use crate::output::{self, Format};

/// Fails if one of the partitions that a slice offset moves forward may be split: it tells how far only one member has come.
pub(super) fn require_unsplit<'a>(
    url: &AdminUrl,
    group: &str,
    passed: impl Iterator<Item = &'a TopicPartition>,
    offset: i64,
) -> Outcome {
    let split = std::cell::LazyCell::new(|| url.open()?.split_partitions(group));
    for at @ TopicPartition { topic, partition } in passed {
        if split.as_ref().ok().is_none_or(|split| split.contains(at)) {
            return Err(Failure::failed(format!(
                "a reset of {topic}-{partition} to this slice offset could skip unprocessed records of other slices"
            ))
            .hint(format!("`anabranch group skip` skips one record; --to-offset {offset} skips all before that offset")));
        }
    }
    Ok(())
}

/// Replaces the steps of split partitions by those of the broker, which knows where each slice stands.
pub(super) fn plan_splits(
    url: &AdminUrl,
    group: &str,
    steps: &mut [Step],
    target: Target,
    format: Format,
) -> Outcome {
    let api = url.open_if_found()?;
    let api = api
        .ok_or_else(|| Failure::failed("the broker's HTTP listener is out of reach; name it with --admin"))?;
    let split = api.split_partitions(group)?;
    if !split.is_empty()
        && let Some(deferral) = api.active_deferral(group)
    {
        note_boundaries(&deferral, steps, format);
    }
    for at in split {
        let Some(step) = steps
            .iter_mut()
            .find(|step| step.topic == at.topic && step.partition == at.partition)
        else {
            continue;
        };
        let wanted = step.new_offset;
        let planned = api.reset_plan(group, &at, wanted, matches!(target, Target::Time(_)))?;
        if planned.new_offset < wanted {
            let note = format!(
                "{}-{} is split, and its slowest slice has not reached that time. It resumes at that slice, whose earlier records --to-offset {wanted} would skip",
                at.topic, at.partition
            );
            output::note(&note, format);
        }
        step.new_offset = planned.new_offset;
        step.skipped_records = planned.skipped_records;
        step.repeated_records = planned.repeated_records;
        step.is_estimate = planned.is_estimate;
    }
    Ok(())
}

/// Says so if a reset drops boundaries of a deferral.
fn note_boundaries(deferral: &Deferral, steps: &[Step], format: Format) {
    let is_reset = |topic: &str, partition| {
        steps
            .iter()
            .any(|step| step.topic == topic && step.partition == partition)
    };
    let mut partitions = deferral.partitions.iter();
    if partitions.any(|deferred| deferred.boundary.is_some() && is_reset(&deferred.topic, deferred.partition))
    {
        let note = "the group defers its backlog, and a reset drops the boundary: the partition is read in log order \
                    again, and new records after the new offset are repeated";
        output::note(note, format);
    }
}

/// Fails unless a group is known to be suspended, with no member at work. The broker checks that again at the commit.
/// `has_members` is the failure for a group that is not suspended.
pub(super) fn require_stopped(admin: &Admin, url: &AdminUrl, group: &str, has_members: Failure) -> Outcome {
    if !matches!(admin.instance(), Ok(Some(_))) {
        return Err(has_members);
    }
    match url.open().and_then(|api| api.brakes(group)) {
        Ok(brakes) if brakes.stopped => Ok(()),
        Ok(brakes) if brakes.suspended => Err(Failure::failed(format!(
            "cannot reset group \"{group}\": it is suspended, but has not stopped yet; {}",
            brakes.why_not_stopped(None)
        ))
        .hint(format!(
            "`anabranch group suspend {}` waits until it has",
            output::argument(group)
        ))),
        _ => Err(has_members),
    }
}
