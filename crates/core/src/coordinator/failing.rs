//! Keys at which the members of a group keep failing. `elastic::failing` has the rules.

use super::Coordinator;
use super::pauses::Initiator;
use crate::elastic::Snapshot;
use crate::elastic::control::Policy;
use crate::elastic::failing::{Delivered, FailingKey, RoundSources};
use crate::elastic::gate::Authority;
use crate::elastic::ownership::KeysAside;
use crate::group::history::EventKind;
use crate::group::hooks::Rebalance;
use crate::group::model::{GroupEdit, TopicPartition};
use crate::group::step::Step;
use crate::group::{Caller, Topics};
use crate::ids::Now;
use crate::slots::SlotSet;

impl Coordinator {
    /// Lists the keys at which the members of a group keep failing, the oldest first.
    pub fn failing_keys(&self, now: Now, group: &str) -> Vec<FailingKey> {
        let elastic = self.elastic();
        let group = self.model().view(group);
        elastic.failing.report(group, &elastic.ownership, now.mono_ms)
    }

    /// Returns the slots of a split partition that are set aside for failing keys. The slot of a record whose key is not
    /// known is left out: nothing lists it, so it has to show as a stall.
    pub fn failing_slots(&self, group: &str, key: TopicPartition) -> SlotSet {
        let split = self.model().view(group).split_cursor(key);
        let aside = self.elastic().ownership.keys_aside(group, key);
        let values = aside.into_iter().flat_map(KeysAside::keys);
        values
            .filter_map(|value| split?.slot_scheme().slot_of_value(value))
            .collect()
    }

    /// Notes the records of a verdict that is counted, before the response leaves.
    pub fn portion_delivered(
        &mut self,
        now: Now,
        topics: &dyn Topics,
        caller: &Caller,
        sent: &Delivered<'_>,
    ) {
        let (model, elastic) = self.inner.parts_mut();
        elastic
            .failing
            .delivered(model, topics, caller.connection, sent, now.mono_ms);
    }

    /// Decides which keys of a group are aside. Those that have recovered catch up as a key does after a brake.
    pub(super) fn review_failing_keys(&mut self, step: &mut Step<'_>, group: &str, snapshot: &Snapshot) {
        match self.policy(group) {
            Policy::ByLoad | Policy::Tenants => {}
            Policy::Deferral | Policy::Drill => return self.forget_failing_keys(group),
        }
        let others_fall_behind = self.elastic().trends.is_rising(group)
            && self.with_keys(step, group, |keys, sources| keys.is_late(sources));
        let is_short_of_time = self.elastic().failing.retriers(group).take_partitions;
        let before = self.inner.with_hooks(step, group, |elastic, group| {
            elastic
                .failing
                .hold_slow_records(group, &mut elastic.delivery, &mut elastic.ownership);
            let keys = elastic.failing.review(RoundSources {
                group: group.view(),
                topics: group.topics(),
                ownership: &elastic.ownership,
                snapshot,
                others_fall_behind,
            });
            let before = elastic.ownership.set_keys_aside(group, keys);
            for key in elastic
                .failing
                .report(group.view(), &elastic.ownership, snapshot.now.mono_ms)
            {
                let has = |keys: &KeysAside| keys.keys().any(|value| value == key.key);
                if !before.get(&key.partition).is_some_and(has)
                    && elastic
                        .ownership
                        .keys_aside(group.id, key.partition)
                        .is_some_and(has)
                {
                    note_set_aside(group, &key);
                }
            }
            before
        });
        // A member of its own for such a key would leave the others with all partitions again.
        if !is_short_of_time {
            self.with_keys(step, group, |keys, sources| keys.note_recovered(sources, &before));
        }
    }

    /// Lets the members of a group have all keys.
    pub(super) fn forget_failing_keys(&mut self, group: &str) {
        let elastic = self.elastic_mut();
        elastic.failing.forget_group(group, &mut elastic.ownership);
    }

    /// Takes the keys that wait for their turn from the members that have them.
    pub(super) fn revoke_waiting_keys(&mut self, step: &mut Step<'_>, group: &str, snapshot: &Snapshot) {
        let (model, elastic) = self.inner.parts_mut();
        let holders = elastic.ownership.holders_of_waiting_keys(model.view(group));
        if holders.is_empty() {
            return;
        }
        let permitted = elastic.control.admit(group, snapshot, Authority::Broker, holders);
        self.change_for(Initiator::Planner, step, group, |elastic, group| {
            let mut rebalance = Rebalance::NotNeeded;
            for holder in &permitted {
                rebalance |= elastic.ownership.assign_again(group, holder);
            }
            rebalance
        });
    }
}

/// Writes the record to the history and the broker's log. The key is left out, since their readers may not read the topic.
fn note_set_aside(group: &mut GroupEdit<'_, '_>, key: &FailingKey) {
    let (topic, partition) = key.partition;
    let text = format!(
        "the members keep failing at offset {} of {}-{partition}, so its key is set aside",
        key.offset,
        group.topics().by_id(topic).map_or("", |topic| topic.name),
    );
    group.note_in(EventKind::Pause, key.partition, &text);
    group.notice(text);
}
