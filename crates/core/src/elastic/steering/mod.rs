//! What applications do to their own position: seeks, pauses, commits that go back, offsets kept elsewhere.
//!
//! On Kafka a partition has one owner in a group, and the group goes wherever that owner steers. This part keeps
//! that true: it finds signs of steering before a split, and carries it out for the whole group afterwards.
//!
//! - `readers`: what each connection has fetched and looked up. Fetch and ListOffsets name no member.
//! - `progress`: what each member was told and has committed.
//! - `lookups`: end offsets and times that members have looked up.
//! - `signs`: a member's latest requests, for `pauses`.
//! - `fetches`: a member's Fetch outside its slice; `seeks` carries it out. `commits`: a commit outside it, or back in it.
//! - `lookalikes`: a Fetch that may be a member's; `reassignment` finds that out.
//! - `reconnects`: a Fetch on a new connection that may be a member's, or a removed member's.
//! - `slice_readers`: other clients that fetch a slice offset.
//! - `overtaken`: the offset reset of a member whose position is deleted.
//! - `bystanders`: a seek to the end in the other partitions of an eager member.
//! - `skips`: what seeks on assignment have skipped. `seekers`: which members may do that.
//!
//! All state is volatile and bounded.

mod bystanders;
mod commits;
mod fetches;
mod lookalikes;
mod lookups;
mod overtaken;
mod progress;
mod readers;
mod reassignment;
mod reconnects;
mod seekers;
mod seeks;
mod signs;
mod skips;
mod slice_readers;
mod starts;

use std::collections::BTreeSet;

pub(super) use commits::Verdict;
pub(crate) use fetches::{FetchContext, Screened};
pub use readers::OffsetLookup;
pub(super) use signs::Signs;
pub(crate) use starts::ReadPosition;

use super::clients::Clients;
use super::delivery::{Ramp, RampPart};
use super::ownership::Ownership;
use crate::cursor::SliceId;
use crate::group::model::{GroupEdit, GroupView, Model, TopicPartition};
use crate::group::state::{Current, Member};
use crate::group::{Caller, Connection, Topics};
use crate::ids::{Offset, TopicId};
use progress::Progresses;
use readers::Readers;

/// The volatile state of steering in all groups.
#[derive(Debug, Default)]
pub(crate) struct Steering {
    readers: Readers,
    progress: Progresses,
}

impl Steering {
    /// Notes the response to a ListOffsets.
    pub(crate) fn listed(
        &mut self,
        (model, ownership, clients): (&Model, &Ownership, &Clients),
        caller: &Caller,
        tp: TopicPartition,
        listed: OffsetLookup,
    ) {
        self.readers.listed(clients, caller, tp, listed);
        if let OffsetLookup::End(_) = listed {
            for (group, member_id) in self.owners_like(model, ownership, caller.connection, tp) {
                let progress = self.progress.get_or_default(group.id, tp, member_id);
                if let Some(ignored) = &mut progress.ignored_commit {
                    ignored.is_end_listed_since = true;
                }
            }
        }
    }

    /// Returns the owners of a split partition, in any group, that have the client id, address and library of a connection.
    fn owners_like<'a>(
        &self,
        model: &'a Model,
        ownership: &'a Ownership,
        connection: Connection,
        tp: TopicPartition,
    ) -> Vec<(GroupView<'a>, &'a str)> {
        let groups = ownership.groups_splitting(tp).map(|id| model.view(id));
        let owners = groups.flat_map(|group| {
            group
                .owners(tp)
                .into_iter()
                .flatten()
                .map(move |id| (group, id.as_str()))
        });
        owners
            .filter(|(group, id)| {
                group
                    .member(id)
                    .is_some_and(|state| self.readers.is_like(connection, &state.member))
            })
            .collect()
    }

    /// Notes that a KIP-848 member has joined again. It keeps its chains, but its application has a new assignment.
    pub(super) fn rejoined(&mut self, group: GroupView<'_>, member_id: &str) {
        let state = group.member(member_id).filter(|state| !state.member.is_classic());
        for tp in state.into_iter().flat_map(|state| state.current.partitions()) {
            if let Some((name, _)) = group.held_chain(tp, member_id) {
                let progress = self.progress.get_or_default(group.id, tp, member_id);
                progress.rejoined = Some(name);
                progress
                    .fetched
                    .take_if(|last| self.readers.get(last.connection, tp).is_none());
            }
        }
    }

    /// Notes the offset that a member was told to start from after the assignment of an unsplit partition.
    pub(super) fn told_start(
        &mut self,
        group: &str,
        tp: TopicPartition,
        member_id: &str,
        at: Option<Offset>,
    ) {
        self.progress.told_start(group, tp, member_id, at);
    }

    /// Returns the offset that a member committed last, if that was since the start of the broker.
    pub(super) fn last_commit(&self, group: &str, tp: TopicPartition, member_id: &str) -> Option<Offset> {
        self.progress.get(group, tp, member_id)?.committed
    }

    /// Returns whether a member is known to be at an offset of its chain, so that it will commit what it has got of it.
    pub(super) fn is_in_slice(
        &self,
        group: &str,
        tp: TopicPartition,
        member_id: &str,
        chain: SliceId,
    ) -> bool {
        self.progress
            .fetched(group, tp, member_id, chain)
            .is_some_and(|last| last.overtaken.is_none())
    }

    /// Returns when a member's latest Fetch of a chain ends, in monotonic milliseconds, if its connection is open.
    pub(crate) fn fetches_until_ms(
        &self,
        group: &str,
        tp: TopicPartition,
        member_id: &str,
        chain: SliceId,
    ) -> Option<u64> {
        let last = self.progress.fetched(group, tp, member_id, chain)?;
        self.readers
            .get(last.connection, tp)
            .map(|_| last.request.until_ms)
    }

    /// Notes that a Fetch of a log offset waits as if the log ended there.
    pub(crate) fn held_back(&mut self, connection: Connection, tp: TopicPartition) {
        let fetch = self
            .readers
            .get_mut(connection, tp)
            .and_then(|watched| watched.fetch.as_mut());
        if let Some((request, log_end)) = fetch {
            *log_end = request.offset;
        }
    }

    /// Returns the slow start of a connection that has fetched a partition.
    pub(crate) fn ramp(
        &mut self,
        connection: Connection,
        tp: TopicPartition,
    ) -> Option<(&mut Ramp, &mut RampPart)> {
        self.readers.ramp(connection, tp)
    }

    pub(crate) fn connection_closed(&mut self, model: &Model, connection: Connection) {
        self.keep_lookups(model, connection);
        self.readers.forget(connection);
    }

    /// Forgets a member that has left or was removed, with the partitions `held`.
    pub(super) fn member_removed(&mut self, group: &GroupEdit<'_, '_>, member_id: &str, held: &Current) {
        for tp in held
            .partitions()
            .into_iter()
            .filter(|tp| group.view().is_split(*tp))
        {
            for wait in self.readers.waits_mut(tp) {
                wait.member_removed(group.now().mono_ms);
            }
        }
        self.forget_member(group.id, member_id);
    }

    pub(super) fn forget_member(&mut self, group: &str, member_id: &str) {
        self.progress.forget(group, |_, id| id == member_id);
    }

    pub(super) fn forget_partitions(&mut self, group: &str, partitions: &[TopicPartition]) {
        self.progress.forget(group, |tp, _| partitions.contains(&tp));
    }

    /// Forgets what connections have asked of topics that leave the shard or arrive. Connections outlast a move.
    pub(crate) fn forget_topics(&mut self, topics: &BTreeSet<TopicId>) {
        self.readers.forget_topics(topics);
    }

    pub(super) fn forget_group(&mut self, group: &str) {
        self.progress.forget(group, |_, _| true);
    }
}

/// Counts the other groups in which a member with the client id, address and library of this one has a partition unsplit.
fn owners_in_other_groups(group: GroupView<'_>, member: &Member, tp: TopicPartition) -> usize {
    let others = group
        .model
        .views()
        .filter(|other| other.id != group.id && !other.is_split(tp));
    let owners = others.filter_map(|other| Some(&other.member(other.owners(tp)?.first()?)?.member));
    owners
        .filter(|owner| {
            owner.client_id == member.client_id
                && owner.client_host == member.client_host
                && owner.client.software == member.client.software
        })
        .count()
}

/// Returns a partition as people know it: `orders-0`.
fn name_of(topics: &dyn Topics, tp: TopicPartition) -> String {
    format!("{}-{}", topics.by_id(tp.0).map_or("", |topic| topic.name), tp.1)
}
