//! The reasons of a limit that the layout does not follow, and why.

use super::fixture::Incident;
use crate::elastic::gate::Permitted;
use crate::group::model::TopicPartition;
use crate::group::step::Step;
use crate::group::{Part, PartBrake};

impl Incident {
    /// Gives a partition to one member until that has fetched its slice.
    pub(super) fn await_reader(&mut self, tp: TopicPartition) {
        let topics = self.bench.topics.clone();
        let mut step = Step::new(self.bench.now, &topics);
        let coordinator = &mut self.bench.coordinator;
        coordinator.change(&mut step, "g", |elastic, group| {
            elastic.ownership.await_reader("g", tp);
            let merge = Permitted::for_stuck_member(tp);
            elastic.ownership.assign_to_one(group, &merge, None)
        });
        self.bench.take(step.effects);
    }
}

/// More members would not be faster under a rate limit, but the layout moves slots to keep keys apart, not for speed.
#[test]
fn the_layout_still_moves_the_slots_of_a_split_partition_with_a_rate_limit() {
    let mut incident = Incident::importing(&["t"], "uniform", 1);
    incident.bench.topics.keepers = 1;
    incident.run(8, 10);
    let limit = PartBrake {
        is_suspended: false,
        records_per_second: Some(1_000),
        until_ms: None,
    };
    incident.brake(&Part::Partition("t".to_owned(), 0), limit);
    let tp = incident.tp(0);
    incident.await_reader(tp);
    incident.run(5, 10);
    let [loud, quiet] = incident.readers_during(5);
    assert!(!loud.is_empty() && !quiet.is_empty() && loud.is_disjoint(&quiet));
}

/// The planner would otherwise take over, and give the loud key's backlog to the keepers.
#[test]
fn keys_stay_apart_while_one_member_has_to_read_their_partition() {
    let mut incident = Incident::importing(&["t"], "uniform", 1);
    incident.bench.topics.keepers = 1;
    incident.run(8, 10);
    let tp = incident.tp(0);
    incident.await_reader(tp);
    incident.paused = incident.members.iter().copied().collect();
    incident.wait(3);
    assert_eq!(incident.owners(0).len(), 1);
    assert!(incident.has_layout());
}
