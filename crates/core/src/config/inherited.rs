//! The settings that a node's groups take from Kafka.
//!
//! From strongest to weakest: the group's value that the node stores, its value in Kafka, the node's `group.*` value, and
//! Kafka's. Nothing of Kafka's is stored, so each new owner asks again.

use std::borrow::Cow;
use std::collections::BTreeMap;

use super::{Scope, Values, lookup};

/// Returns whether a setting is one of Anabranch's own, which Kafka never stores.
pub fn is_elastic(name: &str) -> bool {
    name.starts_with("elastic.")
}

/// Returns whether the broker has a group setting of this name that takes this value.
pub fn is_implemented(name: &str, value: &str) -> bool {
    lookup(Scope::Group, name).is_some_and(|key| key.check(value).is_ok())
}

/// What Kafka reports as the settings of a group. It is empty if Kafka has no group settings.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KafkaSettings {
    /// The values that are set on the group.
    pub own: Values,
    /// The values that are set on Kafka's brokers.
    pub of_brokers: Values,
    /// The values that are set nowhere.
    pub defaults: Values,
}

impl KafkaSettings {
    /// Returns whether Kafka has a setting of this name.
    pub fn has(&self, name: &str) -> bool {
        [&self.own, &self.of_brokers, &self.defaults]
            .iter()
            .any(|values| values.contains_key(name))
    }
}

/// The types of group that a node can coordinate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GroupType {
    /// A consumer group, of either protocol.
    Consumer,
    /// A share group.
    Share,
}

impl GroupType {
    /// Returns whether Kafka may apply a setting to groups of this type: all but those named for another type.
    pub fn is_subject_to(self, name: &str) -> bool {
        match name.split_once('.') {
            Some(("consumer", _)) => self == Self::Consumer,
            Some(("share", _)) => self == Self::Share,
            Some(("streams", _)) => false,
            _ => true,
        }
    }
}

/// The values that a node has taken from Kafka; volatile.
#[derive(Debug, Default)]
pub(crate) struct Inherited {
    /// By group id. None is empty.
    pub(crate) groups: BTreeMap<String, Values>,
    /// The brokers' bounds that were added to the node's static configuration.
    pub(crate) bounds: Values,
}

impl Inherited {
    /// Returns the values of a group: those that are `stored`, and below them those that it takes from Kafka.
    pub(crate) fn below<'a>(&'a self, group: &str, stored: Option<&'a Values>) -> Option<Cow<'a, Values>> {
        match (self.groups.get(group), stored) {
            (Some(inherited), Some(stored)) => {
                let mut all = inherited.clone();
                all.extend(stored.clone());
                Some(Cow::Owned(all))
            }
            (inherited, stored) => stored.or(inherited).map(Cow::Borrowed),
        }
    }

    /// Returns the values that decide one setting of a group, without a copy; `None` if it has no value of its own.
    pub(crate) fn deciding<'a>(
        &'a self,
        group: &str,
        stored: Option<&'a Values>,
        name: &str,
    ) -> Option<&'a Values> {
        let has_it = |values: &&Values| values.contains_key(name);
        stored
            .filter(has_it)
            .or_else(|| self.groups.get(group).filter(has_it))
    }
}
