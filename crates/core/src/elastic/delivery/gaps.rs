//! How many gaps in the offsets of their slices the members of a group have committed across.
//!
//! Some frameworks commit the end of the unbroken run of finished offsets. In a slice they wait for ever for an offset
//! that belongs to another member. The counts tell the operator whether a stall looks like that; they decide nothing.
//!
//! A commit that passes records because they were deleted, or because the member sought past them, crosses no gap.

use std::collections::BTreeMap;

use crate::cursor::{Chain, ChainState, Divided, Live, Position, SliceId};
use crate::group::model::{GroupView, TopicPartition};
use crate::ids::Offset;
use crate::limits::GAPS_CROSSED_MIN;

/// What is known of how each group commits at gaps.
#[derive(Debug, Default)]
pub(crate) struct Gaps {
    groups: BTreeMap<String, GroupGaps>,
}

#[derive(Debug, Default)]
struct GroupGaps {
    /// The most gaps that each member has crossed in one chain.
    members: BTreeMap<String, usize>,
    chains: BTreeMap<(TopicPartition, SliceId), ChainGaps>,
}

#[derive(Clone, Copy, Debug, Default)]
struct ChainGaps {
    /// The latest commit with progress.
    committed: Option<Position>,
    /// The last record that commits have reached, and the gaps up to it.
    reached: Run,
    /// Where the member last went on after a seek forward.
    sought: Option<Position>,
}

/// The last of a series of records, and how many gaps the series has.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Run {
    last: Option<Position>,
    gaps: usize,
}

impl Run {
    /// Adds those of the records that come after its last one. Stops when it has `gaps_max` gaps.
    fn extended(mut self, records: impl Iterator<Item = Position>, gaps_max: usize) -> Self {
        for record in records {
            if self.gaps >= gaps_max {
                break;
            }
            if Some(record) > self.last {
                let is_gap = |last: Position| (last.slice, last.offset + 1) != (record.slice, record.offset);
                self.gaps += usize::from(self.last.replace(record).is_some_and(is_gap));
            }
        }
        self
    }
}

/// Returns whether the offsets of a chain can have gaps that the log has not.
fn has_gaps(chain: &Chain) -> bool {
    let pieces = &chain.tail().pieces;
    chain.slices().len() > 1 || pieces.highest() > Some(chain.position().offset) || !pieces.slots().is_all()
}

impl Gaps {
    /// Notes that the member of a chain reads on beyond what it was delivered.
    pub(super) fn sought(&mut self, group: &str, chain: (TopicPartition, SliceId), to: Position) {
        let group = self.groups.entry(group.to_owned()).or_default();
        group.chains.entry(chain).or_default().sought = Some(to);
    }

    /// Returns the records that commits have reached if one at `to` counts. Call it before the cursor changes.
    pub(super) fn reached_by(
        &self,
        (group, tp): (&str, TopicPartition),
        (split, live): (&Divided, &Live),
        to: Position,
        log_start: Offset,
    ) -> Option<(SliceId, Run)> {
        let (name, chain) = split.chain_with(to.slice)?;
        // It crosses no gap, but is progress: a release can give the chain gaps again.
        if !has_gaps(chain) {
            return Some((name, Run::default()));
        }
        let state = self
            .groups
            .get(group)
            .and_then(|group| group.chains.get(&(tp, name)));
        let sought = match split.is_beyond_delivered(live, to) {
            true => Some(to),
            false => state.and_then(|state| state.sought),
        };
        let counts = |record: &Position| record.offset >= log_start && Some(*record) >= sought;
        let records = split.positions_in_hand(live, name);
        let records = records.take_while(|record| *record <= to).filter(counts);
        let mut before = state.map(|state| state.reached).unwrap_or_default();
        before.last = before.last.filter(counts);
        Some((name, before.extended(records, GAPS_CROSSED_MIN)))
    }

    /// Notes a commit with progress; see [`Self::reached_by`].
    pub(super) fn committed(
        &mut self,
        (group, tp): (&str, TopicPartition),
        (member_id, to): (&str, Position),
        (name, reached): (SliceId, Run),
    ) {
        let group = self.groups.entry(group.to_owned()).or_default();
        let state = group.chains.entry((tp, name)).or_default();
        (state.committed, state.reached) = (Some(to), reached);
        let most = group.members.entry(member_id.to_owned()).or_default();
        *most = reached.gaps.max(*most);
    }

    /// Notes a commit at or below the position. It may be progress all the same: the broker moves a position by itself,
    /// over deleted records and those of other slices.
    pub(super) fn followed(&mut self, group: &str, chain: (TopicPartition, SliceId), to: Position) {
        let group = self.groups.get_mut(group);
        if let Some(state) = group.and_then(|group| group.chains.get_mut(&chain)) {
            state.committed = state.committed.map(|committed| committed.max(to));
        }
    }

    pub(super) fn forget_split(&mut self, group: &str, tp: TopicPartition) {
        if let Some(group) = self.groups.get_mut(group) {
            group.chains.retain(|(of, _), _| *of != tp);
        }
    }

    pub(super) fn forget_member(&mut self, group: &str, member_id: &str) {
        if let Some(group) = self.groups.get_mut(group) {
            group.members.remove(member_id);
        }
    }

    pub(super) fn forget_group(&mut self, group: &str) {
        self.groups.remove(group);
    }

    /// Drops the members that have left a group, and the chains that have ended.
    pub(super) fn review(&mut self, group: GroupView<'_>) {
        if let Some(gaps) = self.groups.get_mut(group.id) {
            gaps.members
                .retain(|member_id, _| group.member(member_id).is_some());
            gaps.chains.retain(|(tp, name), _| {
                let chain = group.split_cursor(*tp).and_then(|split| split.chain(*name));
                chain.is_some_and(|chain| chain.state() == ChainState::Held)
            });
        }
    }

    /// Returns those `stalled` members whose commits end at a gap, if the group has not shown that it copes with gaps.
    ///
    /// Once the group has crossed a gap, that must hold for all members with uncommitted records, two or more.
    pub(crate) fn stalled_at_gaps(
        &self,
        (group, tp): (&str, TopicPartition),
        (split, live): (&Divided, &Live),
        stalled: &[&str],
    ) -> Vec<String> {
        let Some(gaps) = self.groups.get(group) else {
            return Vec::new();
        };
        let mut members = Vec::new();
        let mut waiting = 0;
        for (name, chain) in split
            .chains()
            .filter(|(_, chain)| chain.state() == ChainState::Held)
        {
            let Some(first) = split.positions_in_hand(live, name).next() else {
                continue;
            };
            waiting += 1;
            let committed = gaps.chains.get(&(tp, name)).and_then(|state| state.committed);
            if stalled.contains(&chain.member())
                && committed.is_some_and(|at| at.slice != first.slice || (at < first && has_gaps(chain)))
            {
                members.push(chain.member().to_owned());
            }
        }
        match gaps.members.values().copied().max().unwrap_or(0) {
            0 => members,
            1..GAPS_CROSSED_MIN if waiting > 1 && members.len() == waiting => members,
            _ => Vec::new(),
        }
    }
}
