//! An operator's brakes on a group: whether they can hold, what follows from a change, and how far they have taken effect.

use std::collections::BTreeSet;

use super::Coordinator;
use super::braked_parts::{check_keys_hold, part_changes, suspension_change};
use crate::config::Values;
use crate::elastic::brakes::release_starts;
use crate::group::elastic::Limiter;
use crate::group::history::{Event, EventKind};
use crate::group::model::TopicPartition;
use crate::group::state::MemberState;
use crate::group::step::Step;
use crate::group::{Brakes, Effects, Part, PartBrake, RateLimit, Topics};
use crate::ids::{Now, Offset, TopicId};

/// The most members that a sentence names.
pub(super) const NAMED_MAX: usize = 4;

impl Coordinator {
    /// Returns the brakes that are set on a group, which need not exist.
    pub fn brakes(&self, group: &str) -> Brakes {
        self.model().view(group).brakes().clone()
    }

    /// Reads the brakes from a group's own settings.
    pub(crate) fn set_brakes(&mut self, group: &str, settings: Option<&Values>) {
        let brakes = settings.map(Brakes::of).unwrap_or_default();
        let (model, elastic) = self.inner.parts_mut();
        elastic.delivery.retain_pacers(group, &brakes);
        model.set_brakes(group, brakes);
    }

    /// Acts on a change of a group's settings, and adds it to the history if the brakes are not those `before`.
    pub fn brakes_changed(&mut self, now: Now, topics: &dyn Topics, group: &str, before: &Brakes) -> Effects {
        let mut step = Step::new(now, topics);
        let view = self.model().view(group);
        let brakes = view.brakes().clone();
        if brakes == *before || view.state.is_none() || view.is_changing_shard() {
            return step.effects;
        }
        self.inner.with_hooks(&mut step, group, |elastic, group| {
            for text in changes(before, &brakes, now.wall_ms)
                .into_iter()
                .chain(part_changes(before, &brakes, now.wall_ms))
            {
                group.note(Event::new(EventKind::Pause, &text));
                group.notice(text);
            }
            elastic.ownership.review_own_slots(group);
            elastic.control.plan_soon(group);
        });
        let is_unchanged = brakes.is_suspended == before.is_suspended
            && brakes.suspended_parts().eq(before.suspended_parts());
        if brakes.is_suspended || !brakes.suspends_any() || !is_unchanged {
            self.review_suspension(&mut step, group);
        }
        let is_lower = |(part, limit): (Option<&Part>, RateLimit)| {
            let mut former = before.limits().filter(|(of, _)| *of == part);
            former.all(|(_, former)| limit.records_per_second < former.records_per_second)
        };
        if whole_limits(&brakes).any(is_lower) {
            self.drop_prefetched(&mut step, group);
            self.review_prefetched(now, topics, group);
        }
        if brakes.parts != before.parts && (brakes.has_keys() || before.has_keys()) {
            self.lay_out_keys_for_operator(&mut step, group, before);
        }
        step.effects
    }

    /// Notes whether the members of a limited group that is passed through have prefetched too much.
    pub(super) fn review_prefetched(&mut self, now: Now, topics: &dyn Topics, group: &str) {
        let view = self.model().view(group);
        let must_drop = whole_limits(view.brakes()).any(|(part, limit)| {
            self.elastic()
                .may_have_prefetched(view, topics, part, limit, now.mono_ms)
        });
        if let Some(passed) = self.model_mut().passed_mut(group) {
            passed.must_drop_prefetched = must_drop;
        }
    }

    /// Has the members of a limited group revoke once if they have prefetched too much.
    pub(super) fn drop_prefetched(&mut self, step: &mut Step<'_>, group: &str) {
        for (part, limit) in whole_limits(&self.brakes(group)) {
            self.change(step, group, |elastic, group| {
                elastic.drop_prefetched(group, part, limit)
            });
        }
    }

    /// Returns whether a group that is passed through is to be taken, so that its members drop what they have prefetched.
    pub fn must_drop_prefetched(&self, group: &str) -> bool {
        self.keeps_prefetched(group) && self.assignment_obstacle(group).is_none()
    }

    /// Returns whether the members of a group that is passed through have prefetched too much for its rate limit.
    pub fn keeps_prefetched(&self, group: &str) -> bool {
        let view = self.model().view(group);
        view.brakes().limits_any() && view.passed().is_some_and(|passed| passed.must_drop_prefetched)
    }

    /// Iterates over the ids of the groups that are suspended wholly or in part. They need not exist.
    pub fn suspended_groups(&self) -> impl Iterator<Item = &str> {
        self.model().suspended().map(|group| group.id)
    }

    /// Iterates over the groups in which a suspension ends by itself, with the next end in milliseconds since 1970.
    pub fn suspension_ends(&self) -> impl Iterator<Item = (&str, i64)> {
        let suspended = self.model().suspended();
        suspended.filter_map(|group| Some((group.id, group.brakes().next_end_ms()?)))
    }

    /// Makes the assignment of a group follow its suspensions, which may have changed while it was not served.
    pub(super) fn review_suspension(&mut self, step: &mut Step<'_>, group: &str) {
        let view = self.model().view(group);
        let is_assigned_here = view.members().next().is_some() && view.passed().is_none();
        if view.is_changing_shard() {
            return;
        }
        if view.brakes().is_suspended {
            if is_assigned_here
                && (!view.was_suspended() || view.members().any(|state| !state.target.is_empty()))
            {
                self.inner.rebalance(step, group);
            }
            self.give_up_switchover(step, group);
        } else if view.brakes().suspends_any() {
            if view.members().all(|state| state.target.is_empty()) {
                self.inner.parts_mut().1.forget_measurements(group);
            }
            if is_assigned_here {
                self.inner.rebalance(step, group);
            }
        } else if view.was_suspended() {
            let _ = self
                .inner
                .parts_mut()
                .1
                .ownership
                .set_withheld(group, BTreeSet::new());
            self.inner.parts_mut().1.forget_measurements(group);
            if is_assigned_here {
                self.assign_again(step, group);
            }
            self.inner.with_hooks(step, group, |elastic, group| {
                release_starts(group, &mut elastic.starts);
            });
        }
    }

    /// Ends the empty assignment of a suspension. A group that is to be Kafka's or its leader's goes there first, since
    /// its members would otherwise get their partitions only to revoke them again.
    fn assign_again(&mut self, step: &mut Step<'_>, group: &str) {
        let is_for_kafka = self.model().view(group).is_adopted()
            && self.is_released(step.topics, group)
            && !self.has_own_state(group);
        // Only parts were suspended.
        let is_working = self
            .model()
            .view(group)
            .members()
            .any(|state| !state.target.is_empty());
        if is_for_kafka && self.has_revoked_all(group) {
            self.inner.set_returning(step, group, true);
        } else if is_working || !self.inner.hand_back_if_due(step, group) {
            self.inner.rebalance(step, group);
        }
    }

    /// Returns whether a group is suspended, and none of its members is at work. A tool may then set its offsets.
    pub fn has_stopped(&self, group: &str) -> bool {
        self.inner.has_stopped(group)
    }

    /// Iterates over the ids of the members of a suspended group that have yet to revoke their partitions.
    pub fn stopping_members<'a>(&'a self, group: &'a str) -> impl Iterator<Item = &'a str> {
        let view = self.model().view(group);
        let stopping = view
            .members()
            .filter(move |state| view.brakes().is_suspended && self.inner.is_stopping(group, state));
        stopping.map(|state| state.member.member_id.as_str())
    }

    /// Returns a clause on the members that keep a suspended group from stopping; `None` if none does.
    pub fn awaited_by_suspension(&self, group: &str) -> Option<String> {
        self.awaited_members(group, self.stopping_members(group))
            .or_else(|| {
                // A node takes a group only when it has heard from each member.
                let view = self.model().view(group);
                view.passed()?;
                let ids = view.members().map(|state| state.member.member_id.as_str());
                self.awaited_members(
                    group,
                    ids.filter(|id| !self.elastic().clients.is_connected(group, id)),
                )
            })
    }

    /// Returns a clause that names members for which a command waits, and what ends each wait; `None` without any.
    pub fn awaited_members<'a>(&self, group: &str, ids: impl Iterator<Item = &'a str>) -> Option<String> {
        let view = self.model().view(group);
        let mut clauses = ids.filter_map(|id| {
            let member = &view.member(id)?.member;
            let name = match &member.instance_id {
                Some(instance) => format!("static member {id} (group.instance.id {instance:?})"),
                None => format!("member {id} (client id {:?})", member.client_id),
            };
            if self.elastic().clients.is_connected(group, id) {
                let is_draining = self.elastic().delivery.draining.includes(group, id);
                let why = if is_draining {
                    ", and first commits what it has fetched"
                } else {
                    ""
                };
                return Some(format!("{name} has yet to revoke{why}"));
            }
            let session = member
                .classic
                .as_ref()
                .map(|classic| format!(" of {} s", classic.session_timeout_ms / 1_000));
            Some(format!(
                "{name} has no connection, and counts until it returns or its session{} ends",
                session.unwrap_or_default()
            ))
        });
        let mut named = Vec::from_iter(clauses.by_ref().take(NAMED_MAX));
        if let more @ 1.. = clauses.count() {
            named.push(format!("and {more} more"));
        }
        (!named.is_empty()).then(|| named.join("; "))
    }

    /// Returns whether the members of a group may have offsets from before a reset.
    pub fn has_kept_offsets(&self, group: &str) -> bool {
        self.inner.kept_offsets.has_group(group)
    }

    /// Returns whether a member's offset may be one from before a reset. It must not reach Kafka then.
    pub fn is_kept_offset(&self, group: &str, member_id: &str, key: TopicPartition, offset: Offset) -> bool {
        let view = self.model().view(group);
        self.inner.kept_offsets.is_kept(view, member_id, key, offset)
    }

    /// Returns the topics that a group has yet to replay after a reset. Its node must serve their fetches.
    pub fn replayed_topics(&self, group: &str) -> BTreeSet<TopicId> {
        let view = self.model().view(group);
        self.inner.kept_offsets.replayed_topics(view).collect()
    }

    /// Returns what keeps a group from being faster, if that is [`Limiter::Rate`], [`Limiter::Prefetch`] or [`Limiter::Quota`].
    pub fn group_limiter(&self, now: Now, group: &str) -> Option<Limiter> {
        self.elastic()
            .group_limiter(self.model().view(group), now.mono_ms)
    }

    /// Returns the ids of the members that do not advance in a partition only because the rate limit gives them nothing.
    pub fn awaiting_turn<'a>(&'a self, now: Now, group: &'a str, key: TopicPartition) -> Vec<&'a str> {
        let pacers = self.elastic().delivery.pacers(self.model().view(group));
        pacers
            .flat_map(|(pacer, _)| pacer.awaiting_turn(key, now.mono_ms))
            .collect()
    }

    /// Counts the members without an open connection. One that was killed stays in its group until its session ends.
    pub fn disconnected_members(&self, group: &str) -> usize {
        let members = self.model().view(group).members();
        members
            .filter(|state| {
                !self
                    .elastic()
                    .clients
                    .is_connected(group, &state.member.member_id)
            })
            .count()
    }

    /// Returns why a suspension of a group cannot hold, as a sentence without a full stop.
    pub fn suspension_obstacle(&self, topics: &dyn Topics, group: &str) -> Option<String> {
        let passed = self.model().view(group).passed();
        let of_direct_members = passed.filter(|passed| passed.has_direct_members);
        self.assignment_obstacle(group)
            .or_else(|| self.kind_obstacle(topics, group).map(str::to_owned))
            .or_else(|| of_direct_members?.obstacle.clone())
    }

    /// Returns why the broker can never assign the partitions of a group's present members.
    pub(super) fn assignment_obstacle(&self, group: &str) -> Option<String> {
        let view = self.model().view(group);
        if let Some(name) = view.members().find_map(|state| state.member.own_assignor()) {
            return Some(format!(
                "only its clients know its assignor {name:?}; stop its consumers instead"
            ));
        }
        self.is_transactional(group).then(|| {
            "it commits offsets in transactions, so Kafka coordinates it; stop its consumers instead"
                .to_owned()
        })
    }

    /// Returns why a rate limit cannot hold for a group, or for it alone, as a sentence without a full stop.
    pub fn rate_obstacle(&self, topics: &dyn Topics, group: &str) -> Option<String> {
        if let Some(why) = self.kind_obstacle(topics, group) {
            return Some(why.to_owned());
        }
        let view = self.model().view(group);
        let named = view
            .members()
            .flat_map(|state| &state.member.topics)
            .filter_map(|name| Some(topics.by_name(name)?.id));
        let read = BTreeSet::from_iter(
            view.members()
                .flat_map(|state| state.target.keys().copied())
                .chain(named),
        );
        let clients = BTreeSet::from_iter(
            view.members()
                .map(|state| (&state.member.client_id, &state.member.client_host)),
        );
        let is_alike = |state: &&MemberState| {
            let other = &state.member;
            clients.contains(&(&other.client_id, &other.client_host))
                && view
                    .members()
                    .any(|own| own.member.client.software == other.client.software)
                && read
                    .iter()
                    .filter_map(|id| topics.by_id(*id))
                    .any(|topic| state.reads(topic))
        };
        let others = self.model().views().filter(|other| other.id != group);
        // The other group is not named, since the operator may not be allowed to see it.
        let alike = others
            .flat_map(crate::group::model::GroupView::members)
            .find(is_alike)?;
        Some(format!(
            "another group reads the same topic with the client id {:?} from the same host, and a Fetch names no group, \
             so both would share the limit; give this group's consumers a client.id of their own",
            alike.member.client_id
        ))
    }

    fn kind_obstacle(&self, topics: &dyn Topics, group: &str) -> Option<&'static str> {
        if topics.is_share_group(group) {
            return Some("it is a share group, and brakes are for consumer groups");
        }
        self.protocol_obstacle(group)
    }

    /// Checks the brakes that new settings of a group would add.
    pub(crate) fn check_brakes(
        &self,
        topics: &dyn Topics,
        group: &str,
        former: Option<&Values>,
        settings: &Values,
    ) -> Result<(), String> {
        let before = self.brakes(group);
        let brakes = Brakes::of(settings);
        if brakes.is_suspended
            && !before.is_suspended
            && let Some(why) = self.suspension_obstacle(topics, group)
        {
            return Err(format!("group {group:?} cannot be suspended: {why}"));
        }
        if brakes.rate.is_some()
            && before.rate.is_none()
            && let Some(why) = self.rate_obstacle(topics, group)
        {
            return Err(format!("group {group:?} cannot have a rate limit: {why}"));
        }
        check_keys_hold(group, &brakes, former, settings)?;
        self.check_parts(topics, group, &before, &brakes)
    }
}

/// Iterates over the limits that apply to whole partitions.
fn whole_limits(brakes: &Brakes) -> impl Iterator<Item = (Option<&Part>, RateLimit)> {
    brakes
        .limits()
        .filter(|(part, _)| part.and_then(Part::key).is_none())
}

/// Returns a sentence for each brake that has changed.
fn changes(before: &Brakes, after: &Brakes, now_ms: i64) -> Vec<String> {
    let [former, present] = [before, after].map(|brakes| PartBrake {
        is_suspended: brakes.is_suspended,
        until_ms: brakes.until_ms,
        records_per_second: None,
    });
    let words = suspension_change(former, present, now_ms);
    let mut texts = Vec::from_iter(words.map(|(action, rest)| format!("{action} the group{rest}")));
    if after.records_per_second() != before.records_per_second() {
        texts.push(match after.records_per_second() {
            Some(rate) => format!("an operator has limited the group to {rate} records a second"),
            None => "an operator has removed the group's rate limit".to_owned(),
        });
    }
    if after.slices_max != before.slices_max {
        texts.push(match after.slices_max {
            Some(most) => format!("an operator has limited the members of a partition to {most}"),
            None => "an operator has removed the group's limit of members for a partition".to_owned(),
        });
    }
    texts
}
