//! The one account of a group's records: in each partition, those that are done, that wait, and that are set apart.
//!
//! Every page, command and metric reads it. It rests on the cursors, the brakes and the latest counts, and so holds with or
//! without members. It changes nothing.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_wire::slot::Slot;

use super::Coordinator;
use crate::cursor::Pieces;
use crate::elastic::ownership::{LagCount, LagCounts, Side, fraction_of};
use crate::elastic::slot_schemes::slot_scheme;
use crate::group::model::{GroupView, TopicPartition};
use crate::group::{Part, Topics, Withheld};
use crate::ids::Offset;
use crate::log::Log;
use crate::slots::SlotSet;

/// The lag of a partition as Kafka's tools show it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CommittedLag {
    /// The partition.
    pub key: TopicPartition,
    /// The committed offset, or else the offset at which the partition's owner has begun.
    pub committed: Offset,
    /// The records from there to the high watermark.
    pub records: u64,
    /// Those of them in or after an open transaction.
    pub unstable: u64,
}

/// The records of a [`CommittedLag`] by their state. Each is either `done`, `waiting`, `deferred`, `loud`, `limited`,
/// `failing` or `suspended`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PartitionAccount {
    /// The records that faster slices have committed.
    pub done: u64,
    /// The uncommitted records that are not set apart.
    pub waiting: u64,
    /// The backlog before the boundary of a deferral.
    pub deferred: u64,
    /// The records of slots that are loud, or catch up after a brake.
    pub loud: u64,
    /// The records of keys and partitions with a rate limit.
    pub limited: u64,
    /// The records of failing keys that are set aside.
    pub failing: u64,
    /// The records of suspended keys and partitions, and of those that wait with them.
    pub suspended: u64,
    /// How many of the waiting records are in or after an open transaction.
    pub unstable: u64,
    /// How many loud slots have records.
    pub loud_slots: u64,
    /// The lowest offset at which waiting records resume.
    pub waiting_from: Offset,
    /// The lowest offset at which loud or limited records resume.
    pub slowed_from: Option<Offset>,
    /// Whether a suspension keeps the committed offset from moving.
    pub is_held: bool,
    /// Whether a slot is set aside for a failing key, which may keep the committed offset from moving too.
    pub has_failing_slot: bool,
}

/// A [`PartitionAccount`] with the records of each slot and brake.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ItemizedAccount {
    /// The sums.
    pub total: PartitionAccount,
    /// Each slot that is set apart.
    pub slots: Vec<SlotLag>,
    /// Each rate limit of a part that has records here.
    pub limits: Vec<LimitLag>,
}

/// Why a slot is set apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SlotState {
    /// It is loud, or catches up after a brake.
    Loud,
    /// One of its keys, or its partition, has a rate limit.
    Limited,
    /// Its key fails, and is set aside.
    Failing,
    /// One of its keys is suspended.
    Suspended,
}

/// The lag of one slot that is set apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SlotLag {
    /// The slot.
    pub slot: Slot,
    /// Why it is set apart.
    pub state: SlotState,
    /// The offset at which it resumes.
    pub from: Offset,
    /// Its uncommitted records.
    pub records: u64,
}

/// The records of a partition under the rate limit of one part.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LimitLag {
    /// The index of the part among the group's brakes.
    pub part: usize,
    /// Its limit.
    pub records_per_second: u64,
    /// The lowest offset at which the records resume.
    pub from: Offset,
    /// Their number.
    pub records: u64,
}

/// Gives the account of each partition of one group.
pub struct GroupAccount<'a> {
    coordinator: &'a Coordinator,
    group: GroupView<'a>,
    counts: &'a LagCounts,
    withheld: BTreeSet<TopicPartition>,
}

impl CommittedLag {
    /// Returns the lag of a log from an offset on.
    pub fn of(log: &Log, committed: Offset) -> Self {
        let records = log.lag_from(committed);
        let unstable_from = log.last_stable_offset().max(committed);
        Self {
            key: (log.topic(), log.partition()),
            committed,
            records,
            unstable: log.lag_from(unstable_from).min(records),
        }
    }
}

impl PartitionAccount {
    /// Returns the records that are loud or limited.
    pub fn slowed(&self) -> u64 {
        self.loud + self.limited
    }

    /// Returns the records that members may get, without those of failing keys. More members help only with these.
    pub fn readable(&self) -> u64 {
        self.waiting + self.deferred + self.slowed()
    }

    /// Returns the records that no member has committed.
    pub fn unread(&self) -> u64 {
        self.readable() + self.failing + self.suspended
    }

    fn add_slot(&mut self, lag: &SlotLag) {
        match lag.state {
            SlotState::Suspended => {
                self.is_held = true;
                self.suspended += lag.records;
                return;
            }
            SlotState::Failing => {
                self.has_failing_slot = true;
                self.failing += lag.records;
                return;
            }
            _ if lag.records == 0 => return,
            SlotState::Limited => self.limited += lag.records,
            SlotState::Loud => {
                self.loud += lag.records;
                self.loud_slots += 1;
            }
        }
        self.slow_down_from(lag.from);
    }

    fn slow_down_from(&mut self, offset: Offset) {
        self.slowed_from = Some(self.slowed_from.map_or(offset, |from| from.min(offset)));
    }

    /// Removes the waiting and the deferred records, and returns their number.
    fn take_unbraked(&mut self) -> u64 {
        self.unstable = 0;
        std::mem::take(&mut self.waiting) + std::mem::take(&mut self.deferred)
    }
}

impl Coordinator {
    /// Returns the account of a group's records, as of the latest counts.
    pub fn account<'a>(&'a self, topics: &dyn Topics, group: &'a str) -> GroupAccount<'a> {
        let withheld = self.withheld(topics, group).into_iter();
        // A partition that has an account has an offset, which at a node may be in Kafka alone.
        let withheld = withheld.filter(|(_, why)| *why != Withheld::NoCommit);
        GroupAccount {
            coordinator: self,
            group: self.model().view(group),
            counts: &self.elastic().ownership.lag_counts,
            withheld: withheld.map(|(tp, _)| tp).collect(),
        }
    }

    /// Returns the groups whose accounts may need counts.
    pub fn counted_groups(&self) -> BTreeSet<&str> {
        let splits = self.elastic().ownership.split_partitions();
        let braked = self.model().suspended().chain(self.model().rate_limited());
        let with_keys = braked.filter(|group| group.brakes().has_keys());
        let of_splits = splits.map(|(group, _)| group);
        of_splits.chain(with_keys.map(|group| group.id)).collect()
    }
}

impl<'a> GroupAccount<'a> {
    /// Goes by the caller's counts instead of the coordinator's.
    #[must_use]
    pub fn with_counts(self, counts: &'a LagCounts) -> Self {
        Self { counts, ..self }
    }

    /// Returns the account of a partition.
    pub fn of(&self, topics: &dyn Topics, lag: CommittedLag) -> PartitionAccount {
        self.itemized(topics, lag).total
    }

    /// Returns the account of a partition, with the records of each slot and brake.
    pub fn itemized(&self, topics: &dyn Topics, lag: CommittedLag) -> ItemizedAccount {
        let tp = lag.key;
        let mut account = PartitionAccount {
            waiting: lag.records,
            unstable: lag.unstable,
            waiting_from: lag.committed,
            ..PartitionAccount::default()
        };
        let whole_limits = self.whole_limits(topics, tp);
        let mut slots = Vec::new();
        let apart = self.slots_apart(topics, tp);
        if let Some([first, second]) = self.sides(topics, tp, lag.committed, &apart) {
            let stable = lag.records - lag.unstable;
            let (of_first, waiting) = if apart.is_empty() {
                (first.records(), second.records())
            } else {
                records_by_key(&first, &second)
            };
            let of_first = of_first.min(stable);
            account.waiting = waiting.min(stable - of_first) + lag.unstable;
            account.waiting_from = second.start().max(lag.committed);
            if apart.is_empty() {
                account.deferred = of_first;
            } else {
                slots = slot_lags(&first, of_first, &apart);
            }
        }
        for slot in &mut slots {
            if slot.state == SlotState::Loud && !whole_limits.is_empty() {
                slot.state = SlotState::Limited;
            }
            account.add_slot(slot);
        }
        if self.withheld.contains(&tp) {
            account.suspended = account.take_unbraked();
            account.is_held = true;
        } else if !whole_limits.is_empty() && account.waiting + account.deferred > 0 {
            let has_backlog = account.deferred > 0;
            account.slow_down_from(if has_backlog {
                lag.committed
            } else {
                account.waiting_from
            });
            account.limited += account.take_unbraked();
        }
        debug_assert!(account.unread() <= lag.records, "{account:?} of {lag:?}");
        account.done = lag.records.saturating_sub(account.unread());
        let whole = account.slowed_from.into_iter().flat_map(|from| {
            whole_limits.iter().map(move |limit| LimitLag {
                from,
                records: account.limited,
                ..*limit
            })
        });
        ItemizedAccount {
            total: account,
            limits: whole.chain(self.key_limits(topics, tp, &slots)).collect(),
            slots,
        }
    }

    /// Estimates the unread records of each of some sets of slots in a split partition.
    pub fn records_of(&self, topics: &dyn Topics, lag: CommittedLag, sets: &[SlotSet]) -> Vec<u64> {
        let apart = self.slots_apart(topics, lag.key);
        let sides = self.sides(topics, lag.key, lag.committed, &apart);
        let of_set = |slots: &SlotSet| {
            let each = sides.iter().flatten().map(|side| side.records_of(slots));
            each.fold(0, u64::saturating_add).min(lag.records)
        };
        sets.iter().map(of_set).collect()
    }

    /// Returns what has to be counted for the account to be current, the most outdated first. `in_kafka` has the offsets
    /// that only Kafka may know.
    pub fn counts_wanted(
        &self,
        topics: &dyn Topics,
        in_kafka: &BTreeMap<TopicPartition, Offset>,
    ) -> Vec<LagCount> {
        let positions = self.coordinator.elastic().ownership.positions(self.group);
        let mut offsets = in_kafka.clone();
        offsets.extend(positions.committed_in(..).map(|(tp, _, offset)| (tp, offset)));
        let mut wanted = Vec::new();
        for (tp, committed) in offsets {
            let apart = self.slots_apart(topics, tp);
            let Some(sides) = self.sides(topics, tp, committed, &apart) else {
                continue;
            };
            // The planner's counts begin after a suspended slot too, and share their tally with these.
            let mut readable = sides[0].resume().clone();
            readable.remove(&slots_in(&apart, |state| state == SlotState::Suspended));
            let others_from = sides[1].start();
            let lowest = readable
                .lowest()
                .map_or(others_from, |from| from.min(others_from));
            let each = sides.iter().enumerate();
            wanted.extend(each.filter_map(|(index, side)| side.wanted(index, !apart.is_empty(), lowest)));
        }
        wanted.sort_by_key(|count| count.counted_ms);
        wanted
    }

    /// Returns the slots of a partition that are loud, or have a failing or braked key. A withheld one waits whole, and
    /// has none.
    fn slots_apart(&self, topics: &dyn Topics, tp: TopicPartition) -> BTreeMap<Slot, SlotState> {
        let mut apart = BTreeMap::new();
        let has_boundary = || {
            let split = self.group.split_cursor(tp);
            split.is_some_and(|split| split.deferral().is_some())
        };
        if self.withheld.contains(&tp) || has_boundary() {
            return apart;
        }
        if let Some(later) = self.coordinator.elastic().tenants.later_slots(self.group.id, tp) {
            apart.extend(later.iter().map(|slot| (slot, SlotState::Loud)));
        }
        // Without members the records wait for one to start, like all others.
        if self.group.members().next().is_some() {
            let failing = self.coordinator.failing_slots(self.group.id, tp);
            apart.extend(failing.iter().map(|slot| (slot, SlotState::Failing)));
        }
        for (part, brake) in &self.group.brakes().parts {
            let Some(slot) = self.slot_of(topics, tp, part) else {
                continue;
            };
            let state = apart.entry(slot).or_insert(SlotState::Loud);
            if brake.is_suspended {
                *state = SlotState::Suspended;
            } else if *state == SlotState::Loud {
                *state = SlotState::Limited;
            }
        }
        apart
    }

    /// Returns the slot of a key in a partition; `None` for another part, and if the key's records have no one slot.
    fn slot_of(&self, topics: &dyn Topics, tp: TopicPartition, part: &Part) -> Option<Slot> {
        let value = part.key()?;
        slot_scheme(self.group, topics, tp).slot_of_value(value)
    }

    /// Returns the sides of a partition; `None` if it is unsplit and has no slot that is set apart.
    fn sides<'b>(
        &'b self,
        topics: &'b dyn Topics,
        tp: TopicPartition,
        committed: Offset,
        apart: &BTreeMap<Slot, SlotState>,
    ) -> Option<[Side<'b>; 2]> {
        let resume = if self.group.is_split(tp) {
            self.coordinator.resume_points(self.group.id, tp)
        } else if apart.is_empty() {
            return None;
        } else {
            Pieces::of(committed, &SlotSet::all())
        };
        let apart = slots_in(apart, |_| true);
        Some(self.counts.sides(self.group, topics, tp, &resume, &apart))
    }

    /// Iterates over the parts with a rate limit, each with an empty lag.
    fn limits(&self) -> impl Iterator<Item = (&'a Part, LimitLag)> {
        let parts = self.group.brakes().parts.iter().enumerate();
        parts.filter_map(|(index, (part, brake))| {
            let limit = LimitLag {
                part: index,
                records_per_second: brake.records_per_second?,
                from: 0,
                records: 0,
            };
            Some((part, limit))
        })
    }

    /// Returns the limits of a partition and of its topic.
    fn whole_limits(&self, topics: &dyn Topics, tp: TopicPartition) -> Vec<LimitLag> {
        let covers = |part: &Part| {
            topics
                .by_id(tp.0)
                .is_some_and(|topic| part.covers(topic.name, tp.1))
        };
        let covering = self.limits().filter(|(part, _)| covers(part));
        covering.map(|(_, limit)| limit).collect()
    }

    /// Returns the limits of the keys that have records in these slots.
    fn key_limits(&self, topics: &dyn Topics, tp: TopicPartition, slots: &[SlotLag]) -> Vec<LimitLag> {
        Vec::from_iter(self.limits().filter_map(|(part, limit)| {
            let slot = self.slot_of(topics, tp, part)?;
            let lag = slots.iter().find(|lag| lag.slot == slot)?;
            (lag.state == SlotState::Limited && lag.records > 0).then_some(LimitLag {
                from: lag.from,
                records: lag.records,
                ..limit
            })
        }))
    }
}

fn slots_in(apart: &BTreeMap<Slot, SlotState>, is_wanted: impl Fn(SlotState) -> bool) -> SlotSet {
    let wanted = apart.iter().filter(|(_, state)| is_wanted(**state));
    wanted.map(|(slot, _)| *slot).collect()
}

/// Returns the records of the slots that are set apart, and those of the others. Records that came after the counts are
/// divided as the counted ones are.
fn records_by_key(apart: &Side<'_>, quiet: &Side<'_>) -> (u64, u64) {
    let of_apart = apart.counted().unwrap_or(0);
    let all = of_apart.saturating_add(quiet.counted().unwrap_or(0));
    let for_apart = |side: &Side<'_>| fraction_of(side.uncounted(), of_apart, all);
    let of_quiet = match quiet.counted() {
        Some(counted) => counted + quiet.uncounted() - for_apart(quiet),
        None => quiet.bound(),
    };
    match apart.counted() {
        Some(counted) => (counted + for_apart(apart), of_quiet),
        None => (apart.bound().saturating_sub(of_quiet), of_quiet),
    }
}

/// Divides the records of a side among its slots, so that they add up.
fn slot_lags(side: &Side<'_>, records: u64, apart: &BTreeMap<Slot, SlotState>) -> Vec<SlotLag> {
    let mut lags = Vec::from_iter(apart.iter().filter_map(|(slot, state)| {
        Some(SlotLag {
            slot: *slot,
            state: *state,
            from: side.resume().from_of(*slot)?,
            records: side.records_of(&SlotSet::from_iter([*slot])),
        })
    }));
    let mut weights: u64 = lags.iter().map(|lag| lag.records).sum();
    let mut left = records;
    for lag in &mut lags {
        let weight = lag.records;
        lag.records = if weights == 0 {
            left
        } else {
            fraction_of(left, weight, weights)
        };
        weights -= weight;
        left -= lag.records;
    }
    lags
}
