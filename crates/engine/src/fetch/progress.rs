//! The Fetch loop as a state machine. Its driver, the server or the simulator, locks, reads and waits.
//!
//! ```text
//!   +--> Looking -- nothing to read, and no error --------------------------------> Park, then Looking
//!   |       | Read
//!   |       v
//!   |    read_done -- enough, an error or too late, and no slice -----------------> Respond
//!   |       v
//!   +--- Reserving -- enough, an error or too late, and the slices are unchanged --> Respond
//!   |       v too little
//!   +--- Rechecking -- nothing has moved since the read --------------------------> Park, then Looking
//! ```
//!
//! A Fetch that finds records of unsplit partitions takes the lock once, and one that reads slices twice.

use std::ops::Range;
use std::sync::Arc;

use anabranch_core::cursor::Fault;
use anabranch_core::group::Caller;
use anabranch_core::ids::{LogId, Lsn, Now, Offset};
use anabranch_wire::ErrorCode;

use super::idle_slices::IdleSlices;
use super::{Fetch, Look, Reads, size};
use crate::journal::Appender;
use crate::portions::{Watched, long_responses};
use crate::rights::{Denied, Permissions};
use crate::slice_fetch::Part;
use crate::verdicts::ScreenedFetch;
use crate::{Engine, GroupClock, Outcome};

/// The first and the longest wait for batches that a cache lacks. Their arrival ends it early.
const MISS_WAIT_MS: (u64, u64) = (2, 100);

/// How long a Fetch that would be empty waits for such batches, even beyond its own deadline. Kafka waits for its
/// disk likewise, and clients rely on a batch below the high watermark.
const LOAD_WAIT_MS: u64 = 5_000;

/// What the driver does next.
#[derive(Debug)]
pub enum Step {
    /// Call [`Progress::advance`], under the lock.
    Advance,
    /// Read [`Progress::look`] within these limits, without the lock, and call [`Progress::read_done`].
    Read(Arc<Fetch>),
    /// Register on [`Progress::logs`] before the lock is released. Advance when one moves, or at this time.
    Park(u64),
    /// Send these records, with the bounds of [`Progress::look`], once the entry is durable.
    Respond(Reads, Lsn),
}

/// The client and the broker at the moment of one step.
pub struct Conditions<'a> {
    /// Real time.
    pub now: Now,
    /// Gives the coordinator's time.
    pub group_clock: &'a GroupClock,
    /// The client.
    pub caller: &'a Caller,
    /// `None` if the client may read everything.
    pub permissions: Option<&'a dyn Permissions>,
    /// The bytes that its quota allows. This limits the read: reserved records count as delivered.
    pub bytes_allowed: usize,
    /// The broker is shutting down, so nothing parks.
    pub is_draining: bool,
}

#[derive(Debug, Default)]
enum State {
    #[default]
    Looking,
    Reserving(Reads, Verdict),
    Reporting(Reads),
    Rechecking(u64),
}

/// Whether a read makes a response.
#[derive(Clone, Copy, Debug)]
enum Verdict {
    Respond,
    /// The response is empty because batches did not arrive in time.
    Unloaded,
    WaitUntil(u64),
}

/// One Fetch, from its first look to its response. Times are real, monotonic milliseconds unless noted.
#[derive(Debug)]
pub struct Progress {
    fetch: Arc<Fetch>,
    is_read_committed: bool,
    state: State,
    deadline_ms: u64,
    load_deadline_ms: u64,
    miss_wait_ms: u64,
    /// The first look and the deadline, in group time.
    waits: Option<(u64, u64)>,
    withheld: Option<Denied>,
    look: Look,
    watched: Vec<Watched>,
    long_responses: Vec<(LogId, Range<Offset>)>,
    looked_ms: u64,
    /// When a rate limit may allow more than at the latest look.
    retry_ms: Option<u64>,
    fault: Option<Fault>,
}

impl Progress {
    /// Begins a Fetch. At `deadline_ms`, or when one of its slices is revoked, it responds with what there is.
    pub fn new(fetch: Arc<Fetch>, is_read_committed: bool, now_ms: u64, deadline_ms: u64) -> Self {
        Self {
            fetch,
            is_read_committed,
            state: State::Looking,
            deadline_ms,
            load_deadline_ms: deadline_ms.max(now_ms + LOAD_WAIT_MS),
            miss_wait_ms: MISS_WAIT_MS.0,
            waits: None,
            withheld: None,
            look: Look::new(),
            watched: Vec::new(),
            long_responses: Vec::new(),
            looked_ms: now_ms,
            retry_ms: None,
            fault: None,
        }
    }

    /// Breaks a rule on purpose, for simulators.
    #[cfg(feature = "planted-faults")]
    pub fn plant(&mut self, fault: Option<Fault>) {
        self.fault = fault;
    }

    /// Sets the partitions that the back end cannot serve now, and discards what was read.
    pub fn withhold(&mut self, withheld: Option<Denied>) {
        (self.withheld, self.state) = (withheld, State::Looking);
    }

    /// Moves the deadline of a parked Fetch to now. It still waits for batches that a cache lacks, as at any deadline.
    pub fn end_wait(&mut self, now_ms: u64) {
        self.deadline_ms = self.deadline_ms.min(now_ms);
    }

    /// Returns the latest look.
    pub fn look(&self) -> &Look {
        &self.look
    }

    /// Returns the logs of the latest look.
    pub fn logs(&self) -> Vec<LogId> {
        self.look.iter().flatten().map(|seen| seen.log).collect()
    }

    /// Takes the next step that needs the engine. Pass the outcome on before parking.
    pub fn advance<J: Appender>(
        &mut self,
        engine: &mut Engine<J>,
        at: &Conditions<'_>,
    ) -> (Step, Option<Outcome>) {
        let (now_ms, group_now) = (at.now.mono_ms, at.group_clock.now(at.now));
        let wake_ms = match std::mem::take(&mut self.state) {
            State::Reserving(reads, verdict) => {
                return self.reserve(engine, group_now, at.caller, reads, verdict);
            }
            State::Reporting(reads) => {
                engine.note_watched(group_now, at.caller, &self.watched);
                engine.note_long_responses(at.caller, &self.long_responses);
                return (Step::Respond(reads, Lsn(0)), None);
            }
            State::Rechecking(wake_ms) => wake_ms,
            State::Looking => now_ms,
        };
        let earlier = std::mem::take(&mut self.look);
        let idle = IdleSlices::of(engine.node(), &earlier);
        let (look, outcome) = self.screen(engine, group_now, at, &idle);
        self.look = look;
        if at.is_draining || Fetch::has_lost_slice(&earlier, &self.look) {
            (self.deadline_ms, self.load_deadline_ms) = (now_ms, now_ms);
        } else if now_ms < wake_ms && self.look == earlier {
            self.look = earlier;
            return (self.park(wake_ms), outcome);
        }
        // Until this response, librdkafka reports the end of the slice minus a log offset as its lag.
        if engine.returns_from_slice(at.caller.connection, &self.look) {
            self.deadline_ms = self.deadline_ms.min(now_ms);
        }
        self.looked_ms = now_ms;
        self.watched = engine.watched(&self.look);
        let wait_ms = self.deadline_ms.saturating_sub(now_ms);
        engine.slices_fetched(
            group_now,
            at.caller.connection,
            idle.others_in(&self.look),
            wait_ms,
        );
        let step = if wait_ms > 0 && self.fetch.bytes_min > 0 && self.fetch.finds_nothing(&self.look) {
            self.park(self.deadline_ms)
        } else if at.bytes_allowed == 0 {
            self.conclude(self.fetch.nothing(&self.look), Verdict::Respond)
        } else {
            let mut limited = Arc::clone(&self.fetch);
            if at.bytes_allowed < limited.bytes_max {
                Arc::make_mut(&mut limited).bytes_max = at.bytes_allowed;
            }
            Step::Read(limited)
        };
        (step, outcome)
    }

    /// Takes the result of a [`Step::Read`] of `limited`, and whether a cache lacked batches. Never parks.
    pub fn read_done(&mut self, limited: &Fetch, reads: Reads, has_missed: bool) -> Step {
        let is_unloaded = has_missed && size(&reads) == 0 && reads.iter().all(Result::is_ok);
        let (limit_ms, at_limit) = if is_unloaded {
            (self.load_deadline_ms, Verdict::Unloaded)
        } else {
            (self.deadline_ms, Verdict::Respond)
        };
        let verdict = if limit_ms <= self.looked_ms {
            at_limit
        } else if !is_unloaded && (limited.is_enough(&reads) || limited.is_cut_short(&self.look, &reads)) {
            Verdict::Respond
        } else if has_missed {
            let wake_ms = limit_ms.min(self.looked_ms + self.miss_wait_ms);
            self.miss_wait_ms = MISS_WAIT_MS.1.min(2 * self.miss_wait_ms);
            Verdict::WaitUntil(wake_ms)
        } else {
            Verdict::WaitUntil(limit_ms)
        };
        self.conclude(reads, verdict)
    }

    /// Shows the coordinator the partitions that the client may read, and looks at them.
    fn screen<J: Appender>(
        &mut self,
        engine: &mut Engine<J>,
        now: Now,
        at: &Conditions<'_>,
        idle: &IdleSlices<'_>,
    ) -> (Look, Option<Outcome>) {
        let until_ms = now.mono_ms + self.deadline_ms.saturating_sub(at.now.mono_ms);
        let waits = *self.waits.get_or_insert((now.mono_ms, until_ms));
        let available = self.withheld.as_ref().map_or(&*self.fetch, |some| &some.rest);
        let denied = at
            .permissions
            .and_then(|access| Denied::find(&access, engine.node(), available));
        let allowed = denied.as_ref().map_or(available, |denied| &denied.rest);
        let ScreenedFetch {
            mut look,
            outcome,
            retry_ms,
        } = engine.screen_fetch(now, at.now.mono_ms, at.caller, allowed, waits, idle);
        self.retry_ms = retry_ms;
        if self.fault == Some(Fault::StrayFetchServed) {
            look = allowed.look(engine.node());
        }
        for denied in self.withheld.iter().chain(&denied) {
            denied.mark(&mut look);
        }
        if self.is_read_committed {
            Fetch::read_committed(&mut look);
        }
        (look, outcome)
    }

    fn park(&self, until_ms: u64) -> Step {
        Step::Park(until_ms.min(self.retry_ms.unwrap_or(until_ms)))
    }

    fn conclude(&mut self, reads: Reads, verdict: Verdict) -> Step {
        self.watched.retain_mut(|one| one.inspect(&self.look, &reads));
        self.long_responses = long_responses(&self.fetch, &self.look, &reads);
        self.state = match verdict {
            _ if Fetch::has_slices(&self.look) => State::Reserving(reads, verdict),
            Verdict::WaitUntil(wake_ms) => State::Rechecking(wake_ms),
            Verdict::Respond if !self.watched.is_empty() || !self.long_responses.is_empty() => {
                State::Reporting(reads)
            }
            Verdict::Respond | Verdict::Unloaded => return self.respond(reads, verdict, Lsn(0)),
        };
        Step::Advance
    }

    /// Reports a read of slices to the coordinator. If a slice has changed since the look, the Fetch looks again.
    fn reserve<J: Appender>(
        &mut self,
        engine: &mut Engine<J>,
        now: Now,
        caller: &Caller,
        reads: Reads,
        verdict: Verdict,
    ) -> (Step, Option<Outcome>) {
        let may_find_more = engine.note_searches(now, &self.look, &reads);
        if let Verdict::WaitUntil(wake_ms) = verdict {
            if !may_find_more {
                self.state = State::Rechecking(wake_ms);
            }
            return (Step::Advance, None);
        }
        match engine.reserve(now, &self.look, &reads) {
            Some(outcome) => {
                engine.note_watched(now, caller, &self.watched);
                engine.note_long_responses(caller, &self.long_responses);
                engine.note_portions(now, caller, &self.look, &reads);
                (self.respond(reads, verdict, outcome.after), Some(outcome))
            }
            None if self.fault == Some(Fault::ReadUnchecked) => (Step::Respond(reads, Lsn(0)), None),
            None => (Step::Advance, None),
        }
    }

    fn respond(&mut self, reads: Reads, verdict: Verdict, after: Lsn) -> Step {
        if let Verdict::Unloaded = verdict {
            for (seen, want) in self.look.iter_mut().zip(self.fetch.wants()) {
                if matches!(seen, Ok(seen) if matches!(seen.part, Part::Whole | Part::First(_)) && want.offset < seen.end())
                {
                    // Makes every client refresh its metadata and ask again at the same offset.
                    *seen = Err(ErrorCode::NotLeaderOrFollower);
                }
            }
        }
        Step::Respond(reads, after)
    }
}
