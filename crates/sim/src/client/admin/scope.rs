//! What the administrator may do in a run, and the settings that it switches while groups read.

use super::{CLEANUP_POLICY, LOOKUP, QUEUED, STEADY};
use crate::declaration::{DISABLED, ORDER};
use crate::focus::Focus;
use crate::oracle::callbacks::HANDOVER;
use crate::oracle::topics::Change;
use crate::rng::Rng;

/// What the administrator needs to know of a run.
#[derive(Clone, Copy, Debug)]
pub struct Scope {
    /// Groups would gain from a split: there are few partitions.
    pub is_elastic: bool,
    /// A topic is in queue mode.
    pub has_queues: bool,
    /// A group reads [`LOOKUP`].
    pub has_lookup: bool,
    /// `elastic.handover` of a topic changes while groups read it.
    pub switches_handover: bool,
    /// `elastic.order` of a topic changes while groups read it.
    pub switches_order: bool,
    /// `elastic.mode` of one of two co-partitioned topics changes while a group reads them.
    pub switches_mode: bool,
    /// No records are deleted, so that a backlog lasts.
    pub keeps_records: bool,
    /// What the run is arranged for.
    pub focus: Option<Focus>,
    /// All topics have so many partitions throughout, so that they are co-partitioned.
    pub partitions: Option<i32>,
}

impl Scope {
    /// Draws a topic and a change of one of its settings, or `None` if the administrator does something else.
    pub(super) fn draw_switch(self, rng: &mut Rng) -> Option<(&'static str, Change)> {
        let (topic, key, values): (_, _, &[Option<&str>]) = if self.switches_handover && rng.percent(12) {
            (STEADY, HANDOVER, &[Some("revoke"), Some("seamless"), None])
        } else if self.switches_order && rng.percent(15) {
            let is_of_queues = self.has_queues && rng.percent(50);
            let topic = if is_of_queues { QUEUED } else { STEADY };
            (topic, ORDER, &[Some(DISABLED), Some("key"), None])
        } else if self.has_lookup && rng.percent(15) {
            (LOOKUP, CLEANUP_POLICY, &[Some("compact"), None])
        } else if self.switches_mode && rng.percent(15) {
            (STEADY, "elastic.mode", &[Some("off"), None])
        } else {
            return None;
        };
        let value = values[rng.index(values.len())].map(str::to_owned);
        Some((topic, Change::Set(key.to_owned(), value)))
    }
}
