//! Applications that stall at the gaps in the offsets of a slice.
//!
//! Some frameworks commit the end of the unbroken run of finished offsets. In a slice they wait for ever for an offset
//! that belongs to another member. Some stop at the first gap. Others cross a gap while records finish in order, and
//! stop at the first one where they do not. Such a group is not split any more.
//!
//! A member that is slow or paused also has its commits at a gap, so the signs count only until members have shown
//! that they cope:
//!
//! | most gaps crossed by a member | the group is stalled when these stand at a gap | for at least |
//! |---|---|---|
//! | 0 | any member | [`GAP_STALL_MS_MIN`] |
//! | below [`GAPS_CROSSED_MIN`] | all members with uncommitted records, two or more | the same if they use Java and commit often, else as below |
//! | 1 or more | a member that has crossed none | `elastic.watchdog.commit.ms` |
//!
//! No limit is below [`GAP_STALL_MS_MIN`]. A member that fell silent with its commits may be dead, and is not stalled.
//!
//! A commit that passes records because they were deleted, or because the member sought past them, crosses no gap.
//!
//! Ending the split redelivers all that was delivered after the gap. So members that commit often get little until
//! their group has shown that it copes ([`GapLimit`]). That idles a member for one commit interval, so it is left out
//! under `elastic.handover=seamless`, with which the operator vouches for the application.
//!
//! A declared group gets no limit and no mark. Its gaps are still counted, in case the declaration is taken back.

mod diagnosis;

use std::collections::{BTreeMap, BTreeSet};

use super::gap_limit::GapLimit;
use super::gap_marks::{AT_GAP, GapMark};
use crate::cursor::{Chain, ChainState, Divided, Live, Position, ReadPlan, SliceId};
use crate::elastic::clients::{Certain, Family};
use crate::elastic::estimator::stall_after_ms;
use crate::elastic::inference::Inference;
use crate::elastic::ownership::Ownership;
use crate::elastic::{Handover, Snapshot};
use crate::group::hooks::Rebalance;
use crate::group::model::{GroupEdit, TopicPartition};
use crate::ids::{Offset, TopicId};
use crate::limits::{
    COMMIT_INTERVAL_ASSUMED_MS, GAP_STALL_MS_MIN, GAP_TRIAL_INTERVAL_MS_MAX, GAP_TRIAL_STEP,
    GAP_TRIAL_WAIT_MS_MIN, GAPS_CROSSED_MIN,
};

/// What is known of how each group commits at gaps.
#[derive(Debug, Default)]
pub(in crate::elastic) struct GapStalls {
    groups: BTreeMap<String, GroupGaps>,
}

#[derive(Debug, Default)]
struct GroupGaps {
    /// The most gaps that each member has crossed in one chain.
    members: BTreeMap<String, usize>,
    chains: BTreeMap<(TopicPartition, SliceId), ChainGaps>,
    /// When each member that has had uncommitted records last sent a request, in monotonic milliseconds.
    heard_ms: BTreeMap<String, u64>,
    /// The topics in which members get no limit, as of the latest planning round.
    unlimited: BTreeSet<TopicId>,
    mark: GapMark,
    /// Whether the latest check has found a member that may be about to count as stalled.
    is_stalling: bool,
}

#[derive(Clone, Copy, Debug, Default)]
struct ChainGaps {
    /// The latest commit with progress.
    committed: Option<Position>,
    /// The highest commit that did not move the position.
    followed: Option<Position>,
    /// The last record that commits have reached, and the gaps up to it.
    reached: Run,
    /// Where the member last went on after a seek forward.
    sought: Option<Position>,
    /// Since when the member has had uncommitted records and made no progress, in monotonic milliseconds.
    waiting_since_ms: u64,
    /// Gaps that it may have beyond the usual limit, and whether it got some since its latest commit.
    extra: usize,
    got_extra: bool,
    /// It does not commit until it has more records than the limit allows.
    is_exempt: bool,
}

/// The last of a series of records, and how many gaps the series has.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::elastic) struct Run {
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

/// A member that has uncommitted records in a chain.
struct Waiting {
    tp: TopicPartition,
    member_id: String,
    /// The offset at which its commits stand, if a gap follows.
    gap: Option<Offset>,
    /// That offset is from before a restart of the broker, which has forgotten the gaps that members had crossed.
    is_recovered: bool,
    /// It has sent a request well after its commits stopped.
    is_alive: bool,
    /// Only Spring is known to cross some gaps and stall at a later one. Others that all stop have an outage.
    is_java: bool,
    for_ms: u64,
    interval_ms: u64,
    /// The longest recent wait for a commit of any member. A backlog can make this member's calls as long.
    step_ms: u64,
    watchdog_ms: u64,
}

impl Waiting {
    /// A member that has stood for twice the longest limit is not going to count as stalled.
    fn is_stalling(&self) -> bool {
        self.gap.is_some()
            && (GAP_STALL_MS_MIN / 2..self.watchdog_ms.saturating_mul(2)).contains(&self.for_ms)
    }

    /// Applies the estimator's rule to one chain. Spring with `asyncAcks` stops at a gap while it commits in its
    /// other partitions, so the member as a whole is not stalled.
    fn is_stalled(&self, limit_ms: u64) -> bool {
        let limit_ms = limit_ms.max(if self.is_recovered { self.watchdog_ms } else { 0 });
        self.gap.is_some()
            && self.is_alive
            && self.for_ms
                >= limit_ms
                    .max(GAP_STALL_MS_MIN)
                    .max(stall_after_ms(Some(self.interval_ms.max(self.step_ms))))
    }
}

impl GroupGaps {
    fn most_crossed(&self) -> usize {
        self.members.values().copied().max().unwrap_or(0)
    }

    fn limit(
        &self,
        (tp, name): (TopicPartition, SliceId),
        (split, live): (&Divided, &Live),
        interval_ms: Option<u64>,
    ) -> Option<(Option<Position>, usize)> {
        let state = self.chains.get(&(tp, name)).copied().unwrap_or_default();
        let usual = match (self.most_crossed(), interval_ms?) {
            (0, ..GAP_TRIAL_INTERVAL_MS_MAX) => 1,
            (..GAPS_CROSSED_MIN, ..GAP_TRIAL_WAIT_MS_MIN) => GAPS_CROSSED_MIN,
            _ => return None,
        };
        if state.is_exempt || self.unlimited.contains(&tp.0) || !has_gaps(split.chain(name)?) {
            return None;
        }
        let allowed = usual + state.extra;
        let from = Run {
            gaps: 0,
            ..state.reached
        };
        let uncommitted = from.extended(split.positions_in_hand(live, name), allowed);
        Some((uncommitted.last, allowed - uncommitted.gaps))
    }

    /// Finds the member by which the group counts as stalled.
    fn stalled<'a>(&self, waiting: &'a [Waiting]) -> Option<&'a Waiting> {
        let most_crossed = self.most_crossed();
        let at_first_gap = waiting.iter().find(|one| {
            let limit_ms = if most_crossed == 0 {
                GAP_STALL_MS_MIN
            } else {
                one.watchdog_ms
            };
            self.members
                .get(&one.member_id)
                .is_none_or(|crossed| *crossed == 0)
                && one.is_stalled(limit_ms)
        });
        let is_stalled = |one: &Waiting| match one.interval_ms {
            ..GAP_TRIAL_WAIT_MS_MIN if one.is_java => one.is_stalled(GAP_STALL_MS_MIN),
            _ => one.is_stalled(one.watchdog_ms),
        };
        let members: BTreeSet<&String> = waiting.iter().map(|one| &one.member_id).collect();
        let all_stalled =
            most_crossed < GAPS_CROSSED_MIN && members.len() > 1 && waiting.iter().all(is_stalled);
        at_first_gap.or(waiting.first().filter(|_| all_stalled))
    }
}

impl ChainGaps {
    /// Relaxes the limit of a member that is held back and has not committed in time. Returns whether it did.
    fn relax(&mut self, waiting: &Waiting) -> bool {
        if waiting.for_ms < GAP_TRIAL_WAIT_MS_MIN.max(waiting.interval_ms.saturating_mul(2)) {
            return false;
        }
        // By twice the time of a stall, the rules have found that the group is not stalled.
        if waiting.gap.is_none() || waiting.is_stalled(2 * GAP_STALL_MS_MIN) {
            self.is_exempt = true;
        } else if self.got_extra {
            return false;
        } else {
            (self.extra, self.got_extra) = (self.extra + GAP_TRIAL_STEP, true);
        }
        true
    }
}

/// Returns whether the offsets of a chain can have gaps that the log has not.
fn has_gaps(chain: &Chain) -> bool {
    let pieces = &chain.tail().pieces;
    chain.slices().len() > 1 || pieces.highest() > Some(chain.position().offset) || !pieces.slots().is_all()
}

impl GapStalls {
    /// Returns the limit of a read, if it has one. `interval_ms` is the member's usual time between two commits.
    pub(in crate::elastic) fn limit(
        &self,
        (group, tp): (&str, TopicPartition),
        cursor: (&Divided, &Live),
        plan: &ReadPlan,
        interval_ms: Option<u64>,
    ) -> Option<GapLimit> {
        let unknown = GroupGaps::default();
        let group = self.groups.get(group).unwrap_or(&unknown);
        let (last, gaps) = group.limit((tp, plan.chain), cursor, interval_ms)?;
        let last = last
            .filter(|last| last.slice == plan.slice)
            .map(|last| last.offset);
        Some(GapLimit { last, gaps })
    }

    /// Notes the topics of a group in which members get no limit.
    pub(in crate::elastic) fn note_settings(&mut self, group: &GroupEdit<'_, '_>, snapshot: &Snapshot) {
        let is_declared = Inference::of(group.view(), group.topics()).is_none();
        let topics = snapshot.topics.iter();
        let unlimited =
            topics.filter(|(_, view)| is_declared || view.settings.handover == Handover::Seamless);
        let unlimited: BTreeSet<TopicId> = unlimited.map(|(id, _)| *id).collect();
        if !unlimited.is_empty() || self.groups.contains_key(group.id) {
            self.groups.entry(group.id.to_owned()).or_default().unlimited = unlimited;
        }
    }

    /// Notes that a chain without uncommitted records has got some.
    pub(in crate::elastic) fn started(&mut self, now_ms: u64, group: &str, chain: (TopicPartition, SliceId)) {
        let group = self.groups.entry(group.to_owned()).or_default();
        group.chains.entry(chain).or_default().waiting_since_ms = now_ms;
    }

    /// Notes that the member of a chain reads on beyond what it was delivered.
    pub(in crate::elastic) fn sought(
        &mut self,
        now_ms: u64,
        group: &str,
        chain: (TopicPartition, SliceId),
        to: Position,
    ) {
        let group = self.groups.entry(group.to_owned()).or_default();
        let state = group.chains.entry(chain).or_insert(ChainGaps {
            waiting_since_ms: now_ms,
            ..ChainGaps::default()
        });
        state.sought = Some(to);
    }

    /// Returns the records that commits have reached if one at `to` counts. Call it before the cursor changes.
    pub(in crate::elastic) fn reached_by(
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
    pub(in crate::elastic) fn committed(
        &mut self,
        now_ms: u64,
        (group, tp): (&str, TopicPartition),
        (member_id, to): (&str, Position),
        (name, reached): (SliceId, Run),
    ) {
        let group = self.groups.entry(group.to_owned()).or_default();
        let state = group.chains.entry((tp, name)).or_default();
        (state.committed, state.reached) = (Some(to), reached);
        (state.waiting_since_ms, state.got_extra) = (now_ms, false);
        let most = group.members.entry(member_id.to_owned()).or_default();
        *most = reached.gaps.max(*most);
    }

    /// Notes a commit at or below the position. It may be progress all the same: the broker moves a position by itself,
    /// over deleted records and those of other slices.
    pub(in crate::elastic) fn followed(
        &mut self,
        now_ms: u64,
        group: &str,
        chain: (TopicPartition, SliceId),
        to: Position,
    ) {
        let group = self.groups.get_mut(group);
        if let Some(state) = group.and_then(|group| group.chains.get_mut(&chain))
            && Some(to) > state.committed.max(state.followed)
        {
            (state.followed, state.waiting_since_ms) = (Some(to), now_ms);
            state.committed = state.committed.and(Some(to));
        }
    }

    pub(in crate::elastic) fn forget_split(&mut self, group: &str, tp: TopicPartition) {
        if let Some(group) = self.groups.get_mut(group) {
            group.chains.retain(|(of, _), _| *of != tp);
        }
    }

    pub(in crate::elastic) fn forget_member(&mut self, group: &str, member_id: &str) {
        if let Some(group) = self.groups.get_mut(group) {
            group.members.remove(member_id);
        }
    }

    pub(in crate::elastic) fn forget_group(&mut self, group: &str) {
        self.groups.remove(group);
    }

    /// Returns how long a mark would last, while a group has read slices and no member has committed in one.
    pub(super) fn first_mark_ms(&self, group: &str) -> Option<u64> {
        let gaps = self.groups.get(group)?;
        (gaps.members.is_empty() && !gaps.chains.is_empty()).then(|| gaps.mark.duration_ms())
    }

    pub(in crate::elastic) fn is_stalling(&self, group: &str) -> bool {
        self.groups.get(group).is_some_and(|gaps| gaps.is_stalling)
    }

    /// Notes a request of a member.
    pub(in crate::elastic) fn member_seen(&mut self, now_ms: u64, group: &str, member_id: &str) {
        let gaps = self.groups.get_mut(group);
        if let Some(heard_ms) = gaps.and_then(|gaps| gaps.heard_ms.get_mut(member_id)) {
            *heard_ms = now_ms;
        }
    }

    /// Stops splitting a group that is stalled at gaps, and relaxes the limits of members that wait for more records.
    /// `interval_ms` gives a member's commit interval.
    pub(in crate::elastic) fn check(
        &mut self,
        group: &mut GroupEdit<'_, '_>,
        ownership: &mut Ownership,
        step_ms: u64,
        interval_ms: impl Fn(&str) -> Option<u64>,
    ) -> Rebalance {
        if group.view().never_split().is_some() || self.groups.contains_key(group.id) {
            let gaps = self.groups.entry(group.id.to_owned()).or_default();
            gaps.mark.review(group);
            gaps.is_stalling = false;
        }
        let (view, now_ms) = (group.view(), group.now().mono_ms);
        if view.never_split().is_some() || !ownership.has_splits(view.id) {
            return Rebalance::NotNeeded;
        }
        let gaps = self.groups.entry(view.id.to_owned()).or_default();
        gaps.members
            .retain(|member_id, _| view.member(member_id).is_some());
        gaps.heard_ms
            .retain(|member_id, _| view.member(member_id).is_some());
        gaps.chains.retain(|(tp, name), _| {
            let chain = view.split_cursor(*tp).and_then(|split| split.chain(*name));
            chain.is_some_and(|chain| chain.state() == ChainState::Held)
        });
        if Inference::of(view, group.topics()).is_none() {
            return Rebalance::NotNeeded;
        }
        let (mut waiting, mut woken) = (Vec::new(), Vec::new());
        for (tp, split, live) in ownership.splits(view) {
            for (name, chain) in split
                .chains()
                .filter(|(_, chain)| chain.state() == ChainState::Held)
            {
                let Some(first) = split.positions_in_hand(live, name).next() else {
                    continue;
                };
                let interval_ms = interval_ms(chain.member());
                let limit = gaps.limit((tp, name), (split, live), interval_ms);
                let state = gaps.chains.entry((tp, name)).or_insert(ChainGaps {
                    waiting_since_ms: now_ms,
                    ..ChainGaps::default()
                });
                let recovered = Some(chain.position()).filter(|at| at.offset > chain.front().start);
                // The broker moves a position over deleted records, and so over the gap at which the commits stand.
                let may_be_moved =
                    state.committed.is_none() && group.topics().log_start(tp.0, tp.1) > chain.front().start;
                let gap = state
                    .committed
                    .or(recovered)
                    .filter(|committed| (*committed < first || may_be_moved) && has_gaps(chain));
                // The step to the next slice id is a gap too, also between slices of all slots.
                let is_at_next_slice = match state.committed {
                    Some(committed) => committed.slice != first.slice,
                    None => {
                        recovered.is_none()
                            && first.slice != name
                            && ownership.is_recovered(view.id, tp, name)
                    }
                };
                let gap = gap.or(is_at_next_slice.then(|| chain.position()));
                let heard_ms = *gaps.heard_ms.entry(chain.member().to_owned()).or_default();
                let one = Waiting {
                    tp,
                    member_id: chain.member().to_owned(),
                    gap: gap.map(|committed| committed.offset),
                    is_recovered: state.committed.is_none(),
                    is_alive: heard_ms.saturating_sub(state.waiting_since_ms) >= GAP_STALL_MS_MIN / 2,
                    is_java: view.member(chain.member()).is_some_and(|state| {
                        matches!(
                            state.member.habits().family,
                            Family::JavaClassic | Family::JavaConsumer
                        )
                    }),
                    for_ms: now_ms.saturating_sub(state.waiting_since_ms),
                    interval_ms: interval_ms.unwrap_or(COMMIT_INTERVAL_ASSUMED_MS),
                    step_ms,
                    watchdog_ms: group.topics().elastic(view.id, tp.0).watchdog_commit_ms,
                };
                if matches!(limit, Some((_, 0))) && state.relax(&one) {
                    woken.push(tp);
                }
                waiting.push(one);
            }
        }
        gaps.is_stalling = waiting.iter().any(Waiting::is_stalling);
        // Ending the split would repeat the output of committed transactions.
        let stalled = gaps
            .stalled(&waiting)
            .filter(|_| !view.has_transactional_slices());
        let reason = stalled.map(|one| {
            let topic = group.topics().by_id(one.tp.0).map_or("", |topic| topic.name);
            format!(
                "member {} has been stalled for {} s {AT_GAP} at offset {} of {topic}-{}, as if it commits only \
                 unbroken runs of offsets; the broker tries again in {} min",
                one.member_id,
                one.for_ms / 1_000,
                one.gap.unwrap_or_default(),
                one.tp.1,
                gaps.mark.duration_ms() / 60_000
            )
        });
        let chain = stalled.and_then(|one| view.held_chain(one.tp, &one.member_id));
        let by = chain.map(|(_, chain)| Certain::by_commits_of(view.id, chain));
        group.effects().moved.extend(woken);
        reason.zip(by).map_or(Rebalance::NotNeeded, |(reason, by)| {
            ownership.stop_splitting(group, &by, &reason)
        })
    }
}
