//! What is shown, as data: a look at the broker beside the look before it.

use std::collections::BTreeMap;
use std::time::Instant;

use anabranch_server::admin::model::{Decision, Group, GroupRow, Health};
use anabranch_server::admin::outlook::Drain;
use serde::Serialize;

use super::series::{Sample, samples};
use crate::client::{AdminApi, Wanted};
use crate::failure::{Exit, Outcome};
use crate::time::now_ms;

/// How many of the latest decisions are asked for.
const DECISIONS: u32 = 20;

/// Everything that is shown.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub(crate) struct Picture {
    /// When it was taken, milliseconds since 1970.
    pub(super) time_ms: i64,
    /// The broker's HTTP listener.
    pub(super) broker: String,
    pub(super) version: String,
    pub(super) topics: u64,
    pub(super) connections: u64,
    /// Bytes free on the broker's disk; `None` if it does not report that.
    pub(super) disk_free_bytes: Option<u64>,
    /// Whether producers are rejected for lack of disk space.
    pub(super) rejecting_records: bool,
    /// Records written per second; `None` before a second look.
    pub(super) in_per_s: Option<f64>,
    /// Records committed per second by all groups.
    pub(super) out_per_s: Option<f64>,
    /// Records after the committed offsets of all groups.
    pub(super) lag: u64,
    /// Records that groups have not processed: less than the lag where partitions are split.
    pub(super) unread: u64,
    /// All groups, most unread records first.
    pub(super) groups: Vec<GroupLine>,
    /// The group that is shown in full.
    pub(super) shown: Option<String>,
    /// All about it; `None` if its members assign its partitions themselves, or it is gone.
    pub(super) detail: Option<Group>,
    /// Its state in words.
    pub(super) health: Option<Health>,
    /// Topics in queue mode.
    pub(super) queues: Vec<QueueLine>,
    /// The latest decisions about that group, oldest first; about all groups if none is shown in full.
    pub(super) decisions: Vec<Decision>,
}

/// A topic in queue mode.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub(crate) struct QueueLine {
    pub(super) topic: String,
    /// Partitions that producers are sent to.
    pub(super) written: u64,
    /// Partitions that are assigned to groups.
    pub(super) read: u64,
}

/// A group in the list.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub(crate) struct GroupLine {
    pub(super) group: String,
    pub(super) members: u64,
    /// Members that hold nothing; `None` where the broker does not know.
    pub(super) idle_members: Option<u64>,
    /// So many would read what is unread within a minute.
    pub(super) desired_members: Option<u64>,
    pub(super) lag: u64,
    pub(super) unread: u64,
    /// Whether the broker reports it as stalled.
    pub(super) stalled: bool,
    #[serde(skip)]
    pub(super) is_share_group: bool,
    /// Age of its oldest unread record.
    pub(super) lag_seconds: Option<f64>,
    /// For how long a committed offset has not moved that should have.
    pub(super) stuck_seconds: f64,
    /// Records committed per second; `None` before a second look.
    pub(super) out_per_s: Option<f64>,
    /// When the broker expects its lag to be gone.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) drain: Option<Drain>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) suspended: bool,
    /// Whether that suspension has yet to stop a member.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) stopping: bool,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) deferring: bool,
    /// Whether a key, a topic or a partition of it has a brake.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) braked_in_part: bool,
    /// The records of its failing keys that are set aside.
    #[serde(skip)]
    pub(super) failing_records: u64,
    /// Slots on their way from one member to another.
    pub(super) moving_slots: u64,
    /// Sum of its committed offsets.
    #[serde(skip)]
    pub(super) committed: f64,
}

impl Picture {
    /// Takes the console's figures for the groups that the overview lists. Metrics have only committed offsets, which
    /// follow the slowest member of a split partition.
    fn add_overview(&mut self, rows: &[GroupRow]) {
        let rows = BTreeMap::from_iter(rows.iter().map(|row| (&row.group, row)));
        for line in &mut self.groups {
            line.unread = line.lag;
            let Some(row) = rows.get(&line.group) else {
                continue;
            };
            line.is_share_group = row.kind == crate::client::SHARE;
            line.unread = row.unread;
            line.failing_records = row.failing_records;
            if row.divided > 0 || line.is_share_group {
                // Committed offsets stay at a suspended or failing key.
                let by_offsets = line
                    .out_per_s
                    .filter(|_| row.suspended_records == 0 && row.failing_records == 0);
                line.out_per_s = row.out_rate.or(by_offsets);
            }
            line.stalled = row.stalled_ms.is_some();
            line.stuck_seconds = line.stuck_seconds.max(row.stalled_ms.unwrap_or(0) as f64 / 1e3);
        }
        self.groups.sort_by_key(|group| std::cmp::Reverse(group.unread));
        self.unread = self
            .groups
            .iter()
            .fold(0, |sum, group| sum.saturating_add(group.unread));
        let rates = self.groups.iter().filter_map(|group| group.out_per_s);
        self.out_per_s = self.out_per_s.map(|_| rates.fold(0.0, |sum, rate| sum + rate));
    }
}

/// Looks at a broker again and again.
#[derive(Debug)]
pub(crate) struct Sampler {
    api: AdminApi,
    /// The group to show in full; `None`: the one that is furthest behind.
    group: Option<String>,
    before: Option<Before>,
}

/// What rates are taken from.
#[derive(Debug)]
struct Before {
    at: Instant,
    produced: f64,
    /// Sum of the committed offsets of each group.
    committed: BTreeMap<String, f64>,
}

impl Sampler {
    pub(super) fn new(api: AdminApi, group: Option<String>) -> Sampler {
        Sampler {
            api,
            group,
            before: None,
        }
    }

    /// The group that somebody asked for.
    pub(super) fn wanted(&self) -> Option<&str> {
        self.group.as_deref()
    }

    /// Shows another group in full from the next look on.
    pub(super) fn want(&mut self, group: Option<String>) {
        self.group = group;
    }

    /// Looks.
    ///
    /// # Errors
    /// The broker is not reached, or is none.
    pub(super) fn look(&mut self) -> Outcome<Picture> {
        let text = self.api.metrics()?;
        let (mut picture, produced) = read(&text);
        picture.time_ms = now_ms();
        picture.broker = self.api.base().trim_start_matches("http://").to_owned();
        self.rate(&mut picture, produced);
        let all = self.api.overview()?;
        picture.add_overview(&all.overview.groups);
        for line in &mut picture.groups {
            let outlook = all.group_outlooks.get(&line.group).copied().unwrap_or_default();
            line.drain = outlook.drain;
            line.suspended = outlook.suspended;
            line.stopping = outlook.stopping;
            line.deferring = outlook.deferring;
            line.braked_in_part = outlook.braked_in_part;
        }
        let shown = self
            .group
            .clone()
            .or_else(|| picture.groups.first().map(|first| first.group.clone()));
        if let Some(group) = &shown {
            picture.detail = match self.api.group(group) {
                Ok(group) => Some(group),
                Err(failure) if failure.exit == Exit::NotFound => None,
                Err(failure) => return Err(failure),
            };
            picture.health = self.api.health(group)?;
        }
        let wanted = Wanted {
            group: shown.as_deref(),
            limit: DECISIONS,
            ..Wanted::default()
        };
        picture.decisions = self.api.decisions(wanted)?.decisions;
        picture.shown = shown;
        Ok(picture)
    }

    fn rate(&mut self, picture: &mut Picture, produced: f64) {
        let at = Instant::now();
        if let Some(before) = &self.before {
            let seconds = at.duration_since(before.at).as_secs_f64().max(0.001);
            // A number that went down began anew, with the broker or with the group.
            let rate = |now: f64, then: f64| (now >= then).then(|| (now - then) / seconds);
            picture.in_per_s = rate(produced, before.produced);
            for group in &mut picture.groups {
                let then = before.committed.get(&group.group);
                group.out_per_s = then.and_then(|then| rate(group.committed, *then));
            }
            let known = picture.groups.iter().filter_map(|group| group.out_per_s);
            picture.out_per_s = Some(known.fold(0.0, |sum, speed| sum + speed));
        }
        let committed = picture
            .groups
            .iter()
            .map(|group| (group.group.clone(), group.committed));
        self.before = Some(Before {
            at,
            produced,
            committed: committed.collect(),
        });
    }
}

/// What the metrics say, and how many records were ever produced.
fn read(text: &str) -> (Picture, f64) {
    let mut picture = Picture::default();
    let mut groups = BTreeMap::<String, GroupLine>::new();
    let mut queues = BTreeMap::<String, QueueLine>::new();
    let mut produced = 0.0;
    for sample in samples(text) {
        let count = sample.value.max(0.0) as u64;
        match sample.name {
            "anabranch_build_info" => picture.version = sample.label("version").to_owned(),
            "anabranch_connections" => picture.connections = count,
            "anabranch_disk_free_bytes" => picture.disk_free_bytes = Some(count),
            "anabranch_disk_almost_full" => picture.rejecting_records = count > 0,
            "anabranch_produced_records_total" => produced = sample.value,
            "kafka_topic_partitions" => picture.topics += 1,
            "anabranch_topic_write_queues" => queue_line(&mut queues, &sample).written = count,
            "anabranch_topic_read_queues" => queue_line(&mut queues, &sample).read = count,
            _ => {}
        }
        let id = sample.label("consumergroup");
        if id.is_empty() {
            continue;
        }
        let group = groups.entry(id.to_owned()).or_insert_with(|| GroupLine {
            group: id.to_owned(),
            ..GroupLine::default()
        });
        match sample.name {
            "kafka_consumergroup_members" | "anabranch_share_group_members" => group.members = count,
            "anabranch_group_idle_members" => group.idle_members = Some(count),
            "anabranch_group_desired_members" => group.desired_members = Some(count),
            "kafka_consumergroup_lag_sum" | "anabranch_share_group_lag" => {
                group.lag = group.lag.saturating_add(count);
            }
            "kafka_consumergroup_current_offset_sum" => group.committed += sample.value,
            "anabranch_group_lag_seconds" => {
                let oldest = group
                    .lag_seconds
                    .map_or(sample.value, |other| other.max(sample.value));
                group.lag_seconds = Some(oldest);
            }
            "anabranch_group_stuck_seconds" => group.stuck_seconds = group.stuck_seconds.max(sample.value),
            "anabranch_group_moving_slots" => group.moving_slots += count,
            _ => {}
        }
    }
    picture.queues = queues.into_values().collect();
    picture.groups = groups.into_values().collect();
    picture.groups.sort_by_key(|group| std::cmp::Reverse(group.lag));
    picture.lag = picture
        .groups
        .iter()
        .fold(0, |sum, group| sum.saturating_add(group.lag));
    (picture, produced)
}

/// The line of a sample's topic.
fn queue_line<'a>(lines: &'a mut BTreeMap<String, QueueLine>, sample: &Sample<'_>) -> &'a mut QueueLine {
    let topic = sample.label("topic").to_owned();
    lines.entry(topic.clone()).or_insert_with(|| QueueLine {
        topic,
        ..QueueLine::default()
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    const SCRAPE: &str = "\
anabranch_build_info{version=\"0.1.0\"} 1
anabranch_connections 7
anabranch_produced_records_total 1000
kafka_topic_partitions{topic=\"a\"} 3
kafka_topic_partitions{topic=\"b\"} 1
anabranch_topic_write_queues{topic=\"b\"} 1
anabranch_topic_read_queues{topic=\"b\"} 2
kafka_consumergroup_members{consumergroup=\"g\"} 4
kafka_consumergroup_members{consumergroup=\"h\"} 0
kafka_consumergroup_lag_sum{consumergroup=\"g\",topic=\"a\"} 10
kafka_consumergroup_lag_sum{consumergroup=\"g\",topic=\"b\"} 5
kafka_consumergroup_lag_sum{consumergroup=\"h\",topic=\"a\"} 20
kafka_consumergroup_current_offset_sum{consumergroup=\"g\",topic=\"a\"} 300
kafka_consumergroup_current_offset_sum{consumergroup=\"h\",topic=\"a\"} 100
anabranch_group_idle_members{consumergroup=\"g\"} 1
anabranch_group_desired_members{consumergroup=\"g\"} 6
anabranch_group_lag_seconds{consumergroup=\"g\",topic=\"a\"} 3.5
anabranch_group_lag_seconds{consumergroup=\"g\",topic=\"b\"} 0
anabranch_group_moving_slots{consumergroup=\"g\",topic=\"a\",partition=\"0\"} 17
";

    #[test]
    fn groups_are_put_together_from_their_series_the_furthest_behind_first() {
        let (picture, produced) = read(SCRAPE);
        assert_eq!((picture.topics, picture.connections, produced), (2, 7, 1000.0));
        assert_eq!((picture.version.as_str(), picture.lag), ("0.1.0", 35));
        let queues = QueueLine {
            topic: "b".to_owned(),
            written: 1,
            read: 2,
        };
        assert_eq!(picture.queues, [queues], "a topic without queues has no line");
        let [h, g] = picture.groups.as_slice() else {
            panic!()
        };
        assert_eq!((h.group.as_str(), h.lag, h.idle_members), ("h", 20, None));
        assert_eq!(
            (g.members, g.idle_members, g.desired_members),
            (4, Some(1), Some(6))
        );
        assert_eq!((g.lag, g.lag_seconds, g.moving_slots), (15, Some(3.5), 17));
    }

    #[test]
    fn our_own_names_stand_in_for_those_of_the_exporter() {
        let own = SCRAPE
            .replace("kafka_consumergroup_members", "anabranch_group_members")
            .replace("kafka_consumergroup_lag_sum", "anabranch_group_lag_records")
            .replace(
                "kafka_consumergroup_current_offset_sum",
                "anabranch_group_committed_offsets",
            )
            .replace("kafka_topic_", "anabranch_topic_");
        assert_eq!(read(&own), read(SCRAPE));
        let both = format!("{SCRAPE}anabranch_group_lag_records{{consumergroup=\"h\",topic=\"a\"}} 20\n");
        assert_eq!(read(&both), read(SCRAPE));
    }

    #[test]
    fn unread_records_and_stalls_are_those_of_the_console() {
        let (mut picture, _) = read(SCRAPE);
        picture.add_overview(&[GroupRow {
            group: "h".to_owned(),
            divided: 1,
            unread: 4,
            stalled_ms: Some(90_000),
            ..GroupRow::default()
        }]);
        let h = &picture.groups[1];
        assert_eq!(
            (picture.lag, picture.unread, h.unread, h.stuck_seconds),
            (35, 19, 4, 90.0)
        );
    }

    #[test]
    fn rates_are_differences_and_what_began_anew_has_none() {
        let mut sampler = Sampler::new(AdminApi::at("127.0.0.1:1").unwrap(), None);
        let (mut picture, produced) = read(SCRAPE);
        sampler.rate(&mut picture, produced);
        assert_eq!((picture.in_per_s, picture.groups[0].out_per_s), (None, None));
        sampler.before.as_mut().unwrap().at -= Duration::from_secs(10);
        let later = SCRAPE
            .replace("total 1000", "total 3000")
            .replace("} 300", "} 800")
            .replace("} 100", "} 0");
        let (mut picture, produced) = read(&later);
        sampler.rate(&mut picture, produced);
        let [h, g] = picture.groups.as_slice() else {
            panic!()
        };
        assert!((picture.in_per_s.unwrap() - 200.0).abs() < 1.0);
        assert!((g.out_per_s.unwrap() - 50.0).abs() < 1.0);
        assert_eq!(h.out_per_s, None, "its offsets were reset");
    }
}
