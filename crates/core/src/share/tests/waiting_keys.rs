//! A key that waits for a retry holds up no other.

use super::*;

const BACKOFF: (&str, &str) = ("elastic.share.retry.backoff.ms", "10000");

/// Returns a group whose records, all of one slot, have these keys. The first has failed.
fn with_first_waiting(keys: &[u16]) -> World {
    let mut world = World::new(&[ORDERED, BACKOFF], keys.iter().map(|_| 7));
    world.tags = keys.to_vec();
    assert_eq!(world.fetch(0), [(0, 1)]);
    world.acknowledge(0, 0, 2).unwrap();
    world
}

impl World {
    /// Has member 0 accept all that it can get now, and returns the offsets.
    fn accept_all(&mut self) -> Vec<Offset> {
        let accepted = std::cell::RefCell::new(Vec::new());
        self.work(|offset| {
            accepted.borrow_mut().push(offset);
            1
        });
        accepted.into_inner()
    }

    fn has_keys(&self) -> bool {
        self.node.shares().groups["g"].partitions[&KEY]
            .progress
            .has_keys()
    }
}

#[test]
fn the_other_keys_of_its_slot_go_on_and_its_own_records_wait_through_a_restart() {
    for restarts in [false, true] {
        let mut world = with_first_waiting(&[1, 2, 1, 3, 1, 2]);
        assert_eq!(world.accept_all(), [1, 3, 5]);
        if restarts {
            world.restart();
        }
        assert_eq!(world.accept_all(), []);
        assert_eq!(world.start_and_lag(), (0, 3));
        world.wait(10_000);
        assert_eq!(world.accept_all(), [0, 2, 4]);
        assert_eq!(world.start_and_lag(), (6, 0));
        assert!(!world.has_keys());
    }
}

#[test]
fn a_key_that_has_overtaken_its_slot_keeps_its_position_through_a_restart() {
    let mut world = with_first_waiting(&[1, 2, 1]);
    assert_eq!(world.fetch(1), [(1, 1)]);
    world.wait(10_000);
    assert_eq!(world.accept_all(), [0, 2]);
    world.restart();
    world.acknowledge(1, 1, 1).unwrap();
    assert_eq!(world.accept_all(), []);
    assert_eq!(world.start_and_lag(), (3, 0));
    assert!(!world.has_keys());
}

#[test]
fn a_key_does_not_return_behind_a_record_of_its_slot_that_was_locked_before_a_restart() {
    let mut world = with_first_waiting(&[1, 1, 2]);
    assert_eq!(world.fetch(1), [(2, 1)]);
    world.restart();
    // Retention ends the waiting record before the log is scanned again.
    world.connect(1);
    assert_eq!(world.accept_all(), [1]);
    world.acknowledge(1, 2, 1).unwrap();
    assert_eq!(world.start_and_lag(), (3, 0));
    assert!(!world.has_keys());
}

#[test]
fn without_key_order_a_waiting_record_holds_up_none() {
    let mut world = World::new(&[BACKOFF], std::iter::repeat_n(0, 9_000));
    assert_eq!(world.work(|offset| if offset % 10 == 0 { 2 } else { 1 }), 9_000);
    world.restart();
    assert_eq!(world.start_and_lag(), (0, 900));
    assert_eq!(world.accept_all(), []);
    world.wait(10_000);
    assert_eq!(world.accept_all(), Vec::from_iter((0..9_000).step_by(10)));
    assert!(!world.has_keys());
}
