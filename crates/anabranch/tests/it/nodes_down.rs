//! A split group whose nodes are dead, and that has stored a slice offset in Kafka.

use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::thread::spawn;

use anabranch_peer::Member;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::support::{Run, run_with, serve};
use crate::switching_off::work_until;

/// The broker that stands in for Kafka stores no slice offset. So a proxy shows this committed offset as one.
const STAND_IN: i64 = 2_989;
const SLICE_OFFSET: i64 = (1 << 46) + STAND_IN;

fn proxy(listener: &TcpListener, broker: &str) -> io::Result<()> {
    for client in listener.incoming().take(10_000) {
        let mut client = client?;
        let mut server = TcpStream::connect(broker)?;
        let mut requests = client.try_clone()?;
        let mut forwarded = server.try_clone()?;
        spawn(move || {
            drop(io::copy(&mut requests, &mut forwarded));
            forwarded.shutdown(Shutdown::Both)
        });
        spawn(move || while pass_response(&mut server, &mut client).is_ok() {});
    }
    Ok(())
}

fn pass_response(server: &mut TcpStream, client: &mut TcpStream) -> io::Result<()> {
    let mut length = [0; 4];
    server.read_exact(&mut length)?;
    let mut body = vec![0; u32::from_be_bytes(length) as usize];
    server.read_exact(&mut body)?;
    // In an OffsetFetch response: the offset, no leader epoch, and empty metadata.
    let wanted = [&STAND_IN.to_be_bytes()[..], &[0xff; 4], &[1]].concat();
    if let Some(at) = body.windows(wanted.len()).position(|bytes| bytes == wanted) {
        body[at..at + 8].copy_from_slice(&SLICE_OFFSET.to_be_bytes());
    }
    client.write_all(&[&length[..], &body].concat())
}

fn address(started: &Value) -> String {
    started["kafka"][0]["address"].as_str().unwrap().to_owned()
}

fn cli(broker: &str, line: &str, input: &str) -> Run {
    run_with(
        &Vec::from_iter(line.split(' ').chain(["-b", broker])),
        input.as_bytes(),
    )
}

#[test]
fn a_slice_offset_in_kafka_is_reported_and_a_rewind_brings_the_skipped_records_back() {
    let data = TempDir::new().unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let kafka = &listener.local_addr().unwrap().to_string();
    let (_kafka, started) = serve(
        &data.path().join("kafka"),
        &["--advertise", kafka, "--set", "elastic.mode=off"],
    );
    let http = started["http"].as_str().unwrap().to_owned();
    spawn(move || proxy(&listener, &address(&started)));
    let reset = |to: i64| {
        cli(
            kafka,
            &format!("group reset g --topic t --to-offset {to} --execute"),
            "",
        )
        .expect(0)
    };
    let release = |flags: &str| cli(kafka, &format!("group release g --upstream {kafka} {flags}"), "");
    cli(kafka, "topic create t -p 1", "").expect(0);
    cli(kafka, "produce t", &"a\n".repeat(100)).expect(0);
    reset(100);
    assert!(release("--rewind").expect(1).err.contains("found no position"));

    let start_node = || {
        serve(
            &data.path().join("node"),
            &["--upstream", kafka, "--set", "upstream.name=eu"],
        )
    };
    let members_at = |node: &str| ["one", "two"].map(|id| Member::connect(node, "g", "t", id).unwrap());
    let (process, started) = start_node();
    let node = &address(&started);
    cli(
        node,
        "group enable g --standing --accept missing-keys --timeout 60s",
        "",
    )
    .expect(0);
    cli(kafka, "produce t", "a\n").expect(0);
    let mut members = members_at(node);
    work_until(&mut members, "the split", || {
        cli(node, "group explain g", "").text().contains("split among 2")
    });
    assert!(release("--rewind").expect(1).err.contains("is running"));
    drop(process);
    cli(kafka, "produce t", &"a\n".repeat(3_899)).expect(0);
    assert!(
        release("--format text")
            .expect(0)
            .text()
            .contains("records are lost")
    );

    reset(STAND_IN);
    let expected = json!([{"group": "g", "topic": "t", "partition": 0, "offset": SLICE_OFFSET}]);
    assert_eq!(
        release("--format json").expect(0).json()["slice_offsets"],
        expected
    );
    for line in [
        "advise g --watch 1s".to_owned(),
        format!("doctor --upstream {kafka} --listen {node} --http none --admin {http}"),
        format!("group release g --upstream {kafka}"),
    ] {
        let text = cli(kafka, &line, "").text();
        assert!(
            text.contains(&format!("slice offset {SLICE_OFFSET} in Kafka for t-0")),
            "{line}: {text}"
        );
    }

    // A consumer with `latest` has gone to the end.
    reset(4_000);
    let mut direct = [Member::connect(kafka, "g", "t", "direct").unwrap()];
    work_until(&mut direct, "the refusal", || {
        release("--rewind --dry-run")
            .err
            .contains("stop all its consumers")
    });
    let [direct] = direct;
    direct.leave().unwrap();
    release("--rewind --deployment us").expect(1);
    for (flags, from) in [("--dry-run ", 4_000), ("", 4_000), ("--deployment eu ", 101)] {
        let done = release(&format!("--rewind {flags}--format json"))
            .expect(0)
            .json();
        let step = &done["partitions"][0];
        assert_eq!(
            json!([
                done["deployment"],
                step["from"],
                step["to"],
                step["repeated_records_max"]
            ]),
            json!(["eu", from, 101, from - 101])
        );
    }

    // A node that returns takes the split's word, not the slice offset's.
    reset(STAND_IN);
    let (_process, started) = start_node();
    let node = &address(&started);
    cli(node, "group describe g --timeout 60s", "").expect(0);
    work_until(&mut members_at(node), "a log offset in Kafka", || {
        let report = cli(kafka, "advise g --watch 1s --format json", "")
            .expect(0)
            .json();
        report["slice_offsets"] == json!([])
    });
}
