//! Nodes that share the work have one set of users and rules, which also holds for requests that they pass to each other.

use anabranch_core::security::AuthorizerSettings;
use anabranch_core::security::Operation::{Describe, Read};
use anabranch_core::security::ResourceType::Topic;
use anabranch_server::upstream::{Auth, Node, UpstreamConfig};
use anabranch_wire::msg::DescribeUserScramCredentialsRequest;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

use super::http::basic;
use super::relayed::{file, with_sasl};
use super::secured::{PASSWORD, ann_at, grant};
use crate::common::*;
use crate::upstream::spread::{leaders, start_spreading};
use crate::upstream::{client, in_front_of, kafka, node_config};

async fn status_for_ann(node: &Node, path: &str) -> u16 {
    let request = format!(
        "GET /api/v1/{path} HTTP/1.1\r\nHost: localhost\r\n{}\r\n",
        basic(PASSWORD)
    );
    let mut stream = TcpStream::connect(node.http_address().unwrap()).await.unwrap();
    stream.write_all(request.as_bytes()).await.unwrap();
    parts(&Box::pin(hear(&mut stream, |text| text.contains("\r\n\r\n"))).await).0
}

#[tokio::test]
async fn a_right_that_one_node_grants_or_revokes_applies_at_the_other() {
    let (kafka, users) = (kafka().await, file(&format!("ann={PASSWORD}")));
    kafka.client().await.create_topic("t", 1, &[]).await;
    kafka.client().await.produce("t", 0, batch(&["secret"])).await;
    let start = async || {
        let mut config = node_config().listen_secured("127.0.0.1:0", with_sasl());
        config.security.initial_users_file = Some(users.path().to_owned());
        config.security.authorizer = Some(AuthorizerSettings {
            super_users: ["User:ANONYMOUS".to_owned()].into(),
            allow_without_acl: false,
        });
        start_spreading(
            config,
            UpstreamConfig {
                auth: Auth::Service,
                ..in_front_of(kafka.address())
            },
        )
        .await
        .unwrap()
    };
    let (leader, other) = (start().await, start().await);
    assert_eq!(
        leaders(&other, &["t"]).await,
        [i32::from(leader.endpoint().port())]
    );
    let (mut admin, mut ann) = (client(&other).await, ann_at(leader.addresses()[1]).await);
    assert_eq!(
        admin
            .produce("_anabranch.default.shards", 0, batch(&["x"]))
            .await
            .error_code,
        29
    );
    assert_eq!(status_for_ann(&other, "topics/t").await, 403);

    grant(&mut admin, &[(Topic, Read)]).await;
    until(async || ann.fetch("t", 0, 0, 0).await.error_code == 0).await;
    grant(&mut admin, &[(Topic, Describe)]).await;
    until(async || ann.fetch("t", 0, 0, 0).await.error_code == 29).await;
    until(async || status_for_ann(&other, "topics/t").await == 200).await;
    assert_eq!(status_for_ann(&other, "topics/t/messages").await, 403);
}

#[tokio::test]
async fn the_first_users_of_a_node_that_joins_reach_the_others() {
    let kafka = kafka().await;
    let users = file(&format!("ann={PASSWORD}"));
    let start = async |has_users: bool| {
        let mut config = node_config().listen_secured("127.0.0.1:0", with_sasl());
        config.security.initial_users_file = has_users.then(|| users.path().to_owned());
        config.security.authorizer = Some(AuthorizerSettings {
            super_users: ["User:ANONYMOUS".to_owned()].into(),
            allow_without_acl: false,
        });
        let upstream = UpstreamConfig {
            auth: Auth::Service,
            ..in_front_of(kafka.address())
        };
        start_spreading(config, upstream).await.unwrap()
    };
    let has_ann = async |at: &Node| {
        let request = DescribeUserScramCredentialsRequest::default();
        let described = client(at).await.call(0, &request).await;
        described.results.iter().any(|result| result.user == "ann")
    };
    let first = start(false).await;
    let _second = start(false).await;
    let count_nodes = async || {
        client(&first)
            .await
            .call(12, &request::metadata(&[]))
            .await
            .brokers
            .len()
    };
    until(async || count_nodes().await == 2).await;
    assert!(!has_ann(&first).await);

    let third = start(true).await;
    until(async || has_ann(&first).await && has_ann(&third).await).await;
}
