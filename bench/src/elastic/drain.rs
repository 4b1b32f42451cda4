//! E2: a backlog in one partition, drained by 1, 2, 4 and 8 members, each record taking a millisecond; beside it, Kafka
//! with the same members on 1, 8 and 64 fixed partitions, as a share group, and with Parallel Consumer.
//!
//! All members start at once on a group that has never read the topic, so a division has to wait for the first member's
//! first commits. Time counts from the first record begun to the last one done.

use super::api::decisions;
use super::backlog::{Backlog, Keys};
use super::crew::{Crew, Job, Protocol};
use super::join::{COMMIT_INTERVAL, COST};
use super::verdict::{Delivery, Verdict, check};
use super::{Handover, Site, Stage, parallel, share};
use crate::case::Numbers;
use crate::say;
use anyhow::{Result, ensure};
use std::time::Duration;

/// Members of the largest group.
const MEMBERS: u32 = 8;

/// Work a member, in a drain of [`MEMBERS`] members.
fn records_a_member(stage: Stage<'_>) -> u32 {
    if stage.quick { 15_000 } else { 25_000 }
}

/// How long a drain may take beyond what one member alone would need.
const LIMIT: Duration = Duration::from_secs(30);

/// What a drain achieved.
struct Drained {
    records_per_second: f64,
    verdict: Verdict,
}

pub(super) fn run(stage: Stage<'_>, numbers: &mut Numbers, cpu: &mut f64) -> Result<()> {
    if stage.contender.is_kafka() {
        return kafka(stage, numbers, cpu);
    }
    let one = (Keys::Uniform, Handover::Revoke);
    let alone = drain(
        &Site::start(stage, cpu)?,
        "e2",
        one,
        1,
        1,
        records_a_member(stage) / 2,
    )?
    .records_per_second;
    numbers.insert("e2_1.records_s".into(), alone);
    let sizes: &[u32] = if stage.quick { &[MEMBERS] } else { &[2, 4, MEMBERS] };
    let (mut again, mut breaks) = (0, 0);
    for &handover in stage.handovers {
        for &members in sizes {
            for (keys, name) in [(Keys::Uniform, "uniform"), (Keys::Zipf, "zipf")] {
                let name = format!("e2{}_{name}_{members}", handover.infix());
                say(&format!("  {name}"));
                let records = records_a_member(stage) * members;
                let done = drain(
                    &Site::start(stage, cpu)?,
                    "e2",
                    (keys, handover),
                    1,
                    members,
                    records,
                )?;
                again += done.verdict.again;
                breaks += done.verdict.order_breaks;
                let speed_up = done.records_per_second / alone;
                numbers.insert(format!("{name}.speed_up"), speed_up);
                numbers.insert(format!("{name}.share_of_n"), speed_up / f64::from(members));
                numbers.insert(format!("{name}.records_s"), done.records_per_second);
                if (members, handover) == (MEMBERS, Handover::Revoke) {
                    // The same number under the name of what it is compared with.
                    let others: &[&str] = match keys {
                        Keys::Zipf => &[
                            "partitions_1",
                            "partitions_8",
                            "partitions_64",
                            "share_group",
                            "parallel_zipf",
                        ],
                        _ => &["parallel_1", "parallel_8"],
                    };
                    for other in others {
                        numbers.insert(format!("e2_{other}.records_s"), done.records_per_second);
                    }
                }
            }
        }
    }
    numbers.insert("e2.again".into(), again as f64);
    numbers.insert("e2.order_breaks".into(), breaks as f64);
    Ok(())
}

/// Measures all rivals on one Kafka. The share group's warm-up comes first.
fn kafka(stage: Stage<'_>, numbers: &mut Numbers, cpu: &mut f64) -> Result<()> {
    let (site, all) = (Site::start(stage, cpu)?, records_a_member(stage) * MEMBERS);
    let mut measure = |name: &str, run: &dyn Fn(&str) -> Result<Drained>| -> Result<()> {
        if stage.scale.has(name) {
            say(&format!("  {name}"));
            let done = run(name)?;
            numbers.insert(format!("{name}.records_s"), done.records_per_second);
            numbers.insert(format!("{name}.again"), done.verdict.again as f64);
            numbers.insert(format!("{name}.order_breaks"), done.verdict.order_breaks as f64);
        }
        Ok(())
    };
    measure("e2_share_group", &|topic| {
        site.topic(share::WARM_UP_TOPIC, Backlog::new(all, Keys::Zipf))?;
        let (written, limit) = (
            site.topic(topic, Backlog::new(all, Keys::Zipf))?,
            LIMIT + COST * all / MEMBERS,
        );
        judge(
            &written,
            share::drain(stage.places, site.address(), topic, (MEMBERS, all), limit)?,
        )
    })?;
    for partitions in [1, 8, 64] {
        // One partition has one reader, whose rate does not need the whole backlog to be seen.
        let records = if partitions == 1 { all / 16 } else { all };
        measure(&format!("e2_partitions_{partitions}"), &|topic| {
            drain(
                &site,
                topic,
                (Keys::Zipf, Handover::Revoke),
                partitions,
                MEMBERS,
                records,
            )
        })?;
    }
    for (name, processes, keys) in [
        ("e2_parallel_1", 1, Keys::Uniform),
        ("e2_parallel_8", MEMBERS, Keys::Uniform),
        ("e2_parallel_zipf", 1, Keys::Zipf),
    ] {
        measure(name, &|topic| {
            let (written, deliveries) =
                parallel::drain(stage.places, &site, topic, processes, Backlog::new(all, keys))?;
            judge(&written, deliveries)
        })?;
    }
    Ok(())
}

/// Drains a new topic with a group of the same name.
fn drain(
    site: &Site<'_>,
    name: &str,
    (keys, handover): (Keys, Handover),
    partitions: u16,
    members: u32,
    records: u32,
) -> Result<Drained> {
    let backlog = Backlog {
        partitions,
        ..Backlog::new(records, keys)
    };
    let written = site.topic_under(handover, name, backlog)?;
    let mut crew = Crew::new(Job {
        address: site.address().into(),
        group: name.into(),
        topic: name.into(),
        protocol: Protocol::Consumer,
        cost: COST,
        commit_interval: Some(COMMIT_INTERVAL),
    });
    for _ in 0..members {
        crew.join()?;
    }
    let limit = LIMIT + COST * records * 2;
    // Records that come again are counted as well, so the number alone does not say that all were there.
    let mut complete = false;
    while !complete {
        let wanted = u64::from(records).max(crew.delivered() + 1);
        let more = crew.wait(
            if crew.delivered() < u64::from(records) {
                limit
            } else {
                Duration::from_millis(500)
            },
            |crew| crew.delivered() >= wanted,
        )?;
        let deliveries = crew.members.iter().flat_map(|member| member.journal.deliveries());
        complete = check(&written, deliveries.collect()).lost == 0;
        ensure!(
            more || complete,
            "{members} members did not drain {records} records"
        );
    }
    if !site.broker.contender.is_kafka() {
        say_decisions(site, &crew)?;
    }
    judge(&written, crew.finish()?)
}

/// Prints what the planner decided, in seconds from the first record.
fn say_decisions(site: &Site<'_>, crew: &Crew) -> Result<()> {
    let first_us = crew.members.iter().filter_map(|one| one.journal.first_us()).min();
    let mut words = Vec::new();
    for decision in decisions(&site.broker.http()?, "e2")? {
        let at_us = crew.clock.of_wall_ms(decision.time_ms) as f64 - first_us.unwrap_or(0) as f64;
        if !decision.to.is_empty() {
            words.push(format!("{} at {:.1} s", decision.kind, at_us / 1e6));
        }
    }
    if !words.is_empty() {
        say(&format!("    {}", words.join(", ")));
    }
    Ok(())
}

fn judge(written: &[u32], deliveries: Vec<Delivery>) -> Result<Drained> {
    let begun_us = deliveries.iter().map(|one| one.start_us).min().unwrap_or(0);
    let done_us = deliveries.iter().map(|one| one.done_us).max().unwrap_or(0);
    let verdict = check(written, deliveries);
    ensure!(verdict.lost == 0, "{} records were not delivered", verdict.lost);
    let done = Drained {
        records_per_second: verdict.delivered as f64 * 1e6 / (done_us - begun_us).max(1) as f64,
        verdict,
    };
    say(&format!("    {:.0} records/s", done.records_per_second));
    Ok(done)
}
