//! Unlocks a group in the Kafka cluster behind nodes that are down.

use anabranch_server::upstream::{Unlocked, unlock_group};

use super::Connection;
use crate::failure::{Failure, Outcome};

impl Connection {
    /// Removes the placeholder of a group from the cluster that this connection names.
    pub(crate) fn unlock_group(&self, group: &str) -> Outcome<Unlocked> {
        let (servers, config) = (self.servers()?, self.own_config()?);
        super::runtime()?
            .block_on(unlock_group(&servers, config, group))
            .map_err(Failure::failed)
    }
}
