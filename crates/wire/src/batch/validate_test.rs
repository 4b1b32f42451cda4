//! Validation of records: what is rejected, with which code, and what is learned.

use super::*;
use crate::batch::{BatchBuilder, Compression, HEADER_LEN, compress, set_max_timestamp};

const RULES: RecordRules = RecordRules {
    key_required: false,
    timestamps_ms: 1_000..=2_000,
    decompressed_bytes_max: 32 << 20,
    listed_max: 10,
};

/// Builds a batch of `count` records around any bytes.
fn around(body: &[u8], count: i32, codec: Compression) -> Vec<u8> {
    let mut builder = BatchBuilder::new();
    builder.append(1_000, None, None, &[]);
    let mut header = BatchHeader::parse(&builder.finish().unwrap()).unwrap();
    let body = compress::compress(codec, None, body).unwrap();
    header.attributes = i16::from(codec.id());
    header.batch_length = (HEADER_LEN - 12 + body.len()) as i32;
    (header.record_count, header.last_offset_delta) = (count, count - 1);
    let mut head = [0; HEADER_LEN];
    header.write_to(&mut head);
    [&head[..], &body].concat()
}

fn built(records: &[(i64, Option<&[u8]>)]) -> Vec<u8> {
    let mut builder = BatchBuilder::new();
    for (timestamp, key) in records {
        builder.append(*timestamp, *key, Some(b"value"), &[]);
    }
    builder.finish().unwrap().to_vec()
}

fn violations(batch: &[u8], rules: &RecordRules) -> (ErrorCode, RecordViolations) {
    let error = validate_records(batch, rules).unwrap_err();
    match &error {
        InvalidBatch::Records(violations) => (error.code(), violations.clone()),
        InvalidBatch::Batch(error) => panic!("{error}"),
    }
}

#[test]
fn records_that_do_not_parse_fail_the_batch_in_every_compression() {
    let first = [12, 0, 0, 0, 1, 1, 0];
    let second = [12, 0, 0, 2, 1, 1, 0];
    let two = [first, second].concat();
    for codec in Compression::ALL {
        assert!(validate_records(&around(&two, 2, codec), &RULES).is_ok());
        for (what, body, count) in [
            ("garbage", &[0xff; 30][..], 1),
            ("a record too few", &two, 3),
            ("a record too many", &two, 1),
            ("a header without a key", &[16, 0, 0, 0, 1, 1, 2, 1, 1], 1),
            ("a byte after the headers", &[14, 0, 0, 0, 1, 1, 0, 0], 1),
        ] {
            let error = validate_records(&around(body, count, codec), &RULES).unwrap_err();
            assert!(matches!(error, InvalidBatch::Batch(_)), "{what}, {codec}");
            assert_eq!(error.code(), ErrorCode::InvalidRecord, "{what}, {codec}");
        }
        let (code, found) = violations(&around(&[first, first].concat(), 2, codec), &RULES);
        assert_eq!(code, ErrorCode::InvalidRecord);
        assert_eq!(found.listed, [(1, RecordViolation::OffsetDelta(0))]);
    }
}

#[test]
fn every_invalid_record_is_counted_and_a_timestamp_decides_the_code() {
    let key = Some(&b"k"[..]);
    let keyed = RecordRules {
        key_required: true,
        ..RULES
    };
    let batch = built(&[(1_000, None), (2_000, key), (9_000, None)]);
    let (code, found) = violations(&batch, &keyed);
    assert_eq!(code, ErrorCode::InvalidRecord);
    let missing = RecordViolation::MissingKey;
    assert_eq!(found.listed, [(0, missing), (2, missing)]);

    let batch = built(&[(1_000, None), (999, key), (-1, key), (2_001, key)]);
    let (code, found) = violations(&batch, &keyed);
    assert_eq!(code, ErrorCode::InvalidTimestamp);
    let (early, late) = (RecordViolation::Timestamp(999), RecordViolation::Timestamp(2_001));
    assert_eq!(found.listed, [(0, missing), (1, early), (3, late)]);

    let (code, found) = violations(
        &batch,
        &RecordRules {
            listed_max: 1,
            ..keyed
        },
    );
    assert_eq!(
        (code, found.listed.len(), found.count),
        (ErrorCode::InvalidTimestamp, 1, 3)
    );
}

#[test]
fn the_max_timestamp_comes_from_the_records() {
    let mut batch = built(&[(1_100, None), (1_500, None), (1_200, None)]);
    for claimed in [9_000, -1] {
        set_max_timestamp(&mut batch, claimed);
        assert_eq!(validate_records(&batch, &RULES).unwrap().max_timestamp, 1_500);
    }
    let header = BatchHeader::parse(&batch).unwrap();
    assert_eq!(
        max_timestamp_of(&batch, &header, &DecompressLimits::of_size(0)),
        1_500
    );
    let without = validate_records(&built(&[(-1, None)]), &RULES);
    assert_eq!(without.unwrap().max_timestamp, -1);
}

#[test]
fn the_size_is_bounded_and_the_ratio_is_not() {
    let mut builder = BatchBuilder::new();
    builder.append(1_000, None, Some(&vec![0; 8 << 20]), &[]);
    let plain = builder.finish().unwrap();
    let body = &plain[HEADER_LEN..];
    let batch = around(body, 1, Compression::Zstd);
    assert!(batch.len() * 2_000 < body.len());
    assert_eq!(validate_records(&batch, &RULES).unwrap().bytes, body.len());
    let tight = RecordRules {
        decompressed_bytes_max: body.len() - 1,
        ..RULES
    };
    assert!(matches!(
        validate_records(&batch, &tight),
        Err(InvalidBatch::Batch(BatchError::DecompressedTooLarge { .. }))
    ));
}
