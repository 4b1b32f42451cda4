//! The stored state of upstream mode; `make_state_topic.py` and `make_shards_topic.py` in `tests/released` say what is in it.

use anabranch_testkit::Wait;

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

#[test]
fn a_node_resumes_the_splits_of_two_nodes_that_shared_the_work() {
    let fixture = Fixture::of(include_bytes!("../../released/shards-topic-1.tar.gz"));
    let kafka = fixture.serve_with(&["elastic.mode=off"]);
    let start_node = || {
        let node = fixture.serve_in_front_of(&kafka);
        Wait::begin("the node to have both groups in one shard").until(|| {
            node.api("cluster")["shards"].as_array().unwrap().len() <= 1
                && node.get("/api/v1/groups/analytics").is_some()
                && node.get("/api/v1/groups/reports").is_some()
        });
        let setting = ("elastic.split.min.remaining".to_owned(), Some("100".to_owned()));
        assert!(node.settings(32, "reports").contains(&setting));
        node
    };
    assert_splits_go_on_at(
        start_node,
        &fixture,
        [("analytics", "clicks"), ("reports", "refunds")],
    );
}
