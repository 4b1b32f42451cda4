//! `anabranch advise` against a running broker.

use serde_json::json;

use crate::support::{Broker, Run, finish, program, serve};

/// Runs a command line, whose arguments are separated by spaces.
fn cli(address: &str, line: &str, input: &str) -> Run {
    finish(
        program().args(line.split(' ')).args(["-b", address]),
        input.as_bytes(),
    )
}

#[test]
fn it_names_hot_keys_and_obstacles_and_changes_nothing() {
    let broker = Broker::start();
    let (address, name) = (&broker.address, broker.name("advised"));
    let run = |line: String| cli(address, &line, "").expect(0);
    run(format!(
        "topic create {name} -p 1 -c cleanup.policy=compact -c min.compaction.lag.ms=3600000"
    ));
    let records: String = (0..500).map(|n| format!("big\x1b:a\nk{n}:b\n")).collect();
    cli(
        address,
        &format!("produce {name} --input kv -X compression.codec=zstd"),
        &records,
    )
    .expect(0);
    run(format!("consume {name} -g {name} --from start -n 200"));
    let state = || run(format!("group describe {name} --format json")).json();
    let before = state();

    let report = run(format!(
        "advise {name} --watch 1s --rate 2 --members 8 --format json"
    ))
    .json();
    let group = &report["groups"][0];
    assert_eq!(
        json!([group["verdict"], group["lag"]]),
        json!(["no_members", 800])
    );
    let violations = Vec::from_iter(
        anabranch_server::admin::checklist::ITEMS
            .iter()
            .map(|item| item.violation),
    );
    assert_eq!(report["check_in_code"], json!(violations));
    let hot = &group["partitions"][0]["hot_keys"][0];
    assert_eq!(json!([hot["key"], hot["fraction"]]), json!(["big\x1b", 0.5]));
    let row = &group["estimates"][1];
    assert_eq!(
        json!([row["unsplit_ms"], row["unordered_ms"]]),
        json!([400_000, 54_000])
    );
    assert!(
        (204_000..206_000).contains(&row["split_ms"].as_u64().unwrap()),
        "{row}"
    );

    let partly = cli(address, &format!("advise {name} absent --watch 1s"), "").expect(3);
    let text = partly.text();
    assert!(partly.err.contains("no group \"absent\""), "{}", partly.err);
    assert!(
        text.contains("is compacted") && text.contains("50 %") && !text.contains('\x1b'),
        "{text}"
    );
    let unread = run("advise --watch 1s --sample-bytes 0 --format json".to_owned()).json();
    assert_eq!(unread["sampled_bytes"], 0);
    assert_eq!(state(), before);
}

#[test]
fn a_node_explains_a_group_that_only_its_cluster_knows() {
    let cluster = Broker::start();
    let name = cluster.name("direct");
    for line in [
        "topic create N -p 1",
        "produce N",
        "consume N -g N --from start -n 10",
    ] {
        cli(&cluster.address, &line.replace('N', &name), &"a\n".repeat(100)).expect(0);
    }
    let data = tempfile::TempDir::new().unwrap();
    let (_node, started) = serve(data.path(), &["--upstream", &cluster.address]);
    let node = started["kafka"][0]["address"].as_str().unwrap();
    // It is served once the node owns its shard.
    cli(node, &format!("group describe {name} --timeout 60s"), "").expect(0);
    let report = cli(node, &format!("group explain {name} --format json"), "")
        .expect(0)
        .json();
    assert_eq!(
        report["groups"][0]["partitions"][0]["sampled_records"], 90,
        "{report}"
    );
    cli(node, "group explain absent", "").expect(3);
}
