//! A member that shares nothing with librdkafka: the project's own client, which speaks the consumer protocol over a blocking
//! socket, in one thread.
//!
//! Whatever it does, it looks at its heartbeat in between, so that work which takes longer than its session does not cost it
//! its place.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anabranch_peer::{Member, PeerError, Told};
use anabranch_wire::batch::Record;

use super::super::journal::{Came, Journal};
use super::super::place::Place;
use super::super::work::Work;
use super::{COMMIT_INTERVAL, Common, POLL, number, slot};
use crate::failure::{Failure, Outcome};

/// How much is fetched at once: it is worked off before more is asked for.
const FETCH_BYTES: i32 = 32 << 10;

/// How long it waits if there is nothing to do.
const PAUSE: Duration = Duration::from_millis(10);

/// A consumer, connected.
pub(super) struct Own {
    seat: Seat,
    work: Work,
}

/// The member's place in the group.
struct Seat {
    member: Member,
    name: String,
    /// What it reads, for people.
    place: String,
    common: Common,
    journal: Arc<Journal>,
    /// When it commits next.
    commit_due: Instant,
    /// Whether it has told what it reads, or that it has nothing.
    has_told: bool,
}

impl Own {
    pub(super) fn connect(
        name: &str,
        place: &Place,
        common: &Common,
        journal: &Arc<Journal>,
        work: Work,
    ) -> Outcome<Own> {
        let member = Member::connect(place.address(), &place.group, &place.topic, name)
            .map_err(|error| Failure::failed(format!("{name} cannot join: {error}")))?;
        let seat = Seat {
            member,
            name: name.to_owned(),
            place: format!("{}-0", place.topic),
            common: common.clone(),
            journal: Arc::clone(journal),
            commit_due: Instant::now() + COMMIT_INTERVAL,
            has_told: false,
        };
        Ok(Own { seat, work })
    }

    /// Reads until it is told to stop; then commits and leaves.
    pub(super) fn run(mut self, stop: &AtomicBool) -> Outcome {
        while !stop.load(Ordering::Relaxed) {
            match self.turn(stop) {
                Ok(()) => {}
                // The broker may come back; the next request connects anew.
                Err(PeerError::Lost { .. }) => std::thread::sleep(POLL),
                Err(error) => {
                    let text = format!("{} cannot go on: {error}", self.seat.name);
                    return Err(Failure::failed(text));
                }
            }
        }
        // What cannot be committed any more comes again, which is the promise.
        let _ = self.seat.commit_all().and_then(|()| self.seat.member.leave());
        Ok(())
    }

    /// Reads what is there, and works it off.
    fn turn(&mut self, stop: &AtomicBool) -> Result<(), PeerError> {
        self.seat.keep()?;
        let came = self.seat.member.read(FETCH_BYTES, POLL, came)?;
        if came.is_empty() {
            std::thread::sleep(PAUSE);
        }
        for one in came {
            if self.work.take(one) {
                self.finish()?;
                if stop.load(Ordering::Relaxed) || !self.seat.is_reading() {
                    return Ok(());
                }
            }
        }
        self.finish()
    }

    /// Finishes what is in work, and looks at heartbeat and commit.
    fn finish(&mut self) -> Result<(), PeerError> {
        let mut kept = Ok(());
        let seat = &mut self.seat;
        let last = self.work.finish(|time| kept = seat.sleep(time));
        if let Some(last) = last {
            self.seat.member.done(last);
        }
        kept.and_then(|()| self.seat.keep())
    }
}

impl Seat {
    /// Whether what was fetched last is still its own to work on.
    fn is_reading(&self) -> bool {
        self.member.may_read() && self.member.has_begun()
    }

    /// Sends a heartbeat and commits, each if it is time; gives up what it is asked to. Nothing may be in work.
    fn keep(&mut self) -> Result<(), PeerError> {
        self.beat()?;
        if self.member.is_to_give_up() {
            self.commit_all()?;
            if self.member.is_to_give_up() {
                self.member.give_up();
                self.journal.reassigned();
                self.tell(&format!("revokes {}", self.place));
                self.beat()?;
            }
        }
        if self.commit_due <= Instant::now() {
            self.commit_due = Instant::now() + COMMIT_INTERVAL;
            self.commit()?;
        }
        Ok(())
    }

    /// Sends a heartbeat if it is time.
    fn beat(&mut self) -> Result<(), PeerError> {
        if self.member.due() > Instant::now() {
            return Ok(());
        }
        match self.member.beat()? {
            Told::Take => {
                self.journal.reassigned();
                self.tell(&format!("reads {}", self.place));
            }
            Told::Expelled => {
                self.journal.reassigned();
                self.tell("was removed from the group, and rejoins");
            }
            Told::GoOn if !self.has_told => self.tell("is in the group and has nothing to read"),
            Told::GoOn | Told::GiveUp => {}
        }
        self.has_told = true;
        Ok(())
    }

    /// Sleeps, but for heartbeats.
    fn sleep(&mut self, time: Duration) -> Result<(), PeerError> {
        let end = Instant::now() + time;
        let mut kept = Ok(());
        while let Some(rest) = end
            .checked_duration_since(Instant::now())
            .filter(|rest| !rest.is_zero())
        {
            let until_beat = self.member.due().saturating_duration_since(Instant::now());
            std::thread::sleep(rest.min(until_beat));
            if kept.is_ok() && until_beat < rest {
                kept = self.beat();
            }
        }
        kept
    }

    fn commit(&mut self) -> Result<(), PeerError> {
        if let Some(position) = self.member.commit()? {
            self.journal.committed(position, self.common.clock.now_us());
        }
        Ok(())
    }

    /// Commits all that was worked off, unless the group goes on without it.
    fn commit_all(&mut self) -> Result<(), PeerError> {
        while !self.member.is_committed() {
            self.commit()?;
            if !self.member.is_committed() {
                std::thread::sleep(PAUSE);
                self.beat()?;
            }
        }
        Ok(())
    }

    fn tell(&self, what: &str) {
        self.common.tell(&self.name, what);
    }
}

/// A record as the journal has it.
fn came(offset: i64, record: &Record<'_>) -> Option<Came> {
    let mut headers = record.headers.filter_map(Result::ok);
    let header = headers.find(|header| header.key == super::HEADER.as_bytes());
    Some(Came {
        record: number(header.and_then(|header| header.value)),
        offset,
        slot: slot(record.key, offset),
    })
}
