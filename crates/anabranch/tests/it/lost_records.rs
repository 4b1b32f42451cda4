//! The broker's log names the records that a split group has lost.

use anabranch_peer::{Connection, Member};
use anabranch_wire::msg::DeleteRecordsRequest;
use anabranch_wire::msg::delete_records::{DeleteRecordsPartition, DeleteRecordsTopic};
use tempfile::TempDir;

use crate::support::{run_with, serve};
use crate::switching_off::work_until;

#[test]
fn a_deletion_that_overtakes_slices_is_logged_on_the_embedded_log() {
    let data = TempDir::new().unwrap();
    let (process, started) = serve(data.path(), &[]);
    let address = started["kafka"][0]["address"].as_str().unwrap();
    let run = |line: &str, input: &[u8]| {
        let words = line.split(' ').chain(["--bootstrap", address]);
        run_with(&Vec::from_iter(words), input).expect(0)
    };
    run("topic create jobs -p 1", b"");
    run("produce jobs", b"a job\n");
    run("group reset billing --topic jobs --to-latest --execute", b"");
    run("group enable billing --standing --accept missing-keys", b"");
    let mut members = ["one", "two"].map(|id| Member::connect(address, "billing", "jobs", id).unwrap());
    work_until(&mut members, "the split", || {
        let text = run("group explain billing", b"").text();
        text.contains("jobs-0 is split among 2 members")
    });
    run("produce jobs", "a job\n".repeat(100).as_bytes());
    let request = DeleteRecordsRequest {
        topics: vec![DeleteRecordsTopic {
            name: "jobs".to_owned(),
            partitions: vec![DeleteRecordsPartition {
                partition_index: 0,
                offset: 101,
            }],
        }],
        timeout_ms: 30_000,
    };
    let deleted = Connection::open(address, "tool").unwrap().call(1, &request);
    assert_eq!(deleted.unwrap().topics[0].partitions[0].error_code, 0);
    process.signal("-TERM");
    drop(members);
    let (_, log) = process.end();
    assert!(log.contains("about 100 records of jobs-0 are lost"), "{log}");
}
