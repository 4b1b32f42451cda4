//! A member that finishes its batch before it revokes, and sends heartbeats meanwhile, as aiokafka and franz-go do.

use std::collections::BTreeSet;

use super::{Application, Member, REBALANCE_MS, Then};
use crate::message::Tp;
use crate::run::Ctx;
use crate::sights::Sight;

/// The records of a full batch, which takes two rebalance timeouts.
const BATCH_RECORDS: usize = 20;

/// A revocation that waits for the end of a batch.
#[derive(Clone, Debug)]
pub(super) struct Revocation {
    /// The partitions to commit; `None` stands for all.
    only: Option<BTreeSet<Tp>>,
    then: Then,
    /// In milliseconds since the start of the run.
    since_ms: u64,
}

impl Member {
    /// Makes an ordinary member one whose batches outlast this rebalance timeout.
    pub(super) fn lengthen_batches(&mut self, rebalance_ms: i32) {
        let habits = &mut self.habits;
        if matches!(habits.application, Application::Ordinary) && habits.slow.is_none() {
            habits.rebalance_ms = rebalance_ms;
            habits.batch_max = BATCH_RECORDS;
            habits.buffer_min = habits.buffer_min.max(2 * BATCH_RECORDS);
            habits.work_us = 2_000 * u64::from(rebalance_ms.unsigned_abs()) / BATCH_RECORDS as u64;
        }
    }

    /// Returns whether the commit of a revocation has to wait. It goes on in [`Self::revoke_after_batch`].
    pub(super) fn finishes_batch(&mut self, ctx: &Ctx<'_>, only: Option<&BTreeSet<Tp>>, then: &Then) -> bool {
        let waits = self.habits.rebalance_ms < REBALANCE_MS
            && self.taken > 0
            && matches!(then, Then::Rejoin | Then::GiveUp(_));
        if waits {
            self.revocation = Some(Revocation {
                only: only.cloned(),
                then: then.clone(),
                since_ms: ctx.world.elapsed_ms(),
            });
        }
        waits
    }

    /// Goes on with a revocation whose batch is done, or was dropped.
    pub(super) fn revoke_after_batch(&mut self, ctx: &mut Ctx<'_>) {
        let Some(revocation) = self.revocation.take_if(|_| self.taken == 0) else {
            return;
        };
        let waited_ms = ctx.world.elapsed_ms() - revocation.since_ms;
        if waited_ms > u64::from(self.habits.rebalance_ms.unsigned_abs()) {
            ctx.saw(Sight::RevokedAfterTimeout);
        }
        self.commit(ctx, revocation.only.as_ref(), revocation.then);
    }
}
