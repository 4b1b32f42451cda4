//! Retention nears the records of suspended keys. This stands in for the server's task that reads their age.

use anabranch_core::group::{Part, Topics};

use super::Process;
use crate::oracle::tenants::Phase;
use crate::rng::Rng;
use crate::run::Ctx;
use crate::sights::Sight;

/// Keeps these draws apart from the operator's.
const SALT: u64 = 0x6578_7069;

/// In how many of a hundred turns retention nears a blocked partition while the faults last.
const PERCENT: u64 = 30;

impl Process {
    /// Lets retention near some records of the partitions in which all keys wait for a suspended one. After the faults it
    /// nears all their records, as it would in time.
    pub(super) fn near_retention(&mut self, ctx: &mut Ctx<'_>, group: &str) {
        let mut rng = Rng::new(SALT ^ ctx.world.step());
        for blocked in self.node().groups().blocked_partitions(group) {
            let end = self
                .node()
                .partitions()
                .high_watermark(blocked.key.0, blocked.key.1);
            let to = match ctx.oracle.tenants.phase {
                Phase::Changing if rng.percent(PERCENT) => {
                    let spread = if rng.percent(40) { 2 } else { 200 };
                    end.min(blocked.barrier.saturating_add_unsigned(rng.below(spread)))
                }
                Phase::Holding => end,
                Phase::Changing | Phase::Lifting => continue,
            };
            let brakes = self.node().groups().brakes(group);
            for key in brakes.suspended_parts().filter_map(Part::key) {
                ctx.oracle.tenants.reset((group.to_owned(), blocked.key), key, to);
            }
            let ((), outcome) = self.engine.group(self.group_now(ctx), |groups, topics, now| {
                ((), groups.give_up_suspended(now, topics, &blocked, to, 0))
            });
            self.pass_on(outcome);
            if to > blocked.barrier {
                ctx.saw(Sight::KeyGivenUp);
            }
            ctx.world.trace(format_args!(
                "retention nears {:?} below {to}; {group} waits at {}",
                blocked.key, blocked.barrier
            ));
        }
    }
}
