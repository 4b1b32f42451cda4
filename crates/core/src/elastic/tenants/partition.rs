//! Which slots of one partition are not for the keepers, and how far behind the others are.

use super::KeySources;
use super::log_ends::LogEnds;
use super::priority::HEALTHY_WAIT_MS;
use crate::cursor::{ChainState, Pieces};
use crate::elastic::layout::KeySides;
use crate::elastic::ownership::slots_of;
use crate::group::Part;
use crate::group::model::TopicPartition;
use crate::ids::Offset;
use crate::limits::COMMIT_INTERVAL_ASSUMED_MS;
use crate::ordering::SlotScheme;
use crate::slots::SlotSet;

/// Beyond so many later slots in a partition, those that have caught up return to the keepers.
const LATER_SLOTS_MAX: usize = 32;

/// The moves begin so long before the quiet keys have waited too long, in milliseconds. Members hear of a move at their
/// next heartbeat, and this is the default interval.
const LEAD_MS: u64 = 3_000;

#[derive(Debug, Default)]
pub(super) struct PartitionKeys {
    pub(super) ends: LogEnds,
    /// `later` includes `held` here.
    pub(super) sides: KeySides,
    /// Whether its slots may go to different members.
    pub(super) may_split: bool,
    /// Whether a key fails in it, or the keepers' slots have not caught up since one did.
    pub(super) has_failed: bool,
}

impl KeySources<'_> {
    pub(super) fn scheme(self, tp: TopicPartition) -> SlotScheme {
        self.ownership.slot_scheme(self.group, self.topics, tp)
    }

    pub(super) fn slots_of<'a>(self, tp: TopicPartition, keys: impl Iterator<Item = &'a Part>) -> SlotSet {
        let mut values = keys.filter_map(Part::key).peekable();
        if values.peek().is_none() {
            return SlotSet::empty();
        }
        let scheme = self.scheme(tp);
        values.filter_map(|value| scheme.slot_of_value(value)).collect()
    }

    /// Returns the slots that the keys with a brake have left for own slots that are not among `known`.
    fn slots_left_by_keys(self, tp: TopicPartition, known: &SlotSet) -> SlotSet {
        let scheme = self.scheme(tp);
        let keys = self.group.brakes().keys();
        keys.filter(|key| scheme.own_slot(key).is_some_and(|slot| !known.contains(slot)))
            .filter_map(|key| Some(scheme.place(scheme.hashed().slot_of_value(key)?, 0)))
            .collect()
    }

    pub(super) fn resume(self, tp: TopicPartition) -> Pieces {
        let resume = self.ownership.positions(self.group).resume(tp);
        resume.raised(self.topics.log_start(tp.0, tp.1))
    }

    /// Returns the slots that have more than one record left below an offset. A member that commits the offset of its
    /// last record always has one.
    pub(super) fn slots_behind(self, tp: TopicPartition, below: Offset) -> SlotSet {
        let resume = self.resume(tp);
        let lagging = resume.iter().filter(|(from, _)| from + 1 < below);
        let mut slots = lagging.fold(SlotSet::empty(), |all, (_, slots)| all.union(slots));
        if let Some((split, live)) = self.ownership.split(self.group, tp) {
            for (name, chain) in split.chains().filter(|(_, it)| it.state() == ChainState::Held) {
                if split.searched_to(live, name) >= Some(below) && split.outstanding(live, name) == 1 {
                    slots.remove_all(&chain.slots());
                }
            }
        }
        slots
    }

    /// Returns how long a record may wait before its slot counts as behind, in milliseconds.
    pub(super) fn wait_ms(self, tp: TopicPartition) -> u64 {
        let wait_ms = self.topics.quiet_wait_ms(self.group.id, tp.0);
        wait_ms.max(COMMIT_INTERVAL_ASSUMED_MS)
    }

    /// Counts the records of all slots from the slowest of these pieces on.
    pub(super) fn lag(self, tp: TopicPartition, pieces: &Pieces) -> u64 {
        pieces
            .lowest()
            .map_or(0, |from| self.topics.records_from(tp.0, tp.1, from))
    }
}

impl PartitionKeys {
    /// Notes the brakes, and which later slots have caught up.
    pub(super) fn review(&mut self, sources: KeySources<'_>, tp: TopicPartition) {
        let wait_ms = sources.wait_ms(tp);
        self.ends.observe(
            sources.now_ms,
            sources.topics.log_end(tp.0, tp.1),
            wait_ms.saturating_add(HEALTHY_WAIT_MS),
        );
        let brakes = sources.group.brakes();
        let sides = &mut self.sides;
        if !sides.behind.is_empty() {
            let recent = self.ends.at(sources.now_ms.saturating_sub(wait_ms / 2));
            sides.behind = sides.behind.intersection(&sources.slots_behind(tp, recent));
        }
        // A slot may be later for a loud key that has just got a brake, and with that an own slot.
        let mut left = sources.slots_left_by_keys(tp, &sides.later);
        left.remove_all(&sides.held);
        sides.later.remove_all(&left);
        sides.behind.remove_all(&left);
        sides.held = sources.slots_of(tp, brakes.suspended_parts());
        let braked = sources.slots_of(tp, brakes.parts.keys());
        sides.limited = braked.difference(&sides.held);
        self.add(&braked);
        self.review_failing(sources, tp);
    }

    /// Notes the keys that are set aside because they fail.
    fn review_failing(&mut self, sources: KeySources<'_>, tp: TopicPartition) {
        let sides = &mut self.sides;
        sides.failing = SlotSet::empty();
        if let Some(keys) = sources.ownership.keys_aside(sources.group.id, tp) {
            let scheme = sources.scheme(tp);
            sides.failing = slots_of(&scheme, &keys.retried).difference(&sides.held);
            let waiting = slots_of(&scheme, &keys.waiting).difference(&sides.failing);
            let aside = waiting.union(&sides.failing);
            sides.behind.remove_all(&aside);
            sides.limited.remove_all(&aside);
            sides.held.insert_all(&waiting);
        }
        // A key may fail for days, and a member that waits beside one that has caught up would be missing all that time.
        if sources.ownership.has_keys_aside(sources.group.id) {
            sides.later = sides.behind.clone();
        }
    }

    /// Makes slots later ones that have yet to catch up.
    pub(super) fn add(&mut self, slots: &SlotSet) {
        self.sides.behind.insert_all(slots);
        self.sides.later.insert_all(slots);
        // A limit does not hold beside another slot in its slice.
        if self.sides.later.len() > LATER_SLOTS_MAX || !self.sides.limited.is_empty() {
            self.sides.later = self.sides.behind.clone();
        }
    }

    /// Returns whether a record of the keepers' slots has waited too long.
    pub(super) fn is_late(&self, sources: KeySources<'_>, tp: TopicPartition) -> bool {
        let old_below = self.ends.at(sources.now_ms.saturating_sub(sources.wait_ms(tp)));
        self.may_split
            && !sources
                .slots_behind(tp, old_below)
                .is_disjoint(&self.sides.first())
    }

    /// Returns where the keepers' slots resume.
    pub(super) fn first_pieces(&self, sources: KeySources<'_>, tp: TopicPartition) -> Pieces {
        sources.resume(tp).restricted(&self.sides.first())
    }

    /// Returns the offset below which records will have waited too long when a move takes effect.
    pub(super) fn old_below(&self, sources: KeySources<'_>, tp: TopicPartition) -> i64 {
        let wait_ms = sources.wait_ms(tp).saturating_sub(LEAD_MS);
        self.ends.at(sources
            .now_ms
            .saturating_sub(wait_ms.max(COMMIT_INTERVAL_ASSUMED_MS)))
    }
}
