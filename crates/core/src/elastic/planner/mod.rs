//! Elastic groups: who shall read what, decided from what is still to be read.
//!
//! # Find your way
//!
//! ```text
//!   Snapshot  ------->  plan  ------->  Plan { decisions, refusals, uncounted }
//!  (snapshot.rs)      (plan.rs)                      |
//!                         |  asks                    +-->  DecisionLog (log.rs)
//!                         v
//!                 decide(&Inputs) -> Outcome      the same question later: the same answer
//!                         |
//!        +--------+-------+------+--------+
//!     split     grant <- slow balance    merge
//!        |        |
//!        +--> cut: weigh, deal            where the slots of a share are dealt
//! ```
//!
//! - **What is cut, and where**: `split.rs` chooses the victim, [`cut`] deals its slots. A minute is enough for both.
//! - **What is moved**: [`Move`]s. The planner knows nothing of slices, positions and fences; the coordinator turns each move
//!   into operations of the cursor.
//! - **Why something was done, or not**: [`Decision`] and [`Refusal`]: reason codes, a sentence ([`Decision::sentence`]), and
//!   the [`Inputs`]. [`decide`] of the recorded inputs gives the recorded outcome.
//!
//! # Rules
//!
//! 1. Nothing happens on fetch activity alone. A plan is made when a member joins, has drained its share, leaves or dies, and
//!    every `elastic.interval.ms`.
//! 2. Slots without a holder are given away first, whatever else is true: no cooldown, no threshold, no pause stops them.
//!    The slot of a slow record alone may wait, and a member that stands at one loses its other slots ([`Inputs::Slow`]).
//! 3. Whole partitions are placed before shares are cut ([`Inputs::Balance`]).
//! 4. The backlog of a member that is behind is dealt by capacity, to all that have time for it (`gather/capacity.rs`).
//!    Under a threshold that is set, or for a backlog that grew unwatched while no member is behind, members without work get
//!    even parts of the share with the most records still to be processed. Both are [`Inputs::Divide`].
//!    The partition is revoked from the owner, which gets its own part back. Under [`Handover::Seamless`] slots leave by
//!    *release* instead, unless most records were delivered already, commits are rare or a fence did not open before.
//!    `thresholds.rs` says from what size on that pays, and `gather/in_flight.rs` how long a stalled member is waited for.
//! 5. Live members keep their shares. These flow together only after a long quiet ([`Inputs::Fold`], [`Inputs::Plain`]).
//! 6. One partition changes at most once in a plan.
//!
//! Each change but a return, and an isolation, which leaves nothing for a second one,
//! lowers the sum of squares of the members' loads, or gives slots without a holder one, or lowers
//! the number of shares of a partition with nothing to read. So in a world that stands still planning comes to an end.
//! Returns cannot keep it going: a share whose fence did not open is divided by give-up the next time.
//!
//! All is pure: no clock, no chance, ordered maps only.

mod balance;
mod codec;
mod counts;
pub mod cut;
mod decision;
mod gather;
mod grant;
mod inputs;
mod load;
mod log;
mod merge;
mod plan;
mod settings;
mod slow;
mod snapshot;
mod split;
mod text;
mod thresholds;
mod totals;

#[cfg(test)]
mod tests;

pub use counts::{Precision, SlotCounts};
pub use decision::{
    Change, Decision, How, Kind, Move, Outcome, PassedOver, Refusal, ShareChange, Why, WhyNot,
};
pub(super) use gather::is_unresponsive;
/// The released name of [`IdleMember`].
pub use inputs::IdleMember as Needy;
pub use inputs::{
    BALANCE_ITEMS_MAX, BALANCE_MEMBERS_MAX, BalanceInputs, CANDIDATES_MAX, Candidate, DivideInputs,
    DivideRules, Facts, FoldInputs, FoldShare, GrantInputs, IdleMember, Inputs, Item, ItemTopic, Load,
    NEEDY_MAX, PartitionRef, PlainInputs, RECEIVERS_MAX, Receiver, ReturnInputs, SlowInputs,
};
pub use load::{
    ASSUMED_BUSY, LAG_CHANGE_MS, LAG_CHANGE_PARTS, LAG_MIN_MS, PartitionTraffic, STANDARD_ERRORS, Workload,
};
pub(super) use load::{ROUGH_RECORDS_MAX, median};
pub use log::{DecisionLog, Ended, Entry, Noted, Settled};
pub use plan::{Plan, Uncounted, plan};
pub use settings::{
    Adaptive, CommitEvidence, ElasticKeys, ElasticSettings, GroupElasticSettings, Handover, Mode, RecordOrder,
};
pub use snapshot::{
    Commits, DividedView, Eligibility, Loose, MemberId, MemberState, MemberView, PartitionView, PlainView,
    Progress, Reading, SetAside, ShareCounts, ShareView, SlowRecord, Snapshot, Stuck, TopicView, Transit,
};
pub(super) use text::number;
pub(super) use thresholds::is_worth_splitting;
pub use totals::{Durations, HANDOVER_BOUNDS_MS, Totals};

/// Answers a question of the planner: pure, so that a recorded question has the recorded answer.
pub fn decide(inputs: &Inputs) -> Outcome {
    match inputs {
        Inputs::Divide(inputs) => split::decide(inputs),
        Inputs::Grant(inputs) => grant::decide(inputs),
        Inputs::Return(inputs) => merge::decide_return(inputs),
        Inputs::Balance(inputs) => balance::decide(inputs),
        Inputs::Fold(inputs) => merge::decide_fold(inputs),
        Inputs::Plain(inputs) => merge::decide_plain(inputs),
        Inputs::Slow(inputs) => slow::decide(inputs),
    }
}

impl Decision {
    /// What the recorded inputs lead to today.
    pub fn replay(&self) -> Outcome {
        decide(&self.inputs)
    }
}

impl Refusal {
    /// What the recorded inputs lead to today.
    pub fn replay(&self) -> Outcome {
        decide(&self.inputs)
    }
}
