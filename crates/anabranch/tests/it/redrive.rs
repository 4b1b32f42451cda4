//! `group redrive`, with letters that the tests write as the broker does.

use std::time::Duration;

use anabranch_peer::Connection;
use anabranch_testkit::Wait;
use anabranch_wire::ErrorCode;
use anabranch_wire::msg::describe_configs::DescribeConfigsResource;
use anabranch_wire::msg::offset_commit::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use anabranch_wire::msg::{DescribeConfigsRequest, OffsetCommitRequest};
use rdkafka::producer::{BaseRecord, Producer, ThreadedProducer};
use serde_json::{Value, json};

use crate::support::{Broker, Run};

/// The time of the records.
const THEN_MS: i64 = 1_700_000_000_000;

/// A broker whose group `g` has read the topic `t`.
struct Setup(Broker);

impl Setup {
    /// Writes these keys and values to `t`, which has one further setting.
    fn new(setting: &str, records: &[(&str, &str)]) -> Self {
        Self::on(Broker::start(), setting, records)
    }

    fn on(broker: Broker, setting: &str, records: &[(&str, &str)]) -> Self {
        let setup = Self(broker);
        setup.run("topic create dlq.t -p 1").expect(0);
        setup
            .run("group config g errors.deadletterqueue.topic.name=dlq.t")
            .expect(0);
        setup.create(setting, records);
        setup
    }

    fn create(&self, setting: &str, records: &[(&str, &str)]) {
        self.run(&format!("topic create t -p 1 -c retention.ms=-1 -c {setting}"))
            .expect(0);
        for (key, value) in records {
            self.produce("t", &json!({ "key": key, "value": value, "timestamp": THEN_MS }));
        }
        self.commit("g", "t", "");
    }

    fn run(&self, line: &str) -> Run {
        self.0.run(&Vec::from_iter(line.split(' ')))
    }

    fn produce(&self, topic: &str, record: &Value) {
        let args = ["produce", topic, "--input", "json", "-X", "compression.type=zstd"];
        self.0.run_with(&args, format!("{record}\n").as_bytes()).expect(0);
    }

    fn commit(&self, group: &str, topic: &str, metadata: &str) {
        let request = OffsetCommitRequest {
            group_id: group.into(),
            topics: vec![OffsetCommitRequestTopic {
                name: topic.into(),
                partitions: vec![OffsetCommitRequestPartition {
                    committed_metadata: Some(metadata.into()),
                    ..Default::default()
                }],
                ..Default::default()
            }],
            ..Default::default()
        };
        let response = Connection::open(&self.0.address, "test")
            .unwrap()
            .call(8, &request)
            .unwrap();
        assert_eq!(response.topics[0].partitions[0].error_code, 0);
    }

    /// Writes a letter for an offset of `t`, with a copy of this key and value, and with further headers.
    fn letter(&self, offset: i64, copy: Option<(&str, &str)>, more: &[(&str, &str)]) {
        let id = self.run("topic describe t --format json").json()[0]["id"].clone();
        let (offset, time) = (offset.to_string(), THEN_MS.to_string());
        let own = [
            ("topic", "t"),
            ("partition", "0"),
            ("offset", &offset),
            ("group", "g"),
            ("topic.id", id.as_str().unwrap()),
            ("timestamp", &time),
        ];
        let header =
            |(name, value): &(&str, &str)| json!({ "key": format!("__dlq.errors.{name}"), "value": value });
        let headers = Vec::from_iter(own.iter().chain(more).map(header));
        let (key, value) = copy.unzip();
        self.produce(
            "dlq.t",
            &json!({ "key": key, "value": value, "headers": headers }),
        );
    }

    /// Returns the records of a topic from an offset on.
    fn records(&self, topic: &str, from: i64) -> Vec<Value> {
        let read = self.run(&format!(
            "consume {topic} --from {from} --until-end --output json"
        ));
        Vec::from_iter(
            read.expect(0)
                .text()
                .lines()
                .map(|line| serde_json::from_str(line).unwrap()),
        )
    }

    fn values(&self, topic: &str, from: i64) -> String {
        let records = self.records(topic, from);
        records
            .iter()
            .map(|record| &record["value"].as_str().unwrap()[..1])
            .collect()
    }
}

const PLAIN: &str = "cleanup.policy=delete";
const ABCD: [(&str, &str); 4] = [("a", "1"), ("b", "2"), ("a", "3"), ("c", "4")];

fn with_four_letters(setting: &str) -> Setup {
    let setup = Setup::new(setting, &ABCD);
    for (offset, record) in (0..).zip(ABCD) {
        setup.letter(offset, (offset % 2 == 0).then_some(record), &[]);
    }
    setup
}

#[test]
fn filters_and_a_limit_leave_the_other_letters_for_later_and_each_record_goes_once_with_its_origin() {
    let setup = with_four_letters(PLAIN);
    setup.commit("audit", "t", "");
    let dry_run = setup.run("group redrive g --format json").expect(0).json();
    assert_eq!(dry_run["other_groups"], json!(["audit"]));
    for (options, values) in [
        ("--until -1h", ""),
        ("--key b", "2"),
        ("--topic t:0 --offset 1-2", "23"),
        ("--limit 1", "231"),
        ("--since -1h", "2314"),
        ("--topic t", "2314"),
    ] {
        setup
            .run(&format!("group redrive g --execute {options}"))
            .expect(0);
        assert_eq!(setup.values("t", 4), values, "{options}");
    }
    let record = &setup.records("t", 4)[0];
    let marks = record["headers"].as_array().unwrap().iter();
    let marks = Vec::from_iter(marks.map(|mark| mark["value"].as_str().unwrap()));
    assert_eq!(marks, ["g", "0:1", "t", "0", "1", &THEN_MS.to_string()]);
    assert!(record["timestamp"].as_i64().unwrap() > THEN_MS);
}

#[test]
fn an_interrupted_run_is_not_repeated() {
    let setup = with_four_letters(PLAIN);
    setup.run("group redrive g --execute --limit 2").expect(0);
    // The progress as it is when the run ends before it has stored the result of its write.
    setup.commit("g.redrive", "dlq.t", &format!("redrive - t 0 {THEN_MS}"));
    setup.run("group redrive g --execute").expect(0);
    assert_eq!(setup.values("t", 4), "1234");
}

#[test]
fn an_old_value_does_not_go_back_to_a_compacted_topic_but_can_go_elsewhere() {
    let setup = with_four_letters("cleanup.policy=compact");
    setup.produce("t", &json!({ "key": "c", "value": null }));
    let run = setup.run("group redrive g --execute").expect(1);
    assert_eq!(
        run.err.matches("is left: its topic is compacted").count(),
        2,
        "{}",
        run.err
    );
    assert_eq!(setup.values("t", 5), "23");
    setup.run("group redrive g --execute --to t").expect(2);
    setup.run("topic create retry -p 1").expect(0);
    setup.run("group redrive g --execute --to retry").expect(0);
    assert_eq!(setup.values("retry", 0), "14");
}

#[test]
fn nothing_goes_to_a_topic_that_was_created_again() {
    let setup = with_four_letters(PLAIN);
    setup.run("topic delete t").expect(0);
    setup.create(PLAIN, &ABCD);
    let run = setup.run("group redrive g --execute --skip-unsafe").expect(1);
    assert_eq!(run.err.matches("created again").count(), 4, "{}", run.err);
    setup.run("group redrive g --execute").expect(0);
    assert_eq!(setup.values("t", 4), "");
}

#[test]
fn a_record_that_fits_only_compressed_goes_back_and_one_that_does_not_fit_stops_no_other() {
    let large = "L".repeat(50_000);
    let noise =
        String::from_iter((0..4_000_u32).map(|n| n.wrapping_mul(n).wrapping_mul(2_654_435_761).to_string()));
    let setup = Setup::new(PLAIN, &[("a", &large), ("b", "2"), ("c", &noise)]);
    setup.run("topic alter t --set max.message.bytes=2000").expect(0);
    setup.letter(0, None, &[]);
    setup.letter(2, Some(("c", &noise)), &[]);
    setup.letter(1, None, &[]);
    for _ in 0..2 {
        let run = setup.run("group redrive g --execute").expect(1);
        assert!(
            run.err.contains("offset 1 of dlq.t-0 is left: it does not fit"),
            "{}",
            run.err
        );
        assert_eq!(setup.values("t", 3), "L2");
    }
}

#[test]
fn only_a_committed_record_goes_back() {
    let setup = Setup::new(PLAIN, &[]);
    let mut config = rdkafka::ClientConfig::new();
    config
        .set("bootstrap.servers", &setup.0.address)
        .set("transactional.id", "x");
    let producer: ThreadedProducer<_> = config.create().unwrap();
    let patience = Duration::from_secs(60);
    producer.init_transactions(patience).unwrap();
    for (offset, value) in [(0, "aborted"), (2, "committed"), (4, "open")] {
        producer.begin_transaction().unwrap();
        producer
            .send(BaseRecord::to("t").key("k").payload(value))
            .unwrap();
        producer.flush(patience).unwrap();
        match value {
            "aborted" => producer.abort_transaction(patience).unwrap(),
            "committed" => producer.commit_transaction(patience).unwrap(),
            _ => {}
        }
        setup.letter(offset, Some(("k", value)), &[("uncommitted", "true")]);
    }
    let run = setup.run("group redrive g --execute").expect(1);
    assert!(
        run.err.contains("was aborted") && run.err.contains("still open"),
        "{}",
        run.err
    );
    producer.abort_transaction(patience).unwrap();
    assert_eq!(setup.values("t", 4), "c");
}

/// It takes a minute, the shortest `offsets.retention.minutes`.
#[test]
fn the_progress_outlasts_the_retention_of_offsets() {
    let brief = [
        "--set=offsets.retention.minutes=1",
        "--set=offsets.retention.check.interval.ms=200",
    ];
    let kafka = Broker::start_with(&brief);
    let brokers = [
        Broker::start_with(&brief),
        Broker::start_with(&["--upstream", &kafka.address]),
    ];
    let setups = brokers.map(|broker| Setup::on(broker, PLAIN, &ABCD));
    for setup in &setups {
        for (offset, record) in (0..).zip(ABCD) {
            setup.letter(offset, Some(record), &[]);
        }
        setup.commit("g", "t", "");
        setup.run("group redrive g --execute --key a").expect(0);
        setup.commit("later", "t", "");
    }
    for setup in &setups {
        let wait = Wait::begin("the group `later` to expire").within(Duration::from_secs(600));
        while setup.run("group list").expect(0).text().contains("later") {
            wait.check();
            std::thread::sleep(Duration::from_secs(1));
        }
        setup.commit("g", "t", "");
        setup.run("group redrive g --execute").expect(0);
        assert_eq!(setup.values("t", 4), "1324");
    }
}

const ACLS: [&str; 2] = [
    "--set=authorizer.class.name=StandardAuthorizer",
    "--set=allow.everyone.if.no.acl.found=true",
];

#[test]
fn a_user_who_may_not_read_the_settings_of_a_topic_can_redrive_to_it_safely() {
    let kafka = Broker::start_with(&[]);
    let node = [
        "--upstream",
        &kafka.address,
        "--set=upstream.auth=service",
        ACLS[0],
        ACLS[1],
    ];
    for arguments in [&ACLS[..], &node] {
        let setup = Setup::on(Broker::start_with(arguments), "cleanup.policy=compact", &ABCD);
        for (offset, record) in (0..).zip(ABCD) {
            setup.letter(offset, Some(record), &[]);
        }
        setup
            .run("acl add --user * --operation write --topic t")
            .expect(0);
        let run = setup.run("group redrive g --execute").expect(1);
        assert!(run.err.contains("needs Read on topic \"t\""), "{}", run.err);

        setup.run("acl add --user * --operation read --topic t").expect(0);
        let run = setup.run("group redrive g --execute").expect(1);
        assert!(run.err.contains("is left: its topic is compacted"), "{}", run.err);
        assert_eq!(setup.values("t", 4), "234");

        // Any other request for these settings is denied, as on Kafka.
        for keys in [
            "cleanup.policy",
            "anabranch.redrive cleanup.policy elastic.mode max.message.bytes retention.ms",
        ] {
            let request = DescribeConfigsRequest {
                resources: vec![DescribeConfigsResource {
                    resource_type: 2,
                    resource_name: "t".into(),
                    configuration_keys: Some(keys.split(' ').map(str::to_owned).collect()),
                }],
                ..Default::default()
            };
            let mut connection = Connection::open(&setup.0.address, "test").unwrap();
            let response = connection.call(4, &request).unwrap();
            assert_eq!(
                response.results[0].error_code,
                ErrorCode::TopicAuthorizationFailed.code()
            );
        }
    }
}

#[test]
fn a_missing_permission_is_named() {
    let setup = Setup::on(Broker::start_with(&ACLS), PLAIN, &ABCD);
    setup.letter(0, Some(ABCD[0]), &[]);
    for (resource, needed) in [
        ("--group g", "DescribeConfigs on group \"g\""),
        ("--group g.redrive", "Read on group \"g.redrive\""),
        ("--topic dlq.t", "Read on topic \"dlq.t\""),
        ("--topic t", "Write on topic \"t\""),
    ] {
        let rule = format!("--user * --operation describe {resource}");
        setup.run(&format!("acl add {rule}")).expect(0);
        let run = setup.run("group redrive g --execute").expect(1);
        assert!(run.err.contains(needed), "{}", run.err);
        setup.run(&format!("acl delete {rule}")).expect(0);
    }
    setup.run("group redrive g --execute").expect(0);
    assert_eq!(setup.values("t", 4), "1");
}
