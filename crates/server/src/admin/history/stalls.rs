//! Adds the stalls that the monitor finds to the histories of their groups, each once.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Unbounded};
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use anabranch_core::group::history::{Event, EventKind};
use anabranch_core::ids::Offset;
use anabranch_engine::counting::Counted;

use crate::admin::model::Stall;
use crate::admin::state::Admin;
use crate::broker::Broker;

const INTERVAL: Duration = Duration::from_secs(5);

/// The most stalls of one group that are noted at a time.
const STALLS_MAX: usize = 16;

/// The stalls that were noted last, by group: topic, partition and offset.
type Noted = BTreeMap<String, BTreeSet<(String, i32, Offset)>>;

/// Notes stalls for as long as it is polled.
pub(crate) async fn run(admin: Admin, broker: Arc<Broker>) {
    let mut noted = Noted::new();
    loop {
        tokio::time::sleep(INTERVAL).await;
        let admin = admin.clone();
        let broker = Arc::clone(&broker);
        let reviewed = tokio::task::spawn_blocking(move || review(&admin, &broker, noted));
        noted = reviewed.await.unwrap_or_default();
    }
}

fn review(admin: &Admin, broker: &Broker, mut before: Noted) -> Noted {
    let note =
        |group: &str, event| broker.group(|groups, topics, now| ((), groups.note(now, topics, group, event)));
    let mut noted = Noted::new();
    for group in suspects(admin, broker) {
        let mut known = before.remove(&group).unwrap_or_default();
        let stalls = stalls_of(admin, broker, &group);
        let place = |stall: &Stall| (stall.topic.clone(), stall.partition, stall.offset);
        for stall in stalls.iter().filter(|stall| !known.contains(&place(stall))) {
            note(&group, event_of(stall));
        }
        // A stall is not reported for a while after its record has changed owners.
        if !stalls.is_empty() {
            known = stalls.iter().map(place).collect();
        }
        if !known.is_empty() {
            noted.insert(group, known);
        }
    }
    for group in before.keys() {
        if broker.with(|core| core.node().groups().has_members(group)) {
            note(
                group,
                Event::new(EventKind::Stall, "the group is no longer stalled there"),
            );
        }
    }
    noted
}

/// Returns the groups with a history in which a position has stood for a while.
fn suspects(admin: &Admin, broker: &Broker) -> Vec<String> {
    let mut suspects = Vec::new();
    let mut after = Unbounded;
    broker.in_paced_portions(|core| {
        let groups = core.node().groups().histories().range((after.clone(), Unbounded));
        for (done, (group, _)) in groups.enumerate() {
            if admin.monitor().suspects(group) {
                suspects.push(group.clone());
            }
            if broker.ends_portion(done) {
                after = Excluded(group.clone());
                return ControlFlow::Continue(());
            }
        }
        ControlFlow::Break(())
    });
    suspects
}

fn stalls_of(admin: &Admin, broker: &Broker, group: &str) -> Vec<Stall> {
    let snapshot = broker
        .look_at(group, &Counted::default())
        .map(|(snapshot, _)| snapshot);
    let mut stalls = broker.with(|core| admin.monitor().stalls(core.node(), group, snapshot.as_ref()));
    stalls.truncate(STALLS_MAX);
    stalls
}

fn event_of(stall: &Stall) -> Event {
    let Stall {
        topic,
        partition,
        offset,
        ..
    } = stall;
    let owner = stall
        .member
        .as_ref()
        .map_or_else(String::new, |member| format!("; its owner is {member}"));
    let seconds = stall.waited_ms / 1_000;
    let text =
        format!("offset {offset} of {topic}-{partition} has waited for a commit for {seconds} s{owner}");
    let mut event = Event::of_topic(EventKind::Stall, topic, &text);
    event.member = stall.member.clone().unwrap_or_default();
    event
}
