//! Co-partitioned topics are split together. The fixture checks after every heartbeat that no slot is apart.

use super::sibling_fixture::{BOTH, Join};
use super::steering::fetch_at;
use crate::elastic::{Handover, Mode};
use crate::group::tests::fixture::{Bench, alive};
use crate::group::{Observed, Order, Part, PartBrake};
use crate::limits::SIBLING_TOPICS_MAX;

/// Two members wait on empty topics. Then these records come, and "a" commits the first hundred of each topic.
fn burst(mut join: Join, records: [i64; 2]) -> Join {
    // The members show no speed.
    join.bench.topics.elastic.adaptive.split_records = false;
    join.join("a", &BOTH);
    join.join("b", &BOTH);
    join.live(2);
    for (topic, records) in BOTH.into_iter().zip(records).filter(|(_, records)| *records > 0) {
        join.write(topic, records);
        join.commit("a", topic, 100);
    }
    join.live(3);
    join
}

#[test]
fn members_that_come_and_go_have_the_same_slots_of_both_topics() {
    for handover in [Handover::Revoke, Handover::Seamless] {
        let mut join = Join::with_backlog(&["b"]);
        join.bench.topics.elastic.handover = handover;
        join.live(3);
        assert_eq!(join.holders(), 2);
        join.join("c", &BOTH);
        join.live(6);
        assert_eq!(join.holders(), 3);
        join.leave("a");
        join.live(4);
        assert_eq!(join.holders(), 2);
        join.leave("b");
        join.live(4);
        assert_eq!(join.holders(), 1);
        assert!(!join.was_consolidated(), "{handover:?}");
        join.bench.check_fold();
    }
}

#[test]
fn the_records_of_both_topics_count_towards_the_threshold() {
    let mut join = Join::empty();
    join.bench.topics.elastic.split_min_remaining = 1_000;
    join.join("a", &BOTH);
    for topic in BOTH {
        join.write(topic, 700);
        join.commit("a", topic, 100);
    }
    join.join("b", &BOTH);
    join.live(3);
    assert_eq!(join.holders(), 2);
}

#[test]
fn both_topics_are_split_on_request() {
    let mut join = burst(Join::empty(), [500, 500]);
    assert_eq!(join.holders(), 1);
    assert_eq!(join.order(Order::Split(join.tp("u"))).decisions.len(), 1);
    join.live(2);
    assert_eq!(join.holders(), 2);
}

#[test]
fn both_topics_are_split_in_the_middle_of_a_backlog_once_both_are_enabled() {
    let mut join = Join::empty();
    join.bench.topics.not_enabled = BOTH.map(|topic| join.tp(topic).0).into();
    let mut join = burst(join, [20_000, 20_000]);
    for holders in [1, 2] {
        join.bench.topics.not_enabled.pop();
        join.live(3);
        assert_eq!(join.holders(), holders);
    }
}

#[test]
fn a_burst_in_one_topic_splits_its_empty_sibling_too() {
    for (records, empty) in [([20_000, 0], "u"), ([0, 20_000], "t")] {
        let mut join = burst(Join::empty(), records);
        assert_eq!(join.holders(), 2);
        assert_eq!(join.bench.committed(empty, 0), 0);
    }
}

#[test]
fn slices_merge_while_both_topics_get_records() {
    let mut join = Join::with_backlog(&["b"]);
    join.bench.topics.elastic.merge_delay_ms = 8_000;
    join.live(3);
    assert_eq!(join.holders(), 2);
    for _ in 0..6 {
        for topic in BOTH {
            join.write(topic, 1);
            for member in ["a", "b"] {
                if !join.slots(member, topic).is_empty() {
                    join.drain(member, topic);
                }
            }
        }
        join.live(5);
    }
    assert_eq!(join.holders(), 1);
}

#[test]
fn a_sibling_with_records_and_no_committed_offset_is_waited_for() {
    let mut join = Join::empty();
    join.join("a", &BOTH);
    join.write("t", 20_000);
    join.write("u", 20_000);
    join.commit("a", "t", 100);
    join.join("b", &BOTH);
    join.live(3);
    assert_eq!(join.holders(), 1);
    assert!(join.has_refused("has committed an offset in u-0"));
    join.commit("a", "u", 50);
    join.commit("a", "t", 200);
    join.live(3);
    assert_eq!(join.holders(), 2);
}

#[test]
fn a_sibling_is_not_taken_for_empty_while_its_offsets_are_unknown() {
    let mut join = Join::empty();
    join.join("a", &BOTH);
    join.write("t", 20_000);
    join.commit("a", "t", 100);
    join.bench.topics.has_unknown_bounds = true;
    join.join("b", &BOTH);
    join.live(3);
    assert_eq!(join.holders(), 1);
    assert!(join.has_refused("before Kafka has reported the offsets"));
    join.bench.topics.has_unknown_bounds = false;
    join.commit("a", "t", 200);
    join.live(3);
    assert_eq!(join.holders(), 2);
}

#[test]
fn a_member_that_is_done_takes_the_same_slots_of_both_topics() {
    let mut join = Join::with_backlog(&["b"]);
    join.live(3);
    let before = join.slots("b", "t").len();
    for topic in BOTH {
        join.drain("b", topic);
    }
    join.live(6);
    assert_eq!(join.holders(), 2);
    assert!(join.slots("b", "t").len() > before);
    assert!(!join.was_consolidated());
}

#[test]
fn the_mode_of_one_topic_holds_for_its_sibling() {
    for topic in BOTH {
        let mut join = Join::with_backlog(&["b"]);
        join.live(3);
        assert_eq!(join.holders(), 2);
        let (id, _) = join.tp(topic);
        join.bench.topics.off.push(id);
        join.live(8);
        assert_eq!(join.holders(), 1);
        assert_eq!(join.view().split_cursors().count(), 0);
    }
}

#[test]
fn an_unsplit_sibling_stays_with_the_holder_of_the_split_one_and_is_split_with_it_again() {
    let mut join = Join::with_backlog(&["b"]);
    join.live(3);
    // Only in "t" the slots come to resume at different offsets.
    join.drain("a", "t");
    join.leave("a");
    join.leave("b");
    join.bench.topics.elastic.mode = Mode::Off;
    join.join("z", &BOTH);
    assert!(join.view().is_split(join.tp("t")) && !join.view().is_split(join.tp("u")));
    join.join("c", &BOTH);
    assert!(
        join.slots("z", "u").is_all(),
        "the range assignor alone gives it to c"
    );
    join.bench.topics.elastic.mode = Mode::Slices;
    join.live(4);
    assert_eq!(join.holders(), 2);
    assert!(!join.was_consolidated());
}

#[test]
fn a_topic_that_is_subscribed_later_is_brought_together_with_the_split_one() {
    let mut join = Join::empty();
    join.join("a", &["t"]);
    join.write("t", 20_000);
    join.commit("a", "t", 100);
    join.join("b", &["t"]);
    join.live(3);
    assert!(!join.slots("b", "t").is_empty());
    join.subscribe("a", &BOTH);
    join.subscribe("b", &BOTH);
    join.is_checked = false;
    join.beat();
    join.is_checked = true;
    assert_eq!(join.holders(), 1);
    join.live(4);
    assert_eq!(join.holders(), 2);
}

#[test]
fn topics_that_were_split_separately_are_brought_together_when_their_partition_counts_meet() {
    let mut join = Join::with_backlog(&[]);
    join.is_checked = false;
    join.bench.topics.grow("u", 2);
    join.bench.topics_changed();
    join.join("b", &BOTH);
    join.live(4);
    assert!(join.slots("a", "t") != join.slots("a", "u"));
    join.bench.topics.grow("t", 2);
    // A broker that starts on such a state finds it by itself.
    let mut restarted = join.crashed_after(join.bench.journal.len());
    restarted.live(4);
    assert!(restarted.was_consolidated());
    assert!(restarted.holders() > 0);
    join.bench.topics_changed();
    join.beat();
    assert_eq!(join.holders(), 1);
}

#[test]
fn after_a_crash_at_any_change_each_slot_gets_one_owner() {
    let mut join = Join::with_backlog(&["b"]);
    let first = join.bench.journal.len();
    join.live(3);
    let second = join.bench.journal.len();
    join.join("c", &BOTH);
    let third = join.bench.journal.len();
    join.live(6);
    assert_eq!(join.holders(), 3);
    for changes in (first..second).chain(third..join.bench.journal.len()) {
        let mut crashed = join.crashed_after(changes);
        if changes < second {
            crashed.members.remove("c");
        }
        crashed.live(4);
        assert!(crashed.holders() > 0, "after {changes} changes");
    }
}

#[test]
fn too_many_siblings_are_not_split() {
    let mut join = Join::empty();
    let names: Vec<String> = (0..SIBLING_TOPICS_MAX)
        .map(|number| format!("x{number}"))
        .collect();
    for name in &names {
        join.bench.topics.create(name, 1);
    }
    let all: Vec<&str> = names.iter().map(String::as_str).chain(BOTH).collect();
    join.join("a", &all);
    join.write("t", 20_000);
    join.commit("a", "t", 100);
    join.join("b", &all);
    join.live(3);
    assert_eq!(join.holders(), 1);
    assert!(join.has_refused("topics are split together"));
}

#[test]
fn a_paused_sibling_without_a_backlog_is_not_revoked_for_the_other() {
    let mut join = Join::with_backlog(&["b"]);
    join.bench.topics.elastic.adaptive.split_records = false;
    let (t, u) = (join.tp("t"), join.tp("u"));
    join.commit("a", "u", 20_000);
    fetch_at(&mut join.bench, "a", u, 20_000);
    join.bench.pass(3_000);
    for _ in 0..5 {
        join.bench.pass(1_000);
        fetch_at(&mut join.bench, "a", t, 100);
        join.plan_without_fetches();
        join.beat();
    }
    assert!(!join.view().is_split(t) && join.has_refused("may have paused"));
    join.live(2);
    assert_eq!(join.holders(), 2);
}

#[test]
fn a_quiet_partition_is_not_merged_against_the_pause_of_a_member_with_a_backlog_elsewhere() {
    let mut join = Join::with_backlog(&["b"]);
    join.live(2);
    for member in ["a", "b"] {
        join.drain(member, "t");
    }
    join.is_checked = false;
    join.subscribe("b", &["t"]);
    join.live(2);
    let is_merged = |join: &Join| {
        let mut notices = join.bench.notices.iter();
        notices.any(|notice| notice.text.contains("merged the slices of t-0"))
    };
    join.bench.topics.elastic.merge_delay_ms = 2_000;
    join.bench.pass(3_000);
    super::steering::poll(&mut join.bench, &["a"]);
    join.plan_without_fetches();
    assert!(!is_merged(&join));
    join.live(1);
    assert!(is_merged(&join));
}

#[test]
fn a_split_waits_for_a_new_sibling_that_another_shard_has() {
    let mut join = Join::empty();
    join.is_checked = false;
    join.bench.coordinator.set_led_topics(["t".to_owned()].into());
    join.join("a", &["t"]);
    join.write("t", 20_000);
    join.commit("a", "t", 100);
    join.join("b", &["t"]);
    join.live(3);
    assert!(!join.slots("b", "t").is_empty());
    for name in ["a", "b"] {
        join.subscribe(name, &BOTH);
    }
    join.live(30);
    let [t, u] = BOTH.map(|topic| join.tp(topic));
    assert!(join.view().is_split(t), "the members' offsets would fall");
    assert!(!join.view().is_split(u) && join.holders() == 1 && join.has_refused("on its way"));
    assert!(
        join.bench
            .coordinator
            .topics_of_splits("g")
            .any(|topic| topic == u.0)
    );
    join.bench
        .coordinator
        .set_led_topics(BOTH.map(str::to_owned).into());
    join.join("c", &BOTH);
    join.live(10);
    assert!(join.holders() > 1);
}

/// The range assignor of segmentio/kafka-go gives a single partition to the last member, and the broker's to the first.
#[test]
fn a_takeover_leaves_the_partitions_where_they_were_assigned_in_kafka() {
    let mut join = Join::empty();
    for name in ["a", "b", "c"] {
        join.join(name, &BOTH);
    }
    join.bench.coordinator.pass_through("g");
    let both = BOTH.map(|topic| (join.tp(topic).0, vec![0]));
    for (member, assignment) in [("a", &both[..0]), ("c", &both[..])] {
        let epoch = join.members[member].member_epoch;
        let observed = Observed::ConsumerHeartbeat {
            caller: &Bench::caller_of(member),
            request: &alive(member, epoch, Some(Vec::new())),
            epoch,
            assignment: Some(assignment),
            is_withheld: false,
        };
        let bench = &mut join.bench;
        let effects = bench.coordinator.observe(bench.now, &bench.topics, "g", observed);
        bench.take(effects);
    }
    let bench = &mut join.bench;
    let effects = bench.coordinator.adopt(bench.now, &bench.topics, "g");
    bench.take(effects);
    let topics_of = |member| join.view().member(member).unwrap().target.len();
    assert_eq!(["a", "b", "c"].map(topics_of), [0, 0, 2]);
}

#[test]
fn a_partition_waits_until_its_suspended_sibling_is_revoked() {
    let mut join = Join::with_backlog(&[]);
    let suspend = |join: &mut Join, topic: &str, is_suspended| {
        let brake = PartBrake {
            is_suspended,
            ..PartBrake::default()
        };
        join.bench.brake_part(&Part::Topic(topic.to_owned()), brake);
    };
    suspend(&mut join, "t", true);
    join.beat();
    let busy = join.members.remove("a").unwrap();
    suspend(&mut join, "u", true);
    join.join("0", &BOTH);
    suspend(&mut join, "t", false);
    join.beat();
    assert!(join.slots("a", "u").is_all());
    assert!(join.slots("0", "t").is_empty());
    join.members.insert("a", busy);
    join.beat();
    assert!(join.slots("0", "t").is_all());
}
