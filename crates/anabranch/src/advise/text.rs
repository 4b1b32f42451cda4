//! Formats the report for a terminal.

use anabranch_core::key_text;

use super::Report;
use super::advice::{Advice, DrainTime, Estimate, HotKey, HotPartition, Verdict};
use crate::checklist;
use crate::evidence::{RecordReport, key_lines, shortened};
use crate::output::{Table, grouped, human_bytes, line, or_dash, plural};

/// So many groups that were not named are shown in full.
const DETAILS_MAX: usize = 10;
const PARTITIONS_MAX: usize = 3;

pub(super) fn report(report: &Report, are_named: bool) -> String {
    let groups = &report.groups;
    if groups.is_empty() {
        return line("The broker lists no consumer group that this user may describe.");
    }
    let mut parts = vec![format!(
        "Watched {} for {} s, and read {} of records (budget: {}). Nothing was changed.\n",
        plural(groups.len() as u64, "group"),
        report.watched_ms / 1_000,
        human_bytes(report.sampled_bytes),
        human_bytes(report.sample_budget_bytes)
    )];
    let lagging = groups
        .iter()
        .filter(|one| one.verdict <= Verdict::NothingToGain)
        .count();
    let shown = if are_named || groups.len() == 1 {
        groups.len()
    } else {
        lagging.min(DETAILS_MAX)
    };
    if groups.len() > 1 {
        parts.push(overview(groups));
    }
    parts.extend(groups[..shown].iter().map(details));
    if shown < groups.len() {
        parts.push(line(
            "Name a group to see it in full; --format json has all of them.",
        ));
    }
    if groups[0].verdict <= Verdict::GainsWithMoreMembers {
        let items = checklist::numbered(&checklist::requirements("key", &report.order_by), &[]).join("\n");
        parts.push(format!(
            "Check the code first. `group enable` is safe only if the application\n{items}\n\
             Kafka does not show a group's client library, or whether it commits in transactions; either can prevent a split.\n\
             If `group enable` finds a further sign in the members, it changes nothing, and prints the command that goes on.\n\
             The times assume that members do not slow each other down, as they would at a saturated database.\n"
        ));
    } else if groups.len() > 1 && groups[0].verdict != Verdict::Unknown {
        parts.push(line("No unsplit group would gain from splitting now."));
    }
    parts.join("\n")
}

fn overview(groups: &[Advice]) -> String {
    let mut table = Table::new(&[
        "GROUP", "LAG", "TREND", "MEMBERS", "IDLE", "TODAY", "SPLIT", "VERDICT",
    ]);
    for one in groups {
        let today = one.estimates.iter().find(|row| row.members == one.members);
        // Kafka sees only the placeholder of a group that has moved.
        let shows_members = one.is_measured;
        let verdict = match one.verdict {
            Verdict::Gains => "gains",
            Verdict::GainsWithMoreMembers => "gains with more members",
            Verdict::Unknown => "unknown",
            Verdict::CannotBeSplit => "cannot be split",
            Verdict::NothingToGain => "nothing to gain",
            Verdict::AlreadyMoved => "already moved",
            Verdict::NoMembers => "no members",
            Verdict::KeepsUp => "keeps up",
        };
        table.row(vec![
            one.group.clone(),
            grouped(one.lag),
            or_dash(trend(one)),
            or_dash(shows_members.then_some(one.members)),
            or_dash(shows_members.then_some(one.idle_members)),
            time(today.map_or(DrainTime::Unknown, |row| row.unsplit_ms)),
            time(today.map_or(DrainTime::Unknown, |row| row.split_ms)),
            verdict.to_owned(),
        ]);
    }
    table.render()
}

fn details(advice: &Advice) -> String {
    let mut text = line(&format!("Group {} {}.", advice.group, advice.summary));
    let mut field = |name: &str, values: Vec<String>| {
        for (index, value) in values.iter().enumerate() {
            text += &line(&format!("  {:<10}{value}", if index == 0 { name } else { "" }));
        }
    };
    let trend = trend(advice).map(|words| format!(", {words}"));
    let mut lag = format!("{}{}", grouped(advice.lag), trend.unwrap_or_default());
    if advice.is_measured || advice.arrivals_per_s > 0.0 {
        lag += &format!("; {} arrive", rate(advice.arrivals_per_s));
    }
    field("lag", vec![lag]);
    if advice.is_measured {
        let speed = advice
            .member_records_per_s
            .map(|per_s| format!("; a busy one processes {}", rate(per_s)));
        field(
            "members",
            vec![format!(
                "{}, {} idle{}",
                advice.members,
                advice.idle_members,
                speed.unwrap_or_default()
            )],
        );
    }
    let mut partitions = Vec::from_iter(
        advice
            .partitions
            .iter()
            .take(PARTITIONS_MAX)
            .map(|one| partition(one, advice.lag)),
    );
    if let more @ 1.. = advice.partitions.len() - partitions.len() {
        partitions.push(format!("and {}", plural(more as u64, "more partition")));
    }
    field("backlog", partitions);
    if let Some(found) = &advice.tenant {
        field("tenant", [&found.tenant.sentences[..], &found.next].concat());
    }
    field("to drain", estimates(advice));
    let obstacles = advice.obstacles.iter().filter(|_| !advice.estimates.is_empty());
    let lifted = obstacles.filter_map(|one| {
        Some(format!(
            "{}; `group enable --accept {}` lifts this",
            one.text, one.accept?
        ))
    });
    field("obstacle", lifted.collect());
    if !advice.estimates.is_empty() {
        field("program", advice.programs.clone());
    }
    let records = &advice.records;
    field("order", key_lines(&records.ordering_keys));
    field("sign", shortened(records.signs.sentences().cloned()));
    if !records.proposals.is_empty() {
        field("fields", vec![format!("these {}:", RecordReport::PROPOSING)]);
        field("", key_lines(&records.proposals));
    }
    field("unchecked", shortened(records.records_unchecked.iter().cloned()));
    field("note", advice.notes.clone());
    field("next", advice.next.clone());
    text
}

fn partition(one: &HotPartition, lag: u64) -> String {
    let key = |hot: &HotKey| {
        let (more, part) = (if hot.truncated { "..." } else { "" }, percent(hot.fraction));
        let mut key = match hot.encoding {
            "hex" => format!("0x{}{more}", hot.key),
            _ => key_text::quoted(hot.key.as_bytes()) + more,
        };
        if let Some(json) = &hot.key_decoded {
            key = format!("{key} ({json})");
        }
        match &hot.key_decode_error {
            Some(reason) => format!("{key} {part} (not decoded: {reason})"),
            None => format!("{key} {part}"),
        }
    };
    let keys = match (one.sampled_records, &one.hot_keys[..]) {
        (0, _) => String::new(),
        (count, []) => format!("; no hot key in a sample of {}", grouped(count)),
        (count, hot) => format!(
            "; hot keys in a sample of {}: {}",
            grouped(count),
            Vec::from_iter(hot.iter().map(key)).join(", ")
        ),
    };
    format!(
        "{}-{} has {} of the lag{keys}",
        one.topic,
        one.partition,
        percent(one.lag as f64 / lag as f64)
    )
}

fn estimates(advice: &Advice) -> Vec<String> {
    let says_nothing = |row: &Estimate| row.unsplit_ms == DrainTime::Unknown && row.speedup.is_nan();
    if advice.estimates.iter().all(says_nothing) {
        return Vec::new();
    }
    let shows_unordered =
        advice.member_records_per_s.is_some() && advice.estimates.iter().any(|row| row.is_bound_by_key);
    let columns = if shows_unordered { 5 } else { 4 };
    let mut table = Table::new(&["MEMBERS", "UNSPLIT", "SPLIT", "SPEED-UP", "WITHOUT KEY ORDER"][..columns]);
    for row in &advice.estimates {
        let today = if row.members == advice.members {
            " (today)"
        } else {
            ""
        };
        let speedup = if row.speedup.is_finite() {
            format!("{:.1} x", row.speedup)
        } else {
            "-".to_owned()
        };
        let cells = [
            format!("{}{today}", row.members),
            time(row.unsplit_ms),
            time(row.split_ms),
            speedup,
            time(row.unordered_ms),
        ];
        table.row(cells[..columns].to_vec());
    }
    table.render().lines().map(str::to_owned).collect()
}

pub(super) fn percent(fraction: f64) -> String {
    format!("{:.0} %", fraction * 100.0)
}

/// Says how the lag changes; `None` if that is not known.
fn trend(advice: &Advice) -> Option<String> {
    let per_s = advice.lag_per_s;
    let is_known = advice.verdict == Verdict::KeepsUp || advice.member_records_per_s.is_some();
    if per_s.abs() <= advice.arrivals_per_s / 50.0 {
        return is_known.then(|| "steady".to_owned());
    }
    let direction = if per_s > 0.0 { "growing" } else { "falling" };
    Some(format!("{direction} by {}", rate(per_s.abs())))
}

fn rate(per_s: f64) -> String {
    if per_s > 0.0 && per_s < 10.0 {
        format!("{per_s:.2}/s")
    } else {
        format!("{}/s", grouped(per_s.round() as u64))
    }
}

pub(super) fn time(time: DrainTime) -> String {
    match time {
        DrainTime::Never => "never".to_owned(),
        DrainTime::Unknown => "-".to_owned(),
        DrainTime::Ms(ms @ ..120_000) => format!("{} s", ms.div_ceil(1_000)),
        DrainTime::Ms(ms @ ..600_000) => format!("{:.1} min", ms as f64 / 60e3),
        DrainTime::Ms(ms @ ..7_200_000) => format!("{:.0} min", ms as f64 / 60e3),
        DrainTime::Ms(ms @ ..172_800_000) => format!("{:.1} h", ms as f64 / 3_600e3),
        DrainTime::Ms(ms) => format!("{:.1} days", ms as f64 / 86_400e3),
    }
}
