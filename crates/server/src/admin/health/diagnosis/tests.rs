//! The conditions of a group, and their words.

use super::*;

fn check(condition: &str, words: &str, change: impl FnOnce(&mut Facts)) {
    let mut facts = Facts {
        group: "g".to_owned(),
        client_ids: ["app-111111", "app-222222"]
            .map(|id| (id.to_owned(), "app".to_owned()))
            .into(),
        has_offsets: true,
        unread: 9_000,
        work_ms: Some(180_000),
        ..Facts::default()
    };
    change(&mut facts);
    let health = facts.into_health();
    assert!(
        health.condition == condition && health.summary.contains(words),
        "{health:?}"
    );
}

#[test]
fn a_stall_outweighs_the_former_rate() {
    let stall = |partition, commits_elsewhere| Stall {
        topic: "t".to_owned(),
        partition,
        offset: 3_000,
        waited_ms: 90_000,
        member: Some("app-222222".to_owned()),
        commits_elsewhere,
        ..Stall::default()
    };
    let sentence = "Group g has been stalled for 90 s at offset 3000 of t-0 (member app..222222), with 9,000 unread records.";
    check("stalled", sentence, |facts| {
        (facts.work_ms, facts.stalls) = (Some(3_600), vec![stall(0, false)]);
    });
    check("stalled", "at 1 other record,", |facts| {
        facts.stalls = vec![stall(0, false), stall(1, false), stall(2, true)];
    });
    check("partition-waiting", "commits other records", |facts| {
        facts.stalls = vec![stall(0, true)];
    });
    check("no-members", "and 9,000 unread", |facts| facts.client_ids.clear());
    check("stalled", "with 9,900 unread records", |facts| {
        facts.stalls = vec![stall(0, false)];
        facts.slowed = 880;
        facts.suspended = 20;
    });
}

#[test]
fn a_revocation_says_whose_poll_it_waits_for() {
    let revoking = || Some("app-111111".to_owned());
    let words = "; a revocation waits for a poll of member app..111111.";
    check("backlog", words, |facts| facts.revoking = revoking());
    check("rebalancing", words, |facts| {
        facts.revoking = revoking();
        facts.is_rebalancing = true;
    });
    let facts = Facts {
        client_ids: [("app-111111".to_owned(), "app".to_owned())].into(),
        revoking: revoking(),
        stalls: vec![Stall {
            member: revoking(),
            ..Stall::default()
        }],
        ..Facts::default()
    };
    assert_eq!(facts.into_health().action.as_deref(), Some(AWAITS_POLL));
}

#[test]
fn a_group_is_caught_up_only_if_that_is_known() {
    check("caught-up", "no unread records", |facts| facts.unread = 0);
    check("caught-up", "about 3 s of work", |facts| {
        facts.work_ms = Some(3_600);
    });
    check("backlog", "9,000 unread records.", |facts| facts.work_ms = None);
    check("caught-up", "keeps up", |facts| facts.keeps_up = true);
    check("no-offsets", "in t-1", |facts| {
        (facts.unread, facts.without_offset) = (0, Some("t-1".to_owned()));
    });
    check("open-transaction", "all but 7 records", |facts| {
        (facts.unread, facts.unstable) = (0, 7);
    });
}

#[test]
fn a_member_that_resumes_after_a_stall_does_not_set_the_time_of_a_split_group() {
    let paces = [1.0, 19.0].map(|per_second| Pace {
        unread: 600,
        per_second,
    });
    assert_eq!(Splitting::Allowed.work_ms(&paces), 60_000);
    assert_eq!(Splitting::Off.work_ms(&paces), 600_000);
    assert_eq!(Splitting::Allowed.work_ms(&[]), 0);
}

#[test]
fn a_canary_is_not_the_whole_group() {
    check("backlog", "also has 3 members directly on Kafka", |facts| {
        facts.direct_members = 3;
    });
}

#[test]
fn a_burst_is_no_trend_and_a_frequent_key_is_no_limit() {
    let samples = |lags: [u64; 3]| {
        Vec::from_iter((0..).zip(lags).map(|(n, lag)| LagSample {
            time_ms: n * 5_000,
            lag,
            ..LagSample::default()
        }))
    };
    check("falling-behind", "by 8,000 in the last 10 s", |facts| {
        facts.samples = samples([1_000, 5_000, 9_000]);
    });
    check("backlog", "about 3 min", |facts| {
        facts.samples = samples([0, 9_500, 9_000]);
    });
    check(
        "backlog",
        "records, and will have caught up in about 15 min.",
        |facts| {
            facts.recent = Recent::of_waiting([9_160, 9_110, 9_060, 9_010]);
        },
    );
    check("backlog", "records, and is not catching up.", |facts| {
        facts.recent = Recent::of_waiting([9_000, 9_100, 8_990, 9_000]);
    });
    let hot = |unread| {
        vec![HotKey {
            unread,
            partition_unread: 9_000,
            ..HotKey::default()
        }]
    };
    check("hot-key", "one key in slot 0 has about 90 %", |facts| {
        facts.hot_keys = hot(8_100);
    });
    check("backlog", "9,000", |facts| facts.hot_keys = hot(3_000));
}

#[test]
fn the_action_for_a_stall_names_the_causes_that_are_no_record() {
    let action = |at_gap| {
        let facts = Facts {
            client_ids: [("m".to_owned(), "app".to_owned())].into(),
            stalls: vec![Stall {
                at_gap,
                ..Stall::default()
            }],
            ..Facts::default()
        };
        facts.into_health().action.unwrap()
    };
    assert!(action(true).contains("gap") && action(true).contains("Do not skip"));
    assert!(action(false).contains("stopped committing") && !action(false).contains("gap"));
}

#[test]
fn more_members_are_advised_only_for_a_backlog_of_healthy_ones() {
    let health = |change: &dyn Fn(&mut Facts)| {
        let mut facts = Facts {
            client_ids: [("m".to_owned(), "app".to_owned())].into(),
            splitting: Splitting::Allowed,
            is_split: true,
            has_offsets: true,
            unread: 9_000,
            ..Facts::default()
        };
        change(&mut facts);
        facts.into_health()
    };
    assert!(health(&|_| {}).action.unwrap().contains("add members"));
    assert_eq!(health(&|facts| facts.unread = 7).action, None);
    let three_left = |facts: &mut Facts| {
        facts.samples = vec![LagSample::default(); 100];
        facts.samples[0].joined = 4;
        facts.samples[9].left = 3;
    };
    let released = health(&|facts| {
        three_left(facts);
        facts.ignore_release(0);
    });
    assert!(released.action.unwrap().contains("add members"));
    let all_killed = |facts: &mut Facts| {
        facts.disconnected = 1;
        facts.stalls = vec![Stall::default(); 2];
    };
    for failing in [
        health(&three_left),
        health(&all_killed),
        health(&|facts| facts.client_ids.clear()),
    ] {
        let action = failing.action.unwrap();
        assert!(
            ["group limit", "group suspend", "group disable"]
                .iter()
                .all(|brake| action.contains(brake)),
            "{action}"
        );
        assert!(!action.contains("add members") && !action.contains("skip") && failing.stalls.is_empty());
    }
}

#[test]
fn a_duration_is_rounded_to_the_nearest_unit() {
    assert_eq!(
        [119_000, 125_000, 175_000, 10_700_000].map(super::duration),
        ["119 s", "2 min", "3 min", "3 h"]
    );
}
