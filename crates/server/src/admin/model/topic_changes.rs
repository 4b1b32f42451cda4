//! Creating, configuring and deleting a topic.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// A topic to create.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct NewTopic {
    /// The number of partitions; the broker's default if absent.
    pub partitions: Option<i32>,
    /// Its settings, by name.
    pub configs: BTreeMap<String, String>,
}

/// Changes to the settings of a topic. All are applied, or none.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ConfigChanges {
    /// Values to store, by name.
    pub set: BTreeMap<String, String>,
    /// Names of settings that go back to the broker's value.
    pub unset: Vec<String>,
}

/// A larger number of partitions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct PartitionCount {
    /// How many partitions the topic is to have in all.
    pub count: i32,
}

/// The deletion of a topic with all its records.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct TopicDeletion {
    /// If given, the topic is deleted only if it has this id, and not if it was created again meanwhile.
    pub id: Option<String>,
}

/// A change of a topic that is durable.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ChangedTopic {
    /// The name of the topic.
    pub topic: String,
}
