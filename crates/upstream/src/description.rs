//! Who is in a group in Kafka, in any group protocol.

use anabranch_client::ErrorKind;
use anabranch_core::ids::TopicId;
use anabranch_wire::ErrorCode;
use anabranch_wire::msg::leave_group::MemberIdentity;
use anabranch_wire::msg::{
    ConsumerGroupDescribeRequest, DescribeGroupsRequest, LeaveGroupRequest, StreamsGroupDescribeRequest,
};

use crate::Failure;
use crate::apis;
use crate::cluster::{Cluster, TIMEOUT, Target};
use crate::placeholder::Occupants;

/// What the names of all placeholders begin with.
pub(crate) const PLACEHOLDER_PREFIX: &str = "anabranch-";

pub(crate) struct DescribedMember {
    pub(crate) id: String,
    pub(crate) instance: Option<String>,
    /// Empty except in the consumer protocol.
    pub(crate) assignment: Vec<(TopicId, Vec<i32>)>,
}

/// A group as its coordinator describes it. One that does not exist has no members.
#[derive(Default)]
pub(crate) struct Description {
    /// The assignor of a classic group, which may be empty during a rebalance. `None` in the other protocols.
    pub(crate) protocol: Option<String>,
    /// Its state under Kafka's names.
    pub(crate) state: String,
    pub(crate) members: Vec<DescribedMember>,
}

/// Returns whether Kafka lacks an API, or has it turned off.
pub(crate) fn is_unsupported(failure: &Failure) -> bool {
    match failure {
        Failure::NotSent(error) => matches!(error.kind, ErrorKind::Unsupported(_)),
        other => *other == Failure::Rejected(ErrorCode::UnsupportedVersion),
    }
}

impl Description {
    pub(crate) async fn of(cluster: &Cluster, group: &str) -> Result<Self, Failure> {
        if let Some(classic) = Self::of_classic(cluster, group).await? {
            return Ok(classic);
        }
        let described = match Self::of_consumers(cluster, group).await {
            Ok(consumers) if consumers.members.is_empty() => Self::of_streams(cluster, group).await,
            described => described,
        };
        match described {
            Err(failure) if is_unsupported(&failure) => Ok(Self::default()),
            described => described,
        }
    }

    /// Returns `None` unless the group is one of the classic protocol, as every locked group is.
    pub(crate) async fn of_classic(cluster: &Cluster, group: &str) -> Result<Option<Self>, Failure> {
        let request = DescribeGroupsRequest {
            groups: vec![group.to_owned()],
            ..Default::default()
        };
        let mut response = cluster
            .call(Target::Group(group), apis::DESCRIBE_GROUPS, &request, TIMEOUT)
            .await?;
        let found = response.groups.pop().unwrap_or_default();
        cluster.check(Target::Group(group), found.error_code)?;
        // DescribeGroups calls a group of the consumer protocol (KIP-848) dead.
        if found.members.is_empty() && found.group_state != "Empty" {
            return Ok(None);
        }
        let members = found.members.into_iter().map(|one| DescribedMember {
            id: one.member_id,
            instance: one.group_instance_id,
            assignment: Vec::new(),
        });
        Ok(Some(Self {
            protocol: Some(found.protocol_data),
            state: found.group_state,
            members: members.collect(),
        }))
    }

    /// Describes a group of the consumer protocol. A classic group has no members in the result.
    pub(crate) async fn of_consumers(cluster: &Cluster, group: &str) -> Result<Self, Failure> {
        let request = ConsumerGroupDescribeRequest {
            group_ids: vec![group.to_owned()],
            ..Default::default()
        };
        let mut response = cluster
            .call(Target::Group(group), 0..=1, &request, TIMEOUT)
            .await?;
        let found = response.groups.pop().unwrap_or_default();
        if found.error_code != ErrorCode::GroupIdNotFound.code() {
            cluster.check(Target::Group(group), found.error_code)?;
        }
        let members = found.members.into_iter().map(|one| {
            let topics = one.assignment.topic_partitions.into_iter();
            DescribedMember {
                id: one.member_id,
                instance: one.instance_id,
                assignment: Vec::from_iter(topics.map(|topic| (TopicId(topic.topic_id), topic.partitions))),
            }
        });
        Ok(Self {
            protocol: None,
            state: found.group_state,
            members: members.collect(),
        })
    }

    /// Describes a group of the streams protocol. Any other group has no members in the result.
    async fn of_streams(cluster: &Cluster, group: &str) -> Result<Self, Failure> {
        let request = StreamsGroupDescribeRequest {
            group_ids: vec![group.to_owned()],
            ..Default::default()
        };
        let mut response = cluster
            .call(Target::Group(group), 0..=0, &request, TIMEOUT)
            .await?;
        let found = response.groups.pop().unwrap_or_default();
        if found.error_code != ErrorCode::GroupIdNotFound.code() {
            cluster.check(Target::Group(group), found.error_code)?;
        }
        let members = found.members.into_iter().map(|member| DescribedMember {
            id: member.member_id,
            instance: member.instance_id,
            assignment: Vec::new(),
        });
        Ok(Self {
            protocol: None,
            state: found.group_state,
            members: members.collect(),
        })
    }

    pub(crate) fn is_stable(&self) -> bool {
        self.state == "Stable"
    }

    /// Returns the placeholder that locks the group, with its name. Other members get no assignment beside it.
    pub(crate) fn placeholder(&self) -> Option<(&str, &DescribedMember)> {
        let protocol = self.protocol.as_deref()?;
        self.members.iter().find_map(|member| {
            let name = member.instance.as_deref()?;
            let is_joining = !self.is_stable() && parse_placeholder(name).is_some();
            (name == protocol || is_joining).then_some((name, member))
        })
    }

    /// Returns the placeholder with this name, if it locks the group.
    pub(crate) fn locked_by(&self, name: &str) -> Option<&DescribedMember> {
        self.protocol.as_ref()?;
        self.members
            .iter()
            .find(|member| member.instance.as_deref() == Some(name))
    }

    pub(crate) fn occupants(&self, own_name: &str) -> Occupants {
        match (self.placeholder(), self.members.len()) {
            _ if self.locked_by(own_name).is_some() => Occupants::Placeholder,
            (Some((name, _)), _) => {
                Occupants::Others(format!("it is in use at {}", anabranch_client::printable(name)))
            }
            (None, 0) => Occupants::None,
            (None, count) => Occupants::Others(direct_members(count)),
        }
    }
}

/// Who is in a group in Kafka, for an operator.
#[derive(Debug)]
pub struct Membership {
    /// The group's state under Kafka's names. One that does not exist is `Empty`.
    pub state: String,
    /// The number of its members; 0 if this shard's placeholder locks it.
    pub members: usize,
    /// Where they are, as a clause; `None` without members.
    pub whereabouts: Option<String>,
}

impl Membership {
    /// Asks the group's coordinator. `own_name` is the name of this shard's placeholder.
    ///
    /// # Errors
    /// [`Failure`]
    pub async fn of(cluster: &Cluster, group: &str, own_name: &str) -> Result<Self, Failure> {
        let found = Description::of(cluster, group).await?;
        let whereabouts = match found.occupants(own_name) {
            Occupants::Others(clause) => Some(clause),
            Occupants::None | Occupants::Placeholder => None,
        };
        let members = whereabouts.as_ref().map_or(0, |_| found.members.len());
        Ok(Self {
            state: if members == 0 {
                "Empty".to_owned()
            } else {
                found.state
            },
            members,
            whereabouts,
        })
    }
}

pub(crate) fn direct_members(count: usize) -> String {
    let verb = if count == 1 { "is" } else { "are" };
    format!("{count} of its members {verb} connected to Kafka directly")
}

/// Returns the deployment and the shard in a placeholder's name.
pub(crate) fn parse_placeholder(name: &str) -> Option<(&str, u16)> {
    let (deployment, shard) = name.strip_prefix(PLACEHOLDER_PREFIX)?.rsplit_once('-')?;
    Some((deployment, shard.parse().ok()?))
}

/// Removes members from a classic group. They are named by id, so that no successor of a static member is removed.
pub(crate) async fn remove(
    cluster: &Cluster,
    group: &str,
    members: &[&DescribedMember],
) -> Result<(), Failure> {
    if members.is_empty() {
        return Ok(());
    }
    let members = members.iter().map(|member| MemberIdentity {
        member_id: member.id.clone(),
        group_instance_id: member.instance.clone(),
        reason: None,
    });
    let request = LeaveGroupRequest {
        group_id: group.to_owned(),
        members: members.collect(),
        ..Default::default()
    };
    let response = cluster
        .call(Target::Group(group), 3..=5, &request, TIMEOUT)
        .await?;
    cluster.check(Target::Group(group), response.error_code)?;
    let codes = response.members.iter().map(|member| member.error_code);
    codes
        .filter(|code| *code != ErrorCode::UnknownMemberId.code())
        .try_for_each(Failure::check)
}
