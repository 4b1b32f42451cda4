//! E13: bytes read for each byte delivered, when members of unequal speed drain a backlog that no cache holds.
//!
//! The metrics are scraped each second, since a scrape has the backlog counted.

use super::api::{counters, scrape};
use super::backlog::{Backlog, Keys};
use super::crew::{Crew, Job, Protocol};
use super::verdict::check;
use super::{Site, Stage};
use crate::case::Numbers;
use anyhow::{Result, ensure};
use std::time::{Duration, Instant};

/// 2 GB.
const RECORDS: u32 = 9_000_000;

/// Records a second of all members together. The fastest does 2.2 times as many as the slowest.
const RECORDS_PER_SECOND: f64 = 200_000.0;

const LIMIT: Duration = Duration::from_secs(600);

pub(super) fn run(stage: Stage<'_>, numbers: &mut Numbers, cpu: &mut f64) -> Result<()> {
    let records = if stage.quick { RECORDS / 3 } else { RECORDS };
    for members in [4, 8] {
        let site = Site::start(stage, cpu)?;
        let backlog = Backlog::new(records, Keys::Uniform);
        let written = site.topic_with("e13", backlog, &[("elastic.mode", "slices")])?;
        let http = site.broker.http()?;
        let mut crew = Crew::new(Job {
            address: site.address().into(),
            group: "e13".into(),
            topic: "e13".into(),
            protocol: Protocol::Consumer,
            cost: Duration::ZERO,
            commit_interval: Some(Duration::from_millis(500)),
        });
        let (begin, cpu_before) = (Instant::now(), site.broker.cpu_seconds());
        for member in 0..members {
            let to_mean = (1.0 + 1.2 * f64::from(member) / f64::from(members - 1)) / 1.6;
            crew.set_cost(Duration::from_secs_f64(
                f64::from(members) / RECORDS_PER_SECOND / to_mean,
            ));
            crew.join()?;
        }
        while !crew.wait(Duration::from_secs(1), |crew| {
            crew.delivered() >= u64::from(records)
        })? {
            ensure!(
                begin.elapsed() < LIMIT,
                "{members} members did not drain {records} records"
            );
            scrape(&http)?;
        }
        let (counted, cpu_s) = (counters(&http)?, site.broker.cpu_seconds() - cpu_before);
        let verdict = check(&written, crew.finish()?);
        ensure!(
            verdict.lost == 0 && verdict.order_breaks == 0,
            "{members} members: {verdict:?}"
        );
        let sent = counted.slice_delivered_bytes_total as f64;
        numbers.insert(
            format!("e13_{members}.read"),
            counted.slice_read_bytes_total as f64 / sent,
        );
        numbers.insert(format!("e13_{members}.cpu_s_per_gb"), cpu_s * 1e9 / sent);
    }
    Ok(())
}
