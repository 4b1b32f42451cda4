//! Named applications that were also run with real clients. `TWINS.md` has their figures.

mod contention;
pub(super) mod keepers;
mod list;
mod quiet;
pub(super) mod standing;

use super::application::{
    Application, Arrivals, CacheCost, Commit, Cost, Incident, Keys, Library, OffsetReset, Protocol,
    Retention, Scaling, Slowdown, Stream,
};
use super::history::{History, percentile};
use super::input::{Record, arrived_by};
use super::oracles::{HelpRule, Oracle};
use super::time::{micros, seconds};
pub(super) use list::ALL;

pub(super) struct Case {
    pub(super) name: &'static str,
    /// Builds the application. The seed draws its records, and the phases of its members' timers.
    pub(super) application: fn(u64) -> Application,
    /// Describes the figure of the run with real clients, if that is not among the oracles' figures.
    pub(super) measure: Option<fn(&[Record], &History) -> String>,
    pub(super) help_rule: HelpRule,
    /// How many seeds it runs by default. One whose result depends on chance needs several.
    pub(super) seeds: u64,
    /// The oracles that the broker does not meet yet. Each must be violated in one of those seeds.
    pub(super) known_failures: &'static [Oracle],
}

/// Returns librdkafka consumers with default settings. Each burst is an incident; without bursts, each stream is.
pub(super) fn group(seed: u64, members: usize, partitions: i32, streams: Vec<Stream>) -> Application {
    let is_burst = |stream: &Stream| matches!(stream.arrivals, Arrivals::Burst(_));
    let has_bursts = streams.iter().any(is_burst);
    let incidents = streams.iter().filter(|stream| is_burst(stream) || !has_bursts);
    let incidents = incidents.map(|stream| Incident {
        from_s: stream.from_s,
        to_s: stream.end_s(),
    });
    Application {
        seed,
        fault: None,
        merge_delay_s: None,
        settings: Vec::new(),
        retention: None,
        outage: None,
        failures: None,
        offset_reset: OffsetReset::Latest,
        library: Library::Librdkafka,
        protocol: Protocol::Eager("range"),
        commit: Commit::Timer(5.0),
        poll_records_max: 1,
        channel_records: None,
        round_trip_s: 0.001,
        members,
        scaling: Scaling::Fixed,
        partitions,
        has_second_topic: false,
        cost: Cost::default(),
        has_free_start: false,
        is_busy: false,
        slowness: vec![1.0],
        slowdowns: Vec::new(),
        send_interval_s: 0.25,
        batch_bytes: 1_000_000,
        value_bytes: 12,
        incidents: incidents.collect(),
        calm_from_s: streams.iter().map(Stream::end_s).fold(0.0, f64::max),
        streams,
    }
}

fn java(application: Application) -> Application {
    Application {
        library: Library::Java4,
        poll_records_max: 500,
        ..application
    }
}

pub(super) fn steady(partitions: i32, for_s: f64, rate: f64, record_s: f64) -> Stream {
    Stream {
        from_s: 0.0,
        arrivals: Arrivals::steady(for_s, rate),
        keys: Keys::Uniform(2_000),
        partitions,
        record_s,
    }
}

/// Returns a burst into the first partition.
pub(super) fn burst(from_s: f64, records: usize, record_s: f64) -> Stream {
    Stream {
        from_s,
        arrivals: Arrivals::Burst(records),
        keys: Keys::Uniform(5_000),
        partitions: 1,
        record_s,
    }
}

/// A call of one second for each poll or batch.
fn one_call() -> Cost {
    Cost {
        poll_s: 1.0,
        ..Cost::default()
    }
}

/// Records take 0.3 ms, and 200 ms for 45 s.
fn database_recovers(seed: u64) -> Application {
    let incident = Incident {
        from_s: 10.0,
        to_s: 55.0,
    };
    Application {
        slowdowns: vec![Slowdown {
            member: None,
            from_s: incident.from_s,
            to_s: incident.to_s,
            factor: 0.2 / 0.000_3,
        }],
        incidents: vec![incident],
        ..group(seed, 2, 1, vec![steady(1, 150.0, 80.0, 0.000_3)])
    }
}

const SINK_BURST_AT_S: f64 = 68.0;
const SINK_BURST_RECORDS: usize = 12_000;

/// A sink has 3 records a second, and then 12 full batches at once.
fn sink_backlog(seed: u64) -> Application {
    let streams = vec![
        steady(3, 240.0, 3.0, 0.0),
        burst(SINK_BURST_AT_S, SINK_BURST_RECORDS, 0.0),
    ];
    Application {
        commit: Commit::Batch {
            records: 1_000,
            linger_s: 30.0,
        },
        cost: one_call(),
        ..group(seed, 3, 3, streams)
    }
}

fn three_quarters_written(_: &[Record], history: &History) -> String {
    let mut ends = Vec::from_iter(history.processed.iter().flatten().map(|it| it.ended));
    ends.sort_unstable();
    let written = ends.get(SINK_BURST_RECORDS * 3 / 4).unwrap_or(&history.ended);
    let took_s = seconds(*written) - SINK_BURST_AT_S;
    format!("three quarters written in {took_s:.1} s")
}

/// Members that are 3 % busy on even partitions.
fn healthy(seed: u64, members: usize, rate: f64, protocol: Protocol) -> Application {
    let stream = Stream {
        keys: Keys::Uniform(50_000),
        ..steady(6, 100.0, rate, 0.000_02)
    };
    Application {
        protocol,
        ..java(group(seed, members, 6, vec![stream]))
    }
}

fn healthy_kip848(seed: u64) -> Application {
    healthy(seed, 3, 4_000.0, Protocol::Consumer("uniform"))
}

fn healthy_cooperative(seed: u64) -> Application {
    healthy(seed, 2, 3_000.0, Protocol::Cooperative)
}

fn batch_listener(application: Application) -> Application {
    Application {
        commit: Commit::EachPoll,
        cost: one_call(),
        ..java(application)
    }
}

/// Three times, one partition gets less than one poll of records.
fn poll_cost_bursts(seed: u64) -> Application {
    let bursts = [0.0, 21.0, 42.0].map(|from_s| burst(from_s, 400, 0.0));
    batch_listener(group(seed, 3, 3, bursts.to_vec()))
}

/// A batch listener at 6 % of its capacity, with a standby.
fn poll_cost_stream(seed: u64) -> Application {
    batch_listener(group(seed, 3, 2, vec![steady(2, 80.0, 60.0, 0.0)]))
}

/// A sink that keeps up, and writes every 30 s.
fn sink_healthy(seed: u64) -> Application {
    Application {
        commit: Commit::Batch {
            records: 100_000,
            linger_s: 30.0,
        },
        cost: one_call(),
        ..group(seed, 2, 1, vec![steady(1, 110.0, 70.0, 0.0)])
    }
}

/// A standby is killed. Five seconds later the partition gets 20 s of work.
fn dead_standby(seed: u64) -> Application {
    Application {
        scaling: Scaling::Kill { at_s: -5.0 },
        ..group(seed, 3, 1, vec![burst(0.0, 2_000, 0.01)])
    }
}

const SLOW_MACHINE_STREAM_S: f64 = 150.0;

/// Four members are half busy, and one becomes five times slower.
fn slow_machine(seed: u64) -> Application {
    Application {
        slowdowns: vec![Slowdown {
            member: Some(1),
            from_s: 10.0,
            to_s: f64::INFINITY,
            factor: 5.0,
        }],
        ..group(seed, 4, 8, vec![steady(8, SLOW_MACHINE_STREAM_S, 40.0, 0.05)])
    }
}

fn wait_during_stream(records: &[Record], history: &History) -> String {
    let waits = history.waits(records, micros(SLOW_MACHINE_STREAM_S));
    let p99_s = percentile(&waits, 99).map_or(0.0, seconds);
    format!("p99 wait until the stream ends {p99_s:.1} s")
}

/// The database takes two calls at a time, and the stream brings a tenth more than that does.
fn shared_database(seed: u64) -> Application {
    let backlog = Stream {
        partitions: 2,
        ..burst(0.0, 800, 0.1)
    };
    Application {
        scaling: Scaling::Autoscaler { members_max: 16 },
        cost: Cost {
            connections: Some(2),
            ..Cost::default()
        },
        incidents: vec![Incident {
            from_s: 0.0,
            to_s: 150.0,
        }],
        ..group(seed, 2, 2, vec![backlog, steady(2, 150.0, 22.0, 0.1)])
    }
}

fn desired_members(_: &[Record], history: &History) -> String {
    format!("asks for {:?} members", history.desired_members)
}

/// After one burst, a record comes every two seconds.
fn trickle_after_burst(seed: u64) -> Application {
    Application {
        merge_delay_s: Some(15.0),
        calm_from_s: 0.0,
        ..group(
            seed,
            4,
            1,
            vec![burst(0.0, 600, 0.1), steady(1, 130.0, 0.5, 0.01)],
        )
    }
}

/// One member has 3,000 records of 100 ms, and seven join after 10 s.
fn join_lone(seed: u64) -> Application {
    Application {
        scaling: Scaling::Joins { early: 1, at_s: 10.0 },
        ..java(group(seed, 8, 1, vec![burst(0.0, 3_000, 0.1)]))
    }
}

/// A minute of work for each of 200 members arrives at once.
fn members_200(seed: u64) -> Application {
    let backlog = Stream {
        keys: Keys::Uniform(50_000),
        partitions: 12,
        ..burst(0.0, 12_000, 1.0)
    };
    java(group(seed, 200, 12, vec![backlog]))
}

/// Describes the work done over the work possible after 1.7 ideal times, when the run with real clients ends.
fn early_efficiency(records: &[Record], history: &History) -> String {
    let processed = history.processed.iter().flatten();
    let done = processed.filter(|it| it.ended <= micros(102.0)).count();
    format!(
        "efficiency {:.2} in the first 102 s",
        done as f64 / records.len() as f64 / 1.7
    )
}

const BUSY_STREAM_S: f64 = 260.0;

/// Five members are 70 % busy, and one partition gets 25 s of work more.
fn busy_with_burst(seed: u64) -> Application {
    let stream = Stream {
        keys: Keys::Uniform(300),
        ..steady(5, BUSY_STREAM_S, 70.0, 0.05)
    };
    let extra = Stream {
        keys: Keys::Uniform(60),
        ..burst(20.0, 500, 0.05)
    };
    group(seed, 5, 5, vec![stream, extra])
}

fn last_busy_minute(records: &[Record], history: &History) -> String {
    let ids = arrived_by(records, BUSY_STREAM_S - 60.0)..records.len();
    let mut waits = Vec::from_iter(ids.map(|id| history.processing(id).began - records[id].arrival));
    waits.sort_unstable();
    let p99_s = percentile(&waits, 99).map_or(0.0, seconds);
    format!("p99 wait in the stream's last minute {p99_s:.1} s")
}

fn cold_cache(seed: u64) -> Application {
    let mut application = busy_with_burst(seed);
    application.cost.cache = Some(CacheCost {
        miss_s: 0.1,
        keys: 60.0,
    });
    application
}

fn assignment_4s_librdkafka(seed: u64) -> Application {
    let mut application = busy_with_burst(seed);
    application.cost.assignment_s = 4.0;
    application
}

/// Eight members get 3,600 records of 100 ms, of which the first takes 320 ms.
fn first_record_slow(seed: u64) -> Application {
    Application {
        cost: Cost {
            first_record: Some(3.2),
            ..Cost::default()
        },
        ..java(group(seed, 8, 1, vec![burst(0.0, 3_600, 0.1)]))
    }
}

/// Eight members start on a waiting backlog.
fn back_from_zero(seed: u64) -> Application {
    Application {
        scaling: Scaling::Joins { early: 0, at_s: 0.0 },
        ..java(group(seed, 8, 1, vec![burst(0.0, 2_400, 0.1)]))
    }
}

/// The owner does 400 records a second, and retention deletes 300. Three members join, one of them ten times slower.
/// The run with real clients had ten times the records and rates.
fn retention_race(seed: u64) -> Application {
    Application {
        scaling: Scaling::Joins { early: 1, at_s: 8.0 },
        slowness: vec![1.0, 1.0, 1.0, 10.0],
        retention: Some(Retention {
            from_s: 13.0,
            to_s: 88.0,
            check_interval_s: 5.0,
            records_per_s: 300.0,
        }),
        value_bytes: 100,
        batch_bytes: 16_384,
        ..java(group(seed, 4, 1, vec![burst(0.0, 200_000, 0.002_5)]))
    }
}

/// One key needs 0.4 of a usual member, and its owner becomes five times as slow.
fn hot_key_on_slow_machine(seed: u64) -> Application {
    let hot = Stream {
        keys: Keys::Uniform(1),
        ..steady(1, 130.0, 8.0, 0.05)
    };
    Application {
        slowdowns: vec![Slowdown {
            member: Some(0),
            from_s: 10.0,
            to_s: f64::INFINITY,
            factor: 5.0,
        }],
        ..group(seed, 4, 4, vec![hot, steady(4, 130.0, 16.0, 0.05)])
    }
}

/// One key floods a partition with records that cost twice as much as the others.
pub(super) fn costly_hot_key(seed: u64, members: usize, partitions: i32) -> Application {
    let hot = Stream {
        keys: Keys::Uniform(1),
        ..burst(8.0, 1_000, 0.3)
    };
    let others = steady(partitions, 250.0, 3.0 * f64::from(partitions), 0.15);
    group(seed, members, partitions, vec![hot, others])
}
