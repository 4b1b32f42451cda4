//! Planted faults that show the planner a wrong snapshot. In the shipped broker this compiles to nothing.

use crate::cursor::Fault;
use crate::elastic::ownership::Ownership;
use crate::elastic::{Handover, MemberState, Snapshot};

/// Falsifies a snapshot as the planted fault says, if there is one.
pub(super) fn falsify(snapshot: &mut Snapshot, ownership: &Ownership) {
    if ownership.is_planted(Fault::ReleaseUnderRevoke) {
        for topic in snapshot.topics.values_mut() {
            topic.settings.handover = Handover::Seamless;
        }
    }
    let ignored = [
        (Fault::IdleMembersIgnored, MemberState::Idle, MemberState::Busy),
        // A busy member without a backlog would still be given work.
        (
            Fault::DrainedMembersIgnored,
            MemberState::Drained,
            MemberState::Paused,
        ),
    ];
    for (fault, state, shown) in ignored {
        if ownership.is_planted(fault) {
            let members = snapshot
                .members
                .values_mut()
                .filter(|member| member.state == state);
            members.for_each(|member| member.state = shown);
        }
    }
}
