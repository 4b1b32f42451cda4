//! Avro values that plain JSON would show alike.

use serde_json::{Value, json};

use super::mock::{decode, decoded, with_schema};

fn avro(schema: &Value, payload: &[u8]) -> String {
    decode(&with_schema("AVRO", &schema.to_string()), payload).unwrap()
}

fn event(name: &str) -> Value {
    json!({"type": "record", "name": name, "fields": [{"name": "order", "type": "long"}]})
}

#[test]
fn a_union_of_several_records_names_its_branch() {
    let events = json!(["null", event("Paid"), event("shop.Cancelled")]);
    assert_eq!(avro(&events, &[0]), "null");
    assert_eq!(avro(&events, &[2, 14]), r#"{"Paid":{"order":7}}"#);
    assert_eq!(avro(&events, &[4, 14]), r#"{"shop.Cancelled":{"order":7}}"#);
    let envelope = json!({"type": "record", "name": "Envelope", "namespace": "shop", "fields": [
        {"name": "first", "type": ["null", event("Paid")]},
        {"name": "rest", "type": {"type": "array", "items": ["Paid", event("Cancelled")]}}]});
    assert_eq!(
        avro(&envelope, &[2, 2, 4, 0, 4, 2, 6, 0]),
        r#"{"first":{"order":1},"rest":[{"shop.Paid":{"order":2}},{"shop.Cancelled":{"order":3}}]}"#
    );
}

#[test]
fn other_branches_that_look_alike_are_named_too() {
    let state = json!({"type": "enum", "name": "State", "symbols": ["NEW"]});
    let decimal = json!({"type": "bytes", "logicalType": "decimal", "precision": 4, "scale": 1});
    let date = json!({"type": "int", "logicalType": "date"});
    let map = json!({"type": "map", "values": "long"});
    for (union, payload, expected) in [
        (
            json!(["string", "bytes"]),
            &b"\x02\x06abc"[..],
            r#"{"bytes":"YWJj"}"#,
        ),
        (json!(["string", state]), &[2, 0], r#"{"State":"NEW"}"#),
        (json!(["string", decimal]), &[2, 2, 15], r#"{"bytes":"1.5"}"#),
        (json!(["long", date]), &[2, 14], r#"{"int":7}"#),
        (json!([event("Paid"), map]), &[2, 0], r#"{"map":{}}"#),
        (
            json!(["null", "string", "long", "int", event("Paid")]),
            &[4, 14],
            "7",
        ),
        (json!([decimal, event("Paid")]), &[0, 2, 15], r#""1.5""#),
    ] {
        assert_eq!(avro(&union, payload), expected, "{union}");
    }
}

#[test]
fn named_branches_may_be_nested_as_deep_as_others() {
    let list =
        json!({"type": "record", "name": "L", "fields": [{"name": "next", "type": [event("End"), "L"]}]});
    let json = avro(&list, &[&[2; 30][..], &[0, 0]].concat());
    assert_eq!(json.matches(r#"{"L":"#).count(), 30);
}

#[test]
fn no_key_of_a_map_passes_for_a_decimal() {
    let map = json!({"type": "map", "values": "bytes"});
    assert_eq!(
        avro(&map, b"\x02\x14\0decimal 1\x02\x0f\0"),
        r#"{"\u0000decimal 1":"Dw=="}"#
    );
}

#[test]
fn a_record_has_its_type() {
    let registry = with_schema("AVRO", &event("shop.Paid").to_string());
    assert_eq!(
        decoded(&registry, &[14]).unwrap().type_name.as_deref(),
        Some("shop.Paid")
    );
    assert_eq!(
        decoded(&with_schema("AVRO", "\"int\""), &[14]).unwrap().type_name,
        None
    );
}
