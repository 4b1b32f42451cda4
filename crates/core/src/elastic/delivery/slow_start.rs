//! Responses that a member of a group that may be split gets through soon.
//!
//! A client that hands a whole response to the application in one poll, as Java's does up to 500 records, neither commits
//! nor revokes before that is processed. So a response has about what the client gets through in a second.
//! Nothing is held back: a client that is fast, or that fetches in the background, has no limit after a few round trips.
//! Nor has a member that retention is about to overtake, since it keeps only what it has fetched. `ramp` has the sizes.

use std::collections::{BTreeMap, BTreeSet};

use super::Delivery;
use super::ramp::{Fetch, Ramp, RampPart};
use crate::cursor::SliceOffset;
use crate::elastic::clients::{Clients, Family};
use crate::elastic::enabled::{SplitModes, exclusion};
use crate::elastic::{Eligibility, MemberId, MemberView, Mode, Snapshot};
use crate::group::assign::Plan;
use crate::group::model::{GroupEdit, Model, TopicPartition};
use crate::group::{Caller, PartitionRequest, Topics};
use crate::ids::{Offset, TopicId};

/// The partitions whose responses are limited, by group.
#[derive(Debug, Default)]
pub(crate) struct SlowStart {
    by_group: BTreeMap<String, BTreeSet<TopicPartition>>,
    by_partition: BTreeSet<(TopicPartition, String)>,
    /// The members of each group whose backlog is not going to be split. Short responses would only let the newer
    /// records of their other partitions overtake it.
    exempt: BTreeMap<String, BTreeSet<MemberId>>,
}

impl SlowStart {
    /// Notes the partitions that a planning round could split.
    pub(super) fn observe(&mut self, group: &GroupEdit<'_, '_>, snapshot: &Snapshot) {
        // A new member is not eligible until it has asked for its offsets, directly before its first Fetch.
        let objects = |member: &MemberView| member.eligibility != Eligibility::Yes && member.commits.seen > 0;
        let may_split = !snapshot.paused && !snapshot.members.values().any(objects);
        let topics = snapshot.topics.iter();
        // What keeps a node from taking a group ends when its members have joined, which is too late.
        let is_expected = |topic| group.view().passed().is_some() && is_included(group, topic);
        let topics = topics.filter(|(id, view)| {
            let has_reason = snapshot.limits.of_topic(**id, view).reason().is_some();
            may_split && view.settings.mode == Mode::Slices && (!has_reason || is_expected(**id))
        });
        let partitions =
            topics.flat_map(|(topic, view)| view.partitions.keys().map(|partition| (*topic, *partition)));
        self.set(group.id, partitions.collect());
        self.exempt
            .insert(group.id.to_owned(), snapshot.catching_up_alone());
    }

    /// Notes an assignment that no planning round has seen yet. An enabled group with one member expects more.
    pub(in crate::elastic) fn assigned(&mut self, group: &GroupEdit<'_, '_>, assignment: &Plan) {
        if assignment.len() > 1 && self.is_known(group.id) {
            return;
        }
        let modes = SplitModes::new(group.view(), group.topics());
        let may_split = |tp: &TopicPartition| modes.of(tp.0) == Mode::Slices && is_included(group, tp.0);
        let assigned = assignment.values().flatten();
        let partitions =
            assigned.flat_map(|(topic, numbers)| numbers.iter().map(|partition| (*topic, *partition)));
        self.set(group.id, partitions.filter(may_split).collect());
    }

    /// Notes what Kafka has assigned to a member, which fetches before the next planning round.
    pub(in crate::elastic) fn assigned_by_kafka(&mut self, group: &GroupEdit<'_, '_>) {
        let view = group.view();
        if view.passed().is_some() && !self.is_known(group.id) {
            let targets = view
                .members()
                .map(|state| (state.member.member_id.clone(), state.target.clone()));
            self.assigned(group, &targets.collect());
        }
    }

    fn is_known(&self, group: &str) -> bool {
        self.by_group
            .get(group)
            .is_some_and(|partitions| !partitions.is_empty())
    }

    fn set(&mut self, group: &str, partitions: BTreeSet<TopicPartition>) {
        if self.by_group.get(group) != Some(&partitions) {
            self.forget_group(group);
            self.by_partition
                .extend(partitions.iter().map(|tp| (*tp, group.to_owned())));
            self.by_group.insert(group.to_owned(), partitions);
        }
    }

    pub(crate) fn forget_group(&mut self, group: &str) {
        self.exempt.remove(group);
        for tp in self.by_group.remove(group).into_iter().flatten() {
            self.by_partition.remove(&(tp, group.to_owned()));
        }
    }
}

fn is_included(group: &GroupEdit<'_, '_>, topic: TopicId) -> bool {
    exclusion(group.view(), group.topics(), topic).is_none()
}

impl Delivery {
    /// Returns the most records for the response to one partition of a Fetch, if it is limited. With 0 it has to wait.
    /// `may_expire_soon` says whether retention is about to pass an offset that a group reads.
    pub(crate) fn response_limit(
        &mut self,
        (model, topics, clients): (&Model, &dyn Topics, &Clients),
        (caller, request): (&Caller, PartitionRequest),
        (ramp, part): (&mut Ramp, &mut RampPart),
        now_ms: u64,
        may_expire_soon: impl Fn(&str, TopicPartition, Offset) -> bool,
    ) -> Option<u64> {
        let (tp, at) = (request.key, SliceOffset::from_wire(request.offset)?);
        let listed = self.slow_start.by_partition.range((tp, String::new())..);
        let mut groups = listed
            .take_while(|(of, _)| *of == tp)
            .map(|(_, id)| model.view(id));
        let (group, member_id) =
            groups.find_map(|group| Some((group, clients.likely_fetcher(group, caller, (tp, at))?)))?;
        let state = group.member(member_id)?;
        let family = state.member.habits().family;
        let exempt = self.slow_start.exempt.get(group.id);
        let catches_up_alone = at.slice().is_none() && exempt.is_some_and(|ids| ids.contains(member_id));
        let fetch = Fetch {
            at,
            arrived_ms: request.arrived_ms,
            wait_ms: request.until_ms.saturating_sub(request.arrived_ms),
            available: topics.records_from(tp.0, tp.1, at.offset()),
            readers: group
                .split_cursor(tp)
                .map_or(1, |_| group.members().count() as u64),
            delivered: at
                .slice()
                .and_then(|_| self.flows.get(group.id, tp, member_id))
                .map(|flow| flow.response_records),
            is_in_poll: matches!(family, Family::JavaClassic | Family::JavaConsumer),
            is_ahead: family != Family::KafkaJs,
            holds_quiet_partition: self.queues.expects_quiet_records(group, state),
            has_rate_limit: self.pacers(group).any(|(pacer, _)| pacer.has_reader(tp))
                || self.pacer(group.id, None).is_some(),
            is_exempt: catches_up_alone
                || self.queues.is_unaided(group.id, member_id)
                || may_expire_soon(group.id, tp, at.offset()),
        };
        if fetch.is_in_poll {
            self.estimators.report(now_ms, group.id, member_id, |estimator| {
                estimator.poll_gaps.fetched(now_ms);
            });
        }
        let (limit, timed) = ramp.limit(part, fetch, now_ms);
        if let Some(timed) = timed {
            self.estimators.polled(now_ms, group.id, member_id, timed);
        }
        // Otherwise each member commits a few records on its way to one that fails, and none seems to have failed.
        let least = self.suspects.left_uncommitted(group.id, tp, at.offset());
        Some(limit?.max(least))
    }
}
