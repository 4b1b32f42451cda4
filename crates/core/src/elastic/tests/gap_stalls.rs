//! Groups whose commits stop at the gaps in a slice, and groups that only look like that.

use super::moves::{World, moved};
use crate::cursor::SliceOffset;
use crate::elastic::Handover;
use crate::group::elastic::SliceFetch;
use crate::ids::Offset;
use crate::limits::{GAP_MARK_MS, GAP_TRIAL_STEP, GAPS_CROSSED_MIN};

/// A member that reads its slice. "a" has the even offsets and "b" the odd ones, so a gap follows each record.
struct Reader {
    name: &'static str,
    next: SliceOffset,
    delivered: Vec<Offset>,
}

impl Reader {
    /// Fetches at most `records_max` records. Returns how many came.
    fn fetch(&mut self, world: &mut World, records_max: usize) -> usize {
        let SliceFetch::Read(read) = world.bench.coordinator.locate_slice(world.key(), self.next) else {
            return 0;
        };
        let (parity, slot) = if self.name == "a" { (0, 5) } else { (1, 4_000) };
        let offsets = (read.plan.from..world.end()).filter(|offset| offset % 2 == parity);
        let allowed = read
            .gap_limit
            .map_or(usize::MAX, |limit| limit.allows(offsets.clone()));
        let count = allowed.min(read.records_max).min(records_max);
        let records: Vec<(Offset, u16)> = offsets.take(count).map(|offset| (offset, slot)).collect();
        let end = records.last().unwrap().0 + 1;
        self.next = moved(world.read(self.next, &records, end), end);
        self.delivered.extend(records.iter().map(|(offset, _)| offset));
        records.len()
    }

    /// Commits its first `count` records, after `ms` of work.
    fn commit(&self, world: &mut World, count: usize, ms: u64) {
        world.bench.pass(ms);
        world.commit(self.name, moved(self.next, self.delivered[count - 1] + 1));
    }
}

/// Returns a split at offset 100 among two members that commit every `interval_ms`.
fn split(interval_ms: u64) -> (World, [Reader; 2]) {
    split_under(Handover::Revoke, interval_ms)
}

fn split_under(handover: Handover, interval_ms: u64) -> (World, [Reader; 2]) {
    split_of(World::uncommitted(&["a", "b"]), handover, interval_ms)
}

fn split_of(mut world: World, handover: Handover, interval_ms: u64) -> (World, [Reader; 2]) {
    world.bench.topics.elastic.handover = handover;
    let mut world = world.by_number(1_000);
    world.plan();
    for offset in [50, 75, 100] {
        world.bench.pass(interval_ms);
        world.commit("a", SliceOffset::new(None, offset).unwrap());
        world.beat();
    }
    world.split("a", "b");
    let readers = ["a", "b"].map(|name| Reader {
        name,
        next: world.position(name),
        delivered: Vec::new(),
    });
    (world, readers)
}

fn mark(world: &World) -> Option<String> {
    world
        .bench
        .coordinator
        .model()
        .view("g")
        .never_split()
        .map(str::to_owned)
}

#[test]
fn a_stall_is_put_down_to_a_gap_only_until_the_group_has_shown_that_it_copes() {
    let (mut world, mut readers) = split_under(Handover::Seamless, 100);
    let at_gaps = |world: &World, stalled: &[&str]| {
        world
            .bench
            .coordinator
            .stalled_at_gaps("g", world.key(), stalled)
            .len()
    };
    for reader in &mut readers {
        reader.fetch(&mut world, 500);
        assert_eq!(at_gaps(&world, &[reader.name]), 0, "its first record may fail");
        reader.commit(&mut world, 1, 10);
        assert_eq!(at_gaps(&world, &[reader.name]), 1);
    }
    for count in 2..GAPS_CROSSED_MIN + 3 {
        readers[1].commit(&mut world, count, 10);
        if readers[1].delivered.len() == count {
            readers[1].fetch(&mut world, 500);
        }
        assert_eq!(at_gaps(&world, &["a"]), 0, "the other member crosses gaps");
        let expected = if count <= GAPS_CROSSED_MIN { 2 } else { 0 };
        assert_eq!(at_gaps(&world, &["a", "b"]), expected, "{count}");
    }
}

#[test]
fn a_stall_that_began_before_a_restart_is_noticed() {
    let (mut world, mut readers) = split(100);
    for reader in &mut readers {
        reader.fetch(&mut world, 500);
        reader.commit(&mut world, 1, 10);
    }
    world.restart();
    world.recall(&[(100, 5), (101, 4_000), (102, 5), (103, 4_000)]);
    world.live(2);
    assert!(!world.bench.coordinator.is_stalling("g"));
    world.live(53);
    assert_eq!(mark(&world), None, "the members may have crossed many gaps");
    assert!(world.bench.coordinator.is_stalling("g"));
    world.live(10);
    assert!(mark(&world).is_some() && world.is_plain());
    assert!(!world.bench.coordinator.is_stalling("g"));
}

#[test]
fn a_stall_is_noticed_after_a_restart_if_the_broker_has_moved_the_positions_over_deleted_records() {
    let (mut world, mut readers) = split(100);
    for reader in &mut readers {
        reader.fetch(&mut world, 500);
        reader.commit(&mut world, 1, 10);
    }
    world.delete_below(102);
    world.live(1);
    world.restart();
    world.recall(&[(102, 5), (103, 4_000)]);
    assert_eq!(world.position("b").offset(), 102);
    world.delete_below(103);
    world.live(65);
    assert!(mark(&world).is_some() && world.is_plain());
}

#[test]
fn a_group_that_stops_at_the_first_gap_is_named_and_goes_on_unsplit() {
    let (mut world, mut readers) = split(100);
    for reader in &mut readers {
        assert_eq!(
            reader.fetch(&mut world, 500),
            2,
            "up to the first record after the gap"
        );
        reader.commit(&mut world, 1, 10);
        assert_eq!(reader.fetch(&mut world, 500), 0);
    }
    for _ in 0..9 {
        world.live(1);
        for reader in &mut readers {
            reader.fetch(&mut world, 500);
        }
    }
    assert_eq!(
        (mark(&world), readers[0].delivered.len()),
        (None, 2 + GAP_TRIAL_STEP)
    );
    world.live(3);
    let reason = mark(&world).unwrap();
    assert!(
        reason.starts_with("member a has been stalled")
            && reason.contains("as if it commits only unbroken runs"),
        "{reason}"
    );
    assert!(world.is_plain());
    assert_eq!(world.bench.committed("t", 0), 102, "the first uncommitted record");
}

#[test]
fn under_seamless_no_member_is_held_back_and_a_stall_is_named_all_the_same() {
    let (mut world, mut readers) = split_under(Handover::Seamless, 1_000);
    for reader in &mut readers {
        assert_eq!(reader.fetch(&mut world, 80), 80);
        reader.commit(&mut world, 1, 10);
    }
    world.live(12);
    assert!(mark(&world).is_some() && world.is_plain());
}

#[test]
fn a_declared_group_is_neither_held_back_nor_marked_until_the_declaration_ends() {
    let (mut world, mut readers) = split(1_000);
    world.declare();
    world.live(1);
    for reader in &mut readers {
        assert_eq!(reader.fetch(&mut world, 40), 40);
        reader.commit(&mut world, 1, 10);
    }
    world.live(70);
    assert!(mark(&world).is_none() && !world.is_plain());
    world.bench.topics.declared.clear();
    world.live(3);
    assert!(mark(&world).is_some() && world.is_plain());
}

/// These requests are those of a member that has processed the record after the gap, and of one that has not.
#[test]
fn a_commit_that_is_repeated_at_a_gap_does_not_cover_the_record_after_it() {
    let (mut world, [mut a, mut b]) = split(100);
    for reader in [&mut a, &mut b] {
        reader.fetch(&mut world, 1);
        reader.commit(&mut world, 1, 10);
        reader.fetch(&mut world, 1);
        reader.commit(&mut world, 1, 10);
    }
    world.live(12);
    assert!(world.is_plain());
    assert_eq!(world.bench.committed("t", 0), a.delivered[1]);
}

#[test]
fn a_group_that_crosses_a_few_gaps_and_then_stops_as_a_whole_is_named_too() {
    let (mut world, mut readers) = split(100);
    for reader in &mut readers {
        reader.fetch(&mut world, 500);
        reader.commit(&mut world, 2, 10);
        reader.fetch(&mut world, 500);
        assert_eq!(reader.delivered.len(), 2 + GAPS_CROSSED_MIN);
        reader.commit(&mut world, 5, 10);
    }
    world.live(12);
    assert!(mark(&world).is_some() && world.is_plain());
}

#[test]
fn a_group_that_has_crossed_many_gaps_has_no_limit_and_may_pause() {
    let (mut world, mut readers) = split(100);
    for _ in 0..2 {
        for reader in &mut readers {
            reader.fetch(&mut world, 80);
            reader.commit(&mut world, reader.delivered.len(), 10);
        }
    }
    for reader in &mut readers {
        assert_eq!(reader.fetch(&mut world, 90), 90);
    }
    world.live(70);
    assert_eq!(mark(&world), None);
}

#[test]
fn a_member_that_commits_only_after_many_records_gets_them() {
    let (mut world, [mut a, _]) = split(100);
    assert_eq!(a.fetch(&mut world, 80), 2);
    world.live(1);
    assert_eq!(a.fetch(&mut world, 80), 80);
    world.live(70);
    assert_eq!(mark(&world), None, "it has committed up to no gap");
}

#[test]
fn a_slow_job_after_the_first_gap_has_time_if_another_member_has_crossed_one() {
    let (mut world, [mut a, mut b]) = split(1_000);
    a.fetch(&mut world, 500);
    a.commit(&mut world, 1, 1_000);
    b.fetch(&mut world, 500);
    b.commit(&mut world, 2, 1_000);
    assert_eq!(
        a.fetch(&mut world, 80),
        80,
        "members that commit each second are held back only once"
    );
    world.live(55);
    assert_eq!(mark(&world), None);
    world.live(6);
    assert!(mark(&world).is_some(), "`elastic.watchdog.commit.ms` has passed");
}

#[test]
fn members_that_commit_rarely_are_not_held_back_and_have_three_intervals() {
    let (mut world, [mut a, _]) = split(20_000);
    assert_eq!(a.fetch(&mut world, 80), 80);
    a.commit(&mut world, 1, 20_000);
    world.live(50);
    assert_eq!(mark(&world), None);
}

/// Returns "a" of a split in which it was delivered 80 records, and stands at the first gap.
fn at_first_gap() -> (World, Reader) {
    let (mut world, [mut reader, _]) = split(5_000);
    assert_eq!(reader.fetch(&mut world, 80), 80);
    reader.commit(&mut world, 1, 10);
    (world, reader)
}

/// Lets a member that has gone on at offset 500 stall at the first gap there, and asserts that this is noticed.
fn assert_stall_is_noticed(world: &mut World, mut reader: Reader) {
    (reader.next, reader.delivered) = (moved(reader.next, 500), Vec::new());
    assert_eq!(reader.fetch(world, 2), 2);
    reader.commit(world, 1, 10);
    world.live(30);
    assert!(mark(world).is_some() && world.is_plain(), "{:?}", world.kinds());
}

#[test]
fn an_offset_reset_crosses_no_gaps() {
    let (mut world, reader) = at_first_gap();
    // The reset stays within what was delivered, as when a response was lost.
    world.delete_below(250);
    world.commit("a", moved(reader.next, 251));
    world.live(30);
    assert!(mark(&world).is_some() && world.is_plain());
}

#[test]
fn a_commit_that_follows_the_broker_over_deleted_records_is_progress_once() {
    // At 250 it has a record, so there it is slow and not at a gap.
    for (start, is_gap) in [(249, true), (250, false)] {
        let (mut world, [mut reader, _]) = split(2_000);
        reader.fetch(&mut world, 1);
        reader.commit(&mut world, 1, 2_000);
        world.delete_below(start);
        reader.next = moved(reader.next, start);
        world.deleted(reader.next);
        assert!(reader.fetch(&mut world, 2) > 0);
        world.live(8);
        assert_eq!(world.position("a").offset(), 250);
        for round in 0..4 {
            world.commit("a", moved(reader.next, start));
            world.live(9);
            assert!(round > 0 || mark(&world).is_none(), "{:?}", mark(&world));
        }
        assert_eq!(mark(&world).is_some(), is_gap, "log start {start}");
    }
}

#[test]
fn a_seek_forward_crosses_no_gaps() {
    let (mut world, reader) = at_first_gap();
    assert_stall_is_noticed(&mut world, reader);
}

#[test]
fn the_commit_of_a_seek_forward_crosses_no_gaps() {
    let (mut world, reader) = at_first_gap();
    world.commit("a", moved(reader.next, 500));
    assert_stall_is_noticed(&mut world, reader);
}

#[test]
fn a_member_that_is_killed_at_the_first_gap_does_not_mark_its_group() {
    let (mut world, _) = at_first_gap();
    for _ in 0..30 {
        world.second_of(&["b"]);
    }
    assert_eq!(mark(&world), None);
    world.live(2);
    assert!(mark(&world).is_some(), "it is alive after all");
}

#[test]
fn a_short_commit_watchdog_does_not_shorten_the_time_of_a_stall() {
    let (mut world, [mut a, mut b]) = split(100);
    world.bench.topics.elastic.watchdog_commit_ms = 1_000;
    for (reader, count) in [(&mut a, 1), (&mut b, 2)] {
        reader.fetch(&mut world, 500);
        reader.commit(&mut world, count, 10);
    }
    world.live(9);
    assert_eq!(mark(&world), None);
    world.live(2);
    assert!(mark(&world).is_some());
}

#[test]
fn an_outage_soon_after_the_first_split_does_not_mark_a_librdkafka_group() {
    let (mut world, mut readers) = split_of(World::of_librdkafka(&["a", "b"]), Handover::Revoke, 100);
    for reader in &mut readers {
        reader.fetch(&mut world, 500);
        reader.commit(&mut world, 2, 10);
        reader.fetch(&mut world, 500);
        reader.commit(&mut world, 5, 10);
    }
    world.live(50);
    assert_eq!(mark(&world), None);
}

#[test]
fn the_mark_for_a_stall_ends_by_itself_or_with_a_declaration() {
    for declares in [false, true] {
        let (mut world, mut readers) = split(100);
        for reader in &mut readers {
            reader.fetch(&mut world, 500);
            reader.commit(&mut world, 1, 10);
        }
        world.live(12);
        world.restart();
        world.live(GAP_MARK_MS / 1_000 - 20);
        assert!(mark(&world).is_some());
        if declares {
            world.declare();
        }
        world.live(if declares { 1 } else { 25 });
        assert_eq!(mark(&world), None);
    }
}

#[test]
fn commits_count_as_progress_while_a_chain_has_no_gaps() {
    let mut world = World::revoking(&["a", "b"], 20_000);
    world.split("a", "b");
    world.leave("b");
    world.bench.topics.elastic.handover = Handover::Seamless;
    world.live(3);
    world.join("b");
    world.hold("a", 5_000);
    for second in 1..70 {
        let at = world.read_last.unwrap();
        world.bench.pass(1_000);
        world.commit("a", moved(at, 100 + second));
        world.beat();
    }
    world.delete_below(110);
    world.release("a", "b", &super::sharers::half(true));
    world.live(8);
    assert_eq!(mark(&world), None);
}

#[test]
fn a_stall_between_two_slices_of_all_slots_is_noticed() {
    for restarts in [false, true] {
        let mut world = World::revoking(&["a", "b"], 20_000);
        world.split("a", "b");
        world.leave("b");
        world.live(3);
        let first = world.position("a");
        world.read(first, &[(100, 5)], 101);
        world.step(|coordinator, step, key| {
            let (model, elastic) = coordinator.inner_mut().parts_mut();
            let next = elastic
                .ownership
                .edit_cursor(&mut model.edit(step, "g"), key, |edit| {
                    edit.undo_skip(first.slice().unwrap())
                });
            assert!(next.unwrap().is_ok());
        });
        world.read(moved(first, 101), &[(101, 5)], 102);
        world.commit("a", moved(first, 101));
        if restarts {
            world.restart();
            world.recall(&[(100, 5), (101, 5)]);
        }
        world.live(65);
        assert!(mark(&world).is_some(), "{restarts}");
    }
}

#[test]
fn a_split_at_which_all_members_pause_is_undone_for_a_time() {
    for (paused, is_undone) in [(vec!["a", "b"], true), (vec!["a"], false)] {
        let (mut world, mut readers) = split(1_000);
        for reader in &mut readers {
            reader.fetch(&mut world, 500);
        }
        world.paused = paused;
        world.live(125);
        assert_eq!(mark(&world).is_some() && world.is_plain(), is_undone);
        world.live(GAP_MARK_MS / 1_000);
        assert_eq!(mark(&world), None);
    }
}
