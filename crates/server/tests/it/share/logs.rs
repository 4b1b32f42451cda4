//! Share groups whose reads are limited by a quota or `fetch.min.bytes`, or whose log is compacted.

use super::*;

#[tokio::test]
async fn a_fetch_beyond_the_byte_rate_gets_one_record_and_a_delay() {
    let server = TestServer::start().await;
    let mut admin = prepare(server.address(), "abc", &[]).await;
    let entry = alter_client_quotas::EntryData {
        entity: vec![alter_client_quotas::EntityData {
            entity_type: "client-id".into(),
            entity_name: Some("limited".into()),
        }],
        ops: vec![alter_client_quotas::OpData {
            key: "consumer_byte_rate".into(),
            value: 1.0,
            remove: false,
        }],
    };
    admin
        .call(
            1,
            &AlterClientQuotasRequest {
                entries: vec![entry],
                validate_only: false,
            },
        )
        .await;
    let mut member = Consumer::join(server.address(), "1").await;
    member.client.client_id = "limited".into();
    let response = member
        .call(&[], |request| {
            (request.max_records, request.max_wait_ms) = (9, ENDLESS_MS);
        })
        .await;
    assert!(response.throttle_time_ms > 0, "{response:?}");
    assert_eq!(
        Consumer::join(server.address(), "2").await.take(9).await,
        [(1, 1), (2, 1)]
    );
}

#[tokio::test]
async fn records_that_compaction_removes_are_finished() {
    for order in ["key", "none"] {
        let server = TestServer::with(|config| {
            config
                .broker
                .extend([("log.cleaner.backoff.ms".to_owned(), "10".to_owned())]);
        })
        .await;
        let mut admin = prepare(server.address(), "aabab", &[(ORDERED.0, order)]).await;
        let mut member = Consumer::join(server.address(), "1").await;
        assert_eq!(member.take(1).await, [(0, 1)]);
        for (name, value) in [
            ("cleanup.policy", "compact"),
            ("min.cleanable.dirty.ratio", "0"),
            ("max.compaction.lag.ms", "1"),
            ("segment.ms", "1"),
        ] {
            assert_eq!(
                admin
                    .call(1, &request::set_config(2, "t", name, value))
                    .await
                    .responses[0]
                    .error_code,
                0
            );
        }
        until(async || values(&server.client().await.fetch("t", 0, 0, 0).await) == ["a", "b"]).await;
        assert_eq!(member.acknowledge(&[(0, 0, &[RELEASE])]).await, 0);
        let mut taken = Vec::new();
        while position(&mut admin).await != Some((5, 0)) {
            let (offset, _) = member.take(1).await[0];
            member.acknowledge(&[(offset, offset, &[ACCEPT])]).await;
            taken.push(offset);
        }
        assert_eq!(taken, [3, 4], "{order}");
    }
}

#[tokio::test]
async fn a_fetch_waits_for_its_minimum_size_until_its_deadline() {
    on_both(async |address| {
        let mut admin = prepare(address, "a", &[]).await;
        let mut member = Consumer::join(address, "1").await;
        let mut fetch = async |wait_ms| {
            let change = |request: &mut ShareFetchRequest| {
                (request.max_records, request.min_bytes, request.max_wait_ms) = (9, 1_000, wait_ms);
            };
            let response = member.call(&[], change).await;
            Some(
                response.responses[0].partitions[0]
                    .acquired_records
                    .first()?
                    .first_offset,
            )
        };
        let (begun, wait) = (std::time::Instant::now(), std::time::Duration::from_millis(300));
        until(async || fetch(310).await == Some(0)).await;
        assert!(begun.elapsed() >= wait);
        admin.produce("t", 0, keyed("b")).await;
        let mut waiting = std::pin::pin!(fetch(600_000));
        assert!(tokio::time::timeout(wait, &mut waiting).await.is_err());
        admin.produce("t", 0, batch(&[&"x".repeat(1_000)])).await;
        assert_eq!(soon(waiting).await, Some(1));
    })
    .await;
}
