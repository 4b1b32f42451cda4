//! Fencing, retries, timeouts and limits.

use anabranch_core::limits::TRANSACTION_PARTITIONS_MAX;
use anabranch_core::meta::Command;
use anabranch_core::txn::Protocol::{V1, V2};
use anabranch_core::txn::{Ending, TxnChange};
use anabranch_wire::ErrorCode::{
    InvalidProducerEpoch, InvalidProducerIdMapping, InvalidTxnState, OutOfOrderSequenceNumber, ProducerFenced,
};

use super::*;
use crate::tests::batch;

fn init(
    engine: &mut Tested,
    id: &str,
    timeout_ms: i32,
    named: Option<ProducerId>,
) -> Result<ProducerId, ErrorCode> {
    let (result, _) = engine.init_transactions(at(5), id, timeout_ms, named);
    result.map_err(|refused| refused.code())
}

#[test]
fn an_end_without_an_open_transaction_follows_kafkas_table() {
    const INVALID: Result<i16, ErrorCode> = Err(InvalidTxnState);
    const FENCED: Result<i16, ErrorCode> = Err(ProducerFenced);
    // How the last transaction ended; then the rise of the epoch for: abort and commit, with the current and the epoch before.
    let rows = [
        (V1, None, [INVALID, INVALID, FENCED, FENCED]),
        (V1, Some(false), [Ok(0), INVALID, FENCED, FENCED]),
        (V1, Some(true), [INVALID, Ok(0), FENCED, FENCED]),
        (V2, None, [Ok(1), INVALID, FENCED, FENCED]),
        (V2, Some(false), [Ok(1), INVALID, Ok(0), INVALID]),
        (V2, Some(true), [Ok(1), INVALID, INVALID, Ok(0)]),
    ];
    let (_, mut engine, logs) = start(&[]);
    Producer::new(&mut engine, "a", V1);
    for (protocol, last, cells) in rows {
        for ((back, is_commit), expected) in [(0, false), (0, true), (1, false), (1, true)]
            .into_iter()
            .zip(cells)
        {
            let mut producer = Producer::new(&mut engine, "a", protocol);
            if let Some(is_commit) = last {
                producer.send(&mut engine, logs[0], 1, 1);
                producer.end(&mut engine, is_commit).unwrap();
            }
            let (epoch, end) = (producer.pair.epoch, log(&engine, logs[0]).next_offset());
            producer.pair.epoch -= back;
            let found = producer
                .end(&mut engine, is_commit)
                .map(|()| producer.pair.epoch - epoch);
            assert_eq!(found, expected, "{protocol:?} {last:?} {back} {is_commit}");
            assert_eq!(log(&engine, logs[0]).next_offset(), end, "no marker");
        }
    }
}

#[test]
fn a_new_producer_aborts_and_fences_the_old_one() {
    for protocol in [V1, V2] {
        let (_, mut engine, logs) = start(&[]);
        let mut old = Producer::new(&mut engine, "a", protocol);
        old.send(&mut engine, logs[0], 2, 1);
        let mut new = Producer::new(&mut engine, "a", protocol);
        commit(&mut engine);
        assert_eq!(log(&engine, logs[0]).last_stable_offset(), 3);
        assert!(log(&engine, logs[0]).aborted().is_aborted(old.pair.id, 0));
        assert_eq!(old.produce(&mut engine, logs[0], 1, 1), Err(InvalidProducerEpoch));
        assert_eq!(old.stage(&mut engine, 1), InvalidProducerEpoch);
        assert_eq!(old.end(&mut engine, true), Err(ProducerFenced));
        assert_eq!(old.end(&mut engine, false), Err(ProducerFenced));
        assert_eq!(init(&mut engine, "a", 1_000, Some(old.pair)), Err(ProducerFenced));
        assert_eq!(new.send(&mut engine, logs[0], 1, 1), 3);
    }
}

#[test]
fn a_batch_needs_its_own_open_transaction() {
    let (mut disk, mut engine, logs) = start(&[]);
    let mut first = Producer::new(&mut engine, "a", V1);
    assert_eq!(first.produce(&mut engine, logs[0], 1, 1), Err(InvalidTxnState));
    let mut retry = first.clone();
    first.send(&mut engine, logs[0], 1, 1);
    assert_eq!(first.produce(&mut engine, logs[1], 1, 1), Err(InvalidTxnState));
    first.end(&mut engine, true).unwrap();
    let mut engine = restart(&mut disk, engine, false);
    assert!(retry.produce(&mut engine, logs[0], 1, 1).unwrap().is_duplicate);
    assert_eq!(first.produce(&mut engine, logs[0], 1, 1), Err(InvalidTxnState));
    let (header, bytes) = batch(1, 1, Some((first.pair.id, 1)));
    assert_eq!(
        engine.append(at(5), logs[0], &header, bytes).unwrap_err().code(),
        InvalidTxnState
    );

    let mut second = Producer::new(&mut engine, "b", V2);
    let mut impostor = Producer {
        id: "a",
        ..second.clone()
    };
    assert_eq!(
        impostor.produce(&mut engine, logs[0], 1, 1),
        Err(InvalidProducerIdMapping)
    );
    second.sequences.insert(logs[1], 4);
    assert_eq!(
        second.produce(&mut engine, logs[1], 1, 1),
        Err(OutOfOrderSequenceNumber)
    );
    second.send(&mut engine, logs[0], 1, 1);
    let mut late = second.clone();
    second.end(&mut engine, false).unwrap();
    second.send(&mut engine, logs[0], 1, 1);
    assert_eq!(
        late.produce(&mut engine, logs[0], 1, 1),
        Err(InvalidProducerEpoch)
    );
    assert_eq!(late.stage(&mut engine, 1), InvalidProducerEpoch);
    assert_eq!(late.end(&mut engine, false), Err(ProducerFenced));
}

#[test]
fn a_timeout_aborts_and_starts_again_after_a_restart() {
    let (mut disk, mut engine, logs) = start(&[]);
    let mut producer = Producer::new(&mut engine, "a", V2);
    assert_eq!(engine.next_deadline(), None);
    producer.send(&mut engine, logs[0], 1, 1);
    assert_eq!(engine.next_deadline(), Some(at(3 + TIMEOUT_MS).mono_ms));
    let mut engine = restart(&mut disk, engine, true);
    assert!(engine.on_time(at(TIMEOUT_MS - 1)).notices.is_empty());
    assert_eq!(engine.on_time(at(TIMEOUT_MS)).notices.len(), 1);
    commit(&mut engine);
    assert_eq!(
        (engine.next_deadline(), log(&engine, logs[0]).last_stable_offset()),
        (None, 2)
    );
    assert_eq!(engine.transaction_endings(), &[(Ending::TimedOut, 1)].into());
    assert_eq!(producer.end(&mut engine, true), Err(ProducerFenced));
    // No other producer has taken over, so this one may go on.
    producer.end(&mut engine, false).unwrap();
    assert_eq!(producer.send(&mut engine, logs[0], 1, 1), 2);
}

#[test]
fn at_the_last_epoch_a_retry_gets_the_new_producer_id() {
    for cause in ["commit", "timeout", "init"] {
        let (mut disk, mut engine, logs) = start(&[]);
        let mut producer = Producer::new(&mut engine, "a", V2);
        producer.pair.epoch = i16::MAX - 1;
        let old = producer.pair;
        let last = Command::Txn(TxnChange::Init {
            id: "a".to_owned(),
            producer: old,
            previous: None,
            timeout_ms: 1_000,
            at_ms: 0,
        });
        let ((), _) = engine.update(at(2), |update| update.run(vec![last]));
        producer.send(&mut engine, logs[0], 1, 1);
        match cause {
            "commit" => producer.clone().end(&mut engine, true).unwrap(),
            "timeout" => drop(engine.on_time(at(2_000))),
            _ => drop(init(&mut engine, "a", 1_000, Some(old))),
        }
        let mut engine = restart(&mut disk, engine, cause == "commit");
        let new = engine.node().transactions().get("a").unwrap().producer;
        assert!(new.id != old.id && new.epoch == 0, "{cause}");
        assert_eq!(
            producer.produce(&mut engine, logs[0], 1, 1),
            Err(InvalidProducerEpoch)
        );
        assert_eq!(init(&mut engine, "a", 1_000, Some(old)), Ok(new));
        if cause != "init" {
            producer.end(&mut engine, cause == "commit").unwrap();
            assert_eq!(
                (producer.pair, producer.send(&mut engine, logs[0], 1, 1)),
                (new, 2)
            );
        }
        assert_eq!(
            log(&engine, logs[0]).aborted().is_aborted(old.id, 0),
            cause != "commit"
        );
    }
}

#[test]
fn limits_are_named() {
    let (_, mut engine, _) = start(&[]);
    assert_eq!(init(&mut engine, "", 1, None), Err(ErrorCode::InvalidRequest));
    assert_eq!(
        init(&mut engine, &"x".repeat(1_025), 1, None),
        Err(ErrorCode::InvalidRequest)
    );
    for timeout_ms in [-1, 0, 900_001] {
        assert_eq!(
            init(&mut engine, "a", timeout_ms, None),
            Err(ErrorCode::InvalidTransactionTimeout)
        );
    }
    let claim = Producer::new(&mut engine, "a", V1).claim();
    let logs: Vec<LogId> = (0..=TRANSACTION_PARTITIONS_MAX as u32).map(LogId).collect();
    let refused = engine
        .add_to_transaction(at(3), claim, &logs, None)
        .0
        .unwrap_err();
    assert!(
        refused.message().contains("transaction.partitions.max"),
        "{refused}"
    );
    let add = |n: usize| {
        engine
            .add_to_transaction(at(3), claim, &[], Some(&n.to_string()))
            .0
            .err()
    };
    let refused = (0..=100).find_map(add).unwrap();
    assert!(refused.message().contains("transaction.groups.max"), "{refused}");
    let one_id = Command::SetConfigs {
        resource: anabranch_core::meta::Resource::Broker,
        configs: [("transactional.ids.max".to_owned(), "1".to_owned())].into(),
    };
    let ((), _) = engine.update(at(3), |update| update.run(vec![one_id]));
    assert_eq!(init(&mut engine, "b", 1, None), Err(ErrorCode::PolicyViolation));
    assert!(init(&mut engine, "a", 1, None).is_ok());
}

#[test]
fn an_application_with_an_id_for_each_transaction_evicts_its_own() {
    let (mut disk, mut engine, logs) = start(&[]);
    let limit = Command::SetConfigs {
        resource: anabranch_core::meta::Resource::Broker,
        configs: [("transactional.ids.max".to_owned(), "10".to_owned())].into(),
    };
    let ((), _) = engine.update(at(1), |update| update.run(vec![limit]));
    let mut quiet = Producer::new(&mut engine, "quiet", V1);
    let mut open = Producer::new(&mut engine, "sink-0", V2);
    let mut used = Producer::new(&mut engine, "sink-1", V2);
    open.send(&mut engine, logs[0], 1, 1);
    used.send(&mut engine, logs[0], 1, 1);
    used.end(&mut engine, true).unwrap();
    for checkpoint in 2..30 {
        init(&mut engine, &format!("sink-{checkpoint}"), 1, None).unwrap();
        if checkpoint % 10 == 0 {
            engine = restart(&mut disk, engine, checkpoint == 20);
        }
    }
    assert_eq!(engine.node().transactions().iter().len(), 10);
    assert_eq!(used.end(&mut engine, false), Err(InvalidProducerIdMapping));
    assert_eq!(open.end(&mut engine, true), Ok(()));
    quiet.send(&mut engine, logs[0], 1, 1);
    assert_eq!(quiet.end(&mut engine, true), Ok(()));
}

#[test]
fn idle_ids_expire_but_an_open_transaction_keeps_its_id_and_its_sequence_numbers() {
    let (_, mut engine, logs) = start(&[]);
    let mut idle = Producer::new(&mut engine, "idle", V1);
    let mut busy = Producer::new(&mut engine, "busy", V1);
    let mut retry = busy.clone();
    busy.send(&mut engine, logs[0], 1, 1);
    for id in 0..=2_000 {
        let (header, bytes) = batch(1, 1, Some((5_000 + id, 0)));
        engine.append(at(3), logs[0], &header, bytes).unwrap();
    }
    let _ = engine.retain(at(6 * 86_400_000), &[]);
    assert_eq!(engine.node().transactions().iter().len(), 2);
    let _ = engine.retain(at(8 * 86_400_000), &[]);
    assert_eq!(idle.end(&mut engine, true), Err(InvalidProducerIdMapping));
    assert!(retry.produce(&mut engine, logs[0], 1, 1).unwrap().is_duplicate);
}

#[test]
fn in_queue_mode_the_marker_goes_where_the_records_are_stored() {
    let (mut disk, mut engine, logs) = start(&[("elastic.mode", "queues")]);
    let _ = engine.adjust_queues(at(2));
    let mut producer = Producer::new(&mut engine, "a", V2);
    assert_eq!(producer.send(&mut engine, logs[1], 1, 1), -1);
    assert_eq!(producer.send(&mut engine, logs[0], 1, 1), 1);
    let mut engine = restart(&mut disk, engine, false);
    producer.end(&mut engine, false).unwrap();
    commit(&mut engine);
    let ends = logs.iter().map(|id| log(&engine, *id).last_stable_offset());
    assert_eq!(ends.collect::<Vec<_>>(), [3, 0]);
    let (node, topic) = (engine.node(), log(&engine, logs[0]).topic());
    assert_eq!(
        node.groups().unread(&node.partitions(), "g", (topic, 0)),
        0,
        "the queue is drained"
    );
}

#[test]
fn a_transaction_outlives_its_topic() {
    let (mut disk, mut engine, logs) = start(&[]);
    let mut producer = Producer::new(&mut engine, "a", V2);
    producer.send(&mut engine, logs[0], 1, 1);
    producer.stage(&mut engine, 1);
    let id = log(&engine, logs[0]).topic();
    let ((), _) = engine.update(at(3), |update| {
        update.run(vec![Command::DeleteTopic { id, deleted_ms: 0 }]);
    });
    let mut engine = restart(&mut disk, engine, true);
    producer.end(&mut engine, true).unwrap();
    let group = &engine.node().groups().groups()["g"];
    assert!(group.pending.is_empty() && group.cursors.is_empty());
    restart(&mut disk, engine, false);
}
