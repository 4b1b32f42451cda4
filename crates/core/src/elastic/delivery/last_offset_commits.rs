//! Applications that commit the offset of their last processed record, not the next one.
//!
//! On Kafka that shows as a lag of 1. In a split partition the last record of each slice would stay for ever: it would
//! hold the group's committed offset down and prevent the merge.
//!
//! The gaps in a slice give the habit away. A correct commit follows a record, so sooner or later it names an offset
//! without one, and it does not name the first record after a gap. A member that has gone back to a record which fails
//! does name that, but it also asks for the record again.

use std::collections::BTreeMap;

use crate::cursor::{ChainState, CommitTarget, Divided, Live, Position, ReadPlan, SliceId};
use crate::elastic::ownership::Ownership;
use crate::group::model::{GroupEdit, TopicPartition};

/// The commits of the last record of a run that count as much as one of the first. A correct application makes them
/// too, but as often names the offset after the run.
const SIGNS_NEEDED: u8 = 4;

/// What is known of how each group commits.
#[derive(Debug, Default)]
pub(in crate::elastic) struct LastOffsetCommits {
    groups: BTreeMap<String, GroupSigns>,
}

#[derive(Debug, Default)]
struct GroupSigns {
    /// The signs of all members together, former ones included. They stand in for a member that has given too few.
    all: Signs,
    members: BTreeMap<String, Signs>,
    /// The latest commit in each chain.
    latest: BTreeMap<(TopicPartition, SliceId), Position>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Signs {
    count: u8,
    commits_next: bool,
}

impl Signs {
    fn add(&mut self, target: CommitTarget) {
        match target {
            CommitTarget::NoRecord => self.commits_next = true,
            CommitTarget::FirstOfRun => self.count = SIGNS_NEEDED,
            CommitTarget::LastOfRun => self.count = self.count.saturating_add(1),
            CommitTarget::InRun => {}
        }
    }

    /// Returns whether the last offset is committed, or `None` if that is not known.
    fn commits_last(self) -> Option<bool> {
        (self.commits_next || self.count >= SIGNS_NEEDED).then_some(!self.commits_next)
    }
}

impl GroupSigns {
    fn add(&mut self, member_id: &str, target: CommitTarget) {
        self.all.add(target);
        self.members.entry(member_id.to_owned()).or_default().add(target);
    }

    fn commits_last(&self, member_id: &str) -> bool {
        let own = self.members.get(member_id).and_then(|own| own.commits_last());
        own.or(self.all.commits_last()) == Some(true)
    }
}

impl LastOffsetCommits {
    /// Returns whether a member is known to commit the offset of its last record.
    pub(super) fn commits_last(&self, group: &str, member_id: &str) -> bool {
        self.groups
            .get(group)
            .is_some_and(|signs| signs.commits_last(member_id))
    }

    /// Notes a member's commit. Call it before the cursor changes.
    pub(super) fn committing(
        &mut self,
        (group, tp): (&str, TopicPartition),
        (split, live): (&Divided, &Live),
        (member_id, to): (&str, Position),
    ) {
        let own = split
            .chain_with(to.slice)
            .filter(|(_, chain)| chain.member() == member_id);
        let Some((name, _)) = own else { return };
        let signs = self.groups.entry(group.to_owned()).or_default();
        signs.latest.insert((tp, name), to);
        if let Some(target) = split.commit_target(live, to) {
            signs.add(member_id, target);
        }
    }

    /// Notes a read of a slice. Returns whether its member asks again for the record that it has committed, which shows that
    /// it commits the next offset.
    pub(super) fn reading(
        &mut self,
        (group, tp): (&str, TopicPartition),
        (split, live): (&Divided, &Live),
        plan: &ReadPlan,
    ) -> bool {
        let from = Position {
            slice: plan.slice,
            offset: plan.from,
        };
        if split.is_repeated(live, plan)
            && let Some(chain) = split.chain(plan.chain)
            && let Some(signs) = self.groups.get_mut(group)
            && signs.latest.get(&(tp, plan.chain)) == Some(&from)
        {
            signs.add(chain.member(), CommitTarget::NoRecord);
            return true;
        }
        false
    }

    /// Tells the cursors which of the records at their members' positions are processed, and drops what is kept about
    /// members and chains that are gone.
    pub(super) fn review(&mut self, group: &mut GroupEdit<'_, '_>, ownership: &mut Ownership) {
        let view = group.view();
        let Some(signs) = self.groups.get_mut(view.id) else {
            return;
        };
        signs
            .members
            .retain(|member_id, _| view.member(member_id).is_some());
        let held = |&(tp, name): &(TopicPartition, SliceId)| {
            let chain = view.split_cursor(tp).and_then(|split| split.chain(name));
            chain.filter(|chain| chain.state() == ChainState::Held)
        };
        signs.latest.retain(|key, _| held(key).is_some());
        let processed = signs.latest.iter().filter(|(key, latest)| {
            held(key).is_some_and(|chain| signs.commits_last(chain.member()) && **latest == chain.position())
        });
        for (tp, name) in Vec::from_iter(processed.map(|(key, _)| *key)) {
            ownership.edit_cursor(group, tp, |edit| edit.note_processed(name));
        }
    }

    pub(super) fn forget_split(&mut self, group: &str, tp: TopicPartition) {
        if let Some(signs) = self.groups.get_mut(group) {
            signs.latest.retain(|(of, _), _| *of != tp);
        }
    }

    pub(super) fn forget_member(&mut self, group: &str, member_id: &str) {
        if let Some(signs) = self.groups.get_mut(group) {
            signs.members.remove(member_id);
        }
    }

    pub(super) fn forget_group(&mut self, group: &str) {
        self.groups.remove(group);
    }
}
