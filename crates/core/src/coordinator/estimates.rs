//! What the planner's measurements say about a group's capacity, for operators and autoscalers.

use std::collections::BTreeSet;

use super::Coordinator;
use crate::elastic::measurements::Audience;
use crate::elastic::{Gain, Snapshot, Workload, control};
use crate::group::step::Step;
use crate::group::{CountWanted, Counts};
use crate::ids::{Now, TopicId};

impl Coordinator {
    /// Iterates over the groups that would gain from splitting a topic that they do not split, as of their latest
    /// planning round.
    pub fn gains(&self) -> impl Iterator<Item = (&str, &Gain)> {
        self.elastic().control.gains.iter()
    }

    /// Returns the records that a member of a group processes in a second, if that was measured under a backlog.
    pub fn member_rate(&self, group: &str) -> Option<f64> {
        Some(1e6 / self.elastic().delivery.record_us(Audience::Viewer, group)?.max(1) as f64)
    }

    /// Returns the uncommitted records of a group whose owners have committed twice since they arrived, and go on
    /// committing; `None` if the planner does not watch the group.
    pub fn confirmed_backlog(&self, now: Now, group: &str) -> Option<u64> {
        self.elastic().delivery.confirmed_backlog(now.mono_ms, group)
    }

    /// Returns after how many milliseconds without a commit a member is stalled if its calls are as long as the longest
    /// recent one in its group; `None` without recent commits.
    pub fn stall_after_ms(&self, now: Now, group: &str) -> Option<u64> {
        self.elastic()
            .delivery
            .stall_after_ms(Audience::Viewer, now.mono_ms, group)
    }

    /// Returns the number of members beyond which a group with a backlog has not become faster, if more were tried.
    pub fn downstream_limit(&self, group: &str) -> Option<u64> {
        let control = &self.elastic().control;
        control
            .downstream_limit(group)
            .or_else(|| control.saturated_at(group))
    }

    /// Iterates over how many members the keys of a backlog have work for, in each counted partition of a topic.
    pub fn members_for_keys<'a>(&'a self, group: &'a str, topic: TopicId) -> impl Iterator<Item = u64> + 'a {
        let positions = self.elastic().ownership.positions(self.model().view(group));
        let counted = self.elastic().control.traffic.hottest(group, topic);
        let whole = BTreeSet::from_iter(self.elastic().delivery.barriers.kept_whole(group, topic));
        let for_whole = std::iter::repeat_n(1, whole.len());
        let current = counted
            .filter(move |(tp, (_, until))| !whole.contains(tp) && positions.lowest(*tp) < Some(*until));
        current
            .map(|(_, (share, _))| Workload::members_max(share))
            .chain(for_whole)
    }

    /// Measures what splitting would gain in the topics that a group does not split. Changes nothing durable. Returns the records to count.
    pub(super) fn measure_gain(
        &mut self,
        step: &mut Step<'_>,
        group: &str,
        counts: &dyn Counts,
    ) -> BTreeSet<CountWanted> {
        let view = self.model().view(group);
        let elastic = self.elastic();
        let may_gain = control::may_gain(view, &elastic.ownership, step.topics);
        let snapshot = may_gain.then(|| self.snapshot(step, group, counts)).flatten();
        let gain = snapshot.as_ref().and_then(Snapshot::gain);
        let (model, elastic) = self.inner.parts_mut();
        let has_times = gain.as_ref().is_some_and(|gain| gain.times.is_some());
        elastic.control.gains.set(group, gain);
        let uncounted = snapshot
            .filter(|_| has_times)
            .and_then(|snapshot| snapshot.uncounted_for_gain());
        let due = uncounted.filter(|tp| elastic.control.traffic.take_count(group, *tp, step.now.mono_ms));
        control::counts_wanted(model.view(group), &elastic.ownership, step.topics, due)
    }
}
