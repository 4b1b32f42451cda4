//! Draws an application from a seed.
//!
//! The load is drawn first, in seconds of work. The number of records then gives the cost of one, so that every
//! application takes about as long to simulate.
//!
//! This file has the basic draws, and `full` adds to them. CI runs basic seeds that once failed, so a basic seed
//! must keep its application.

mod changes;
pub(super) mod failing;
mod full;

pub(super) use full::application;

use super::application::{
    Application, Arrivals, Commit, Cost, Incident, Keys, Library, MERGE_DELAY_S, OffsetReset, Protocol,
    Scaling, Slowdown, Stream,
};
use super::input::{COSTLY_KEY_IN, fraction};
use crate::rng::Rng;

/// A backlog or a hot stream goes to at least one partition for so many members. That bounds the twin that is not split.
const MEMBERS_PER_PARTITION_MAX: usize = 12;

/// The bounds of a record's mean cost, in seconds.
const RECORD_MIN_S: f64 = 0.000_02;
const RECORD_MAX_S: f64 = 1.0;

/// A full poll takes at most so many seconds at the slowest, well within `max.poll.interval.ms`.
const POLL_MAX_S: f64 = 100.0;

/// The values of all records together, in bytes.
const VALUES_BYTES_MAX: usize = 4 << 20;

/// Most applications have this merge delay in seconds, since waiting for the default takes most of a run's time.
const SHORT_MERGE_DELAY_S: f64 = 60.0;

/// A trickle outlasts the merge delay by so many seconds, which leaves time to drain a backlog and to watch the merge.
const TRICKLE_EXTRA_S: f64 = 260.0;

/// A stream whose size is in seconds of work.
struct Load {
    from_s: f64,
    /// 0 for a burst.
    for_s: f64,
    work_s: f64,
    is_ramp: bool,
    partitions: i32,
}

struct Draw {
    rng: Rng,
    members: usize,
    partitions: i32,
    loads: Vec<Load>,
    incidents: Vec<Incident>,
    slowdowns: Vec<Slowdown>,
    scaling: Scaling,
    /// The members' slowness and the keys, if the load needs particular ones.
    slowness: Option<Vec<f64>>,
    keys: Option<Keys>,
    record_max_s: f64,
    /// Whether the group may get a standing split.
    may_stand: bool,
}

/// Draws the application of a seed for `--basic`: a short incident, in which rebalances cost little.
pub(super) fn basic(seed: u64) -> Application {
    let mut draw = Draw::new(seed);
    draw.short_incident();
    draw.finish(seed)
}

impl Draw {
    fn new(seed: u64) -> Self {
        let mut rng = Rng::new(seed);
        let (members, partitions) = match rng.below(100) {
            0 => (rng.between(33, 200), rng.between(12, 300)),
            1 => (rng.between(2, 20), rng.between(65, 300)),
            2..10 => (rng.between(9, 32), rng.between(1, 64)),
            _ => (rng.between(2, 8), [1, 1, 1, 2, 3, 4, 6, 8, 12][rng.index(9)]),
        };
        let members = members as usize;
        Self {
            rng,
            members,
            partitions: (partitions as usize).max(members.div_ceil(MEMBERS_PER_PARTITION_MAX)) as i32,
            loads: Vec::new(),
            incidents: Vec::new(),
            slowdowns: Vec::new(),
            scaling: Scaling::Fixed,
            slowness: None,
            keys: None,
            record_max_s: RECORD_MAX_S,
            may_stand: false,
        }
    }

    fn between(&mut self, low: f64, high: f64) -> f64 {
        low + (high - low) * fraction(&mut self.rng)
    }

    /// Draws a number whose logarithm is evenly distributed.
    fn magnitude(&mut self, low: f64, high: f64) -> f64 {
        low * (high / low).powf(fraction(&mut self.rng))
    }

    fn pick<T: Copy>(&mut self, items: &[T]) -> T {
        items[self.rng.index(items.len())]
    }

    /// Draws how many partitions get an incident's records: all, or as few as possible.
    fn hot_partitions(&mut self) -> i32 {
        let fewest = self.members.div_ceil(MEMBERS_PER_PARTITION_MAX) as i32;
        self.pick(&[fewest, fewest, self.partitions])
    }

    /// Adds a stream into all partitions, which keeps the members with most partitions busy for this fraction.
    fn even_load(&mut self, for_s: f64, busy: f64) {
        let most = (self.partitions as usize).div_ceil(self.members);
        self.loads.push(Load {
            from_s: 0.0,
            for_s,
            work_s: for_s * busy * f64::from(self.partitions) / most as f64,
            is_ramp: false,
            partitions: self.partitions,
        });
    }

    /// Adds a light stream in half of the applications.
    fn background(&mut self, for_s: f64) {
        if self.rng.percent(50) {
            let busy = self.magnitude(0.01, 0.3);
            self.even_load(for_s, busy);
        }
    }

    fn burst(&mut self, from_s: f64, work_s: f64) {
        let partitions = self.hot_partitions();
        self.loads.push(Load {
            from_s,
            for_s: 0.0,
            work_s,
            is_ramp: false,
            partitions,
        });
        self.incidents.push(Incident { from_s, to_s: from_s });
    }

    fn short_incident(&mut self) {
        match self.rng.below(100) {
            0..22 => self.steady(),
            22..37 => self.bursts(),
            37..62 => self.backlog(),
            62..79 => self.hot_stream(),
            79..90 => self.slow_spell(),
            _ => self.slow_machine(),
        }
    }

    fn steady(&mut self) {
        let to_s = self.between(90.0, 200.0).round();
        let busy = self.magnitude(0.02, 0.7);
        self.even_load(to_s, busy);
        self.incidents.push(Incident { from_s: 0.0, to_s });
    }

    fn bursts(&mut self) {
        let work_s = self.magnitude(0.5, 30.0);
        let mut at_s = self.between(0.0, 40.0).round();
        for _ in 0..self.rng.between(1, 4) {
            self.burst(at_s, work_s);
            at_s += (work_s + self.between(10.0, 60.0)).round();
        }
        self.background(at_s);
    }

    fn backlog(&mut self) {
        let ideal_s = if self.rng.percent(75) {
            self.between(60.0, 120.0)
        } else {
            self.between(5.0, 60.0)
        };
        let from_s = self.pick(&[0.0, 30.0]);
        self.burst(from_s, ideal_s * self.members as f64);
        self.background(from_s + ideal_s);
        if self.rng.percent(20) {
            self.scaling = Scaling::Joins {
                early: 1 + self.rng.index(self.members / 2),
                at_s: from_s + self.between(5.0, 30.0).round(),
            };
        }
    }

    fn hot_stream(&mut self) {
        let from_s = self.pick(&[0.0, 30.0]);
        let for_s = self.between(90.0, 200.0).round();
        let is_ramp = self.rng.percent(50);
        let peak = self.between(0.3, 0.8) * self.members as f64;
        let partitions = self.hot_partitions();
        self.loads.push(Load {
            from_s,
            for_s,
            work_s: for_s * if is_ramp { peak / 2.0 } else { peak },
            is_ramp,
            partitions,
        });
        let to_s = from_s + for_s;
        self.background(to_s);
        self.incidents.push(Incident { from_s, to_s });
    }

    fn slow_spell(&mut self) {
        let busy = self.magnitude(0.02, 0.4);
        let from_s = self.between(10.0, 40.0).round();
        let to_s = from_s + self.between(10.0, 60.0).round();
        let factor = self.magnitude(1.5, 16.0) / busy;
        self.even_load(to_s + 60.0, busy);
        self.slowdowns.push(Slowdown {
            member: None,
            from_s,
            to_s,
            factor,
        });
        self.incidents.push(Incident { from_s, to_s });
    }

    fn slow_machine(&mut self) {
        let busy = self.between(0.3, 0.6);
        let from_s = self.between(10.0, 40.0).round();
        let to_s = from_s + self.between(90.0, 180.0).round();
        self.even_load(to_s, busy);
        let slowdown = Slowdown {
            member: Some(self.rng.index(self.members.min(self.partitions as usize))),
            from_s,
            to_s: f64::INFINITY,
            factor: self.between(3.0, 8.0),
        };
        self.slowdowns.push(slowdown);
        self.incidents.push(Incident { from_s, to_s });
    }

    fn protocol(&mut self, library: Library) -> Protocol {
        match self.rng.below(10) {
            0..3 if library != Library::Java3 => {
                Protocol::Consumer(self.pick(&["uniform", "uniform", "range"]))
            }
            3..5 => Protocol::Cooperative,
            _ if library == Library::Librdkafka => {
                Protocol::Eager(self.pick(&["range", "range", "roundrobin"]))
            }
            _ => Protocol::Eager(self.pick(&["range", "range", "roundrobin", "sticky"])),
        }
    }

    /// Draws how members commit. `records_max` is the most records that they may process between two polls.
    fn commit(&mut self, records_max: usize) -> Commit {
        match self.rng.below(100) {
            0..35 => Commit::Timer(5.0),
            35..50 => Commit::Timer(self.pick(&[1.0, 10.0, 30.0, 60.0])),
            50..75 => Commit::EachPoll,
            75..85 => Commit::Count(self.pick(&[10, 100, 1_000])),
            _ => Commit::Batch {
                records: self.pick(&[100, 1_000, 10_000]).min(records_max),
                linger_s: self.pick(&[1.0, 5.0, 10.0, 30.0, 60.0]),
            },
        }
    }

    fn keys(&mut self) -> Keys {
        match self.rng.below(100) {
            0..60 => Keys::Uniform(self.pick(&[2_000, 5_000, 50_000])),
            60..70 => Keys::Uniform(self.pick(&[20, 200])),
            70..82 => Keys::Zipf(self.pick(&[1_000, 50_000])),
            82..92 => Keys::Hot(self.between(0.05, 0.5)),
            _ => Keys::Runs(self.pick(&[5, 20, 120])),
        }
    }

    /// Draws the costs of an application whose calls take this many records, and records this long in all.
    fn cost(&mut self, commit: Commit, keys: Keys, call_records: usize, record_s: f64) -> Cost {
        let has_calls = matches!(commit, Commit::Batch { .. }) || (call_records > 1 && self.rng.percent(25));
        let call_s = (self.between(0.2, 0.95) * record_s * call_records as f64).min(2.0);
        let has_many_keys = matches!(keys, Keys::Uniform(2_000..));
        Cost {
            varies: self.rng.percent(40),
            costly_keys: (has_many_keys && self.rng.percent(20)).then(|| self.pick(&[10.0, 100.0])),
            poll_s: if has_calls { call_s } else { 0.0 },
            assignment_s: if self.rng.percent(10) {
                self.magnitude(0.2, 3.0)
            } else {
                0.0
            },
            connections: self.rng.percent(10).then(|| 1 + self.rng.index(self.members / 2)),
            ..Cost::default()
        }
    }

    /// Draws the clients and the costs, and turns the loads into records.
    fn finish(&mut self, seed: u64) -> Application {
        let work_s: f64 = self.loads.iter().map(|load| load.work_s).sum();
        let records_max = if self.rng.percent(4) { 300_000.0 } else { 40_000.0 };
        // What a record costs with its part of a full poll.
        let record_s = (work_s / self.magnitude(1_000.0, records_max)).clamp(RECORD_MIN_S, self.record_max_s);
        let slowness = if let Some(slowness) = self.slowness.take() {
            slowness
        } else if self.rng.percent(20) {
            vec![1.0, self.between(1.0, 2.0), self.between(0.5, 1.0)]
        } else {
            vec![1.0]
        };
        let slowest = slowness.iter().copied().fold(1.0, f64::max);
        let slowest = slowest
            * self
                .slowdowns
                .first()
                .map_or(1.0, |slowdown| slowdown.factor.max(1.0));
        let call_records_max = ((POLL_MAX_S / (record_s * slowest)) as usize).max(1);
        let library = match self.rng.below(10) {
            0 => Library::Java3,
            1..6 => Library::Java4,
            _ => Library::Librdkafka,
        };
        let commit = self.commit(call_records_max);
        // An application with fast records does not wait for a commit after each.
        let needs_batches = commit == Commit::EachPoll && record_s < 0.02;
        let poll_records_max = match library {
            Library::Librdkafka if !needs_batches && self.rng.percent(80) => 1,
            _ => self.pick(&[500, 500, 500, 100, 10]).min(call_records_max),
        };
        let call_records = match commit {
            Commit::Batch { records, .. } => records,
            _ => poll_records_max,
        };
        let keys = self.keys.unwrap_or_else(|| self.keys());
        let cost = self.cost(commit, keys, call_records, record_s);
        let key_factor = 1.0 + (cost.costly_keys.unwrap_or(1.0) - 1.0) / f64::from(COSTLY_KEY_IN);
        let own_s = (record_s - cost.poll_s / call_records as f64) / key_factor;
        let mut streams = Vec::from_iter(self.loads.iter().map(|load| Stream {
            from_s: load.from_s,
            arrivals: load.arrivals(record_s),
            keys,
            partitions: load.partitions,
            record_s: own_s,
        }));
        let calm_from_s = streams.iter().map(Stream::end_s).fold(0.0, f64::max);
        let is_small = self.members <= 8 && self.partitions <= 8;
        let merge_delay_s = (!is_small || self.rng.percent(80)).then_some(SHORT_MERGE_DELAY_S);
        if self.rng.percent(if is_small { 35 } else { 15 }) {
            // At most a fifth of what the slowest member can do.
            let rate = self.magnitude(0.2, 2.0).min(0.2 / (record_s * slowest));
            streams.push(Stream {
                from_s: calm_from_s,
                arrivals: Arrivals::steady(merge_delay_s.unwrap_or(MERGE_DELAY_S) + TRICKLE_EXTRA_S, rate),
                keys: Keys::Uniform(2_000),
                partitions: self.partitions,
                record_s: own_s,
            });
        }
        if self.scaling == Scaling::Fixed && self.members > 2 && self.rng.percent(4) {
            let at_s = -self.between(1.0, 10.0).round();
            self.scaling = Scaling::Kill { at_s };
        }
        let value_bytes_max = VALUES_BYTES_MAX / (work_s / record_s).ceil() as usize;
        self.may_stand = self.rng.percent(50);
        Application {
            seed,
            fault: None,
            merge_delay_s,
            settings: Vec::new(),
            retention: None,
            outage: None,
            failures: None,
            offset_reset: OffsetReset::Latest,
            library,
            protocol: self.protocol(library),
            commit,
            poll_records_max,
            channel_records: None,
            round_trip_s: self.pick(&[0.000_5, 0.001, 0.001, 0.002, 0.01]),
            members: self.members,
            scaling: self.scaling,
            partitions: self.partitions,
            has_second_topic: false,
            cost,
            has_free_start: false,
            is_busy: false,
            slowness,
            streams,
            send_interval_s: self.pick(&[0.1, 0.25, 0.25, 0.5]),
            batch_bytes: self.pick(&[16_384, 1_000_000]),
            value_bytes: self.pick(&[16, 100, 1_000]).min(value_bytes_max).max(4),
            slowdowns: self.slowdowns.clone(),
            incidents: self.incidents.clone(),
            calm_from_s,
        }
    }
}

impl Load {
    fn arrivals(&self, record_s: f64) -> Arrivals {
        let records = self.work_s / record_s;
        if self.for_s == 0.0 {
            Arrivals::Burst(records.ceil() as usize)
        } else if self.is_ramp {
            Arrivals::Flow {
                for_s: self.for_s,
                first_rate: 0.0,
                last_rate: 2.0 * records / self.for_s,
            }
        } else {
            Arrivals::steady(self.for_s, records / self.for_s)
        }
    }
}
