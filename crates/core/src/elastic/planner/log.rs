//! The decision log of one group: the newest decisions and refusals, within a bound of number and bytes.
//!
//! A refusal that is repeated is counted, not kept again: an idle member is told no every second, for days. It is the same
//! while reason, partition, owner and the members without work are the same, whatever the numbers are; the entry then has
//! the newest ones.

use std::collections::{BTreeMap, VecDeque};

use super::decision::{Decision, Refusal};
use super::inputs::Inputs;
use super::stored::StoredEntry;
use crate::codec::{CodecError, Decoder, Encoder};
use crate::group::model::TopicPartition;

/// What an entry takes in memory beside its bytes. It is a constant, so that every machine forgets the same entries.
const OVERHEAD_BYTES: usize = 96;

/// Format version of a log in a snapshot; the first did not say what became of decisions.
const VERSION: u64 = 2;

/// An entry of the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Entry {
    /// Something was decided.
    Decided(Decision),
    /// Something was refused, once or repeatedly.
    Refused {
        /// The newest refusal.
        refusal: Refusal,
        /// When the first of them was made, wall clock, milliseconds since 1970 UTC.
        first_ms: i64,
        /// How many there were.
        times: u64,
    },
}

/// How a decision ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Ended {
    /// All who were to get slots have them.
    Done,
    /// Some slots did not become free in time, and went back to where they came from.
    Undone,
    /// Some slots went elsewhere: a member left, the broker was started anew, or something else was decided about them.
    Overtaken,
}

/// What became of a decision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Settled {
    /// How it ended.
    pub ended: Ended,
    /// How long that took from the decision on, milliseconds.
    pub handover_ms: u64,
}

impl Ended {
    /// All ends.
    pub const ALL: [Self; 3] = [Self::Done, Self::Undone, Self::Overtaken];

    /// A word for logs, metrics and JSON; it never changes.
    pub fn code(self) -> &'static str {
        match self {
            Self::Done => "done",
            Self::Undone => "undone",
            Self::Overtaken => "overtaken",
        }
    }
}

impl Settled {
    pub(crate) fn put(self, e: &mut Encoder) {
        e.u8(match self.ended {
            Ended::Done => 0,
            Ended::Undone => 1,
            Ended::Overtaken => 2,
        });
        e.uvar(self.handover_ms);
    }

    pub(crate) fn get(d: &mut Decoder<'_>) -> Result<Self, CodecError> {
        let ended = match d.u8()? {
            0 => Ended::Done,
            1 => Ended::Undone,
            2 => Ended::Overtaken,
            tag => {
                return Err(CodecError::UnknownTag {
                    at: d.position(),
                    tag: u64::from(tag),
                    what: "the end of a decision",
                });
            }
        };
        Ok(Self {
            ended,
            handover_ms: d.uvar()?,
        })
    }
}

/// The newest entries of one group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DecisionLog {
    /// Oldest first.
    entries: VecDeque<StoredEntry>,
    /// For each partition, what the latest entry that has a speed in it says.
    record_times: BTreeMap<TopicPartition, RecordTime>,
    next: u64,
    bytes: usize,
    entries_max: usize,
    bytes_max: usize,
}

/// The time that a record took the slowest holder of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct RecordTime {
    /// The number of the entry that says so.
    number: u64,
    micros: u64,
}

/// What [`DecisionLog::refuse`] did.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Noted {
    /// There is a new entry of this number.
    New(u64),
    /// The entry of this number was counted up.
    Repeated(u64),
}

impl DecisionLog {
    /// An empty log that keeps at most so many entries and bytes, but always the newest.
    pub fn new(entries_max: usize, bytes_max: usize) -> Self {
        Self {
            entries: VecDeque::new(),
            record_times: BTreeMap::new(),
            next: 0,
            bytes: 0,
            entries_max,
            bytes_max,
        }
    }

    /// Gives the next entry this number, unless the log is beyond it.
    pub fn number_from(&mut self, number: u64) {
        self.next = self.next.max(number);
    }

    /// Adds a decision; its number is larger than that of each entry before it.
    pub fn decide(&mut self, decision: Decision) -> u64 {
        self.add(&Entry::Decided(decision))
    }

    /// Adds a refusal, or counts it if it is among those since the last decision. Only the first of a kind need be durable.
    pub fn refuse(&mut self, refusal: Refusal) -> Noted {
        let Some(at) = self.repeated(&refusal).and_then(|number| self.position(number)) else {
            let first_ms = refusal.at_ms;
            return Noted::New(self.add(&Entry::Refused {
                refusal,
                first_ms,
                times: 1,
            }));
        };
        let stored = &mut self.entries[at];
        let number = stored.number();
        self.bytes -= stored.bytes();
        stored.repeat(refusal);
        self.bytes += stored.bytes();
        self.record_times.clear();
        for stored in &self.entries {
            note_record_times(&mut self.record_times, stored.number(), &stored.decode());
        }
        self.forget();
        Noted::Repeated(number)
    }

    /// The entry that [`DecisionLog::refuse`] would count up for this refusal.
    pub fn repeated(&self, refusal: &Refusal) -> Option<u64> {
        let is_repeated = StoredEntry::repeated_by(refusal);
        let mut recent = self.stored().rev().take_while(|stored| stored.is_refusal());
        recent.find(|stored| is_repeated(stored)).map(StoredEntry::number)
    }

    /// Iterates over the entries as they are kept, oldest first.
    pub(crate) fn stored(&self) -> impl DoubleEndedIterator<Item = &StoredEntry> {
        self.entries.iter()
    }

    /// Returns the seconds that a record took the slowest holder of a partition, by the latest entry that has measured one.
    pub(in crate::elastic) fn record_s(&self, tp: TopicPartition) -> Option<f64> {
        Some(self.record_times.get(&tp)?.micros as f64 / 1e6)
    }

    /// Notes what became of a decision; nothing if it is forgotten already.
    pub fn settle(&mut self, number: u64, settled: Settled) {
        if let Some(at) = self.position(number) {
            self.entries[at].settle(settled);
        }
    }

    /// What became of a decision; none: it is on its way, or is none.
    pub fn settled(&self, number: u64) -> Option<Settled> {
        self.find(number)?.settled()
    }

    /// Returns the entry of this number as it is kept, unless it is forgotten.
    pub(crate) fn find(&self, number: u64) -> Option<&StoredEntry> {
        self.entries.get(self.position(number)?)
    }

    fn position(&self, number: u64) -> Option<usize> {
        self.entries
            .binary_search_by_key(&number, StoredEntry::number)
            .ok()
    }

    /// The number that the next entry will have.
    pub fn next_number(&self) -> u64 {
        self.next
    }

    /// Bytes of all entries.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the bytes of all entries with their overhead in memory.
    pub(crate) fn footprint(&self) -> usize {
        self.bytes + self.entries.len() * OVERHEAD_BYTES
    }

    /// Forgets the oldest entries until the footprint is at most `bytes`, or one entry is left.
    pub(crate) fn trim(&mut self, bytes: usize) {
        self.forget_while(|log| log.footprint() > bytes);
        self.entries.shrink_to_fit();
    }

    fn add(&mut self, entry: &Entry) -> u64 {
        let number = self.next;
        self.push(StoredEntry::new(number, entry), entry);
        number
    }

    fn push(&mut self, stored: StoredEntry, entry: &Entry) {
        note_record_times(&mut self.record_times, stored.number(), entry);
        self.next = stored.number() + 1;
        self.bytes += stored.bytes();
        self.entries.push_back(stored);
        self.forget();
    }

    fn forget(&mut self) {
        self.forget_while(|log| log.entries.len() > log.entries_max || log.bytes > log.bytes_max);
    }

    fn forget_while(&mut self, is_too_long: impl Fn(&Self) -> bool) {
        while self.entries.len() > 1
            && is_too_long(self)
            && let Some(oldest) = self.entries.pop_front()
        {
            self.bytes -= oldest.bytes();
            self.record_times.retain(|_, time| time.number > oldest.number());
        }
    }

    /// Writes the log into a snapshot.
    pub fn put(&self, e: &mut Encoder) {
        e.uvar(VERSION);
        e.uvar(self.next);
        e.list(&self.entries, |e, stored| stored.put(e));
    }

    /// Reads a log back; the bounds are those of now, not those it was written with.
    pub fn get(d: &mut Decoder<'_>, entries_max: usize, bytes_max: usize) -> Result<Self, CodecError> {
        let found = d.uvar()?;
        match found {
            1..=VERSION => {}
            0 => return Err(d.invalid("a format version of 0")),
            _ => {
                return Err(CodecError::Newer {
                    what: "a decision log",
                    found,
                    known: VERSION,
                });
            }
        }
        let next = d.uvar()?;
        let mut log = Self::new(entries_max, bytes_max);
        for (stored, entry) in d.list(|d| StoredEntry::get(d, found))? {
            if stored.number() < log.next || stored.number() >= next {
                return Err(d.invalid("the entries of a decision log are not in order"));
            }
            log.push(stored, &entry);
        }
        log.next = next;
        Ok(log)
    }
}

/// Notes the speeds in an entry, which must be the newest so far.
fn note_record_times(times: &mut BTreeMap<TopicPartition, RecordTime>, number: u64, entry: &Entry) {
    let inputs = match entry {
        Entry::Decided(decision) => decision.inputs.as_ref(),
        Entry::Refused { refusal, .. } => Some(&refusal.inputs),
    };
    let Some(Inputs::Divide(inputs)) = inputs else {
        return;
    };
    for holder in &inputs.candidates {
        if let Some(micros) = holder.record_us {
            let new = RecordTime { number, micros };
            let time = times.entry((holder.of.topic, holder.of.partition)).or_insert(new);
            if time.number < number || time.micros < micros {
                *time = new;
            }
        }
    }
}
