//! Requests whose answers are not yet written, in the order in which they came.
//!
//! An answer is ready, or comes later (a parked fetch, a join that waits for others). Either way it leaves only after
//! the log entry that it depends on is durable, and after all answers before it. What comes later is driven only when
//! it has got to the front: a client that pipelines a hundred fetches gets one of them worked on at a time, so that
//! one answer at most is held in memory.

use std::collections::VecDeque;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use anabranch_core::ids::Lsn;
use anabranch_wire::api::ApiKey;
use anabranch_wire::chunks::Chunks;
use tokio::time::Sleep;

use super::writer::QUEUED_BYTES_MAX;
use super::{Close, CoordinatorLookups, Shared};
use crate::config::Limits;
use crate::support::budget::Permit;
use crate::support::durable::Gate;

/// An answer as it goes to the wire.
#[derive(Debug, Default)]
pub(crate) struct Reply {
    /// Length prefix, header and body; empty if the client wants no answer.
    pub(crate) chunks: Chunks,
    /// The log entry that must be durable before it leaves.
    pub(crate) after: Lsn,
    /// Memory that is held until it has left.
    pub(crate) permit: Option<Permit>,
    /// No request is read for so long from the moment when this is known: the client has exceeded a quota.
    pub(crate) mute: Duration,
}

/// An answer that takes its time. `Err`: the connection is to be closed.
pub(crate) type Later = Pin<Box<dyn Future<Output = Result<Reply, Close>> + Send>>;

/// Where an answer comes from.
pub(crate) enum Pending {
    /// It is there.
    Ready(Reply),
    /// It will come.
    Later(Later),
    /// The request is still being decided. It is driven at once, and the connection takes no further request until it is
    /// done, so that requests take effect in the order in which they came.
    Undecided(Later),
    /// The same, for a request that asks another cluster first and then goes on as any of these.
    Preparing(Pin<Box<dyn Future<Output = Result<Pending, Close>> + Send>>),
}

/// A request, as far as the queue cares.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Asked {
    bytes: usize,
    /// Number of the API; -1 if the request is too short to say.
    api: i16,
    /// When it was complete.
    at: Instant,
}

impl Asked {
    /// What has been asked just now.
    pub(crate) fn now(frame: &[u8]) -> Self {
        let key = frame.first_chunk();
        Self {
            bytes: frame.len(),
            api: key.map_or(-1, |key| i16::from_be_bytes(*key)),
            at: Instant::now(),
        }
    }

    /// Returns whether it is a FindCoordinator.
    pub(super) fn is_lookup(self) -> bool {
        self.api == ApiKey::FindCoordinator.number()
    }
}

struct InFlight {
    pending: Pending,
    asked: Asked,
    /// Length of the answer, if it was there at once.
    answer_bytes: usize,
    /// The request's memory: held until what was made of it is durable.
    _permit: Permit,
}

impl InFlight {
    /// Returns whether a later request of this API could miss an effect of this one, were it decided now.
    fn holds_up(&self, later: ApiKey) -> bool {
        use ApiKey as Key;
        let is_parked = matches!(self.pending, Pending::Later(_));
        match ApiKey::from_i16(self.asked.api) {
            Some(Key::Produce) => later != Key::Produce,
            // These change nothing, and read the log when they are in front.
            Some(Key::Fetch | Key::ListOffsets) => {
                is_parked && matches!(later, Key::DeleteRecords | Key::DeleteTopics)
            }
            // A client may give up or repeat a join that waits for other members.
            Some(Key::JoinGroup | Key::SyncGroup) => {
                is_parked && !matches!(later, Key::JoinGroup | Key::LeaveGroup)
            }
            // What these change is visible at once.
            Some(
                Key::OffsetCommit
                | Key::OffsetFetch
                | Key::Heartbeat
                | Key::ConsumerGroupHeartbeat
                | Key::Metadata
                | Key::FindCoordinator
                | Key::ApiVersions,
            )
            | None => false,
            Some(_) => true,
        }
    }
}

/// The queue.
#[derive(Default)]
pub(crate) struct Pipeline {
    queue: VecDeque<InFlight>,
    bytes: usize,
    /// Of answers that wait to be written: small requests can have large ones, and a client need not read them.
    answer_bytes: usize,
    gate: Gate,
    mute: Mute,
}

/// The time for which a throttled client's requests are not read.
#[derive(Default)]
struct Mute(Option<Pin<Box<Sleep>>>);

impl Mute {
    fn extend(&mut self, reply: &Reply) {
        if reply.mute.is_zero() {
            return;
        }
        let until = tokio::time::Instant::now() + reply.mute;
        if self.0.as_ref().is_none_or(|timer| timer.deadline() < until) {
            self.0 = Some(Box::pin(tokio::time::sleep_until(until)));
        }
    }
}

impl Pipeline {
    /// Whether another request may come in.
    pub(crate) fn has_room(&self, limits: &Limits) -> bool {
        if self.mute.0.is_some() {
            return false;
        }
        self.queue.is_empty()
            || (!self.is_undecided()
                && self.queue.len() < limits.in_flight_requests_max
                && self.bytes < limits.in_flight_bytes_max
                && self.answer_bytes < QUEUED_BYTES_MAX)
    }

    /// Returns whether a request must wait for earlier responses to see their effects. The bounds of a log, for one, move
    /// only when the change is durable.
    pub(crate) fn holds_up(&self, asked: Asked) -> bool {
        let Some(api) = ApiKey::from_i16(asked.api).filter(|api| *api != ApiKey::Fetch) else {
            // A Fetch is not worked on before it is in front.
            return false;
        };
        // An earlier request of the same API has been checked against those before it.
        let mut earlier = self.queue.iter().rev();
        let nearest = earlier.find(|one| one.asked.api == asked.api || one.holds_up(api));
        nearest.is_some_and(|one| one.holds_up(api))
    }

    /// Ends a mute that is over, or has the task woken then.
    pub(crate) fn poll_mute(&mut self, cx: &mut Context<'_>) {
        self.mute.0.take_if(|timer| timer.as_mut().poll(cx).is_ready());
    }

    fn is_undecided(&self) -> bool {
        self.queue
            .back()
            .is_some_and(|back| matches!(back.pending, Pending::Undecided(_) | Pending::Preparing(_)))
    }

    /// Drives the last request, if it is still being decided.
    pub(crate) fn poll_decision(&mut self, cx: &mut Context<'_>) -> Result<(), Close> {
        while let Some(back) = self.queue.back_mut() {
            let decided = match &mut back.pending {
                Pending::Undecided(decision) => decision.as_mut().poll(cx).map_ok(Pending::Ready),
                Pending::Preparing(preparation) => preparation.as_mut().poll(cx),
                Pending::Ready(_) | Pending::Later(_) => break,
            };
            let Poll::Ready(decided) = decided else { break };
            back.pending = decided?;
            if let Pending::Ready(reply) = &back.pending {
                self.mute.extend(reply);
                back.answer_bytes = reply.chunks.len();
                self.answer_bytes += back.answer_bytes;
            }
        }
        Ok(())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }

    /// Whether the answer in front waits for something other than the disk.
    pub(crate) fn front_is_parked(&self) -> bool {
        matches!(
            self.queue.front(),
            Some(InFlight {
                pending: Pending::Later(_),
                ..
            })
        )
    }

    /// Adds a request.
    pub(crate) fn push(&mut self, pending: Pending, asked: Asked, permit: Permit) {
        let answer_bytes = match &pending {
            Pending::Ready(reply) => {
                self.mute.extend(reply);
                reply.chunks.len()
            }
            // It is made when it is in front.
            Pending::Later(_) => 0,
            // It is counted when it is decided.
            Pending::Undecided(_) | Pending::Preparing(_) => 0,
        };
        self.bytes += asked.bytes;
        self.answer_bytes += answer_bytes;
        self.queue.push_back(InFlight {
            pending,
            asked,
            answer_bytes,
            _permit: permit,
        });
    }

    /// The next answer, once it is due; `None` if nothing is owed.
    pub(crate) fn poll_next(
        &mut self,
        cx: &mut Context<'_>,
        shared: &Shared,
        lookups: &CoordinatorLookups,
    ) -> Result<Poll<Option<Reply>>, Close> {
        let Some(front) = self.queue.front_mut() else {
            return Ok(Poll::Ready(None));
        };
        if matches!(front.pending, Pending::Undecided(_) | Pending::Preparing(_)) {
            return Ok(Poll::Pending);
        }
        if let Pending::Later(later) = &mut front.pending {
            match later.as_mut().poll(cx) {
                Poll::Ready(reply) => {
                    let reply = reply?;
                    self.mute.extend(&reply);
                    front.pending = Pending::Ready(reply);
                }
                Poll::Pending => return Ok(Poll::Pending),
            }
        }
        if let Pending::Ready(reply) = &front.pending
            && self.gate.poll(&shared.durable, reply.after, cx)?.is_pending()
        {
            return Ok(Poll::Pending);
        }
        match self.queue.pop_front() {
            Some(InFlight {
                pending: Pending::Ready(reply),
                asked,
                answer_bytes,
                ..
            }) => {
                self.bytes -= asked.bytes;
                self.answer_bytes -= answer_bytes;
                if asked.is_lookup() {
                    lookups.end();
                }
                shared.metrics.answered(asked.api, asked.at.elapsed());
                Ok(Poll::Ready(Some(reply)))
            }
            _ => Ok(Poll::Ready(None)),
        }
    }
}
