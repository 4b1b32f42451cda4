//! The verdict on one group, and the sentence that says it. The simplest remedy comes first.

use anabranch_advice::{Assessment, Doubt, Estimate, Finding, GroupLoad, Reader, Standing};
use anabranch_core::limits::QUEUED_AHEAD_MS;

use super::advice::{Advice, DrainTime, HotKey, HotPartition, Verdict};
use super::obstacles::has_moved;
use super::text::{percent, time};
use crate::client::{GroupDescription, SHARE, STREAMS};
use crate::output::{argument, plural};

/// The time to drain a backlog above which `group defer` is worth naming, in seconds.
const DEFER_FROM_S: f64 = 600.0;

/// Returns the verdict, and the words that follow the group's name. `advice` has all but those.
pub(super) fn verdict(
    group: &GroupDescription,
    load: &GroupLoad,
    assessment: &Assessment,
    advice: &Advice,
) -> (Verdict, String) {
    let cannot_be_split = |words: &str| (Verdict::CannotBeSplit, words.to_owned());
    if group.kind == SHARE {
        return cannot_be_split(
            "is a share group, whose members share the records of a partition already: to be faster, add members",
        );
    }
    if group.kind == STREAMS {
        return cannot_be_split("is a Kafka Streams group, and cannot be split: it keeps state by partition");
    }
    if has_moved(group) {
        return (Verdict::AlreadyMoved, "is served by Anabranch already".to_owned());
    }
    match advice.obstacles.iter().find(|one| !one.lifted_by_enable) {
        Some(obstacle) if !advice.partitions.is_empty() || advice.members == 0 => {
            let remedy = on_kafka(load, assessment).map(|words| format!("{words}; it "));
            cannot_be_split(&format!(
                "{}cannot be split: {}",
                remedy.unwrap_or_default(),
                obstacle.text
            ))
        }
        None if advice.members == 0 => (
            Verdict::NoMembers,
            "has no members, and has committed nothing during the watch. Either it is stopped, or it reads with \
             assign(), as Flink does, and cannot be split".to_owned(),
        ),
        _ => of_finding(load, assessment, advice),
    }
}

fn of_finding(load: &GroupLoad, assessment: &Assessment, advice: &Advice) -> (Verdict, String) {
    let remedy = on_kafka(load, assessment);
    let after_remedy = |words: String| match &remedy {
        Some(remedy) => format!("{remedy}; it {words}"),
        None => words,
    };
    if assessment.finding == Finding::NothingToGain
        && let Some(relief) = assessment.relief(load)
    {
        let (verdict, more) = if relief.members == load.members {
            (Verdict::Gains, "")
        } else {
            (Verdict::GainsWithMoreMembers, " with more members")
        };
        let words = format!(
            "would gain from splitting{more}: {} would finish the records that wait behind the hot key of {} in {} \
             instead of {}. That key stays with one member, so its own backlog takes about as long as now",
            plural(relief.members, "member"),
            relief.at,
            drain_time(relief.split_s),
            drain_time(relief.unsplit_s)
        );
        return (verdict, after_remedy(words));
    }
    match assessment.finding {
        Finding::KeepsUp => (
            Verdict::KeepsUp,
            "has nothing to gain now: it has no backlog that is worth a split".to_owned(),
        ),
        Finding::Unknown(doubt) => (
            Verdict::Unknown,
            after_remedy(format!("has an unknown gain: {}", why_unknown(load, doubt))),
        ),
        Finding::Gains(row) => (
            Verdict::Gains,
            after_remedy(format!("would gain from splitting: its {}", comparison(&row))),
        ),
        Finding::GainsWithMoreMembers(row) => (
            Verdict::GainsWithMoreMembers,
            after_remedy(format!(
                "would gain from splitting with more members: {}",
                comparison(&row)
            )),
        ),
        Finding::NothingToGain => (
            Verdict::NothingToGain,
            match remedy {
                Some(remedy) => format!("{remedy}, and need no split"),
                None => format!("has nothing to gain: {}", why_no_gain(assessment, advice)),
            },
        ),
    }
}

/// Says what a split costs the partitions that keep up, if records arrive in any.
pub(super) fn wait_of_others(load: &GroupLoad) -> Option<String> {
    let keeping_up = load
        .readers
        .iter()
        .filter(|one| one.standing == Standing::KeepsUp);
    let partitions = keeping_up.flat_map(|one| &one.backlogs);
    let count = partitions.filter(|one| one.arrivals_per_s > 0.0).count() as u64;
    (count > 0).then(|| {
        format!(
            "while members help with the backlog, the records of {} without one wait about {} s longer, or for one \
             batch of the application. They also wait for the rebalance of each move",
            plural(count, "partition"),
            QUEUED_AHEAD_MS.div_ceil(1_000)
        )
    })
}

/// Names `group defer` if today's members need long for the backlog. It is no help to a group that never catches up.
pub(super) fn deferral(load: &GroupLoad, assessment: &Assessment, group: &str) -> Option<String> {
    let today = assessment
        .estimates
        .iter()
        .find(|row| row.members == load.members)?;
    (today.unsplit_s.is_finite() && today.unsplit_s > DEFER_FROM_S).then(|| {
        format!(
            "the backlog takes {}, and new records wait behind it. With Anabranch and two members or more, \
             `anabranch group defer {}` has some of them read new records first. That suits only a group that can \
             process a key's new records before its old ones, as for logs or alerts: a plain upsert would end with \
             an old value",
            drain_time(today.unsplit_s),
            argument(group)
        )
    })
}

fn drain_time(seconds: f64) -> String {
    time(DrainTime::of(seconds))
}

/// Says what another assignor or more members would do on Kafka alone, if that would help.
fn on_kafka(load: &GroupLoad, assessment: &Assessment) -> Option<String> {
    let today = assessment
        .estimates
        .iter()
        .find(|row| row.members == load.members)?;
    if let Some(seconds) = assessment.round_robin_s(load) {
        return Some(format!(
            "has the range assignor, which loads its members unevenly: with roundrobin or cooperative-sticky they \
             would catch up on Kafka alone in {} instead of {}",
            drain_time(seconds),
            drain_time(today.unsplit_s)
        ));
    }
    let row = assessment.on_kafka?;
    Some(format!(
        "has too few members: its partitions allow {}, which on Kafka alone would catch up in {} instead of {}",
        row.members,
        drain_time(row.unsplit_s),
        drain_time(today.unsplit_s)
    ))
}

/// Compares the times of one member count, as a clause.
fn comparison(row: &Estimate) -> String {
    let members = plural(row.members, "member");
    if row.split_s.is_infinite() {
        let limit = if row.unordered_s.is_finite() {
            "one key gets more records than a member can process"
        } else {
            "a partition gets more records than they can process until you raise elastic.slices.max"
        };
        return format!(
            "{members} would be {:.1} times as fast, though {limit}",
            row.near_speedup
        );
    }
    format!(
        "{members} would catch up in {} instead of {}",
        drain_time(row.split_s),
        drain_time(row.unsplit_s)
    )
}

fn why_unknown(load: &GroupLoad, doubt: Doubt) -> String {
    match doubt {
        Doubt::Lag => "its lag is not known in every partition".to_owned(),
        Doubt::Assignment => "no member has a partition, as during a rebalance".to_owned(),
        Doubt::Keys => "that depends on its keys, which were not sampled".to_owned(),
        Doubt::Reader(index) => why_unmeasured(load, &load.readers[index]),
    }
}

fn why_unmeasured(load: &GroupLoad, reader: &Reader) -> String {
    if let Some((backlog, seconds)) = reader.stalled_backlog() {
        return format!(
            "the member with {} has not passed offset {} for {}, while it commits later records of its other \
             partitions. If it has stopped reading that one, neither more members nor splitting is the cure",
            backlog.at,
            backlog.offsets.start,
            drain_time(seconds.floor())
        );
    }
    let Some(largest) = reader.backlogs.iter().max_by_key(|one| one.lag()) else {
        return "the progress of a member is not known".to_owned();
    };
    let member = format!("the member with {}", largest.at);
    match reader.standing {
        Standing::Overdue => format!(
            "{member} has not passed offset {} for {}. If it is stalled, the group never catches up, with or without \
             splitting",
            largest.offsets.start,
            drain_time(reader.silent_s().floor())
        ),
        Standing::FixedDelay => format!(
            "the lag of {member} neither grows nor shrinks. It delays records on purpose, as for a retry topic, or is \
             just as fast as they arrive"
        ),
        _ if load.has_rebalanced => format!("the group has rebalanced, and {member} was not measured since"),
        _ => format!("{member} has not committed often enough to show whether it is behind"),
    }
}

fn why_no_gain(assessment: &Assessment, advice: &Advice) -> String {
    let records = |(one, key): &(&HotPartition, &HotKey)| (one.records as f64 * key.fraction) as u64;
    let hottest = advice
        .partitions
        .iter()
        .filter_map(|one| Some((one, one.hot_keys.first()?)))
        .max_by_key(records);
    match (assessment.estimates.last(), hottest) {
        (Some(row), Some((one, key))) if row.is_bound_by_key() || row.split_s.is_infinite() => format!(
            "one key has {} of the backlog of {}-{}, and a key stays with one member",
            percent(key.fraction),
            one.topic,
            one.partition
        ),
        (Some(row), _) if row.split_s.is_infinite() => format!(
            "records arrive faster than {} would process them",
            plural(row.members, "member")
        ),
        (row, _) => format!(
            "with up to {} it is about as fast without splitting",
            plural(row.map_or(0, |row| row.members), "member")
        ),
    }
}
