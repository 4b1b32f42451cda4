//! The streams protocol has the client's permissions, also for the topics that Kafka creates.

use anabranch_core::security::Operation::Create;

use super::*;
use crate::upstream::link::Link;
use crate::upstream::streams::{describe, heartbeat, streams_join};

/// Returns a cluster with the streams protocol and the topic `t`, and a node whose second listener relays logins to it.
async fn relaying_streams() -> (Link, Node) {
    let (link, account) = Link::in_front_of(1, async |advertised| {
        let (kafka, _, account) = secured_kafka_at(with_sasl(), Some(advertised)).await;
        (kafka, account)
    })
    .await;
    link.set(|faults| faults.has_streams_groups = true);
    let upstream = UpstreamConfig {
        properties: Some(account.path().to_owned()),
        listener_names: vec![Some("PLAINTEXT".to_owned())],
        ..in_front_of(link.address)
    };
    let config = node_config().listen_secured("127.0.0.1:0", with_sasl());
    let node = Node::start(config, upstream).await.unwrap();
    (link, node)
}

async fn exists(link: &Link, topic: &str) -> bool {
    let request = MetadataRequest {
        allow_auto_topic_creation: false,
        ..request::metadata(&[topic])
    };
    link.kafka.client().await.call(12, &request).await.topics[0].error_code == 0
}

#[tokio::test]
async fn a_member_needs_its_own_permissions_on_the_group_and_the_topology() {
    let (link, node) = relaying_streams().await;
    let mut admin = link.kafka.client().await;
    let joined = Client::connect(node.addresses()[0])
        .await
        .call_coordinator(1, &streams_join(&[]))
        .await;
    assert_eq!(joined.error_code, 0);
    for (rights, expected) in [
        (&[(Topic, Read)][..], [30, 30]),
        (&[(Topic, Read), (Group, Describe)], [30, 0]),
        (&[(Group, Read)], [29, 29]),
        (&[(Topic, Describe), (Group, Read)], [0, 0]),
    ] {
        grant(&mut admin, rights).await;
        for mut client in [ann_at(node.addresses()[1]).await, ann_by_scram(&node).await] {
            let errors = [
                client.call_coordinator(1, &streams_join(&[])).await.error_code,
                client.call(1, &describe()).await.groups[0].error_code,
            ];
            assert_eq!(errors, expected, "{rights:?}");
        }
    }
}

#[tokio::test]
async fn kafka_creates_no_internal_topic_for_a_client_that_could_not() {
    let (link, node) = relaying_streams().await;
    let mut admin = link.kafka.client().await;
    let join = streams_join(&["t-changelog"]);
    grant(&mut admin, &[(Topic, Read), (Group, Read)]).await;
    let mut by_password = ann_at(node.addresses()[1]).await;
    assert_eq!(by_password.call_coordinator(1, &join).await.error_code, 0);
    assert_eq!(
        by_password.call_coordinator(1, &heartbeat(-1)).await.error_code,
        0
    );
    let denied = ann_by_scram(&node).await.call_coordinator(1, &join).await;
    assert_eq!(denied.error_code, 29);
    assert!(
        denied
            .error_message
            .unwrap()
            .contains("\"t-changelog\" is missing")
    );
    assert!(!exists(&link, "t-changelog").await);

    grant(&mut admin, &[(Topic, Read), (Group, Read), (Cluster, Create)]).await;
    assert_eq!(
        ann_by_scram(&node)
            .await
            .call_coordinator(1, &join)
            .await
            .error_code,
        0
    );
    assert!(exists(&link, "t-changelog").await);

    grant(&mut admin, &[(Topic, Read), (Group, Read)]).await;
    assert_eq!(
        ann_by_scram(&node)
            .await
            .call_coordinator(1, &join)
            .await
            .error_code,
        0
    );
}
