//! A member of a group: joins, reads what it is assigned, processes it, commits, gives up what it must.
//!
//! ```text
//! cast.rs      who is in a group
//! plots.rs     members whose habits fit each other
//! roles.rs     members of a run that has a focus
//! library.rs   what clients say of themselves, and the manners of each library
//! habits.rs    one member's habits: those of its library, of its program, and of its clock
//! application.rs  applications that queue work, store offsets, seek on assignment or commit in their own way
//! job.rs       an application that stops at an end offset
//! pipeline.rs  an application that commits in transactions
//! replaying.rs seeks to a time
//! events.rs    timers, responses and faults, routed to the files below
//! classic.rs   JoinGroup, SyncGroup, Heartbeat: eager (gives up all before it joins) and cooperative
//! leader.rs    the assignor of a classic leader, and the metadata that it watches
//! modern.rs    ConsumerGroupHeartbeat (KIP-848)
//! owning.rs    taking and giving up partitions, resuming at the committed offset
//! reading.rs   fetches, and what is held ahead of the work
//! work.rs      batches that the program takes, records one by one
//! long_batches.rs  batches that a revocation waits for
//! commits.rs   what is committed, when, and what comes late or twice
//! whims.rs     seeks, rests, silence, requests sent twice
//! ```
//!
//! Records are processed one after the other, each taking its time. What a commit says depends on the library: what was
//! processed, or what was handed to the program. Before it gives a partition up, a member tries once to commit; records
//! that it has in hand are thrown away then.

mod application;
pub mod cast;
mod classic;
mod commits;
mod events;
mod habits;
mod job;
mod leader;
mod library;
mod long_batches;
mod modern;
mod owning;
mod pipeline;
mod plots;
mod reading;
mod replaying;
mod reset_policy;
mod roles;
mod whims;
mod work;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use anabranch_core::ids::TopicId;

pub use application::Application;
pub use habits::{Habits, SlowRecords, Whim};
pub use library::{Ahead, Library, Stands};
pub(crate) use owning::WITHIN;
pub use reset_policy::ResetPolicy;

use super::{Clock, Seat};
use crate::message::{Request, Tp};
use crate::net::{CallId, Line};
use crate::run::Ctx;
use crate::sights::Sight;

const JOIN: u32 = 0;
const BEAT: u32 = 1;
const COMMIT: u32 = 2;
const POLL: u32 = 3;
const RESOLVE: u32 = 4;
const COME_BACK: u32 = 5;
const WORK: u32 = 6;
const WHIM: u32 = 7;
const TAKE: u32 = 8;
const OVERRUN: u32 = 9;
const TRANSACT: u32 = 10;
const DISCONNECT: u32 = 11;

/// A consumer that closes has ended its connections after so many milliseconds. One that times out keeps them.
const CLOSE_MS: u64 = 200;

/// Heartbeat interval of classic members, milliseconds.
const HEARTBEAT_MS: u64 = 1_000;
/// Session timeout of classic members: the smallest allowed.
pub(crate) const SESSION_MS: i32 = 6_000;
/// Time to give partitions up.
pub(crate) const REBALANCE_MS: i32 = 8_000;

/// Which protocol a member speaks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Style {
    /// Classic, everything given up at each rebalance.
    Eager,
    /// Classic, only what moves is given up.
    Cooperative,
    /// KIP-848.
    Modern,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// No member, or on the way to become one.
    Out,
    /// A JoinGroup is under way.
    Joining,
    /// A SyncGroup is under way.
    Syncing,
    /// A member.
    In,
    /// Has left, or was told to stay away; comes back in another life.
    Gone,
}

/// What a call is about.
#[derive(Clone, Debug)]
enum Call {
    Join {
        step: u64,
    },
    Sync,
    Beat {
        step: u64,
        owned: Option<BTreeSet<Tp>>,
    },
    Leave,
    /// What was committed, when, and what follows.
    Commit {
        offsets: Vec<(Tp, i64)>,
        step: u64,
        then: Then,
    },
    Offsets {
        step: u64,
        parts: Vec<(Tp, u64)>,
    },
    Edge {
        tp: Tp,
        serial: u64,
        why: Why,
    },
    /// The offset of a time, to seek there.
    Time {
        tp: Tp,
        serial: u64,
    },
    /// The end offset, to stop there.
    End {
        tp: Tp,
    },
    Fetch {
        serials: BTreeMap<Tp, u64>,
    },
    /// A request of its transactional producer.
    Txn,
    /// One that was sent a second time: nobody looks at the answer.
    Again,
}

/// Why a member asks for an end of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Why {
    /// To begin there.
    Reset,
    /// To begin there, by another reset policy than `earliest`.
    Policy(crate::message::Edge),
    /// To see whether it can begin at the position that it was told: not below the first end, not above the second.
    NotBelow(i64),
    NotAbove(i64),
    /// To begin at the end instead of the position that it was told.
    End(i64),
}

/// What follows a commit.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Then {
    Nothing,
    /// The next poll: a manual commit is waited for.
    Poll,
    /// Everything is given up, and the member joins again.
    Rejoin,
    /// These are given up.
    GiveUp(BTreeSet<Tp>),
    /// The member leaves.
    Leave,
}

/// A partition that the member owns.
#[derive(Clone, Debug)]
struct Part {
    /// Distinguishes this ownership, and what was read since the last seek, from earlier ones.
    serial: u64,
    /// The step of the run at which it was assigned.
    taken_at: u64,
    /// Where to read next; `None` until that is known.
    position: Option<i64>,
    /// It wants to begin at an end of the partition, and asks for that until it is told.
    resets: bool,
    /// It was kept over a generation of which the member has not learned the assignment: another may have had it.
    is_stale: bool,
    /// Where it read before that.
    before: Option<i64>,
    /// What may be committed.
    done: i64,
    /// Up to where no commit is due: the last position that was sent, -1 if that is in doubt, [`i64::MAX`] before it has one.
    committed: i64,
    /// Offsets of some records that the program has had, the latest last.
    past: VecDeque<i64>,
    /// Where the records ended that could be read, when it read last.
    end: i64,
    /// Until when the application has paused it, in milliseconds since the start of the run.
    paused_until_ms: Option<u64>,
}

/// A record that is to be processed, or is in hand.
#[derive(Clone, Debug)]
struct Work {
    tp: Tp,
    /// Of its part: it is thrown away with it.
    serial: u64,
    /// Its offset, as the client sees it.
    offset: i64,
    /// The position behind it.
    next: i64,
}

/// The member.
#[derive(Debug)]
pub struct Member {
    seat: Seat,
    /// What oracles call it.
    name: String,
    habits: Habits,
    phase: Phase,
    member_id: String,
    epoch: i32,
    metadata: leader::Metadata,
    owned: BTreeMap<Tp, Part>,
    /// The names under which topics were assigned. A classic member claims by them, also after a topic's deletion.
    names: BTreeMap<TopicId, String>,
    calls: BTreeMap<CallId, Call>,
    serials: u64,
    /// The assignment that a member of the consumer protocol was told last.
    target: Option<BTreeSet<Tp>>,
    /// The owned partitions that the broker knows of.
    told: Option<BTreeSet<Tp>>,
    /// The next heartbeat must say everything.
    full: bool,
    /// Partitions are being given up: a commit is under way.
    giving_up: bool,
    /// What follows when the application's worker has emptied its queue.
    draining: Option<Then>,
    revocation: Option<long_batches::Revocation>,
    fetching: bool,
    /// What it had done, in slices, when it was expelled.
    remembered: Vec<(Tp, i64)>,
    /// Where it was, and at which epoch, in what it gave up last.
    given_up: Option<(i32, Vec<(Tp, i64)>)>,
    /// What it keeps of its partitions while it joins again, if its library does that.
    kept: BTreeMap<Tp, Part>,
    /// The commits that were sent last: at which epoch, and what.
    sent: VecDeque<(i32, Vec<(Tp, i64)>)>,
    /// The map of [`Application::CommitsMap`].
    offset_map: BTreeMap<Tp, i64>,
    ends: job::Ends,
    pipeline: Option<pipeline::Pipeline>,
    work: VecDeque<Work>,
    /// So many of these the program has taken.
    taken: usize,
    /// The first of these is in hand.
    in_hand: bool,
    /// A timer for the end of a record's processing is set.
    working: bool,
    /// A commit that the program waits for is under way.
    waits: bool,
    /// The program waits before it takes the next batch: a timer is set.
    lingers: bool,
    /// Until when it does not heartbeat, and until when it does not read, milliseconds since the start of the run.
    deaf_until_ms: u64,
    rests_until_ms: u64,
    /// It has lost its network during that time without heartbeats.
    is_cut_off: bool,
    outage_until_ms: u64,
    /// The offset from which it has last sought back.
    retries_below: i64,
    /// Whims are over.
    settled: bool,
}

impl Member {
    /// A member of a group.
    pub fn new(index: usize, habits: Habits) -> Self {
        Self {
            seat: Seat::with_clock(
                index,
                Clock {
                    percent: habits.clock_percent,
                    ..Clock::default()
                },
            ),
            name: format!("member {index}"),
            pipeline: pipeline::Pipeline::of(index, &habits),
            habits,
            phase: Phase::Out,
            member_id: String::new(),
            epoch: 0,
            metadata: leader::Metadata::default(),
            owned: BTreeMap::new(),
            calls: BTreeMap::new(),
            serials: 0,
            target: None,
            told: None,
            full: true,
            giving_up: false,
            draining: None,
            revocation: None,
            fetching: false,
            remembered: Vec::new(),
            given_up: None,
            kept: BTreeMap::new(),
            names: BTreeMap::new(),
            sent: VecDeque::new(),
            offset_map: BTreeMap::new(),
            ends: job::Ends::new(),
            work: VecDeque::new(),
            taken: 0,
            in_hand: false,
            working: false,
            waits: false,
            lingers: false,
            deaf_until_ms: 0,
            rests_until_ms: 0,
            is_cut_off: false,
            outage_until_ms: 0,
            retries_below: 0,
            settled: false,
        }
    }

    fn call(&mut self, ctx: &mut Ctx<'_>, line: Line, request: Request, call: Call) {
        let line = if self.habits.library.one_line {
            Line::Group
        } else {
            line
        };
        let again = self.again(ctx, &request, &call);
        let id = self.seat.send(ctx, line, request);
        self.calls.insert(id, call);
        if let Some((request, call)) = again {
            let id = self.seat.send(ctx, line, request);
            self.calls.insert(id, call);
        }
    }

    fn is_modern(&self) -> bool {
        self.habits.style == Style::Modern
    }

    fn begin(&mut self, ctx: &mut Ctx<'_>, pause_ms: u64) {
        self.announce(ctx);
        if self.habits.clock_percent != 100 {
            ctx.saw(Sight::ClientClockWrong);
        }
        if self.habits.is_like_other_group {
            ctx.saw(Sight::SecondGroupAlike);
        }
        if self.habits.is_twin(self.seat.index) {
            ctx.saw(Sight::Twins);
            ctx.oracle.strangers.twins(&self.habits.introduction.host);
        }
        if ctx.oracle.strangers.accepts_clients && self.habits.library.is_untested() {
            ctx.saw(Sight::UntestedClientAccepted);
        } else if self.habits.is_strange() {
            ctx.saw(Sight::StrangeClient);
            ctx.oracle.strangers.strange(&self.habits.introduction.host);
        }
        ctx.net
            .introduce(self.seat.index, self.habits.introduction.clone());
        // The clients of the consumer protocol make their own ids.
        if self.is_modern() {
            self.member_id = format!("m{}-{:08x}", self.seat.index, ctx.world.rng.bits() as u32);
        }
        self.seat.wake_in(ctx, pause_ms, JOIN);
        self.seat.wake_in(ctx, pause_ms + HEARTBEAT_MS, BEAT);
        self.seat.wake_in(ctx, pause_ms + self.habits.commit_ms, COMMIT);
        self.seat.wake_in(ctx, pause_ms + self.habits.whim_ms, WHIM);
    }

    /// Joins, or joins again.
    fn join(&mut self, ctx: &mut Ctx<'_>) {
        if self.phase == Phase::Gone {
            return;
        }
        if self.is_modern() {
            self.join_modern(ctx);
        } else {
            self.join_classic(ctx);
        }
    }

    /// After what must be given up was committed, or could not be.
    fn after_commit(&mut self, ctx: &mut Ctx<'_>, then: Then) {
        if !self.giving_up && !matches!(then, Then::Nothing | Then::Poll) {
            // It was expelled meanwhile, and has lost everything.
            return;
        }
        if self.drains(ctx, &then) {
            return;
        }
        match then {
            Then::Nothing => {}
            Then::Poll => {
                self.waits = false;
                self.poll(ctx);
            }
            Then::Rejoin => {
                self.giving_up = false;
                self.keep_positions();
                let all: BTreeSet<Tp> = self.owned.keys().copied().collect();
                self.give_up(ctx, &all);
                self.join(ctx);
            }
            Then::GiveUp(parts) => {
                self.giving_up = false;
                self.give_up(ctx, &parts);
                if self.is_modern() {
                    self.take_target(ctx);
                } else {
                    self.join(ctx);
                }
            }
            Then::Leave => {
                self.say_farewell(ctx);
                self.seat.wake_in(ctx, CLOSE_MS, DISCONNECT);
            }
        }
    }

    fn say_farewell(&mut self, ctx: &mut Ctx<'_>) {
        let all: BTreeSet<Tp> = self.owned.keys().copied().collect();
        self.give_up(ctx, &all);
        if self.is_modern() {
            self.leave_modern(ctx);
        } else {
            self.leave_classic(ctx);
        }
        ctx.saw(Sight::MemberLeft);
        self.stay_away(ctx);
    }

    fn stay_away(&mut self, ctx: &mut Ctx<'_>) {
        self.phase = Phase::Gone;
        let pause_ms = ctx.world.rng.between(1_000, 10_000);
        self.seat.wake_in(ctx, pause_ms, COME_BACK);
    }

    /// All that it owned is lost; it is no member any more.
    fn expelled(&mut self, ctx: &mut Ctx<'_>) {
        self.remember();
        let all: BTreeSet<Tp> = self.owned.keys().copied().collect();
        self.give_up(ctx, &all);
        ctx.oracle.rising.forget(self.seat.index);
        ctx.oracle.steering.fenced(&self.member_id);
        self.giving_up = false;
        self.draining = None;
        self.revocation = None;
        self.pipeline.iter_mut().for_each(pipeline::Pipeline::expelled);
        self.target = None;
        self.told = None;
        self.full = true;
        self.epoch = 0;
        self.given_up = None;
        self.sent.clear();
        self.offset_map.clear();
        self.kept.clear();
        self.drop_work(ctx, |_| true, |_| false);
        self.waits = false;
        self.phase = Phase::Out;
    }

    /// Another instance has taken its place: an application would end here.
    fn fenced(&mut self, ctx: &mut Ctx<'_>) {
        ctx.saw(Sight::EpochFenced);
        self.expelled(ctx);
        self.stay_away(ctx);
    }
}
