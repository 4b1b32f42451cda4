//! Dead letters of consumer groups.

use anabranch_core::group::elastic::FailingState;

use super::row::{Family, Value, level, rows};
use crate::broker::Broker;

rows! {
    LETTERS: Counter "anabranch_group_dead_letters_total" ["consumergroup"] "Dead letters that were written for a consumer group";
    BLOCKED: Gauge "anabranch_group_dead_letters_blocked" ["consumergroup"] "Failing records that are not moved to the dead-letter topic, because of an error or because most records fail";
}

pub(super) fn families(broker: &Broker) -> Vec<Family> {
    let (mut letters, mut blocked) = (Vec::new(), Vec::new());
    broker.with(|core| {
        let groups = core.node().groups();
        for (group, total) in groups.letter_totals() {
            let mut failing = groups.failing_records(group);
            failing.retain(|one| one.error.is_some() || one.state == FailingState::Suspended);
            letters.push((vec![group.to_owned()], Value::Count(total)));
            blocked.push((vec![group.to_owned()], level(failing.len())));
        }
    });
    vec![LETTERS.with(letters), BLOCKED.with(blocked)]
}
