//! A suspension that outlasts the retention costs only the records of its key.

use super::{KEYS, Tenants, cli, has};

/// Makes all records so old that retention is about to delete them.
fn shorten_retention(broker: &str) {
    cli(broker, "topic alter jobs --set retention.ms=2", "").expect(0);
}

#[test]
fn the_others_pass_a_record_without_a_key_before_it_expires() {
    for at_node in [false, true] {
        let mut tenants = Tenants::start(at_node);
        tenants.suspend_acme();
        cli(&tenants.kafka, "produce jobs", "a stray job\n").expect(0);
        tenants.produce();
        tenants.work_until("the wait at the record", |tenants| {
            let explained = cli(&tenants.broker, "group explain g", "");
            explained.text().contains("jobs-0 at offset 40")
        });
        assert_eq!(tenants.processed.len(), 35);
        shorten_retention(&tenants.broker);
        tenants.work_until("the other keys", |tenants| tenants.processed.len() >= 51);
        assert_eq!(tenants.processed[35], "", "the stray job comes first");
        tenants.produce();
        tenants.work_until("the later records", |tenants| tenants.processed.len() >= 66);
        assert_eq!(KEYS.map(|key| tenants.count(key)), [20, 20, 5, 20]);
        let history = tenants.run("group history g").expect(0).text();
        has(&history, "about 10 records of jobs-0 are lost");
        let explained = tenants.run("group explain g").text();
        assert!(!explained.contains("at offset 40"), "{explained}");

        tenants.run("group continue g --key acme").expect(0);
        tenants.work_until("the key's later records", |tenants| tenants.count("acme") >= 10);
        assert_eq!(tenants.processed.len(), 71);
    }
}

#[test]
fn the_way_back_to_kafka_passes_only_expiring_records_of_the_suspended_key() {
    for (is_expiring, offset) in [(false, 20), (true, 40)] {
        let mut tenants = Tenants::start(true);
        tenants.suspend_acme();
        for member in tenants.members.drain(..) {
            member.leave().unwrap();
        }
        tenants.produce();
        let node = tenants.brokers.pop().unwrap();
        node.signal("-TERM");
        node.end();
        if is_expiring {
            shorten_retention(&tenants.kafka);
        }
        let release = format!("group release g --upstream {}", tenants.kafka);
        cli(&tenants.kafka, &release, "").expect(0);
        let plan = "group reset g --topic jobs --to-earliest --format json";
        let plan = cli(&tenants.kafka, plan, "").expect(0).json();
        assert_eq!(plan["partitions"][0]["current_offset"], offset, "{plan}");
    }
}
