//! The brakes of a consumer group: a suspension, a rate limit, and the most members of a partition. The first two can
//! also be on a *part* of what the group reads: a key, a topic or a partition.

use std::collections::BTreeMap;

use anabranch_core::group::Brakes;
use anabranch_core::key_text;
use serde::{Deserialize, Deserializer, Serialize};

/// The brakes that are set on a group, and how far they have taken effect.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct GroupBrakes {
    /// Id of the group.
    pub group: String,
    /// Whether its members are to have nothing assigned.
    pub suspended: bool,
    /// When the suspension ends by itself, in milliseconds since 1970; absent if it does not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until_ms: Option<i64>,
    /// Whether it is suspended and no member is at work any more, so that its offsets can be reset. At a node it is
    /// also locked in Kafka.
    pub stopped: bool,
    /// The ids of the members of a suspended group that have yet to revoke their partitions.
    pub stopping_members: Vec<String>,
    /// The most records that its members get in a second together; `None` without a limit.
    pub records_per_second: Option<u64>,
    /// The most members that share a partition; `None` if the topic or the broker decides.
    pub slices_max: Option<u64>,
    /// Why the suspension or the rate limit does not hold as it should now.
    pub obstacle: Option<String>,
    /// Whether the obstacle is one of the rate limit's that a node is removing.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub limit_pending: bool,
    /// The members that keep a suspended group from stopping, in words; absent if none does.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub waits_for: Option<String>,
    /// The keys, topics and partitions that have a brake, without topics that the user may not describe.
    #[serde(default)]
    pub parts: Vec<BrakedPart>,
    /// The partitions in which all records wait for a suspended key, because they cannot be split now.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub waiting_partitions: Vec<WaitingPartition>,
    /// What the sender of a request should know about its effect, as sentences without a full stop.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
}

impl GroupBrakes {
    /// Returns a sentence for each time at which suspensions end by themselves.
    pub fn ends(&self) -> Vec<String> {
        let mut by_end = BTreeMap::<i64, Vec<String>>::new();
        let of_parts = self.parts.iter().map(|part| (part.until_ms, part.name.text()));
        for (until_ms, name) in of_parts.chain([(self.until_ms, "the group".to_owned())]) {
            if let Some(until_ms) = until_ms {
                by_end.entry(until_ms).or_default().push(name);
            }
        }
        Vec::from_iter(by_end.into_iter().map(|(until_ms, names)| {
            let end = Brakes::end_text(until_ms);
            match &names[..] {
                [only] => format!("The suspension of {only} ends at {end}."),
                all => format!("The suspensions of {} parts end at {end}.", all.len()),
            }
        }))
    }

    /// Returns why a suspended group, or a part of it, has not stopped, as a clause.
    pub fn why_not_stopped(&self, part: Option<&BrakedPart>) -> String {
        let waits_for = part.map_or(&self.waits_for, |part| &part.waits_for);
        match self.obstacle.as_ref().or(waits_for.as_ref()) {
            Some(why) => why.clone(),
            None => "the node has yet to lock the group in Kafka".to_owned(),
        }
    }
}

/// Names a key, a topic or a partition of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct PartName {
    /// A value of the group's ordering key, or else a record key: printable text, or `0x` and its bytes in hexadecimal.
    /// It applies to all topics of the group. In a response it is absent unless the user may read those.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// Name of a topic; absent for a key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub topic: Option<String>,
    /// A partition of `topic`; absent for all of them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub partition: Option<i32>,
}

impl PartName {
    /// Returns the part in words: `key "acme"`, `topic orders` or `partition orders-2`.
    pub fn text(&self) -> String {
        match (&self.key, &self.topic, self.partition) {
            (Some(key), ..) => format!("key {}", key_text::quoted(&key_text::parse(key))),
            (None, Some(topic), Some(partition)) => format!("partition {topic}-{partition}"),
            (None, Some(topic), None) => format!("topic {topic}"),
            (None, None, _) => "a key that you may not read".to_owned(),
        }
    }
}

/// One of several parts in a request.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct ListedPart {
    /// Which part it is.
    #[serde(flatten)]
    pub name: PartName,
}

/// The brakes on a key, a topic or a partition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct BrakedPart {
    /// Which part it is.
    #[serde(flatten)]
    pub name: PartName,
    /// Whether no member is to get its records.
    pub suspended: bool,
    /// When the suspension ends by itself, in milliseconds since 1970; absent if it does not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until_ms: Option<i64>,
    /// Whether it is suspended, and no member can get its records any more. At a node the group is also locked in Kafka.
    pub stopped: bool,
    /// The members that keep it from stopping, in words; absent if none does.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub waits_for: Option<String>,
    /// The most of its records that the members get in a second together; `None` without a limit.
    pub records_per_second: Option<u64>,
}

/// A partition that no member gets while a key is suspended.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct WaitingPartition {
    /// Name of the topic.
    pub topic: String,
    /// Number of the partition.
    pub partition: i32,
    /// Why it cannot be split, as a clause.
    pub reason: String,
}

/// What is to be suspended or continued: keys, topics or partitions. Without any it is the whole group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct BrakeTarget {
    /// Which part it is.
    #[serde(flatten)]
    pub part: PartName,
    /// Several parts, in place of that one. The request changes all of them or none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub parts: Option<Vec<ListedPart>>,
    /// Whether to suspend a key although no sampled record has it, or other keys would wait with it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub force: bool,
    /// After so many milliseconds the suspension ends by itself: from 1 s to 366 days. It replaces an earlier end.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub for_ms: Option<u64>,
}

/// The response to a pause of the planner, or to its end. It can be read as [`super::Decisions`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlannerSwitch {
    /// Empty: the planner decides in its next round.
    pub decisions: Vec<super::Decision>,
    /// Whether the group is suspended, which neither request changes.
    #[serde(default)]
    pub suspended: bool,
    /// Whether a key, a topic or a partition of it is suspended, which neither request changes; absent if none is.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub suspended_in_part: bool,
}

impl PlannerSwitch {
    pub(crate) fn of(brakes: &anabranch_core::group::Brakes) -> Self {
        Self {
            decisions: Vec::new(),
            suspended: brakes.is_suspended,
            suspended_in_part: brakes.suspended_parts().next().is_some(),
        }
    }
}

/// Changes the limits of a group, or the rate limit of a key, a topic or a partition. A limit that is absent stays, and
/// `null` removes it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct GroupLimits {
    /// The most records that its members get in a second together: at least 1.
    #[serde(
        default,
        deserialize_with = "present",
        skip_serializing_if = "Option::is_none"
    )]
    pub records_per_second: Option<NewLimit>,
    /// The most members that share a partition: 1 to 4,096.
    #[serde(
        default,
        deserialize_with = "present",
        skip_serializing_if = "Option::is_none"
    )]
    pub slices_max: Option<NewLimit>,
    /// The part that `records_per_second` is for.
    #[serde(flatten)]
    pub part: PartName,
    /// Several parts, in place of that one. Each gets the limit, or none does.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub parts: Option<Vec<ListedPart>>,
    /// Whether to limit a key although no sampled record has it, or other keys would be limited with it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub force: bool,
}

/// A number, or `null` for no limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct NewLimit(pub Option<u64>);

fn present<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<NewLimit>, D::Error> {
    NewLimit::deserialize(deserializer).map(Some)
}

impl GroupLimits {
    /// Returns the group settings that it changes, each with its value; `None` deletes one.
    pub fn settings(&self) -> Vec<(&'static str, Option<String>)> {
        use anabranch_core::group::Brakes;
        let limits = [
            (Brakes::RATE, self.records_per_second),
            (Brakes::SLICES_MAX, self.slices_max),
        ];
        Vec::from_iter(
            limits
                .into_iter()
                .filter_map(|(name, limit)| Some((name, limit?.0.map(|most| most.to_string())))),
        )
    }
}
