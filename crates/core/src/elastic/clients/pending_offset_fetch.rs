//! Tracks the partitions assigned to each member for which it has not yet sent OffsetFetch. A member learns its
//! slice from that response.
//!
//! A KIP-848 or cooperative member fetches the offsets of the partitions that are new to it; an eager member those
//! of all its partitions, each time it has joined.

use std::collections::{BTreeMap, BTreeSet};

use super::MemberKey;
use crate::group::GroupChange;
use crate::group::model::{GroupView, Model, TopicPartition};
use crate::group::state::{Held, partitions_of};

/// The OffsetFetch requests that the broker still expects.
#[derive(Debug, Default)]
pub(super) struct PendingOffsetFetches {
    partitions: BTreeMap<MemberKey, BTreeSet<TopicPartition>>,
    /// Members that have sent nothing since the broker started, so that it does not know what they have fetched.
    unseen: BTreeSet<MemberKey>,
}

/// The partitions whose offsets a member has still to fetch.
#[derive(Clone, Copy, Debug)]
pub(super) enum Pending<'a> {
    /// The member has sent nothing since the broker started.
    Unknown,
    /// These partitions; `None` if there are none.
    Partitions(Option<&'a BTreeSet<TopicPartition>>),
}

impl PendingOffsetFetches {
    /// Returns the state after a restart: any member may still have to fetch its position in a split partition.
    pub(super) fn after_restart(model: &Model) -> Self {
        let mut pending = Self::default();
        model.views().for_each(|group| pending.recover(group));
        pending
    }

    pub(super) fn recover(&mut self, group: GroupView<'_>) {
        for (member_id, state) in group
            .consumer()
            .into_iter()
            .flat_map(|consumer| &consumer.members)
        {
            let member = (group.id.to_owned(), member_id.clone());
            self.unseen.insert(member.clone());
            let split = partitions_of(&state.current.assigned).filter(|tp| group.is_split(*tp));
            self.set(member, split.collect());
        }
    }

    /// Notes a change that is about to be made to the model.
    pub(super) fn observe(&mut self, model: &Model, change: &GroupChange) {
        match change {
            GroupChange::Current {
                group,
                member_id,
                current,
            } => {
                let before = model
                    .view(group)
                    .member(member_id)
                    .map(|state| &state.current.assigned);
                self.assigned((group.clone(), member_id.clone()), before, &current.assigned);
            }
            GroupChange::MemberGone { group, member_id } => {
                let member = (group.clone(), member_id.clone());
                self.partitions.remove(&member);
                self.unseen.remove(&member);
            }
            _ => {}
        }
    }

    /// Expects a member to fetch the offsets of its whole assignment.
    pub(super) fn expect_all(&mut self, group: &str, member_id: &str, assigned: &Held) {
        self.set(
            (group.to_owned(), member_id.to_owned()),
            partitions_of(assigned).collect(),
        );
    }

    /// Notes that a member is bound to a connection now.
    pub(super) fn member_seen(&mut self, group: &str, member_id: &str) {
        if !self.unseen.is_empty() {
            self.unseen.remove(&(group.to_owned(), member_id.to_owned()));
        }
    }

    /// Notes that a member has got its positions in these partitions.
    pub(super) fn fetched(
        &mut self,
        group: &str,
        member_id: &str,
        partitions: impl IntoIterator<Item = TopicPartition>,
    ) {
        let member = (group.to_owned(), member_id.to_owned());
        if let Some(pending) = self.partitions.get_mut(&member) {
            for tp in partitions {
                pending.remove(&tp);
            }
            if pending.is_empty() {
                self.partitions.remove(&member);
            }
        }
    }

    pub(super) fn of_member(&self, group: &str, member_id: &str) -> Pending<'_> {
        let member = (group.to_owned(), member_id.to_owned());
        if self.unseen.contains(&member) {
            return Pending::Unknown;
        }
        Pending::Partitions(self.partitions.get(&member))
    }

    fn assigned(&mut self, member: MemberKey, before: Option<&Held>, after: &Held) {
        let had = |(topic, partition): &TopicPartition| {
            before.is_some_and(|held| held.get(topic).is_some_and(|held| held.contains_key(partition)))
        };
        let pending = self.partitions.get(&member);
        let was_pending = |tp: &TopicPartition| pending.is_some_and(|pending| pending.contains(tp));
        let pending = partitions_of(after)
            .filter(|tp| !had(tp) || was_pending(tp))
            .collect();
        self.set(member, pending);
    }

    fn set(&mut self, member: MemberKey, partitions: BTreeSet<TopicPartition>) {
        if partitions.is_empty() {
            self.partitions.remove(&member);
        } else {
            self.partitions.insert(member, partitions);
        }
    }
}

impl Pending<'_> {
    /// Returns whether the member may still have to fetch the offset of a partition.
    pub(super) fn may_include(self, tp: &TopicPartition) -> bool {
        match self {
            Self::Unknown => true,
            Self::Partitions(partitions) => partitions.is_some_and(|partitions| partitions.contains(tp)),
        }
    }
}
