//! Elastic groups: the members of a group share the backlog of one partition, by key.
//!
//! Each part owns its state, and calls only the parts above it. `xtask/src/tidy/elastic_parts.rs` lists the exceptions.
//!
//! | part | owns | decides |
//! |---|---|---|
//! | `planner` | nothing; it is a pure function | which slots move, and why ([`plan`]) |
//! | `gate` | how often each member has revoked; `control` holds it | whether the broker may interrupt a member |
//! | `clients` | connections and what their clients said | who sent a request, and whether its group may be split |
//! | `ownership` | pending grants, placements, open handovers | who holds which slots; all edits of split cursors |
//! | `estimator` | each member's speed, commit interval and lag; `delivery` holds and feeds it | whether a member is behind or stalled |
//! | `delivery` | flow control, slow records | how much a Fetch may return |
//! | `steering` | what connections fetch and members commit | what a seek, a pause or a commit that goes back means for the group |
//! | `starts` | the lookups that new owners are about to make | where `auto.offset.reset=latest` begins a partition without a commit |
//! | `pauses` | the members that have not heard of a move | which members are left alone because they may have paused |
//! | `control` | the planning schedule and cooldowns | when to plan, what the policies see, the limits, admin requests |
//! | `layout` | whether the keepers fall behind | the even moves for a deferral and for tenants |
//! | `deferral` | the switchover at either end of `group defer` | which records are new, and which the backlog |
//! | `failing` | where members keep going back, and the keys that fail | which keys are set aside, their turns, and who retries them |
//! | `tenants` | which slots are loud, or catch up after a brake | when the layout keeps those from the keepers |
//! | `dead_letters` | failures of members, in groups with a dead-letter topic | which record is given up |
//! | `held_back` | nothing | why a member gets no more records, and whether only that slows it |
//! | `brakes` | nothing | what a suspension and a new rate limit mean for the other parts |
//! | `withheld` | nothing | which partitions a suspension keeps from all members |
//! | `drill` | what was delivered and committed during `group drill` | which slices wait, and which commits fail |
//!
//! `enabled` says which groups may be split at all. Of the parts, any other group meets only what an operator asks for.
//!
//! All that state is volatile. Durable state is in the group model, which the parts read and change through
//! `GroupView` and `GroupEdit`. No part calls the group coordinator: one that needs a new group epoch returns
//! `Rebalance::Needed`. `hooks` routes the coordinator's events to the parts, `skip` an operator's skip, and
//! [`Coordinator`](crate::group::Coordinator) routes everything else.
//!
//! The items of this module are the planner's, and those of `gain` and `sign`, which inform the operator.
//! The other parts' public types are in [`crate::group::elastic`].

pub(crate) mod brakes;
mod caveats;
pub(crate) mod clients;
pub(crate) mod control;
pub(crate) mod dead_letters;
pub(crate) mod deferral;
pub(crate) mod delivery;
pub(crate) mod drill;
pub(crate) mod enabled;
mod estimator;
pub(crate) mod failing;
mod gain;
pub(crate) mod gate;
pub(crate) mod held_back;
mod hooks;
pub(crate) mod layout;
pub(crate) mod measurements;
pub mod names;
mod offset_maps;
pub(crate) mod ownership;
mod partition_map;
pub(crate) mod pauses;
mod planner;
pub mod programs;
pub(crate) mod sibling_view;
mod sign;
pub(crate) mod skip;
pub(crate) mod slot_schemes;
pub(crate) mod starts;
pub(crate) mod steering;
pub(crate) mod tenants;
#[cfg(test)]
mod tests;
pub(crate) mod withheld;

pub use gain::{DrainTimes, Gain};
pub use planner::*;
pub use sign::{Sign, SignKind};

use clients::Clients;
use control::Control;
use delivery::Delivery;
use ownership::Ownership;
use steering::Steering;

/// The volatile state of all elastic groups.
#[derive(Debug, Default)]
pub(crate) struct Elastic {
    pub(crate) clients: Clients,
    pub(crate) ownership: Ownership,
    pub(crate) delivery: Delivery,
    pub(crate) steering: Steering,
    pub(crate) starts: starts::StartLookups,
    pub(crate) postponed: pauses::Postponed,
    pub(crate) control: Control,
    pub(crate) trends: layout::Trends,
    pub(crate) deferrals: deferral::Deferrals,
    pub(crate) failing: failing::Failing,
    pub(crate) tenants: tenants::Tenants,
    pub(crate) dead_letters: dead_letters::DeadLetters,
    pub(crate) drills: drill::Drills,
}

impl Elastic {
    /// Drops the state of a deleted group.
    pub(crate) fn forget_group(&mut self, group: &str) {
        self.clients.forget_group(group);
        self.ownership.forget_group(group);
        self.delivery.forget_group(group);
        self.steering.forget_group(group);
        self.starts.forget_group(group);
        self.postponed.forget_group(group);
        self.control.forget_group(group);
        self.trends.forget_group(group);
        self.deferrals.forget_group(group);
        self.failing.forget_group(group, &mut self.ownership);
        self.tenants.forget_group(group);
    }

    /// Drops what `delivery` and `control` keep about the splits that `ownership` has ended.
    pub(crate) fn forget_ended_splits(&mut self) {
        for (group, tp) in self.ownership.take_ended_splits() {
            self.delivery.forget_split(&group, tp);
            self.control.forget_split(&group, tp);
        }
    }
}
