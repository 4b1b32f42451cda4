//! Which topics the server has to sample before a group may split them, and how it stores what it has found.
//!
//! An ordering key holds only where it was tried. The results are settings of the group, so they last through a restart
//! and are the same at every node.

use std::collections::BTreeSet;

use super::Node;
use crate::config::Values;
use crate::elastic::enabled::{SplitModes, topics_read};
use crate::elastic::{Mode, SignKind};
use crate::group::Topics;
use crate::limits::CONFIG_VALUE_BYTES_MAX;
use crate::meta::{Command, Resource};
use crate::ordering::{OrderSettings, OrderingKey, TrialResult};

/// A topic that a group does not split, or not at all of its records, until it is sampled.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DueTrial {
    /// Name of the topic.
    pub topic: String,
    /// Its ordering key.
    pub key: OrderingKey,
    /// The sum of its end offsets.
    pub ends: u64,
    /// Whether it needs a [`TrialResult`]. Otherwise it only lacks an approved Protobuf message.
    pub needs_result: bool,
    /// Whether the signs that the group has accepted are meant for this topic.
    pub has_acceptance: bool,
}

fn read(configs: Option<&Values>) -> OrderSettings {
    OrderSettings::read(|name| configs?.get(name).map(String::as_str))
}

fn write(configs: &mut Values, settings: &OrderSettings) {
    for (name, value) in settings.recorded() {
        configs.remove(name);
        configs.extend((!value.is_empty()).then(|| (name.to_owned(), value)));
    }
}

/// Removes from a group's new settings what was recorded about ordering keys that it no longer has.
pub(super) fn drop_outdated(configs: &mut Values) {
    let settings = read(Some(configs));
    write(configs, &settings);
}

impl Node {
    /// Returns the ordering keys of a group, and where they were tried.
    pub fn order_settings(&self, group: &str) -> OrderSettings {
        read(self.state.group_configs(group))
    }

    /// Returns the topics of a consumer group with members that have to be sampled.
    pub fn due_trials(&self, group: &str) -> Vec<DueTrial> {
        if !self.groups.has_members(group) || self.has_drill(group) {
            return Vec::new();
        }
        let settings = self.order_settings(group);
        if settings.order_by().is_empty() {
            return Vec::new();
        }
        let topics = self.partitions();
        let view = self.groups.model().view(group);
        let modes = SplitModes::new(view, &topics);
        let known = self.share_topics(group);
        let has_one_topic = known.len() == 1 && settings.order_by().entries().count() == 1;
        let checks_messages = !topics.accepts(group, SignKind::MissingKeys);
        let ids = known.iter().filter_map(|name| Some(self.topic_by_name(name)?.id));
        let mut read = BTreeSet::from_iter(ids.chain(topics_read(view, &topics)));
        read.retain(|id| modes.of(*id) == Mode::Slices && topics.excluded_from_division(*id).is_none());
        let due = read.into_iter().filter_map(|id| {
            let topic = self.topic_by_id(id)?;
            let name = topic.name.as_str();
            let key = settings.order_by().of_topic(name)?;
            let ends = topics.sum_of_ends(topic);
            let needs_result = match settings.result(name) {
                None => settings.order_by().inherited_by(name).is_some(),
                Some(TrialResult::PassedUpTo(most)) => ends > most,
                Some(TrialResult::Passed) => false,
                Some(TrialResult::Rejected) => return None,
            };
            let lacks_message = || {
                settings.messages(name).is_none_or(|approved| {
                    let mut met = self.groups.messages_met(group, id, key).iter();
                    met.any(|met| {
                        approved
                            .iter()
                            .all(|other| other.alternative() != met.alternative())
                    })
                })
            };
            let is_due = needs_result || (checks_messages && key.reads_protobuf() && lacks_message());
            // With one topic, the operator cannot have meant another.
            let is_only_topic = has_one_topic && !settings.is_later(name);
            let is_tried = settings.order_by().inherited_by(name).is_none()
                || settings.result(name) == Some(TrialResult::Passed);
            is_due.then(|| DueTrial {
                topic: name.to_owned(),
                key: key.clone(),
                ends,
                needs_result,
                has_acceptance: is_tried || is_only_topic,
            })
        });
        due.collect()
    }

    /// Returns the commands that store what `record` adds to a group's [`Self::order_settings`]. There are none during
    /// a drill, which a change of the settings would end.
    pub fn record_trial(&self, group: &str, record: impl FnOnce(&mut OrderSettings)) -> Vec<Command> {
        let Some(before) = self.state.group_configs(group).filter(|_| !self.has_drill(group)) else {
            return Vec::new();
        };
        let mut settings = read(Some(before));
        record(&mut settings);
        // A node forgets topics that still exist, so this waits until a pattern has matched very many.
        let recorded = settings.recorded();
        if recorded
            .iter()
            .any(|(_, value)| value.len() > CONFIG_VALUE_BYTES_MAX)
        {
            settings.retain_topics(|topic| self.topic_by_name(topic).is_some());
        }
        let mut configs = before.clone();
        write(&mut configs, &settings);
        let is_changed = configs != *before;
        Vec::from_iter(is_changed.then(|| Command::SetConfigs {
            resource: Resource::Group(group.to_owned()),
            configs,
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{apply_all, at, batch, create, fresh, node, options};
    use super::*;
    use crate::elastic::enabled::exclusion;
    use crate::group::{Caller, ConsumerHeartbeat};
    use crate::ordering::{MessageType, SETTING, TrialState};

    fn configure(node: &mut Node, settings: &[(&str, &str)]) {
        let all = [("elastic.mode", "slices"), ("elastic.order", "key")];
        let all = all.iter().chain(settings);
        let all = Vec::from_iter(all.map(|(name, value)| ((*name).to_owned(), Some((*value).to_owned()))));
        let commands = node
            .alter_configs(&Resource::Group("g".to_owned()), &all)
            .unwrap();
        apply_all(node, &commands);
    }

    /// Returns a node whose enabled group `g` reads these topics.
    fn reading(topics: &[&str], order_by: &str) -> Node {
        let mut node = node(&[]);
        for (topic, seed) in topics.iter().zip(1..) {
            create(&mut node, topic, 1, seed);
        }
        configure(&mut node, &[(SETTING, order_by)]);
        let joining = ConsumerHeartbeat {
            version: 1,
            group_id: "g".to_owned(),
            member_id: "member".to_owned(),
            rebalance_timeout_ms: 60_000,
            topic_names: Some(topics.iter().map(ToString::to_string).collect()),
            owned: Some(Vec::new()),
            ..ConsumerHeartbeat::default()
        };
        let (groups, topics) = node.groups_mut();
        let (response, _) = groups.consumer_heartbeat(at(0), &topics, fresh(7), &Caller::default(), &joining);
        response.unwrap();
        node
    }

    fn record(node: &mut Node, topic: &str, result: TrialResult) {
        let key = node.order_by("g").of_topic(topic).unwrap().clone();
        let commands = node.record_trial("g", |settings| settings.record(topic, &key, result));
        apply_all(node, &commands);
    }

    fn may_split(node: &Node, topic: &str) -> bool {
        let topic = node.topic_by_name(topic).unwrap().id;
        exclusion(node.groups().model().view("g"), &node.partitions(), topic).is_none()
    }

    fn due(node: &Node) -> Vec<(String, bool)> {
        let all = node.due_trials("g").into_iter();
        all.map(|due| (due.topic, due.has_acceptance)).collect()
    }

    #[test]
    fn a_topic_is_split_only_with_an_entry_or_after_it_has_passed_and_a_restart_changes_neither() {
        let order_by = "own=value:/id;value:/id";
        let mut node = reading(&["bad", "good", "own"], order_by);
        let allowed = |node: &Node| ["bad", "good", "own"].map(|topic| may_split(node, topic));
        assert_eq!(allowed(&node), [false, false, true]);
        assert_eq!(
            due(&node),
            [("bad".to_owned(), false), ("good".to_owned(), false)]
        );
        record(&mut node, "bad", TrialResult::Rejected);
        record(&mut node, "good", TrialResult::Passed);

        let mut node = Node::restore(options(&[]), &node.snapshot()).unwrap();
        configure(
            &mut node,
            &[(SETTING, order_by), ("elastic.accept", "ordering-key")],
        );
        assert_eq!(allowed(&node), [false, true, true]);
        assert_eq!(due(&node), []);
        configure(&mut node, &[(SETTING, "bad=key;value:/id")]);
        assert_eq!(allowed(&node), [true, true, false]);
        configure(&mut node, &[(SETTING, "value:/other")]);
        assert_eq!(allowed(&node), [false; 3]);
    }

    #[test]
    fn an_acceptance_is_not_meant_for_the_only_topic_if_an_entry_names_another() {
        let node = reading(&["t"], "former=value:/id;value:/id");
        assert_eq!(due(&node), [("t".to_owned(), false)]);
    }

    #[test]
    fn a_small_sample_holds_until_the_topic_has_grown_and_never_for_a_standing_split() {
        let mut node = reading(&["t"], "value:/id");
        assert_eq!(due(&node), [("t".to_owned(), true)]);
        record(&mut node, "t", TrialResult::PassedUpTo(10));
        assert!(may_split(&node, "t"));
        configure(
            &mut node,
            &[(SETTING, "value:/id"), ("elastic.split.standing", "true")],
        );
        assert!(!may_split(&node, "t"));
        assert_eq!(due(&node), []);

        configure(&mut node, &[(SETTING, "value:/id")]);
        let topic = node.topic_by_name("t").unwrap().clone();
        node.append(at(0), topic.logs[0], &batch(11)).unwrap();
        drop(node.committed(node.state_lsn(), &[(topic.logs[0], 11)]));
        assert_eq!(node.partitions().trial_state("g", topic.id), TrialState::Awaited);
        assert_eq!(due(&node).len(), 1);
    }

    #[test]
    fn an_approved_message_is_stored_until_its_ordering_key_changes() {
        let mut node = reading(&["t"], "t=value:#1");
        assert_eq!(due(&node).len(), 1);
        let key = "value:#1".parse().unwrap();
        let first = [MessageType::new(0, &[0, 0, 0, 0, 1, 0])];
        let commands = node.record_trial("g", |settings| settings.approve("t", &key, &first));
        apply_all(&mut node, &commands);

        let mut node = Node::restore(options(&[]), &node.snapshot()).unwrap();
        let topic = node.topic_by_name("t").unwrap().id;
        assert_eq!(node.partitions().approved_messages("g", topic, &key), first);
        assert_eq!(due(&node), []);
        configure(&mut node, &[(SETTING, "t=value:#2")]);
        assert_eq!(node.partitions().approved_messages("g", topic, &key), []);
    }
}
