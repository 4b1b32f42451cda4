//! A member of the group, in a thread of its own, used as an ordinary program uses its client: it works on each record for a
//! fixed time, and what is done is committed once a second.
//!
//! There are two clients, which share nothing: librdkafka, unmodified, and the project's own.

mod librdkafka;
mod own;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::Sender;
use std::thread::JoinHandle;
use std::time::Duration;

use anabranch_core::cursor::SliceOffset;
use anabranch_wire::slot::{Slot, slot_of_key, slot_of_offset};
use clap::ValueEnum;

use super::backlog::HEADER;
use super::journal::{Clock, Delivered, Journal};
use super::place::Place;
use super::work::Work;
use crate::failure::{Failure, Outcome};

/// How long one wait for a record lasts.
const POLL: Duration = Duration::from_millis(50);

/// How often what is done is committed.
const COMMIT_INTERVAL: Duration = Duration::from_secs(1);

/// What the members read with.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Client {
    /// The library behind most clients that are not Java.
    Librdkafka,
    /// The project's own, for tools.
    Own,
}

impl Client {
    /// Name and version.
    pub(crate) fn title(self) -> String {
        match self {
            Client::Librdkafka => format!("librdkafka {}", rdkafka::util::get_rdkafka_version().1),
            Client::Own => format!("own {}", env!("CARGO_PKG_VERSION")),
        }
    }
}

/// What all members have in common.
#[derive(Clone)]
pub(crate) struct Common {
    pub(crate) clock: Clock,
    pub(crate) cost: Duration,
    pub(crate) client: Client,
    /// `classic` or `consumer`.
    pub(crate) protocol: &'static str,
    pub(crate) delivered: Arc<Delivered>,
    /// What happens to members, for people.
    pub(crate) tell: Sender<String>,
}

impl Common {
    fn tell(&self, name: &str, what: &str) {
        // Nobody listens any more once the demo is at its end.
        let _ = self.tell.send(format!("{name} {what}"));
    }
}

/// A member that was started.
pub(crate) struct Member {
    pub(crate) name: String,
    pub(crate) journal: Arc<Journal>,
    pub(crate) started_us: u64,
    stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<Outcome>>,
}

impl Member {
    /// Starts a consumer, which joins the group.
    pub(crate) fn start(number: u32, place: &Place, common: &Common) -> Outcome<Member> {
        let name = format!("member-{number}");
        let journal = Arc::new(Journal::new());
        let work = Work::new(number, common, &journal);
        let stop = Arc::new(AtomicBool::new(false));
        let told = Arc::clone(&stop);
        let run: Box<dyn FnOnce() -> Outcome + Send> = match common.client {
            Client::Librdkafka => {
                let consumer = librdkafka::subscribe(&name, place, common, &journal, work)?;
                Box::new(move || librdkafka::run(consumer, &told))
            }
            Client::Own => {
                let consumer = own::Own::connect(&name, place, common, &journal, work)?;
                Box::new(move || consumer.run(&told))
            }
        };
        let thread = std::thread::Builder::new()
            .name(name.clone())
            .spawn(run)
            .map_err(|error| Failure::failed(format!("cannot start a thread: {error}")))?;
        Ok(Member {
            name,
            journal,
            started_us: common.clock.now_us(),
            stop,
            thread: Some(thread),
        })
    }

    /// Tells it to finish what it is at, commit, and leave.
    pub(crate) fn leave(&self) {
        self.stop.store(true, Ordering::Relaxed);
    }

    /// Whether it was told to leave.
    pub(crate) fn is_leaving(&self) -> bool {
        self.stop.load(Ordering::Relaxed)
    }

    /// Whether its thread has ended.
    pub(crate) fn has_ended(&self) -> bool {
        self.thread.as_ref().is_none_or(JoinHandle::is_finished)
    }

    /// Waits for its end; its failure if it had one.
    pub(crate) fn join(&mut self) -> Outcome {
        self.leave();
        match self.thread.take().map(JoinHandle::join) {
            None => Ok(()),
            Some(Ok(ended)) => ended,
            Some(Err(_)) => Err(Failure::failed(format!("{} ended in a panic", self.name))),
        }
    }
}

/// A thread must not go on behind the broker's end.
impl Drop for Member {
    fn drop(&mut self) {
        let _ = self.join();
    }
}

/// Which record of the list it is, by its header; a number that no record has if it does not say.
fn number(header: Option<&[u8]>) -> u32 {
    let text = header.and_then(|value| std::str::from_utf8(value).ok());
    text.and_then(|text| text.parse().ok()).unwrap_or(u32::MAX)
}

/// Returns the slot of a record in a new split. `offset` is as the member sees it, and may carry a slice id.
fn slot(key: Option<&[u8]>, offset: i64) -> Slot {
    match key {
        Some(key) => slot_of_key(key),
        None => slot_of_offset(SliceOffset::from_wire(offset).map_or(offset, SliceOffset::offset)),
    }
}
