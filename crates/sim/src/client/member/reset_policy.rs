//! `auto.offset.reset`: where a member begins in a partition without a committed offset.

use super::{Member, Why};
use crate::message::{Edge, Tp};
use crate::rng::Rng;
use crate::run::Ctx;

/// The value of `auto.offset.reset`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ResetPolicy {
    /// The log start.
    Earliest,
    /// The log end.
    Latest,
    /// The first record of the last so many milliseconds, or the log end if there is none.
    ByDuration(u64),
    /// The application gets an exception, and seeks to offset 0.
    None,
}

impl ResetPolicy {
    /// Draws a policy; most often the clients' default.
    pub(crate) fn draw(rng: &mut Rng) -> Self {
        match rng.below(6) {
            0 => Self::Earliest,
            1 => Self::ByDuration(rng.between(0, 3_000)),
            2 => Self::None,
            _ => Self::Latest,
        }
    }
}

impl Member {
    /// Applies the policy after an OffsetFetch, sent at the step `began`, has found no offset.
    pub(super) fn apply_reset_policy(&mut self, ctx: &mut Ctx<'_>, part: (Tp, u64), began: u64) {
        ctx.oracle
            .found_no_offset(&(self.habits.group.clone(), part.0), began);
        let why = match self.habits.reset_policy {
            ResetPolicy::Earliest => Why::Reset,
            ResetPolicy::Latest => Why::Policy(Edge::Latest),
            ResetPolicy::ByDuration(ms) => {
                Why::Policy(Edge::Time((ctx.world.now_us() / 1_000).saturating_sub(ms)))
            }
            ResetPolicy::None => return self.begin_at(ctx, part.0, 0),
        };
        self.find_edge(ctx, part, why);
    }

    /// Begins at the offset that ListOffsets has returned for the policy.
    pub(super) fn begin_by_policy(&mut self, ctx: &mut Ctx<'_>, (tp, serial): (Tp, u64), offset: i64) {
        if offset < 0 {
            return self.find_edge(ctx, (tp, serial), Why::Policy(Edge::Latest));
        }
        if self.defers_commits(ctx, tp) {
            ctx.oracle
                .check_start(&(self.habits.group.clone(), tp), &self.member_id, offset);
        }
        ctx.oracle
            .began_by_policy(&(self.habits.group.clone(), tp), offset);
        if self.habits.reset_policy == ResetPolicy::Latest {
            ctx.oracle.began_at_end(&self.habits.group, tp.0);
        }
        self.begin_at(ctx, tp, offset);
        if let Some(part) = self.owned.get_mut(&tp) {
            part.committed = -1;
        }
    }
}
