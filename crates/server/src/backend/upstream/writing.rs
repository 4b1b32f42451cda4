//! The task that writes an owner's journal, and with each write renews its lease.

use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use anabranch_upstream::journal::{Error, Kind, LEASE, RECORD_OVERHEAD_BYTES, Writer};

use super::journal::Queue;
use crate::broker::Broker;
use crate::support::shutdown::Phase;

/// An idle owner writes this often.
const RENEWAL: Duration = Duration::from_secs(1);

/// If one write takes longer, the shard closes its connections, so that clients look for another node.
const WRITE_TIME_MAX: Duration = Duration::from_secs(20);

/// A snapshot is due after so many bytes, or four times the size of the last one.
const SNAPSHOT_AFTER_BYTES: usize = 8 << 20;

/// Writes until the shard is lost or handed over, and returns which. Nothing is acknowledged afterwards.
pub(super) async fn run(
    broker: Arc<Broker>,
    queue: Arc<Queue>,
    mut writer: Writer,
    replayed_bytes: usize,
) -> String {
    let ended = write_all(&broker, &queue, &mut writer, replayed_bytes).await;
    broker.shared.durable.fail();
    let released = match ended {
        Ok(()) => append(&mut writer, Kind::Release, Vec::new()).await,
        failed => failed,
    };
    released.err().unwrap_or_else(|| "it was handed over".to_owned())
}

async fn write_all(
    broker: &Broker,
    queue: &Queue,
    writer: &mut Writer,
    mut bytes: usize,
) -> Result<(), String> {
    let (shutdown, mut snapshot_bytes) = (&broker.shared.shutdown, 0);
    loop {
        let is_last = shutdown.phase() == Phase::Cut;
        let is_due = bytes >= SNAPSHOT_AFTER_BYTES.max(4 * snapshot_bytes);
        let (payload, upto, draft) = broker.with(|core| {
            // Group time stops while Kafka owes this write, whether it has entries or not.
            core.group_clock
                .queued(queue.push(None), broker.clock.now().mono_ms);
            let (payload, upto) = queue.take();
            (payload, upto, is_due.then(|| core.node().snapshot_draft()))
        });
        let sent = (Instant::now(), SystemTime::now());
        bytes += payload.len() + RECORD_OVERHEAD_BYTES;
        append(writer, Kind::Entries, payload).await?;
        broker.shared.durable.renew(sent.0 + LEASE, sent.1 + LEASE);
        broker.committed(upto, &[]);
        if is_last {
            return Ok(());
        }
        if let Some(draft) = draft {
            let snapshot = draft.finish();
            (snapshot_bytes, bytes) = (snapshot.len(), 0);
            append(writer, Kind::Snapshot, snapshot).await?;
        }
        while queue.is_empty() {
            tokio::select! {
                () = queue.pushed.notified() => {}
                () = tokio::time::sleep_until((sent.0 + RENEWAL).into()) => break,
                () = shutdown.reached(Phase::Cut) => break,
            }
        }
    }
}

async fn append(writer: &mut Writer, kind: Kind, payload: Vec<u8>) -> Result<(), String> {
    match tokio::time::timeout(WRITE_TIME_MAX, writer.append(kind, payload.into())).await {
        Ok(Err(Error::Request(failure))) => Err(format!("the state topic cannot be written: {failure}")),
        Ok(written) => written.map_err(|error| error.to_string()),
        Err(_) => Err(format!(
            "Kafka has not stored a write within {} s",
            WRITE_TIME_MAX.as_secs()
        )),
    }
}
