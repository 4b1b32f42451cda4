//! Topics of the state that are deleted, or are a mirror's copies.

use anabranch_server::upstream::Checked;

use super::data_format::{format, upgraded};
use super::restrictions::{SHARDS, STATE, faults, until_both_serve};
use super::spread::{spreading, start_spreading};
use super::*;

const KEPT: &[(&str, &str)] = &[("retention.ms", "-1")];

async fn assert_rejected(kafka: &TestServer, words: &str) {
    let start = || start_spreading(node_config(), in_front_of(kafka.address()));
    let (first, second) = tokio::join!(start(), start());
    for started in [first, second] {
        let why = started.err().expect("the node serves").to_string();
        assert!(why.contains(words), "{why}");
    }
    let found = faults(kafka.address()).await;
    assert!(
        matches!(&found[..], [Checked::Error(text, _)] if text.contains(words)),
        "{found:?}"
    );
}

#[tokio::test]
async fn a_retired_state_topic_is_not_imported_again() {
    let kafka = kafka().await;
    let nodes = [spreading(&kafka).await, spreading(&kafka).await];
    until_both_serve(nodes.each_ref()).await;
    for node in nodes {
        node.shutdown().await;
    }
    let mut direct = kafka.client().await;
    direct.call(5, &request::delete_topic(SHARDS)).await;
    assert_rejected(&kafka, "which is gone").await;
    direct.create_topic(SHARDS, 4, KEPT).await;
    assert_rejected(&kafka, "which is gone").await;
    // A write on a version that this partition has not led to, as in the copy of a trimmed one.
    let later = format!("anbd\x01\x03{}", "\x01".repeat(24));
    direct.produce(SHARDS, 0, batch(&[&later])).await;
    assert_rejected(&kafka, "which is gone").await;
}

#[tokio::test]
async fn the_copy_of_a_trimmed_journal_is_not_taken_for_an_empty_one() {
    let kafka = kafka().await;
    let mut direct = kafka.client().await;
    direct.create_topic(STATE, 1, KEPT).await;
    let snapshot = format!("anbr\x01\x02\x03{}", "\x01".repeat(16));
    direct.produce(STATE, 0, batch(&[&snapshot])).await;
    assert_rejected(&kafka, "a copy").await;
}

#[tokio::test]
async fn a_single_node_restores_its_deleted_state_topic() {
    let kafka = upgraded().await;
    let mut direct = kafka.client().await;
    direct.create_topic("t", 1, &[]).await;
    let first = spreading(&kafka).await;
    let off = request::set_config(2, "t", "elastic.mode", "off");
    assert_eq!(
        client(&first).await.call(1, &off).await.responses[0].error_code,
        0
    );
    direct.call(5, &request::delete_topic(STATE)).await;
    until(async || direct.fetch(STATE, 0, 0, 0).await.high_watermark > 2).await;
    first.shutdown().await;
    let second = spreading(&kafka).await;
    assert_eq!(spread::get(&second, "overview").await["topics"][0]["mode"], "off");
    assert_eq!(format(&second).await, 7);
}
