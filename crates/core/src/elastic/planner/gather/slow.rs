//! The questions about slow records.

use super::{Gather, Place, sharing};
use crate::elastic::planner::inputs::SlowInputs;
use crate::elastic::planner::settings::Handover;
use crate::elastic::planner::snapshot::{DividedView, Loose, MemberId, SetAside, ShareView, TopicView};
use crate::ids::TopicId;

/// Slice ids that an isolation needs besides one for each taker: one for the holder, and the last, which is kept.
const IDS_BESIDES: usize = 2;

impl Gather<'_> {
    /// Whether slow records of a topic are kept apart from others.
    pub(crate) fn isolates(&self, topic: TopicId, view: &TopicView) -> bool {
        !self.snapshot.paused && !self.snapshot.limits.of_topic(topic, view).has_to_end()
    }

    /// Who takes over from a member that stands at a slow record; none: it stands at none.
    pub(crate) fn isolate(
        &self,
        (topic, partition): Place,
        view: &TopicView,
        divided: &DividedView,
        (holder, share): (&MemberId, &ShareView),
    ) -> Option<SlowInputs> {
        let stuck = share.stuck.as_ref()?;
        let slots = &stuck.not_in_work;
        let counts = share.counts.as_ref().map(|counts| counts.movable.only(slots));
        let movable = share.remaining.saturating_sub(share.handed_out);
        let leaving = Loose {
            slots: slots.clone(),
            promised: None,
            since_ms: 0,
            remaining: counts.as_ref().map_or(movable, |counts| counts.total_of(slots)),
            counts,
            set_aside: None,
        };
        let mut offer = self.grant(topic, view, partition, divided, &leaving);
        let ids_left = view.partitions.get(&partition)?.ids_left as usize;
        let has_room = offer.sharers < offer.slices_max;
        offer
            .receivers
            .retain(|receiver| receiver.id != *holder && (has_room || receiver.slots > 0));
        offer.receivers.truncate(ids_left.saturating_sub(IDS_BESIDES));
        // A stalled member cannot run its revocation callback.
        if self.ineligible(topic).is_some() || view.settings.handover == Handover::Revoke {
            offer.receivers.clear();
        }
        Some(SlowInputs {
            record: stuck.record,
            holder: Some(holder.clone()),
            wait_left_ms: 0,
            offer,
        })
    }

    /// Who tries a slow record next.
    pub(crate) fn retry(
        &self,
        (topic, partition): Place,
        view: &TopicView,
        divided: &DividedView,
        (loose, aside): (&Loose, SetAside),
    ) -> SlowInputs {
        let mut offer = self.grant(topic, view, partition, divided, loose);
        // One to whom slots are on their way has none yet, and is not spare.
        let sharing = sharing(divided);
        let awaits = |id: &MemberId| sharing.contains(id) && !divided.shares.contains_key(id);
        offer.receivers.retain(|receiver| !awaits(&receiver.id));
        SlowInputs {
            record: aside.record,
            holder: None,
            wait_left_ms: aside.wait_left_ms,
            offer,
        }
    }
}
