//! The reasons in [`Snapshot::unrevocable`]. Each stands for a pause that a revocation would cancel.

use std::fmt;

use super::snapshot::{MemberId, Snapshot};
use crate::ids::TopicId;

/// Why a partition must not be revoked from a member now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unrevocable {
    /// The member may have paused this partition.
    MayHavePaused,
    /// The member has paused another partition, and revokes all at once.
    PausedOther,
}

impl fmt::Display for Unrevocable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::MayHavePaused => {
                "it is not fetching or committing, so it may have paused the partition to wait for a service, and a \
                 revocation would cancel the pause; `anabranch group split` splits all the same"
            }
            Self::PausedOther => {
                "it has paused another partition, and its assignor revokes all partitions at once, which would cancel \
                 the pause; the cooperative-sticky assignor does not"
            }
        })
    }
}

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
