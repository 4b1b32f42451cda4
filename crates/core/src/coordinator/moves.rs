//! Groups that move between the shards of a deployment. For a group that is a restart, while the others continue.

use std::collections::BTreeSet;

use super::Coordinator;
use crate::elastic::{self, MemberState};
use crate::group::Uncounted;
use crate::group::model::Model;
use crate::group::step::Step;
use crate::group::{Effects, Topics};
use crate::ids::{Now, TopicId};

impl Coordinator {
    /// Sets the topics that this shard leads. No split begins in any other.
    pub fn set_led_topics(&mut self, topics: BTreeSet<String>) {
        self.model_mut().reach.led_topics = Some(topics);
    }

    /// Stops planning and assigning for groups that are leaving.
    pub fn suspend(&mut self, groups: &BTreeSet<String>) {
        self.model_mut().reach.suspended.extend(groups.iter().cloned());
    }

    /// Plans and assigns for suspended groups again.
    pub fn end_suspension(&mut self, now: Now, topics: &dyn Topics, groups: &BTreeSet<String>) -> Effects {
        self.model_mut().reach.suspended.retain(|id| !groups.contains(id));
        let mut step = Step::new(now, topics);
        step.effects = self.topics_changed(now, topics);
        step.effects.plan_soon = true;
        for id in groups {
            self.review_suspension(&mut step, id);
        }
        step.effects
    }

    /// Recovers and suspends the groups of a parcel that was just applied. Their sessions begin after `grace_ms`. The
    /// ends of their logs must be from after the former shard stopped serving them.
    pub fn recover_arrived(
        &mut self,
        now: Now,
        topics: &dyn Topics,
        groups: &BTreeSet<String>,
        grace_ms: u64,
    ) -> Effects {
        let (mut step, concerns) = (Step::new(now, topics), |id: &str| groups.contains(id));
        for id in groups {
            self.note_takeover(&mut step, id, "the group has moved to another node");
        }
        self.suspend(groups);
        let mono_ms = now.mono_ms.saturating_add(grace_ms);
        self.inner.start_sessions(Now { mono_ms, ..now }, &concerns);
        let (model, elastic) = self.inner.parts_mut();
        groups
            .iter()
            .for_each(|id| elastic.clients.group_arrived(model.view(id)));
        elastic.ownership.recover_some(model, &mut step, &concerns);
        for id in groups {
            self.recover_subscriptions(&mut step, id);
        }
        step.effects
    }

    /// Returns whether the planner would consider a split if it saw the members of a passed group fetch.
    pub fn would_split(&mut self, now: Now, topics: &dyn Topics, group: &str) -> bool {
        let view = self.model().view(group);
        let is_ready = view.passed().is_some_and(|passed| passed.has_committed)
            && view.members().count() > 1
            && self.is_settled(group);
        let Some(mut snapshot) = is_ready
            .then(|| self.snapshot(&mut Step::new(now, topics), group, &Uncounted))
            .flatten()
        else {
            return false;
        };
        snapshot.unrevocable.clear();
        for member in snapshot
            .members
            .values_mut()
            .filter(|member| member.state == MemberState::Paused)
        {
            member.state = MemberState::Drained;
        }
        let mut candidates = elastic::plan(&snapshot).uncounted.into_iter();
        candidates.any(|one| self.eligibility(topics, group, one.topic).is_ok())
    }

    /// Iterates over the split topics of a group and their siblings, some of them several times.
    pub(crate) fn topics_of_splits<'a>(&'a self, group: &'a str) -> impl Iterator<Item = TopicId> {
        let view = self.model().view(group);
        view.split_topics()
            .chain(self.elastic().ownership.siblings().of_splits(view))
    }

    /// Replaces these groups and the slice ids of these topics, and drops the volatile state of both.
    pub(crate) fn replace(&mut self, topics: &BTreeSet<TopicId>, groups: &BTreeSet<String>, part: Model) {
        for id in groups {
            self.inner.abandon(id);
            let (model, elastic) = self.inner.parts_mut();
            elastic.clients.group_leaves(model.view(id));
            elastic.forget_group(id);
            elastic.forget_dead_letters(id);
        }
        let elastic = self.inner.parts_mut().1;
        elastic.clients.forget_topics(topics);
        elastic.steering.forget_topics(topics);
        elastic.ownership.forget_topics(topics);
        self.model_mut().replace(topics, groups, part);
    }
}
