//! The first unfinished record of each queue, its *head*. Only a head has a state.
//!
//! ```text
//!            lock              accept
//!   Free ----------> Locked ------------------------------------> finished: the queue's next record is Free
//!    ^                |   | reject, or a failure at the limit        ^
//!    '--- Waiting <---'   '-------------------------------> Parking -'
//!     release, expiry                               (with a dead-letter topic)
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::outage::Moment;
use super::progress::Cause;
use super::queue_id::QueueId;
use crate::ids::Offset;

#[derive(Debug)]
pub(super) struct Head {
    pub(super) queue: QueueId,
    pub(super) deliveries: i16,
    pub(super) state: HeadState,
    /// When a response last had it; `None` while it is locked and still being read.
    pub(super) sent_at: Option<Moment>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum HeadState {
    Free,
    Locked { holder: Holder, until_ms: u64 },
    Waiting { until_ms: u64 },
    Parking(Cause),
}

impl HeadState {
    pub(super) fn locked_until_ms(&self) -> Option<u64> {
        match self {
            Self::Locked { until_ms, .. } => Some(*until_ms),
            _ => None,
        }
    }

    pub(super) fn holder(&self) -> Option<&Holder> {
        match self {
            Self::Locked { holder, .. } => Some(holder),
            _ => None,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Holder {
    pub(super) member: Arc<str>,
    pub(super) session: u64,
}

/// The heads by state.
#[derive(Debug, Default)]
pub(super) struct Index {
    pub(super) free: BTreeSet<Offset>,
    pub(super) parking: BTreeSet<Offset>,
    /// Each with the end of its retry delay.
    pub(super) waiting: BTreeSet<(u64, Offset)>,
    /// The records of bundles count too.
    pub(super) locks: usize,
    pub(super) locks_by_session: BTreeMap<u64, usize>,
}

impl Index {
    pub(super) fn add(&mut self, offset: Offset, state: &HeadState) {
        match state {
            HeadState::Free => _ = self.free.insert(offset),
            HeadState::Parking(_) => _ = self.parking.insert(offset),
            HeadState::Locked { holder, .. } => {
                self.locks += 1;
                *self.locks_by_session.entry(holder.session).or_default() += 1;
            }
            HeadState::Waiting { until_ms } => _ = self.waiting.insert((*until_ms, offset)),
        }
    }

    pub(super) fn remove(&mut self, offset: Offset, state: &HeadState) {
        match state {
            HeadState::Free => _ = self.free.remove(&offset),
            HeadState::Parking(_) => _ = self.parking.remove(&offset),
            HeadState::Locked { holder, .. } => {
                self.locks -= 1;
                match self.locks_by_session.get_mut(&holder.session) {
                    Some(count @ 2..) => *count -= 1,
                    _ => _ = self.locks_by_session.remove(&holder.session),
                }
            }
            HeadState::Waiting { until_ms } => _ = self.waiting.remove(&(*until_ms, offset)),
        }
    }
}
