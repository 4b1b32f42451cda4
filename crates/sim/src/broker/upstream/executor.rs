//! Runs the tasks of all nodes in an order that depends only on the seed, and gives them time and requests.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::task::{Context, Wake, Waker};
use std::time::{Duration, SystemTime};

use anabranch_core::ids::Now;
use anabranch_upstream::Failure;
use anabranch_upstream::kafka::{Kafka, Mutant, Task};
use anabranch_wire::ErrorCode;
use anabranch_wire::api::ApiKey;
use bytes::Bytes;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::kafka::{Request, TIMED_OUT, Ticket};
use super::node::Report;
use super::{Step, lock};
use crate::world::World;

/// A task's node, and its own number.
type TaskId = (usize, u64);

/// What tasks leave for the simulator, and the time that they see.
#[derive(Default)]
struct Mailbox {
    now_us: u64,
    now: Now,
    spawned: Vec<(usize, Task<()>)>,
    /// By their time, in microseconds since the start of the run.
    timers: BTreeMap<u64, Vec<oneshot::Sender<()>>>,
    requests: Vec<(usize, Request, Ticket)>,
    reports: Vec<Report>,
}

/// One node's way to the world.
#[derive(Clone)]
pub(crate) struct Link {
    pub(crate) node: usize,
    /// Stands for the start of the run. Only differences to it are used.
    origin: Instant,
    mutant: Option<Mutant>,
    mailbox: Arc<Mutex<Mailbox>>,
}

impl Link {
    pub(super) fn engine_time(&self) -> Now {
        lock(&self.mailbox).now
    }

    pub(super) fn report(&self, report: Report) {
        lock(&self.mailbox).reports.push(report);
    }
}

impl Kafka for Link {
    fn call(&self, key: ApiKey, version: i16, body: Bytes) -> Task<Result<Bytes, Failure>> {
        // The model lacks that protocol, which a node knows from ApiVersions without a request.
        if key.is_of_streams() {
            return Box::pin(async { Err(Failure::Rejected(ErrorCode::UnsupportedVersion)) });
        }
        let (reply, response) = oneshot::channel();
        let request = Request::decode(key, version, body);
        lock(&self.mailbox)
            .requests
            .push((self.node, request, Ticket { version, reply }));
        Box::pin(async { response.await.unwrap_or(Err(TIMED_OUT)) })
    }

    fn now(&self) -> (Instant, SystemTime) {
        let mailbox = lock(&self.mailbox);
        let wall = Duration::from_millis(mailbox.now.wall_ms.unsigned_abs());
        (
            self.origin + Duration::from_micros(mailbox.now_us),
            SystemTime::UNIX_EPOCH + wall,
        )
    }

    fn wait_until(&self, deadline: Instant) -> Task<()> {
        let (timer, fired) = oneshot::channel();
        let at_us = (deadline - self.origin).as_nanos().div_ceil(1_000) as u64;
        lock(&self.mailbox).timers.entry(at_us).or_default().push(timer);
        Box::pin(async { fired.await.unwrap_or(()) })
    }

    fn spawn(&self, task: Task<()>) {
        lock(&self.mailbox).spawned.push((self.node, task));
    }

    fn mutant(&self) -> Option<Mutant> {
        self.mutant
    }
}

struct Wakeup(TaskId, Arc<Mutex<BTreeSet<TaskId>>>);

impl Wake for Wakeup {
    fn wake(self: Arc<Self>) {
        lock(&self.1).insert(self.0);
    }
}

#[derive(Default)]
pub(super) struct Executor {
    mailbox: Arc<Mutex<Mailbox>>,
    tasks: BTreeMap<TaskId, (Task<()>, Waker)>,
    /// A set, since tokio's channels wake their waiters in no fixed order.
    woken: Arc<Mutex<BTreeSet<TaskId>>>,
    started: u64,
    /// When the events for timers come, in microseconds.
    armed: BTreeSet<u64>,
}

impl Executor {
    pub(super) fn link(&self, node: usize, mutant: Option<Mutant>) -> Link {
        Link {
            node,
            origin: Instant::now(),
            mutant,
            mailbox: Arc::clone(&self.mailbox),
        }
    }

    /// Sets the clocks, and fires the timers that are due.
    pub(super) fn advance(&mut self, world: &World) {
        let mut mailbox = lock(&self.mailbox);
        (mailbox.now_us, mailbox.now) = (world.now_us(), world.now());
        self.armed.remove(&world.now_us());
        while let Some(due) = mailbox
            .timers
            .first_entry()
            .filter(|next| *next.key() <= world.now_us())
        {
            due.remove();
        }
    }

    /// Schedules an event for the next timer that a task waits for.
    pub(super) fn arm(&mut self, world: &mut World) {
        while let Some(next) = lock(&self.mailbox).timers.first_entry() {
            if next.get().iter().all(oneshot::Sender::is_closed) {
                next.remove();
                continue;
            }
            let at_us = world.now_us().max(*next.key());
            if self.armed.first().is_none_or(|armed| at_us < *armed) {
                self.armed.insert(at_us);
                Step::Wake.after_us(world, at_us - world.now_us());
            }
            return;
        }
    }

    /// Polls one woken task, chosen by chance, of the nodes that run. Returns whether there was one.
    pub(super) fn poll_one(&mut self, world: &mut World, runs: impl Fn(usize) -> bool) -> bool {
        for (node, task) in lock(&self.mailbox).spawned.drain(..) {
            self.started += 1;
            let waker = Waker::from(Arc::new(Wakeup((node, self.started), Arc::clone(&self.woken))));
            waker.wake_by_ref();
            self.tasks.insert((node, self.started), (task, waker));
        }
        let ready = Vec::from_iter(lock(&self.woken).iter().copied().filter(|id| runs(id.0)));
        let Some(id) = world.rng.pick(&ready) else {
            return false;
        };
        lock(&self.woken).remove(id);
        if let Some((task, waker)) = self.tasks.get_mut(id)
            && task.as_mut().poll(&mut Context::from_waker(waker)).is_ready()
        {
            self.tasks.remove(id);
        }
        true
    }

    /// Drops all tasks of a node.
    pub(super) fn kill(&mut self, node: usize) {
        self.tasks.retain(|id, _| id.0 != node);
    }

    pub(super) fn take_requests(&self) -> Vec<(usize, Request, Ticket)> {
        std::mem::take(&mut lock(&self.mailbox).requests)
    }

    pub(super) fn take_reports(&self) -> Vec<Report> {
        std::mem::take(&mut lock(&self.mailbox).reports)
    }
}
