//! The signs in a group's records, and the trial of `--order-by`.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use crate::support::{Broker, Run};

fn run(broker: &Broker, line: &str) -> Run {
    broker.run(&Vec::from_iter(line.split(' ')))
}

/// Starts a broker whose group `g` has 200 records of the topic `rows` to read.
fn broker_with(record: impl Fn(u8) -> Value) -> Broker {
    let broker = Broker::start_with(&[]);
    run(&broker, "topic create rows -p 1").expect(0);
    let lines: String = (0..200).map(|number| format!("{}\n", record(number))).collect();
    broker
        .run_with(&["produce", "rows", "--input", "json"], lines.as_bytes())
        .expect(0);
    run(&broker, "group reset g --topic rows --to-earliest --execute").expect(0);
    broker
}

fn keyless(number: u8) -> Value {
    json!({"value": json!({"account": {"id": format!("secret-{}", number % 10)}, "n": number}).to_string()})
}

fn enable(broker: &Broker, flags: &str) -> Value {
    run(broker, &format!("group enable g {flags} --format json"))
        .expect(0)
        .json()
}

#[track_caller]
fn assert_fails(broker: &Broker, flags: &str, code: i32, words: &str) {
    let failed = run(broker, &format!("group enable g --order-by {flags}")).expect(code);
    assert!(failed.err.contains(words), "{}", failed.err);
}

/// Serves one schema under every id, and returns the URL.
fn registry(kind: &str, schema: &str) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let body = json!({"schemaType": kind, "schema": schema}).to_string();
    std::thread::spawn(move || {
        for mut stream in listener.incoming().take(20).flatten() {
            BufReader::new(&stream)
                .lines()
                .map_while(Result::ok)
                .take_while(|line| !line.is_empty())
                .for_each(drop);
            let length = body.len();
            write!(
                stream,
                "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: {length}\r\n\r\n{body}"
            )
            .unwrap();
        }
    });
    url
}

#[test]
fn three_commands_show_the_same_signs_and_no_value() {
    let broker = broker_with(keyless);
    let advise = |flags| {
        run(&broker, &format!("advise g --watch 1s --format json {flags}"))
            .expect(0)
            .json()["groups"][0]
            .take()
    };
    let dry = enable(&broker, "--dry-run");
    let signs = dry["signs"].to_string();
    assert!(
        signs.contains("without a key (200 of 200") && signs.contains("one partition"),
        "{dry}"
    );
    assert_eq!(dry["proposals"][0]["order_by"], "value:/account/id");
    assert_eq!(dry["proposals"][0]["gain_max"], 10.0);
    for other in [advise("--rate 1"), enable(&broker, "--order key")] {
        assert_eq!(
            [&other["signs"], &other["proposals"]],
            [&dry["signs"], &dry["proposals"]]
        );
        assert!(other["order_by"].is_null() && !other.to_string().contains("secret"));
    }
    assert!(advise("--sample-bytes 0")["records_unchecked"][0].is_string());
    let ordered = advise("--rate 1 --members 50 --order-by value:/account/id");
    assert_eq!(ordered["estimates"][1]["split_ms"], 24_000, "{ordered}");
}

#[test]
fn an_ordering_key_is_stored_only_if_a_record_has_it_or_by_force() {
    let broker = broker_with(keyless);
    assert_fails(&broker, "value:/id", 1, "They have value:/account/id, value:/n");
    assert_fails(&broker, "value:/account --dry-run", 1, "an object");
    assert_fails(&broker, "row=value:/n", 3, "no topic");
    assert_fails(&broker, "account.id", 2, "not an ordering key");
    assert_fails(&broker, "value:/n --order none", 2, "one of them");
    assert!(enable(&broker, "--dry-run")["order_by"].is_null());
    let forced = enable(&broker, "--order-by header:id --force");
    assert_eq!(forced["ordering_keys"][0]["missing_records"], 200);
    let stored = enable(&broker, "--order-by value:/account/id");
    assert!(!stored["signs"].to_string().contains("without a key"), "{stored}");
    assert_eq!(stored["order_change"]["holds"], true, "{stored}");
    assert_eq!(enable(&broker, "--order key")["order_by"], "value:/account/id");
    enable(&broker, "--order none");
    assert!(enable(&broker, "--dry-run")["order_by"].is_null());
}

#[test]
fn a_refusal_proposes_fields_and_strict_also_refuses_records_that_are_unknown() {
    let broker = broker_with(keyless);
    let settings = || run(&broker, "group config g").expect(0).text();
    let before = settings();
    for flags in ["", " --strict --dry-run"] {
        let failed = run(&broker, &format!("group enable g --order-by value:/n{flags}")).expect(1);
        assert!(
            failed.err.contains("repeats") && failed.err.contains("rows=value:/account/id"),
            "{}",
            failed.err
        );
    }
    let unknown = run(&broker, "group enable absent --strict").expect(1);
    assert!(unknown.err.contains("does not exist yet"), "{}", unknown.err);
    assert_eq!(settings(), before);
    run(
        &broker,
        "group enable new --strict --order-by rows=value:/account/id",
    )
    .expect(0);
    let stored = enable(&broker, "--strict --order-by value:/account/id");
    assert!(stored["signs"].to_string().contains("one partition"), "{stored}");
    assert_ne!(settings(), before);
}

#[test]
fn a_first_enable_does_not_speak_of_another_order() {
    let broker = broker_with(keyless);
    let first = run(&broker, "group enable g --accept unique-keys")
        .expect(0)
        .text();
    assert!(!first.contains("This order holds now"), "{first}");
    let changed = run(&broker, "group enable g --order-by value:/n")
        .expect(0)
        .text();
    assert!(changed.contains("This order holds now"), "{changed}");
}

#[test]
fn a_setting_of_groups_is_named_as_one_elsewhere() {
    let broker = broker_with(keyless);
    for line in [
        "topic alter rows --set elastic.order.by=header:id",
        "cluster config elastic.order.by=header:id",
    ] {
        let failed = run(&broker, line);
        assert!(failed.err.contains("a setting of groups"), "{}", failed.err);
    }
}

#[test]
fn protobuf_names_become_numbers_and_avro_fields_are_rejected() {
    let broker = broker_with(
        |number| json!({"value_base64": STANDARD.encode([0, 0, 0, 0, 1, 0, 18, 2, 24, number % 10 + 1])}),
    );
    let schema =
        "syntax = 'proto3'; message Row { Account account = 2; } message Account { int32 own_id = 3; }";
    let protobuf = format!("--schema-registry {}", registry("PROTOBUF", schema));
    let resolved = enable(
        &broker,
        &format!("--dry-run --order-by rows=value:/account/ownId {protobuf}"),
    );
    assert_eq!(resolved["order_by"], "rows=value:#2.3");
    let unchecked = resolved["records_unchecked"].to_string();
    assert!(
        unchecked.contains("a message type that comes later"),
        "{unchecked}"
    );
    assert_eq!(resolved["ordering_keys"][0]["distinct_values"], 10);
    assert_fails(
        &broker,
        &format!("value:/account/id {protobuf}"),
        1,
        "only own_id",
    );
    assert_fails(&broker, "value:/account/own_id", 1, "--schema-registry");
    for path in ["value:/id", "value:#2.3"] {
        let flags = format!(
            "{path} --force --schema-registry {}",
            registry("AVRO", "\"bytes\"")
        );
        assert_fails(&broker, &flags, 1, "ValueToKey");
    }
}

#[test]
fn a_partition_may_be_named_as_it_is_printed() {
    let broker = broker_with(keyless);
    let found = run(&broker, "group history g rows-0 --key 7").expect(0);
    assert!(
        found.err.contains("taken as rows:0") && found.text().contains("UTF-8"),
        "{}",
        found.err
    );
    let reset = run(&broker, "group reset g --topic rows-0 --to-latest").expect(3);
    assert!(reset.err.contains("write rows:0"), "{}", reset.err);
    run(&broker, "topic create rows-0 -p 1").expect(0);
    assert_eq!(
        run(&broker, "group history g rows-0 --key 7 --format json")
            .expect(0)
            .json()["topic"],
        "rows-0"
    );
}

#[test]
fn advise_goes_by_a_stored_ordering_key() {
    let broker = broker_with(keyless);
    enable(&broker, "--order-by value:/account/id");
    let report = run(&broker, "advise g --watch 1s --format json").expect(0).json();
    for list in ["notes", "next", "proposals"] {
        let said = report["groups"][0][list]
            .as_array()
            .map(|all| json!(all).to_string())
            .unwrap();
        assert!(
            !said.contains("/account/id") && !said.contains("without a key"),
            "{said}"
        );
    }
}

/// Returns a setting of the group `g`.
fn setting(broker: &Broker, name: &str) -> Value {
    let rows = run(broker, "group config g --format json").expect(0).json();
    let mut rows = rows.as_array().unwrap().iter();
    rows.find(|row| row["name"] == name).unwrap()["value"].clone()
}

/// Returns a record of one of ten keys, whose field `desk` does not follow from the key.
fn posting(number: u8) -> Value {
    let account = if number % 5 < 3 { 0 } else { number % 10 };
    let desk = if account == 0 { number % 20 } else { account };
    json!({"key": account.to_string(), "value": json!({"desk": desk, "account": account}).to_string()})
}

fn produce(broker: &Broker, topic: &str, record: impl Fn(u8) -> Value) {
    let lines: String = (0..200).map(|number| format!("{}\n", record(number))).collect();
    broker
        .run_with(&["produce", topic, "--input", "json"], lines.as_bytes())
        .expect(0);
}

#[test]
fn only_the_operator_gives_up_the_order_of_a_record_key() {
    let broker = broker_with(posting);
    assert_fails(&broker, "value:/desk", 1, "gives up the order of each record key");
    let accepted = enable(&broker, "--order-by value:/desk --accept ordering-key");
    let first_item = accepted["vouched_for"][0].as_str().unwrap();
    assert!(
        first_item.contains("only the order of its ordering key") && first_item.contains("tenant"),
        "{first_item}"
    );
}

#[test]
fn the_command_stores_where_it_has_tried_the_ordering_key_and_accepts_nothing_for_a_later_topic() {
    let broker = broker_with(posting);
    let read = |topic: &str| {
        run(&broker, &format!("topic create {topic} -p 1")).expect(0);
        let reset = format!("group reset g --topic {topic} --to-earliest --execute");
        run(&broker, &reset).expect(0);
    };
    read("empty");
    enable(&broker, "--order-by value:/account");
    let tried = "value:/account;rows=passed";
    assert_eq!(setting(&broker, "elastic.order.trials"), tried);

    read("later");
    produce(
        &broker,
        "later",
        |number| json!({"key": (number % 10).to_string(), "value": json!({"account": number % 7}).to_string()}),
    );
    for flags in ["--keepers 1", "--order-by value:/account --accept ordering-key"] {
        let again = enable(&broker, flags);
        let signs = again["signs"].to_string();
        assert!(signs.contains("until it has an entry of its own"), "{again}");
        assert_eq!(setting(&broker, "elastic.order.trials"), tried);
    }
    enable(&broker, "--order none");
    assert_eq!(setting(&broker, "elastic.order.trials"), "");
}

#[test]
fn the_command_approves_the_next_protobuf_message_and_a_further_one_only_on_request() {
    let message = |schema: u8| move |number: u8| json!({"value_base64": STANDARD.encode([0, 0, 0, 0, schema, 0, 8, number % 10 + 1])});
    let broker = broker_with(message(1));
    enable(&broker, "--order-by value:#1");
    let first = "rows=value:#1 0:000000000100";
    assert_eq!(setting(&broker, "elastic.order.messages"), first);

    run(&broker, "group reset g --topic rows --to-latest --execute").expect(0);
    produce(&broker, "rows", message(2));
    enable(&broker, "--order-by value:#1");
    assert_eq!(setting(&broker, "elastic.order.messages"), first);
    enable(&broker, "--approve-messages");
    assert_eq!(
        setting(&broker, "elastic.order.messages"),
        format!("{first} 0:000000000200")
    );
}

#[test]
fn records_that_lack_the_ordering_key_fail_only_strict_whose_command_keeps_their_order() {
    let broker = broker_with(|number| match number {
        7 => json!({"value": "{}"}),
        _ => keyless(number),
    });
    let failed = run(&broker, "group enable g --strict --order-by value:/account/id").expect(1);
    assert!(
        failed.err.contains("missing in 1 sampled record") && !failed.err.contains("--accept"),
        "{}",
        failed.err
    );
    enable(&broker, "--order-by value:/account/id");
}
