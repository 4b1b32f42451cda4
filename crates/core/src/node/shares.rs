//! The node's share groups, and the checks of their settings.

use std::collections::BTreeSet;

use anabranch_wire::ErrorCode;

use super::{Node, check_name, layers};
use crate::Refused;
use crate::config::inherited::Inherited;
use crate::config::{Reader, Scope, Source, Values};
use crate::group::elastic::FailingRecord;
use crate::ids::Now;
use crate::meta::{Command, Resource, order_by};
use crate::share::settings::DEAD_LETTER_TOPIC;
use crate::share::{Context, Letter, Letters, Order, ShareGroups, ShareSettings, Shares};

fn needs_share_group(setting: &str) -> bool {
    setting.starts_with("elastic.share.")
}

/// The setting by which a topic accepts dead letters.
pub const ACCEPTS_LETTERS: &str = "errors.deadletterqueue.group.enable";

/// The size of a batch with one letter that has no copy, at least.
const LETTER_BYTES_MIN: u64 = 300;

/// Returns the dead-letter topic of a group that has stored these settings.
pub(super) fn dead_letter_topic<'a>(
    inherited: &'a Inherited,
    group: &str,
    stored: Option<&'a Values>,
) -> Option<&'a str> {
    let values = inherited.deciding(group, stored, DEAD_LETTER_TOPIC)?;
    Some(values.get(DEAD_LETTER_TOPIC)?.trim()).filter(|name| !name.is_empty())
}

impl Node {
    /// Returns the share groups.
    pub fn shares(&self) -> &ShareGroups {
        &self.shares
    }

    /// Opens the share groups for changes. Each of those must be journaled as a [`Command::Share`], and not applied again.
    pub fn shares_mut(&mut self, now: Now) -> Shares<'_> {
        let context = Context {
            state: &self.state,
            logs: &self.logs,
            layers: layers(&self.options, &self.state),
            inherited: &self.inherited,
            consumer_groups: &self.groups,
        };
        self.shares.open(context, now)
    }

    /// Returns the settings of a share group, which need not exist.
    pub fn share_settings(&self, group: &str) -> ShareSettings {
        let configs = self.inherited.below(group, self.state.group_configs(group));
        ShareSettings::new(configs.as_deref(), self.layers())
    }

    /// Returns the names of the topics that a group of either kind subscribes to or has a position in.
    pub fn share_topics(&self, id: &str) -> BTreeSet<&str> {
        let Ok(group) = self.shares.find(id) else {
            let group = self.groups.model().view(id);
            let committed = group.state.into_iter().flat_map(|state| state.cursors.keys());
            let owned = group
                .consumer()
                .into_iter()
                .flat_map(|consumer| consumer.owners.keys());
            let read = committed.chain(owned).map(|key| key.0);
            let subscribed = group
                .members()
                .flat_map(|state| &state.member.topics)
                .filter_map(|name| self.topic_by_name(name));
            return read
                .filter_map(|topic| self.topic_by_id(topic))
                .chain(subscribed)
                .map(|topic| topic.name.as_str())
                .collect();
        };
        let read = group
            .positions()
            .filter_map(|(key, _)| Some(&self.topic_by_id(key.0)?.name));
        read.chain(group.members().values().flat_map(|member| &member.topics))
            .map(String::as_str)
            .collect()
    }

    /// Returns the letter for a record that a consumer group has given up; `None` if its topic or the setting is gone.
    pub fn letter_of(&self, record: &FailingRecord) -> Option<Letters> {
        let topic = self.topic_by_id(record.key.0)?;
        let letter = Letter {
            offset: record.offset,
            deliveries: record.failures,
            cause: "Consumers left the group without committing the offset.",
        };
        let log = self.log(topic.log(record.key.1)?)?;
        Letters::single(
            &record.group,
            self.share_settings(&record.group),
            &topic.name,
            log,
            letter,
        )
    }

    /// Returns the partition of a dead-letter topic for the letters of a source partition, or what an operator must do.
    /// `in_kafka` is the value of [`ACCEPTS_LETTERS`] that the topic has in Kafka, which applies unless one is stored.
    pub fn dead_letter_partition(
        &self,
        name: &str,
        source_index: i32,
        in_kafka: Option<&String>,
    ) -> Result<i32, Refused> {
        let reject = |message: String| Err(Refused::new(ErrorCode::InvalidConfig, message));
        match self.topic_by_name(name) {
            Some(topic)
                if topic
                    .configs
                    .get(ACCEPTS_LETTERS)
                    .or(in_kafka)
                    .is_some_and(|value| value.trim().eq_ignore_ascii_case("true")) =>
            {
                Ok(source_index % topic.partitions().max(1))
            }
            Some(_) => reject(format!(
                "the dead-letter topic {name} does not have {ACCEPTS_LETTERS}=true; set it"
            )),
            None => reject(format!(
                "the dead-letter topic {name} does not exist; create it with {ACCEPTS_LETTERS}=true"
            )),
        }
    }

    /// Returns the consumer groups that got a setting of share groups before they existed, each with that setting's name.
    pub fn misplaced_share_settings(&self) -> BTreeSet<(String, String)> {
        let mut found = BTreeSet::new();
        for (id, configs) in self.state.all_group_configs() {
            for (name, value) in configs {
                if needs_share_group(name) && !value.is_empty() && self.groups.groups().contains_key(id) {
                    found.insert((id.clone(), name.clone()));
                }
            }
        }
        found
    }

    /// Applies a command to the share groups, before the rest of the state.
    pub(super) fn apply_to_shares(&mut self, command: &Command) {
        if let Command::SetConfigs {
            resource: Resource::Group(id),
            configs,
        } = command
            && dead_letter_topic(&self.inherited, id, Some(configs)).is_none()
        {
            self.groups.end_searches(id);
        }
        match command {
            Command::Share(change) => self.shares.apply(change),
            Command::DeleteTopic { id, .. } => self.shares.topic_deleted(*id),
            Command::SetConfigs {
                resource: Resource::Group(id),
                configs,
            } if self.changed_order(id, configs).is_some() => self.shares.order_changed(id),
            _ => {}
        }
    }

    /// Returns the name of the setting by which `configs` change the order of a share group.
    pub(super) fn changed_order(&self, id: &str, configs: &Values) -> Option<&'static str> {
        let before = self.state.group_configs(id);
        let order = Order::of(Some(configs));
        if Order::of(before) != order {
            return Some("elastic.share.order");
        }
        (order == Order::Key && order_by(before) != order_by(Some(configs)))
            .then_some(crate::ordering::SETTING)
    }

    /// Checks the new settings of a group against its state. INVALID_CONFIG.
    pub(super) fn check_share_configs(&self, id: &str, configs: &Values) -> Result<(), Refused> {
        let reject = |message: String| Err(Refused::new(ErrorCode::InvalidConfig, message));
        if let Some(name) = self.changed_order(id, configs)
            && self
                .shares
                .find(id)
                .is_ok_and(|group| !group.members().is_empty())
        {
            return reject(format!(
                "`{name}` cannot change while group {id:?} has members; stop them first"
            ));
        }
        let before = self.state.group_configs(id);
        let changed = configs.iter().filter(|(name, value)| {
            !value.is_empty() && before.and_then(|before| before.get(*name)) != Some(value)
        });
        for (name, value) in changed {
            if needs_share_group(name) && self.groups.groups().contains_key(id) {
                return reject(format!(
                    "`{name}` applies only to share groups, and {id:?} is a consumer group"
                ));
            }
            if name != DEAD_LETTER_TOPIC {
                continue;
            }
            let broker = Reader {
                scope: Scope::Broker,
                own: None,
                layers: self.layers(),
            };
            let prefix = broker.text("errors.deadletterqueue.topic.name.prefix");
            if check_name(value).is_err() || value.starts_with("__") || !value.starts_with(&*prefix) {
                return reject(format!(
                    "`{value}` is not a value of `{name}`: it must be a topic name that begins with `{prefix}` \
                     (errors.deadletterqueue.topic.name.prefix), and not with `__`"
                ));
            }
            let topic = self.topic_by_name(value.trim());
            if let Some(why) = topic.and_then(|topic| self.why_unfit_for_letters(&topic.configs)) {
                return reject(format!("{value} cannot be a dead-letter topic: {why}"));
            }
        }
        Ok(())
    }

    /// Checks that the new settings of a topic leave it fit for the dead letters of the groups that name it. INVALID_CONFIG.
    pub(super) fn check_dead_letter_topic(&self, name: &str, configs: &Values) -> Result<(), Refused> {
        let Some(why) = self.why_unfit_for_letters(configs) else {
            return Ok(());
        };
        let before = self.topic_by_name(name);
        let was_fit = before.is_none_or(|topic| self.why_unfit_for_letters(&topic.configs).is_none());
        let mut groups = self.state.all_group_configs().iter();
        if was_fit && groups.any(|(id, own)| dead_letter_topic(&self.inherited, id, Some(own)) == Some(name))
        {
            let message = format!("{name} is the dead-letter topic of a group, and would not work: {why}");
            return Err(Refused::new(ErrorCode::InvalidConfig, message));
        }
        Ok(())
    }

    fn why_unfit_for_letters(&self, configs: &Values) -> Option<String> {
        let read = Reader {
            scope: Scope::Topic,
            own: Some((configs, Source::Topic)),
            layers: self.layers(),
        };
        if read.text("cleanup.policy").contains("compact") {
            return Some(
                "a compacted topic rejects letters without a key, and deletes all but the last of each key; \
                 use cleanup.policy=delete"
                    .to_owned(),
            );
        }
        let bytes_max = read.count("max.message.bytes");
        (bytes_max < LETTER_BYTES_MIN)
            .then(|| format!("no letter fits its max.message.bytes of {bytes_max}; raise that"))
    }
}
