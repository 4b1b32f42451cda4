//! `group suspend`, `continue` and `limit` for a key, a topic or a partition, and the commands that would lift such a brake.

mod one_key;
mod retention;

use std::path::PathBuf;
use std::thread::{scope, sleep};
use std::time::Duration;

use anabranch_peer::{Member, Told};
use anabranch_testkit::Wait;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::elastic::Fake;
use crate::support::{Process, Run, run_with, serve};

/// The first two have the same slot.
const KEYS: [&str; 4] = ["t002", "t166", "acme", "t001"];

/// Retention deletes nothing within a test, however short it is.
const SETTINGS: [&str; 4] = [
    "--set",
    "elastic.mode=off",
    "--set",
    "log.retention.check.interval.ms=3600000",
];

/// An enabled group `g` with an offset in `jobs`, whose members read only when the test lets them.
struct Tenants {
    /// Where the members and the commands connect.
    broker: String,
    /// Where the records are written.
    kafka: String,
    members: Vec<Member>,
    /// The keys of the records that the members have processed.
    processed: Vec<String>,
    /// The last is the one at `broker`.
    brokers: Vec<Process>,
    data: TempDir,
}

fn address(started: &Value) -> String {
    started["kafka"][0]["address"].as_str().unwrap().to_owned()
}

fn cli(broker: &str, line: &str, input: &str) -> Run {
    run_with(
        &Vec::from_iter(line.split(' ').chain(["-b", broker])),
        input.as_bytes(),
    )
}

#[track_caller]
fn has(text: &str, part: &str) {
    assert!(text.contains(part), "no {part:?} in: {text}");
}

impl Tenants {
    fn start(at_node: bool) -> Self {
        let data = TempDir::new().unwrap();
        let (process, started) = serve(&data.path().join("log"), &SETTINGS);
        let mut tenants = Self {
            broker: address(&started),
            kafka: address(&started),
            members: Vec::new(),
            processed: Vec::new(),
            brokers: vec![process],
            data,
        };
        if at_node {
            tenants.start_node();
        }
        cli(&tenants.kafka, "topic create jobs -p 1", "").expect(0);
        cli(
            &tenants.kafka,
            "group reset g --topic jobs --to-earliest --execute",
            "",
        )
        .expect(0);
        tenants.produce();
        tenants.run("group enable g").expect(0);
        tenants
    }

    fn start_node(&mut self) {
        let folder: PathBuf = self.data.path().join("node");
        let (node, started) = serve(&folder, &["--upstream", &self.kafka, "--set", "elastic.mode=off"]);
        self.brokers.push(node);
        self.broker = address(&started);
    }

    fn restart_node(&mut self) {
        let node = self.brokers.pop().unwrap();
        node.signal("-TERM");
        node.end();
        self.start_node();
    }

    fn join(&mut self, ids: [&str; 2]) {
        self.members = ids
            .map(|id| Member::connect(&self.broker, "g", "jobs", id).unwrap())
            .into();
    }

    /// Writes five records of each key.
    fn produce(&self) {
        let lines = String::from_iter(KEYS.map(|key| format!("{key}:a job\n"))).repeat(5);
        cli(&self.kafka, "produce jobs --input kv", &lines).expect(0);
    }

    fn count(&self, key: &str) -> usize {
        self.processed
            .iter()
            .filter(|processed| *processed == key)
            .count()
    }

    /// Runs a command while the members work.
    fn run_with(&mut self, line: &str, input: &str) -> Run {
        let broker = self.broker.clone();
        scope(|scope| {
            let command = scope.spawn(|| cli(&broker, line, input));
            self.work_until(line, |_| command.is_finished());
            command.join().unwrap()
        })
    }

    fn run(&mut self, line: &str) -> Run {
        self.run_with(line, "")
    }

    fn parts(&mut self) -> Value {
        self.run("group limit g --format json").expect(0).json()["parts"].clone()
    }

    fn work_until(&mut self, what: &str, is_reached: impl Fn(&Self) -> bool) {
        let wait = Wait::begin(what).within(Duration::from_secs(300));
        while !is_reached(self) {
            wait.check();
            for member in &mut self.members {
                let must_revoke = member.beat().unwrap() == Told::GiveUp;
                let read = member.read(1 << 20, Duration::from_millis(10), |offset, record| {
                    Some((
                        offset,
                        String::from_utf8_lossy(record.key.unwrap_or_default()).into_owned(),
                    ))
                });
                for (offset, key) in read.unwrap() {
                    member.done(offset);
                    self.processed.push(key);
                }
                member.commit().unwrap();
                if must_revoke && member.is_committed() {
                    member.give_up();
                }
            }
            sleep(Duration::from_millis(50));
        }
    }

    /// Lets two members read the first records, suspends `acme`, and checks that only the other keys go on.
    fn suspend_acme(&mut self) {
        self.join(["one", "two"]);
        self.work_until("the first records", |tenants| tenants.processed.len() == 20);
        let suspended = self.run("group suspend g --key acme").expect(0);
        has(
            &suspended.text(),
            "Key \"acme\" is suspended; `anabranch group continue g --key acme -b ",
        );
        self.produce();
        self.work_until("the other keys", |tenants| tenants.processed.len() >= 35);
        assert_eq!(KEYS.map(|key| self.count(key)), [10, 10, 5, 10]);
    }

    fn continue_acme(&mut self, records: usize) {
        has(
            &self.run("group continue g --key acme").expect(0).text(),
            "Group g is not suspended.",
        );
        self.work_until("the key", |tenants| tenants.count("acme") >= records);
        assert_eq!(KEYS.map(|key| self.count(key)), [records; 4]);
    }
}

#[test]
fn a_suspended_key_waits_until_it_is_continued_by_name() {
    let mut tenants = Tenants::start(false);
    tenants.suspend_acme();
    has(&tenants.run("group continue g").expect(0).text(), "--key acme");
    let mistyped = tenants.run("group continue g --key acne").expect(0);
    has(
        &mistyped.err,
        "key \"acne\" is not suspended, so nothing was changed",
    );
    has(&mistyped.text(), "Key \"acme\" is suspended");
    for line in [
        "group config g",
        "group config g --format json",
        "group export",
        "group history g",
    ] {
        let shown = tenants.run(line).expect(0).text();
        assert!(!shown.contains("acme"), "{line}: {shown}");
    }
    let settings = tenants.run("group config g").text();
    has(&settings, "(hidden)");
    for (line, input) in [
        ("group config g elastic.order=partition", ""),
        ("group config g elastic.mode=off", ""),
        ("group enable g --order-by key:payload", ""),
        ("group apply - --prune", "[groups]"),
        ("group apply -", "[groups.g]"),
    ] {
        has(
            &tenants.run_with(line, input).expect(1).err,
            "while a key is suspended",
        );
        assert_eq!(tenants.run("group config g").text(), settings, "{line}");
    }
    tenants.continue_acme(10);
}

#[test]
fn a_suspended_key_keeps_its_group_from_kafka_also_without_members_and_at_the_next_node() {
    let mut tenants = Tenants::start(true);
    tenants.suspend_acme();
    let released = tenants.run("group release g").expect(1);
    has(&released.err, "cannot be released: key \"acme\" is suspended");
    has(&released.err, "`anabranch group continue g --key acme");
    for member in tenants.members.drain(..) {
        member.leave().unwrap();
    }
    has(&tenants.run("group delete g").expect(1).err, "suspended");
    tenants.restart_node();
    tenants.run("group suspend g --key acme").expect(0);
    tenants.join(["three", "four"]);
    tenants.produce();
    tenants.work_until("the other keys", |tenants| tenants.processed.len() >= 50);
    assert_eq!(KEYS.map(|key| tenants.count(key)), [15, 15, 5, 15]);
    tenants.continue_acme(15);
}

#[test]
fn a_neighbour_flows_beside_a_suspended_key_and_an_unknown_key_needs_force() {
    for at_node in [false, true] {
        let mut tenants = Tenants::start(at_node);
        tenants.join(["one", "two"]);
        tenants.work_until("the first records", |tenants| tenants.processed.len() == 20);
        let both = tenants.run("group suspend g --key acne --key t002").expect(1);
        has(&both.err, "key \"acne\" is in none of 20 sampled records");
        assert_eq!(tenants.parts(), json!([]));
        tenants.run("group suspend g --key acne --force").expect(0);
        tenants.run("group suspend g --key t002 --key t166").expect(0);
        tenants.produce();
        let continued = tenants.run("group continue g --key acne --key t166").expect(0);
        assert!(!continued.err.contains("stays suspended"), "{}", continued.err);
        tenants.work_until("the other keys", |tenants| tenants.processed.len() >= 35);
        assert_eq!(KEYS.map(|key| tenants.count(key)), [5, 10, 10, 10]);
        let suspended =
            json!({"key": "t002", "suspended": true, "stopped": true, "records_per_second": null});
        assert_eq!(tenants.parts(), json!([suspended]));
    }
}

#[test]
fn many_keys_are_one_change_or_none() {
    for at_node in [false, true] {
        let mut tenants = Tenants::start(at_node);
        tenants.join(["one", "two"]);
        tenants.work_until("the first records", |tenants| tenants.processed.len() == 20);
        let keys = |count| String::from_iter((0..count).map(|number| format!(" --key org-{number}")));
        for line in [
            format!("group suspend g --force{}", keys(70)),
            format!("group limit g --records-per-second 5 --force{}", keys(70)),
            "group suspend g --topic jobs:0 --topic jobs:1".to_owned(),
        ] {
            assert_ne!(tenants.run(&line).code, 0, "{line}");
            assert_eq!(tenants.parts(), json!([]), "{line}");
        }
        tenants.run("group suspend g --key t002 --key t166").expect(0);
        tenants
            .run(&format!("group suspend g --force{}", keys(62)))
            .expect(0);
        tenants
            .run(&format!("group continue g --key t002 --key t166{}", keys(70)))
            .expect(0);
        assert_eq!(tenants.parts(), json!([]));
        let history = tenants.run("group history g").expect(0).text();
        for change in ["suspended 62 keys", "continued 64 keys"] {
            assert_eq!(history.matches(change).count(), 1, "{history}");
        }
    }
}

#[test]
fn a_key_is_taken_as_it_is_printed_and_a_mistaken_one_is_explained() {
    const LONG: &str = "0x00000000000003e8";
    let mut tenants = Tenants::start(false);
    let records = [
        json!({"key_base64": "AAAAAAAAA+g=", "value": "of a long"}),
        json!({"key": "0xab", "value": "{\"org\":\"beta\"}", "headers": {"tenant": "gamma"}}),
    ];
    let lines = String::from_iter(records.map(|record| format!("{record}\n")));
    cli(&tenants.kafka, "produce jobs --input json", &lines).expect(0);
    for (key, clue) in [
        ("1000", "has the key 0x00000000000003e8"),
        ("00000000000003e8", "has the key 0x00000000000003e8"),
        ("0xab", "has the key 0x30786162"),
        ("beta", "seen in value:/org of topic jobs"),
        ("gamma", "seen in header:tenant of topic jobs"),
    ] {
        for verb in ["suspend g", "limit g --records-per-second 5"] {
            has(
                &tenants.run(&format!("group {verb} --key {key}")).expect(1).err,
                clue,
            );
        }
    }
    let suspended = tenants.run("group suspend g --key 0x00000000000003E8 --key 0x30786162");
    let suspended = suspended.expect(0).text();
    has(&suspended, &format!("Key {LONG} is suspended"));
    for (key, value) in [(LONG, "of a long"), ("0x30786162", "beta"), ("0xab", "beta")] {
        let found = tenants.run(&format!("consume jobs --from start --until-end --key {key}"));
        has(&found.expect(0).text(), value);
    }
    let printed = suspended
        .split('`')
        .filter_map(|text| text.strip_prefix("anabranch "));
    for command in printed {
        run_with(&Vec::from_iter(command.split(' ')), b"").expect(0);
    }
    assert_eq!(tenants.parts(), json!([]));
    let owner = tenants.run(&format!("group history g jobs --key {LONG}"));
    has(&owner.expect(0).text(), &format!("key {LONG} of jobs-0"));
}

#[test]
fn suspend_names_the_member_that_keeps_a_partition() {
    for at_node in [false, true] {
        let mut tenants = Tenants::start(at_node);
        tenants.join(["one", "two"]);
        tenants.work_until("the first records", |tenants| tenants.processed.len() == 20);
        let waited = cli(&tenants.broker, "group suspend g --topic jobs:0 --wait 1ms", "").expect(1);
        for part in [
            "partition jobs-0 of group \"g\" has not stopped yet; member ",
            "stays in force",
            "restart",
        ] {
            has(&waited.err, part);
        }
        tenants
            .run("group suspend g --topic jobs:0 --topic jobs")
            .expect(0);
        let continued = tenants.run("group continue g --topic jobs:0").expect(0);
        has(&continued.err, "stays suspended with its topic");
        tenants.produce();
        assert_eq!(tenants.parts()[0]["stopped"], true);
        assert_eq!(tenants.processed.len(), 20);
        tenants.run("group continue g --topic jobs").expect(0);
        tenants.work_until("the partition", |tenants| tenants.processed.len() == 40);
    }
}

#[test]
fn a_wrong_part_is_rejected_with_its_cause() {
    let mut tenants = Tenants::start(false);
    tenants
        .run("group reset plain --topic jobs --to-earliest --execute")
        .expect(0);
    for (line, cause) in [
        ("suspend g --key a --topic jobs", "cannot be used with"),
        ("suspend g --force", "--key"),
        ("suspend g --topic jobs --force", "--force"),
        ("suspend g --topic jobs:x", "a partition's number"),
        ("suspend g --topic :1", "is empty"),
        ("suspend g --topic jobs:1", "has no partition 1"),
        ("suspend g --topic jbos", "jbos"),
        ("suspend nobody --topic jobs", "there is no group"),
        ("suspend plain --key a", "not enabled"),
        ("limit g --key a", "take --records-per-second"),
        (
            "limit g --topic jobs --records-per-second 5 --slices-max 2",
            "no --slices-max",
        ),
    ] {
        let run = tenants.run(&format!("group {line}"));
        assert_ne!(run.code, 0, "{line}");
        has(&run.err, cause);
    }
    assert_eq!(tenants.parts(), json!([]));
}

#[test]
fn a_part_is_not_sent_to_a_broker_that_would_take_it_for_the_whole_group() {
    let older = Fake::start(|method, _| {
        let brakes =
            json!({"group": "g", "suspended": method == "POST", "stopped": true, "stopping_members": []});
        (200, brakes)
    });
    for verb in ["suspend", "continue"] {
        has(
            &older.run(&["group", verb, "g", "--key", "acme"]).expect(1).err,
            "nothing was changed; upgrade",
        );
    }
}

#[test]
fn a_file_sets_limits_on_parts_and_lifts_no_brake_of_an_operator() {
    let mut tenants = Tenants::start(false);
    let file = |keys: &str| {
        let table = "\"elastic.order\" = \"key\"\n\"elastic.brakes.topics\" = \"jobs=30,jobs:0=20\"";
        format!("[groups.g]\n{table}\n{keys}\n[groups.new]\n{table}\n\"elastic.brakes.keys\" = \"acme=1\"")
    };
    tenants.run("group suspend g --key acme").expect(0);
    tenants
        .run("group limit g --topic jobs --records-per-second 3")
        .expect(0);
    tenants
        .run("group limit g --key t001 --records-per-second 4")
        .expect(0);
    let before = tenants.parts();
    let suspending = tenants.run_with(
        "group apply -",
        &file("\"elastic.brakes.keys\" = \"a=suspended\""),
    );
    has(&suspending.expect(2).err, "a suspension is not for a file");
    assert_eq!(tenants.parts(), before);

    let limits = file("\"elastic.brakes.keys\" = \"acme=9,t001=9\"");
    has(
        &tenants.run_with("group apply -", &limits).expect(0).text(),
        "Group g keeps brakes on keys",
    );
    let after = tenants.parts();
    let brakes = after.as_array().unwrap().iter();
    let brakes = brakes.map(|part| {
        (
            part["suspended"] == true,
            part["records_per_second"].as_u64().unwrap(),
        )
    });
    assert_eq!(
        Vec::from_iter(brakes),
        [(true, 9), (false, 4), (false, 3), (false, 20)],
        "{after}"
    );
    has(
        &tenants.run("group limit new").expect(0).text(),
        "Key \"acme\" is limited to 1 record a second",
    );

    let exported = tenants.run("group export").expect(0).text();
    has(&exported, "# Left out: an operator's brakes on keys.");
    has(&exported, "\"elastic.brakes.keys\" = \"acme=9,t001=9\"");
    for text in [limits, exported] {
        has(
            &tenants.run_with("group apply -", &text).expect(0).text(),
            "Nothing to change",
        );
    }
    tenants
        .run_with("group apply -", "[groups.g]\nelastic.order = 'key'")
        .expect(0);
    assert_eq!(tenants.parts(), before);
}
