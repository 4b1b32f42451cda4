//! The verdicts and their words. The crate `anabranch-advice` tests the figures.

use anabranch_advice::survey::{Evidence, Log, Survey};
use anabranch_advice::{Fetched, History, KEY_SCHEMA_HEADER, Partition};
use anabranch_core::elastic::{Sign, SignKind};
use anabranch_wire::batch::BatchBuilder;

use super::advice::{DrainTime, Verdict};
use super::transactions::{OpenTransaction, OpenTransactions};
use super::watch::WatchedGroup;
use super::*;
use crate::client::{GroupDescription, GroupMember, SHARE, STREAMS, TopicPartition};

/// Returns a group whose partitions are dealt to its members in turn.
fn group(members: usize, partitions: usize) -> GroupDescription {
    let mut group = GroupDescription {
        group: "billing".to_owned(),
        kind: "Classic".to_owned(),
        members: vec![GroupMember::default(); members],
        ..GroupDescription::default()
    };
    for index in (0..partitions).filter(|_| members > 0) {
        group.members[index % members].assignment.push(TopicPartition {
            topic: "orders".to_owned(),
            partition: index as i32,
        });
    }
    group
}

/// Advises after 100 s. Each partition has 50,000 records, which are committed at its rate.
fn advise_with(description: GroupDescription, rates: &[i64], key: fn(u64) -> u64) -> Advice {
    advise_beside(&OpenTransactions::default(), description, rates, key)
}

fn advise_beside(
    transactions: &OpenTransactions,
    description: GroupDescription,
    rates: &[i64],
    key: fn(u64) -> u64,
) -> Advice {
    let flows = (0..)
        .zip(rates)
        .map(|(index, rate)| flow("orders", index, 50_000, 0, *rate));
    advise_on(transactions, description, &Vec::from_iter(flows), key)
}

/// A partition, with the records that it has at first, and those that arrive and are committed in a second.
struct Flow {
    at: Partition,
    lag: i64,
    arrivals: i64,
    rate: i64,
}

fn flow(topic: &str, index: i32, lag: i64, arrivals: i64, rate: i64) -> Flow {
    let topic = topic.to_owned();
    Flow {
        at: Partition { topic, index },
        lag,
        arrivals,
        rate,
    }
}

fn advise_flows(description: GroupDescription, flows: &[Flow]) -> Advice {
    advise_on(&OpenTransactions::default(), description, flows, |offset| offset)
}

fn advise_on(
    transactions: &OpenTransactions,
    description: GroupDescription,
    flows: &[Flow],
    key: fn(u64) -> u64,
) -> Advice {
    let mut history = History {
        times: (0..=100).map(f64::from).collect(),
        ..History::default()
    };
    let mut watched = WatchedGroup::default();
    watched.describe(0, description);
    for Flow {
        at,
        lag,
        arrivals,
        rate,
    } in flows
    {
        for second in 0..=100 {
            let log = history.logs.entry(at.clone()).or_default();
            log.ends.record(second, lag + arrivals * second as i64);
            let commits = watched.history.commits.entry(at.clone()).or_default();
            commits.record(second, rate * second as i64);
        }
    }
    let fetch = |(_, from): &(Partition, u64)| {
        let mut batch = BatchBuilder::new();
        batch.base_offset(*from as i64);
        for offset in *from..from + 64 {
            batch.append(0, Some(key(offset).to_string().as_bytes()), None, &[]);
        }
        Ok(Fetched {
            batches: batch.finish().unwrap().to_vec(),
            aborted: Vec::new(),
        })
    };
    let load = |samples: &Samples| GroupLoad::of(&history, &watched.history, None, samples);
    let samples = Samples::take(
        &[load(&Samples::default())],
        &OrderBy::default(),
        64 << 20,
        |places, _| Some(places.iter().map(fetch).collect()),
    );
    let advisor = Advisor {
        options: &Options::default(),
        samples: &samples,
        order_by: &OrderBy::default(),
        given: &OrderBy::default(),
        transactions,
        catalog: &Catalog::default(),
        registry: None,
        bootstrap: "kafka:1",
        has_properties: false,
        is_anabranch: false,
    };
    advisor.advise(&watched, &load(&samples))
}

fn uniform(description: GroupDescription, rates: &[i64]) -> Advice {
    advise_with(description, rates, |offset| offset)
}

#[test]
fn a_gain_names_the_wait_of_the_partitions_that_keep_up() {
    let flows = [flow("orders", 0, 50_000, 0, 100), flow("orders", 1, 0, 2, 2)];
    let advice = advise_flows(group(2, 2), &flows);
    assert_eq!(advice.verdict, Verdict::Gains);
    let wait = "the records of 1 partition without one wait about 2 s longer";
    assert!(advice.notes.concat().contains(wait), "{:?}", advice.notes);
    assert!(
        !uniform(group(4, 1), &[100])
            .notes
            .concat()
            .contains("without one")
    );
}

#[test]
fn a_gain_has_its_times() {
    let advice = uniform(group(4, 1), &[100]);
    assert_eq!((advice.verdict, advice.idle_members), (Verdict::Gains, 3));
    assert_eq!(
        advice.summary,
        "would gain from splitting: its 4 members would catch up in 104 s instead of 6.7 min"
    );
    assert_eq!(advice.estimates[0].split_ms, DrainTime::Ms(104_000));
}

#[test]
fn the_proposed_node_takes_no_port_of_kafka() {
    let serve = &uniform(group(4, 1), &[100]).next[0];
    assert!(serve.ends_with(" --listen 127.0.0.1:9192"), "{serve}");
    assert_eq!(
        enable_step::node_address("localhost:9192,localhost:9292"),
        "127.0.0.1:9392"
    );
}

#[test]
fn the_step_that_enables_accepts_each_sign_after_a_comment_that_names_it() {
    let mut advice = uniform(group(4, 1), &[100]);
    let sign = |kind| Sign {
        kind,
        text: "it is so".to_owned(),
    };
    let known = Known {
        accepted: [SignKind::Client].into(),
        signs: vec![sign(SignKind::Client), sign(SignKind::Compacted)],
        ..Known::default()
    };
    enable_step::add(&mut advice, &known);
    assert_eq!(
        advice.next[3..],
        [
            "#   [compacted] it is so",
            "anabranch group enable -b 127.0.0.1:9192 --accept compacted billing"
        ]
    );
}

/// Returns the last step for 200 records with these keys, whose field `id` has 20 values.
fn last_step(key: fn(u32) -> Option<u32>, order_by: &str) -> String {
    let mut advice = uniform(group(4, 1), &[100]);
    let mut batch = BatchBuilder::new();
    for number in 0..200 {
        let value = format!(r#"{{"id":{}}}"#, number % 20);
        let key = key(number).map(|key| key.to_string());
        batch.append(0, key.as_deref().map(str::as_bytes), Some(value.as_bytes()), &[]);
    }
    let fetched = Fetched {
        batches: batch.finish().unwrap().to_vec(),
        aborted: Vec::new(),
    };
    let log = Log {
        index: 0,
        offsets: 0..200,
        committed: None,
    };
    let logs = [("orders".to_owned(), vec![log])].into();
    let evidence = Evidence {
        survey: Survey::take(logs, SAMPLE_BYTES, |_| Some(vec![Ok(fetched.clone())])),
        ..Evidence::default()
    };
    let known = known(["orders".to_owned()].into(), &order_by.parse().unwrap(), &[]);
    advice.records = evidence.report(&known.topics, &known.own, 4);
    enable_step::add(&mut advice, &known);
    advice
        .next
        .pop()
        .unwrap()
        .replace("anabranch group enable -b 127.0.0.1:9192 ", "")
}

#[test]
fn the_step_that_enables_keeps_the_order_that_the_group_has() {
    assert_eq!(last_step(|_| None, ""), "billing");
    assert_eq!(last_step(|_| Some(7), ""), "billing");
    assert_eq!(last_step(Some, ""), "--dry-run billing");
    assert_eq!(last_step(Some, "value:/id"), "--order-by value:/id billing");
    assert_eq!(
        last_step(|_| Some(7), "value:/id"),
        "--order-by value:/id --dry-run billing"
    );
}

#[test]
fn a_hot_key_is_named() {
    let advice = advise_with(group(4, 1), &[100], |offset| offset.min(12_500));
    assert_eq!(advice.verdict, Verdict::NothingToGain);
    assert!(advice.summary.contains("one key has 94 %"), "{}", advice.summary);
    assert_eq!(advice.partitions[0].hot_keys[0].key, "12500");
    assert_eq!(KEY_SCHEMA_HEADER, anabranch_registry::Part::Key.header());
}

#[test]
fn a_deferral_is_named_with_its_condition_where_a_split_gains_nothing_and_the_backlog_is_long() {
    let names_deferral = |group: GroupDescription, flow: Flow, key: fn(u64) -> u64, verdict| {
        let advice = advise_on(&OpenTransactions::default(), group, &[flow], key);
        assert_eq!(advice.verdict, verdict, "{}", advice.summary);
        let notes = advice.notes.concat();
        let is_named = notes.contains("`anabranch group defer billing`");
        assert_eq!(
            notes.contains("a plain upsert would end with an old value"),
            is_named
        );
        is_named
    };
    let long = || flow("orders", 0, 80_000, 0, 100);
    let short = flow("orders", 0, 60_000, 0, 100);
    let endless = flow("orders", 0, 80_000, 200, 100);
    assert!(names_deferral(group(4, 1), long(), |_| 7, Verdict::NothingToGain));
    assert!(!names_deferral(group(4, 1), short, |_| 7, Verdict::NothingToGain));
    assert!(!names_deferral(
        group(4, 1),
        endless,
        |_| 7,
        Verdict::NothingToGain
    ));
    assert!(!names_deferral(
        group(4, 1),
        long(),
        |offset| offset,
        Verdict::Gains
    ));
}

#[test]
fn more_members_on_kafka_are_named_first() {
    let advice = uniform(group(1, 4), &[25; 4]);
    assert_eq!(advice.verdict, Verdict::NothingToGain);
    assert_eq!(
        advice.summary,
        "has too few members: its partitions allow 4, which on Kafka alone would catch up in 7.9 min instead of \
         32 min, and need no split"
    );
    assert_eq!(advice.next, ["# run up to 4 members"]);
}

#[test]
fn a_stall_is_the_verdict_and_leaves_no_time() {
    let advice = uniform(group(6, 2), &[100, 0]);
    assert_eq!(advice.verdict, Verdict::Unknown);
    let words = "the member with orders-1 has not passed offset 0 for 100 s";
    assert!(advice.summary.contains(words), "{}", advice.summary);
    let row = &advice.estimates[0];
    assert!(row.split_ms == DrainTime::Unknown && row.speedup.is_nan());
}

#[test]
fn groups_that_the_broker_would_not_split_are_named() {
    for (assignor, client_id, expected) in [
        ("range", "rdkafka", Verdict::Gains),
        ("RoundRobinAssigner", "kafkajs", Verdict::Gains),
        ("stream", "app", Verdict::CannotBeSplit),
        ("our-own", "app", Verdict::CannotBeSplit),
        ("range", "connector-consumer-s3-0", Verdict::Gains),
        ("our-own", "connector-consumer-s3-0", Verdict::CannotBeSplit),
        ("anabranch-default-0", "anabranch", Verdict::AlreadyMoved),
    ] {
        let mut group = group(4, 1);
        group.assignor = assignor.to_owned();
        group.members[0].client_id = client_id.to_owned();
        assert_eq!(uniform(group, &[100]).verdict, expected, "{assignor} {client_id}");
    }
    assert_eq!(uniform(group(0, 1), &[100]).verdict, Verdict::CannotBeSplit);
}

#[test]
fn other_types_of_group_are_named_as_what_they_are() {
    for (kind, words) in [(SHARE, "is a share group"), (STREAMS, "is a Kafka Streams group")] {
        let mut group = group(2, 1);
        group.kind = kind.to_owned();
        group.members[1].assignment = group.members[0].assignment.clone();
        let advice = uniform(group, &[]);
        assert!(advice.verdict == Verdict::CannotBeSplit && advice.summary.starts_with(words));
    }
}

#[test]
fn a_ready_made_program_is_named_with_its_settings() {
    for (client_id, words) in [
        ("connector-consumer-orders-0", "depends on the connector"),
        ("otel-collector", "message_marking.after"),
        ("ClickHouse-host-db-table", "ReplacingMergeTree"),
        ("rdkafka", "docs/reference/programs.md"),
    ] {
        let mut group = group(4, 1);
        group.members[0].client_id = client_id.to_owned();
        let mut advice = uniform(group, &[100]);
        enable_step::add(&mut advice, &Known::default());
        assert_eq!(advice.programs.len(), 1, "{:?}", advice.programs);
        assert!(advice.programs[0].contains(words), "{:?}", advice.programs);
        assert_eq!(advice.estimates[0].split_ms, DrainTime::Ms(104_000));
        assert_eq!(
            advice.next.concat().contains("--connector CLASS"),
            client_id.starts_with("connector")
        );
    }
    assert_eq!(uniform(group(4, 1), &[100]).programs, [""; 0]);
}

#[test]
fn an_open_transaction_is_named_unless_the_group_has_passed_it() {
    let advise = |first_offset, rate| {
        let at = Partition {
            topic: "orders".to_owned(),
            index: 0,
        };
        let open = OpenTransaction {
            first_offset,
            transactional_id: Some("checkout".to_owned()),
        };
        advise_beside(
            &OpenTransactions([(at, open)].into()),
            group(4, 1),
            &[rate],
            |offset| offset,
        )
    };
    let blocked = advise(0, 0);
    let words = "waits for an open transaction of \"checkout\" at offset 0 of orders-0";
    assert!(blocked.summary.starts_with(words), "{}", blocked.summary);
    assert_eq!(blocked.next[1], "anabranch txn list -b kafka:1");
    for (first_offset, is_ahead) in [(40_000, true), (5_000, false)] {
        let advice = advise(first_offset, 100);
        assert_eq!(advice.verdict, Verdict::Gains);
        assert_eq!(advice.notes.concat().contains("open transaction"), is_ahead);
    }
}

#[test]
fn a_group_without_members_may_be_a_running_reader() {
    for (rate, verdict) in [(0, Verdict::NoMembers), (500, Verdict::CannotBeSplit)] {
        let advice = uniform(group(0, 1), &[rate]);
        assert_eq!(advice.verdict, verdict);
        assert!(advice.summary.contains("assign()"), "{}", advice.summary);
    }
}

#[test]
fn a_partition_that_a_working_member_passes_over_is_named() {
    let dropped = [flow("orders", 0, 400, 4, 0), flow("orders", 1, 0, 4, 4)];
    let advice = advise_flows(group(1, 2), &dropped);
    let words = "orders-0 has not passed offset 0 for 100 s";
    assert!(advice.summary.contains(words), "{}", advice.summary);
    assert_eq!(advice.verdict, Verdict::Unknown);
    // A member that is busy with other old records only takes its partitions in turn.
    let in_turn = [
        flow("orders", 0, 50_000, 0, 0),
        flow("orders", 1, 0, 4, 4),
        flow("orders", 2, 50_000, 0, 100),
    ];
    let advice = advise_flows(group(1, 3), &in_turn);
    assert!(advice.summary.starts_with("has too few members"));
    assert!(advice.notes[0].starts_with("orders-0 stands at offset 0"));
}

#[test]
fn keys_that_wait_behind_a_hot_one_would_gain() {
    let after: fn(u64) -> u64 = |offset| offset.max(49_980);
    let among: fn(u64) -> u64 = |offset| if offset % 20 == 0 { offset } else { 0 };
    for key in [after, among] {
        let advice = advise_with(group(3, 1), &[100], key);
        assert_eq!(advice.verdict, Verdict::Gains, "{}", advice.summary);
        assert!(
            advice.summary.contains("instead of 6.7 min"),
            "{}",
            advice.summary
        );
        assert_eq!(
            advise_with(group(1, 1), &[100], key).verdict,
            Verdict::GainsWithMoreMembers
        );
    }
    assert_eq!(
        advise_with(group(3, 1), &[100], |_| 7).verdict,
        Verdict::NothingToGain
    );
}

#[test]
fn an_overloaded_group_is_told_how_many_members_it_needs() {
    for (arrivals, words) in [(120, "17 members would catch up"), (9_000, "elastic.slices.max")] {
        let advice = advise_flows(group(1, 1), &[flow("orders", 0, 5_000, arrivals, 10)]);
        assert_eq!(advice.verdict, Verdict::GainsWithMoreMembers);
        assert!(advice.summary.contains(words), "{}", advice.summary);
    }
}

#[test]
fn the_range_assignor_leaves_small_topics_with_one_member() {
    let flows = ["a", "b", "c", "d"].map(|topic| flow(topic, 0, 50_000, 0, 25));
    let mut group = group(4, 0);
    group.assignor = "range".to_owned();
    group.members[0].assignment = flows.iter().map(|one| watch::topic_partition(&one.at)).collect();
    let advice = advise_flows(group, &flows);
    assert_eq!(advice.estimates[1].unsplit_ms, advice.estimates[0].unsplit_ms);
    let words =
        "roundrobin or cooperative-sticky they would catch up on Kafka alone in 7.9 min instead of 32 min";
    assert!(advice.summary.contains(words), "{}", advice.summary);
}
