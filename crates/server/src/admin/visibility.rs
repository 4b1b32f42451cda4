//! Which topics, groups and transactional ids a response may show: those that its principal may describe.

use anabranch_core::node::Node;
use anabranch_core::security::Operation::{Describe, DescribeConfigs};
use anabranch_core::security::{CLUSTER_NAME, Operation, ResourceType};

use super::model::{Decision, Group};
use crate::broker::progress;
use crate::security::Access;

/// Stands for a name that the principal may not see.
const HIDDEN: &str = "(hidden)";

/// The permissions of a request's principal at one moment. Every handler finds it among the request's extensions.
#[derive(Clone)]
pub(crate) enum Visibility {
    /// Neither ACLs nor Kafka restrict the request.
    All,
    Restricted(Access),
}

impl Visibility {
    fn allows(&self, operation: Operation, resource_type: ResourceType, name: &str) -> bool {
        match self {
            Self::All => true,
            Self::Restricted(access) => access.allows(operation, resource_type, name),
        }
    }

    pub(super) fn cluster(&self) -> bool {
        self.allows(Describe, ResourceType::Cluster, CLUSTER_NAME)
    }

    pub(super) fn topic(&self, name: &str) -> bool {
        self.allows(Describe, ResourceType::Topic, name)
    }

    pub(super) fn records(&self, topic: &str) -> bool {
        self.allows(Operation::Read, ResourceType::Topic, topic)
    }

    pub(super) fn topic_configs(&self, name: &str) -> bool {
        self.allows(DescribeConfigs, ResourceType::Topic, name)
    }

    pub(super) fn group(&self, id: &str) -> bool {
        self.allows(Describe, ResourceType::Group, id)
    }

    pub(super) fn transaction(&self, id: &str) -> bool {
        self.allows(Describe, ResourceType::TransactionalId, id)
    }

    /// Returns whether a Deny rule hides a resource, which then even Describe on the cluster does not show.
    pub(crate) fn is_denied(&self, resource_type: ResourceType, name: &str) -> bool {
        matches!(self, Self::Restricted(access) if access.denies(Describe, resource_type, name))
    }

    /// Returns whether a response that was made for `other` is also right for this request.
    pub(super) fn is_same(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::All, Self::All) => true,
            (Self::Restricted(one), Self::Restricted(other)) => one.is_same(other),
            _ => false,
        }
    }

    /// Returns a group's id, or a placeholder if the group is hidden.
    pub(super) fn group_id(&self, id: &str) -> String {
        if self.group(id) { id } else { HIDDEN }.to_owned()
    }

    /// Removes the hidden topics from the view of a group.
    pub(super) fn filter_group(&self, node: &Node, group: &mut Group) {
        let Group {
            group: id,
            partitions,
            elastic,
            ..
        } = group;
        let count = partitions.len();
        partitions.retain(|one| self.topic(&one.topic));
        // The gain is a sum over all topics.
        elastic.gain.take_if(|_| partitions.len() < count);
        let of_gain = elastic
            .gain
            .iter_mut()
            .flat_map(|gain| gain.obstacle.iter_mut().chain([&mut gain.text]));
        let of_members = group.members.iter_mut().flat_map(|member| &mut member.ineligible);
        for text in of_gain
            .chain(of_members)
            .chain(&mut elastic.reason)
            .chain(&mut elastic.never_split)
        {
            self.redact(node, id, text);
        }
    }

    /// Removes hidden topics from the sentence of a group's decision.
    pub(super) fn redacted(&self, node: &Node, mut decision: Decision) -> Decision {
        self.redact(node, &decision.group, &mut decision.text);
        decision
    }

    /// Replaces hidden topics in a sentence about a group, such as a co-partitioned one. Topics that are unrelated
    /// to the group do not count: their names may be ordinary words.
    pub(super) fn redact(&self, node: &Node, group: &str, text: &mut String) {
        if matches!(self, Self::All) {
            return;
        }
        let consumer = node
            .groups()
            .groups()
            .get(group)
            .and_then(|group| group.consumer());
        *text = replace_topics(text, |name| {
            let hidden = node.topic_by_name(name).filter(|_| !self.topic(name));
            hidden.is_some_and(|topic| {
                let mut members = consumer.iter().flat_map(|consumer| consumer.members.values());
                let mut committed = progress::of(node, group, (topic.id, 0)..=(topic.id, i32::MAX));
                let is_named_after_group = name.contains(&format!("{group}-"));
                is_named_after_group
                    || committed.next().is_some()
                    || members.any(|one| one.member.topics.contains(name))
            })
        });
    }
}

/// Replaces each word of `text` that is a hidden topic, or a partition of one.
pub(super) fn replace_topics(text: &str, is_hidden: impl Fn(&str) -> bool) -> String {
    let ends_name = |c: char| !c.is_ascii_alphanumeric() && !"._-".contains(c);
    let parts = text.split_inclusive(ends_name).flat_map(|part| {
        let (word, rest) = part.split_at(part.trim_end_matches(ends_name).len());
        let partition = word
            .rsplit_once('-')
            .filter(|(_, number)| number.parse::<u32>().is_ok());
        let hides = is_hidden(word) || partition.is_some_and(|(topic, _)| is_hidden(topic));
        [if hides { HIDDEN } else { word }, rest]
    });
    parts.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sentence_loses_hidden_topics_and_their_partitions_only() {
        assert_eq!(
            replace_topics("pay.eu, pay.eu-old and «pay.eu-12»: pay.eu", |name| name
                == "pay.eu"),
            "(hidden), pay.eu-old and «(hidden)»: (hidden)"
        );
    }
}
