//! Members that are given a quiet partition while their client has a long queue of a backlog.
//!
//! A member without a quiet partition has no limit on its queue. A cooperative one keeps that queue through a
//! rebalance, so it revokes its slices, and gets them again.

use std::collections::{BTreeMap, BTreeSet};

use super::round::Round;
use crate::elastic::gate::Reassignment;
use crate::elastic::planner::Purpose;
use crate::elastic::{Handover, MemberId};
use crate::group::model::TopicPartition;
use crate::limits::{HANDED_OUT_RECORDS_MIN, SPLIT_WORK_MS};

#[derive(Debug, Default)]
pub(super) struct LongQueues {
    /// The partitions of each member that has had only backlogs.
    unlimited: BTreeMap<MemberId, BTreeSet<TopicPartition>>,
}

impl LongQueues {
    /// Returns the slices to revoke now.
    pub(super) fn observe(&mut self, round: &Round<'_>) -> Vec<Reassignment> {
        let snapshot = round.snapshot;
        let before = std::mem::take(&mut self.unlimited);
        for held in round.in_backlogs().filter(|held| held.slice.is_some()) {
            self.unlimited
                .entry(held.owner.clone())
                .or_default()
                .insert(held.tp);
        }
        let mut receivers = BTreeMap::new();
        for quiet in round.quiet() {
            self.unlimited.remove(quiet.owner);
            if let Some(earlier) = before
                .get(quiet.owner)
                .filter(|earlier| !earlier.contains(&quiet.tp))
            {
                receivers.insert(quiet.owner, earlier);
            }
        }
        let mut due = Vec::new();
        for held in round.in_backlogs() {
            let Some((earlier, slice)) = receivers.get(held.owner).zip(held.slice) else {
                continue;
            };
            let progress = &held.member.progress;
            let is_long =
                snapshot
                    .usual_record_s()
                    .map_or(slice.handed_out > HANDED_OUT_RECORDS_MIN, |record_s| {
                        slice.handed_out as f64 * record_s * 1e3
                            > progress.unseen_ms.saturating_add(SPLIT_WORK_MS) as f64
                    });
            let keeps_queue = round.cooperative.contains(held.owner);
            if !is_long || !keeps_queue || held.topic.settings.handover != Handover::Revoke {
                continue;
            }
            if snapshot.may_give(Purpose::EmptyQueue, held.owner, held.tp) {
                due.push(Reassignment {
                    tp: held.tp,
                    member_id: held.owner.clone(),
                });
            } else {
                self.unlimited.insert(held.owner.clone(), (*earlier).clone());
            }
        }
        due
    }
}
