//! How a record gets its slot in a group: by its key, its offset, or an ordering key (`elastic.order.by`).

mod barrier;
mod deferral;
mod own_slots;

use std::borrow::Cow;
use std::fmt;
use std::sync::Arc;

use anabranch_ordering::EXTRACTOR_VERSION;
pub use anabranch_ordering::{
    ApprovedMessages, MessageType, OrderBy, OrderSettings, OrderingKey, Part, SETTING, Source, TrialResult,
    Trials, slot_of, visit_json_fields,
};
use anabranch_wire::batch::Record;
use anabranch_wire::slot::{Slot, SlotRule};

pub use barrier::{Barrier, BarrierCause, KeyCheck};
pub(crate) use deferral::even_of;
pub use deferral::{Deferral, FREED_SLOTS, RecordsLeft};
pub use own_slots::{OWN_SLOTS_MAX, OwnSlots};
pub(crate) use own_slots::{Refill, get_slot, own_slots_near};

use crate::codec::{CodecError, Decoder, Encoder};
use crate::ids::Offset;

/// Whether a group may split a topic by its ordering key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TrialState {
    /// The ordering key has passed its trial there, or needs none.
    Holds,
    /// The topic has no entry of its own, and the server has yet to sample its present records.
    Awaited,
    /// The topic has no entry of its own, and a sample has shown a sign.
    Rejected,
}

/// All that decides the slot of a record. A split cursor changes its scheme only for a deferral or an own slot.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum SlotScheme {
    /// By the record's key or offset.
    Rule(SlotRule),
    /// By the value of an ordering key.
    Ordered(OrderingKey),
    /// By one of those two, except for some keys that have a slot to themselves.
    Own(Arc<OwnSlots>),
    /// By one of the others, and by the side of a boundary that the record is on.
    Deferred(Arc<Deferral>),
}

impl SlotScheme {
    /// The scheme of a new split by the record's key.
    pub const BY_KEY: Self = Self::Rule(SlotRule::CURRENT);
    /// The scheme under `elastic.order=none`.
    pub const UNORDERED: Self = Self::Rule(SlotRule::IgnoringKeys);

    /// Returns the boundary and the slots of new records, if the scheme has them.
    pub fn deferral(&self) -> Option<&Deferral> {
        match self {
            Self::Deferred(deferral) => Some(deferral),
            Self::Rule(_) | Self::Ordered(_) | Self::Own(_) => None,
        }
    }

    /// Returns the scheme without its boundary.
    pub fn ordinary(&self) -> &Self {
        self.deferral().map_or(self, Deferral::ordinary)
    }

    /// Returns the slot of the record at `offset` that has this slot under [`Self::hashed`], if its key has no own slot.
    #[inline]
    pub fn place(&self, hashed: Slot, offset: Offset) -> Slot {
        self.place_value(hashed, offset, || None)
    }

    /// Does [`Self::place`] for any record. `value` returns its [`Self::value_of`], and is called only where that decides.
    #[inline]
    pub fn place_value<'a>(
        &self,
        hashed: Slot,
        offset: Offset,
        value: impl FnOnce() -> Option<Cow<'a, [u8]>>,
    ) -> Slot {
        let ordinary = self.own_slots().map_or(hashed, |own| own.place(hashed, value));
        self.deferral()
            .map_or(ordinary, |deferral| deferral.place(ordinary, offset))
    }

    /// Returns the rule for an index that was made with [`Self::ordering_key`].
    pub fn rule(&self) -> SlotRule {
        match self {
            Self::Rule(rule) => *rule,
            Self::Ordered(_) => SlotRule::CURRENT,
            Self::Own(_) | Self::Deferred(_) => self.hashed().rule(),
        }
    }

    /// Returns the ordering key that takes the place of the record's key, if there is one.
    pub fn ordering_key(&self) -> Option<&OrderingKey> {
        match self {
            Self::Rule(_) => None,
            Self::Ordered(key) => Some(key),
            Self::Own(_) | Self::Deferred(_) => self.hashed().ordering_key(),
        }
    }

    /// Returns the slot of the record at `offset`, in the batch that begins at `base_offset`.
    pub fn slot(&self, record: &Record<'_>, base_offset: Offset, offset: Offset) -> Slot {
        match self {
            Self::Rule(rule) => rule.slot(record.key, base_offset, offset),
            Self::Ordered(key) => key.slot(record),
            Self::Own(_) | Self::Deferred(_) => {
                let hashed = self.hashed().slot(record, base_offset, offset);
                self.place_value(hashed, offset, || self.value_of(record))
            }
        }
    }

    /// Returns the slot of all records whose key or ordering key has this value; `None` if they have no one slot.
    pub fn slot_of_value(&self, value: &[u8]) -> Option<Slot> {
        match self {
            Self::Rule(SlotRule::IgnoringKeys) | Self::Deferred(_) => None,
            Self::Rule(rule) => Some(rule.slot(Some(value), 0, 0)),
            Self::Ordered(_) => Some(anabranch_ordering::slot_of(Some(value))),
            Self::Own(own) => Some(own.place(own.hashed().slot_of_value(value)?, || Some(value.into()))),
        }
    }

    /// Returns whether a split under this scheme keeps all order that one under `other` does. A boundary is
    /// left out of the comparison, since no setting asks for it.
    pub fn keeps_order_of(&self, other: &Self) -> bool {
        let is_unordered = |scheme: &Self| *scheme.ordinary() == Self::UNORDERED;
        is_unordered(other) || (!is_unordered(self) && self.ordering_key() == other.ordering_key())
    }

    /// Writes its kind, which is not 0, and its ordering key, its own slots or its boundary.
    pub(crate) fn put(&self, e: &mut Encoder) {
        match self {
            Self::Rule(SlotRule::ByBatch) => e.u8(1),
            Self::Rule(SlotRule::ByOffset) => e.u8(2),
            Self::Rule(SlotRule::IgnoringKeys) => e.u8(3),
            Self::Ordered(key) => {
                e.u8(4);
                put_key(e, key);
            }
            Self::Deferred(deferral) => {
                e.u8(5);
                deferral.put(e);
            }
            Self::Own(own) => {
                e.u8(6);
                own.put(e);
            }
        }
    }

    /// Reads the scheme whose `kind` was just read. `unknown` is the error for a kind that does not exist.
    pub(crate) fn get(d: &mut Decoder<'_>, kind: u8, unknown: &'static str) -> Result<Self, CodecError> {
        match kind {
            5 => Deferral::get(d).map(|deferral| Self::Deferred(Arc::new(deferral))),
            _ => Self::get_ordinary(d, kind, unknown),
        }
    }

    /// Does [`Self::get`] where no boundary can be.
    pub(crate) fn get_ordinary(
        d: &mut Decoder<'_>,
        kind: u8,
        unknown: &'static str,
    ) -> Result<Self, CodecError> {
        match kind {
            6 => OwnSlots::get(d),
            _ => Self::get_hashed(d, kind, unknown),
        }
    }

    /// Does [`Self::get`] where no boundary and no own slot can be.
    fn get_hashed(d: &mut Decoder<'_>, kind: u8, unknown: &'static str) -> Result<Self, CodecError> {
        match kind {
            1 => Ok(Self::Rule(SlotRule::ByBatch)),
            2 => Ok(Self::Rule(SlotRule::ByOffset)),
            3 => Ok(Self::Rule(SlotRule::IgnoringKeys)),
            4 => get_key(d).map(Self::Ordered),
            _ => Err(d.invalid(unknown)),
        }
    }
}

/// Writes `none`, `key` or the ordering key.
impl fmt::Display for SlotScheme {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Rule(SlotRule::IgnoringKeys) => "none",
            Self::Rule(_) => "key",
            Self::Ordered(key) => key.as_str(),
            Self::Own(_) | Self::Deferred(_) => return self.hashed().fmt(f),
        })
    }
}

pub(crate) fn put_key(e: &mut Encoder, key: &OrderingKey) {
    e.u8(EXTRACTOR_VERSION);
    e.str(key.as_str());
}

pub(crate) fn get_key(d: &mut Decoder<'_>) -> Result<OrderingKey, CodecError> {
    if d.u8()? != EXTRACTOR_VERSION {
        return Err(d.invalid("the byte before is no known version of ordering keys"));
    }
    let text = d.string()?;
    let key = text
        .parse::<OrderingKey>()
        .ok()
        .filter(|key| key.as_str() == text);
    key.ok_or_else(|| d.invalid("the text before is no ordering key"))
}

/// Says what follows from [`TrialState::Rejected`], and what ends it, in words that follow the topic's name.
pub fn rejection_text(topic: &str, key: &OrderingKey) -> String {
    format!(
        "is not split until it has an entry of its own in {SETTING}, since its records show a sign against the ordering \
         key {key}. The entry {topic}=key keeps the order of its record keys"
    )
}

/// Returns why a compacted topic cannot have an ordering key, as a clause about the topic; `None` if it can.
pub fn unfit_for_compaction(key: &OrderingKey) -> Option<String> {
    (!key.reads_only_key()).then(|| format!(
            "it is compacted, and under the ordering key {key} a tombstone could overtake the updates of its key; \
             order it by its key, or by a field of its key"))
}
