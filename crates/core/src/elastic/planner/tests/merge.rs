//! Slots without a holder, whole partitions, and what flows together again.

use super::fixture::{Held, TOPIC, World, divided, even, kinds, refusals, shared_by};
use crate::elastic::planner::Unrevocable;
use crate::elastic::planner::*;
use anabranch_wire::slot::SLOTS;

#[test]
fn slots_without_a_holder_do_not_wait_for_long_to_be_counted() {
    let mut world = shared_by(3, 90_000);
    world.counted = false;
    world.leave("m1");
    let mut snapshot = world.look();
    let plan = crate::elastic::planner::plan(&snapshot);
    assert_eq!((plan.decisions.len(), plan.uncounted.len()), (0, 1));
    divided(&mut snapshot).loose[0].since_ms -= 50;
    assert_eq!(kinds(&crate::elastic::planner::plan(&snapshot)), [Kind::Merge]);
}

#[test]
fn a_pause_by_the_operator_holds_everything_but_slots_without_a_holder() {
    let mut world = shared_by(3, 90_000);
    world.snapshot.paused = true;
    world.leave("m1");
    world.join("new");
    assert_eq!(kinds(&world.step()), [Kind::Merge]);
    world.join("newer");
    let plan = world.step();
    assert_eq!((kinds(&plan), refusals(&plan)), (vec![], vec!["paused"]));
}

#[test]
fn shares_of_live_members_flow_together_only_after_a_long_quiet() {
    let mut world = shared_by(4, 0);
    let since = world.snapshot.now.mono_ms;
    world
        .parts
        .values_mut()
        .for_each(|part| part.quiet_since_ms = Some(since));
    world.wait(299_999);
    assert!(world.step().decisions.is_empty());
    world.wait(1);
    let plan = world.step();
    assert_eq!(kinds(&plan), [Kind::Fold]);
    let moves = &plan.decisions[0].change.moves;
    assert!(
        moves.iter().all(|moved| moved.how == How::Regrant),
        "nobody commits any more, so no fence would open: {moves:?}"
    );
    assert_eq!(world.shares(0), 1);
    assert_eq!(kinds(&world.step()), [Kind::Plain]);
    assert!(world.step().decisions.is_empty());
    assert!(matches!(world.parts[&(TOPIC, 0)].held, Held::Plain(Some(_))));
}

#[test]
fn a_quiet_partition_merges_at_its_home_even_if_that_holds_no_slice() {
    for home in ["m2", "former"] {
        let mut world = shared_by(4, 0);
        world.join("former");
        world.snapshot.memory.homes.insert((TOPIC, 0), home.to_owned());
        world.parts.get_mut(&(TOPIC, 0)).unwrap().quiet_since_ms = Some(0);
        let plan = world.step();
        assert_eq!(kinds(&plan), [Kind::Fold]);
        let decision = &plan.decisions[0];
        assert!(decision.change.moves.iter().all(|moved| moved.to == home));
        assert!(decision.cause == Cause::Load && decision.sentence().contains("had no backlog"));
        assert_eq!(world.shares(0), 1);
    }
}

#[test]
fn a_trial_merges_a_standing_split_at_once() {
    let mut world = shared_by(4, 90_000);
    world.snapshot.settings.is_standing = true;
    let mut snapshot = world.look();
    let merge_at = "m2".to_owned();
    snapshot.restrict(TOPIC, Some(0), crate::elastic::Reason::NoFaster { merge_at });
    let plan = crate::elastic::planner::plan(&snapshot);
    assert_eq!(kinds(&plan), [Kind::Fold]);
    let targets = Vec::from_iter(plan.decisions[0].change.moves.iter().map(|moved| &moved.to));
    assert_eq!(targets, ["m2"; 3]);
}

#[test]
fn a_merge_waits_for_a_member_that_has_paused_the_partition_unless_the_split_has_to_end() {
    for (mode, expected) in [
        (Mode::Slices, vec![]),
        (Mode::Queues, vec![]),
        (Mode::Off, vec![Kind::Fold]),
    ] {
        let mut world = shared_by(2, 0);
        let since = world.snapshot.now.mono_ms;
        world
            .parts
            .values_mut()
            .for_each(|part| part.quiet_since_ms = Some(since));
        world.settings().mode = mode;
        world.wait(300_000);
        let mut snapshot = world.look();
        assert_eq!(kinds(&plan(&snapshot)), [Kind::Fold]);
        snapshot
            .unrevocable
            .insert(("m1".into(), TOPIC, 0), Unrevocable::MayHavePaused);
        assert_eq!(kinds(&plan(&snapshot)), expected);
    }
}

#[test]
fn a_topic_that_is_switched_off_flows_together_at_once() {
    let mut world = shared_by(4, 40_000);
    world.settings().mode = Mode::Off;
    let plan = world.step();
    assert_eq!(kinds(&plan), [Kind::Fold]);
    let moves = &plan.decisions[0].change.moves;
    assert!(
        moves.iter().all(|moved| moved.how == How::Regrant),
        "slots that come back from a fence that stays shut would be on their way again before anybody reads them: {moves:?}"
    );
    assert_eq!(kinds(&world.step())[0], Kind::Plain);
}

#[test]
fn slices_whose_slots_are_granted_to_another_member_do_not_merge_again() {
    let mut world = shared_by(3, 40_000);
    world.settings().mode = Mode::Off;
    let mut snapshot = world.look();
    assert_eq!(kinds(&crate::elastic::planner::plan(&snapshot)), [Kind::Fold]);
    let shares = divided(&mut snapshot).shares.values_mut();
    shares.skip(1).for_each(|share| share.is_leaving = true);
    assert_eq!(kinds(&crate::elastic::planner::plan(&snapshot)), []);
}

#[test]
fn a_merge_that_a_setting_causes_names_the_setting() {
    for (mode, slices_max, kind, words) in [
        (Mode::Slices, 2, Kind::Fold, "elastic.slices.max"),
        (Mode::Off, 64, Kind::Fold, "elastic.mode is off"),
        (Mode::Queues, 64, Kind::Fold, "elastic.mode is queues"),
        (Mode::Off, 64, Kind::Plain, "elastic.mode is off"),
        (Mode::Queues, 64, Kind::Plain, "elastic.mode is queues"),
    ] {
        let mut world = shared_by(3, 40_000);
        world.settings().mode = mode;
        world.settings().slices_max = slices_max;
        if kind == Kind::Plain {
            world.step();
        }
        let plan = world.step();
        assert_eq!(kinds(&plan)[0], kind, "{words}");
        let sentence = plan.decisions[0].sentence();
        assert!(sentence.contains(words), "{sentence}");
    }
}

#[test]
fn each_merge_for_a_limit_names_its_one_cause() {
    use crate::elastic::Reason;
    let text = || "why".to_owned();
    let of_sibling = Reason::OfSibling {
        name: text(),
        reason: Box::new(Reason::Topic(text())),
    };
    let merge_at = "m2".to_owned();
    for (reason, cause) in [
        (Reason::Clients(text()), LimitCause::Clients),
        (Reason::Rights(text()), LimitCause::Rights),
        (Reason::OrderChanged, LimitCause::OrderChanged),
        (of_sibling, LimitCause::Sibling),
        (Reason::NoFaster { merge_at }, LimitCause::NoFaster),
    ] {
        let mut snapshot = shared_by(3, 40_000).look();
        // A reason that merges nothing comes first in a refusal, and is no cause.
        snapshot.restrict(TOPIC, Some(0), Reason::NoCommit);
        snapshot.restrict(TOPIC, Some(0), reason);
        let decision = plan(&snapshot).decisions.remove(0);
        assert_eq!(decision.cause, Cause::Limit(cause));
        assert!(decision.sentence().ends_with(&format!(" because {cause}")));
    }
}

#[test]
fn the_planner_leaves_slices_to_finish_their_records_before_a_barrier() {
    let mut snapshot = shared_by(3, 40_000).look();
    snapshot.restrict(TOPIC, Some(0), crate::elastic::Reason::Barrier("no key".into()));
    let plan = plan(&snapshot);
    assert_eq!(plan.decisions, []);
    assert_eq!(plan.useful_members, 1);
}

#[test]
fn members_stay_useful_while_a_split_ends_for_a_new_order_since_another_follows() {
    let mut snapshot = shared_by(3, 40_000).look();
    let useful = plan(&snapshot).useful_members;
    snapshot.restrict(TOPIC, Some(0), crate::elastic::Reason::OrderChanged);
    assert!(useful > 1);
    assert_eq!(plan(&snapshot).useful_members, useful);
}

#[test]
fn neither_off_nor_a_maximum_of_one_waits_for_a_member_that_is_away() {
    for (mode, slices_max) in [(Mode::Off, 64), (Mode::Slices, 1)] {
        let mut world = shared_by(3, 40_000);
        world.settings().mode = mode;
        world.settings().slices_max = slices_max;
        let mut snapshot = world.look();
        snapshot.members.get_mut("m1").unwrap().state = MemberState::Away;
        let plan = plan(&snapshot);
        assert_eq!(kinds(&plan), [Kind::Fold], "{mode:?}");
        let moves = &plan.decisions[0].change.moves;
        assert_eq!(moves.len(), 2);
        assert!(moves.iter().all(|moved| moved.to != "m1"), "{moves:?}");
    }
}

#[test]
fn where_nothing_is_left_to_read_a_member_that_had_read_again_does_not_keep_a_division_that_is_switched_off()
{
    let kinds_of = |records, mode| {
        let mut world = shared_by(2, records);
        world.settings().mode = mode;
        let mut snapshot = world.look();
        let shares = divided(&mut snapshot).shares.values_mut();
        shares.for_each(|share| share.rewound = true);
        kinds(&crate::elastic::planner::plan(&snapshot))
    };
    assert_eq!(kinds_of(0, Mode::Queues), [Kind::Fold]);
    // It will commit, and then it is known where it is.
    assert_eq!(kinds_of(40_000, Mode::Queues), []);
    // It may be about to read on; nothing is in a hurry.
    assert_eq!(kinds_of(0, Mode::Slices), []);
}

#[test]
fn whole_partitions_are_placed_before_shares_are_cut() {
    let mut world = World::new();
    for number in 0..8 {
        world = world.plain(number, "a", even(10_000));
    }
    let mut world = world.member("a").member("b");
    let plan = world.step();
    assert_eq!(kinds(&plan), [Kind::Balance]);
    assert_eq!(plan.decisions[0].change.moves.len(), 4);
    assert_eq!(world.loads(), [40_000, 40_000]);
    assert!(world.step().decisions.is_empty(), "and that is that");
}

#[test]
fn empty_partitions_are_placed_by_number() {
    let mut world = World::new();
    for number in 0..9 {
        world = world.part(number, Held::Plain(None), vec![0; SLOTS]);
    }
    let mut world = world.member("a").member("b").member("c");
    world.step();
    let held = |world: &World, id: &str| {
        (0..9)
            .filter(|number| !world.slots_of(*number, id).is_empty())
            .count()
    };
    assert_eq!(["a", "b", "c"].map(|id| held(&world, id)), [3, 3, 3]);
    world.join("d");
    world.step();
    assert_eq!(held(&world, "d"), 2);
    assert!(world.step().decisions.is_empty());
}

#[test]
fn members_at_work_swap_partitions_only_for_much_and_seldom() {
    let world = || {
        let mut world = World::new().plain(9, "b", even(5_000)).member("a").member("b");
        for number in 0..4 {
            world = world.plain(number, "a", even(20_000));
        }
        world
    };
    let mut fresh = world();
    assert_eq!(kinds(&fresh.step()), [Kind::Balance]);
    let mut cooling = world();
    cooling.snapshot.balanced_ms = Some(cooling.snapshot.now.mono_ms - 29_999);
    assert!(cooling.step().decisions.is_empty());
    // A difference that is small against the loads is left.
    let mut near = World::new()
        .plain(0, "a", even(50_000))
        .plain(1, "a", even(50_000))
        .plain(2, "b", even(90_000));
    near = near.member("a").member("b");
    assert!(near.step().decisions.is_empty());
}

#[test]
fn the_autoscaler_is_told_how_many_members_are_useful() {
    let mut world = World::new()
        .plain(0, "a", even(8_200))
        .plain(1, "a", even(10))
        .member("a");
    assert_eq!(world.plan().useful_members, 8 + 1);
    world.settings().mode = Mode::Off;
    assert_eq!(world.plan().useful_members, 2);
    let mut empty = World::new().plain(0, "a", even(0)).member("a");
    assert_eq!(empty.plan().useful_members, 1);
}

#[test]
fn slots_of_a_quiet_partition_go_to_the_member_of_the_merge_even_if_it_does_not_commit() {
    for (is_quiet, expected) in [(true, vec![]), (false, vec![Kind::Merge])] {
        let mut world = shared_by(3, 0);
        world.leave("m1");
        world.view("m0").progress.is_stalled = true;
        let since_ms = is_quiet.then_some(world.snapshot.now.mono_ms);
        world
            .parts
            .values_mut()
            .for_each(|part| part.quiet_since_ms = since_ms);
        let mut snapshot = world.look();
        divided(&mut snapshot).loose[0].promised = Some("m0".to_owned());
        assert_eq!(kinds(&crate::elastic::planner::plan(&snapshot)), expected);
    }
}

#[test]
fn while_a_partition_is_shared_whole_ones_move_by_number_only_to_a_member_that_has_none() {
    let mut world = (1..=3).fold(shared_by(2, 0), |world, number| {
        world.plain(number, "m0", even(0))
    });
    assert_eq!(kinds(&world.plan()), []);
    world.join("new");
    assert_eq!(kinds(&world.plan()), [Kind::Balance]);
}
