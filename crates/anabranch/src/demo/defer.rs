//! `anabranch demo --mode defer`: a group comes back after an outage, and one member reads the new records first.
//!
//! ```text
//! log   [ backlog: written first ) boundary [ new records: a steady stream, until the deferral ends )
//!         the other members                   the keeper
//! ```
//!
//! A key has no order across the boundary. So the oracle takes its records on the two sides for those of two keys.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::channel;
use std::time::{Duration, Instant};

use anabranch_server::admin::model::DeferRequest;
use serde::Serialize;

use super::journal::{Clock, Delivered};
use super::member::{Common, Member};
use super::oracle::{self, Delivery, Verdict, Written};
use super::place::{Made, Place};
use super::workload::Workload;
use super::{Args, backlog};
use crate::client::{AdminApi, TopicPartition};
use crate::failure::{Failure, Outcome};
use crate::output::{self, Format, grouped};

/// How long the other members work on the backlog, unless `--records` is given.
const BACKLOG_TIME: Duration = Duration::from_secs(20);

/// The stream keeps the keeper busy for one part in so many of its time.
const STREAM_DIVISOR: u32 = 4;

/// The shortest time between two new records.
const STREAM_INTERVAL_MIN: Duration = Duration::from_millis(10);

/// The stream ends after so many records, even if the deferral has not.
const STREAM_RECORDS_MAX: u32 = 100_000;

/// How often the broker is asked for the two lags.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);

/// The demo gives up when the lag has not fallen for so long.
const PATIENCE: Duration = Duration::from_secs(90);

#[derive(Serialize)]
struct Report {
    broker: String,
    topic: String,
    group: String,
    cost_us: u64,
    interrupted: bool,
    /// The records before the boundary.
    backlog: u32,
    /// The time from the start of the members until they had processed the backlog.
    backlog_ms: u64,
    new_records: usize,
    /// The new records that were processed before the last record of the backlog.
    ahead_of_backlog: usize,
    /// The time from the writing of a new record until its processing began.
    median_wait_ms: u64,
    longest_wait_ms: u64,
    /// Whether the boundary has gone by itself.
    ended: bool,
    verdict: Verdict,
}

/// What stays the same while the demo runs.
struct Incident<'a> {
    place: &'a Place,
    api: &'a AdminApi,
    /// The backlog, and after it the new records.
    workload: &'a Workload,
    backlog: u32,
    format: Format,
    interrupted: &'a Arc<AtomicBool>,
}

pub(super) fn run(args: &Args, format: Format) -> Outcome {
    if args.input.path.is_some() {
        return Err(Failure::usage("--input does not go with --mode defer")
            .hint("that mode writes new records for as long as the backlog lasts"));
    }
    if args.members < 2 {
        return Err(Failure::usage("--mode defer needs --members 2 or more")
            .hint("one member reads the new records, and the others read the backlog"));
    }
    let each = BACKLOG_TIME.as_micros() / u128::from(args.cost_us.max(100));
    let default = u32::try_from((each * u128::from(args.members - 1)).clamp(1, 2_000_000));
    let backlog = args.records.or(default.ok()).unwrap_or(1);
    let workload = Workload::drawn(backlog + STREAM_RECORDS_MAX, args.keys, args.zipf);
    let interrupted = crate::interrupt::flag()?;
    let place = Place::open(args, &Made::ENABLED)?;
    let api = place.api.as_ref().ok_or_else(|| {
        Failure::usage("a deferral is started through the administration API, and none is known")
            .hint("--admin http://HOST:PORT names it")
    });
    let played = api.and_then(|api| {
        let incident = Incident {
            place: &place,
            api,
            workload: &workload,
            backlog,
            format,
            interrupted: &interrupted,
        };
        incident.play(args)
    });
    let closed = place.close();
    let report = played?;
    match format {
        Format::Json => output::print_json(&report)?,
        Format::Text => output::print(&report.text())?,
    }
    closed?;
    super::judge(&report.verdict, report.interrupted)?;
    if !report.ended {
        return Err(Failure::failed(
            "the backlog was processed, and the deferral has not ended",
        ));
    }
    Ok(())
}

impl Incident<'_> {
    fn say(&self, text: &str) -> Outcome {
        match self.format {
            Format::Text => output::print(text),
            Format::Json => Ok(()),
        }
    }

    fn is_interrupted(&self) -> bool {
        self.interrupted.load(Ordering::Relaxed)
    }

    fn play(&self, args: &Args) -> Outcome<Report> {
        let place = self.place;
        self.say(&format!(
            "{} at {}: group {} was down, and has a backlog of {} records in one partition of {}.\n",
            place.title(),
            place.address(),
            place.group,
            grouped(self.backlog),
            place.topic
        ))?;
        let writer = backlog::Writer::open(place, self.workload)?;
        writer.write(0..self.backlog, self.interrupted)?;
        if self.is_interrupted() {
            return Err(Failure::failed("interrupted"));
        }
        self.defer()?;
        let common = Common {
            clock: Clock::start(),
            cost: Duration::from_micros(args.cost_us),
            client: args.client,
            protocol: args.protocol(),
            delivered: Arc::new(Delivered::new(self.workload.len())),
            // The roles say more than the members' assignments.
            tell: channel().0,
        };
        let started = (1..=args.members).map(|number| Member::start(number, place, &common));
        let mut members = started.collect::<Outcome<Vec<_>>>()?;
        let mut sent_us = Vec::new();
        let ended = self.stream(&writer, &common, &members, &mut sent_us)?;
        members.iter().for_each(Member::leave);
        members.iter_mut().try_for_each(Member::join)?;
        let deliveries = members.iter().flat_map(|member| member.journal.deliveries());
        Ok(self.report(args, &Vec::from_iter(deliveries), &sent_us, ended))
    }

    /// Does what an operator would: defers the group's backlog.
    fn defer(&self) -> Outcome {
        let group = &self.place.group;
        let admin = self.place.admin()?;
        let partition = TopicPartition {
            topic: self.place.topic.clone(),
            partition: 0,
        };
        let committed = admin.commit(group, &[(partition, 0)])?;
        let committed =
            committed.and_then(|all| all.into_iter().find_map(|one| one.error).map_or(Ok(()), Err));
        committed.map_err(|error| error.failure(&format!("commit an offset for group \"{group}\"")))?;
        let request = DeferRequest {
            keepers: Some(1),
            min_lag: Some(1),
            cancel: false,
            execute: true,
        };
        let deferral = self.api.defer(group, request, PATIENCE, self.format)?;
        self.say(&format!(
            "\n$ anabranch group defer {group} --keepers 1 --execute\nWarning: {}\n\n\
             The members start, and new records arrive all the time. Both lags count a record until it is\n\
             committed, which happens once a second.\n",
            deferral.warning
        ))
    }

    /// Writes new records until the deferral ends, and waits until all are processed. `sent_us` gets the moment at which
    /// each was written. Returns whether the deferral has ended.
    fn stream(
        &self,
        writer: &backlog::Writer<'_>,
        common: &Common,
        members: &[Member],
        sent_us: &mut Vec<u64>,
    ) -> Outcome<bool> {
        let interval = (common.cost * STREAM_DIVISOR).max(STREAM_INTERVAL_MIN);
        let began = Instant::now();
        let mut report_at = began;
        let mut progress_at = began;
        let mut least_lag = u64::MAX;
        let mut has_ended = false;
        while !self.is_interrupted() && !members.iter().any(Member::has_ended) {
            let sent = sent_us.len() as u32;
            if !has_ended && sent < STREAM_RECORDS_MAX && began.elapsed() >= interval * sent {
                sent_us.push(common.clock.now_us());
                writer.send(self.backlog + sent)?;
                continue;
            }
            if !has_ended && Instant::now() >= report_at {
                report_at += REPORT_INTERVAL;
                has_ended = self.show_lags(began.elapsed())?;
            }
            // The stream goes on while the backlog is stalled, so only a lag that falls is progress.
            let lag = u64::from(self.backlog + sent).saturating_sub(common.delivered.count());
            if lag < least_lag {
                least_lag = lag;
                progress_at = Instant::now();
            }
            if (has_ended && lag == 0) || progress_at.elapsed() > PATIENCE + 2 * common.cost {
                break;
            }
            std::thread::sleep(STREAM_INTERVAL_MIN / 2);
        }
        writer.flush()?;
        Ok(has_ended)
    }

    /// Prints a line with both lags. Returns whether the deferral has ended.
    fn show_lags(&self, elapsed: Duration) -> Outcome<bool> {
        let deferral = self.api.deferral(&self.place.group)?;
        let count = |role: &str| {
            deferral
                .members
                .iter()
                .filter(|member| member.role == role)
                .count() as u64
        };
        let state = if deferral.is_active() {
            format!(
                "backlog {:>9} with {}; new records {:>5} with {}",
                grouped(deferral.backlog),
                output::plural(count("backlog"), "member"),
                grouped(deferral.new_records),
                output::plural(count("keeper"), "keeper")
            )
        } else {
            "the backlog is gone, and the deferral has ended by itself".to_owned()
        };
        self.say(&format!("{:>4} s  {state}\n", elapsed.as_secs()))?;
        Ok(!deferral.is_active())
    }

    fn report(&self, args: &Args, deliveries: &[Delivery], sent_us: &[u64], ended: bool) -> Report {
        let written = &self.workload.written[..self.backlog as usize + sent_us.len()];
        let sides = by_side(written, self.backlog as usize, self.workload.key_count());
        let mut verdict = oracle::check(&sides, deliveries, &BTreeMap::new());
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
            cost_us: args.cost_us,
            interrupted: self.is_interrupted(),
            backlog: self.backlog,
            backlog_ms: backlog_us / 1_000,
            new_records: sent_us.len(),
            ahead_of_backlog: began_us.values().filter(|at_us| **at_us < backlog_us).count(),
            median_wait_ms: waits_ms.get(waits_ms.len() / 2).copied().unwrap_or(0),
            longest_wait_ms: waits_ms.last().copied().unwrap_or(0),
            ended,
            verdict,
        }
    }
}

/// Returns the records with a key of its own for the new records of each of the `keys` keys.
fn by_side(written: &[Written], backlog: usize, keys: u32) -> Vec<Written> {
    let mut in_backlog = vec![0; keys as usize];
    for record in &written[..backlog] {
        in_backlog[record.key as usize] += 1;
    }
    let new = written[backlog..].iter().map(|record| Written {
        key: keys + record.key,
        seq: record.seq - in_backlog[record.key as usize],
    });
    written[..backlog].iter().copied().chain(new).collect()
}

impl Report {
    fn text(&self) -> String {
        format!(
            "{}            (a key counts once before the boundary, and once from it on)\n\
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
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_new_records_of_a_key_are_numbered_as_another_key() {
        let record = |(key, seq)| Written { key, seq };
        let written = [(0, 0), (1, 0), (0, 1), (0, 2), (1, 1), (0, 3)].map(record);
        let expected = [(0, 0), (1, 0), (0, 1), (2, 0), (3, 0), (2, 1)].map(record);
        assert_eq!(by_side(&written, 3, 2), expected);
    }
}
