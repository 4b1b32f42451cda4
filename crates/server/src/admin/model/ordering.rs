//! The order that a group keeps.

use serde::{Deserialize, Serialize};

use super::Text;

/// The ordering keys of a group, and whether its splits keep the order that its settings ask for.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Ordering {
    /// False while a split from before a change of `elastic.order` or `elastic.order.by` breaks the new order.
    pub holds: bool,
    /// Those splits, in the topics that the user may describe.
    pub pending: Vec<FormerSplit>,
    /// Whether they cannot end now, because the group is suspended or has no members.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub needs_operator: bool,
    /// The topics that the group reads with an ordering key, by name.
    pub topics: Vec<TopicOrdering>,
    /// This in words.
    pub text: String,
    /// The record that was asked for. Absent if it is not in the log, its topic has no ordering key, or the user
    /// may not read it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub record: Option<RecordOrdering>,
}

/// A partition that is still split under former settings.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct FormerSplit {
    /// Name of the topic.
    pub topic: String,
    /// Number of the partition.
    pub partition: i32,
    /// `none`, `key` or an ordering key.
    pub split_by: String,
}

/// The ordering key of a topic.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct TopicOrdering {
    /// Name of the topic.
    pub topic: String,
    /// The ordering key.
    pub order_by: String,
}

/// The ordering key of one record.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct RecordOrdering {
    /// Its value; `None` if the record lacks it.
    pub value: Option<Text>,
    /// The record's slot under the ordering key.
    pub slot: u16,
    /// The value, or why there is none, as a sentence.
    pub text: String,
}
