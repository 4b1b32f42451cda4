//! Which records become dead letters while many fail.

use super::*;

#[test]
fn an_outage_costs_three_letters_and_ends_with_the_first_accepted_record() {
    for configs in [&[LETTERS][..], &[LETTERS, ORDERED]] {
        let mut world = World::new(configs, 0..110);
        world.work(|offset| if offset < 10 { 1 } else { 2 });
        for _ in 0..10 {
            world.wait(1_000);
            assert_eq!((world.work(|_| 2), world.letters_and_spared()), (1, (3, 97)));
        }
        for wait_ms in [1_000, 0] {
            world.wait(wait_ms);
            world.work(|offset| if offset < 100 { 1 } else { 2 });
        }
        assert_eq!(
            (world.letters_and_spared(), world.start_and_lag().1),
            ((13, 0), 13)
        );
    }
}

#[test]
fn a_group_that_asks_for_it_is_slowed_while_it_rejects_all_records() {
    let slowed = ("elastic.share.outage.rejections.max", "100");
    for configs in [&[LETTERS][..], &[LETTERS, ORDERED]] {
        let mut world = World::new(
            &[configs, &[slowed, ("share.session.timeout.ms", "9000000")]].concat(),
            0..2_000,
        );
        let first = world.work(|_| 3);
        assert!((100..=574).contains(&first), "{first}");
        for pause_ms in (1..70).map(|count| 60_000.min(count * 1_000)) {
            world.wait(pause_ms - 1);
            assert_eq!(world.work(|_| 3), 0);
            world.wait(1);
            assert_eq!(world.work(|_| 3), 1);
        }
        world.wait(60_000);
        assert_eq!(world.work(|_| 1), 2_000 - first - 69);
    }
    assert_eq!(World::new(&[slowed], 0..2_000).work(|_| 3), 2_000);
    let accepts_few = |offset| if offset % 200 == 0 { 1 } else { 3 };
    assert_eq!(World::new(&[LETTERS, slowed], 0..1_000).work(accepts_few), 1_000);
}

#[test]
fn lone_failures_rejections_and_groups_without_letters_spare_nothing() {
    let after = |configs: &[(&str, &str)], kind: fn(Offset) -> i8| {
        let mut world = World::new(configs, 0..20);
        world.work(kind);
        world.letters_and_spared()
    };
    assert_eq!(
        after(&[LETTERS], |offset| if offset < 15 { 2 } else { 1 }),
        (15, 0)
    );
    assert_eq!(after(&[LETTERS], |_| 3), (20, 0));
    assert_eq!(after(&[], |_| 2), (0, 0));
    assert_eq!(
        after(&[LETTERS, ("elastic.share.outage.letters.max", "15")], |_| 2),
        (15, 5)
    );
}

#[test]
fn rejected_records_become_letters_at_full_speed() {
    for configs in [&[LETTERS][..], &[LETTERS, ORDERED]] {
        let mut world = World::new(configs, 0..4_000);
        assert_eq!(world.work(|offset| if offset < 3_900 { 3 } else { 1 }), 4_000);
        assert_eq!(world.letters_and_spared(), (3_900, 0));
    }
}

#[test]
fn a_few_successes_during_an_outage_make_no_letters() {
    for configs in [&[LETTERS][..], &[LETTERS, ORDERED]] {
        for lucky in [300, 10] {
            let mut world = World::new(configs, 0..300);
            for _ in 0..5 {
                world.work(|offset| if offset % lucky == lucky - 1 { 1 } else { 2 });
                world.wait(1_000);
            }
            assert_eq!(
                world.letters_and_spared(),
                (3, 297 - 300 / lucky as usize),
                "{lucky}"
            );
        }
    }
}

#[test]
fn good_records_after_more_failing_ones_than_there_are_slots_are_delivered() {
    let mut world = World::new(&[LETTERS], std::iter::repeat_n(0, 4_300));
    world.work(|offset| if offset < 4_200 { 2 } else { 1 });
    assert_eq!(world.start_and_lag().1, 4_200);
}

#[test]
fn a_redriven_record_is_never_spared() {
    let mut world = World::new(&[LETTERS, ORDERED], 0..10);
    while let [(offset, _)] = world.fetch(0)[..] {
        world.node.shares_mut(world.now).note_redriven("g", KEY, offset);
        world.acknowledge(0, offset, 2).unwrap();
    }
    assert_eq!(world.letters_and_spared(), (10, 0));
}
