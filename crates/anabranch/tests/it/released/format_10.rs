//! A stored directory with a suspended key; `tests/released/make_format_10.py` says what is in it.

use serde_json::json;

use super::fixture::Fixture;
use super::stored_data::assert_splits_go_on;
use crate::support::finish;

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

#[test]
fn a_key_with_a_neighbour_is_rejected_until_the_upgrade_is_finalized() {
    let fixture = unpack();
    let server = fixture.serve();
    let run = |line: &str, input: &str| finish(server.program().args(line.split(' ')), input.as_bytes());
    // These have the same slot.
    let records = ["t002", "t166"].map(|tenant| json!({"value": "a job", "headers": {"tenant": tenant}}));
    run(
        "produce jobs --input json",
        &format!("{}\n{}\n", records[0], records[1]),
    )
    .expect(0);
    let file = "[groups.mailing]\n'elastic.mode' = 'slices'\n'elastic.order' = 'key'\n\
                'elastic.order.by' = 'header:tenant'\n'elastic.brakes.keys' = 't002=9'";
    // A suspension would wait for the stored members.
    let limit = "group limit billing --key t002 --records-per-second 9";
    let commands = [(limit, ""), ("group apply -", file)];
    for (line, input) in commands {
        let error = run(line, input).expect(1).err;
        assert!(error.contains("has the same slot as \"t166\""), "{error}");
        assert!(error.contains("until `anabranch cluster finalize`"), "{error}");
    }
    server.run("cluster finalize").expect(0);
    for (line, input) in commands {
        run(line, input).expect(0);
    }
}
