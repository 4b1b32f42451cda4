//! A record that takes members longer than they have: it is found, left alone, and holds up no slot but its own.

use std::collections::{BTreeMap, BTreeSet};

use super::moves::{World, moved, slot};
use super::planning::{Uncounted, slot_of};
use crate::cursor::SliceOffset;
use crate::elastic::{Handover, MemberState};
use crate::group::elastic::SliceFetch;
use crate::ids::Offset;
use crate::limits::{SLOW_SEARCH_MS, SLOW_SUSPECTS_MIN};

const END: Offset = 9_000;
const SLOW: Offset = 3_000;
/// Records of one poll.
const BATCH: usize = 100;
const TICK_MS: u64 = 20;
const POLL_INTERVAL_MS: u64 = 6_000;

/// Members that take a batch at each tick, and commit it at the next.
struct Crew {
    world: World,
    /// The record at which everybody stops.
    slow: Option<Offset>,
    /// What each has in work, and the position behind it.
    batches: BTreeMap<&'static str, (Vec<Offset>, SliceOffset)>,
    done: BTreeSet<Offset>,
}

impl Crew {
    /// Three members share a backlog, and one of them has stood at the slow record for a poll interval.
    fn new() -> Self {
        let mut world = World::with_backlog(&["a", "b", "c"], END);
        world.live(8);
        let mut crew = Self {
            world,
            slow: Some(SLOW),
            batches: BTreeMap::new(),
            done: (0..100).collect(),
        };
        // Nobody takes from it meanwhile: what follows is to be the search's doing alone.
        crew.pause(true);
        crew.run(POLL_INTERVAL_MS);
        crew.pause(false);
        crew
    }

    /// The same after two members have lost their place over it.
    fn with_slot_set_aside() -> Self {
        let mut crew = Self::new();
        crew.overrun();
        crew.run(POLL_INTERVAL_MS);
        crew.overrun();
        crew.run(2_000);
        crew
    }

    fn pause(&mut self, paused: bool) {
        let bench = &mut self.world.bench;
        let (_, effects) = bench
            .coordinator
            .set_paused(bench.now, &bench.topics, "g", paused);
        bench.take(effects);
    }

    fn run(&mut self, ms: u64) {
        for tick in 0..ms / TICK_MS {
            self.world.bench.pass(TICK_MS);
            if (tick * TICK_MS).is_multiple_of(1_000) {
                self.world.plan();
                self.world.beat();
            }
            for member in self.world.members.keys().copied().collect::<Vec<_>>() {
                if self.at_slow_record() != Some(member) {
                    self.finish(member);
                    self.poll(member);
                }
            }
        }
        self.world.bench.check_fold();
    }

    fn finish(&mut self, member: &str) {
        if let Some((batch, behind)) = self.batches.remove(member) {
            let epoch = self.world.members[member].member_epoch;
            assert!(
                self.world
                    .bench
                    .commit(member, epoch, "t", 0, behind.to_wire())
                    .is_ok()
            );
            self.done.extend(batch);
        }
    }

    fn poll(&mut self, member: &'static str) {
        if self
            .world
            .bench
            .coordinator
            .model()
            .view("g")
            .held_chain(self.world.key(), member)
            .is_none()
        {
            return;
        }
        let at = self.world.position(member);
        if let Some(batch) = self.fetch(at, BATCH) {
            self.batches.insert(member, batch);
        }
    }

    fn fetch(&mut self, at: SliceOffset, most: usize) -> Option<(Vec<Offset>, SliceOffset)> {
        let (key, bench) = (self.world.key(), &mut self.world.bench);
        let SliceFetch::Read(read) = bench.coordinator.locate_slice(key, at) else {
            return None;
        };
        let until = read.until.unwrap_or(END);
        let all = (read.plan.scan_from..until).map(|offset| (offset, slot_of(offset)));
        let kept = all.filter(|(offset, number)| read.plan.sieve.keeps(slot(*number), *offset));
        let found: Vec<(Offset, u16)> = kept.take(read.records_max.min(most)).collect();
        let Some((last, _)) = found.last() else {
            bench
                .coordinator
                .note_searched(bench.now, &bench.topics, "g", key, &read.plan, until);
            return None;
        };
        let from = self.world.read(at, &found, last + 1);
        Some((
            found.iter().map(|(offset, _)| *offset).collect(),
            moved(from, last + 1),
        ))
    }

    fn at_slow_record(&self) -> Option<&'static str> {
        let slow = self.slow?;
        let found = self.batches.iter().find(|(_, (batch, _))| batch.contains(&slow));
        found.map(|(member, _)| *member)
    }

    /// The member at the slow record leaves, as client libraries do when the poll interval is over.
    fn overrun(&mut self) {
        let member = self.at_slow_record().unwrap();
        self.batches.remove(member);
        self.world.leave(member);
    }

    /// It is not heard of any more.
    fn fall_silent(&mut self) {
        let member = self.at_slow_record().unwrap();
        self.batches.remove(member);
        self.world.members.remove(member);
        self.pause(true);
        while self
            .world
            .bench
            .coordinator
            .model()
            .view("g")
            .member(member)
            .is_some()
        {
            self.world.live(1);
        }
    }

    /// The batch of the member at the slow record.
    fn held(&self) -> (Vec<Offset>, SliceOffset) {
        self.batches[self.at_slow_record().unwrap()].clone()
    }

    /// The slots of which something is not done.
    fn waiting(&self) -> BTreeSet<u16> {
        (0..END)
            .filter(|offset| !self.done.contains(offset))
            .map(slot_of)
            .collect()
    }

    fn state(&mut self, member: &str) -> MemberState {
        let bench = &mut self.world.bench;
        let snapshot = bench
            .coordinator
            .look_at(bench.now, &bench.topics, "g", &Uncounted);
        snapshot.unwrap().members[member].state
    }

    /// What the history says of slow records.
    fn said(&self) -> Vec<String> {
        let events = self.world.bench.coordinator.histories()["g"].events();
        let texts = events.map(|event| event.text);
        texts.filter(|text| text.contains("keep leaving")).collect()
    }
}

#[test]
fn the_second_member_at_a_slow_record_has_that_alone() {
    let mut crew = Crew::new();
    assert!(crew.waiting().len() > 1_000, "a third of all slots");
    crew.overrun();
    crew.run(POLL_INTERVAL_MS);
    let second = crew.at_slow_record().unwrap();
    assert_eq!(crew.held().0, [SLOW]);
    assert_eq!(crew.state(second), MemberState::Stuck);
    assert_eq!(crew.said(), [""; 0]);
}

#[test]
fn the_slot_of_a_slow_record_waits_for_a_member_that_has_no_other() {
    let mut crew = Crew::with_slot_set_aside();
    assert_eq!(crew.waiting(), [slot_of(SLOW)].into());
    assert_eq!(crew.at_slow_record(), None);
    assert_eq!(crew.world.bench.committed("t", 0), SLOW);
    assert_eq!(
        crew.said(),
        ["members keep leaving at offset 3000 of t-0, so its key is set aside"]
    );
    crew.world.join("d");
    crew.run(2_000);
    assert_eq!(crew.at_slow_record(), Some("d"));
    assert_eq!(crew.world.slots("d").len(), 1);
    crew.slow = None;
    crew.run(1_000);
    assert_eq!(crew.world.bench.committed("t", 0), END);
}

#[test]
fn the_revocation_of_the_last_member_does_not_bring_it_the_slot_of_a_slow_record() {
    let mut crew = Crew::new();
    crew.world.bench.topics.elastic.handover = Handover::Revoke;
    crew.overrun();
    crew.run(POLL_INTERVAL_MS);
    crew.overrun();
    crew.run(3_000);
    let last = *crew.world.members.keys().next().unwrap();
    let slots = crew.world.slots(last);
    assert_eq!((slots.len(), slots.contains(slot(slot_of(SLOW)))), (4_095, false));
}

#[test]
fn it_does_not_wait_for_good_nor_in_a_group_that_is_paused() {
    let mut crew = Crew::with_slot_set_aside();
    crew.world.live(SLOW_SEARCH_MS / 1_000);
    crew.run(100);
    assert!(crew.at_slow_record().is_some());

    let mut crew = Crew::with_slot_set_aside();
    crew.pause(true);
    crew.run(100);
    assert!(crew.at_slow_record().is_some());
}

#[test]
fn a_record_that_is_set_aside_can_be_skipped_and_no_other_with_it() {
    let mut crew = Crew::with_slot_set_aside();
    let (key, bench) = (crew.world.key(), &mut crew.world.bench);
    for (offset, is_skipped) in [(END, false), (SLOW, true), (SLOW, true)] {
        let (skipped, effects) =
            bench
                .coordinator
                .skip_record(bench.now, &bench.topics, "g", key, offset, None);
        bench.take(effects);
        assert_eq!(skipped.is_ok(), is_skipped, "{offset}");
    }
    // One planning round sees the skip, and the next grants the slot.
    crew.run(2_000);
    let undone: Vec<Offset> = (0..END).filter(|offset| !crew.done.contains(offset)).collect();
    assert_eq!(undone, [SLOW]);
    assert_eq!(crew.world.bench.committed("t", 0), END);
}

#[test]
fn a_wrong_suspicion_costs_a_commit_for_each_suspect_and_moves_nothing() {
    let mut crew = Crew::new();
    crew.overrun();
    crew.slow = None;
    crew.run(BATCH as u64 * TICK_MS + 2_000);
    assert_eq!(crew.waiting(), BTreeSet::new());
    assert_eq!(crew.said(), [""; 0]);
}

#[test]
fn a_member_that_leaves_in_the_middle_of_its_work_makes_nothing_suspect() {
    let mut crew = Crew::new();
    crew.slow = Some(SLOW + 4_096);
    crew.pause(true);
    crew.run(1_000);
    crew.overrun();
    crew.run(1_000);
    assert_eq!(crew.held().0.len(), BATCH);
}

#[test]
fn one_death_slows_nobody_and_a_second_at_the_same_records_begins_the_search() {
    let mut crew = Crew::new();
    crew.fall_silent();
    crew.run(1_000);
    assert_eq!(crew.held().0.len(), BATCH);
    crew.fall_silent();
    crew.run(3_000);
    assert_eq!(crew.held().0, [SLOW]);
}

#[test]
fn a_member_that_gathers_records_for_one_commit_is_not_held_back_for_good() {
    let mut crew = Crew::new();
    crew.overrun();
    crew.run(POLL_INTERVAL_MS);
    let (member, behind) = (crew.at_slow_record().unwrap(), crew.held().1);
    assert_eq!(crew.fetch(behind, BATCH), None);
    crew.world.live(2 * SLOW_SEARCH_MS / 1_000);
    assert!(crew.fetch(behind, BATCH).is_some());
    assert_eq!(crew.state(member), MemberState::Busy);
}

#[test]
fn a_member_that_commits_by_a_timer_gets_portions_that_take_it_through_in_time() {
    let mut crew = Crew::new();
    let behind = crew.held().1;
    crew.fetch(behind, SLOW_SUSPECTS_MIN).unwrap();
    crew.overrun();
    crew.slow = None;
    let mut seconds = 0;
    while (0..SLOW + 1_500).any(|offset| !crew.done.contains(&offset)) {
        crew.world.live(1);
        crew.run(TICK_MS);
        seconds += 1;
    }
    assert!(
        (10..=SLOW_SEARCH_MS / 1_000 + 5).contains(&seconds),
        "{seconds} s"
    );
}

#[test]
fn a_share_is_not_cut_while_its_member_has_a_suspect_in_hand() {
    let mut crew = Crew::new();
    crew.world.bench.topics.elastic.adaptive.split_records = false;
    crew.overrun();
    let before = crew.world.kinds().len();
    crew.world.plan();
    while crew.at_slow_record().is_none() {
        crew.run(TICK_MS);
    }
    let key = crew.world.key();
    crew.world.bench.topics.ends.insert(key, 10 * END);
    for newcomer in ["d", "e", "f"] {
        crew.world.join(newcomer);
    }
    assert_eq!(crew.batches.len(), 2, "both heirs are in the search");
    crew.world.live(1);
    assert_eq!(crew.world.kinds()[before..], ["merge"]);
    crew.slow = None;
    crew.run(2_100);
    assert_eq!(crew.world.kinds()[before..][..2], ["merge", "split"]);
}

#[test]
fn a_search_in_which_no_member_stalls_keeps_a_newcomer_idle_only_for_a_while() {
    let mut crew = Crew::new();
    let behind = crew.held().1;
    crew.fetch(behind, SLOW_SUSPECTS_MIN).unwrap();
    crew.overrun();
    crew.slow = None;
    crew.run(2 * TICK_MS);
    let key = crew.world.key();
    crew.world.bench.topics.ends.insert(key, 10 * END);
    crew.world.join("d");
    for second in 0..12 {
        assert!(second > 8 || crew.world.slots("d").is_empty(), "{second} s");
        crew.world.live(1);
        crew.run(TICK_MS);
    }
    assert!(!crew.world.slots("d").is_empty());
}

#[test]
fn a_record_that_ends_its_consumers_at_once_holds_up_only_its_slot() {
    let mut world = World::with_backlog(&["a", "b", "c", "d"], END);
    world.live(8);
    let mut crew = Crew {
        world,
        slow: Some(SLOW),
        batches: BTreeMap::new(),
        done: (0..100).collect(),
    };
    for successor in ["e", "f", "g", "h", "i"] {
        for _ in 0..50 {
            if crew.at_slow_record().is_none() {
                crew.run(200);
            }
        }
        if crew.at_slow_record().is_some() {
            crew.overrun();
        }
        crew.world.join(successor);
    }
    crew.run(1_000);
    assert_eq!(crew.waiting(), [slot_of(SLOW)].into());
    assert!(crew.said().iter().any(|text| text.contains("at offset 3000 ")));
}
