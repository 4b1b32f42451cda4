//! Whether slices of a backlog delay quiet partitions, or could do so unseen.
//!
//! Only a commit shows a delay, since a member that commits nothing may be waiting for its store. For the same reason
//! one long silence is forgiven. Two in a row are how the application works.
//!
//! A long call that was committed in advance is not forgiven: such commits make the member seem fast, so its queue and
//! its next call grow. An outage in which it blocks looks the same, and costs the group one move.
//!
//! All moments are monotonic milliseconds.

use std::collections::{BTreeMap, BTreeSet};

use super::holdings::Holding;
use super::round::Round;
use super::separation::SeparationCause;
use crate::elastic::{MemberId, MemberState, MemberView};
use crate::group::model::TopicPartition;
use crate::ids::Offset;

#[derive(Debug, Default)]
pub(super) struct Harm {
    members: BTreeMap<MemberId, Silences>,
    /// The age of the oldest record that commits leave in each quiet partition without a backlog beside it. A retry
    /// topic has its delay here.
    usual_ms: BTreeMap<TopicPartition, u64>,
    /// Whether any member has ever had a short commit interval, so that a long silence is unusual.
    has_committed_often: bool,
}

/// The times in which one member has had records, and has committed none.
#[derive(Debug, Default)]
struct Silences {
    commit_ms: Option<u64>,
    /// Whether that commit is new in this planning round.
    has_committed: bool,
    since_ms: Option<u64>,
    long_in_a_row: u32,
    /// Whether it may have paused since that commit.
    has_paused: bool,
    /// Since when it has read a slice of a backlog without a long silence.
    helping_since_ms: Option<u64>,
    /// Its positions in quiet partitions meanwhile, and since when each has stood.
    positions: BTreeMap<TopicPartition, (Offset, u64)>,
}

impl Silences {
    fn observe(&mut self, now_ms: u64, member: &MemberView, is_helping: bool, long_ms: u64) {
        let commit_ms = member.commits.last_ms;
        self.has_committed = std::mem::replace(&mut self.commit_ms, commit_ms) != commit_ms;
        let is_long = self.has_committed && commit_ms.is_some_and(|at_ms| self.is_long(at_ms, long_ms));
        if self.has_committed {
            self.has_paused = false;
            self.long_in_a_row = if is_long {
                self.long_in_a_row.saturating_add(1)
            } else {
                0
            };
        }
        if is_long || is_helping != self.helping_since_ms.is_some() {
            self.helping_since_ms = is_helping.then_some(now_ms);
            self.positions.clear();
        }
        let since_ms = Some(member.since_ms).max(commit_ms).max(self.helping_since_ms);
        self.since_ms = since_ms.filter(|_| member.state == MemberState::Busy);
    }

    fn is_long(&self, at_ms: u64, long_ms: u64) -> bool {
        self.since_ms
            .is_some_and(|since_ms| at_ms.saturating_sub(since_ms) > long_ms)
    }

    /// Returns whether the silence follows a commit beside the slice, and is about to exceed the allowed wait without a pause.
    fn may_be_call(&self, now_ms: u64, wait_ms: u64) -> bool {
        !self.has_paused && self.commit_ms >= self.helping_since_ms && self.is_long(now_ms, wait_ms / 4 * 3)
    }

    /// Returns how long the oldest record of a quiet partition had waited beside the slice, at a new commit.
    fn waited_ms(&mut self, now_ms: u64, quiet: &Holding<'_>) -> Option<u64> {
        let helping_since_ms = self.helping_since_ms?;
        let (position, stood_since_ms) = self.positions.entry(quiet.tp).or_insert((quiet.position, now_ms));
        if std::mem::replace(position, quiet.position) != quiet.position {
            *stood_since_ms = now_ms;
        }
        // Records from before the slice or an outage count only while the member does not get on with them.
        let oldest_ms = quiet.oldest_ms?;
        let since_ms = if oldest_ms < helping_since_ms {
            *stood_since_ms
        } else {
            oldest_ms
        };
        Some(
            self.commit_ms
                .filter(|_| self.has_committed)?
                .saturating_sub(since_ms),
        )
    }
}

impl Harm {
    /// Returns why the group has to separate, if this planning round shows a reason.
    pub(super) fn observe(&mut self, round: &Round<'_>) -> Option<SeparationCause> {
        let snapshot = round.snapshot;
        let now_ms = snapshot.now.mono_ms;
        // A round sees only the latest commit.
        let long_ms = round.wait_ms.saturating_add(snapshot.settings.interval_ms);
        let owners = BTreeSet::from_iter(
            round
                .in_backlogs()
                .filter(|held| held.is_whole)
                .map(|held| held.owner),
        );
        self.members.retain(|id, _| snapshot.members.contains_key(id));
        self.usual_ms.retain(|tp, _| snapshot.topics.contains_key(&tp.0));
        let mut intervals_ms = snapshot
            .members
            .values()
            .filter_map(|member| member.commits.interval_ms);
        self.has_committed_often |= intervals_ms.any(|ms| ms <= long_ms);
        let commits_often = self.has_committed_often;
        let mut cause = None;
        for (id, member) in &snapshot.members {
            let silences = self.members.entry(id.clone()).or_default();
            let is_helping = round.slice_readers.contains(id);
            silences.observe(now_ms, member, is_helping, long_ms);
            silences.has_paused |= snapshot.may_have_paused_any(id);
            // Short polls show that its queue is short, however rarely it commits.
            let commits_rarely = if round.polling_often.contains(id) {
                false
            } else if is_helping {
                silences.long_in_a_row > 1
                    || (!commits_often && silences.is_long(now_ms, long_ms))
                    || (snapshot.memory.in_long_call.contains(id)
                        && silences.may_be_call(now_ms, round.wait_ms))
            } else {
                // This moves nothing before the split, which needs a commit of the owner.
                owners.contains(id) && (silences.long_in_a_row > 0 || silences.is_long(now_ms, long_ms))
            };
            cause = cause.or(commits_rarely.then_some(SeparationCause::RareCommits));
        }
        for quiet in round.quiet() {
            let Some(silences) = self.members.get_mut(quiet.owner) else {
                continue;
            };
            let usual_ms = self.usual_ms.entry(quiet.tp).or_default();
            if let Some(waited_ms) = silences.waited_ms(now_ms, quiet) {
                let limit_ms = usual_ms.saturating_add(round.wait_ms_of(quiet));
                if waited_ms > limit_ms && !snapshot.may_have_paused(quiet.owner, quiet.tp) {
                    cause = Some(SeparationCause::Delay);
                }
            } else if silences.has_committed && round.backlogs.is_empty() && !quiet.member.progress.is_behind
            {
                let ages = silences.commit_ms.zip(quiet.oldest_ms);
                *usual_ms = ages.map_or(0, |(at_ms, oldest_ms)| at_ms.saturating_sub(oldest_ms));
            }
        }
        cause
    }
}
