//! Groups whose assignment the broker makes: one member state machine for both protocols.
//!
//! - `group`: members come, the group epoch grows, the target assignment is made anew; `departures`: members go.
//! - `deferred_removals`: members that keep their assignment after a timeout; `late_members`: those that the
//!   rebalance timeout does not bind; `silent_members`: those that stop their heartbeats at a move of the broker.
//! - `reconcile`: one step of one member towards its target; pure.
//! - `heartbeat`: members of the consumer protocol (KIP-848); `holds`: when such a member's next step waits.
//! - `classic`: members of the classic protocol, without a client leader and without a barrier; `rejoin`: when such a
//!   member has to join again; `pending_ids`: member ids that were handed out; `parked`: requests that wait.
//! - `subscription`: from names and regular expressions to topics.

mod classic;
mod deferred_removals;
mod departures;
mod group;
mod heartbeat;
mod holds;
mod late_members;
mod lost_responses;
mod parked;
mod pending_ids;
mod reconcile;
mod rejoin;
mod silent_members;
mod subscription;
#[cfg(test)]
mod tests;

pub(super) use classic::{by_name, owned_by, to_member};
pub(crate) use group::Subscriptions;
pub(crate) use heartbeat::LEAVE_FOR_A_WHILE;
pub(super) use heartbeat::{to_partitions, updated};
pub(super) use holds::Holds;
pub(super) use late_members::EpochCause;
pub(super) use parked::Parked;
pub(super) use pending_ids::PendingIds;
pub(super) use silent_members::Silences;
pub(super) use subscription::Regexes;
