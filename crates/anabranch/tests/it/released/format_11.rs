//! A stored directory with own slots; `tests/released/make_format_11.py` says what is in it.

use anabranch_testkit::Wait;
use serde_json::json;

use super::fixture::{Fixture, elements};
use super::stored_data::assert_splits_go_on;

fn unpack() -> Fixture {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/released/format-11.tar.gz");
    Fixture::of(&std::fs::read(path).unwrap())
}

#[test]
fn the_decisions_have_their_cause() {
    let fixture = unpack();
    let server = fixture.serve();
    let log = server.api("decisions?limit=1000");
    let oldest = elements(&log["decisions"]).last().unwrap();
    assert_eq!(oldest["cause"], "tenants", "{oldest}");
}

#[test]
fn a_suspension_ends_at_its_time_and_a_reset_key_gets_exactly_its_records() {
    let fixture = unpack();
    let server = fixture.serve();
    let parts = |group: &str| {
        let brakes = server.run(&format!("group limit {group} --format json"));
        brakes.expect(0).json()["parts"].clone()
    };
    Wait::begin("the end of the suspension").until(|| parts("mailing") == json!([]));
    assert_eq!(parts("billing")[0]["suspended"], true);
    server.run("group continue billing --key acme").expect(0);
    drop(server);
    assert_splits_go_on(&fixture, [("billing", "jobs"), ("mailing", "jobs")]);
}
