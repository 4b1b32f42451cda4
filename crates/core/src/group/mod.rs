//! Kafka's group coordinator: group membership, partition assignment and committed offsets.
//!
//! A pure state machine. Time, the topics and fresh ids are arguments, so a run can be repeated exactly. Requests
//! enter through [`Coordinator`], which joins this module with [elastic groups](crate::elastic). The code here
//! reaches those only through the methods in `hooks`.
//!
//! # Kinds of group
//!
//! Classic requests pass `join`, which finds the kind of group. Two kinds have members:
//!
//! - **The broker assigns** (`broker_assigned`): groups with members of the consumer protocol (KIP-848), and
//!   classic consumers while they are split or read queues. The group epoch grows with each change of members, subscriptions or topics, and a
//!   target assignment is computed at once (`assign`). Each member then moves towards its target by itself
//!   (`broker_assigned::reconcile`); a partition is revoked before it is assigned again. There is no barrier, and
//!   a member whose assignment stays the same is not disturbed. See ADR 0004.
//! - **A client assigns** (`client_assigned`): all other classic groups, at Kafka's barrier. Of consumers whose
//!   assignor it knows the broker keeps a mirror, which the planner reads and from which the broker can take over.
//!
//! Committed offsets (`offsets`) belong to the group whatever its kind.
//!
//! # Durability
//!
//! The durable state is in `model`. Every method changes it through [`GroupChange`]s and returns them in
//! [`Effects`]. The engine journals them in order, and responses wait until they are durable. Changes set absolute
//! values, so replaying them over a state that has them already ends in the same state. Recovery reads a snapshot,
//! replays the changes after it, and calls [`Coordinator::restart_sessions`].
//!
//! Deadlines (`timers`) and parked requests are volatile. The server calls [`Coordinator::on_time`] at
//! [`Coordinator::next_deadline`], [`Coordinator::topics_changed`] after any change of the topics,
//! [`Coordinator::disconnected`] when the connection of a parked request is gone, and [`Coordinator::expire`]
//! periodically.

pub(crate) mod api;
pub(crate) mod assign;
mod broker_assigned;
mod client_assigned;
mod coordinator;
mod describe;
mod evictions;
pub mod history;
pub(crate) mod hooks;
mod ids;
mod join;
pub(crate) mod model;
pub(crate) mod offsets;
mod passed;
pub mod protocol;
mod queue_offsets;
mod queues;
mod restore;
mod settings;
pub(crate) mod step;
mod timers;
mod topics;
mod topics_read;

#[cfg(test)]
pub(crate) mod tests;

pub use self::elastic::{
    CountWanted, Counts, KeyLayout, KeySlots, NotSkipped, Numbering, OffsetLookup, Order, Ordered,
    PartitionRequest, SliceFetch, SliceRead, SliceRecall, Uncounted, Withheld,
};
pub use api::{
    Answer, Caller, CommitAnswer, CommitPartition, Connection, ConsumerHeartbeat, ConsumerHeartbeatAnswer,
    FetchAnswer, FetchedOffset, Heartbeat, InheritedOffsets, JoinAnswer, JoinGroup, JoinedMember,
    LeaveAnswer, LeaveGroup, Leaver, OffsetCommit, OffsetDeleteAnswer, OffsetFetch, Reply, SyncAnswer,
    SyncGroup, Token, TopicRef,
};
pub use assign::Assignor;
pub(crate) use broker_assigned::{LEAVE_FOR_A_WHILE, Subscriptions};
pub(crate) use coordinator::GroupCoordinator;
pub use describe::{ConsumerDescribed, ConsumerMember, Described, DescribedMember, Listed, MemberView};
pub use model::braked_parts::{Part, PartBrake};
pub use model::brakes::{Brakes, RateLimit};
pub use model::change::GroupChange;
pub use model::file_limits::FileLimits;
pub use model::state;
pub use passed::{Observed, STREAMS};
pub use queues::{QueueReader, QueueReaders};
pub use settings::GroupSettings;
pub use state::Kind;
pub use step::{Effects, Notice};
pub use topics::{TopicView, Topics};
pub use topics_read::TopicsRead;

pub use crate::coordinator::expiring_keys::{BlockedPartition, expiring_age};
pub use crate::coordinator::key_reset::{KeyNotReset, KeyPosition, KeyScope};
pub use crate::coordinator::{Coordinator, PlanningPass};

/// The types of [`Coordinator::account`].
pub mod account {
    pub use crate::coordinator::account::{
        CommittedLag, GroupAccount, ItemizedAccount, LimitLag, PartitionAccount, SlotLag, SlotState,
    };
    pub use crate::elastic::ownership::{LagCount, LagCounts};
}

/// The types of `group defer` that the methods of [`Coordinator`] take and return.
pub mod deferral {
    pub use crate::elastic::deferral::report::{
        DeferralMember, DeferralPartition, DeferralPhase, DeferralReport, DeferralRequest, DeferralRole,
        NotDeferred,
    };
    pub use crate::elastic::layout::MIN_LAG_DEFAULT;
}

/// The types of elastic groups that the methods of [`Coordinator`] take and return.
pub mod elastic {
    pub use super::model::client::{ClientFacts, ClientSoftware, Version};
    pub use crate::elastic::clients::{
        Asker, Family, Habits, Identity, Ineligible, Numbering, Reason, Recognised, Rejoin, Since, recognise,
    };
    pub use crate::elastic::control::{
        CountWanted, Counts, Order, Ordered, Separation, SeparationCause, Uncounted,
    };
    pub use crate::elastic::dead_letters::{FailingRecord, FailingState, SearchLimit, Sent};
    pub use crate::elastic::delivery::{
        BarrierSearch, DeletedRecords, FetchAttempt, FetchVerdict, Limiter, PartitionRequest, Screening,
        SliceFetch, SliceRead, SliceRecall, SplitRevision, TopicMessages,
    };
    pub use crate::elastic::drill::{DrillAction, DrillReport, DrilledMember};
    pub use crate::elastic::failing::{Delivered, FailingKey, FailingKeyState};
    pub use crate::elastic::held_back::FetchLimit;
    pub use crate::elastic::ownership::SliceIdShortage;
    pub use crate::elastic::skip::NotSkipped;
    pub use crate::elastic::steering::OffsetLookup;
    pub use crate::elastic::tenants::{KeyLayout, KeySlots};
    pub use crate::elastic::withheld::Withheld;
}
