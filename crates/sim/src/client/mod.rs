//! Model clients: they obey the rules of the real libraries, and tell the oracles what they do and learn.

pub mod admin;
pub mod idempotent;
pub mod member;
pub mod outsider;
pub mod producer;
pub mod script;
pub mod table;
pub mod transaction_user;
pub mod transactor;
pub mod visitor;

use anabranch_wire::ErrorCode;

use crate::message::{Answer, Request};
use crate::net::{CallId, Line};
use crate::run::Ctx;
use crate::world::Event;

/// What makes a deferral, or a layout for keys, hard for the broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hardship {
    /// Each record is a call of so many microseconds, during which the member looks as if it had paused.
    LongCalls(u64),
    /// Now and then the member pauses all partitions, and gets no record done.
    Outages,
    /// The member commits only in its first topic.
    Uncommitted,
    /// The member retries each record of a key for as long as that fails, and sends heartbeats meanwhile.
    FailingKey(FailingKey),
}

/// A key whose downstream is broken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FailingKey {
    /// The value of the ordering key.
    pub key: &'static [u8],
    /// When that begins, in milliseconds since the start of the run.
    pub from_ms: u64,
    /// When it ends, unless the faults heal before.
    pub until_ms: u64,
    /// Whether members that can seek go back to its record and poll again. Others retry without a poll.
    pub goes_back: bool,
}

/// What all clients can do.
pub trait Client {
    /// Begins, or begins again after a death.
    fn start(&mut self, ctx: &mut Ctx<'_>);
    /// A timer of this life has run out.
    fn wake(&mut self, ctx: &mut Ctx<'_>, what: u32);
    /// An answer is here; `None` if it was lost with its connection.
    fn answer(&mut self, ctx: &mut Ctx<'_>, line: Line, call: CallId, answer: Option<Answer>);
    /// Faults have healed: no new work, but what was begun is finished.
    fn settle(&mut self, ctx: &mut Ctx<'_>);
    /// Dies at once: all that it had in memory is gone.
    fn die(&mut self, ctx: &mut Ctx<'_>);
    /// Has the administrator give a group a setting, before it creates a topic.
    fn configure_group(&mut self, _group: &str, _key: &'static str, _value: &str) {}
    /// Ends in good order, if it knows such a thing, to begin again later.
    fn leave(&mut self, _ctx: &mut Ctx<'_>) {}
    /// Where it sits.
    fn seat(&self) -> &Seat;
    /// Returns whether it is a member whose library is untested, or known to go wrong in a split.
    fn is_strange(&self) -> bool {
        false
    }
    /// Makes a member take at least so many microseconds for a record, until faults have healed.
    fn slow_down(&mut self, _work_us: u64) {}

    /// Makes a member's batches outlast this rebalance timeout, in milliseconds.
    fn outlast(&mut self, _rebalance_ms: i32) {}
    /// Gives a member with an ordinary application a hardship, until faults have healed.
    fn burden(&mut self, _hardship: Hardship) {}
    /// Returns the habits of a member.
    fn habits(&self) -> Option<&member::Habits> {
        None
    }
    /// Its group, while it is a member.
    fn group(&self) -> Option<&str> {
        None
    }
    /// Returns whether it works slowly on records that it has sought back to.
    fn is_retrying(&self) -> bool {
        false
    }
}

/// A client's place in the run.
#[derive(Clone, Debug)]
pub struct Seat {
    /// Its number.
    pub index: usize,
    /// Counts its lives: timers of an earlier one are void.
    pub life: u64,
    /// Its clocks.
    pub clock: Clock,
}

/// A client's clocks, as far as they are wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Clock {
    /// How much of the time that passes they show, in percent: timers run out early on a fast one.
    pub percent: u64,
    /// How far the wall clock is ahead, milliseconds.
    pub ahead_ms: i64,
}

impl Default for Clock {
    fn default() -> Self {
        Self {
            percent: 100,
            ahead_ms: 0,
        }
    }
}

impl Seat {
    /// The seat of a client.
    pub fn new(index: usize) -> Self {
        Self::with_clock(index, Clock::default())
    }

    /// The seat of a client whose clocks are wrong.
    pub fn with_clock(index: usize, clock: Clock) -> Self {
        Self {
            index,
            life: 0,
            clock,
        }
    }

    /// What its wall clock shows, milliseconds.
    pub fn wall_ms(&self, ctx: &Ctx<'_>) -> i64 {
        ctx.world.now().wall_ms + self.clock.ahead_ms
    }

    /// Sends a request.
    pub fn send(&self, ctx: &mut Ctx<'_>, line: Line, request: Request) -> CallId {
        ctx.net.send(ctx.world, (self.index, line), request)
    }

    /// Sets a timer.
    pub fn wake_in(&self, ctx: &mut Ctx<'_>, ms: u64, what: u32) {
        self.wake_in_us(ctx, ms * 100_000 / self.clock.percent.max(1), what);
    }

    /// Sets a timer, by the microsecond of true time.
    pub fn wake_in_us(&self, ctx: &mut Ctx<'_>, us: u64, what: u32) {
        ctx.world.after_us(us, Event::Wake(self.index, self.life, what));
    }

    /// Begins another life: connections break, timers are void.
    pub fn reborn(&mut self, ctx: &mut Ctx<'_>) {
        self.life += 1;
        self.disconnect(ctx);
    }

    /// Closes its connections.
    pub fn disconnect(&self, ctx: &mut Ctx<'_>) {
        for line in [Line::Data, Line::Group, Line::Producer] {
            ctx.cut((self.index, line));
        }
    }
}

/// Whether a client sends a produce again after this.
pub fn is_passing(error: ErrorCode) -> bool {
    matches!(
        error,
        ErrorCode::KafkaStorageError | ErrorCode::NotLeaderOrFollower | ErrorCode::OutOfOrderSequenceNumber
    )
}
