//! Where the readers of slices stand, as their reads show it.
//!
//! Nobody says when a slice is over. A new slice takes its slots from the older ones of its log, which get them back if
//! they read again, as those of another group do. One that stays silent is forgotten.

use std::collections::BTreeMap;
use std::sync::Arc;

use anabranch_core::ids::{LogId, Offset};
use anabranch_core::sieve::Sieve;
use anabranch_core::slots::SlotSet;
use anabranch_wire::slot::{SLOTS, Slot, SlotRule};

use super::barriers::Spans;
use super::ordered_log::ScanId;
use super::stretch::Stretch;

/// Ticks without a read after which a reader is forgotten.
pub(super) const SILENT_TICKS_MAX: u32 = 60;
/// Most readers that are known. Others read as well, but nothing is kept for them.
const READERS_MAX: usize = 8_192;

/// Who reads: a slice of a log.
#[derive(Clone, Copy, Debug)]
pub(super) struct Reader<'a> {
    pub(super) log: ScanId,
    pub(super) id_bits: i64,
    pub(super) sieve: &'a Sieve,
}

impl Reader<'_> {
    pub(super) fn slots(&self) -> SlotSet {
        let all = (0..SLOTS as u16).filter_map(Slot::new);
        all.filter(|slot| self.sieve.from_of(*slot) != Offset::MAX)
            .collect()
    }

    /// Returns the slots by which a stretch or chunk with these offsets lists its records.
    pub(super) fn hashed_slots(&self, offsets: std::ops::Range<Offset>) -> SlotSet {
        let ordinary = self.ordinary_slots(offsets);
        match self.sieve.scheme().own_slots() {
            Some(own) => own.hashed_slots(&ordinary),
            None => ordinary,
        }
    }

    fn ordinary_slots(&self, offsets: std::ops::Range<Offset>) -> SlotSet {
        let slots = self.slots();
        let Some(deferral) = self.sieve.scheme().deferral() else {
            return slots;
        };
        let mut ordinary = SlotSet::empty();
        if offsets.start < deferral.boundary() {
            ordinary.insert_all(&deferral.ordinary_before(&slots));
        }
        if offsets.end > deferral.boundary() {
            ordinary.insert_all(&deferral.ordinary_after(&slots));
        }
        ordinary
    }
}

/// What a reader has yet to read.
#[derive(Clone, Debug)]
pub(super) struct Rest {
    pub(super) offsets: std::ops::Range<Offset>,
    /// It can read only the chunks that are sorted by this rule.
    pub(super) rule: SlotRule,
}

/// The batches of a chunk with the records of some slots only.
#[derive(Clone, Debug)]
pub(super) struct Excerpt {
    pub(super) rule: SlotRule,
    pub(super) slots: SlotSet,
    /// Those of the whole chunk.
    pub(super) spans: Spans,
    pub(super) stretch: Arc<Stretch>,
    pub(super) bytes: usize,
}

#[derive(Debug)]
struct Known {
    rest: Rest,
    /// Its slots that no newer slice has.
    slots: SlotSet,
    has_lost_slots: bool,
    silent_ticks: u32,
    last_read: u64,
    excerpt: Option<Excerpt>,
}

/// The known readers of all logs.
#[derive(Debug, Default)]
pub(super) struct Readers {
    known: BTreeMap<(ScanId, i64), Known>,
    reads: u64,
    excerpt_bytes: usize,
}

impl Readers {
    /// Notes that a reader goes on at `at`.
    pub(super) fn note(&mut self, reader: Reader<'_>, at: Offset) {
        let key = (reader.log, reader.id_bits);
        let rest = Rest {
            offsets: at..reader.sieve.records_end(),
            rule: reader.sieve.rule(),
        };
        self.reads += 1;
        if let Some(known) = self.known.get_mut(&key) {
            if std::mem::take(&mut known.has_lost_slots) {
                known.slots = reader.slots();
            }
            (known.rest, known.silent_ticks, known.last_read) = (rest, 0, self.reads);
        } else if self.known.len() < READERS_MAX {
            let slots = reader.slots();
            let others = self
                .known
                .range_mut((reader.log, i64::MIN)..=(reader.log, i64::MAX));
            for (_, other) in others.filter(|(_, other)| !other.slots.is_disjoint(&slots)) {
                other.slots.remove_all(&slots);
                other.has_lost_slots = true;
            }
            let known = Known {
                rest,
                slots,
                has_lost_slots: false,
                silent_ticks: 0,
                last_read: self.reads,
                excerpt: None,
            };
            self.known.insert(key, known);
        }
    }

    /// Returns what the readers of each log have yet to read.
    pub(super) fn rests(&self) -> BTreeMap<ScanId, Vec<Rest>> {
        let mut rests: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for ((log, _), known) in &self.known {
            if !known.slots.is_empty() && !known.rest.offsets.is_empty() {
                rests.entry(*log).or_default().push(known.rest.clone());
            }
        }
        rests
    }

    pub(super) fn count(&self) -> usize {
        self.known.len()
    }

    pub(super) fn excerpt_bytes(&self) -> usize {
        self.excerpt_bytes
    }

    /// Returns the last excerpt that was made for a reader. Slice ids are used again, so the caller checks its slots.
    pub(super) fn excerpt(&self, reader: Reader<'_>) -> Option<&Excerpt> {
        self.known.get(&(reader.log, reader.id_bits))?.excerpt.as_ref()
    }

    /// Keeps a reader's excerpt in place of its last. Beyond `bytes_max`, those go whose readers read longest ago.
    pub(super) fn keep(&mut self, reader: Reader<'_>, excerpt: Excerpt, bytes_max: usize) {
        if let Some(known) = self.known.get_mut(&(reader.log, reader.id_bits)) {
            self.excerpt_bytes += excerpt.bytes;
            self.excerpt_bytes -= known.excerpt.replace(excerpt).map_or(0, |old| old.bytes);
        }
        while self.excerpt_bytes > bytes_max {
            let holders = self.known.values_mut().filter(|known| known.excerpt.is_some());
            let oldest = holders.min_by_key(|known| known.last_read);
            let Some(old) = oldest.and_then(|known| known.excerpt.take()) else {
                return;
            };
            self.excerpt_bytes -= old.bytes;
        }
    }

    /// Forgets silent readers, and excerpts that are of no more use.
    pub(super) fn tick(&mut self) {
        self.known.retain(|_, known| {
            known.silent_ticks += 1;
            let is_over = |excerpt: &mut Excerpt| {
                known.slots.is_empty() || excerpt.stretch.next_offset() <= known.rest.offsets.start
            };
            known.excerpt.take_if(is_over);
            known.silent_ticks <= SILENT_TICKS_MAX
        });
        self.recount();
    }

    pub(super) fn forget(&mut self, log: LogId) {
        self.known.retain(|(of, _), _| of.log != log);
        self.recount();
    }

    fn recount(&mut self) {
        let excerpts = self.known.values().filter_map(|known| known.excerpt.as_ref());
        self.excerpt_bytes = excerpts.map(|excerpt| excerpt.bytes).sum();
    }
}
