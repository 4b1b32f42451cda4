//! Transaction markers and aborted batches are no unread records, on both back ends.

use std::net::SocketAddr;

use anabranch_wire::batch::BatchBuilder;

use crate::common::group::*;
use crate::common::*;
use crate::losses::on_both;
use crate::transactions::Producer;

const LAG: &str = "anabranch_group_lag_records";
const AGE: &str = "anabranch_group_lag_seconds";
const RETENTION: &str = "anabranch_group_retention_used_ratio";

/// A century: the transactions' records are of 1970, and must not be deleted.
const RETENTION_MS: &str = "3155760000000";

async fn metric(http: SocketAddr, name: &str) -> Option<f64> {
    let series = format!(r#"{name}{{consumergroup="g",topic="t"}} "#);
    let page = http_get(http, "/metrics").await;
    page.lines()
        .find_map(|line| line.strip_prefix(&series)?.parse().ok())
}

async fn until_caught_up(http: SocketAddr) {
    until(async || metric(http, LAG).await == Some(0.0)).await;
    assert_eq!(metric(http, AGE).await, Some(0.0));
    assert_eq!(metric(http, RETENTION).await, None);
    let health = http_get(http, "/api/v1/groups/g/health").await;
    assert!(health.contains(r#""unread":0,"#), "{health}");
}

async fn until_end_is(http: SocketAddr, offset: i64) {
    let series = format!("anabranch_topic_end_offsets{{topic=\"t\"}} {offset}\n");
    until(async || http_get(http, "/metrics").await.contains(&series)).await;
}

#[tokio::test]
async fn a_group_that_has_read_all_committed_records_has_no_lag_until_the_next_one() {
    on_both(async |address, http| {
        let mut admin = Client::connect(address).await;
        admin
            .create_topic("t", 1, &[("retention.ms", RETENTION_MS)])
            .await;
        let mut producer = Producer::start(&address, false, 900_000).await;
        producer.send("committed", 3).await;
        producer.end(true).await;
        let mut member = Member::enter(&address, LIBRDKAFKA).await;
        member.commit(3).await;
        member.client.fetch("t", 0, 0, 0).await;
        until_end_is(http, 4).await;
        until_caught_up(http).await;

        for _ in 0..20 {
            producer.send("aborted", 1).await;
        }
        until(async || metric(http, RETENTION).await > Some(0.5)).await;
        producer.end(false).await;
        until_end_is(http, 25).await;
        until_caught_up(http).await;

        let now_ms = std::time::UNIX_EPOCH.elapsed().unwrap().as_millis() as i64;
        let mut builder = BatchBuilder::new();
        builder.append(now_ms - 3_600_000, None, None, &[]);
        admin.produce("t", 0, builder.finish().unwrap()).await;
        until(async || {
            metric(http, AGE)
                .await
                .is_some_and(|age| (3_600.0..7_200.0).contains(&age))
        })
        .await;
        assert!(metric(http, LAG).await > Some(0.0));
        assert!(metric(http, RETENTION).await.unwrap() < 0.001);
    })
    .await;
}
