//! The requests that suspend, continue and limit a group.

use std::time::Duration;

use anabranch_server::admin::model::{GroupBrakes, GroupLimits};

use super::{AdminApi, escape};
use crate::failure::Outcome;

/// A node may have to take the group from Kafka first, and to move a topic.
const TAKEOVER_TIME: Duration = Duration::from_secs(20);

impl AdminApi {
    pub(crate) fn brakes(&self, group: &str) -> Outcome<GroupBrakes> {
        self.get(&format!("groups/{}/brakes", escape(group)), Duration::ZERO)
    }

    /// Sends `suspend`, `continue` or `limit`. Only the last takes limits.
    pub(crate) fn brake(&mut self, group: &str, verb: &str, limits: &GroupLimits) -> Outcome<GroupBrakes> {
        self.patience = self.patience.max(TAKEOVER_TIME);
        self.post(&format!("groups/{}/{verb}", escape(group)), limits)
    }
}
