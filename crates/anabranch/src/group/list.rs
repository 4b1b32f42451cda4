//! `anabranch group list`: every group with its state, its number of members and its lag.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use crate::client::{Admin, OffsetSpec, PartitionOffset, SHARE, TopicPartition};
use crate::failure::Outcome;
use crate::output::{self, Format, Table, or_dash};

#[derive(Debug, Serialize)]
struct Row {
    group: String,
    r#type: String,
    state: String,
    /// `None` if the user may not describe the group.
    members: Option<usize>,
    /// `None` if the group has no committed offset, or if the end of one of its partitions is not known.
    lag: Option<i64>,
}

pub(super) fn run(admin: &Admin, regex: Option<&str>, format: Format) -> Outcome {
    let pattern = regex.map(crate::topic::pattern).transpose()?;
    let (mut groups, errors) = admin.list_groups()?;
    if let Some(error) = errors.first() {
        return Err(error.failure("list groups"));
    }
    groups.retain(|one| {
        pattern
            .as_ref()
            .is_none_or(|pattern| pattern.is_match(&one.group))
    });
    let names: Vec<String> = groups.iter().map(|one| one.group.clone()).collect();
    let described = admin.describe_groups(&names)?;
    let mut committed = Vec::new();
    let mut share_lags = BTreeMap::new();
    for one in &groups {
        if one.kind == SHARE {
            let offsets = admin.share_offsets(&one.group)?.unwrap_or_default();
            let lag: Option<i64> = offsets.iter().map(|one| one.lag).sum();
            share_lags.extend(
                lag.filter(|_| !offsets.is_empty())
                    .map(|lag| (one.group.clone(), lag)),
            );
            committed.push(Vec::new());
            continue;
        }
        let mut offsets = admin.committed(&one.group)?.unwrap_or_default();
        offsets.retain(|one| one.offset >= 0);
        committed.push(offsets);
    }
    let ends = end_offsets(admin, &committed, format);
    let rows = groups.into_iter().zip(described).zip(&committed);
    let rows = rows.map(|((listed, (_, described)), committed)| Row {
        lag: lag(committed, &ends).or(share_lags.get(&listed.group).copied()),
        group: listed.group,
        r#type: listed.kind,
        state: listed.state,
        members: described.ok().map(|found| found.members.len()),
    });
    if format == Format::Json {
        return output::print_json(&rows.collect::<Vec<_>>());
    }
    let mut table = Table::new(&["GROUP", "TYPE", "STATE", "MEMBERS", "LAG"]);
    for row in rows {
        table.row(vec![
            row.group,
            row.r#type,
            row.state,
            or_dash(row.members),
            or_dash(row.lag),
        ]);
    }
    table.print()
}

/// Returns the ends of the partitions. The list is of use without them, so a failure is only reported.
fn end_offsets(
    admin: &Admin,
    committed: &[Vec<PartitionOffset>],
    format: Format,
) -> BTreeMap<TopicPartition, i64> {
    let partitions: BTreeSet<&TopicPartition> = committed.iter().flatten().map(|one| &one.at).collect();
    let wanted: Vec<_> = partitions
        .into_iter()
        .map(|at| (at.clone(), OffsetSpec::Latest))
        .collect();
    let ends = admin.list_offsets(&wanted).unwrap_or_else(|failure| {
        output::note(&format!("the lag is not shown: {failure}"), format);
        Vec::new()
    });
    ends.into_iter()
        .filter(|end| end.error.is_none())
        .map(|end| (end.at, end.offset))
        .collect()
}

fn lag(committed: &[PartitionOffset], ends: &BTreeMap<TopicPartition, i64>) -> Option<i64> {
    let lags = committed
        .iter()
        .map(|one| Some(ends.get(&one.at)?.saturating_sub(one.offset).max(0)));
    lags.sum::<Option<i64>>().filter(|_| !committed.is_empty())
}
