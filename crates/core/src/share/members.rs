//! ShareGroupHeartbeat. Each member is assigned every partition of its topics, so no member waits for another.

use anabranch_wire::ErrorCode;

use super::change::Kind;
use super::{ShareSettings, Shares};
use crate::Refused;
use crate::group::Caller;
use crate::ids::TopicId;
use crate::limits::{self, reached};

const JOIN: i32 = 0;
const LEAVE: i32 = -1;

/// An empty group keeps a look-ahead of at most so many records, which keeps its lag exact.
const IDLE_RECORDS_MAX: usize = 256;

/// A member of a share group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Member {
    /// Its epoch.
    pub epoch: i32,
    /// The epoch that it has if the last response was lost.
    pub(super) previous_epoch: i32,
    /// Its client id.
    pub client_id: String,
    /// Its [`Caller::host`].
    pub host: String,
    /// Its rack.
    pub rack: Option<String>,
    /// The names that it subscribes to, ascending.
    pub topics: Vec<String>,
    /// Its topics, each with its partition count.
    pub assigned: Vec<(TopicId, i32)>,
}

/// A ShareGroupHeartbeat request.
#[derive(Clone, Debug, Default)]
pub struct Heartbeat {
    /// The group id.
    pub group: String,
    /// The member id, which the client makes.
    pub member: String,
    /// 0 joins, and -1 leaves.
    pub epoch: i32,
    /// `None`: unchanged.
    pub rack: Option<String>,
    /// `None`: unchanged.
    pub topics: Option<Vec<String>>,
}

/// The response to a [`Heartbeat`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HeartbeatResponse {
    /// The member's epoch.
    pub epoch: i32,
    /// The time until the next heartbeat.
    pub interval_ms: u64,
    /// [`Member::assigned`]; `None` if the member knows it.
    pub assigned: Option<Vec<(TopicId, i32)>>,
}

pub(super) fn invalid(message: impl Into<String>) -> Refused {
    Refused::new(ErrorCode::InvalidRequest, message)
}

pub(super) fn check_ids(group: &str, member: &str) -> Result<(), Refused> {
    if group.is_empty() || member.is_empty() {
        return Err(invalid("the group id and the member id must not be empty"));
    }
    if reached::MEMBER_ID_BYTES_MAX.when(member.len() > limits::MEMBER_ID_BYTES_MAX) {
        return Err(invalid(format!(
            "the member id has more than {} bytes",
            limits::MEMBER_ID_BYTES_MAX
        )));
    }
    check_group_id(group)
}

fn check_group_id(group: &str) -> Result<(), Refused> {
    if group.is_empty() || reached::GROUP_ID_BYTES_MAX.when(group.len() > limits::GROUP_ID_BYTES_MAX) {
        let message = format!("a group id has 1 to {} bytes", limits::GROUP_ID_BYTES_MAX);
        return Err(Refused::new(ErrorCode::InvalidGroupId, message));
    }
    Ok(())
}

impl Heartbeat {
    fn check(&self) -> Result<(), Refused> {
        check_ids(&self.group, &self.member)?;
        let bytes: usize = self
            .topics
            .iter()
            .flatten()
            .chain(&self.rack)
            .map(String::len)
            .sum();
        if reached::MEMBER_METADATA_BYTES_MAX.when(bytes > limits::MEMBER_METADATA_BYTES_MAX) {
            return Err(invalid(format!(
                "the subscription has more than {} bytes",
                limits::MEMBER_METADATA_BYTES_MAX
            )));
        }
        match self.epoch {
            epoch if epoch < LEAVE => Err(invalid(format!("{} is not a member epoch", self.epoch))),
            JOIN if self.topics.as_ref().is_none_or(Vec::is_empty) => {
                Err(invalid("the first heartbeat must name the subscribed topics"))
            }
            _ => Ok(()),
        }
    }
}

impl Shares<'_> {
    /// Handles ShareGroupHeartbeat.
    pub fn heartbeat(&mut self, caller: &Caller, request: Heartbeat) -> Result<HeartbeatResponse, Refused> {
        request.check()?;
        let Heartbeat {
            group: id,
            member: member_id,
            epoch,
            rack,
            topics,
        } = request;
        let before = self.admit(&id, &member_id, epoch)?;
        if epoch == LEAVE {
            self.remove_member(&id, member_id);
            return Ok(HeartbeatResponse {
                epoch,
                interval_ms: 0,
                assigned: None,
            });
        }
        let is_full = topics.is_some();
        let mut topics = topics.unwrap_or_else(|| before.topics.clone());
        topics.sort_unstable();
        topics.dedup();
        let existing = topics
            .iter()
            .filter_map(|name| self.context.state.topic_by_name(name));
        let mut member = Member {
            assigned: existing.map(|topic| (topic.id, topic.partitions())).collect(),
            topics,
            client_id: caller.client_id.clone(),
            host: caller.host.clone(),
            rack: rack.or_else(|| before.rack.clone()),
            ..before
        };
        if (&member.topics, &member.assigned) != (&before.topics, &before.assigned) {
            self.start_added_partitions(&id, &before, &member.assigned);
            member.previous_epoch = epoch;
            member.epoch = self.all.groups[&id].epoch.saturating_add(1);
        }
        let settings = self.settings(&id);
        let response = HeartbeatResponse {
            epoch: member.epoch,
            interval_ms: settings.heartbeat_interval_ms,
            assigned: (is_full || member.epoch != epoch).then(|| member.assigned.clone()),
        };
        self.keep_alive(&id, &member_id, &settings);
        if member != before {
            self.change(&id, Kind::Member(member_id, Box::new(member)));
        }
        Ok(response)
    }

    /// Returns the member as it was before this heartbeat; the default for a new one.
    fn admit(&mut self, id: &str, member_id: &str, epoch: i32) -> Result<Member, Refused> {
        if epoch == JOIN {
            self.ensure_group(id)?;
        }
        let group = self.all.groups.get(id);
        match group.and_then(|group| group.members.get(member_id)) {
            Some(member) if [JOIN, LEAVE, member.epoch, member.previous_epoch].contains(&epoch) => {
                Ok(member.clone())
            }
            Some(member) => {
                let message = format!("the member's epoch is {}, not {epoch}; join again", member.epoch);
                Err(Refused::new(ErrorCode::FencedMemberEpoch, message))
            }
            None if epoch == JOIN => {
                let max = self.context.broker().count("group.share.max.size") as usize;
                if reached::SHARE_MEMBERS_MAX.when(group.is_some_and(|group| group.members.len() >= max)) {
                    let message = format!(
                        "the share group has its maximum of {max} members; raise group.share.max.size"
                    );
                    return Err(Refused::new(ErrorCode::GroupMaxSizeReached, message));
                }
                Ok(Member::default())
            }
            None => Err(Refused::new(
                ErrorCode::UnknownMemberId,
                format!("{member_id:?} is not a member of share group {id:?}; join again"),
            )),
        }
    }

    /// Creates a group unless it exists.
    pub fn ensure_group(&mut self, id: &str) -> Result<(), Refused> {
        self.check_available(id)?;
        if !self.all.groups.contains_key(id) {
            self.change(id, Kind::Exists(0));
        }
        Ok(())
    }

    /// Checks that a group exists or can be created.
    pub fn check_available(&self, id: &str) -> Result<(), Refused> {
        if self.all.groups.contains_key(id) {
            return Ok(());
        }
        check_group_id(id)?;
        let others = self.context.consumer_groups;
        if others.groups().contains_key(id) || others.has_members(id) {
            let message = format!("group {id:?} is not a share group; delete it, or use another group id");
            return Err(Refused::new(ErrorCode::GroupIdNotFound, message));
        }
        if reached::GROUPS_MAX
            .when(self.all.groups.len() + others.groups().len() >= others.settings().groups_max)
        {
            return Err(Refused::new(
                ErrorCode::GroupMaxSizeReached,
                "the broker has its maximum of groups; delete some",
            ));
        }
        Ok(())
    }

    pub(super) fn keep_alive(&mut self, id: &str, member: &str, settings: &ShareSettings) {
        let until_ms = self.now.mono_ms + settings.session_timeout_ms;
        if let Some(group) = self.all.groups.get_mut(id) {
            group.expiries.insert(member.to_owned(), until_ms);
            group.deadline.lower(Some(until_ms));
            self.all.deadline.lower(Some(until_ms));
        }
    }

    pub(super) fn expire_members(&mut self, id: &str) {
        let silent = self.all.groups[id]
            .expiries
            .iter()
            .filter(|(_, until_ms)| **until_ms <= self.now.mono_ms);
        for member in Vec::from_iter(silent.map(|(member, _)| member.clone())) {
            self.remove_member(id, member);
        }
    }

    /// The member's locks stay: its last acknowledgements come over another connection, and may come later.
    fn remove_member(&mut self, id: &str, member: String) {
        self.change(id, Kind::MemberLeft(member));
        if self.all.groups[id].members.is_empty() {
            self.edit_all(
                id,
                |partition| partition.usage().records > IDLE_RECORDS_MAX,
                |edit| edit.drop_look_ahead(),
            );
        }
    }
}
