//! Takes a suspended group from Kafka, also in the middle of a rebalance.
//!
//! A group whose members keep crashing is never stable, so this waits for no stable group. That is safe because no member
//! is to get a partition: each keeps what the copy says it has, until it revokes that or its session ends.
//!
//! - Classic members wait in Kafka for the end of a rebalance. Those requests are interrupted, and the members send them
//!   again to the shard's coordinator. Kafka admits the placeholder only if there is no direct member.
//! - Members of the consumer protocol are told empty assignments from the suspension on. The group is taken when all have
//!   revoked their partitions, or Kafka has removed them.

use std::time::Duration;

use anabranch_core::group::Brakes;
use anabranch_core::group::state::Member;

use super::taking::{NotTaken, Urgency};
use crate::lock;
use crate::shard::Host;
use crate::shard::mirror::{Mirror, State};

/// The pause after an attempt that has failed.
pub(super) const RETRY_TIME: Duration = Duration::from_secs(3);

/// A request may begin to wait in Kafka just after an interruption, so that is repeated.
const INTERRUPTION_INTERVAL: Duration = Duration::from_millis(50);
const INTERRUPTIONS_MAX: usize = 40;

impl<H: Host> Mirror<H> {
    pub(super) fn brakes(&self) -> Brakes {
        self.shard.read(|node| node.groups().brakes(&self.group))
    }

    /// Takes a group that need not be stable, unless members have yet to revoke.
    pub(super) async fn take_immediately(&mut self) -> Result<State, NotTaken> {
        self.keep_starts();
        // No request is interrupted in vain.
        self.check_copy(&lock(&self.lock.passage), Urgency::Immediate)?;
        self.switch(Urgency::Immediate).await
    }

    /// Ends the joins and syncs that wait in Kafka, for two seconds.
    pub(super) async fn interrupt_rebalance(&self) {
        for _ in 0..INTERRUPTIONS_MAX {
            self.lock.interrupt.notify_waiters();
            self.shard.runtime.wait(INTERRUPTION_INTERVAL).await;
        }
    }

    /// Returns the members of a group whose requests have all ended.
    pub(super) async fn check_interrupted(&self) -> Result<Vec<Member>, NotTaken> {
        let members = self.check_copy(&lock(&self.lock.passage), Urgency::Immediate)?;
        if members.iter().all(Member::is_classic) {
            // The interrupted join of an old client has no member id, so Kafka's list cannot tell who is direct.
            return Ok(members);
        }
        self.check_members(Urgency::Immediate).await
    }
}
