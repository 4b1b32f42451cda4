//! A slice id is durable with its meaning before anybody sees it, never means two things, and grows along a member's chain;
//! and whoever reads a slice gets its records, as they were sent, and no others.

use std::collections::BTreeMap;

use anabranch_core::cursor::{
    Chain, ChainState, Cursor, CursorChange, Edit, Pieces, Position, SliceId, SliceOffset,
};
use anabranch_core::group::Coordinator;
use anabranch_wire::batch::BatchHeader;
use bytes::Bytes;

use super::boundary::Side;
use super::commits::Key;
use super::placement::Placement;
use super::rested::Rested;
use super::truth::{Barrier, Records};
use super::{Verdict, Violation};
use crate::message::{Got, Tp};
use crate::record::{self, RecordId};

/// The sentence about ids.
pub const SENTENCE: &str =
    "a slice id is durable with its meaning before it is seen, and ids grow along a member's chain";
/// The sentence about records.
pub const RECORDS: &str = "a slice is read as it is: its records, as they were sent, and no others";
/// The sentence about positions.
pub const POSITION: &str =
    "a member is told the oldest of its slices that is not done, and an acknowledged commit in a slice stays";

/// Who reads.
#[derive(Clone, Copy, Debug)]
pub struct Reader<'a> {
    /// For messages.
    pub who: &'a str,
    /// Its group.
    pub group: &'a str,
    /// Its member id.
    pub member: &'a str,
    /// Whether it is a member, durably. Who was expelled, and does not know it, may be taken for another one of its client id
    /// and address, which then reads for nothing.
    pub is_member: bool,
}

/// What an answer held.
#[derive(Clone, Debug, Default)]
pub struct Found {
    /// Offset, as the client sees it, and number of each record at or after the position that was asked for.
    pub records: Vec<(i64, RecordId)>,
    /// Where the last batch ends, as its header says.
    pub end: i64,
    /// The log offsets of the records that a slice with all slots has passed, in batches that cannot be opened.
    pub unfiltered: Vec<i64>,
}

#[derive(Clone, Debug)]
struct Meaning {
    group: String,
    member: String,
    pieces: Pieces,
    /// What its slots meant when it was granted. Its records stay the same when that changes.
    placement: Placement,
    /// Of the chain.
    name: SliceId,
    /// The step at which it was durable.
    step: u64,
}

impl Meaning {
    /// Returns whether the slice has the record at `offset` of a partition.
    fn has(&self, records: &Records, offset: i64) -> bool {
        let slot = records
            .at(offset)
            .map(|(id, hashed)| self.placement.slot(id, hashed, offset));
        slot.and_then(|slot| self.pieces.from_of(slot))
            .is_some_and(|from| from <= offset)
    }
}

/// All ids there ever were.
#[derive(Debug, Default)]
pub struct Slices {
    meanings: BTreeMap<(Tp, SliceId), Meaning>,
    /// Those that are retired.
    pub rested: Rested,
    /// The newest id of each chain.
    newest: BTreeMap<(Tp, SliceId), SliceId>,
    /// Where each chain was from which step on.
    positions: BTreeMap<(Tp, SliceId), Vec<(u64, Position)>>,
    /// The highest acknowledged commit in each slice.
    highest_commits: BTreeMap<(Tp, SliceId), i64>,
}

fn wrong(sentence: &'static str, detail: String) -> Verdict {
    Err(Violation::new(sentence, detail))
}

impl Slices {
    /// Edits of a divided cursor are durable. It has `placement` after them.
    pub fn edited(&mut self, key: &Key, edits: &[CursorChange], placement: &Placement, step: u64) -> Verdict {
        for change in edits {
            match &change.edit {
                Edit::Grant { member, slice, .. } => {
                    self.name(key, slice.id, (member, &slice.pieces, slice.id), placement, step)?;
                    self.moved((key.1, slice.id), step, (slice.id, slice.start));
                }
                Edit::Advance {
                    chain, front, pos, ..
                } => self.moved((key.1, *chain), step, (*front, *pos)),
                Edit::Succeed { chain, slice, .. } => {
                    let Some(first) = self.meanings.get(&(key.1, *chain)) else {
                        return wrong(SENTENCE, format!("{key:?}: chain {} is not known", chain.get()));
                    };
                    let member = first.member.clone();
                    let newest = self.newest.get(&(key.1, *chain)).copied();
                    if newest.is_some_and(|newest| slice.id <= newest) {
                        let detail = format!("{key:?}: slice {} comes after {newest:?}", slice.id.get());
                        return wrong(SENTENCE, detail);
                    }
                    self.name(key, slice.id, (&member, &slice.pieces, *chain), placement, step)?;
                }
                _ => {}
            }
        }
        Ok(())
    }

    fn moved(&mut self, chain: (Tp, SliceId), step: u64, (slice, offset): (SliceId, i64)) {
        let to = Position { slice, offset };
        self.positions.entry(chain).or_default().push((step, to));
    }

    fn name(
        &mut self,
        key: &Key,
        id: SliceId,
        (member, pieces, name): (&str, &Pieces, SliceId),
        placement: &Placement,
        step: u64,
    ) -> Verdict {
        let meaning = Meaning {
            group: key.0.clone(),
            member: member.to_owned(),
            pieces: pieces.clone(),
            placement: placement.clone(),
            name,
            step,
        };
        self.newest.insert((key.1, name), id);
        let has_passed = self.has_passed(key.1, id, pieces);
        match self.meanings.insert((key.1, id), meaning) {
            None => Ok(()),
            Some(_) if (has_passed && self.rested.takes_early(key.1, id)) || self.rested.takes(key.1, id) => {
                self.positions.remove(&(key.1, id));
                self.highest_commits.remove(&(key.1, id));
                Ok(())
            }
            Some(before) => wrong(
                SENTENCE,
                format!("{key:?}: slice {} of {member} was {before:?}", id.get()),
            ),
        }
    }

    /// Returns whether a new slice begins after the former slice of its id, and after each commit in that one.
    fn has_passed(&self, tp: Tp, id: SliceId, pieces: &Pieces) -> bool {
        let began = self
            .meanings
            .get(&(tp, id))
            .and_then(|former| former.pieces.lowest());
        let reached = began.max(self.highest_commits.get(&(tp, id)).copied());
        pieces.lowest().is_none_or(|start| Some(start) > reached)
    }

    /// What an id means to a member. It must mean something, and be its own.
    fn meaning(&self, reader: &Reader<'_>, tp: Tp, id: SliceId) -> Result<&Meaning, Violation> {
        let seen = |what: &str| {
            let detail = format!(
                "{} ({}) sees slice {} of {tp:?}, {what}",
                reader.who,
                reader.member,
                id.get()
            );
            Violation::new(SENTENCE, detail)
        };
        let meaning = self
            .meanings
            .get(&(tp, id))
            .ok_or_else(|| seen("which is not durable"))?;
        if reader.is_member && (meaning.group != reader.group || meaning.member != reader.member) {
            return Err(seen(&format!(
                "which is {}'s of {}",
                meaning.member, meaning.group
            )));
        }
        Ok(meaning)
    }

    /// Returns whether one of a partition's records is in a slice.
    pub fn has(&self, tp: Tp, id: SliceId, records: &Records, offset: i64) -> bool {
        let meaning = self.meanings.get(&(tp, id));
        meaning.is_some_and(|meaning| meaning.has(records, offset))
    }

    /// Returns the side of a record, given the offset at which a member has got it.
    pub(super) fn side(&self, tp: Tp, offset: i64) -> Side {
        let meaning = super::slice_of(offset).and_then(|id| self.meanings.get(&(tp, id)));
        let boundary = meaning.and_then(|meaning| meaning.placement.boundary.as_ref());
        Side::of(boundary, super::log_offset(offset))
    }

    /// A member has got these batches for a position in a slice.
    pub fn read(&self, reader: &Reader<'_>, got: &Got, records: &Records) -> Result<Found, Violation> {
        let mut found = Found::default();
        let asked = SliceOffset::from_wire(got.asked);
        let of = |what: String| {
            let detail = format!("{} reads {:?} from {asked:?}: {what}", reader.who, got.tp);
            Violation::new(RECORDS, detail)
        };
        let end = SliceOffset::from_wire(got.high_watermark);
        let is_comparable = end.map(SliceOffset::slice) == asked.map(SliceOffset::slice);
        if got.batches.is_empty() && (got.high_watermark < got.asked || !is_comparable) {
            return Err(of(format!("nothing, and the end at {}", got.high_watermark)));
        }
        let mut slice = None;
        for bytes in split(&got.batches) {
            let header = BatchHeader::parse(&bytes).map_err(|error| of(error.to_string()))?;
            if header.crc != crc32c::crc32c(&bytes[21..]) {
                return Err(of("a batch with a wrong checksum".to_owned()));
            }
            let base = SliceOffset::from_wire(header.base_offset);
            let id = base.and_then(SliceOffset::slice);
            if header.leader_epoch != -1 || id.is_none() || slice.is_some_and(|slice| slice != id) {
                return Err(of(format!(
                    "a batch at {base:?} with epoch {}",
                    header.leader_epoch
                )));
            }
            slice = Some(id);
            found.end = header.next_offset();
            let read = record::read(&bytes).map_err(of)?;
            found
                .records
                .extend(read.into_iter().filter(|(offset, _)| *offset >= got.asked));
        }
        let Some(id) = slice.flatten() else {
            return Ok(found);
        };
        if asked.and_then(SliceOffset::slice).is_some_and(|asked| id < asked) {
            let detail = format!("{} asks at {asked:?} and is given slice {}", reader.who, id.get());
            return Err(Violation::new(SENTENCE, detail));
        }
        let meaning = self.meaning(reader, got.tp, id)?;
        let mut last = i64::MIN;
        for (wire, number) in &found.records {
            let at = SliceOffset::from_wire(*wire).map_or(-1, SliceOffset::offset);
            let Some((there, slot)) = records.at(at) else {
                return Err(of(format!("a record at {at}, where nothing is durable")));
            };
            let mut is_its = meaning.has(records, at);
            if !is_its
                && records.barriers().get(&at) == Some(&Barrier::Unopened)
                && meaning.pieces.slots().is_all()
            {
                found.unfiltered.push(at);
                is_its = true;
            }
            if there != *number || at <= last || !is_its {
                return Err(of(format!(
                    "record {number} at {at}, of slot {}, behind {last}; the log has record {there}, the slice {:?}",
                    slot.get(),
                    meaning.pieces
                )));
            }
            last = at;
        }
        Ok(found)
    }

    /// A member was told to begin here; it asked at step `began`. `groups` is what is durable.
    pub fn told(
        &self,
        reader: &Reader<'_>,
        tp: Tp,
        at: SliceOffset,
        began: u64,
        groups: &Coordinator,
    ) -> Verdict {
        let fact = match at.slice() {
            None => self.held_since(reader, tp, began, groups),
            Some(id) => {
                let name = self.meaning(reader, tp, id)?.name;
                let told = Position {
                    slice: id,
                    offset: at.offset(),
                };
                self.beside((tp, name), told, began, groups, reader.group)
            }
        };
        let Some(fact) = fact else { return Ok(()) };
        let detail = format!(
            "{} ({}) is told {at:?} of {tp:?}, and {fact}",
            reader.who, reader.member
        );
        wrong(POSITION, detail)
    }

    /// A plain offset is no answer for somebody who held a slice before it asked, and holds it still.
    fn held_since(&self, reader: &Reader<'_>, tp: Tp, began: u64, groups: &Coordinator) -> Option<String> {
        let Cursor::Divided(divided) = cursor(groups, reader.group, tp)? else {
            return None;
        };
        let (name, chain) = divided.chain_of(reader.member)?;
        let since = self.meanings.get(&(tp, name))?.step;
        let is_so = chain.state() == ChainState::Held && since < began;
        is_so.then(|| format!("holds chain {}", name.get()))
    }

    /// A position that a chain neither had when it was asked for nor has passed since. It may have gone on since, but never
    /// less far than what is told.
    fn beside(
        &self,
        (tp, name): (Tp, SliceId),
        told: Position,
        began: u64,
        groups: &Coordinator,
        group: &str,
    ) -> Option<String> {
        let since = || self.positions_since((tp, name), began);
        if let Some(lowest) = since().min().filter(|lowest| told < *lowest) {
            return Some(format!("was at {lowest:?} or beyond since step {began}"));
        }
        chain_with(groups, group, tp, told.slice)?;
        let highest = since().max().filter(|highest| told > *highest);
        highest.map(|highest| format!("has not been beyond {highest:?}"))
    }

    /// Iterates over the positions that a chain has had from a step on.
    fn positions_since(&self, chain: (Tp, SliceId), step: u64) -> impl Iterator<Item = Position> {
        let history = self.positions.get(&chain).map_or(&[][..], Vec::as_slice);
        let first = history.partition_point(|(at, _)| *at < step).saturating_sub(1);
        history[first..].iter().map(|(_, position)| *position)
    }

    /// Checks that a commit, sent at step `began` and acknowledged now, has moved the position forward or back.
    pub fn committed(
        &mut self,
        key: &Key,
        member: &str,
        (at, began): (SliceOffset, u64),
        log_start: i64,
        groups: &Coordinator,
    ) -> Verdict {
        let Some(id) = at.slice() else { return Ok(()) };
        let Some((name, chain)) = chain_with(groups, &key.0, key.1, id) else {
            return Ok(());
        };
        if chain.member() != member || chain.state() != ChainState::Held {
            return Ok(());
        }
        let slice = chain.slices().iter().find(|slice| slice.id == id);
        let position = chain.position();
        let to = slice.and_then(|slice| slice.to).unwrap_or(i64::MAX);
        // A position may be beyond the member's commits where no record of the slice is in between.
        let highest = self.highest_commits.entry((key.1, id)).or_default();
        // So it may where records were deleted.
        let goes_back = (log_start..*highest).contains(&at.offset());
        *highest = at.offset().max(*highest);
        let since = || self.positions_since((key.1, name), began);
        let is_reached = since().any(|had| (had.slice, had.offset) >= (id, at.offset().min(to)));
        let is_ignored = goes_back && since().all(|had| had.slice == id && had.offset > at.offset());
        if is_reached && !is_ignored {
            return Ok(());
        }
        let detail = format!("{key:?}: {member} committed {at:?}, and is at {position:?}");
        wrong(POSITION, detail)
    }

    /// Returns whether a partition has used up the ids that JavaScript clients can represent.
    pub fn may_be_out_of_ids(&self, tp: Tp) -> bool {
        let mut spare = (1..SliceId::LAST_EXACT_IN_DOUBLE.get()).filter_map(SliceId::new);
        spare.all(|id| self.meanings.contains_key(&(tp, id)))
    }

    /// The step from which on a slice was there.
    pub fn since(&self, tp: Tp, id: SliceId) -> Option<u64> {
        self.meanings.get(&(tp, id)).map(|meaning| meaning.step)
    }

    /// The chain that an id is in, by its first id; for messages.
    pub fn chain_of(&self, tp: Tp, id: SliceId) -> Option<SliceId> {
        self.meanings.get(&(tp, id)).map(|meaning| meaning.name)
    }
}

/// The batches of an answer, one by one. Header and records of a batch need not lie in one piece.
fn split(pieces: &[Bytes]) -> Vec<Bytes> {
    let mut batches = Vec::new();
    let mut rest = Bytes::from(pieces.concat());
    while !rest.is_empty() {
        let size = BatchHeader::parse(&rest).map_or(rest.len(), |header| header.size());
        batches.push(rest.split_to(size.min(rest.len())));
    }
    batches
}

fn cursor<'a>(groups: &'a Coordinator, group: &str, tp: Tp) -> Option<&'a Cursor> {
    groups.groups().get(group)?.cursors.get(&tp)
}

fn chain_with<'a>(groups: &'a Coordinator, group: &str, tp: Tp, id: SliceId) -> Option<(SliceId, &'a Chain)> {
    match cursor(groups, group, tp)? {
        Cursor::Divided(divided) => divided.chain_with(id),
        Cursor::Plain(_) => None,
    }
}

#[cfg(test)]
#[path = "slices_test.rs"]
mod tests;
