//! Upstream mode. A broker on its embedded log stands in for Kafka here; `compat` runs the same in front of Kafka itself.

mod abandoned_requests;
mod admin;
mod braked_parts;
mod brakes;
pub(crate) mod clocks;
mod crash_loops;
mod data_format;
mod defer_route;
mod dropped_topics;
mod empty_groups;
mod fitness;
pub(crate) mod groups;
mod journal;
mod kafka_settings;
mod late_changes;
pub(crate) mod link;
mod mirror;
mod new_coordinator;
mod owners;
mod pages;
mod passage;
mod reads;
mod records;
mod replicas;
mod requests;
mod restrictions;
mod silent_members;
pub(crate) mod spread;
mod standing;
mod start;
mod state_topics;
pub(crate) mod streams;
mod streams_kafka;
mod truncation;
mod writes;

use std::net::SocketAddr;
use std::time::Duration;

use anabranch_server::Config;
use anabranch_server::upstream::{Node, UpstreamConfig};
use anabranch_testkit::Wait;

use crate::common::*;

pub(crate) async fn kafka() -> TestServer {
    TestServer::with(|config| {
        config
            .broker
            .extend([("elastic.mode".to_owned(), "off".to_owned())]);
    })
    .await
}

pub(crate) fn in_front_of(kafka: SocketAddr) -> UpstreamConfig {
    UpstreamConfig {
        bootstrap: vec![kafka.to_string().parse().unwrap()],
        disk_bytes: 0,
        ..Default::default()
    }
}

pub(crate) fn node_config() -> Config {
    let mut config = Config {
        data_dir: std::env::temp_dir(),
        ..Config::default()
    }
    .listen("127.0.0.1:0");
    http_too(&mut config);
    config
}

pub(crate) async fn node(kafka: &TestServer) -> Node {
    Node::start(node_config(), in_front_of(kafka.address()))
        .await
        .unwrap()
}

pub(crate) async fn client(node: &Node) -> Client {
    Client::connect(node.endpoint()).await
}

/// Waits until group "g" has no member in Kafka. A placeholder must leave, so the deadline is before its session ends.
async fn until_group_is_empty(kafka: &TestServer) {
    let wait = Wait::begin("the group to have no member in Kafka").within(Duration::from_secs(50));
    bounded(wait, until(async || groups::members_in(kafka).await.is_empty())).await;
}

async fn metric(node: &Node, name: &str) -> f64 {
    find_metric(node, name).await.expect(name)
}

async fn find_metric(node: &Node, name: &str) -> Option<f64> {
    let page = http_get(node.http_address().unwrap(), "/metrics").await;
    let value = page
        .lines()
        .find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    value?.parse().ok()
}
