//! What the reports of lag need beside the state of groups: which groups matter, and which offsets are no records.

use std::ops::Range;

use super::Node;
use crate::config::group::RELEASED;
use crate::config::group_pattern::{EXCLUDE, GroupPattern};
use crate::config::{Scope, effective, lookup};
use crate::elastic::{RecordOrder, Sign, enabled};
use crate::ids::{LogId, Offset};
use crate::meta::{Command, Resource};

impl Node {
    /// Returns whether a group is enabled, by its own settings, those of its topics or those of the broker.
    pub fn is_enabled(&self, group: &str) -> bool {
        self.order_of(group) != RecordOrder::Partition
    }

    /// Returns the strictest `elastic.order` among the topics of a group, which need not exist.
    pub fn order_of(&self, group: &str) -> RecordOrder {
        enabled::order_of(self.groups.model().view(group), &self.partitions())
    }

    /// Lists the signs against a split in a group's members and topics, also those that it has accepted.
    pub fn signs(&self, group: &str) -> Vec<Sign> {
        let group = self.groups.model().view(group);
        self.groups.elastic().clients.signs(group, &self.partitions())
    }

    /// Returns whether a group's own settings declare its order, as those of `group enable` do.
    pub fn is_group_enabled(&self, group: &str) -> bool {
        self.state.group_configs(group).is_some_and(|own| {
            let value = |name: &str| own.get(name).map_or("", |value| value.trim());
            matches!(value("elastic.order"), "key" | "none") || !value(crate::ordering::SETTING).is_empty()
        })
    }

    /// Compiles the pattern of the groups that are left out of the metrics.
    pub fn excluded_groups(&self) -> GroupPattern {
        let text = lookup(Scope::Broker, EXCLUDE).map(|key| effective(key, None, self.layers()));
        // The value was checked when it was set.
        GroupPattern::parse(&text.unwrap_or_default()).unwrap_or_default()
    }

    /// Returns the command that removes the mark of `group release`, and leaves the mode `off`; `None` without the mark.
    pub fn unmark_released(&self, group: &str) -> Option<Command> {
        let mut configs = self.state.group_configs(group)?.clone();
        configs.remove(RELEASED)?;
        Some(Command::SetConfigs {
            resource: Resource::Group(group.to_owned()),
            configs,
        })
    }

    /// Notes offsets of a log that have no record, for [`Log::lag_from`](crate::log::Log::lag_from).
    pub fn note_recordless(&mut self, log: LogId, offsets: Range<Offset>) {
        if let Some(log) = self.logs.get_mut(&log) {
            log.note_recordless(offsets);
        }
    }

    /// Forgets the offsets without a record, after Kafka has lost the end of a log.
    pub fn forget_recordless(&mut self, log: LogId) {
        if let Some(log) = self.logs.get_mut(&log) {
            log.forget_recordless();
        }
    }
}
