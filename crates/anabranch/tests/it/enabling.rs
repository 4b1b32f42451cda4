//! The signs that refuse `group enable` and its HTTP route, and the commands that go on in spite of them.

use std::path::Path;
use std::process::Command;

use anabranch_peer::{Connection, Member};
use anabranch_testkit::Port;
use anabranch_wire::msg::offset_commit::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use anabranch_wire::msg::offset_fetch::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use anabranch_wire::msg::{ConsumerGroupHeartbeatRequest, OffsetCommitRequest, OffsetFetchRequest};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};
use tempfile::TempDir;

mod tenants;

use crate::support::{Process, Run, finish, program, serve};
use crate::switching_off::work_until;

/// A broker with default settings. Each of its groups reads the topic of its own name.
struct Site {
    kafka: String,
    http: String,
    _process: Process,
    _data: TempDir,
}

fn keyed(number: u8) -> Value {
    json!({"key": format!("k{}", number % 10), "value": json!({"n": number / 50}).to_string()})
}

fn keyless(_: u8) -> Value {
    json!({"value": "x"})
}

impl Site {
    fn start(flags: &[&str]) -> Self {
        let data = TempDir::new().unwrap();
        let (process, started) = serve(data.path(), flags);
        Self {
            kafka: started["kafka"][0]["address"].as_str().unwrap().to_owned(),
            http: started["http"].as_str().unwrap().to_owned(),
            _process: process,
            _data: data,
        }
    }

    fn run_with(&self, words: &[&str], input: &str) -> Run {
        finish(program().args(["-b", &self.kafka]).args(words), input.as_bytes())
    }

    /// Runs a command line, whose arguments are separated by spaces.
    fn run(&self, line: &str) -> Run {
        self.run_with(&Vec::from_iter(line.split_whitespace()), "")
    }

    /// Returns the status and the body of the route's response.
    fn post_enable(&self, group: &str, body: &Value) -> (u16, Value) {
        let config = ureq::Agent::config_builder()
            .proxy(None)
            .http_status_as_error(false);
        let url = format!("http://{}/api/v1/groups/{group}/enable", self.http);
        let request = ureq::Agent::new_with_config(config.build()).post(url);
        let mut response = request
            .content_type("application/json")
            .send(body.to_string())
            .unwrap();
        let text = response.body_mut().read_to_string().unwrap();
        (response.status().as_u16(), serde_json::from_str(&text).unwrap())
    }

    /// Creates a topic with 200 records, and a group that has them to read.
    fn create(&self, name: &str, settings: &str, record: fn(u8) -> Value) {
        self.run(&format!("topic create {name} -p 1 {settings}"))
            .expect(0);
        let lines = String::from_iter((0..200).map(|number| record(number).to_string() + "\n"));
        self.run_with(&["produce", name, "--input", "json"], &lines)
            .expect(0);
        self.run(&format!(
            "group reset {name} --topic {name} --to-earliest --execute"
        ))
        .expect(0);
    }

    fn setting(&self, group: &str, name: &str) -> Value {
        let rows = self
            .run_with(&["group", "config", "--format", "json", "--", group], "")
            .expect(0)
            .json();
        let mut rows = rows.as_array().unwrap().iter();
        rows.find(|row| row["name"] == name).unwrap()["value"].clone()
    }

    /// Joins a group with the range assignor, and returns the member's connection and epoch.
    fn join(&self, group: &str, topics: &[&str], member_id: &str, client_id: &str) -> (Connection, i32) {
        let mut connection = Connection::open(&self.kafka, client_id).unwrap();
        let request = ConsumerGroupHeartbeatRequest {
            group_id: group.to_owned(),
            member_id: member_id.to_owned(),
            rebalance_timeout_ms: 60_000,
            subscribed_topic_names: Some(topics.iter().map(ToString::to_string).collect()),
            server_assignor: Some("range".to_owned()),
            topic_partitions: Some(Vec::new()),
            ..Default::default()
        };
        let joined = connection.call(1, &request).unwrap();
        assert_eq!(joined.error_code, 0);
        (connection, joined.member_epoch)
    }

    /// Gives a new group the sign of one kind. Returns the connections of its members.
    fn arrange(&self, kind: &str, group: &str) -> Vec<Connection> {
        let (settings, record): (_, fn(u8) -> Value) = match kind {
            "unique-keys" => (
                "",
                |number| json!({"key": format!("event-{number}"), "value": "x"}),
            ),
            "key-schemas" => (
                "",
                |number| json!({"key_base64": STANDARD.encode([0, 0, 0, 0, 7 + number / 100, number % 10]), "value": "x"}),
            ),
            "ordering-key" => (
                "",
                |number| json!({"key": format!("k{}", number % 50), "value": json!({"n": number / 50}).to_string()}),
            ),
            "compacted" => ("-c cleanup.policy=compact", keyed),
            "topic-off" => ("-c elastic.mode=off", keyed),
            _ => ("", keyed),
        };
        self.create(group, settings, record);
        self.run(&format!("group config {group} consumer.session.timeout.ms=60000"))
            .expect(0);
        match kind {
            "ordering-key" => {
                self.run(&format!("group config {group} elastic.order.by=value:/n"))
                    .expect(0);
                Vec::new()
            }
            "client" => vec![self.join(group, &[group], "first", "otel-collector").0],
            "co-partitioned" => {
                let other = format!("{group}-other");
                self.run(&format!("topic create {other} -p 1")).expect(0);
                vec![self.join(group, &[group, &other], "first", group).0]
            }
            "seeks" => {
                let (mut first, epoch) = self.join(group, &[group], "first", group);
                skip_to_end(&mut first, group, "first", epoch);
                let distinct = self.join(group, &[group], "second", "another").0;
                self.run(&format!("group enable {group} --strict --dry-run"))
                    .expect(0);
                vec![first, distinct, self.join(group, &[group], "third", group).0]
            }
            _ => Vec::new(),
        }
    }
}

/// Asks for the committed offset, and commits the end of the group's topic without having fetched from there.
fn skip_to_end(connection: &mut Connection, group: &str, member_id: &str, epoch: i32) {
    let asked = OffsetFetchRequest {
        groups: vec![OffsetFetchRequestGroup {
            group_id: group.to_owned(),
            member_id: Some(member_id.to_owned()),
            member_epoch: epoch,
            topics: Some(vec![OffsetFetchRequestTopics {
                name: group.to_owned(),
                partition_indexes: vec![0],
                ..Default::default()
            }]),
        }],
        ..Default::default()
    };
    let told = connection.call(9, &asked).unwrap();
    assert_eq!(told.groups[0].topics[0].partitions[0].committed_offset, 0);
    let commit = OffsetCommitRequest {
        group_id: group.to_owned(),
        generation_id_or_member_epoch: epoch,
        member_id: member_id.to_owned(),
        topics: vec![OffsetCommitRequestTopic {
            name: group.to_owned(),
            partitions: vec![OffsetCommitRequestPartition {
                committed_offset: 200,
                ..Default::default()
            }],
            ..Default::default()
        }],
        ..Default::default()
    };
    let stored = connection.call(9, &commit).unwrap();
    assert_eq!(stored.topics[0].partitions[0].error_code, 0);
}

/// Runs a printed command in a shell whose environment names no broker.
fn paste(command: &str) -> Run {
    let folder = Path::new(env!("CARGO_BIN_EXE_anabranch")).parent().unwrap();
    finish(
        Command::new("/bin/sh")
            .env_clear()
            .env("PATH", folder)
            .args(["-c", command]),
        b"",
    )
}

fn last_line(text: &str) -> &str {
    text.lines().last().unwrap().trim()
}

/// Returns the last command in a text that enables a group.
fn quoted_command(text: &str) -> &str {
    let mut quoted = text.rsplit('`');
    quoted
        .find(|part| part.starts_with("anabranch group enable "))
        .unwrap_or_else(|| panic!("{text}"))
}

/// The sign `marked` is tested with the stored marks of an earlier release.
const KINDS: [&str; 8] = [
    "client",
    "co-partitioned",
    "compacted",
    "key-schemas",
    "ordering-key",
    "seeks",
    "topic-off",
    "unique-keys",
];

#[test]
fn each_kind_of_sign_refuses_the_command_until_the_printed_one_accepts_it() {
    let site = Site::start(&[]);
    for kind in KINDS {
        let _members = site.arrange(kind, kind);
        let settings = || site.run(&format!("group config {kind}")).expect(0).text();
        let before = settings();
        let refused = site
            .run(&format!("group enable {kind} --slices-max 2"))
            .expect(1)
            .err;
        assert!(refused.contains(&format!("  - [{kind}] ")), "{refused}");
        assert_eq!(settings(), before);
        assert!(!refused.contains("\\n"), "{refused}");
        let command = last_line(&refused);
        assert!(
            command.ends_with(&format!(" --slices-max 2 --accept {kind}")),
            "{refused}"
        );
        paste(command).expect(0);
        assert_eq!(site.setting(kind, "elastic.order"), "key");
        let again = site.run(&format!("group enable {kind}")).expect(0).text();
        assert!(again.contains(&format!("   - [{kind}] ")), "{again}");
        assert_eq!(site.setting(kind, "elastic.accept"), kind);
    }
}

#[test]
fn each_kind_of_sign_refuses_the_route_until_the_request_accepts_it() {
    let site = Site::start(&[]);
    for kind in KINDS {
        let _members = site.arrange(kind, kind);
        let settings = || site.run(&format!("group config {kind}")).expect(0).text();
        let before = settings();
        let (status, refused) = site.post_enable(kind, &json!({"order": "key", "slices_max": 2}));
        assert_eq!(
            (status, &refused["error"]["code"]),
            (409, &json!("signs")),
            "{refused}"
        );
        assert_eq!(settings(), before);
        let dry_run = site
            .run(&format!("group enable {kind} --dry-run --format json"))
            .expect(0)
            .json();
        assert_eq!(refused["error"]["signs"], dry_run["lasting_signs"]);
        assert_eq!(dry_run["refused"], true);
        assert_eq!(
            site.post_enable(kind, &json!({"order": "key", "accept": [kind]}))
                .0,
            200
        );
        assert_eq!(site.post_enable(kind, &json!({"slices_max": 3})).0, 200);
        assert_eq!(site.setting(kind, "elastic.order"), "key");
        assert_eq!(site.setting(kind, "elastic.accept"), kind);
    }
    assert_eq!(site.post_enable("client", &json!({"accept": ["all"]})).0, 400);
    assert_eq!(
        site.post_enable("client", &json!({"order_by": "absent=value:/n"}))
            .0,
        404
    );
    assert_eq!(site.post_enable("absent", &json!({"order": "key"})).0, 404);
}

#[test]
fn a_refusal_lists_all_reasons_and_its_command_is_safe_in_a_shell() {
    let site = Site::start(&[]);
    site.create("rows", "-c elastic.mode=off", keyless);
    site.create("prices", "-c cleanup.policy=compact", keyed);
    let group = "-it's $(exit 1)";
    for topic in ["rows", "prices"] {
        site.run_with(
            &[
                "group",
                "reset",
                "--topic",
                topic,
                "--to-earliest",
                "--execute",
                "--",
                group,
            ],
            "",
        )
        .expect(0);
    }
    let flags = [
        "--accept",
        "client",
        "--connector",
        "org.example.Own",
        "--standing",
    ];
    let refused = site
        .run_with(&[&["group", "enable"], &flags[..], &["--", group]].concat(), "")
        .expect(1)
        .err;
    for words in ["[compacted] ", "[topic-off] ", "known connector"] {
        assert!(refused.contains(words), "{words}: {refused}");
    }
    assert_eq!(site.setting(group, "elastic.accept"), "");
    paste(last_line(&refused)).expect(0);
    assert_eq!(
        site.setting(group, "elastic.accept"),
        "client,compacted,topic-off"
    );
    assert_eq!(site.setting(group, "elastic.split.standing"), "true");
}

#[test]
fn without_an_order_only_the_signs_in_keys_do_not_apply_and_the_route_keeps_that_order() {
    let site = Site::start(&[]);
    site.create("g", "-c elastic.mode=off", keyless);
    let refused = site.run("group enable g --order none").expect(1).err;
    assert!(
        last_line(&refused).ends_with(" --order none --accept topic-off"),
        "{refused}"
    );
    let (status, refused) = site.post_enable("g", &json!({"order": "none"}));
    assert_eq!(status, 409);
    assert_eq!(
        refused["error"]["signs"].as_array().unwrap().len(),
        1,
        "{refused}"
    );
    site.run("group enable g --order none --accept topic-off")
        .expect(0);
    let (status, stored) = site.post_enable("g", &json!({"slices_max": 2}));
    assert_eq!((status, &stored["order"]), (200, &json!("none")));
    assert_eq!(site.setting("g", "elastic.order"), "none");
    site.run("group enable absent --order none --strict").expect(1);
}

#[test]
fn without_the_http_port_the_topics_and_client_ids_are_checked_and_the_rest_is_named() {
    let site = Site::start(&[]);
    let closed = Port::reserve().unwrap();
    site.create("g", "-c cleanup.policy=compact", keyed);
    let _member = site.join("g", &["g"], "first", "otel-collector");
    let refused = site
        .run(&format!("group enable g --admin {}", closed.address()))
        .expect(1)
        .err;
    assert!(
        last_line(&refused).ends_with(" --accept client,compacted"),
        "{refused}"
    );
    let stored = paste(last_line(&refused)).expect(0).text();
    assert!(stored.contains("members was not checked: "), "{stored}");
}

#[test]
fn at_a_node_the_command_checks_a_group_that_only_kafka_has() {
    let kafka = Site::start(&[]);
    kafka.create("g", "-c cleanup.policy=compact", keyed);
    kafka.create("rows", "", keyless);
    let node = Site::start(&["--upstream", &kafka.kafka]);
    let refused = node.run("group enable g --timeout 60s").expect(1).err;
    assert!(last_line(&refused).ends_with(" --accept compacted"), "{refused}");
    paste(last_line(&refused)).expect(0);
    let stored = node.run("group enable rows").expect(0).text();
    assert!(stored.contains("has records without a key"), "{stored}");
}

#[test]
fn the_route_takes_records_without_a_key_and_an_ordering_key_that_none_has_only_by_force() {
    let site = Site::start(&[]);
    site.create("g", "", keyless);
    assert_eq!(site.post_enable("g", &json!({})).0, 200);
    assert_eq!(site.setting("g", "elastic.accept"), "");
    let (status, refused) = site.post_enable("g", &json!({"order_by": "header:typo"}));
    assert_eq!(status, 409);
    assert!(!refused.to_string().contains("missing-keys"), "{refused}");
    let forced = json!({"order_by": "header:typo", "force": true});
    assert_eq!(site.post_enable("g", &forced).0, 200);
}

#[test]
fn explain_leaves_the_sign_of_an_ordering_key_to_the_dry_run() {
    let site = Site::start(&[]);
    site.arrange("ordering-key", "g");
    let text = site.run("group explain g").expect(0).text();
    assert!(text.contains("  - [ordering-key] "), "{text}");
    assert!(!text.contains("--accept"), "{text}");
}

#[test]
fn the_commands_of_explain_succeed_as_printed() {
    let site = Site::start(&[]);
    site.create("plain", "", keyed);
    site.create("rows", "", keyless);
    for group in ["plain", "rows"] {
        let text = site.run(&format!("group explain {group}")).expect(0).text();
        assert!(text.contains("It is not enabled"), "{text}");
        let command = quoted_command(&text);
        assert!(
            command.starts_with(&format!("anabranch group enable {group} -b ")),
            "{text}"
        );
        paste(command).expect(0);
        let text = site.run(&format!("group explain {group}")).expect(0).text();
        assert!(!text.contains("group enable"), "{text}");
    }

    site.run("group enable rows --order none").expect(0);
    let _member = site.join("rows", &["rows"], "first", "otel-collector");
    let text = site.run("group explain rows").expect(0).text();
    assert!(text.contains("  - [client] "), "{text}");
    paste(quoted_command(&text)).expect(0);
    assert_eq!(site.setting("rows", "elastic.order"), "none");
    let health = site.run("group explain rows --format json").expect(0).json()["health"].take();
    assert_eq!(
        json!([health["signs"][0]["kind"], health["signs"][0]["accepted"]]),
        json!(["client", true])
    );
}

#[test]
fn explain_says_that_a_merged_split_keeps_its_slice_offsets_until_the_release() {
    let kafka = Site::start(&[]);
    kafka.create("g", "", keyed);
    let node = Site::start(&["--upstream", &kafka.kafka]);
    node.run("group enable g --standing --timeout 60s").expect(0);
    let mut members = ["one", "two"].map(|id| Member::connect(&node.kafka, "g", "g", id).unwrap());
    let explained = || node.run("group explain g").text();
    work_until(&mut members, "the split", || {
        kafka
            .run_with(&["produce", "g", "--input", "kv"], "k1:x\n")
            .expect(0);
        explained().contains("split among 2 members")
    });
    node.run("group config g elastic.order=partition").expect(0);
    work_until(&mut members, "the merge", || {
        explained().contains("split among 1 member")
    });
    let text = explained();
    assert!(text.contains("keep slice offsets until they leave"), "{text}");
    assert!(text.contains("`anabranch group release g -b "), "{text}");
}
