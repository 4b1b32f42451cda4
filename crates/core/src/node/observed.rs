//! Topics that another cluster stores (upstream mode). Their ids, partition counts and bounds are that cluster's.

use super::Node;
use crate::Refused;
use crate::config::Values;
use crate::elastic::{Mode, RecordOrder};
use crate::group::Topics;
use crate::ids::{LogId, Now, TopicId};
use crate::log::ObservedBounds;
use crate::meta::Command;

/// How long a group that is not enabled is reported without members. It covers a crash loop, and ends before the alert fires.
const EMPTY_GROUP_REPORTED_MS: u64 = 600_000;

impl Node {
    /// Returns whether a node reports a group that has had no members for `empty_ms`, and has offsets in `topics`. An enabled
    /// group is expected back, a released one is the other cluster's, and any other may have come only once.
    pub fn reports_empty_group(
        &self,
        group: &str,
        mut topics: impl Iterator<Item = TopicId>,
        empty_ms: u64,
    ) -> bool {
        if let Some(mode) = self
            .state
            .group_configs(group)
            .and_then(|own| own.get("elastic.mode"))
        {
            return mode == "slices";
        }
        let settings = self.partitions();
        let is_enabled = |topic| {
            settings.elastic_mode(group, topic) != Mode::Off
                && settings.record_order(group, topic) != RecordOrder::Auto
        };
        empty_ms < EMPTY_GROUP_REPORTED_MS || topics.any(is_enabled)
    }

    /// Decides about a topic of another cluster that the state does not have yet. No topic may have its name or id.
    ///
    /// # Errors
    /// INVALID_PARTITIONS if its partitions exceed a limit.
    pub fn adopt_topic(
        &self,
        now: Now,
        (name, id): (&str, TopicId),
        partitions: usize,
        configs: Values,
    ) -> Result<Command, Refused> {
        Ok(Command::CreateTopic {
            name: name.to_owned(),
            id,
            logs: self.fresh_logs(partitions, 0)?,
            configs,
            created_ms: now.wall_ms,
        })
    }

    /// Replaces the bounds of such a topic's log. They are volatile, and must be observed again after a restart.
    pub fn observe(&mut self, log: LogId, bounds: ObservedBounds) {
        if let Some(log) = self.logs.get_mut(&log) {
            log.observe(bounds);
        }
    }

    /// Notes that the leader of such a log has not reported its bounds yet.
    pub fn observe_unknown(&mut self, log: LogId) {
        if let Some(log) = self.logs.get_mut(&log) {
            log.observe_unknown();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::node;
    use super::*;

    #[test]
    fn only_an_enabled_group_is_reported_for_long_without_members() {
        for (order, expected) in [("auto", [true, false]), ("key", [true, true])] {
            let node = node(&[("elastic.order", order)]);
            let is_reported = |ms| node.reports_empty_group("g", [TopicId::default()].into_iter(), ms);
            assert_eq!([599_000, 600_000].map(is_reported), expected);
        }
    }
}
