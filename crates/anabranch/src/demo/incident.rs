//! What the modes `defer` and `tenants` share: a backlog that is written first, and a stream of records that must not wait
//! for it.
//!
//! ```text
//! log   [ backlog: written first ) [ the stream: steady, until the backlog is gone )
//!         the other members          the keepers
//! ```

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::channel;
use std::time::{Duration, Instant};

use serde::Serialize;

use super::journal::{Clock, Delivered};
use super::member::{Common, Member};
use super::oracle::{self, Delivery, Verdict, Written};
use super::place::Place;
use super::workload::Workload;
use super::{Args, backlog};
use crate::client::{AdminApi, TopicPartition};
use crate::failure::{Failure, Outcome};
use crate::output::{self, Format, grouped};

/// How long the backlog lasts, unless `--records` is given.
const BACKLOG_TIME: Duration = Duration::from_secs(20);

/// The stream keeps one keeper busy for one part in so many of its time.
const STREAM_DIVISOR: u32 = 4;

/// The shortest time between two records of the stream.
const STREAM_INTERVAL_MIN: Duration = Duration::from_millis(10);

/// The stream ends after so many records, even if the backlog has not.
pub(super) const STREAM_RECORDS_MAX: u32 = 100_000;

/// How often the broker is asked for the two lags.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);

/// The demo gives up when the lag has not fallen for so long.
pub(super) const PATIENCE: Duration = Duration::from_secs(90);

#[derive(Serialize)]
pub(super) struct Report {
    broker: String,
    topic: String,
    group: String,
    cost_us: u64,
    pub(super) interrupted: bool,
    /// The records that were written first.
    backlog: u32,
    /// The time from the start of the members until they had processed the backlog.
    backlog_ms: u64,
    /// The records of the stream.
    new_records: usize,
    /// Those of them that were processed before the last record of the backlog.
    ahead_of_backlog: usize,
    /// The time from the writing of such a record until its processing began.
    median_wait_ms: u64,
    longest_wait_ms: u64,
    /// Whether the broker has given the keepers up by itself.
    pub(super) ended: bool,
    /// In the mode `tenants`: whether the broker has set a key apart.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) was_loud: Option<bool>,
    pub(super) verdict: Verdict,
}

/// What stays the same while the demo runs.
pub(super) struct Incident<'a> {
    pub(super) args: &'a Args,
    pub(super) place: &'a Place,
    /// The backlog, and after it the stream.
    pub(super) workload: &'a Workload,
    pub(super) backlog: u32,
    pub(super) format: Format,
    pub(super) interrupted: &'a Arc<AtomicBool>,
}

/// What the members have done.
pub(super) struct Played {
    deliveries: Vec<Delivery>,
    /// The moment at which each record of the stream was written.
    sent_us: Vec<u64>,
    ended: bool,
}

/// What the broker says of the two lags.
pub(super) struct Status {
    pub(super) line: String,
    pub(super) has_ended: bool,
}

/// Checks the flags of a mode, and returns the records of a backlog that so many members read.
pub(super) fn backlog_size(args: &Args, mode: &str, readers: u32) -> Outcome<u32> {
    if args.input.path.is_some() {
        return Err(Failure::usage(format!("--input does not go with --mode {mode}"))
            .hint("that mode writes new records for as long as the backlog lasts"));
    }
    if args.members < 2 {
        return Err(Failure::usage(format!("--mode {mode} needs --members 2 or more"))
            .hint("one member reads the new records, and another the backlog"));
    }
    let each = BACKLOG_TIME.as_micros() / u128::from(args.cost_us.max(100));
    let default = u32::try_from((each * u128::from(readers)).clamp(1, 2_000_000));
    Ok(args.records.or(default.ok()).unwrap_or(1))
}

impl Incident<'_> {
    pub(super) fn say(&self, text: &str) -> Outcome {
        match self.format {
            Format::Text => output::print(text),
            Format::Json => Ok(()),
        }
    }

    pub(super) fn api(&self) -> Outcome<&AdminApi> {
        self.place.api.as_ref().ok_or_else(|| {
            Failure::usage("this mode needs the administration API, and none is known")
                .hint("--admin http://HOST:PORT names it")
        })
    }

    fn is_interrupted(&self) -> bool {
        self.interrupted.load(Ordering::Relaxed)
    }

    /// Writes the backlog, and commits the group's offset at its start.
    pub(super) fn write_backlog(&self) -> Outcome<backlog::Writer<'_>> {
        let writer = backlog::Writer::open(self.place, self.workload)?;
        writer.write(0..self.backlog, self.interrupted)?;
        if self.is_interrupted() {
            return Err(Failure::failed("interrupted"));
        }
        let group = &self.place.group;
        let partition = TopicPartition {
            topic: self.place.topic.clone(),
            partition: 0,
        };
        let committed = self.place.admin()?.commit(group, &[(partition, 0)])?;
        let committed =
            committed.and_then(|all| all.into_iter().find_map(|one| one.error).map_or(Ok(()), Err));
        committed.map_err(|error| error.failure(&format!("commit an offset for group \"{group}\"")))?;
        Ok(writer)
    }

    /// Starts the members, writes the stream until `status` has ended, and waits until all records are processed. `status`
    /// gets the number of records that are not.
    pub(super) fn play(
        &self,
        writer: &backlog::Writer<'_>,
        mut status: impl FnMut(u64) -> Outcome<Status>,
    ) -> Outcome<Played> {
        let args = self.args;
        let common = Common {
            clock: Clock::start(),
            cost: Duration::from_micros(args.cost_us),
            client: args.client,
            protocol: args.protocol(),
            delivered: Arc::new(Delivered::new(self.workload.len())),
            // The roles say more than the members' assignments.
            tell: channel().0,
        };
        let started = (1..=args.members).map(|number| Member::start(number, self.place, &common));
        let mut members = started.collect::<Outcome<Vec<_>>>()?;
        let mut sent_us = Vec::new();
        let interval = (common.cost * STREAM_DIVISOR).max(STREAM_INTERVAL_MIN);
        let began = Instant::now();
        let mut report_at = began;
        let mut progress_at = began;
        let mut least_lag = u64::MAX;
        let mut ended = false;
        while !self.is_interrupted() && !members.iter().any(Member::has_ended) {
            let sent = sent_us.len() as u32;
            if !ended && sent < STREAM_RECORDS_MAX && began.elapsed() >= interval * sent {
                sent_us.push(common.clock.now_us());
                writer.send(self.backlog + sent)?;
                continue;
            }
            let lag = u64::from(self.backlog + sent).saturating_sub(common.delivered.count());
            if !ended && Instant::now() >= report_at {
                report_at += REPORT_INTERVAL;
                let status = status(lag)?;
                self.say(&format!("{:>4} s  {}\n", began.elapsed().as_secs(), status.line))?;
                ended = status.has_ended;
            }
            // The stream goes on while the backlog is stalled, so only a lag that falls is progress.
            if lag < least_lag {
                least_lag = lag;
                progress_at = Instant::now();
            }
            if (ended && lag == 0) || progress_at.elapsed() > PATIENCE + 2 * common.cost {
                break;
            }
            std::thread::sleep(STREAM_INTERVAL_MIN / 2);
        }
        writer.flush()?;
        members.iter().for_each(Member::leave);
        members.iter_mut().try_for_each(Member::join)?;
        let deliveries = members.iter().flat_map(|member| member.journal.deliveries());
        Ok(Played {
            deliveries: deliveries.collect(),
            sent_us,
            ended,
        })
    }

    /// Returns the records that were written.
    pub(super) fn written(&self, played: &Played) -> &[Written] {
        &self.workload.written[..self.backlog as usize + played.sent_us.len()]
    }

    /// Checks the deliveries against `written`, and measures the waits of the stream.
    pub(super) fn report(&self, played: &Played, written: &[Written]) -> Report {
        let Played {
            deliveries, sent_us, ..
        } = played;
        let mut verdict = oracle::check(written, deliveries, &BTreeMap::new());
        if self.is_interrupted() {
            verdict = verdict.interrupted();
        }
        let of_backlog = deliveries.iter().filter(|one| one.record < self.backlog);
        let backlog_us = of_backlog.map(|one| one.done_us).max().unwrap_or(0);
        let mut began_us = BTreeMap::new();
        for delivery in deliveries.iter().filter(|one| one.record >= self.backlog) {
            let first = began_us.entry(delivery.record - self.backlog).or_insert(u64::MAX);
            *first = delivery.start_us.min(*first);
        }
        let wait_ms = |(number, at_us): (&u32, &u64)| {
            Some(at_us.saturating_sub(*sent_us.get(*number as usize)?) / 1_000)
        };
        let mut waits_ms = Vec::from_iter(began_us.iter().filter_map(wait_ms));
        waits_ms.sort_unstable();
        Report {
            broker: self.place.address().to_owned(),
            topic: self.place.topic.clone(),
            group: self.place.group.clone(),
            cost_us: self.args.cost_us,
            interrupted: self.is_interrupted(),
            backlog: self.backlog,
            backlog_ms: backlog_us / 1_000,
            new_records: sent_us.len(),
            ahead_of_backlog: began_us.values().filter(|at_us| **at_us < backlog_us).count(),
            median_wait_ms: waits_ms.get(waits_ms.len() / 2).copied().unwrap_or(0),
            longest_wait_ms: waits_ms.last().copied().unwrap_or(0),
            ended: played.ended,
            was_loud: None,
            verdict,
        }
    }
}

impl Report {
    /// Prints the result. `note` is a line below the counts, or empty.
    pub(super) fn print(&self, format: Format, note: &str) -> Outcome {
        if format == Format::Json {
            return output::print_json(self);
        }
        output::print(&format!(
            "{}{note}\
             backlog     {} records in {:.1} s\n\
             new records {}, of which {} did not wait for the end of the backlog\n\
             their wait  {} ms in the median; at most {} ms, with the start of the members\n{}",
            self.verdict.counts(),
            grouped(self.backlog),
            self.backlog_ms as f64 / 1e3,
            grouped(self.new_records as u64),
            grouped(self.ahead_of_backlog as u64),
            grouped(self.median_wait_ms),
            grouped(self.longest_wait_ms),
            self.verdict.faults()
        ))
    }
}
