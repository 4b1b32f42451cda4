//! The records of a partition that a group has yet to process, and those of them that wait for a stalled member.
//!
//! The lag of a split partition counts from its slowest slice. Here each slot counts from its own offset.

use std::collections::BTreeSet;

use anabranch_core::cursor::Cursor;
use anabranch_core::elastic::SlotCounts;
use anabranch_core::ids::Offset;
use anabranch_core::node::Node;
use anabranch_core::slots::SlotSet;
use anabranch_wire::slot::SLOTS;

use super::scrape::{Place, Scrape};
use crate::admin::model::Stall;
use crate::admin::monitor::stalls_of;
use crate::admin::state::Admin;
use crate::broker::Broker;
use crate::broker::progress::Progress;

/// Slots of a split partition that resume at one offset.
#[derive(Clone, Debug)]
pub(super) struct SlotLag {
    pub(super) slots: SlotSet,
    /// The records of all slots from that offset on.
    pub(super) log_records: u64,
    /// Beside a boundary: the fraction of those records that each of the slots has. Only their side is counted then.
    pub(super) fraction_each: Option<f64>,
}

/// Returns the lag of a partition by slots; none if it is unsplit.
pub(super) fn slot_lags(node: &Node, group: &str, progress: &Progress<'_>) -> Vec<SlotLag> {
    let Some(split) = progress.split else {
        return Vec::new();
    };
    let resume = node
        .groups()
        .resume_points(group, (progress.topic.id, progress.partition));
    let mut lags = Vec::new();
    for (from, slots) in resume.iter() {
        let log_records = progress.records_from(from.max(progress.committed));
        let Some(deferral) = split.deferral() else {
            lags.push(SlotLag {
                slots: slots.clone(),
                log_records,
                fraction_each: None,
            });
            continue;
        };
        let new = progress.records_from(deferral.boundary()).min(log_records);
        let sides = [
            (slots.difference(deferral.freed()), log_records - new, Offset::MIN),
            (slots.intersection(deferral.freed()), new, Offset::MAX),
        ];
        for (slots, log_records, side) in sides.into_iter().filter(|(slots, ..)| !slots.is_empty()) {
            let width = split.slot_scheme().width_at(&slots, side);
            lags.push(SlotLag {
                fraction_each: Some(width as f64 / (SLOTS * slots.len()) as f64),
                slots,
                log_records,
            });
        }
    }
    lags
}

/// Returns the fraction of a partition's records that some slots have. Without counts, all slots have equally many.
pub(super) fn fraction(slots: &SlotSet, counts: Option<&SlotCounts>) -> f64 {
    match counts {
        Some(counts) => counts.total_of(slots) as f64 / counts.total().max(1) as f64,
        None => slots.len() as f64 / SLOTS as f64,
    }
}

impl Place {
    /// Estimates the uncommitted records of all slots but `except`. The result is exact for an unsplit partition.
    pub(super) fn unprocessed(&self, except: Option<&SlotSet>, counts: Option<&SlotCounts>) -> u64 {
        if self.slot_lags.is_empty() {
            return if except.is_some() {
                0
            } else {
                self.lag.unsigned_abs()
            };
        }
        let each = self.slot_lags.iter().map(|lag| {
            let rest = except.map(|except| lag.slots.difference(except));
            let slots = rest.as_ref().unwrap_or(&lag.slots);
            let of_side = lag.fraction_each.map(|each| each * slots.len() as f64);
            lag.log_records as f64 * of_side.unwrap_or_else(|| fraction(slots, counts))
        });
        (each.sum::<f64>().ceil() as u64).min(self.lag.unsigned_abs())
    }
}

/// Notes in a scrape which slots wait for a stalled member.
pub(super) fn mark_stalls(admin: &Admin, broker: &Broker, scrape: &mut Scrape) {
    for group in scrape.groups.iter_mut().filter(|group| group.members > 0) {
        let mut stalls = stalls_of(admin, broker, &group.id);
        if stalls.is_empty() {
            continue;
        }
        group.stalled_members = BTreeSet::from_iter(stalls.iter().map(|stall| &stall.member)).len();
        stalls.sort_by(|one, other| partition_of(one).cmp(&partition_of(other)));
        for place in &mut group.places {
            let partition = (place.topic.as_str(), place.partition);
            let first = stalls.partition_point(|stall| partition_of(stall) < partition);
            let own = stalls[first..]
                .iter()
                .take_while(|stall| partition_of(stall) == partition);
            let slots =
                own.filter_map(|stall| broker.with(|core| stalled_slots(core.node(), &group.id, stall)));
            place.stalled = slots.reduce(|all, more| all.union(&more)).map(Box::new);
        }
    }
}

fn partition_of(stall: &Stall) -> (&str, i32) {
    (&stall.topic, stall.partition)
}

/// Returns the slots that a stall holds up; `None` if they have no owner, so that another member could take them.
fn stalled_slots(node: &Node, group: &str, stall: &Stall) -> Option<SlotSet> {
    let key = (node.topic_by_name(&stall.topic)?.id, stall.partition);
    match node.groups().cursor_of(group, key)? {
        Cursor::Plain(_) => Some(SlotSet::all()),
        Cursor::Divided(split) => Some(split.chain_of(stall.member.as_ref()?)?.1.slots()),
    }
}
