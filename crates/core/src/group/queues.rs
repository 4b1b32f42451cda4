//! The coordinator's side of queue mode ([`crate::queues`]): which groups read a topic, and when they rebalance.

use std::collections::{BTreeMap, BTreeSet};

use super::coordinator::GroupCoordinator;
use super::hooks::Hooks;
use super::protocol::Subscription;
use super::state::{Generation, Group, Kind};
use super::step::{Effects, Step};
use super::topics::Topics;
use crate::elastic::Mode;
use crate::ids::{Now, TopicId};
use crate::security::Operation;

/// A group with members that read a topic.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct QueueReader {
    /// How many of its members do.
    pub instances: u32,
    /// Whether the queues follow the group, if it is the largest; not if `elastic.mode` of the group is off.
    pub counts: bool,
}

/// The groups with members that read some topics, by topic and group id.
pub type QueueReaders = BTreeMap<TopicId, BTreeMap<String, QueueReader>>;

impl<H: Hooks> GroupCoordinator<H> {
    /// Who reads these topics. Every member that may read a topic counts, wherever it is.
    pub(crate) fn queue_readers<'a>(
        &mut self,
        topics: &dyn Topics,
        of: impl Iterator<Item = &'a TopicId>,
    ) -> QueueReaders {
        let mut readers: QueueReaders = of.map(|id| (*id, BTreeMap::new())).collect();
        for (id, group) in self.model.groups() {
            let mut counted: BTreeMap<TopicId, u32> = BTreeMap::new();
            match &group.kind {
                Kind::Simple => continue,
                Kind::Consumer(consumer) => {
                    for state in consumer.members.values() {
                        for topic in self.regexes.resolve(&state.member, topics, &self.settings) {
                            if topics.allows(&state.member.client_host, Operation::Read, topic) {
                                *counted.entry(topic).or_default() += 1;
                            }
                        }
                    }
                }
                Kind::Classic(generation) => count_led(topics, generation, &mut counted),
            }
            for (topic, instances) in counted {
                if let Some(readers) = readers.get_mut(&topic) {
                    let counts = topics.elastic_mode(id, topic) == Mode::Queues;
                    readers.insert(id.clone(), QueueReader { instances, counts });
                }
            }
        }
        readers
    }

    /// Groups that were given something above the read queue count give it back when it is read, and what was shared while a
    /// topic was not in queue mode is a queue like the others when it is not shared any more. To be called now and then.
    pub(crate) fn recheck_queues(&mut self, now: Now, topics: &dyn Topics) -> Effects {
        let mut step = Step::new(now, topics);
        self.settle_new_readers(&mut step);
        let has_queues = |group: &Group| {
            let members = group
                .consumer()
                .into_iter()
                .flat_map(|group| group.members.values());
            let mut targets = members.flat_map(|state| state.target.keys());
            targets.any(|topic| topics.read_queues(*topic).is_some())
        };
        let groups = self.model.groups().iter().filter(|(_, group)| has_queues(group));
        let groups: Vec<String> = groups.map(|(id, _)| id.clone()).collect();
        for group in groups {
            self.replan_if_topics_differ(&mut step, &group);
        }
        step.effects
    }
}

/// Members of a group that a client leads, as far as they are consumers.
fn count_led(topics: &dyn Topics, generation: &Generation, counted: &mut BTreeMap<TopicId, u32>) {
    if generation.protocol_type != super::join::CONSUMER {
        return;
    }
    for seat in generation.members.values() {
        let Some((_, metadata)) = seat.protocols.first() else {
            continue;
        };
        let Ok(subscription) = Subscription::parse(metadata) else {
            continue;
        };
        let names: BTreeSet<String> = subscription.topics.into_iter().collect();
        for topic in names.iter().filter_map(|name| topics.by_name(name)) {
            if topics.allows(&seat.client_host, Operation::Read, topic.id) {
                *counted.entry(topic.id).or_default() += 1;
            }
        }
    }
}
