//! The slots and the records of a partition that wait for a stalled member.

use std::collections::BTreeSet;

use anabranch_core::cursor::Cursor;
use anabranch_core::ids::Now;
use anabranch_core::node::Node;
use anabranch_core::slots::SlotSet;

use super::scrape::{Place, Scrape};
use crate::admin::model::Stall;
use crate::admin::monitor::stalls_of;
use crate::admin::state::Admin;
use crate::broker::Broker;
use crate::broker::progress::GroupProgress;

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
            if let Some(slots) = &place.stalled {
                let records = broker.with(|core| {
                    let now = core.group_clock.now(broker.clock.now());
                    records_of(core.node(), now, &group.id, place, slots)
                });
                place.stalled_records = records.unwrap_or(place.account.readable());
            }
        }
    }
}

/// Returns the unread records of some slots of a place; `None` unless it is split.
fn records_of(node: &Node, now: Now, group: &str, place: &Place, slots: &SlotSet) -> Option<u64> {
    let key = (node.topic_by_name(&place.topic)?.id, place.partition);
    let reading = GroupProgress::new(node, group, now);
    let progress = reading
        .within(key..=key)
        .find(|progress| progress.split.is_some())?;
    reading.records_of(&progress, std::slice::from_ref(slots)).pop()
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
