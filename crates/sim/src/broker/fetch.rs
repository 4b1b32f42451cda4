//! Fetch and ListOffsets: what is visible, from memory or disk.

use std::borrow::Cow;
use std::sync::Arc;

use anabranch_core::group::{Caller, OffsetLookup};
use anabranch_core::ids::{LogId, Lsn, TopicId};
use anabranch_core::node::TopicRef;
use anabranch_engine::Outcome;
use anabranch_engine::fetch::progress::{Conditions, Progress, Step};
use anabranch_engine::fetch::{
    Fetch, FetchError, Look, Place, Read, Reads, Seen, Source, Want, WantTopic, size,
};
use anabranch_engine::slice_fetch::{Part, bounds_seen, renumbered};
use anabranch_upstream::directory::Item;
use anabranch_wire::ErrorCode;

use super::Process;
use super::upstream::{FetchResponse, Preparation};
use crate::focus::Focus;
use crate::message::{Answer, Edge, Got, Tp};
use crate::oracle::scripts::Standing;
use crate::oracle::slice_of;
use crate::oracle::transactions::OUTPUT;
use crate::run::Ctx;
use crate::sights::Sight;
use crate::world::{Chore, Event};

/// A fetch under way.
#[derive(Debug)]
pub(super) struct Fetching {
    fetch: Arc<Fetch>,
    caller: Arc<Caller>,
    progress: Progress,
    preparation: Preparation,
    /// When its timer fires, monotonic milliseconds.
    until_ms: u64,
    /// Whether a reader outside the groups has sent it. Only the oracles know.
    pub(super) is_script: bool,
    /// The size of a read of slices that the coordinator has not heard of.
    unreserved: Option<usize>,
    /// When that read ends. The server reads without its lock, so anything may happen meanwhile.
    held_until_ms: u64,
    /// The logs in which it has found too little; none: it has not looked, or was woken since.
    waits_on: Option<Vec<LogId>>,
}

/// A fetch that takes so many steps without waiting never ends.
const STEPS_MAX: usize = 30_000;
/// How many reads of slices of a hundred take their time.
const HELD_PERCENT: u64 = 8;
/// How long they take, at most, milliseconds.
const HELD_MS_MAX: u64 = 40;
/// Both in runs with slow reads.
const SLOW_READS: (u64, u64) = (80, 400);

impl Fetching {
    pub(super) fn new(fetch: Fetch, caller: Arc<Caller>, now_ms: u64, wait_ms: u64) -> Self {
        let fetch = Arc::new(fetch);
        Self {
            progress: Progress::new(Arc::clone(&fetch), false, now_ms, now_ms + wait_ms),
            fetch,
            caller,
            until_ms: 0,
            preparation: Preparation::default(),
            is_script: false,
            unreserved: None,
            held_until_ms: 0,
            waits_on: None,
        }
    }

    /// Whether it looks now: for the first time, since it was woken, or since its time has come. As in the
    /// server, nobody looks without a reason.
    pub(super) fn looks(&self, now_ms: u64) -> bool {
        self.waits_on.is_none() || now_ms >= self.until_ms
    }

    /// Something is different in these logs. Says whether that ends its waiting.
    pub(super) fn wake(&mut self, logs: &[LogId]) -> bool {
        let is_one = |waited: &mut Vec<LogId>| waited.iter().any(|log| logs.contains(log));
        self.waits_on.take_if(is_one).is_some()
    }

    /// Whether what was just read is to be looked at again only later. Once for each fetch at most.
    fn holds(&mut self, ctx: &mut Ctx<'_>, life: u64, is_slow: bool) -> bool {
        let (percent, ms_max) = if is_slow {
            SLOW_READS
        } else {
            (HELD_PERCENT, HELD_MS_MAX)
        };
        if self.held_until_ms > 0 || !ctx.world.rng.percent(percent) {
            return false;
        }
        self.held_until_ms = ctx.world.now().mono_ms + ctx.world.rng.between(1, ms_max);
        ctx.world
            .at_mono_ms(self.held_until_ms, Event::Broker(life, Chore::Fetches));
        true
    }
}

/// A fetch as the engine takes it: of each partition on its own, without limits but the one of the whole.
pub(super) fn understood(wants: &[crate::message::Want], bytes_max: usize) -> Fetch {
    let topic = |want: &crate::message::Want| WantTopic {
        place: Place::Id(want.tp.0),
        partitions: vec![Want {
            partition: want.tp.1,
            leader_epoch: -1,
            offset: want.offset,
            bytes_max: usize::MAX,
        }],
    };
    Fetch {
        bytes_min: 1,
        bytes_max,
        topics: wants.iter().map(topic).collect(),
    }
}

fn refused(topic: &WantTopic, error: ErrorCode) -> Got {
    let want = topic.partitions.first();
    Got {
        tp: match topic.place {
            Place::Id(id) => (id, want.map_or(-1, |want| want.partition)),
            Place::Name(_) => Tp::default(),
        },
        asked: want.map_or(-1, |want| want.offset),
        error,
        start: -1,
        high_watermark: -1,
        batches: Vec::new(),
    }
}

impl Process {
    /// The log of a partition.
    pub(super) fn log_of(&self, tp: Tp) -> Result<LogId, ErrorCode> {
        let topic = self.node().find_topic(TopicRef::Id(tp.0))?;
        topic.log(tp.1).ok_or(ErrorCode::UnknownTopicOrPartition)
    }

    /// Looks and reads, with the entry that the answer waits for; `None` if there is nothing and the fetch may wait.
    pub(super) fn fetch(
        &mut self,
        ctx: &mut Ctx<'_>,
        life: u64,
        fetching: &mut Fetching,
    ) -> Option<(Vec<Got>, Lsn)> {
        let now = ctx.world.now();
        fetching.waits_on = None;
        if now.mono_ms < fetching.held_until_ms {
            return None;
        }
        if let Some(checked) = &mut fetching.preparation.response {
            let response = checked.try_recv().ok()?;
            return Some(self.respond(ctx, fetching, response));
        }
        #[cfg(feature = "planted-faults")]
        fetching.progress.plant(self.fault);
        if let Some(owner) = &self.owner
            && !owner.prepare(&mut fetching.preparation, &fetching.fetch, &mut fetching.progress)
        {
            fetching.unreserved = None;
            return None;
        }
        let mut step = Step::Advance;
        for _ in 0..STEPS_MAX {
            step = match step {
                Step::Advance => match fetching.unreserved.take() {
                    Some(bytes) => self.watch_reservation(ctx, fetching, bytes),
                    None => self.watch_look(ctx, fetching),
                },
                Step::Read(limited) => {
                    let look = fetching.progress.look();
                    let (reads, has_missed) = self.read(ctx, &limited, look);
                    fetching.unreserved = Fetch::has_slices(look).then(|| size(&reads));
                    let next = fetching.progress.read_done(&limited, reads, has_missed);
                    let is_slow = self.focus == Some(Focus::SlowReads);
                    if fetching.unreserved.is_some() && fetching.holds(ctx, life, is_slow) {
                        return None;
                    }
                    next
                }
                Step::Park(until_ms) => {
                    fetching.waits_on = Some(fetching.progress.logs());
                    if std::mem::replace(&mut fetching.until_ms, until_ms) != until_ms {
                        ctx.saw(Sight::FetchParked);
                        ctx.world
                            .at_mono_ms(until_ms, Event::Broker(life, Chore::Fetches));
                    }
                    return None;
                }
                Step::Respond(reads, after) => {
                    let mut response = FetchResponse {
                        reads,
                        after,
                        moved: None,
                    };
                    if let Some(owner) = &self.owner {
                        response = owner.check_moves(&mut fetching.preparation, &fetching.fetch, response)?;
                    }
                    return Some(self.respond(ctx, fetching, response));
                }
            };
        }
        let detail = format!("{STEPS_MAX} steps have not brought {fetching:?} to its end");
        ctx.oracle.judge(Err(crate::oracle::Violation::new(
            "a fetch comes to an end",
            detail,
        )));
        None
    }

    fn respond(
        &mut self,
        ctx: &mut Ctx<'_>,
        fetching: &Fetching,
        response: FetchResponse,
    ) -> (Vec<Got>, Lsn) {
        let FetchResponse { reads, after, moved } = response;
        let leased = self.owner.as_mut().map(|owner| {
            let entry = anabranch_upstream::shard::bounds::waits_for(&fetching.fetch);
            owner.has_responded |= fetching.preparation.is_too_late && entry == Lsn(0) && size(&reads) > 0;
            entry
        });
        let mut look = Cow::Borrowed(fetching.progress.look());
        if let Some(moved) = moved {
            moved.mark(look.to_mut());
        }
        let found = fetching.fetch.topics.iter().zip(look.iter()).zip(reads);
        // kafka-go cannot read an empty response with another high watermark.
        let needs_end = fetching.caller.client_id.contains("kafka-go");
        let got = found.map(|((topic, seen), read)| {
            let got = self.got(ctx, topic, seen, read);
            if let Ok(seen) = seen
                && !needs_end
                // The script is no member. Under a slice id it reads the whole log, and is shown the end of that.
                && !fetching.is_script
            {
                ctx.oracle
                    .judge(ctx.oracle.check_end(self.node(), &got, seen.end()));
            }
            got
        });
        (got.collect(), after.max(leased.unwrap_or_default()))
    }

    /// Returns whether a topic has left the shard, so that no client hears what a Fetch sees of it.
    fn has_left(&self, id: TopicId) -> bool {
        let found = self.owner.as_ref().zip(self.node().topic_by_id(id));
        found.is_some_and(|(owner, topic)| !owner.serves(Item::Topic(&topic.name)))
    }

    /// Returns whether Kafka has deleted a node's topic. A real Fetch at a node has only the name, and so may be told the
    /// bounds of a later topic.
    fn is_deleted(&self, ctx: &Ctx<'_>, id: TopicId) -> bool {
        self.owner.is_some() && ctx.oracle.replay.node().topic_by_id(id).is_none()
    }

    fn advance(&mut self, ctx: &Ctx<'_>, fetching: &mut Fetching) -> (Step, Option<Outcome>) {
        let conditions = Conditions {
            now: ctx.world.now(),
            group_clock: &self.time.clock,
            caller: &fetching.caller,
            permissions: None,
            bytes_allowed: usize::MAX,
            is_draining: false,
        };
        fetching.progress.advance(&mut self.engine, &conditions)
    }

    /// Advances a fetch that has read `bytes` of slices, and notes what came of it.
    fn watch_reservation(&mut self, ctx: &mut Ctx<'_>, fetching: &mut Fetching, bytes: usize) -> Step {
        let (step, outcome) = self.advance(ctx, fetching);
        if let Some(outcome) = outcome {
            // Nothing else that is done for an answer changes what anybody reads.
            if !outcome.look_again.is_empty() {
                ctx.saw(Sight::RefreshedAtFence);
            }
            self.pass_on(outcome);
        } else if bytes > 0 {
            ctx.saw(Sight::ReadOvertaken);
        }
        step
    }

    /// Advances a fetch that looks next, and shows the oracles the request and the look.
    pub(super) fn watch_look(&mut self, ctx: &mut Ctx<'_>, fetching: &mut Fetching) -> Step {
        let fetch = Arc::clone(&fetching.fetch);
        for topic in fetch.topics.iter().filter(|_| !fetching.is_script) {
            if let (Place::Id(id), [want]) = (&topic.place, topic.partitions.as_slice()) {
                let (groups, connection) = (self.node().groups(), fetching.caller.connection);
                ctx.oracle
                    .replays
                    .fetched(groups, connection, (*id, want.partition), want.offset);
            }
        }
        let before = fetching.is_script.then(|| Standing::of(self.node().groups()));
        let (step, outcome) = self.advance(ctx, fetching);
        let look = fetching.progress.look();
        if let Some(owner) = &self.owner {
            owner.follow(&fetch, &fetching.progress);
        }
        if let Some(before) = before {
            ctx.oracle
                .screened_for_script(&before, &Standing::of(self.node().groups()), look);
        }
        if let Some(outcome) = outcome {
            self.pass_on(outcome);
        }
        for (seen, topic) in look.iter().zip(&fetch.topics) {
            if let (Ok(seen), Place::Id(id), Some(want)) = (seen, &topic.place, topic.partitions.first()) {
                let tp = (*id, want.partition);
                ctx.oracle
                    .reach
                    .seen(tp, slice_of(want.offset), seen.bounds.high_watermark);
            }
            if let (Ok(seen), Place::Id(id), Some(want)) = (seen, &topic.place, topic.partitions.first())
                && !self.has_left(*id)
                && !self.is_deleted(ctx, *id)
            {
                let mut bounds = seen.bounds;
                // A slice ends at the last stable offset, which a node may have learnt before the high watermark.
                if let Some(log) = self.node().log(seen.log)
                    && self.owner.is_some()
                    && seen.part != Part::Whole
                    && bounds.high_watermark == log.last_stable_offset()
                {
                    bounds.high_watermark = log.high_watermark();
                }
                self.show_bounds(ctx, (*id, want.partition), bounds.start, bounds.high_watermark);
            }
        }
        if look.iter().flatten().any(|seen| seen.records_max.is_some()) {
            ctx.saw(Sight::SlowStart);
        }
        for (seen, topic) in look.iter().zip(&fetch.topics) {
            if let (Ok(seen), Place::Id(id)) = (seen, &topic.place) {
                let is_limited = seen.records_max.is_some() || seen.part != Part::Whole;
                ctx.oracle
                    .judge(ctx.oracle.enabling.check_response(*id, is_limited));
            }
        }
        let is_slice = |seen: &Result<Seen, _>| {
            seen.as_ref()
                .is_ok_and(|seen| matches!(seen.part, Part::Slice(_)))
        };
        if ctx.net.script.is_some()
            && !fetching.is_script
            && let Some(served) = look.iter().position(is_slice)
        {
            self.mimic(ctx, &fetch, &fetching.caller, served);
        }
        step
    }

    /// Reads what was seen. Also returns whether the cache of upstream mode lacked batches.
    fn read(&self, ctx: &mut Ctx<'_>, fetch: &Fetch, look: &Look) -> (Reads, bool) {
        if let Some(owner) = &self.owner {
            let (reads, has_missed) = fetch.read_cached(&owner.shard.logs.in_memory(), &self.scans, look);
            if has_missed {
                ctx.saw(Sight::CacheMissed);
            }
            return (reads, has_missed);
        }
        let reads = match fetch.read(self.store(), &self.scans, look, Source::Memory) {
            Some(reads) => reads,
            None => {
                ctx.saw(Sight::ReadFromDisk);
                let read = fetch.read(self.store(), &self.scans, look, Source::Disk);
                read.unwrap_or_default()
            }
        };
        (reads, false)
    }

    fn got(
        &self,
        ctx: &mut Ctx<'_>,
        topic: &WantTopic,
        seen: &Result<Seen, ErrorCode>,
        read: Result<Read, FetchError>,
    ) -> Got {
        let (Place::Id(id), [want]) = (&topic.place, topic.partitions.as_slice()) else {
            return refused(topic, ErrorCode::InvalidRequest);
        };
        let seen = match seen {
            Ok(seen) => seen,
            Err(error) => return refused(topic, *error),
        };
        match read {
            Ok(Read { batches, .. }) => {
                let bounds = bounds_seen(seen, want.offset, batches.is_empty());
                Got {
                    tp: (*id, want.partition),
                    asked: want.offset,
                    error: ErrorCode::None,
                    start: bounds.start,
                    high_watermark: bounds.high_watermark,
                    batches: renumbered(batches, seen.part.id_bits()),
                }
            }
            Err(FetchError::Refused(error @ ErrorCode::OffsetOutOfRange)) => refused(topic, error),
            Err(error) => {
                // Only a process that has just ended may fail to read.
                if self.disk.ended().is_none() {
                    let detail = format!(
                        "partition {} of {id:?} from {}: {error}",
                        want.partition, want.offset
                    );
                    let violation = crate::oracle::Violation::new("what is visible can be read", detail);
                    ctx.oracle.judge(Err(violation));
                }
                refused(topic, error.code())
            }
        }
    }

    pub(super) fn list_offsets(&mut self, ctx: &mut Ctx<'_>, caller: &Caller, tp: Tp, edge: Edge) -> Answer {
        let log = match self.log_of(tp) {
            Ok(log) => log,
            Err(error) => return Answer::Refused(error),
        };
        let Some(log) = self.node().log(log) else {
            return Answer::Refused(ErrorCode::UnknownTopicOrPartition);
        };
        ctx.oracle.bounds(tp, log.start(), log.high_watermark());
        let numbering = match self.node().groups().numbering(caller, tp) {
            Ok(numbering) => numbering,
            Err(error) => return Answer::Refused(error),
        };
        let (first, end) = (numbering.first(log.start()), log.high_watermark());
        let (offset, lookup) = match edge {
            Edge::Earliest => (first, OffsetLookup::Start(first)),
            Edge::Latest => {
                let offset = self.engine.list_end(self.group_now(ctx), caller, tp, end);
                return Answer::Offset { offset };
            }
            Edge::Time(ms) => (
                ctx.oracle.first_sent_since(tp, log.start()..end, ms),
                OffsetLookup::Time,
            ),
        };
        self.engine.offset_listed(caller, tp, lookup);
        if let Edge::Time(_) = edge {
            self.engine.time_found(caller, tp, offset);
        }
        Answer::Offset { offset }
    }

    /// Everything that every partition holds, for the oracles.
    pub(super) fn audit(&self, ctx: &mut Ctx<'_>) {
        for log in self.node().logs() {
            let (tp, start, high_watermark) =
                ((log.topic(), log.partition()), log.start(), log.high_watermark());
            if self
                .node()
                .topic_by_id(tp.0)
                .is_some_and(|topic| topic.name == OUTPUT)
            {
                self.audit_output(ctx, tp.1);
                continue;
            }
            let mut batches = Vec::new();
            let mut next = start;
            while next < high_watermark {
                let read = match self.store().read(log.id(), next, high_watermark, 1 << 20, true) {
                    Ok(read) if !read.is_empty() => read,
                    other => {
                        let detail = format!("{tp:?} from {next} to {high_watermark}: {other:?}");
                        let violation = crate::oracle::Violation::new("what is visible can be read", detail);
                        ctx.oracle.judge(Err(violation));
                        return;
                    }
                };
                for run in &read {
                    let headers = anabranch_wire::batch::BatchIter::new(run).flatten();
                    next = headers
                        .map(|(_, header)| header.next_offset())
                        .fold(next, i64::max);
                }
                batches.extend(read);
            }
            if log.settings().compact {
                super::cleaning::audit(ctx, tp, (start, high_watermark), &batches);
            } else {
                ctx.oracle.audit(tp, start, high_watermark, &batches);
            }
        }
    }
}
