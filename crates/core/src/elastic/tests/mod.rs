//! Tests of elastic groups, through the coordinator.

mod admin_requests;
mod barriers;
mod brakes;
mod bystanders;
mod claims;
mod client_fixture;
mod client_profile;
mod commit_metadata;
mod deferral;
mod deleted_records;
mod draining;
mod drill;
mod eligibility;
mod enabling;
mod ending_splits;
mod expired_ids;
mod fetch_watchdog;
mod flow_control;
mod frameworks;
mod full_chain;
mod gain;
mod gaps;
mod handovers;
mod healthy_groups;
mod history;
mod id_exhaustion;
mod identity;
mod kept_records;
mod killed_members;
mod last_offset_commits;
mod led_groups;
mod librdkafka;
mod load;
mod log_commits;
mod lookups;
mod moves;
mod no_order;
mod number_space;
mod numbering;
mod ordering_keys;
mod outages;
mod outside_readers;
mod partition_end;
mod placements;
mod planning;
mod reconnects;
mod restore;
mod retention;
mod returning;
mod revoke;
mod second_groups;
mod seeks_during_moves;
mod sharers;
mod sibling_fixture;
mod siblings;
mod signs;
mod skips;
mod slow_jobs;
mod slow_records;
mod stalls;
mod starts;
mod steering;
mod takeover;
mod timeouts;
mod transactions;

use super::gate::Permitted;
use super::{Cause, Change, Decision};
use crate::group::Coordinator;
use crate::group::step::Step;

/// Applies moves to group "g" as if the planner had decided them.
fn apply(coordinator: &mut Coordinator, step: &mut Step<'_>, change: &Change) {
    coordinator.change(step, "g", |elastic, group| {
        let decision = Decision::new(0, Cause::Load, change.clone(), None);
        let batch = Permitted::for_operator(decision).into_batch();
        elastic.control.apply(group, &mut elastic.ownership, &batch)
    });
}
