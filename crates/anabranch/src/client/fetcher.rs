//! Reads a few record batches at given offsets, outside any group, with `isolation.level=read_committed`.

use std::sync::Arc;
use std::time::Duration;

use anabranch_advice::{FETCHES_MAX, Fetched, Partition};
use anabranch_client::router::{Router, Target};
use anabranch_wire::ErrorCode;
use anabranch_wire::msg::FetchRequest;
use anabranch_wire::msg::fetch::{FetchPartition, FetchTopic};
use tokio::runtime::Runtime;

use super::Connection;
use crate::failure::Outcome;

const READ_COMMITTED: i8 = 1;

/// A client that reads several partitions at a time.
pub(crate) struct Fetcher {
    runtime: &'static Runtime,
    router: Arc<Router>,
    timeout: Duration,
}

impl Fetcher {
    pub(crate) fn new(connection: &Connection) -> Outcome<Self> {
        let router = Router::new(
            &connection.servers()?,
            connection.own_config()?,
            4..=12,
            FETCHES_MAX,
        );
        Ok(Self {
            runtime: super::runtime()?,
            router: Arc::new(router),
            timeout: connection.timeout(),
        })
    }

    /// Returns `bytes` of batches at each offset, of which the last may be cut off, or why they cannot be read.
    pub(crate) fn fetch(&self, places: &[(Partition, u64)], bytes: i32) -> Vec<Result<Fetched, String>> {
        let start = |(at, offset): (Partition, u64)| {
            let (router, timeout) = (Arc::clone(&self.router), self.timeout);
            self.runtime.spawn(async move {
                let fetched = fetch_one(&router, &at, offset as i64, bytes, timeout).await;
                fetched.inspect_err(|_| router.forget_leaders(&at.topic))
            })
        };
        let tasks = Vec::from_iter(places.iter().cloned().map(start));
        tasks
            .into_iter()
            .map(|task| self.runtime.block_on(task).map_err(|error| error.to_string())?)
            .collect()
    }
}

async fn fetch_one(
    router: &Router,
    at: &Partition,
    offset: i64,
    bytes: i32,
    timeout: Duration,
) -> Result<Fetched, String> {
    let leader = router.leaders(&[(&at.topic, at.index)]).await.pop();
    let leader = leader
        .ok_or("the partition has no leader")?
        .map_err(|failed| failed.error.to_string())?;
    let partition = FetchPartition {
        partition: at.index,
        fetch_offset: offset,
        partition_max_bytes: bytes,
        ..Default::default()
    };
    let request = FetchRequest {
        max_wait_ms: 500,
        min_bytes: 1,
        max_bytes: bytes,
        isolation_level: READ_COMMITTED,
        topics: vec![FetchTopic {
            topic: at.topic.clone(),
            partitions: vec![partition],
            ..Default::default()
        }],
        ..Default::default()
    };
    let response = router
        .call(Target::Broker(leader), 4..=12, &request, timeout)
        .await;
    let topics = response.map_err(|failed| failed.error.to_string())?.responses;
    let data = topics.into_iter().flat_map(|topic| topic.partitions).next();
    let data = data.ok_or("the broker returned nothing, as it does when a quota is exceeded")?;
    match ErrorCode::from_i16(data.error_code) {
        Some(ErrorCode::None) => Ok(Fetched {
            batches: data
                .records
                .map(|records| records.into_bytes().into())
                .unwrap_or_default(),
            aborted: data.aborted_transactions.unwrap_or_default(),
        }),
        Some(code) => Err(super::as_clause(code.meaning())),
        None => Err(format!("error {}", data.error_code)),
    }
}
