//! A stored directory with a suspended key; `tests/released/make_format_10.py` says what is in it.

use serde_json::json;

use super::fixture::Fixture;
use super::stored_data::assert_splits_go_on;

const GROUPS: [(&str, &str); 2] = [("billing", "jobs"), ("mailing", "jobs")];

fn unpack() -> Fixture {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/released/format-10.tar.gz");
    Fixture::of(&std::fs::read(path).unwrap())
}

#[test]
fn the_brakes_hold_and_the_committed_offset_stays_at_the_suspended_key() {
    let fixture = unpack();
    let server = fixture.serve();
    for (group, _) in GROUPS {
        let brakes = server.run(&format!("group limit {group} --format json"));
        let parts = brakes.expect(0).json()["parts"].clone();
        let key = json!({"key": "acme", "suspended": true, "stopped": true, "records_per_second": null});
        assert_eq!(parts[0], key, "{parts}");
        assert_eq!(parts[1]["records_per_second"] == 5_000, group == "billing");
        let described = server.api(&format!("groups/{group}"));
        assert_eq!(described["partitions"][0]["committed"], 0, "{described}");
    }
}

#[test]
fn a_continued_key_gets_exactly_its_records() {
    let fixture = unpack();
    let server = fixture.serve();
    for (group, _) in GROUPS {
        server
            .run(&format!("group continue {group} --key acme"))
            .expect(0);
    }
    drop(server);
    assert_splits_go_on(&fixture, GROUPS);
}
