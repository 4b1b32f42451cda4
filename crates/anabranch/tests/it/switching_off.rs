//! The tools around `elastic.mode=off`: setting it, and what it costs.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::Stdio;
use std::thread::sleep;
use std::time::Duration;

use anabranch_core::cursor::SliceOffset;
use anabranch_peer::{Member, Told};
use anabranch_server::admin::checklist::ITEMS;
use anabranch_testkit::Wait;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::support::{Process, Run, finish, observed, program, serve};

/// A broker. Dropping it kills it.
struct Server {
    _process: Process,
    kafka: String,
    http: String,
    started: Value,
}

impl Server {
    fn start(data: &Path, flags: &[&str]) -> Server {
        let (process, started) = serve(data, flags);
        Server {
            _process: process,
            kafka: started["kafka"][0]["address"].as_str().unwrap().to_owned(),
            http: format!("http://{}", started["http"].as_str().unwrap()),
            started,
        }
    }

    /// Runs a command line, whose arguments are separated by spaces.
    fn run_with(&self, line: &str, input: &[u8]) -> Run {
        let mut command = program();
        command
            .env("ANABRANCH_BOOTSTRAP", &self.kafka)
            .env("ANABRANCH_ADMIN", &self.http);
        finish(command.args(line.split(' ')), input)
    }

    fn run(&self, line: &str) -> Run {
        self.run_with(line, b"")
    }

    /// Returns value and source of `elastic.mode` in the output of a `config` command.
    fn mode(&self, line: &str) -> Value {
        let rows = self.run(&format!("{line} --format json")).expect(0).json();
        let mut rows = rows.as_array().unwrap().iter();
        let row = rows.find(|row| row["name"] == "elastic.mode").unwrap();
        json!([row["value"], row["source"]])
    }

    fn get(&self, path: &str) -> String {
        let agent = ureq::Agent::new_with_config(ureq::Agent::config_builder().proxy(None).build());
        let mut response = agent.get(format!("{}{path}", self.http)).call().unwrap();
        observed(path, response.body_mut().read_to_string().unwrap())
    }
}

/// Lets members read and commit slowly until a condition holds.
#[track_caller]
pub(crate) fn work_until(members: &mut [Member], what: &str, is_reached: impl Fn() -> bool) {
    // A node can take over ten seconds to take a group and split it.
    let wait = Wait::begin(what).within(Duration::from_secs(300));
    while !is_reached() {
        wait.check();
        for member in &mut *members {
            let must_revoke = member.beat().unwrap() == Told::GiveUp;
            let read = member.read(200, Duration::from_millis(10), |offset, _| Some(offset));
            for offset in read.unwrap() {
                member.done(offset);
            }
            member.commit().unwrap();
            if must_revoke && member.is_committed() {
                member.give_up();
            }
        }
        sleep(Duration::from_millis(100));
    }
}

#[test]
fn settings_of_groups_and_the_broker_are_set_and_unset_and_survive_a_kill() {
    let data = TempDir::new().unwrap();
    let server = Server::start(data.path(), &[]);
    assert_eq!(
        server.mode("group config billing"),
        json!(["slices", "inherited"])
    );
    let set = server
        .run("group config billing elastic.mode=slices elastic.slices.max=8")
        .expect(0);
    assert_eq!(set.text().lines().count(), 3, "{}", set.text());
    assert!(set.err.contains("no group \"billing\" yet"), "{}", set.err);
    assert_eq!(
        server.mode("cluster config elastic.mode=off"),
        json!(["off", "broker"])
    );

    drop(server);
    let server = Server::start(data.path(), &["--set", "elastic.mode=queues"]);
    assert_eq!(server.started["elastic_mode"], "off");
    assert_eq!(server.started.get("warning"), None);
    assert_eq!(server.mode("cluster config"), json!(["off", "broker"]));
    assert_eq!(server.mode("group config other"), json!(["off", "inherited"]));
    assert_eq!(server.mode("group config billing"), json!(["slices", "group"]));
    assert_eq!(
        server.mode("group config billing --unset elastic.mode"),
        json!(["off", "inherited"])
    );
    assert_eq!(
        server.mode("cluster config --unset elastic.mode"),
        json!(["queues", "startup"])
    );
}

#[test]
fn a_wrong_setting_changes_nothing_and_is_named() {
    let data = TempDir::new().unwrap();
    let server = Server::start(data.path(), &[]);
    for (line, code, named) in [
        ("group config g elastic.mode=of", 1, "elastic.mode"),
        (
            "group config g elastic.mode=off elastic.mood=off",
            1,
            "elastic.mood",
        ),
        (
            "cluster config elastic.mode=off elastic.slices.max=0",
            1,
            "elastic.slices.max",
        ),
        ("group config g elastic.mode", 2, "KEY=VALUE"),
        ("group config elastic.mode=off", 2, "name the group first"),
    ] {
        let failed = server.run(line).expect(code);
        assert!(failed.err.contains(named), "{line}: {}", failed.err);
    }
    assert_eq!(server.mode("group config g"), json!(["slices", "inherited"]));
}

#[test]
fn the_start_up_text_names_the_checklist_if_all_groups_are_enabled() {
    for (order, is_listed) in [("key", true), ("partition", false)] {
        let data = TempDir::new().unwrap();
        let mut command = program();
        command
            .args(["serve", "--listen", "127.0.0.1:0", "--http", "none"])
            .args(["--set", &format!("elastic.order={order}"), "--data"])
            .arg(data.path());
        let mut child = Process::start(command.stdout(Stdio::piped()).stderr(Stdio::null()));
        let lines = BufReader::new(child.stdout.take().unwrap())
            .lines()
            .map(Result::unwrap);
        let lines: Vec<String> = lines.take_while(|line| !line.contains("Ctrl-C")).collect();
        let text = lines.join("\n");
        assert!(text.contains("is ready"), "{text}");
        assert_eq!(text.contains("no group is split until"), !is_listed, "{text}");
        for part in [
            "the safety checklist",
            "group enable GROUP --dry-run",
            "group disable GROUP",
        ] {
            assert_eq!(text.contains(part), is_listed, "{part}: {text}");
        }
    }
}

#[test]
fn a_standing_group_is_split_without_a_backlog() {
    let data = TempDir::new().unwrap();
    let server = Server::start(data.path(), &[]);
    server.run("topic create jobs -p 1").expect(0);
    server.run_with("produce jobs", b"a job\n").expect(0);
    server
        .run("group reset billing --topic jobs --to-earliest --execute")
        .expect(0);
    let text = server
        .run("group enable billing --standing --accept missing-keys")
        .expect(0)
        .text();
    assert!(
        text.contains("group config billing elastic.split.standing=false"),
        "{text}"
    );
    let mut members = ["one", "two"].map(|id| Member::connect(&server.kafka, "billing", "jobs", id).unwrap());
    work_until(&mut members, "the split", || {
        server
            .run("group explain billing")
            .text()
            .contains("jobs-0 is split among 2 members")
    });
}

#[test]
fn the_gain_is_shown_until_the_group_is_enabled() {
    let data = TempDir::new().unwrap();
    let server = Server::start(data.path(), &[]);
    server.run("topic create jobs -p 1").expect(0);
    let jobs = "a job\n".repeat(20_000);
    server
        .run_with(
            "produce jobs -X batch.num.messages=10 -X enable.idempotence=false",
            jobs.as_bytes(),
        )
        .expect(0);
    server
        .run("group reset billing --topic jobs --to-earliest --execute")
        .expect(0);
    let mut members = ["one", "two"].map(|id| Member::connect(&server.kafka, "billing", "jobs", id).unwrap());

    let metric = "anabranch_group_split_gain_seconds{consumergroup=\"billing\"}";
    work_until(&mut members, "the metric", || {
        server.get("/metrics").contains(metric)
    });
    let explained = server.run("group explain billing --format json").expect(0).json();
    let gain = &explained["elastic"]["gain"];
    assert_eq!(
        (&gain["idle_members"], &gain["obstacle"]),
        (&json!(1), &Value::Null)
    );
    assert_eq!(
        gain["split_ms"].as_u64().unwrap(),
        gain["unsplit_ms"].as_u64().unwrap() / 2
    );
    let text = server.run("group explain billing").expect(0).text();
    for part in [
        "1 idle member beside 1",
        " instead of ",
        "`anabranch group enable billing`",
    ] {
        assert!(text.contains(part), "{part}: {text}");
    }

    server.run("group config billing elastic.order=none").expect(0);
    let group = || server.get("/api/v1/groups/billing");
    work_until(&mut members, "the split", || group().contains("\"divided\""));
    assert!(!group().contains("\"gain\"") && !server.get("/metrics").contains(metric));
}

/// Returns a member of the group "billing" that has joined and subscribes to "prices".
fn join_billing(server: &Server, id: &str) -> Member {
    let mut member = Member::connect(&server.kafka, "billing", "prices", id).unwrap();
    member.beat().unwrap();
    member
}

#[test]
fn group_enable_splits_a_compacted_backlog_while_members_run_and_says_what_is_vouched_for() {
    let data = TempDir::new().unwrap();
    let server = Server::start(data.path(), &["--set", "elastic.mode=off"]);
    server
        .run("topic create prices -p 1 -c cleanup.policy=compact")
        .expect(0);
    let prices: Vec<String> = (0..20_000)
        .map(|n| json!({"key": n.to_string(), "value": "1"}).to_string())
        .collect();
    server
        .run_with(
            "produce prices --input json -X batch.num.messages=10 -X enable.idempotence=false",
            prices.join("\n").as_bytes(),
        )
        .expect(0);
    server
        .run("group reset billing --topic prices --to-earliest --execute")
        .expect(0);
    let mut members = ["one", "two"].map(|id| join_billing(&server, id));
    let group = || server.get("/api/v1/groups/billing");
    work_until(&mut members, "the advice", || {
        let text = server.run("group explain billing").text();
        text.contains("would gain now")
            && text.contains("`anabranch group enable billing --accept compacted`")
    });

    let preview = server.run("group enable billing --dry-run").expect(0).text();
    assert!(preview.contains("- [compacted] "), "{preview}");
    assert!(preview.contains("in memory [checked: this group"), "{preview}");
    assert!(preview.contains("64-bit integers [checked: "), "{preview}");
    let requirements = Vec::from_iter(ITEMS.iter().map(|item| item.requirement));
    assert!(requirements.iter().all(|one| preview.contains(one)), "{preview}");
    assert_eq!(server.get("/console/checklist"), json!(requirements).to_string());
    let preview = server
        .run("group enable billing --dry-run --format json")
        .expect(0)
        .json();
    assert_eq!(preview["vouched_for"], json!(requirements));
    assert_eq!(preview["members_unchecked"], Value::Null);
    let unknown = server.run("group enable later --dry-run").expect(0).text();
    assert!(unknown.contains("there is no such group yet"), "{unknown}");
    assert!(!unknown.contains("[checked"), "{unknown}");

    server.run("group enable billing --order any").expect(2);
    server.run("group config billing elastic.order=any").expect(1);
    assert_eq!(server.mode("group config billing"), json!(["off", "inherited"]));
    let text = server
        .run("group enable billing --accept compacted")
        .expect(0)
        .text();
    assert!(
        text.contains("elastic.order=key") && text.contains("no state per partition"),
        "{text}"
    );
    assert!(requirements.iter().all(|one| text.contains(one)), "{text}");
    work_until(&mut members, "the split", || group().contains("\"divided\""));

    let later = server
        .run("group enable later --order key --format json")
        .expect(0)
        .json();
    assert_eq!(
        (&later["mode"], &later["order"]),
        (&json!("slices"), &json!("key"))
    );
    assert_eq!(server.mode("group config later"), json!(["slices", "group"]));
}

#[test]
fn a_stopped_split_group_does_not_hold_up_compaction_and_then_gets_the_latest_of_each_key() {
    const KEYS: i64 = 3_000;
    let data = TempDir::new().unwrap();
    let server = Server::start(data.path(), &["--set", "log.cleaner.backoff.ms=100"]);
    server
        .run("topic create prices -p 1 -c cleanup.policy=compact")
        .expect(0);
    // Three values of each key, so that only the offsets 2, 5, 8 and so on survive.
    let prices: Vec<String> = (0..3 * KEYS)
        .map(|n| json!({"key": (n / 3).to_string(), "value": "1"}).to_string())
        .collect();
    server
        .run_with(
            "produce prices --input json -X batch.num.messages=50 -X enable.idempotence=false",
            prices.join("\n").as_bytes(),
        )
        .expect(0);
    server
        .run("group reset billing --topic prices --to-earliest --execute")
        .expect(0);
    server.run("group enable billing --accept compacted").expect(0);
    let join = |ids: [&str; 2]| ids.map(|id| join_billing(&server, id));
    let poll = |member: &mut Member, wait: &Wait| {
        wait.check();
        if member.beat().unwrap() == Told::GiveUp {
            member.give_up();
        }
        sleep(Duration::from_millis(20));
        member
            .read(20_000, Duration::from_millis(10), |offset, _| Some(offset))
            .unwrap()
    };
    let mut members = join(["one", "two"]);
    let wait = Wait::begin("the split");
    while !server.get("/api/v1/groups/billing").contains("\"divided\"") {
        for member in &mut members {
            poll(member, &wait);
        }
    }
    drop(wait);
    for member in members {
        member.leave().unwrap();
    }

    server
        .run("topic alter prices --set max.compaction.lag.ms=1")
        .expect(0);
    let stored = || {
        server
            .run("consume prices --from start --until-end")
            .expect(0)
            .text()
            .lines()
            .count()
    };
    work_until(&mut [], "the compaction", || stored() == KEYS as usize);
    let (mut members, mut read) = (join(["three", "four"]), Vec::new());
    let wait = Wait::begin("the latest record of each key");
    while read.len() < KEYS as usize {
        for member in &mut members {
            for offset in poll(member, &wait) {
                member.done(offset);
                read.push(SliceOffset::from_wire(offset).unwrap().offset());
            }
            member.commit().unwrap();
        }
    }
    read.sort_unstable();
    assert_eq!(read, (0..KEYS).map(|key| 3 * key + 2).collect::<Vec<_>>());
}
