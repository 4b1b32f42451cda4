//! The engine behind its lock, and what connects it with connections, threads and the clock.
//!
//! ```text
//!                 with / update / group: one short lock
//! api/* ------------------------------------------------+--> Core { engine, parked fetches and joins }
//!                                                       |       | decisions become entries, in the same lock
//!                                                       v       v
//!                                                      journal (a queue) -------> its writer
//!                                                                                   |
//!      connections <-- Durable::advance <-- high watermarks, parked fetches <-- committed()
//! ```
//!
//! Nothing blocks under the lock.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use anabranch_core::config::BrokerSettings;
use anabranch_core::group::{Caller, Coordinator, Effects, Token, Topics};
use anabranch_core::ids::{LogId, Lsn, Now, Offset};
use anabranch_core::limits::SCAN_CACHE_BYTES_MAX;
use anabranch_core::log::Log;
use anabranch_core::node::{LogEffect, Node};
use anabranch_engine::counting::Counting;
use anabranch_engine::journal::Appender;
use anabranch_engine::slices::ScanCache;
use anabranch_engine::{Engine, GroupClock, Outcome};
use anabranch_wire::ErrorCode;
use tokio::sync::{Notify, watch};

use crate::broker::fetch_wait::FetchWaits;
use crate::broker::group_replies::{GroupReplies, Waiting};
use crate::broker::timed_lock::{Guard, TimedLock};
use crate::net::connection::Shared;
use crate::support::clock::Clock;

/// The back end's queue for the engine's entries.
pub(crate) type BrokerJournal = Arc<dyn Appender + Send + Sync>;

/// The engine, its lock and its waiters. Both the broker and its back end hold it.
pub(crate) struct EngineHost {
    pub(super) core: TimedLock<Core>,
    /// Batches with their records found, for readers of slices.
    pub(crate) scans: ScanCache,
    pub(crate) shared: Arc<Shared>,
    pub(crate) clock: Clock,
    /// The settings at the start, for those that cannot change: they are read without the lock.
    pub(crate) at_start: BrokerSettings,
    pub(crate) data_dir: PathBuf,
    /// A deadline of the coordinator has moved nearer.
    pub(crate) deadline_moved: Notify,
    /// The planner of elastic groups is to be asked.
    pub(crate) plan_wanted: Notify,
    /// Queue counts may have to change: members came or went, or configurations changed.
    pub(crate) queues_wanted: Notify,
    /// A record of a share group waits for its dead letter.
    pub(super) letters_wanted: Notify,
    /// A consumer group has given a record up.
    pub(super) parking_wanted: Notify,
    /// Groups have come from another node, with slices whose delivered records are not known.
    pub(crate) recalls_wanted: Notify,
    /// Something was decided or refused.
    pub(crate) decided: Notify,
    pub(super) counting: Mutex<Counting>,
    /// Why the broker must end, once it must.
    fatal: watch::Sender<Option<String>>,
}

/// What the lock guards.
pub(crate) struct Core {
    pub(crate) engine: Engine<BrokerJournal>,
    pub(crate) waits: FetchWaits,
    replies: GroupReplies,
    /// The time that sessions of members go by.
    pub(crate) group_clock: GroupClock,
    /// The deadline that the timer task sleeps until, milliseconds of group time.
    armed: Option<u64>,
}

impl Core {
    /// The state as it is by now.
    pub(crate) fn node(&self) -> &Node {
        self.engine.node()
    }
}

/// One change of the state under way, under the lock.
pub(crate) type Update<'a> = anabranch_engine::Update<'a, BrokerJournal>;

impl EngineHost {
    pub(crate) fn new(engine: Engine<BrokerJournal>, shared: Shared, clock: Clock, data_dir: &Path) -> Self {
        Self {
            at_start: engine.node().settings().clone(),
            core: TimedLock::new(Core {
                group_clock: GroupClock::starting_at(Lsn(0)),
                engine,
                waits: FetchWaits::default(),
                replies: GroupReplies::default(),
                armed: None,
            }),
            scans: ScanCache::new(SCAN_CACHE_BYTES_MAX),
            shared: Arc::new(shared),
            clock,
            data_dir: data_dir.to_owned(),
            deadline_moved: Notify::new(),
            plan_wanted: Notify::new(),
            queues_wanted: Notify::new(),
            letters_wanted: Notify::new(),
            parking_wanted: Notify::new(),
            recalls_wanted: Notify::new(),
            decided: Notify::new(),
            counting: Mutex::default(),
            fatal: watch::Sender::new(None),
        }
    }

    /// Sizes the spill, and drops the scanned batches of deleted records. Call it every second; it may block.
    pub(crate) fn tick_scans(&self, spill_bytes_max: u64, spare_bytes: u64) {
        let configured = self.with(|core| core.node().settings().spill_bytes_max);
        self.scans.tick(spill_bytes_max.min(configured), spare_bytes);
        for log in self.scans.logs() {
            match self.with(|core| core.node().log(log).map(Log::start)) {
                Some(start) => self.scans.forget_below(log, start),
                None => self.scans.forget(log),
            }
        }
    }

    /// Counts an error and gives its number.
    pub(crate) fn code(&self, code: ErrorCode) -> i16 {
        if code != ErrorCode::None {
            self.shared.metrics.error(code);
        }
        code.code()
    }

    #[track_caller]
    pub(crate) fn lock(&self) -> Guard<'_, Core> {
        self.core.lock(|| {
            // A handler panicked in the middle of a change: the state in memory may not be what the journal says.
            self.fail("a request was interrupted by a fault in the broker itself".to_owned());
        })
    }

    /// Locks, and returns the time that the coordinator goes by.
    #[track_caller]
    pub(super) fn lock_for_groups(&self) -> (Guard<'_, Core>, Now) {
        let core = self.lock();
        let now = core.group_clock.now(self.clock.now());
        (core, now)
    }

    /// Looks, or changes what is volatile.
    #[track_caller]
    pub(crate) fn with<T>(&self, work: impl FnOnce(&mut Core) -> T) -> T {
        work(&mut self.lock())
    }

    /// Looks at the state and perhaps changes it. Returns with the entry that the answer must wait for.
    #[track_caller]
    pub(crate) fn update<T>(&self, work: impl FnOnce(&mut Update<'_>) -> T) -> (T, Lsn) {
        let now = self.clock.now();
        let mut core = self.lock();
        let before = core.node().state_lsn();
        let (result, outcome) = core.engine.update(now, work);
        if outcome.after > before {
            self.queues_wanted.notify_one();
        }
        (result, self.pass_on(&mut core, outcome))
    }

    /// Hands a request to the coordinator. Returns with the entry that the answer must wait for.
    pub(crate) fn group<T>(
        &self,
        work: impl FnOnce(&mut Coordinator, &dyn Topics, Now) -> (T, Effects),
    ) -> (T, Lsn) {
        let (mut core, now) = self.lock_for_groups();
        let (result, outcome) = core.engine.group(now, work);
        (result, self.pass_on(&mut core, outcome))
    }

    /// The same for a request whose answer comes under a token, perhaps later.
    pub(crate) fn group_reply(
        &self,
        work: impl FnOnce(&mut Coordinator, &dyn Topics, Now, Token) -> Effects,
    ) -> Waiting {
        let (mut core, now) = self.lock_for_groups();
        let (token, outcome) = core.engine.group_reply(now, work);
        let waiting = core.replies.wait(token);
        self.pass_on(&mut core, outcome);
        waiting
    }

    /// Nobody waits for the answer to `token` any more.
    pub(crate) fn group_reply_unwanted(&self, token: Token) {
        let mut core = self.lock();
        if core.replies.forget(token) {
            let now = core.group_clock.now(self.clock.now());
            let outcome = core.engine.disconnected(now, token);
            self.pass_on(&mut core, outcome);
        }
    }

    /// A client has introduced itself on its connection.
    pub(crate) fn introduced(&self, caller: &Caller) {
        self.lock().engine.introduced(caller);
    }

    /// Looks at the groups. Returns with the entry that the answer must wait for.
    pub(crate) fn group_read<T>(&self, work: impl FnOnce(&Coordinator, &dyn Topics) -> T) -> (T, Lsn) {
        let core = self.lock();
        let node = core.engine.node();
        (work(node.groups(), &node.partitions()), node.state_lsn())
    }

    /// Does a chore of the engine.
    #[track_caller]
    pub(crate) fn chore(&self, work: impl FnOnce(&mut Engine<BrokerJournal>, Now) -> Outcome) {
        let now = self.clock.now();
        let mut core = self.lock();
        let outcome = work(&mut core.engine, now);
        self.pass_on(&mut core, outcome);
    }

    /// Tells everybody what has come of a change. Returns the entry that its answer must wait for.
    pub(crate) fn pass_on(&self, core: &mut Core, outcome: Outcome) -> Lsn {
        let Outcome {
            after,
            replies,
            notices,
            look_again,
            plan_soon,
        } = outcome;
        core.group_clock.queued(after, self.clock.now().mono_ms);
        core.replies.deliver(replies, after);
        for notice in notices {
            if notice.group.is_empty() {
                tracing::warn!("{}", notice.text);
            } else if notice.is_warning {
                tracing::warn!(group = notice.group, "{}", notice.text);
            } else {
                tracing::info!(group = notice.group, "{}", notice.text);
            }
        }
        look_again.into_iter().for_each(|log| core.waits.wake(log));
        if plan_soon {
            self.plan_wanted.notify_one();
            self.queues_wanted.notify_one();
        }
        if core.node().groups().has_new_given_up() {
            self.parking_wanted.notify_one();
        }
        if core.node().shares().may_have_letters() {
            self.letters_wanted.notify_one();
        }
        let next = core.engine.next_deadline();
        if next.is_some_and(|next| core.armed.is_none_or(|armed| next < armed)) {
            core.armed = next;
            self.deadline_moved.notify_one();
        }
        after
    }

    /// The same after the planner or the machine of queue mode was asked. Who waits for decisions looks through the logs of all
    /// groups under the lock, and most thoughts decide nothing: he is woken only if there is an entry since `before`.
    pub(crate) fn pass_on_decisions(&self, core: &mut Core, before: Lsn, outcome: Outcome) -> Lsn {
        let after = self.pass_on(core, outcome);
        if after > before {
            self.decided.notify_waiters();
        }
        after
    }

    /// Lets the coordinator act on what is due, and says when it wants to be called again: at a monotonic time, or only
    /// when `deadline_moved` says so.
    pub(crate) fn on_time(&self) -> Option<u64> {
        let mut core = self.lock();
        let real = self.clock.now();
        let now = core.group_clock.now(real);
        // The caller will sleep until whatever comes out of this, so nobody needs to wake it meanwhile.
        core.armed = Some(0);
        let outcome = core.engine.on_time(now);
        self.pass_on(&mut core, outcome);
        core.armed = core.engine.next_deadline();
        let deadline = core.armed?;
        core.group_clock.real(deadline, real.mono_ms)
    }

    /// Notes that a group of entries is durable. Returns what a store must now do about deleted records.
    pub(crate) fn committed(&self, upto: Lsn, tails: &[(LogId, Offset)]) -> Vec<LogEffect> {
        let effects = {
            let mut core = self.lock();
            if core.group_clock.committed(upto, self.clock.now().mono_ms) {
                self.plan_wanted.notify_one();
                self.deadline_moved.notify_one();
            }
            let effects = core.engine.committed(upto, tails);
            tails.iter().for_each(|(log, _)| core.waits.wake(*log));
            // A fetch below a log's new start is answered with an error.
            effects.iter().for_each(|effect| core.waits.wake(effect.log()));
            effects
        };
        self.shared.metrics.commit_groups.inc();
        self.shared.durable.advance(upto);
        effects
    }

    /// A topic came into being because somebody asked for it.
    pub(crate) fn auto_created(&self, name: &str) {
        self.shared.metrics.topics_auto_created.inc();
        tracing::info!(topic = name, "topic created on demand");
    }

    /// The broker cannot go on: nothing more is acknowledged, and the process is to end.
    pub(crate) fn fail(&self, why: String) {
        self.shared.durable.fail();
        self.fatal.send_if_modified(|known| {
            let is_first = known.is_none();
            if is_first {
                tracing::error!(why, "the broker cannot go on and acknowledges nothing any more");
                *known = Some(why);
            }
            is_first
        });
    }

    /// Why the broker must end; waits until it must.
    pub(crate) async fn failed(&self) -> String {
        let mut fatal = self.fatal.subscribe();
        match fatal.wait_for(Option::is_some).await {
            Ok(why) => why.clone().unwrap_or_default(),
            // Unreachable while `self` lives.
            Err(_) => String::new(),
        }
    }

    /// Why the broker must end, if it must.
    pub(crate) fn failure(&self) -> Option<String> {
        self.fatal.borrow().clone()
    }

    /// Answers all that is parked, since the server ends.
    pub(crate) fn release_parked(&self) {
        self.with(|core| {
            core.waits.wake_all();
            core.replies.abandon();
        });
    }

    /// Size of the file system that holds the data, and what of it is free for us, bytes; `None` if that cannot be told.
    pub(crate) fn disk_space(&self) -> Option<(i64, i64)> {
        let found = rustix::fs::statvfs(&self.data_dir).ok()?;
        let bytes = |blocks: u64| i64::try_from(blocks.saturating_mul(found.f_frsize)).unwrap_or(i64::MAX);
        Some((bytes(found.f_blocks), bytes(found.f_bavail)))
    }
}
