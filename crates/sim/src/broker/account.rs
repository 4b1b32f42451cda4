//! Shows the oracles what operators would see of the records of each group. It changes nothing in the broker.

use super::{Process, Settings};
use crate::run::Ctx;

/// The least time between two checks at a process, in milliseconds.
const INTERVAL_MS: u64 = 500;

impl Process {
    /// Has the accounts checked if that is due, and the oracles know all that this process has done.
    pub(super) fn show_accounts(&mut self, ctx: &mut Ctx<'_>, settings: &Settings) {
        // A planted bug is to be noticed by the oracle of the rule that it breaks.
        let has_mutant = settings.upstream.iter().any(|upstream| upstream.mutant.is_some());
        if settings.fault.is_some() || has_mutant {
            return;
        }
        let now_ms = ctx.world.elapsed_ms();
        if now_ms < self.planning.next_account_ms || !self.may_leave(self.node().state_lsn()) {
            return;
        }
        self.planning.next_account_ms = now_ms + INTERVAL_MS;
        for group in self.groups_with_tenants() {
            let verdict = ctx.oracle.check_account(self.node(), &group);
            ctx.oracle.judge(verdict);
        }
    }
}
