//! Topics that another cluster stores (upstream mode). Their ids, partition counts and bounds are that cluster's.

use super::Node;
use crate::Refused;
use crate::config::{Values, group as group_keys};
use crate::ids::{LogId, Now, TopicId};
use crate::log::ObservedBounds;
use crate::meta::Command;

impl Node {
    /// Returns whether `group release` has given a group back to the other cluster, and its mode has been `off` since.
    pub fn is_group_released(&self, group: &str) -> bool {
        self.state
            .group_configs(group)
            .is_some_and(group_keys::is_released)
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
