//! An application as data: its clients, its load and what its work costs. Times are in seconds.

use std::fmt;

use super::failing::Failures;
use super::outage::Outage;
use super::settings::Setting;
use super::topics::TopicLayout;

/// The broker's default for `elastic.merge.delay.ms`.
pub(super) const MERGE_DELAY_S: f64 = 300.0;

/// The members' `max.poll.interval.ms`, which is the libraries' default.
pub(super) const POLL_INTERVAL_S: f64 = 300.0;

/// How much longer than a round trip an offset commit takes, for the broker's disk.
const SYNC_S: f64 = 0.001;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Library {
    /// Fetches each partition of which it has nothing buffered.
    Java3,
    /// Fetches only when it has nothing buffered of any partition of the broker.
    Java4,
    /// Fetches in the background until its queue is full.
    Librdkafka,
}

/// The group protocol, with the name of the assignor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Protocol {
    Eager(&'static str),
    Cooperative,
    /// KIP-848.
    Consumer(&'static str),
}

/// When members commit. Except with `Timer` they commit synchronously, and also in the revocation callback.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Commit {
    EachPoll,
    /// The library's auto-commit, at this interval.
    Timer(f64),
    /// After so many records.
    Count(usize),
    /// A sink: it collects so many records, or for so long, and then processes and commits them.
    Batch {
        records: usize,
        linger_s: f64,
    },
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Keys {
    Uniform(u32),
    /// So many keys, of which the nth has about 1/n of the records of the first.
    Zipf(u32),
    /// One key has this fraction of the records.
    Hot(f64),
    /// Each key has so many records in a row.
    Runs(u32),
    /// All records have this key.
    One(u32),
    /// All records have this key, and go to the partitions in turn.
    Tenant(u32),
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Arrivals {
    /// So many records at once.
    Burst(usize),
    /// Random arrivals whose rate, in records a second, goes evenly from the first value to the last.
    Flow {
        for_s: f64,
        first_rate: f64,
        last_rate: f64,
    },
}

/// One part of the load.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Stream {
    pub(super) from_s: f64,
    pub(super) arrivals: Arrivals,
    pub(super) keys: Keys,
    /// Its keys are hashed to the first so many partitions.
    pub(super) partitions: i32,
    /// The mean cost of one of its records.
    pub(super) record_s: f64,
}

/// The costs besides [`Stream::record_s`].
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct Cost {
    /// Whether the cost of a record is drawn from an exponential distribution.
    pub(super) varies: bool,
    /// One key in 50 costs so many times as much.
    pub(super) costly_keys: Option<f64>,
    /// For each poll that has records; in a sink, for each batch.
    pub(super) poll_s: f64,
    /// For each assignment callback with new partitions.
    pub(super) assignment_s: f64,
    /// For each revocation callback with partitions.
    pub(super) revocation_s: f64,
    pub(super) cache: Option<CacheCost>,
    /// The first record of each partition costs so many times as much.
    pub(super) first_record: Option<f64>,
    /// All records are processed in a database that takes so many calls at a time.
    pub(super) connections: Option<usize>,
    /// The database takes further calls too, and then slows down: with twice as many, each takes 2 to this power times as long.
    pub(super) contention: Option<f64>,
}

/// The costs of a cache with an entry for each key, which a revocation empties.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct CacheCost {
    /// For a record whose key is not cached.
    pub(super) miss_s: f64,
    /// How many keys a member has on average.
    pub(super) keys: f64,
}

/// `auto.offset.reset`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OffsetReset {
    Earliest,
    Latest,
}

/// A time in which the topic's oldest records are deleted at a steady rate, like those of a backlog that is as
/// old as `retention.ms`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Retention {
    pub(super) from_s: f64,
    pub(super) to_s: f64,
    pub(super) check_interval_s: f64,
    pub(super) records_per_s: f64,
}

/// A time in which the cost of work is multiplied by a factor.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Slowdown {
    /// `None` for all members.
    pub(super) member: Option<usize>,
    pub(super) from_s: f64,
    pub(super) to_s: f64,
    pub(super) factor: f64,
}

/// A change of the group's members.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Scaling {
    Fixed,
    /// All members but the first so many start at this time.
    Joins {
        early: usize,
        at_s: f64,
    },
    /// The last member is killed at this time, before the load.
    Kill {
        at_s: f64,
    },
    /// The application of the last member stops for good at its first poll after this time. Its process stays connected.
    Hang {
        at_s: f64,
    },
    /// Every 15 s, members are started up to the number that the broker asks for, and up to this limit.
    Autoscaler {
        members_max: usize,
    },
    /// An autoscaler with the same schedule in both twins. One member starts, and their number doubles at each
    /// interval. Half of them leave at `halved_at_s`.
    Doubling {
        interval_s: f64,
        halved_at_s: f64,
    },
    /// A rolling deploy: at each interval the next member is told to close, and is replaced `down_s` later.
    Deploy {
        from_s: f64,
        interval_s: f64,
        down_s: f64,
    },
}

/// When one process of a member runs.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct Lifetime {
    /// `None` if it starts before the load.
    pub(super) from_s: Option<f64>,
    /// `None` if it runs to the end.
    pub(super) to_s: Option<f64>,
}

/// A burst, or a time of load or slowness. It has drained when all records that arrived by its end are processed.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Incident {
    pub(super) from_s: f64,
    pub(super) to_s: f64,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Application {
    /// Draws the records, and the moments at which members start.
    pub(super) seed: u64,
    /// A rule that its broker breaks on purpose.
    pub(super) fault: Option<anabranch_core::cursor::Fault>,
    /// `None` for the broker's default.
    pub(super) merge_delay_s: Option<f64>,
    /// Further settings of the elastic twin's group, or of both brokers.
    pub(super) settings: Vec<Setting>,
    pub(super) retention: Option<Retention>,
    pub(super) outage: Option<Outage>,
    pub(super) failures: Option<Failures>,
    pub(super) offset_reset: OffsetReset,
    pub(super) library: Library,
    pub(super) protocol: Protocol,
    pub(super) commit: Commit,
    pub(super) poll_records_max: usize,
    /// Gives a client that fetches in the background a channel of so many records for each partition, as sarama has.
    /// It sends no Fetch until the last response fits into the channels, and no partition waits for another's records.
    pub(super) channel_records: Option<usize>,
    pub(super) round_trip_s: f64,
    pub(super) members: usize,
    pub(super) scaling: Scaling,
    pub(super) partitions: i32,
    /// Whether the first partition is a topic by itself, and the others are a second one.
    pub(super) has_second_topic: bool,
    pub(super) cost: Cost,
    /// Whether callbacks take no time before the load, so that a group with slow ones has formed by then.
    pub(super) has_free_start: bool,
    /// Whether it was drawn as a busy group with one burst.
    pub(super) is_busy: bool,
    /// The lasting factors of the members' costs, repeated over all members.
    pub(super) slowness: Vec<f64>,
    pub(super) slowdowns: Vec<Slowdown>,
    pub(super) streams: Vec<Stream>,
    /// How often the producer sends what a flow has brought.
    pub(super) send_interval_s: f64,
    pub(super) batch_bytes: usize,
    pub(super) value_bytes: usize,
    pub(super) incidents: Vec<Incident>,
    /// From then on any one member would keep up with all that arrives.
    pub(super) calm_from_s: f64,
}

impl Stream {
    pub(super) fn end_s(&self) -> f64 {
        match self.arrivals {
            Arrivals::Burst(_) => self.from_s,
            Arrivals::Flow { for_s, .. } => self.from_s + for_s,
        }
    }
}

impl Cost {
    /// Returns what a revocation and the next assignment cost a member.
    pub(super) fn rebalance_s(&self) -> f64 {
        let refill_s = self.cache.map_or(0.0, |cache| cache.miss_s * cache.keys);
        self.revocation_s + self.assignment_s + refill_s
    }
}

impl Arrivals {
    pub(super) fn steady(for_s: f64, rate: f64) -> Self {
        Self::Flow {
            for_s,
            first_rate: rate,
            last_rate: rate,
        }
    }
}

impl Application {
    pub(super) fn layout(&self) -> TopicLayout {
        TopicLayout {
            partitions: self.partitions,
            in_first: if self.has_second_topic { 1 } else { self.partitions },
        }
    }

    pub(super) fn is_java_kip848(&self) -> bool {
        self.library != Library::Librdkafka && matches!(self.protocol, Protocol::Consumer(_))
    }

    /// Returns the factor of a member's costs at a time.
    pub(super) fn slowness_at(&self, member: usize, at_s: f64) -> f64 {
        let mut factor = self.slowness[member % self.slowness.len()];
        for slowdown in &self.slowdowns {
            let is_hit = slowdown.member.is_none_or(|slow| slow == member);
            if is_hit && slowdown.from_s <= at_s && at_s < slowdown.to_s {
                factor *= slowdown.factor;
            }
        }
        factor
    }

    /// Returns the lifetimes of a member's processes.
    pub(super) fn lifetimes(&self, member: usize) -> impl Iterator<Item = Lifetime> {
        let mut first = Lifetime::default();
        let mut replacement = None;
        match self.scaling {
            Scaling::Fixed | Scaling::Autoscaler { .. } => {}
            Scaling::Joins { early, at_s } => first.from_s = (member >= early).then_some(at_s),
            Scaling::Kill { at_s } | Scaling::Hang { at_s } => {
                first.to_s = (member + 1 == self.members).then_some(at_s);
            }
            Scaling::Doubling {
                interval_s,
                halved_at_s,
            } => {
                first.from_s = member.checked_ilog2().map(|log| f64::from(log + 1) * interval_s);
                first.to_s = (2 * member >= self.members).then_some(halved_at_s);
            }
            Scaling::Deploy {
                from_s,
                interval_s,
                down_s,
            } => {
                let closes_s = from_s + member as f64 * interval_s;
                first.to_s = Some(closes_s);
                replacement = Some(Lifetime {
                    from_s: Some(closes_s + down_s),
                    to_s: None,
                });
            }
        }
        std::iter::once(first).chain(replacement)
    }

    /// Returns whether a member runs at a time of the load. Those of [`Scaling::Autoscaler`] do not count.
    pub(super) fn is_running(&self, member: usize, now_s: f64) -> bool {
        self.lifetimes(member).any(|Lifetime { from_s, to_s }| {
            from_s.is_none_or(|from_s| from_s <= now_s) && to_s.is_none_or(|to_s| now_s < to_s)
        })
    }

    /// Returns how long a synchronous commit takes.
    pub(super) fn commit_s(&self) -> f64 {
        self.round_trip_s + SYNC_S
    }

    /// Returns the least that polls and commits cost for each record, which is when polls and batches are full.
    pub(super) fn overhead_s(&self) -> f64 {
        let poll_records = self.poll_records_max as f64;
        match self.commit {
            Commit::EachPoll => (self.cost.poll_s + self.commit_s()) / poll_records,
            Commit::Timer(_) => self.cost.poll_s / poll_records,
            Commit::Count(records) => self.cost.poll_s / poll_records + self.commit_s() / records as f64,
            Commit::Batch { records, .. } => (self.cost.poll_s + self.commit_s()) / records as f64,
        }
    }

    /// Returns for how long a sink collects records; 0 for other applications.
    pub(super) fn linger_s(&self) -> f64 {
        match self.commit {
            Commit::Batch { linger_s, .. } => linger_s,
            _ => 0.0,
        }
    }

    /// Returns how long a record may wait in the application itself: for its batch, and for the call of that.
    pub(super) fn batch_time_s(&self) -> f64 {
        self.linger_s() + self.cost.poll_s
    }

    /// Returns the work that the broker can neither shorten nor see into, for records of this cost: a sink's full batch,
    /// or what a client that fetches in the background does in one poll or between two commits.
    pub(super) fn step_s(&self, record_s: f64) -> f64 {
        let records = match (self.commit, self.library) {
            (Commit::Batch { records, .. }, _) => records,
            (Commit::Count(records), Library::Librdkafka) => records.max(self.poll_records_max),
            (_, Library::Librdkafka) => self.poll_records_max,
            _ => 1,
        };
        let work_s = self.cost.poll_s + records as f64 * record_s;
        match (self.commit, self.library) {
            (Commit::Timer(interval_s), Library::Librdkafka) => work_s.max(interval_s),
            _ => work_s,
        }
    }

    pub(super) fn merge_delay_s(&self) -> f64 {
        self.merge_delay_s.unwrap_or(MERGE_DELAY_S)
    }
}

impl fmt::Display for Cost {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let spread = if self.varies { "exponential" } else { "constant" };
        write!(
            out,
            "{spread} cost per record, {:.2} s per poll, {:.1} s per assignment",
            self.poll_s, self.assignment_s
        )?;
        if self.revocation_s > 0.0 {
            write!(out, ", {:.1} s per revocation", self.revocation_s)?;
        }
        if let Some(CacheCost { miss_s, keys }) = self.cache {
            write!(out, ", a cache of {keys:.0} keys at {:.1} ms each", miss_s * 1e3)?;
        }
        if let Some(factor) = self.first_record {
            write!(out, ", the first record costs {factor:.1} times as much")?;
        }
        if let Some(factor) = self.costly_keys {
            write!(out, ", some keys cost {factor} times as much")?;
        }
        if let Some(connections) = self.connections {
            write!(out, ", a database with {connections} connections")?;
        }
        if let Some(power) = self.contention {
            write!(out, " that slows down by the power of {power:.1} beyond them")?;
        }
        Ok(())
    }
}

impl fmt::Display for Stream {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "at {:.0} s ", self.from_s)?;
        match self.arrivals {
            Arrivals::Burst(records) => write!(out, "{records} records at once")?,
            Arrivals::Flow {
                for_s,
                first_rate,
                last_rate,
            } => {
                if first_rate != last_rate {
                    write!(out, "{first_rate:.2} to ")?;
                }
                write!(out, "{last_rate:.2} records a second for {for_s:.0} s")?;
            }
        }
        let cost_ms = self.record_s * 1e3;
        write!(
            out,
            ", {cost_ms:.2} ms each, keys {:.2?}, into {} partitions",
            self.keys, self.partitions
        )
    }
}

impl fmt::Display for Application {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            out,
            "    group: {} members ({:.0?}) on {} partitions, merge delay {} s",
            self.members,
            self.scaling,
            self.partitions,
            self.merge_delay_s()
        )?;
        writeln!(
            out,
            "    client: {:?}, {:?}, commit {:?}, polls of up to {}, round trip {} ms",
            self.library,
            self.protocol,
            self.commit,
            self.poll_records_max,
            self.round_trip_s * 1e3
        )?;
        writeln!(out, "    work: {}, slowness {:.1?}", self.cost, self.slowness)?;
        for slowdown in &self.slowdowns {
            writeln!(out, "    work: {slowdown:.1?}")?;
        }
        if let Some(outage) = self.outage {
            writeln!(out, "    work: {outage:.1?}")?;
        }
        if let Some(failures) = &self.failures {
            write!(out, "{failures}")?;
        }
        if self.has_second_topic {
            writeln!(out, "    topic: all partitions but the first are a second topic")?;
        }
        for setting in &self.settings {
            writeln!(out, "    setting: {setting}")?;
        }
        if let Some(retention) = self.retention {
            writeln!(
                out,
                "    topic: {retention:.1?}, reset to {:?}",
                self.offset_reset
            )?;
        }
        for stream in &self.streams {
            writeln!(out, "    load: {stream}")?;
        }
        write!(
            out,
            "    producer: sends every {} s, values of {} bytes, batches of up to {} bytes",
            self.send_interval_s, self.value_bytes, self.batch_bytes
        )
    }
}
