use super::super::{BatchBuilder, DecompressLimits, records};
use super::*;

/// Returns three records from `offset` on, of a producer whose sequence numbers are its offsets.
fn batch(offset: i32, change: fn(&mut BatchHeader)) -> Vec<u8> {
    let mut builder = BatchBuilder::new();
    builder.base_offset(offset.into()).producer(7, 1, offset);
    for time in [9_000, 5, 70] {
        builder.append(
            time + i64::from(offset),
            Some(&offset.to_be_bytes()),
            Some(&[1; 300]),
            &[],
        );
    }
    let mut bytes = builder.finish().unwrap().to_vec();
    let mut header = BatchHeader::parse(&bytes).unwrap();
    change(&mut header);
    header.write_to(bytes.first_chunk_mut().unwrap());
    seal(&mut bytes);
    bytes
}

/// Lists what a consumer can see of each record.
fn seen(batches: &[u8]) -> Vec<String> {
    let mut all = Vec::new();
    for (at, header) in BatchIter::new(batches).map(Result::unwrap) {
        assert_eq!(header.crc, crc32c::crc32c(&batches[at + 21..at + header.size()]));
        let set = records(&batches[at..], &DecompressLimits::of_size(1 << 20)).unwrap();
        for record in set.iter().map(Result::unwrap) {
            let place = (
                set.offset_of(&record),
                set.timestamp_of(&record),
                header.leader_epoch,
            );
            let producer = (
                header.producer_id,
                header.producer_epoch,
                header.base_sequence + record.offset_delta,
            );
            all.push(format!(
                "{:?}",
                (
                    place,
                    producer,
                    header.uncompressed_attributes(),
                    record.key,
                    record.value
                )
            ));
        }
    }
    all
}

#[test]
fn the_batches_of_one_producer_become_one() {
    let batches = [0, 200, 70_000].map(|offset| batch(offset, |_| {})).concat();
    for codec in Compression::ALL {
        let merged = merge_and_encode(&batches, Encoding::Standard(codec));
        let header = BatchHeader::parse(&merged).unwrap();
        assert_eq!((header.size(), header.compression()), (merged.len(), Ok(codec)));
        assert_eq!((header.last_offset(), header.max_timestamp), (70_002, 79_000));
        assert_eq!(seen(&merged), seen(&batches));
    }
}

#[test]
fn batches_that_a_consumer_can_tell_apart_stay_apart() {
    let changes: [fn(&mut BatchHeader); 7] = [
        |header| header.producer_id += 1,
        |header| header.producer_epoch += 1,
        |header| header.base_sequence -= header.base_sequence / 2,
        |header| header.leader_epoch += 1,
        |header| header.base_offset <<= 32,
        |header| header.base_timestamp <<= 32,
        // Log append time.
        |header| header.attributes |= 8,
    ];
    for change in changes {
        let batches = [batch(0, |_| {}), batch(10, change), batch(20, change)].concat();
        let merged = merge_and_encode(&batches, Encoding::Standard(Compression::Zstd));
        assert_eq!(BatchHeader::parse(&merged).unwrap().record_count, 3);
        assert!(merged.len() < batches.len() / 4);
        assert_eq!(seen(&merged), seen(&batches));
    }
}

#[test]
fn corrupt_batches_never_grow() {
    let batches = [0, 10].map(|offset| batch(offset, |_| {})).concat();
    for at in 0..batches.len() {
        let mut corrupt = batches.clone();
        corrupt[at] ^= 0xff;
        assert!(merge_and_encode(&corrupt, Encoding::Standard(Compression::Lz4)).len() <= batches.len());
    }
    assert_eq!(
        merge_and_encode(&batches[..700], Encoding::Standard(Compression::Lz4)),
        batches[..700]
    );
}
