//! `group reset --key`: moves the own slot of a suspended key, and no other.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_wire::slot::Slot;

use super::Coordinator;
use crate::data_format::OWN_SLOTS;
use crate::elastic::slot_schemes::slot_scheme;
use crate::elastic::withheld::{self, Withheld};
use crate::group::history::Event;
use crate::group::model::TopicPartition;
use crate::group::step::Step;
use crate::group::{Effects, Part, Topics};
use crate::ids::{Now, Offset, TopicId};

/// The key that is reset, and where.
#[derive(Clone, Copy, Debug)]
pub struct KeyScope<'a> {
    /// The id of the group.
    pub group: &'a str,
    /// The value of the key or ordering key.
    pub key: &'a [u8],
    /// The partitions.
    pub partitions: &'a BTreeSet<TopicPartition>,
    /// At a node: the group's offsets in Kafka. They count where it has none here.
    pub in_kafka: &'a BTreeMap<TopicPartition, Offset>,
}

/// Where a key is in one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyPosition {
    /// Its own slot, under [`Coordinator::slot_scheme`].
    pub slot: Slot,
    /// The offset at which it resumes. That may be below the log start.
    pub offset: Offset,
}

/// Why a key is not reset. No position has changed then.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeyNotReset {
    /// It is not suspended.
    NotSuspended,
    /// A member may still have its records.
    NotStopped,
    /// It shares its slot in this partition.
    SharesSlot(TopicPartition),
    /// The key has no position apart from the others in this partition.
    Withheld(TopicPartition, Withheld),
}

type KeyPositions = BTreeMap<TopicPartition, KeyPosition>;

impl Coordinator {
    /// Returns where a suspended key is, if it can be reset. Empty partitions without an offset are left out.
    pub fn key_positions(
        &mut self,
        now: Now,
        topics: &dyn Topics,
        scope: KeyScope<'_>,
    ) -> (Result<KeyPositions, KeyNotReset>, Effects) {
        let mut step = Step::new(now, topics);
        (self.find_stopped_key(&mut step, scope), step.effects)
    }

    /// Moves a suspended key to these offsets, in all partitions of the scope or none. It skips its records before each,
    /// and gets those from it on again. An offset outside the log counts as its nearest end.
    pub fn reset_key(
        &mut self,
        now: Now,
        topics: &dyn Topics,
        scope: KeyScope<'_>,
        offsets: &BTreeMap<TopicPartition, Offset>,
    ) -> (Result<(), KeyNotReset>, Effects) {
        let mut step = Step::new(now, topics);
        let positions = match self.find_stopped_key(&mut step, scope) {
            Ok(positions) => positions,
            Err(why) => return (Err(why), step.effects),
        };
        let moves = Vec::from_iter(positions.into_iter().filter_map(|(tp, from)| {
            let to = topics.high_watermark(tp.0, tp.1).min(*offsets.get(&tp)?);
            let to = to.max(topics.log_start(tp.0, tp.1));
            (to != from.offset).then_some((tp, from.offset, to))
        }));
        let result = self.inner.with_hooks(&mut step, scope.group, |elastic, group| {
            let starts = moves.iter().map(|(tp, from, _)| (*tp, *from));
            let lacking = elastic.ownership.split_for_key(group, scope.key, starts);
            if let Some(tp) = lacking {
                return Err(KeyNotReset::SharesSlot(tp));
            }
            let mut by_topic = BTreeMap::<TopicId, Vec<(i32, Offset)>>::new();
            for (tp, _, to) in &moves {
                elastic.ownership.move_key(group, *tp, scope.key, *to);
                by_topic.entry(tp.0).or_default().push((tp.1, *to));
            }
            for (topic, offsets) in by_topic {
                let event = Event::key_reset(topics.by_id(topic).map_or("", |topic| topic.name), &offsets);
                group.notice(event.text.clone());
                group.note(event);
            }
            Ok(())
        });
        (result, step.effects)
    }

    fn find_stopped_key(
        &mut self,
        step: &mut Step<'_>,
        scope: KeyScope<'_>,
    ) -> Result<KeyPositions, KeyNotReset> {
        let part = Part::Key(scope.key.to_vec());
        let view = self.model().view(scope.group);
        if !view.brakes().part(&part).is_suspended {
            return Err(KeyNotReset::NotSuspended);
        }
        let is_served = view.state.is_some() && view.passed().is_none() && !view.is_changing_shard();
        if !is_served || !self.has_stopped_part(step.topics, scope.group, &part) {
            return Err(KeyNotReset::NotStopped);
        }
        // A group without members has had no planning round since the data format was raised.
        self.inner.with_hooks(step, scope.group, |elastic, group| {
            elastic.ownership.review_own_slots(group);
        });
        self.find_key(step.topics, scope)
    }

    fn find_key(&self, topics: &dyn Topics, scope: KeyScope<'_>) -> Result<KeyPositions, KeyNotReset> {
        let view = self.model().view(scope.group);
        let elastic = self.elastic();
        let read = BTreeSet::from_iter(scope.partitions.iter().map(|tp| tp.0));
        let mut withheld = withheld::find(view, topics, &elastic.clients, &elastic.ownership, &read);
        let letters = topics.dead_letter_topic(scope.group);
        let mut positions = KeyPositions::new();
        for &tp in scope.partitions {
            if topics
                .by_id(tp.0)
                .is_some_and(|topic| Some(topic.name) == letters)
            {
                let why = "it is the group's dead-letter topic".to_owned();
                return Err(KeyNotReset::Withheld(tp, Withheld::NotSplittable(why)));
            }
            match withheld.remove(&tp) {
                Some(Withheld::Suspended) if view.is_split(tp) => {}
                Some(Withheld::NoCommit) | None => {}
                Some(why) => return Err(KeyNotReset::Withheld(tp, why)),
            }
            let slot = slot_scheme(view, topics, tp).own_slot(scope.key);
            let slot = slot.filter(|_| topics.data_format() >= OWN_SLOTS);
            let slot = slot.ok_or(KeyNotReset::SharesSlot(tp))?;
            let own = self.resume_points(scope.group, tp).from_of(slot);
            let offset = own
                .or(scope.in_kafka.get(&tp).copied())
                .filter(|offset| *offset >= 0);
            if let Some(offset) = offset {
                positions.insert(tp, KeyPosition { slot, offset });
            } else if topics.log_start(tp.0, tp.1) < topics.log_end(tp.0, tp.1) {
                return Err(KeyNotReset::Withheld(tp, Withheld::NoCommit));
            }
        }
        Ok(positions)
    }
}
