//! `anabranch demo --mode share`: a share group in key order, whose members fail at the first attempt of some records.
//!
//! Only accepted deliveries go to the oracle, so a record that overtakes a retry of its key shows as out of order.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anabranch_peer::Acknowledgement::{Accept, Release};
use anabranch_peer::{Connection, PeerError, ShareMember};
use anabranch_wire::batch::Record;
use serde::Serialize;

use super::member::Client;
use super::oracle::{self, Delivery, Verdict};
use super::place::{Made, Place};
use super::workload::Workload;
use super::{Args, backlog};
use crate::failure::{Failure, Outcome};
use crate::output::{self, Format, grouped};

const SETTINGS: [(&str, &str); 3] = [
    ("share.auto.offset.reset", "earliest"),
    ("elastic.share.order", "key"),
    ("elastic.share.retry.backoff.ms", "20"),
];

/// One record in so many fails at its first delivery.
const FAILING: u32 = 50;

/// The work of one poll, unless a single record takes longer.
const POLL_US: u64 = 200_000;

/// The longest work on a record: members do not renew their locks, which last 30 s.
const COST_US_MAX: u64 = 10_000_000;

/// Members stop after so long without an accepted record. The rest then counts as lost.
const PATIENCE: Duration = Duration::from_secs(60);

#[derive(Serialize)]
struct Report {
    broker: String,
    topic: String,
    group: String,
    cost_us: u64,
    seconds: f64,
    interrupted: bool,
    /// Deliveries that a member released.
    released: u64,
    /// The records that each member accepted.
    accepted: Vec<u64>,
    verdict: Verdict,
}

/// What the members have in common.
struct Crew<'a> {
    place: &'a Place,
    records: u64,
    cost_us: u64,
    began: Instant,
    confirmed: AtomicU64,
    released: AtomicU64,
    interrupted: &'a AtomicBool,
}

pub(super) fn run(args: &Args, format: Format) -> Outcome {
    let unsupported = [
        (args.client == Client::Librdkafka, "--client librdkafka"),
        (args.protocol.is_some(), "--protocol"),
        (args.connection.has_properties(), "-X or a file of properties"),
        (args.cost_us > COST_US_MAX, "--cost-us above 10000000"),
    ];
    if let Some((_, flag)) = unsupported.into_iter().find(|(is_asked, _)| *is_asked) {
        return Err(Failure::usage(format!("{flag} does not go with --mode share"))
            .hint("its members are the project's own client, without TLS, logins or lock renewal"));
    }
    let (workload, interrupted) = (super::workload(args, format)?, crate::interrupt::flag()?);
    let place = Place::open(
        args,
        &Made {
            settings: &[],
            partitions: Some(1),
        },
    )?;
    let played = play(args, &place, &workload, format, &interrupted);
    let unset = place.configure_group(&SETTINGS.map(|(name, _)| (name, None)));
    let closed = place.close().and(unset);
    let report = played?;
    match format {
        Format::Json => output::print_json(&report)?,
        Format::Text => output::print(&report.text())?,
    }
    closed?;
    super::judge(&report.verdict, report.interrupted)
}

fn play(
    args: &Args,
    place: &Place,
    workload: &Workload,
    format: Format,
    interrupted: &Arc<AtomicBool>,
) -> Outcome<Report> {
    let configured = Connection::open(place.address(), "demo")
        .and_then(|mut admin| admin.configure_group(&place.group, &SETTINGS));
    configured.map_err(|error| {
        Failure::failed(format!("cannot set up a share group in key order: {error}"))
            .hint("for a Kafka cluster, use --upstream")
    })?;
    if format == Format::Text {
        let members = output::plural(args.members.into(), "member");
        output::print(&super::introduction(place, workload))?;
        output::print(&format!(
            "Share group {} has {members}; a record takes {} us, and one in {FAILING} fails at first.\n",
            place.group, args.cost_us
        ))?;
    }
    backlog::write(place, workload, interrupted)?;
    let crew = &Crew {
        place,
        records: workload.len().into(),
        cost_us: args.cost_us,
        began: Instant::now(),
        confirmed: 0.into(),
        released: 0.into(),
        interrupted,
    };
    let journals = std::thread::scope(|scope| {
        let members = Vec::from_iter((1..=args.members).map(|number| scope.spawn(move || crew.work(number))));
        let ended = members.into_iter().map(|member| match member.join() {
            Ok(ended) => ended.map_err(|error| Failure::failed(format!("a member has failed: {error}"))),
            Err(_) => Err(Failure::failed("a member has panicked")),
        });
        ended.collect::<Outcome<Vec<_>>>()
    })?;
    let (deliveries, was_interrupted) = (journals.concat(), interrupted.load(Ordering::Relaxed));
    let verdict = oracle::check(&workload.written, &deliveries, &BTreeMap::new());
    let first_us = deliveries.iter().map(|one| one.start_us).min().unwrap_or(0);
    Ok(Report {
        broker: place.address().to_owned(),
        topic: place.topic.clone(),
        group: place.group.clone(),
        cost_us: args.cost_us,
        seconds: deliveries
            .iter()
            .map(|one| one.done_us - first_us)
            .max()
            .unwrap_or(0) as f64
            / 1e6,
        interrupted: was_interrupted,
        released: crew.released.load(Ordering::Relaxed),
        accepted: journals.iter().map(|journal| journal.len() as u64).collect(),
        verdict: if was_interrupted {
            verdict.interrupted()
        } else {
            verdict
        },
    })
}

/// Returns a record's position in the workload.
fn number_of(record: &Record<'_>) -> Option<u32> {
    let header = record
        .headers
        .flatten()
        .find(|header| header.key == backlog::HEADER.as_bytes())?;
    std::str::from_utf8(header.value?).ok()?.parse().ok()
}

impl Crew<'_> {
    fn now_us(&self) -> u64 {
        self.began.elapsed().as_micros() as u64
    }

    /// Runs one member until all records are finished, and returns those that it has accepted.
    fn work(&self, number: u32) -> Result<Vec<Delivery>, PeerError> {
        let mut member =
            ShareMember::join(self.place.address(), &self.place.group, &self.place.topic, number)?;
        let records_max = (POLL_US / self.cost_us.max(1)).clamp(1, 500) as i32;
        let (mut journal, mut unconfirmed, mut acknowledged) =
            (Vec::new(), Vec::<Delivery>::new(), Vec::new());
        let (mut confirmed, mut progress_at) = (0, Instant::now());
        while confirmed < self.records
            && progress_at.elapsed() < PATIENCE
            && !self.interrupted.load(Ordering::Relaxed)
        {
            let mut held = Vec::new();
            if member.poll(&acknowledged, records_max, |one, record| {
                held.push((one, number_of(record).unwrap_or(u32::MAX)));
            })? {
                unconfirmed
                    .iter_mut()
                    .for_each(|one| one.committed_us = Some(self.now_us()));
                self.confirmed
                    .fetch_add(unconfirmed.len() as u64, Ordering::Relaxed);
            }
            journal.append(&mut unconfirmed);
            acknowledged.clear();
            let start_us = self.now_us();
            std::thread::sleep(Duration::from_micros(self.cost_us * held.len() as u64));
            for (one, record) in held {
                if record % FAILING == 0 && one.delivery_count == 1 {
                    self.released.fetch_add(1, Ordering::Relaxed);
                    acknowledged.push((one, Release));
                } else {
                    unconfirmed.push(Delivery {
                        member: number,
                        record,
                        start_us,
                        done_us: self.now_us(),
                        committed_us: None,
                    });
                    acknowledged.push((one, Accept));
                }
            }
            if self.confirmed.load(Ordering::Relaxed) > confirmed {
                (confirmed, progress_at) = (self.confirmed.load(Ordering::Relaxed), Instant::now());
            }
        }
        member.leave()?;
        journal.append(&mut unconfirmed);
        Ok(journal)
    }
}

impl Report {
    fn text(&self) -> String {
        let rate = (self.verdict.delivered as f64 / self.seconds.max(1e-6)).round() as u64;
        format!(
            "{}retries     {} deliveries failed and were released\nmembers     accepted {}; together {} records/s\n{}",
            self.verdict.counts(),
            grouped(self.released),
            Vec::from_iter(self.accepted.iter().copied().map(grouped)).join(" + "),
            grouped(rate),
            self.verdict.faults()
        )
    }
}
