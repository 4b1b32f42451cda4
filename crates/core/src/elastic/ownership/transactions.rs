//! Whether a group that commits offsets in transactions may be split, and which offsets it may stage.
//!
//! | the group | its TxnOffsetCommit |
//! |---|---|
//! | shows no [`Obstacle`] | counts in the member's held chain |
//! | shows one, and is split since before it did | the same. It is marked, and the planner merges its partitions exactly |
//! | any other | marks the group. No output of a slice is ever committed, so its splits end at the committed offset |

use std::collections::BTreeMap;

use anabranch_wire::ErrorCode;

use super::Ownership;
use crate::cursor::{Plain, SliceOffset};
use crate::elastic::clients::{Certain, Obstacle};
use crate::group::GroupChange;
use crate::group::hooks::{Committer, Rebalance};
use crate::group::model::{GroupEdit, TopicPartition};

impl Ownership {
    /// Decides about the offsets of a TxnOffsetCommit.
    ///
    /// # Errors
    /// ILLEGAL_GENERATION, which makes clients abort and go on.
    pub(in crate::elastic) fn stage_offsets(
        &mut self,
        group: &mut GroupEdit<'_, '_>,
        (committer, transactional_id): (Committer<'_>, &str),
        offsets: &BTreeMap<TopicPartition, Plain>,
        rebalance: &mut Rebalance,
    ) -> Result<(), ErrorCode> {
        let (view, member_id) = (group.view(), committer.member_id);
        let obstacle = Obstacle::of_request((view, group.topics()), (member_id, transactional_id), offsets);
        let was_set = view.has_transactional_slices();
        // Without members it is a consumer with a manual assignment, which reads from the lowest position.
        let is_set = obstacle.is_none()
            || (was_set && committer.group_has_members && view.split_cursors().next().is_some());
        if obstacle.is_none()
            && view
                .transactional_mark()
                .is_some_and(|mark| is_lifted(group, mark))
        {
            let group_id = group.id.to_owned();
            group.record(GroupChange::NeverSplit {
                group: group_id,
                reason: None,
            });
        }
        if is_set != was_set {
            let group_id = group.id.to_owned();
            group.record(GroupChange::TransactionalSlices {
                group: group_id,
                is_set,
            });
        }
        if let Some(reason) = obstacle.map(Obstacle::reason) {
            *rebalance |= self.stop_splitting(group, &Certain::by_member_id(group.id, committer), &reason);
            if !is_set {
                self.end_unowned_splits(group, &reason);
            }
        }
        let may_stage = |(tp, commit): (&TopicPartition, &Plain)| match (
            group.view().split_cursor(*tp),
            SliceOffset::from_wire(commit.offset).and_then(SliceOffset::slice),
        ) {
            (None, None) => true,
            // Each grant has a new slice id, so that fences a request without a member too.
            (Some(split), Some(slice)) if member_id.is_empty() => {
                is_set && split.held_chain_with(slice).is_some()
            }
            (Some(split), Some(slice)) => is_set && split.may_stage(member_id, committer.epoch, slice),
            (None, Some(_)) | (Some(_), None) => false,
        };
        match offsets.iter().all(may_stage) {
            true => Ok(()),
            false => Err(ErrorCode::IllegalGeneration),
        }
    }
}

/// Returns whether one TxnOffsetCommit without an obstacle shows that the cause of a mark is gone. What a request has shown
/// may still hold for other members.
fn is_lifted(group: &GroupEdit<'_, '_>, mark: &str) -> bool {
    let is_vouched_for = group.topics().splits_transactional(group.id) == Some(true);
    mark != Obstacle::Nameless.reason() && (is_vouched_for || mark != Obstacle::IdPerPartition.reason())
}
