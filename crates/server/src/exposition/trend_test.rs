//! Scrapes after scrapes of a made-up group.

use anabranch_core::slots::SlotSet;
use anabranch_wire::slot::Slot;

use super::*;

struct World {
    trends: Trends,
    now: Now,
    group: Group,
    /// Timestamp of each batch in memory, by offset.
    memory: BTreeMap<i64, i64>,
}

impl World {
    /// A group with so many members that has committed 0 of 0 in one partition that up to four may share.
    fn new(members: usize) -> Self {
        let place = Place {
            topic: "t".to_owned(),
            partition: 0,
            committed: 0,
            lag: 0,
            start: 0,
            end: 0,
            log: Some(LogId(1)),
            ..Place::default()
        };
        let group = Group {
            id: "g".to_owned(),
            members,
            idle: Some(0),
            room: 4,
            member_per_s: None,
            confirmed_backlog: Some(u64::MAX),
            places: vec![place],
            ..Group::default()
        };
        let now = Now {
            mono_ms: 5_000,
            wall_ms: 1_700_000_000_000,
        };
        Self {
            trends: Trends::default(),
            now,
            group,
            memory: BTreeMap::new(),
        }
    }

    fn pass(&mut self, seconds: u64) {
        self.now.mono_ms += seconds * 1_000;
        self.now.wall_ms += seconds as i64 * 1_000;
    }

    /// Records come in and are committed.
    fn work(&mut self, come: i64, done: i64) {
        let place = &mut self.group.places[0];
        place.end += come;
        place.committed += done;
        place.lag = (place.end - place.from()).max(0);
        place.account.waiting = place.lag.unsigned_abs();
    }

    fn look(&mut self) -> Outlook {
        let scrape = Scrape {
            groups: vec![self.group.clone()],
            ..Scrape::default()
        };
        let memory = &self.memory;
        let read = |place: &Place| memory.get(&place.from()).copied();
        self.trends.look(self.now, &scrape, read)
    }

    fn topic(&mut self) -> OfTopic {
        self.look().topics[&("g".to_owned(), "t".to_owned())]
    }

    fn desired(&mut self) -> Option<u64> {
        self.look().desired.get("g").copied()
    }
}

#[test]
fn an_offset_stands_still_only_while_somebody_should_move_it() {
    let mut world = World::new(1);
    assert_eq!(world.topic().stuck_s, 0.0);
    world.pass(60);
    assert_eq!(world.topic().stuck_s, 0.0, "there is nothing to read");
    world.work(10, 0);
    assert_eq!(world.topic().stuck_s, 0.0, "it has just come");
    world.pass(60);
    assert_eq!(world.topic().stuck_s, 60.0);
    world.work(0, 1);
    assert_eq!(world.topic().stuck_s, 0.0, "it moves");
    world.group.members = 0;
    world.pass(60);
    assert_eq!(world.topic().stuck_s, 0.0, "nobody is there");
    world.group.members = 1;
    world.pass(30);
    assert_eq!(world.topic().stuck_s, 0.0);
    world.pass(30);
    assert_eq!(world.topic().stuck_s, 30.0);
}

#[test]
fn lag_in_seconds_is_the_age_of_the_oldest_unread_batch() {
    let mut world = World::new(1);
    assert_eq!(world.topic().lag_s(), Some(0.0));
    world.work(10, 0);
    world.memory.insert(0, world.now.wall_ms);
    world.memory.insert(5, world.now.wall_ms + 2_000);
    world.pass(7);
    assert_eq!(world.topic().lag_s(), Some(7.0));
    world.work(0, 5);
    assert_eq!(world.topic().lag_s(), Some(5.0));
    world.work(0, 5);
    assert_eq!(world.topic().lag_s(), Some(0.0));
    // A producer whose clock is ahead.
    world.work(5, 0);
    world.memory.insert(10, world.now.wall_ms + 90_000);
    assert_eq!(world.topic().lag_s(), Some(0.0));
}

#[test]
fn what_is_not_in_memory_is_asked_for_and_an_older_answer_serves_until_then() {
    let mut world = World::new(1);
    world.work(100, 3);
    let start_ms = world.now.wall_ms;
    let outlook = world.look();
    assert_eq!(outlook.wanted.len(), 1);
    assert_eq!((outlook.wanted[0].from, outlook.wanted[0].end), (3, 100));
    assert_eq!(world.topic().lag_s(), None);
    world.trends.learn(&outlook.wanted[0], start_ms);
    world.pass(4);
    assert_eq!(world.topic().lag_s(), Some(4.0));
    assert_eq!(world.look().wanted, []);
    world.work(0, 10);
    assert_eq!(world.topic().lag_s(), Some(4.0), "no less than the truth");
    assert_eq!(world.look().wanted.len(), 1);
    // A reset to the start: what is known is about later records.
    world.work(0, -13);
    assert_eq!(world.topic().lag_s(), None);
    // Retention has deleted what was not read.
    world.group.places[0].start = 50;
    world.work(0, 0);
    assert_eq!(world.look().wanted[0].from, 50);
}

#[test]
fn the_desired_number_follows_speed_and_backlog_within_what_can_be_shared() {
    let mut world = World::new(1);
    assert_eq!(world.desired(), Some(0));
    world.work(6_000, 0);
    assert_eq!(world.desired(), Some(1), "no speed is known yet");
    world.pass(20);
    assert_eq!(world.desired(), Some(1), "there was nothing to do at first");
    // Ten records a second for one member.
    world.pass(20);
    world.work(0, 200);
    assert_eq!(world.desired(), Some(4), "ten would be needed, four find work");
    world.pass(20);
    world.group.members = 4;
    world.work(0, 4_400);
    // 220 a second for four, 55 each; with what was seen before 32.5. 1,400 are left.
    assert_eq!(world.desired(), Some(1));
    world.pass(20);
    world.work(4_000, 0);
    // 200 come in a second.
    assert_eq!(world.desired(), Some(4));
    world.pass(20);
    world.work(0, 5_400);
    assert_eq!(world.desired(), Some(0), "nothing is left and nothing comes");
}

#[test]
fn the_desired_number_falls_only_if_the_group_cannot_be_split_for_a_while() {
    let mut world = World::new(1);
    world.work(6_000, 0);
    world.look();
    world.pass(20);
    world.work(0, 200);
    for (room, seconds, desired) in [
        (4, 0, 4),
        (1, 30, 4),
        (4, 30, 4),
        (1, 30, 4),
        (1, 14, 4),
        (1, 1, 1),
    ] {
        world.group.room = room;
        world.pass(seconds);
        assert_eq!(
            world.desired(),
            Some(desired),
            "room for {room} after {seconds} s"
        );
    }
}

#[test]
fn a_group_that_keeps_up_is_not_taken_for_slow() {
    let mut world = World::new(2);
    world.work(2_000, 0);
    world.look();
    world.pass(20);
    world.work(1_000, 1_500);
    world.look();
    let speed = world.trends.groups["g"].speed.member_per_s;
    assert_eq!(speed, Some(37.5));
    for _ in 0..5 {
        world.pass(20);
        world.work(20, 20);
        world.work(0, world.group.places[0].lag);
        world.look();
    }
    assert_eq!(world.trends.groups["g"].speed.member_per_s, speed);
}

#[test]
fn scrapes_close_together_measure_nothing_and_a_reset_begins_anew() {
    let mut world = World::new(1);
    world.work(1_000, 0);
    world.look();
    world.pass(1);
    world.work(0, 500);
    world.look();
    assert_eq!(
        world.trends.groups["g"].speed.member_per_s, None,
        "one commit within a second"
    );
    world.pass(14);
    world.look();
    assert_eq!(world.trends.groups["g"].speed.member_per_s, Some(500.0 / 15.0));
    world.pass(20);
    world.work(0, -500);
    world.look();
    world.pass(5);
    world.work(0, 900);
    world.look();
    assert_eq!(world.trends.groups["g"].speed.member_per_s, Some(500.0 / 15.0));
}

#[test]
fn what_is_gone_is_forgotten() {
    let mut world = World::new(1);
    world.work(10, 1);
    world.look();
    world.group.places.clear();
    let outlook = world.look();
    assert!(outlook.topics.is_empty() && outlook.desired.is_empty());
    assert!(world.trends.groups["g"].places.is_empty());
    let nobody = Scrape::default();
    world.trends.look(world.now, &nobody, |_| None);
    assert!(world.trends.groups.is_empty());
}

#[test]
fn a_keeper_is_asked_for_beside_the_members_that_the_backlog_needs() {
    for keepers in [0, 1] {
        let mut world = World::new(2);
        world.group.member_per_s = Some(100.0);
        world.group.keepers = keepers;
        world.work(10_000, 0);
        assert_eq!(world.look().desired["g"], 2 + keepers);
    }
}

#[test]
fn a_group_that_the_broker_holds_up_is_to_get_no_more_members() {
    let mut world = World::new(2);
    world.group.member_per_s = Some(1.0);
    world.work(10_000, 0);
    let mut outlook = world.look();
    assert_eq!(outlook.desired["g"], 4);
    outlook.note_bottleneck(&world.group, Bottleneck::Cpu);
    assert_eq!(outlook.desired["g"], 2);
}

#[test]
fn a_crash_loop_is_one_stall_although_no_scrape_sees_a_member() {
    let mut world = World::new(0);
    world.group.member_per_s = Some(1.0);
    world.work(1_000, 0);
    assert_eq!(world.desired(), Some(4));
    for expected_s in [0.0, 300.0, 600.0, 900.0] {
        world.pass(300);
        world.group.empty_since_ms = Some(world.now.wall_ms);
        assert_eq!(world.topic().stuck_s, expected_s);
    }
    assert_eq!(world.desired(), Some(1));
    world.pass(599);
    assert_eq!(world.topic().stuck_s, 1_499.0);
    world.pass(1);
    assert_eq!(world.topic().stuck_s, 0.0, "the group is stopped");
    assert_eq!(world.desired(), Some(4));
}

/// Splits the partition into a slice with the first quarter of the slots and all the lag, and others with less.
fn split(world: &mut World, others_lag: u64) -> SlotSet {
    let quarter: SlotSet = (0..1_024).filter_map(Slot::new).collect();
    let place = &mut world.group.places[0];
    place.division = Some((4, 0));
    place.stalled_records = place.lag.unsigned_abs() / 4;
    place.account.waiting = place.stalled_records + others_lag / 4 * 3;
    place.account.done = place.lag.unsigned_abs() - place.account.waiting;
    quarter
}

#[test]
fn records_that_faster_slices_have_committed_are_not_unprocessed() {
    let mut world = World::new(4);
    world.work(8_000, 0);
    assert_eq!(world.topic().unprocessed, 8_000);
    split(&mut world, 400);
    assert_eq!(world.topic().unprocessed, 2_000 + 300);
}

#[test]
fn the_records_of_a_stalled_member_neither_add_nor_remove_members() {
    let mut world = World::new(4);
    world.group.room = 64;
    world.group.member_per_s = Some(10.0);
    world.look();
    world.pass(600);
    world.work(24_000, 0);
    let quarter = split(&mut world, 0);
    assert_eq!(world.desired(), Some(14));
    world.group.stalled_members = 1;
    world.group.places[0].stalled = Some(Box::new(quarter));
    assert_eq!(world.desired(), Some(4));
    split(&mut world, 1_600);
    assert_eq!(world.desired(), Some(6), "the others have a backlog too");
    let place = &mut world.group.places[0];
    place.stalled = Some(Box::new(SlotSet::all()));
    place.stalled_records = place.account.waiting;
    assert_eq!(world.desired(), Some(4));
}

#[test]
fn a_stall_keeps_the_present_members_whatever_the_backlog_and_the_room() {
    // The backlog, the room, the stalled members, the idle ones, and whether all slots wait for a stalled member.
    let rows = [
        (100, 64, 4, 0, true),
        (100, 64, 1, 0, false),
        (24_000, 1, 1, 0, false),
        (240_000, 64, 4, 0, false),
        (240_000, 64, 1, 3, false),
    ];
    for row @ (backlog, room, stalled, idle, is_all_stalled) in rows {
        let mut world = World::new(4);
        world.group.room = room;
        world.group.member_per_s = Some(10.0);
        world.work(backlog, 0);
        let quarter = split(&mut world, backlog.unsigned_abs());
        world.group.stalled_members = stalled;
        world.group.idle = Some(idle);
        let slots = if is_all_stalled { SlotSet::all() } else { quarter };
        let place = &mut world.group.places[0];
        place.stalled = Some(Box::new(slots));
        if is_all_stalled {
            place.stalled_records = place.account.waiting;
        }
        assert_eq!(world.desired(), Some(4), "{row:?}");
    }
}

#[test]
fn records_ask_for_more_members_only_once_their_owners_work_on_them() {
    let mut world = World::new(4);
    world.group.room = 64;
    world.group.member_per_s = Some(100.0);
    world.look();
    world.pass(20);
    world.work(36_000, 0);
    for (confirmed, desired) in [(0, 4), (9_000, 6), (36_000, 24)] {
        world.group.confirmed_backlog = Some(confirmed);
        assert_eq!(world.desired(), Some(desired), "{confirmed} records");
    }
}

#[test]
fn a_lone_member_gets_company_only_while_it_commits() {
    let mut world = World::new(1);
    world.group.room = 64;
    world.group.member_per_s = Some(10.0);
    world.group.confirmed_backlog = None;
    world.look();
    for (come, done, desired) in [(12_200, 200, 1), (0, 0, 1), (0, 200, 20), (0, 0, 1)] {
        world.pass(20);
        world.work(come, done);
        assert_eq!(world.desired(), Some(desired), "{come} come, {done} are done");
    }
}

#[test]
fn a_burst_asks_for_members_as_a_backlog_and_not_also_as_a_stream() {
    let mut world = World::new(4);
    world.group.room = 64;
    world.group.member_per_s = Some(100.0);
    world.look();
    for (come, desired) in [(0, 0), (36_000, 6), (36_000, 30)] {
        world.pass(20);
        world.work(come, 0);
        assert_eq!(world.desired(), Some(desired));
    }
}
