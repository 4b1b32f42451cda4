//! The keys that are set aside because they fail. Each has an own slot, and no grant has the slot of one that waits.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_wire::slot::Slot;

use super::Ownership;
use crate::cursor::ChainState;
use crate::data_format::OWN_SLOTS;
use crate::elastic::gate::Reassignment;
use crate::elastic::slot_schemes::{declared_scheme, slot_scheme};
use crate::group::Topics;
use crate::group::model::{GroupEdit, GroupView, TopicPartition};
use crate::group::state::Sharing;
use crate::ordering::SlotScheme;
use crate::slots::SlotSet;

/// What is set aside.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Subject {
    /// The key with this value.
    Key(Vec<u8>),
    /// The slot of a record whose key is not known yet, or has no one slot.
    Slot(TopicPartition, Slot),
}

impl Subject {
    pub(crate) fn key(&self) -> Option<&[u8]> {
        match self {
            Self::Key(value) => Some(value),
            Self::Slot(..) => None,
        }
    }

    pub(in crate::elastic) fn slot(&self, scheme: &SlotScheme) -> Option<Slot> {
        match self {
            Self::Key(value) => scheme.slot_of_value(value),
            Self::Slot(_, slot) => Some(*slot),
        }
    }
}

/// The failing keys of one partition. The sets are disjoint.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct KeysAside {
    /// For a retrier.
    pub(in crate::elastic) retried: BTreeSet<Subject>,
    /// For no member.
    pub(in crate::elastic) waiting: BTreeSet<Subject>,
}

impl KeysAside {
    pub(in crate::elastic) fn insert(&mut self, subject: &Subject, waits: bool) {
        let (own, other) = if waits {
            (&mut self.waiting, &mut self.retried)
        } else {
            (&mut self.retried, &mut self.waiting)
        };
        other.remove(subject);
        own.insert(subject.clone());
    }

    pub(in crate::elastic) fn all(&self) -> impl Iterator<Item = &Subject> {
        self.retried.union(&self.waiting)
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = &[u8]> {
        self.all().filter_map(Subject::key)
    }
}

/// Returns the slots of some subjects.
pub(in crate::elastic) fn slots_of<'a>(
    scheme: &SlotScheme,
    subjects: impl IntoIterator<Item = &'a Subject>,
) -> SlotSet {
    subjects.into_iter().filter_map(|it| it.slot(scheme)).collect()
}

impl Ownership {
    /// Returns whether a group has set keys aside.
    pub(crate) fn has_keys_aside(&self, group: &str) -> bool {
        self.aside.contains_key(group)
    }

    pub(crate) fn keys_aside(&self, group: &str, tp: TopicPartition) -> Option<&KeysAside> {
        self.aside.get(group)?.get(&tp)
    }

    /// Replaces the failing keys of a group. Returns the former ones.
    pub(crate) fn set_keys_aside(
        &mut self,
        group: &mut GroupEdit<'_, '_>,
        keys: BTreeMap<TopicPartition, KeysAside>,
    ) -> BTreeMap<TopicPartition, KeysAside> {
        if keys.is_empty() {
            return self.aside.remove(group.id).unwrap_or_default();
        }
        let before = self.aside.insert(group.id.to_owned(), keys);
        self.review_own_slots(group);
        for (tp, _) in group.view().split_cursors() {
            let waiting = self.waiting_slots(group.view(), tp);
            self.grants.cancel(group.id, tp, &waiting);
        }
        before.unwrap_or_default()
    }

    /// Keeps a key from all members until the next planning round. Call it before its slot can be granted.
    pub(in crate::elastic) fn hold_key(
        &mut self,
        group: GroupView<'_>,
        tp: TopicPartition,
        subject: &Subject,
    ) {
        for tp in self.siblings.of(group.id, tp) {
            let of_group = self.aside.entry(group.id.to_owned()).or_default();
            of_group.entry(tp).or_default().insert(subject, true);
            let waiting = self.waiting_slots(group, tp);
            self.grants.cancel(group.id, tp, &waiting);
        }
    }

    pub(crate) fn forget_keys_aside(&mut self, group: &str) {
        self.aside.remove(group);
    }

    /// Iterates over the keys that are to have own slots in a partition. One that has a brake and fails comes once.
    pub(super) fn own_slot_keys<'a>(
        &'a self,
        group: GroupView<'a>,
        tp: TopicPartition,
    ) -> impl Iterator<Item = &'a [u8]> {
        let failing = self
            .keys_aside(group.id, tp)
            .into_iter()
            .flat_map(KeysAside::keys);
        let unbraked = failing.filter(move |key| group.brakes().keys().all(|braked| braked != *key));
        group.brakes().keys().chain(unbraked)
    }

    /// Returns the scheme of a partition's split, or the one that a split would get with the keys that are set aside.
    pub(crate) fn slot_scheme(
        &self,
        group: GroupView<'_>,
        topics: &dyn Topics,
        tp: TopicPartition,
    ) -> SlotScheme {
        if group.is_split(tp) || self.keys_aside(group.id, tp).is_none() || topics.data_format() < OWN_SLOTS {
            return slot_scheme(group, topics, tp);
        }
        declared_scheme(group, topics, tp.0).with_nearest_slots(self.own_slot_keys(group, tp))
    }

    /// Returns the slots of a split partition whose keys are set aside.
    pub(crate) fn failing_slots(&self, group: GroupView<'_>, tp: TopicPartition) -> SlotSet {
        let found = self.keys_aside(group.id, tp).zip(group.split_cursor(tp));
        found.map_or_else(SlotSet::empty, |(keys, split)| {
            slots_of(split.slot_scheme(), keys.all())
        })
    }

    /// Returns those of [`Self::failing_slots`] that no member may get.
    fn waiting_slots(&self, group: GroupView<'_>, tp: TopicPartition) -> SlotSet {
        let found = self.keys_aside(group.id, tp).zip(group.split_cursor(tp));
        found.map_or_else(SlotSet::empty, |(keys, split)| {
            let scheme = split.slot_scheme();
            // Keys without own slots may share one.
            slots_of(scheme, &keys.waiting).difference(&slots_of(scheme, &keys.retried))
        })
    }

    /// Returns the slots of a split partition that no member may get: their keys are suspended, or wait for a turn.
    pub(in crate::elastic) fn held_slots(&self, group: GroupView<'_>, tp: TopicPartition) -> SlotSet {
        group.suspended_slots(tp).union(&self.waiting_slots(group, tp))
    }

    /// Returns the members that have a key which is to wait, and have not been asked to revoke it.
    pub(crate) fn holders_of_waiting_keys(&self, group: GroupView<'_>) -> Vec<Reassignment> {
        let mut found = Vec::new();
        for (tp, split) in group.split_cursors().filter(|_| self.has_keys_aside(group.id)) {
            let waiting = self.waiting_slots(group, tp);
            let held = split.chains().filter(|(_, it)| it.state() == ChainState::Held);
            for (_, chain) in held.filter(|(_, chain)| !chain.slots().is_disjoint(&waiting)) {
                let sharing = group.sharers(tp).and_then(|sharers| sharers.get(chain.member()));
                found.extend((sharing == Some(&Sharing::Holds)).then(|| Reassignment {
                    tp,
                    member_id: chain.member().to_owned(),
                }));
            }
        }
        found
    }
}
