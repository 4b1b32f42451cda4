//! Groups that move between Kafka's coordinator and this one, in upstream mode.

use std::collections::BTreeSet;

use anabranch_wire::slot::SLOTS;

use super::Coordinator;
use crate::cursor::{Cursor, Live};
use crate::elastic::enabled::SplitModes;
use crate::elastic::{self, MemberState, Mode, Plan, Snapshot};
use crate::group::model::TopicPartition;
use crate::group::state::{Kind, Member, Progress};
use crate::group::step::Step;
use crate::group::{Counts, Effects, GroupChange, Observed, STREAMS, Topics, Uncounted};
use crate::ids::{Now, Offset, TopicId};

/// The mark of a group that stays Kafka's. It is stored, so its text must not change.
const TRANSACTIONAL: &str = "it commits offsets in transactions, so Kafka coordinates it";

impl Coordinator {
    /// Leaves a group without splits to Kafka's coordinator. From now on only [`Self::observe`] changes its members.
    pub fn pass_through(&mut self, group: &str) {
        self.inner.pass_through(group);
    }

    /// Updates the copy of a group that is passed through.
    pub fn observe(&mut self, now: Now, topics: &dyn Topics, group: &str, observed: Observed<'_>) -> Effects {
        let mut step = Step::new(now, topics);
        self.inner.observe(&mut step, group, observed);
        if matches!(observed, Observed::Commit(..)) && self.keeps_prefetched(group) {
            self.review_prefetched(now, topics, group);
        }
        step.effects
    }

    /// Coordinates a group that was passed through. Its members keep their ids, epochs and partitions. If they have
    /// revoked all for a plan, that is applied.
    pub fn adopt(&mut self, now: Now, topics: &dyn Topics, group: &str) -> Effects {
        let mut step = Step::new(now, topics);
        let must_drop = self.must_drop_prefetched(group);
        self.inner.adopt_copy(&mut step, group);
        if must_drop {
            self.drop_prefetched(&mut step, group);
        }
        self.resume_plan(&mut step, group);
        step.effects
    }

    /// Makes the members of a group without splits revoke all partitions, or assigns those again. Call it at least every
    /// second during a release, which gives partitions back while a member is slow to revoke.
    pub fn set_returning(
        &mut self,
        now: Now,
        topics: &dyn Topics,
        group: &str,
        is_returning: bool,
    ) -> Effects {
        let mut step = Step::new(now, topics);
        self.inner.set_returning(&mut step, group, is_returning);
        step.effects
    }

    /// Iterates over the ids of the members that have held up a release, and for which it waits or rests.
    pub fn slow_to_revoke<'a>(&'a self, group: &'a str) -> impl Iterator<Item = &'a str> {
        let release = self.model().view(group).release();
        release
            .into_iter()
            .flat_map(|release| release.slow().iter().map(String::as_str))
    }

    /// Sets why a group that is passed through cannot be taken now. Its status and its refusals show the sentence.
    pub fn set_obstacle(&mut self, group: &str, obstacle: Option<String>) {
        if let Some(passed) = self.model_mut().passed_mut(group) {
            passed.is_wanted &= obstacle.is_none();
            passed.obstacle = obstacle;
        }
    }

    /// Sets whether a group that is passed through has members directly on Kafka.
    pub fn set_has_direct_members(&mut self, group: &str, has_direct_members: bool) {
        if let Some(passed) = self.model_mut().passed_mut(group) {
            passed.has_direct_members = has_direct_members;
        }
    }

    /// Returns why a group that is passed through cannot be taken now.
    pub fn obstacle<'a>(&'a self, group: &'a str) -> Option<&'a str> {
        self.model().view(group).passed()?.obstacle.as_deref()
    }

    /// Ends all limits on the fetches of a group that is passed through. They would not expire while group time stands.
    pub fn lift_fetch_limits(&mut self, group: &str) {
        if self.model().view(group).passed().is_some() {
            self.inner.parts_mut().1.forget_group(group);
        }
    }

    /// Returns whether the planner would move work in a group that is passed through, or a brake needs it taken.
    pub fn is_wanted(&self, group: &str) -> bool {
        let passed = self.model().view(group).passed();
        passed.is_some_and(|passed| {
            let is_braked =
                self.model().view(group).brakes().needs_broker() || self.must_drop_prefetched(group);
            passed.is_wanted || (passed.obstacle.is_none() && is_braked)
        })
    }

    /// Returns whether a new classic member with this instance id and assignor would get no partition from Kafka, and a
    /// slice from the planner. Its group is then taken before it joins, which saves a rebalance.
    pub fn is_wanted_for(
        &mut self,
        now: Now,
        topics: &dyn Topics,
        group: &str,
        instance: Option<&str>,
        assignor: &str,
    ) -> bool {
        let view = self.model().view(group);
        let is_peer = |member: &Member| {
            let first = member
                .classic
                .as_ref()
                .and_then(|classic| classic.protocols.first());
            first.is_some_and(|first| first == assignor)
                && (instance.is_none() || member.instance_id.as_deref() != instance)
        };
        let is_ready = view
            .passed()
            .is_some_and(|passed| passed.has_committed && passed.obstacle.is_none())
            && view
                .consumer()
                .is_some_and(|consumer| consumer.owners.len() <= consumer.members.len())
            && view.members().all(|state| is_peer(&state.member))
            && self.is_settled(group);
        let snapshot = is_ready
            .then(|| self.snapshot(&mut Step::new(now, topics), group, &Uncounted))
            .flatten();
        let Some((mut newcomer, mut snapshot)) =
            snapshot.and_then(|all| Some((all.members.values().next()?.clone(), all)))
        else {
            return false;
        };
        (newcomer.state, newcomer.progress) = (MemberState::Idle, elastic::Progress::default());
        // Members that are idle already have had their planning round.
        let is_first_idle = !snapshot.members.values().any(elastic::MemberView::is_needy);
        snapshot.members.insert(String::new(), newcomer);
        let mut candidates = elastic::plan(&snapshot).uncounted.into_iter();
        is_first_idle && candidates.any(|one| self.eligibility(topics, group, one.topic).is_ok())
    }

    /// Returns whether all members of a group have their assignments of one epoch.
    pub fn is_settled(&self, group: &str) -> bool {
        self.model().view(group).consumer().is_some_and(|consumer| {
            let mut all = consumer.members.values().map(|state| &state.current);
            consumer.epoch > 0
                && all.all(|one| one.epoch == consumer.epoch && one.progress == Progress::Stable)
        })
    }

    /// Returns whether a group has a member with this id.
    pub fn is_member(&self, group: &str, member_id: &str) -> bool {
        match self.groups().get(group).map(|state| &state.kind) {
            Some(Kind::Consumer(consumer)) => consumer.members.contains_key(member_id),
            Some(Kind::Classic(generation)) => generation.members.contains_key(member_id),
            Some(Kind::Simple) | None => false,
        }
    }

    /// Returns whether the copy of a group has members of the streams protocol.
    pub fn has_streams_members(&self, group: &str) -> bool {
        let kind = self.groups().get(group).map(|state| &state.kind);
        matches!(kind, Some(Kind::Classic(copy)) if copy.protocol_type == STREAMS && !copy.members.is_empty())
    }

    /// Returns why the broker cannot assign a group whose members are not consumers; `None` for any other group.
    pub fn protocol_obstacle(&self, group: &str) -> Option<&'static str> {
        if self.has_streams_members(group) {
            return Some("it has group.protocol=streams, so Kafka assigns its tasks");
        }
        (self.has_members(group) && self.model().view(group).members().next().is_none())
            .then_some("only its clients know its assignor, so the broker does not see what its members read")
    }

    /// Returns whether the members of a group are known to work on no partition.
    pub fn has_revoked_all(&self, group: &str) -> bool {
        let consumer = self.model().view(group).consumer();
        consumer.is_some_and(|consumer| consumer.led.is_none() && consumer.owners.is_empty())
    }

    /// Returns whether a group has state that Kafka cannot keep: a split, or a record that it has yet to skip.
    pub fn has_own_state(&self, group: &str) -> bool {
        let consumer = self.model().view(group).consumer();
        self.with_own_state(group).next().is_some() || consumer.is_some_and(|it| !it.shared.is_empty())
    }

    fn with_own_state<'a>(&'a self, group: &'a str) -> impl Iterator<Item = TopicPartition> {
        let view = self.model().view(group);
        let skipped = view.state.into_iter().flat_map(|state| &state.skipped);
        let skipped = skipped.filter(move |(tp, offsets)| {
            self.resume_offset(group, **tp)
                .is_some_and(|at| Some(&at) <= offsets.last())
        });
        let split = view.split_cursors().map(|(tp, _)| tp);
        split.chain(skipped.map(|(tp, _)| *tp))
    }

    /// Returns the partitions with [own state](Self::has_own_state) in topics that the members of a group have dropped.
    /// No member merges those. A group without members has none, since the next ones may read any topic.
    pub fn dropped_with_own_state(&self, topics: &dyn Topics, group: &str) -> BTreeSet<TopicPartition> {
        let view = self.model().view(group);
        let is_dropped = |tp: &TopicPartition| {
            let is_read = |topic| view.members().any(|state| state.reads(topic));
            view.sharers(*tp).is_none() && topics.by_id(tp.0).is_some_and(|topic| !is_read(topic))
        };
        // A pattern matches nothing until it has a target assignment.
        let is_assigned = view.members().any(|state| !state.target.is_empty());
        self.with_own_state(group)
            .filter(|tp| is_assigned && is_dropped(tp))
            .collect()
    }

    /// Ends the own state of dropped topics, once nothing else keeps a released group from Kafka. A split that would repeat
    /// committed records there stays, and keeps the group here until the release is forced.
    pub fn release_dropped(&mut self, now: Now, topics: &dyn Topics, group: &str) -> Effects {
        let dropped = self.dropped_with_own_state(topics, group);
        let is_last = self.with_own_state(group).all(|tp| dropped.contains(&tp));
        let repeats_any = dropped.iter().any(|tp| self.repeated_by_kafka(group, *tp) > 0);
        // The transactions of a held group fail, so such a group cannot wait for an operator.
        let needs_force = repeats_any && !self.is_transactional(group);
        if dropped.is_empty() || !is_last || needs_force {
            return Effects::default();
        }
        self.edit(now, topics, group, |elastic, group| {
            for tp in dropped {
                elastic.ownership.leave_to_kafka(group, tp);
            }
            elastic.forget_ended_splits();
        })
        .1
    }

    /// Returns whether a group is to be Kafka's: it commits in transactions, is not enabled, or has the mode `off` in all
    /// its topics.
    /// A group with a suspension or a brake on a key is not, since Kafka would assign its partitions.
    pub fn is_released(&self, topics: &dyn Topics, group: &str) -> bool {
        let view = self.model().view(group);
        if view.brakes().needs_broker() {
            return false;
        }
        let names = view.members().flat_map(|state| &state.member.topics);
        let committed = view.state.into_iter().flat_map(|state| state.cursors.keys());
        let mut read = committed
            .map(|tp| tp.0)
            .chain(names.filter_map(|name| Some(topics.by_name(name)?.id)));
        // No topic has the default id, so that gives the mode of the group or the broker.
        let first = read.next().unwrap_or_default();
        let modes = SplitModes::new(view, topics);
        // A return after each dead letter would cost two rebalances, and end the watch for an outage.
        let has_letters = topics.dead_letter_topic(group).is_some();
        let mode = |topic| {
            if has_letters {
                topics.elastic_mode(group, topic)
            } else {
                modes.of(topic)
            }
        };
        self.is_transactional(group)
            || [first]
                .into_iter()
                .chain(read)
                .all(|topic| mode(topic) == Mode::Off)
    }

    /// Returns whether [`Self::mark_transactional`] has marked a group.
    pub fn is_transactional(&self, group: &str) -> bool {
        self.model().view(group).never_split() == Some(TRANSACTIONAL)
    }

    /// Marks a group with members as one whose offsets are part of Kafka's transactions. That ends its splits.
    pub fn mark_transactional(&mut self, now: Now, topics: &dyn Topics, group: &str) -> Effects {
        let mut step = Step::new(now, topics);
        if self.has_members(group) && !self.is_transactional(group) {
            step.notice(group, format!("the group is not split: {TRANSACTIONAL}"));
            let (group, reason) = (group.to_owned(), Some(TRANSACTIONAL.to_owned()));
            self.model_mut()
                .record(&mut step, GroupChange::NeverSplit { group, reason });
        }
        step.effects
    }

    /// Estimates the committed records of a partition that Kafka would deliver again.
    pub fn repeated_by_kafka(&self, group: &str, key: (TopicId, i32)) -> u64 {
        let from = self.resume_offset(group, key).unwrap_or(0);
        self.repeated_from(group, key, from).0
    }

    /// Estimates how many committed records a single consumer gets again if it resumes a partition at `offset`. All
    /// slots are taken to have equally many. Also returns the offset below which those records are.
    pub fn repeated_from(&self, group: &str, key: (TopicId, i32), offset: Offset) -> (u64, Offset) {
        let ahead = |at: Offset| u64::try_from(at.saturating_sub(offset)).unwrap_or(0);
        match self.cursor_of(group, key) {
            None => (0, offset),
            Some(Cursor::Plain(plain)) => (ahead(plain.offset), plain.offset),
            Some(Cursor::Divided(split)) => {
                let pieces = split.resume(&Live::default());
                let each = pieces
                    .iter()
                    .map(|(at, slots)| split.slot_scheme().weigh(slots, offset..at, i64::abs_diff));
                let records = each.fold(0, u64::saturating_add).div_ceil(SLOTS as u64);
                (records, pieces.highest().unwrap_or(offset))
            }
        }
    }

    /// Takes the decisions out of the plan of a group that is passed through. Returns whether the round ends here:
    /// the group is to be taken first, or cannot be judged yet.
    pub(super) fn defer_plan(
        &mut self,
        step: &Step<'_>,
        group: &str,
        snapshot: &Snapshot,
        plan: &mut Plan,
        counts: &dyn Counts,
    ) -> bool {
        let view = self.model().view(group);
        let Some(passed) = view.passed() else {
            return false;
        };
        let is_early = !passed.has_committed || !self.is_settled(group);
        if is_early {
            *plan = Plan::default();
        }
        let decisions = std::mem::take(&mut plan.decisions);
        // A partition without an owner here is a direct member's, or on its way to a member.
        let mut moves = decisions.iter().flat_map(|decision| &decision.change.moves);
        let pays =
            moves.any(|one| one.from.is_some() && self.eligibility(step.topics, group, one.of.topic).is_ok());
        // Members of the consumer protocol revoke everything when they are taken.
        // Their latest signs seldom fall into one round, so it is enough that none has gone silent.
        let is_silent = |id: &String| self.has_gone_silent(step.now, step.topics, group, id);
        let may_revoke = snapshot.unrevocable.is_empty()
            || view.members().all(|state| state.member.is_classic())
            || !snapshot.members.keys().any(is_silent);
        if let Some(passed) = self
            .model_mut()
            .passed_mut(group)
            .filter(|_| pays || plan.uncounted.is_empty())
        {
            passed.is_wanted = pays && may_revoke;
        }
        if pays && may_revoke {
            self.keep_plan(step.topics, group, snapshot, decisions, counts);
        }
        is_early || (pays && may_revoke)
    }
}
