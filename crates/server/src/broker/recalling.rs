//! What operators see of a split after a start or a takeover, until the records that members were sent have been read again.

use std::time::Duration;

use anabranch_core::elastic::{Reading, ShareView, Snapshot};
use anabranch_wire::slot::SLOTS;

use super::EngineHost;

/// A request waits for at most so many pauses, since the read fails for as long as Kafka is away.
const PAUSES_MAX: u32 = 20;
const PAUSE: Duration = Duration::from_millis(50);

impl EngineHost {
    /// Waits a moment if the records that a group's members were sent are being read again, so that they can be counted.
    pub(crate) async fn await_recalls(&self, group: &str) {
        for _ in 0..PAUSES_MAX {
            let wanted = self.with(|core| core.node().groups().recalls_wanted());
            if wanted.iter().all(|recall| recall.group != group) {
                return;
            }
            tokio::time::sleep(PAUSE).await;
        }
    }
}

/// Estimates the unread records of the slices whose sent records are not known. The planner's snapshot counts those as none.
pub(crate) fn with_estimates(mut snapshot: Snapshot) -> Snapshot {
    let topics = snapshot.topics.values_mut();
    for partition in topics.flat_map(|topic| topic.partitions.values_mut()) {
        if let Reading::Divided(split) = &mut partition.reading {
            split.shares.values_mut().for_each(estimate);
        }
    }
    snapshot
}

fn estimate(slice: &mut ShareView) {
    if slice.blind {
        // A member that has given all slots away may still have records of them.
        let slots = slice.slots.len().max(1) as u64;
        let by_slots = slice.log_records.saturating_mul(slots).div_ceil(SLOTS as u64);
        slice.remaining = slice.remaining.max(by_slots);
        slice.counts = None;
    }
}

#[cfg(test)]
mod tests {
    use anabranch_core::elastic::{ShareCounts, SlotCounts};
    use anabranch_core::slots::SlotSet;

    use super::*;

    /// A member was sent all 5,000 records of the log, and has committed none.
    fn estimated(blind: bool, slots: SlotSet) -> ShareView {
        let mut slice = ShareView {
            slots,
            log_records: 5_000,
            counts: Some(ShareCounts {
                movable: SlotCounts::none(),
                handed_out: SlotCounts::none(),
            }),
            blind,
            ..ShareView::default()
        };
        estimate(&mut slice);
        slice
    }

    #[test]
    fn a_slice_whose_sent_records_are_not_known_is_neither_drained_nor_counted() {
        let slice = estimated(true, SlotSet::all());
        assert_eq!((slice.remaining, slice.counts), (5_000, None));
        assert_eq!(estimated(true, SlotSet::empty()).remaining, 2);
    }

    #[test]
    fn a_slice_whose_sent_records_are_known_keeps_its_count() {
        let slice = estimated(false, SlotSet::all());
        assert!(slice.remaining == 0 && slice.counts.is_some());
    }
}
