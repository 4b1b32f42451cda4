//! Offsets in Kafka that a suspension has held at the end of the retention, while no node was there to move them.
//!
//! A consumer with `auto.offset.reset=latest` whose offset is deleted skips the records of all keys. The log start is no
//! safe place, since retention passes it again before the members are back.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anabranch_core::group::expiring_age;
use anabranch_server::upstream::Unlocked;

use super::reset::bounds;
use crate::client::{Admin, OffsetSpec, TopicPartition};
use crate::failure::Outcome;
use crate::output::{self, Format, plural};

/// Moves such offsets of a group without members past the records that retention is about to delete, as far as only
/// suspended keys have any left there, and at least to the log start. Says so, and corrects the repeats of `unlocked`. A
/// failure is only reported.
pub(super) fn raise(admin: &Admin, group: &str, unlocked: &mut Unlocked, format: Format) {
    let raised = match raise_all(admin, group, unlocked) {
        Ok(raised) if raised.is_empty() => return,
        Ok(raised) => raised,
        Err(failure) => {
            let text = format!(
                "its offsets may be below the log start, where auto.offset.reset=latest skips all records: {}",
                failure.message
            );
            return output::note(&text, format);
        }
    };
    let text = format!(
        "moved {} past suspended records that retention has deleted or is about to delete, so that the members skip no others",
        plural(raised.len() as u64, "committed offset")
    );
    output::note(&text, format);
    if let Ok(repeats) = &mut unlocked.repeats {
        repeats.retain_mut(|repeat| {
            let at = TopicPartition {
                topic: repeat.topic.clone(),
                partition: repeat.partition,
            };
            repeat.from = raised.get(&at).copied().unwrap_or(repeat.from);
            repeat.records = repeat.records.min(repeat.upto.abs_diff(repeat.from));
            repeat.from < repeat.upto
        });
    }
}

fn raise_all(admin: &Admin, group: &str, unlocked: &Unlocked) -> Outcome<BTreeMap<TopicPartition, i64>> {
    let failed = |error| super::group_failure(&error, group, "reset");
    let committed = admin.committed(group)?.map_err(failed)?;
    let scope = Vec::from_iter(committed.iter().map(|offset| offset.at.clone()));
    let starts = bounds(admin, &scope, OffsetSpec::Earliest)?;
    let mut others = BTreeMap::new();
    for ((topic, partition), offset) in &unlocked.other_keys_from {
        let at = TopicPartition {
            topic: topic.clone(),
            partition: *partition,
        };
        others.insert(at, *offset);
    }
    let mut safe = BTreeMap::new();
    for topic in BTreeSet::from_iter(others.keys().map(|at| &at.topic)) {
        let Some(retention) = retention_of(admin, topic)? else {
            continue;
        };
        let age_ms = i64::try_from(expiring_age(retention).as_millis()).unwrap_or(i64::MAX);
        let time_ms = crate::time::now_ms().saturating_sub(age_ms).max(0);
        let scope = Vec::from_iter(others.keys().filter(|at| at.topic == *topic).cloned());
        for (at, first_younger) in bounds(admin, &scope, OffsetSpec::AtTime(time_ms))? {
            // Kafka returns -1 if all records are older.
            let first_younger = if first_younger < 0 {
                i64::MAX
            } else {
                first_younger
            };
            let offset = first_younger.min(others[&at]);
            safe.insert(at, offset);
        }
    }
    let raised = Vec::from_iter(committed.into_iter().filter_map(|offset| {
        let to = *starts.get(&offset.at).max(safe.get(&offset.at))?;
        (0..to).contains(&offset.offset).then_some((offset.at, to))
    }));
    if !raised.is_empty() {
        let results = admin.commit(group, &raised)?.map_err(failed)?;
        if let Some(error) = results.into_iter().find_map(|result| result.error) {
            return Err(failed(error));
        }
    }
    Ok(raised.into_iter().collect())
}

/// Returns a topic's `retention.ms`; `None` if time deletes none of its records, or the user may not read its settings.
fn retention_of(admin: &Admin, topic: &str) -> Outcome<Option<Duration>> {
    let described = admin.topic_configs(&[topic.to_owned()])?.pop();
    let settings = described
        .and_then(|(_, settings)| settings.ok())
        .unwrap_or_default();
    let value = |name: &str| {
        let found = settings.iter().find(|setting| setting.name == name);
        found.map(|setting| setting.value.as_str())
    };
    let deletes = value("cleanup.policy").is_some_and(|policy| policy.contains("delete"));
    let retention_ms = value("retention.ms").and_then(|text| text.parse().ok());
    Ok(retention_ms.filter(|_| deletes).map(Duration::from_millis))
}
