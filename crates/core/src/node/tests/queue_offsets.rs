//! Where a group begins in a queue that it has not committed.

use crate::group::{Caller, OffsetLookup, PartitionRequest};
use crate::ids::Offset;
use crate::node::queues_fixture::Bench;
use crate::node::tests::{at, batch};

impl Bench {
    fn offsets(&self, group: &str) -> [Option<Offset>; 4] {
        [0, 1, 2, 3].map(|queue| self.node.groups().committed(group, (self.id(), queue)))
    }

    fn send_to_all(&mut self) {
        for partition in 0..4 {
            self.produce(partition, &batch(1)).unwrap();
        }
    }

    /// Another group scales out to three members, and records arrive.
    fn open_three_queues(&mut self) {
        self.join("other", &["x", "y", "z"]);
        self.pass(10_000);
        assert_eq!(self.counts(), (3, 3));
        self.send_to_all();
    }

    fn look_up(&mut self, lookup: OffsetLookup) {
        let key = (self.id(), 0);
        self.node
            .groups_mut()
            .0
            .offset_listed(&Caller::default(), key, lookup);
    }

    fn fetch_from_start(&mut self) {
        let request = PartitionRequest {
            key: (self.id(), 0),
            offset: 0,
            arrived_ms: self.now_ms,
            until_ms: self.now_ms,
        };
        let (groups, topics) = self.node.groups_mut();
        let _ = groups.screen_fetch(at(self.now_ms), &topics, &Caller::default(), request);
    }
}

/// Returns a topic with one queue, whose first three partitions have 2, 1 and 1 old records.
fn shrunk() -> Bench {
    let mut bench = Bench::new(4, &[]);
    bench.open_three_queues();
    bench.commit("other", "x", 0..3);
    bench.leave("other", &["y", "z"]);
    bench.pass(60_000);
    bench.pass(300_000);
    assert_eq!(bench.counts(), (1, 1));
    bench.leave("other", &["x"]);
    bench
}

fn with_stopped_group() -> Bench {
    let mut bench = Bench::new(4, &[]);
    bench.join("g", &["a"]);
    bench.send_to_all();
    bench.commit("g", "a", [0]);
    bench.leave("g", &["a"]);
    bench
}

#[test]
fn a_stopped_group_begins_at_the_start_of_queues_that_opened_meanwhile() {
    let mut bench = with_stopped_group();
    // Longer than the read queue count waits for a group.
    bench.pass(2 * 3_600_000);
    bench.open_three_queues();
    assert_eq!(bench.offsets("g"), [Some(4), Some(0), Some(0), None]);
}

#[test]
fn leaving_queue_mode_opens_all_partitions() {
    let mut bench = with_stopped_group();
    bench.set("elastic.mode", "off");
    bench.tick();
    assert_eq!(bench.offsets("g"), [Some(4), Some(0), Some(0), Some(0)]);
}

#[test]
fn a_group_without_a_commit_has_offsets_in_new_queues_until_it_leaves() {
    let mut bench = Bench::new(4, &[]);
    bench.send_to_all();
    bench.join("g", &["a"]);
    bench.open_three_queues();
    assert_eq!(bench.offsets("g"), [None, Some(0), Some(0), None]);
    bench.leave("g", &["a"]);
    assert_eq!(bench.offsets("g"), [None; 4]);
}

#[test]
fn a_new_group_begins_by_its_reset_policy() {
    let mut bench = shrunk();
    bench.join("g", &["a", "b", "c"]);
    bench.pass(10_000);
    assert_eq!((bench.counts(), bench.offsets("g")), ((3, 3), [None; 4]));
}

#[test]
fn a_group_that_began_at_the_end_gets_only_the_new_records_of_a_reopened_queue() {
    let mut bench = shrunk();
    bench.join("g", &["a"]);
    bench.look_up(OffsetLookup::End(2));
    bench.send_to_all();
    bench.commit("g", "a", [0]);
    bench.leave("g", &["a"]);
    bench.open_three_queues();
    assert_eq!(bench.offsets("g"), [Some(6), Some(1), Some(1), None]);
}

#[test]
fn a_group_that_may_want_old_records_gets_all_of_a_reopened_queue() {
    let requests: [fn(&mut Bench); 2] = [Bench::fetch_from_start, |bench| {
        bench.look_up(OffsetLookup::Time);
    }];
    for request in requests {
        for commits_first in [true, false] {
            let mut bench = shrunk();
            bench.join("g", &["a"]);
            bench.look_up(OffsetLookup::End(2));
            request(&mut bench);
            if commits_first {
                bench.commit("g", "a", [0]);
            }
            bench.open_three_queues();
            bench.commit("g", "a", [0]);
            assert_eq!(bench.offsets("g"), [Some(4), Some(0), Some(0), None]);
        }
    }
}

#[test]
fn the_first_commit_itself_stores_the_offsets_that_follow_from_it() {
    let mut bench = shrunk();
    bench.join("g", &["a"]);
    bench.look_up(OffsetLookup::End(2));
    bench.commit_without_tick("g", "a", [0]);
    assert_eq!(bench.offsets("g"), [Some(2), Some(1), Some(1), None]);
}
