//! Removes the mark of `group release` from a group that keeps using the node, so that an outage of it is reported.
//!
//! A single commit does not show that: members commit as they stop after a release, and so does a brief visitor.

use anabranch_core::group::history::EventKind;

use super::Passage;
use crate::shard::{Host, Shard};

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
    shard.update(|update| {
        let commands = Vec::from_iter(update.node().unmark_released(group));
        update.run(commands);
        if let Some(tenure) = shard.tenure() {
            tenure.merge_settings(update);
        }
    });
    let text = "members still commit through the node, so it removed elastic.released and reports the group again; \
                elastic.mode stays off";
    tracing::info!(group, "{text}");
    shard.note(group, EventKind::Pause, text);
}
