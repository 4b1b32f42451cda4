//! Which groups may defer, which partitions get a boundary, and when a deferral has to change.

use std::collections::{BTreeMap, BTreeSet};

use super::limits::PlannedRoles;
use super::report::{DeferralRequest, NotDeferred};
use crate::elastic::clients::{Family, check_rights, check_stateless};
use crate::elastic::enabled::{SplitModes, lasting_exclusion, untried_records};
use crate::elastic::gate::Authority;
use crate::elastic::gate::Revocation;
use crate::elastic::layout::{
    Lags, Sources, boundaries, deferral_of, partitions_of, stored_keepers, topics_read,
};
use crate::elastic::names::CONNECT_PREFIX;
use crate::elastic::programs::is_connect_task;
use crate::elastic::steering::ReadPosition;
use crate::elastic::{MemberId, Mode, SplitLimit};
use crate::group::Topics;
use crate::group::model::{GroupView, TopicPartition};
use crate::ids::TopicId;

/// What the start of a deferral is going to do.
#[derive(Clone, Debug)]
pub(crate) struct Start {
    pub(crate) keepers: u16,
    pub(crate) min_lag: u64,
    /// The partitions that get a boundary.
    pub(crate) lagging: BTreeSet<TopicPartition>,
    pub(crate) roles: PlannedRoles,
}

impl Lags<'_> {
    /// Checks that no partition has this lag and no commit. It could get no boundary, so its new records would wait.
    /// `is_in_kafka` tells the partitions whose commit only Kafka has.
    pub(crate) fn check_commits(
        self,
        min_lag: u64,
        is_in_kafka: &dyn Fn(TopicPartition) -> bool,
    ) -> Result<(), NotDeferred> {
        for tp in partitions_of(self.topics, topics_read(self.group, self.topics)) {
            let position = self.position(tp);
            let why = match position {
                ReadPosition::Committed(_) => continue,
                _ if is_in_kafka(tp) || position.records(self.topics, tp) < min_lag => continue,
                ReadPosition::Started(_) => "it lags",
                ReadPosition::Unknown { .. } => "its position is unknown, so it may lag",
            };
            let name = self.topics.by_id(tp.0).map_or("", |topic| topic.name);
            return Err(NotDeferred::Unfit(format!(
                "{name}-{} has no committed offset, which a boundary needs, and {why}; repeat this once a member has \
                 committed there, or set an offset with `anabranch group reset`, or raise --min-lag",
                tp.1
            )));
        }
        Ok(())
    }
}

fn is_connect_sink(group: GroupView<'_>, topics: &dyn Topics) -> bool {
    let members = || group.members().map(|state| &state.member);
    let is_java = |family| matches!(family, Family::JavaClassic | Family::JavaConsumer);
    topics.connector(group.id).is_some()
        || members().any(|member| is_connect_task(&member.client_id))
        || (group.id.starts_with(CONNECT_PREFIX) && members().all(|member| is_java(member.habits().family)))
}

impl Sources<'_> {
    pub(super) fn name(&self, (topic, partition): TopicPartition) -> String {
        let name = self.topics.by_id(topic).map_or("", |topic| topic.name);
        format!("{name}-{partition}")
    }

    /// Returns the revocation of all partitions that a change of these partitions' scheme may move.
    pub(crate) fn revocation(&self, partitions: impl Iterator<Item = TopicPartition>) -> Revocation {
        let topics = self.topics_around(partitions);
        let owners = self.group.consumer().into_iter().flat_map(|it| &it.owners);
        let owners = owners.filter(|(tp, _)| topics.contains(&tp.0));
        let owners = owners.flat_map(|(tp, ids)| ids.iter().map(|id| (*tp, id.clone())));
        Revocation::new(owners.collect(), topics)
    }

    /// Returns the revocation of the partitions of the switchover that still have an owner.
    pub(crate) fn rest_of_switchover(&self) -> Revocation {
        Revocation::new(self.ownership.owners_in_switchover(self.group), BTreeSet::new())
    }

    /// Returns the number of keepers for a request: by default the present one, or else half of the members.
    pub(crate) fn keepers_for(
        &self,
        deferred: &BTreeSet<TopicPartition>,
        asked: Option<u16>,
    ) -> Result<u16, NotDeferred> {
        if let (None, present @ 1..) = (asked, stored_keepers(self.group, &boundaries(self.group))) {
            return Ok(present);
        }
        let problem = self.readers(deferred.iter().map(|tp| tp.0).collect(), 0, Authority::Limit);
        let sizes = problem
            .deferring_pools()
            .into_iter()
            .map(|pool| pool.members.len());
        let sizes = Vec::from_iter(sizes.filter(|size| *size > 1));
        let half = sizes.iter().min().map_or(1, |size| size / 2);
        match (asked, sizes.into_iter().max()) {
            (Some(asked), Some(members)) if usize::from(asked) >= members => {
                Err(NotDeferred::TooManyKeepers { asked, members })
            }
            _ => Ok(asked.unwrap_or(u16::try_from(half).unwrap_or(u16::MAX))),
        }
    }

    /// Checks that a group can bear records out of order in these topics, and that they may be split.
    pub(crate) fn check_fit(&self, read: &BTreeSet<TopicId>) -> Result<(), NotDeferred> {
        let group = self.group;
        let topics = self.topics;
        let state = group.state.ok_or(NotDeferred::NoGroup)?;
        let unfit = |text: String| Err(NotDeferred::Unfit(text));
        let found = || read.iter().filter_map(|id| topics.by_id(*id));
        if let Some(topic) = found().find(|topic| topics.is_compacted(topic.id)) {
            return unfit(format!(
                "topic {:?} is compacted, so its readers need the newest record of each key last",
                topic.name
            ));
        }
        if let Some(topic) = found().find(|topic| topics.read_queues(topic.id).is_some()) {
            return unfit(format!(
                "topic {:?} is in queue mode, which opens and closes its partitions by their backlog",
                topic.name
            ));
        }
        if is_connect_sink(group, topics) {
            return unfit(
                "it is, or is named like, a Kafka Connect sink, whose connector may drop the backlog as records that it \
                 has written already"
                    .to_owned(),
            );
        }
        if state.has_transactional_slices || !state.pending.is_empty() {
            return unfit(
                "it commits offsets in transactions, and its output would be out of order for all readers"
                    .to_owned(),
            );
        }
        if let Some(reason) = group.never_split() {
            return unfit(format!("it is not split: {reason}"));
        }
        let modes = SplitModes::new(group, topics);
        if !modes.is_enabled {
            return Err(NotDeferred::NotEnabled);
        }
        if let Some(why) = self.clients.objection(group, topics) {
            return unfit(format!("it is not split: {why}"));
        }
        for topic in found() {
            let name = topic.name;
            if modes.of(topic.id) != Mode::Slices {
                return unfit(format!(
                    "its elastic.mode is not slices in topic {name:?}; `anabranch group enable` sets that"
                ));
            }
            let denied = check_rights(topics, group, topic.id).err();
            let excluded = lasting_exclusion(group, topics, topic.id)
                .or_else(|| untried_records(group, topics, topic.id));
            if let Some(why) = excluded.or(denied.map(|why| why.to_string())) {
                return unfit(format!("topic {name:?} is not split: {why}"));
            }
        }
        check_stateless(group, topics).or_else(|why| unfit(why.to_string()))
    }

    /// Returns whether the group is marked, or only members that may hold no slice read a topic with a boundary.
    ///
    /// A restarted kafkajs member may hold none until its predecessor's session has expired. So the members are judged
    /// only while all are connected.
    pub(crate) fn has_no_readers(&self, boundaries: &[TopicPartition]) -> bool {
        let members = &self.snapshot.members;
        let has_reader = |topic: &TopicId| {
            let mut all = members.iter();
            all.any(|(id, view)| view.topics.contains(topic) && self.objection(id).is_none())
        };
        let deferred = BTreeSet::from_iter(boundaries.iter().map(|tp| tp.0));
        let is_connected = |id: &MemberId| self.clients.is_connected(self.group.id, id);
        let is_settled = !members.is_empty() && members.keys().all(is_connected);
        self.group.never_split().is_some() || (is_settled && !deferred.iter().all(has_reader))
    }

    /// Returns whether the split of a partition or of a sibling has to end, as at a release.
    pub(crate) fn has_to_end(&self, tp: TopicPartition) -> bool {
        let siblings = self.ownership.siblings().of(self.group.id, tp);
        let mut limits = siblings.into_iter().filter_map(|tp| self.snapshot.limit(tp));
        limits.any(SplitLimit::has_to_end)
    }

    /// Returns whether a partition is about to go back to log offsets, which takes its boundary away. One that merges and
    /// keeps its slice offsets is not.
    pub(crate) fn is_unsplitting(&self, tp: TopicPartition) -> bool {
        self.has_to_end(tp) && self.ownership.may_unsplit(self.group, self.topics, tp)
    }

    /// Returns why a group that defers must not have keepers any more, as a clause.
    pub(crate) fn reason_to_cancel(&self, boundaries: &[TopicPartition]) -> Option<String> {
        if boundaries.iter().any(|tp| self.has_to_end(*tp)) {
            return Some("its splits have to end, as at a release".to_owned());
        }
        // The checks guess more of a group without members, and it processes nothing out of order.
        self.group.members().next()?;
        match self.check_fit(&boundaries.iter().map(|tp| tp.0).collect()) {
            // The history shows this to users who may not know the topics.
            Err(_) => Some("it could not defer now; `anabranch group defer` says why".to_owned()),
            Ok(()) => self
                .has_no_readers(boundaries)
                .then(|| "none of its members can read slices".to_owned()),
        }
    }

    /// Returns what a start would do now. In a group that defers, it adds the missing boundaries.
    pub(crate) fn plan_start(&self, request: DeferralRequest) -> Result<Start, NotDeferred> {
        self.check_fit(&topics_read(self.group, self.topics))?;
        if let Some(why) = self.snapshot.members.keys().find_map(|id| self.objection(id)) {
            return Err(NotDeferred::Unfit(why));
        }
        let lagging = self.lagging(request.min_lag.max(1))?;
        let all = lagging.iter().copied().chain(boundaries(self.group)).collect();
        let keepers = self.keepers_for(&all, request.keepers)?;
        self.check_boundaries(&lagging)?;
        Ok(Start {
            keepers,
            min_lag: request.min_lag,
            roles: self.planned_roles(&Vec::from_iter(all), keepers),
            lagging,
        })
    }

    /// Checks that these partitions could get boundaries if their members revoked them now.
    pub(super) fn check_boundaries(&self, partitions: &BTreeSet<TopicPartition>) -> Result<(), NotDeferred> {
        for &tp in partitions {
            self.check_room(tp)?;
        }
        let positions = self.ownership.positions(self.group);
        let committed = Vec::from_iter(
            partitions
                .iter()
                .copied()
                .filter(|tp| positions.committed(*tp).is_some()),
        );
        self.ownership
            .check_boundaries(self.group, &committed)
            .map_err(|(tp, why)| self.without_boundary(tp, &why))
    }

    /// Returns the error for a partition that cannot get a boundary.
    pub(crate) fn without_boundary(&self, tp: TopicPartition, why: &dyn std::fmt::Display) -> NotDeferred {
        NotDeferred::Unfit(format!("{} cannot get a boundary: {why}", self.name(tp)))
    }

    /// Checks that two members may share a partition, and that it has slice ids for the start and the end.
    fn check_room(&self, tp: TopicPartition) -> Result<(), NotDeferred> {
        let slices_max = self.topics.elastic(self.group.id, tp.0).slices_max as usize;
        self.check_limit(tp)?;
        let needed = 2 * slices_max.min(self.snapshot.members.len()) + 2;
        match self.snapshot.partition(tp) {
            Some(view) if (view.ids_left as usize) < needed => {
                let why = format!("it has {} slice ids left, and needs {needed}", view.ids_left);
                Err(self.without_boundary(tp, &why))
            }
            _ => Ok(()),
        }
    }

    /// Returns the partitions that have no boundary, and at least this lag.
    pub(crate) fn lagging_without_boundary(&self, min_lag: u64) -> BTreeSet<TopicPartition> {
        let all = partitions_of(self.topics, topics_read(self.group, self.topics));
        all.filter(|tp| deferral_of(self.group, *tp).is_none() && self.lags(*tp).total() >= min_lag)
            .collect()
    }

    /// Returns the partitions that have at least this lag together with their siblings, except those with a boundary.
    fn lagging(&self, min_lag: u64) -> Result<BTreeSet<TopicPartition>, NotDeferred> {
        let topics = self.topics;
        let read = topics_read(self.group, topics);
        let has_position = |tp: &TopicPartition| self.has_position(*tp);
        let lacks_boundary = |tp: &TopicPartition| deferral_of(self.group, *tp).is_none();
        let has_members = self.group.members().next().is_some();
        let mut lagging = BTreeSet::new();
        let mut largest = BTreeMap::new();
        for tp in partitions_of(topics, read.clone()).filter(|tp| lacks_boundary(tp) && has_position(tp)) {
            let lag = self.all_lags().counted(tp).total();
            let of_topic = largest.entry(tp.0).or_insert(lag);
            *of_topic = lag.max(*of_topic);
            if lag < min_lag || lagging.contains(&tp) {
                continue;
            }
            let mut siblings = self.ownership.siblings().of(self.group.id, tp);
            if !has_members {
                // The assignor of the next members is not known, and it may keep these together.
                let count = |id: TopicId| topics.by_id(id).map(|topic| topic.partitions);
                let alike = read.iter().filter(|id| count(**id) == count(tp.0));
                siblings.extend(alike.map(|id| (*id, tp.1)).filter(has_position));
            }
            if let Some(sibling) = siblings.iter().find(|tp| !has_position(tp)) {
                let why = format!(
                    "the group has committed no offset in {}, which is co-partitioned",
                    self.name(*sibling)
                );
                return Err(self.without_boundary(tp, &why));
            }
            lagging.extend(siblings.into_iter().filter(lacks_boundary));
        }
        if lagging.is_empty() {
            return Err(NotDeferred::NoLag { min_lag, largest });
        }
        Ok(lagging)
    }

    /// Returns whether the backlog is processed, and only lacks the commit of its last records because the members commit
    /// the offset of their last record instead of the next.
    pub(crate) fn is_held_at_last_records(&self, boundaries: &[TopicPartition]) -> bool {
        let mut left = boundaries.iter().filter(|tp| !self.has_reached(**tp));
        left.all(|tp| {
            let split = self.ownership.split(self.group, *tp);
            split.is_some_and(|(split, live)| split.is_held_at_last_record(live))
        })
    }

    /// Returns whether the backlog of a partition has reached its boundary.
    pub(crate) fn has_reached(&self, tp: TopicPartition) -> bool {
        self.ownership.has_reached_boundary(self.group, self.topics, tp)
    }
}
