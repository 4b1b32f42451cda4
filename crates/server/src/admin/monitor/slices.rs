//! How far the slices of a partition are apart, for the drain time.

use anabranch_core::cursor::ChainState;
use anabranch_core::node::Node;
use anabranch_wire::slot::SLOTS;

use super::history::TopicLag;
use crate::broker::progress::Progress;

/// A slice with less than an even part of the slots, divided by this, is slow because of a hot key.
const HOT_SLICE_DIVISOR: usize = 4;

/// Adds the lead of the faster slices to a topic's sample. Without a boundary, all slots are taken to have equally many records.
pub(super) fn add_lead(topic: &mut TopicLag, node: &Node, group: &str, progress: &Progress<'_>) {
    let Some(split) = progress.split else { return };
    let lag = progress.lag();
    if split.deferral().is_some() {
        let left = node
            .groups()
            .counted_lag(&node.partitions(), group, progress.key());
        topic.committed_ahead = topic.committed_ahead.saturating_add(lag - left.total().min(lag));
        return;
    }
    let points = node.groups().resume_points(group, progress.key());
    let leads = points.iter().map(|(offset, slots)| {
        let lead = lag - progress.records_from(offset).min(lag);
        lead.saturating_mul(slots.len() as u64)
    });
    let lead = leads.fold(0, u64::saturating_add) / SLOTS as u64;
    topic.committed_ahead = topic.committed_ahead.saturating_add(lead);
    let chains = split.chains().map(|(_, chain)| chain);
    let held = Vec::from_iter(chains.filter(|chain| chain.state() == ChainState::Held));
    let slowest = held.iter().min_by_key(|chain| chain.position().offset);
    let is_hot = slowest.is_some_and(|chain| chain.slots().len() * held.len() * HOT_SLICE_DIVISOR < SLOTS);
    let is_paused = node
        .groups()
        .groups()
        .get(group)
        .is_some_and(|state| state.paused);
    topic.waits_for_slowest |= lead > 0 && (is_hot || is_paused);
}
