//! Offsets in Kafka that a suspension has held below the log start, while no node was there to move them.

use super::reset::bounds;
use crate::client::{Admin, OffsetSpec};
use crate::failure::Outcome;
use crate::output::{self, Format, plural};

/// Moves such offsets of a group without members to the log start, and says so. A consumer with
/// `auto.offset.reset=latest` would otherwise skip the records that are left. A failure is only reported.
pub(super) fn raise(admin: &Admin, group: &str, format: Format) {
    match raise_all(admin, group) {
        Ok(0) => {}
        Ok(count) => {
            let text = format!(
                "moved {} up to the log start",
                plural(count as u64, "committed offset")
            );
            output::note(&text, format);
        }
        Err(failure) => {
            let text = format!(
                "its offsets may be below the log start, where auto.offset.reset=latest skips all records: {}",
                failure.message
            );
            output::note(&text, format);
        }
    }
}

fn raise_all(admin: &Admin, group: &str) -> Outcome<usize> {
    let failed = |error| super::group_failure(&error, group, "reset");
    let committed = admin.committed(group)?.map_err(failed)?;
    let scope = Vec::from_iter(committed.iter().map(|offset| offset.at.clone()));
    let starts = bounds(admin, &scope, OffsetSpec::Earliest)?;
    let raised = Vec::from_iter(committed.into_iter().filter_map(|offset| {
        let start = *starts.get(&offset.at)?;
        (0..start).contains(&offset.offset).then_some((offset.at, start))
    }));
    if raised.is_empty() {
        return Ok(0);
    }
    let results = admin.commit(group, &raised)?.map_err(failed)?;
    match results.into_iter().find_map(|result| result.error) {
        Some(error) => Err(failed(error)),
        None => Ok(raised.len()),
    }
}
