//! E14: what a producer notices of scrapes and snapshots on a broker with 100,000 partitions and 10,000 groups.
//!
//! Records are due by a schedule, and time counts from when one was due. The broker writes snapshots by itself, so the
//! seconds in which it did are left out of the quiet time.

use super::api::scrape;
use super::{Site, Stage, quantile};
use crate::case::Numbers;
use crate::drive::admin::Admin;
use crate::drive::bytes::Produce;
use crate::drive::now_ms;
use anabranch_peer::Connection;
use anabranch_wire::batch::BatchBuilder;
use anabranch_wire::msg::{OffsetCommitRequest, offset_commit};
use anyhow::{Context, Result, anyhow, ensure};
use std::ffi::OsString;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

const TOPICS: i32 = 1_000;
const PARTITIONS_PER_TOPIC: i32 = 100;
const GROUPS: i32 = 10_000;
/// So that each partition has one.
const OFFSETS_PER_GROUP: i32 = 10;

const RECORDS_PER_SECOND: u32 = 500;
const SECOND: Duration = Duration::from_secs(1);
/// Most seconds that either part may take to get what it needs.
const SECONDS_MAX: usize = 120;

pub(super) fn run(stage: Stage<'_>, numbers: &mut Numbers, cpu: &mut f64) -> Result<()> {
    let site = Site::start(stage, cpu)?;
    populate(site.address())?;
    let (http, snapshots) = (site.broker.http()?, stage.places.data().join("snapshots"));
    let seconds = if stage.quick { 10 } else { 30 };
    let mut producer = Producer::connect(site.address())?;

    let mut quiet = Vec::new();
    for _ in 0..SECONDS_MAX {
        let before = newest(&snapshots)?;
        let times_ms = producer.second()?;
        match newest(&snapshots)? == before {
            true => quiet.push(times_ms),
            // It may have been begun in the second before.
            false => drop(quiet.pop()),
        }
        if quiet.len() > seconds {
            break;
        }
    }
    ensure!(
        quiet.len() > seconds,
        "there were no {seconds} seconds without a snapshot"
    );
    quiet.pop();

    let is_over = AtomicBool::new(false);
    let busy = thread::scope(|scope| {
        let scraper = scope.spawn(|| -> Result<()> {
            while !is_over.load(Ordering::Relaxed) {
                let begin = Instant::now();
                scrape(&http)?;
                thread::sleep(SECOND.saturating_sub(begin.elapsed()));
            }
            Ok(())
        });
        let busy = until_a_snapshot(&mut producer, &snapshots, seconds);
        is_over.store(true, Ordering::Relaxed);
        scraper.join().map_err(|_| anyhow!("the scraper panicked"))??;
        busy
    })?;

    let (quiet, busy) = (
        quantile(&mut quiet.concat(), 0.99),
        quantile(&mut busy.concat(), 0.99),
    );
    numbers.insert("e14.quiet_p99_ms".into(), quiet);
    numbers.insert("e14.busy_p99_ms".into(), busy);
    numbers.insert("e14.to_quiet".into(), busy / quiet);
    Ok(())
}

/// Produces for at least so many seconds, and until a snapshot was written meanwhile.
fn until_a_snapshot(producer: &mut Producer, snapshots: &Path, seconds: usize) -> Result<Vec<Vec<f64>>> {
    let (before, mut all) = (newest(snapshots)?, Vec::new());
    while all.len() < seconds || newest(snapshots)? == before {
        ensure!(all.len() < SECONDS_MAX, "no snapshot was written");
        all.push(producer.second()?);
    }
    Ok(all)
}

fn newest(snapshots: &Path) -> Result<Option<OsString>> {
    let files =
        std::fs::read_dir(snapshots).with_context(|| format!("cannot list {}", snapshots.display()))?;
    Ok(files.flatten().map(|file| file.file_name()).max())
}

fn topic_name(number: i32) -> String {
    format!("topic-{number:04}")
}

fn populate(address: &str) -> Result<()> {
    let mut admin = Admin::connect(address)?;
    for topic in 0..TOPICS {
        admin.create_topic(&topic_name(topic), PARTITIONS_PER_TOPIC, &[])?;
    }
    let mut connection = Connection::open(address, "e14")?;
    for group in 0..GROUPS {
        let first = group / TOPICS * OFFSETS_PER_GROUP;
        let partition = |partition_index| offset_commit::OffsetCommitRequestPartition {
            partition_index,
            ..Default::default()
        };
        let request = OffsetCommitRequest {
            group_id: format!("group-{group:05}"),
            generation_id_or_member_epoch: -1,
            topics: vec![offset_commit::OffsetCommitRequestTopic {
                name: topic_name(group % TOPICS),
                partitions: (first..first + OFFSETS_PER_GROUP).map(partition).collect(),
                ..Default::default()
            }],
            ..Default::default()
        };
        let response = connection.call(8, &request)?;
        for one in response.topics.iter().flat_map(|topic| &topic.partitions) {
            ensure!(
                one.error_code == 0,
                "committing an offset: error {}",
                one.error_code
            );
        }
    }
    Ok(())
}

/// Sends one record of 1,000 bytes at a time.
struct Producer {
    connection: Admin,
    frame: Vec<u8>,
    /// Where the error code is in a response.
    error_at: usize,
    due: Instant,
}

impl Producer {
    fn connect(address: &str) -> Result<Self> {
        let mut batch = BatchBuilder::new();
        batch.append(now_ms(), None, Some(&[b'x'; 1_000]), &[]);
        let topic = topic_name(0);
        Ok(Self {
            connection: Admin::connect(address)?,
            frame: Produce::new(&topic, &batch.finish()?, -1).frame,
            error_at: 4 + 2 + topic.len() + 4 + 4,
            due: Instant::now(),
        })
    }

    /// Sends the records of one second, and returns the milliseconds until each was acknowledged.
    fn second(&mut self) -> Result<Vec<f64>> {
        let one = |_| {
            self.due += SECOND / RECORDS_PER_SECOND;
            thread::sleep(self.due.saturating_duration_since(Instant::now()));
            let response = self.connection.call(self.frame.clone())?;
            let error = response.get(self.error_at..self.error_at + 2);
            ensure!(error == Some(&[0, 0]), "producing failed: error {error:?}");
            Ok(self.due.elapsed().as_secs_f64() * 1e3)
        };
        (0..RECORDS_PER_SECOND).map(one).collect()
    }
}
