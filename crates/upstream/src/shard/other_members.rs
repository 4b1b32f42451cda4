//! The members that Kafka's group has beside the placeholder.

use super::{Host, Shard};
use crate::description::{self, Description};

/// Removes the members beside the shard's placeholder. They have joined through the shard, or Kafka would have rejected
/// one of the two. The lease shows that the placeholder is no successor's.
pub(super) async fn remove_others(shard: &Shard<impl Host>, group: &str, found: &Description) {
    let Some(own) = found
        .locked_by(&shard.settings.placeholder_name())
        .filter(|_| shard.lease.holds())
    else {
        return;
    };
    let others = Vec::from_iter(found.members.iter().filter(|member| member.id != own.id));
    if let Err(failure) = description::remove(&shard.locks.cluster, group, &others).await {
        tracing::debug!(group, %failure, "the members beside the placeholder were not removed");
    }
}
