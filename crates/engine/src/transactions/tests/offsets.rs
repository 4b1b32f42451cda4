//! Offsets in transactions, and that a transaction ends whole or not at all.

use anabranch_core::group::InheritedOffsets;
use anabranch_core::group::{Caller, OffsetFetch};
use anabranch_core::txn::Protocol::{V1, V2};
use anabranch_core::txn::TxnState;
use anabranch_store::Step;
use anabranch_store::sim_disk::Fault;

use super::*;
use crate::tests::batch;

fn stable(engine: &mut Tested) -> (Offset, ErrorCode) {
    let request = OffsetFetch {
        group_id: "g".to_owned(),
        topics: Some(vec![(TopicRef::Name("t".to_owned()), vec![0])]),
        ..OffsetFetch::default()
    };
    let (answer, _) = engine.group(at(4), |groups, topics, now| {
        let (answer, effects) = groups.fetch(
            now,
            topics,
            &Caller::default(),
            &request,
            &InheritedOffsets::new(),
        );
        let mut answer = answer.unwrap();
        groups.require_stable(topics, "g", &mut answer);
        (answer, effects)
    });
    (answer[0].1[0].offset, answer[0].1[0].error)
}

#[test]
fn staged_offsets_count_only_when_their_transaction_commits() {
    for protocol in [V1, V2] {
        let (mut disk, mut engine, _) = start(&[]);
        let mut producer = Producer::new(&mut engine, "a", protocol);
        assert_eq!(
            [3, 7].map(|offset| producer.stage(&mut engine, offset)),
            [ErrorCode::None; 2]
        );
        let _ = engine.expire_groups(at(30 * 86_400_000), vec!["g".to_owned()]);
        let mut engine = restart(&mut disk, engine, protocol == V1);
        assert_eq!(
            (committed(&engine), stable(&mut engine)),
            (None, (-1, ErrorCode::UnstableOffsetCommit))
        );
        producer.end(&mut engine, true).unwrap();
        assert_eq!(stable(&mut engine), (7, ErrorCode::None));
        producer.stage(&mut engine, 9);
        producer.end(&mut engine, false).unwrap();
        let mut engine = restart(&mut disk, engine, false);
        assert_eq!(stable(&mut engine), (7, ErrorCode::None));
    }
}

#[test]
fn the_first_protocol_must_add_the_group() {
    let (_, mut engine, logs) = start(&[]);
    let mut producer = Producer::new(&mut engine, "a", V1);
    producer.send(&mut engine, logs[0], 1, 1);
    let (answer, _) = engine.stage_offsets(at(3), producer.claim(), V1, &offset_commit(1));
    assert_eq!(answer.unwrap_err().code(), ErrorCode::InvalidTxnState);
}

#[test]
fn the_offset_that_was_sent_last_wins() {
    let (_, mut engine, _) = start(&[]);
    let mut producers = ["a", "b"].map(|id| Producer::new(&mut engine, id, V2));
    for (order, base) in [([0, 1], 10), ([1, 0], 20)] {
        producers[0].stage(&mut engine, base);
        producers[1].stage(&mut engine, base + 1);
        for one in order {
            producers[one].end(&mut engine, true).unwrap();
        }
        assert_eq!(committed(&engine), Some(base + 1));
    }
    producers[0].stage(&mut engine, 30);
    let _ = engine.group(at(4), |groups, topics, now| {
        groups.commit(now, topics, &Caller::default(), &offset_commit(25))
    });
    producers[0].end(&mut engine, true).unwrap();
    assert_eq!(committed(&engine), Some(25));
}

#[test]
fn a_power_cut_at_any_point_leaves_a_commit_whole_or_undone() {
    // A commit group has at most 256 KiB here. The filler moves the bundle over that border byte by byte, roughly.
    let mut outcomes = [0; 2];
    for (filler, operation) in (0..400)
        .step_by(25)
        .flat_map(|filler| (0..5).map(move |n| (filler, n)))
    {
        let (disk, mut engine, logs) = start(&[]);
        let mut producer = Producer::new(&mut engine, "a", V2);
        logs.iter()
            .for_each(|log| assert_eq!(producer.send(&mut engine, *log, 1, 1), 0));
        producer.stage(&mut engine, 5);
        commit(&mut engine);
        let (header, bytes) = batch(1, (256 << 10) - 80 - filler, None);
        engine.append(at(3), logs[0], &header, bytes).unwrap();
        producer.clone().end(&mut engine, true).unwrap();
        disk.fault_at(disk.operations() + operation, Fault::PowerCut);
        while engine.store().commit_once() == Step::Committed {}
        drop(engine);

        let mut engine = open(&Arc::new(disk.power_cycle(operation + filler as u64)));
        let is_done = engine.node().transactions().get("a").unwrap().state != TxnState::Ongoing;
        let ends = logs.iter().map(|id| log(&engine, *id).last_stable_offset() > 0);
        assert_eq!(ends.collect::<Vec<_>>(), [is_done; 2]);
        assert_eq!(committed(&engine), is_done.then_some(5));
        outcomes[usize::from(is_done)] += 1;
        producer.end(&mut engine, true).unwrap();
        commit(&mut engine);
        assert_eq!(
            (committed(&engine), log(&engine, logs[1]).last_stable_offset()),
            (Some(5), 2)
        );
    }
    assert!(outcomes.iter().all(|count| *count > 0), "{outcomes:?}");
}
