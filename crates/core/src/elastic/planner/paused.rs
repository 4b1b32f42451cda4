//! The reasons in [`Snapshot::unrevocable`] that stand for a pause. Unlike the others they also keep whole partitions in place.

use super::snapshot::{MemberId, Snapshot};
use crate::ids::TopicId;

pub(in crate::elastic) const MAY_HAVE_PAUSED: &str = "it is not fetching or committing, so it may have paused the \
    partition to wait for a service, and a revocation would cancel the pause; `anabranch group split` splits all the same";
pub(in crate::elastic) const PAUSED_OTHER: &str = "it has paused another partition, and its assignor revokes all \
    partitions at once, which would cancel the pause; the cooperative-sticky assignor does not";

fn is_pause(reason: &str) -> bool {
    matches!(reason, MAY_HAVE_PAUSED | PAUSED_OTHER)
}

impl Snapshot {
    /// Returns whether revoking a partition from a member could cancel a pause.
    pub(in crate::elastic) fn may_have_paused(
        &self,
        member_id: &MemberId,
        (topic, partition): (TopicId, i32),
    ) -> bool {
        let reason = self.unrevocable.get(&(member_id.clone(), topic, partition));
        reason.is_some_and(|reason| is_pause(reason))
    }

    /// Returns whether a member may have paused any of its partitions.
    pub(in crate::elastic) fn may_have_paused_any(&self, member_id: &MemberId) -> bool {
        self.unrevocable
            .range((member_id.clone(), TopicId::default(), i32::MIN)..)
            .take_while(|((holder, ..), _)| holder == member_id)
            .any(|(_, reason)| is_pause(reason))
    }
}
