//! How many records a response has.

use super::*;

impl World {
    /// Has member 0 work on one poll for `ms` a record, and acknowledge it. Returns the number of records.
    fn poll(&mut self, ms: u64, kind: i8) -> usize {
        let records = self.fetch(0);
        self.wait(ms * records.len() as u64);
        let result = self.acknowledge_all(0, records.iter().map(|(offset, _)| (*offset, kind)));
        assert_eq!(result.is_ok(), ms * (records.len() as u64) < 30_000);
        records.len()
    }
}

const LASTING: (&str, &str) = ("share.session.timeout.ms", "9000000");

#[test]
fn in_key_order_a_poll_takes_a_quarter_of_the_lock() {
    let mut world = World::new(&[ORDERED, LASTING], 0..4_000);
    assert_eq!([600; 4].map(|ms| world.poll(ms, 1)), [1, 8, 12, 12]);
    assert_eq!([0; 4].map(|ms| world.poll(ms, 1)), [12, 96, 500, 500]);
    assert_eq!(
        [600; 2].map(|ms| world.poll(ms, 1)),
        [500, 12],
        "after one that outlasts its locks"
    );
}

#[test]
fn quick_releases_do_not_make_a_poll_larger() {
    let mut world = World::new(&[ORDERED], 0..4_000);
    assert_eq!([0; 9].map(|ms| world.poll(ms, 2)), [1; 9]);
}

#[test]
fn the_last_three_polls_of_a_failing_record_shrink() {
    let mut world = World::new(&[], [0; 2_000]);
    assert_eq!([0; 5].map(|ms| world.poll(ms, 2)), [500, 500, 64, 8, 1]);
}

#[test]
fn two_failed_polls_cost_few_more() {
    let mut world = World::new(&[], [0; 500]);
    assert_eq!([0; 2].map(|ms| world.poll(ms, 2)), [500, 500]);
    assert_eq!(
        [0; 9].map(|ms| world.poll(ms, 1)),
        [64, 64, 64, 64, 64, 64, 64, 52, 0]
    );
}
