//! The requests that suspend, continue and limit a group.

use std::time::Duration;

use anabranch_server::admin::model::{GroupBrakes, KeyReset, KeyResetOrder};
use serde::Serialize;
use serde_json::Value;

use super::{AdminApi, escape};
use crate::failure::{Failure, Outcome};

/// A node may have to sample records first, take the group from Kafka, and move a topic.
const TAKEOVER_TIME: Duration = Duration::from_secs(30);

impl AdminApi {
    pub(crate) fn brakes(&self, group: &str) -> Outcome<GroupBrakes> {
        self.get(&format!("groups/{}/brakes", escape(group)), Duration::ZERO)
    }

    /// Fails unless the broker that has a group knows brakes on parts. Another would apply the request to the whole group.
    pub(crate) fn require_part_brakes(&self, group: &str) -> Outcome {
        let brakes: Value = self.get(&format!("groups/{}/brakes", escape(group)), Duration::ZERO)?;
        if brakes.get("parts").is_some() {
            return Ok(());
        }
        Err(
            Failure::failed("the broker is older than this command, and has no brakes on keys or topics")
                .hint("nothing was changed; upgrade it first"),
        )
    }

    /// Plans the reset of a key, or carries it out.
    pub(crate) fn reset_key(&mut self, group: &str, order: &KeyResetOrder) -> Outcome<KeyReset> {
        self.patience = self.patience.max(TAKEOVER_TIME);
        self.post(&format!("groups/{}/reset-key", escape(group)), order)
    }

    /// Sends `suspend`, `continue` or `limit`.
    pub(crate) fn brake(&mut self, group: &str, verb: &str, body: &impl Serialize) -> Outcome<GroupBrakes> {
        self.patience = self.patience.max(TAKEOVER_TIME);
        self.post(&format!("groups/{}/{verb}", escape(group)), body)
    }
}
