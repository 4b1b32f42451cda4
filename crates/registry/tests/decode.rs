//! Records from Confluent's serializers (see `make_records.py`), and hostile ones, against a mock of the registry's API.

#![cfg(test)]

mod cases {
    pub(crate) mod avro;
    pub(crate) mod logins;
    pub(crate) mod lookups;
    pub(crate) mod memory;
    pub(crate) mod mock;
    pub(crate) mod protobuf;
}

use anabranch_registry::Part;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use cases::mock::{LOGIN, decode, open, serve, with_schema};
use serde_json::{Value, json};

#[test]
fn records_of_confluents_serializers_are_decoded_and_corrupt_ones_give_json_or_a_reason() {
    let fixture: Value = serde_json::from_str(include_str!("records.json")).unwrap();
    let url = serve(fixture["responses"].clone());
    let registry = open(&format!("{url}/down, {url}/"), LOGIN);
    for (name, record) in fixture["records"].as_object().unwrap() {
        let bytes = |field: &str| Some(STANDARD.decode(record[field].as_str()?).unwrap());
        let (value, header) = (bytes("value").unwrap(), bytes("header"));
        let header = |name: &str| header.as_deref().filter(|_| name == Part::Value.header());
        let decode = |value: &[u8]| registry.decode_in("t", Part::Value, value, header).unwrap();
        assert_eq!(decode(&value).expect(name).json, record["json"], "{name}");
        for at in 5..value.len() {
            for byte in [0, 1, 0x7e, 0xff] {
                let changed = [&value[..at], &[byte], &value[at + 1..]].concat();
                for decoded in [decode(&changed), decode(&changed[..at])].into_iter().flatten() {
                    serde_json::from_str::<Value>(&decoded.json).expect(name);
                }
            }
        }
    }
    for unframed in [&b"text"[..], b"", &[0, 0, 0, 1], &42_u64.to_be_bytes()] {
        assert_eq!(registry.decode_in("t", Part::Key, unframed, |_| None), None);
    }
}

#[test]
fn a_failure_has_its_reason_and_no_secret() {
    let url = serve(json!({}));
    let list =
        r#"{"type": "record", "name": "L", "fields": [{"name": "next", "type": ["null", {"type": "L"}]}]}"#;
    let tree = "syntax = 'proto2'; message T { optional T t = 1; }";
    let nested = (0..500).fold(Vec::new(), |inner: Vec<u8>, _| {
        [
            &[0x0a, inner.len() as u8 | 0x80, (inner.len() >> 7) as u8],
            &inner[..],
        ]
        .concat()
    });
    for (registry, payload, reason) in [
        (open(&url, LOGIN), &[][..], "does not have this schema"),
        (open(&url, "bob:sesame"), &[], "rejects the login"),
        (open(&format!("{url}/down"), LOGIN), &[], "cannot be reached"),
        (with_schema("AVRO", "{"), &[], "cannot be parsed"),
        (with_schema("AVRO", "\"int\""), &[2, 2], "bytes are left"),
        (with_schema("AVRO", list), &[2; 100_000], "recursi"),
        (
            with_schema("AVRO", r#"{"type": "array", "items": "null"}"#),
            &[0xfe, 0xff, 0xff, 0x7f],
            "the JSON has more",
        ),
        (with_schema("PROTOBUF", tree), &[2, 8], "name no message"),
        (
            with_schema("PROTOBUF", tree),
            &[&[0], &nested[..]].concat(),
            "recursion limit",
        ),
        (with_schema("JSON", "{}"), b"{", "cannot be read as JSON"),
    ] {
        let error = decode(&registry, payload).unwrap_err();
        assert!(
            error.starts_with("schema 1: ") && error.contains(reason) && !error.contains("sesame"),
            "{reason}: {error}"
        );
    }
}

#[test]
fn a_schema_as_kafka_connect_writes_it_needs_no_references() {
    let schema = r#"syntax = "proto3"; import "confluent/meta.proto"; import "confluent/type/decimal.proto";
        message Row {
          confluent.type.Decimal price = 1 [(confluent.field_meta) = { params: [{ key: "scale", value: "2" }] }];
          repeated TagsEntry tags = 2;
          message TagsEntry { option map_entry = true; string key = 1; string value = 2; }
        }"#;
    assert_eq!(
        decode(
            &with_schema("PROTOBUF", schema),
            b"\0\x0a\x02\x18\x02\x12\x03\x0a\x01k"
        )
        .unwrap(),
        r#"{"price":{"value":"","precision":0,"scale":2},"tags":{"k":""}}"#
    );
}

#[test]
fn avro_references_may_share_a_type_and_have_what_only_java_accepts() {
    let document = |schema: Value, names: &[&str]| {
        let references = names
            .iter()
            .map(|name| json!({"name": name, "subject": name, "version": 1}));
        json!({"schema": schema.to_string(), "references": Vec::from_iter(references)})
    };
    let sum = json!({"type": "fixed", "name": "Sum", "namespace": "my-db", "size": 1,
        "logicalType": "decimal", "precision": 2, "scale": 1});
    let line = json!({"type": "record", "name": "my-db.Line",
        "fields": [{"name": "größe", "type": "Sum", "default": null}]});
    let url = serve(json!({
        "/schemas/ids/1": document(json!(["my-db.Line", "my-db.Sum"]), &["line", "sum"]),
        "/subjects/line/versions/1?deleted=true": document(line, &["sum"]),
        "/subjects/sum/versions/1?deleted=true": document(sum, &[]),
    }));
    let registry = open(&url, LOGIN);
    assert_eq!(decode(&registry, &[0, 15]).unwrap(), r#"{"größe":"1.5"}"#);
    assert_eq!(decode(&registry, &[2, 0xff]).unwrap(), r#""-0.1""#);
}
