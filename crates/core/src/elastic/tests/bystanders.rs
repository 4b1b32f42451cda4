//! An eager member that seeks to the end of all its partitions when one of them is split.

use super::sharers::{half, moves};
use super::steering::{fetch_at, fetcher};
use crate::elastic::How;
use crate::group::InheritedOffsets;
use crate::group::elastic::Screening;
use crate::group::step::Step;
use crate::group::tests::fixture::{Bench, fetch, t};
use crate::group::{JoinAnswer, OffsetLookup};

/// Joins again, and fetches the committed offsets of both partitions.
fn rejoin(bench: &mut Bench, member: &str) -> (JoinAnswer, [i64; 2]) {
    let (joined, _) = bench.enter(member, "range", &["t"]);
    let (asked, caller) = (
        fetch(None, -1, Some(vec![(t(), vec![0, 1])])),
        Bench::caller_of(&joined.member_id),
    );
    bench.heartbeat(&joined.member_id, joined.generation_id);
    let (answer, effects) = bench.coordinator.fetch(
        bench.now,
        &bench.topics,
        &caller,
        &asked,
        &InheritedOffsets::new(),
    );
    bench.take(effects);
    let offsets = &answer.unwrap()[0].1;
    (joined, [offsets[0].offset, offsets[1].offset])
}

#[test]
fn the_backlog_of_its_other_partition_is_delivered_as_one_slice() {
    let mut bench = Bench::new(&[("t", 2)]);
    let (hot, other) = ((bench.topics.id("t"), 0), (bench.topics.id("t"), 1));
    bench.topics.ends.extend([(hot, 20_000), (other, 500)]);
    let (a, _) = rejoin(&mut bench, "");
    for partition in [0, 1] {
        assert!(
            bench
                .commit(&a.member_id, a.generation_id, "t", partition, 100)
                .is_ok()
        );
    }
    let (b, _) = rejoin(&mut bench, "");
    let (a, b) = (a.member_id, b.member_id);
    let change = moves(hot, How::Divide, Some(&a), &[(&a, half(false)), (&b, half(true))]);
    let topics = bench.topics.clone();
    let mut step = Step::new(bench.now, &topics);
    super::apply(&mut bench.coordinator, &mut step, &change);
    bench.take(step.effects);
    rejoin(&mut bench, &a);
    let (_, [in_slice, committed]) = rejoin(&mut bench, &b);
    assert_eq!(committed, 100, "b has the second partition whole");

    bench
        .coordinator
        .offset_listed(&fetcher(&b), other, OffsetLookup::End(500));
    let withheld = Screening::Withhold { shows_end: false };
    assert_eq!(
        fetch_at(&mut bench, &b, other, 500),
        withheld,
        "it may be another client"
    );
    assert_eq!(fetch_at(&mut bench, &b, hot, in_slice), Screening::Serve);
    for _ in 0..2 {
        let Screening::Redirect(at) = fetch_at(&mut bench, &b, other, 500) else {
            panic!("400 records would be skipped");
        };
        assert!(at.slice().is_some() && at.offset() == 100);
    }
    bench.check_fold();
}
