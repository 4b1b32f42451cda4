//! What `group explain`, the metrics and `group skip` say of keys and partitions that are set apart.

use std::time::{Duration, Instant};

use anabranch_wire::slot::slot_of_key;
use serde_json::Value;

use crate::incident::{BACKLOG, Incident, cli, has};

/// The records of each key of the backlog.
pub(crate) const OF_KEY: usize = BACKLOG / 100;

/// Longer than the shortest stall, and the two rounds of the monitor that find it.
const STALL_TIME: Duration = Duration::from_secs(27);

impl Incident {
    pub(crate) fn health(&self) -> Value {
        self.get("groups/g/health")
    }

    /// Stores a suspension, and waits until no member has its records.
    fn suspend(&mut self, setting: &str) {
        self.run(&format!("group config g {setting}")).expect(0);
        self.work_until(
            "the revocations",
            |_| false,
            |incident| incident.health()["apart"]["warnings"] == Value::Array(Vec::new()),
        );
    }

    /// Suspends the key `k7`, and lets the members process all others.
    pub(crate) fn with_suspended_key(at_node: bool) -> Self {
        let mut incident = Self::start(at_node);
        incident.run("group enable g").expect(0);
        incident.suspend("elastic.brakes.keys=k7=suspended");
        incident.work_until(
            "the quiet keys",
            |_| true,
            |incident| {
                incident.processed.len() == 1 + BACKLOG - OF_KEY
                    && incident.metric("anabranch_group_new_records") == Some(0.0)
            },
        );
        incident
    }

    /// Checks that the one part with a brake is no stall, and needs no action.
    fn expect_only_a_brake(&mut self) {
        self.expect_no_stall();
        assert_eq!(self.health()["action"], Value::Null);
        assert_eq!(self.metric("anabranch_group_braked_parts"), Some(1.0));
    }

    /// Lets the members work for as long as a stall needs to show, and checks that none does.
    pub(crate) fn expect_no_stall(&mut self) {
        let began = Instant::now();
        self.work_until("the time of a stall", |_| true, |_| began.elapsed() > STALL_TIME);
        let health = self.health();
        assert_eq!(health["condition"], "set-apart", "{health}");
        assert_eq!(health["stalls"], Value::Array(Vec::new()));
        for name in ["stuck_seconds", "lag_seconds", "unprocessed_records"] {
            assert_eq!(
                self.metric(&format!("anabranch_group_{name}")),
                Some(0.0),
                "{name}"
            );
        }
        assert!(self.metric("anabranch_group_desired_members") <= Some(3.0));
        self.work_until(
            "the age of the records that are set apart",
            |_| true,
            |incident| incident.metric("anabranch_group_retention_used_ratio") > Some(0.0),
        );
    }
}

fn a_suspended_key_is_named_and_is_no_stall(at_node: bool) {
    let mut incident = Incident::with_suspended_key(at_node);
    incident.expect_only_a_brake();
    assert_eq!(
        incident.metric("anabranch_group_suspended_records"),
        Some(OF_KEY as f64)
    );
    assert_eq!(incident.metric("anabranch_group_new_lag_seconds"), Some(0.0));
    assert!(!incident.request("metrics", None).1.contains("k7"));
    let explained = incident.run("group explain g").expect(0).text();
    has(
        &explained,
        "its lag is 0 records of quiet keys, and 20 suspended.",
    );
    has(&explained, "Suspended: key \"k7\", with 20 records.\n");
    assert!(!explained.contains("group skip"), "{explained}");
    has(
        &incident.run("group skip g jobs:0 7").expect(1).err,
        "is suspended",
    );

    let mut names = (0..1_000_000).map(|number| format!("<b>`{number}`\u{1b}"));
    let neighbour = names
        .find(|name| slot_of_key(name.as_bytes()) == slot_of_key(b"k7"))
        .unwrap();
    cli(
        &incident.kafka,
        "produce jobs --input kv",
        &format!("{neighbour}:{}\n", BACKLOG + 1),
    )
    .expect(0);
    incident.work_until(
        "the neighbour",
        |_| true,
        |incident| incident.processed.len() == BACKLOG + 2 - OF_KEY,
    );
    let explained = incident.run("group explain g").expect(0).text();
    has(&explained, "Suspended: key \"k7\", with 20 records.\n");

    incident
        .run("group config g --unset elastic.brakes.keys")
        .expect(0);
    incident.work_until(
        "the end",
        |_| true,
        |incident| incident.processed.len() == BACKLOG + 2 && incident.health()["apart"].is_null(),
    );
    for name in ["braked_parts", "suspended_records", "new_records"] {
        assert_eq!(
            incident.metric(&format!("anabranch_group_{name}")),
            None,
            "{name}"
        );
    }
}

#[test]
fn a_suspended_key_is_named_and_is_no_stall_on_the_own_log() {
    a_suspended_key_is_named_and_is_no_stall(false);
}

#[test]
fn a_suspended_key_is_named_and_is_no_stall_at_a_node() {
    a_suspended_key_is_named_and_is_no_stall(true);
}

#[test]
fn a_suspended_partition_is_no_stall_and_cannot_be_skipped() {
    let mut incident = Incident::start(false);
    incident.suspend("elastic.brakes.topics=jobs:0=suspended");
    incident.expect_only_a_brake();
    assert_eq!(
        incident.metric("anabranch_group_suspended_records"),
        Some(BACKLOG as f64)
    );
    assert_eq!(incident.metric("anabranch_group_withheld_partitions"), None);
    let explained = incident.run("group explain g").expect(0).text();
    has(
        &explained,
        "its lag is 0 records without a brake, and 2,000 suspended.",
    );
    has(&explained, "Suspended: jobs-0.");
    has(
        &incident.run("group skip g jobs:0 1").expect(1).err,
        "is suspended",
    );
}

#[test]
fn a_partition_that_waits_whole_for_a_key_has_a_series_and_a_remedy() {
    let mut incident = Incident::with_suspended_key(false);
    incident
        .run("topic alter jobs --set cleanup.policy=compact")
        .expect(0);
    incident.work_until(
        "the end of the split",
        |_| true,
        |incident| incident.metric("anabranch_group_withheld_partitions") == Some(1.0),
    );
    let explained = incident.run("group explain g").expect(0).text();
    has(
        &explained,
        "All keys of jobs-0 wait with a suspended key, because no split is possible",
    );
    has(&explained, "--accept compacted`");
}

#[test]
fn retention_overtakes_a_suspended_key_and_the_loss_is_reported() {
    let mut incident = Incident::with_suspended_key(false);
    assert_eq!(incident.health()["lost_records"], 0);
    incident
        .run("topic alter jobs --set retention.ms=1000 --set segment.ms=1000")
        .expect(0);
    incident.work_until(
        "the loss",
        |_| true,
        |incident| incident.metric("anabranch_group_lost_records_total") > Some(0.0),
    );
    has(
        &incident.run("group explain g").expect(0).text(),
        "It has lost about",
    );
}
