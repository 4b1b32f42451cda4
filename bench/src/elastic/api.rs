//! Anabranch's administration API, as far as it is needed here: decisions, lag and counters.

use anyhow::{Context, Result, ensure};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

const TIMEOUT: Duration = Duration::from_secs(60);

/// What was decided.
#[derive(Clone, Debug, Deserialize)]
pub(crate) struct Decision {
    pub(crate) time_ms: i64,
    pub(crate) kind: String,
    pub(crate) outcome: String,
    pub(crate) to: Vec<String>,
    text: String,
}

#[derive(Deserialize)]
struct Decisions {
    decisions: Vec<Decision>,
    next: Option<u64>,
}

#[derive(Deserialize)]
struct Group {
    partitions: Vec<Partition>,
}

#[derive(Deserialize)]
struct Partition {
    lag: Option<i64>,
}

/// What the broker has counted since it began.
#[derive(Clone, Copy, Debug, Deserialize)]
pub(crate) struct Counters {
    pub(crate) state_bytes_total: u64,
    pub(crate) slice_read_bytes_total: u64,
    pub(crate) slice_opened_bytes_total: u64,
    pub(crate) slice_delivered_bytes_total: u64,
}

/// The decisions about a group that changed something.
pub(crate) fn decisions(http: &str, group: &str) -> Result<Vec<Decision>> {
    let mut all = Vec::new();
    let mut after = 0;
    loop {
        let page: Decisions = get(http, &format!("/api/v1/decisions?group={group}&after={after}"))?;
        let empty = page.decisions.is_empty();
        all.extend(page.decisions.into_iter().filter(|one| one.outcome == "decided"));
        match page.next {
            Some(next) if !empty && next > after => after = next,
            _ => return Ok(all),
        }
    }
}

/// The last decisions and refusals about a group, for the message when something did not happen.
pub(crate) fn last_words(http: &str, group: &str) -> String {
    let page: Result<Decisions> = get(http, &format!("/api/v1/decisions?group={group}"));
    let texts = page.map(|page| {
        let last = page.decisions.iter().rev().take(5).rev();
        last.map(|one| format!("\n  {}", one.text)).collect()
    });
    texts.unwrap_or_else(|error| error.to_string())
}

/// Returns the records that a group has yet to commit.
pub(crate) fn lag(http: &str, group: &str) -> Result<i64> {
    let group: Group = get(http, &format!("/api/v1/groups/{group}"))?;
    Ok(group.partitions.iter().filter_map(|one| one.lag).sum())
}

/// The counters now.
pub(crate) fn counters(http: &str) -> Result<Counters> {
    get(http, "/api/v1/counters")
}

fn get<T: DeserializeOwned>(http: &str, path: &str) -> Result<T> {
    serde_json::from_str(&get_text(http, path)?).with_context(|| format!("GET {path} answers something else"))
}

/// Has the metrics made and sent.
pub(crate) fn scrape(http: &str) -> Result<()> {
    get_text(http, "/metrics").map(drop)
}

/// Returns the lines of `/metrics` that have a series.
pub(crate) fn series(http: &str) -> Result<Vec<String>> {
    let text = get_text(http, "/metrics")?;
    let series = text.lines().filter(|line| !line.starts_with('#'));
    Ok(series.map(str::to_owned).collect())
}

fn get_text(http: &str, path: &str) -> Result<String> {
    let mut body = String::new();
    open(http, path)?.read_to_string(&mut body)?;
    Ok(body)
}

/// Sends a request, and returns the body of its response. Repeats it after 503, as during a move between nodes.
pub(crate) fn open(http: &str, path: &str) -> Result<impl Read + use<>> {
    let began = Instant::now();
    loop {
        let mut stream = TcpStream::connect(http).with_context(|| format!("cannot connect to {http}"))?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        let request = format!("GET {path} HTTP/1.1\r\nHost: {http}\r\nConnection: close\r\n\r\n");
        stream.write_all(request.as_bytes())?;
        let mut reader = BufReader::new(stream);
        let mut response = String::new();
        while !response.ends_with("\r\n\r\n") {
            ensure!(
                reader.read_line(&mut response)? > 0,
                "GET {path}: no HTTP response"
            );
        }
        if response.starts_with("HTTP/1.1 200") {
            return Ok(reader);
        }
        reader.read_to_string(&mut response)?;
        let may_retry = response.starts_with("HTTP/1.1 503") && began.elapsed() < TIMEOUT;
        ensure!(may_retry, "GET {path}: {response}");
        let body = response.lines().last().unwrap_or_default();
        crate::say(&format!("GET {path} is repeated after {body}"));
        std::thread::sleep(Duration::from_secs(1));
    }
}
