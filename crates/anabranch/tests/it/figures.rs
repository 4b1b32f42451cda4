//! Each page, command and metric has the same account of a group's records, and a drain time that goes by it.

use serde_json::Value;

use crate::incident::{BACKLOG, Incident, cli, has};
use crate::set_apart::OF_KEY;
use crate::support::run;

/// The records of the key `acme`, which some tests add to the backlog.
const OF_TENANT: usize = 4_000;

impl Incident {
    /// Appends records of the key `acme`.
    fn flood(&self, records: usize) {
        cli(
            &self.kafka,
            "produce jobs --input kv",
            &"acme:0\n".repeat(records),
        )
        .expect(0);
    }

    fn samples(&self) -> Vec<Value> {
        self.get("groups/g/lag")["samples"].as_array().unwrap().clone()
    }

    /// Lets each member process so many records before each of some samples. Returns the milliseconds between two of those.
    fn work_by_samples(&mut self, samples: usize, records: usize) -> f64 {
        let before = self.samples().len();
        for number in before..before + samples {
            self.allowances = [records; 3];
            self.work_until("a sample", |_| true, |incident| incident.samples().len() > number);
        }
        let all = self.samples();
        let time_ms = |sample: &Value| sample["time_ms"].as_f64().unwrap();
        (time_ms(&all[all.len() - 1]) - time_ms(&all[before])) / (all.len() - 1 - before) as f64
    }

    fn drain_ms(&self) -> f64 {
        let health = self.health();
        let found = health["drain"]["empty_in_ms"].as_f64();
        found.unwrap_or_else(|| panic!("{health}"))
    }

    /// Checks that every page says that only the records of one key are left, and are suspended.
    fn expect_suspended(&mut self, records: usize) {
        self.work_until(
            "the overview",
            |_| false,
            |incident| incident.get("overview")["groups"][0]["unread"] == records,
        );
        let overview = self.get("overview");
        assert_eq!(overview["groups"][0]["suspended_records"], records);
        assert_eq!(overview["group_outlooks"]["g"]["braked_in_part"], true);
        let health = self.health();
        assert_eq!(health["unread"], records, "{health}");
        assert_eq!(health["apart"]["suspended_records"], records, "{health}");
        assert_eq!(health["apart"]["quiet_records"], 0, "{health}");
        let partition = &self.get("groups/g")["partitions"][0];
        assert_eq!(partition["unread"], records, "{partition}");
        assert_eq!(
            self.metric("anabranch_group_suspended_records"),
            Some(records as f64)
        );
        assert_eq!(self.metric("anabranch_group_unprocessed_records"), Some(0.0));
    }

    fn stop_members(&mut self) {
        for member in self.members.drain(..) {
            member.leave().unwrap();
        }
    }
}

#[test]
fn suspended_records_are_unread_on_every_page() {
    for at_node in [false, true] {
        let mut incident = Incident::with_suspended_key(at_node);
        incident.expect_suspended(OF_KEY);
        let explained = incident.run("group explain g").expect(0).text();
        has(&explained, "20 records remaining, 20 of them suspended.");
        has(&explained, "`anabranch group continue g --key k7");
        let url = format!("http://{}", incident.http);
        has(
            &run(&["top", "--once", "--admin", &url]).expect(0).text(),
            " braked",
        );
        let resumed = incident.run("group resume g").expect(0);
        assert_eq!(resumed.text(), "resumed the splits of group g\n");
        has(&resumed.err, "a part of the group is still suspended");
    }
}

#[test]
fn suspended_records_stay_so_without_members_and_ask_for_none() {
    for at_node in [false, true] {
        let mut incident = Incident::with_suspended_key(at_node);
        incident.stop_members();
        let before = incident.samples().len();
        incident.work_until(
            "the rounds without members",
            |_| false,
            |incident| incident.samples().len() > before + 1,
        );
        let health = incident.health();
        has(
            health["summary"].as_str().unwrap(),
            "and 20 unread records. It has set keys apart: its lag is 0 records of quiet keys, and 20 suspended.",
        );
        incident.expect_suspended(OF_KEY);
        assert_eq!(incident.metric("anabranch_group_desired_members"), Some(0.0));
    }
}

#[test]
fn a_key_that_is_suspended_in_an_unsplit_partition_without_members_is_counted() {
    let mut incident = Incident::start(false);
    incident.stop_members();
    incident.run("group enable g").expect(0);
    incident.run("group suspend g --key k7").expect(0);
    let apart = &incident.health()["apart"];
    assert_eq!(apart["suspended_records"], OF_KEY, "{apart}");
    assert_eq!(apart["quiet_records"], BACKLOG - OF_KEY, "{apart}");
}

#[test]
fn a_limited_key_has_the_drain_time_of_its_own_records() {
    let mut incident = Incident::start(false);
    incident.run("group enable g").expect(0);
    incident.flood(OF_TENANT);
    incident
        .run("group limit g --key acme --records-per-second 5")
        .expect(0);
    incident.work_until(
        "the quiet keys",
        |_| true,
        |incident| incident.metric("anabranch_group_new_records") == Some(0.0),
    );
    // The finished records of other keys add to the lag after the committed offset.
    for _ in 0..4 {
        incident.produce(0..200);
        incident.work_by_samples(2, usize::MAX);
    }
    let health = incident.health();
    let at_limit_ms = health["apart"]["slowed_records"].as_f64().unwrap() / 5.0 * 1e3;
    assert!(incident.drain_ms() >= 0.9 * at_limit_ms, "{health}");
}

#[test]
fn a_deferred_backlog_takes_as_long_as_the_member_with_its_hot_key() {
    let mut incident = Incident::start(false);
    incident.flood(OF_TENANT);
    incident.run("group enable g").expect(0);
    incident.run("group defer g --keepers 1 --execute").expect(0);
    let interval_ms = incident.work_by_samples(9, 50);
    let group = incident.get("groups/g");
    let slices = group["partitions"][0]["shares"].as_array().unwrap().iter();
    let most = slices.filter_map(|slice| slice["remaining"].as_u64()).max();
    let needed_ms = most.unwrap() as f64 / 50.0 * interval_ms;
    let shown_ms = incident.drain_ms();
    assert!(shown_ms >= 0.8 * needed_ms, "{shown_ms} of {needed_ms}");
}

#[test]
fn the_drain_time_says_that_it_leaves_a_suspended_partition_out() {
    let mut incident = Incident::start(false);
    let records = "k:0\n".repeat(389);
    incident.run("topic alter jobs --partitions 2").expect(0);
    cli(&incident.kafka, "produce jobs --input kv -p 1", &records).expect(0);
    incident.run("group suspend g").expect(0);
    incident
        .run("group reset g --topic jobs:1 --to-earliest --execute")
        .expect(0);
    incident.run("group suspend g --topic jobs:1").expect(0);
    incident.run("group continue g").expect(0);
    incident.work_by_samples(8, 50);
    has(
        incident.health()["summary"].as_str().unwrap(),
        "and 389 suspended. Apart from the suspended records, it will have caught up in about",
    );
}

#[test]
fn there_is_no_drain_time_right_after_a_skip_or_a_reset() {
    let mut incident = Incident::start(false);
    let skip = |incident: &Incident| vec![format!("group skip g jobs:0 {}", incident.processed.len())];
    let reset = |_: &Incident| {
        let lines = [
            "group suspend g",
            "group reset g --topic jobs --shift-by -100 --execute",
            "group continue g",
        ];
        lines.map(str::to_owned).to_vec()
    };
    for lines in [&skip as &dyn Fn(&Incident) -> Vec<String>, &reset] {
        incident.work_by_samples(7, 50);
        assert!(incident.drain_ms() > 0.0);
        for line in lines(&incident) {
            incident.run(&line).expect(0);
        }
        incident.work_by_samples(2, 50);
        let health = incident.health();
        assert_eq!(health["drain"], Value::Null, "{health}");
        assert!(!health["summary"].as_str().unwrap().contains("about"), "{health}");
    }
}

#[test]
fn a_stall_at_a_tenant_counts_its_records() {
    let mut incident = Incident::start(false);
    incident.run("group enable g").expect(0);
    incident.flood(880);
    incident
        .run("group limit g --key acme --records-per-second 1000")
        .expect(0);
    incident.fails_from = Some(BACKLOG as i64 + 1);
    incident.work_until(
        "the stall",
        |_| true,
        |incident| incident.processed.len() == 1 + BACKLOG && incident.health()["condition"] == "stalled",
    );
    has(
        incident.health()["summary"].as_str().unwrap(),
        "with 880 unread records.",
    );
}
