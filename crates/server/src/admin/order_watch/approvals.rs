//! Decides whether slices may pass a further Protobuf message of a topic, before they deliver any record of it.
//!
//! The trial of an ordering key approves one message, and slices stop at all others. This approves those that a schema registry shows
//! to be related to an approved one. Without a registry it approves none: a new schema may be a new version or
//! another message.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anabranch_core::group::Topics;
use anabranch_core::ids::TopicId;
use anabranch_core::node::Requested;
use anabranch_core::ordering::{MessageType, OrderingKey};
use anabranch_registry::Registry;

use super::message_types::{Discovery, difference, named_field};
use crate::broker::Broker;

/// A message that the registry could not name is looked up again after so long.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);

/// A message of a group's topic, with the ordering key and the first approved message that it was compared with.
type Comparison = (String, TopicId, OrderingKey, MessageType, MessageType);

/// The messages of a group's topic.
struct TopicMessages {
    key: OrderingKey,
    /// Oldest first.
    approved: Vec<MessageType>,
    unapproved: Vec<MessageType>,
}

/// The messages that were not approved.
#[derive(Default)]
pub(super) struct Approvals(BTreeMap<Comparison, Rejection>);

#[derive(Clone, Copy)]
enum Rejection {
    Unrelated,
    /// The registry failed at that time.
    Unknown(Instant),
}

/// The result of comparing a message with the approved ones.
enum Verdict {
    Approved,
    /// With a clause on the difference, and on what helps.
    Unrelated(String),
    /// With the registry's error.
    Unknown(String),
}

impl Approvals {
    /// Judges the messages that are new. May block.
    pub(super) fn review(&mut self, broker: &Arc<Broker>, registry: Option<&Registry>) -> Vec<Discovery> {
        let topics = broker.with(|core| {
            let all = core.node().groups().message_types();
            Vec::from_iter(all.filter_map(|(group, id, messages)| {
                let name = core.node().topic_by_id(id)?.name.clone();
                let key = messages.key.clone();
                let approved = core.node().partitions().approved_messages(group, id, &key);
                let mut unapproved = messages.met.clone();
                unapproved.retain(|message| !approved.contains(message));
                let messages = TopicMessages {
                    key,
                    approved,
                    unapproved,
                };
                Some((group.to_owned(), id, name, messages))
            }))
        });
        let before = std::mem::take(&mut self.0);
        let mut discoveries = Vec::new();
        for (group, id, topic, messages) in topics {
            for message in &messages.unapproved {
                let Some(first) = approved_beside(&messages, message).next() else {
                    continue;
                };
                let comparison = (
                    group.clone(),
                    id,
                    messages.key.clone(),
                    first.clone(),
                    message.clone(),
                );
                let earlier = before
                    .get(&comparison)
                    .copied()
                    .filter(|rejection| match rejection {
                        Rejection::Unrelated => true,
                        Rejection::Unknown(at) => at.elapsed() < RETRY_INTERVAL,
                    });
                let rejection = earlier.or_else(|| match judge(registry, &topic, &messages, message) {
                    Verdict::Approved => {
                        approve(broker, &group, &topic, &messages.key, message);
                        None
                    }
                    Verdict::Unrelated(why) => {
                        discoveries.push(Discovery {
                            group: group.clone(),
                            topic: topic.clone(),
                            key: messages.key.clone(),
                            is_in_settings: false,
                            text: format!(
                                "topic {topic} has a second Protobuf message type for the ordering key {}, and slices \
                                 merge at its records: {why}",
                                messages.key
                            ),
                        });
                        Some(Rejection::Unrelated)
                    }
                    Verdict::Unknown(why) => {
                        tracing::warn!(group, topic, "slices merge at {message} until the registry can name it: {why}");
                        Some(Rejection::Unknown(Instant::now()))
                    }
                });
                self.0.extend(rejection.map(|rejection| (comparison, rejection)));
            }
        }
        discoveries
    }
}

/// Starts to store an approval. Until that has succeeded, each review judges the message again.
fn approve(broker: &Arc<Broker>, group: &str, topic: &str, key: &OrderingKey, message: &MessageType) {
    let broker = Arc::clone(broker);
    let group = group.to_owned();
    let topic = topic.to_owned();
    let key = key.clone();
    let message = message.clone();
    tokio::spawn(async move {
        let stored = broker.change_settings(tokio::time::Instant::now(), |draft| {
            let commands = draft.node().record_trial(&group, |settings| {
                settings.approve(&topic, &key, std::slice::from_ref(&message));
            });
            draft.run(Requested::Nothing, commands);
        });
        if let Err(why) = stored.await {
            tracing::warn!(
                group,
                topic,
                "slices merge at {message} until its approval is stored: {why}"
            );
        }
    });
}

/// Iterates over the approved messages in the same alternative of the ordering key, oldest first.
fn approved_beside<'a>(
    messages: &'a TopicMessages,
    message: &'a MessageType,
) -> impl Iterator<Item = &'a MessageType> {
    let approved = messages.approved.iter();
    approved.filter(|approved| approved.alternative() == message.alternative())
}

fn judge(
    registry: Option<&Registry>,
    topic: &str,
    messages: &TopicMessages,
    message: &MessageType,
) -> Verdict {
    let Some(registry) = registry else {
        return Verdict::Unrelated(format!(
            "the broker cannot tell what the field is in {message}. With schema.registry.url it compares the names, and \
             --approve-messages of `anabranch group enable` vouches that they agree; or have the producers copy the id \
             into a header, and order by that"
        ));
    };
    let name = |message| named_field(registry, topic, &messages.key, message);
    let known: Result<Vec<_>, _> = approved_beside(messages, message).map(name).collect();
    match known.and_then(|known| Ok(difference(known.iter(), &name(message)?))) {
        Ok(None) => Verdict::Approved,
        Ok(Some(difference)) => Verdict::Unrelated(format!(
            "{difference}. Have the producers copy the id into a header, and order by that"
        )),
        Err(why) => Verdict::Unknown(why),
    }
}
