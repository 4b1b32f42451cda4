//! The advice for one group: its figures, the verdict and the next steps. These types are the JSON output.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_core::elastic::ElasticSettings;
use anabranch_registry::{Part, Registry};
use serde::Serialize;
use serde_json::value::RawValue;

use super::Options;
use super::forecast::Forecast;
use super::load::{Backlog, GroupLoad, Reader};
use super::obstacles::{Catalog, Obstacle};
use super::sample::{KEY_BYTES_MAX, Keys, SampledKey, Samples};
use super::text::{comparison, percent};
use crate::client::GroupDescription;
use crate::output::{argument, plural};

/// A smaller speed-up is within the error of the estimate.
const SPEEDUP_MIN: f64 = 1.25;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Verdict {
    Gains,
    GainsWithMoreMembers,
    Unknown,
    CannotBeSplit,
    NothingToGain,
    AlreadyMoved,
    NoMembers,
    KeepsUp,
}

/// A time to drain a backlog: in JSON a number of milliseconds, `"never"` or `"unknown"`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum DrainTime {
    Never,
    Unknown,
    #[serde(untagged)]
    Ms(u64),
}

/// The times for one member count.
#[derive(Debug, Serialize)]
pub(super) struct Estimate {
    pub(super) members: u64,
    pub(super) unsplit_ms: DrainTime,
    pub(super) split_ms: DrainTime,
    /// Under `elastic.order=none`.
    pub(super) unordered_ms: DrainTime,
    /// Unsplit over split. It is not finite, and null in JSON, if a time is never.
    pub(super) speedup: f64,
    #[serde(skip)]
    pub(super) is_bound_by_key: bool,
}

#[derive(Debug, Serialize)]
pub(super) struct HotKey {
    pub(super) key: String,
    /// `utf8` or `hex`
    pub(super) encoding: &'static str,
    /// Whether only the beginning of the key may be shown.
    pub(super) truncated: bool,
    pub(super) fraction: f64,
    /// The key's JSON, if it has a schema in the registry.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) key_decoded: Option<Box<RawValue>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) key_decode_error: Option<String>,
}

/// A partition whose member is behind.
#[derive(Debug, Serialize)]
pub(super) struct HotPartition {
    pub(super) topic: String,
    pub(super) partition: i32,
    pub(super) lag: u64,
    pub(super) arrivals_per_s: f64,
    pub(super) sampled_records: usize,
    pub(super) hot_keys: Vec<HotKey>,
}

#[derive(Debug, Serialize)]
pub(super) struct Advice {
    pub(super) group: String,
    pub(super) state: String,
    pub(super) verdict: Verdict,
    /// The verdict in words that follow the group's name.
    pub(super) summary: String,
    pub(super) lag: u64,
    /// Negative while the lag falls.
    pub(super) lag_per_s: f64,
    pub(super) arrivals_per_s: f64,
    pub(super) member_records_per_s: Option<f64>,
    pub(super) members: u64,
    /// Members without a backlog that neither got nor committed a record.
    pub(super) idle_members: usize,
    pub(super) partitions: Vec<HotPartition>,
    pub(super) estimates: Vec<Estimate>,
    pub(super) obstacles: Vec<Obstacle>,
    pub(super) notes: Vec<String>,
    /// Shell commands and comments.
    pub(super) next: Vec<String>,
}

/// The facts that are the same for all groups.
pub(super) struct Advisor<'a> {
    pub(super) options: &'a Options,
    pub(super) settings: &'a ElasticSettings,
    pub(super) samples: &'a Samples,
    pub(super) catalog: &'a Catalog,
    pub(super) registry: Option<&'a Registry>,
    pub(super) bootstrap: &'a str,
    pub(super) has_properties: bool,
    /// Whether `bootstrap` names Anabranch, not Kafka.
    pub(super) is_anabranch: bool,
}

impl Advisor<'_> {
    pub(super) fn advise(&self, group: &GroupDescription, load: &GroupLoad) -> Advice {
        let (backlogs, members) = (load.backlogs(), group.members.len() as u64);
        let keys = BTreeMap::from_iter(backlogs.iter().map(|one| (&one.at, self.samples.keys(one))));
        let keys_of = |one: &Backlog| keys.get(&one.at)?.as_ref().ok();
        // Partitions that the budget did not reach are taken to be like the others.
        let known = Vec::from_iter(keys.values().flatten().map(|keys| keys.hottest_slot));
        let usual = known.iter().sum::<f64>() / known.len().max(1) as f64;
        let is_idle = |one: &&Reader| {
            load.is_assigned && !one.is_behind && one.arrivals_per_s() + one.committed_per_s == 0.0
        };
        let measured = |one: &Reader| {
            one.rate
                .filter(|_| self.options.rate.is_none())
                .unwrap_or(one.committed_per_s)
        };
        let mut advice = Advice {
            group: group.group.clone(),
            state: group.state.clone(),
            verdict: Verdict::Unknown,
            summary: String::new(),
            lag: load.readers.iter().map(Reader::lag).fold(0, u64::saturating_add),
            lag_per_s: load
                .behind()
                .fold(0.0, |sum, one| sum + one.arrivals_per_s() - measured(one)),
            arrivals_per_s: load
                .readers
                .iter()
                .fold(0.0, |sum, one| sum + one.arrivals_per_s()),
            member_records_per_s: load.rate,
            members,
            idle_members: load.readers.iter().filter(is_idle).count(),
            partitions: backlogs
                .iter()
                .map(|one| hot_partition(one, keys_of(one), self.registry))
                .collect(),
            estimates: self.estimates(load, members, &|one| {
                keys_of(one).map_or(usual, |keys| keys.hottest_slot)
            }),
            obstacles: self.catalog.obstacles(group, load),
            notes: load.gaps.clone(),
            next: Vec::new(),
        };
        if let Some(reason) = keys.values().find_map(|keys| keys.as_ref().err()) {
            let count = plural((keys.len() - known.len()) as u64, "partition");
            advice.notes.push(format!(
                "the keys of {count} are not known, and a hot key would make a split slower: {reason}"
            ));
        }
        if keys.values().flatten().any(|keys| keys.keyless > 0.0) {
            advice
                .notes
                .push("there are records without a key, and a split keeps no order among those".to_owned());
        }
        let mut unmeasured = load
            .behind()
            .filter(|one| one.rate.is_none())
            .flat_map(|one| &one.backlogs);
        if let Some(Backlog { at, offsets, .. }) = unmeasured.find(|one| load.is_assigned && one.lag() > 0) {
            let why = if load.has_rebalanced {
                "the group has rebalanced meanwhile".to_owned()
            } else {
                format!("it commits rarely, or is stalled at offset {}", offsets.start)
            };
            advice.notes.push(format!(
                "the rate of the member with {}-{} was not measured: {why}",
                at.topic, at.partition
            ));
        }
        (advice.verdict, advice.summary) = verdict(group, load, &advice);
        if matches!(
            advice.verdict,
            Verdict::AlreadyMoved | Verdict::CannotBeSplit | Verdict::KeepsUp
        ) {
            advice.estimates.clear();
        }
        if advice.verdict == Verdict::AlreadyMoved {
            // The committed offset of a split partition says nothing about its members.
            (advice.idle_members, advice.member_records_per_s) = (0, None);
            advice.obstacles.clear();
            advice.notes.clear();
        }
        advice.next = self.next(&advice);
        advice
    }

    fn estimates(
        &self,
        load: &GroupLoad,
        members: u64,
        hottest_slot: &dyn Fn(&Backlog) -> f64,
    ) -> Vec<Estimate> {
        if load.behind().next().is_none() {
            return Vec::new();
        }
        let today = if members == 0 {
            load.readers.len() as u64
        } else {
            members
        };
        let mut counts = BTreeSet::from([today]);
        match &self.options.members[..] {
            [] => counts.extend([2, 4, 8].map(|factor| today * factor)),
            named => counts.extend(named),
        }
        let forecast = Forecast {
            load,
            slices_max: self.settings.slices_max,
        };
        let time = |seconds: f64| match load.rate {
            None => DrainTime::Unknown,
            Some(_) if seconds.is_infinite() => DrainTime::Never,
            Some(_) => DrainTime::Ms((seconds * 1e3).round() as u64),
        };
        let estimate = |members| {
            let (unsplit, split) = (forecast.unsplit(members), forecast.split(members, hottest_slot));
            let unordered = forecast.split(members, |_| 0.0);
            Estimate {
                members,
                unsplit_ms: time(unsplit),
                split_ms: time(split),
                unordered_ms: time(unordered),
                speedup: unsplit / split,
                is_bound_by_key: split / unordered >= SPEEDUP_MIN,
            }
        };
        counts.into_iter().map(estimate).collect()
    }

    fn next(&self, advice: &Advice) -> Vec<String> {
        let (group, bootstrap) = (argument(&advice.group), argument(self.bootstrap));
        let (client_file, node_file) = if self.has_properties {
            (" --command-config FILE", " --set upstream.config=FILE")
        } else {
            ("", "")
        };
        let here = format!("-b {bootstrap}{client_file}");
        match advice.verdict {
            Verdict::Gains | Verdict::GainsWithMoreMembers if self.is_anabranch => vec![
                format!("anabranch group enable {here} {group}"),
                format!("# its members need bootstrap.servers={}", self.bootstrap),
            ],
            Verdict::Gains | Verdict::GainsWithMoreMembers => vec![
                format!("anabranch serve --upstream {bootstrap}{node_file} --set elastic.mode=off"),
"# set bootstrap.servers to NODE, the address that `serve` prints: first in one member, then in all".to_owned(),
format!("anabranch group enable -b NODE {group}"),
            ],
            Verdict::Unknown if advice.member_records_per_s.is_none() => {
                let minutes = (self.options.watch.as_secs() / 10).clamp(2, 60);
                vec![format!("anabranch advise {here} --watch {minutes}m {group}")]
            }
            Verdict::NoMembers if advice.member_records_per_s.is_none() && !advice.estimates.is_empty() => {
                vec![format!(
                    "anabranch advise {here} --rate RECORDS_PER_SECOND {group}"
                )]
            }
            Verdict::AlreadyMoved if self.is_anabranch => {
                vec![format!("anabranch group explain {here} {group}")]
            }
            Verdict::AlreadyMoved => vec![format!("anabranch group explain -b NODE {group}")],
            _ => Vec::new(),
        }
    }
}

fn hot_partition(backlog: &Backlog, keys: Option<&Keys>, registry: Option<&Registry>) -> HotPartition {
    let hot_key = |(sampled, fraction): &(SampledKey, f64)| {
        let bytes = &sampled.bytes;
        let truncated = bytes.len() == KEY_BYTES_MAX;
        let header = |name: &str| {
            sampled
                .schema_header
                .as_deref()
                .filter(|_| name == Part::Key.header())
        };
        // The beginning of a key could be read as another key.
        let decoded = registry
            .filter(|_| !truncated)
            .and_then(|registry| registry.decode_in(&backlog.at.topic, Part::Key, bytes, header));
        // The cut may have gone through a character.
        let text = bytes.utf8_chunks().next().map_or("", |chunk| chunk.valid());
        let is_text = bytes.len() - text.len() < if truncated { 4 } else { 1 };
        let (key, encoding) = if is_text && !text.contains('\0') {
            (text.to_owned(), "utf8")
        } else {
            (bytes.iter().map(|byte| format!("{byte:02x}")).collect(), "hex")
        };
        HotKey {
            key,
            encoding,
            truncated,
            fraction: *fraction,
            key_decode_error: decoded.clone().and_then(Result::err),
            key_decoded: decoded.and_then(|decoded| RawValue::from_string(decoded.ok()?.json).ok()),
        }
    };
    HotPartition {
        topic: backlog.at.topic.clone(),
        partition: backlog.at.partition,
        lag: backlog.lag(),
        arrivals_per_s: backlog.arrivals_per_s,
        sampled_records: keys.map_or(0, |keys| keys.records),
        hot_keys: keys.iter().flat_map(|keys| &keys.hot).map(hot_key).collect(),
    }
}

/// Returns whether members share a partition, or a node's placeholder holds the group in Kafka.
fn has_moved(group: &GroupDescription) -> bool {
    let mut seen = BTreeSet::new();
    group.assignor.starts_with("anabranch-")
        || !group
            .members
            .iter()
            .flat_map(|member| &member.assignment)
            .all(|at| seen.insert(at))
}

fn verdict(group: &GroupDescription, load: &GroupLoad, advice: &Advice) -> (Verdict, String) {
    let unknown = |why: &str| (Verdict::Unknown, format!("has an unknown gain: {why}"));
    if has_moved(group) {
        return (Verdict::AlreadyMoved, "is served by Anabranch already".to_owned());
    }
    let lasting = advice.obstacles.iter().find(|one| !one.lifted_by_enable);
    if advice.members == 0 && lasting.is_none() {
        return (
            Verdict::NoMembers,
            "has no members, so there is nothing to gain until it runs".to_owned(),
        );
    }
    let Some(largest) = advice.partitions.first() else {
        if !load.gaps.is_empty() || load.readers.is_empty() {
            return unknown("its lag is not known in every partition");
        }
        return (
            Verdict::KeepsUp,
            "has nothing to gain now: it has no backlog that is worth a split".to_owned(),
        );
    };
    if let Some(obstacle) = lasting {
        return (
            Verdict::CannotBeSplit,
            format!("cannot be split: {}", obstacle.text),
        );
    }
    if !load.is_assigned {
        return unknown("no member has a partition, as during a rebalance");
    }
    if load.rate.is_none() {
        return unknown("it has a backlog, but no member was seen to work on it steadily");
    }
    let rows = || {
        advice
            .estimates
            .iter()
            .filter(|row| row.members >= advice.members)
    };
    match rows().find(|row| row.speedup >= SPEEDUP_MIN) {
        Some(_) if largest.sampled_records == 0 => {
            unknown("that depends on its keys, which were not sampled")
        }
        Some(row) if row.members == advice.members => (
            Verdict::Gains,
            format!("would gain from splitting: its {}", comparison(row)),
        ),
        Some(row) => (
            Verdict::GainsWithMoreMembers,
            format!("would gain from splitting with more members: {}", comparison(row)),
        ),
        None => (
            Verdict::NothingToGain,
            format!("has nothing to gain: {}", why_no_gain(advice)),
        ),
    }
}

fn why_no_gain(advice: &Advice) -> String {
    let records = |(one, key): &(&HotPartition, &HotKey)| (one.lag as f64 * key.fraction) as u64;
    let hottest = advice
        .partitions
        .iter()
        .filter_map(|one| Some((one, one.hot_keys.first()?)))
        .max_by_key(records);
    match (advice.estimates.last(), hottest) {
        (Some(row), Some((one, key))) if row.is_bound_by_key => format!(
            "one key has {} of the backlog of {}-{}, and a key stays with one member",
            percent(key.fraction),
            one.topic,
            one.partition
        ),
        (Some(row), _) if row.split_ms == DrainTime::Never => format!(
            "records arrive faster than {} would process them; try more with --members",
            plural(row.members, "member")
        ),
        (row, _) => format!(
            "with up to {} it is about as fast without splitting",
            plural(row.map_or(0, |row| row.members), "member")
        ),
    }
}
