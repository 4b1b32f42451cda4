//! Connections that are too many, that are not read from, or that end early: bounded, and no matter of others.

mod coordinator_lookups;

use std::time::Duration;

use crate::common::*;
use anabranch_wire::frame::encode_request;
use anabranch_wire::msg::*;
use tokio::io::AsyncWriteExt;

#[tokio::test]
async fn connections_beyond_the_limits_are_refused_and_others_go_on() {
    let server = TestServer::with(|config| config.limits.connections_per_ip_max = 3).await;
    let mut clients = Vec::new();
    for _ in 0..3 {
        let mut client = server.client().await;
        client.call(0, &ApiVersionsRequest::default()).await;
        clients.push(client);
    }
    server.client().await.expect_end().await;
    clients[0].call(0, &ApiVersionsRequest::default()).await;
    drop(clients.pop());
    soon(async {
        loop {
            let mut client = server.client().await;
            client
                .write(
                    &encode_request(1, None, &ApiVersionsRequest::default(), 0)
                        .unwrap()
                        .to_bytes(),
                )
                .await;
            if client.frame().await.is_some() {
                return;
            }
        }
    })
    .await;
}

#[tokio::test]
async fn a_flood_of_connections_is_refused_while_those_inside_are_served() {
    const FLOOD: u64 = 2_000;
    let server = TestServer::with(|config| config.limits.connections_max = 2).await;
    let mut clients = [server.client().await, server.client().await];
    clients[0].create_topic("t", 1, &[]).await;
    clients[1].call(0, &ApiVersionsRequest::default()).await;
    for number in 0..FLOOD {
        drop(server.client().await);
        if number % 100 == 0 {
            let answer = clients[0].produce("t", 0, batch(&["meanwhile"])).await;
            assert_eq!(answer.error_code, 0);
        }
    }
    let refused = || server.running.metrics().connections_refused.get();
    soon(async {
        while refused() < FLOOD {
            clients[1].call(0, &ApiVersionsRequest::default()).await;
        }
    })
    .await;
    assert_eq!(refused(), FLOOD);
}

#[tokio::test]
async fn a_client_that_reads_nothing_is_closed_and_holds_back_nobody() {
    let server = TestServer::with(|config| config.limits.write_timeout = Duration::from_millis(300)).await;
    let mut client = server.client().await;
    client.create_topic("t", 1, &[]).await;
    let large = "z".repeat(900_000);
    for _ in 0..10 {
        client.produce("t", 0, batch(&[&large])).await;
    }
    let mut deaf = server.client().await;
    let mut request = fetch("t", 0, 0, 0);
    request.max_bytes = i32::MAX;
    request.topics[0].partitions[0].partition_max_bytes = i32::MAX;
    for id in 0..50 {
        let frame = encode_request(id, None, &request, 12).unwrap().to_bytes();
        // The server stops reading at some point, and then closes.
        if deaf.stream.write_all(&frame).await.is_err() {
            break;
        }
    }
    soon(async {
        while server.running.metrics().connections_expelled.get() == 0 {
            client.produce("t", 0, batch(&["meanwhile"])).await;
        }
    })
    .await;
}

#[tokio::test]
async fn a_produce_behind_which_the_client_hangs_up_is_whole_or_not_at_all() {
    let server = TestServer::start().await;
    let mut client = server.client().await;
    client.create_topic("t", 1, &[]).await;
    let mut hasty = server.client().await;
    let frame = encode_request(1, None, &produce("t", 0, -1, batch(&["a", "b"])), 9)
        .unwrap()
        .to_bytes();
    hasty.write(&frame).await;
    hasty.stream.shutdown().await.unwrap();
    // What was complete is done, and even answered.
    assert!(hasty.frame().await.is_some());
    hasty.expect_end().await;
    let mut cut = server.client().await;
    cut.write(&frame[..frame.len() - 1]).await;
    cut.stream.shutdown().await.unwrap();
    cut.expect_end().await;
    assert_eq!(values(&client.fetch("t", 0, 0, 0).await), ["a", "b"]);
    assert_eq!(client.produce("t", 0, batch(&["c"])).await.base_offset, 2);
}
