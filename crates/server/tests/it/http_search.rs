//! Searching all partitions of a topic over HTTP.

use anabranch_server::admin::model::{FoundRecord, SearchResponse};
use anabranch_wire::batch::{BatchBuilder, Compression, HeaderField};
use serde_json::{Value, json};

use crate::common::*;

/// Whether a search is to find the record with this timestamp.
type IsMatch = fn(&i64) -> bool;

const PATH: &str = "/api/v1/topics/t/search";

async fn step(server: &TestServer, request: &Value) -> SearchResponse {
    let response = http_post(server.http(), PATH, &request.to_string()).await;
    let (status, body) = parts(&response);
    assert_eq!(status, 200, "{body}");
    serde_json::from_str(body).unwrap()
}

/// Runs a search to its end. Returns the records, the offsets searched, and the number of steps.
async fn search(server: &TestServer, mut request: Value) -> (Vec<FoundRecord>, u64, usize) {
    let (mut records, mut searched) = (Vec::new(), 0);
    for steps in 1..1_000 {
        let mut found = step(server, &request).await;
        records.append(&mut found.records);
        searched += found.searched;
        if found.remaining.is_empty() {
            return (records, searched, steps);
        }
        for start in ["partition", "offset", "time_ms"] {
            request[start] = Value::Null;
        }
        request["ranges"] = json!(found.remaining);
    }
    panic!("the search does not end");
}

async fn times(server: &TestServer, request: Value) -> Vec<i64> {
    let (records, ..) = search(server, request).await;
    records.iter().map(|record| record.message.time_ms).collect()
}

/// Produces a batch with a record for each timestamp n: key `k(n % 10)`, value `Wert-ä-n` and padding, a header if n % 7 is 0.
async fn fill(client: &mut Client, partition: i32, timestamps: impl Iterator<Item = i64>, padding: usize) {
    let mut builder = BatchBuilder::new();
    if partition == 1 {
        builder.compression(Compression::Zstd, None);
    }
    for n in timestamps {
        let (key, value) = (
            format!("k{}", n % 10),
            format!("Wert-ä-{n}.{}", "x".repeat(padding)),
        );
        let header = HeaderField {
            key: "trace",
            value: Some(key.as_bytes()),
        };
        let headers = Vec::from_iter((n % 7 == 0).then_some(header));
        builder.append(n, Some(key.as_bytes()), Some(value.as_bytes()), &headers);
    }
    assert_eq!(
        client
            .produce("t", partition, builder.finish().unwrap())
            .await
            .error_code,
        0
    );
}

#[tokio::test]
async fn pages_have_every_match_once_in_the_order_of_time() {
    let server = TestServer::with_http().await;
    let mut client = server.client().await;
    client.create_topic("t", 4, &[]).await;
    // Record n is in partition n % 3, in batches of 1, 25 and 100 records. Partition 3 stays empty.
    for (partition, size) in [(0, 1), (1, 25), (2, 100)] {
        let all: Vec<i64> = (0..300).filter(|n| n % 3 == i64::from(partition)).collect();
        for batch in all.chunks(size) {
            fill(&mut client, partition, batch.iter().copied(), 0).await;
        }
    }
    let cases: [(Value, IsMatch); 12] = [
        (json!({}), |_| true),
        (json!({"key": "K4"}), |n| n % 10 == 4),
        (json!({"key": "k", "exact_key": true}), |_| false),
        (json!({"key": "k4", "exact_key": true}), |n| n % 10 == 4),
        (json!({"value": "wert-Ä-1."}), |n| *n == 1),
        (json!({"value": "Wert-\\u00e4-1."}), |n| *n == 1),
        (json!({"header_name": "trace"}), |n| n % 7 == 0),
        (json!({"header_name": "trac"}), |_| false),
        (json!({"header_value": "K1", "key": "k"}), |n| n % 70 == 21),
        (json!({"partition": 1}), |n| n % 3 == 1),
        (json!({"offset": 90}), |n| *n >= 270),
        (json!({"time_ms": 200}), |n| *n >= 200),
    ];
    for (mut request, is_match) in cases {
        let mut expected: Vec<i64> = (0..300).filter(is_match).collect();
        for is_oldest_first in [true, false] {
            for limit in [7, 500] {
                (request["oldest_first"], request["limit"]) = (json!(is_oldest_first), json!(limit));
                assert_eq!(times(&server, request.clone()).await, expected, "{request}");
            }
            expected.reverse();
        }
    }

    let tail = step(&server, &json!({"limit": 1})).await.tail;
    fill(&mut client, 3, 300..302, 0).await;
    assert_eq!(times(&server, json!({"ranges": tail})).await, [301, 300]);
}

#[tokio::test]
async fn a_step_is_bounded_in_records_and_in_bytes() {
    let server = TestServer::with_http().await;
    let mut client = server.client().await;
    client.create_topic("t", 3, &[]).await;
    for first in (0..120_000).step_by(20_000) {
        fill(&mut client, 0, first..first + 20_000, 0).await;
    }
    // Two of these batches are more than one read.
    for n in 0..30 {
        fill(&mut client, 2, n..n + 1, 600_000).await;
    }
    for (partition, offsets) in [(0, 120_000), (2, 30)] {
        for is_oldest_first in [true, false] {
            let request = json!({"value": "-17.", "partition": partition, "oldest_first": is_oldest_first});
            let (records, searched, steps) = search(&server, request).await;
            assert_eq!(
                (records.len(), records[0].message.offset, searched),
                (1, 17, offsets)
            );
            assert!(steps > 1, "partition {partition} took one step");
        }
    }
}

#[tokio::test]
async fn a_wrong_search_is_rejected_with_its_cause() {
    let server = TestServer::with_http().await;
    server.client().await.create_topic("t", 1, &[]).await;
    let range = json!({"partition": 0, "start": i64::MIN, "end": i64::MAX});
    assert_eq!(
        step(&server, &json!({"ranges": [range]})).await,
        SearchResponse::default()
    );
    for (request, status, cause) in [
        (json!({"vaule": "x"}), 422, "vaule"),
        (json!({"limit": 0}), 400, "1 to 500"),
        (json!({"bytes": 1 << 20}), 400, "65536"),
        (json!({"value": "x".repeat(2_000)}), 400, "at most 1024"),
        (json!({"exact_key": true}), 400, "needs a key"),
        (json!({"offset": 1, "time_ms": 1}), 400, "give one"),
        (json!({"ranges": [range], "partition": 0}), 400, "excludes"),
        (json!({"ranges": [range, range]}), 400, "twice"),
        (json!({"partition": -1}), 404, "no partition -1"),
    ] {
        let response = http_post(server.http(), PATH, &request.to_string()).await;
        assert!(
            parts(&response).0 == status && response.contains(cause),
            "{request}: {response}"
        );
    }
}
