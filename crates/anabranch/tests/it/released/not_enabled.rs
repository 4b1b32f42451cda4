//! Groups that release 0.8.0 has split without their being enabled; `tests/released/make_not_enabled.py` says what is in
//! the archives.

use std::time::Duration;

use anabranch_peer::{Member, Told};
use anabranch_testkit::Wait;

use super::fixture::{Fixture, Server, elements, text};
use super::stored_data::{assert_delivered, assert_splits_go_on_at, lag, record_of};
use crate::switching_off::work_until;

/// An archive, and the broker that stands in for Kafka if nodes have written it.
struct Deployment {
    kafka: Option<Server>,
    fixture: Fixture,
}

impl Deployment {
    fn unpack(name: &str) -> Fixture {
        let path = format!("{}/tests/released/{name}", env!("CARGO_MANIFEST_DIR"));
        Fixture::of(&std::fs::read(path).unwrap())
    }

    fn own_log() -> Self {
        Self {
            kafka: None,
            fixture: Self::unpack("not-enabled.tar.gz"),
        }
    }

    fn node() -> Self {
        let fixture = Self::unpack("not-enabled-state-topic.tar.gz");
        Self {
            kafka: Some(fixture.serve()),
            fixture,
        }
    }

    /// Starts the broker or a node, with settings as `KEY=VALUE`.
    fn serve(&self, settings: &[&str]) -> Server {
        let Some(kafka) = &self.kafka else {
            return self.fixture.serve_with(settings);
        };
        let mut flags = vec!["--upstream", &kafka.kafka];
        flags.extend(settings.iter().flat_map(|setting| ["--set", *setting]));
        self.fixture.start("node", &flags)
    }
}

const BACK_ENDS: [fn() -> Deployment; 2] = [Deployment::own_log, Deployment::node];

fn order_of(server: &Server, group: &str) -> String {
    let settings = server
        .run(&format!("group config {group} --format json"))
        .expect(0)
        .json();
    let order = elements(&settings)
        .iter()
        .find(|row| row["name"] == "elastic.order");
    text(&order.unwrap()["value"]).to_owned()
}

#[test]
fn the_upgrade_enables_no_group() {
    for deployment in BACK_ENDS.map(|unpack| unpack()) {
        let server = deployment.serve(&[]);
        for group in ["reports", "analytics", "joins", "audit", "gaps"] {
            assert_eq!(order_of(&server, group), "partition", "{group}");
        }
    }
}

#[test]
fn a_groups_stored_auto_still_overrides_the_brokers_key() {
    for deployment in BACK_ENDS.map(|unpack| unpack()) {
        // The second start reads the settings as this release has stored them.
        for _ in 0..2 {
            let server = deployment.serve(&["elastic.order=key"]);
            assert_eq!(order_of(&server, "analytics"), "key");
            assert_eq!(order_of(&server, "reports"), "partition");
            server.stop();
        }
    }
}

#[test]
fn each_group_gets_exactly_the_records_that_are_neither_committed_nor_skipped() {
    let groups = [
        ("reports", "clicks"),
        ("analytics", "clicks"),
        ("joins", "orders"),
        ("joins", "refunds"),
        ("audit", "clicks"),
    ];
    for deployment in BACK_ENDS.map(|unpack| unpack()) {
        assert_splits_go_on_at(|| deployment.serve(&[]), &deployment.fixture, groups);
    }
}

#[test]
fn a_mark_for_a_gap_stays_until_the_group_is_enabled() {
    for deployment in BACK_ENDS.map(|unpack| unpack()) {
        let server = deployment.serve(&[]);
        let mark = || server.api("groups/gaps")["elastic"]["never_split"].take();
        assert_eq!(mark(), deployment.fixture.expected["marks"]["gaps"]);
        server.run("group config gaps elastic.order=key").expect(0);
        // The planner watches a group from its second member on.
        let mut members =
            ["one", "two"].map(|id| Member::connect(&server.kafka, "gaps", "clicks", id).unwrap());
        work_until(&mut members, "the end of the mark", || mark().is_null());
    }
}

/// Returns how many members have a slice of `reports` that is open.
fn holders(server: &Server) -> usize {
    let group = server.api("groups/reports");
    let slices = elements(&group["partitions"][0]["shares"]).iter();
    slices.filter(|slice| slice["end"].is_null()).count()
}

/// The members of `reports` join again under their ids, and drop what is below their highest offsets.
#[test]
fn a_split_merges_and_no_offset_falls_under_its_running_members() {
    for deployment in BACK_ENDS.map(|unpack| unpack()) {
        let server = deployment.serve(&["elastic.order=key"]);
        let expected = &deployment.fixture.expected;
        let positions = expected["positions"]["reports"].as_object().unwrap();
        let mut members = Vec::from_iter(positions.iter().map(|(id, position)| {
            let member = Member::connect(&server.kafka, "reports", "clicks", id).unwrap();
            (member, position.as_i64().unwrap())
        }));
        let mut delivered = Vec::new();
        let wait = Wait::begin("the merge, and the end of the backlog");
        while lag(&server, "reports", "clicks") > 0 || holders(&server) > 1 {
            wait.check();
            for (member, position) in &mut members {
                let must_revoke = member.beat().unwrap() == Told::GiveUp;
                let fetched = member.read(1_000, Duration::from_millis(20), |offset, record| {
                    Some((offset, record_of(record)))
                });
                for (offset, record) in fetched.unwrap() {
                    assert!(offset >= *position, "the offset fell from {position} to {offset}");
                    *position = offset + 1;
                    delivered.push(record);
                    member.done(offset);
                }
                member.commit().unwrap();
                if must_revoke && member.is_committed() {
                    member.give_up();
                }
            }
        }
        assert_delivered(expected, "reports", "clicks", delivered);
    }
}
