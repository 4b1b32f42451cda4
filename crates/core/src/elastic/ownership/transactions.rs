//! Whether a group that commits offsets in transactions may be split, and which offsets it may stage.
//!
//! | the group | its TxnOffsetCommit |
//! |---|---|
//! | has `elastic.split.transactional=true`, and the request names a member | counts in that member's held chain |
//! | had it, and is still split | the same, until the planner has merged its partitions exactly |
//! | any other | marks the group. No output of a slice is ever committed, so its splits end at the committed offset |

use std::collections::BTreeMap;

use anabranch_wire::ErrorCode;

use super::Ownership;
use crate::cursor::{Plain, SliceOffset};
use crate::group::GroupChange;
use crate::group::hooks::{Committer, Rebalance};
use crate::group::model::{GroupEdit, TopicPartition};

const NOT_ALLOWED: &str =
    "the group commits offsets in transactions, and its elastic.split.transactional is not true";

/// Such applications often have one transactional id for each partition, so that members would fence each other.
const NAMELESS: &str = "the group commits offsets in transactions without naming a member";

impl Ownership {
    /// Decides about the offsets of a TxnOffsetCommit.
    ///
    /// # Errors
    /// ILLEGAL_GENERATION, which makes clients abort and go on.
    pub(in crate::elastic) fn stage_offsets(
        &mut self,
        group: &mut GroupEdit<'_, '_>,
        committer: Committer<'_>,
        offsets: &BTreeMap<TopicPartition, Plain>,
        rebalance: &mut Rebalance,
    ) -> Result<(), ErrorCode> {
        let (view, is_named) = (group.view(), !committer.member_id.is_empty());
        let is_allowed = is_named && group.topics().splits_transactional(group.id);
        let was_set = view.has_transactional_slices();
        let is_set = is_allowed || (was_set && view.split_cursors().next().is_some());
        if is_allowed && view.never_split() == Some(NOT_ALLOWED) {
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
        if !is_set {
            let reason = if is_named { NOT_ALLOWED } else { NAMELESS };
            *rebalance |= self.stop_splitting(group, reason);
            self.end_unowned_splits(group, reason);
        }
        let may_stage = |(tp, commit): (&TopicPartition, &Plain)| match (
            group.view().split_cursor(*tp),
            SliceOffset::from_wire(commit.offset).and_then(SliceOffset::slice),
        ) {
            (None, None) => true,
            (Some(split), Some(slice)) => {
                is_set && split.may_stage(committer.member_id, committer.epoch, slice)
            }
            (None, Some(_)) | (Some(_), None) => false,
        };
        match offsets.iter().all(may_stage) {
            true => Ok(()),
            false => Err(ErrorCode::IllegalGeneration),
        }
    }
}
