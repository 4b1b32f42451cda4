//! Describes many groups, and reads their offsets, with a few requests to each coordinator.
//!
//! A group for which that fails is asked for alone, with the usual retries and errors. That also serves brokers
//! before Kafka 3.0, which take only one group in a request.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_client::Route;
use anabranch_wire::ErrorCode;
use anabranch_wire::msg::offset_fetch::OffsetFetchRequestGroup;
use anabranch_wire::msg::{
    ConsumerGroupDescribeRequest, DescribeGroupsRequest, FindCoordinatorRequest, OffsetFetchRequest,
    ShareGroupDescribeRequest,
};

use super::groups::{classic_group, consumer_group};
use super::{Admin, GroupDescription, PartitionOffset, PerName};
use crate::failure::Outcome;

const GROUPS_PER_REQUEST: usize = 250;

impl Admin {
    /// Returns the groups of each request, with the id of their coordinator.
    fn by_coordinator(&self, groups: &[String]) -> Vec<(i32, Vec<String>)> {
        let mut nodes: BTreeMap<i32, Vec<String>> = BTreeMap::new();
        for some in groups.chunks(GROUPS_PER_REQUEST) {
            let request = FindCoordinatorRequest {
                coordinator_keys: some.to_vec(),
                ..Default::default()
            };
            let Ok(Ok(found)) = self.call(Route::Any, 4..=6, &request, |_| 0) else {
                break;
            };
            for one in found.coordinators.into_iter().filter(|one| one.error_code == 0) {
                nodes.entry(one.node_id).or_default().push(one.key);
            }
        }
        nodes
            .iter()
            .flat_map(|(node, ids)| ids.chunks(GROUPS_PER_REQUEST).map(|some| (*node, some.to_vec())))
            .collect()
    }

    /// Describes groups like [`Admin::describe_groups`], but may leave out their coordinators.
    pub(crate) fn describe_many(&self, groups: &[String]) -> Outcome<PerName<GroupDescription>> {
        let not_found = ErrorCode::GroupIdNotFound.code();
        let mut found = BTreeMap::new();
        for (node, mut ids) in self.by_coordinator(groups) {
            let request = ConsumerGroupDescribeRequest {
                group_ids: ids.clone(),
                ..Default::default()
            };
            let mut of_other_kinds = BTreeSet::new();
            if let Ok(Ok(got)) = self.call(Route::Node(node), 0..=1, &request, |_| 0) {
                let unknown = got.groups.iter().filter(|group| group.error_code == not_found);
                of_other_kinds.extend(unknown.map(|group| group.group_id.clone()));
                found.extend(
                    got.groups
                        .into_iter()
                        .flat_map(consumer_group)
                        .map(|one| (one.group.clone(), one)),
                );
            }
            ids.retain(|id| !found.contains_key(id));
            let request = DescribeGroupsRequest {
                groups: ids,
                ..Default::default()
            };
            let mut dead = BTreeMap::new();
            if let Ok(Ok(got)) = self.call(Route::Node(node), 0..=5, &request, |_| 0) {
                for group in got.groups.into_iter().flat_map(classic_group) {
                    // A group of the consumer protocol is reported as dead here, and so is a share group.
                    if group.state != "Dead" {
                        found.insert(group.group.clone(), group);
                    } else if of_other_kinds.contains(&group.group) {
                        dead.insert(group.group.clone(), group);
                    }
                }
            }
            let request = ShareGroupDescribeRequest {
                group_ids: dead.keys().cloned().collect(),
                ..Default::default()
            };
            if !dead.is_empty()
                && let Ok(Ok(got)) = self.call(Route::Node(node), 1..=1, &request, |_| 0)
            {
                let absent = got.groups.iter().filter(|group| group.error_code == not_found);
                found.extend(absent.filter_map(|group| dead.remove_entry(&group.group_id)));
            }
        }
        let mut all = Vec::new();
        for id in groups {
            match found.remove(id) {
                Some(description) => all.push((id.clone(), Ok(description))),
                None => all.extend(self.describe_groups(std::slice::from_ref(id))?),
            }
        }
        Ok(all)
    }

    /// Returns the committed offsets of each group, in the order of `groups`.
    pub(crate) fn committed_many(&self, groups: &[String]) -> Outcome<PerName<Vec<PartitionOffset>>> {
        let mut found = BTreeMap::new();
        for (node, ids) in self.by_coordinator(groups) {
            let whole = |group_id| OffsetFetchRequestGroup {
                group_id,
                topics: None,
                ..Default::default()
            };
            let request = OffsetFetchRequest {
                groups: ids.into_iter().map(whole).collect(),
                ..Default::default()
            };
            let Ok(Ok(got)) = self.call(Route::Node(node), 8..=9, &request, |_| 0) else {
                continue;
            };
            for group in got.groups.into_iter().filter(|group| group.error_code == 0) {
                let offsets = group.topics.iter().flat_map(|topic| {
                    topic.partitions.iter().map(|one| {
                        PartitionOffset::new(
                            &topic.name,
                            one.partition_index,
                            one.committed_offset,
                            one.error_code,
                        )
                    })
                });
                found.insert(group.group_id, Vec::from_iter(offsets));
            }
        }
        let offsets = |id: &String| match found.remove(id) {
            Some(offsets) => Ok((id.clone(), Ok(offsets))),
            None => Ok((id.clone(), self.committed(id)?)),
        };
        groups.iter().map(offsets).collect()
    }
}
