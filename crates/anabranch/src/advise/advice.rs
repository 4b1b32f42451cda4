//! The advice for one group: its figures, the verdict and the next steps. These types are the JSON output.

use anabranch_advice::{
    Assessment, Backlog, Doubt, Finding, GroupLoad, KEY_BYTES_MAX, KEY_SCHEMA_HEADER, Keys, Reader,
    SampledKey, Samples, Schedule, Standing,
};
use anabranch_ordering::OrderBy;
use anabranch_registry::{Part, Registry};
use serde::Serialize;
use serde_json::value::RawValue;

use super::enable_step::{EnableStep, node_address, order_by_flag};
use super::obstacles::{Catalog, Obstacle};
use super::transactions::{Barrier, OpenTransactions};
use super::watch::WatchedGroup;
use super::{Options, summary};
use crate::client::{SHARE, STREAMS};
use crate::evidence::RecordReport;
use crate::output::{argument, grouped, plural};
use crate::programs;

/// A note says so if records are less than this fraction of the offsets.
const SPARSE_BELOW: f64 = 0.9;

pub(super) const KEYLESS_NOTE: &str = "there are records without a key, and slices have to merge at each";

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

impl DrainTime {
    pub(super) fn of(seconds: f64) -> Self {
        if seconds.is_infinite() {
            Self::Never
        } else {
            Self::Ms((seconds * 1e3).round() as u64)
        }
    }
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

/// A partition whose member is not known to keep up.
#[derive(Debug, Serialize)]
pub(super) struct HotPartition {
    pub(super) topic: String,
    pub(super) partition: i32,
    pub(super) lag: u64,
    /// An estimate of the records among those offsets.
    pub(super) records: u64,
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
    /// The records in a second by which backlogs are known to grow. Negative while they fall.
    pub(super) lag_per_s: f64,
    pub(super) arrivals_per_s: f64,
    pub(super) member_records_per_s: Option<f64>,
    pub(super) members: u64,
    /// Members without a backlog that neither got nor committed a record.
    pub(super) idle_members: usize,
    pub(super) partitions: Vec<HotPartition>,
    pub(super) estimates: Vec<Estimate>,
    pub(super) obstacles: Vec<Obstacle>,
    /// What is known of the ready-made programs that its client ids suggest.
    pub(super) programs: Vec<String>,
    #[serde(flatten)]
    pub(super) records: RecordReport,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) tenant: Option<super::tenant::TenantAdvice>,
    pub(super) notes: Vec<String>,
    /// Shell commands and comments.
    pub(super) next: Vec<String>,
    /// The last of those, until the records have been searched for signs.
    #[serde(skip)]
    pub(super) enable_step: Option<EnableStep>,
    /// Whether its members and rates were seen. They are not of a group that has moved, or is no consumer group.
    #[serde(skip)]
    pub(super) is_measured: bool,
}

/// The facts that are the same for all groups.
pub(super) struct Advisor<'a> {
    pub(super) options: &'a Options,
    pub(super) samples: &'a Samples,
    /// The ordering keys that the samples go by.
    pub(super) order_by: &'a OrderBy,
    /// Those of the command line.
    pub(super) given: &'a OrderBy,
    pub(super) transactions: &'a OpenTransactions,
    pub(super) catalog: &'a Catalog,
    pub(super) registry: Option<&'a Registry>,
    pub(super) bootstrap: &'a str,
    pub(super) has_properties: bool,
    /// Whether `bootstrap` names Anabranch, not Kafka.
    pub(super) is_anabranch: bool,
}

impl Advisor<'_> {
    pub(super) fn advise(&self, watched: &WatchedGroup, load: &GroupLoad) -> Advice {
        let group = &watched.description;
        let assessment = Assessment::of(load, self.samples, &self.options.members);
        let readers = || load.readers.iter();
        let is_idle = |one: &&Reader| {
            load.is_assigned
                && one.standing == Standing::KeepsUp
                && one.arrivals_per_s() == 0.0
                && !one.has_committed()
        };
        let partition = |one: &Backlog| {
            let registry = self
                .registry
                .filter(|_| self.order_by.of_topic(&one.at.topic).is_none());
            hot_partition(one, assessment.keys_of(one), registry)
        };
        let mut advice = Advice {
            group: group.group.clone(),
            state: group.state.clone(),
            verdict: Verdict::Unknown,
            summary: String::new(),
            lag: readers()
                .map(Reader::lag)
                .fold(watched.share_lag, u64::saturating_add),
            lag_per_s: load.growth_per_s(),
            arrivals_per_s: readers().fold(0.0, |sum, one| sum + one.arrivals_per_s()),
            member_records_per_s: load.rate,
            members: load.members,
            idle_members: readers().filter(is_idle).count(),
            partitions: load.backlogs().into_iter().map(partition).collect(),
            estimates: estimates(&assessment),
            obstacles: self.catalog.obstacles(group, load),
            programs: programs::sentences(group),
            records: RecordReport::default(),
            tenant: None,
            notes: notes(load, &assessment, self.order_by),
            next: Vec::new(),
            enable_step: None,
            is_measured: true,
        };
        (advice.verdict, advice.summary) = summary::verdict(group, load, &assessment, &advice);
        if matches!(advice.verdict, Verdict::AlreadyMoved | Verdict::CannotBeSplit) {
            advice.estimates.clear();
        }
        if advice.verdict == Verdict::AlreadyMoved || [SHARE, STREAMS].contains(&group.kind.as_str()) {
            // The committed offset of a split partition says nothing about its members.
            advice.is_measured = false;
            advice.idle_members = 0;
            advice.member_records_per_s = None;
            advice.obstacles.clear();
            advice.notes.clear();
        }
        let is_sink = programs::is_connect_sink(group);
        if is_sink && advice.verdict <= Verdict::GainsWithMoreMembers {
            advice.summary += ". Whether that is safe depends on the connector and its data";
        }
        if advice.verdict <= Verdict::GainsWithMoreMembers {
            advice.notes.extend(summary::wait_of_others(load));
            let connection = if self.is_anabranch {
                self.connection_flags()
            } else {
                format!("-b {}", node_address(self.bootstrap))
            };
            advice.enable_step = Some(EnableStep { connection, is_sink });
        }
        advice.next = self.next(&advice, load, &assessment, is_sink);
        if let Some(barrier) = self.transactions.ahead_of(load, self.samples) {
            self.name_transaction(&mut advice, &barrier);
        }
        // `group defer` rejects sinks and compacted topics.
        if advice.verdict == Verdict::NothingToGain && !is_sink && !self.catalog.has_compacted(load) {
            advice
                .notes
                .extend(summary::deferral(load, &assessment, &group.group));
        }
        advice
    }

    /// Makes an open transaction the verdict of a running group that waits at it, and a note of any other.
    fn name_transaction(&self, advice: &mut Advice, barrier: &Barrier) {
        let text = &barrier.text;
        let depends_on_progress = !matches!(
            advice.verdict,
            Verdict::CannotBeSplit | Verdict::AlreadyMoved | Verdict::NoMembers
        );
        if !barrier.is_reached || !depends_on_progress {
            advice.notes.push(format!(
                "members with isolation.level=read_committed cannot pass {text}"
            ));
            return;
        }
        advice.verdict = Verdict::Unknown;
        advice.summary = format!(
            "waits for {text}. Members with isolation.level=read_committed cannot pass it, with or without splitting"
        );
        advice.estimates.clear();
        advice.enable_step = None;
        advice.next = vec![
            "# have the producer commit or abort its transaction:".to_owned(),
            format!("anabranch txn list {}", self.connection_flags()),
        ];
    }

    pub(super) fn connection_flags(&self) -> String {
        let file = if self.has_properties {
            " --command-config FILE"
        } else {
            ""
        };
        format!("-b {}{file}", argument(self.bootstrap))
    }

    fn next(&self, advice: &Advice, load: &GroupLoad, assessment: &Assessment, is_sink: bool) -> Vec<String> {
        let ordering = order_by_flag(self.given);
        let prefix = if is_sink { "consumer.override." } else { "" };
        let place = if is_sink {
            "in the connector's configuration"
        } else {
            "first in one member, then in all"
        };
        let (group, bootstrap) = (argument(&advice.group), argument(self.bootstrap));
        let node_file = if self.has_properties {
            " --set upstream.config=FILE  # with a login in FILE, listen by SASL: docs/operate/hosted-kafka.md"
        } else {
            ""
        };
        let here = self.connection_flags();
        let with_rate = format!("anabranch advise {here}{ordering} --rate RECORDS_PER_SECOND {group}");
        let standing = match assessment.finding {
            Finding::Unknown(Doubt::Reader(index)) => Some(load.readers[index].standing),
            _ => None,
        };
        let steps = match advice.verdict {
            Verdict::Gains | Verdict::GainsWithMoreMembers if self.is_anabranch => vec![format!(
                "# its members need {prefix}bootstrap.servers={}",
                self.bootstrap
            )],
            Verdict::Gains | Verdict::GainsWithMoreMembers => {
                let node = node_address(self.bootstrap);
                vec![
                    format!("anabranch serve --upstream {bootstrap} --listen {node}{node_file}"),
                    format!(
                        "# set {prefix}bootstrap.servers to the address of --listen, which the members must reach: {place}"
                    ),
                ]
            }
            Verdict::Unknown if standing == Some(Standing::FixedDelay) => {
                vec![
                    "# if it does not delay records, give a member's rate:".to_owned(),
                    with_rate,
                ]
            }
            Verdict::Unknown if standing == Some(Standing::Overdue) => vec![
                "# look at that member's log. If it only commits rarely, watch for longer:".to_owned(),
                format!("anabranch advise {here}{ordering} {}{group}", self.longer_watch()),
            ],
            Verdict::Unknown if !assessment.has_times => {
                vec![format!(
                    "anabranch advise {here}{ordering} {}{group}",
                    self.longer_watch()
                )]
            }
            Verdict::NoMembers if load.rate.is_none() && !advice.estimates.is_empty() => vec![with_rate],
            Verdict::AlreadyMoved if self.is_anabranch => {
                return vec![format!("anabranch group explain {here} {group}")];
            }
            Verdict::AlreadyMoved => return vec![format!("anabranch group explain -b NODE {group}")],
            _ => Vec::new(),
        };
        let assignor = assessment.round_robin_s(load).map(|_| {
            "# unless it joins its topics by partition, change partition.assignment.strategy (KIP-848: \
             group.remote.assignor=uniform)"
                .to_owned()
        });
        let more_members = assessment
            .on_kafka
            .map(|row| format!("# run up to {} members", row.members));
        let mut all = Vec::from_iter(
            assignor
                .into_iter()
                .chain(more_members)
                .filter(|_| advice.is_measured),
        );
        if let Some(last) = all.last_mut().filter(|_| !steps.is_empty()) {
            *last += ". If that is not enough:";
        }
        all.extend(steps);
        all
    }

    /// Returns the option for a longer watch than this one, with a space after it. The default may be longer.
    fn longer_watch(&self) -> String {
        let seconds = self.options.schedule().most_s();
        if seconds < Schedule::UNTIL_KNOWN.most_s() {
            return String::new();
        }
        format!("--watch {:.0}m ", (seconds / 20.0).min(60.0))
    }
}

fn estimates(assessment: &Assessment) -> Vec<Estimate> {
    let time = |seconds| {
        if assessment.has_times {
            DrainTime::of(seconds)
        } else {
            DrainTime::Unknown
        }
    };
    // Without members, the ratios need no rate. With a member whose progress is not known, they would be a promise.
    let has_ratios = !matches!(assessment.finding, Finding::Unknown(Doubt::Reader(_)));
    let rows = assessment.estimates.iter().map(|row| Estimate {
        members: row.members,
        unsplit_ms: time(row.unsplit_s),
        split_ms: time(row.split_s),
        unordered_ms: time(row.unordered_s),
        speedup: if has_ratios { row.speedup() } else { f64::NAN },
        is_bound_by_key: row.is_bound_by_key(),
    });
    rows.collect()
}

fn notes(load: &GroupLoad, assessment: &Assessment, order_by: &OrderBy) -> Vec<String> {
    let mut notes = Vec::new();
    for (reason, partitions) in &load.gaps {
        let Some((first, others)) = partitions.split_first() else {
            continue;
        };
        let others = match others.len() as u64 {
            0 => String::new(),
            count => format!(" and {}", plural(count, "more partition")),
        };
        notes.push(format!("the lag of {first}{others} is not counted: {reason}"));
    }
    let keepers = Assessment::keepers(load);
    if keepers > 0 {
        notes.push(format!(
            "its commits are far apart, so the estimates leave {} to the partitions without a backlog \
             (elastic.quiet.wait.ms)",
            plural(keepers, "member")
        ));
    }
    let untouched = load.readers.iter().flat_map(Reader::untouched_backlogs);
    if let Some(one) = untouched.max_by_key(|one| one.lag()) {
        notes.push(format!(
            "{} stands at offset {} while its member works on other partitions. Clients take partitions in turn; if \
             that offset stays, the partition is stalled",
            one.at, one.offsets.start
        ));
    }
    let unsampled = Vec::from_iter(assessment.keys.values().filter_map(|keys| keys.as_ref().err()));
    if let Some(reason) = unsampled.first() {
        notes.push(format!(
            "the keys of {} are not known, and a hot key would make a split slower: {reason}",
            plural(unsampled.len() as u64, "partition")
        ));
    }
    let keys = || assessment.keys.values().flatten();
    let mut by_key = assessment
        .keys
        .iter()
        .filter(|(at, _)| order_by.of_topic(&at.topic).is_none());
    if by_key.any(|(_, keys)| keys.as_ref().is_ok_and(|keys| keys.has_keyless)) {
        notes.push(KEYLESS_NOTE.to_owned());
    }
    let backlogs = load.backlogs();
    let records: f64 = backlogs.iter().map(|one| one.records).sum();
    if records < SPARSE_BELOW * backlogs.iter().map(|one| one.lag() as f64).sum::<f64>() {
        notes.push(format!(
            "the lag counts offsets. The times count about {} records, without transaction markers, aborted records \
             and what compaction has removed",
            grouped(records.round() as u64)
        ));
    }
    if keys().any(|keys| keys.has_aborted) {
        notes.push(
            "the backlog has aborted records. Members with isolation.level=read_uncommitted, Java's default, process \
             those too"
                .to_owned(),
        );
    }
    let delaying = load
        .readers
        .iter()
        .filter(|one| one.standing == Standing::FixedDelay);
    if let Some(one) = delaying.flat_map(|one| &one.backlogs).max_by_key(|one| one.lag())
        && assessment.has_times
    {
        notes.push(format!(
            "the lag of {} is a fixed delay, as in a retry topic, and the times leave it out",
            one.at
        ));
    }
    let behind = load.readers.iter().filter(|one| one.standing == Standing::Behind);
    let burst: f64 = behind.filter_map(|one| Some(one.lone_burst?.offsets)).sum();
    if burst > 0.0 {
        notes.push(format!(
            "{} records arrived at once, and the times assume that this does not happen again",
            grouped(burst as u64)
        ));
    }
    notes
}

fn hot_partition(backlog: &Backlog, keys: Option<&Keys>, registry: Option<&Registry>) -> HotPartition {
    let hot_key = |(sampled, fraction): &(SampledKey, f64)| {
        let bytes = &sampled.bytes;
        let truncated = bytes.len() == KEY_BYTES_MAX;
        let header = |name: &str| {
            sampled
                .schema_header
                .as_deref()
                .filter(|_| name == KEY_SCHEMA_HEADER)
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
        partition: backlog.at.index,
        lag: backlog.lag(),
        records: backlog.records.round() as u64,
        arrivals_per_s: backlog.arrivals_per_s,
        sampled_records: keys.map_or(0, |keys| keys.records),
        hot_keys: keys.iter().flat_map(|keys| &keys.hot).map(hot_key).collect(),
    }
}
