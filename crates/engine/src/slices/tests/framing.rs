//! Snappy keeps its framing wherever records are compressed again.

use std::path::Path;

use anabranch_core::ids::Offset;
use anabranch_core::slots::SlotSet;
use anabranch_store::sim_disk::SimDisk;
use anabranch_store::{Access, Disk};
use anabranch_wire::batch::{
    BatchIter, Compression, Encoding, HEADER_LEN, Retained, index_records, merge_and_encode, records,
    retain_records,
};
use anabranch_wire::slot::{SlotRule, slot_of_key};

use super::fake::{Fake, LIMITS, LOG, sieve};
use super::{ReadLimits, ScanCache, SliceQuery, by_slot, read_slice};

const FORMS: [Encoding; 2] = [Encoding::RawSnappy, Encoding::Standard(Compression::Snappy)];

/// Returns a log with a batch of four records in each form.
fn log() -> Fake {
    let mut fake = Fake::new();
    for form in FORMS {
        fake.push(Compression::None, 900, &["a", "b", "a", "b"]);
        let batch = fake.batches.pop().unwrap();
        fake.batches.push(merge_and_encode(&batch, form).into());
    }
    fake
}

/// Returns for each snappy batch whether it is framed, and how many records it has.
fn framing(batches: &[u8]) -> Vec<(bool, usize)> {
    Vec::from_iter(BatchIter::new(batches).flatten().map(|(at, header)| {
        assert_eq!(header.compression(), Ok(Compression::Snappy));
        let count = records(&batches[at..], &LIMITS).unwrap().iter().flatten().count();
        (batches[at + HEADER_LEN..].starts_with(b"\x82SNAPPY"), count)
    }))
}

#[test]
fn a_part_of_a_batch_keeps_its_framing() {
    let fake = log();
    let sieve = &sieve(&[slot_of_key(b"a")].into_iter().collect(), 0, Offset::MAX);
    let limits = ReadLimits {
        bytes_max: 1 << 20,
        records_max: 100,
        scan_bytes_max: 1 << 20,
    };
    for id_bits in [0, 1 << 46] {
        let query = SliceQuery {
            log: LOG,
            id_bits,
            sieve,
            from: 0,
            upto: fake.end(),
        };
        let read = read_slice(&fake, &ScanCache::new(1 << 20), &query, &limits).unwrap();
        assert_eq!(framing(&read.batches.concat()), [(false, 2), (true, 2)]);
    }
}

#[test]
fn a_compacted_batch_keeps_its_framing() {
    for (batch, is_framed) in log().batches.iter().zip([false, true]) {
        let kept = retain_records(&records(batch, &LIMITS).unwrap(), |record| {
            record.offset_delta > 0
        });
        assert!(matches!(kept, Ok(Retained::Some(kept)) if framing(&kept) == [(is_framed, 3)]));
    }
}

#[test]
fn a_spilled_batch_keeps_its_framing() {
    let batches = Vec::from_iter(
        log()
            .batches
            .iter()
            .map(|batch| index_records(batch, &LIMITS).unwrap()),
    );
    let (bytes, sections) = by_slot::encode(&Vec::from_iter(&batches), SlotRule::CURRENT, 0);
    let disk = SimDisk::new(1);
    disk.create_dir_all(Path::new("/data")).unwrap();
    let file = disk.create(Path::new("/data/chunk"), Access::Write).unwrap();
    file.write_at(&bytes, 0).unwrap();
    assert_eq!(sections.read(&*file, &SlotSet::all()).unwrap().codecs, FORMS);
}
