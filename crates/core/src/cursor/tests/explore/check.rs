//! What must hold in every world, and from each to the next.

use super::client::Role;
use super::frozen::EarlyReturn;
use super::model::{NAMES, Scene, Setting, slot};
use crate::cursor::{ChainState, Fault, Record};
use crate::ids::Offset;

impl Scene {
    /// Returns the records that somebody will still be handed, a bit each.
    pub(super) fn undone(&self, setting: &Setting) -> u16 {
        let resume = self.divided().resume(&self.live);
        let all = setting.records_in(self.divided(), 0, setting.end());
        let undone = all.filter(|record| resume.from_of(record.slot).unwrap_or(0) <= record.offset);
        undone.map(|record| 1 << record.offset).sum()
    }

    /// For each ordinary slot the first record that somebody will still be handed, or the end of the log.
    pub(super) fn next_records(&self, setting: &Setting) -> Vec<Offset> {
        let undone = self.undone(setting);
        let next = |number: u16| {
            let mut all = setting.records(0, setting.end());
            let found = all.find(|record| record.slot == slot(number) && undone & (1 << record.offset) != 0);
            found.map_or(setting.end(), |record| record.offset)
        };
        (0..setting.slots).map(next).collect()
    }

    /// Whether everything is processed and committed, and no boundary is left.
    pub(super) fn is_at_goal(&self, setting: &Setting, next: &[Offset]) -> bool {
        let all = (1 << setting.log.len()) - 1;
        (self.processed | self.excused) == all
            && self.divided().deferral().is_none()
            && next.iter().all(|next| *next == setting.end())
    }

    /// Invariants 1 to 5, and that chains do not grow without need.
    pub(super) fn check(&self, setting: &Setting, next: &[Offset]) -> Result<(), String> {
        self.divided().check()?;
        self.nothing_is_lost(setting)?;
        self.nobody_works_beside_another(setting)?;
        self.outsiders_see_the_lowest(next)?;
        self.no_slice_is_empty(setting)
    }

    /// Invariant 2: what counts as done was processed, or is in work.
    fn nothing_is_lost(&self, setting: &Setting) -> Result<(), String> {
        let mut known = self.processed | self.excused;
        for client in self.clients.iter().filter(|client| client.role == Role::Member) {
            for place in &client.work {
                known |= 1 << place.offset;
            }
        }
        let safe = known | self.undone(setting);
        match (0..setting.end()).find(|offset| safe & (1 << offset) == 0) {
            Some(offset) => Err(format!("I2: {offset} counts as done and nobody processed it")),
            None => Ok(()),
        }
    }

    /// Invariant 3: no two members have records of one slot.
    fn nobody_works_beside_another(&self, setting: &Setting) -> Result<(), String> {
        let mut owner = [None; 4];
        for (at, client) in self.clients.iter().enumerate() {
            if client.role != Role::Member {
                continue;
            }
            for place in client.buffer.iter().chain(&client.work) {
                let slot = self.slot_at(setting, place.offset).index();
                let other = *owner[slot].get_or_insert(at);
                if other != at {
                    let (one, two) = (NAMES[other], NAMES[at]);
                    return Err(format!("I3: {one} and {two} both have records of slot {slot}"));
                }
            }
        }
        Ok(())
    }

    /// Invariant 5.
    fn outsiders_see_the_lowest(&self, next: &[Offset]) -> Result<(), String> {
        let first = next.iter().copied().min().unwrap_or(0);
        let outside = self.cursor.outside_view(Some(&self.live)).offset;
        if outside > first {
            return Err(format!("I5: outsiders see {outside}, {first} is not done"));
        }
        Ok(())
    }

    /// Part F.4: of a held chain only the tail may have no record left. What was skipped is not known, nor are the
    /// records that a lower commit went back over. Other faults than the one against this rule leave empty slices as
    /// well; they are to be found by what they break first of all.
    fn no_slice_is_empty(&self, setting: &Setting) -> Result<(), String> {
        let is_other = |fault| fault != Fault::EmptySlicesStay;
        if setting.budget.skips > 0 || setting.fault.is_some_and(is_other) {
            return Ok(());
        }
        let held = self
            .divided()
            .chains()
            .filter(|(name, chain)| chain.state() == ChainState::Held && !self.live.is_blind(*name));
        for (name, chain) in held {
            let position = chain.position();
            for slice in chain.slices() {
                let Some(to) = slice.to else { continue };
                let from = if slice.id == position.slice {
                    position.offset
                } else {
                    slice.start
                };
                let is_its = |record: Record| {
                    let first = slice.pieces.from_of(record.slot);
                    first.is_some_and(|first| first <= record.offset)
                };
                let block = self.live.slice(name, slice.id).and_then(|found| found.block);
                let went_back = setting.rewinds && block.is_some_and(|block| block.until > from);
                if !went_back && !setting.records_in(self.divided(), from, to).any(is_its) {
                    let (id, member) = (slice.id.get(), chain.member());
                    return Err(format!("F4: slice {id} of {member} has no record left and stays"));
                }
            }
        }
        Ok(())
    }

    /// Members process the records of a slot in the order of the log.
    pub(super) fn finish(&mut self, setting: &Setting, at: usize) -> Result<(), String> {
        let work = std::mem::take(&mut self.clients[at].work);
        if setting.is_transactional {
            self.clients[at].output.extend(work);
            return Ok(());
        }
        if self.clients[at].role != Role::Member {
            // It may commit this work after it has joined again, which loses nothing.
            for place in work.iter().filter(|_| setting.early_return != EarlyReturn::Never) {
                self.excused |= 1 << place.offset;
            }
            return Ok(());
        }
        for place in work {
            self.process(setting, at, place.offset)?;
        }
        Ok(())
    }

    pub(super) fn process(&mut self, setting: &Setting, at: usize, offset: Offset) -> Result<(), String> {
        let slot = self.slot_at(setting, offset);
        let name = NAMES[at];
        let known = self.processed | self.excused;
        let mut before = (0..offset).filter(|before| self.slot_at(setting, *before) == slot);
        if let Some(before) = before.find(|before| known & (1 << before) == 0) {
            return Err(format!("I3: {name} processes {offset} before {before}"));
        }
        if setting.is_quiet() && self.processed & (1 << offset) != 0 {
            return Err(format!("I7: {name} processes {offset} once more, for no reason"));
        }
        self.processed |= 1 << offset;
        match setting.needs_callbacks {
            true => self.moves_with_callbacks(at, slot.get()),
            false => Ok(()),
        }
    }

    /// Invariant 8: a slot changes owner only after the old owner's revocation, and before the new owner's assignment.
    fn moves_with_callbacks(&mut self, at: usize, slot: u16) -> Result<(), String> {
        let (bit, name) = (1 << slot, NAMES[at]);
        if self.clients[at].foreign_slots & bit != 0 {
            return Err(format!("I8: {name} gains slot {slot} without an assignment"));
        }
        self.clients[at].own_slots |= bit;
        for other in (0..self.clients.len()).filter(|other| *other != at) {
            if self.clients[other].role != Role::Member {
                continue;
            }
            if self.clients[other].own_slots & bit != 0 {
                let other = NAMES[other];
                return Err(format!("I8: {other} loses slot {slot} without a revocation"));
            }
            if self.held(other).is_some() {
                self.clients[other].foreign_slots |= bit;
            }
        }
        Ok(())
    }

    /// Invariant 7: positions do not go back.
    pub(super) fn check_move(before: &[Offset], after: &[Offset]) -> Result<(), String> {
        let mut moves = before.iter().zip(after).enumerate();
        match moves.find(|(_, (before, after))| after < before) {
            Some((slot, (before, after))) => {
                Err(format!("I7: slot {slot} goes back from {before} to {after}"))
            }
            None => Ok(()),
        }
    }
}
