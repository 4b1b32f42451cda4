//! An enabled group whose members process and commit records, and a book of what they have processed.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use anabranch_wire::slot::slot_of_key;

use super::super::moves::slot;
use super::super::planning::{Uncounted, slot_of};
use super::super::steering::poll;
use crate::cursor::{Record, SliceOffset};
use crate::elastic::Handover;
use crate::group::InheritedOffsets;
use crate::group::deferral::{DeferralPhase, DeferralReport, DeferralRequest, NotDeferred};
use crate::group::elastic::SliceFetch;
use crate::group::history::EventKind;
use crate::group::model::{GroupView, TopicPartition};
use crate::group::tests::fixture::{Bench, alive, fetch, modern};
use crate::group::{ConsumerHeartbeat, TopicRef, Topics};
use crate::ids::Offset;
use crate::ordering::{Barrier, SlotScheme};

/// The offset that the group has committed in each partition at first.
pub(super) const FIRST: Offset = 10;

/// The key of [`Incident::import`].
pub(super) const LOUD: &[u8] = b"acme";

pub(super) struct Incident {
    pub(super) bench: Bench,
    /// The topics that the members subscribe to.
    names: Vec<&'static str>,
    assignor: &'static str,
    pub(super) members: BTreeSet<&'static str>,
    /// The members that heartbeat, and neither fetch nor commit.
    pub(super) paused: Vec<&'static str>,
    /// The members that send nothing.
    pub(super) frozen: Vec<&'static str>,
    /// Whether one key has every second record.
    pub(super) has_hot_key: bool,
    /// Where one key has nine records of ten.
    pub(super) import: Range<Offset>,
    /// Whether every second other record there has another key with the same hash.
    pub(super) has_neighbour: bool,
    /// A batch in each partition at which slices stop while the partition has several.
    pub(super) barrier: Option<Barrier>,
    /// The members that fetch and process records, and commit none.
    pub(super) uncommitting: Vec<&'static str>,
    /// Each processed record, in order, with its member and the offset that the member saw.
    pub(super) processed: Vec<(&'static str, TopicPartition, SliceOffset)>,
}

impl Incident {
    /// Returns a group that has committed [`FIRST`] in each partition, and then got these backlogs in the first topic.
    pub(super) fn new(
        names: &[&'static str],
        assignor: &'static str,
        backlogs: &[Offset],
        members: &[&'static str],
    ) -> Self {
        let topics = Vec::from_iter(names.iter().map(|name| (*name, backlogs.len() as i32)));
        let mut bench = Bench::new(&topics);
        bench.topics.elastic.handover = Handover::Revoke;
        for name in names {
            for partition in 0..backlogs.len() as i32 {
                bench
                    .topics
                    .ends
                    .insert((bench.topics.id(name), partition), FIRST);
                assert!(bench.commit("", -1, name, partition, FIRST).is_ok());
            }
        }
        let mut incident = Self {
            bench,
            names: names.to_vec(),
            assignor,
            members: BTreeSet::new(),
            paused: Vec::new(),
            frozen: Vec::new(),
            has_hot_key: false,
            import: 0..0,
            has_neighbour: false,
            barrier: None,
            uncommitting: Vec::new(),
            processed: Vec::new(),
        };
        members.iter().for_each(|name| incident.join(name));
        incident.beat();
        for (partition, records) in (0..).zip(backlogs) {
            let tp = incident.tp(partition);
            incident.bench.topics.ends.insert(tp, FIRST + records);
        }
        incident
    }

    /// Returns a group of four members with two lagging partitions and one without lag.
    pub(super) fn usual() -> Self {
        Self::new(&["t"], "uniform", &[3_000, 1_500, 0], &["a", "b", "c", "d"])
    }

    /// Returns [`Self::usual`] with one keeper.
    pub(super) fn deferring() -> Self {
        let mut incident = Self::usual();
        incident.defer(Some(1)).unwrap();
        incident.wait(2);
        assert_eq!(incident.phase(), Some(DeferralPhase::Running));
        incident
    }

    pub(super) fn tp(&self, partition: i32) -> TopicPartition {
        (self.bench.topics.id(self.names[0]), partition)
    }

    pub(super) fn view(&self) -> GroupView<'_> {
        self.bench.coordinator.model().view("g")
    }

    pub(super) fn join(&mut self, name: &'static str) {
        let request = ConsumerHeartbeat {
            assignor: Some(self.assignor.to_owned()),
            ..modern(name, &self.names)
        };
        self.bench.consumer(&request).unwrap();
        self.members.insert(name);
    }

    /// Has all members subscribe to these topics. The first stays the same.
    pub(super) fn subscribe(&mut self, names: &[&'static str]) {
        self.names = names.to_vec();
        for name in self.members.clone() {
            let request = ConsumerHeartbeat {
                topic_names: modern(name, names).topic_names,
                ..alive(name, self.view().member(name).unwrap().current.epoch, None)
            };
            self.bench.consumer(&request).unwrap();
        }
    }

    pub(super) fn leave(&mut self, name: &str) {
        self.bench.consumer(&alive(name, -1, None)).unwrap();
        self.members.remove(name);
    }

    pub(super) fn request(keepers: Option<u16>) -> DeferralRequest {
        DeferralRequest {
            keepers,
            min_lag: 500,
        }
    }

    pub(super) fn plan(&mut self, keepers: Option<u16>) -> Result<DeferralReport, NotDeferred> {
        let bench = &mut self.bench;
        bench
            .coordinator
            .plan_deferral(bench.now, &bench.topics, "g", Self::request(keepers))
    }

    pub(super) fn defer(&mut self, keepers: Option<u16>) -> Result<(), NotDeferred> {
        let bench = &mut self.bench;
        let (result, effects) =
            bench
                .coordinator
                .defer(bench.now, &bench.topics, "g", Self::request(keepers));
        bench.take(effects);
        result
    }

    pub(super) fn cancel(&mut self) -> Result<(), NotDeferred> {
        let bench = &mut self.bench;
        let (result, effects) = bench.coordinator.cancel_deferral(bench.now, &bench.topics, "g");
        bench.take(effects);
        result
    }

    pub(super) fn report(&self) -> Option<DeferralReport> {
        let bench = &self.bench;
        bench.coordinator.deferral(bench.now, &bench.topics, "g")
    }

    pub(super) fn phase(&self) -> Option<DeferralPhase> {
        Some(self.report()?.phase)
    }

    /// Returns the members with a role, by its name.
    pub(super) fn with_role(&self, role: &str) -> Vec<&'static str> {
        let report = self.report().unwrap();
        let has_role = |name: &&str| {
            let mut members = report.members.iter();
            members.any(|it| it.member_id == *name && it.role.name() == role)
        };
        self.members.iter().copied().filter(has_role).collect()
    }

    pub(super) fn history(&self) -> Vec<String> {
        let events = self.bench.coordinator.histories()["g"].events();
        let own = events.filter(|event| event.kind == EventKind::Deferral);
        own.map(|event| event.text).collect()
    }

    pub(super) fn awake(&self) -> Vec<&'static str> {
        let all = self.members.iter().copied();
        all.filter(|name| !self.frozen.contains(name)).collect()
    }

    /// Has a member heartbeat, and ask for its positions.
    pub(super) fn beat_of(&mut self, name: &'static str) {
        let current = &self.view().member(name).unwrap().current;
        let owned = current.assigned.iter();
        let owned = owned.map(|(topic, held)| (*topic, held.keys().copied().collect()));
        let request = alive(name, current.epoch, Some(owned.collect()));
        self.bench.consumer(&request).unwrap();
        for tp in self.view().member(name).unwrap().current.partitions() {
            self.position(name, tp);
        }
    }

    pub(super) fn beat(&mut self) {
        for name in self.awake().repeat(3) {
            self.beat_of(name);
        }
    }

    pub(super) fn position(&mut self, name: &str, tp: TopicPartition) -> Option<SliceOffset> {
        let topic = self.bench.topics.by_id(tp.0)?.name.to_owned();
        let epoch = self.view().member(name)?.current.epoch;
        let asked = fetch(Some(name), epoch, Some(vec![(TopicRef::Name(topic), vec![tp.1])]));
        let bench = &mut self.bench;
        let (answer, effects) = bench.coordinator.fetch(
            bench.now,
            &bench.topics,
            &Bench::caller_of(name),
            &asked,
            &InheritedOffsets::new(),
        );
        bench.take(effects);
        SliceOffset::from_wire(answer.unwrap()[0].1[0].offset)
    }

    pub(super) fn record(&self, scheme: &SlotScheme, offset: Offset) -> Record {
        let is_hot = self.has_hot_key && offset % 2 == 0;
        // Beside an import, a few records in a row have slots of all slices.
        let step = if self.import.is_empty() { 1 } else { 97 };
        let mut hashed = slot(if is_hot { 0 } else { slot_of(offset * step) });
        let is_neighbour = self.has_neighbour && self.import.contains(&offset) && offset % 20 == 0;
        if self.is_loud(offset) || is_neighbour {
            hashed = slot_of_key(LOUD);
        }
        Record {
            offset,
            slot: scheme.place_value(hashed, offset, || self.is_loud(offset).then_some(LOUD.into())),
        }
    }

    pub(super) fn is_loud(&self, offset: Offset) -> bool {
        self.import.contains(&offset) && offset % 10 != 0
    }

    /// Delivers up to so many records of a slice.
    fn read_slice(&mut self, tp: TopicPartition, at: SliceOffset, most: usize) -> Vec<SliceOffset> {
        let SliceFetch::Read(read) = self.bench.coordinator.locate_slice(tp, at) else {
            return Vec::new();
        };
        let scheme = self.view().split_cursor(tp).unwrap().slot_scheme().clone();
        let is_shared = self.view().split_cursor(tp).unwrap().chains().count() > 1;
        let barrier = self
            .barrier
            .as_ref()
            .filter(|it| is_shared && read.plan.scan_from <= it.offsets.start);
        let end = barrier.map_or(self.bench.topics.log_end(tp.0, tp.1), |it| it.offsets.start);
        let all = (read.plan.scan_from..end).map(|offset| self.record(&scheme, offset));
        let own = all.filter(|record| read.plan.sieve.keeps(record.slot, record.offset));
        let records = Vec::from_iter(own.take(most));
        let upto = records.get(most - 1).map_or(end, |last| last.offset + 1);
        let bench = &mut self.bench;
        if !records.is_empty() {
            let found = (records.as_slice(), upto);
            let (reserved, effects) =
                bench
                    .coordinator
                    .reserve_slice(bench.now, &bench.topics, "g", tp, &read.plan, found);
            bench.take(effects);
            assert_eq!(reserved.unwrap().end, upto);
        } else {
            bench
                .coordinator
                .note_searched(bench.now, &bench.topics, "g", tp, &read.plan, end);
            if let Some(barrier) = barrier {
                bench
                    .coordinator
                    .barrier_reached(bench.now, "g", tp, read.plan.chain, barrier);
            }
        }
        let seen = |record: &Record| SliceOffset::new(Some(read.plan.slice), record.offset).unwrap();
        records.iter().map(seen).collect()
    }

    /// Has a member process and commit up to so many records of each of its partitions.
    pub(super) fn work(&mut self, name: &'static str, most: usize) {
        let current = self.view().member(name).unwrap().current.clone();
        for tp in current.partitions() {
            let Some(at) = self.position(name, tp) else {
                continue;
            };
            let records = if at.slice().is_some() {
                self.read_slice(tp, at, most)
            } else {
                let offsets = at.offset()..self.bench.topics.log_end(tp.0, tp.1);
                offsets.take(most).filter_map(SliceOffset::from_wire).collect()
            };
            if let Some(last) = records.last().filter(|_| !self.uncommitting.contains(&name)) {
                let topic = self.bench.topics.by_id(tp.0).unwrap().name.to_owned();
                let code = self
                    .bench
                    .commit(name, current.epoch, &topic, tp.1, last.to_wire() + 1);
                assert!(code.is_ok(), "{code:?}");
            } else if let Some(last) = records.last().filter(|last| last.slice().is_some()) {
                // It asks for what follows the records that it has not committed.
                let next = SliceOffset::from_wire(last.to_wire() + 1).unwrap();
                self.read_slice(tp, next, most);
            }
            self.processed
                .extend(records.into_iter().map(|at| (name, tp, at)));
        }
    }

    pub(super) fn work_all(&mut self) {
        for name in self.awake() {
            if !self.paused.contains(&name) {
                self.work(name, 50);
            }
        }
    }

    pub(super) fn mark_transactional(&mut self) {
        let bench = &mut self.bench;
        let effects = bench
            .coordinator
            .mark_transactional(bench.now, &bench.topics, "g");
        bench.take(effects);
    }

    pub(super) fn round(&mut self) {
        poll(&mut self.bench, &[self.paused.as_slice(), &self.frozen].concat());
        let bench = &mut self.bench;
        let (mut wanted, effects) = bench.coordinator.plan_all(bench.now, &bench.topics, &Uncounted);
        bench.take(effects);
        // Only a search for loud keys needs counts. It follows those of the planner.
        for _ in 0..4 {
            if wanted.is_empty() || self.bench.topics.keepers == 0 {
                break;
            }
            let counted = self.count(&wanted);
            let bench = &mut self.bench;
            let (more, effects) = bench.coordinator.plan_all(bench.now, &bench.topics, &counted);
            bench.take(effects);
            wanted.extend(more);
        }
    }

    /// Lets seconds pass in which nothing is processed.
    pub(super) fn wait(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.bench.pass(1_000);
            self.beat();
            self.round();
            self.beat();
        }
    }

    /// Lets seconds pass. In each, a partition gets so many records, and a member processes up to 50 of each partition.
    pub(super) fn run(&mut self, seconds: u64, arriving: Offset) {
        for _ in 0..seconds {
            self.bench
                .topics
                .ends
                .values_mut()
                .for_each(|end| *end += arriving);
            self.work_all();
            self.wait(1);
        }
    }

    pub(super) fn restart(&mut self) {
        self.bench.restart();
        let bench = &mut self.bench;
        let effects = bench.coordinator.recover_slices(bench.now, &bench.topics);
        bench.take(effects);
        for wanted in self.bench.coordinator.recalls_wanted() {
            let range = &wanted.recall;
            let end = self.bench.topics.log_end(wanted.key.0, wanted.key.1);
            let all = (range.from..range.to.min(end)).map(|offset| self.record(range.sieve.scheme(), offset));
            let records = Vec::from_iter(all.filter(|record| range.sieve.keeps(record.slot, record.offset)));
            let bench = &mut self.bench;
            let effects = bench
                .coordinator
                .recall_slice(bench.now, &bench.topics, &wanted, &records);
            bench.take(effects);
        }
    }

    /// Runs until the deferral has ended and all is processed. Checks that each record was processed once.
    pub(super) fn finish(&mut self) {
        let ends = self.bench.topics.ends.values();
        let mut left: Offset = ends.map(|end| end - FIRST).sum();
        for _ in 0..200 {
            if self.phase().is_none() {
                break;
            }
            self.run(1, 2);
            left += 2 * self.bench.topics.ends.len() as Offset;
        }
        assert_eq!(self.phase(), None, "{:?}", self.history());
        for _ in 0..100 {
            if (self.processed.len() as Offset) < left {
                self.run(1, 0);
            }
        }
        let distinct = BTreeSet::from_iter(self.processed.iter().map(|(_, tp, at)| (*tp, at.offset())));
        assert_eq!(
            (distinct.len() as Offset, self.processed.len() as Offset),
            (left, left)
        );
        self.bench.check_fold();
    }

    /// Checks that no member has seen a lower slice id after a higher one.
    pub(super) fn check_offsets_rise(&self) {
        let mut latest = BTreeMap::new();
        for (name, tp, at) in &self.processed {
            assert!(latest.insert((name, tp), *at) < Some(*at), "{name} {at:?}");
        }
    }
}
