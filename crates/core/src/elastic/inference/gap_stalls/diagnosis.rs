//! Whether a stall has the signs of one at a gap. Operators are told that of a declared group too; it changes nothing.

use super::has_gaps;
use crate::cursor::ChainState;
use crate::elastic::Elastic;
use crate::group::model::{GroupView, TopicPartition};
use crate::limits::GAPS_CROSSED_MIN;

impl Elastic {
    /// Returns those `stalled` members whose commits end at a gap, if the group has not shown that it copes with gaps.
    ///
    /// Once the group has crossed a gap, that must hold for all members with uncommitted records, two or more.
    pub(crate) fn stalled_at_gaps(
        &self,
        group: GroupView<'_>,
        tp: TopicPartition,
        stalled: &[&str],
    ) -> Vec<String> {
        let gaps = self.delivery.gaps.groups.get(group.id);
        let Some((gaps, (split, live))) = gaps.zip(self.ownership.split(group, tp)) else {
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
        match gaps.most_crossed() {
            0 => members,
            1..GAPS_CROSSED_MIN if waiting > 1 && members.len() == waiting => members,
            _ => Vec::new(),
        }
    }
}
