//! The Protobuf messages in which the field numbers of a group's ordering key are known to name the entity.
//!
//! The setting has only the numbers, so the message that the group reads first is taken as the one that they were meant
//! for. Any other is a barrier until the server approves it, which takes a schema registry.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::ids::TopicId;
use crate::ordering::{MessageType, OrderingKey};

/// The most messages that are told apart in one topic. Producers choose them, and further ones stay barriers.
const TYPES_MAX: usize = 256;

/// The messages that a group has met in one topic.
#[derive(Clone, Debug)]
pub struct TopicMessages {
    /// The ordering key under which it has met them.
    pub key: OrderingKey,
    /// Those that slices may pass, oldest first.
    pub approved: Arc<[MessageType]>,
    /// The others.
    pub unapproved: Vec<MessageType>,
}

/// By group and topic.
#[derive(Debug, Default)]
pub(crate) struct MessageTypes(BTreeMap<String, BTreeMap<TopicId, TopicMessages>>);

impl MessageTypes {
    pub(super) fn approved(
        &self,
        group: &str,
        topic: TopicId,
        key: Option<&OrderingKey>,
    ) -> Arc<[MessageType]> {
        let messages = self.0.get(group).and_then(|topics| topics.get(&topic));
        let current = messages.filter(|messages| Some(&messages.key) == key);
        current.map_or_else(Arc::default, |messages| Arc::clone(&messages.approved))
    }

    /// Notes a message. Returns whether its alternative of the ordering key has no approved message yet.
    pub(super) fn met(
        &mut self,
        group: &str,
        topic: TopicId,
        key: &OrderingKey,
        message: &MessageType,
    ) -> bool {
        let new = || TopicMessages {
            key: key.clone(),
            approved: Arc::default(),
            unapproved: Vec::new(),
        };
        let topics = self.0.entry(group.to_owned()).or_default();
        let messages = topics.entry(topic).or_insert_with(new);
        if messages.key != *key {
            *messages = new();
        }
        let is_new = !messages.approved.contains(message) && !messages.unapproved.contains(message);
        if is_new && messages.approved.len() + messages.unapproved.len() < TYPES_MAX {
            messages.unapproved.push(message.clone());
        }
        let mut alternatives = messages.approved.iter().map(MessageType::alternative);
        alternatives.all(|alternative| alternative != message.alternative())
    }

    /// Lets slices pass a message that was met.
    pub(crate) fn approve(&mut self, group: &str, topic: TopicId, message: &MessageType) {
        if let Some(messages) = self.0.get_mut(group).and_then(|topics| topics.get_mut(&topic)) {
            let newly = messages.unapproved.extract_if(.., |met| met == message);
            messages.approved = messages.approved.iter().cloned().chain(newly).collect();
        }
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
