//! Which members are keepers and helpers. That follows from who holds which slots, and is stored nowhere else.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::{Pool, Problem, Reader, Readiness, may_yield};
use crate::elastic::MemberId;
use crate::ids::TopicId;

/// The keepers of a group. All other members read the backlog.
#[derive(Debug, Default, PartialEq, Eq)]
pub(in crate::elastic) struct Roles {
    pub(in crate::elastic) keepers: BTreeSet<MemberId>,
    /// The members that have no backlog left, and read new records beside the keepers.
    pub(super) helpers: BTreeSet<MemberId>,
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
    /// Its partitions that have neither a boundary nor a backlog.
    whole: usize,
    /// Whether one of its slots has a backlog left.
    has_backlog: bool,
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

    /// `has_work` says that a keeper would get any slots. Otherwise it would give its backlog up only to be idle.
    fn may_become_keeper(&self, has_work: bool) -> bool {
        self.reader.readiness != Readiness::Absent
            && ((self.reader.may_yield && has_work) || self.backlog_slots() == 0)
    }

    fn is_helper(&self, needs_help: bool) -> bool {
        !self.tally.has_backlog && self.backlog_slots() > 0 && (needs_help || self.tally.both > 0)
    }

    fn must_stay_keeper(&self) -> bool {
        self.tally.new > 0 && !self.reader.may_yield
    }
}

impl Problem<'_> {
    /// Keeps the present keepers as far as they are wanted, and adds the members with the fewest slots. Each pool with
    /// a backlog has at least one member for that.
    pub(in crate::elastic) fn roles(&self) -> Roles {
        let tallies = self.tallies();
        let mut roles = Roles::default();
        for pool in self.deferring_pools() {
            let beside_keys = self.keepers_beside_keys(&pool);
            let wanted = beside_keys.unwrap_or(self.keepers.min(pool.members.len() - 1));
            if wanted == 0 {
                continue;
            }
            let candidates = || {
                pool.members.iter().map(|id| Candidate {
                    id,
                    reader: &self.readers[*id],
                    tally: tallies.get(id).copied().unwrap_or_default(),
                })
            };
            let has_work = beside_keys.is_none() || self.may_move_quiet_slots(&pool);
            let keepers = keepers_among(candidates(), wanted, has_work);
            if keepers.len() != wanted {
                roles.vacant_topics.extend(&pool.topics);
            }
            let helpers =
                candidates().filter(|it| it.is_helper(self.needs_help) && !keepers.contains(&it.id));
            roles.helpers.extend(helpers.map(|it| it.id.clone()));
            roles.keepers.extend(keepers.into_iter().cloned());
        }
        // A backlog that has lost its last member needs the helpers back.
        for ((topic, _), _) in self.partitions.iter().filter(|(_, it)| !it.backlog.is_empty()) {
            let subscribes = |id: &MemberId| self.readers[id].topics.contains(topic);
            let is_other = |id: &MemberId| !roles.keepers.contains(id) && !roles.helpers.contains(id);
            if !self.readers.keys().any(|id| subscribes(id) && is_other(id)) {
                roles.helpers.retain(|id| !subscribes(id));
            }
        }
        roles
    }

    /// Returns whether any slot for the keepers of a pool has no owner, or one that may revoke.
    fn may_move_quiet_slots(&self, pool: &Pool<'_>) -> bool {
        let mut own = self
            .partitions
            .iter()
            .filter(|(tp, _)| pool.topics.contains(&tp.0));
        own.any(|(_, partition)| {
            let tied = partition
                .holders
                .iter()
                .filter(|(id, _)| !may_yield(&self.readers, id));
            let first = partition.first().unwrap_or_default();
            !tied
                .fold(first, |left, (_, slots)| left.difference(slots))
                .is_empty()
        })
    }

    fn tallies(&self) -> BTreeMap<&MemberId, Tally> {
        let mut tallies: BTreeMap<&MemberId, Tally> = BTreeMap::new();
        for partition in self.partitions.values() {
            let first = partition.first();
            for (id, slots) in &partition.holders {
                let tally = tallies.entry(id).or_default();
                let has_backlog = !slots.is_disjoint(&partition.backlog);
                tally.has_backlog |= has_backlog;
                match &first {
                    None => tally.whole += usize::from(!has_backlog),
                    Some(first) if slots.is_subset(first) => tally.new += slots.len(),
                    Some(first) if slots.is_disjoint(first) => tally.backlog += slots.len(),
                    Some(_) => tally.both += slots.len(),
                }
            }
        }
        tallies
    }
}

fn keepers_among<'a>(
    candidates: impl Iterator<Item = Candidate<'a>>,
    wanted: usize,
    has_work: bool,
) -> Vec<&'a MemberId> {
    let (mut keepers, mut others): (Vec<_>, Vec<_>) = candidates.partition(Candidate::is_keeper);
    keepers.sort_by_key(|it| {
        (
            Reverse((it.must_stay_keeper(), it.tally.new, it.tally.whole)),
            it.id,
        )
    });
    let staying = keepers.iter().filter(|it| it.must_stay_keeper()).count();
    keepers.truncate(wanted.max(staying));
    others.retain(|it| it.may_become_keeper(has_work));
    others.sort_by_key(|it| {
        (
            it.reader.readiness,
            it.tally.has_backlog,
            it.backlog_slots(),
            it.id,
        )
    });
    others.truncate(wanted.saturating_sub(keepers.len()));
    keepers.iter().chain(&others).map(|it| it.id).collect()
}
