//! The upgrade from data formats 1 and 2, and a stored directory with what format 2 adds;
//! `tests/released/make_format_2.py` says what is in it.

use std::collections::BTreeSet;
use std::fs;

use super::fixture::{Fixture, elements, text};
use super::stored_data::{assert_contains, assert_splits_go_on};

fn unpack() -> Fixture {
    Fixture::of(include_bytes!("../../released/format-2.tar.gz"))
}

fn has_format(fixture: &Fixture, version: u32) -> bool {
    let meta = fs::read_to_string(fixture.path("data/META")).unwrap();
    meta.contains(&format!("\nformat.version={version}\n"))
}

#[test]
fn the_first_start_upgrades_the_directory_but_not_the_slot_rule_of_its_splits() {
    let fixture = Fixture::unpack();
    assert!(has_format(&fixture, 1));
    let server = fixture.serve();
    assert!(has_format(&fixture, 7));
    server.stop();

    let server = fixture.serve();
    let slots = |group: &str| {
        let found = server.api(&format!("topics/clicks/messages?offset=0&limit=20&group={group}"));
        let slots = elements(&found["messages"])
            .iter()
            .map(|message| message["slot"].as_u64());
        slots.collect::<BTreeSet<_>>().len()
    };
    assert_eq!(slots("analytics"), 1, "these records came in one batch");
    assert_eq!(slots("a-new-group"), 20);
}

#[test]
fn splits_by_offset_go_on_with_exactly_their_uncommitted_records() {
    let fixture = unpack();
    assert!(has_format(&fixture, 2));
    assert_splits_go_on(&fixture, [("analytics", "clicks"), ("reports", "clicks")]);
    assert!(has_format(&fixture, 7));
}

#[test]
fn decisions_and_marks_are_there_also_after_a_restart() {
    let fixture = unpack();
    let stored = &fixture.expected["decisions"];
    assert!(
        elements(stored)
            .iter()
            .any(|decision| decision["kind"] == "split")
    );
    let reason = text(&fixture.expected["marks"]["steering"]);
    // The second start reads them from a snapshot.
    for _ in 0..2 {
        let server = fixture.serve();
        let log = server.api("decisions?limit=1000");
        let decided = elements(&log["decisions"])
            .iter()
            .filter(|decision| decision["outcome"] == "decided");
        assert_contains(
            &decided.take(elements(stored).len()).cloned().collect(),
            stored,
            "decisions",
        );
        assert_eq!(server.api("groups/steering")["elastic"]["never_split"], reason);
        let described = server.run("group describe steering").expect(0).err;
        assert!(
            described.contains(reason) && described.contains("group resume steering"),
            "{described}"
        );
        server.stop();
    }
    let server = fixture.serve();
    let refused = server.run("group enable steering").expect(1).err;
    assert!(
        refused.contains("[marked] ") && refused.contains(reason),
        "{refused}"
    );
    let signs = server.api("groups/steering/signs");
    assert!(
        elements(&signs["lasting_signs"])
            .iter()
            .any(|sign| sign["kind"] == "marked"),
        "{signs}"
    );
    server.run("group resume steering").expect(0);
    assert_eq!(server.api("groups/steering")["elastic"].get("never_split"), None);
}
