//! The choice of the message, the imports that serializers leave out, and the JSON mapping.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prost_reflect::prost::Message;
use prost_reflect::{DescriptorPool, DynamicMessage, SerializeOptions};
use serde_json::{Value, json};

use super::mock::{LOGIN, decode, decoded, delimited, open, serve, with_schema};

const LEDGER: &str = "syntax = 'proto3'; package bank; message Ledger { map<string, string> tags = 1;
    message Credit { int32 credit = 1; } message Debit { int32 debit = 1; } }";

fn proto3(text: &str, payload: &[u8]) -> Result<String, String> {
    let schema = format!("syntax = 'proto3'; {text}");
    decode(&with_schema("PROTOBUF", &schema), payload)
}

/// Returns the JSON of a record of the nested message with this index, whose first field is 5.
fn nested(schema: &str, index: u8) -> String {
    decode(&with_schema("PROTOBUF", schema), &[4, 0, 2 * index, 8, 5]).unwrap()
}

#[test]
fn in_a_text_only_declared_messages_count() {
    assert_eq!(nested(LEDGER, 0), r#"{"credit":5}"#);
    assert_eq!(nested(LEDGER, 1), r#"{"debit":5}"#);
    // Only a serializer that counts the map's entry type writes this index.
    assert_eq!(nested(LEDGER, 2), r#"{"debit":5}"#);
    let with_group =
        "syntax = 'proto2'; message Ledger { optional group Note = 1 { optional int32 note = 1; }
        message Credit { optional int32 credit = 1; } }";
    assert_eq!(nested(with_group, 0), r#"{"credit":5}"#);
}

#[test]
fn a_map_entry_counts_in_a_descriptor_and_where_the_text_declares_it() {
    let descriptor = protox_parse::parse("ledger.proto", LEDGER).unwrap();
    let declared = LEDGER.replace(
        "map<string, string> tags = 1;",
        "repeated TagsEntry tags = 1;
         message TagsEntry { option map_entry = true; string key = 1; string value = 2; }",
    );
    for schema in [STANDARD.encode(descriptor.encode_to_vec()), declared] {
        assert_eq!(nested(&schema, 1), r#"{"credit":5}"#);
        assert_eq!(nested(&schema, 2), r#"{"debit":5}"#);
    }
}

#[test]
fn of_two_messages_that_an_index_may_name_the_one_that_has_the_fields_is_taken() {
    assert_eq!(
        nested(&LEDGER.replace("debit = 1", "debit = 2"), 1),
        r#"{"credit":5}"#
    );
    let neither = decode(&with_schema("PROTOBUF", LEDGER), &[4, 0, 2, 24, 5]);
    assert!(neither.unwrap_err().contains("has no field 3"));
}

#[test]
fn messages_with_the_same_json_differ_in_their_type() {
    let schema =
        "syntax = 'proto3'; package shop; message Paid { int32 id = 1; } message Cancelled { int32 id = 1; }";
    let registry = with_schema("PROTOBUF", schema);
    let type_of = |payload| decoded(&registry, payload).unwrap().type_name.unwrap();
    assert_eq!(type_of(b"\x02\0\x08\x07"), "shop.Paid");
    assert_eq!(type_of(b"\x02\x02\x08\x07"), "shop.Cancelled");
}

#[test]
fn without_indexes_the_first_message_is_taken_if_it_has_the_fields() {
    let guest = "message Guest { string name = 1; int32 age = 2; } message Room { int32 floor = 3; }";
    assert_eq!(
        proto3(guest, b"\x0a\x03Ada").unwrap(),
        r#"{"name":"Ada","age":0}"#
    );
    assert_eq!(proto3(guest, b"\x10\x24").unwrap(), r#"{"name":"","age":36}"#);
    assert_eq!(proto3(guest, b"").unwrap(), r#"{"name":"","age":0}"#);
    assert!(
        proto3(guest, b"\x18\x02")
            .unwrap_err()
            .contains("name no message")
    );
}

#[test]
fn a_file_that_only_imports_publicly_stands_for_its_import() {
    let url = serve(json!({
        "/schemas/ids/1": {"schemaType": "PROTOBUF", "schema": "syntax = 'proto3'; import public 'a.proto';",
            "references": [{"name": "a.proto", "subject": "a", "version": 1}]},
        "/subjects/a/versions/1": {"schema": "syntax = 'proto3'; message A { int32 x = 1; }"},
    }));
    assert_eq!(decode(&open(&url, LOGIN), b"\0\x08\x01").unwrap(), r#"{"x":1}"#);
}

#[test]
fn every_import_that_serializers_leave_unregistered_is_known() {
    let google = "CalendarPeriod:calendar_period Color:color Date:date DateTime:datetime DayOfWeek:dayofweek
        Decimal:decimal Expr:expr Fraction:fraction Interval:interval LatLng:latlng LocalizedText:localized_text
        Money:money Month:month PhoneNumber:phone_number PostalAddress:postal_address Quaternion:quaternion
        TimeOfDay:timeofday";
    let standard = "Any:any Api:api FileOptions:descriptor Duration:duration Empty:empty FieldMask:field_mask
        SourceContext:source_context Struct:struct Timestamp:timestamp Type:type BoolValue:wrappers";
    for (package, types) in [
        ("google.type", google),
        ("google.protobuf", standard),
        ("confluent.type", "Decimal:decimal Variant:variant"),
        ("confluent", "Meta:meta"),
    ] {
        for (name, file) in types.split_whitespace().filter_map(|pair| pair.split_once(':')) {
            let directory = package.replace('.', "/");
            let text = format!(
                "import '{directory}/{file}.proto'; message A {{ repeated {package}.{name} a = 1; }}"
            );
            assert_eq!(proto3(&text, &[0]).as_deref(), Ok(r#"{"a":[]}"#), "{name}");
        }
    }
    let visit = "import 'google/type/datetime.proto'; message Visit { google.type.DateTime at = 1; }";
    assert_eq!(
        proto3(visit, b"\0\x0a\x07\x08\xea\x0f\x42\x02\x08\x3c").unwrap(),
        r#"{"at":{"year":2026,"month":0,"day":0,"hours":0,"minutes":0,"seconds":0,"nanos":0,"utc_offset":"60s"}}"#
    );
}

#[test]
fn no_field_is_hidden_and_no_number_becomes_null() {
    assert_eq!(
        proto3("message A { int32 x = 1; }", b"\0\x08\x01\x38\x05\x42\x02hi").unwrap(),
        r##"{"x":1,"#7":[5],"#8":["aGk="]}"##
    );
    let wrapped = "import 'google/protobuf/wrappers.proto'; message A { google.protobuf.FloatValue x = 1; }";
    let nan = [&b"\0\x0a\x05\x0d"[..], &f32::NAN.to_le_bytes()].concat();
    assert_eq!(proto3(wrapped, &nan).unwrap(), r#"{"x":"NaN"}"#);
    // There it would pass for a string.
    let value = "import 'google/protobuf/struct.proto'; message A { google.protobuf.Value x = 1; }";
    let nan = [&b"\0\x0a\x09\x11"[..], &f64::NAN.to_le_bytes()].concat();
    assert!(proto3(value, &nan).is_err());
}

/// The library builds the whole message in memory, so it serves only as the oracle.
#[test]
fn the_json_is_that_of_the_library_also_for_merged_records() {
    let proto3 = "syntax = 'proto3'; import 'google/protobuf/struct.proto'; import 'google/protobuf/wrappers.proto';
        import 'google/protobuf/timestamp.proto'; import 'google/protobuf/duration.proto';
        import 'google/protobuf/field_mask.proto'; import 'google/protobuf/empty.proto';
        message A { double a = 1; float b = 2; int32 c = 3; int64 d = 4; uint32 e = 5; uint64 f = 6; sint32 g = 7;
          sint64 h = 8; fixed32 i = 9; fixed64 j = 10; sfixed32 k = 11; sfixed64 l = 12; bool m = 13; string n = 14;
          bytes o = 15; E p = 16; A q = 17; repeated sint64 r = 18; repeated A s = 19; map<int32, A> t = 20;
          map<string, E> u = 21; map<bool, bytes> v = 22; oneof w { A x = 23; int32 y = 24; } optional int32 z = 25;
          google.protobuf.Struct aa = 26; google.protobuf.Timestamp ab = 27; google.protobuf.Duration ac = 28;
          google.protobuf.FieldMask ad = 29; google.protobuf.Int64Value ae = 30; google.protobuf.Empty af = 31;
          repeated float ag = 32 [packed = false]; repeated string ah = 33; enum E { ZERO = 0; ONE = 1; } }";
    let proto2 = "syntax = 'proto2'; message A { optional int32 a = 1 [default = 4]; repeated int32 b = 2;
        repeated group C = 3 { optional group D = 1 { optional string e = 1; } } extensions 9 to 20; }
        extend A { repeated int32 f = 10; optional A g = 11; }";
    let proto3_values = json!([
        {},
        {"a": -0.5, "b": 0.1, "c": -1, "d": "-9223372036854775808", "e": 4294967295_u32, "f": "18446744073709551615",
         "g": -2147483648, "h": "-3", "i": 7, "j": "8", "k": -9, "l": "-10", "m": true, "n": "ä\"\n", "o": "/wA=", "p": "ONE"},
        {"a": "-Infinity", "b": "NaN", "c": 2, "p": 9, "q": {"c": 1, "r": ["1"]}, "r": ["-1", "2"], "s": [{}, {"m": true}], "z": 0},
        {"q": {"d": "2", "r": ["2"]}, "t": {"-1": {"c": 1}, "0": {}}, "u": {"": "ZERO", "k": "ONE"}, "v": {"true": "AQ=="}},
        {"t": {"-1": {"e": 2}}, "x": {"c": 1}, "ag": [1.5, 2], "ah": ["", "b"]},
        {"x": {"e": 2}, "ac": "-0.500s", "ae": "0", "ad": ""},
        {"y": 0, "aa": {"a": [1.5, null, "s", true, {"b": {}}, []]}, "ab": "2026-02-01T10:00:00.120Z", "ad": "aB.c,d", "ae": "5", "af": {}},
    ]);
    let proto2_values = json!([
        {},
        {"a": 0, "b": [1, 2], "c": [{"d": {"e": "x"}}, {}], "[f]": [3]},
        {"[g]": {"a": 1}, "[f]": [4]},
    ]);
    let options = SerializeOptions::new()
        .use_proto_field_name(true)
        .skip_default_fields(false);
    for (schema, values) in [(proto3, proto3_values), (proto2, proto2_values)] {
        let mut pool = DescriptorPool::global();
        pool.add_file_descriptor_proto(protox_parse::parse("a.proto", schema).unwrap())
            .unwrap();
        let message = pool.get_message_by_name("A").unwrap();
        let encode = |value| {
            DynamicMessage::deserialize(message.clone(), value)
                .unwrap()
                .encode_to_vec()
        };
        let records = Vec::from_iter(values.as_array().unwrap().iter().map(encode));
        let registry = with_schema("PROTOBUF", schema);
        let count = records.len();
        for choice in 0..count.pow(3) {
            let bytes = [1, count, count * count]
                .map(|step| &records[choice / step % count][..])
                .concat();
            let whole = DynamicMessage::decode(message.clone(), &bytes[..]).unwrap();
            let expected = whole
                .serialize_with_options(serde_json::value::Serializer, &options)
                .unwrap();
            let json = decode(&registry, &[&[0], &bytes[..]].concat()).unwrap();
            // Through text, the oracle's 32-bit floats get the digits that they are written with.
            let expected = expected.to_string().replace("0.10000000149011612", "0.1");
            assert_eq!(json.parse::<Value>().unwrap(), expected.parse::<Value>().unwrap());
        }
    }
}

#[test]
fn an_any_at_the_top_is_its_url_and_bytes() {
    let schema = "package google.protobuf; message Any { string type_url = 1; bytes value = 2; }";
    let payload = [vec![0], delimited(1, b"a/b.C"), delimited(2, &[8, 1])].concat();
    assert_eq!(
        proto3(schema, &payload).unwrap(),
        r#"{"type_url":"a/b.C","value":"CAE="}"#
    );
}
