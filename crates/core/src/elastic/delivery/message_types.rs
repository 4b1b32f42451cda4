//! The Protobuf messages that a group has met, and that were not approved for its ordering key at that time.
//!
//! Each is a barrier until the server approves it in the group's settings. The server learns of them here.

use std::collections::BTreeMap;

use crate::ids::TopicId;
use crate::ordering::{ApprovedMessages, MessageType, OrderingKey};

/// The messages that a group has met in one topic.
#[derive(Clone, Debug)]
pub struct TopicMessages {
    /// The ordering key under which it has met them.
    pub key: OrderingKey,
    /// Oldest first. Some may be approved by now.
    pub met: Vec<MessageType>,
}

/// By group and topic.
#[derive(Debug, Default)]
pub(crate) struct MessageTypes(BTreeMap<String, BTreeMap<TopicId, TopicMessages>>);

impl MessageTypes {
    /// Notes a message, unless the topic has too many. Further ones stay barriers.
    pub(super) fn note(&mut self, group: &str, topic: TopicId, key: &OrderingKey, message: &MessageType) {
        let new = || TopicMessages {
            key: key.clone(),
            met: Vec::new(),
        };
        let topics = self.0.entry(group.to_owned()).or_default();
        let messages = topics.entry(topic).or_insert_with(new);
        if messages.key != *key {
            *messages = new();
        }
        if !messages.met.contains(message) && messages.met.len() < ApprovedMessages::MAX {
            messages.met.push(message.clone());
        }
    }

    /// Returns the messages that a group has met in a topic under an ordering key.
    pub(crate) fn met(&self, group: &str, topic: TopicId, key: &OrderingKey) -> &[MessageType] {
        let messages = self.0.get(group).and_then(|topics| topics.get(&topic));
        let current = messages.filter(|messages| messages.key == *key);
        current.map_or(&[], |messages| &messages.met)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&str, TopicId, &TopicMessages)> {
        self.0.iter().flat_map(|(group, topics)| {
            topics
                .iter()
                .map(|(topic, messages)| (group.as_str(), *topic, messages))
        })
    }

    pub(super) fn retain(&mut self, group: &str, keeps: impl Fn(TopicId) -> bool) {
        if let Some(topics) = self.0.get_mut(group) {
            topics.retain(|topic, _| keeps(*topic));
            if topics.is_empty() {
                self.0.remove(group);
            }
        }
    }
}
