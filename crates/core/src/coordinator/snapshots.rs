//! Snapshots of a group: those that the broker decides by, and those for viewers, which change no decision.

use std::collections::BTreeSet;

use super::Coordinator;
use super::pauses::Initiator;
use crate::elastic::control::{self, Findings};
use crate::elastic::measurements::Audience;
use crate::elastic::pauses::PauseGuard;
use crate::elastic::sibling_view::combine_siblings;
use crate::elastic::{MemberState, Reading, Snapshot};
use crate::group::step::Step;
use crate::group::{Counts, Topics, Uncounted};
use crate::ids::Now;

impl Coordinator {
    /// Returns a group for operators, or `None` unless the broker assigns its partitions.
    ///
    /// It is the planner's snapshot, except that an unsplit partition stays with its owner until that has revoked it.
    pub fn look_at(
        &mut self,
        now: Now,
        topics: &dyn Topics,
        group: &str,
        counts: &dyn Counts,
    ) -> Option<Snapshot> {
        let mut step = Step::new(now, topics);
        let snapshot = self.build_snapshot(Audience::Viewer, Initiator::Planner, &mut step, group, counts)?;
        Some(self.with_present_owners(group, snapshot))
    }

    /// Returns what [`Self::look_at`] does, to a node that places a group's topics by it. It advances the planner's
    /// measurements, so that the placement does not depend on viewers.
    pub fn snapshot_for_placement(&mut self, now: Now, topics: &dyn Topics, group: &str) -> Option<Snapshot> {
        let snapshot = self.snapshot(&mut Step::new(now, topics), group, &Uncounted)?;
        Some(self.with_present_owners(group, snapshot))
    }

    fn with_present_owners(&self, group: &str, mut snapshot: Snapshot) -> Snapshot {
        let view = self.model().view(group);
        for (id, topic) in &mut snapshot.topics {
            for (number, partition) in &mut topic.partitions {
                if let Reading::Plain(unsplit) = &mut partition.reading
                    && let Some(owner) = view.owners((*id, *number)).and_then(BTreeSet::first)
                {
                    unsplit.holder = Some(owner.clone());
                }
            }
        }
        snapshot
    }

    /// Returns a sentence about what a group's standing split waits for, if it does and all its topics are visible.
    pub fn standing_wait(
        &mut self,
        now: Now,
        topics: &dyn Topics,
        group: &str,
        is_visible: &dyn Fn(&str) -> bool,
    ) -> Option<String> {
        if !topics.elastic_group(group).is_standing {
            return None;
        }
        let mut step = Step::new(now, topics);
        let mut snapshot =
            self.build_snapshot(Audience::Viewer, Initiator::Planner, &mut step, group, &Uncounted)?;
        if !snapshot.settings.is_standing {
            return Some("The standing split waits for `anabranch group enable`.".to_owned());
        }
        if !snapshot.topics.values().all(|topic| is_visible(&topic.name)) {
            return None;
        }
        self.inner.with_hooks(&mut step, group, |elastic, group| {
            combine_siblings(group, &elastic.ownership, &mut snapshot);
        });
        let passed = self.model().view(group).passed();
        let awaits_commit = passed.is_some_and(|passed| !passed.has_committed);
        let for_commit = || "The standing split waits for a member to commit through this node.".to_owned();
        snapshot
            .standing_wait()
            .or_else(|| awaits_commit.then(for_commit))
    }

    /// Returns a group as the planner sees it: an unsplit partition is with the member of its target assignment.
    pub(crate) fn snapshot(
        &mut self,
        step: &mut Step<'_>,
        group: &str,
        counts: &dyn Counts,
    ) -> Option<Snapshot> {
        self.snapshot_for(Initiator::Planner, step, group, counts)
    }

    pub(super) fn snapshot_for(
        &mut self,
        initiator: Initiator,
        step: &mut Step<'_>,
        group: &str,
        counts: &dyn Counts,
    ) -> Option<Snapshot> {
        self.build_snapshot(Audience::Planner, initiator, step, group, counts)
    }

    fn build_snapshot(
        &mut self,
        audience: Audience,
        initiator: Initiator,
        step: &mut Step<'_>,
        group: &str,
        counts: &dyn Counts,
    ) -> Option<Snapshot> {
        let subscriptions = self.inner.subscriptions(step.topics, group)?;
        let mut awaited = self.inner.late_members(group);
        awaited.extend(self.inner.overdue_members(group).into_iter().map(|(id, _)| id));
        let seek_refusal = self.seek_refusal(step.topics, group);
        Some(self.inner.with_hooks(step, group, |elastic, group| {
            let view = group.view();
            // While a client leads, a topic that is created or grows does not raise the group epoch.
            let is_led =
                view.consumer().is_some_and(|consumer| consumer.led.is_some()) || view.passed().is_some();
            // Without planning rounds no move depends on the siblings, and only a viewer can update them.
            if is_led && (audience == Audience::Planner || !control::is_watched(view, &elastic.ownership)) {
                elastic.ownership.update_siblings(group, subscriptions.iter());
            }
            let unread = elastic.steering.unread_slices(view, &elastic.ownership);
            elastic
                .control
                .begin_snapshot(audience, group.id, &mut elastic.delivery);
            elastic.note_held_back(view, group.now().mono_ms);
            let parts = (&elastic.clients, &elastic.ownership, &mut elastic.delivery);
            let control = &mut elastic.control;
            let mut snapshot = control.measure(group, parts, &elastic.steering, subscriptions, counts);
            control.end_snapshot(group.id, &mut elastic.delivery);
            if audience == Audience::Planner {
                elastic.ownership.keep_awaiting_readers(group.id, &unread);
                control.learn(
                    group,
                    &elastic.ownership,
                    &mut elastic.delivery,
                    counts,
                    &snapshot,
                );
            }
            let obstacle = view.passed().and_then(|passed| passed.obstacle.clone());
            let findings = Findings {
                of_members: obstacle.or(seek_refusal),
                unread,
                barriers: elastic.delivery.barriers.holds(group.id),
            };
            control.describe(
                group,
                &elastic.clients,
                &elastic.ownership,
                findings,
                &mut snapshot,
            );
            snapshot.paused |= elastic.drills.is_in_charge(group.id);
            if let Some(guard) = PauseGuard::of(elastic, group).filter(|_| initiator == Initiator::Planner) {
                elastic.postponed.describe(view, &mut snapshot);
                guard.annotate(&mut snapshot);
            }
            for member_id in &awaited {
                if let Some(member) = snapshot.members.get_mut(member_id) {
                    member.state = MemberState::Away;
                }
            }
            snapshot
        }))
    }
}
