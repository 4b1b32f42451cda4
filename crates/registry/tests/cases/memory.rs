//! The memory that the largest records take while they are decoded.
#![expect(unsafe_code, reason = "an allocator is an unsafe trait; this one only counts")]

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;

use prost_reflect::prost::encoding::{encode_varint, int32};
use serde_json::{Value, json};

use super::mock::{decode, delimited, with_schema};

/// The bound that docs/operate/schemas.md states.
const MEMORY_BYTES_MAX: isize = 64 << 20;

/// Just below the largest payload that is decoded.
const PAYLOAD_BYTES: usize = (2 << 20) - 16;

thread_local! {
    static HELD_BYTES: Cell<isize> = const { Cell::new(0) };
    static PEAK_BYTES: Cell<isize> = const { Cell::new(0) };
}

struct CountingAllocator;

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator;

// SAFETY: each call goes to the system's allocator unchanged. The counters neither allocate nor have a
// destructor.
unsafe impl GlobalAlloc for CountingAllocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        HELD_BYTES.set(HELD_BYTES.get() + layout.size() as isize);
        PEAK_BYTES.set(PEAK_BYTES.get().max(HELD_BYTES.get()));
        // SAFETY: the caller keeps the contract of `alloc`.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        HELD_BYTES.set(HELD_BYTES.get() - layout.size() as isize);
        // SAFETY: the caller keeps the contract of `dealloc`, and the system's allocator made the pointer.
        unsafe { System.dealloc(pointer, layout) }
    }
}

fn decode_within_bound(kind: &str, schema: &str, payload: &[u8]) -> Result<String, String> {
    let registry = with_schema(kind, schema);
    HELD_BYTES.set(0);
    PEAK_BYTES.set(0);
    let result = decode(&registry, payload);
    let peak = PEAK_BYTES.get();
    println!("{} MiB: {schema:.200}", peak >> 20);
    assert!((1..MEMORY_BYTES_MAX).contains(&peak), "{peak} bytes");
    result
}

fn filled_with(item: &[u8]) -> Vec<u8> {
    item.repeat(PAYLOAD_BYTES / item.len())
}

fn decode_protobuf(fields: &str, message: &[u8]) -> Result<String, String> {
    let schema = format!(
        r#"syntax = "proto3"; import "google/protobuf/struct.proto"; import "google/protobuf/field_mask.proto";
        message A {{ {fields} }} message B {{ int32 x = 1; }}"#
    );
    decode_within_bound("PROTOBUF", &schema, &[&[0], message].concat())
}

#[test]
fn many_small_messages_are_decoded_within_the_bound() {
    let json = decode_protobuf("repeated B b = 1;", &filled_with(b"\x0a\x02\x08\x01")).unwrap();
    assert_eq!(json.matches(r#"{"x":1}"#).count(), PAYLOAD_BYTES / 4);
}

#[test]
fn too_much_json_is_rejected_within_the_bound() {
    let error = decode_protobuf(
        "repeated A a = 1; B b = 2; string note = 3;",
        &filled_with(b"\x0a\0"),
    );
    assert!(error.unwrap_err().contains("the JSON has more than"));
}

#[test]
fn packed_numbers_and_unknown_fields_are_decoded_within_the_bound() {
    decode_protobuf("repeated int32 n = 1;", &delimited(1, &filled_with(&[1]))).unwrap();
    decode_protobuf("", &filled_with(b"\x08\x01")).unwrap();
}

#[test]
fn a_map_is_decoded_within_the_bound_in_depth() {
    let entries = (0..PAYLOAD_BYTES as i32 / 6).flat_map(|key| {
        let mut entry = Vec::new();
        int32::encode(1, &key, &mut entry);
        delimited(1, &entry)
    });
    decode_protobuf("map<int32, B> m = 1;", &Vec::from_iter(entries)).unwrap();
}

#[test]
fn well_known_types_are_decoded_within_the_bound() {
    let list = delimited(1, &filled_with(b"\x0a\x02\x20\x01"));
    decode_protobuf("google.protobuf.ListValue list = 1;", &list).unwrap();
    let mask = delimited(1, &filled_with(b"\x0a\x01a"));
    decode_protobuf("google.protobuf.FieldMask mask = 1;", &mask).unwrap();
}

#[test]
fn avro_and_json_are_decoded_within_the_bound_in_depth() {
    let schema = r#"{"type": "array", "items": {"type": "record", "name": "B",
        "fields": [{"name": "x", "type": "int"}]}}"#;
    let mut array = Vec::new();
    encode_varint(2 * PAYLOAD_BYTES as u64, &mut array);
    array.extend(filled_with(&[2]));
    array.push(0);
    decode_within_bound("AVRO", schema, &array).unwrap();
    let nested = ["[", "]"]
        .map(|bracket| bracket.repeat(PAYLOAD_BYTES / 2))
        .concat();
    decode_within_bound("JSON", "{}", nested.as_bytes()).unwrap();
}

#[test]
fn a_schema_whose_full_names_would_fill_the_memory_is_not_parsed() {
    let scope = "n".repeat(20_000);
    let fields = String::from_iter((1..2_000).map(|number| format!("int32 f{number} = {number};")));
    let protobuf = format!("syntax = 'proto3'; package {scope}; message A {{ {fields} }}");
    let fields = (1..2_000).map(|number| json!({"name": format!("f{number}"), "type": ["null", "A"]}));
    let avro = json!({"type": "record", "name": "A", "namespace": scope, "fields": Vec::from_iter(fields)});
    for (kind, schema) in [("PROTOBUF", protobuf), ("AVRO", avro.to_string())] {
        let error = decode(&with_schema(kind, &schema), &[0]).unwrap_err();
        assert!(error.contains("full names have more than"), "{error}");
    }
}

#[test]
fn a_schema_that_the_parser_would_copy_too_often_is_not_parsed() {
    let record = |name: String, fields: Vec<Value>| json!({"type": "record", "name": name, "fields": fields});
    let fields = (0..10_000).map(|number| json!({"name": format!("f{number}"), "type": "int"}));
    let schema = (0..30).fold(record("Inner".to_owned(), fields.collect()), |inner, level| {
        record(
            format!("Level{level}"),
            vec![json!({"name": "inner", "type": inner})],
        )
    });
    let error = decode(&with_schema("AVRO", &schema.to_string()), &[0]).unwrap_err();
    assert!(error.contains("too many fields"), "{error}");
}
