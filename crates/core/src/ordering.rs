//! How a record gets its slot in a group: by its key, its offset, or an ordering key (`elastic.order.by`).

use std::fmt;

use anabranch_ordering::EXTRACTOR_VERSION;
pub use anabranch_ordering::{OrderBy, OrderingKey, PackedKey, SETTING, slot_of};
#[doc(hidden)]
pub use anabranch_ordering::{Part, Source};
use anabranch_wire::batch::Record;
use anabranch_wire::slot::{Slot, SlotRule};

use crate::codec::{CodecError, Decoder, Encoder};
use crate::ids::Offset;

/// All that decides the slot of a record. A cursor keeps one scheme for as long as it is split.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum SlotScheme {
    /// By the record's key or offset.
    Rule(SlotRule),
    /// By the value of an ordering key.
    Ordered(OrderingKey),
}

impl SlotScheme {
    /// The scheme of a new split by the record's key.
    pub const BY_KEY: Self = Self::Rule(SlotRule::CURRENT);
    /// The scheme under `elastic.order=none`.
    pub const UNORDERED: Self = Self::Rule(SlotRule::IgnoringKeys);

    /// Returns the rule for an index that was made with [`Self::ordering_key`].
    pub fn rule(&self) -> SlotRule {
        match self {
            Self::Rule(rule) => *rule,
            Self::Ordered(_) => SlotRule::CURRENT,
        }
    }

    /// Returns the ordering key that takes the place of the record's key, if there is one.
    pub fn ordering_key(&self) -> Option<&OrderingKey> {
        match self {
            Self::Rule(_) => None,
            Self::Ordered(key) => Some(key),
        }
    }

    /// Returns the slot of the record at `offset`, in the batch that begins at `base_offset`.
    pub fn slot(&self, record: &Record<'_>, base_offset: Offset, offset: Offset) -> Slot {
        match self {
            Self::Rule(rule) => rule.slot(record.key, base_offset, offset),
            Self::Ordered(key) => key.slot(record),
        }
    }

    /// Returns whether a split under this scheme keeps all order that one under `other` does.
    pub fn keeps_order_of(&self, other: &Self) -> bool {
        *other == Self::UNORDERED || (*self != Self::UNORDERED && self.ordering_key() == other.ordering_key())
    }

    /// Writes its kind, which is not 0, and its ordering key.
    pub(crate) fn put(&self, e: &mut Encoder) {
        match self {
            Self::Rule(SlotRule::ByBatch) => e.u8(1),
            Self::Rule(SlotRule::ByOffset) => e.u8(2),
            Self::Rule(SlotRule::IgnoringKeys) => e.u8(3),
            Self::Ordered(key) => {
                e.u8(4);
                put_key(e, key);
            }
        }
    }

    /// Reads the scheme whose `kind` was just read. `unknown` is the error for a kind that does not exist.
    pub(crate) fn get(d: &mut Decoder<'_>, kind: u8, unknown: &'static str) -> Result<Self, CodecError> {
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

/// Returns why a compacted topic cannot have an ordering key, as a clause about the topic; `None` if it can.
pub fn unfit_for_compaction(key: &OrderingKey) -> Option<String> {
    (!key.reads_only_key()).then(|| format!(
            "it is compacted, and under the ordering key {key} a tombstone could overtake the updates of its key; \
             order it by its key, or by a field of its key"))
}
