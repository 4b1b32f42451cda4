//! Which schema an id means in a topic, and a registry that is busy.

use std::sync::mpsc;

use anabranch_registry::{Part, Registry};
use serde_json::{Value, json};

use super::mock::{LOGIN, decode, framed, open, response, serve, serve_with, with_schema};

fn record(field: &str) -> Value {
    let schema = json!({"type": "record", "name": "R", "fields": [{"name": field, "type": "long"}]});
    json!({"schema": schema.to_string()})
}

fn decode_in(registry: &Registry, topic: &str, part: Part, payload: &[u8]) -> Result<String, String> {
    let decoded = registry.decode_in(topic, part, &framed(payload), |_| None);
    Ok(decoded.unwrap()?.json)
}

/// Returns a registry that has `schema` under one subject.
fn with_subject(subject: &str, schema: &Value) -> Registry {
    let versions = json!([{"subject": subject, "version": 1}]);
    let url = serve(json!({"/schemas/ids/1": schema, "/schemas/ids/1/versions": versions}));
    open(&url, LOGIN)
}

#[test]
fn an_id_means_the_schema_in_the_context_of_the_topics_subject() {
    let url = serve(json!({
        "/schemas/ids/1": record("age"),
        "/schemas/ids/1?subject=orders-value": record("amount"),
        "/schemas/ids/1?subject=orders-key": record("order"),
    }));
    let registry = open(&url, LOGIN);
    for _ in 0..2 {
        assert_eq!(
            decode_in(&registry, "people", Part::Value, &[2]).unwrap(),
            r#"{"age":1}"#
        );
        assert_eq!(
            decode_in(&registry, "orders", Part::Value, &[2]).unwrap(),
            r#"{"amount":1}"#
        );
        assert_eq!(
            decode_in(&registry, "orders", Part::Key, &[2]).unwrap(),
            r#"{"order":1}"#
        );
    }
    let source = |name: &str| (name == "__dlq.errors.topic").then_some(&b"orders"[..]);
    let letter = registry.decode_in("letters", Part::Value, &framed(&[2]), source);
    assert_eq!(letter.unwrap().unwrap().json, r#"{"amount":1}"#);
}

#[test]
fn a_reference_is_read_in_the_context_of_its_schema() {
    let main = json!({"schema": "\"R\"", "references": [{"name": "R", "subject": "r", "version": 1}]});
    let mut with_subject = main.clone();
    with_subject["subject"] = ":.eu:orders-value".into();
    for (main, versions) in [
        (with_subject, json!([])),
        (main, json!([{"subject": ":.eu:orders-value", "version": 1}])),
    ] {
        let url = serve(json!({
            "/schemas/ids/1": main,
            "/schemas/ids/1/versions": versions,
            "/subjects/r/versions/1": record("age"),
            "/subjects/%3A.eu%3Ar/versions/1": record("amount"),
        }));
        assert_eq!(decode(&open(&url, LOGIN), &[2]).unwrap(), r#"{"amount":1}"#);
    }
}

#[test]
fn a_registry_that_does_not_know_the_subject_is_asked_for_the_id_alone() {
    let url = serve_with(|path| match path {
        "/schemas/ids/1" => response("200 X", &record("age")),
        _ => response("404 X", &Value::Null),
    });
    assert_eq!(decode(&open(&url, LOGIN), &[2]).unwrap(), r#"{"age":1}"#);
}

#[test]
fn eight_bytes_are_not_decoded_with_the_schema_of_another_subject() {
    // With the id, these are the number 25,212,470.
    let payload = [0x80, 0xb6, 0x36];
    for (subject, is_key_decoded, is_value_decoded) in [
        ("orders-key", true, false),
        (":.eu:orders-key", true, false),
        ("orders-value", false, true),
        ("people-key", false, false),
        ("orders-eu-key", false, false),
        ("people-shop.R", false, false),
        ("orders-shop.R", false, true),
        ("shop.R", false, true),
    ] {
        let registry = with_subject(subject, &record("id"));
        for (part, is_decoded) in [(Part::Key, is_key_decoded), (Part::Value, is_value_decoded)] {
            // Other lengths are decoded in any topic, and the schema that they load decides nothing.
            assert_eq!(decode_in(&registry, "orders", part, &[2]).unwrap(), r#"{"id":1}"#);
            match decode_in(&registry, "orders", part, &payload) {
                Ok(json) => assert!(is_decoded && json == r#"{"id":445824}"#, "{subject} {part:?}"),
                Err(reason) => assert!(!is_decoded && reason.contains("plain"), "{subject}: {reason}"),
            }
        }
    }
    assert!(decode_in(&with_schema("JSON", "{}"), "orders", Part::Key, b"123").is_err());
}

#[test]
fn a_key_of_sixteen_bytes_is_not_decoded_with_another_topics_schema() {
    let string = json!({"schema": "\"string\""});
    for (subject, is_decoded) in [("orders-key", true), ("shop.Key", true), ("people-key", false)] {
        let decoded = decode_in(
            &with_subject(subject, &string),
            "orders",
            Part::Key,
            b"\x14customer-7",
        );
        assert_eq!(decoded.is_ok(), is_decoded, "{subject}");
    }
}

#[test]
fn plain_keys_do_not_use_up_the_lookups_of_other_keys() {
    let registry = with_subject("orders-key", &record("id"));
    for id in 2..100_u64 {
        let decoded = registry.decode_in("counts", Part::Key, &(id << 24).to_be_bytes(), |_| None);
        assert!(decoded.unwrap().is_err());
    }
    assert!(decode_in(&registry, "orders", Part::Key, &[0x80, 0xb6, 0x36]).is_ok());
}

#[test]
fn a_request_that_a_busy_registry_fails_is_repeated() {
    let statuses = [
        "408 X",
        "429 X",
        "429 X\r\nRetry-After: 0",
        "500 X",
        "502 X",
        "503 X",
        "504 X",
    ];
    let failures = statuses.map(|status| response(status, &Value::Null));
    for failure in failures.into_iter().chain([String::new()]) {
        let mut responses = vec![response("200 X", &record("amount")), failure.clone(), failure];
        let url = serve_with(move |_| responses.pop().unwrap());
        assert_eq!(decode(&open(&url, LOGIN), &[2]).unwrap(), r#"{"amount":1}"#);
    }
}

#[test]
fn requests_to_a_registry_that_stays_busy_are_bounded() {
    for (status, requests_max) in [("429 X", 5), ("429 X\r\nRetry-After: 3600", 1), ("501 X", 1)] {
        let (sender, requests) = mpsc::channel();
        let url = serve_with(move |_| {
            sender.send(()).unwrap();
            response(status, &Value::Null)
        });
        let error = decode(&open(&url, LOGIN), &[2]).unwrap_err();
        assert!(error.contains(&format!("status {}", &status[..3])), "{error}");
        assert!(
            (1..=requests_max).contains(&requests.try_iter().count()),
            "{status}"
        );
    }
}

#[test]
fn a_reason_does_not_grow_with_the_schema() {
    let error = decode(&with_schema("AVRO", &format!("\"{}\"", "x".repeat(100_000))), &[]);
    assert!(error.unwrap_err().len() < 2_000);
}
