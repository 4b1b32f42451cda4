//! What the HTTP API shows of a deployment, and of the groups and offsets that only Kafka has.

use std::collections::BTreeSet;
use std::time::Duration;

use anabranch_client::Address;
use anabranch_core::ids::LogId;
use anabranch_upstream::nodes::{Node, Placement};
use anabranch_upstream::shard::topics;
use anabranch_upstream::{Failure, Membership, placeholder};
use anabranch_wire::ErrorCode;

use super::{RESERVED_PREFIX, Shard};
use crate::admin::model::{Cluster, ClusterKnot, ClusterNode, ClusterShard};
use crate::broker::backend::{KafkaGroup, KafkaOffsets};

/// How long a response waits for Kafka's offsets.
const WAIT_MAX: Duration = Duration::from_secs(2);

fn address((host, port): &(String, u16), shard: u16) -> String {
    let (host, port) = (host.clone(), port.saturating_add(shard));
    Address { host, port }.to_string()
}

pub(super) fn shard_of(placement: &Placement, shard: u16) -> ClusterShard {
    let owner = placement.owner(shard);
    ClusterShard {
        shard,
        owner: owner.map(|owner| owner.id),
        kafka: owner.and_then(|owner| Some(address(owner.listeners.first()?, shard))),
        http: owner.and_then(|owner| Some(address(owner.http.as_ref()?, shard))),
        ..ClusterShard::default()
    }
}

fn node_of(placement: &Placement, node: &Node) -> ClusterNode {
    let owned = (0..).zip(&placement.owners).filter(|(_, id)| **id == node.id);
    ClusterNode {
        id: node.id,
        kafka: (node.listeners.first()).map_or_else(String::new, |first| address(first, 0)),
        http: node.http.as_ref().map(|http| address(http, 0)),
        shards: owned.map(|(shard, _)| shard).collect(),
        ..ClusterNode::default()
    }
}

/// Describes the deployment by the last assignment that this node has received.
pub(crate) fn cluster(shard: &Shard) -> Cluster {
    let (config, placement) = (&shard.node.config, &shard.node.view.borrow().placement.clone());
    let mut shown = Cluster {
        upstream: config.bootstrap.iter().map(Address::to_string).collect(),
        name: config.name.clone(),
        node_id: shard.node.id,
        shard: shard.settings.index,
        role: if shard.is_owner { "owner" } else { "standby" }.to_owned(),
        nodes: Vec::from_iter(placement.nodes.iter().map(|node| node_of(placement, node))),
        shards: Vec::from_iter((0..config.shards).map(|index| shard_of(placement, index))),
        knot: None,
    };
    if let Some(routes) = shard.node.directory().map(|directory| directory.routes()) {
        shown.shard = routes.shard_at(shard.node.id).unwrap_or(0);
        for node in &mut shown.nodes {
            node.shards = Vec::from_iter(routes.shard_at(node.id));
            let hindrance = routes.hindrance(node.id);
            (node.hindrance, node.reason) = hindrance
                .map(|one| (one.cause.name().to_owned(), one.text.clone()))
                .unzip();
        }
        shown.knot = routes.knot().map(|knot| ClusterKnot {
            node: knot.node,
            percent: knot.percent,
            topics: knot.topics.into_iter().collect(),
            groups: knot.groups.into_iter().collect(),
        });
        shown.shards = Vec::from_iter(routes.shards().into_iter().map(|one| {
            let owner = shown.nodes.iter().find(|node| Some(node.id) == one.owner);
            ClusterShard {
                shard: one.shard,
                owner: one.owner,
                kafka: owner.map(|node| node.kafka.clone()),
                http: owner.and_then(|node| node.http.clone()),
                standby: one.standby,
                topics: Some(one.topics),
                groups: Some(one.groups),
                bytes_per_second: Some(one.bytes_per_second),
            }
        }));
    }
    if let Some(reason) = shard.node.absence.borrow().clone() {
        shown.nodes.push(ClusterNode {
            hindrance: Some("unwritable".to_owned()),
            reason: Some(reason),
            ..node_of(placement, &shard.node.announced)
        });
        shown.nodes.sort_by_key(|node| node.id);
    }
    shown
}

/// Returns the offsets that a group has in Kafka and not here, and updates the bounds of their logs. They are empty
/// for a group that does not use this shard: not every user of the HTTP port may see Kafka's other groups.
///
/// # Errors
/// Why the offsets of a group without members are not known.
pub(crate) async fn kafka_offsets(shard: &Shard, group: &str) -> Result<KafkaOffsets, String> {
    let broker = &shard.host.0;
    let (lacks_offsets, has_members) = broker.with(|core| {
        let groups = core.node().groups();
        let has_members = groups.has_members(group);
        let lacks_offsets = groups.groups().get(group).map(|state| {
            let topics = BTreeSet::from_iter(state.cursors.keys().map(|(topic, _)| *topic));
            let topics = topics.into_iter().filter_map(|id| core.node().topic_by_id(id));
            let partitions: usize = topics.map(|topic| topic.logs.len()).sum();
            !has_members || state.cursors.len() < partitions.max(1)
        });
        (lacks_offsets, has_members)
    });
    if !lacks_offsets.unwrap_or_else(|| shard.has_stopped(group)) {
        return Ok(KafkaOffsets::new());
    }
    match in_time(committed(shard, group, &|_| true)).await {
        Ok(offsets) => Ok(offsets.unwrap_or_default()),
        // The members and their splits are worth showing without them.
        Err(_) if has_members => Ok(KafkaOffsets::new()),
        Err(why) => Err(format!("the group's offsets in Kafka are not known: {why}")),
    }
}

/// Describes a group in Kafka, with its offsets in the wanted topics; `None` if it has neither members nor offsets.
///
/// # Errors
/// Why that is not known.
pub(super) async fn kafka_group(
    shard: &Shard,
    group: &str,
    is_wanted: &(dyn Fn(&str) -> bool + Sync),
) -> Result<Option<KafkaGroup>, String> {
    // Kafka's protocol cannot carry a longer id.
    if group.starts_with(RESERVED_PREFIX) || i16::try_from(group.len()).is_err() {
        return Ok(None);
    }
    let asked = async {
        let own_name = shard.settings.placeholder_name();
        let membership = Membership::of(&shard.node.cluster, group, &own_name).await?;
        let offsets = match committed(shard, group, is_wanted).await {
            Err(Failure::Rejected(ErrorCode::GroupIdNotFound)) => None,
            offsets => offsets?,
        };
        Ok((membership.members > 0 || offsets.is_some()).then(|| KafkaGroup {
            state: membership.state,
            members: membership.members,
            whereabouts: membership.whereabouts,
            offsets: offsets.unwrap_or_default(),
        }))
    };
    let described = in_time(asked).await;
    described.map_err(|why| format!("Kafka has not described group {group:?} to the node: {why}"))
}

async fn in_time<T>(asked: impl Future<Output = Result<T, Failure>>) -> Result<T, String> {
    let late = |_| format!("no response within {} s", WAIT_MAX.as_secs());
    let response = tokio::time::timeout(WAIT_MAX, asked).await.map_err(late)?;
    response.map_err(|failure| failure.to_string())
}

/// Returns a group's offsets in Kafka, in the partitions of the wanted topics that have no cursor here. Adopts those
/// topics, and updates their bounds. `None`: the group has no offset in any topic.
async fn committed(
    shard: &Shard,
    group: &str,
    is_wanted: &(dyn Fn(&str) -> bool + Sync),
) -> Result<Option<KafkaOffsets>, Failure> {
    let mut committed = placeholder::committed(&shard.node.cluster, group, None, false).await?;
    if committed.is_empty() {
        return Ok(None);
    }
    committed.retain(|name, _| is_wanted(name));
    let missing = topics::missing(shard, committed.keys().map(String::as_str));
    topics::adopt(shard, &missing).await?;
    let mut offsets = KafkaOffsets::new();
    let mut logs = Vec::<LogId>::new();
    shard.host.0.with(|core| {
        let node = core.node();
        for (name, partitions) in &committed {
            let Some(topic) = node.topic_by_name(name) else {
                continue;
            };
            for fetched in partitions.values().filter(|fetched| fetched.offset >= 0) {
                let key = (topic.id, fetched.partition);
                if let Some(log) = topic.log(fetched.partition)
                    && node.groups().cursor_of(group, key).is_none()
                {
                    offsets.insert(key, fetched.offset);
                    logs.push(log);
                }
            }
        }
    });
    shard.logs.refresh(&logs).await;
    Ok(Some(offsets))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shard_is_shown_with_its_owner_and_its_own_ports() {
        let node = |id, host: &str, http: Option<u16>| Node {
            id,
            listeners: vec![(host.to_owned(), 9092)],
            http: http.map(|port| (host.to_owned(), port)),
            shards: 3,
        };
        let placement = Placement {
            nodes: vec![node(1, "a", None), node(2, "::1", Some(9200))],
            owners: vec![1, 2, -1],
        };
        let shown = [0, 1, 2].map(|shard| {
            let shown = shard_of(&placement, shard);
            (shown.owner, shown.kafka, shown.http)
        });
        let text = |text: &str| Some(text.to_owned());
        assert_eq!(shown[0], (Some(1), text("a:9092"), None));
        assert_eq!(shown[1], (Some(2), text("[::1]:9093"), text("[::1]:9201")));
        assert_eq!(shown[2], (None, None, None));
        assert_eq!(node_of(&placement, &placement.nodes[1]).shards, [1]);
    }
}
