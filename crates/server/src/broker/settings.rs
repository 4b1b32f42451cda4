//! The one way in which requests change settings, users, ACLs and quotas on either back end.

use anabranch_core::Refused;
use anabranch_core::ids::Lsn;
use anabranch_core::node::SettingsDraft;
use tokio::time::Instant;

use super::Broker;

impl Broker {
    /// Makes all changes that `decide` drafts or none, for a request that has arrived at `arrived_at`. Returns the result
    /// of its last call, with the entry to wait for. It is called again if another broker has made a change first.
    ///
    /// # Errors
    /// The change was not stored in time, or a later request has overtaken it.
    pub(crate) async fn change_settings<T: Send>(
        &self,
        arrived_at: Instant,
        mut decide: impl FnMut(&mut SettingsDraft<'_>) -> T + Send,
    ) -> Result<(T, Lsn), Refused> {
        let mut result = None;
        let mut decide = |draft: &mut SettingsDraft<'_>| result = Some(decide(draft));
        let after = self
            .backend
            .change_settings(self, arrived_at, &mut decide)
            .await?;
        Ok((result.expect("a change that is stored was decided"), after))
    }

    /// Puts the engine's users, ACLs and quotas in force.
    pub(crate) fn enforce_security(&self) {
        self.with(|core| {
            let security = core.node().state().security();
            self.rights.publish(security.authorizer());
            self.throttle.publish(security.quotas());
            self.logins.follow(security);
        });
    }
}
