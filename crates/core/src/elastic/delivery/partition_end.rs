//! When a member that reads a slice is shown the end of the partition.
//!
//! Clients signal partition EOF, and report a lag of 0, when an empty Fetch response has the requested offset as its
//! high watermark. A job may exit at that signal, so it is given only when the whole partition has been delivered to
//! the group. Commits do not count: a job may commit only at EOF.

use super::SliceFetch;
use crate::cursor::{Fault, SliceId, SliceIds};
use crate::elastic::ownership::Ownership;
use crate::group::model::{Model, TopicPartition};
use crate::group::state::MemberState;
use crate::ids::Offset;

/// Returns whether an empty response to a Fetch of the slice `id` has the requested offset as its high watermark.
pub(crate) fn shows_end(
    model: &Model,
    ownership: &Ownership,
    (tp, id): (TopicPartition, SliceId),
    found: &SliceFetch,
    log_end: Offset,
) -> bool {
    let needs_end = |state: &MemberState| state.member.habits().needs_end_when_empty;
    let group = model.group_of_slice(tp, id);
    let split = group.and_then(|group| ownership.split(group, tp));
    let chain = split.and_then(|(split, _)| split.chain_with(id));
    let member = chain.and_then(|(_, chain)| group?.member(chain.member()));
    match (member, found) {
        (None, _) => {
            // The slice is retired or its member is gone, so the client may be of any group that splits the partition.
            let groups = model.slice_ids(tp).into_iter().flat_map(SliceIds::groups);
            groups.flat_map(|id| model.view(id).members()).any(needs_end)
        }
        (Some(member), _) if needs_end(member) => true,
        (Some(_), SliceFetch::Read(read) | SliceFetch::Full(read)) => {
            read.plan.next.is_none()
                && read.plan.scan_from >= log_end
                && (split.is_some_and(|(split, live)| split.is_delivered(live, log_end))
                    || ownership.planted().is(Fault::EndShownEarly))
        }
        (Some(_), SliceFetch::Unknown | SliceFetch::Silent) => false,
    }
}
