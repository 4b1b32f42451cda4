//! Which members are keepers. That follows from who holds which slots, and is stored nowhere else.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::{Pool, Problem, Reader, Readiness};
use crate::elastic::MemberId;
use crate::ids::TopicId;

/// The keepers of a group. All other members read the backlog.
#[derive(Debug, Default, PartialEq, Eq)]
pub(in crate::elastic::deferral) struct Roles {
    pub(in crate::elastic::deferral) keepers: BTreeSet<MemberId>,
    /// The topics of the pools that have too few or too many keepers, until a member can change its role.
    pub(super) vacant_topics: BTreeSet<TopicId>,
}

/// What one member holds.
#[derive(Clone, Copy, Debug, Default)]
struct Tally {
    /// Its slots in the partitions of which it reads only the new records, only the backlog, or both.
    new: usize,
    backlog: usize,
    both: usize,
    /// Its partitions without a boundary.
    whole: usize,
}

/// A member that is, or could become, a keeper.
struct Candidate<'a> {
    id: &'a MemberId,
    reader: &'a Reader,
    tally: Tally,
}

impl Candidate<'_> {
    fn is_keeper(&self) -> bool {
        let tally = self.tally;
        // The assignor gives whole partitions to absent members too, which then own nothing.
        let is_present = self.reader.readiness != Readiness::Absent || !self.reader.may_yield;
        tally.backlog == 0 && (tally.new > 0 || (tally.whole > 0 && tally.both == 0 && is_present))
    }

    fn backlog_slots(&self) -> usize {
        self.tally.backlog + self.tally.both
    }

    fn may_become_keeper(&self) -> bool {
        self.reader.readiness != Readiness::Absent && (self.reader.may_yield || self.backlog_slots() == 0)
    }

    fn must_stay_keeper(&self) -> bool {
        self.tally.new > 0 && !self.reader.may_yield
    }
}

impl Problem<'_> {
    /// Keeps the present keepers as far as they are wanted, and adds the members with the fewest slots. Each pool has
    /// at least one member for the backlog.
    pub(in crate::elastic::deferral) fn roles(&self) -> Roles {
        let tallies = self.tallies();
        let mut roles = Roles::default();
        for pool in self.deferring_pools() {
            let wanted = self.keepers.min(pool.members.len() - 1);
            if wanted == 0 {
                continue;
            }
            let keepers = self.keepers_of(&pool, &tallies, wanted);
            if keepers.len() != wanted {
                roles.vacant_topics.extend(&pool.topics);
            }
            roles.keepers.extend(keepers.into_iter().cloned());
        }
        roles
    }

    fn keepers_of<'a>(
        &'a self,
        pool: &Pool<'a>,
        tallies: &BTreeMap<&MemberId, Tally>,
        wanted: usize,
    ) -> Vec<&'a MemberId> {
        let candidates = pool.members.iter().map(|id| Candidate {
            id,
            reader: &self.readers[*id],
            tally: tallies.get(id).copied().unwrap_or_default(),
        });
        let (mut keepers, mut others): (Vec<_>, Vec<_>) = candidates.partition(Candidate::is_keeper);
        keepers.sort_by_key(|it| {
            (
                Reverse((it.must_stay_keeper(), it.tally.new, it.tally.whole)),
                it.id,
            )
        });
        let staying = keepers.iter().filter(|it| it.must_stay_keeper()).count();
        keepers.truncate(wanted.max(staying));
        others.retain(Candidate::may_become_keeper);
        others.sort_by_key(|it| (it.reader.readiness, it.backlog_slots(), it.id));
        others.truncate(wanted.saturating_sub(keepers.len()));
        keepers.iter().chain(&others).map(|it| it.id).collect()
    }

    fn tallies(&self) -> BTreeMap<&MemberId, Tally> {
        let mut tallies: BTreeMap<&MemberId, Tally> = BTreeMap::new();
        for partition in self.partitions.values() {
            for (id, slots) in &partition.holders {
                let tally = tallies.entry(id).or_default();
                match partition.deferral {
                    None => tally.whole += 1,
                    Some(deferral) if slots.is_subset(deferral.freed()) => tally.new += slots.len(),
                    Some(deferral) if slots.is_disjoint(deferral.freed()) => tally.backlog += slots.len(),
                    Some(_) => tally.both += slots.len(),
                }
            }
        }
        tallies
    }
}
