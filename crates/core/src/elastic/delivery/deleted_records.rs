//! Records that are deleted before a split group has read them.
//!
//! A Fetch that would pass over such records gets OFFSET_OUT_OF_RANGE, and the client applies `auto.offset.reset`:
//!
//! | value | the client | the broker |
//! |---|---|---|
//! | `earliest` | fetches at the log start under the oldest id of its chain | goes on there, in all slices of the chain |
//! | `latest` | looks up the end | responds with the log start, unless all slices were overtaken (`steering::overtaken`) |
//! | `none`, `error` | reports the error | keeps the cursor, so that the next member fails too |

use super::SliceRead;
use crate::cursor::{ChainState, Divided, ReadPlan, SliceId, SliceOffset};
use crate::elastic::ownership::Ownership;
use crate::group::model::{GroupEdit, GroupView, TopicPartition};
use crate::ids::Offset;

/// The offsets that stand for the end and the start of the log in Kafka's protocol.
const LATEST: Offset = -1;
const EARLIEST: Offset = -2;

/// What deleted records mean for a Fetch of a slice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeletedRecords {
    /// Nothing: it passes over none that the group has yet to read.
    None,
    /// It would pass over unread ones, and gets OFFSET_OUT_OF_RANGE.
    Unread,
    /// The client goes on at the log start, whatever was deleted.
    Skipped,
}

/// Finds what deleted records mean for a Fetch at the offset `at`.
pub(crate) fn deleted_records(
    group: GroupView<'_>,
    ownership: &Ownership,
    (tp, at): (TopicPartition, SliceOffset),
    read: &SliceRead,
    log_start: Offset,
) -> DeletedRecords {
    let plan = &read.plan;
    if at.offset() == log_start {
        return DeletedRecords::Skipped;
    }
    match ownership.split(group, tp) {
        Some((split, live)) if split.is_overtaken(live, plan, log_start) => {
            let member = split
                .chain(plan.chain)
                .and_then(|chain| group.member(chain.member()));
            match member.is_some_and(|state| state.member.habits().skips_deleted) {
                true => DeletedRecords::Skipped,
                false => DeletedRecords::Unread,
            }
        }
        Some(_) | None => DeletedRecords::None,
    }
}

/// Notes that a Fetch gets OFFSET_OUT_OF_RANGE.
pub(crate) fn note_out_of_range(
    group: &mut GroupEdit<'_, '_>,
    ownership: &mut Ownership,
    tp: TopicPartition,
    plan: &ReadPlan,
) {
    ownership.edit_cursor(group, tp, |edit| edit.note_out_of_range(plan));
}

/// Notes that the member of a chain goes on at the log start. Returns whether it skips unread records by that.
pub(crate) fn pass_deleted(
    group: &mut GroupEdit<'_, '_>,
    ownership: &mut Ownership,
    tp: TopicPartition,
    chain: SliceId,
) -> bool {
    let log_start = group.topics().log_start(tp.0, tp.1);
    ownership.edit_cursor(group, tp, |edit| edit.pass_deleted(chain, log_start)) == Some(true)
}

/// Applies a commit of -2 or -1 by a member whose slice is overtaken, and returns whether the commit was one.
///
/// That is how kafkajs resets its offset. It then asks for its position, and would get the same error for ever.
pub(in crate::elastic) fn reset_by_commit(
    group: &mut GroupEdit<'_, '_>,
    ownership: &mut Ownership,
    (tp, member_id): (TopicPartition, &str),
    offset: Offset,
) -> bool {
    let Some((chain, _)) = group.view().held_chain(tp, member_id) else {
        return false;
    };
    let is_reset = matches!(offset, EARLIEST | LATEST) && pass_deleted(group, ownership, tp, chain);
    if is_reset && offset == LATEST && !ownership.resumes_at_log_start(group.id, tp) {
        ownership.count_reset(group, tp, member_id, group.topics().log_end(tp.0, tp.1));
        ownership.edit_cursor(group, tp, |edit| edit.reset_to_end(chain));
    }
    is_reset
}

/// Makes durable that slices whose positions are below `log_start` have lost nothing, where that is so. Counts what
/// the others have lost.
pub(crate) fn save_searched(
    group: &mut GroupEdit<'_, '_>,
    ownership: &mut Ownership,
    tp: TopicPartition,
    log_start: Offset,
) {
    let chains = group
        .view()
        .split_cursor(tp)
        .into_iter()
        .flat_map(Divided::chains);
    let passed: Vec<SliceId> = chains
        .filter(|(_, chain)| chain.state() == ChainState::Held && chain.position().offset < log_start)
        .map(|(name, _)| name)
        .collect();
    for chain in passed {
        ownership.edit_cursor(group, tp, |edit| edit.save_searched(chain, log_start));
    }
    ownership.count_deleted(group, tp, log_start);
}

/// Calls [`save_searched`] for all split partitions of a group: a commit may have come since the log start moved.
pub(super) fn save_all_searched(group: &mut GroupEdit<'_, '_>, ownership: &mut Ownership) {
    let split: Vec<TopicPartition> = group.view().split_cursors().map(|(tp, _)| tp).collect();
    for tp in split {
        save_searched(group, ownership, tp, group.topics().log_start(tp.0, tp.1));
    }
}
