use anabranch_wire::batch::BatchBuilder;
use serde_json::{Value, json};

use super::*;
use crate::{Fetched, Partition};

/// Returns 1,000 records of 100 rows, each row in one of two partitions.
fn sample(key: impl Fn(u64) -> Option<Vec<u8>>, value: impl Fn(u64) -> Value) -> TopicSample {
    let record = |number: u64| SurveyedRecord {
        partition: (number % 2) as i32,
        key: key(number),
        value: Some(value(number).to_string().into_bytes()),
        headers: Vec::new(),
    };
    TopicSample {
        records: (0..1_000).map(record).collect(),
        ..TopicSample::default()
    }
}

fn row(number: u64) -> Value {
    json!({"row": number % 100, "event": number, "colour": number % 7, "kind": "x", "createdAt": number % 200,
           "seen": {number.to_string(): 1}})
}

fn text(number: u64) -> Option<Vec<u8>> {
    Some(number.to_string().into_bytes())
}

fn proposed(sample: &TopicSample, is_compacted: bool) -> Vec<String> {
    let proposals = sample.proposals(&sample.spread(&[Source::Key]), is_compacted);
    let words = proposals
        .iter()
        .map(|(key, spread)| format!("{key} {:.0} {:.0}", spread.gain(Some(8)), spread.gain(None)));
    words.collect()
}

#[test]
fn a_field_is_proposed_for_missing_unique_or_hot_keys_if_it_repeats_within_partitions() {
    for key in [|_| None, text, |number| text(number % 2)] {
        let sample = sample(key, row);
        assert_eq!(proposed(&sample, false), ["value:/row 4 50"]);
        assert!(proposed(&sample, true).is_empty());
        assert_eq!(sample.fields().len(), 5);
    }
    assert!(proposed(&sample(|number| text(number % 100), row), false).is_empty());
}

#[test]
fn the_rows_of_change_events_are_found() {
    let debezium = |number: u64| json!({if number < 900 { "after" } else { "before" }: {"id": number % 100}});
    assert_eq!(
        proposed(&sample(|_| None, debezium), false),
        ["value:/after/id,value:/before/id 4 50"]
    );
    let canal = |number: u64| json!({"data": [{"id": number % 100}]});
    assert_eq!(
        proposed(&sample(|_| None, canal), false),
        ["value:/data/0/id 4 50"]
    );
}

#[test]
fn a_few_copies_of_records_are_no_repeated_keys() {
    let never_repeats = |keys: u64, values: u64| {
        sample(|number| text(number % keys), |number| json!(number % values))
            .spread(&[Source::Key])
            .never_repeats()
    };
    assert!(never_repeats(990, 990));
    assert!(!never_repeats(990, 1_000) && !never_repeats(100, 1));
}

#[test]
fn schemas_are_told_from_plain_binary_keys() {
    let schemas = |key: fn(u64) -> Vec<u8>| sample(|number| Some(key(number)), row).key_schemas();
    let two = Some(KeySchemas::InPrefix(2));
    assert_eq!(
        schemas(|n| vec![0, 0, 0, 0, 7 + (n / 999) as u8, (n / 9) as u8]),
        two
    );
    assert_eq!(
        schemas(|n| vec![0, 0, 0, 0, 7 + (n / 900) as u8, 4, 0, n as u8]),
        two
    );
    assert_eq!(schemas(|n| vec![0, 0, 0, 0, 7, n as u8]), None);
    assert_eq!(schemas(|n| (n * 77_777).to_be_bytes().to_vec()), None);
    assert_eq!(
        schemas(|n| keys::hash(&n.to_be_bytes()).to_be_bytes().repeat(3)),
        None
    );
    let envelope = |n: u64| {
        json!({"schema": {"version": n / 900}, "payload": n})
            .to_string()
            .into_bytes()
    };
    assert_eq!(schemas(envelope), Some(KeySchemas::InEnvelope(2)));
}

/// Surveys a log whose batches have `size` records. Returns the sampled offsets, and the number of reads.
fn read(end: u64, committed: u64, size: u64, budget: u64) -> (Vec<u64>, usize) {
    let fetch = |(_, from): &(Partition, u64)| {
        let base = from - from % size;
        let mut batch = BatchBuilder::new();
        batch.base_offset(base as i64);
        for offset in base..base + size {
            batch.append(0, Some(&offset.to_be_bytes()), None, &[]);
        }
        Ok(Fetched {
            batches: batch.finish().unwrap().to_vec(),
            aborted: Vec::new(),
        })
    };
    let log = Log {
        index: 0,
        offsets: 0..end,
        committed: Some(committed),
    };
    let mut reads = 0;
    let survey = Survey::take([("t".to_owned(), vec![log])].into(), budget, |places| {
        reads += places.len();
        Some(places.iter().map(fetch).collect())
    });
    let sample = &survey.topics["t"];
    assert_eq!(sample.error.is_some(), sample.records.is_empty());
    let keys = sample.records.iter().map(|record| record.key.clone().unwrap());
    let mut offsets = Vec::from_iter(keys.map(|key| u64::from_be_bytes(key.try_into().unwrap())));
    offsets.sort_unstable();
    (offsets, reads)
}

#[test]
fn the_sample_has_both_ends_of_a_backlog_and_each_record_once() {
    assert_eq!(read(3_000, 3_000, 70, 16 << 20).0, Vec::from_iter(0..3_000));
    assert_eq!(read(3_000, 0, 3_000, 16 << 20), (Vec::from_iter(0..3_000), 1));
    let (offsets, _) = read(9_000_000, 5_000, 100, 16 << 20);
    assert_eq!(
        (offsets.len(), offsets[0], offsets[8_191]),
        (8_192, 5_000, 8_999_999)
    );
    assert_eq!(read(3_000, 0, 70, 0), (Vec::new(), 0));
}
