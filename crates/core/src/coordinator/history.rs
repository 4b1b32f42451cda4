//! The histories of groups: reading them, events from outside the coordinator, and their common bounds.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::Coordinator;
use crate::group::history::{Event, History, HistoryChange};
use crate::group::model::decisions::fair_size;
use crate::group::step::Step;
use crate::group::{Effects, Topics};
use crate::ids::{Now, Offset, TopicId};
use crate::limits::{HISTORY_BYTES_MAX, HISTORY_EXPIRED_GROUPS_MAX, HISTORY_EXPIRED_MS};

impl Coordinator {
    /// Returns the histories by group. A history outlives a group that has expired, or has gone back to Kafka.
    pub fn histories(&self) -> &BTreeMap<String, History> {
        self.model().histories()
    }

    /// Returns what members own of a partition now, for [`History::trace`].
    pub fn present_owners(&self, group: &str, tp: (TopicId, i32)) -> Vec<Event> {
        self.model().view(group).present_owners(tp)
    }

    /// Adds an event to the history of a group, unless the group is moving between nodes.
    pub fn note(&mut self, now: Now, topics: &dyn Topics, group: &str, event: Event) -> Effects {
        let mut step = Step::new(now, topics);
        if !self.model().view(group).is_changing_shard() {
            self.model_mut().edit(&mut step, group).note(event);
        }
        step.effects
    }

    /// Adds offsets that a tool has committed in Kafka to the history of a group, if it has one.
    pub fn note_reset(
        &mut self,
        now: Now,
        topics: &dyn Topics,
        group: &str,
        topic: &str,
        offsets: &[(i32, Offset)],
    ) -> Effects {
        let mut step = Step::new(now, topics);
        self.model_mut().edit(&mut step, group).note_reset(topic, offsets);
        step.effects
    }

    /// Adds a change of the coordinator to the history of a group with members.
    pub(super) fn note_takeover(&mut self, step: &mut Step<'_>, group: &str, text: &str) {
        if self.has_members(group) && !self.model().view(group).is_changing_shard() {
            self.model_mut().edit(step, group).note_takeover(text);
        }
    }

    /// Deletes old histories of groups that no longer exist, and shortens the longest until all fit their common bound.
    /// Those of the `kept` groups are not deleted. Call it every few minutes.
    pub fn trim_histories(&mut self, now: Now, topics: &dyn Topics, kept: &BTreeSet<String>) -> Effects {
        let mut step = Step::new(now, topics);
        for group in self.outdated_histories(now) {
            if !kept.contains(&group) {
                self.change_history(&mut step, &group, HistoryChange::Delete);
            }
        }
        let bytes_max = fair_size(
            self.histories().values().map(History::bytes).collect(),
            HISTORY_BYTES_MAX,
        );
        let long = self
            .histories()
            .iter()
            .filter(|(_, history)| history.bytes() > bytes_max);
        for group in long.map(|(group, _)| group.clone()).collect::<Vec<_>>() {
            self.change_history(&mut step, &group, HistoryChange::Trim(bytes_max as u32));
        }
        step.effects
    }

    fn outdated_histories(&self, now: Now) -> Vec<String> {
        let all = self.histories().iter();
        let mut expired: Vec<_> = all
            .filter(|(group, _)| !self.groups().contains_key(*group))
            .collect();
        expired.sort_by_key(|(_, history)| Reverse(history.ends_ms()));
        let oldest_ms = now.wall_ms.saturating_sub_unsigned(HISTORY_EXPIRED_MS);
        let recent = expired.partition_point(|(_, history)| history.ends_ms() >= oldest_ms);
        let outdated = expired.into_iter().skip(recent.min(HISTORY_EXPIRED_GROUPS_MAX));
        outdated.map(|(group, _)| group.clone()).collect()
    }

    fn change_history(&mut self, step: &mut Step<'_>, group: &str, change: HistoryChange) {
        if !self.model().view(group).is_changing_shard() {
            self.model_mut().edit(step, group).change_history(change);
        }
    }
}
