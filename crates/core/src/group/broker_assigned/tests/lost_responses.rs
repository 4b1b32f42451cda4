//! librdkafka members that miss heartbeat responses.

use super::holds::{reading_t, send};
use crate::group::tests::fixture::{alive, modern};

#[test]
fn a_revocation_and_a_grant_are_repeated() {
    let (mut bench, epoch) = reading_t();
    let t = bench.topics.id("t");
    let b_epoch = send(&mut bench, &modern("b", &["t"])).member_epoch;
    let kept = Some(vec![(t, vec![0])]);
    for _ in 0..3 {
        assert_eq!(send(&mut bench, &alive("a", epoch, None)).assignment, kept);
    }
    send(&mut bench, &alive("a", epoch, kept));
    for _ in 0..3 {
        let granted = send(&mut bench, &alive("b", b_epoch, None)).assignment;
        assert_eq!(granted, Some(vec![(t, vec![1])]));
    }
}

#[test]
fn a_member_that_misses_its_new_epoch_keeps_its_partitions() {
    let (mut bench, epoch) = reading_t();
    let all = Some(vec![(bench.topics.id("t"), vec![0, 1])]);
    // Each of these joins raises the group epoch.
    for other in ["b", "c", "d"] {
        bench.consumer(&modern(other, &["u"])).unwrap();
        let lost = send(&mut bench, &alive("a", epoch, None));
        assert_eq!((lost.member_epoch, &lost.assignment), (epoch + 1, &all));
    }
    assert_eq!(
        send(&mut bench, &alive("a", epoch + 1, None)).member_epoch,
        epoch + 3
    );
}
