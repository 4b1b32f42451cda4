//! `elastic.mode=off` for a topic or the broker reaches every enabled group, or is rejected.

use std::collections::BTreeSet;

use anabranch_wire::ErrorCode;

use super::{AlterConfig, AlterOp, Node};
use crate::Refused;
use crate::config::Values;
use crate::elastic::{Mode, SignKind};
use crate::group::Topics;
use crate::ids::TopicId;
use crate::meta::Resource;

const MODE: &str = "elastic.mode";

/// An error names so many groups.
const NAMED_MAX: usize = 20;

fn mode(values: Option<&Values>) -> Option<&str> {
    values?.get(MODE).map(|mode| mode.trim())
}

/// Returns whether these settings have a mode of their own under which an enabled group is split.
fn is_on(values: Option<&Values>) -> bool {
    mode(values).is_some_and(|mode| mode != "off")
}

/// Returns the ids of groups in quotes, as a list for a sentence.
fn group_list(groups: &[String]) -> String {
    let named = Vec::from_iter(groups.iter().take(NAMED_MAX).map(|id| format!("{id:?}"))).join(", ");
    match groups.len().saturating_sub(NAMED_MAX) {
        0 => named,
        more => format!("{named} and {more} more"),
    }
}

impl Node {
    /// Lists the enabled groups that are split although the broker's `elastic.mode` is `off`; `None` if there are none.
    pub fn groups_beyond_off(&self) -> Option<String> {
        // No group has the empty id and no topic the default one, so that gives the value of the broker.
        if self.partitions().elastic_mode("", TopicId::default()) != Mode::Off {
            return None;
        }
        let missed = self.enabled_groups(|id| self.overrides_broker(id));
        (!missed.is_empty()).then(|| group_list(&missed))
    }

    fn overrides_broker(&self, id: &str) -> bool {
        let is_topic_on = |name: &str| is_on(self.topic_by_name(name).map(|topic| &topic.configs));
        match mode(self.state.group_configs(id)) {
            Some(own) => own == "slices",
            None => self.share_topics(id).into_iter().any(is_topic_on),
        }
    }

    /// Returns the enabled groups that `selects`. Those with settings count also if they do not exist, or are at another node.
    fn enabled_groups(&self, selects: impl Fn(&str) -> bool) -> Vec<String> {
        let configured = self.state.all_group_configs().keys();
        let all = BTreeSet::from_iter(configured.chain(self.groups.groups().keys()));
        let enabled = all.into_iter().filter(|id| selects(id) && self.is_enabled(id));
        enabled.cloned().collect()
    }

    /// Checks an operator's changes of a resource if they set its mode to `off`. With `replaces` they are all its settings, and
    /// an `off` that it has already is not checked again.
    ///
    /// # Errors
    /// INVALID_CONFIG, with the enabled groups that would stay split.
    pub fn check_off(
        &self,
        resource: &Resource,
        changes: &[AlterConfig],
        replaces: bool,
    ) -> Result<(), Refused> {
        let sets_off = changes.iter().any(|one| {
            one.name == MODE && one.op == AlterOp::Set && one.value.as_deref().map(str::trim) == Some("off")
        });
        if !sets_off || (mode(self.overrides(resource)?) == Some("off") && replaces) {
            return Ok(());
        }
        let own = |id: &str| self.state.group_configs(id);
        // A brake on a key needs the split, so a group with one stays split or stops.
        let has_braked_key = |id: &str| self.groups.brakes(id).has_keys();
        let (missed, why) = match resource {
            Resource::Group(_) => return Ok(()),
            Resource::Topic(name) => {
                let has_accepted = |id: &str| {
                    let accepted = own(id).and_then(|own| own.get(SignKind::SETTING));
                    accepted
                        .is_some_and(|all| SignKind::listed_in(all).any(|kind| kind == SignKind::TopicOff))
                };
                let missed = self.enabled_groups(|id| {
                    (has_braked_key(id) || (mode(own(id)) == Some("slices") && has_accepted(id)))
                        && self.groups.topics_read(id).contains(name)
                });
                (missed, "may read the topic, and have accepted topic-off")
            }
            Resource::Broker | Resource::ClusterDefault => {
                let is_outranked =
                    *resource == Resource::ClusterDefault && is_on(Some(self.state.broker_configs()));
                let missed = self.enabled_groups(|id| {
                    has_braked_key(id)
                        || self.overrides_broker(id)
                        || (is_outranked && mode(own(id)).is_none())
                });
                (
                    missed,
                    "go by a narrower elastic.mode, as after `anabranch group enable`,",
                )
            }
        };
        if missed.is_empty() {
            return Ok(());
        }
        let message = format!(
            "`{MODE}=off` would not stop the splits of these enabled groups: {}. They {why} or have a brake on a key. \
             Run `anabranch group disable GROUP` for each",
            group_list(&missed)
        );
        Err(Refused::new(ErrorCode::InvalidConfig, message))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::tests::{apply_all, create, node};

    fn group(id: &str) -> Resource {
        Resource::Group(id.to_owned())
    }

    fn orders() -> Resource {
        Resource::Topic("orders".to_owned())
    }

    /// Stores settings, which are separated by spaces. Returns the message of a rejection.
    fn set(node: &mut Node, resource: &Resource, settings: &str) -> Result<(), String> {
        let pairs = settings.split(' ').filter_map(|pair| pair.split_once('='));
        let changes = Vec::from_iter(pairs.map(|(name, value)| AlterConfig {
            name: format!("elastic.{name}"),
            op: AlterOp::Set,
            value: Some(value.to_owned()),
        }));
        let checked = node.check_off(resource, &changes, false);
        let commands = checked.and_then(|()| node.incremental_alter_configs(resource, &changes));
        apply_all(node, &commands.map_err(|refused| refused.message().to_owned())?);
        Ok(())
    }

    /// Returns a broker with the topic `orders` and the enabled group `billing`.
    fn with_enabled_group(fixed: &[(&str, &str)]) -> Node {
        let mut node = node(fixed);
        create(&mut node, "orders", 1, 1);
        set(&mut node, &group("billing"), "mode=slices order=key").unwrap();
        node
    }

    fn mode_of_orders(node: &Node, group: &str) -> Mode {
        let topic = node.topic_by_name("orders").unwrap().id;
        node.partitions().elastic_mode(group, topic)
    }

    #[test]
    fn off_for_the_broker_names_the_enabled_groups_that_it_does_not_reach() {
        for resource in [Resource::Broker, Resource::ClusterDefault] {
            let mut node = with_enabled_group(&[]);
            set(&mut node, &group("inheriting"), "order=key").unwrap();
            set(&mut node, &group("plain"), "mode=slices").unwrap();
            let why = set(&mut node, &resource, "mode=off").unwrap_err();
            assert!(why.contains(r#"groups: "billing". "#), "{why}");

            set(&mut node, &group("billing"), "order=partition").unwrap();
            set(&mut node, &resource, "mode=off").unwrap();
            assert_eq!(mode_of_orders(&node, "inheriting"), Mode::Off);
        }
    }

    #[test]
    fn a_group_that_is_enabled_under_off_fails_only_another_off() {
        let mut node = node(&[]);
        set(&mut node, &Resource::Broker, "mode=off").unwrap();
        set(&mut node, &group("billing"), "mode=slices order=key").unwrap();
        assert_eq!(node.groups_beyond_off().unwrap(), r#""billing""#);
        set(&mut node, &Resource::Broker, "slices.max=8").unwrap();
        set(&mut node, &Resource::Broker, "mode=off").unwrap_err();
        let written_back = AlterConfig {
            name: MODE.to_owned(),
            op: AlterOp::Set,
            value: Some("off".to_owned()),
        };
        node.check_off(&Resource::Broker, &[written_back], true).unwrap();
    }

    #[test]
    fn off_for_all_brokers_does_not_reach_past_the_mode_of_this_one() {
        let mut node = node(&[]);
        set(&mut node, &Resource::Broker, "mode=slices").unwrap();
        set(&mut node, &group("inheriting"), "order=key").unwrap();
        let why = set(&mut node, &Resource::ClusterDefault, "mode=off").unwrap_err();
        assert!(why.contains("inheriting"), "{why}");
    }

    #[test]
    fn off_for_a_topic_reaches_enabled_groups_whatever_the_broker_has() {
        for of_broker in ["slices", "off"] {
            let mut node = with_enabled_group(&[(MODE, of_broker)]);
            set(&mut node, &group("disabled"), "mode=slices order=partition").unwrap();
            assert_eq!(mode_of_orders(&node, "billing"), Mode::Slices);
            set(&mut node, &orders(), "mode=off").unwrap();
            assert_eq!(mode_of_orders(&node, "billing"), Mode::Off);
            assert_eq!(
                mode_of_orders(&node, "disabled"),
                Mode::Slices,
                "its offsets must not fall"
            );
            set(&mut node, &group("billing"), "accept=topic-off").unwrap();
            assert_eq!(mode_of_orders(&node, "billing"), Mode::Slices);
        }
    }

    #[test]
    fn off_for_a_topic_names_a_group_that_has_accepted_that() {
        let mut node = with_enabled_group(&[]);
        set(&mut node, &group("billing"), "accept=topic-off").unwrap();
        let why = set(&mut node, &orders(), "mode=off").unwrap_err();
        assert!(why.contains(r#"groups: "billing". "#), "{why}");
    }

    #[test]
    fn off_names_a_group_with_a_suspended_key() {
        let mut node = node(&[]);
        create(&mut node, "orders", 1, 1);
        set(&mut node, &group("tenants"), "order=key").unwrap();
        let suspended = crate::group::PartBrake {
            is_suspended: true,
            ..Default::default()
        };
        let commands = node.set_part_brakes(
            "tenants",
            &[(crate::group::Part::Key(b"acme".to_vec()), suspended)].into(),
            false,
        );
        apply_all(&mut node, &commands.unwrap());
        for resource in [orders(), Resource::Broker] {
            let why = set(&mut node, &resource, "mode=off").unwrap_err();
            assert!(why.contains("tenants"), "{why}");
        }
    }
}
