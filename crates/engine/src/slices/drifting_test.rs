use std::path::Path;
use std::sync::LazyLock;

use anabranch_core::ordering::{KeyCheck, SlotScheme, slot_of};
use anabranch_core::sieve::Sieve;
use anabranch_core::slots::SlotSet;
use anabranch_store::Access;
use anabranch_store::sim_disk::{Fault, SimDisk};
use anabranch_wire::batch::{Compression, index_records, records};
use anabranch_wire::slot::{SLOTS, Slot, SlotRule};

use super::super::fake::{Fake, LIMITS, LOG, sieve};
use super::super::readers::SILENT_TICKS_MAX;
use super::super::{ReadLimits, SliceQuery, Stop, by_slot, read_slice};
use super::*;

const RULE: SlotRule = SlotRule::CURRENT;
const CACHE_BYTES: usize = 2 << 20;
const PLENTY: u64 = 1 << 40;

fn backlog() -> Fake {
    static BATCHES: LazyLock<Vec<bytes::Bytes>> = LazyLock::new(|| write_backlog().batches);
    Fake {
        batches: BATCHES.clone(),
        ..Fake::new()
    }
}

/// About 12 MB: large and tiny batches, some compressed, some records without a key, and markers.
fn write_backlog() -> Fake {
    let mut fake = Fake::new();
    let mut number = 0;
    for batch in 0..600 {
        let count = [40, 1, 3, 9, 50][batch % 5];
        let keys: Vec<_> = (number..number + count)
            .map(|n| {
                if n % 11 == 0 {
                    String::new()
                } else {
                    format!("key-{n}")
                }
            })
            .collect();
        number += count;
        let keys: Vec<_> = keys.iter().map(String::as_str).collect();
        let compression = if batch % 31 == 0 {
            Compression::Lz4
        } else {
            Compression::None
        };
        fake.push(compression, 1_000, &keys);
        if batch % 50 == 0 {
            fake.push_control();
        }
    }
    fake
}

fn cache_on(disk: &Arc<SimDisk>, spill_bytes: u64) -> ScanCache {
    disk.create_dir_all(Path::new("/data")).unwrap();
    let cache = ScanCache::new(CACHE_BYTES).with_spill(Arc::clone(disk) as _, "/data/spill.tmp".into());
    cache.tick(spill_bytes, PLENTY);
    cache
}

/// Runs of 8 slots, as the planner deals them.
fn share(rest: usize, of: usize) -> SlotSet {
    let slots = (0..SLOTS as u16).filter_map(Slot::new);
    slots.filter(|slot| slot.index() / 8 % of == rest).collect()
}

/// Returns the timestamp, key and value of each record of a batch.
fn contents(batch: &[u8]) -> Vec<Vec<u8>> {
    let set = records(batch, &LIMITS).unwrap();
    let all = set.iter().map(Result::unwrap);
    all.map(|one| {
        [
            &set.timestamp_of(&one).to_be_bytes(),
            one.key.unwrap_or_default(),
            one.value.unwrap(),
        ]
        .concat()
    })
    .collect()
}

struct Member {
    id_bits: i64,
    sieve: Sieve,
    at: Offset,
    /// Offset and content of each record that it got.
    got: Vec<(Offset, Vec<u8>)>,
    received_bytes: usize,
}

impl Member {
    fn new(id: usize, slots: &SlotSet, from: Offset) -> Self {
        Self {
            id_bits: (id as i64 + 1) << 46,
            sieve: sieve(slots, from, Offset::MAX).with_rule(RULE),
            at: from,
            got: Vec::new(),
            received_bytes: 0,
        }
    }

    /// Fetches as the server does: from memory, and if that fails from the disk. Returns whether there is more.
    fn fetch(&mut self, fake: &mut Fake, cache: &ScanCache) -> bool {
        let query = SliceQuery {
            log: LOG,
            id_bits: self.id_bits,
            sieve: &self.sieve,
            from: self.at,
            upto: fake.end(),
        };
        let limits = ReadLimits {
            bytes_max: 16 << 10,
            records_max: usize::MAX,
            scan_bytes_max: 1 << 20,
        };
        (fake.may_wait, fake.on_disk) = (false, fake.end());
        let from_memory = read_slice(fake, cache, &query, &limits);
        fake.may_wait = true;
        let read = from_memory
            .or_else(|_| read_slice(fake, cache, &query, &limits))
            .unwrap();
        let mut bytes = bytes::Bytes::from(read.batches.concat());
        self.received_bytes += bytes.len();
        while !bytes.is_empty() {
            let index = index_records(&bytes, &LIMITS).unwrap();
            let batch = bytes.split_to(index.stored().len());
            assert_eq!(index.header().crc, crc32c::crc32c(&batch[21..]));
            let records = index.slots(RULE).zip(contents(index.stored()));
            self.got
                .extend(records.map(|((offset, _), content)| (offset - self.id_bits, content)));
        }
        assert!(cache.bytes() <= CACHE_BYTES);
        self.at = read.scanned_to;
        read.stop != Stop::Exhausted
    }

    /// Asserts that it got the records of its slice, and no others.
    fn check(&self, fake: &Fake) {
        let mut expected = Vec::new();
        for batch in &fake.batches {
            let index = index_records(batch, &LIMITS).unwrap();
            let records = index.slots(self.sieve.rule()).zip(contents(index.stored()));
            let kept = records.filter(|((offset, slot), _)| self.sieve.keeps(*slot, *offset));
            if !index.header().is_control() {
                expected.extend(kept.map(|((offset, _), content)| (offset, content)));
            }
        }
        assert!(
            self.got == expected,
            "{} of {} records",
            self.got.len(),
            expected.len()
        );
    }
}

fn crew(count: usize) -> Vec<Member> {
    (0..count).map(|n| Member::new(n, &share(n, count), 0)).collect()
}

/// Lets the n-th member fetch n + 1 times a round, to the end. Returns the bytes read for each byte delivered.
fn drain(members: &mut [Member], fake: &mut Fake, cache: &ScanCache) -> f64 {
    for _ in 0..10_000 {
        let mut has_more = false;
        for (n, member) in members.iter_mut().enumerate() {
            (0..=n).for_each(|_| has_more |= member.fetch(fake, cache));
        }
        if !has_more {
            break;
        }
    }
    members.iter().for_each(|member| member.check(fake));
    cache.totals().read as f64 / cache.totals().delivered as f64
}

#[test]
fn a_chunk_does_not_take_its_reader_past_a_record_without_a_key_in_another_slot() {
    let mut fake = backlog();
    let cache = cache_on(&Arc::new(SimDisk::new(1)), PLENTY);
    let mut members = crew(4);
    for member in &mut members {
        member.fetch(&mut fake, &cache);
    }
    while members[0].fetch(&mut fake, &cache) {}
    let late = &mut members[1];
    // It leaves an excerpt that reaches beyond its position.
    while cache.spill_usage().read == 0 && late.fetch(&mut fake, &cache) {}
    assert!(cache.spill_usage().read > 0);
    let records = fake.records();
    let keyless = records.iter().filter(|(_, _, key)| key.is_empty());
    late.sieve = late.sieve.clone().with_check(KeyCheck::On([].into()));
    let from = late.at;
    for (offset, ..) in keyless.filter(|(offset, ..)| *offset >= from).take(200) {
        // A read from memory may end early, at a batch that is not there.
        for _ in 0..4 {
            late.fetch(&mut fake, &cache);
        }
        assert_eq!(late.at, *offset);
        late.at += 1;
    }
}

#[test]
fn unequal_members_cost_little_more_than_two_passes() {
    let mut fake = backlog();
    let disk = Arc::new(SimDisk::new(1));
    for count in [4, 8] {
        let cache = cache_on(&disk, PLENTY);
        let ratio = drain(&mut crew(count), &mut fake, &cache);
        assert!(ratio < 2.3, "{count} members: {ratio}");
        assert!(!cache.is_too_small());
        assert!(cache.spill_usage().read > 0 && disk.files().is_empty());
        cache.tick(PLENTY, PLENTY);
        (0..SILENT_TICKS_MAX).for_each(|_| cache.tick(PLENTY, PLENTY));
        assert_eq!(cache.spill_usage().held, 0);
    }
    let cache = cache_on(&disk, 0);
    let without = drain(&mut crew(8), &mut fake, &cache);
    assert!(cache.is_too_small());
    assert!((4.0..8.5).contains(&without), "at most a pass each: {without}");
}

#[test]
fn many_members_of_a_compressed_log_cost_two_passes_and_get_compressed_records_in_depth() {
    let mut fake = Fake::new();
    for batch in 0..500 {
        let keys = Vec::from_iter((0..40).map(|n| format!("key-{batch}-{n}")));
        fake.push(
            Compression::Lz4,
            100,
            &Vec::from_iter(keys.iter().map(String::as_str)),
        );
        fake.push(
            Compression::Lz4,
            250,
            &Vec::from_iter(keys.iter().map(String::as_str)),
        );
    }
    for rule in [RULE, SlotRule::IgnoringKeys] {
        let cache = cache_on(&Arc::new(SimDisk::new(1)), PLENTY);
        let mut members = crew(32);
        for member in &mut members {
            member.sieve = member.sieve.clone().with_rule(rule);
            member.fetch(&mut fake, &cache);
        }
        drain(&mut members, &mut fake, &cache);
        let cost = cache.totals();
        assert!(cost.opened < cost.delivered * 5 / 2, "{rule:?}: {cost:?}");
        let received: usize = members.iter().map(|member| member.received_bytes).sum();
        assert!((received as u64) < cost.delivered / 3, "{received} of {cost:?}");
    }
}

#[test]
fn nothing_is_spilled_for_members_that_keep_together_or_for_slices_that_are_over() {
    let mut fake = backlog();
    let cache = cache_on(&Arc::new(SimDisk::new(1)), PLENTY);
    for earlier in 0..2 {
        Member::new(10 + earlier, &share(earlier, 2), 0).fetch(&mut fake, &cache);
    }
    let mut members = crew(4);
    while let Some(last) = members.iter_mut().min_by_key(|member| member.at)
        && last.fetch(&mut fake, &cache)
    {}
    assert_eq!(cache.spill_usage().written, 0);
    assert!(cache.totals().read <= fake.bytes_between(LOG, 0, fake.end()));
}

/// Returns a cache in which one member has read everything while three others stand at the start.
fn spilled(fake: &mut Fake, disk: &Arc<SimDisk>) -> (ScanCache, Vec<Member>) {
    let (cache, mut members) = (cache_on(disk, PLENTY), crew(4));
    for member in &mut members {
        member.fetch(fake, &cache);
    }
    while members[0].fetch(fake, &cache) {}
    assert!(cache.spill_usage().held > 8 << 20);
    (cache, members)
}

#[test]
fn a_later_slice_reads_the_spill_whatever_its_slots_and_its_id() {
    let mut fake = backlog();
    let (cache, _) = spilled(&mut fake, &Arc::new(SimDisk::new(1)));
    let before = *fake.bytes_read.lock().unwrap();
    let mut first = Member::new(1, &share(1, 4), 5_000);
    first.fetch(&mut fake, &cache);
    let mut reused = Member::new(1, &share(2, 3), 5_001);
    while reused.fetch(&mut fake, &cache) {}
    reused.check(&fake);
    assert!(*fake.bytes_read.lock().unwrap() - before < CACHE_BYTES as u64);

    let mut older = Member::new(9, &share(0, 2), 0);
    older.sieve = older.sieve.with_rule(SlotRule::ByBatch);
    while older.fetch(&mut fake, &cache) {}
    older.check(&fake);
}

#[test]
fn the_spill_gives_its_space_back() {
    let mut fake = backlog();
    let ends: [&dyn Fn(&ScanCache); 3] = [
        &|cache| cache.tick(PLENTY, 1 << 20),
        &|cache| cache.tick(0, PLENTY),
        &|cache| cache.forget(LOG),
    ];
    for end in ends {
        let (cache, mut members) = spilled(&mut fake, &Arc::new(SimDisk::new(1)));
        cache.tick(PLENTY, PLENTY);
        assert!(cache.spill_usage().held > 8 << 20, "it is still needed");
        end(&cache);
        assert_eq!(cache.spill_usage().held, 0);
        while members[1].fetch(&mut fake, &cache) {}
        members[1].check(&fake);
    }
}

#[test]
fn a_small_spill_keeps_its_bound_and_is_filled_again_once_it_is_read() {
    let (mut fake, bound) = (backlog(), 3 << 20);
    let (cache, mut members) = (cache_on(&Arc::new(SimDisk::new(1)), bound), crew(4));
    for member in &mut members {
        member.fetch(&mut fake, &cache);
    }
    for leader in 0..2 {
        while members[leader].fetch(&mut fake, &cache) {}
        let usage = cache.spill_usage();
        assert!((bound / 2..=bound).contains(&usage.held), "{usage:?}");
        let middle = fake.end() / 2;
        while let Some(last) = members.iter_mut().min_by_key(|member| member.at)
            && last.at < middle
        {
            last.fetch(&mut fake, &cache);
        }
        cache.tick(bound, PLENTY);
        assert_eq!(cache.spill_usage().held > 0, leader == 1, "{usage:?}");
    }
    drain(&mut members, &mut fake, &cache);
}

#[test]
fn a_failing_disk_costs_no_record() {
    let mut fake = backlog();
    for operation in [1, 2, 3, 9] {
        let disk = Arc::new(SimDisk::new(1));
        let cache = cache_on(&disk, PLENTY);
        disk.fault_at(disk.operations() + operation, Fault::PowerCut);
        drain(&mut crew(4), &mut fake, &cache);
        assert!(disk.is_off());
        assert_eq!(cache.spill_usage().held, 0);
    }
}

#[test]
fn a_batch_that_cannot_be_read_is_not_spilled() {
    let mut fake = backlog();
    let all = std::mem::take(&mut fake.batches);
    let mut damaged = all[301].to_vec();
    damaged[61..].fill(0xff);
    fake.batches = [&all[..301], &[damaged.into()], &all[302..]].concat();
    let cache = cache_on(&Arc::new(SimDisk::new(1)), PLENTY);
    let read_all = |id, cache: &ScanCache, upto| {
        let member = Member::new(id, &SlotSet::all(), 0);
        let query = SliceQuery {
            log: LOG,
            id_bits: member.id_bits,
            sieve: &member.sieve,
            from: 0,
            upto,
        };
        let limits = ReadLimits {
            bytes_max: usize::MAX,
            records_max: usize::MAX,
            scan_bytes_max: usize::MAX,
        };
        read_slice(&fake, cache, &query, &limits).unwrap().records
    };
    // Three groups: the second round gives each its slots back.
    for id in [0, 1, 2, 0, 1] {
        read_all(id, &cache, 100);
    }
    let expected = read_all(2, &cache, fake.end());
    assert!(read_all(0, &cache, fake.end()) == expected && cache.spill_usage().read > 8 << 20);
}

#[test]
fn any_changed_byte_of_a_chunk_is_noticed() {
    let mut fake = Fake::new();
    fake.push(Compression::None, 3, &["a", "b"]);
    fake.push(Compression::None, 3, &["a"; 10]);
    let batches: Vec<_> = fake
        .batches
        .iter()
        .map(|batch| index_records(batch, &LIMITS).unwrap())
        .collect();
    let (bytes, sections) = by_slot::encode(&batches.iter().collect::<Vec<_>>(), RULE, 7);
    let disk = SimDisk::new(1);
    disk.create_dir_all(Path::new("/data")).unwrap();
    let file = disk.create(Path::new("/data/chunk"), Access::Write).unwrap();
    file.write_at(&bytes, 7).unwrap();
    let all = sections.read(&*file, &SlotSet::all()).unwrap();
    assert_eq!(
        (all.batches, all.read_bytes),
        (fake.batches.concat(), bytes.len())
    );
    for (at, byte) in (7..).zip(&bytes) {
        file.write_at(&[byte ^ 1], at).unwrap();
        assert!(sections.read(&*file, &SlotSet::all()).is_err(), "byte {at}");
        file.write_at(&[*byte], at).unwrap();
    }
}

#[test]
fn groups_with_different_ordering_keys_share_one_cache_and_spill() {
    let mut fake = Fake::new();
    for batch in 0..200 {
        let keys = Vec::from_iter(
            (batch * 40..batch * 40 + 40).map(|offset| format!("[{},{}]", offset % 97, offset % 89)),
        );
        fake.push(
            Compression::None,
            1_000,
            &Vec::from_iter(keys.iter().map(String::as_str)),
        );
    }
    let cache = cache_on(&Arc::new(SimDisk::new(1)), PLENTY);
    let mut members = Vec::new();
    for (key, ids) in [("key:/0", 97_i64), ("key:/1", 89)] {
        for mut member in crew(3) {
            member.sieve = member
                .sieve
                .with_scheme(SlotScheme::Ordered(key.parse().unwrap()));
            member.fetch(&mut fake, &cache);
            members.push((member, ids));
        }
    }
    members.swap(1, 3);
    for (member, ids) in &mut members {
        while member.fetch(&mut fake, &cache) {}
        let slot = |offset: Offset| slot_of(Some((offset % *ids).to_string().as_bytes()));
        let expected = (0..fake.end()).filter(|offset| member.sieve.keeps(slot(*offset), *offset));
        assert!(member.got.iter().map(|(offset, _)| *offset).eq(expected));
    }
    assert!(cache.spill_usage().read > 4 << 20);
    assert_eq!(cache.logs(), [LOG]);
    cache.forget(LOG);
    assert_eq!((cache.bytes(), cache.spill_usage().held), (0, 0));
}

#[test]
fn both_sides_of_a_boundary_read_their_records_from_the_spill() {
    let mut fake = backlog();
    let cache = cache_on(&Arc::new(SimDisk::new(1)), PLENTY);
    let scheme = super::super::deferral_test::deferred_at(fake.end() / 2);
    let mut members = crew(3);
    for member in &mut members {
        member.sieve = member.sieve.clone().with_scheme(scheme.clone());
        member.fetch(&mut fake, &cache);
    }
    let mut all = Vec::new();
    for member in &mut members {
        while member.fetch(&mut fake, &cache) {}
        all.append(&mut member.got);
    }
    all.sort_unstable();
    let mut whole = Member::new(9, &SlotSet::all(), 0);
    while whole.fetch(&mut fake, &cache) {}
    assert!(all == whole.got);
    assert!(cache.spill_usage().read > 2 << 20);
}
