//! The steps of a Fetch of an unsplit partition. The simulator covers slices.

use std::sync::Arc;

use anabranch_core::group::Caller;
use anabranch_store::sim_disk::SimDisk;
use anabranch_wire::ErrorCode;

use super::progress::{Conditions, Progress, Step};
use crate::GroupClock;
use crate::tests::{append, at, commit, create, fetch, open};

/// Runs a Fetch with a wait of 500 ms on a log of one record, which the cache never gets. Returns the times to
/// which it parked, and its error.
fn run(offset: i64, bytes_allowed: usize, drains_at_ms: u64) -> (Vec<u64>, Option<ErrorCode>) {
    let mut engine = open(&Arc::new(SimDisk::new(1)));
    let log = create(&mut engine, &[]);
    append(&mut engine, log, 1);
    commit(&mut engine);
    let start_ms = at(0).mono_ms;
    let mut progress = Progress::new(Arc::new(fetch(0, offset, 100)), false, start_ms, start_ms + 500);
    let (mut step, mut wakes) = (Step::Advance, Vec::new());
    for _ in 0..1_000 {
        let ms = wakes.last().copied().unwrap_or(0);
        let conditions = Conditions {
            now: at(ms),
            group_clock: &GroupClock::default(),
            caller: &Caller::default(),
            permissions: None,
            bytes_allowed,
            is_draining: ms >= drains_at_ms,
        };
        step = match step {
            Step::Advance => progress.advance(&mut engine, &conditions).0,
            Step::Read(limited) => {
                assert_eq!(limited.bytes_max, bytes_allowed);
                progress.read_done(&limited, limited.nothing(progress.look()), offset == 0)
            }
            Step::Park(until_ms) => {
                wakes.push(until_ms - start_ms);
                Step::Advance
            }
            Step::Respond(..) => return (wakes, progress.look()[0].clone().err()),
        };
    }
    panic!("no response: {progress:?}");
}

#[test]
fn a_fetch_at_the_end_parks_once_and_one_without_quota_does_not_read() {
    assert_eq!(run(1, 50, u64::MAX), (vec![500], None));
    assert_eq!(run(1, 50, 0), (vec![], None));
    assert_eq!(run(0, 0, u64::MAX), (vec![], None));
}

#[test]
fn a_fetch_waits_for_missing_batches_beyond_its_deadline_but_not_beyond_a_shutdown() {
    let ask_again = Some(ErrorCode::NotLeaderOrFollower);
    let (wakes, error) = run(0, 50, u64::MAX);
    assert_eq!((wakes.last(), error), (Some(&5_000), ask_again));
    assert_eq!(run(0, 50, 200), (vec![2, 6, 14, 30, 62, 126, 226], ask_again));
}
