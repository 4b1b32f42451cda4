//! Replays the decisions about slow records that older releases have stored. No planning round asks this question.

use super::decision::{How, Kind, Outcome, Why, WhyNot};
use super::grant;
use super::inputs::{GrantInputs, SlowInputs};

/// Answers the question.
pub(super) fn decide(inputs: &SlowInputs) -> Outcome {
    let mut offer = inputs.offer.clone();
    // Unlike slots that nobody has, these can wait for room.
    if offer.sharers >= offer.slices_max && (inputs.holder.is_some() || inputs.wait_left_ms > 0) {
        offer.receivers.retain(|receiver| receiver.slots > 0);
    }
    if inputs.holder.is_none() && (inputs.wait_left_ms > 0 || has_spare(&offer)) {
        offer.receivers.retain(|receiver| receiver.slots == 0);
    }
    match grant::decide(&offer) {
        Outcome::Change(mut change) if !change.moves.is_empty() => {
            change.why = Why::SlowRecord;
            if let Some(holder) = &inputs.holder {
                change.kind = Kind::Isolate;
                for moved in &mut change.moves {
                    (moved.from, moved.how) = (Some(holder.clone()), How::Release);
                }
            }
            Outcome::Change(change)
        }
        _ => Outcome::Refused {
            why_not: WhyNot::SlowRecord {
                offset: inputs.record.offset,
            },
            about: inputs.holder.clone().map(|holder| (offer.of, holder)),
        },
    }
}

/// Whether a member is there that has nothing of the partition, and may have.
fn has_spare(offer: &GrantInputs) -> bool {
    offer.sharers < offer.slices_max && offer.receivers.iter().any(|receiver| receiver.slots == 0)
}
