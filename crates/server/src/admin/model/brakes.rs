//! The brakes of a consumer group: a suspension, a rate limit, and the most members of a partition.

use serde::{Deserialize, Deserializer, Serialize};

/// The brakes that are set on a group, and how far they have taken effect.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct GroupBrakes {
    /// Id of the group.
    pub group: String,
    /// Whether its members are to have nothing assigned.
    pub suspended: bool,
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
}

impl GroupBrakes {
    /// Returns why a suspended group has not stopped, as a clause.
    pub fn why_not_stopped(&self) -> String {
        match self.obstacle.as_ref().or(self.waits_for.as_ref()) {
            Some(why) => why.clone(),
            None => "the node has yet to lock it in Kafka".to_owned(),
        }
    }
}

/// The response to a pause of the planner, or to its end. It can be read as [`super::Decisions`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlannerSwitch {
    /// Empty: the planner decides in its next round.
    pub decisions: Vec<super::Decision>,
    /// Whether the group is suspended, which neither request changes.
    #[serde(default)]
    pub suspended: bool,
}

/// Changes the limits of a group. A field that is absent keeps its limit, and `null` removes it.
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
