//! Records without a key, read and counted under both slot rules through one cache.

use anabranch_core::ids::Offset;
use anabranch_core::sieve::Sieve;
use anabranch_core::slots::SlotSet;
use anabranch_wire::batch::Compression;
use anabranch_wire::slot::SlotRule;

use super::fake::{Fake, ID, LOG, delivered, share, sieve};
use super::{ReadLimits, ScanCache, SliceQuery, Tally, read_slice, recall, survey};

const RECORDS: usize = 800;
const BYTES: usize = 1 << 20;

fn one_batch() -> Fake {
    let mut fake = Fake::new();
    fake.push(Compression::Lz4, 10, &[""; RECORDS]);
    fake
}

/// Reads a slice, and checks that recall, survey and tally find the same records.
fn offsets(fake: &Fake, cache: &ScanCache, sieve: &Sieve) -> Vec<Offset> {
    let query = SliceQuery {
        log: LOG,
        id_bits: ID,
        sieve,
        from: 0,
        upto: fake.end(),
    };
    let limits = ReadLimits {
        bytes_max: BYTES,
        records_max: usize::MAX,
        scan_bytes_max: BYTES,
    };
    let read = read_slice(fake, cache, &query, &limits).unwrap();
    let recalled = recall(fake, cache, &query, fake.end(), BYTES).unwrap();
    assert_eq!(recalled.records, read.records);
    let surveyed = survey(fake, cache, LOG, sieve, 0, fake.end(), BYTES).unwrap();
    assert_eq!(surveyed.sum(&SlotSet::all()), read.records.len() as u64);
    for rule in [SlotRule::ByBatch, SlotRule::ByOffset] {
        let mut tally = Tally::by_rule(LOG, rule, 0, BYTES);
        tally.advance(fake, fake.end(), BYTES).unwrap();
        let tallied = tally.remaining(fake, cache, sieve, fake.end(), BYTES).unwrap();
        assert_eq!(tallied.to_table(), surveyed.to_table());
    }
    let records = delivered(&read.batches).into_iter();
    records.map(|(offset, _)| offset).collect()
}

#[test]
fn one_batch_is_spread_by_offset_and_stays_whole_by_batch() {
    let (fake, cache) = (one_batch(), ScanCache::new(BYTES));
    let quarters = |rule| {
        let quarter = |rest| sieve(&share(rest, 4), 0, Offset::MAX).with_rule(rule);
        let mut read: Vec<_> = (0..4)
            .map(|rest| offsets(&fake, &cache, &quarter(rest)))
            .collect();
        let mut all = read.concat();
        all.sort_unstable();
        assert_eq!(all, (0..fake.end()).collect::<Vec<_>>(), "each record once");
        read.sort_by_key(Vec::len);
        read.iter().map(Vec::len).collect::<Vec<_>>()
    };
    assert_eq!(quarters(SlotRule::ByBatch), [0, 0, 0, RECORDS]);
    let spread = quarters(SlotRule::ByOffset);
    assert!(spread[0] > 160 && spread[3] < 240, "{spread:?}");
}

#[test]
fn a_sample_is_counted_under_the_rule_of_the_sieve() {
    let (fake, cache) = (one_batch(), ScanCache::new(BYTES));
    let slots_hit = |rule| {
        let all = sieve(&SlotSet::all(), 0, Offset::MAX).with_rule(rule);
        let counts = survey(&fake, &cache, LOG, &all, 0, fake.end(), 64).unwrap();
        assert!(!counts.is_exact());
        counts.to_table().iter().filter(|count| **count > 0).count()
    };
    assert_eq!(slots_hit(SlotRule::ByBatch), 1);
    assert!(slots_hit(SlotRule::ByOffset) > RECORDS * 8 / 10);
}
