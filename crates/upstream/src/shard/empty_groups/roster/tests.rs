use super::*;

fn stayed(seconds: u64) -> Standing {
    Standing {
        is_enabled: false,
        has_history: true,
        stay: Some(Duration::from_secs(seconds)),
    }
}

fn enabled() -> Standing {
    Standing {
        is_enabled: true,
        ..stayed(0)
    }
}

fn one_offset() -> Offsets {
    Offsets::from([((TopicId::default(), 0), 7)])
}

fn pass_by(roster: &mut Roster, numbers: std::ops::Range<usize>, standing: Standing) {
    for number in numbers {
        roster.note_left(&format!("job-{number}"), standing, one_offset());
    }
}

/// Runs a round in which Kafka says the same of each group. Returns the groups that were asked about.
fn round(roster: &mut Roster, finding: fn() -> Finding, is_final: bool) -> Vec<String> {
    let due = roster.due();
    for inquiry in &due {
        roster.note_finding(inquiry, finding(), is_final);
    }
    due.into_iter().map(|inquiry| inquiry.group).collect()
}

#[test]
fn groups_without_a_commit_are_evicted_first_then_the_shortest_stays_and_never_an_enabled_one() {
    let mut roster = Roster::default();
    roster.note_left("silent", stayed(9_000), Offsets::new());
    round(&mut roster, || Finding::NoOffsets, false);
    roster.note_left("enabled", enabled(), one_offset());
    roster.note_left("long", stayed(9_000), one_offset());
    roster.note_left("short", stayed(5), one_offset());
    pass_by(&mut roster, 3..GROUPS_MAX, stayed(60));
    let followed =
        |roster: &Roster| ["silent", "short", "long", "enabled"].map(|id| roster.ids().contains(id));
    assert_eq!(followed(&roster), [true; 4]);
    pass_by(&mut roster, 0..1, stayed(1));
    assert_eq!(followed(&roster), [false, true, true, true]);
    pass_by(&mut roster, 1..3, stayed(60));
    assert_eq!(followed(&roster), [false, false, true, true]);
    pass_by(&mut roster, GROUPS_MAX..2 * GROUPS_MAX, stayed(99_000));
    assert_eq!(followed(&roster), [false, false, false, true]);
    assert_eq!(roster.offsets().len(), GROUPS_MAX + 1);
}

#[test]
fn groups_that_stayed_for_milliseconds_do_not_replace_each_other() {
    let briefly = |ms| Standing {
        stay: Some(Duration::from_millis(ms)),
        ..stayed(0)
    };
    let mut roster = Roster::default();
    pass_by(&mut roster, 0..GROUPS_MAX, briefly(20));
    let first = roster.ids();
    pass_by(&mut roster, GROUPS_MAX..GROUPS_MAX + 10, briefly(300));
    assert_eq!(roster.ids(), first);
}

#[test]
fn a_next_owner_asks_about_the_long_lived_first_and_evicts_none_for_groups_without_a_commit() {
    let mut roster = Roster::default();
    roster.note_left("short", stayed(1), one_offset());
    for number in 0..2 * UNASKED_MAX {
        roster.note_found(&format!("job-{number}"), stayed(60));
    }
    roster.note_found("long", stayed(9_000));
    roster.note_found("z-enabled", enabled());
    roster.enforce_limits();
    assert_eq!(roster.ids().len(), UNASKED_MAX + 2);
    assert!(roster.ids().contains("short"));
    assert_eq!(
        round(&mut roster, || Finding::Unknown, true)[..2],
        ["z-enabled", "long"]
    );
}

#[test]
fn a_long_lived_group_is_asked_about_in_every_round_and_each_other_in_turn() {
    let mut roster = Roster::default();
    roster.note_left("long", stayed(9_000), one_offset());
    pass_by(&mut roster, 1..GROUPS_MAX, stayed(60));
    let mut asked = BTreeSet::new();
    for _ in 0..=GROUPS_MAX / ROUND_GROUPS_MAX {
        let groups = round(&mut roster, || Finding::Offsets(one_offset()), true);
        assert!(groups.len() == ROUND_GROUPS_MAX && groups.contains(&"long".to_owned()));
        asked.extend(groups);
    }
    assert_eq!(asked.len(), GROUPS_MAX);
}

#[test]
fn nothing_is_left_of_a_group_whose_offsets_and_history_are_gone() {
    let mut roster = Roster::default();
    roster.note_left("g", enabled(), one_offset());
    round(&mut roster, || Finding::Unknown, true);
    assert_eq!(roster.offsets().len(), 1);
    round(&mut roster, || Finding::NoOffsets, true);
    roster.retain(|_, _| Presence::Stored { is_enabled: true });
    assert!(roster.ids().is_empty() && roster.knows("g"));
    roster.retain(|_, _| Presence::Forgotten);
    assert!(!roster.knows("g"));
}

#[test]
fn a_deleted_group_is_forgotten_but_not_one_that_never_had_a_history() {
    let mut roster = Roster::default();
    let unrecorded = Standing {
        has_history: false,
        ..stayed(1)
    };
    roster.note_left("deleted", stayed(1), one_offset());
    roster.note_left("unrecorded", unrecorded, one_offset());
    roster.retain(|_, _| Presence::Forgotten);
    assert_eq!(Vec::from_iter(roster.ids()), ["unrecorded"]);
}

#[test]
fn an_evicted_group_can_be_found_again_once_it_is_enabled() {
    let mut roster = Roster::default();
    roster.note_left("g", stayed(1), one_offset());
    pass_by(&mut roster, 0..GROUPS_MAX, stayed(60));
    roster.retain(|_, _| Presence::Stored { is_enabled: false });
    assert!(roster.knows("g") && !roster.ids().contains("g"));
    roster.retain(|id, _| Presence::Stored {
        is_enabled: id == "g",
    });
    assert!(!roster.knows("g"));
}

#[test]
fn a_response_from_before_the_last_visit_is_ignored() {
    let mut roster = Roster::default();
    roster.note_found("g", stayed(1));
    let due = roster.due();
    roster.note_left("g", stayed(1), one_offset());
    assert!(!roster.note_finding(&due[0], Finding::MovedOn, true));
    assert_eq!(roster.offsets().len(), 1);
}
