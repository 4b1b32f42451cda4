//! Groups that need whole partitions: for an assignor of their own, or for their transactions.
//!
//! Such an application needs whole partitions of all its topics, so none of them is split, and splits that exist
//! are merged as under `elastic.mode=off`. Nothing is stored: the group may be split again once the sign is gone.

use super::transactional::{Obstacle, transaction_obstacle};
use super::{Ineligible, Reason};
use crate::group::Topics;
use crate::group::model::GroupView;

/// Checks that nothing shows that a group needs whole partitions. Fails with the first sign that it does.
pub(in crate::elastic) fn check_stateless(
    group: GroupView<'_>,
    topics: &dyn Topics,
) -> Result<(), Ineligible> {
    // Its leader can assign only once the splits have ended.
    if let Some(state) = group
        .members()
        .find(|state| state.member.own_assignor().is_some())
    {
        return state.member.eligibility();
    }
    transactions(group, topics).map_or(Ok(()), |text| Err(Ineligible::new(Reason::Topic, text)))
}

/// Looks for a reason not to split a group that commits in transactions, or to merge it without repeating a record.
fn transactions(group: GroupView<'_>, topics: &dyn Topics) -> Option<String> {
    if !group.has_transactional_slices() {
        return None;
    }
    let obstacle = || transaction_obstacle(group, topics).map(Obstacle::reason);
    group.transactional_mark().map(str::to_owned).or_else(obstacle)
}
