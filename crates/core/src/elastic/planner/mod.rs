//! The planner: decides which slots of a group move, from which member to which.
//!
//! It is a pure function, [`plan()`], from a [`Snapshot`] of one group to a [`Plan`]. It runs every
//! `elastic.interval.ms`, and when the group's assignment changes. It measures nothing: the snapshot has each
//! member's speed and commit interval, and whether it is behind or stalled, from the `estimator`. It moves
//! nothing either: the `gate` admits each decision by the rules in `interruptions.rs`, and
//! `ownership` turns its [`Move`]s into revocations
//! and grants.
//!
//! # One plan
//!
//! The steps run in this order (`plan.rs`), and each sees the loads that the earlier ones leave.
//!
//! | step | applies to | result | file |
//! |---|---|---|---|
//! | return | slots whose fence has not opened in time | They go back to their former owner | `merge.rs` |
//! | grant | slots without an owner | They get one, whatever the thresholds, cooldowns and pauses | `grant.rs` |
//! | relieve keepers | a keeper's slices of a backlog | They go to the helpers | `gather/keepers.rs` |
//! | balance | whole partitions | They move where that saves a split | `balance.rs` |
//! | split by time | a member that is behind | Members with time get parts, sized so that all finish together | `gather/capacity.rs` |
//! | split by number | a backlog above a threshold that is set, or one without a known speed | Members without work get even parts | `split.rs` |
//! | standing split | a change of members or partitions, under `elastic.split.standing` | Every partition is spread evenly | `gather/standing.rs` |
//! | deal by speed | slices that have drifted apart | Those that are behind give slots to those that are ahead | `gather/drift.rs` |
//! | merge | a partition that one member could have read for `elastic.merge.delay.ms` | Its slices go to one member | `merge.rs` |
//! | keepers | the quiet partitions of a helper | They go to keepers, and come back with the merge | `gather/keepers.rs` |
//!
//! For a split, `load.rs` turns records into seconds of work, `thresholds.rs` says from what size it pays,
//! and [`cut`] picks the slots. The owner has the partition revoked, and gets its own part back. Under
//! [`Handover::Seamless`] later splits release slots instead, if the fence is expected to open in time.
//!
//! # Every answer can be replayed
//!
//! ```text
//! Snapshot --gather--> Inputs --decide--> Decision or Refusal, with its Inputs --> DecisionLog
//! ```
//!
//! `gather` copies what one step needs into [`Inputs`], and [`decide`] reads nothing else. So the recorded
//! inputs give the recorded outcome. A step that needs records counted by slot says so in
//! [`Plan::uncounted`], and the planner is called again with the counts. Where a decision's [`Cause`] leaves no
//! choice, as for keepers or a limit, `gather` builds the moves itself, and the decision has no inputs.
//!
//! # Why planning ends
//!
//! While no record arrives or is committed, each change evens out the members' loads, gives slots an owner,
//! or lowers the number of slices. A return is the exception, and does not repeat: the next split of that slice is by
//! revocation.

mod balance;
mod cause;
mod codec;
mod counts;
pub mod cut;
mod decision;
mod gather;
mod grant;
mod inputs;
mod interruptions;
mod keepers;
mod layout;
mod limit;
mod load;
mod log;
mod merge;
mod paused;
mod plan;
mod relevance;
mod settings;
mod slow;
mod snapshot;
mod split;
mod stored;
mod text;
mod thresholds;
mod totals;

#[cfg(test)]
mod tests;

pub use cause::{Cause, LimitCause};
pub use counts::{Precision, SlotCounts};
pub use decision::{
    Change, Decision, How, Kind, Move, Outcome, PassedOver, Refusal, ShareChange, Why, WhyNot,
};
pub(super) use gather::even::split_evenly;
pub(super) use gather::is_unresponsive;
pub use inputs::{
    BALANCE_ITEMS_MAX, BALANCE_MEMBERS_MAX, BalanceInputs, CANDIDATES_MAX, Candidate, DivideInputs,
    DivideRules, Facts, FoldInputs, FoldShare, GrantInputs, IdleMember, Inputs, Item, ItemTopic, Load,
    NEEDY_MAX, PartitionRef, PlainInputs, RECEIVERS_MAX, Receiver, ReturnInputs, SlowInputs, SlowRecord,
};
pub(super) use interruptions::{Interruption, Purpose};
pub use keepers::KEEPER_BUSY_MAX;
pub(super) use keepers::{Roles, Transfer};
pub use limit::SplitLimits;
pub(crate) use limit::{Reason, Restriction, SplitLimit};
pub(super) use load::ROUGH_RECORDS_MAX;
pub use load::{
    ASSUMED_BUSY, LAG_CHANGE_MS, LAG_CHANGE_PARTS, LAG_MIN_MS, PartitionTraffic, STANDARD_ERRORS, Workload,
};
pub use log::{DecisionLog, Ended, Entry, Noted, Settled};
pub use paused::Unrevocable;
pub use plan::{Plan, Uncounted, plan};
pub use settings::{
    Adaptive, CommitEvidence, ElasticKeys, ElasticSettings, GroupElasticSettings, Handover, Mode, RecordOrder,
};
pub use snapshot::{
    Commits, DividedView, Eligibility, Loose, MemberId, MemberState, MemberView, Memory, PartitionView,
    PlainView, Progress, Reading, ShareCounts, ShareView, Snapshot, TopicView, Transit,
};
pub use stored::StoredEntry;
pub(super) use text::number;
pub(super) use thresholds::{goes_by_number, is_worth_splitting};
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
    /// Returns what the recorded inputs lead to today; `None` if the decision answers no question.
    pub fn replay(&self) -> Option<Outcome> {
        self.inputs.as_ref().map(decide)
    }
}

impl Refusal {
    /// What the recorded inputs lead to today.
    pub fn replay(&self) -> Outcome {
        decide(&self.inputs)
    }
}
