//! Searches all partitions of a topic, one bounded step per request.
//!
//! The broker keeps no state: a response lists the offsets that remain, and the next request sends them back. A client
//! shows progress from them, and stops by not asking again. Each partition is scanned in offset order, forward or
//! backward, and the scan that is first by timestamp goes next.

mod escapes;
mod filter;
mod scan;

use std::cmp::Reverse;
use std::collections::{BTreeSet, BinaryHeap};
use std::sync::Arc;

use anabranch_core::cursor::SliceOffset;
use anabranch_core::limits::ADMIN_ANSWER_BYTES_MAX;
use anabranch_core::node::Node;
use anabranch_engine::slices::SourceError;
use axum::Json;
use axum::extract::{Path, State};

use super::durably::seen_is_durable;
use super::messages::{BYTES, BYTES_MAX, LIMIT, LIMIT_MAX, first_offset_at, read_off_worker, text_bytes};
use super::model::{SearchRange, SearchRequest, SearchResponse};
use super::routes::{Live, Rejection, bad_request};
use super::state::Admin;
use super::topics::{no_partition, no_topic};
use crate::broker::Broker;
pub use filter::Filter;
use scan::{Budget, PartitionScan, Query};

pub(super) async fn search(
    State(admin): State<Admin>,
    Live(broker): Live,
    Path(topic): Path<String>,
    Json(request): Json<SearchRequest>,
) -> Result<Json<SearchResponse>, Rejection> {
    let query = query_of(&admin, &topic, &request)?;
    let (mut scans, tail) = broker.with(|core| scans_of(core.node(), &topic, &request))?;
    let found = read_off_worker(Arc::clone(&broker), move |broker| {
        if let Some(time_ms) = request.time_ms {
            for scan in &mut scans {
                scan.offsets.start = first_offset_at(broker, scan.log, time_ms, scan.offsets.clone())?;
            }
        }
        merge(broker, &query, scans)
    });
    let found = found.await?;
    seen_is_durable(&broker).await?;
    Ok(Json(SearchResponse { tail, ..found }))
}

fn query_of(admin: &Admin, topic: &str, request: &SearchRequest) -> Result<Query, Rejection> {
    if request.offset.is_some() && request.time_ms.is_some() {
        return Err(bad_request("offset and time_ms exclude each other; give one").into());
    }
    if request.ranges.is_some()
        && (request.partition.is_some() || request.offset.or(request.time_ms).is_some())
    {
        return Err(bad_request("ranges excludes partition, offset and time_ms; leave them out").into());
    }
    let (limit, bytes_max) = (request.limit.unwrap_or(LIMIT), request.bytes.unwrap_or(BYTES));
    if !(1..=LIMIT_MAX).contains(&limit) {
        return Err(bad_request(&format!("limit is {limit}; it must be 1 to {LIMIT_MAX}")).into());
    }
    if bytes_max > BYTES_MAX {
        return Err(bad_request(&format!("bytes is {bytes_max}; it must be at most {BYTES_MAX}")).into());
    }
    Ok(Query {
        filter: Filter::of(request).map_err(|text| bad_request(&text))?,
        decoder: admin.decoder(topic),
        is_oldest_first: request.oldest_first,
        limit,
        bytes_max,
    })
}

/// Returns a scan for each range of the request, and the ranges that follow the open ones.
fn scans_of(
    node: &Node,
    name: &str,
    request: &SearchRequest,
) -> Result<(Vec<PartitionScan>, Vec<SearchRange>), Rejection> {
    let topic = node.topic_by_name(name).ok_or_else(|| no_topic(name))?;
    let open = |partition, start| SearchRange {
        partition,
        start,
        ..SearchRange::default()
    };
    let start = request.offset.unwrap_or(0);
    let ranges = match (&request.ranges, request.partition) {
        (Some(ranges), _) => ranges.clone(),
        (None, Some(partition)) => vec![open(partition, start)],
        (None, None) => (0..topic.partitions())
            .map(|partition| open(partition, start))
            .collect(),
    };
    let (mut scans, mut tail, mut seen) = (Vec::new(), Vec::new(), BTreeSet::new());
    for mut range in ranges {
        let log = topic.log(range.partition).and_then(|log| node.log(log));
        let log = log.ok_or_else(|| no_partition(name, range.partition))?;
        if !seen.insert(range.partition) {
            return Err(bad_request(&format!("ranges has partition {} twice", range.partition)).into());
        }
        if range.end.is_none() {
            tail.push(open(range.partition, log.high_watermark()));
        }
        for offset in std::iter::once(&mut range.start).chain(&mut range.end) {
            *offset = SliceOffset::log_offset(*offset, log.high_watermark()).unwrap_or(*offset);
        }
        scans.push(PartitionScan::new(log, range));
    }
    Ok((scans, tail))
}

/// Takes matches from the scans in timestamp order, until the response is full or the budget is spent.
fn merge(
    broker: &Broker,
    query: &Query,
    mut scans: Vec<PartitionScan>,
) -> Result<SearchResponse, SourceError> {
    let offsets_left = |scans: &[PartitionScan]| scans.iter().map(PartitionScan::offsets_left).sum::<u64>();
    // The smallest goes next. A scan that has seen no record yet could have the first of all.
    let turn = |index: usize, scan: &PartitionScan| {
        let time = scan.time_ms().map(|time| {
            if query.is_oldest_first {
                time
            } else {
                time.saturating_neg()
            }
        });
        (scan.offsets_left() > 0).then_some(Reverse((time, index)))
    };
    let before = offsets_left(&scans);
    let mut turns: BinaryHeap<_> = scans
        .iter()
        .enumerate()
        .filter_map(|(index, scan)| turn(index, scan))
        .collect();
    let (mut records, mut bytes, mut budget) = (Vec::new(), 0, Budget::default());
    while records.len() < query.limit && bytes < ADMIN_ANSWER_BYTES_MAX {
        let Some(Reverse((_, index))) = turns.pop() else {
            break;
        };
        let scan = &mut scans[index];
        match scan.take_match(query) {
            Some(record) => {
                bytes += text_bytes(&record.message);
                records.push(record);
            }
            None if budget.is_spent(query) => break,
            None => scan.advance(broker, query, &mut budget)?,
        }
        turns.extend(turn(index, scan));
    }
    Ok(SearchResponse {
        records,
        remaining: scans.iter().filter_map(PartitionScan::remaining).collect(),
        tail: Vec::new(),
        searched: before - offsets_left(&scans),
        unreadable_batches: budget.unreadable_batches,
        decode_error: budget.decode_error,
    })
}
