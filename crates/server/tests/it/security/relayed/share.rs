//! Share groups and dead letters in front of a secured cluster.

use anabranch_core::security::Operation::{All, Delete};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::*;
use crate::dead_letters::{committed, fail_five_times};
use crate::share::consumer::{ACCEPT, Consumer, configure, heartbeat, position};

const TOPIC_SETTING: &str = "errors.deadletterqueue.topic.name";

#[tokio::test]
async fn a_relayed_member_of_a_share_group_needs_kafkas_permissions() {
    for is_scram in [false, true] {
        let (kafka, node) = relaying().await;
        let with = async |rights: &[secured::Right]| {
            grant(&mut kafka.client().await, rights).await;
            if is_scram {
                ann_by_scram(&node).await
            } else {
                ann_at(node.addresses()[1]).await
            }
        };
        assert_eq!(
            with(&[(Topic, Read)])
                .await
                .call(1, &heartbeat("1", 0))
                .await
                .error_code,
            30
        );
        assert_eq!(
            with(&[(Group, Read)])
                .await
                .call(1, &heartbeat("1", 0))
                .await
                .error_code,
            29
        );
        let reset = async |mut client: Client| {
            let response = client.call(0, &crate::share::reset(0)).await;
            response.responses[0].partitions[0].error_code
        };
        let (reader, viewer) = ([(Group, Read), (Topic, Read)], [(Group, Read), (Topic, Describe)]);
        assert_eq!(reset(with(&viewer).await).await, 29);
        assert_eq!(reset(with(&reader).await).await, 0);

        let mut member = Consumer::join_on(with(&viewer).await, "1").await;
        let response = member.call(&[], |request| request.max_records = 9).await;
        assert_eq!(response.responses[0].partitions[0].error_code, 29);
        member.leave().await;
        let mut member = Consumer::join_on(with(&reader).await, "2").await;
        assert_eq!(member.take(9).await, [(0, 1)]);
        assert_eq!(member.acknowledge(&[(0, 0, &[ACCEPT])]).await, 0);
        assert_eq!(position(&mut member.client).await, Some((1, 0)));
        let request = ShareGroupDescribeRequest {
            group_ids: vec!["g".into()],
            ..Default::default()
        };
        assert_eq!(member.client.call(1, &request).await.groups[0].members.len(), 1);
        let mut stranger = with(&[(Group, Read)]).await;
        assert_eq!(stranger.call(1, &request).await.groups[0].error_code, 29);
        assert_eq!(position(&mut stranger).await, None);
        member.leave().await;

        assert_eq!(
            configure(
                &mut with(&[(Group, Operation::AlterConfigs)]).await,
                TOPIC_SETTING,
                "dlq.t"
            )
            .await,
            29
        );
        let request = DeleteGroupsRequest {
            groups_names: vec!["g".into()],
        };
        for (operation, code) in [(Read, 30), (Delete, 0)] {
            let mut client = with(&[(Group, operation), (Topic, Read)]).await;
            let topics = vec![delete_share_group_offsets::DeleteShareGroupOffsetsRequestTopic {
                topic_name: "t".into(),
            }];
            let offsets = DeleteShareGroupOffsetsRequest {
                group_id: "g".into(),
                topics,
            };
            assert_eq!(client.call(0, &offsets).await.error_code, code);
            let response = client.call(2, &request).await;
            assert_eq!(response.results[0].error_code, code, "SCRAM: {is_scram}");
        }
    }
}

#[tokio::test]
async fn a_record_waits_while_the_nodes_account_may_not_write_its_letter() {
    let kafka = secured::start(|config| {
        config.security.authorizer.as_mut().unwrap().allow_without_acl = true;
        config
            .broker
            .extend([("elastic.mode".to_owned(), "off".to_owned())]);
    })
    .await;
    let account = file(&format!(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.username=ann\nsasl.password={PASSWORD}"
    ));
    let upstream = UpstreamConfig {
        properties: Some(account.path().to_owned()),
        auth: Auth::Service,
        ..in_front_of(kafka.running.addresses()[1])
    };
    let users = file(&format!("ann={PASSWORD}"));
    let mut config = node_config().listen_secured("127.0.0.1:0", with_sasl());
    config.security.initial_users_file = Some(users.path().to_owned());
    config.security.authorizer = Some(AuthorizerSettings {
        super_users: ["User:ANONYMOUS".to_owned(), "User:ann".to_owned()].into(),
        allow_without_acl: false,
    });
    let node = Node::start(config, upstream).await.unwrap();
    let mut admin = Client::connect(node.endpoint()).await;
    admin.create_topic("t", 1, &[]).await;
    admin
        .create_topic("dlq.t", 1, &[("errors.deadletterqueue.group.enable", "true")])
        .await;
    admin.produce("t", 0, batch(&["0", "1"])).await;
    assert_eq!(configure(&mut admin, TOPIC_SETTING, "dlq.t").await, 0);
    let allow = async |operation| {
        let creations = vec![create_acls::AclCreation {
            resource_name: "dlq.t".to_owned(),
            ..permission((Topic, operation))
        }];
        kafka
            .client()
            .await
            .call(3, &CreateAclsRequest { creations })
            .await;
    };
    allow(Describe).await;
    allow(Operation::DescribeConfigs).await;
    fail_five_times(&node, 1).await;
    until(async || {
        let login = crate::security::http::basic(PASSWORD);
        let request = format!(
            "GET /api/v1/groups/g/health HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n{login}\r\n"
        );
        let mut stream = tokio::net::TcpStream::connect(node.http_address().unwrap())
            .await
            .unwrap();
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut health = String::new();
        stream.read_to_string(&mut health).await.unwrap();
        health.contains("the node's account cannot write to topic dlq.t")
    })
    .await;
    assert_eq!(committed(&mut admin).await, 1);
    allow(All).await;
    until(async || committed(&mut admin).await == 2).await;
}

#[tokio::test]
async fn a_new_share_group_is_rejected_while_the_nodes_account_may_not_read_its_settings() {
    use anabranch_core::security::Operation::DescribeConfigs;
    let kafka = secured::start(|config| {
        config.security.authorizer.as_mut().unwrap().allow_without_acl = true;
    })
    .await;
    let account = file(&format!(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.username=ann\nsasl.password={PASSWORD}"
    ));
    let upstream = UpstreamConfig {
        properties: Some(account.path().to_owned()),
        auth: Auth::Service,
        ..in_front_of(kafka.running.addresses()[1])
    };
    let mut config = node_config();
    config.security.authorizer = Some(AuthorizerSettings {
        super_users: ["User:ANONYMOUS".to_owned()].into(),
        allow_without_acl: false,
    });
    let node = Node::start(config, upstream).await.unwrap();
    let mut client = Client::connect(node.endpoint()).await;
    grant(&mut kafka.client().await, &[(Group, Read)]).await;
    let response = client.call(1, &heartbeat("1", 0)).await;
    let message = response.error_message.unwrap_or_default();
    assert!(
        response.error_code == 30 && message.contains("DescribeConfigs"),
        "{message}"
    );
    grant(
        &mut kafka.client().await,
        &[(Group, Read), (Group, DescribeConfigs)],
    )
    .await;
    until(async || client.call(1, &heartbeat("1", 0)).await.error_code == 0).await;
}
