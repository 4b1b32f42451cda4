//! A stored directory in the middle of two deferrals; `tests/released/make_format_9.py` says what is in it.

use super::fixture::Fixture;
use super::stored_data::assert_splits_go_on;

fn unpack() -> Fixture {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/released/format-9.tar.gz");
    Fixture::of(&std::fs::read(path).unwrap())
}

#[test]
fn deferrals_go_on_with_exactly_their_uncommitted_records() {
    assert_splits_go_on(&unpack(), [("analytics", "rows"), ("reports", "rows")]);
}

#[test]
fn the_boundaries_and_keepers_are_known_and_the_history_names_no_owner_of_a_key() {
    let fixture = unpack();
    let server = fixture.serve();
    for (group, boundary) in [("analytics", 1_500), ("reports", 1_800)] {
        let deferral = server.api(&format!("groups/{group}/deferral"));
        assert_eq!(deferral["keepers"], 1, "{deferral}");
        assert_eq!(deferral["partitions"][0]["boundary"], boundary, "{deferral}");
    }
    for question in ["offset=10", "offset=1510", "key=key-7"] {
        let owners = server.api(&format!("groups/analytics/owners?{question}"));
        let answer = owners["partitions"][0]["text"].as_str().unwrap();
        assert!(answer.contains("while the group deferred"), "{answer}");
    }
}
