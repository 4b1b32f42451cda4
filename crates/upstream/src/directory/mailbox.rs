//! Requests between nodes, over one partition. They need no address, certificate or login beyond the service account's.
//!
//! A response is a stream of parts. No record is sent twice, and a node sees only those after its own start.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, UNIX_EPOCH};

use anabranch_wire::ErrorCode;
use bytes::{Buf, BufMut, Bytes};
use tokio::sync::{mpsc, watch};

use super::{POLL_MS, RETRY};
use crate::journal::{Error, Medium, PART_BYTES_MAX, Partition};
use crate::{Failure, lock};

/// The magic and the format.
const PREFIX: &[u8; 5] = b"anbm\x01";

const REQUEST: u8 = 0;
const PART: u8 = 1;
const END: u8 = 2;
const CANCEL: u8 = 3;

/// Parts of one response that wait for their reader. With more the response is cancelled.
const PARTS_MAX: usize = 64;

/// Records are deleted after at least this time.
const KEPT_FOR: Duration = Duration::from_secs(60);

/// One node's end of the partition.
pub struct Mailbox {
    partition: Partition,
    node: i32,
    next_id: AtomicU64,
    is_reading: watch::Sender<bool>,
    /// This node's open requests. Each part comes with whether it is the last.
    asked: Mutex<BTreeMap<u64, mpsc::Sender<(Bytes, bool)>>>,
    /// The open requests of other nodes.
    responding: Mutex<BTreeSet<(i32, u64)>>,
}

impl Mailbox {
    pub(super) fn new(partition: Partition, node: i32) -> Arc<Self> {
        // Responses to a former process of this node may still arrive.
        let now = partition.cluster.runtime.wall().duration_since(UNIX_EPOCH);
        Arc::new(Self {
            partition,
            node,
            next_id: AtomicU64::new(now.unwrap_or_default().as_nanos() as u64),
            is_reading: watch::Sender::new(false),
            asked: Mutex::default(),
            responding: Mutex::default(),
        })
    }

    async fn send(&self, kind: u8, (to, id): (i32, u64), payload: &[u8]) -> Result<(), Failure> {
        let mut record = [&PREFIX[..], &[kind]].concat();
        record.put_i32(to);
        record.put_i32(self.node);
        record.put_u64(id);
        record.put_slice(payload);
        self.partition.append(&record).await.map(drop)
    }

    /// Sends a request. The caller bounds the time: a node that does not run never responds.
    ///
    /// # Errors
    /// [`Failure`]. The node may have got the request all the same.
    pub async fn ask(self: &Arc<Self>, node: i32, payload: &[u8]) -> Result<Responses, Failure> {
        let _ = self
            .is_reading
            .subscribe()
            .wait_for(|is_reading| *is_reading)
            .await
            .map(drop);
        let (id, (sender, parts)) = (
            self.next_id.fetch_add(1, Ordering::Relaxed),
            mpsc::channel(PARTS_MAX),
        );
        lock(&self.asked).insert(id, sender);
        let responses = Responses {
            mailbox: Arc::clone(self),
            id,
            parts,
        };
        self.send(REQUEST, (node, id), payload).await.map(|()| responses)
    }

    /// Reads the partition for ever, and passes on the requests for this node.
    pub async fn run(self: Arc<Self>, handle: impl Fn(Question)) {
        let runtime = &self.partition.cluster.runtime;
        let (mut position, mut marked) = (None, None);
        loop {
            let Some(offset) = position else {
                match self.partition.bounds().await {
                    Ok((_, end)) => position = Some(end),
                    Err(_) => runtime.wait(RETRY).await,
                }
                continue;
            };
            self.is_reading.send_replace(true);
            match self.partition.read(offset, POLL_MS).await {
                Ok(records) => {
                    for (offset, value) in records {
                        position = Some(offset + 1);
                        self.take(&value).into_iter().for_each(&handle);
                        marked.get_or_insert((runtime.now(), offset + 1));
                    }
                }
                Err(Error::Request(Failure::Rejected(ErrorCode::OffsetOutOfRange)) | Error::Unusable(_)) => {
                    position = None;
                }
                Err(_) => runtime.wait(RETRY).await,
            }
            if let Some((_, below)) = marked.take_if(|(at, _)| runtime.now() >= *at + KEPT_FOR) {
                self.partition.trim(below);
                marked = position
                    .filter(|end| *end > below)
                    .map(|end| (runtime.now(), end));
            }
        }
    }

    fn take(self: &Arc<Self>, value: &[u8]) -> Option<Question> {
        let mut rest = value.strip_prefix(PREFIX)?;
        let kind = rest.try_get_u8().ok()?;
        rest.try_get_i32().ok().filter(|to| *to == self.node)?;
        let key = (rest.try_get_i32().ok()?, rest.try_get_u64().ok()?);
        let (mailbox, payload) = (Arc::clone(self), Bytes::copy_from_slice(rest));
        match kind {
            REQUEST if lock(&self.responding).insert(key) => {
                return Some(Question {
                    mailbox,
                    key,
                    payload,
                });
            }
            CANCEL => {
                lock(&self.responding).remove(&key);
            }
            PART | END => {
                let mut asked = lock(&self.asked);
                let is_taken = asked
                    .get(&key.1)
                    .is_some_and(|parts| parts.try_send((payload, kind == END)).is_ok());
                if !is_taken || kind == END {
                    asked.remove(&key.1);
                }
                if !is_taken && kind == PART {
                    self.partition
                        .cluster
                        .runtime
                        .detach(async move { mailbox.send(CANCEL, key, &[]).await });
                }
            }
            _ => {}
        }
        None
    }
}

/// The response to a request of this node. Dropping it cancels the rest.
pub struct Responses {
    mailbox: Arc<Mailbox>,
    id: u64,
    parts: mpsc::Receiver<(Bytes, bool)>,
}

impl Responses {
    /// Returns the next part, and whether it is the last; `None` if parts were lost.
    pub async fn next_part(&mut self) -> Option<(Bytes, bool)> {
        self.parts.recv().await
    }
}

impl Drop for Responses {
    fn drop(&mut self) {
        lock(&self.mailbox.asked).remove(&self.id);
    }
}

/// A request of another node.
pub struct Question {
    mailbox: Arc<Mailbox>,
    key: (i32, u64),
    /// What it asks.
    pub payload: Bytes,
}

impl Question {
    /// Returns the id of the node that asks.
    pub fn node(&self) -> i32 {
        self.key.0
    }

    /// Sends more of the response. Returns `false` if that has failed or is not wanted; nothing more may be sent then.
    pub async fn respond(&self, mut bytes: &[u8], is_last: bool) -> bool {
        loop {
            let (part, rest) = bytes.split_at(bytes.len().min(PART_BYTES_MAX));
            let kind = if is_last && rest.is_empty() { END } else { PART };
            let is_wanted = lock(&self.mailbox.responding).contains(&self.key);
            let is_sent = is_wanted && self.mailbox.send(kind, self.key, part).await.is_ok();
            if !is_sent || rest.is_empty() {
                return is_sent;
            }
            bytes = rest;
        }
    }
}

impl Drop for Question {
    fn drop(&mut self) {
        lock(&self.mailbox.responding).remove(&self.key);
    }
}
