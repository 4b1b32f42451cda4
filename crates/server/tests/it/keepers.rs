//! A group that never mixes a backlog with quiet partitions, as its members and its operator see it.

use std::time::Duration;

use serde_json::Value;

use crate::common::group::*;
use crate::common::*;
use crate::divided::{RECORDS, split_backlog_of, values_at};
use crate::share::consumer::configure;

async fn health(server: &TestServer) -> Value {
    let response = http_get(server.http(), "/api/v1/groups/g/health").await;
    serde_json::from_str(parts(&response).1).unwrap()
}

#[tokio::test]
async fn a_member_with_a_quiet_partition_gets_no_records_of_its_slice_and_the_keeper_is_named() {
    let server = TestServer::with_http().await;
    let mut admin = server.client().await;
    for (name, value) in [("elastic.order", "key"), ("elastic.split.min.remaining", "100")] {
        assert_eq!(configure(&mut admin, name, value).await, 0, "{name}");
    }
    admin.create_topic("t", 1, &[]).await;
    admin.create_topic("u", 2, &[]).await;
    admin.produce("t", 0, numbered(0..RECORDS)).await;
    let first = Member::enter_with(&server, LIBRDKAFKA, "range", &["t", "u"]).await;
    let mut members = split_backlog_of(first, &server).await;
    assert!(health(&server).await["keepers"].is_null());

    assert_eq!(configure(&mut admin, "elastic.quiet.wait.ms", "0").await, 0);
    let keepers = soon(async {
        loop {
            match health(&server).await["keepers"].take() {
                Value::Null => tokio::time::sleep(Duration::from_millis(20)).await,
                keepers => return keepers,
            }
        }
    })
    .await;
    assert_eq!(keepers["reason"], "setting", "{keepers}");
    let text = keepers["text"].as_str().unwrap();
    let id = keepers["members"][0].as_str().unwrap();
    assert!(text.contains(&format!("..{})", &id[id.len() - 6..])), "{text}");
    assert!(text.contains("No member is left to help"), "{text}");

    let mut mixing = members.iter_mut();
    let (keeper, at) = mixing
        .find(|(member, _)| keepers["members"][0] == *member.joined.member_id)
        .unwrap();
    assert_eq!(values_at(&mut keeper.client, at.to_wire(), 0).await, [""; 0]);
    assert_eq!(health(&server).await["held_back"][0]["reason"], "separation");
}
