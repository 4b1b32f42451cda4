//! Finds what would keep a group from being split, as far as Kafka shows it. Kafka does not report a member's library.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_advice::GroupLoad;
use anabranch_advice::enabling::{GroupFacts, TopicFacts};
use anabranch_core::elastic::names::is_changelog;
use anabranch_core::elastic::programs::is_connect_task;
use anabranch_core::elastic::{Sign, SignKind};
use anabranch_core::group::elastic::Reason;
use anabranch_core::group::state::{ClassicMember, Member};
use serde::Serialize;

use crate::client::{Admin, GroupDescription, GroupMember, SHARE, STREAMS};
use crate::evidence::is_off;
use crate::failure::Outcome;

/// A reason why the broker would not split a group.
#[derive(Debug, Serialize)]
pub(super) struct Obstacle {
    pub(super) text: String,
    /// Whether `anabranch group enable` lifts it.
    pub(super) lifted_by_enable: bool,
    /// The value of that command's `--accept` which it takes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) accept: Option<&'static str>,
}

/// The cluster's topics.
#[derive(Default)]
pub(super) struct Catalog {
    /// Topics that are named as Kafka Streams, Faust and Quix Streams name their changelogs.
    pub(super) changelogs: BTreeSet<String>,
    /// Whether a topic is compacted; absent if its configuration cannot be read.
    pub(super) compacted: BTreeMap<String, bool>,
    /// Topics that have `elastic.mode=off` of their own.
    off: BTreeSet<String>,
}

impl Catalog {
    /// Reads the names of all topics, and the configuration of `topics`.
    pub(super) fn read<'a>(admin: &Admin, topics: impl Iterator<Item = &'a str>) -> Outcome<Self> {
        let topics = Vec::from_iter(BTreeSet::from_iter(topics).into_iter().map(str::to_owned));
        let mut catalog = Self::default();
        for (topic, entries) in admin.topic_configs(&topics)? {
            let entries = entries.unwrap_or_default();
            catalog.off.extend(is_off(&entries).then(|| topic.clone()));
            let policy = entries.iter().find(|entry| entry.name == "cleanup.policy");
            catalog
                .compacted
                .extend(policy.map(|policy| (topic, policy.value.contains("compact"))));
        }
        let names = admin.topic_names()?.into_iter();
        catalog.changelogs = names.filter(|name| is_changelog(name)).collect();
        Ok(catalog)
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
        let lasting = lasting.into_iter().map(|text| Obstacle {
            text,
            lifted_by_enable: false,
            accept: None,
        });
        let signs = self
            .signs(&self.facts(group, load))
            .into_iter()
            .map(|sign| Obstacle {
                text: sign.text,
                lifted_by_enable: true,
                accept: Some(sign.kind.name()),
            });
        lasting.chain(signs).collect()
    }

    /// Returns whether a group is known to read a compacted topic.
    pub(super) fn has_compacted(&self, load: &GroupLoad) -> bool {
        let mut backlogs = load.readers.iter().flat_map(|reader| &reader.backlogs);
        backlogs.any(|backlog| self.compacted.get(&backlog.at.topic) == Some(&true))
    }

    /// Returns what the Kafka protocol shows of a group.
    pub(super) fn facts<'a>(&'a self, group: &'a GroupDescription, load: &'a GroupLoad) -> GroupFacts<'a> {
        let mut topics: BTreeMap<&str, TopicFacts> = BTreeMap::new();
        for backlog in load.readers.iter().flat_map(|reader| &reader.backlogs) {
            let name = backlog.at.topic.as_str();
            let topic = topics.entry(name).or_default();
            topic.partitions += 1;
            topic.is_compacted = self.compacted.get(name) == Some(&true);
            topic.is_off = self.off.contains(name);
        }
        GroupFacts {
            id: &group.group,
            topics,
            client_ids: group
                .members
                .iter()
                .map(|member| member.client_id.as_str())
                .collect(),
            assignor: &group.assignor,
            changelogs: self.changelogs.iter().map(String::as_str).collect(),
            ..GroupFacts::default()
        }
    }

    /// Lists the signs that `group enable` would find, and those that a node with this login would assume.
    pub(super) fn signs(&self, facts: &GroupFacts<'_>) -> Vec<Sign> {
        let mut signs = facts.signs();
        let unknown = facts
            .topics
            .keys()
            .find(|topic| !self.compacted.contains_key(**topic));
        signs.extend(unknown.map(|topic| Sign {
            kind: SignKind::Compacted,
            text: format!(
                "topic {topic} may be compacted: its configuration cannot be read without DescribeConfigs"
            ),
        }));
        signs
    }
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
