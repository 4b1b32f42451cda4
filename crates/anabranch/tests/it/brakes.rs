//! Emergency commands that meet each other, or a broker that is not well.

use std::sync::atomic::{AtomicUsize, Ordering};

use anabranch_peer::Member;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::elastic::Fake;
use crate::support::{Run, run_with, serve};
use crate::switching_off::work_until;

fn address(started: &Value) -> String {
    started["kafka"][0]["address"].as_str().unwrap().to_owned()
}

fn cli(broker: &str, line: &str) -> Run {
    run_with(&Vec::from_iter(line.split(' ').chain(["-b", broker])), b"a job\n")
}

/// Answers a suspension with one that has not stopped, and the first `outage` questions about it as a standby does.
fn restarting(outage: usize) -> Fake {
    let asked = AtomicUsize::new(0);
    Fake::start(move |method, _| {
        if method == "GET" && asked.fetch_add(1, Ordering::Relaxed) < outage {
            return (
                503,
                json!({"error": {"code": "standby", "message": "this node is a standby"}}),
            );
        }
        let brakes =
            json!({"group": "g", "suspended": true, "stopped": method == "GET", "stopping_members": []});
        (200, brakes)
    })
}

#[test]
fn suspend_outlasts_a_restart_or_says_that_it_stays_in_force() {
    let stopped = restarting(3).run(&["group", "suspend", "g"]).expect(0);
    assert!(stopped.text().contains("is suspended"), "{}", stopped.text());
    let failed = restarting(usize::MAX)
        .run(&["group", "suspend", "g", "--wait", "300ms"])
        .expect(1);
    assert!(
        failed.err.contains("the suspension stays in force"),
        "{}",
        failed.err
    );
}

#[test]
fn commands_on_a_suspended_group_name_the_suspension_and_change_nothing_if_they_fail() {
    let data = TempDir::new().unwrap();
    let (_kafka, started) = serve(&data.path().join("kafka"), &["--set", "elastic.mode=off"]);
    let kafka = address(&started);
    let (_node, started) = serve(&data.path().join("node"), &["--upstream", &kafka]);
    let node = &address(&started);
    cli(&kafka, "topic create jobs -p 1").expect(0);
    cli(&kafka, "produce jobs").expect(0);
    cli(&kafka, "group reset g --topic jobs --to-earliest --execute").expect(0);
    cli(node, "group enable g --standing --order none").expect(0);
    let mut members = ["one", "two"].map(|id| Member::connect(node, "g", "jobs", id).unwrap());
    work_until(&mut members, "the split", || {
        cli(&kafka, "produce jobs").expect(0);
        cli(node, "group explain g")
            .text()
            .contains("jobs-0 is split among 2 members")
    });
    let paused = cli(node, "group pause g").expect(0);
    assert!(
        paused.err.contains("`anabranch group suspend g`"),
        "{}",
        paused.err
    );
    work_until(&mut members, "the suspension", || {
        cli(node, "group suspend g --wait 1ms").code == 0
    });

    let resumed = cli(node, "group resume g").expect(0);
    assert!(
        resumed.err.contains("`anabranch group continue g`"),
        "{}",
        resumed.err
    );

    let settings = cli(node, "group config g").expect(0).text();
    let released = cli(node, "group release g").expect(1);
    assert!(released.err.contains("it is suspended"), "{}", released.err);
    assert_eq!(cli(node, "group config g").expect(0).text(), settings);

    let order_change = || {
        cli(
            node,
            "group enable g --accept missing-keys --wait 1h --format json",
        )
        .expect(0)
        .json()["order_change"]
            .clone()
    };
    let pending = order_change();
    assert!(
        pending["text"].as_str().unwrap().contains("group continue"),
        "{pending}"
    );
    cli(node, "group reset g --all-topics --shift-by 0 --execute").expect(0);
    assert_eq!(order_change()["holds"], true);

    for member in members {
        member.leave().unwrap();
    }
    let deleted = cli(node, "group delete g").expect(1);
    assert!(deleted.err.contains("it is suspended"), "{}", deleted.err);
}

#[test]
fn a_reset_counts_what_it_may_skip_in_a_partition_without_a_commit() {
    let data = TempDir::new().unwrap();
    let (_broker, started) = serve(data.path(), &[]);
    let broker = &address(&started);
    cli(broker, "topic create jobs -p 1").expect(0);
    cli(broker, "produce jobs").expect(0);
    let plan = cli(broker, "group reset g --topic jobs --to-latest --format json")
        .expect(0)
        .json();
    assert_eq!(plan["partitions"][0]["skipped_records"], 1);
    assert_eq!(plan["partitions"][0]["is_estimate"], true);
}
