//! Members that have fetched records which the log has deleted since.
//!
//! Such a member has the only copy, and a revocation makes its client drop it. On Kafka it would go on undisturbed.

use crate::elastic::ownership::Ownership;
use crate::elastic::steering::Steering;
use crate::elastic::{Reading, Snapshot};
use crate::group::model::{GroupEdit, TopicPartition};
use crate::group::state::{Member, partitions_of};

const HOLDS_DELETED: &str =
    "it has fetched records that retention has deleted since, and a revocation would lose them";

/// Adds to a snapshot which members must not be interrupted until they have committed deleted records.
pub(crate) fn describe_deleted(
    group: &GroupEdit<'_, '_>,
    ownership: &Ownership,
    steering: &Steering,
    snapshot: &mut Snapshot,
) {
    for state in group.view().members() {
        let assigned = || partitions_of(&state.current.assigned);
        if !assigned().any(|tp| holds_deleted(group, (ownership, steering), snapshot, &state.member, tp)) {
            continue;
        }
        let id = &state.member.member_id;
        if let Some(member) = snapshot.members.get_mut(id) {
            member.progress.holds_deleted = true;
        }
        // An eager member revokes all its partitions at once.
        for (topic, partition) in assigned() {
            snapshot
                .unrevocable
                .insert((id.clone(), topic, partition), HOLDS_DELETED.to_owned());
        }
    }
}

fn holds_deleted(
    group: &GroupEdit<'_, '_>,
    (ownership, steering): (&Ownership, &Steering),
    snapshot: &Snapshot,
    member: &Member,
    tp: TopicPartition,
) -> bool {
    let log_start = group.topics().log_start(tp.0, tp.1);
    let partition = snapshot
        .topics
        .get(&tp.0)
        .and_then(|topic| topic.partitions.get(&tp.1));
    // An application that commits by count leaves its last records uncommitted for good.
    let may_be_unprocessed = |records: u64| {
        snapshot.members.get(&member.member_id).is_some_and(|view| {
            let record_us = view.progress.record_us.unwrap_or(u64::MAX);
            view.progress.unseen_ms / 2 <= record_us.saturating_mul(records) / 1_000
        })
    };
    match partition.map(|partition| &partition.reading) {
        Some(Reading::Plain(unsplit)) => {
            let committed = ownership.positions(group.view()).lowest(tp);
            let signs = || steering.signs(group.view(), ownership, member, tp, snapshot.now.mono_ms);
            // Its latest Fetch may be far below the log start: the response can have hours of work.
            committed.is_some_and(|offset| {
                offset < log_start
                    && may_be_unprocessed(unsplit.remaining.saturating_add(log_start.abs_diff(offset)))
            }) && signs().fetched_at.is_some()
        }
        // A slice that is mostly unfetched would lose more if it stayed with a member that retention outruns.
        Some(Reading::Divided(split)) => split.shares.get(&member.member_id).is_some_and(|slice| {
            slice.position < log_start
                && slice.handed_out > slice.remaining / 2
                && may_be_unprocessed(slice.remaining)
        }),
        None => false,
    }
}
