//! A principal without rights on a split group can neither read its slices nor be taken for one of its members.

use anabranch_core::security::Operation::{Describe, Read};
use anabranch_core::security::ResourceType::{Group, Topic};
use anabranch_server::admin::model;
use anabranch_wire::msg::*;

use super::matrix_cases::new;
use super::secured::*;
use crate::common::group::*;
use crate::common::*;
use crate::divided::{RECORDS, divided, listed};

const TOKEN: &str = "0123456789abcdef";

/// Starts a broker whose HTTP token is a super user.
async fn start_with_token() -> TestServer {
    let token = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(token.path(), TOKEN).unwrap();
    start(|config| {
        http_too(config);
        config.admin_token_file = Some(token.path().to_owned());
        let super_users = &mut config.security.authorizer.as_mut().unwrap().super_users;
        super_users.insert("User:admin-token".to_owned());
    })
    .await
}

/// Returns the group. A view is cached for a moment, by its query.
async fn group_view(server: &TestServer, query: &str) -> model::Group {
    let head = format!("Host: localhost\r\nAuthorization: Bearer {TOKEN}\r\n");
    let response = http_with(server.http(), &format!("GET /api/v1/groups/g{query}"), &head, "").await;
    serde_json::from_str(parts(&response).1).unwrap()
}

/// Returns how many records of the slices are delivered and uncommitted.
async fn delivered(server: &TestServer, query: &str) -> u64 {
    let shares = group_view(server, query).await.partitions.swap_remove(0).shares;
    assert_eq!(shares.len(), 2);
    shares.iter().map(|share| share.handed_out).sum()
}

#[tokio::test]
async fn a_fetch_of_a_slice_needs_read_on_its_group_and_changes_nothing_without() {
    let server = start_with_token().await;
    let mut admin = server.client().await;
    let [(mut member, at), _other] = divided(&server, SARAMA).await;
    let mut lookalike = ann(&server).await;
    lookalike.client_id = SARAMA.client_id.to_owned();
    let (name, version) = SARAMA.software.unwrap();
    let software = request::api_versions(name, version);
    lookalike.call(3, &software).await;
    grant(&mut admin, &[(Topic, Read)]).await;

    // The members' own principal, with the same client id, is told offsets of their slices.
    assert!(listed(&mut SARAMA.connect(&server).await, -1, -1).await.1 > RECORDS);
    assert_eq!(listed(&mut lookalike, -1, -1).await.1, RECORDS);
    let before = delivered(&server, "").await;
    let denied = lookalike.fetch("t", 0, at.to_wire(), 0).await;
    assert_eq!((denied.error_code, values(&denied).len()), (29, 0));
    // A log offset is served, and is not held back as a member's stray fetch would be.
    assert_eq!(
        values(&lookalike.fetch("t", 0, 0, 0).await).len(),
        RECORDS as usize
    );
    assert_eq!(listed(&mut lookalike, -1, -1).await.1, RECORDS);
    assert_eq!(delivered(&server, "?topic=t").await, before);

    grant(&mut admin, &[(Topic, Read), (Group, Read)]).await;
    assert!(!values(&lookalike.fetch("t", 0, at.to_wire(), 0).await).is_empty());
    assert!(delivered(&server, "?bands=1").await > before);
    assert_eq!(member.position().await, Some(at.to_wire()));
}

#[tokio::test]
async fn a_member_that_may_not_read_the_topic_ends_the_split() {
    let server = start_with_token().await;
    let [(mut a, _), (mut b, _)] = divided(&server, LIBRDKAFKA).await;
    grant(&mut server.client().await, &[(Group, Read)]).await;
    let mut client = ann(&server).await;
    let software = request::api_versions("librdkafka", "2.16.0");
    client.call(3, &software).await;
    let first = client.call(5, &join("g", "", "range", subscription("t"))).await;
    let request = JoinGroupRequest {
        session_timeout_ms: 300_000,
        ..join("g", &first.member_id, "range", subscription("t"))
    };
    client.send(5, &request).await;
    soon(async {
        loop {
            tokio::join!(a.follow(), b.follow());
            a.position().await;
            b.position().await;
            let view = group_view(&server, "").await;
            let is_named = serde_json::to_string(&view)
                .unwrap()
                .contains("the ACLs do not let it read the topic");
            if is_named && view.partitions[0].shares.len() <= 1 {
                return;
            }
            tokio::time::sleep(std::time::Duration::from_millis(50)).await;
        }
    })
    .await;
}

/// Sends a request in every served version.
async fn send_all<R: anabranch_wire::prim::Request<Response: std::fmt::Debug>>(
    client: &mut Client,
    request: impl Fn(i16) -> R,
) {
    for version in R::KEY.api().served.clone().into_iter().flatten() {
        client.call(version, &request(version)).await;
    }
}

/// Sends each request that names a group, a member or an offset, in the name of `member`.
#[rustfmt::skip] // a table
async fn impersonate(client: &mut Client, member: &JoinGroupResponse, offsets: [i64; 3], producer: &InitProducerIdResponse) {
    let (id, epoch) = (member.member_id.as_str(), member.generation_id);
    let (producer_id, producer_epoch) = (producer.producer_id, producer.producer_epoch);
    send_all(client, |_| join("g", id, "range", subscription("other"))).await;
    send_all(client, |_| new!(SyncGroupRequest { group_id: "g", member_id: id, generation_id: epoch })).await;
    send_all(client, |_| new!(HeartbeatRequest { group_id: "g", member_id: id, generation_id: epoch })).await;
    send_all(client, |v| match v {
        ..3 => new!(LeaveGroupRequest { group_id: "g", member_id: id }),
        _ => new!(LeaveGroupRequest { group_id: "g", members: vec![new!(leave_group::MemberIdentity { member_id: id })] }),
    }).await;
    send_all(client, |_| new!(ConsumerGroupHeartbeatRequest { group_id: "g", member_id: id, member_epoch: -1 })).await;
    send_all(client, |_| new!(DeleteGroupsRequest { groups_names: vec!["g".to_owned()] })).await;
    let deleted = offset_delete::OffsetDeleteRequestTopic { name: "t".into(), partitions: vec![Default::default()] };
    send_all(client, |_| new!(OffsetDeleteRequest { group_id: "g", topics: vec![deleted.clone()] })).await;
    let config = new!(incremental_alter_configs::AlterableConfig { name: "elastic.mode", value: "off".to_owned() });
    let resource = new!(incremental_alter_configs::AlterConfigsResource { resource_type: 32_i8, resource_name: "g", configs: vec![config] });
    send_all(client, |_| new!(IncrementalAlterConfigsRequest { resources: vec![resource.clone()] })).await;
    let topic = new!(offset_fetch::OffsetFetchRequestTopics { name: "t", partition_indexes: vec![0] });
    let group = new!(offset_fetch::OffsetFetchRequestGroup { group_id: "g", member_id: id.to_owned(), member_epoch: epoch, topics: vec![topic] });
    client.call(9, &new!(OffsetFetchRequest { groups: vec![group] })).await;
    client.call(3, &new!(AddOffsetsToTxnRequest { transactional_id: "x", group_id: "g", producer_id, producer_epoch })).await;
    for committed_offset in offsets {
        for timestamp in [-2, -1, 1] {
            listed(client, timestamp, -1).await;
        }
        client.fetch("t", 0, committed_offset, 0).await;
        let partitions = vec![new!(offset_commit::OffsetCommitRequestPartition { committed_offset })];
        let topics = vec![new!(offset_commit::OffsetCommitRequestTopic { name: "t", partitions })];
        client.call(8, &new!(OffsetCommitRequest { group_id: "g", member_id: id, generation_id_or_member_epoch: epoch, topics })).await;
        let partitions = vec![new!(txn_offset_commit::TxnOffsetCommitRequestPartition { committed_offset })];
        let topics = vec![new!(txn_offset_commit::TxnOffsetCommitRequestTopic { name: "t", partitions })];
        send_all(client, |_| new!(TxnOffsetCommitRequest { transactional_id: "x", group_id: "g", producer_id, producer_epoch, topics: topics.clone() })).await;
    }
}

#[tokio::test]
async fn no_request_of_a_principal_that_may_only_describe_a_group_changes_it() {
    let server = start_with_token().await;
    let mut admin = server.client().await;
    let mut members = divided(&server, SARAMA).await;
    let mut stranger = ann(&server).await;
    stranger.client_id = SARAMA.client_id.to_owned();
    let head = format!("Host: localhost\r\nAuthorization: Bearer {TOKEN}\r\n");
    // So that the planner writes nothing meanwhile.
    assert_eq!(
        parts(&http_with(server.http(), "POST /api/v1/groups/g/pause", &head, "").await).0,
        200
    );
    let journal_bytes = async || {
        let response = http_with(server.http(), "GET /api/v1/counters", &head, "").await;
        serde_json::from_str::<model::Counters>(parts(&response).1)
            .unwrap()
            .state_bytes_total
    };
    let mut rights = single_rights();
    rights.retain(|(kind, operation)| *kind != Group || *operation == Describe);
    grant(&mut admin, &rights).await;
    let init = new!(InitProducerIdRequest {
        transactional_id: "x".to_owned(),
        transaction_timeout_ms: 600_000
    });
    let producer = stranger.call(4, &init).await;
    assert_eq!(producer.error_code, 0);
    let before = (journal_bytes().await, delivered(&server, "").await);
    for at in 0..2 {
        let (joined, start) = (members[at].0.joined.clone(), members[at].1.to_wire());
        impersonate(&mut stranger, &joined, [start, start + 100, 7], &producer).await;
        for (member, start) in &mut members {
            let generation = member.joined.generation_id;
            member.follow().await;
            assert_eq!(
                (member.joined.generation_id, member.position().await),
                (generation, Some(start.to_wire()))
            );
        }
    }
    assert_eq!(
        (journal_bytes().await, delivered(&server, "?topic=t").await),
        before
    );
}
