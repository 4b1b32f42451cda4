//! Cursors of a group, besides commits: fetch, delete, expire.

mod commit;
pub(super) mod kept_offsets;
mod past_moves;
mod pending;
mod renewal;
pub(crate) mod replay;
pub(super) mod reset_fences;

use std::collections::BTreeSet;

use anabranch_wire::ErrorCode;

use crate::cursor::Cursor;
use crate::group::api::{
    Caller, FetchAnswer, FetchedOffset, InheritedOffsets, OffsetDeleteAnswer, OffsetFetch, TopicRef,
};
use crate::group::client_assigned::Phase;
use crate::group::coordinator::GroupCoordinator;
use crate::group::history::HistoryChange;
use crate::group::hooks::{Event, Hooks};
use crate::group::join::CONSUMER;
use crate::group::model::change::GroupChange;
use crate::group::protocol::Subscription;
use crate::group::step::{Effects, Step};
use crate::group::topics::{TopicView, Topics};
use crate::ids::{Now, TopicId};

impl<H: Hooks> GroupCoordinator<H> {
    /// Handles one group of an OffsetFetch, in which a partition without a cursor has its offset from `inherited`. A group
    /// that does not exist has committed nothing, which is no error.
    pub(crate) fn fetch(
        &mut self,
        now: Now,
        topics: &dyn Topics,
        caller: &Caller,
        request: &OffsetFetch,
        inherited: &InheritedOffsets,
    ) -> (Result<FetchAnswer, ErrorCode>, Effects) {
        let mut step = Step::new(now, topics);
        let mut answer = self.look_up(topics, request);
        if let Ok(response) = &mut answer {
            self.inherit(topics, request, inherited, response);
            let mut group = self.model.edit(&mut step, &request.group_id);
            self.hooks.fetch_offsets(&mut group, caller, request, response);
        }
        (answer, step.effects)
    }

    fn inherit(
        &self,
        topics: &dyn Topics,
        request: &OffsetFetch,
        inherited: &InheritedOffsets,
        response: &mut FetchAnswer,
    ) {
        let cursors = self
            .model
            .groups()
            .get(&request.group_id)
            .map(|group| &group.cursors);
        for (name, offsets) in inherited {
            let id = topics.by_name(name).map(|topic| topic.id);
            let has_cursor = |partition| {
                id.zip(cursors)
                    .is_some_and(|(id, all)| all.contains_key(&(id, partition)))
            };
            let is_topic = |topic: &TopicRef| match topic {
                TopicRef::Name(other) => other == name,
                TopicRef::Id(other) => id == Some(*other),
            };
            let lists_all = request.topics.is_none();
            if lists_all && !response.iter().any(|(topic, _)| is_topic(topic)) {
                response.push((TopicRef::Name(name.clone()), Vec::new()));
            }
            for (_, listed) in response.iter_mut().filter(|(topic, _)| is_topic(topic)) {
                let missing = |one: &&FetchedOffset| !has_cursor(one.partition);
                if lists_all {
                    listed.extend(offsets.values().filter(missing).cloned());
                    continue;
                }
                for fetched in listed {
                    if let Some(found) = offsets.get(&fetched.partition).filter(missing) {
                        *fetched = found.clone();
                    }
                }
            }
        }
    }

    fn look_up(&self, topics: &dyn Topics, request: &OffsetFetch) -> Result<FetchAnswer, ErrorCode> {
        self.check_group_id(&request.group_id)?;
        self.check_fetch(request)?;
        let group = self.model.groups().get(&request.group_id);
        let fetched = |key: (TopicId, i32)| committed(key.1, group.and_then(|group| group.cursors.get(&key)));
        if let Some(wanted) = &request.topics {
            let answer = wanted.iter().map(|(topic, partitions)| {
                let found = find(topics, topic);
                let error = match (found, topic) {
                    (None, TopicRef::Id(_)) => ErrorCode::UnknownTopicId,
                    _ => ErrorCode::None,
                };
                let partitions = partitions.iter();
                let answered = partitions.map(|&partition| match found {
                    Some(topic) => fetched((topic.id, partition)),
                    None => none_committed(partition, error),
                });
                (topic.clone(), answered.collect())
            });
            return Ok(answer.collect());
        }
        let mut answer = FetchAnswer::new();
        for key in group.into_iter().flat_map(|group| group.cursors.keys()) {
            let Some(topic) = topics.by_id(key.0) else {
                continue;
            };
            let fetched = fetched(*key);
            match answer.last_mut() {
                Some((TopicRef::Name(name), partitions)) if name == topic.name => partitions.push(fetched),
                _ => answer.push((TopicRef::Name(topic.name.to_owned()), vec![fetched])),
            }
        }
        Ok(answer)
    }

    /// Members of the consumer protocol name themselves; a stale one is told to heartbeat first. An unknown one gets
    /// the same answer: clients retry quietly and learn the truth from their heartbeat, while UNKNOWN_MEMBER_ID
    /// would reach the application. Classic members are not checked, as in Kafka's classic groups.
    fn check_fetch(&self, request: &OffsetFetch) -> Result<(), ErrorCode> {
        let named = request.member_id.as_ref().filter(|id| !id.is_empty());
        let (Some(id), Some(consumer)) = (named, self.consumer(&request.group_id)) else {
            return Ok(());
        };
        if request.member_epoch < 0 || !consumer.modern {
            return Ok(());
        }
        match consumer.members.get(id) {
            Some(state) if state.member.is_classic() || state.current.epoch == request.member_epoch => Ok(()),
            Some(_) | None => Err(ErrorCode::StaleMemberEpoch),
        }
    }

    /// Handles OffsetDelete: only what nobody in the group subscribes to can be deleted.
    pub(crate) fn delete_offsets(
        &mut self,
        now: Now,
        topics: &dyn Topics,
        group: &str,
        wanted: &[(String, Vec<i32>)],
    ) -> (Result<OffsetDeleteAnswer, ErrorCode>, Effects) {
        let mut step = Step::new(now, topics);
        let checked = self
            .check_group_id(group)
            .and_then(|()| self.may_delete_offsets(group));
        if let Err(error) = checked {
            return (Err(error), step.effects);
        }
        let mut gone = Vec::new();
        let mut answer = OffsetDeleteAnswer::new();
        for (name, partitions) in wanted {
            let found = topics.by_name(name);
            let error = match found {
                None => ErrorCode::UnknownTopicOrPartition,
                Some(topic) if self.is_subscribed(topics, group, topic) => ErrorCode::GroupSubscribedToTopic,
                Some(_) => ErrorCode::None,
            };
            if let (Some(topic), true) = (found, error.is_ok()) {
                let cursors = self.model.groups().get(group).map(|group| &group.cursors);
                let has = |partition: &i32| cursors.is_some_and(|c| c.contains_key(&(topic.id, *partition)));
                gone.extend(partitions.iter().filter(|p| has(p)).map(|p| (topic.id, *p)));
                let named: Vec<_> = partitions.iter().map(|p| (topic.id, *p)).collect();
                self.supersede_pending(&mut step, group, &named);
            }
            answer.push((
                name.clone(),
                partitions.iter().map(|partition| (*partition, error)).collect(),
            ));
        }
        if !gone.is_empty() {
            self.drop_cursors(&mut step, group, gone);
        }
        (Ok(answer), step.effects)
    }

    fn may_delete_offsets(&self, group: &str) -> Result<(), ErrorCode> {
        if self.is_barrier_occupied(group) {
            let of_consumers = self
                .barriers
                .get(group)
                .is_some_and(|barrier| barrier.protocol_type == CONSUMER);
            return if of_consumers {
                Ok(())
            } else {
                Err(ErrorCode::NonEmptyGroup)
            };
        }
        if self.model.groups().contains_key(group) {
            Ok(())
        } else {
            Err(ErrorCode::GroupIdNotFound)
        }
    }

    /// Whether a member subscribes to the topic. Of a client-led group of consumers the metadata is looked at; what
    /// cannot be read counts as subscribed to everything.
    fn is_subscribed(&mut self, topics: &dyn Topics, group: &str, topic: TopicView<'_>) -> bool {
        if let Some(barrier) = self.barriers.get(group) {
            return barrier.members.values().any(|player| {
                let first = player.seat.protocols.first();
                first.is_none_or(|(_, metadata)| {
                    Subscription::parse(metadata).map_or(true, |subscription| {
                        subscription.topics.iter().any(|name| name == topic.name)
                    })
                })
            });
        }
        let Some(consumer) = self.model.groups().get(group).and_then(|group| group.consumer()) else {
            return false;
        };
        consumer.members.values().any(|state| {
            self.regexes
                .resolve(&state.member, topics, &self.settings)
                .contains(&topic.id)
        })
    }

    /// Handles DeleteGroups for one group.
    pub(crate) fn delete_group(
        &mut self,
        now: Now,
        topics: &dyn Topics,
        group: &str,
    ) -> (ErrorCode, Effects) {
        let mut step = Step::new(now, topics);
        let error = match self.check_group_id(group) {
            Err(error) => error,
            Ok(()) if self.has_members(group) => ErrorCode::NonEmptyGroup,
            Ok(()) if !self.model.groups().contains_key(group) => ErrorCode::GroupIdNotFound,
            Ok(()) => {
                self.timers.cancel_group(group);
                let all: Vec<_> = self
                    .model
                    .groups()
                    .get(group)
                    .into_iter()
                    .flat_map(|g| g.cursors.keys())
                    .copied()
                    .collect();
                self.emit(&mut step, group, Event::DeletingOffsets(&all));
                self.record(
                    &mut step,
                    GroupChange::Gone {
                        group: group.to_owned(),
                    },
                );
                ErrorCode::None
            }
        };
        if error != ErrorCode::NonEmptyGroup && self.model.histories().contains_key(group) {
            self.model
                .edit(&mut step, group)
                .change_history(HistoryChange::Delete);
        }
        (error, step.effects)
    }

    pub(crate) fn has_members(&self, group: &str) -> bool {
        self.is_barrier_occupied(group)
            || self
                .consumer(group)
                .is_some_and(|consumer| !consumer.members.is_empty())
    }

    /// Drops the cursors of these groups that nobody needs any more, and the groups that have neither members nor cursors.
    pub(crate) fn expire(&mut self, now: Now, topics: &dyn Topics, ids: Vec<String>) -> Effects {
        let mut step = Step::new(now, topics);
        for id in ids {
            if self.model.view(&id).brakes().suspends_any() {
                continue;
            }
            let expired = self.expired_cursors(now, topics, &id);
            if !expired.is_empty() {
                self.drop_cursors(&mut step, &id, expired);
            }
            let is_bare = self.model.groups().get(&id).is_some_and(|group| {
                group.cursors.is_empty() && group.pending.is_empty() && !group.starts.are_kept(now.wall_ms)
            });
            if is_bare && !self.has_members(&id) {
                self.timers.cancel_group(&id);
                self.record(&mut step, GroupChange::Gone { group: id });
            }
        }
        step.effects
    }

    /// With members, only what they do not subscribe to can expire, counted from its commit; without, everything,
    /// counted from the later of its commit and the last member's leaving. A client-led group that is not made of
    /// consumers keeps all while it has members, and any does during a rebalance.
    fn expired_cursors(&mut self, now: Now, topics: &dyn Topics, id: &str) -> Vec<(TopicId, i32)> {
        let occupied = self.has_members(id);
        let retention = self.settings.offset_retention_ms;
        let Some(group) = self.model.groups().get(id) else {
            return Vec::new();
        };
        let idle_since = if occupied { None } else { group.empty_since_ms };
        let mut expired: Vec<(TopicId, i32)> = group
            .cursors
            .iter()
            .filter(|(_, cursor)| cursor.is_expired(now.wall_ms, idle_since, retention))
            .map(|(key, _)| *key)
            .filter(|key| !group.pending.contains_key(key))
            .collect();
        if occupied {
            if self
                .barriers
                .get(id)
                .is_some_and(|barrier| barrier.protocol_type != CONSUMER || barrier.phase != Phase::Stable)
            {
                return Vec::new();
            }
            expired.retain(|(topic, _)| {
                topics
                    .by_id(*topic)
                    .is_none_or(|topic| !self.is_subscribed(topics, id, topic))
            });
        }
        expired
    }

    /// Cursors of deleted topics go at once: the id never comes back.
    pub(in crate::group) fn drop_cursors_of_deleted_topics(&mut self, step: &mut Step<'_>) {
        let mut gone = Vec::new();
        for (id, group) in self.model.groups() {
            let deleted: BTreeSet<TopicId> = group
                .cursors
                .keys()
                .map(|(topic, _)| *topic)
                .filter(|topic| step.topics.by_id(*topic).is_none())
                .collect();
            let partitions: Vec<_> = group
                .cursors
                .keys()
                .filter(|(topic, _)| deleted.contains(topic))
                .copied()
                .collect();
            if !partitions.is_empty() {
                gone.push((id.clone(), partitions));
            }
        }
        for (group, partitions) in gone {
            self.drop_cursors(step, &group, partitions);
        }
    }

    pub(crate) fn drop_cursors(&mut self, step: &mut Step<'_>, group: &str, partitions: Vec<(TopicId, i32)>) {
        self.emit(step, group, Event::DeletingOffsets(&partitions));
        let group = group.to_owned();
        self.record(step, GroupChange::CursorsGone { group, partitions });
    }
}

pub(crate) fn find<'a>(topics: &'a dyn Topics, topic: &TopicRef) -> Option<TopicView<'a>> {
    match topic {
        TopicRef::Name(name) => topics.by_name(name),
        TopicRef::Id(id) => topics.by_id(*id),
    }
}

/// Returns a partition's entry in an OffsetFetch response.
fn committed(partition: i32, cursor: Option<&Cursor>) -> FetchedOffset {
    let Some(plain) = cursor.map(|cursor| cursor.outside_view(None)) else {
        return none_committed(partition, ErrorCode::None);
    };
    FetchedOffset {
        partition,
        offset: plain.offset,
        leader_epoch: plain.leader_epoch,
        metadata: plain.metadata,
        error: ErrorCode::None,
    }
}

/// Returns a partition's entry in an OffsetFetch response that has no offset.
pub(crate) fn none_committed(partition: i32, error: ErrorCode) -> FetchedOffset {
    FetchedOffset {
        partition,
        offset: -1,
        leader_epoch: -1,
        metadata: String::new(),
        error,
    }
}
