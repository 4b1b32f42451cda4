//! Writes an owner's journal, and with each write renews its lease.

use std::sync::Mutex;
use std::time::{Duration, SystemTime};

use anabranch_core::ids::Lsn;
use anabranch_engine::journal::Appender;
use anabranch_store::Batch;
use anabranch_wire::ErrorCode;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use super::{Host, Shard};
use crate::journal::{Error, Kind, LEASE, RECORD_OVERHEAD_BYTES, Writer, put_entry};
use crate::kafka::{Mutant, Runtime, unless};
use crate::nodes::{self, View};
use crate::{Failure, lock};

/// An idle owner writes this often.
const RENEWAL: Duration = Duration::from_secs(1);

/// If one write takes longer, the shard closes its connections, so that clients look for another node. It does not
/// while the nodes' group confirms this node: then there is no other, and groups that are passed through need no write.
const WRITE_TIME_MAX: Duration = Duration::from_secs(20);

/// Partitions or committed offsets that a snapshot encodes in one hold of the lock.
const SNAPSHOT_PORTION: usize = 1_024;

/// State entries that wait for the next write to Kafka. LSNs count from the takeover.
#[derive(Debug, Default)]
pub struct Queue {
    waiting: Mutex<(Vec<u8>, Lsn)>,
    pushed: Notify,
}

impl Appender for Queue {
    fn append_state(&self, entry: Vec<u8>) -> Lsn {
        let (payload, last) = &mut *lock(&self.waiting);
        last.0 += 1;
        put_entry(payload, &entry);
        self.pushed.notify_one();
        *last
    }

    fn append_batch(&self, _: Batch) -> Lsn {
        unreachable!("Produce is forwarded to Kafka")
    }

    fn append_bundle(&self, _: Vec<Vec<u8>>, _: Vec<Batch>) -> Lsn {
        unreachable!("transactions are forwarded to Kafka")
    }

    fn last(&self) -> Lsn {
        lock(&self.waiting).1
    }
}

impl Queue {
    /// Returns all that waits under a new LSN, so that a write which only renews the lease is waited for too.
    fn take(&self) -> (Vec<u8>, Lsn) {
        let (payload, last) = &mut *lock(&self.waiting);
        last.0 += 1;
        (std::mem::take(payload), *last)
    }
}

/// A write that counts. It is dated by both clocks, since the monotonic one stops during a suspend.
#[derive(Clone, Copy)]
struct Renewal {
    upto: Lsn,
    sent: (Instant, SystemTime),
}

/// An owner's right to respond to clients, and to act for groups in Kafka.
pub struct Lease {
    runtime: Runtime,
    renewal: watch::Sender<Option<Renewal>>,
    has_ended: watch::Sender<bool>,
    /// The first and the last confirmation by the nodes' group since this node last missed a placement.
    confirmed: watch::Sender<Option<(Instant, Instant)>>,
}

impl Lease {
    pub(super) fn new(runtime: &Runtime) -> Self {
        Self {
            runtime: runtime.clone(),
            renewal: watch::Sender::default(),
            has_ended: watch::Sender::default(),
            confirmed: watch::Sender::default(),
        }
    }

    /// Returns whether a response may leave now.
    pub fn holds(&self) -> bool {
        self.renewal.borrow().is_some_and(|last| self.is_fresh(last))
    }

    /// Returns whether no other node served the shard at some time. Without a lease the nodes' group shows that, if this
    /// node has seen every placement from its last write until then.
    pub(super) fn was_sole_owner(&self, at: Instant) -> bool {
        let confirmed = || self.confirmed.borrow().zip(*self.renewal.borrow());
        self.holds() || confirmed().is_some_and(|((first, last), write)| first <= write.sent.0 && last > at)
    }

    /// Waits for [`Self::was_sole_owner`].
    pub(super) async fn confirm_sole_owner(&self, at: Instant) {
        let (mut renewals, mut confirmations) = (self.renewal.subscribe(), self.confirmed.subscribe());
        while !self.was_sole_owner(at) {
            unless(renewals.changed(), confirmations.changed()).await;
        }
    }

    fn note_confirmation(&self, at: Option<Instant>) {
        self.confirmed
            .send_modify(|span| *span = at.map(|at| (span.map_or(at, |(first, _)| first), at)));
    }

    fn is_fresh(&self, Renewal { sent, .. }: Renewal) -> bool {
        let is_recent = self.runtime.now() < sent.0 + LEASE && self.runtime.wall() < sent.1 + LEASE;
        (is_recent || self.runtime.breaks(Mutant::NoLease)) && !*self.has_ended.borrow()
    }

    /// Waits until an entry is durable and the lease holds. Fails once the lease has ended.
    pub(super) async fn covers(&self, entry: Lsn) -> Result<(), Failure> {
        let mut renewals = self.renewal.subscribe();
        let covered =
            renewals.wait_for(|last| last.is_some_and(|last| last.upto >= entry && self.is_fresh(last)));
        let covered = unless(self.ended(), covered).await.map(drop);
        covered.ok_or(Failure::Rejected(ErrorCode::NotCoordinator))
    }

    /// Ends the lease for good. A writer that still runs then releases the shard.
    pub(super) fn end(&self) {
        self.has_ended.send_replace(true);
    }

    pub(super) async fn ended(&self) {
        let _ = self.has_ended.subscribe().wait_for(|has_ended| *has_ended).await;
    }
}

/// Writes until the shard is released, or returns why it is lost. Kafka has `bytes` since the last snapshot.
pub(super) async fn write(
    shard: Shard<impl Host>,
    mut writer: Writer,
    mut bytes: usize,
    view: watch::Receiver<View>,
) -> Result<(), String> {
    let (host, lease, queue, runtime) = (&shard.host, &shard.lease, &shard.queue, &shard.runtime);
    let (watcher, mut views) = (shard.clone(), view.clone());
    views.mark_changed();
    shard.spawn(async move {
        while views.changed().await.is_ok() {
            watcher.lease.note_confirmation(views.borrow().confirmed_at);
        }
    });
    let mut snapshot_bytes = 0;
    let mut format = anabranch_core::data_format::AUTOMATIC;
    let (kept, topic) = (
        writer.partition().watch_retention(true),
        writer.partition().topic.name.clone(),
    );
    // The age of the last snapshot is not known.
    let mut snapshot_at: Option<Instant> = None;
    loop {
        let (is_last, kept) = (*lease.has_ended.borrow(), *kept.borrow());
        let is_long = bytes >= shard.settings.snapshot_after_bytes.max(4 * snapshot_bytes);
        let is_old = |interval| snapshot_at.is_none_or(|at| runtime.now() >= at + interval);
        let is_lost = kept.has_lost(writer.snapshot_offset);
        if is_lost {
            tracing::warn!(
                "Kafka has deleted state of this node from the topic {topic}; it is written again"
            );
        }
        let is_due =
            !is_last && (is_long || is_lost || kept.retention.snapshot_interval().is_some_and(is_old));
        let (payload, upto) = host.with(|core| {
            let (payload, upto) = queue.take();
            // Group time stops while Kafka owes this write, whether it has entries or not.
            core.group_clock.queued(upto, core.now.mono_ms);
            if is_due {
                core.engine.begin_snapshot(false);
            }
            (payload, upto)
        });
        let sent = (runtime.now(), runtime.wall());
        bytes += payload.len() + RECORD_OVERHEAD_BYTES;
        append(&shard, &view, &mut writer, Kind::Entries, payload).await?;
        if std::mem::replace(&mut format, writer.data_format) < format {
            super::data_format::adopt(&shard, format);
        }
        lease.renewal.send_replace(Some(Renewal { upto, sent }));
        host.committed(upto);
        if is_last {
            return append(&shard, &view, &mut writer, Kind::Release, Vec::new()).await;
        }
        if is_due {
            let snapshot = loop {
                match host.with(|core| core.engine.continue_snapshot(SNAPSHOT_PORTION)) {
                    Some(draft) => break draft.finish(),
                    None => host.let_others_pass(),
                }
            };
            (snapshot_bytes, bytes, snapshot_at) = (snapshot.len(), 0, Some(runtime.now()));
            // Two snapshots, and the entries between them.
            let needed = 6 * snapshot_bytes as u64;
            if kept.retention.bytes.is_some_and(|limit| limit < needed) {
                tracing::warn!("Kafka may delete state; raise retention.bytes of {topic} above {needed}");
            }
            append(&shard, &view, &mut writer, Kind::Snapshot, snapshot).await?;
        }
        while queue.last() == upto {
            tokio::select! {
                biased;
                () = queue.pushed.notified() => {}
                () = runtime.wait_until(sent.0 + RENEWAL) => break,
                () = lease.ended() => break,
            }
        }
    }
}

async fn append(
    shard: &super::ShardState,
    view: &watch::Receiver<View>,
    writer: &mut Writer,
    kind: Kind,
    payload: Vec<u8>,
) -> Result<(), String> {
    let runtime = &shard.runtime;
    let is_confirmed = || {
        view.borrow()
            .confirmed_at
            .is_some_and(|at| runtime.now() < at + 2 * nodes::SESSION)
    };
    let abandoned = async {
        runtime.wait(WRITE_TIME_MAX).await;
        if is_confirmed() {
            tracing::warn!("the state topic cannot be written; held groups wait, and the others continue");
        }
        while is_confirmed() {
            runtime.wait(RENEWAL).await;
        }
    };
    let partition = writer.partition().clone();
    let written = tokio::select! {
        biased;
        written = unless(abandoned, writer.append(kind, payload.into())) => written,
        // A directory watches its topic itself.
        () = partition.deleted(), if shard.tenure().is_none() => {
            return Err(format!("the topic {} was deleted", partition.topic.name));
        }
    };
    match written {
        Some(Err(Error::Request(failure))) => Err(format!("the state topic cannot be written: {failure}")),
        Some(written) => written.map_err(|error| error.to_string()),
        None => Err(format!(
            "Kafka has not stored a write within {} s",
            WRITE_TIME_MAX.as_secs()
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn without_a_lease_only_an_unbroken_membership_rules_a_successor_out() {
        let lease = Lease::new(&Runtime::default());
        let now = lease.runtime.now();
        let sent = (now - LEASE, lease.runtime.wall());
        lease.renewal.send_replace(Some(Renewal { upto: Lsn(1), sent }));
        let later = Some(now + RENEWAL);
        for (at, expected) in [
            (Some(sent.0), false),
            (later, true),
            (None, false),
            (later, false),
        ] {
            lease.note_confirmation(at);
            assert_eq!(lease.was_sole_owner(now), expected);
        }
    }

    #[test]
    fn a_lease_holds_only_by_both_clocks_and_until_it_ends() {
        let (lease, hour) = (Lease::new(&Runtime::default()), Duration::from_secs(3_600));
        let (now, wall) = (lease.runtime.now() - LEASE, lease.runtime.wall() - LEASE);
        // A write that took longer than the lease; one before a suspend; a timely one.
        for sent in [(now, wall + hour), (now + hour, wall), (now + hour, wall + hour)] {
            assert!(!lease.holds());
            lease.renewal.send_replace(Some(Renewal { upto: Lsn(1), sent }));
        }
        assert!(lease.holds());
        lease.end();
        assert!(!lease.holds());
    }
}
