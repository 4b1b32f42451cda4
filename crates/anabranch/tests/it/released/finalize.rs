//! What a release has stored stays at its format until `cluster finalize`.

use serde_json::json;

use super::fixture::{Fixture, Server};

fn assert_format(server: &Server, current: u32) {
    let described = server.run("cluster --format json").expect(0).json();
    assert_eq!(
        described["data_format"],
        json!({ "current": current, "supported": 11 })
    );
}

fn assert_only_finalize_raises(stored: u32, start: impl Fn() -> Server) {
    start().stop();
    let server = start();
    assert_format(&server, stored);
    for words in [&format!("from {stored} to 11"), "already 11"] {
        assert!(server.run("cluster finalize").expect(0).text().contains(words));
        assert_format(&server, 11);
    }
    server.stop();
    assert_format(&start(), 11);
}

#[test]
fn a_data_directory_keeps_its_format_until_it_is_finalized() {
    let fixture = Fixture::of(include_bytes!("../../released/format-7.tar.gz"));
    assert_only_finalize_raises(7, || fixture.serve());
    let fixture = Fixture::of(include_bytes!("../../released/format-8.tar.gz"));
    assert_only_finalize_raises(8, || fixture.serve());
    let fixture = Fixture::of(include_bytes!("../../released/format-9.tar.gz"));
    assert_only_finalize_raises(9, || fixture.serve());
    let fixture = Fixture::of(include_bytes!("../../released/format-10.tar.gz"));
    assert_only_finalize_raises(10, || fixture.serve());
}

#[test]
fn a_shards_topic_keeps_its_format_until_it_is_finalized() {
    let fixture = Fixture::of(include_bytes!("../../released/shards-topic-1.tar.gz"));
    let kafka = fixture.serve_with(&["elastic.mode=off"]);
    assert_only_finalize_raises(7, || fixture.serve_in_front_of(&kafka));
}
