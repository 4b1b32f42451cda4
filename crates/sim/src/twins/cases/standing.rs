//! Named applications with a standing split.

use super::{burst, group, java, steady};
use crate::twins::application::{Application, Incident, Slowdown, Stream};
use crate::twins::history::{History, percentile};
use crate::twins::input::{Record, arrived_by};
use crate::twins::settings::{STANDING, Setting};
use crate::twins::time::seconds;

const STREAM_FROM_S: f64 = 45.0;
const STREAM_S: f64 = 120.0;

/// The end of the stream, which shows whether the group has recovered.
const LAST_S: f64 = 30.0;

pub(super) fn standing(application: Application) -> Application {
    Application {
        settings: vec![Setting::new(STANDING, "true")],
        ..application
    }
}

/// The README's backlog is the first of the group.
pub(super) fn first_backlog(seed: u64) -> Application {
    standing(group(seed, 8, 1, vec![burst(0.0, 3_600, 0.1)]))
}

/// After a few records and a silence, a stream would keep four members half busy. One is five times slower.
/// Even seeds have Java members.
pub(in crate::twins) fn slow_machine(seed: u64) -> Application {
    let stream = Stream {
        from_s: STREAM_FROM_S,
        ..steady(8, STREAM_S, 40.0, 0.05)
    };
    let application = standing(Application {
        slowdowns: vec![Slowdown {
            member: Some(0),
            from_s: 0.0,
            to_s: f64::INFINITY,
            factor: 5.0,
        }],
        incidents: vec![Incident {
            from_s: STREAM_FROM_S,
            to_s: STREAM_FROM_S + STREAM_S,
        }],
        send_interval_s: 0.5,
        merge_delay_s: Some(15.0),
        ..group(seed, 4, 8, vec![steady(8, 10.0, 1.6, 0.05), stream])
    });
    if seed.is_multiple_of(2) {
        java(application)
    } else {
        application
    }
}

/// Returns the p99 wait at the end of [`slow_machine`]'s stream, in seconds.
pub(in crate::twins) fn last_p99_wait_s(records: &[Record], history: &History) -> f64 {
    let ids = arrived_by(records, STREAM_FROM_S + STREAM_S - LAST_S)..records.len();
    let mut waits = Vec::from_iter(ids.map(|id| history.processing(id).began - records[id].arrival));
    waits.sort_unstable();
    percentile(&waits, 99).map_or(0.0, seconds)
}

pub(super) fn last_waits(records: &[Record], history: &History) -> String {
    let p99_s = last_p99_wait_s(records, history);
    format!("p99 wait in the last {LAST_S} s {p99_s:.1} s")
}
