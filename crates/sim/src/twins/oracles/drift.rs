//! *Together*: how far the slices of a long backlog drift apart.
//!
//! After a forced release the group resumes at its slowest slice. So it repeats each processed record that comes
//! after an unprocessed one of the same partition. The run is sampled once a second.

use std::collections::BTreeMap;
use std::ops::Range;

use super::{LONG_BACKLOG_S, healthy_wait_s};
use crate::twins::application::Application;
use crate::twins::history::{History, percentile};
use crate::twins::input::Record;
use crate::twins::time::{Micros, micros, seconds};

/// A release must repeat less than so many seconds of the group's work, in this percentage of the time.
const REPEAT_MAX_S: f64 = 60.0;
const TIME_PERCENT: usize = 90;

/// The group's speed is its mean over so many seconds around a sample.
const SPEED_WINDOW_S: usize = 300;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(in crate::twins) enum Drift {
    /// No backlog was long enough, or no partition was assigned to several members.
    Unmeasured,
    /// One key has more work than an average member, so its slice must fall behind.
    HotKey,
    /// The seconds of the group's work that a release would repeat at most, in [`TIME_PERCENT`] of the time.
    Repeats(f64),
}

/// Returns for each second from 0 to `end` how many of the spans contain it.
fn count_by_second(end: Micros, spans: impl Iterator<Item = Range<Micros>>) -> Vec<i64> {
    let sample = |at: Micros| seconds(at.min(end)).ceil() as usize;
    let mut counts = vec![0; sample(end) + 1];
    for span in spans.filter(|span| !span.is_empty()) {
        counts[sample(span.start)] += 1;
        counts[sample(span.end)] -= 1;
    }
    let mut sum = 0;
    for count in &mut counts {
        sum += *count;
        *count = sum;
    }
    counts
}

fn has_hot_key(records: &[Record], members: usize) -> bool {
    let mut work = BTreeMap::<_, Micros>::new();
    for record in records {
        *work.entry((record.partition, record.key)).or_default() += record.cost;
    }
    let per_member = work.values().sum::<Micros>() / members as Micros;
    work.values().any(|of_key| *of_key > per_member)
}

impl Drift {
    pub(super) fn of(application: &Application, records: &[Record], history: &History) -> Self {
        if history.shared_until().is_none() {
            return Self::Unmeasured;
        }
        let end = history.ended;
        let healthy = micros(healthy_wait_s(application));
        let overdue =
            (0..records.len()).map(|id| records[id].arrival + healthy..history.processing(id).began);
        let overdue = count_by_second(end, overdue);
        let done = count_by_second(end, history.processed.iter().flatten().map(|it| it.ended..end));
        let mut earlier_done = vec![0; application.partitions as usize];
        let ahead = records.iter().enumerate().filter_map(|(id, record)| {
            let all_done = &mut earlier_done[record.partition as usize];
            *all_done = history.processing(id).ended.max(*all_done);
            Some(history.processed[id]?.ended..*all_done)
        });
        let ahead = count_by_second(end, ahead);
        let samples = Vec::from_iter(0..overdue.len());
        let backlogs = samples.split(|second| overdue[*second] == 0);
        let mut repeats_s = Vec::new();
        for backlog in backlogs.filter(|backlog| backlog.len() as f64 >= LONG_BACKLOG_S) {
            let last_window = backlog.len() - 1 - SPEED_WINDOW_S;
            for (nth, second) in backlog.iter().enumerate() {
                let from = backlog[nth.saturating_sub(SPEED_WINDOW_S / 2).min(last_window)];
                let processed = (done[from + SPEED_WINDOW_S] - done[from]).max(1);
                repeats_s.push(ahead[*second] as f64 * SPEED_WINDOW_S as f64 / processed as f64);
            }
        }
        repeats_s.sort_by(f64::total_cmp);
        match percentile(&repeats_s, TIME_PERCENT) {
            None => Self::Unmeasured,
            Some(_) if has_hot_key(records, application.members) => Self::HotKey,
            Some(repeat_s) => Self::Repeats(repeat_s),
        }
    }

    pub(super) fn violation(self) -> Option<String> {
        match self {
            Self::Repeats(repeat_s) if repeat_s >= REPEAT_MAX_S => Some(format!(
                "in {} % of the backlog's time a forced release would repeat {repeat_s:.0} s of work or more",
                100 - TIME_PERCENT
            )),
            _ => None,
        }
    }
}
