//! Sets a key aside at which the members of a group keep failing, so that the other keys do not wait for it.
//!
//! ```text
//!               a member keeps going back            a move can help
//! a key  ---------------------------------> in place ---------------> set aside: retried, or waiting for its turn
//!   ^     or members leave at its record                                 |
//!   '--------------------------------------------------------------------'
//!                    its record is committed; `tenants` lets it catch up
//! ```
//!
//! - `search`: which record a member goes back to. `readers` has the searches of each connection, and `fetches` feeds them.
//! - `keys`: the failing keys of a group, and their turns.
//! - `round`: when keys are set aside. `proof` tells that from an outage, and `retriers` chooses the member that reads them.
//!
//! `ownership` gives these keys own slots, and the [layout](super::layout) moves those. Everything here is volatile, and none
//! of it bears on loss or order.

mod fetches;
mod keys;
mod proof;
mod readers;
mod retriers;
mod round;
mod search;

use std::collections::{BTreeMap, BTreeSet};

pub use fetches::Delivered;
pub(crate) use fetches::FetchSources;
pub(crate) use round::RoundSources;

use super::control::is_watched;
use super::layout::Retriers;
use super::ownership::Ownership;
use super::{Cause, Decision, MemberId};
use crate::cursor::ChainState;
use crate::group::model::{GroupView, TopicPartition};
use crate::ids::{Offset, TopicId};
use keys::{Failure, GroupKeys};
use readers::Readers;

/// A key at which the members of a group keep failing, in one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FailingKey {
    /// The partition.
    pub partition: TopicPartition,
    /// The value of the ordering key, or the record's key.
    pub key: Vec<u8>,
    /// The record that fails.
    pub offset: Offset,
    /// For how many milliseconds the key has failed.
    pub failing_ms: u64,
    /// Who reads it.
    pub state: FailingKeyState,
}

/// Who reads a [`FailingKey`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FailingKeyState {
    /// A member that has other keys too, which wait for it.
    InPlace,
    /// A member that has only failing keys of that partition.
    Retried {
        /// That member.
        member_id: MemberId,
    },
    /// No member.
    AwaitsTurn,
}

/// The groups whose keys may step aside.
#[derive(Debug, Default)]
pub(crate) struct Failing {
    groups: BTreeMap<String, GroupKeys>,
    /// The ids of those groups, by the topics that they read.
    by_topic: BTreeMap<TopicId, BTreeSet<String>>,
    readers: Readers,
}

impl Failing {
    /// Returns whether a key of a group is known to fail, in place or aside.
    pub(crate) fn has_keys(&self, group: &str) -> bool {
        self.groups.get(group).is_some_and(|it| !it.keys.is_empty())
    }

    /// Returns the members that read the failing keys of a group.
    pub(crate) fn retriers(&self, group: &str) -> Retriers {
        let keys = self.groups.get(group);
        keys.map(|keys| keys.retriers.clone()).unwrap_or_default()
    }

    /// Leaves out the planner's moves away from members that get portions. A new assignment would restart their search,
    /// and the move that follows from its result relieves them too.
    pub(crate) fn spare_searches(&self, group: &str, decisions: &mut Vec<Decision>, now_ms: u64) {
        let searches = self.readers.of_group(group);
        let open = searches.filter(|(.., it)| it.portions > 0 && !it.is_over && it.is_going_back(now_ms));
        let members = BTreeSet::from_iter(open.map(|(id, ..)| id));
        decisions.retain(|decision| {
            let mut sources = decision.change.moves.iter().filter_map(|one| one.from.as_ref());
            decision.cause != Cause::Load || !sources.any(|id| members.contains(id))
        });
    }

    /// Returns the members of a group that go back to a record. They are late for that reason, and need their portions.
    pub(crate) fn going_back(&self, group: &str, now_ms: u64) -> BTreeSet<&MemberId> {
        let searches = self.readers.of_group(group);
        let recent = searches.filter(|(.., search)| search.is_going_back(now_ms));
        recent.map(|(id, ..)| id).collect()
    }

    /// Lists the failing keys of a group for operators, the oldest first.
    pub(crate) fn report(&self, group: GroupView<'_>, ownership: &Ownership, now_ms: u64) -> Vec<FailingKey> {
        // Only a planning round sees that a key has recovered.
        let own = self.groups.get(group.id).filter(|_| is_watched(group, ownership));
        let keys = own.into_iter().flat_map(|it| &it.keys);
        let named = keys.filter_map(|(subject, key)| Some((subject.key()?, key)));
        let each = named.flat_map(|(value, key)| {
            let due = key.failures.iter().filter(|(_, it)| it.due_ms <= now_ms);
            due.map(|(tp, failure)| FailingKey {
                partition: *tp,
                key: value.to_vec(),
                offset: failure.offset,
                failing_ms: now_ms.saturating_sub(key.since_ms),
                state: state_of(group, ownership, *tp, value).unwrap_or(FailingKeyState::InPlace),
            })
        });
        let mut all = Vec::from_iter(each);
        all.sort_by_key(|key| std::cmp::Reverse(key.failing_ms));
        all
    }

    /// Forgets a group, and lets its members have all keys.
    pub(crate) fn forget_group(&mut self, group: &str, ownership: &mut Ownership) {
        self.set_topics(group, BTreeSet::new());
        ownership.forget_keys_aside(group);
    }

    /// Sets the topics in which the keys of a group may fail. Without any the group is forgotten.
    fn set_topics(&mut self, group: &str, topics: BTreeSet<TopicId>) {
        let before = self.groups.get(group).map(|keys| &keys.topics);
        if before.map_or(topics.is_empty(), |before| *before == topics) {
            return;
        }
        for topic in before.into_iter().flatten() {
            let groups = self.by_topic.entry(*topic).or_default();
            groups.remove(group);
            if groups.is_empty() {
                self.by_topic.remove(topic);
            }
        }
        for topic in &topics {
            self.by_topic.entry(*topic).or_default().insert(group.to_owned());
        }
        self.readers
            .forget_searches(group, |_, tp, _| !topics.contains(&tp.0));
        if topics.is_empty() {
            self.groups.remove(group);
        } else {
            self.groups.entry(group.to_owned()).or_default().topics = topics;
        }
    }
}

/// Returns who reads a key that is set aside in a partition; `None` if other keys wait for it.
fn state_of(
    group: GroupView<'_>,
    ownership: &Ownership,
    tp: TopicPartition,
    key: &[u8],
) -> Option<FailingKeyState> {
    let split = group.split_cursor(tp)?;
    let aside = ownership.failing_slots(group, tp);
    let slot = split.slot_scheme().slot_of_value(key)?;
    let mut held = split.chains().filter(|(_, it)| it.state() == ChainState::Held);
    match held.find(|(_, chain)| chain.slots().contains(slot)) {
        Some((_, chain)) => chain.slots().is_subset(&aside).then(|| FailingKeyState::Retried {
            member_id: chain.member().to_owned(),
        }),
        None => aside.contains(slot).then_some(FailingKeyState::AwaitsTurn),
    }
}
