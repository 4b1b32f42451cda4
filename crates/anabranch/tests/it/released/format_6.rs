//! A stored directory with the starts of partitions without a commit; `tests/released/make_format_6.py` says what is in it.

use anabranch_wire::msg::ListOffsetsRequest;
use anabranch_wire::msg::list_offsets::{ListOffsetsPartition, ListOffsetsTopic};

use super::fixture::{Fixture, Server};

/// Looks up the end of partition 1, with the client id of the stored members.
fn end_of(server: &Server, topic: &str) -> i64 {
    let request = ListOffsetsRequest {
        replica_id: -1,
        topics: vec![ListOffsetsTopic {
            name: topic.to_owned(),
            partitions: vec![ListOffsetsPartition {
                partition_index: 1,
                timestamp: -1,
                ..Default::default()
            }],
        }],
        ..Default::default()
    };
    server.connect().call(5, &request).unwrap().topics[0].partitions[0].offset
}

#[test]
fn members_begin_where_they_began_until_they_have_left() {
    let fixture = Fixture::of(include_bytes!("../../released/format-6.tar.gz"));
    let server = fixture.serve();
    for name in ["old", "new"] {
        assert_eq!(end_of(&server, name), 7, "{name}");
        server.remove_members(name);
        assert_eq!(end_of(&server, name), 9, "{name}");
    }
}
