//! A stored directory with splits by ordering keys; `tests/released/make_format_8.py` says what is in it.

use super::fixture::Fixture;
use super::stored_data::assert_splits_go_on;

fn unpack() -> Fixture {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/released/format-8.tar.gz");
    Fixture::of(&std::fs::read(path).unwrap())
}

#[test]
fn splits_by_ordering_keys_go_on_with_exactly_their_uncommitted_records() {
    assert_splits_go_on(&unpack(), [("analytics", "rows"), ("reports", "rows")]);
}

#[test]
fn history_skip_and_explain_know_the_stored_ordering_key() {
    let fixture = unpack();
    let server = fixture.serve_with(&["elastic.order=key"]);
    // The record at offset 1982 has the id 42.
    for question in ["offset=1982", "key=42"] {
        let owners = server.api(&format!("groups/analytics/owners?{question}"));
        let terms = owners["partitions"][0]["terms"].as_array().unwrap();
        assert_eq!(terms.last().unwrap()["slot"], 796, "{owners}");
    }
    let skipped = server.run("group skip analytics rows:0 1982").expect(0).text();
    assert!(skipped.contains("ordering key \"42\" (key:/id)"), "{skipped}");
    assert_eq!(server.api("groups/analytics/ordering")["holds"], true);
    server
        .run("group config analytics elastic.order.by=header:id")
        .expect(0);
    assert_eq!(
        server.api("groups/analytics/ordering")["pending"][0]["split_by"],
        "key:/id"
    );
    let explained = server.run("group explain analytics").expect(0).text();
    assert!(explained.contains("does not hold yet in rows-0"), "{explained}");
}
