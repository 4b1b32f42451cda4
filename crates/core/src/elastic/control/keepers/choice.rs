//! Which members are keepers, and which of them gets each quiet partition.
//!
//! A member's quiet partitions go to keepers with room. If there are none, it becomes a keeper itself, which moves no
//! partition. The backlogs keep at least as many members as they would have on Kafka.

use std::collections::{BTreeMap, BTreeSet};

use super::holdings::Holding;
use super::round::Round;
use crate::elastic::planner::{KEEPER_BUSY_MAX, Transfer};
use crate::elastic::{MemberId, MemberView};

/// A keeper with lag gives some away if they need more than this part.
const OVERLOADED: f64 = 0.85;

/// Makes partitions without records count by their number.
const LEAST_PER_S: f64 = 1e-6;

/// The result of one planning round.
#[derive(Debug, Default)]
pub(super) struct Choice {
    pub(super) keepers: BTreeSet<MemberId>,
    pub(super) transfers: Vec<Transfer>,
    /// The members whose quiet partitions no keeper can take.
    pub(super) stranded: BTreeSet<MemberId>,
}

/// The records that arrive for each keeper in a second.
type Loads<'a> = BTreeMap<&'a MemberId, f64>;

struct Chooser<'r, 'a> {
    round: &'r Round<'a>,
    quiet: BTreeMap<&'a MemberId, Vec<&'r Holding<'a>>>,
    /// The members that read a whole backlog.
    owners: BTreeSet<&'a MemberId>,
    usual_s: f64,
    loads: Loads<'a>,
    transfers: Vec<Transfer>,
}

fn per_s(round: &Round<'_>, holding: &Holding<'_>) -> f64 {
    round.per_s(holding) + LEAST_PER_S
}

/// Chooses the keepers, beginning with those of the round before. If `may_dismiss`, one that is not needed becomes a helper.
/// Nothing changes for the last records of a backlog.
pub(super) fn choose(round: &Round<'_>, before: &BTreeSet<MemberId>, may_dismiss: bool) -> Choice {
    let members = &round.snapshot.members;
    let mut chooser = Chooser {
        round,
        quiet: BTreeMap::new(),
        owners: round
            .in_backlogs()
            .filter(|held| held.is_whole)
            .map(|held| held.owner)
            .collect(),
        usual_s: round.snapshot.usual_record_s().unwrap_or(0.0),
        loads: Loads::new(),
        transfers: Vec::new(),
    };
    for holding in round.quiet() {
        chooser.quiet.entry(holding.owner).or_default().push(holding);
    }
    let order = chooser.order(before);
    let most = members
        .len()
        .saturating_sub(round.backlogs.readers_on_kafka())
        .max(usize::from(round.never_mixes()));
    let mut candidates = Vec::from_iter(order.iter().copied().filter(|id| !chooser.owners.contains(id)));
    let mut kept = Vec::from_iter(
        candidates
            .iter()
            .copied()
            .filter(|id| before.contains(*id))
            .take(most),
    );
    if !round.never_mixes() && !round.has_long_backlog() {
        return Choice {
            keepers: kept.into_iter().cloned().collect(),
            transfers: Vec::new(),
            stranded: chooser.quiet.into_keys().cloned().collect(),
        };
    }
    if may_dismiss && chooser.has_spare_keeper(&kept) {
        kept.pop();
    }
    for id in kept {
        chooser.appoint(id);
    }
    candidates.retain(|id| members.get(*id).is_some_and(MemberView::takes));
    let mut stranded = BTreeSet::new();
    for id in order {
        while !chooser.place(id, KEEPER_BUSY_MAX) {
            let is_free = |id: &&MemberId| !chooser.loads.contains_key(id);
            let own = Some(id).filter(|id| candidates.contains(id)).filter(is_free);
            let other = candidates
                .iter()
                .copied()
                .filter(is_free)
                .find(|other| chooser.could_relieve(other, id));
            if let Some(next) = own.or(other).filter(|_| chooser.loads.len() < most) {
                chooser.appoint(next);
                continue;
            }
            let must_separate = round.never_mixes() && round.slice_readers.contains(id) && is_free(&id);
            if must_separate && !chooser.place(id, OVERLOADED) {
                chooser.appoint(id);
            } else if !must_separate && !chooser.loads.contains_key(id) && !chooser.place(id, OVERLOADED) {
                stranded.insert(id.clone());
            }
            break;
        }
    }
    Choice {
        keepers: chooser.loads.into_keys().cloned().collect(),
        transfers: chooser.transfers,
        stranded,
    }
}

impl<'r, 'a> Chooser<'r, 'a> {
    fn held(&self, id: &MemberId) -> &[&'r Holding<'a>] {
        self.quiet.get(id).map_or(&[], Vec::as_slice)
    }

    fn own_per_s(&self, id: &MemberId) -> f64 {
        self.held(id)
            .iter()
            .map(|holding| per_s(self.round, holding))
            .sum()
    }

    fn record_s(&self, id: &MemberId) -> f64 {
        let member = self.round.snapshot.members.get(id);
        let measured =
            member.filter(|member| member.progress.measured_records > 0 && !member.progress.is_overdue);
        let record_s = measured.map_or(self.usual_s, |member| {
            member.progress.expected_record_s(self.usual_s, 1)
        });
        // Its polls grow with its load, so their cost does not.
        let without_polls_s = self
            .round
            .costly_polls
            .map_or(record_s, |costs| costs.record_us as f64 / 1e6);
        record_s.min(without_polls_s).max(LEAST_PER_S)
    }

    /// Returns the members in the order in which they become keepers. The first owner of a backlog has its state cached.
    fn order(&self, before: &BTreeSet<MemberId>) -> Vec<&'a MemberId> {
        let first_owners = self.round.backlogs.first_owners();
        let mut order = Vec::from_iter(self.round.snapshot.members.keys());
        order.sort_by_cached_key(|id| {
            (
                self.owners.contains(id),
                !before.contains(*id),
                first_owners.contains(id),
                self.held(id).iter().all(|holding| holding.is_movable),
                self.round.slice_readers.contains(id),
                std::cmp::Reverse((self.own_per_s(id) / LEAST_PER_S) as u64),
            )
        });
        order
    }

    /// Returns whether all keepers but the last would be at most half as busy as they may be.
    fn has_spare_keeper(&self, keepers: &[&MemberId]) -> bool {
        let possible_per_s: f64 = keepers
            .iter()
            .rev()
            .skip(1)
            .map(|id| self.record_s(id).recip())
            .sum();
        self.round
            .quiet()
            .map(|holding| per_s(self.round, holding))
            .sum::<f64>()
            <= possible_per_s * KEEPER_BUSY_MAX / 2.0
    }

    fn appoint(&mut self, id: &'a MemberId) {
        for transfer in self.transfers.extract_if(.., |transfer| transfer.from == *id) {
            let holding = self
                .quiet
                .get(id)
                .into_iter()
                .flatten()
                .find(|holding| holding.tp == transfer.tp);
            if let Some((load, holding)) = self.loads.get_mut(&transfer.to).zip(holding) {
                *load -= per_s(self.round, holding);
            }
        }
        self.loads.insert(id, self.own_per_s(id));
    }

    /// Returns the quiet partitions that have to leave a member: all of a helper, and the excess of a keeper.
    fn surplus(&self, id: &MemberId) -> Vec<&'r Holding<'a>> {
        let mut held = self.held(id).to_vec();
        if !self.loads.contains_key(id) {
            return held;
        }
        let record_s = self.record_s(id);
        let mut busy = self.own_per_s(id) * record_s;
        let has_lag = held
            .first()
            .is_some_and(|holding| holding.member.progress.has_lag && !holding.member.progress.is_stalled);
        if busy <= OVERLOADED || !has_lag || self.round.slice_readers.contains(id) {
            return Vec::new();
        }
        held.sort_by(|a, b| per_s(self.round, b).total_cmp(&per_s(self.round, a)));
        let excess = held
            .into_iter()
            .skip(1)
            .filter(|holding| holding.is_movable && (holding.home.is_some() || holding.slice.is_some()))
            .take_while(|holding| {
                let is_too_busy = busy > KEEPER_BUSY_MAX;
                busy -= per_s(self.round, holding) * record_s;
                is_too_busy
            });
        excess.collect()
    }

    /// Returns the part of its time that a keeper would need with one more partition, if it can take that.
    fn busy_with(&self, keeper: &MemberId, load: f64, holding: &Holding<'_>, busy_max: f64) -> Option<f64> {
        let member = self.round.snapshot.members.get(keeper)?;
        let busy = (load + per_s(self.round, holding)) * self.record_s(keeper);
        // A member without other work is no worse than the one that Kafka would choose.
        let has_room = busy <= busy_max || load == 0.0 || self.round.per_s(holding) == 0.0;
        let may_take = keeper != holding.owner && member.takes() && member.topics.contains(&holding.tp.0);
        (holding.is_movable && may_take && has_room).then_some(busy)
    }

    /// Returns whether a member could take each partition that has to leave another.
    fn could_relieve(&self, candidate: &MemberId, of: &MemberId) -> bool {
        let load = self.own_per_s(candidate);
        self.surplus(of).iter().all(|holding| {
            self.busy_with(candidate, load, holding, KEEPER_BUSY_MAX)
                .is_some()
        })
    }

    /// Returns whether a partition moves even if its member gets no slice now.
    fn is_due(&self, holding: &Holding<'_>, keeper: &MemberId) -> bool {
        let round = self.round;
        let id = holding.owner;
        if self.loads.contains_key(id) {
            // It would only wait longer at a keeper that still works on a slice.
            let is_settled = round
                .snapshot
                .members
                .get(keeper)
                .is_some_and(|it| it.progress.revoking_since_ms.is_none());
            return is_settled && !round.slice_readers.contains(keeper);
        }
        // On Kafka it would not be beside this backlog.
        let is_guest =
            holding.home.is_some() || !holding.is_whole || !round.backlogs.first_owners().contains(id);
        is_guest && (self.owners.contains(id) || round.slice_readers.contains(id)) && round.has_split()
    }

    /// Finds keepers for all that has to leave a member. Returns whether they have room. A helper's partitions all move or all stay.
    fn place(&mut self, id: &'a MemberId, busy_max: f64) -> bool {
        let surplus = self.surplus(id);
        if surplus.is_empty() {
            return true;
        }
        let mut loads = self.loads.clone();
        let mut transfers = Vec::new();
        for holding in surplus {
            let open = loads.iter().filter_map(|(keeper, load)| {
                Some((*keeper, self.busy_with(keeper, *load, holding, busy_max)?))
            });
            let Some((keeper, _)) = open.min_by(|a, b| a.1.total_cmp(&b.1)) else {
                return false;
            };
            *loads.entry(keeper).or_default() += per_s(self.round, holding);
            transfers.push(Transfer {
                tp: holding.tp,
                from: id.clone(),
                to: keeper.clone(),
                is_due: self.is_due(holding, keeper),
            });
        }
        self.loads = loads;
        self.transfers.append(&mut transfers);
        true
    }
}
