//! Upstream mode: takes the settings of groups, and the brokers' bounds for groups, from Kafka.

use super::Node;
use super::shares::dead_letter_topic;
use crate::config::inherited::{KafkaSettings, is_elastic, is_implemented};
use crate::config::{ConsumerGroupSettings, Reader, Scope, Values, has_adaptive_default, lookup};
use crate::meta::Resource;

/// The settings of Kafka's brokers that a node follows, each with the value that applies while Kafka's is unknown. That
/// is the widest where the node's default could reject a member or a commit that Kafka accepts.
pub const KAFKA_BOUNDS: [(&str, Option<&str>); 7] = [
    ("errors.deadletterqueue.topic.name.prefix", None),
    ("group.max.session.timeout.ms", Some("2147483647")),
    ("group.min.session.timeout.ms", Some("1")),
    ("group.share.max.share.sessions", None),
    ("group.share.max.size", None),
    ("offset.metadata.max.bytes", Some("32767")),
    ("offsets.retention.minutes", None),
];

impl Node {
    /// Gives the coordinator the settings of a group: those that are stored, and those from Kafka.
    pub(super) fn refresh_group(&mut self, group: &str) {
        let configs = self.state.group_configs(group);
        let all = self.inherited.below(group, configs);
        let settings = all.map(|all| ConsumerGroupSettings::new(&all, self.layers()));
        self.groups.set_own_settings(group, settings);
        self.groups.set_brakes(group, configs);
    }

    /// Replaces the values that a group takes from Kafka; the group need not exist. Returns those that this broker does
    /// not implement.
    pub fn inherit(&mut self, group: &str, of_kafka: &KafkaSettings) -> Values {
        let broker = Reader {
            scope: Scope::Group,
            own: None,
            layers: self.layers(),
        };
        let is_open = |name: &str| lookup(Scope::Group, name).is_some() && broker.is_default(name);
        // Some versions of Kafka report the values of their brokers as defaults.
        let defaults = of_kafka
            .defaults
            .iter()
            .filter(|(name, value)| !has_adaptive_default(name) && broker.text(name) != value.as_str());
        let all = defaults
            .chain(&of_kafka.of_brokers)
            .filter(|(name, _)| is_open(name))
            .chain(&of_kafka.own)
            .filter(|(name, _)| !is_elastic(name));
        let (values, unimplemented): (Values, Values) = all
            .map(|(name, value)| (name.clone(), value.clone()))
            .partition(|(name, value)| is_implemented(name, value));
        let before = if values.is_empty() {
            self.inherited.groups.remove(group)
        } else {
            self.inherited.groups.insert(group.to_owned(), values)
        };
        if before.as_ref() != self.inherited.groups.get(group) {
            let session_ms = self.groups.consumer_session_timeout_ms(group);
            self.refresh_group(group);
            self.groups.lengthen_first_sessions(group, session_ms);
            if dead_letter_topic(&self.inherited, group, self.state.group_configs(group)).is_none() {
                self.groups.end_searches(group);
            }
        }
        unimplemented
    }

    /// Replaces the values of [`KAFKA_BOUNDS`] that come from Kafka. Those that the node was started with stay.
    pub fn inherit_bounds(&mut self, of_kafka: &Values) {
        let before = std::mem::take(&mut self.inherited.bounds);
        self.options.configs.retain(|name, _| !before.contains_key(name));
        for (name, widest) in KAFKA_BOUNDS {
            let is_valid =
                |value: &&str| lookup(Scope::Broker, name).is_some_and(|key| key.check(value).is_ok());
            let value = of_kafka.get(name).map(String::as_str).filter(is_valid).or(widest);
            if let Some(value) = value.filter(|_| !self.options.configs.contains_key(name)) {
                self.inherited.bounds.insert(name.to_owned(), value.to_owned());
            }
        }
        self.options.configs.extend(self.inherited.bounds.clone());
        if self.inherited.bounds != before {
            self.refresh(&Resource::Broker);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::inherited::GroupType;
    use crate::group::Topics;
    use crate::meta::Command;
    use crate::node::Options;

    const SESSION: &str = "consumer.session.timeout.ms";
    const HEARTBEAT: &str = "consumer.heartbeat.interval.ms";
    const LETTERS: &str = "errors.deadletterqueue.topic.name";

    fn values(pairs: &[(&str, &str)]) -> Values {
        let owned = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
        pairs.iter().map(owned).collect()
    }

    fn node(configs: &[(&str, &str)]) -> Node {
        let options = Options {
            configs: values(configs),
            ..Options::default()
        };
        Node::new(options).unwrap()
    }

    fn store(node: &mut Node, configs: &[(&str, &str)]) {
        node.apply(&Command::SetConfigs {
            resource: Resource::Group("g".to_owned()),
            configs: values(configs),
        });
    }

    #[test]
    fn the_groups_values_come_before_the_brokers_and_the_nodes_before_kafkas() {
        let session = |value: Option<&str>| values(value.map(|value| (SESSION, value)).as_slice());
        for (stored, own, of_node, of_brokers, expected) in [
            (Some("10000"), Some("20000"), Some("30000"), Some("40000"), 10_000),
            (None, Some("20000"), Some("30000"), Some("40000"), 20_000),
            (None, None, Some("30000"), Some("40000"), 30_000),
            (None, None, None, Some("40000"), 40_000),
            (None, None, None, None, 45_000),
        ] {
            let mut node = node(
                of_node
                    .map(|ms| ("group.consumer.session.timeout.ms", ms))
                    .as_slice(),
            );
            store(&mut node, stored.map(|ms| (SESSION, ms)).as_slice());
            let of_kafka = KafkaSettings {
                own: session(own),
                of_brokers: session(of_brokers),
                ..KafkaSettings::default()
            };
            node.inherit("g", &of_kafka);
            assert_eq!(node.groups().consumer_session_timeout_ms("g"), expected);
        }
    }

    #[test]
    fn kafkas_default_heartbeat_interval_is_not_taken_for_a_choice() {
        let mut node = node(&[]);
        let mut of_kafka = KafkaSettings {
            defaults: values(&[(HEARTBEAT, "5000")]),
            ..KafkaSettings::default()
        };
        node.inherit("g", &of_kafka);
        assert!(node.partitions().has_default_heartbeat_interval("g"));
        of_kafka.of_brokers = std::mem::take(&mut of_kafka.defaults);
        node.inherit("g", &of_kafka);
        assert!(!node.partitions().has_default_heartbeat_interval("g"));
    }

    #[test]
    fn a_dead_letter_topic_in_kafka_applies_beside_stored_settings_until_it_is_removed() {
        let mut node = node(&[]);
        let of_kafka = KafkaSettings {
            own: values(&[(LETTERS, "dlq.t"), ("elastic.share.order", "key")]),
            defaults: values(&[("share.delivery.count.limit", "9")]),
            ..KafkaSettings::default()
        };
        node.inherit("g", &of_kafka);
        store(&mut node, &[("elastic.order", "key")]);
        assert_eq!(node.partitions().dead_letter_limit("g"), Some(9));
        let settings = node.share_settings("g");
        assert_eq!(settings.dead_letter_topic.as_deref(), Some("dlq.t"));
        assert_eq!(settings.order, crate::share::Order::None);
        store(&mut node, &[(LETTERS, "")]);
        assert_eq!(node.partitions().dead_letter_topic("g"), None);
        store(&mut node, &[]);
        assert_eq!(node.partitions().dead_letter_topic("g"), Some("dlq.t"));
        node.inherit("g", &KafkaSettings::default());
        assert_eq!(node.partitions().dead_letter_limit("g"), None);
    }

    #[test]
    fn unknown_names_and_values_are_reported_for_the_types_that_they_concern() {
        let later = [
            ("consumer.later", "1"),
            ("later", "1"),
            ("share.auto.offset.reset", "unheard_of"),
            ("streams.later", "1"),
        ];
        let mut of_kafka = KafkaSettings {
            own: values(&later),
            of_brokers: values(&[("consumer.of.brokers", "1")]),
            defaults: values(&[("consumer.by.default", "1")]),
        };
        of_kafka.own.extend(values(&[(SESSION, "60000")]));
        assert_eq!(node(&[]).inherit("g", &of_kafka), values(&later));
        let concerns = |kind: GroupType| later.map(|(name, _)| kind.is_subject_to(name));
        assert_eq!(concerns(GroupType::Consumer), [true, true, false, false]);
        assert_eq!(concerns(GroupType::Share), [false, true, true, false]);
    }

    #[test]
    fn bounds_are_the_nodes_own_then_kafkas_and_else_the_widest() {
        let mut node = node(&[("group.min.session.timeout.ms", "3000")]);
        let bounds = |node: &Node| {
            let settings = node.groups().settings();
            (
                settings.session_timeout_ms_min..=settings.session_timeout_ms_max,
                settings.offset_metadata_bytes_max,
            )
        };
        node.inherit_bounds(&values(&[
            ("group.min.session.timeout.ms", "1000"),
            ("group.max.session.timeout.ms", "7200000"),
            ("offset.metadata.max.bytes", "9000"),
        ]));
        assert_eq!(bounds(&node), (3000..=7_200_000, 9000));
        node.inherit_bounds(&Values::new());
        assert_eq!(bounds(&node), (3000..=i32::MAX, 32_767));
    }
}
