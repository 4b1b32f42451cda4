//! The settings that a node's share group takes from Kafka.
//!
//! From strongest to weakest: the group's value at the node, its value in Kafka, the node's `group.share.*` value, and
//! Kafka's. Nothing of Kafka's is stored, so each new owner asks again before it delivers.

use std::borrow::Cow;

use anabranch_wire::ErrorCode;

use super::{ShareGroups, Shares};
use crate::Refused;
use crate::config::{Reader, Scope, Values, lookup};
use crate::meta::State;

/// What Kafka reports as the settings of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KafkaSettings {
    /// The values that are set on the group.
    pub own: Values,
    /// The other values, which come from Kafka's brokers.
    pub defaults: Values,
}

impl ShareGroups {
    /// Returns the values of a group: those that are stored, and below them those that it takes from Kafka.
    pub(crate) fn configs<'a>(&'a self, id: &str, state: &'a State) -> Option<Cow<'a, Values>> {
        let inherited = self.groups.get(id).map(|group| &group.inherited);
        match (
            inherited.filter(|values| !values.is_empty()),
            state.group_configs(id),
        ) {
            (Some(inherited), Some(stored)) => {
                let mut all = inherited.clone();
                all.extend(stored.clone());
                Some(Cow::Owned(all))
            }
            (inherited, stored) => stored.or(inherited).map(Cow::Borrowed),
        }
    }
}

impl Shares<'_> {
    /// Returns the values of `share.*` that a group is to take from Kafka, for [`Self::inherit`].
    ///
    /// # Errors
    /// INVALID_CONFIG if one would apply that this broker does not have.
    pub fn inheritable(&self, id: &str, of_kafka: KafkaSettings) -> Result<Values, Refused> {
        let broker = Reader {
            scope: Scope::Group,
            own: None,
            layers: self.context.layers,
        };
        let mut values = of_kafka.defaults;
        values.retain(|name, value| broker.is_default(name) && broker.text(name) != value.as_str());
        values.extend(of_kafka.own);
        let stored = self.context.state.group_configs(id);
        let mut inherited = Values::new();
        for (name, value) in values {
            let Some(key) = lookup(Scope::Group, &name).filter(|_| name.starts_with("share.")) else {
                continue;
            };
            match key.check(&value) {
                Ok(_) => drop(inherited.insert(name, value)),
                Err(_) if stored.is_some_and(|stored| stored.contains_key(&name)) => {}
                Err(refused) => {
                    let text = format!(
                        "the node cannot apply a setting that the group has in Kafka: {}; set another value at the node",
                        refused.message()
                    );
                    return Err(Refused::new(ErrorCode::InvalidConfig, text));
                }
            }
        }
        Ok(inherited)
    }

    /// Replaces the values that a group takes from Kafka, if the group exists.
    pub fn inherit(&mut self, id: &str, values: Values) {
        if let Some(group) = self.all.groups.get_mut(id) {
            group.inherited = values;
        }
    }
}
