//! The size of a poll, keys that wait for a retry, and the dead letters that a redrive can rely on.

use anabranch_wire::batch::{BatchBuilder, HeaderField};
use anabranch_wire::slot::slot_of_key;

use super::*;

const LETTERS: (&str, &str) = ("errors.deadletterqueue.topic.name", "dlq.t");
const ENABLED: (&str, &str) = ("errors.deadletterqueue.group.enable", "true");

#[tokio::test]
async fn batch_optimized_gets_no_more_records_than_it_asks_for() {
    for (configs, last) in [(&[][..], 2), (&[ORDERED], 0)] {
        on_both(async |address| {
            let mut admin = prepare(address, "ab", configs).await;
            admin.produce("t", 0, keyed("cde")).await;
            admin.produce("t", 0, keyed("fg")).await;
            let mut member = Consumer::join(address, "1").await;
            let fetch = |request: &mut ShareFetchRequest| {
                request.share_acquire_mode = 0;
                request.max_records = 3;
                request.max_wait_ms = 60_000;
            };
            let response = member.call(&[], fetch).await;
            let acquired = response.responses[0].partitions[0].acquired_records.iter();
            let ranges = Vec::from_iter(acquired.map(|range| (range.first_offset, range.last_offset)));
            assert_eq!(ranges, [(0, last)]);
        })
        .await;
    }
}

#[tokio::test]
async fn a_key_that_waits_for_a_retry_holds_up_no_other_of_its_slot() {
    let mut keys = (0..100_000).map(|number| number.to_string());
    let neighbour = keys
        .find(|key| slot_of_key(key.as_bytes()) == slot_of_key(b"a"))
        .unwrap();
    on_both(async |address| {
        let mut admin = prepare(
            address,
            "aa",
            &[ORDERED, ("elastic.share.retry.backoff.ms", "900000")],
        )
        .await;
        let mut batch = BatchBuilder::new();
        batch.append(-1, Some(neighbour.as_bytes()), None, &[]);
        admin.produce("t", 0, batch.finish().unwrap()).await;
        let mut member = Consumer::join(address, "1").await;
        assert_eq!(member.take(9).await, [(0, 1)]);
        member.acknowledge(&[(0, 0, &[RELEASE])]).await;
        assert_eq!(member.take(9).await, [(2, 1)]);
    })
    .await;
}

#[tokio::test]
async fn redriven_records_in_a_row_become_letters_again() {
    on_both(async |address| {
        let mut admin = prepare(address, "a", &[ORDERED, LETTERS]).await;
        admin.create_topic("dlq.t", 1, &[ENABLED]).await;
        let mut batch = BatchBuilder::new();
        let mark = HeaderField {
            key: "__dlq.redrive.group",
            value: Some(b"g"),
        };
        (0..5).for_each(|_| _ = batch.append(-1, Some(b"a"), None, &[mark]));
        admin.produce("t", 0, batch.finish().unwrap()).await;
        let mut member = Consumer::join(address, "1").await;
        for offset in 0..6 {
            for count in 1..=5 {
                assert_eq!(member.take(9).await, [(offset, count)]);
                member.acknowledge(&[(offset, offset, &[RELEASE])]).await;
            }
        }
        until(async || position(&mut admin).await == Some((6, 0))).await;
    })
    .await;
}

#[tokio::test]
async fn a_letter_says_that_its_record_was_not_committed() {
    on_both(async |address| {
        let mut admin = prepare(address, "a", &[LETTERS]).await;
        admin.create_topic("dlq.t", 1, &[ENABLED]).await;
        let abort = transact(&mut admin, 1..2).await;
        admin.call(3, &abort).await;
        let mut member = Consumer::join(address, "1").await;
        for (offset, is_marked) in [(0, false), (1, true)] {
            assert_eq!(member.take(1).await, [(offset, 1)]);
            member.acknowledge(&[(offset, offset, &[REJECT])]).await;
            let batch = admin
                .fetch("dlq.t", 0, offset, 15_000)
                .await
                .records
                .unwrap()
                .into_bytes();
            let text = String::from_utf8_lossy(&batch);
            assert!(text.contains("__dlq.errors.topic.id"), "{text}");
            assert_eq!(text.contains("__dlq.errors.uncommitted"), is_marked, "{text}");
        }
    })
    .await;
}

#[tokio::test]
async fn a_compacted_dead_letter_topic_is_rejected() {
    on_both(async |address| {
        let mut admin = prepare(address, "a", &[]).await;
        admin
            .create_topic("dlq.t", 1, &[ENABLED, ("cleanup.policy", "compact")])
            .await;
        assert_eq!(
            configure(&mut admin, LETTERS.0, LETTERS.1).await,
            InvalidConfig.code()
        );
    })
    .await;
}

#[tokio::test]
async fn a_dead_letter_topic_cannot_become_unfit() {
    let server = TestServer::start().await;
    let mut admin = prepare(server.address(), "a", &[LETTERS]).await;
    admin.create_topic("dlq.t", 1, &[ENABLED]).await;
    for (name, value) in [("cleanup.policy", "compact,delete"), ("max.message.bytes", "100")] {
        let response = admin.call(1, &request::set_config(2, "dlq.t", name, value)).await;
        assert_eq!(response.responses[0].error_code, InvalidConfig.code(), "{name}");
    }
}

#[tokio::test]
async fn an_ordering_key_decides_which_records_wait_for_a_retry() {
    on_both(async |address| {
        let configs = [
            ORDERED,
            ("elastic.order.by", "value:/0"),
            ("elastic.share.retry.backoff.ms", "900000"),
        ];
        // These two lack the field.
        let mut admin = prepare(address, "ab", &configs).await;
        let mut batch = BatchBuilder::new();
        for (key, value) in [(b"a", b"[1]"), (b"b", b"[1]"), (b"a", b"[2]")] {
            batch.append(-1, Some(key), Some(value), &[]);
        }
        admin.produce("t", 0, batch.finish().unwrap()).await;
        let mut member = Consumer::join(address, "1").await;
        for offset in [0, 2, 4] {
            assert_eq!(member.take(1).await, [(offset, 1)]);
            member.acknowledge(&[(offset, offset, &[RELEASE])]).await;
        }
        let rejected = configure(&mut admin, "elastic.order.by", "key").await;
        assert_eq!(rejected, InvalidConfig.code());
    })
    .await;
}
