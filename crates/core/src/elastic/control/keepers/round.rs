//! One planning round, with its partitions sorted into backlogs and quiet ones.

use std::collections::{BTreeMap, BTreeSet};

use super::backlogs::{Backlogs, is_moving};
use super::holdings::Holding;
use super::separation::SeparationCause;
use crate::elastic::estimator::Costs;
use crate::elastic::planner::KEEPER_BUSY_MAX;
use crate::elastic::{MemberId, ShareView, Snapshot};
use crate::group::model::TopicPartition;
use crate::ids::TopicId;
use crate::limits::{HANDED_OUT_RECORDS_START, QUEUED_AHEAD_MS};

/// A poll is costly from so many microseconds beyond its records, if that is the time of so many records.
const COSTLY_POLL_US: u64 = 500_000;
const COSTLY_POLL_RECORDS: u64 = 3;

/// A backlog of less than so many allowed waits is a burst. Bursts may come to any partition, and keepers cannot follow them.
const BURST_WAITS: u64 = 6;

/// What keepers depend on beyond the snapshot and the holdings.
#[derive(Debug, Default)]
pub(super) struct Circumstances {
    /// `elastic.quiet.wait.ms` of each topic that a member reads. Co-partitioned topics have their lowest.
    pub(super) waits_ms: BTreeMap<TopicId, u64>,
    /// The longest recent time between two polls of each member whose fetches show it, in milliseconds.
    pub(super) poll_gaps_ms: BTreeMap<MemberId, u64>,
    /// The costs of a usual member.
    pub(super) costs: Option<Costs>,
    /// The members that keep their queues through a rebalance.
    pub(super) cooperative: BTreeSet<MemberId>,
    /// The members whose slices were withheld since the round before.
    pub(super) withheld: BTreeSet<MemberId>,
    /// A drill needs all members to mix.
    pub(super) is_drill: bool,
}

pub(super) struct Round<'a> {
    pub(super) snapshot: &'a Snapshot,
    pub(super) holdings: &'a [Holding<'a>],
    pub(super) backlogs: &'a Backlogs,
    /// The members that read only some keys of a backlog.
    pub(super) slice_readers: BTreeSet<&'a MemberId>,
    /// `elastic.quiet.wait.ms` of each topic with a quiet partition, and the lowest of them.
    waits_ms: BTreeMap<TopicId, u64>,
    pub(super) wait_ms: u64,
    /// The members whose fetches show that they get through each response within that time, as Java's can.
    pub(super) polling_often: BTreeSet<&'a MemberId>,
    /// The costs of a usual member, if its polls are costly.
    pub(super) costly_polls: Option<Costs>,
    pub(super) cooperative: &'a BTreeSet<MemberId>,
}

impl<'a> Round<'a> {
    pub(super) fn new(
        snapshot: &'a Snapshot,
        holdings: &'a [Holding<'a>],
        backlogs: &'a Backlogs,
        circumstances: &'a Circumstances,
    ) -> Self {
        let mut waits_ms = circumstances.waits_ms.clone();
        waits_ms.retain(|topic, _| {
            let view = snapshot.topics.get(topic);
            let mut numbers = view.into_iter().flat_map(|view| view.partitions.keys());
            numbers.any(|number| !backlogs.contains((*topic, *number)))
        });
        let wait_ms = waits_ms.values().copied().min().unwrap_or(u64::MAX);
        let slices = holdings
            .iter()
            .filter(|held| !held.is_whole && backlogs.contains(held.tp));
        let short_gaps = circumstances
            .poll_gaps_ms
            .iter()
            .filter(|(_, ms)| **ms <= wait_ms);
        Self {
            polling_often: short_gaps.map(|(id, _)| id).collect(),
            costly_polls: circumstances.costs.filter(|costs| {
                costs.poll_us >= COSTLY_POLL_US.max(costs.record_us.saturating_mul(COSTLY_POLL_RECORDS))
            }),
            cooperative: &circumstances.cooperative,
            snapshot,
            holdings,
            backlogs,
            slice_readers: slices.map(|held| held.owner).collect(),
            wait_ms,
            waits_ms,
        }
    }

    /// Iterates over the holdings in partitions with a backlog.
    pub(super) fn in_backlogs(&self) -> impl Iterator<Item = &'a Holding<'a>> {
        self.holdings
            .iter()
            .filter(|held| self.backlogs.contains(held.tp))
    }

    /// Iterates over the holdings in quiet partitions.
    pub(super) fn quiet(&self) -> impl Iterator<Item = &'a Holding<'a>> {
        self.holdings
            .iter()
            .filter(|held| !self.backlogs.contains(held.tp))
    }

    /// Returns whether several members read a backlog, or are about to.
    pub(super) fn is_backlog_split(&self) -> bool {
        let is_moving = |tp: &TopicPartition| self.snapshot.partition(*tp).is_some_and(is_moving);
        !self.slice_readers.is_empty() || self.backlogs.partitions().iter().any(is_moving)
    }

    /// Returns whether the settings allow a split of some backlog.
    pub(super) fn may_split(&self) -> bool {
        self.in_backlogs()
            .any(|held| !self.snapshot.limits.of_topic(held.tp.0, held.topic).has_to_end())
    }

    /// Returns why the members of a backlog need long queues, if they do.
    pub(super) fn cause_of_long_queues(&self) -> Option<SeparationCause> {
        if self.in_backlogs().any(|held| held.is_expiring) {
            return Some(SeparationCause::Retention);
        }
        self.needs_long_polls().then_some(SeparationCause::CostlyPolls)
    }

    pub(super) fn wait_ms_of(&self, quiet: &Holding<'_>) -> u64 {
        self.waits_ms.get(&quiet.tp.0).copied().unwrap_or(self.wait_ms)
    }

    pub(super) fn has_split(&self) -> bool {
        self.holdings.iter().any(|held| held.slice.is_some())
    }

    /// Returns whether a member's part of the backlogs can take twice the allowed wait. No quiet record waits for
    /// more than that part, and a move takes time too.
    pub(super) fn has_long_backlog(&self) -> bool {
        // The other slices beside a hot key have no backlog. Keepers would give them back to that key's member.
        let hot_keys = Vec::from_iter(self.in_backlogs().filter(|held| held.is_hot_key()));
        let is_shared = |held: &&Holding<'_>| {
            hot_keys
                .iter()
                .all(|hot| hot.tp != held.tp && hot.owner != held.owner)
        };
        let backlogs = || self.in_backlogs().filter(is_shared);
        let long_ms = self.wait_ms.saturating_mul(2);
        let owners = BTreeMap::from_iter(backlogs().map(|held| (held.owner, &held.member.progress)));
        let behind = || owners.iter().filter(|(_, progress)| progress.is_behind);
        let total_ms = behind()
            .map(|(_, progress)| progress.backlog_ms)
            .fold(0, u64::saturating_add);
        // The speed of a member that owes a commit, or has hardly committed, is not known.
        let is_unknown = backlogs().any(|held| {
            let progress = &held.member.progress;
            (progress.is_overdue || progress.is_stalled || held.member.commits.interval_ms.is_none())
                && held.partition.remaining() >= HANDED_OUT_RECORDS_START
        });
        let mut parts = owners
            .iter()
            .filter(|(id, _)| total_ms > 0 && self.slice_readers.contains(**id));
        let even_ms = total_ms / self.snapshot.members.len().max(1) as u64;
        let most_records = backlogs()
            .map(|held| held.partition.remaining())
            .max()
            .unwrap_or(0);
        let largest_ms = (most_records as f64 * self.snapshot.usual_record_s().unwrap_or(0.0) * 1e3) as u64;
        let is_burst = even_ms.max(largest_ms) < self.wait_ms.saturating_mul(BURST_WAITS);
        is_unknown
            || (!is_burst
                && (even_ms >= long_ms || parts.any(|(_, progress)| progress.backlog_ms >= long_ms)))
    }

    /// Returns whether the short polls beside quiet partitions waste more of the members' time than keepers would.
    fn needs_long_polls(&self) -> bool {
        self.costly_polls.is_some_and(|costs| {
            let holders = BTreeSet::from_iter(self.quiet().map(|held| held.owner)).len() as f64;
            let busy = self.quiet().map(|held| self.per_s(held)).sum::<f64>() * costs.record_us as f64 / 1e6;
            let poll_ms = costs.poll_us as f64 / 1e3;
            let wasted = (holders - busy) * poll_ms / (poll_ms + QUEUED_AHEAD_MS as f64);
            wasted > (busy / KEEPER_BUSY_MAX).ceil().max(1.0) - busy
        })
    }

    /// Returns the records that arrive in a second for a quiet partition or slice.
    pub(super) fn per_s(&self, quiet: &Holding<'_>) -> f64 {
        let part = quiet.slice.map_or(1.0, ShareView::share_of_arrivals);
        quiet
            .arrivals_per_s
            .max(self.backlogs.least_per_s(quiet.tp) * part)
    }

    pub(super) fn never_mixes(&self) -> bool {
        self.wait_ms == 0
    }
}
