//! The reasons in [`Snapshot::unrevocable`]. Each stands for a pause that a revocation would cancel.

use super::snapshot::{MemberId, Snapshot};
use crate::ids::TopicId;

pub(in crate::elastic) const MAY_HAVE_PAUSED: &str = "it is not fetching or committing, so it may have paused the \
    partition to wait for a service, and a revocation would cancel the pause; `anabranch group split` splits all the same";
pub(in crate::elastic) const PAUSED_OTHER: &str = "it has paused another partition, and its assignor revokes all \
    partitions at once, which would cancel the pause; the cooperative-sticky assignor does not";

impl Snapshot {
    /// Returns whether revoking a partition from a member could cancel a pause.
    pub(in crate::elastic) fn may_have_paused(
        &self,
        member_id: &MemberId,
        (topic, partition): (TopicId, i32),
    ) -> bool {
        self.unrevocable
            .contains_key(&(member_id.clone(), topic, partition))
    }

    /// Returns whether a member may have paused any of its partitions.
    pub(in crate::elastic) fn may_have_paused_any(&self, member_id: &MemberId) -> bool {
        self.unrevocable
            .range((member_id.clone(), TopicId::default(), i32::MIN)..)
            .next()
            .is_some_and(|((holder, ..), _)| holder == member_id)
    }
}
