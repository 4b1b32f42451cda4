//! Unlocks or rewinds a group in the Kafka cluster behind nodes that are down.

use anabranch_server::upstream::{Rewind, Unlocked, unlock_group};

use super::Connection;
use crate::failure::{Failure, Outcome};

impl Connection {
    /// Sets a stopped group back to its lowest positions in the state of a deployment. A dry run only plans that.
    pub(crate) fn rewind_group(
        &self,
        group: &str,
        deployment: Option<&str>,
        is_dry_run: bool,
    ) -> Outcome<Rewind> {
        let servers = self.servers()?;
        let config = self.own_config()?;
        let rewound = async {
            let rewind = Rewind::plan(&servers, config, group, deployment).await?;
            if !is_dry_run {
                rewind.apply().await?;
            }
            Ok::<_, String>(rewind)
        };
        super::runtime()?.block_on(rewound).map_err(Failure::failed)
    }

    /// Removes the placeholder of a group from the cluster that this connection names.
    pub(crate) fn unlock_group(&self, group: &str) -> Outcome<Unlocked> {
        let (servers, config) = (self.servers()?, self.own_config()?);
        super::runtime()?
            .block_on(unlock_group(&servers, config, group))
            .map_err(Failure::failed)
    }
}
