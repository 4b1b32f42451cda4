//! Slow records: what members do, told to the search (`suspects`), and what that finds, told to fetches and to the planner.

use anabranch_wire::slot::Slot;

use super::Key;
use super::memory::Division;
use super::suspects::{Departure, Portion};
use crate::cursor::{ChainState, Cursor, Divided, ReadPlan, SliceId};
use crate::elastic::{SetAside, Stuck};
use crate::group::coordinator::{Coordinator, Step};
use crate::group::timers::{TimerKey, TimerKind};

impl Coordinator {
    /// A member is about to be removed. Where it has stood still, what it has in hand is suspect.
    pub(in crate::group) fn suspect_records_of(&mut self, step: &Step<'_>, group: &str, member_id: &str) {
        let now_ms = step.now.mono_ms;
        let session = TimerKey::new(group, member_id, TimerKind::Session);
        let was_silent = self.timers.get(&session).is_none();
        for (key, name) in self.chains_of(group, member_id) {
            let departure = self.both_halves(group, key).and_then(|(divided, division)| {
                let flow = division.flows.get(member_id)?;
                let in_hand = divided.in_hand(&division.live, name);
                Some(Departure {
                    stood_ms: flow.stands_still_ms(now_ms)?,
                    records: in_hand.take(flow.reach()).collect(),
                    was_silent,
                })
            });
            let suspects = &mut self.elastic.division_mut(group, key).suspects;
            if let Some(record) = departure.and_then(|departure| suspects.member_went(now_ms, departure)) {
                // Whoever was promised its slot has other work.
                self.withdraw(group, key, &[record.slot].into_iter().collect());
            }
        }
    }

    /// How far a fetch may read. What the member had already it gets again.
    pub(super) fn portion(&self, group: &str, key: Key, plan: &ReadPlan) -> Portion {
        let Some((divided, division)) = self.searched(group, key) else {
            return Portion::All;
        };
        let member = divided.chain(plan.chain).map_or("", |chain| chain.member());
        let pace = match division.flows.get(member) {
            Some(flow) => flow.pace(),
            None => self.expected_pace(group, key, member),
        };
        let is_repeated = divided.is_repeated(&division.live, plan);
        let in_hand = |offset| !is_repeated && divided.is_in_hand(&division.live, plan.chain, offset);
        division
            .suspects
            .portion(plan, pace.commit_interval_ms(), in_hand)
    }

    /// Looks who stands still at a suspect; whoever may read further now is woken.
    pub(super) fn look_at_suspects(&mut self, step: &mut Step<'_>, group: &str) {
        let now_ms = step.now.mono_ms;
        let keys = self.elastic.divided_keys(group);
        let keys: Vec<Key> = keys.filter(|key| self.searched(group, *key).is_some()).collect();
        for key in keys {
            let cursor = self.groups.get(group).and_then(|group| group.cursors.get(&key));
            let Some(Cursor::Divided(divided)) = cursor else {
                continue;
            };
            let division = self.elastic.division_mut(group, key);
            let names = divided.chains().map(|(name, _)| name);
            let still: Vec<SliceId> = names
                .filter(|name| stands_still_ms(divided, division, *name, now_ms).is_some())
                .collect();
            let live = &division.live;
            let holds_up = |offset| still.iter().any(|name| divided.is_in_hand(live, *name, offset));
            if division
                .suspects
                .look(now_ms, divided.outside_offset(live), holds_up)
            {
                step.effects.moved.insert(key);
            }
        }
    }

    /// The slow record at which a chain's member stands, if it does.
    pub(super) fn stuck(&self, now_ms: u64, group: &str, key: Key, name: SliceId) -> Option<Stuck> {
        let (divided, division) = self.searched(group, key)?;
        let stood_ms = stands_still_ms(divided, division, name, now_ms)?;
        let in_hand = |offset| divided.is_in_hand(&division.live, name, offset);
        Some(Stuck {
            record: division.suspects.stuck_at(stood_ms, in_hand)?,
            not_in_work: divided.not_in_work(&division.live, name),
        })
    }

    /// Whether a chain's member has a portion of suspects in hand.
    pub(super) fn holds_suspect(&self, group: &str, key: Key, name: SliceId) -> bool {
        self.searched(group, key).is_some_and(|(divided, division)| {
            let in_hand = |offset| divided.is_in_hand(&division.live, name, offset);
            division.suspects.has_portion(in_hand)
        })
    }

    /// The slots that nobody holds, and that have a slow record which is not done.
    pub(super) fn set_aside(&self, now_ms: u64, group: &str, key: Key) -> Vec<(Slot, SetAside)> {
        let Some((divided, division)) = self.searched(group, key) else {
            return Vec::new();
        };
        let loose = divided.grantable(&division.live);
        let waits = |(slot, aside): &(Slot, SetAside)| {
            loose
                .from_of(*slot)
                .is_some_and(|from| from <= aside.record.offset)
        };
        division.suspects.set_aside(now_ms).filter(waits).collect()
    }

    fn both_halves(&self, group: &str, key: Key) -> Option<(&Divided, &Division)> {
        match self.cursor(group, key)? {
            Cursor::Divided(divided) => Some((divided, self.elastic.division(group, key)?)),
            Cursor::Plain(_) => None,
        }
    }

    /// The same, if any record of the partition is suspect.
    fn searched(&self, group: &str, key: Key) -> Option<(&Divided, &Division)> {
        self.both_halves(group, key)
            .filter(|(_, division)| !division.suspects.is_empty())
    }
}

fn stands_still_ms(divided: &Divided, division: &Division, name: SliceId, now_ms: u64) -> Option<u64> {
    let chain = divided
        .chain(name)
        .filter(|chain| chain.state() == ChainState::Held)?;
    division.flows.get(chain.member())?.stands_still_ms(now_ms)
}
