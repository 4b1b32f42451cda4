//! Which share groups have their id locked in Kafka. Each group has a [`ShareMirror`] from its creation to its deletion.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use anabranch_core::Refused;
use anabranch_wire::ErrorCode;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::Instant;

use super::share_mirror::ShareMirror;
use super::{Host, Shard};
use crate::lock;

/// How long a join, a reset or a deletion waits for Kafka. Then its client is told to repeat it.
const WAIT_MAX: Duration = Duration::from_secs(8);

/// The state of one group's lock.
#[derive(Clone, Default)]
pub(super) struct Status {
    /// Kafka lets no other member in before this time.
    pub(super) held_until: Option<Instant>,
    /// Why the last attempt to take or keep the lock has failed.
    pub(super) refusal: Option<Refused>,
}

impl Status {
    fn holds(&self, now: Instant) -> bool {
        self.held_until.is_some_and(|until| now < until)
    }
}

/// Work for a mirror, after its next round.
pub(super) enum Errand {
    /// Drop the sender.
    Flush(mpsc::Sender<()>),
    Delete(oneshot::Sender<Result<(), Refused>>),
}

#[derive(Clone)]
struct Handle {
    status: watch::Receiver<Status>,
    errands: mpsc::Sender<Errand>,
}

#[derive(Default)]
pub(super) struct ShareLocks(Mutex<BTreeMap<String, Handle>>);

impl ShareLocks {
    pub(super) fn remove(&self, group: &str) {
        lock(&self.0).remove(group);
    }

    /// Waits until each mirror has tried to commit its present offsets.
    pub(super) async fn flush(&self) {
        let (flushing, mut flushed) = mpsc::channel(1);
        for handle in lock(&self.0).values() {
            let _ = handle.errands.try_send(Errand::Flush(flushing.clone()));
        }
        drop(flushing);
        flushed.recv().await;
    }
}

/// Starts a group's mirror unless it runs.
fn start(shard: &Shard<impl Host>, group: &str) -> Handle {
    let mut all = lock(&shard.share_locks.0);
    let handle = all.entry(group.to_owned()).or_insert_with(|| {
        let ((reports, status), (errands, inbox)) = (watch::channel(Status::default()), mpsc::channel(1));
        shard.spawn_for(group, ShareMirror::new(shard, group, reports).run(inbox));
        Handle { status, errands }
    });
    handle.clone()
}

/// Starts to lock the groups of the former owner again.
pub(super) fn resume(shard: &Shard<impl Host>, concerns: impl Fn(&str) -> bool) {
    for group in
        shard.read(|node| Vec::from_iter(node.shares().groups().keys().filter(|id| concerns(id)).cloned()))
    {
        start(shard, &group);
    }
}

fn too_slow() -> Refused {
    Refused::new(
        ErrorCode::CoordinatorLoadInProgress,
        "the node is waiting for the group's coordinator in Kafka",
    )
}

/// Locks a group's id, and creates the group unless it exists.
pub(super) async fn take(shard: &Shard<impl Host>, group: &str) -> Result<(), Refused> {
    let mut status = start(shard, group).status;
    if wait(shard, &mut status, WAIT_MAX).await {
        return Ok(());
    }
    Err(status.borrow().refusal.clone().unwrap_or_else(too_slow))
}

/// Returns whether a group's records may be delivered, after waiting up to `time` for its lock.
pub(super) async fn holds(shard: &Shard<impl Host>, group: &str, time: Duration) -> bool {
    let status = lock(&shard.share_locks.0)
        .get(group)
        .map(|handle| handle.status.clone());
    match status {
        Some(mut status) => wait(shard, &mut status, time).await,
        // A join that raced with the deletion has created the group again.
        None if shard.read(|node| node.shares().groups().contains_key(group)) => {
            take(shard, group).await.is_ok()
        }
        // A group that does not exist gets no records anyway.
        None => true,
    }
}

async fn wait(shard: &Shard<impl Host>, status: &mut watch::Receiver<Status>, time: Duration) -> bool {
    let held = async { status.wait_for(|status| status.holds(shard.now())).await.is_ok() };
    shard.runtime.within(time, held).await == Some(true)
}

/// Deletes an empty group, here and in Kafka.
pub(super) async fn delete(shard: &Shard<impl Host>, group: &str) -> Result<(), Refused> {
    let (handle, (reply, replied)) = (start(shard, group), oneshot::channel());
    let deleted = async {
        handle.errands.send(Errand::Delete(reply)).await.ok()?;
        replied.await.ok()
    };
    shard
        .runtime
        .within(WAIT_MAX, deleted)
        .await
        .flatten()
        .unwrap_or_else(|| Err(too_slow()))
}
