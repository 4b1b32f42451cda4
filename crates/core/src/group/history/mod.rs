//! The history of a group: what has happened to it, beside the planner's decisions.
//!
//! - `event`: one entry, and its bytes.
//! - `owners`: which members have owned a record, from those entries.
//! - `stays`: for how long the group has had members.
//! - `subscriptions`: what its last members have subscribed to.
//!
//! The model writes the entries as it changes (`model/chronicle.rs`). No rule of the coordinator reads them.

mod event;
mod owners;
mod stays;
mod subscriptions;

use std::collections::VecDeque;
use std::sync::Arc;

use crate::codec::{CodecError, Decoder, Encoder};
use crate::limits::HISTORY_PER_GROUP_BYTES_MAX;

pub use event::{Event, EventKind, Extent};
pub use owners::{OwnerTrace, Term, TermEnd, TermStart};
pub(crate) use subscriptions::SubscribedTopics;

/// The memory of an event beside its bytes.
const OVERHEAD_BYTES: usize = 48;

/// How many events before a revocation are searched for an assignment of the same moment.
const LOOKBACK_EVENTS: usize = 32;

/// The newest events of one group. A clone shares their bytes, so it can be taken under the engine's lock.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct History {
    /// Oldest first.
    events: VecDeque<StoredEvent>,
    next_id: u64,
    bytes: usize,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct StoredEvent {
    at_ms: i64,
    kind: EventKind,
    encoded: Arc<[u8]>,
}

/// One durable change of a history.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HistoryChange {
    /// Appends an event, unless the history is beyond its id.
    Append {
        /// The number of events before it.
        id: u64,
        /// The event.
        event: Box<Event>,
    },
    /// Drops the oldest events until so many bytes, or one event, are left.
    Trim(u32),
    /// Drops the history.
    Delete,
}

impl History {
    /// Iterates over the events, oldest first. Leaves out a whole partition that a member got and gave up at the same
    /// moment: a first split assigns the partition, and then the slots.
    pub fn events(&self) -> impl DoubleEndedIterator<Item = Event> {
        let mut events: Vec<Event> = Vec::new();
        for stored in &self.events {
            if let Ok(event) = Event::get(&mut Decoder::new(&stored.encoded))
                && !events
                    .iter_mut()
                    .rev()
                    .take(LOOKBACK_EVENTS)
                    .any(|earlier| earlier.cancel(&event))
            {
                events.push(event);
            }
        }
        events.retain(|event| event.kind != EventKind::Assign || !event.partitions.is_empty());
        events.into_iter()
    }

    /// Returns the time of the oldest event in milliseconds since 1970, or `None` if there is none.
    pub fn begins_ms(&self) -> Option<i64> {
        self.events.front().map(|event| event.at_ms)
    }

    /// Returns the time of the latest event of some kinds within a period, without decoding any. Times are in milliseconds
    /// since 1970.
    pub fn latest_ms(&self, kinds: &[EventKind], period: std::ops::Range<i64>) -> Option<i64> {
        let newest_first = self.events.iter().rev();
        let mut recent = newest_first.take_while(|event| event.at_ms >= period.start);
        let found = recent.find(|event| event.at_ms < period.end && kinds.contains(&event.kind));
        found.map(|event| event.at_ms)
    }

    /// Returns whether older events were dropped.
    pub fn is_truncated(&self) -> bool {
        self.next_id > self.events.len() as u64
    }

    pub(crate) fn ends_ms(&self) -> i64 {
        self.events.back().map_or(i64::MIN, |event| event.at_ms)
    }

    pub(crate) fn next_id(&self) -> u64 {
        self.next_id
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns whether it has an event of one kind, without decoding any.
    pub(crate) fn contains(&self, kind: EventKind) -> bool {
        self.events.iter().any(|event| event.kind == kind)
    }

    /// Counts the events of one kind that no other has followed.
    pub(crate) fn trailing(&self, kind: EventKind) -> usize {
        self.events
            .iter()
            .rev()
            .take_while(|event| event.kind == kind)
            .count()
    }

    pub(crate) fn append(&mut self, id: u64, event: &Event) {
        if id >= self.next_id {
            self.next_id = id.saturating_add(1);
            self.push(event);
        }
    }

    fn push(&mut self, event: &Event) {
        let mut e = Encoder::new();
        event.put(&mut e);
        let encoded: Arc<[u8]> = e.into_bytes().into();
        self.bytes += encoded.len() + OVERHEAD_BYTES;
        self.events.push_back(StoredEvent {
            at_ms: event.at_ms,
            kind: event.kind,
            encoded,
        });
        self.trim(HISTORY_PER_GROUP_BYTES_MAX);
    }

    pub(crate) fn trim(&mut self, bytes_max: usize) {
        while self.bytes > bytes_max
            && self.events.len() > 1
            && let Some(oldest) = self.events.pop_front()
        {
            self.bytes -= oldest.encoded.len() + OVERHEAD_BYTES;
        }
        self.events.shrink_to(2 * self.events.len());
    }

    pub(crate) fn put(&self, e: &mut Encoder) {
        e.uvar(self.next_id);
        e.list(&self.events, |e, event| e.raw(&event.encoded));
    }

    pub(crate) fn get(d: &mut Decoder<'_>) -> Result<Self, CodecError> {
        let mut history = Self {
            next_id: d.uvar()?,
            ..Self::default()
        };
        d.list(|d| Event::get(d).map(|event| history.push(&event)))?;
        Ok(history)
    }
}

impl HistoryChange {
    pub(crate) fn put(&self, e: &mut Encoder) {
        match self {
            Self::Append { id, event } => {
                e.u8(1);
                e.uvar(*id);
                event.put(e);
            }
            Self::Trim(bytes) => {
                e.u8(2);
                e.uvar(u64::from(*bytes));
            }
            Self::Delete => e.u8(3),
        }
    }

    pub(crate) fn get(d: &mut Decoder<'_>) -> Result<Self, CodecError> {
        match d.u8()? {
            1 => Ok(Self::Append {
                id: d.uvar()?,
                event: Box::new(Event::get(d)?),
            }),
            2 => Ok(Self::Trim(d.uvar32()?)),
            3 => Ok(Self::Delete),
            _ => Err(d.invalid("the byte before is no change of a history")),
        }
    }
}
