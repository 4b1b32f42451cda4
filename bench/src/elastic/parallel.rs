//! Confluent's Parallel Consumer in key order, in the place of a split group.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::sync::mpsc::channel;
use std::thread;
use std::time::Duration;

use anabranch_testkit::Process;
use anyhow::{Context, Result, ensure};

use super::Site;
use super::backlog::Backlog;
use super::share::delivery;
use super::verdict::Delivery;
use crate::broker::{Places, parallel_consumer_jars};
use crate::drive::admin::Admin;

/// Records without work that come first, so that the JVM has compiled the library.
const WARM_UP_RECORDS: u32 = 60_000;
const LIMIT: Duration = Duration::from_secs(300);

/// Drains a backlog with a group of `processes`, once that group is stable and warm. Returns how many records each
/// key has, and the deliveries.
pub(super) fn drain(
    places: &Places,
    site: &Site<'_>,
    topic: &str,
    processes: u32,
    backlog: Backlog,
) -> Result<(Vec<u32>, Vec<Delivery>)> {
    let classes = places.work.join("classes");
    let classpath = format!("{}:{}/*", classes.display(), parallel_consumer_jars()?.display());
    let compiled = Command::new("javac")
        .args(["-proc:none", "-cp", &classpath, "-d"])
        .arg(&classes)
        .arg(concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/parallel/ParallelDrain.java"
        ))
        .status()
        .context("cannot start javac")?;
    ensure!(compiled.success(), "javac ended with {compiled}");
    Admin::connect(site.address())?.create_topic(topic, 1, &[])?;

    let ((output, input), mut java) = (std::io::pipe()?, Command::new("setpriv"));
    java.args([
        "--pdeathsig",
        "KILL",
        "java",
        "-Xms512m",
        "-Xmx512m",
        "-XX:+UseParallelGC",
        "-cp",
        &classpath,
    ])
    .args([
        "-Dorg.slf4j.simpleLogger.defaultLogLevel=error",
        "ParallelDrain",
        site.address(),
        topic,
    ])
    .args([WARM_UP_RECORDS, backlog.records].map(|records| records.to_string()))
    .stdin(Stdio::null())
    .stdout(input);
    let _running: Vec<Process> = (0..processes)
        .map(|_| Process::spawn(&mut java))
        .collect::<Result<_>>()?;
    drop(java);
    let (sender, lines) = channel();
    thread::spawn(move || {
        BufReader::new(output)
            .lines()
            .map_while(Result::ok)
            .try_for_each(|line| sender.send(line))
    });
    let until = |word: &str| -> Result<Vec<Delivery>> {
        let mut deliveries = Vec::new();
        loop {
            let line = lines
                .recv_timeout(LIMIT)
                .with_context(|| format!("Parallel Consumer did not report `{word}`"))?;
            if line == word {
                return Ok(deliveries);
            }
            deliveries.push(delivery(&line).with_context(|| format!("Parallel Consumer printed `{line}`"))?);
        }
    };
    (0..processes).try_for_each(|_| until("joined").map(drop))?;
    Backlog {
        records: WARM_UP_RECORDS,
        ..backlog
    }
    .write(site.address(), topic)?;
    until("warm")?;
    Ok((backlog.write(site.address(), topic)?, until("done")?))
}
