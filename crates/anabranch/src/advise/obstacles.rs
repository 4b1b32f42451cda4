//! Finds what would keep a group from being split, as far as Kafka shows it. Kafka does not report a member's library.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_advice::GroupLoad;
use anabranch_core::elastic::names::{CONNECT_PREFIX, changelog_prefixes, is_changelog};
use anabranch_core::elastic::programs::is_connect_task;
use anabranch_core::group::elastic::Reason;
use anabranch_core::group::state::{ClassicMember, Member};
use serde::Serialize;

use crate::client::{Admin, GroupDescription, GroupMember, SHARE, STREAMS};
use crate::failure::Outcome;

/// A reason why the broker would not split a group.
#[derive(Debug, Serialize)]
pub(super) struct Obstacle {
    pub(super) text: String,
    /// Whether `anabranch group enable` lifts it.
    pub(super) lifted_by_enable: bool,
}

/// The cluster's topics.
#[derive(Default)]
pub(super) struct Catalog {
    /// Topics that are named as Kafka Streams, Faust and Quix Streams name their changelogs.
    pub(super) changelogs: BTreeSet<String>,
    /// Whether a topic is compacted; absent if its configuration cannot be read.
    pub(super) compacted: BTreeMap<String, bool>,
}

impl Catalog {
    /// Reads the names of all topics, and the configuration of `topics`.
    pub(super) fn read<'a>(admin: &Admin, topics: impl Iterator<Item = &'a str>) -> Outcome<Self> {
        let topics = Vec::from_iter(BTreeSet::from_iter(topics).into_iter().map(str::to_owned));
        let compacted = admin
            .topic_configs(&topics)?
            .into_iter()
            .filter_map(|(topic, entries)| {
                let policy = entries
                    .ok()?
                    .into_iter()
                    .find(|entry| entry.name == "cleanup.policy")?;
                Some((topic, policy.value.contains("compact")))
            });
        let names = admin.topic_names()?.into_iter();
        Ok(Self {
            changelogs: names.filter(|name| is_changelog(name)).collect(),
            compacted: compacted.collect(),
        })
    }

    pub(super) fn obstacles(&self, group: &GroupDescription, load: &GroupLoad) -> Vec<Obstacle> {
        let mut lasting = Vec::from_iter(group.members.iter().find_map(|member| of_member(group, member)));
        if group.members.is_empty() && load.has_committed() {
            lasting.push(
                "it commits without having members, as Flink and consumers that use assign() do".to_owned(),
            );
        }
        if let Some(largest) = load
            .backlogs()
            .first()
            .filter(|one| one.at.topic.starts_with("__"))
        {
            lasting.push(format!("{} is an internal topic", largest.at.topic));
        }
        let backlogs = load.readers.iter().flat_map(|reader| &reader.backlogs);
        let signs = self.signs(group, backlogs.map(|one| one.at.topic.as_str()));
        let obstacle = |lifted_by_enable| {
            move |text| Obstacle {
                text,
                lifted_by_enable,
            }
        };
        lasting
            .into_iter()
            .map(obstacle(false))
            .chain(signs.into_iter().map(obstacle(true)))
            .collect()
    }

    /// Returns whether a group is known to read a compacted topic.
    pub(super) fn has_compacted(&self, load: &GroupLoad) -> bool {
        let mut backlogs = load.readers.iter().flat_map(|reader| &reader.backlogs);
        backlogs.any(|backlog| self.compacted.get(&backlog.at.topic) == Some(&true))
    }

    /// Lists the obstacles that `group enable` lifts, for a group that reads a partition of each topic in `read`.
    fn signs<'a>(&self, group: &GroupDescription, read: impl Iterator<Item = &'a str>) -> Vec<String> {
        let mut partitions: BTreeMap<&str, usize> = BTreeMap::new();
        for topic in read {
            *partitions.entry(topic).or_default() += 1;
        }
        let mut signs = Vec::new();
        for (state, words) in [
            (
                Some(&true),
                "is compacted, so members may keep state by partition",
            ),
            (
                None,
                "may be compacted: its configuration cannot be read without DescribeConfigs",
            ),
        ] {
            let topic = partitions
                .keys()
                .find(|topic| self.compacted.get(**topic) == state);
            signs.extend(topic.map(|topic| format!("topic {topic} {words}")));
        }
        let prefixes = changelog_prefixes(&group.group);
        let is_its = |name: &&String| {
            partitions.contains_key(name.as_str()) || prefixes.iter().any(|prefix| name.starts_with(prefix))
        };
        if let Some(name) = self.changelogs.iter().find(is_its) {
            signs.push(format!(
                "the changelog topic {name} suggests that members keep state by partition"
            ));
        }
        if group.group.starts_with(CONNECT_PREFIX) && !crate::programs::is_connect_sink(group) {
            signs.push(
                "its id is like that of a Kafka Connect sink, whose connector may keep offsets of its own"
                    .to_owned(),
            );
        }
        if group.assignor == "range" && BTreeSet::from_iter(partitions.values()).len() < partitions.len() {
            signs.push(
                "it reads co-partitioned topics with the range assignor, so members may join them by key"
                    .to_owned(),
            );
        }
        signs
    }
}

/// Lists the signs against a split in a group's id, its assignor, and the topics that it is assigned or has committed.
pub(crate) fn topic_signs(admin: &Admin, group: &GroupDescription) -> Outcome<Vec<String>> {
    let committed = admin
        .committed(&group.group)?
        .map_err(|error| error.failure(&format!("read the offsets of group \"{}\"", group.group)))?;
    let mut read = BTreeSet::from_iter(committed.iter().map(|one| &one.at));
    read.extend(group.members.iter().flat_map(|member| &member.assignment));
    let topics = read.iter().map(|at| at.topic.as_str());
    Ok(Catalog::read(admin, topics.clone())?.signs(group, topics))
}

/// Returns whether members of a consumer group share a partition, or a node's placeholder holds the group in Kafka.
pub(crate) fn has_moved(group: &GroupDescription) -> bool {
    let mut seen = BTreeSet::new();
    let mut assigned = group.members.iter().flat_map(|member| &member.assignment);
    group.assignor.starts_with("anabranch-") || !assigned.all(|at| seen.insert(at))
}

/// Returns whether the verdict on a group depends on how far its members are behind.
pub(super) fn is_candidate(group: &GroupDescription) -> bool {
    ![SHARE, STREAMS].contains(&group.kind.as_str())
        && !has_moved(group)
        && group
            .members
            .iter()
            .all(|member| of_member(group, member).is_none())
}

/// Applies the broker's own rules to a member's client id and assignor.
fn of_member(group: &GroupDescription, member: &GroupMember) -> Option<String> {
    if group.assignor == "stream" {
        return Some("Kafka Streams keeps state by partition".to_owned());
    }
    let is_classic = group.kind == "Classic" && !group.assignor.is_empty();
    // `group enable --connector` can admit a task of Kafka Connect, but not its assignor.
    let client_id = Some(member.client_id.clone()).filter(|id| !is_connect_task(id));
    let as_seen = Member {
        client_id: client_id.unwrap_or_default(),
        classic: is_classic.then(|| ClassicMember {
            session_timeout_ms: 0,
            protocols: vec![group.assignor.clone()],
        }),
        ..Member::default()
    };
    let why = as_seen.eligibility().err()?;
    matches!(why.reason, Reason::ClientUnfit | Reason::CustomAssignor)
        .then(|| format!("member {}: {}", member.client_id, why.text))
}
