//! Groups whose commits stop at the gaps in a slice, and groups that only look like that.

use super::moves::{World, moved};
use crate::cursor::SliceOffset;
use crate::elastic::Handover;
use crate::group::elastic::SliceFetch;
use crate::ids::Offset;
use crate::limits::GAPS_CROSSED_MIN;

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
        let count = read.records_max.min(records_max);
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
fn split(handover: Handover, interval_ms: u64) -> (World, [Reader; 2]) {
    let mut world = World::uncommitted(&["a", "b"]);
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

#[test]
fn a_stall_is_put_down_to_a_gap_only_until_the_group_has_shown_that_it_copes() {
    let (mut world, mut readers) = split(Handover::Seamless, 100);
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
fn a_group_that_stops_at_the_first_gap_is_neither_held_back_nor_marked() {
    let (mut world, mut readers) = split(Handover::Revoke, 1_000);
    for reader in &mut readers {
        assert_eq!(reader.fetch(&mut world, 40), 40);
        reader.commit(&mut world, 1, 10);
    }
    world.live(70);
    assert!(!world.is_marked() && !world.is_plain());
}

/// Returns "a" of a split in which it was delivered 80 records, and stands at the first gap.
fn at_first_gap() -> (World, Reader) {
    let (mut world, [mut reader, _]) = split(Handover::Revoke, 5_000);
    assert_eq!(reader.fetch(&mut world, 80), 80);
    reader.commit(&mut world, 1, 10);
    (world, reader)
}

fn is_put_down_to_a_gap(world: &World) -> bool {
    world.bench.coordinator.stalled_at_gaps("g", world.key(), &["a"]) == ["a"]
}

#[test]
fn an_offset_reset_crosses_no_gaps() {
    let (mut world, reader) = at_first_gap();
    // The reset stays within what was delivered, as when a response was lost.
    world.delete_below(250);
    world.commit("a", moved(reader.next, 251));
    assert!(is_put_down_to_a_gap(&world));
}

#[test]
fn a_seek_forward_crosses_no_gaps_and_neither_does_its_commit() {
    for commits in [false, true] {
        let (mut world, mut reader) = at_first_gap();
        reader.next = moved(reader.next, 500);
        reader.delivered.clear();
        if commits {
            world.commit("a", reader.next);
        }
        assert_eq!(reader.fetch(&mut world, 2), 2);
        reader.commit(&mut world, 1, 10);
        assert!(is_put_down_to_a_gap(&world), "{commits}");
    }
}
