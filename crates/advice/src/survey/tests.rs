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
        ..SurveyedRecord::default()
    };
    TopicSample {
        records: (0..1_000).map(record).collect(),
        topic: "shop.orders".to_owned(),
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
    assert!(never_repeats(990, 990) && never_repeats(990, 1_000));
    assert!(!never_repeats(900, 1_000) && !never_repeats(100, 1));
    let heartbeats = sample(|number| text(if number % 5 == 4 { 0 } else { number }), row);
    let signs = heartbeats.signs(None, false);
    assert!(signs[0].text.starts_with("nearly no key repeats"), "{signs:?}");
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

fn kinds(sample: &TopicSample, key: &str) -> Vec<RecordSignKind> {
    let signs = sample.signs(Some(&key.parse().unwrap()), false);
    signs.iter().map(|sign| sign.kind).collect()
}

/// Returns Debezium's event of one of 100 rows. Its agent changes, and the last 100 events are deletes, which have
/// the other columns only if the replica identity `is_full`.
fn debezium(number: u64, is_full: bool) -> Value {
    let id = number % 100;
    let row =
        |version: u64| json!({"agent_id": 1 + (id + 2 * version) % 40, "buyer_id": 1 + id % 20, "id": id});
    let source = json!({"table": "orders", "txId": number / 8 * 2 + number % 2});
    let (before, after) = match (number / 100, is_full) {
        (9, true) => (row(8), Value::Null),
        (9, false) => (json!({"agent_id": 0, "buyer_id": 0, "id": id}), Value::Null),
        (version @ 1.., true) => (row(version - 1), row(version)),
        (version, _) => (Value::Null, row(version)),
    };
    json!({"before": before, "after": after, "source": source})
}

#[test]
fn deletes_without_the_column_separate_the_records_of_a_key_or_a_row() {
    let by_buyer = "value:/after/buyer_id,value:/before/buyer_id";
    for key in [|number| text(number % 100), |_| None] {
        let partial = sample(key, |number| debezium(number, false));
        let signs = partial.signs(Some(&by_buyer.parse().unwrap()), false);
        let separated = signs.iter().find(|sign| sign.kind == RecordSignKind::Separated);
        assert!(separated.unwrap().text.contains("REPLICA IDENTITY FULL"));
        assert_eq!(kinds(&sample(key, |number| debezium(number, true)), by_buyer), []);
    }
}

#[test]
fn blank_deletes_are_a_sign_without_the_other_records_of_their_rows() {
    let mut sample = sample(|number| text(number % 100), |number| debezium(number, false));
    for (number, record) in sample.records.iter_mut().enumerate().skip(900) {
        let id = number as u64;
        record.key = text(id);
        record.value = Some(
            json!({"before": {"id": id, "buyer_id": 0}})
                .to_string()
                .into_bytes(),
        );
    }
    assert!(
        kinds(&sample, "value:/after/buyer_id,value:/before/buyer_id").contains(&RecordSignKind::Separated)
    );
    assert_eq!(kinds(&sample, "value:/after/id,value:/before/id"), []);
}

#[test]
fn an_ordering_key_that_separates_a_hot_key_is_a_sign() {
    let tenant = |number: u64| {
        if number % 200 < 160 {
            number % 2
        } else {
            number % 20
        }
    };
    let finer = sample(
        |number| text(tenant(number)),
        |number| json!({"account": number % 200}),
    );
    assert_eq!(kinds(&finer, "value:/account"), [RecordSignKind::Separated]);

    let is_shared = |number: u64| number.is_multiple_of(5);
    let of_all_tenants = sample(
        |number| text(if is_shared(number) { 1_000 } else { number % 60 }),
        |number| json!({"tenant": number % 30}),
    );
    let signs = of_all_tenants.signs(Some(&"value:/tenant".parse().unwrap()), false);
    let separated = signs.iter().find(|sign| sign.kind == RecordSignKind::Separated);
    let text = &separated.unwrap().text;
    assert!(text.contains("gives up the order of each record key"), "{text}");
}

#[test]
fn a_value_in_several_partitions_is_no_sign_if_each_record_key_has_one_value() {
    let is_sign = |key: fn(u64) -> Option<Vec<u8>>, tenant: fn(u64) -> u64| {
        let sample = sample(key, |number| json!({"tenant": tenant(number)}));
        kinds(&sample, "value:/tenant").contains(&RecordSignKind::Scattered)
    };
    assert!(!is_sign(|number| text(number % 50), |number| number % 50 % 7));
    assert!(is_sign(|number| text(number % 50), |number| number % 7));
    assert!(is_sign(|_| None, |number| number % 50 % 7));
}

#[test]
fn the_row_is_proposed_first_and_a_column_that_changes_never() {
    let names = |sample: &TopicSample| {
        let proposals = sample.proposals(&sample.spread(&[Source::Key]), false);
        Vec::from_iter(proposals.iter().map(|(key, _)| key.sources()[0].to_string()))
    };
    let full = sample(|_| None, |number| debezium(number, true));
    assert_eq!(names(&full), ["value:/after/id", "value:/after/buyer_id"]);
    assert_eq!(
        kinds(&full, "value:/after/agent_id,value:/before/agent_id"),
        [RecordSignKind::Changed, RecordSignKind::Separated]
    );
    assert_eq!(
        names(&sample(|_| None, |number| debezium(number, false))),
        ["value:/after/id"]
    );
    let flat = |number: u64| {
        let id = number % 100;
        json!({"agent_id": id, "id": (!number.is_multiple_of(10)).then_some(id), "orderId": id})
    };
    assert_eq!(
        names(&sample(|_| None, flat)),
        ["value:/orderId", "value:/agent_id", "value:/id"]
    );
}

#[test]
fn several_rows_in_a_record_are_a_sign_unless_they_agree_or_are_a_tuple() {
    let canal = |number: u64| {
        let ids = (0..if number.is_multiple_of(5) { 3 } else { 1 }).map(|row| (number + 2 * row) % 100);
        let data = Vec::from_iter(ids.map(|id| json!({"id": id, "side": number % 2})));
        json!({"data": data, "id": number / 8 * 2 + number % 2, "table": "orders", "pair": [number % 100, "x"]})
    };
    let sample = sample(|_| None, canal);
    assert_eq!(kinds(&sample, "value:/data/0/id"), [RecordSignKind::SeveralRows]);
    assert_eq!(kinds(&sample, "value:/data/0/side"), []);
    assert_eq!(kinds(&sample, "value:/pair/0"), []);
    assert_eq!(
        kinds(&sample, "value:/id"),
        [RecordSignKind::Separated],
        "a batch's number"
    );
    assert!(!proposed(&sample, false).concat().contains("/id"));
}

#[test]
fn a_repeated_protobuf_field_is_several_rows_too() {
    let mut sample = sample(|_| None, row);
    for (number, record) in sample.records.iter_mut().enumerate() {
        record.value = Some([10, 2, 8, (number % 100) as u8].repeat(2));
    }
    assert_eq!(kinds(&sample, "value:#1.1"), []);
    sample.records[0].value = Some(vec![10, 2, 8, 2, 10, 2, 8, 0]);
    assert_eq!(kinds(&sample, "value:#1.1"), [RecordSignKind::SeveralRows]);
}

#[test]
fn key_payload_is_recommended_and_accepted_only_where_it_joins_the_keys() {
    let confluent = |id: u8| vec![0, 0, 0, 0, id];
    let apicurio = |id: u8| vec![0, 0, 0, 0, 0, 0, 0, 0, id];
    let glue = |id: u8| [vec![3, 0], vec![id; 16]].concat();
    for (prefix, is_joined) in [
        (confluent as fn(u8) -> Vec<u8>, true),
        (apicurio, false),
        (glue, false),
    ] {
        let key = |number: u64| Some([prefix(7 + (number / 500) as u8), vec![(number % 100) as u8]].concat());
        let sample = sample(key, row);
        let signs = sample.signs(None, false);
        assert!(signs[0].text.contains("have 2 schemas"), "{signs:?}");
        assert_eq!(signs[0].text.contains("key:payload"), is_joined);
        assert_eq!(kinds(&sample, "key:payload").is_empty(), is_joined);
    }
    let pair = |number: u64| Some([number % 4 + 1, number / 4 % 30].map(u64::to_be_bytes).concat());
    assert_eq!(sample(pair, row).key_schemas(), None);
}

#[test]
fn fields_are_found_in_all_that_the_broker_reads() {
    for (before, after) in [
        ("\u{feff}{", "}"),
        ("{\"x\":NaN,", "}"),
        ("\0\0\0\0\x07{\"x\":[1,,],", "}\r\n"),
    ] {
        let mut sample = sample(|_| None, row);
        for (number, record) in sample.records.iter_mut().enumerate() {
            record.value = Some(format!("{before}\"i\\u0064\":{}{after}", number % 100).into_bytes());
        }
        assert_eq!(proposed(&sample, false), ["value:/id 4 50"], "{before}");
    }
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

#[test]
fn protobuf_keys_with_and_without_a_prefix_are_a_sign_unless_a_field_orders_them() {
    let has_sign = |earlier: &[u8], later: &[u8], order_by: &str| {
        let key = |number: u64| {
            let prefix = if number < 500 { earlier } else { later };
            Some([prefix, &[8, (number % 100) as u8]].concat())
        };
        let signs = sample(key, row).signs(Some(&order_by.parse().unwrap()), false);
        signs.iter().any(|sign| sign.kind == RecordSignKind::Schemas)
    };
    for prefix in [&[0, 0, 0, 0, 7, 0][..], &[0, 0, 0, 0, 7, 2, 4]] {
        assert!(has_sign(prefix, &[], "key:payload"));
        assert!(!has_sign(prefix, &[], "key:#1"));
        assert!(!has_sign(prefix, prefix, "key:payload"));
    }
    assert!(
        !has_sign(&[0, 0, 0, 0, 7], &[], "key:payload"),
        "Avro has no indexes"
    );
}
