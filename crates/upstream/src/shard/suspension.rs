//! Keeps suspended groups without members locked in Kafka, which would otherwise let a consumer work. That includes
//! groups with a suspended key, topic or partition.
//!
//! A group with members has a task that holds or takes it. One without has none after a restart or a move, after its
//! lock has lapsed, or if it was suspended before it had used the node.

use std::time::Duration;

use super::{Host, RESERVED_PREFIX, Shard, group_lock, spread};
use crate::lock;

const INTERVAL: Duration = Duration::from_secs(1);

/// The pause after Kafka has refused a lock, as it does while a group has direct members.
const RETRY_TIME: Duration = Duration::from_secs(3);

/// Locks the suspended groups that are not locked, for as long as it is polled.
pub(super) async fn keep_locked(shard: Shard<impl Host>) {
    loop {
        let suspended =
            shard.read(|node| Vec::from_iter(node.groups().suspended_groups().map(str::to_owned)));
        for group in suspended
            .iter()
            .filter(|group| !group.starts_with(RESERVED_PREFIX))
        {
            let stay = match shard.tenure() {
                Some(tenure) => tenure.try_enter(std::slice::from_ref(group)).ok(),
                None => Some(spread::Stay::default()),
            };
            if let Some(stay) = stay.filter(|_| shard.lease.holds() && is_unlocked(&shard, group)) {
                stay.run(Box::pin(take(&shard, group))).await;
            }
        }
        shard.runtime.wait(INTERVAL).await;
    }
}

fn is_unlocked(shard: &Shard<impl Host>, group: &str) -> bool {
    let entry = shard.locks.of(group);
    let is_free = entry.is_held.try_read().is_ok_and(|is_held| !*is_held);
    is_free
        && !lock(&entry.passage).is_open
        && !entry.awaits_members()
        && entry.refusal(shard.now(), RETRY_TIME).is_none()
}

/// Takes a group. Its lock keeps the reason of a failure, for the group's status.
async fn take(shard: &Shard<impl Host>, group: &str) {
    match spread::admit(shard, group, &[], false).await {
        Ok(()) => drop(group_lock::take_over(shard, group).await),
        Err(refused) => tracing::debug!(group, %refused, "a suspended group was not placed"),
    }
}
