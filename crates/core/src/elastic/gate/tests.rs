use std::collections::BTreeMap;

use proptest::prelude::*;

use super::budgets::CALM_MS;
use super::*;
use crate::elastic::planner::Unrevocable;
use crate::elastic::{
    Change, Commits, ElasticSettings, Eligibility, Kind, LimitCause, MemberState, MemberView, PartitionRef,
    PartitionView, PlainView, Progress, Reading, TopicView, Why,
};
use crate::ids::TopicId;
use crate::slots::SlotSet;

const TOPIC: TopicId = TopicId([1; 16]);

/// A gate, and a group whose members are all busy.
#[derive(Default)]
struct Group {
    gate: Gate,
    snapshot: Snapshot,
}

impl Group {
    fn of(members: u8) -> Self {
        let mut group = Self::default();
        let partition = PartitionView {
            reading: Reading::Plain(PlainView::default()),
            ids_left: 1_000,
            quiet_since_ms: None,
            awaits_yield: false,
        };
        let topic = TopicView {
            name: "orders".into(),
            settings: ElasticSettings::default(),
            divided_ms: None,
            partitions: BTreeMap::from([(0, partition)]),
        };
        group.snapshot.topics.insert(TOPIC, topic);
        for id in 0..members {
            group.join(id);
        }
        group.measure(false);
        group
    }

    fn join(&mut self, id: u8) {
        let member = MemberView {
            state: MemberState::Busy,
            since_ms: 0,
            is_static: false,
            eligibility: Eligibility::Yes,
            topics: [TOPIC].into(),
            rate: None,
            commits: Commits::default(),
            uncommitted_ms: None,
            progress: Progress::default(),
        };
        self.snapshot.members.insert(id.to_string(), member);
    }

    fn measure(&mut self, has_splits: bool) {
        let budgets = &mut self.gate.budgets;
        budgets.set_members(
            self.snapshot.now.mono_ms,
            self.snapshot.members.keys(),
            has_splits,
        );
        budgets.describe(&mut self.snapshot);
    }

    fn round(&mut self, after_ms: u64, proposed: Vec<Decision>) -> Vec<Permitted<Decision>> {
        self.snapshot.now.mono_ms += after_ms;
        self.measure(true);
        self.gate.admit(&self.snapshot, Authority::Broker, proposed)
    }

    fn revoke(&mut self, after_ms: u64) {
        self.snapshot.now.mono_ms += after_ms;
        self.gate.budgets.revoked(self.snapshot.now.mono_ms, "0", true);
    }

    fn admits(&mut self, kind: Kind, how: How) -> bool {
        !self.round(1, vec![decision(kind, how, 0, 1)]).is_empty()
    }

    /// Proposes a steal every second, and returns after how many it is admitted.
    fn next_steal_s(&mut self) -> u64 {
        let steal = decision(Kind::Steal, How::Regrant, 0, 1);
        (1..1_000)
            .find(|_| !self.round(1_000, vec![steal.clone()]).is_empty())
            .unwrap()
    }
}

fn decision(kind: Kind, how: How, from: u8, to: u8) -> Decision {
    let moved = Move {
        of: PartitionRef {
            topic: TOPIC,
            name: "orders".into(),
            partition: 0,
        },
        slots: SlotSet::all(),
        from: (how != How::Grant).then(|| from.to_string()),
        to: to.to_string(),
        how,
    };
    let change = Change::new(kind, Why::MemberDrained, vec![moved], Vec::new());
    Decision::new(0, Cause::Load, change, None)
}

#[test]
fn the_cooldown_doubles_and_a_calm_shortens_it() {
    let mut group = Group::of(2);
    // The sixth waits until the first is five minutes old.
    assert_eq!(
        [(); 8].map(|()| group.next_steal_s()),
        [1, 5, 10, 20, 40, 225, 120, 120]
    );
    group.round(3 * CALM_MS, Vec::new());
    assert_eq!([(); 2].map(|()| group.next_steal_s()), [1, 30]);
}

#[test]
fn a_join_or_leave_ends_the_cooldown() {
    let mut group = Group::of(2);
    assert_eq!([(); 3].map(|()| group.next_steal_s()), [1, 5, 10]);
    group.join(2);
    assert_eq!(group.next_steal_s(), 1);
    group.snapshot.members.remove("2");
    assert_eq!([(); 3].map(|()| group.next_steal_s()), [1, 5, 10]);
}

#[test]
fn grants_releases_merges_and_topics_with_a_set_cooldown_do_not_wait_for_the_cooldown() {
    let mut group = Group::of(2);
    group.next_steal_s();
    assert!(group.admits(Kind::Merge, How::Grant));
    assert!(group.admits(Kind::Steal, How::Release));
    assert!(group.admits(Kind::Fold, How::Regrant));
    assert!(!group.admits(Kind::Steal, How::Regrant));
    let topic = group.snapshot.topics.get_mut(&TOPIC).unwrap();
    topic.settings.is_budgeted = false;
    assert!(group.admits(Kind::Steal, How::Regrant));
}

#[test]
fn revocations_that_were_not_planned_use_the_budget_unless_an_operator_asked() {
    for is_ordered in [false, true] {
        let mut group = Group::of(2);
        for _ in 0..6 {
            if is_ordered {
                let split = decision(Kind::Split, How::Regrant, 0, 1);
                group
                    .gate
                    .admit(&group.snapshot, Authority::Operator, vec![split]);
            }
            group.revoke(1_000);
        }
        assert_eq!(group.admits(Kind::Fold, How::Regrant), is_ordered);
    }
}

#[test]
fn a_member_that_times_out_in_a_move_and_returns_pays_for_no_other_move() {
    for (gone_after_ms, is_free) in [(1_000, true), (100_000, false)] {
        let mut group = Group::of(3);
        group.round(1, vec![decision(Kind::Steal, How::Regrant, 2, 1)]);
        for _ in 0..6 {
            group.revoke(1);
        }
        group.snapshot.members.remove("2");
        group.round(gone_after_ms, Vec::new());
        group.join(3);
        assert_eq!(group.admits(Kind::Fold, How::Regrant), is_free);
    }
}

#[test]
fn a_merge_of_many_slices_needs_room_for_several_revocations() {
    let mut group = Group::of(4);
    for _ in 0..4 {
        group.revoke(1);
    }
    let mut merge = decision(Kind::Fold, How::Regrant, 1, 0);
    for from in [2, 3] {
        let other = decision(Kind::Fold, How::Regrant, from, 0);
        merge.change.moves.extend(other.change.moves);
    }
    assert!(group.round(1, vec![merge.clone()]).is_empty());
    assert_eq!(group.round(300_000, vec![merge]).len(), 1);
}

/// A proposal of member 0 for member 1.
struct For(Purpose, [MemberId; 2]);

impl Interrupts for For {
    fn interruptions(&self) -> Vec<Interruption<'_>> {
        let [from, to] = &self.1;
        vec![Interruption {
            purpose: self.0,
            tp: (TOPIC, 0),
            from,
            to,
        }]
    }

    fn moves(&self) -> usize {
        1
    }
}

#[test]
fn every_purpose_is_held_against_every_rule() {
    use Purpose::{Balance, EmptyQueue, Home, Keepers, Merge, Split};
    const ALL: &[Purpose] = &[Split, Balance, Merge, Keepers, Home, EmptyQueue];
    fn giver(group: &mut Group) -> &mut MemberView {
        group.snapshot.members.get_mut("0").unwrap()
    }
    fn pause(group: &mut Group, id: &str, partition: i32) {
        let key = (id.to_owned(), TOPIC, partition);
        group.snapshot.unrevocable.insert(key, Unrevocable::MayHavePaused);
    }
    type Arrange = fn(&mut Group);
    let rows: [(&str, Arrange, &[Purpose]); 10] = [
        ("nothing is in the way", |_| {}, &[]),
        (
            "an operator has paused the group",
            |group| group.snapshot.paused = true,
            ALL,
        ),
        (
            "the giver has paused the partition",
            |group| pause(group, "0", 0),
            ALL,
        ),
        (
            "the giver has paused another one",
            |group| pause(group, "0", 1),
            &[Keepers, Home],
        ),
        (
            "the receiver has paused",
            |group| pause(group, "1", 1),
            &[Balance, Keepers, Home],
        ),
        (
            "the giver is static",
            |group| giver(group).is_static = true,
            &[Keepers],
        ),
        (
            "the giver is away",
            |group| giver(group).state = MemberState::Away,
            ALL,
        ),
        (
            "the giver is being drained",
            |group| giver(group).progress.revoking_since_ms = Some(0),
            &[EmptyQueue],
        ),
        (
            "the giver has used its budget",
            |group| (0..6).for_each(|_| group.revoke(1)),
            ALL,
        ),
        (
            "co-partitioned topics cannot be split together",
            |group| {
                let reason = crate::elastic::Reason::Siblings("one has no commit".into());
                group.snapshot.restrict(TOPIC, Some(0), reason);
            },
            &[Split, Keepers, Home, EmptyQueue],
        ),
    ];
    for (name, arrange, expected) in rows {
        let is_refused = |purpose: &Purpose| {
            let mut group = Group::of(2);
            arrange(&mut group);
            let proposal = For(*purpose, ["0".into(), "1".into()]);
            group
                .gate
                .admit(&group.snapshot, Authority::Broker, vec![proposal])
                .is_empty()
        };
        assert_eq!(
            Vec::from_iter(ALL.iter().copied().filter(is_refused)),
            expected,
            "{name}"
        );
    }
}

#[test]
fn a_split_that_has_to_end_and_slots_without_an_owner_pass_every_rule() {
    let mut group = Group::of(2);
    group.snapshot.paused = true;
    let mut end = decision(Kind::Fold, How::Regrant, 0, 1);
    assert!(group.round(1, vec![end.clone()]).is_empty());
    end.cause = Cause::Limit(LimitCause::NoFaster);
    assert!(group.round(1, vec![end.clone()]).is_empty());
    end.cause = Cause::Limit(LimitCause::Off);
    assert_eq!(group.round(1, vec![end]).len(), 1);
    assert!(group.admits(Kind::Merge, How::Grant));
}

fn proposals() -> impl Strategy<Value = Vec<Decision>> {
    let kinds = prop::sample::select(Kind::ALL.to_vec());
    let hows = prop::sample::select(vec![How::Divide, How::Regrant, How::Assign, How::Plain]);
    let one = (kinds, hows, 0..4_u8, 0..4_u8).prop_map(|(kind, how, from, to)| decision(kind, how, from, to));
    prop::collection::vec(one, 0..4)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn a_member_revokes_at_most_6_times_in_5_minutes_and_20_in_an_hour_whatever_is_proposed(
        rounds in prop::collection::vec(
            (prop_oneof![100 => 0..12_000_u64, 1 => 0..1_000_000_u64], prop::bool::weighted(0.01), proposals(), 1..30_000_u64),
            900,
        ),
    ) {
        let mut group = Group::of(4);
        let mut follows_join = false;
        let mut times = Vec::new();
        for (after_ms, has_join, proposed, revokes_after_ms) in rounds {
            if has_join {
                group.join(group.snapshot.members.len() as u8);
                follows_join = true;
            }
            let admitted = group.round(after_ms, proposed);
            let mut all = admitted.iter().flat_map(|decision| &decision.change.moves);
            if all.any(|one| one.to == "0" || one.from.as_deref() == Some("0")) {
                group.revoke(revokes_after_ms);
                if !std::mem::take(&mut follows_join) {
                    times.push(group.snapshot.now.mono_ms);
                }
            }
        }
        prop_assert!(times.len() > 20);
        for (most, within_ms) in [(6, 300_000), (20, 3_600_000)] {
            prop_assert!(times.windows(most + 1).all(|run| run[most] - run[0] >= within_ms), "{:?}", times);
        }
    }
}
