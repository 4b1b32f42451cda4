//! `group apply` and `group export`, and how an operator finds the groups to enable.

use std::path::Path;

use anabranch_peer::Member;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::support::{Process, Run, finish, observed, program, serve};
use crate::switching_off::work_until;

/// A broker or a node. Dropping it kills it.
struct Server {
    process: Process,
    kafka: String,
    http: String,
}

impl Server {
    fn start(data: &Path, flags: &[&str]) -> Self {
        let (process, started) = serve(data, flags);
        Self {
            process,
            kafka: started["kafka"][0]["address"].as_str().unwrap().to_owned(),
            http: format!("http://{}", started["http"].as_str().unwrap()),
        }
    }

    /// Runs a command line, whose arguments are separated by spaces.
    fn run_with(&self, line: &str, input: &str) -> Run {
        let mut command = program();
        command.env("ANABRANCH_BOOTSTRAP", &self.kafka);
        finish(command.args(line.split(' ')), input.as_bytes())
    }

    #[track_caller]
    fn text(&self, line: &str) -> String {
        self.run_with(line, "").expect(0).text()
    }

    /// Returns the settings that a group has of its own, as `name=value` words without their `elastic.`.
    fn own(&self, group: &str) -> String {
        let rows = self
            .run_with(&format!("group config {group} --format json"), "")
            .expect(0)
            .json();
        let own = rows
            .as_array()
            .unwrap()
            .iter()
            .filter(|row| row["source"] == "group");
        let words = own.map(|row| {
            format!(
                "{}={}",
                row["name"].as_str().unwrap(),
                row["value"].as_str().unwrap()
            )
        });
        Vec::from_iter(words).join(" ").replace("elastic.", "")
    }

    fn get(&self, path: &str) -> String {
        let agent = ureq::Agent::new_with_config(ureq::Agent::config_builder().proxy(None).build());
        let mut response = agent.get(format!("{}{path}", self.http)).call().unwrap();
        observed(path, response.body_mut().read_to_string().unwrap())
    }

    fn json(&self, path: &str) -> Value {
        serde_json::from_str(&self.get(path)).unwrap()
    }

    /// Gives the group `billing` a backlog in one partition, and two members.
    fn lagging_members(&self) -> [Member; 2] {
        self.text("topic create jobs -p 1");
        let jobs = String::from_iter((0..20_000).map(|number| format!("k{}:a job\n", number % 500)));
        self.run_with(
            "produce jobs --input kv -X batch.num.messages=100 -X enable.idempotence=false",
            &jobs,
        )
        .expect(0);
        self.text("group reset billing --topic jobs --to-earliest --execute");
        ["one", "two"].map(|id| Member::connect(&self.kafka, "billing", "jobs", id).unwrap())
    }

    /// Ends the broker, and returns its log.
    fn stop(self) -> String {
        self.process.signal("-TERM");
        self.process.end().1
    }
}

const FILE: &str = "\
[groups.billing]
\"elastic.order\" = \"key\"
\"elastic.slices.max\" = 8

[groups.\"eu.größe \\\"1\\\"\"]
elastic.order = \"none\"
";

/// Applies a file to new groups, after an incident, and with `--prune`.
fn keeps_groups_in_a_file(server: &Server) {
    let planned = server.run_with("group apply - --dry-run", FILE).expect(0).text();
    assert!(planned.contains("2 groups would change"), "{planned}");
    assert_eq!(server.text("group export"), "[groups]\n");

    server.run_with("group apply -", FILE).expect(0);
    assert_eq!(server.own("billing"), "mode=slices order=key slices.max=8");
    let saved_on_windows = format!("\u{feff}{}", FILE.replace('\n', "\r\n"));
    for file in [FILE, &saved_on_windows, &server.text("group export")] {
        let again = server.run_with("group apply - --prune", file).expect(0).text();
        assert_eq!(
            again,
            "Nothing to change. The file has 2 groups, 2 of them enabled.\n"
        );
    }
    let listed = server.run_with("group list --format json", "").expect(0).json();
    assert_eq!(listed[1]["group"], "eu.größe \"1\"");
    assert_eq!(
        json!([listed[1]["state"], listed[1]["order"]]),
        json!(["Configured", "none"])
    );

    server.text("group config billing elastic.suspended=true elastic.rate.records.per.second=40");
    server.text("group config billing elastic.mode=off elastic.released=true elastic.handover=seamless");
    server.text("group config other elastic.order=key elastic.slices.max=2");
    let said = server.run_with("group apply -", FILE).expect(0).text();
    for part in ["stays suspended", "rate limit of 40", "stays released"] {
        assert!(said.contains(part), "{said}");
    }
    assert_eq!(
        server.own("billing"),
        "mode=off order=key rate.records.per.second=40 released=true slices.max=8 suspended=true"
    );
    assert_eq!(server.own("other"), "order=key slices.max=2");
    server.run_with("group apply - --prune", FILE).expect(0);
    assert_eq!(server.own("other"), "order=partition slices.max=2");
}

#[test]
fn groups_are_kept_in_a_file_on_the_embedded_log() {
    let data = TempDir::new().unwrap();
    keeps_groups_in_a_file(&Server::start(data.path(), &[]));
}

#[test]
fn groups_are_kept_in_a_file_at_a_node() {
    let data = [(); 2].map(|()| TempDir::new().unwrap());
    let kafka = Server::start(data[0].path(), &[]);
    let node = Server::start(data[1].path(), &["--upstream", &kafka.kafka]);
    keeps_groups_in_a_file(&node);
    // This is what remains of a release while the members connect to the node.
    node.text("group config billing --unset elastic.released");
    node.run_with("group apply -", FILE).expect(0);
    assert!(node.own("billing").starts_with("mode=off "));
}

#[test]
fn one_bad_entry_changes_no_group_and_all_are_named() {
    let data = TempDir::new().unwrap();
    let server = Server::start(data.path(), &[]);
    server.text("topic create prices -p 1 -c cleanup.policy=compact");
    server
        .run_with("produce prices --input kv", &"a:1\nb:2\n".repeat(50))
        .expect(0);
    server.text("group reset cache --topic prices --to-earliest --execute");
    let cache = "[groups.cache]\nelastic.order = 'key'\n";
    let slow = "[groups.slow]\nconsumer.session.timeout.ms = 1\n";
    let rejected = server
        .run_with("group apply -", &format!("{FILE}{cache}{slow}"))
        .expect(1);
    let remedy = "\"elastic.accept\" = [\"compacted\"]";
    for part in [
        "line 7: group \"cache\"",
        remedy,
        "line 9: group \"slow\"",
        "no group was changed",
    ] {
        assert!(rejected.err.contains(part), "{part}: {}", rejected.err);
    }
    let ordered = |number| format!("[groups.g{number}]\n'elastic.order.by' = 't=header:h{number}'\n");
    let crowded = server
        .run_with("group apply - --dry-run", &String::from_iter((0..5).map(ordered)))
        .expect(1);
    assert!(
        crowded.err.contains("line 9: group \"g4\": other groups have 4"),
        "{}",
        crowded.err
    );
    server
        .run_with("group apply -", &format!("{FILE}ordre = 1\n"))
        .expect(2);
    assert_eq!(server.text("group export"), "[groups]\n");

    server
        .run_with("group apply -", &format!("{cache}{remedy}\n"))
        .expect(0);
    assert_eq!(server.own("cache"), "accept=compacted mode=slices order=key");
}

#[test]
fn a_bad_limit_fails_the_dry_run_too_and_enables_no_group() {
    let data = TempDir::new().unwrap();
    let server = Server::start(data.path(), &[]);
    let parts = Vec::from_iter((0..40).map(|number| format!("p{number}=5"))).join(",");
    for (limits, code, cause) in [
        (
            format!("elastic.brakes.keys = '{parts}'\nelastic.brakes.topics = '{parts}'"),
            1,
            "would have brakes on 80",
        ),
        (
            "elastic.brakes.keys = \"\"\"\nacme=10\nbeta=5\n\"\"\"".to_owned(),
            2,
            "put a comma between two entries",
        ),
    ] {
        let file = format!("{FILE}[groups.jobs]\nelastic.order = 'key'\n{limits}\n");
        for line in ["group apply - --dry-run", "group apply -"] {
            let rejected = server.run_with(line, &file).expect(code);
            assert!(rejected.err.contains(cause), "{}", rejected.err);
        }
    }
    assert_eq!(server.text("group export"), "[groups]\n");
}

fn limited_to(rate: u32) -> String {
    format!(
        "[groups.g]\n\"elastic.brakes.keys\" = \"0x03e8={rate},a%2Cb={rate}\"\n\"elastic.brakes.topics\" = \"t:1={rate}\"\n\
         \"elastic.order\" = \"key\"\n\"elastic.rate.records.per.second\" = {rate}\n"
    )
}

#[test]
fn a_file_raises_restores_and_removes_its_own_limits() {
    let data = [(); 3].map(|()| TempDir::new().unwrap());
    let kafka = Server::start(data[0].path(), &[]);
    let node = Server::start(data[1].path(), &["--upstream", &kafka.kafka]);
    for server in [Server::start(data[2].path(), &[]), node] {
        let check = "group apply - --dry-run --exit-code";
        for rate in [10, 50] {
            let file = limited_to(rate);
            server.run_with(check, &file).expect(1);
            server.run_with("group apply -", &file).expect(0);
            server.run_with(check, &file).expect(0);
            assert_eq!(server.text("group export"), file);
            let brakes = server.text("group limit g");
            assert_eq!(
                brakes.matches(&format!("limited to {rate} ")).count(),
                3,
                "{brakes}"
            );
            assert!(brakes.contains(&format!("at most {rate}.")), "{brakes}");
        }
        server.text("group limit g --key 0x03e8 --records-per-second none");
        server.run_with(check, &limited_to(50)).expect(1);
        server.text("group limit g --records-per-second 7");
        let kept = server.run_with("group apply -", &limited_to(50)).expect(0).text();
        assert!(kept.contains("keeps its rate limit of 7 "), "{kept}");
        server.run_with(check, &limited_to(50)).expect(0);
        assert!(
            server
                .text("group limit g")
                .contains("Key 0x03e8 is limited to 50 ")
        );

        server.run_with("group apply - --prune", "[groups]").expect(0);
        assert!(!server.own("g").contains("brakes.keys"));
        server.run_with("group apply -", "[groups.g]").expect(0);
        assert_eq!(server.own("g"), "rate.records.per.second=7");
    }
}

#[test]
fn the_keys_of_a_file_are_shown_to_those_who_may_change_them() {
    let data = TempDir::new().unwrap();
    let acls = [
        "--set=authorizer.class.name=StandardAuthorizer",
        "--set=allow.everyone.if.no.acl.found=true",
    ];
    let server = Server::start(data.path(), &acls);
    let rule = "--user * --operation alter-configs --group g";
    server.text(&format!("acl add {rule}"));
    server.run_with("group apply -", &limited_to(10)).expect(0);
    let again = server.run_with("group apply -", &limited_to(10)).expect(0).text();
    assert!(again.starts_with("Nothing to change"), "{again}");
    assert_eq!(server.text("group export"), limited_to(10));

    server.text("acl add --user * --operation describe-configs --group g");
    server.text(&format!("acl delete {rule}"));
    let exported = server.text("group export");
    assert!(
        exported.contains("t:1=10") && !exported.contains("03e8"),
        "{exported}"
    );
    assert!(!server.text("group config g --format json").contains("03e8"));
    server.run_with("group apply - --dry-run", &exported).expect(2);
}

#[test]
fn disabling_holds_against_inherited_settings() {
    let data = TempDir::new().unwrap();
    let server = Server::start(data.path(), &["--set", "elastic.mode=off"]);
    server.text("topic create jobs -p 1 -c elastic.order=key");
    server.text("topic create plain -p 1");
    server.text("group reset heir --topic jobs --to-earliest --execute");
    server.text("group reset bystander --topic plain --to-earliest --execute");
    server.text("group reset listed --topic plain --to-earliest --execute");
    server.text("group config listed elastic.mode=slices elastic.order=key");
    let unchanged = server
        .run_with("group apply - --prune", &server.text("group export"))
        .expect(0)
        .text();
    assert!(unchanged.starts_with("Nothing to change"), "{unchanged}");

    server
        .run_with("group apply - --prune", "[groups.listed]\n")
        .expect(0);
    assert_eq!(
        ["heir", "bystander", "listed"].map(|group| server.own(group)),
        ["order=partition", "", "mode=slices"]
    );
}

#[test]
fn a_thousand_groups_are_applied_and_exported() {
    let data = TempDir::new().unwrap();
    let server = Server::start(data.path(), &[]);
    let tables = (0..1_000).map(|number| format!("[groups.g{number:04}]\n\"elastic.order\" = \"key\"\n"));
    let file = Vec::from_iter(tables).join("\n");
    server.run_with("group apply -", &file).expect(0);
    assert_eq!(server.text("group export"), file);
}

#[test]
fn a_group_that_would_gain_is_named_until_it_is_enabled() {
    let data = TempDir::new().unwrap();
    let server = Server::start(data.path(), &[]);
    let mut members = server.lagging_members();
    work_until(&mut members, "the gain in the list", || {
        server.text("group list").contains("would gain")
    });
    let overview = server.json("/api/v1/overview");
    assert_eq!(overview["gains"]["billing"]["idle_members"], 1);
    assert_eq!(overview["groups"][0]["order"], "partition");
    let metric =
        |order: &str| format!("anabranch_group_enabled{{consumergroup=\"billing\",order=\"{order}\"}}");
    assert!(
        server
            .get("/metrics")
            .contains(&format!("{} 0\n", metric("partition")))
    );
    let is_advice = |line: &&str| line.contains("INFO") && line.contains("`anabranch group enable billing`");
    work_until(&mut members, "the gain in the log", || {
        server.process.log().lines().any(|line| is_advice(&line))
    });

    server
        .run_with("group apply -", "groups.billing.elastic.order = 'key'")
        .expect(0);
    work_until(&mut members, "the order in the list", || {
        server.text("group list").contains("enabled, order key")
    });
    let elastic = &server.json("/api/v1/groups/billing")["elastic"];
    assert_eq!(
        json!([elastic["enabled"], elastic["order"]]),
        json!([true, "key"])
    );
    assert!(server.get("/metrics").contains(&format!("{} 1\n", metric("key"))));
    drop(members);
    let log = server.stop();
    assert_eq!(log.lines().filter(is_advice).count(), 1, "{log}");
}

#[test]
fn the_start_names_a_group_whose_stored_split_merges() {
    let data = TempDir::new().unwrap();
    let server = Server::start(data.path(), &["--set", "elastic.order=key"]);
    let mut members = server.lagging_members();
    work_until(&mut members, "the split", || {
        server.json("/api/v1/overview")["groups"][0]["divided"] == 1
    });
    let is_named =
        |log: &str| log.contains("has a stored split") && log.contains("`anabranch group enable billing`");
    assert!(!is_named(&server.stop()));

    let server = Server::start(data.path(), &[]);
    work_until(&mut [], "the warning", || is_named(&server.process.log()));
}
