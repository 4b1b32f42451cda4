//! A group that is split without having been enabled is warned of records without a key only if it has some.

use anabranch_wire::batch::BatchBuilder;

use crate::common::group::*;
use crate::common::*;
use crate::divided::{RECORDS, divided, split_backlog, values_at};

async fn health(server: &TestServer) -> String {
    http_get(server.http(), "/api/v1/groups/g/health").await
}

#[tokio::test]
async fn only_a_split_with_records_without_a_key_is_warned_of_them() {
    let keyed = TestServer::with_http().await;
    let [(mut member, at), _other] = divided(&keyed, LIBRDKAFKA).await;
    values_at(&mut member.client, at.to_wire(), 20_000).await;

    let keyless = TestServer::with_http().await;
    let mut builder = BatchBuilder::new();
    for number in 0..RECORDS {
        builder.append(number, None, Some(b"1".as_slice()), &[]);
    }
    let mut producer = keyless.client().await;
    producer.create_topic("t", 1, &[]).await;
    producer.produce("t", 0, builder.finish().unwrap()).await;
    let [(mut member, at), _other] = split_backlog(&keyless, LIBRDKAFKA).await;
    values_at(&mut member.client, at.to_wire(), 20_000).await;

    until(async || health(&keyless).await.contains("t has records without a key")).await;
    let said = health(&keyed).await;
    assert!(
        !said.contains("without a key") && !said.contains("sign against"),
        "{said}"
    );
}
