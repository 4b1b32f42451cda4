//! One planning round, with its partitions sorted into lanes.

use std::collections::{BTreeMap, BTreeSet};

use super::backlogs::Backlogs;
use super::holdings::Holding;
use crate::elastic::estimator::{Costs, Estimators};
use crate::elastic::ownership::Ownership;
use crate::elastic::planner::KEEPER_BUSY_MAX;
use crate::elastic::{MemberId, ShareView, Snapshot};
use crate::group::model::GroupEdit;
use crate::ids::TopicId;
use crate::limits::{HANDED_OUT_RECORDS_START, QUEUED_AHEAD_MS};

/// A poll is costly from so many microseconds beyond its records, if that is the time of so many records.
const COSTLY_POLL_US: u64 = 500_000;
const COSTLY_POLL_RECORDS: u64 = 3;

/// A backlog of less than so many allowed waits is a burst. Bursts may come to any partition, and keepers cannot follow them.
const BURST_WAITS: u64 = 6;

pub(super) struct Round<'a> {
    pub(super) snapshot: &'a Snapshot,
    pub(super) holdings: &'a [Holding<'a>],
    pub(super) lanes: &'a Backlogs,
    /// The members that read only some keys of a backlog.
    pub(super) slice_readers: BTreeSet<&'a MemberId>,
    /// `elastic.quiet.wait.ms` of each topic with a quiet partition, and the lowest of them.
    waits_ms: BTreeMap<TopicId, u64>,
    pub(super) wait_ms: u64,
    /// The members whose fetches show that they get through each response within that time, as Java's can.
    pub(super) polling_often: BTreeSet<&'a MemberId>,
    /// The costs of a usual member, if its polls are costly.
    pub(super) costly_polls: Option<Costs>,
}

impl<'a> Round<'a> {
    pub(super) fn new(
        group: &GroupEdit<'_, '_>,
        snapshot: &'a Snapshot,
        holdings: &'a [Holding<'a>],
        lanes: &'a Backlogs,
        ownership: &Ownership,
        estimators: &Estimators,
    ) -> Self {
        let mut waits_ms = BTreeMap::new();
        for (topic, view) in &snapshot.topics {
            let is_read = snapshot
                .members
                .values()
                .any(|member| member.topics.contains(topic));
            if is_read
                && view
                    .partitions
                    .keys()
                    .any(|number| !lanes.contains((*topic, *number)))
            {
                let siblings = ownership.siblings().of(group.id, (*topic, 0)).into_iter();
                let lowest = siblings
                    .map(|(topic, _)| group.topics().quiet_wait_ms(group.id, topic))
                    .min();
                waits_ms.extend(lowest.map(|ms| (*topic, ms)));
            }
        }
        let slices = holdings
            .iter()
            .filter(|held| !held.is_whole && lanes.contains(held.tp));
        let wait_ms = waits_ms.values().copied().min().unwrap_or(u64::MAX);
        let polls_often = |id: &&MemberId| {
            let longest_ms = estimators
                .get(group.id, id)
                .and_then(|it| it.poll_gaps.longest_ms(snapshot.now.mono_ms));
            longest_ms.is_some_and(|ms| ms <= wait_ms)
        };
        Self {
            polling_often: snapshot.members.keys().filter(polls_often).collect(),
            costly_polls: estimators.costs(group.id).filter(|costs| {
                costs.poll_us >= COSTLY_POLL_US.max(costs.record_us.saturating_mul(COSTLY_POLL_RECORDS))
            }),
            snapshot,
            holdings,
            lanes,
            slice_readers: slices.map(|held| held.owner).collect(),
            wait_ms,
            waits_ms,
        }
    }

    pub(super) fn backlogs(&self) -> impl Iterator<Item = &'a Holding<'a>> {
        self.holdings.iter().filter(|held| self.lanes.contains(held.tp))
    }

    pub(super) fn quiet(&self) -> impl Iterator<Item = &'a Holding<'a>> {
        self.holdings.iter().filter(|held| !self.lanes.contains(held.tp))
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
        let hot_keys = Vec::from_iter(self.backlogs().filter(|held| held.is_hot_key()));
        let is_shared = |held: &&Holding<'_>| {
            hot_keys
                .iter()
                .all(|hot| hot.tp != held.tp && hot.owner != held.owner)
        };
        let backlogs = || self.backlogs().filter(is_shared);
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
    pub(super) fn needs_long_polls(&self) -> bool {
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
        quiet.arrivals_per_s.max(self.lanes.least_per_s(quiet.tp) * part)
    }

    pub(super) fn never_mixes(&self) -> bool {
        self.wait_ms == 0
    }
}
