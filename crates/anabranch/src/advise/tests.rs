//! The advice for made-up histories, whose right values can be worked out by hand.

use anabranch_wire::batch::{BatchBuilder, patch};

use super::advice::DrainTime::{Ms, Never, Unknown};
use super::advice::{DrainTime, Verdict};
use super::watch::GroupHistory;
use super::watch::History;
use super::*;
use crate::client::{GroupMember, TopicPartition};

/// One partition, whose member commits every 5 s.
#[derive(Clone, Copy)]
struct Flow {
    lag: i64,
    arrivals_per_s: i64,
    rate: i64,
}

/// 40,000 records are left after 20 s.
const BACKLOG: Flow = Flow {
    lag: 42_000,
    arrivals_per_s: 0,
    rate: 100,
};

/// Returns 20 s of a group whose partitions are dealt to its members in turn.
fn history(members: usize, flows: &[Flow]) -> History {
    let mut history = History {
        times: (0..=20).map(f64::from).collect(),
        ..History::default()
    };
    let mut group = GroupHistory::default();
    group.description.group = "billing".to_owned();
    group.description.kind = "Classic".to_owned();
    group.description.members = vec![GroupMember::default(); members];
    for (index, flow) in flows.iter().enumerate() {
        let at = TopicPartition {
            topic: "orders".to_owned(),
            partition: index as i32,
        };
        let end = |second: i64| 1_000 + flow.lag + flow.arrivals_per_s * second;
        for second in 0..=20 {
            let committed_at = second - (second + 3) % 5;
            let committed = (1_000 + flow.rate * committed_at).min(end(committed_at)).max(0);
            history
                .logs
                .entry(at.clone())
                .or_default()
                .ends
                .record(second as usize, end(second));
            group
                .commits
                .entry(at.clone())
                .or_default()
                .record(second as usize, committed);
        }
        if members > 0 {
            group.description.members[index % members].assignment.push(at);
        }
    }
    history.groups.push(group);
    history
}

fn load(history: &History) -> GroupLoad {
    GroupLoad::of(history, &history.groups[0], None, &ElasticSettings::default())
}

fn sample(loads: &[GroupLoad], budget: u64, key: fn(i64) -> i64) -> Samples {
    let batch = |(_, from): &(TopicPartition, i64)| {
        let mut builder = BatchBuilder::new();
        for offset in *from..from + 64 {
            builder.append(0, Some(key(offset).to_string().as_bytes()), Some(&[0; 100]), &[]);
        }
        let mut batch = builder.finish().unwrap().to_vec();
        patch(&mut batch, *from, 0);
        // A response ends with a part of the next batch.
        batch.extend_from_within(..*from as usize % 90);
        Ok(batch)
    };
    Samples::take(loads, budget, |places, _| {
        Some(places.iter().map(batch).collect())
    })
}

fn advise_with(history: &History, budget: u64, key: fn(i64) -> i64) -> Advice {
    let loads = [load(history)];
    let advisor = Advisor {
        options: &Options::default(),
        settings: &ElasticSettings::default(),
        samples: &sample(&loads, budget, key),
        catalog: &Catalog::default(),
        registry: None,
        bootstrap: "kafka:1",
        has_properties: false,
        is_anabranch: false,
    };
    advisor.advise(&history.groups[0].description, &loads[0])
}

fn uniform(history: &History) -> Advice {
    advise_with(history, 64 << 20, |offset| offset)
}

fn times(advice: &Advice, row: usize) -> (DrainTime, DrainTime) {
    (advice.estimates[row].unsplit_ms, advice.estimates[row].split_ms)
}

#[test]
fn idle_members_share_a_backlog() {
    let advice = uniform(&history(4, &[BACKLOG]));
    assert_eq!(
        (advice.verdict, advice.idle_members, advice.lag_per_s),
        (Verdict::Gains, 3, -100.0)
    );
    assert_eq!(times(&advice, 0), (Ms(400_000), Ms(104_000)));
    assert_eq!(times(&advice, 1), (Ms(400_000), Ms(54_000)));
    assert_eq!(
        uniform(&history(1, &[BACKLOG])).verdict,
        Verdict::GainsWithMoreMembers
    );
}

#[test]
fn a_hot_key_bounds_the_gain_wherever_it_lies() {
    let advice = advise_with(&history(4, &[BACKLOG]), 64 << 20, |offset| offset.min(5_000));
    assert_eq!(advice.verdict, Verdict::NothingToGain);
    assert!(advice.summary.contains("one key has 94 %"), "{}", advice.summary);
    assert_eq!(advice.partitions[0].hot_keys[0].key, "5000");
    assert_eq!(advice.estimates[0].unordered_ms, Ms(104_000));
}

#[test]
fn members_that_keep_up_help_with_their_spare_time() {
    let hot = Flow {
        lag: 39_000,
        arrivals_per_s: 150,
        rate: 100,
    };
    let calm = Flow {
        lag: 0,
        arrivals_per_s: 50,
        rate: 100,
    };
    let advice = uniform(&history(4, &[hot, calm, calm, calm]));
    assert_eq!(
        (advice.member_records_per_s, advice.lag_per_s, advice.idle_members),
        (Some(100.0), 50.0, 0)
    );
    assert_eq!(times(&advice, 0), (Never, Ms(404_000)));
}

#[test]
fn lag_between_commits_is_no_backlog() {
    let fast = Flow {
        lag: 0,
        arrivals_per_s: 50_000,
        rate: 90_000,
    };
    let advice = uniform(&history(4, &[fast]));
    assert_eq!((advice.verdict, advice.lag), (Verdict::KeepsUp, 150_000));
    let marker = Flow {
        lag: 1,
        arrivals_per_s: 0,
        rate: 0,
    };
    assert_eq!(uniform(&history(4, &[marker])).verdict, Verdict::KeepsUp);
}

#[test]
fn a_few_records_that_have_just_arrived_are_no_stall() {
    let mut history = history(
        2,
        &[Flow {
            lag: 0,
            rate: 0,
            ..BACKLOG
        }],
    );
    history
        .logs
        .values_mut()
        .for_each(|log| log.ends.record(20, 1_030));
    assert_eq!(uniform(&history).verdict, Verdict::KeepsUp);
}

#[test]
fn a_large_batch_is_read_once() {
    let mut builder = BatchBuilder::new();
    for _ in 0..43_000 {
        builder.append(0, Some(b"key"), None, &[]);
    }
    let batch = builder.finish().unwrap().to_vec();
    for lag in [30, 42_000] {
        let loads = [load(&history(
            1,
            &[Flow {
                lag,
                rate: 0,
                ..BACKLOG
            }],
        ))];
        let samples = Samples::take(&loads, 64 << 20, |places, _| {
            Some(vec![Ok(batch.clone()); places.len()])
        });
        assert_eq!(samples.bytes, batch.len() as u64);
        assert_eq!(samples.keys(loads[0].backlogs()[0]).unwrap().hottest_slot, 1.0);
    }
}

#[test]
fn enough_partitions_need_no_split() {
    assert_eq!(
        uniform(&history(1, &[BACKLOG; 8])).verdict,
        Verdict::NothingToGain
    );
}

#[test]
fn members_of_other_topics_do_not_help() {
    let mut history = history(2, &[BACKLOG]);
    history.groups[0].description.members[1].subscription = vec!["other".to_owned()];
    assert_eq!(times(&uniform(&history), 0), (Ms(400_000), Ms(400_000)));
}

#[test]
fn no_gain_is_promised_without_a_rate_keys_or_offsets() {
    let stalled = uniform(&history(4, &[Flow { rate: 0, ..BACKLOG }]));
    assert_eq!(
        (stalled.verdict, times(&stalled, 0)),
        (Verdict::Unknown, (Unknown, Unknown))
    );
    assert!(stalled.notes[0].ends_with("stalled at offset 1000"));
    let mut history = history(4, &[BACKLOG]);
    assert_eq!(advise_with(&history, 0, |_| 0).verdict, Verdict::Unknown);
    history.groups[0].reassigned.insert(String::new());
    assert_eq!(uniform(&history).verdict, Verdict::Unknown);
    history.groups[0].commits.clear();
    assert_eq!(uniform(&history).verdict, Verdict::Unknown);
}

#[test]
fn groups_that_the_broker_would_not_split_are_named() {
    for (assignor, client_id, expected) in [
        ("range", "rdkafka", Verdict::Gains),
        ("RoundRobinAssigner", "kafkajs", Verdict::Gains),
        ("stream", "app", Verdict::CannotBeSplit),
        ("our-own", "app", Verdict::CannotBeSplit),
        ("range", "connector-consumer-s3-0", Verdict::CannotBeSplit),
        ("anabranch-default-0", "anabranch", Verdict::AlreadyMoved),
    ] {
        let mut history = history(4, &[BACKLOG]);
        let group = &mut history.groups[0].description;
        (group.assignor, group.members[0].client_id) = (assignor.to_owned(), client_id.to_owned());
        assert_eq!(uniform(&history).verdict, expected, "{assignor} {client_id}");
    }
    assert_eq!(uniform(&history(0, &[BACKLOG])).verdict, Verdict::CannotBeSplit);
}

#[test]
fn the_budget_holds_and_groups_share_their_reads() {
    let history = history(4, &[BACKLOG; 4]);
    let loads = [load(&history), load(&history)];
    let small = sample(&loads, 60_000, |offset| offset);
    assert!(small.bytes <= 60_000 && loads[1].backlogs().iter().all(|one| small.keys(one).is_ok()));
    let bytes = |loads| sample(loads, 64 << 20, |offset| offset).bytes;
    assert_eq!(bytes(&loads), bytes(&loads[..1]));
    let denied = Samples::take(&loads, 64 << 20, |places, _| {
        Some(vec![Err("denied".to_owned()); places.len()])
    });
    assert_eq!(denied.keys(loads[0].backlogs()[0]).unwrap_err(), "denied");
}
