//! Access to one group of the [`Model`]: [`GroupView`] reads it, [`GroupEdit`] changes it during a step.

use std::collections::BTreeSet;
use std::ops::Bound;

use super::change::GroupChange;
use super::state::{ConsumerGroup, Group, MemberState, PendingOffset, Sharers};
use super::{Model, TopicPartition};
use crate::cursor::{self, Chain, ChainState, Cursor, Divided, Edit, Live, SliceId, SliceOffset};
use crate::elastic::WhyNot;
use crate::group::step::{Effects, Step};
use crate::group::topics::Topics;
use crate::ids::{Now, Offset};

/// One group, to read. A group that does not exist reads as one without members and cursors.
#[derive(Clone, Copy, Debug)]
pub(crate) struct GroupView<'a> {
    pub(crate) id: &'a str,
    pub(crate) model: &'a Model,
    /// `None` if the group does not exist.
    pub(crate) state: Option<&'a Group>,
}

/// One group, to change. Every change goes into the effects of the step.
pub(crate) struct GroupEdit<'a, 's> {
    pub(crate) id: &'a str,
    model: &'a mut Model,
    step: &'a mut Step<'s>,
}

impl Model {
    pub(crate) fn view<'a>(&'a self, id: &'a str) -> GroupView<'a> {
        GroupView {
            id,
            model: self,
            state: self.groups.get(id),
        }
    }

    /// Returns a view that outlives `id`, or `None` if the group does not exist.
    pub(crate) fn existing(&self, id: &str) -> Option<GroupView<'_>> {
        self.groups.get_key_value(id).map(|(id, _)| self.view(id))
    }

    /// Returns a view of each group, in the order of their ids.
    pub(crate) fn views(&self) -> impl Iterator<Item = GroupView<'_>> {
        self.groups.iter().map(|(id, state)| GroupView {
            id,
            model: self,
            state: Some(state),
        })
    }

    /// Iterates over the groups with an id after `after`, in the order of their ids.
    pub(crate) fn views_after<'a>(
        &'a self,
        after: Option<&str>,
    ) -> impl Iterator<Item = GroupView<'a>> + use<'a> {
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        self.groups
            .range::<str, _>((from, Bound::Unbounded))
            .map(|(id, state)| GroupView {
                id,
                model: self,
                state: Some(state),
            })
    }

    pub(crate) fn edit<'a, 's>(&'a mut self, step: &'a mut Step<'s>, id: &'a str) -> GroupEdit<'a, 's> {
        GroupEdit {
            id,
            model: self,
            step,
        }
    }
}

impl<'a> GroupView<'a> {
    /// Returns the group if the broker assigns its partitions.
    pub(crate) fn consumer(self) -> Option<&'a ConsumerGroup> {
        self.state?.consumer()
    }

    /// Returns a member of a broker-assigned group.
    pub(crate) fn member(self, member_id: &str) -> Option<&'a MemberState> {
        self.consumer()?.members.get(member_id)
    }

    /// Returns the members of a broker-assigned group, in the order of their ids.
    pub(crate) fn members(self) -> impl Iterator<Item = &'a MemberState> {
        self.consumer()
            .into_iter()
            .flat_map(|group| group.members.values())
    }

    /// Returns the members that hold a partition, including those that still have to revoke it.
    pub(crate) fn owners(self, tp: TopicPartition) -> Option<&'a BTreeSet<String>> {
        self.consumer()?.owners.get(&tp)
    }

    /// Returns whether a member is among the [`Self::owners`] of a partition.
    pub(crate) fn is_owner(self, tp: TopicPartition, member_id: &str) -> bool {
        self.owners(tp).is_some_and(|owners| owners.contains(member_id))
    }

    /// Returns the members that are to hold a partition together, or `None` if the assignor assigns it.
    pub(crate) fn sharers(self, tp: TopicPartition) -> Option<&'a Sharers> {
        self.consumer()?.shared.get(&tp)
    }

    /// Returns the reason if the group is marked as one that is not split.
    pub(crate) fn never_split(self) -> Option<&'a str> {
        self.state?.never_split.as_deref()
    }

    /// Returns whether transactions may have committed positions in the group's slices.
    pub(crate) fn has_transactional_slices(self) -> bool {
        self.state.is_some_and(|state| state.has_transactional_slices)
    }

    /// Returns the held chain that a slice offset lies in, with its name.
    pub(crate) fn chain_at(self, tp: TopicPartition, offset: Offset) -> Option<(SliceId, &'a Chain)> {
        self.split_cursor(tp)?
            .held_chain_with(SliceOffset::from_wire(offset)?.slice()?)
    }

    /// Returns whether a transaction may commit an offset: a log offset of an unsplit partition, or a position in a held chain.
    pub(crate) fn is_committable(self, tp: TopicPartition, offset: Offset) -> bool {
        match SliceOffset::from_wire(offset).and_then(SliceOffset::slice) {
            Some(_) => self.chain_at(tp, offset).is_some(),
            None => offset != PendingOffset::VOID && !self.is_split(tp),
        }
    }

    /// Returns the offsets that an operator has skipped in a partition, or `None` if there are none.
    pub(crate) fn skipped(self, tp: TopicPartition) -> Option<&'a BTreeSet<Offset>> {
        self.state?.skipped.get(&tp)
    }

    pub(crate) fn cursor(self, tp: TopicPartition) -> Option<&'a Cursor> {
        self.state?.cursors.get(&tp)
    }

    /// Returns the cursor of a partition if it is split.
    pub(crate) fn split_cursor(self, tp: TopicPartition) -> Option<&'a Divided> {
        match self.cursor(tp)? {
            Cursor::Divided(divided) => Some(divided),
            Cursor::Plain(_) => None,
        }
    }

    pub(crate) fn is_split(self, tp: TopicPartition) -> bool {
        self.split_cursor(tp).is_some()
    }

    /// Returns all split cursors, in the order of their partitions.
    pub(crate) fn split_cursors(self) -> impl Iterator<Item = (TopicPartition, &'a Divided)> {
        let cursors = self.state.into_iter().flat_map(|group| &group.cursors);
        cursors.filter_map(|(tp, cursor)| match cursor {
            Cursor::Divided(divided) => Some((*tp, &**divided)),
            Cursor::Plain(_) => None,
        })
    }

    /// Returns the slice chain that a member holds of a partition, with the chain's name.
    pub(crate) fn held_chain(self, tp: TopicPartition, member_id: &str) -> Option<(SliceId, &'a Chain)> {
        let found = self.split_cursor(tp)?.chain_of(member_id);
        found.filter(|(_, chain)| chain.state() == ChainState::Held)
    }
}

impl<'s> GroupEdit<'_, 's> {
    pub(crate) fn view(&self) -> GroupView<'_> {
        self.model.view(self.id)
    }

    pub(crate) fn model(&self) -> &Model {
        self.model
    }

    pub(crate) fn now(&self) -> Now {
        self.step.now
    }

    pub(crate) fn topics(&self) -> &'s dyn Topics {
        self.step.topics
    }

    pub(crate) fn effects(&mut self) -> &mut Effects {
        &mut self.step.effects
    }

    /// Adds a line about the group to the broker's log.
    pub(crate) fn notice(&mut self, text: String) {
        self.step.notice(self.id, text);
    }

    /// Adds a warning about the group to the broker's log.
    pub(crate) fn warn(&mut self, text: String) {
        self.step.warn(self.id, text);
    }

    /// Applies a change and adds it to the effects.
    pub(crate) fn record(&mut self, change: GroupChange) {
        self.model.record(self.step, change);
    }

    /// Counts a refusal that is not recorded, because it repeats one in the decision log or concerns no backlog.
    pub(crate) fn count_unlogged_refusal(&mut self, why_not: &WhyNot) {
        self.model.count_refusal(why_not);
    }

    /// Records who shares a partition; an empty list returns it to the assignor. Target assignments follow at
    /// the next group epoch.
    pub(crate) fn set_sharers(&mut self, (topic, partition): TopicPartition, sharers: Sharers) {
        self.record(GroupChange::Shared {
            group: self.id.to_owned(),
            topic,
            partition,
            sharers,
        });
    }

    /// Keeps the offsets that were staged before a split from being committed, even after it has ended.
    fn void_pending(&mut self, tp: TopicPartition) {
        let Some(mut list) = self
            .view()
            .state
            .and_then(|state| state.pending.get(&tp))
            .cloned()
        else {
            return;
        };
        list.iter_mut()
            .for_each(|one| one.offset.offset = PendingOffset::VOID);
        self.record(GroupChange::Pending {
            group: self.id.to_owned(),
            partitions: vec![(tp, list)],
        });
    }

    /// Runs cursor operations on a partition and adds their changes to the effects. Returns the result of
    /// `operations` and whether the cursor changed, or `None` if the group has no cursor there.
    pub(crate) fn edit_cursor<T>(
        &mut self,
        tp: TopicPartition,
        live: &mut Live,
        world: cursor::World<'_>,
        operations: impl FnOnce(&mut cursor::Step<'_>) -> T,
    ) -> Option<(T, bool)> {
        self.model.capture(self.id);
        let state = self.model.groups.get_mut(self.id)?;
        let cursor = state.cursors.get_mut(&tp)?;
        let ids = self.model.slice_ids.entry(tp).or_default();
        let mut former = None;
        let mut edit = cursor::Step::new(cursor, live, ids, world);
        edit.former = Some(&mut former);
        let result = operations(&mut edit);
        let is_replaced = edit.is_replaced();
        let changes = edit.finish();
        let replacement = is_replaced.then(|| cursor.clone());
        if is_replaced {
            // The replay of a whole cursor does this too.
            state.starts.committed(tp, cursor);
        }
        if ids.is_unused() {
            self.model.slice_ids.remove(&tp);
        }
        if changes
            .cursor
            .iter()
            .any(|change| matches!(change.edit, Edit::Divide { .. }))
        {
            self.void_pending(tp);
        }
        let effects = &mut self.step.effects;
        if is_replaced || !changes.is_empty() {
            effects.moved.insert(tp);
        }
        let (topic, partition) = tp;
        if !changes.ids.is_empty() {
            effects.changes.push(GroupChange::SliceIds {
                group: self.id.to_owned(),
                topic,
                partition,
                changes: changes.ids,
            });
        }
        let has_changed = is_replaced || !changes.cursor.is_empty();
        if let Some(cursor) = replacement {
            effects.changes.push(GroupChange::Cursors {
                group: self.id.to_owned(),
                cursors: vec![(topic, partition, cursor)],
            });
        } else if has_changed {
            effects.changes.push(GroupChange::CursorEdits {
                group: self.id.to_owned(),
                topic,
                partition,
                changes: changes.cursor,
            });
        }
        if let Some(former) = former {
            self.note_cursor_change(tp, &former);
        }
        Some((result, has_changed))
    }
}
