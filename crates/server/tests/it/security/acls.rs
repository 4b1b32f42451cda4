use anabranch_core::security::Operation::{Describe, Read, Write};
use anabranch_core::security::ResourceType::{Group, Topic};
use anabranch_server::{Config, Server};
use anabranch_wire::msg::*;

use super::secured::*;
use crate::common::*;

#[tokio::test]
async fn rules_are_checked_listed_and_deleted_by_filters() {
    let server = start(|_| {}).await;
    let mut admin = server.client().await;
    let read = permission((Topic, Read));
    let changed = |change: fn(&mut create_acls::AclCreation)| {
        let mut acl = read.clone();
        change(&mut acl);
        acl
    };
    let creations = vec![
        read.clone(),
        read.clone(),
        changed(|acl| (acl.resource_name, acl.resource_pattern_type) = ("*".to_owned(), 3)),
        changed(|acl| acl.resource_name = "other".to_owned()),
        changed(|acl| acl.host = "app.example".to_owned()),
        changed(|acl| acl.principal = "ann".to_owned()),
        changed(|acl| acl.operation = 1),
        changed(|acl| acl.resource_type = 4),
    ];
    let results = admin.call(3, &CreateAclsRequest { creations }).await.results;
    assert_eq!(
        Vec::from_iter(results.iter().map(|one| one.error_code)),
        [0, 0, 0, 0, 42, 42, 42, 42]
    );
    let applying = delete_acls::DeleteAclsFilter {
        resource_name_filter: Some("trades".to_owned()),
        pattern_type_filter: 2,
        ..every_acl()
    };
    let deleted = admin
        .call(
            3,
            &DeleteAclsRequest {
                filters: vec![applying],
            },
        )
        .await
        .filter_results;
    assert_eq!(
        Vec::from_iter(deleted[0].matching_acls.iter().map(|one| &one.resource_name)),
        ["*", "t"]
    );
    let left = admin.call(3, &describe_all_acls()).await.resources;
    assert_eq!(
        Vec::from_iter(left.iter().map(|one| &one.resource_name)),
        ["other"]
    );
}

#[tokio::test]
async fn a_request_is_served_for_its_allowed_topics_only() {
    let server = start(|_| {}).await;
    let (mut admin, mut ann) = (server.client().await, ann(&server).await);
    for name in ["t", "other"] {
        admin.create_topic(name, 1, &[]).await;
    }
    grant(&mut admin, &[(Topic, Write)]).await;
    let mut request = produce("other", 0, -1, batch(&["x"]));
    request
        .topic_data
        .extend(produce("t", 0, -1, batch(&["x"])).topic_data);
    let responses = ann.call(9, &request).await.responses;
    let codes = responses
        .iter()
        .map(|one| (one.name.as_str(), one.partition_responses[0].error_code));
    assert_eq!(Vec::from_iter(codes), [("t", 0), ("other", 29)]);
    // Without acknowledgements, the end of the connection is the error.
    ann.send(9, &produce("other", 0, 0, batch(&["x"]))).await;
    ann.expect_end().await;
    assert_eq!(admin.fetch("t", 0, 0, 0).await.high_watermark, 1);
    assert_eq!(admin.fetch("other", 0, 0, 0).await.high_watermark, 0);
}

#[tokio::test]
async fn a_parked_fetch_and_a_fetch_session_do_not_outlive_their_rights() {
    let server = start(|_| {}).await;
    let (mut admin, mut ann) = (server.client().await, ann(&server).await);
    admin.create_topic("t", 1, &[]).await;
    grant(&mut admin, &[(Topic, Read)]).await;
    let opened = ann
        .call(
            12,
            &FetchRequest {
                session_epoch: 0,
                ..fetch("t", 0, 0, 0)
            },
        )
        .await;
    let request = FetchRequest {
        session_id: opened.session_id,
        session_epoch: 1,
        topics: Vec::new(),
        ..fetch("t", 0, 0, 15_000)
    };
    let parked = ann.send(12, &request).await;
    until(async || server.running.metrics().fetches_parked.get() > 0).await;
    grant(&mut admin, &[]).await;
    admin.produce("t", 0, batch(&["secret"])).await;
    let partition = &ann.receive::<FetchRequest>(parked, 12).await.responses[0].partitions[0];
    assert_eq!((partition.error_code, values(partition).len()), (29, 0));
}

#[tokio::test]
async fn a_pattern_matches_the_topics_that_its_member_may_describe() {
    let server = start(|_| {}).await;
    let (mut admin, mut ann) = (server.client().await, ann(&server).await);
    let id = admin.create_topic("t", 1, &[]).await;
    admin.create_topic("other", 1, &[]).await;
    grant(&mut admin, &[(Group, Read)]).await;
    let mut request = ConsumerGroupHeartbeatRequest {
        group_id: "g".to_owned(),
        member_id: "m".to_owned(),
        rebalance_timeout_ms: 60_000,
        subscribed_topic_regex: Some(".*".to_owned()),
        topic_partitions: Some(Vec::new()),
        ..Default::default()
    };
    let joined = ann.call(1, &request).await;
    assert_eq!(
        (
            joined.error_code,
            joined.assignment.unwrap_or_default().topic_partitions.len()
        ),
        (0, 0)
    );
    grant(&mut admin, &[(Group, Read), (Topic, Describe)]).await;
    request.member_epoch = joined.member_epoch;
    let assigned = soon(async {
        loop {
            let response = ann.call(1, &request).await;
            request.member_epoch = response.member_epoch;
            match response.assignment.unwrap_or_default().topic_partitions {
                none if none.is_empty() => tokio::time::sleep(std::time::Duration::from_millis(20)).await,
                assigned => return assigned,
            }
        }
    })
    .await;
    assert_eq!(Vec::from_iter(assigned.iter().map(|topic| topic.topic_id)), [id]);
    let request = ConsumerGroupDescribeRequest {
        group_ids: vec!["g".to_owned()],
        ..Default::default()
    };
    assert_eq!(
        admin.call(1, &request).await.groups[0].members[0].client_host,
        "/127.0.0.1"
    );
}

#[tokio::test]
async fn acls_are_not_turned_off_by_mistake_and_their_rules_are_kept() {
    let server = start(|_| {}).await;
    grant(&mut server.client().await, &[(Topic, Read)]).await;
    let TestServer { running, folder } = server;
    soon(running.shutdown()).await.unwrap();
    let mut config = Config {
        data_dir: folder.path().to_owned(),
        ..Config::default()
    }
    .listen("127.0.0.1:0");
    config.storage.free_bytes_min = 0;
    let error = soon(Server::start(config.clone()))
        .await
        .err()
        .unwrap()
        .to_string();
    assert!(error.contains("acls.disable"), "{error}");

    config.security.may_disable_acls = true;
    let running = soon(Server::start(config)).await.unwrap();
    let mut client = Client::connect(running.addresses()[0]).await;
    assert_eq!(client.call(3, &describe_all_acls()).await.error_code, 54);
    soon(running.shutdown()).await.unwrap();

    let server = start(|config| config.data_dir = folder.path().to_owned()).await;
    let mut ann = ann(&server).await;
    assert_eq!(
        (
            ann.fetch("t", 0, 0, 0).await.error_code,
            ann.fetch("other", 0, 0, 0).await.error_code
        ),
        (3, 29)
    );
}

#[tokio::test]
async fn dead_letters_need_write_on_their_topic_and_copies_read_on_the_sources() {
    use crate::share::consumer::{Consumer, configure};
    use anabranch_core::security::{Operation, ResourceType};
    let server = start(|config| {
        config.broker.extend([(
            "errors.deadletterqueue.topic.name.prefix".to_owned(),
            "t".to_owned(),
        )]);
    })
    .await;
    let mut admin = server.client().await;
    admin.create_topic("t", 1, &[]).await;
    Consumer::join(server.address(), "1").await;
    let mut rights = vec![(ResourceType::Group, Operation::AlterConfigs)];
    grant(&mut admin, &rights).await;
    for (name, value, needed) in [
        ("topic.name", "t-dead", Operation::Write),
        ("copy.record.enable", "true", Operation::Read),
    ] {
        let name = format!("errors.deadletterqueue.{name}");
        assert_eq!(configure(&mut ann(&server).await, &name, value).await, 29);
        rights.push((ResourceType::Topic, needed));
        grant(&mut admin, &rights).await;
        assert_eq!(configure(&mut ann(&server).await, &name, value).await, 0);
    }
}
