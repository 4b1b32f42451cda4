//! The last commit of a member that closes while it is asked to revoke.
//!
//! librdkafka then sends LeaveGroup first, and its commit after that without a member id. Kafka rejects the commit and
//! delivers the records again. But here the revocation was the broker's own idea, and the slice id shows whose commit it is.

use super::Ownership;
use crate::cursor::{Position, SliceOffset};
use crate::group::model::{GroupEdit, TopicPartition};
use crate::group::state::Sharing;
use crate::limits::CONSUMING_SIGN_MS;

impl Ownership {
    /// Notes that a member has left a split partition, before its chain ends.
    pub(super) fn expect_last_commit(
        &mut self,
        group: &GroupEdit<'_, '_>,
        tp: TopicPartition,
        member_id: &str,
    ) {
        let (view, now_ms) = (group.view(), group.now().mono_ms);
        let sharing = view.sharers(tp).and_then(|sharers| sharers.get(member_id));
        if let (Some(Sharing::Yields), Some((name, _))) = (sharing, view.held_chain(tp, member_id)) {
            let leavers = &mut self.split_mut(group.id, tp).leavers;
            leavers.retain(|_, until_ms| now_ms < *until_ms);
            leavers.insert(name, now_ms.saturating_add(CONSUMING_SIGN_MS));
        }
    }

    /// Applies such a commit to the slots that have no new owner yet. Returns whether the position has moved.
    pub(in crate::elastic) fn commit_of_leaver(
        &mut self,
        group: &mut GroupEdit<'_, '_>,
        tp: TopicPartition,
        sent: i64,
    ) -> bool {
        let expected = || {
            let at = SliceOffset::from_wire(sent)?;
            let to = Position {
                slice: at.slice()?,
                offset: at.offset(),
            };
            let (name, _) = group.view().split_cursor(tp)?.chain_with(to.slice)?;
            (group.now().mono_ms < *self.splits.get(group.id, tp)?.leavers.get(&name)?).then_some(to)
        };
        expected().and_then(|to| self.edit_cursor(group, tp, |edit| edit.commit_of_leaver(to))) == Some(true)
    }
}
