//! What each member was told about a partition, and what it has committed and fetched of it.

use std::collections::{BTreeMap, BTreeSet};

use super::lookups::FoundTimes;
use super::seeks::SteerKind;
use crate::cursor::{SliceId, SliceOffset};
use crate::elastic::delivery::PartitionRequest;
use crate::elastic::partition_map::{PartitionMap, get_or_default};
use crate::group::Connection;
use crate::group::model::TopicPartition;
use crate::ids::Offset;

/// The progress of members, by group, partition and member id.
#[derive(Debug, Default)]
pub(super) struct Progresses {
    members: PartitionMap<BTreeMap<String, Progress>>,
    /// The members, by group and member id, that are expected to fetch a partition at an offset.
    expected: BTreeMap<(TopicPartition, Offset), Vec<(String, String)>>,
}

/// One member in one partition. Times are monotonic milliseconds.
#[derive(Debug, Default)]
pub(super) struct Progress {
    /// Its latest commit, as it was sent.
    pub(super) committed: Option<Offset>,
    /// Its highest commit before that one.
    pub(super) highest: Option<Offset>,
    /// When it last committed a higher offset than before.
    pub(super) advanced_ms: Option<u64>,
    /// The committed offset that it was told to start from, until some client fetches there.
    pub(super) unused_start: Option<Offset>,
    /// It has owned the partition unsplit, and has committed no slice offset since.
    pub(super) owned_whole: bool,
    /// It has committed a log offset after the split.
    pub(super) committed_late: bool,
    /// It has committed while the partition was split, and no owner has committed since the split has ended.
    pub(super) committed_in_split: bool,
    /// It has once committed beyond an `unused_start`.
    pub(super) has_sought_on_assignment: bool,
    /// It has once fetched at an `unused_start` that nobody like it had looked up as the end.
    pub(super) starts_as_told: bool,
    /// Whether a client like it has looked up the end on a connection that is closed.
    pub(super) has_listed_end: bool,
    pub(super) fetched: Option<SliceRequest>,
    /// Until when its latest Fetch of any slice waits or is throttled.
    pub(super) slice_fetched_ms: u64,
    /// The log offset for which it was last served its slice, and when that Fetch arrived.
    pub(super) redirected: Option<(Offset, u64)>,
    /// The chain that it held unread when a client like it was served the log.
    pub(super) log_served: Option<SliceId>,
    /// The chain that it held when it committed the log start, so that it does not wait at the end.
    pub(super) committed_reset: Option<SliceId>,
    /// What clients like it have looked up on connections that are closed.
    pub(super) found_times: FoundTimes,
    /// The lowest log offset that a client like it was served since its latest Fetch of a slice.
    pub(super) log_read_from: Option<Offset>,
    /// The chain that it has kept when it lost its partitions and joined again.
    pub(super) rejoined: Option<SliceId>,
    pub(super) ignored_commit: Option<IgnoredCommit>,
    /// How it has last left its slice for the log start, as an offset reset may.
    pub(super) reset: Option<PossibleReset>,
    /// A seek that takes effect if its next transaction has offsets from there.
    pub(super) pending_seek: Option<(SliceOffset, SteerKind)>,
}

/// A member's latest Fetch of a slice.
#[derive(Debug)]
pub(super) struct SliceRequest {
    pub(super) chain: SliceId,
    pub(super) connection: Connection,
    pub(super) client_id: String,
    pub(super) request: PartitionRequest,
    /// The slice in which it would pass over deleted records.
    pub(super) overtaken: Option<SliceId>,
}

/// The moves of a member to one log start.
#[derive(Clone, Copy, Debug)]
pub(super) struct PossibleReset {
    pub(super) log_start: Offset,
    /// The latest chain that it has left for it, and how many it has left.
    pub(super) chain: SliceId,
    pub(super) chains: u32,
}

/// A commit of a log offset beyond the position of a chain that its member has not read.
#[derive(Debug)]
pub(super) struct IgnoredCommit {
    pub(super) chain: SliceId,
    pub(super) offset: Offset,
    /// Whether a client like the member has looked up the end since, as another seek to the end needs.
    pub(super) is_end_listed_since: bool,
}

impl Progresses {
    /// Returns a member's latest Fetch of a slice, if that was of the given chain.
    pub(super) fn fetched(
        &self,
        group: &str,
        tp: TopicPartition,
        member_id: &str,
        chain: SliceId,
    ) -> Option<&SliceRequest> {
        self.get(group, tp, member_id)?
            .fetched
            .as_ref()
            .filter(|last| last.chain == chain)
    }

    pub(super) fn get(&self, group: &str, tp: TopicPartition, member_id: &str) -> Option<&Progress> {
        self.members.get(group, tp)?.get(member_id)
    }

    pub(super) fn get_or_default(
        &mut self,
        group: &str,
        tp: TopicPartition,
        member_id: &str,
    ) -> &mut Progress {
        get_or_default(self.members.get_or_default(group, tp), member_id)
    }

    /// Notes that a member owns a partition unsplit, and where it is to start; `None` if that is up to its client.
    pub(super) fn told_start(
        &mut self,
        group: &str,
        tp: TopicPartition,
        member_id: &str,
        at: Option<Offset>,
    ) {
        let progress = self.get_or_default(group, tp, member_id);
        (progress.owned_whole, progress.committed_late) = (true, false);
        if let Some(before) = std::mem::replace(&mut progress.unused_start, at) {
            self.unexpect(group, tp, member_id, before);
        }
        if let Some(at) = at {
            let members = self.expected.entry((tp, at)).or_default();
            members.push((group.to_owned(), member_id.to_owned()));
        }
    }

    /// Notes that a member has started where it was told to, with records that it had fetched before.
    pub(super) fn used_start(&mut self, group: &str, tp: TopicPartition, member_id: &str) {
        if let Some(at) = self.get_or_default(group, tp, member_id).unused_start.take() {
            self.unexpect(group, tp, member_id, at);
        }
    }

    /// Clears [`Progress::committed_in_split`] of all members, and returns whether any had it.
    pub(super) fn take_commits_in_split(&mut self, group: &str, tp: TopicPartition) -> bool {
        let mut has_any = false;
        for progress in self
            .members
            .get_mut(group, tp)
            .into_iter()
            .flat_map(BTreeMap::values_mut)
        {
            has_any |= std::mem::take(&mut progress.committed_in_split);
        }
        has_any
    }

    /// Returns the ids of the members with [`Progress::has_sought_on_assignment`] in any partition.
    pub(super) fn seekers(&self, group: &str) -> BTreeSet<&str> {
        let all = self.members.of_group(group).flat_map(|(_, members)| members);
        all.filter(|(_, progress)| progress.has_sought_on_assignment)
            .map(|(member_id, _)| member_id.as_str())
            .collect()
    }

    /// Notes a Fetch of a log offset by any client. Returns the members that were to start there, each after its group.
    pub(super) fn fetched_at(&mut self, tp: TopicPartition, offset: Offset) -> Vec<(String, String)> {
        let expected = self.expected.remove(&(tp, offset)).unwrap_or_default();
        for (group, member_id) in &expected {
            self.get_or_default(group, tp, member_id).unused_start = None;
        }
        expected
    }

    /// Forgets the entries of a group for whose partition and member id `is_gone` returns true.
    pub(super) fn forget(&mut self, group: &str, is_gone: impl Fn(TopicPartition, &str) -> bool) {
        let mut starts = Vec::new();
        self.members.retain(group, |tp, members| {
            let gone = members.extract_if(.., |member_id, _| is_gone(tp, member_id));
            starts.extend(gone.filter_map(|(id, progress)| Some((tp, id, progress.unused_start?))));
            !members.is_empty()
        });
        for (tp, member_id, at) in starts {
            self.unexpect(group, tp, &member_id, at);
        }
    }

    fn unexpect(&mut self, group: &str, tp: TopicPartition, member_id: &str, at: Offset) {
        if let Some(members) = self.expected.get_mut(&(tp, at)) {
            members.retain(|(of, id)| of != group || id != member_id);
            if members.is_empty() {
                self.expected.remove(&(tp, at));
            }
        }
    }
}
