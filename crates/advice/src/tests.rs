//! The findings for made-up groups, whose right values can be worked out by hand.

use anabranch_ordering::OrderBy;
use anabranch_wire::batch::{BatchBuilder, end_marker, patch};
use anabranch_wire::msg::fetch::AbortedTransaction;

use super::*;

const BUDGET: u64 = 64 << 20;

/// One partition: its end offset and its committed offset at each time in seconds.
struct Flow {
    end: Box<dyn Fn(f64) -> f64>,
    committed: Box<dyn Fn(f64) -> f64>,
}

/// Returns the time of the latest commit of a member that commits every `interval_s`, first after 2 s.
fn last_commit(now_s: f64, interval_s: f64) -> f64 {
    now_s - (now_s - 2.0).rem_euclid(interval_s)
}

/// A member that processes `rate` records a second and commits every `interval_s`. `lag` records wait at first.
fn flow(lag: f64, arrivals_per_s: f64, rate: f64, interval_s: f64) -> Flow {
    let end = move |now_s: f64| 1e7 + lag + arrivals_per_s * now_s;
    Flow {
        end: Box::new(end),
        committed: Box::new(move |now_s| {
            let at_s = last_commit(now_s, interval_s);
            let done = 1e7 + rate * at_s;
            if lag == 0.0 {
                end(at_s)
            } else {
                done.min(end(at_s))
            }
        }),
    }
}

/// 40,000 records are left after 20 s.
fn backlog() -> Flow {
    flow(42_000.0, 0.0, 100.0, 5.0)
}

fn partition(index: usize) -> Partition {
    Partition {
        topic: "orders".to_owned(),
        index: index as i32,
    }
}

/// A group whose partitions are dealt to its members in turn.
struct Group {
    history: History,
    group: GroupHistory,
}

fn members(count: usize, partitions: usize) -> Vec<Member> {
    let mut members = vec![Member::default(); count];
    for index in (0..partitions).filter(|_| count > 0) {
        members[index % count].partitions.insert(partition(index));
    }
    members
}

fn watch_by(schedule: Schedule, count: usize, flows: &[Flow]) -> Group {
    let mut history = History::default();
    let mut group = GroupHistory::default();
    group.record_members(0, members(count, flows.len()));
    let mut next_s = Some(0.0);
    while let Some(now_s) = next_s {
        let round = history.times.len();
        history.times.push(now_s);
        for (index, flow) in flows.iter().enumerate() {
            let log = history.logs.entry(partition(index)).or_default();
            log.ends.record(round, (flow.end)(now_s) as i64);
            let commits = group.commits.entry(partition(index)).or_default();
            commits.record(round, (flow.committed)(now_s) as i64);
        }
        next_s = schedule.next_round_s(&history, [&group], None);
    }
    Group { history, group }
}

fn watch(count: usize, flows: &[Flow]) -> Group {
    watch_by(Schedule::UNTIL_KNOWN, count, flows)
}

/// Returns a batch of 64 records. `record` gives the timestamp and key at an offset, if it has a record.
fn batch(from: u64, record: impl Fn(u64) -> Option<(i64, u64)>) -> BatchBuilder {
    let mut builder = BatchBuilder::new();
    builder.base_offset(from as i64);
    let records = (from..).filter_map(|offset| Some((offset, record(offset)?)));
    for (offset, (timestamp_ms, key)) in records.take(64) {
        let key = key.to_string();
        let delta = (offset - from) as i32;
        builder.append_at(delta, timestamp_ms, Some(key.as_bytes()), Some(&[0; 100]), &[]);
    }
    builder
}

fn fetched(batch: BatchBuilder) -> Fetched {
    let mut batches = batch.finish().unwrap().to_vec();
    // A response ends with a part of the next batch.
    batches.extend_from_within(..70);
    Fetched {
        batches,
        aborted: Vec::new(),
    }
}

fn with_keys(key: fn(u64) -> u64) -> impl Fn(u64) -> Fetched {
    move |from| fetched(batch(from, |offset| Some((0, key(offset - 9_000_000)))))
}

fn sample(loads: &[GroupLoad], budget: u64, fetch: impl Fn(u64) -> Fetched) -> Samples {
    Samples::take(loads, &OrderBy::default(), budget, |places, _| {
        Some(places.iter().map(|(_, from)| Ok(fetch(*from))).collect())
    })
}

impl Group {
    fn load(&self, samples: &Samples) -> GroupLoad {
        GroupLoad::of(&self.history, &self.group, None, samples)
    }

    fn assess_by(&self, fetch: impl Fn(u64) -> Fetched) -> (GroupLoad, Assessment) {
        let samples = sample(&[self.load(&Samples::default())], BUDGET, fetch);
        let load = self.load(&samples);
        let assessment = Assessment::of(&load, &samples, &[]);
        (load, assessment)
    }

    /// Assesses it with a new key in each record.
    fn assess(&self) -> Assessment {
        self.assess_by(with_keys(|offset| offset)).1
    }

    fn standings(&self) -> Vec<Standing> {
        let load = self.load(&Samples::default());
        load.readers.iter().map(|reader| reader.standing).collect()
    }
}

fn times(assessment: &Assessment, row: usize) -> (f64, f64) {
    let row = assessment.estimates[row];
    (row.unsplit_s.round(), row.split_s.round())
}

#[track_caller]
fn assert_near(value: f64, right: f64) {
    assert!((value / right - 1.0).abs() < 0.06, "{value} is not about {right}");
}

#[test]
fn a_group_that_commits_rarely_leaves_a_member_to_its_quiet_partitions() {
    for (interval_s, keepers, speedup) in [(5.0, 0, 2.96), (20.0, 1, 2.0)] {
        let quiet = || flow(0.0, 2.0, 100.0, interval_s);
        let group = watch(3, &[flow(420_000.0, 0.0, 100.0, interval_s), quiet(), quiet()]);
        let (load, assessment) = group.assess_by(with_keys(|offset| offset));
        assert_eq!(Assessment::keepers(&load), keepers);
        assert_near(assessment.estimates[0].speedup(), speedup);
    }
}

#[test]
fn idle_members_share_a_backlog() {
    let group = watch(4, &[backlog()]);
    let (load, assessment) = group.assess_by(with_keys(|offset| offset));
    assert!(matches!(assessment.finding, Finding::Gains(_)));
    assert_eq!((group.history.seconds(), load.growth_per_s()), (20.0, -100.0));
    assert_eq!(times(&assessment, 0), (400.0, 104.0));
    assert_eq!(times(&assessment, 1), (400.0, 54.0));
    let alone = watch(1, &[backlog()]).assess();
    assert!(matches!(alone.finding, Finding::GainsWithMoreMembers(row) if row.members == 2));
}

#[test]
fn a_hot_key_bounds_the_gain_wherever_it_lies() {
    let (load, assessment) = watch(4, &[backlog()]).assess_by(with_keys(|offset| offset.min(1_004_000)));
    assert_eq!(assessment.finding, Finding::NothingToGain);
    let (key, fraction) = &assessment.keys_of(load.backlogs()[0]).unwrap().hot[0];
    assert_eq!((&*key.bytes, (fraction * 100.0).round()), (&b"1004000"[..], 94.0));
    assert_eq!(assessment.estimates[0].unordered_s.round(), 104.0);
}

#[test]
fn one_of_six_members_gets_two_of_seven_keys() {
    let (_, assessment) = watch(6, &[backlog()]).assess_by(with_keys(|offset| offset % 7));
    assert_near(assessment.estimates[0].split_s, 400.0 * 2.0 / 7.0 + 4.0);
}

#[test]
fn members_that_keep_up_help_with_their_spare_time() {
    let calm = || flow(0.0, 50.0, 100.0, 5.0);
    let hot = flow(39_000.0, 150.0, 100.0, 5.0);
    let (load, assessment) = watch(4, &[hot, calm(), calm(), calm()]).assess_by(with_keys(|offset| offset));
    assert_eq!((load.rate, load.growth_per_s()), (Some(100.0), 50.0));
    assert_eq!(times(&assessment, 0), (f64::INFINITY, 404.0));
}

#[test]
fn members_that_keep_up_with_more_than_a_slow_one_processes_are_faster() {
    let flows = [flow(2_000.0, 50.0, 20.0, 5.0), flow(0.0, 50.0, 100.0, 5.0)];
    assert!(matches!(watch(2, &flows).assess().finding, Finding::Gains(_)));
}

#[test]
fn lag_between_commits_is_no_backlog() {
    assert_eq!(
        watch(4, &[flow(0.0, 50_000.0, 9e4, 5.0)]).assess().finding,
        Finding::KeepsUp
    );
    let marker = watch(4, &[flow(1.0, 0.0, 0.0, 5.0)]);
    assert_eq!(
        (marker.assess().finding, marker.history.seconds()),
        (Finding::KeepsUp, 20.0)
    );
}

#[test]
fn a_member_that_commits_once_a_minute_is_waited_for() {
    let sink = || Flow {
        end: Box::new(|now_s| 1e7 + 50.0 * now_s),
        committed: Box::new(|now_s| 1e7 + 50.0 * if now_s < 48.0 { -12.0 } else { 48.0 }),
    };
    let group = watch(2, &[sink()]);
    assert_near(group.history.seconds(), 48.0);
    assert_eq!(group.assess().finding, Finding::KeepsUp);
    let hurried = watch_by(Schedule::exactly(20.0), 2, &[sink()]);
    assert_eq!(hurried.standings()[0], Standing::Unmeasured);
    assert_eq!(hurried.load(&Samples::default()).growth_per_s(), 0.0);
}

#[test]
fn long_polls_are_measured_between_two_commits() {
    let group = watch(8, &[flow(36_000.0, 0.0, 10.0, 50.0)]);
    let (load, assessment) = group.assess_by(with_keys(|offset| offset));
    assert!(matches!(assessment.finding, Finding::Gains(_)));
    assert_near(load.rate.unwrap(), 10.0);
}

#[test]
fn a_few_records_that_have_just_arrived_are_no_stall() {
    let late = Flow {
        end: Box::new(|now_s| if now_s < 19.0 { 1e7 } else { 1e7 + 30.0 }),
        committed: Box::new(|_| 1e7),
    };
    let group = watch_by(Schedule::exactly(20.0), 2, &[late]);
    assert_eq!(group.assess().finding, Finding::KeepsUp);
}

#[test]
fn no_time_is_promised_beside_a_stalled_member() {
    let group = watch(6, &[backlog(), flow(8_000.0, 0.0, 0.0, 5.0)]);
    assert_eq!(group.standings()[..2], [Standing::Behind, Standing::Overdue]);
    assert_near(group.history.seconds(), 120.0);
    let assessment = group.assess();
    assert_eq!(assessment.finding, Finding::Unknown(Doubt::Reader(1)));
    assert!(!assessment.has_times);
}

#[test]
fn a_retry_topic_is_not_behind() {
    let steady = watch(4, &[flow(30_000.0, 100.0, 100.0, 5.0)]);
    assert_eq!(steady.standings()[0], Standing::FixedDelay);
    assert_eq!(steady.assess().finding, Finding::Unknown(Doubt::Reader(0)));
    // Nothing arrives any more, and only the timestamps show that each record is processed at a fixed age.
    let delayed = |from| fetched(batch(from, |offset| Some((offset as i64 * 10, offset))));
    let (load, _) = watch(4, &[backlog()]).assess_by(delayed);
    assert_eq!(load.readers[0].standing, Standing::FixedDelay);
    let beside = watch(4, &[flow(90_000.0, 100.0, 100.0, 5.0), backlog()]).assess();
    assert!(matches!(beside.finding, Finding::Gains(row) if row.unsplit_s < 400.0));
}

#[test]
fn one_burst_is_no_rate_and_two_are() {
    let each_minute = || Flow {
        end: Box::new(|now_s| 1e7 + 1_500.0 + 900.0 * ((now_s + 50.0) / 60.0).floor()),
        ..flow(1e6, 0.0, 20.0, 5.0)
    };
    let load = watch(2, &[each_minute()]).load(&Samples::default());
    assert_near(load.readers[0].arrivals_per_s(), 15.0);
    let load = watch_by(Schedule::exactly(20.0), 2, &[each_minute()]).load(&Samples::default());
    assert_eq!(load.readers[0].arrivals_per_s(), 0.0);
    assert_eq!(load.readers[0].lone_burst.unwrap().offsets, 900.0);
}

#[test]
fn a_member_that_has_recovered_counts_with_its_new_speed() {
    let recovering = Flow {
        committed: Box::new(|now_s| 1e7 + 20.0 * now_s.floor() + 180.0 * (now_s.floor() - 14.0).max(0.0)),
        ..backlog()
    };
    assert_near(
        watch(2, &[recovering]).load(&Samples::default()).rate.unwrap(),
        200.0,
    );
}

#[test]
fn more_members_on_kafka_come_before_a_split() {
    let assessment = watch(2, &[(); 12].map(|()| backlog())).assess();
    assert_eq!(assessment.finding, Finding::NothingToGain);
    let row = assessment.on_kafka.unwrap();
    assert_eq!((row.members, row.unsplit_s.round()), (12, 67.0));
    assert_eq!(watch(1, &[backlog()]).assess().on_kafka, None);
}

#[test]
fn offsets_that_compaction_has_emptied_are_no_records() {
    // Of the first 20,000 offsets one in 16 is left, so 100 offsets a second are 6.25 records.
    let record = |offset: u64| (offset >= 10_020_000 || offset % 16 == 15).then_some((0, offset));
    let (load, assessment) = watch(4, &[backlog()]).assess_by(|from| fetched(batch(from, record)));
    assert_near(load.rate.unwrap(), 6.25);
    assert_near(
        assessment.estimates[0].unsplit_s,
        (18_000.0 / 16.0 + 22_000.0) / 6.25,
    );
}

#[test]
fn aborted_records_count_neither_as_work_nor_as_keys() {
    let fetch = |from: u64| {
        let is_aborted = from >= 10_012_000;
        let mut records = batch(from, |offset| Some((0, if is_aborted { 7 } else { offset })));
        records.producer(5, 0, 0).transactional(true);
        let aborted = AbortedTransaction {
            producer_id: 5,
            first_offset: 10_012_000,
        };
        Fetched {
            aborted: Vec::from_iter(is_aborted.then_some(aborted)),
            ..fetched(records)
        }
    };
    let (load, assessment) = watch(4, &[backlog()]).assess_by(fetch);
    assert!(matches!(assessment.finding, Finding::Gains(_)));
    assert_near(load.backlogs()[0].records, 10_300.0);
    let keys = assessment.keys_of(load.backlogs()[0]).unwrap();
    assert!(keys.has_aborted && keys.hot.is_empty());
}

#[test]
fn the_transaction_after_an_abort_marker_counts() {
    let fetch = |from: u64| {
        let transaction = |from| {
            let mut records = batch(from, |offset| Some((0, offset)));
            records.producer(5, 0, 0).transactional(true);
            records.finish().unwrap().to_vec()
        };
        let mut marker = end_marker(5, 0, false, 0).1.to_vec();
        patch(&mut marker, from as i64 + 64, 0);
        Fetched {
            batches: [transaction(from), marker, transaction(from + 65)].concat(),
            aborted: vec![AbortedTransaction {
                producer_id: 5,
                first_offset: from as i64,
            }],
        }
    };
    let (load, _) = watch(4, &[backlog()]).assess_by(fetch);
    assert_near(load.backlogs()[0].records, 40_300.0 * 64.0 / 129.0);
}

#[test]
fn members_of_other_topics_do_not_help() {
    let mut group = watch(2, &[backlog()]);
    let mut members = members(2, 1);
    members[1].subscription = vec!["other".to_owned()];
    group.group.record_members(0, members);
    assert_eq!(times(&group.assess(), 0), (400.0, 400.0));
}

#[test]
fn no_gain_is_promised_without_keys_a_steady_assignment_or_offsets() {
    let mut group = watch(4, &[backlog()]);
    let unsampled = Assessment::of(&group.load(&Samples::default()), &Samples::default(), &[]);
    assert_eq!(unsampled.finding, Finding::Unknown(Doubt::Keys));
    let last = group.history.last_round();
    group.group.record_members(last, Vec::new());
    group.group.record_members(last, members(4, 1));
    assert_eq!(group.assess().finding, Finding::Unknown(Doubt::Reader(0)));
    group.group.commits.clear();
    assert_eq!(group.assess().finding, Finding::Unknown(Doubt::Lag));
}

#[test]
fn a_large_batch_is_read_once() {
    let mut builder = BatchBuilder::new();
    builder.base_offset(10_000_000);
    for _ in 0..43_000 {
        builder.append(0, Some(b"key"), None, &[]);
    }
    let response = fetched(builder);
    for lag in [30.0, 42_000.0] {
        let loads = [watch(1, &[flow(lag, 0.0, 0.0, 5.0)]).load(&Samples::default())];
        let samples = sample(&loads, BUDGET, |_| response.clone());
        assert_eq!(samples.bytes, response.batches.len() as u64);
        assert_near(samples.keys(loads[0].backlogs()[0]).unwrap().full_slots[0], 1.0);
    }
}

#[test]
fn the_budget_holds_and_groups_share_their_reads() {
    let group = watch(4, &[(); 4].map(|()| backlog()));
    let loads = [(); 2].map(|()| group.load(&Samples::default()));
    let small = sample(&loads, 60_000, with_keys(|offset| offset));
    assert!(small.bytes <= 60_000 && loads[1].backlogs().iter().all(|one| small.keys(one).is_ok()));
    let bytes = |loads| sample(loads, BUDGET, with_keys(|offset| offset)).bytes;
    assert_eq!(bytes(&loads), bytes(&loads[..1]));
    let denied = Samples::take(&loads, &OrderBy::default(), BUDGET, |places, _| {
        Some(vec![Err("denied".to_owned()); places.len()])
    });
    assert_eq!(denied.keys(loads[0].backlogs()[0]).unwrap_err(), "denied");
}
