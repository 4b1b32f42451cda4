//! `group disable` beside running members, on the embedded log and at a node.

use std::thread::scope;

use anabranch_peer::Member;
use serde_json::Value;
use tempfile::TempDir;

use crate::support::{Process, Run, run_with, serve};
use crate::switching_off::work_until;

/// A broker, or a node with its Kafka, whose group "billing" has a standing split between two members.
struct Site {
    _processes: Vec<Process>,
    _data: TempDir,
    address: String,
    http: String,
    members: [Member; 2],
}

fn cli(address: &str, line: &str) -> Run {
    run_with(
        &Vec::from_iter(line.split(' ').chain(["-b", address])),
        b"a:1\nb:2\n",
    )
}

/// Returns what the broker shows of the only partition of "billing"; null until it knows the group.
fn partition(http: &str) -> Value {
    let agent = ureq::Agent::new_with_config(ureq::Agent::config_builder().proxy(None).build());
    let response = agent.get(format!("http://{http}/api/v1/groups/billing")).call();
    let text = response.and_then(|mut response| response.body_mut().read_to_string());
    let group: Value = serde_json::from_str(&text.unwrap_or_default()).unwrap_or_default();
    group["partitions"][0].clone()
}

fn slice_ids(http: &str) -> Vec<u64> {
    let shown = partition(http);
    let slices = shown["shares"].as_array().into_iter().flatten();
    slices.map(|slice| slice["slice"].as_u64().unwrap()).collect()
}

impl Site {
    fn split(is_node: bool) -> Self {
        let data = TempDir::new().unwrap();
        let address_of = |started: &Value| started["kafka"][0]["address"].as_str().unwrap().to_owned();
        let (kafka, started) = serve(&data.path().join("log"), &[]);
        let mut processes = vec![kafka];
        let mut address = address_of(&started);
        let mut http = started["http"].as_str().unwrap().to_owned();
        cli(&address, "topic create jobs -p 1").expect(0);
        cli(
            &address,
            "group reset billing --topic jobs --to-earliest --execute",
        )
        .expect(0);
        if is_node {
            let (node, started) = serve(&data.path().join("node"), &["--upstream", &address]);
            processes.push(node);
            address = address_of(&started);
            http = started["http"].as_str().unwrap().to_owned();
        }
        cli(&address, "group enable billing --standing --timeout 60s").expect(0);
        cli(&address, "produce jobs --input kv").expect(0);
        let mut members = ["one", "two"].map(|id| Member::connect(&address, "billing", "jobs", id).unwrap());
        for member in &mut members {
            member.beat().unwrap();
        }
        work_until(&mut members, "the split", || slice_ids(&http).len() == 2);
        Self {
            _processes: processes,
            _data: data,
            address,
            http,
            members,
        }
    }

    /// Runs a command while the members work.
    fn run(&mut self, line: &str) -> Run {
        let address = &self.address;
        scope(|scope| {
            let command = scope.spawn(|| cli(address, line));
            work_until(&mut self.members, line, || command.is_finished());
            command.join().unwrap()
        })
    }
}

#[test]
fn disabling_waits_for_the_merge_and_lets_no_offset_fall() {
    for is_node in [false, true] {
        let mut site = Site::split(is_node);
        let before = slice_ids(&site.http);
        // No member revokes while this command runs.
        let waited = cli(&site.address, "group disable billing --wait 1s").expect(1);
        for part in ["jobs-0", "stays disabled"] {
            assert!(waited.err.contains(part), "{part}: {}", waited.err);
        }
        let text = site.run("group disable billing").expect(0).text();
        assert!(text.contains("1 partition keeps slice offsets"), "{text}");
        let after = slice_ids(&site.http);
        assert_eq!(after.len(), 1);
        assert!(before.iter().all(|id| *id <= after[0]), "{before:?}, {after:?}");
        assert_eq!(partition(&site.http)["shares"][0]["slots"], 4_096);
    }
}

#[test]
fn a_group_can_be_disabled_while_it_is_suspended_and_before_it_exists() {
    let mut site = Site::split(false);
    site.run("group suspend billing").expect(0);
    site.run("group disable billing").expect(0);
    site.run("group continue billing").expect(0);
    let http = &site.http;
    work_until(&mut site.members, "the assignment", || {
        !slice_ids(http).is_empty()
    });
    assert_eq!(partition(http)["shares"][0]["slots"], 4_096);

    let later = cli(&site.address, "group disable later").expect(0);
    assert!(later.err.contains("no group \"later\" yet"), "{}", later.err);
}

#[test]
fn off_for_the_broker_fails_until_its_enabled_groups_are_disabled() {
    for is_node in [false, true] {
        let mut site = Site::split(is_node);
        let failed = site.run("cluster config elastic.mode=off").expect(1);
        for part in ["\"billing\"", "group disable"] {
            assert!(failed.err.contains(part), "{part}: {}", failed.err);
        }
        site.run("group disable billing").expect(0);
        site.run("cluster config elastic.mode=off").expect(0);
    }
}
