//! An ordering key holds only in the topics and Protobuf messages on which it was tried.

use std::net::SocketAddr;

use anabranch_core::cursor::SliceOffset;
use anabranch_wire::batch::BatchBuilder;

use crate::common::group::*;
use crate::common::*;
use crate::divided::{RECORDS, until_split};
use crate::losses::on_both;

const REJECTED: &str = "until it has an entry of its own";
const SECOND_MESSAGE: &str = "second Protobuf message";

async fn set(client: &mut Client, name: &str, value: &str) {
    let response = client.call(1, &request::set_config(32, "g", name, value)).await;
    assert_eq!(response.responses[0].error_code, 0);
}

/// Writes records of 50 keys, each with the field `id`.
async fn write_documents(client: &mut Client, topic: &str, id: fn(i64) -> i64) {
    client.create_topic(topic, 1, &[]).await;
    let mut batch = BatchBuilder::new();
    for number in 0..RECORDS {
        let key = (number % 50).to_string();
        let value = format!(r#"{{"id":{}}}"#, id(number));
        batch.append(0, Some(key.as_bytes()), Some(value.as_bytes()), &[]);
    }
    let produced = client.produce(topic, 0, batch.finish().unwrap()).await;
    assert_eq!(produced.error_code, 0);
}

/// Enables the group, and returns two members. The first has `t`, and has committed in each of the `topics`.
async fn two_members(server: SocketAddr, topics: &[&str], committed: i64) -> [Member; 2] {
    enable(&server).await;
    let mut first = Member::enter(&server, LIBRDKAFKA).await;
    assert_eq!(first.position().await, Some(-1));
    for topic in topics {
        first.client.fetch(topic, 0, committed, 0).await;
        first.commit_in(topic, committed).await;
    }
    let second = first.admit(&server).await;
    [first, second]
}

/// Lets the members follow the broker until `group explain` has some words. Fails if one of them gets a slice first.
async fn stay_unsplit_until(members: &mut [Member; 2], committed: i64, http: SocketAddr, words: &str) {
    until(async || {
        let is_said = http_get(http, "/api/v1/groups/g/health").await.contains(words);
        for member in members.iter_mut() {
            if member.position().await == Some(committed) {
                member.client.fetch("t", 0, committed, 0).await;
            }
            member.follow().await;
            let position = member.position().await.and_then(SliceOffset::from_wire);
            assert_eq!(position.and_then(SliceOffset::slice), None);
        }
        is_said
    })
    .await;
}

#[tokio::test]
async fn a_sign_keeps_an_untried_topic_unsplit_until_it_has_an_entry_whatever_was_accepted() {
    on_both(async |address, http| {
        let mut client = Client::connect(address).await;
        write_documents(&mut client, "orders", |number| number % 500).await;
        write_documents(&mut client, "t", |number| number % 499).await;
        set(&mut client, "elastic.order.by", "orders=value:/id;value:/id").await;
        set(&mut client, "elastic.accept", "co-partitioned,ordering-key").await;
        let mut members = two_members(address, &["orders", "t"], 0).await;
        stay_unsplit_until(&mut members, 0, http, REJECTED).await;

        let enabled = http_post(http, "/api/v1/groups/g/enable", "{}").await;
        assert_eq!(parts(&enabled).0, 200, "{enabled}");
        stay_unsplit_until(&mut members, 0, http, REJECTED).await;

        set(
            &mut client,
            "elastic.order.by",
            "orders=value:/id;t=key;value:/id",
        )
        .await;
        until_split(members, 0).await;
    })
    .await;
}

#[tokio::test]
async fn an_untried_topic_without_a_sign_is_split() {
    on_both(async |address, _| {
        let mut client = Client::connect(address).await;
        for topic in ["orders", "t"] {
            write_documents(&mut client, topic, |number| number % 25).await;
        }
        set(&mut client, "elastic.order.by", "value:/id").await;
        until_split(two_members(address, &["orders", "t"], 0).await, 0).await;
    })
    .await;
}

/// Nothing is stored about the messages, as in a group of release 0.9.0.
#[tokio::test]
async fn a_second_message_is_not_approved_although_the_group_has_passed_the_first() {
    on_both(async |address, http| {
        let mut client = Client::connect(address).await;
        client.create_topic("t", 1, &[]).await;
        for indexes in [&[0][..], &[2, 2]] {
            let mut batch = BatchBuilder::new();
            for number in 0..RECORDS {
                let id = format!("{:03}", number % 500);
                let value = [&[0_u8, 0, 0, 0, 1][..], indexes, &[10, 3], id.as_bytes()].concat();
                batch.append(0, None, Some(&value), &[]);
            }
            client.produce("t", 0, batch.finish().unwrap()).await;
        }
        set(&mut client, "elastic.order.by", "t=value:#1").await;
        let committed = RECORDS + 100;
        let mut members = two_members(address, &["t"], committed).await;
        stay_unsplit_until(&mut members, committed, http, SECOND_MESSAGE).await;
    })
    .await;
}
