//! Removes the mark of `group release` from a group that keeps using the node, so that an outage of it is reported.
//!
//! A single commit does not show that: members commit as they stop after a release, and so does a brief visitor.

use anabranch_core::group::history::EventKind;
use anabranch_core::node::{Requested, SettingsDraft};

use super::Passage;
use crate::shard::{Host, Shard, spread};

/// A commit removes the mark once the released group has had members here for so long, in milliseconds.
const STAY_MS_MIN: u64 = 30_000;

/// Notes that a group has members here. Returns whether it has had them for long enough while it was released.
pub(super) fn note_members(shard: &Shard<impl Host>, group: &str, passage: &mut Passage) -> bool {
    let now_ms = shard.host.with(|core| {
        let node = core.node();
        (node.is_group_released(group) && node.groups().has_members(group)).then_some(core.now.mono_ms)
    });
    passage.released_since_ms = now_ms.map(|now_ms| passage.released_since_ms.unwrap_or(now_ms));
    let times = now_ms.zip(passage.released_since_ms);
    times.is_some_and(|(now_ms, since_ms)| now_ms >= since_ms + STAY_MS_MIN)
}

/// Notes a member's commit that Kafka has accepted.
pub(super) fn note_commit(shard: &Shard<impl Host>, group: &str, passage: &mut Passage) {
    if !shard.lease.holds() || !note_members(shard, group, passage) {
        return;
    }
    passage.released_since_ms = None;
    let arrived_at = shard.now();
    let own = shard.clone();
    let id = group.to_owned();
    shard.spawn_for(group, async move {
        let mut is_marked = false;
        let mut unmark = |draft: &mut SettingsDraft<'_>| {
            let command = draft.node().unmark_released(&id);
            is_marked = command.is_some();
            draft.run(Requested::Nothing, Vec::from_iter(command));
        };
        // After a failure the mark stays, and a later commit tries again.
        if spread::change_settings(&own, arrived_at, &mut unmark).await.is_ok() && is_marked {
            let text = "members still commit through the node, so it removed elastic.released and reports the group \
                        again; elastic.mode stays off";
            tracing::info!(group = id, "{text}");
            own.note(&id, EventKind::Pause, text);
        }
    });
}
