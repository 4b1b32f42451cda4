//! Joins the adoptions of new topics. Each takes four requests, and those of many clients that start at once would keep
//! Kafka from responding to the nodes' heartbeats.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use anabranch_core::ids::TopicId;
use anabranch_wire::ErrorCode;
use tokio::sync::watch;

use super::{Host, Shard, topics};
use crate::{Failure, lock};

/// How long a batch waits for the earlier ones, which may be waiting for a silent broker.
const WAIT_MAX: Duration = Duration::from_millis(500);

/// The id and the number of partitions of topics, by name.
pub(super) type News = BTreeMap<String, (TopicId, usize)>;

type Outcome = Option<Result<(), Failure>>;

#[derive(Default)]
pub(super) struct Batches {
    /// The batch that has not begun.
    next: Mutex<Option<(News, watch::Receiver<Outcome>)>>,
    running: watch::Sender<usize>,
}

/// Brings topics into the state, together with those of other requests.
pub(super) async fn adopt(shard: &Shard<impl Host>, news: News) -> Result<(), Failure> {
    let mut outcome = {
        let mut next = lock(&shard.adoptions.next);
        let (all, outcome) = next.get_or_insert_with(|| {
            let (report, outcome) = watch::channel(None);
            shard.spawn(run(shard.clone(), report));
            (News::new(), outcome)
        });
        all.extend(news);
        outcome.clone()
    };
    let found = outcome
        .wait_for(Option::is_some)
        .await
        .ok()
        .and_then(|found| found.clone());
    found.unwrap_or(Err(Failure::Rejected(ErrorCode::NotLeaderOrFollower)))
}

async fn run(shard: Shard<impl Host>, report: watch::Sender<Outcome>) {
    let batches = &shard.adoptions;
    let idle = async { drop(batches.running.subscribe().wait_for(|count| *count == 0).await) };
    shard.runtime.within(WAIT_MAX, idle).await;
    let news = lock(&batches.next)
        .take()
        .map(|(news, _)| news)
        .unwrap_or_default();
    batches.running.send_modify(|count| *count += 1);
    report.send_replace(Some(topics::add_all(&shard, news).await));
    batches.running.send_modify(|count| *count -= 1);
}
