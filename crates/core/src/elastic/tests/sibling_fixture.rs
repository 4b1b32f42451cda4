//! A group with the range assignor on the co-partitioned topics "t" and "u".

use std::collections::BTreeMap;

use super::moves::slot;
use super::planning::slot_of;
use crate::cursor::SliceOffset;
use crate::elastic::{Entry, SlotCounts};
use crate::group::InheritedOffsets;
use crate::group::elastic::{Counts, SliceFetch};
use crate::group::model::{GroupView, TopicPartition};
use crate::group::tests::fixture::{Bench, alive, fetch, modern};
use crate::group::{
    ConsumerHeartbeat, ConsumerHeartbeatAnswer, Coordinator, GroupSettings, Order, Ordered, TopicRef,
};
use crate::ids::{Offset, TopicId};
use crate::ordering::SlotScheme;
use crate::slots::SlotSet;

pub(super) const BOTH: [&str; 2] = ["t", "u"];

/// Logs with these ends, in which the slot of a record follows from its offset.
struct Logs(BTreeMap<TopicPartition, Offset>);

impl Counts for Logs {
    fn records_from(&self, tp: (TopicId, i32), from: Offset, _: &SlotScheme) -> Option<SlotCounts> {
        let end = self.0.get(&tp).copied().unwrap_or(0);
        Some(SlotCounts::exact(
            (from..end).map(|offset| (slot(slot_of(offset)), 1)),
        ))
    }
}

pub(super) struct Join {
    pub(super) bench: Bench,
    pub(super) members: BTreeMap<&'static str, ConsumerHeartbeatAnswer>,
    /// Whether every heartbeat is followed by [`Self::check_one_owner`].
    pub(super) is_checked: bool,
}

impl Join {
    /// Two empty topics of one partition, and no members.
    pub(super) fn empty() -> Self {
        Self {
            bench: Bench::new(&[("t", 1), ("u", 1)]),
            members: BTreeMap::new(),
            is_checked: true,
        }
    }

    /// Member "a" has committed offset 100 of 20,000 in both topics, and then the others join.
    pub(super) fn with_backlog(others: &[&'static str]) -> Self {
        let mut join = Self::empty();
        join.join("a", &BOTH);
        for topic in BOTH {
            join.write(topic, 20_000);
            join.commit("a", topic, 100);
        }
        for name in others {
            join.join(name, &BOTH);
        }
        join
    }

    pub(super) fn tp(&self, topic: &str) -> TopicPartition {
        (self.bench.topics.id(topic), 0)
    }

    pub(super) fn view(&self) -> GroupView<'_> {
        self.bench.coordinator.model().view("g")
    }

    pub(super) fn write(&mut self, topic: &str, records: Offset) {
        let tp = self.tp(topic);
        *self.bench.topics.ends.entry(tp).or_default() += records;
    }

    pub(super) fn commit(&mut self, member: &str, topic: &str, offset: Offset) {
        let epoch = self.members[member].member_epoch;
        assert!(self.bench.commit(member, epoch, topic, 0, offset).is_ok());
    }

    pub(super) fn join(&mut self, name: &'static str, topics: &[&str]) {
        let request = ConsumerHeartbeat {
            assignor: Some("range".to_owned()),
            ..modern(name, topics)
        };
        self.members.insert(name, self.bench.consumer(&request).unwrap());
        self.beat();
    }

    pub(super) fn subscribe(&mut self, name: &'static str, topics: &[&str]) {
        let request = ConsumerHeartbeat {
            topic_names: Some(topics.iter().map(|topic| (*topic).to_owned()).collect()),
            ..alive(name, self.members[name].member_epoch, None)
        };
        self.members.insert(name, self.bench.consumer(&request).unwrap());
    }

    pub(super) fn leave(&mut self, name: &str) {
        self.bench.consumer(&alive(name, -1, None)).unwrap();
        self.members.remove(name);
    }

    /// Each member heartbeats three times, and asks for its positions as a client does.
    pub(super) fn beat(&mut self) {
        let names: Vec<&'static str> = self.members.keys().copied().collect();
        for name in names.repeat(3) {
            let state = self.view().member(name).unwrap();
            let owned = state.current.assigned.iter();
            let owned = owned
                .map(|(topic, held)| (*topic, held.keys().copied().collect()))
                .collect();
            let request = alive(name, state.current.epoch, Some(owned));
            self.members.insert(name, self.bench.consumer(&request).unwrap());
            for topic in BOTH {
                self.position(name, topic);
            }
            if self.is_checked {
                self.check_one_owner();
            }
        }
    }

    pub(super) fn position(&mut self, member: &str, topic: &str) -> Offset {
        let topics = Some(vec![(TopicRef::Name(topic.to_owned()), vec![0, 1])]);
        let asked = fetch(Some(member), self.members[member].member_epoch, topics);
        let bench = &mut self.bench;
        let (answer, effects) = bench.coordinator.fetch(
            bench.now,
            &bench.topics,
            &Bench::caller_of(member),
            &asked,
            &InheritedOffsets::new(),
        );
        bench.take(effects);
        answer.unwrap()[0].1[0].offset
    }

    /// A member processes and commits all that it has of a split topic.
    pub(super) fn drain(&mut self, member: &str, topic: &str) {
        let tp = self.tp(topic);
        let (end, at) = (
            self.bench.topics.ends[&tp],
            SliceOffset::from_wire(self.position(member, topic)).unwrap(),
        );
        let SliceFetch::Read(read) = self.bench.coordinator.locate_slice(tp, at) else {
            panic!("{member} can read {topic}");
        };
        let all = (read.plan.scan_from..end).map(|offset| crate::cursor::Record {
            offset,
            slot: slot(slot_of(offset)),
        });
        let records: Vec<_> = all
            .filter(|one| read.plan.sieve.keeps(one.slot, one.offset))
            .collect();
        let bench = &mut self.bench;
        let (reserved, effects) =
            bench
                .coordinator
                .reserve_slice(bench.now, &bench.topics, "g", tp, &read.plan, (&records, end));
        bench.take(effects);
        reserved.unwrap();
        self.commit(
            member,
            topic,
            SliceOffset::new(at.slice(), end).unwrap().to_wire(),
        );
    }

    pub(super) fn plan(&mut self) {
        super::steering::poll(&mut self.bench, &[]);
        self.plan_without_fetches();
    }

    pub(super) fn plan_without_fetches(&mut self) {
        let (bench, logs) = (&self.bench, Logs(self.bench.topics.ends.clone()));
        let (now, topics) = (bench.now, bench.topics.clone());
        let (wanted, effects) = self.bench.coordinator.plan_all(now, &topics, &logs);
        assert!(wanted.is_empty(), "everything is counted");
        self.bench.take(effects);
    }

    pub(super) fn order(&mut self, order: Order) -> Ordered {
        let (bench, logs) = (&self.bench, Logs(self.bench.topics.ends.clone()));
        let (now, topics) = (bench.now, bench.topics.clone());
        let (ordered, effects) = self
            .bench
            .coordinator
            .order(now, &topics, "g", &logs, (order, false));
        self.bench.take(effects);
        ordered.unwrap()
    }

    /// Time passes; the planner runs and members heartbeat.
    pub(super) fn live(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.bench.pass(1_000);
            self.plan();
            self.beat();
        }
    }

    /// Returns the group as a broker finds it that crashed after so many changes.
    pub(super) fn crashed_after(&self, changes: usize) -> Self {
        let mut next = Self::empty();
        (next.bench.topics, next.bench.now) = (self.bench.topics.clone(), self.bench.now);
        next.bench.coordinator = Coordinator::new(GroupSettings::default());
        let bench = &mut next.bench;
        for change in &self.bench.journal[..changes] {
            bench.coordinator.apply(change);
        }
        bench.coordinator.restart_sessions(bench.now);
        let effects = bench.coordinator.recover_slices(bench.now, &bench.topics);
        bench.take(effects);
        (next.members, next.is_checked) = (self.members.clone(), self.is_checked);
        next
    }

    /// Returns the slots of a topic that a member may be working on.
    pub(super) fn slots(&self, member: &str, topic: &str) -> SlotSet {
        let (view, tp) = (self.view(), self.tp(topic));
        match view.held_chain(tp, member) {
            Some((_, chain)) => chain.slots(),
            None if !view.is_split(tp) && view.is_owner(tp, member) => SlotSet::all(),
            None => SlotSet::empty(),
        }
    }

    /// Checks that no slot is with one member in "t" and with another in "u".
    pub(super) fn check_one_owner(&self) {
        for one in self.members.keys() {
            for other in self.members.keys().filter(|other| *other != one) {
                let is_apart = !self.slots(one, "t").is_disjoint(&self.slots(other, "u"));
                assert!(!is_apart, "{one} has slots of t that {other} has of u");
            }
        }
    }

    /// Checks that each slot has an owner, the same in both topics. Returns how many members have slots.
    pub(super) fn holders(&self) -> usize {
        let mut sizes = Vec::new();
        for member in self.members.keys() {
            let slots = self.slots(member, "t");
            assert!(
                slots == self.slots(member, "u"),
                "{member} has other slots of t than of u"
            );
            sizes.push(slots.len());
        }
        assert_eq!(sizes.iter().sum::<usize>(), SlotSet::all().len(), "{sizes:?}");
        sizes.iter().filter(|size| **size > 0).count()
    }

    pub(super) fn was_consolidated(&self) -> bool {
        self.bench
            .notices
            .iter()
            .any(|notice| notice.text.contains("different owners"))
    }

    pub(super) fn has_refused(&self, words: &str) -> bool {
        let mut entries = self.bench.coordinator.decisions_of("g");
        entries.any(|(_, entry, _)| {
            matches!(entry, Entry::Refused { refusal, .. } if refusal.sentence().contains(words))
        })
    }
}
