//! The sample of a share group: its members, its unfinished records, and the age of the first.

use std::cmp::Reverse;
use std::hash::BuildHasher;
use std::num::NonZeroI64;

use super::Monitor;
use super::history::GroupSample;
use crate::broker::{Broker, ShareView};

impl Monitor {
    /// Reads batches that are not in memory only for the longest backlog of a topic. May block.
    pub(super) fn sample_share_group(
        &self,
        broker: &Broker,
        mut group: ShareView,
        may_read: &mut impl FnMut() -> bool,
    ) -> GroupSample {
        let (mut sample, records) = (GroupSample::default(), broker.backend.records());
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
            let read = |may_wait| records.first_header(one.view.log, one.start, one.view.end, may_wait);
            let header =
                read(false).or_else(|| (topic.oldest_ms.is_none() && may_read()).then(|| read(true))?);
            let time_ms = header.and_then(|header| NonZeroI64::new(header.max_timestamp.max(0)));
            topic.oldest_ms = topic.oldest_ms.into_iter().chain(time_ms).min();
        }
        sample
    }
}
