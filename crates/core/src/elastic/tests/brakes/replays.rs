//! The replay after a rewind, with members that may still have their old offsets.

use crate::elastic::tests::moves::World;
use crate::elastic::tests::steering::fetcher;
use crate::group::elastic::{FetchAttempt, Screening};
use crate::group::offsets::replay::WAIT_MS_MAX;
use crate::group::tests::fixture::{Bench, at, t};
use crate::group::{OffsetCommit, PartitionRequest};
use crate::ids::Offset;

/// The end of both partitions, which the member had committed before the rewind.
const END: Offset = 300;

/// Returns a group whose member "a" has two partitions again. Each was rewound to its offset, if it has one.
fn rewound_to(offsets: [Option<Offset>; 2]) -> World {
    let mut world = World::on(Bench::new(&[("t", 2)]), &["a"]);
    for partition in 0..2 {
        let key = (world.key().0, partition);
        world.bench.topics.ends.insert(key, END);
    }
    assert_eq!(world.commit_map([END, END]), [END, END]);
    world.bench.set_suspended(true);
    world.calm();
    for (partition, offset) in (0..).zip(offsets) {
        if let Some(offset) = offset {
            assert!(world.bench.commit("", -1, "t", partition, offset).is_ok());
        }
    }
    world.bench.set_suspended(false);
    world.calm();
    world
}

impl World {
    /// Commits both partitions as "a", and returns the stored offsets.
    fn commit_map(&mut self, offsets: [Offset; 2]) -> [Offset; 2] {
        let response = self.bench.send_commit(&OffsetCommit {
            version: 9,
            group_id: "g".to_owned(),
            generation_or_epoch: self.members["a"].member_epoch,
            member_id: "a".to_owned(),
            retention_ms: -1,
            topics: vec![(t(), vec![at(0, offsets[0]), at(1, offsets[1])])],
            ..OffsetCommit::default()
        });
        assert!(response[0].1.iter().all(|(_, error)| error.is_ok()));
        [0, 1].map(|partition| self.bench.committed("t", partition))
    }

    /// Fetches as a client like the members until it gets no more, and returns its position.
    fn prefetch(&mut self, client: &str, partition: i32, mut offset: Offset) -> Offset {
        let key = (self.key().0, partition);
        let caller = fetcher(client);
        let bench = &mut self.bench;
        loop {
            let request = PartitionRequest {
                key,
                offset,
                arrived_ms: bench.now.mono_ms,
                until_ms: bench.now.mono_ms + 500,
            };
            let attempt = FetchAttempt {
                caller: &caller,
                partitions: &[(0, request)],
                wants_large_responses: true,
                real_ms: bench.now.mono_ms,
            };
            let coordinator = &mut bench.coordinator;
            let (verdicts, effects) = coordinator.fetch_verdicts(bench.now, &bench.topics, attempt);
            bench.take(effects);
            let end = match verdicts.first() {
                Some(verdict) if verdict.screening != Screening::Serve => offset,
                Some(verdict) if verdict.records_max == Some(1) => offset + 1,
                _ => END,
            };
            if end <= offset {
                return offset;
            }
            offset = end;
        }
    }

    fn prefetch_both(&mut self, offsets: [Offset; 2]) -> [Offset; 2] {
        [
            self.prefetch("a", 0, offsets[0]),
            self.prefetch("a", 1, offsets[1]),
        ]
    }

    fn pass_ms(&mut self, ms: u64) {
        self.bench.pass(ms);
        self.beat();
    }
}

#[test]
fn a_prefetched_replay_does_not_let_an_old_offset_count() {
    let mut world = rewound_to([Some(0), Some(0)]);
    let fetched = world.prefetch_both([0, 0]);
    assert_eq!(world.commit_map([1, END]), [1, 0]);
    assert_eq!(world.prefetch_both(fetched), [END, 1]);
    assert_eq!(world.commit_map([END, END]), [END, 0]);
    assert_eq!(world.commit_map([END, 1]), [END, 1]);
    assert_eq!(world.prefetch("a", 1, 1), END);
    assert_eq!(world.commit_map([END, END]), [END, END]);
}

#[test]
fn an_old_offset_is_not_stored_however_long_its_member_was_silent() {
    for (restarts, beside) in [(false, END), (false, END + 5), (true, END)] {
        let mut world = rewound_to([None, Some(0)]);
        assert_eq!(world.prefetch("a", 1, 0), 1);
        world.pass_ms(WAIT_MS_MAX);
        assert_eq!(world.prefetch("a", 1, 1), END);
        if restarts {
            world.restart();
            world.prefetch("a", 1, END);
        }
        world.pass_ms(WAIT_MS_MAX);
        assert_eq!(world.commit_map([beside, END]), [beside, 0]);
        assert_eq!(world.commit_map([beside, END + 1]), [beside, END + 1]);
    }
}

#[test]
fn a_member_that_goes_on_repeating_gets_its_records_and_skips_none() {
    let mut world = rewound_to([Some(0), Some(END - 1)]);
    let mut fetched = [0, END - 1];
    for _ in 0..WAIT_MS_MAX / 1_000 {
        fetched = world.prefetch_both(fetched);
        assert_eq!(fetched, [1, END]);
        world.pass_ms(1_000);
        world.commit_map([END, END]);
    }
    assert_eq!(world.prefetch_both(fetched), [END, END]);
    assert_eq!(world.commit_map([END, END]), [0, END - 1]);
}

#[test]
fn a_member_that_has_dropped_its_first_record_gets_it_alone_again() {
    let mut world = rewound_to([Some(0), None]);
    assert_eq!(world.prefetch("a", 0, 0), 1);
    world.pass_ms(WAIT_MS_MAX);
    assert_eq!(world.prefetch("a", 0, 0), 1);
    assert_eq!(world.commit_map([END, END]), [0, END]);
}

#[test]
fn a_reader_at_the_end_is_not_taken_for_the_replay() {
    for restarts in [false, true] {
        let mut world = rewound_to([Some(0), None]);
        if restarts {
            world.restart();
        }
        for (client, offset) in [("neighbour", END), ("a", 0), ("neighbour", END)] {
            world.prefetch(client, 0, offset);
        }
        assert_eq!(world.commit_map([END, END]), [0, END]);
    }
}

#[test]
fn a_node_needs_a_topic_until_its_replay_has_ended() {
    let mut world = rewound_to([Some(0), None]);
    let topic = world.key().0;
    for (offset, is_needed) in [(1, true), (END, false)] {
        world.commit_map([offset, END]);
        let needed = world.bench.coordinator.replayed_topics("g");
        assert_eq!(needed.contains(&topic), is_needed);
    }
}

#[test]
fn the_old_offset_is_stored_once_all_records_before_it_are_deleted() {
    let mut world = rewound_to([Some(100), None]);
    world.bench.topics.start = END - 1;
    assert_eq!(world.commit_map([END, END]), [100, END]);
    world.bench.topics.start = END;
    assert_eq!(world.commit_map([END, END]), [END, END]);
}
