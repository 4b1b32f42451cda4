//! Members of a share group that drain a backlog, each in a thread. They acknowledge a response with their next fetch.

use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anabranch_peer::Acknowledgement::Accept;
use anabranch_peer::{Connection, ShareMember};
use anyhow::{Context, Result, anyhow, ensure};

use super::backlog::identity;
use super::verdict::Delivery;

const LIMIT: Duration = Duration::from_secs(120);

/// The default of the Java client's `max.poll.records`.
pub(super) const POLL_RECORDS: i32 = 500;

/// A group and its work.
#[derive(Clone, Copy)]
pub(super) struct Job<'a> {
    pub(super) address: &'a str,
    pub(super) topic: &'a str,
    pub(super) settings: &'a [(&'a str, &'a str)],
    pub(super) members: u32,
    pub(super) poll_records: i32,
    pub(super) cost: Duration,
}

pub(super) struct Crew<'a> {
    job: Job<'a>,
    members: Vec<ShareMember>,
}

/// Runs `work` for each item in a thread of its own.
fn each<I: Send, T: Send>(
    items: impl Iterator<Item = I>,
    work: impl Fn(I) -> Result<T> + Sync,
) -> Result<Vec<T>> {
    thread::scope(|scope| {
        let threads = Vec::from_iter(items.map(|item| scope.spawn(|| work(item))));
        threads
            .into_iter()
            .map(|thread| thread.join().map_err(|_| anyhow!("a member panicked"))?)
            .collect()
    })
}

impl<'a> Crew<'a> {
    /// Returns when all members have partitions. None has fetched yet.
    pub(super) fn join(job: Job<'a>, group: &str) -> Result<Self> {
        let settings = [job.settings, &[("share.auto.offset.reset", "earliest")]].concat();
        Connection::open(job.address, "bench")?.configure_group(group, &settings)?;
        let mut members = each(0..job.members, |number| {
            Ok(ShareMember::join(job.address, group, job.topic, number)?)
        })?;
        if job.poll_records == POLL_RECORDS {
            members.iter_mut().for_each(ShareMember::take_whole_batches);
        }
        Ok(Self { job, members })
    }

    /// Works until `records` records of the keys from `first_key` on are done. Times count from this call.
    pub(super) fn drain(&mut self, records: u32, first_key: u32) -> Result<Vec<Delivery>> {
        let (job, began, done) = (self.job, Instant::now(), AtomicU64::new(0));
        let now_us = || began.elapsed().as_micros() as u64;
        let journals = each((0..).zip(&mut self.members), |(number, member)| {
            let (mut journal, mut acknowledged, mut held) = (Vec::new(), Vec::new(), Vec::new());
            while done.load(Ordering::Relaxed) < records.into() {
                ensure!(
                    began.elapsed() < LIMIT,
                    "only {done:?} of {records} records were delivered"
                );
                let is_confirmed = member.poll(&acknowledged, job.poll_records, |one, record| {
                    held.push((one, record.value.and_then(identity)));
                })?;
                ensure!(is_confirmed, "the broker has rejected an acknowledgement");
                acknowledged.clear();
                let start_us = now_us();
                thread::sleep(job.cost * held.len() as u32);
                let (done_us, mut counted) = (now_us(), 0);
                for (one, found) in held.drain(..) {
                    let (key, seq) = found.context("a record is not of the backlog")?;
                    journal.push(Delivery {
                        member: number,
                        key,
                        seq,
                        start_us,
                        done_us,
                    });
                    acknowledged.push((one, Accept));
                    counted += u64::from(key >= first_key);
                }
                done.fetch_add(counted, Ordering::Relaxed);
            }
            Ok(journal)
        })?;
        Ok(journals.concat())
    }
}
