//! The state topic of upstream mode as release 0.2.0 wrote it; `tests/released/make_state_topic.py` says what is in it.

use super::fixture::Fixture;
use super::stored_data::assert_splits_go_on_at;

#[test]
fn a_node_resumes_the_splits_marks_and_settings_of_the_release() {
    let fixture = Fixture::of(include_bytes!("../../released/state-topic-1.tar.gz"));
    let kafka = fixture.serve_with(&["elastic.mode=off"]);
    let start_node = || {
        let node = fixture.serve_in_front_of(&kafka);
        let mark = &fixture.expected["marks"]["steering"];
        assert_eq!(&node.api("groups/steering")["elastic"]["never_split"], mark);
        let setting = ("elastic.split.min.remaining".to_owned(), Some("100".to_owned()));
        assert!(node.settings(32, "analytics").contains(&setting));
        node
    };
    assert_splits_go_on_at(
        start_node,
        &fixture,
        [("analytics", "clicks"), ("reports", "clicks")],
    );
}
