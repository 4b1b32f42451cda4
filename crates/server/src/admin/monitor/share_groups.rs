//! The sample of a share group: its members, its unfinished records, and the age of the first.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::hash::BuildHasher;
use std::num::NonZeroI64;

use anabranch_core::meta::Resource;
use anabranch_core::share::Order;

use super::components::{Component, ComponentLag};
use super::history::GroupSample;
use super::share_demand::DemandSample;
use super::{Monitor, is_old};
use crate::broker::{Broker, ShareView, unread};

/// Returns `group.share.max.size`.
pub(super) fn members_max(broker: &Broker) -> usize {
    let entries = broker.with(|core| core.node().describe_configs(&Resource::Broker, None));
    let entry = entries
        .into_iter()
        .flatten()
        .find(|entry| entry.name == "group.share.max.size");
    entry
        .and_then(|entry| entry.value?.parse().ok())
        .unwrap_or(usize::MAX)
}

/// Sums up a share group for the estimate of its desired members.
pub(super) fn demand(broker: &Broker, group: &ShareView, at_ms: u64, members_max: usize) -> DemandSample {
    let partitions = || group.partitions.iter().map(|(_, one)| one);
    let holders = || {
        broker.with(|core| {
            let found = core.node().shares().groups().get(&group.id);
            let ids = found
                .into_iter()
                .flat_map(|found| partitions().flat_map(|one| found.holders(one.view.key).into_keys()));
            BTreeSet::from_iter(ids).len()
        })
    };
    // In key order, a member without a record shows that no further key is free.
    let is_saturated = group.settings.order == Order::Key && holders() < group.members;
    DemandSample {
        at_ms,
        partitions: group.partitions.len(),
        end: partitions().map(|one| one.view.end).fold(0, i64::saturating_add),
        lag: partitions().map(|one| one.lag).fold(0, u64::saturating_add),
        members: group.members,
        room: if is_saturated { group.members } else { members_max },
    }
}

impl Monitor {
    /// Reads batches that are not in memory only for the longest backlog of a topic. May block.
    pub(super) fn sample_share_group(
        &self,
        broker: &Broker,
        mut group: ShareView,
        may_read: &mut impl FnMut() -> bool,
    ) -> GroupSample {
        let mut sample = GroupSample::default();
        broker.with(|core| {
            let members = core
                .node()
                .shares()
                .groups()
                .get(&group.id)
                .into_iter()
                .flat_map(|found| found.members().keys());
            sample
                .members
                .extend(members.map(|id| self.member_hasher.hash_one(id)));
        });
        group
            .partitions
            .sort_by_key(|(_, one)| Reverse(one.view.end - one.start));
        for (name, one) in group.partitions.into_iter().filter(|(_, one)| one.lag > 0) {
            let topic = sample.topics.entry(name).or_default();
            topic.records = topic.records.saturating_add(one.lag);
            let read =
                |may_wait| unread::oldest(broker, one.view.log, one.start, one.view.end, may_wait).header();
            let header =
                read(false).or_else(|| (topic.oldest_ms.is_none() && may_read()).then(|| read(true))?);
            let time_ms = header.and_then(|header| NonZeroI64::new(header.max_timestamp.max(0)));
            topic.oldest_ms = topic.oldest_ms.into_iter().chain(time_ms).min();
        }
        let now_ms = broker.clock.now().wall_ms;
        sample
            .components
            .extend(sample.topics.iter().map(|(name, topic)| {
                let lag = ComponentLag {
                    records: topic.records,
                    is_old: topic
                        .oldest_ms
                        .is_none_or(|time_ms| is_old(time_ms.get(), now_ms)),
                    slots: 0,
                };
                (name.clone(), [(Component::Waiting, lag)].into())
            }));
        sample
    }
}
