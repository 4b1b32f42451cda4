//! Members that go back to a record that fails, and poll again.

use std::collections::{BTreeMap, BTreeSet};

use super::super::planning::Uncounted;
use super::super::steering::fetcher;
use super::fixture::{FIRST, Incident};
use crate::cursor::{Record, SliceOffset};
use crate::group::elastic::{
    Delivered, FailingKey, FetchAttempt, FetchVerdict, PartitionRequest, Screening, Sent, SliceFetch,
};
use crate::group::model::TopicPartition;
use crate::group::state::partitions_of;
use crate::group::{Caller, Connection, Topics};
use crate::ids::Offset;
use crate::ordering::SlotScheme;

/// Each member polls once in so many milliseconds.
const TICK_MS: u64 = 500;
/// The keys of a partition take turns in its log.
pub(super) const KEYS: Offset = 50;

pub(super) struct Retrying {
    pub(super) incident: Incident,
    /// Whether all partitions have the same keys, as under an ordering key.
    has_tenants: bool,
    pub(super) failing: BTreeSet<String>,
    /// Whether a member goes back to the start of its poll, in all partitions.
    pub(super) has_batches: bool,
    /// Whether each Fetch comes on a new connection, as those of franz-go do while it goes back.
    pub(super) reconnects: bool,
    /// The records that a partition gets in a tick, and the most that a member processes in one.
    pub(super) arriving: Offset,
    pub(super) capacity: usize,
    /// Where each member is in each partition.
    positions: BTreeMap<(&'static str, TopicPartition), SliceOffset>,
    /// When each record was written, and when it was processed.
    written_ms: BTreeMap<(TopicPartition, Offset), u64>,
    done_ms: BTreeMap<(TopicPartition, Offset), u64>,
    newest: BTreeMap<(TopicPartition, String), Offset>,
    /// The moments at which each member has revoked.
    pub(super) revoked_ms: BTreeMap<&'static str, Vec<u64>>,
}

impl Retrying {
    /// Returns a group that has kept up for a while.
    pub(super) fn new(partitions: usize, members: &[&'static str], has_tenants: bool) -> Self {
        let mut incident = Incident::new(&["t"], "uniform", &vec![0; partitions], members);
        incident.bench.topics.quiet_wait_ms = Some(10_000);
        if has_tenants {
            incident.bench.topics.order_by = "header:tenant";
        }
        let mut this = Self {
            incident,
            has_tenants,
            failing: BTreeSet::new(),
            has_batches: false,
            reconnects: false,
            arriving: 5,
            capacity: 500,
            positions: BTreeMap::new(),
            written_ms: BTreeMap::new(),
            done_ms: BTreeMap::new(),
            newest: BTreeMap::new(),
            revoked_ms: BTreeMap::new(),
        };
        this.run(10);
        this.revoked_ms.clear();
        this
    }

    pub(super) fn now_ms(&self) -> u64 {
        self.incident.bench.now.mono_ms
    }

    pub(super) fn key(&self, partition: i32, offset: Offset) -> String {
        let partition = if self.has_tenants { 0 } else { partition };
        format!("key-{partition}-{}", offset % KEYS)
    }

    /// Makes the key of a record fail that a partition is about to get.
    pub(super) fn fail(&mut self, partition: i32, ahead: Offset) -> String {
        let tp = self.incident.tp(partition);
        let key = self.key(partition, self.incident.bench.topics.log_end(tp.0, tp.1) + ahead);
        self.failing.insert(key.clone());
        key
    }

    pub(super) fn listed(&self) -> Vec<FailingKey> {
        let bench = &self.incident.bench;
        bench.coordinator.failing_keys(bench.now, "g")
    }

    /// Returns the longest wait of the records that were written since a moment, among the keys for which `counts` holds.
    pub(super) fn longest_wait_ms(&self, since_ms: u64, counts: impl Fn(&str) -> bool) -> u64 {
        let written = self.written_ms.iter();
        let own = written.filter(|((tp, offset), ms)| **ms >= since_ms && counts(&self.key(tp.1, *offset)));
        let waits = own.map(|(record, ms)| self.done_ms.get(record).unwrap_or(&self.now_ms()) - ms);
        waits.max().expect("some record counts")
    }

    /// Returns whether all records of a key are processed, except those of the last seconds.
    pub(super) fn has_caught_up(&self, key: &str) -> bool {
        let mut old = self
            .written_ms
            .iter()
            .filter(|(_, ms)| **ms + 3_000 < self.now_ms());
        old.all(|(record, _)| self.key(record.0.1, record.1) != key || self.done_ms.contains_key(record))
    }

    pub(super) fn done(&self) -> usize {
        self.done_ms.len()
    }

    pub(super) fn most_revocations(&self) -> usize {
        self.revoked_ms.values().map(Vec::len).max().unwrap_or(0)
    }

    pub(super) fn run(&mut self, seconds: u64) {
        for tick in 0..seconds * 1_000 / TICK_MS {
            self.incident.bench.pass(TICK_MS);
            let now_ms = self.now_ms();
            for (tp, end) in &mut self.incident.bench.topics.ends {
                self.written_ms
                    .extend((*end..*end + self.arriving).map(|offset| ((*tp, offset), now_ms)));
                *end += self.arriving;
            }
            for name in self.incident.awake() {
                self.poll(name);
            }
            if tick % 2 == 1 {
                let bench = &mut self.incident.bench;
                let (_, effects) = bench.coordinator.plan_all(bench.now, &bench.topics, &Uncounted);
                bench.take(effects);
                for name in self.incident.awake().repeat(3) {
                    self.incident.beat_of(name);
                    self.note_revocations(name);
                }
            }
        }
        self.check_commits();
        self.incident.bench.check_fold();
    }

    /// Checks that no committed offset has passed a record that is not processed.
    fn check_commits(&self) {
        for record in self.written_ms.keys().filter(|it| !self.done_ms.contains_key(it)) {
            let committed = self.incident.bench.coordinator.committed("g", record.0);
            assert!(committed.unwrap_or(FIRST) <= record.1, "{record:?}");
        }
    }

    fn assigned(&self, name: &str) -> BTreeSet<TopicPartition> {
        let state = self.incident.view().member(name).unwrap();
        partitions_of(&state.current.assigned).collect()
    }

    fn note_revocations(&mut self, name: &'static str) {
        let owned = self.assigned(name);
        let gone = self
            .positions
            .extract_if(.., |(of, tp), _| *of == name && !owned.contains(tp));
        if gone.count() > 0 {
            let now_ms = self.now_ms();
            let moments = self.revoked_ms.entry(name).or_default();
            moments.push(now_ms);
            moments.dedup();
        }
    }

    fn record(&self, scheme: &SlotScheme, tp: TopicPartition, offset: Offset) -> Record {
        let slot = scheme.slot_of_value(self.key(tp.1, offset).as_bytes()).unwrap();
        Record { offset, slot }
    }

    fn poll(&mut self, name: &'static str) {
        let mut caller = fetcher(name);
        let now_ms = self.now_ms();
        if self.reconnects {
            let coordinator = &mut self.incident.bench.coordinator;
            coordinator.connection_closed(Connection(caller.connection.0 + ((now_ms - TICK_MS) << 12)));
            caller.connection.0 += now_ms << 12;
        }
        let mut requests = Vec::new();
        for key in self.assigned(name) {
            let Some(committed) = self.incident.position(name, key) else {
                continue;
            };
            let at = *self.positions.entry((name, key)).or_insert(committed);
            let request = PartitionRequest {
                key,
                offset: at.to_wire(),
                arrived_ms: now_ms,
                until_ms: now_ms + TICK_MS,
            };
            requests.push((requests.len(), request));
        }
        let attempt = FetchAttempt {
            caller: &caller,
            partitions: &requests,
            wants_large_responses: true,
            real_ms: now_ms,
        };
        let bench = &mut self.incident.bench;
        let (verdicts, effects) = bench
            .coordinator
            .fetch_verdicts(bench.now, &bench.topics, attempt);
        bench.take(effects);
        let withheld = verdicts.iter().filter(|verdict| verdict.room() == 0).count();
        let most = self.capacity.div_ceil((requests.len() - withheld).max(1));
        let mut polled = Vec::new();
        for (index, request) in requests {
            let verdict = verdicts.iter().find(|verdict| verdict.index == index).cloned();
            let verdict = verdict.unwrap_or_else(|| FetchVerdict::new(index, request));
            polled.push((request.key, self.read(&caller, &verdict, most)));
        }
        let fails =
            |tp: TopicPartition, at: &SliceOffset| self.failing.contains(&self.key(tp.1, at.offset()));
        if self.has_batches && polled.iter().any(|(tp, all)| all.iter().any(|at| fails(*tp, at))) {
            return;
        }
        for (tp, all) in &mut polled {
            all.truncate(all.iter().position(|at| fails(*tp, at)).unwrap_or(all.len()));
        }
        for (tp, all) in polled {
            self.process(name, tp, &all);
        }
    }

    /// Responds to one partition of a Fetch.
    fn read(&mut self, caller: &Caller, verdict: &FetchVerdict, most: usize) -> Vec<SliceOffset> {
        let tp = verdict.request.key;
        if verdict.screening != Screening::Serve || verdict.room() == 0 {
            return Vec::new();
        }
        let most = most.min(verdict.room());
        let end = self.incident.bench.topics.log_end(tp.0, tp.1);
        let mut slice = None;
        let records = if let Some(SliceFetch::Read(read)) = &verdict.slice {
            let plan = &read.plan;
            slice = Some(plan.slice);
            let all = (plan.scan_from..end).map(|offset| self.record(plan.sieve.scheme(), tp, offset));
            let records = Vec::from_iter(all.filter(|it| plan.sieve.keeps(it.slot, it.offset)).take(most));
            let bench = &mut self.incident.bench;
            let coordinator = &mut bench.coordinator;
            coordinator.slice_fetched(caller.connection, tp, plan.slice, verdict.request.until_ms);
            if let Some(last) = records.last() {
                let found = (records.as_slice(), last.offset + 1);
                let (reserved, effects) =
                    coordinator.reserve_slice(bench.now, &bench.topics, "g", tp, plan, found);
                reserved.unwrap();
                bench.take(effects);
            } else {
                coordinator.note_searched(bench.now, &bench.topics, "g", tp, plan, end);
            }
            records
        } else {
            let offsets = (verdict.request.offset..end).take(most);
            Vec::from_iter(offsets.map(|offset| self.record(&SlotScheme::BY_KEY, tp, offset)))
        };
        let sent = Vec::from_iter(
            records
                .iter()
                .map(|it| SliceOffset::new(slice, it.offset).unwrap()),
        );
        let Some(&first) = sent.first() else {
            return sent;
        };
        let key = self.key(tp.1, first.offset());
        let bench = &mut self.incident.bench;
        if verdict.is_counted {
            let delivered = Delivered {
                key: tp,
                first,
                records: &records,
                first_key: &|_| Some(key.clone().into_bytes()),
            };
            bench
                .coordinator
                .portion_delivered(bench.now, &bench.topics, caller, &delivered);
        } else if slice.is_none() && bench.coordinator.watches_deliveries(tp.0) {
            let offsets = Sent::Offsets(first.offset()..first.offset() + sent.len() as Offset);
            bench
                .coordinator
                .search_delivered(bench.now, &bench.topics, caller, tp, first, &offsets);
        }
        sent
    }

    /// Processes and commits records. The member's next Fetch is for those after them.
    fn process(&mut self, name: &'static str, tp: TopicPartition, records: &[SliceOffset]) {
        let Some(last) = records.last() else { return };
        for at in records {
            let before = self.newest.insert((tp, self.key(tp.1, at.offset())), at.offset());
            assert!(
                before.is_none_or(|before| before + KEYS == at.offset()),
                "{before:?} {at:?}"
            );
            self.done_ms.insert((tp, at.offset()), self.now_ms());
        }
        let next = SliceOffset::from_wire(last.to_wire() + 1).unwrap();
        self.positions.insert((name, tp), next);
        let epoch = self.incident.view().member(name).unwrap().current.epoch;
        assert!(
            self.incident
                .bench
                .commit(name, epoch, "t", tp.1, next.to_wire())
                .is_ok()
        );
    }
}
