//! Slices beside own slots: a key's slot has its records and no others, for every kind of reader.

use anabranch_core::ids::Offset;
use anabranch_core::ordering::SlotScheme;
use anabranch_core::slots::SlotSet;
use anabranch_wire::batch::Compression;
use anabranch_wire::slot::{Slot, slot_of_key};

use super::fake::{Fake, ID, LOG, delivered, sieve};
use super::readers::Reader;
use super::{ReadLimits, ScanCache, SliceQuery, Tally, ordered_log, read_slice, recall, survey};

const BYTES: usize = 64 << 20;
const KEYS: Offset = 10_000;
const RECORDS: Offset = 2 * KEYS;

#[test]
fn an_own_slot_has_only_its_key_and_all_readers_agree() {
    let mut fake = Fake::new();
    for first in (0..RECORDS).step_by(100) {
        let keys = Vec::from_iter((first..first + 100).map(|offset| format!("key-{}", offset % KEYS)));
        fake.push(
            Compression::Lz4,
            20,
            &Vec::from_iter(keys.iter().map(String::as_str)),
        );
    }
    let keys = Vec::from_iter((0..64).map(|number| format!("key-{number}")));
    let own = Vec::from_iter((0..64).filter_map(|number| Slot::new(64 * number + 3)));
    let table = keys.iter().map(String::as_bytes).zip(own.iter().copied());
    let scheme = SlotScheme::BY_KEY.with_own_slots(table).unwrap();
    let own = SlotSet::from_iter(own);
    let cache = ScanCache::new(BYTES);
    let mut tally = Tally::by_scheme(LOG, scheme.clone(), 0, BYTES);
    tally.advance(&fake, RECORDS, BYTES).unwrap();
    let limits = ReadLimits {
        bytes_max: BYTES,
        records_max: usize::MAX,
        scan_bytes_max: BYTES,
    };
    for (slots, wanted) in [
        (own.clone(), 0..64),
        (SlotSet::all().difference(&own), 64..KEYS),
        (SlotSet::all(), 0..KEYS),
    ] {
        let sieve = sieve(&slots, 0, Offset::MAX).with_scheme(scheme.clone());
        let query = SliceQuery {
            log: LOG,
            id_bits: ID,
            sieve: &sieve,
            from: 0,
            upto: RECORDS,
        };
        let read = read_slice(&fake, &cache, &query, &limits).unwrap();
        let offsets = delivered(&read.batches).into_iter().map(|(offset, _)| offset);
        assert!(offsets.eq((0..RECORDS).filter(|offset| wanted.contains(&(offset % KEYS)))));
        let reader = Reader {
            log: ordered_log::OrderedLog::of_slice(LOG, &sieve).id,
            id_bits: ID,
            sieve: &sieve,
        };
        let in_spill = reader.hashed_slots(0..RECORDS);
        for (offset, slot) in &read.records {
            let key = format!("key-{}", offset % KEYS);
            assert_eq!(Some(*slot), scheme.slot_of_value(key.as_bytes()));
            assert!(in_spill.contains(slot_of_key(key.as_bytes())));
        }
        assert_eq!(
            recall(&fake, &cache, &query, RECORDS, BYTES).unwrap().records,
            read.records
        );
        let surveyed = survey(&fake, &cache, LOG, &sieve, 0, RECORDS, BYTES).unwrap();
        assert_eq!(surveyed.sum(&SlotSet::all()), read.records.len() as u64);
        let tallied = tally.remaining(&fake, &cache, &sieve, RECORDS, BYTES).unwrap();
        assert_eq!(tallied.to_table(), surveyed.to_table());
    }
}
