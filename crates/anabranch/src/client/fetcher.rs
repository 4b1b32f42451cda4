//! Reads a few record batches at given offsets, outside any group.

use std::sync::Arc;
use std::time::Duration;

use anabranch_client::router::{Router, Target};
use anabranch_wire::ErrorCode;
use anabranch_wire::msg::FetchRequest;
use anabranch_wire::msg::fetch::{FetchPartition, FetchTopic};
use tokio::runtime::Runtime;

use super::{Connection, TopicPartition};
use crate::failure::Outcome;

/// A client that reads several partitions at a time.
pub(crate) struct Fetcher {
    runtime: &'static Runtime,
    router: Arc<Router>,
    timeout: Duration,
}

impl Fetcher {
    /// The most requests in flight.
    pub(crate) const REQUESTS_MAX: usize = 8;

    /// The bytes that one request asks for. A broker returns a larger first batch whole.
    pub(crate) const BYTES: i32 = 16 << 10;

    pub(crate) fn new(connection: &Connection) -> Outcome<Self> {
        let router = Router::new(
            &connection.servers()?,
            connection.own_config()?,
            4..=12,
            Self::REQUESTS_MAX,
        );
        Ok(Self {
            runtime: super::runtime()?,
            router: Arc::new(router),
            timeout: connection.timeout(),
        })
    }

    /// Returns the batches at each offset, of which the last may be cut off, or why they cannot be read.
    pub(crate) fn fetch(&self, places: &[(TopicPartition, i64)]) -> Vec<Result<Vec<u8>, String>> {
        let start = |(at, offset)| {
            let (router, timeout) = (Arc::clone(&self.router), self.timeout);
            self.runtime.spawn(async move {
                let fetched = fetch_one(&router, &at, offset, timeout).await;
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
    at: &TopicPartition,
    offset: i64,
    timeout: Duration,
) -> Result<Vec<u8>, String> {
    let leader = router.leaders(&[(&at.topic, at.partition)]).await.pop();
    let leader = leader
        .ok_or("the partition has no leader")?
        .map_err(|failed| failed.error.to_string())?;
    let partition = FetchPartition {
        partition: at.partition,
        fetch_offset: offset,
        partition_max_bytes: Fetcher::BYTES,
        ..Default::default()
    };
    let request = FetchRequest {
        max_wait_ms: 500,
        min_bytes: 1,
        max_bytes: Fetcher::BYTES,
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
        Some(ErrorCode::None) => Ok(data
            .records
            .map(|records| records.into_bytes().into())
            .unwrap_or_default()),
        Some(code) => Err(super::as_clause(code.meaning())),
        None => Err(format!("error {}", data.error_code)),
    }
}
