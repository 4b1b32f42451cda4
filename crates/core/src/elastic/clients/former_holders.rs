//! The members that have lost a slice without revoking it, and so may go on fetching it on any connection.
//!
//! A reader outside the group gets all slots at a slice offset. Such a member must not: it would process the keys of others,
//! and suspended ones. Only a member's own leave, a revocation or its next join shows that it has stopped.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use super::{Certain, Clients, MemberKey};
use crate::cursor::{Chain, ChainState, SliceId};
use crate::group::Caller;
use crate::group::model::{GroupView, Model, TopicPartition};
use crate::group::state::{Member, MemberState};
use crate::ids::TopicId;
use crate::limits::SLICE_ID_QUARANTINE_MS;

/// The most slices that are remembered. The holder of an older one counts as unknown.
const SLICES_MAX: usize = 65_536;

/// The slices that members have fetched at this broker.
#[derive(Debug, Default)]
pub(super) struct FormerHolders {
    slices: BTreeMap<(TopicPartition, SliceId), SliceUse>,
    /// The keys of `slices`, the oldest first.
    order: VecDeque<(TopicPartition, SliceId)>,
    /// The chain that each member has fetched last in each partition.
    latest: BTreeMap<MemberKey, BTreeMap<TopicPartition, SliceId>>,
    /// The members that have asked to leave, and are still in their groups.
    leaving: BTreeSet<MemberKey>,
    /// The slices of each removed member that joins again under its id, unless it has done so.
    of_removed: BTreeMap<MemberKey, Vec<(TopicPartition, SliceId)>>,
}

#[derive(Debug)]
struct SliceUse {
    group: String,
    chain: SliceId,
    /// Outlasts a later use of a small id.
    removed: Option<Removed>,
}

#[derive(Debug)]
struct Removed {
    member: Arc<Member>,
    /// When the slice id has rested, in monotonic milliseconds.
    until_ms: u64,
}

/// Whether a Fetch may come from a member that does not know that its slice has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::elastic) enum FormerHolder {
    /// It has the client id, address and library of such a member.
    Alike,
    /// It has only the client id of one, or the slice has ended before this broker served its partition.
    Possible,
    /// It does not.
    Other,
}

impl FormerHolders {
    fn note(&mut self, group: &str, tp: TopicPartition, name: SliceId, chain: &Chain) {
        for id in chain.ids() {
            match self.slices.entry((tp, id)) {
                Entry::Occupied(mut known) => {
                    let known = known.get_mut();
                    known.chain = name;
                    group.clone_into(&mut known.group);
                }
                Entry::Vacant(vacant) => {
                    vacant.insert(SliceUse {
                        group: group.to_owned(),
                        chain: name,
                        removed: None,
                    });
                    self.order.push_back((tp, id));
                }
            }
        }
        while self.order.len() > SLICES_MAX
            && let Some(oldest) = self.order.pop_front()
        {
            self.slices.remove(&oldest);
        }
        let member = (group.to_owned(), chain.member().to_owned());
        self.latest.entry(member).or_default().insert(tp, name);
    }

    /// Notes that a member is about to be taken out of its group. `now_ms` is monotonic.
    pub(super) fn member_gone(&mut self, group: GroupView<'_>, member_id: &str, now_ms: u64) {
        let key = (group.id.to_owned(), member_id.to_owned());
        let has_left = self.leaving.remove(&key);
        let state = group.member(member_id);
        let partitions = state.map(|state| state.current.partitions()).unwrap_or_default();
        let mut unrevoked = Vec::new();
        for tp in partitions {
            let own = group.split_cursor(tp).and_then(|split| split.chain_of(member_id));
            let name = match own {
                Some((name, chain)) => {
                    self.note(group.id, tp, name, chain);
                    (chain.state() == ChainState::Held).then_some(name)
                }
                None => {
                    let latest = self.latest.get(&key).and_then(|all| all.get(&tp));
                    latest.copied().filter(|_| has_lost_slice(group, tp, member_id))
                }
            };
            unrevoked.extend(name.map(|name| (tp, name)));
        }
        self.latest.remove(&key);
        if let Some(state) = state.filter(|_| !has_left && !unrevoked.is_empty()) {
            self.note_removal(key, state, &unrevoked, now_ms);
        }
    }

    fn note_removal(
        &mut self,
        key: MemberKey,
        state: &MemberState,
        chains: &[(TopicPartition, SliceId)],
        now_ms: u64,
    ) {
        let member = Arc::new(state.member.clone());
        let mut slices = Vec::new();
        for &(tp, name) in chains {
            let of_partition = self.slices.range_mut((tp, name)..=(tp, SliceId::LAST));
            for (slice, used) in of_partition.filter(|(_, used)| used.chain == name) {
                used.removed = Some(Removed {
                    member: Arc::clone(&member),
                    until_ms: now_ms.saturating_add(SLICE_ID_QUARANTINE_MS),
                });
                slices.push(*slice);
            }
        }
        if !member.is_classic() {
            if self.of_removed.len() >= SLICES_MAX {
                self.of_removed.pop_first();
            }
            self.of_removed.insert(key, slices);
        }
    }

    /// Notes that a member has joined, and so has given up whatever it had before.
    pub(super) fn member_joined(&mut self, group: &str, member_id: &str) {
        let key = (group.to_owned(), member_id.to_owned());
        self.leaving.remove(&key);
        for slice in self.of_removed.remove(&key).unwrap_or_default() {
            if let Some(used) = self.slices.get_mut(&slice) {
                used.removed
                    .take_if(|removed| removed.member.member_id == member_id);
            }
        }
    }
}

/// Returns whether a member owns a partition whose split has no slice for it, and so has yet to revoke it.
fn has_lost_slice(group: GroupView<'_>, tp: TopicPartition, member_id: &str) -> bool {
    group.is_owner(tp, member_id)
        && group.held_chain(tp, member_id).is_none()
        && (group.is_split(tp) || group.sharers(tp).is_some())
}

impl Clients {
    /// Notes that a member fetches the chain that it holds.
    pub(in crate::elastic) fn chain_fetched(&mut self, model: &Model, tp: TopicPartition, by: &Certain) {
        let Some((name, chain)) = model.view(by.group()).held_chain(tp, by.member_id()) else {
            return;
        };
        let known = self.former_holders.slices.get(&(tp, chain.tail().id));
        if known.is_none_or(|known| known.chain != name || known.group != by.group()) {
            self.former_holders.note(by.group(), tp, name, chain);
        }
    }

    /// Notes a member's own request to leave. Its client fetches nothing more.
    pub(crate) fn leave_requested(&mut self, group: GroupView<'_>, member_id: &str) {
        if group.member(member_id).is_some() {
            let member = (group.id.to_owned(), member_id.to_owned());
            self.former_holders.leaving.insert(member);
        }
    }

    /// Forgets the slices of topics that leave the shard or arrive. Another shard has served them meanwhile.
    pub(crate) fn forget_topics(&mut self, topics: &BTreeSet<TopicId>) {
        let FormerHolders { slices, order, .. } = &mut self.former_holders;
        slices.retain(|(tp, _), _| !topics.contains(&tp.0));
        order.retain(|(tp, _)| !topics.contains(&tp.0));
    }

    /// Finds whether a Fetch in a slice, which is not its holder's, may be a former holder's. `splitting` are the ids of
    /// the groups that have split the partition.
    pub(in crate::elastic) fn former_holder<'a>(
        &self,
        model: &Model,
        splitting: impl Iterator<Item = &'a str>,
        caller: &Caller,
        tp: TopicPartition,
        slice: SliceId,
    ) -> FormerHolder {
        let used = self.former_holders.slices.get(&(tp, slice));
        let has_ended = Certain::by_slice_id(model, tp, slice).is_none();
        let removed = used.and_then(|used| used.removed.as_ref());
        let removed = removed.filter(|removed| self.planned_ms < removed.until_ms);
        let mut holders = Vec::from_iter(removed.map(|removed| &*removed.member));
        if has_ended {
            let groups = match used {
                Some(used) => vec![model.view(&used.group)],
                None => splitting.filter_map(|id| model.existing(id)).collect(),
            };
            for group in groups {
                let owners = group.owners(tp).into_iter().flatten();
                let revoking = owners.filter(|id| has_lost_slice(group, tp, id));
                holders.extend(revoking.filter_map(|id| Some(&group.member(id)?.member)));
            }
        }
        let has_moved =
            |member: &&Member| member.client_id == caller.client_id && member.client_host != caller.host;
        if holders.iter().any(|member| self.is_like(member, caller)) {
            FormerHolder::Alike
        } else if (has_ended && used.is_none()) || holders.iter().any(has_moved) {
            FormerHolder::Possible
        } else {
            FormerHolder::Other
        }
    }
}
