//! Whether splitting would have helped from a moment on: how long the off twin then took to catch up, and how long
//! the same members would ideally have taken for the records that it had left. It uses what `advise` cannot see: each
//! record's cost and processing, the members' speeds, a shared database, and the future.

use std::fmt;

use anabranch_advice::SPEEDUP_MIN;

use crate::twins::application::{Application, Incident};
use crate::twins::history::History;
use crate::twins::ideal::ideal_s;
use crate::twins::input::{Record, arrived_by};
use crate::twins::oracles::handover_s;
use crate::twins::time::{micros, seconds};

/// An application is healthy if no record waits longer than this, plus its own batch time.
const HEALTHY_WAIT_S: f64 = 10.0;

/// A group has caught up when what has arrived takes no longer than this, plus its own batch time.
const CAUGHT_UP_S: f64 = 1.0;

pub(super) struct Truth {
    /// Whether the whole run is healthy.
    pub(super) is_healthy: bool,
    /// Whether the off twin has more than a healthy wait ahead of it.
    is_behind: bool,
    /// The seconds until it has caught up.
    off_s: f64,
    /// The ideal seconds, with one handover. No broker can move the records of a poll that has begun.
    split_s: f64,
}

/// Returns when a group has caught up, and the longest time that what had arrived took until then. `drained_s` says
/// when the records that have arrived by a time are all processed.
fn catch_up(from_s: f64, allowed_s: f64, drained_s: impl Fn(f64) -> f64) -> (f64, f64) {
    let mut now_s = from_s;
    let mut longest_s = 0.0_f64;
    loop {
        let takes_s = drained_s(now_s) - now_s;
        if takes_s <= allowed_s {
            return (now_s, longest_s);
        }
        longest_s = longest_s.max(takes_s);
        now_s += takes_s;
    }
}

/// Returns the records that were not begun by a time, as if none had arrived before it.
fn left_at(records: &[Record], history: &History, at_s: f64) -> Vec<Record> {
    let at = micros(at_s);
    let mut left = Vec::new();
    let mut new_ids = vec![None; records.len()];
    for (id, record) in records.iter().enumerate() {
        if history.processed[id].is_none_or(|processing| processing.began >= at) {
            new_ids[id] = Some(left.len() as u32);
            left.push(Record {
                arrival: record.arrival.max(at),
                previous: record.previous.and_then(|id| new_ids[id as usize]),
                ..*record
            });
        }
    }
    left
}

impl Truth {
    pub(super) fn at(application: &Application, records: &[Record], history: &History, at_s: f64) -> Self {
        let batch_time_s = application.batch_time_s();
        let allowed_s = CAUGHT_UP_S + batch_time_s;
        let (off_s, longest_s) = catch_up(at_s, allowed_s, |to_s| {
            seconds(history.drained(arrived_by(records, to_s)))
        });
        let left = left_at(records, history, at_s);
        let (ideal_s, _) = catch_up(at_s, allowed_s, |to_s| {
            at_s + ideal_s(application, &left, Incident { from_s: at_s, to_s })
        });
        let polled_s = seconds(history.group_log.polled_after(micros(at_s)));
        let longest_wait = history.waits(records, history.ended).last().copied();
        Self {
            is_healthy: seconds(longest_wait.unwrap_or(0)) <= HEALTHY_WAIT_S + batch_time_s,
            is_behind: longest_s > HEALTHY_WAIT_S + batch_time_s,
            off_s: off_s - at_s,
            split_s: ideal_s.max(polled_s) - at_s + handover_s(application, history),
        }
    }

    pub(super) fn gains(&self) -> bool {
        self.is_behind && self.off_s >= SPEEDUP_MIN * self.split_s
    }
}

impl fmt::Display for Truth {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = match (self.is_healthy, self.is_behind) {
            (true, _) => "healthy",
            (false, true) => "behind",
            (false, false) => "not behind then",
        };
        write!(
            out,
            "{state}; catches up in {:.0} s, ideally in {:.0} s",
            self.off_s, self.split_s
        )
    }
}
