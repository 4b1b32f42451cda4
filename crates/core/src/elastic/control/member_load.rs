//! Adds up the work that each member has in a snapshot.

use std::collections::BTreeMap;

use super::slice_view::share_of_arrivals;
use super::traffic::Traffic;
use crate::elastic::estimator::Work;
use crate::elastic::ownership::Ownership;
use crate::elastic::{MemberState, Reading, Snapshot};
use crate::group::model::GroupView;
use crate::ids::Offset;

/// The work of one member, over all its partitions and slices.
#[derive(Default)]
pub(super) struct Load {
    holdings: usize,
    pub(super) work: Work,
    /// The remaining records of holdings whose oldest came while the planner did not watch the group.
    pub(super) unwatched: u64,
    /// The records of its slices that it has not fetched.
    pub(super) undelivered: u64,
    /// It may have more to do than `remaining` says.
    is_unknown: bool,
    /// It is stalled at a slow record.
    is_stuck: bool,
}

impl Load {
    /// Returns the work of the members that have any partition or slice, by member id.
    pub(super) fn of_members(
        group: GroupView<'_>,
        snapshot: &Snapshot,
        (ownership, traffic): (&Ownership, &Traffic),
    ) -> BTreeMap<String, Self> {
        let mut loads: BTreeMap<String, Self> = BTreeMap::new();
        for (topic, view) in &snapshot.topics {
            for (partition, view) in &view.partitions {
                let tp = (*topic, *partition);
                let rates = snapshot.traffic.get(&tp).copied().unwrap_or_default();
                let add = |load: &mut Self, position: Offset, remaining: u64, share: f64| {
                    let per_min = (rates.steady_per_min.max(rates.latest_per_min) as f64 * share) as u64;
                    let work = &mut load.work;
                    work.arrivals_per_min = work.arrivals_per_min.saturating_add(per_min);
                    work.remaining = work.remaining.saturating_add(remaining);
                    work.has_stream |= rates.steady_per_min > 0;
                    work.has_slice |= share < 1.0;
                    if remaining > 0 {
                        let arrived_ms = traffic.arrived_ms(group.id, tp, position);
                        work.oldest_ms = work.oldest_ms.into_iter().chain(arrived_ms).min();
                        if traffic.came_unwatched(group.id, tp, position) {
                            load.unwatched = load.unwatched.saturating_add(remaining);
                        }
                    }
                };
                match &view.reading {
                    Reading::Plain(unsplit) => {
                        let position = ownership.positions(group).lowest(tp).unwrap_or(0);
                        for id in group.owners(tp).into_iter().flatten() {
                            let load = loads.entry(id.clone()).or_default();
                            load.holdings += 1;
                            load.work.has_unsplit_records |= unsplit.remaining > 0;
                            load.is_unknown |= unsplit.without_position;
                            add(load, position, unsplit.remaining, 1.0);
                        }
                    }
                    Reading::Divided(split) => {
                        for (id, slice) in &split.shares {
                            let load = loads.entry(id.clone()).or_default();
                            load.holdings += usize::from(!slice.slots.is_empty() || slice.remaining > 0);
                            load.is_stuck |= slice.is_stuck;
                            load.work.delivered = load.work.delivered.saturating_add(slice.handed_out);
                            load.undelivered = load.undelivered.saturating_add(slice.undelivered);
                            let share = share_of_arrivals(slice, group.split_cursor(tp));
                            add(load, slice.position, slice.remaining, share);
                        }
                    }
                }
            }
        }
        loads
    }

    pub(super) fn state(&self) -> MemberState {
        match () {
            () if self.holdings == 0 => MemberState::Idle,
            () if self.work.remaining == 0 && !self.is_unknown => MemberState::Drained,
            () if self.is_stuck => MemberState::Stuck,
            () => MemberState::Busy,
        }
    }
}
