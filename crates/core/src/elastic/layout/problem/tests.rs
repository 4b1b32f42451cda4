use super::*;
use crate::ordering::SlotScheme;

const T: TopicId = TopicId([1; 16]);
const U: TopicId = TopicId([2; 16]);

fn deferral() -> Deferral {
    let freed = SlotSet::all().iter().skip(1).step_by(16).collect();
    Deferral::new(SlotScheme::BY_KEY, 1_000, &freed, 1).unwrap()
}

fn partition(deferral: Option<&Deferral>, width: usize) -> Partition<'_> {
    Partition {
        deferral,
        keys: None,
        holders: Holders::new(),
        width,
        lag: 1_000,
        backlog: deferral.map(Deferral::backlog_slots).unwrap_or_default(),
        is_movable: true,
    }
}

/// Returns a layout of so many partitions with a boundary. Each letter of `members` is one.
fn laid_out<'a>(deferral: &'a Deferral, partitions: i32, members: &str, keepers: usize) -> Problem<'a> {
    let mut problem = Problem {
        partitions: (0..partitions)
            .map(|number| ((T, number), partition(Some(deferral), 16)))
            .collect(),
        deferred_topics: [T].into(),
        keepers,
        ..Problem::default()
    };
    problem.join(members, T);
    problem.settle();
    problem
}

impl Problem<'_> {
    fn join(&mut self, members: &str, topic: TopicId) {
        for id in members.chars() {
            let reader = Reader {
                topics: [topic].into(),
                readiness: Readiness::Ready,
                may_yield: true,
            };
            self.readers.insert(id.to_string(), reader);
        }
    }

    fn leave(&mut self, id: &str) {
        self.readers.remove(id);
        for partition in self.partitions.values_mut() {
            partition.holders.remove(id);
        }
    }

    fn pause(&mut self, id: &str) {
        let reader = self.readers.get_mut(id).unwrap();
        reader.readiness = Readiness::Absent;
        reader.may_yield = false;
    }

    fn apply(&mut self, extent: Extent) -> bool {
        let mut has_changed = false;
        for (tp, holders) in self.lay_out(&self.roles(), extent) {
            let before = &mut self.partitions.get_mut(&tp).unwrap().holders;
            has_changed |= *before != holders;
            *before = holders;
        }
        has_changed
    }

    /// Applies the even layout, and checks that nothing moves after it.
    fn settle(&mut self) {
        self.apply(Extent::Even);
        assert!(!self.apply(Extent::Necessary) && !self.apply(Extent::Even));
    }

    /// Describes a partition, such as "a:256n b:3840b" for slots of new records and of the backlog.
    fn text(&self, tp: TopicPartition) -> String {
        let partition = &self.partitions[&tp];
        let each = partition.holders.iter().map(|(id, slots)| {
            let side = match partition.deferral {
                Some(deferral) if slots.is_subset(deferral.freed()) => "n",
                Some(deferral) if slots.is_disjoint(deferral.freed()) => "b",
                _ => "",
            };
            format!("{id}:{}{side}", slots.len())
        });
        Vec::from_iter(each).join(" ")
    }

    fn lots_of(&self, id: &str) -> usize {
        let all = self.partitions.values();
        all.filter(|partition| partition.holders.contains_key(id)).count()
    }
}

#[test]
fn each_side_is_spread_evenly_over_its_members() {
    let deferral = deferral();
    let table = [
        ("", 1, ""),
        ("a", 1, "a:4096"),
        ("ab", 1, "a:256n b:3840b"),
        ("ab", 5, "a:256n b:3840b"),
        ("abcd", 1, "a:256n b:1280b c:1280b d:1280b"),
        ("abcd", 2, "a:128n b:128n c:1920b d:1920b"),
        ("abcd", 3, "a:86n b:85n c:85n d:3840b"),
    ];
    for (members, keepers, expected) in table {
        assert_eq!(laid_out(&deferral, 2, members, keepers).text((T, 1)), expected);
    }
}

#[test]
fn a_change_of_members_or_keepers_keeps_the_sides_apart() {
    let deferral = deferral();
    let table = [
        // Members, who leaves, who joins, keepers, and the result.
        ("abcd", "", "e", 1, "a:256n b:960b c:960b d:960b e:960b"),
        ("abcd", "c", "", 1, "a:256n b:1920b d:1920b"),
        ("abcd", "a", "", 1, "b:256n c:1920b d:1920b"),
        ("abcd", "a", "e", 1, "b:1280b c:1280b d:1280b e:256n"),
        ("abcd", "", "", 2, "a:128n b:128n c:1920b d:1920b"),
        ("ab", "b", "", 1, "a:4096"),
        ("ab", "a", "", 1, "b:4096"),
        ("a", "", "b", 1, "a:3840b b:256n"),
    ];
    for (members, leaver, joiners, keepers, expected) in table {
        let mut problem = laid_out(&deferral, 2, members, 1);
        problem.leave(leaver);
        problem.join(joiners, T);
        problem.keepers = keepers;
        problem.settle();
        assert_eq!(problem.text((T, 0)), expected, "{members} -{leaver} +{joiners}");
    }
}

#[test]
fn a_joiner_takes_nothing_from_the_others_unless_the_layout_is_evened() {
    let deferral = deferral();
    let mut problem = laid_out(&deferral, 1, "abc", 1);
    problem.join("d", T);
    assert!(!problem.apply(Extent::Necessary));
    assert!(problem.apply(Extent::Even));
}

#[test]
fn a_member_that_may_have_paused_keeps_its_slots_and_its_role() {
    let deferral = deferral();
    let mut problem = laid_out(&deferral, 1, "abc", 1);
    problem.pause("b");
    problem.pause("c");
    problem.leave("a");
    problem.settle();
    assert_eq!(problem.text((T, 0)), "b:1920b c:1920b");
    problem.join("c", T);
    problem.settle();
    assert_eq!(problem.text((T, 0)), "b:3840b c:256n");

    let mut problem = laid_out(&deferral, 1, "abc", 2);
    problem.pause("a");
    problem.pause("b");
    problem.leave("c");
    problem.settle();
    assert_eq!(problem.text((T, 0)), "a:128n b:128n");
}

#[test]
fn partitions_without_a_boundary_go_whole_to_the_keepers() {
    let deferral = deferral();
    let mut problem = laid_out(&deferral, 1, "abcd", 1);
    for number in 1..5 {
        problem.partitions.insert((T, number), partition(None, 1));
    }
    problem.settle();
    assert_eq!(["a", "b"].map(|id| problem.lots_of(id)), [5, 1]);
    problem.keepers = 2;
    problem.settle();
    assert_eq!(["a", "b", "c"].map(|id| problem.lots_of(id)), [3, 3, 1]);
}

#[test]
fn narrow_partitions_are_spread_over_all_members() {
    let deferral = deferral();
    let mut problem = laid_out(&deferral, 6, "abcd", 1);
    problem.partitions.values_mut().for_each(|it| it.width = 2);
    problem.settle();
    assert_eq!(["a", "b", "c", "d"].map(|id| problem.lots_of(id)), [6, 2, 2, 2]);
    problem.join("efg", T);
    problem.settle();
    assert_eq!(
        ["b", "c", "d", "e", "f", "g"].map(|id| problem.lots_of(id)),
        [1; 6]
    );
}

#[test]
fn partitions_that_have_to_merge_do_so_at_different_members() {
    let deferral = deferral();
    let mut problem = laid_out(&deferral, 4, "abcd", 1);
    problem.keepers = 0;
    problem.partitions.values_mut().for_each(|it| it.width = 1);
    problem.apply(Extent::Necessary);
    let texts = [0, 1, 2, 3].map(|number| problem.text((T, number)));
    assert_eq!(texts, ["a:4096", "b:4096", "c:4096", "d:4096"]);
}

#[test]
fn a_backlog_that_one_member_must_read_whole_goes_to_no_keeper() {
    let deferral = deferral();
    let mut problem = laid_out(&deferral, 2, "ab", 1);
    problem.partitions.get_mut(&(T, 0)).unwrap().width = 1;
    problem.settle();
    assert_eq!(
        [0, 1].map(|number| problem.text((T, number))),
        ["b:4096", "a:256n b:3840b"]
    );
}

#[test]
fn members_with_other_subscriptions_have_their_own_keepers() {
    let deferral = deferral();
    let mut problem = laid_out(&deferral, 1, "abc", 1);
    problem.partitions.insert((U, 0), partition(Some(&deferral), 16));
    problem.deferred_topics.insert(U);
    problem.join("xy", U);
    problem.settle();
    assert_eq!(problem.text((T, 0)), "a:256n b:1920b c:1920b");
    assert_eq!(problem.text((U, 0)), "x:256n y:3840b");
}

#[test]
fn after_a_cancel_each_key_is_with_one_member() {
    let deferral = deferral();
    let mut problem = laid_out(&deferral, 1, "abcd", 1);
    problem.keepers = 0;
    for (leaver, joiners, holders) in [("", "", 4), ("b", "", 3), ("", "ef", 5)] {
        problem.leave(leaver);
        problem.join(joiners, T);
        problem.settle();
        let all = &problem.partitions[&(T, 0)].holders;
        assert_eq!(all.len(), holders);
        assert!(unowned(all, &SlotSet::all()).is_empty());
        for slots in all.values() {
            let keys = deferral.ordinary_after(slots);
            assert!(keys == deferral.ordinary_before(slots));
            assert!(keys.len().abs_diff(4_096 / holders) <= 128, "{}", keys.len());
        }
    }
}

#[test]
fn nothing_leaves_a_member_while_slice_ids_are_short() {
    let deferral = deferral();
    let mut problem = laid_out(&deferral, 1, "a", 1);
    problem
        .partitions
        .values_mut()
        .for_each(|it| it.is_movable = false);
    problem.join("b", T);
    problem.settle();
    assert_eq!(problem.text((T, 0)), "a:4096");
}

#[test]
fn a_stray_slot_of_new_records_returns_to_its_keys_after_a_cancel() {
    let deferral = deferral();
    let mut problem = laid_out(&deferral, 1, "abc", 1);
    problem.keepers = 0;
    problem.settle();
    let holders = &mut problem.partitions.get_mut(&(T, 0)).unwrap().holders;
    let stray = holders["b"].intersection(deferral.freed()).iter().nth(1).unwrap();
    holders.get_mut("b").unwrap().remove(stray);
    holders.get_mut("a").unwrap().insert(stray);
    assert!(problem.apply(Extent::Necessary));
    for slots in problem.partitions[&(T, 0)].holders.values() {
        assert!(deferral.ordinary_after(slots) == deferral.ordinary_before(slots));
    }
}

#[test]
fn a_keeper_that_may_have_paused_gets_no_backlog_after_a_cancel() {
    let deferral = deferral();
    let mut problem = laid_out(&deferral, 1, "abc", 1);
    problem.keepers = 0;
    problem.pause("a");
    problem.settle();
    assert_eq!(problem.text((T, 0)), "a:256n b:1920b c:1920b");
}

#[test]
fn a_partition_that_lags_without_a_boundary_goes_to_no_keeper() {
    let deferral = deferral();
    let mut problem = laid_out(&deferral, 1, "abc", 1);
    problem.partitions.insert((T, 1), partition(None, 1));
    for (backlog, expected) in [
        (SlotSet::empty(), "a"),
        (SlotSet::all(), "b"),
        (SlotSet::empty(), "a"),
    ] {
        problem.partitions.get_mut(&(T, 1)).unwrap().backlog = backlog;
        problem.settle();
        assert_eq!(problem.text((T, 1)), format!("{expected}:4096"));
        assert_eq!(problem.text((T, 0)), "a:256n b:1920b c:1920b");
    }
}

#[test]
fn members_without_a_backlog_help_until_a_backlog_needs_them() {
    let deferral = deferral();
    let mut problem = laid_out(&deferral, 1, "abcd", 1);
    let partition = problem.partitions.get_mut(&(T, 0)).unwrap();
    partition.backlog = partition.holders["d"].clone();
    assert!(!problem.apply(Extent::Even));
    problem.needs_help = true;
    problem.settle();
    assert_eq!(problem.text((T, 0)), "a:86n b:1365 c:1365 d:1280b");
    problem.needs_help = false;
    assert!(!problem.apply(Extent::Even));
    problem.leave("d");
    problem.settle();
    assert_eq!(problem.text((T, 0)), "a:256n b:1920b c:1920b");
}

#[test]
fn helpers_keep_within_the_width_of_a_partition() {
    let deferral = deferral();
    let mut problem = laid_out(&deferral, 1, "abcd", 1);
    problem.partitions.values_mut().for_each(|it| it.width = 2);
    problem.settle();
    problem
        .partitions
        .values_mut()
        .for_each(|it| it.backlog = SlotSet::empty());
    problem.needs_help = true;
    problem.settle();
    assert_eq!(problem.text((T, 0)), "a:128n b:3968");
}

#[test]
fn a_loud_slot_stays_with_its_member_while_no_quiet_slot_can_move() {
    let loud = SlotSet::from_iter(SlotSet::all().iter().take(1));
    let sides = KeySides {
        later: loud.clone(),
        behind: loud.clone(),
        ..KeySides::default()
    };
    let of_holders = |holders| Partition {
        keys: Some(sides.clone()),
        holders,
        backlog: loud.clone(),
        ..partition(None, 2)
    };
    let split = Holders::from([("a".into(), sides.first()), ("b".into(), loud.clone())]);
    let whole = Holders::from([("a".into(), SlotSet::all())]);
    let mut problem = Problem {
        partitions: [((T, 0), of_holders(split)), ((T, 1), of_holders(whole))].into(),
        deferred_topics: [T].into(),
        keepers: 1,
        ..Problem::default()
    };
    problem.join("ab", T);
    problem.pause("a");
    problem.settle();
    assert_eq!(
        [0, 1].map(|number| problem.text((T, number))),
        ["a:4095 b:1", "a:4096"]
    );
    problem.join("a", T);
    problem.settle();
    let readers_of = |slots: &SlotSet| {
        let holders = problem
            .partitions
            .values()
            .flat_map(|partition| &partition.holders);
        BTreeSet::from_iter(
            holders
                .filter(|(_, own)| !own.is_disjoint(slots))
                .map(|(id, _)| id),
        )
    };
    assert!(readers_of(&loud).is_disjoint(&readers_of(&sides.first())));
}
