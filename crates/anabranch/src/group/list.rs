//! `anabranch group list`: every group with its state, its number of members and its lag, and whether it is enabled or
//! would gain from that.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_server::discovery::GroupStatus;
use serde::Serialize;

use crate::client::{Admin, AdminUrl, OffsetSpec, PartitionOffset, SHARE, TopicPartition};
use crate::failure::Outcome;
use crate::output::{self, Format, Table, or_dash};

/// The state of a group that the broker knows only by its settings.
const CONFIGURED: &str = "Configured";

#[derive(Debug, Serialize)]
struct Row {
    group: String,
    r#type: String,
    state: String,
    /// `None` if the user may not describe the group, or if it has only settings.
    members: Option<usize>,
    /// `None` if the group has no committed offset, or if the end of one of its partitions is not known.
    lag: Option<i64>,
    /// The `elastic.order` in force; `None` for a share group, on Kafka, or if the user may not read the group's settings.
    #[serde(skip_serializing_if = "Option::is_none")]
    order: Option<String>,
    /// Whether enabling it would split its backlog; `None` where `order` is.
    #[serde(skip_serializing_if = "Option::is_none")]
    would_gain: Option<bool>,
}

impl Row {
    fn splitting(&self) -> Option<String> {
        match self.order.as_deref()? {
            _ if self.would_gain == Some(true) => Some("would gain".to_owned()),
            "partition" => None,
            order => Some(format!("enabled, order {order}")),
        }
    }
}

pub(super) fn run(admin: &Admin, url: &AdminUrl, regex: Option<&str>, format: Format) -> Outcome {
    let pattern = regex.map(crate::topic::pattern).transpose()?;
    let (mut groups, errors) = admin.list_groups()?;
    if let Some(error) = errors.first() {
        return Err(error.failure("list groups"));
    }
    let is_wanted = |group: &str| pattern.as_ref().is_none_or(|pattern| pattern.is_match(group));
    groups.retain(|listed| is_wanted(&listed.group));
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
        order: None,
        would_gain: None,
    });
    let mut rows = BTreeMap::from_iter(rows.map(|row| (row.group.clone(), row)));
    // The list is of use without them, and an older Kafka, or a user without the permission, cannot list them.
    let configured = admin.configured_groups().unwrap_or_default();
    for group in configured.into_iter().filter(|group| is_wanted(group)) {
        rows.entry(group.clone()).or_insert_with(|| Row {
            group,
            r#type: "Unknown".to_owned(),
            state: CONFIGURED.to_owned(),
            members: None,
            lag: None,
            order: None,
            would_gain: None,
        });
    }
    for (group, status) in statuses(admin, &rows, format) {
        if let Some(row) = rows.get_mut(&group) {
            row.order = Some(status.order);
            row.would_gain = Some(status.would_gain);
        }
    }
    print(&Vec::from_iter(rows.into_values()), url, format)
}

/// Returns the statuses of the consumer groups, as far as the broker has them and the user may read them.
fn statuses(admin: &Admin, rows: &BTreeMap<String, Row>, format: Format) -> Vec<(String, GroupStatus)> {
    if !matches!(admin.instance(), Ok(Some(_))) {
        return Vec::new();
    }
    let consumers = rows.values().filter(|row| row.r#type != SHARE);
    let names = Vec::from_iter(consumers.map(|row| row.group.clone()));
    let statuses = admin.group_statuses(&names).unwrap_or_else(|failure| {
        output::note(
            &format!("which groups are enabled is not shown: {failure}"),
            format,
        );
        Vec::new()
    });
    let known = statuses
        .into_iter()
        .filter_map(|(group, status)| Some((group, status.ok()??)));
    known.collect()
}

fn print(rows: &[Row], url: &AdminUrl, format: Format) -> Outcome {
    if format == Format::Json {
        return output::print_json(&rows);
    }
    let has_splitting = rows.iter().any(|row| row.splitting().is_some());
    let mut headings = vec!["GROUP", "TYPE", "STATE", "MEMBERS", "LAG"];
    headings.extend(has_splitting.then_some("SPLITTING"));
    let mut table = Table::new(&headings);
    for row in rows {
        let mut cells = vec![
            row.group.clone(),
            row.r#type.clone(),
            row.state.clone(),
            or_dash(row.members),
            or_dash(row.lag),
        ];
        cells.extend(has_splitting.then(|| or_dash(row.splitting())));
        table.row(cells);
    }
    table.print()?;
    let gaining = Vec::from_iter(rows.iter().filter(|row| row.would_gain == Some(true)));
    let group = match gaining[..] {
        [] => return Ok(()),
        [only] => only.group.as_str(),
        _ => "GROUP",
    };
    let command = |verb| output::group_command(verb, group, &url.broker_flags());
    output::say(&format!(
        "would gain: `{}` says how much. If the application needs only the order of each key, run `{}`",
        command("explain"),
        command("enable")
    ));
    Ok(())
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
