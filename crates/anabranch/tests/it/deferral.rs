//! `anabranch group defer` and its routes, and what the other commands say of a group that defers.

use std::sync::atomic::{AtomicUsize, Ordering};

use serde_json::{Value, json};

use crate::elastic::Fake;
use crate::incident::{BACKLOG, IDS, Incident, cli, has};

impl Incident {
    fn keepers(&self) -> Vec<String> {
        let deferral = self.get("groups/g/deferral");
        let members = deferral["members"].as_array().unwrap().iter();
        let keepers = members.filter(|member| member["role"] == "keeper");
        keepers
            .map(|member| member["member"].as_str().unwrap().to_owned())
            .collect()
    }

    fn defer(&mut self) {
        self.run("group enable g").expect(0);
        let done = self.run("group defer g --keepers 1 --execute").expect(0);
        has(&done.err, "a plain upsert ends with");
        has(&done.text(), "Group g reads new records first");
    }

    /// Lets all members work until the deferral has ended, and checks that each of `count` records came once.
    fn finish(&mut self, count: usize) {
        self.work_until(
            "the end",
            |_| true,
            |incident| {
                incident.processed.len() >= count && incident.get("groups/g/deferral")["phase"] == "none"
            },
        );
        self.processed.sort_unstable();
        assert_eq!(self.processed, Vec::from_iter(0..count));
        assert_eq!(self.metric("anabranch_group_deferred_records"), None);
        assert!(self.get("groups/g/health")["deferral"].is_null());
    }
}

fn new_records_come_first_and_both_lags_are_shown(at_node: bool) {
    let mut incident = Incident::start(at_node);
    incident.defer();
    let keepers = incident.keepers();
    assert_eq!(keepers.len(), 1);
    let before = incident.processed.len();
    let new = BACKLOG + 1..BACKLOG + 51;
    incident.produce(new.clone());
    incident.work_until(
        "the lag of new records",
        |_| false,
        |incident| incident.metric("anabranch_group_new_records") == Some(50.0),
    );
    incident.work_until(
        "the new records",
        |id| id == keepers[0],
        |incident| incident.metric("anabranch_group_new_records") == Some(0.0),
    );
    assert_eq!(incident.processed[before..], Vec::from_iter(new.clone()));

    let backlog = incident.get("groups/g/deferral")["backlog"].as_f64().unwrap();
    assert!(backlog > 0.0 && backlog <= BACKLOG as f64, "{backlog}");
    assert_eq!(incident.metric("anabranch_group_deferred_records"), Some(backlog));
    assert_eq!(incident.metric("anabranch_group_new_lag_seconds"), Some(0.0));
    assert!(incident.metric("anabranch_group_desired_members") >= Some(2.0));
    assert_eq!(incident.get("overview")["group_outlooks"]["g"]["deferring"], true);
    let explained = incident.run("group explain g").expect(0).text();
    has(&explained, "its lag is 0 new records, and ");
    has(&explained, "New records go to 1 keeper");
    has(&explained, &format!("New records begin at offset {}.", new.start));
    has(
        &incident.run("group describe g").expect(0).err,
        "its lag is 0 new records",
    );
    let described = incident.run("group describe g --format json").expect(0).json();
    assert_eq!(described[0]["deferral"]["partitions"][0]["boundary"], new.start);
    incident.run("group defer g --min-lag 5").expect(0);
    for line in ["group split g jobs", "group merge g jobs"] {
        has(&incident.run(line).expect(1).err, "keepers");
    }
    has(
        &incident.run("group plan g").expect(0).text(),
        "defers its backlog",
    );

    incident.prefetches = true;
    let raised = incident
        .run("group defer g --keepers 2 --execute --format json")
        .expect(0);
    assert_eq!(raised.json()["keepers"], 2);
    assert_eq!(incident.keepers().len(), 2);
    incident.finish(new.end);
}

#[test]
fn new_records_come_first_on_the_own_log() {
    new_records_come_first_and_both_lags_are_shown(false);
}

#[test]
fn new_records_come_first_at_a_node() {
    new_records_come_first_and_both_lags_are_shown(true);
}

fn the_backlog_is_counted_with_a_hot_key(at_node: bool) {
    let mut incident = Incident::start(at_node);
    let hot = String::from_iter((BACKLOG + 1..=2 * BACKLOG).map(|value| format!("hot:{value}\n")));
    cli(&incident.kafka, "produce jobs --input kv", &hot).expect(0);
    incident.defer();
    let keeper = incident.keepers().remove(0);
    let worker = IDS.into_iter().find(|id| *id != keeper).unwrap();
    incident.work_until(
        "the count of what the other member has left",
        |id| id == worker,
        |incident| {
            let left = 2 * BACKLOG + 1 - incident.processed.len();
            left < 2 * BACKLOG - 500
                && incident.get("groups/g/deferral")["backlog"] == left
                && incident.metric("anabranch_group_deferred_records") == Some(left as f64)
        },
    );
    incident.finish(2 * BACKLOG + 1);
}

#[test]
fn the_backlog_is_counted_with_a_hot_key_on_the_own_log() {
    the_backlog_is_counted_with_a_hot_key(false);
}

#[test]
fn the_backlog_is_counted_with_a_hot_key_at_a_node() {
    the_backlog_is_counted_with_a_hot_key(true);
}

fn plans_and_rejections_change_nothing_and_a_cancel_loses_nothing(at_node: bool) {
    let mut incident = Incident::start(at_node);
    has(
        &incident.run("group defer g --execute").expect(1).err,
        "`anabranch group enable`",
    );
    incident.run("group enable g").expect(0);
    for (flags, code, reason) in [
        ("g --keepers 3", 1, "lower --keepers"),
        ("g --min-lag 5000", 1, "--min-lag"),
        ("g --cancel", 1, "nothing to cancel"),
        ("g --keepers 0", 2, "--keepers"),
        ("g --min-lag -1", 2, "--min-lag"),
        ("g --cancel --keepers 1", 2, "--cancel"),
        ("typo", 3, "there is no group"),
    ] {
        let rejected = incident
            .run(&format!("group defer {flags} --execute"))
            .expect(code);
        has(&rejected.err, reason);
    }
    for (body, reason) in [
        (r#"{"keepers":0,"execute":true}"#, "keeper"),
        (r#"{"min_lag":0,"execute":true}"#, "min_lag"),
        (r#"{"keeper":1,"execute":true}"#, "unknown field"),
        (r#"{"cancel":true,"keepers":1}"#, "neither"),
    ] {
        let (status, text) = incident.request("api/v1/groups/g/defer", Some(body));
        assert!((400..500).contains(&status), "{body}: {text}");
        has(&text, reason);
    }
    let plan = incident.run("group defer g").expect(0);
    has(&plan.text(), &format!(" {} ", BACKLOG + 1));
    has(&plan.text(), "New records would go to 1 keeper");
    has(&plan.text(), "a plain upsert ends with");
    has(&plan.err, "nothing was changed");
    assert_eq!(
        incident.run("group defer g --format json").expect(0).json()["phase"],
        "planned"
    );
    assert_eq!(incident.get("groups/g/deferral")["phase"], "none");

    incident.defer();
    incident.produce(BACKLOG + 1..BACKLOG + 51);
    has(
        &incident.run("group defer g --cancel").expect(0).err,
        "nothing was changed",
    );
    assert_eq!(incident.get("groups/g/deferral")["phase"], "running");
    has(
        &incident.run("group defer g --cancel --execute").expect(0).text(),
        "Cancelled",
    );
    assert_eq!(incident.get("groups/g/deferral")["phase"], "cancelled");
    incident.finish(BACKLOG + 51);
    assert_eq!(incident.get("groups/g")["elastic"]["mode"], "slices");
}

#[test]
fn a_deferral_is_planned_and_cancelled_on_the_own_log() {
    plans_and_rejections_change_nothing_and_a_cancel_loses_nothing(false);
}

#[test]
fn a_deferral_is_planned_and_cancelled_at_a_node() {
    plans_and_rejections_change_nothing_and_a_cancel_loses_nothing(true);
}

fn status(phase: &str) -> Value {
    json!({
        "group": "g", "phase": phase, "keepers": 1, "backlog": 900, "new_records": 0, "needs_keepers": false,
        "members": [], "partitions": [], "summary": "", "roles": "", "warning": "",
    })
}

#[test]
fn a_start_that_does_not_come_about_fails_the_command() {
    let mut given_up = status("none");
    given_up["failure"] = json!("member m has not revoked");
    for (last, reason) in [
        (given_up, "cannot defer: member m has not revoked"),
        (status("none"), "interrupted"),
        (status("cancelled"), "cancelled meanwhile"),
        (status("assigning"), "the request stays in force"),
    ] {
        let broker = Fake::start(move |method, _| match method {
            "POST" => (200, status("starting")),
            _ => (200, last.clone()),
        });
        let failed = broker.run(&["group", "defer", "g", "--execute", "--wait", "5s"]);
        has(&failed.expect(1).err, reason);
    }
}

#[test]
fn the_command_outlasts_a_restart_and_names_an_older_release() {
    let asked = AtomicUsize::new(0);
    let restarting = Fake::start(move |method, _| match method {
        "POST" => (200, status("assigning")),
        _ if asked.fetch_add(1, Ordering::Relaxed) < 3 => (
            503,
            json!({"error": {"code": "standby", "message": "this node is a standby"}}),
        ),
        _ => (200, status("running")),
    });
    restarting.run(&["group", "defer", "g", "--execute"]).expect(0);
    let older = Fake::start(|_, _| {
        (
            404,
            json!({"error": {"code": "not-found", "message": "not found"}}),
        )
    });
    has(
        &older.run(&["group", "defer", "g"]).expect(1).err,
        "older release",
    );
}

#[test]
fn disabling_cancels_a_deferral_and_repeats_nothing() {
    for at_node in [false, true] {
        let mut incident = Incident::start(at_node);
        incident.defer();
        incident.produce(BACKLOG + 1..BACKLOG + 51);
        let disabled = incident.run("group disable g").expect(0);
        has(&disabled.err, "ends the group's deferral");
        has(&disabled.text(), "keeps slice offsets");
        incident.finish(BACKLOG + 51);
    }
}
