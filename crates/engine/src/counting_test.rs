use std::sync::Arc;

use anabranch_store::sim_disk::SimDisk;
use anabranch_wire::slot::SlotRule;

use super::*;
use crate::tests::{at, batch, commit, create, open};

fn task(from: Offset) -> CountTask {
    CountTask {
        wanted: CountWanted {
            topic: TopicId::default(),
            partition: 0,
            from,
            scheme: SlotScheme::BY_KEY,
        },
        lists_records: false,
        finds_barriers: false,
        log: LogId::default(),
        log_start: 0,
        high_watermark: 100,
    }
}

fn count(tasks: &[CountTask]) -> Counted {
    let by_offset = tasks
        .iter()
        .map(|task| (task.wanted.from, (100, SlotCounts::none())));
    Counted {
        counts: BTreeMap::from([(((TopicId::default(), 0), SlotScheme::BY_KEY), by_offset.collect())]),
        ..Counted::default()
    }
}

#[test]
fn all_tasks_of_the_preferred_and_the_fullest_partitions_are_kept() {
    let of = |(partition, from): (i32, Offset)| {
        let mut one = task(from);
        one.log = LogId(partition.try_into().unwrap());
        one.wanted.partition = partition;
        one
    };
    let mut tasks = Vec::from([(0, 50), (1, 95), (1, 10), (2, 20), (3, 99)].map(of));
    keep_fullest(&mut tasks, 2, |(_, partition)| partition == 3);
    assert_eq!(tasks, [(1, 95), (1, 10), (3, 99)].map(of));
}

#[test]
fn deleted_logs_leave_no_tallies_and_push_none_out() {
    let mut counting = Counting::default();
    let lasting = (LogId(0), SlotScheme::BY_KEY);
    for log in (0..).take(2 * TALLIES_MAX) {
        counting.tally((LogId(log), SlotScheme::BY_KEY), 0);
        counting.retain_logs(|log| log == lasting.0);
    }
    assert_eq!(Vec::from_iter(counting.tallies.into_keys()), [lasting]);
}

#[test]
fn two_groups_with_different_rules_get_their_own_counts_of_one_partition() {
    let mut engine = open(&Arc::new(SimDisk::new(1)));
    let log = create(&mut engine, &[]);
    let (header, bytes) = batch(100, 10, None);
    let _appended = engine.append(at(2), log, &header, bytes).unwrap();
    commit(&mut engine);
    let tp = (engine.node().topic_by_name("t").unwrap().id, 0);
    let rules = [SlotRule::ByBatch, SlotRule::ByOffset];
    let tasks = engine.count_tasks(rules.map(|rule| CountWanted {
        topic: tp.0,
        partition: tp.1,
        from: 0,
        scheme: SlotScheme::Rule(rule),
    }));
    let counted = Counting::default().count(engine.store(), &ScanCache::new(1 << 20), &tasks);
    let counted = counted.unwrap();
    for rule in rules {
        let expected = SlotCounts::exact((0..100).map(|offset| (rule.slot(None, 0, offset), 1)));
        assert_eq!(
            counted.records_from(tp, 0, &SlotScheme::Rule(rule)),
            Some(expected)
        );
    }
}

#[test]
fn a_thought_ends_when_nothing_is_wanted_or_after_the_last_count_was_asked_about() {
    let thought = Thought::default();
    assert!(thought.to_count(Vec::new()).is_none());

    // It always wants one offset more than it knows.
    let mut thought = Thought::default();
    let mut asked = Vec::new();
    let mut ask = |counted: &Counted| {
        let known = (0..100).step_by(10).filter(|from| {
            counted
                .records_from((TopicId::default(), 0), *from, &SlotScheme::BY_KEY)
                .is_some()
        });
        asked.push(known.count());
        vec![task(10 * asked.len() as Offset - 10)]
    };
    while let Some(tasks) = thought.to_count(ask(thought.counted())) {
        thought.learn(count(&tasks));
    }
    assert_eq!(
        asked,
        [0, 1, 2, 3, COUNTS_MAX],
        "what was counted last was of use"
    );
}
