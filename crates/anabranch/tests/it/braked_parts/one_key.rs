//! A brake touches one key: its reset, its end, its limit, and a record without any key beside it.

use serde_json::json;

use super::{KEYS, Tenants, cli, has};

#[test]
fn a_reset_discards_or_replays_one_key_and_not_its_neighbour() {
    for at_node in [false, true] {
        let mut tenants = Tenants::start(at_node);
        tenants.join(["one", "two"]);
        tenants.work_until("the first records", |tenants| tenants.processed.len() == 20);
        let discard = "group reset g --key t002 --to-latest --format json";
        has(&tenants.run(discard).expect(1).err, "it is not suspended");
        tenants.run("group suspend g --key t002").expect(0);
        tenants.produce();
        for line in [discard.to_owned(), format!("{discard} --execute")] {
            let plan = tenants.run(&line).expect(0).json();
            let step = &plan["partitions"][0];
            assert_eq!(
                [&step["skipped_records"], &step["repeated_records"]],
                [5, 0],
                "{plan}"
            );
        }
        tenants.run("group continue g --key t002").expect(0);
        tenants.produce();
        tenants.work_until("the third records", |tenants| tenants.processed.len() >= 55);
        assert_eq!(KEYS.map(|key| tenants.count(key)), [10, 15, 15, 15]);

        tenants.run("group suspend g --key t166").expect(0);
        let replay =
            "group reset g --key t166 --topic jobs:0 --to-datetime 2001-01-01T00:00 --execute --format json";
        assert_eq!(
            tenants.run(replay).expect(0).json()["partitions"][0]["repeated_records"],
            15
        );
        tenants.run("group continue g --key t166").expect(0);
        tenants.work_until("the replay", |tenants| tenants.processed.len() >= 70);
        assert_eq!(KEYS.map(|key| tenants.count(key)), [10, 30, 15, 15]);
        let history = tenants.run("group history g").expect(0).text();
        has(&history, "an operator has reset a key in jobs-0 to offset 40");
        assert!(!history.contains("t002"), "{history}");
    }
}

#[test]
fn a_suspension_shows_its_end_and_ends_by_itself_also_at_the_next_node() {
    for at_node in [false, true] {
        let mut tenants = Tenants::start(at_node);
        tenants.join(["one", "two"]);
        tenants.work_until("the first records", |tenants| tenants.processed.len() == 20);
        has(
            &tenants.run("group suspend g --for 5ms").expect(1).err,
            "from 1 s to 366 days",
        );
        let end = "The suspension of key \"acme\" ends at 2";
        has(
            &tenants
                .run("group suspend g --key acme --for 1h")
                .expect(0)
                .text(),
            end,
        );
        has(&tenants.run("group explain g").text(), end);
        let history = tenants.run("group history g").expect(0).text();
        has(&history, "an operator has suspended a key until 2");
        tenants.run("group suspend g --key acme").expect(0);
        assert_eq!(tenants.parts()[0]["until_ms"], json!(null));
        for member in tenants.members.drain(..) {
            member.leave().unwrap();
        }
        tenants.produce();
        for part in ["", " --key acme", " --topic jobs"] {
            // It may end before the command has seen it stop.
            tenants.run(&format!("group suspend g --for 2s --wait 0s{part}"));
        }
        if at_node {
            tenants.restart_node();
        }
        tenants.join(["three", "four"]);
        tenants.work_until("all records", |tenants| tenants.processed.len() == 40);
        assert_eq!(tenants.parts(), json!([]));
        let history = tenants.run("group history g").expect(0).text();
        assert!(
            at_node || history.contains("the broker has continued the group after a suspension until 2"),
            "{history}"
        );
    }
}

#[test]
fn a_record_without_a_key_is_named_and_one_skip_frees_the_others() {
    for at_node in [false, true] {
        let mut tenants = Tenants::start(at_node);
        tenants.suspend_acme();
        cli(&tenants.kafka, "produce jobs", "a stray job\n").expect(0);
        tenants.produce();
        tenants.work_until("the wait at the record", |tenants| {
            cli(&tenants.broker, "group explain g", "")
                .text()
                .contains("jobs-0 at offset 40")
        });
        assert_eq!(tenants.processed.len(), 35);
        has(
            &tenants.run("group suspend g --key t001").expect(1).err,
            "1 record without a key",
        );
        tenants.run("group skip g jobs:0 40").expect(0);
        tenants.work_until("the other keys", |tenants| tenants.processed.len() >= 50);
        assert_eq!(KEYS.map(|key| tenants.count(key)), [15, 15, 5, 15]);
        if at_node {
            // The next node searches for barriers from the suspended key on, and meets the skipped record again.
            for member in tenants.members.drain(..) {
                member.leave().unwrap();
            }
            tenants.restart_node();
            tenants.join(["three", "four"]);
        }
        tenants.produce();
        tenants.work_until("the later records", |tenants| tenants.processed.len() >= 65);
        tenants.continue_acme(20);
    }
}

#[test]
fn a_limit_slows_no_other_key_even_if_one_member_is_left() {
    let mut tenants = Tenants::start(false);
    tenants.join(["one", "two"]);
    tenants.work_until("the first records", |tenants| tenants.processed.len() == 20);
    let limit = "group limit g --key acme --records-per-second 1";
    tenants.run("group limit g --slices-max 1").expect(0);
    has(&tenants.run(limit).expect(1).err, "`elastic.slices.max` is 1");
    tenants.run("group limit g --slices-max none").expect(0);
    tenants.run(limit).expect(0);
    tenants.members.pop().unwrap().leave().unwrap();
    // Under the limit these would take longer than any test may.
    cli(
        &tenants.kafka,
        "produce jobs --input kv",
        &"t001:a job\n".repeat(2_000),
    )
    .expect(0);
    tenants.work_until("the other key", |tenants| tenants.count("t001") == 2_005);
    has(
        &tenants.run("group limit g").expect(0).text(),
        "in 1 partition a limited key shares its member",
    );
}
