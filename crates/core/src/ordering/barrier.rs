//! Records whose key the broker does not know. Such a record may belong to any key, so it keeps its order with all
//! others: only a slice with all slots delivers it, or anything after it.

use std::ops::Range;
use std::sync::Arc;

use anabranch_ordering::MessageType;

use crate::ids::Offset;

/// Why the key of a record may be unknown.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BarrierCause {
    /// It lacks its key, or the group's ordering key.
    NoKey,
    /// Its ordering key is a field number in this Protobuf message.
    Message(MessageType),
    /// Its batch cannot be opened.
    Unopened,
}

/// Offsets that begin and end with records of unknown keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Barrier {
    /// The log offsets.
    pub offsets: Range<Offset>,
    /// The cause of the first, or [`BarrierCause::Unopened`] if any has that.
    pub cause: BarrierCause,
}

impl Barrier {
    /// Returns whether a slice passes it, if the slots that the slice lacks have no record left below an offset. A batch that
    /// cannot be opened would bring their records with it.
    pub fn is_open_below(&self, offset: Offset) -> bool {
        self.cause != BarrierCause::Unopened && self.offsets.end <= offset
    }

    /// Makes `span` reach to the end of a later barrier, or sets it to that one.
    pub fn extend(span: &mut Option<Self>, later: Self) {
        let Some(span) = span else {
            *span = Some(later);
            return;
        };
        span.offsets.end = span.offsets.end.max(later.offsets.end);
        if later.cause == BarrierCause::Unopened {
            span.cause = later.cause;
        }
    }
}

/// Which records are barriers to the slices of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum KeyCheck {
    /// Only batches that cannot be opened: a member that commits within one would lose its rest to a move.
    #[default]
    Off,
    /// Also records without their key, and those of any Protobuf message but these.
    On(Arc<[MessageType]>),
}

impl KeyCheck {
    /// Returns whether records with this cause are barriers.
    pub fn stops_at(&self, cause: &BarrierCause) -> bool {
        match (self, cause) {
            (_, BarrierCause::Unopened) | (Self::On(_), BarrierCause::NoKey) => true,
            (Self::On(approved), BarrierCause::Message(message)) => !approved.contains(message),
            (Self::Off, BarrierCause::NoKey | BarrierCause::Message(_)) => false,
        }
    }
}
