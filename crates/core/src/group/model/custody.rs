//! Which groups of a node in upstream mode are Kafka's, or on their way back to it. Volatile: a new owner asks Kafka.

use super::release::Release;
use super::{GroupView, Model};

/// The state of a group that this coordinator does not simply serve.
#[derive(Debug)]
pub(crate) enum Custody {
    /// Kafka coordinates it. The model has a copy of the members that connect through the node.
    Kafka(Passed),
    /// It was taken from Kafka with its members. The broker assigns, since a client leader would cost them a rebalance.
    Adopted,
    /// Its members revoke all partitions, so that it can be given back to Kafka.
    Returning(Release),
}

/// What decides whether a group is taken from Kafka.
#[derive(Debug, Default)]
pub(crate) struct Passed {
    /// Why it cannot be taken now, as a sentence without a full stop.
    pub(crate) obstacle: Option<String>,
    /// A member has committed through the node. Other groups commit past it, or in transactions.
    pub(crate) has_committed: bool,
    /// The latest planning round would have moved work.
    pub(crate) is_wanted: bool,
    /// The obstacle is that members are connected to Kafka directly. The others pass by themselves.
    pub(crate) has_direct_members: bool,
    /// The members are to drop what they have prefetched before a new rate limit, once the group is taken.
    pub(crate) must_drop_prefetched: bool,
}

impl Model {
    pub(crate) fn set_custody(&mut self, group: &str, custody: Option<Custody>) {
        match custody {
            Some(custody) => self.custody.insert(group.to_owned(), custody),
            None => self.custody.remove(group),
        };
    }

    pub(crate) fn passed_mut(&mut self, group: &str) -> Option<&mut Passed> {
        match self.custody.get_mut(group)? {
            Custody::Kafka(passed) => Some(passed),
            Custody::Adopted | Custody::Returning(_) => None,
        }
    }
}

impl<'a> GroupView<'a> {
    /// Returns `None` unless Kafka coordinates the group.
    pub(crate) fn passed(self) -> Option<&'a Passed> {
        match self.model.custody.get(self.id)? {
            Custody::Kafka(passed) => Some(passed),
            Custody::Adopted | Custody::Returning(_) => None,
        }
    }

    pub(crate) fn is_adopted(self) -> bool {
        matches!(self.model.custody.get(self.id), Some(Custody::Adopted))
    }

    /// Returns whether the members' targets are still those that they had in Kafka. A copy has no hash of its topics.
    pub(crate) fn has_kafkas_targets(self) -> bool {
        self.is_adopted() && self.consumer().is_some_and(|consumer| consumer.topics_hash == 0)
    }

    pub(crate) fn is_returning(self) -> bool {
        self.release().is_some()
    }

    /// Returns `None` unless the group is being given back to Kafka.
    pub(crate) fn release(self) -> Option<&'a Release> {
        match self.model.custody.get(self.id)? {
            Custody::Returning(release) => Some(release),
            Custody::Kafka(_) | Custody::Adopted => None,
        }
    }

    /// Returns whether a member has to revoke all partitions, for a suspension or a release.
    pub(crate) fn must_revoke_all(self, member_id: &str) -> bool {
        self.brakes().is_suspended
            || self
                .release()
                .is_some_and(|release| release.revokes_from(member_id))
    }
}
