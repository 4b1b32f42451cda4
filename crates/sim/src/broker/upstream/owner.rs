//! A node that has claimed the shard: it writes the journal, holds a lease, and follows the bounds of the logs.

use std::collections::VecDeque;

use anabranch_core::cursor::SliceOffset;
use anabranch_core::ids::{LogId, Lsn};
use anabranch_core::log::ObservedBounds;
use anabranch_upstream::journal::{Error, Kind, LEASE, RECORD_OVERHEAD_BYTES, Writer, put_entry};
use anabranch_wire::ErrorCode;

use super::cache::Cache;
use super::kafka::{Meaning, Write};
use super::link::{Link, Task};
use super::{Happening, Mutant, Step};
use crate::broker::Process;
use crate::message::{Request, Tp};
use crate::net::{CallId, Lane};
use crate::oracle::Violation;
use crate::oracle::replay::Entry;
use crate::run::Ctx;
use crate::sights::Sight;

/// The sentence about the journal.
pub(super) const REPLAYED: &str = "every write that a node takes for durable is in the replay";
/// The sentence about the lease.
pub(super) const EXCLUSIVE: &str =
    "a former owner responds to nobody once its successor may read the ends of the logs";

/// An idle owner writes this often, and gives the shard up if a write takes longer. In microseconds.
const RENEWAL_US: u64 = 1_000_000;
const WRITE_US_MAX: u64 = 20_000_000;

/// A snapshot is due after so many bytes: far fewer than in the server.
const SNAPSHOT_AFTER_BYTES: usize = 40_000;

/// A write that Kafka has not acknowledged.
struct Writing {
    task: Task<(Writer<Link>, Result<(), Error>)>,
    kind: Kind,
    upto: Lsn,
}

pub(in crate::broker) struct Owner {
    pub(super) link: Link,
    pub(in crate::broker) cache: Cache,
    mutant: Option<Mutant>,
    /// `None` while it writes.
    writer: Option<Writer<Link>>,
    writing: Option<Writing>,
    /// What follows the write in flight.
    next: Option<(Kind, Vec<u8>)>,
    sent_us: u64,
    stored_bytes: usize,
    pub(in crate::broker) entries: Vec<(Lsn, Entry)>,
    pub(in crate::broker) committed: Lsn,
    lease_until_us: u64,
    /// Bounds that are on their way from Kafka.
    reports: Vec<(LogId, Tp, ObservedBounds)>,
    is_filling: bool,
    /// Until then no records or bounds arrive, in milliseconds since the start of the run.
    pub(super) blind_until_ms: u64,
    pub(super) frozen_until_ms: u64,
    /// Requests that have arrived while it was frozen.
    pub(super) inbox: VecDeque<(Lane, CallId, Request)>,
    /// It has closed its connections, and hands the shard over.
    pub(super) is_leaving: bool,
    /// A successor has waited for its lease.
    pub(super) is_superseded: bool,
    pub(super) is_calm: bool,
    /// Why it has given the shard up.
    pub(super) ended: Option<String>,
    pub(super) violation: Option<Violation>,
}

impl Owner {
    pub(super) fn new(
        link: Link,
        writer: Writer<Link>,
        cache: Cache,
        stored_bytes: usize,
        mutant: Option<Mutant>,
    ) -> Self {
        Self {
            link,
            cache,
            mutant,
            writer: Some(writer),
            writing: None,
            next: None,
            sent_us: 0,
            stored_bytes,
            entries: Vec::new(),
            committed: Lsn(0),
            lease_until_us: 0,
            reports: Vec::new(),
            is_filling: false,
            blind_until_ms: 0,
            frozen_until_ms: 0,
            inbox: VecDeque::new(),
            is_leaving: false,
            is_superseded: false,
            is_calm: false,
            ended: None,
            violation: None,
        }
    }

    pub(super) fn is_frozen(&self, ctx: &Ctx<'_>) -> bool {
        ctx.world.elapsed_ms() < self.frozen_until_ms
    }

    pub(in crate::broker) fn may_respond(&self, ctx: &Ctx<'_>) -> bool {
        let is_leased = ctx.world.now_us() < self.lease_until_us || self.mutant == Some(Mutant::NoLease);
        is_leased && self.ended.is_none() && !self.is_leaving
    }

    /// Notes that a response leaves.
    pub(in crate::broker) fn responds(&mut self, ctx: &mut Ctx<'_>) {
        if self.link.term() < self.cache.kafka.borrow().term() {
            ctx.saw(Sight::FormerOwnerResponded);
        }
        // Without a lease this would say nothing new. That mutant must show in what clients get.
        if self.is_superseded && self.mutant != Some(Mutant::NoLease) {
            let detail = format!(
                "node {} has a lease until {} us",
                self.link.life, self.lease_until_us
            );
            self.violation = Some(Violation::new(EXCLUSIVE, detail));
        }
    }

    fn report(&self, ctx: &Ctx<'_>, tp: Tp) -> Option<ObservedBounds> {
        let now_ms = ctx.world.elapsed_ms();
        let report = self.cache.kafka.borrow().report(tp, now_ms);
        report.filter(|_| now_ms >= self.blind_until_ms)
    }

    fn write(&mut self, ctx: &Ctx<'_>, (kind, payload): (Kind, Vec<u8>), upto: Lsn, meaning: Meaning) {
        let mut writer = self.writer.take().expect("one write is in flight at most");
        self.link.announce(meaning);
        self.sent_us = ctx.world.now_us();
        let task = Box::pin(async move {
            let written = writer.append(kind, payload.into()).await;
            (writer, written)
        });
        self.writing = Some(Writing { task, kind, upto });
    }

    /// Lets the write in flight go on. Returns its last entry if entries have become durable.
    fn poll(&mut self, ctx: &mut Ctx<'_>) -> Option<Lsn> {
        let (writer, written) = self
            .link
            .poll(ctx, &mut self.writing.as_mut()?.task, self.is_calm)?;
        let Writing { kind, upto, .. } = self.writing.take()?;
        match (written, kind) {
            (Err(Error::Deposed), _) => {
                ctx.saw(Sight::OwnerDeposed);
                self.ended = Some(Error::Deposed.to_string());
            }
            (Err(error), _) => self.violation = Some(Violation::new(super::USABLE, error.to_string())),
            (Ok(()), Kind::Release) => {
                ctx.saw(Sight::HandedOver);
                self.ended = Some("it was handed over".to_owned());
            }
            (Ok(()), Kind::Snapshot) => self.writer = Some(writer),
            (Ok(()), Kind::Entries) => {
                let counted = self.cache.kafka.borrow().counted(self.link.life);
                if counted < upto {
                    let detail = format!(
                        "node {} acknowledges {upto}, and counts up to {counted}",
                        self.link.life
                    );
                    self.violation = Some(Violation::new(REPLAYED, detail));
                }
                (self.writer, self.committed) = (Some(writer), upto);
                self.lease_until_us = self.sent_us + LEASE.as_micros() as u64;
                return Some(upto);
            }
        }
        None
    }
}

impl Process {
    pub(super) fn owner(&mut self) -> &mut Owner {
        self.owner.as_mut().expect("the run is in upstream mode")
    }

    /// Starts the next write and the next load of batches, if they are due.
    pub(in crate::broker) fn follow_up_upstream(&mut self, ctx: &mut Ctx<'_>) {
        let Some(owner) = &mut self.owner else { return };
        if !owner.is_filling && owner.cache.has_demands() {
            owner.is_filling = true;
            let delay_ms = ctx.world.rng.between(1, 40);
            ctx.world
                .after_ms(delay_ms, Happening::event(owner.link.life, Step::Fill));
        }
        if owner.writer.is_none() {
            return;
        }
        let is_renewal_due = owner.committed == Lsn(0) || ctx.world.now_us() >= owner.sent_us + RENEWAL_US;
        if let Some(next) = owner.next.take() {
            owner.write(ctx, next, owner.committed, Meaning::Other);
        } else if !owner.entries.is_empty() || is_renewal_due || owner.is_leaving {
            let write = Write {
                life: owner.link.life,
                term: owner.link.term(),
                upto: self.engine.journal().take_lsn(),
                entries: std::mem::take(&mut owner.entries),
            };
            let mut payload = Vec::new();
            for (_, entry) in &write.entries {
                let Entry::State(bytes) = entry else {
                    unreachable!("a node in upstream mode stores no records");
                };
                put_entry(&mut payload, bytes);
            }
            if owner.is_leaving {
                owner.next = Some((Kind::Release, Vec::new()));
            } else if owner.stored_bytes >= SNAPSHOT_AFTER_BYTES {
                (owner.next, owner.stored_bytes) = (Some((Kind::Snapshot, self.engine.node().snapshot())), 0);
            } else {
                owner.stored_bytes += payload.len() + RECORD_OVERHEAD_BYTES;
            }
            owner.write(
                ctx,
                (Kind::Entries, payload),
                write.upto,
                Meaning::Entries(write.into()),
            );
        } else {
            return;
        }
        owner.poll(ctx);
    }

    /// Handles what concerns a node that runs.
    pub(super) fn step(&mut self, ctx: &mut Ctx<'_>, step: Step) {
        match step {
            Step::Respond(response) => {
                self.owner().link.receive(response);
                if let Some(upto) = self.owner().poll(ctx) {
                    // They concern the store, which is empty.
                    let _ = self.engine.committed(upto, &[]);
                    self.stir_due(ctx);
                }
            }
            Step::Tick => self.tick(ctx),
            Step::Fill => {
                let (owner, now_ms) = (self.owner(), ctx.world.elapsed_ms());
                owner.is_filling = false;
                if now_ms >= owner.blind_until_ms {
                    for log in owner.cache.fill(&mut ctx.world.rng, now_ms) {
                        self.refresh(ctx, log);
                        self.wake(&[log]);
                    }
                }
            }
            Step::Arrive { .. } | Step::Thaw | Step::Abandon => unreachable!("{step:?} is not the node's"),
        }
    }

    /// Takes the bounds that Kafka sent at the last tick, and asks again.
    fn tick(&mut self, ctx: &mut Ctx<'_>) {
        for (log, tp, bounds) in std::mem::take(&mut self.owner().reports) {
            self.observe(ctx, log, tp, bounds);
        }
        let Some(owner) = &mut self.owner else { return };
        for log in self.engine.node().logs() {
            let tp = (log.topic(), log.partition());
            let report = owner.report(ctx, tp);
            owner.reports.extend(report.map(|bounds| (log.id(), tp, bounds)));
        }
        if ctx.world.rng.percent(3) {
            owner.cache.evict();
        }
        if owner.writing.is_some() && ctx.world.now_us() > owner.sent_us + WRITE_US_MAX {
            owner.ended = Some("Kafka has not stored a write in time".to_owned());
        }
        let pause_ms = ctx.world.rng.between(5, 200);
        ctx.world
            .after_ms(pause_ms, Happening::event(owner.link.life, Step::Tick));
    }

    fn observe(&mut self, ctx: &Ctx<'_>, log: LogId, tp: Tp, bounds: ObservedBounds) {
        let cache = &mut self.owner().cache;
        let (before, bounds) = (cache.bounds(log), cache.merge(log, tp, bounds));
        if before != Some(bounds) {
            let outcome = self.engine.observe(self.group_now(ctx), log, bounds);
            self.pass_on(outcome);
        }
    }

    /// Asks a log's leader for its bounds. Returns whether it has responded.
    fn refresh(&mut self, ctx: &Ctx<'_>, log: LogId) -> bool {
        let Some(tp) = self.node().log(log).map(|log| (log.topic(), log.partition())) else {
            return false;
        };
        let report = self.owner().report(ctx, tp);
        report
            .inspect(|bounds| self.observe(ctx, log, tp, *bounds))
            .is_some()
    }

    /// Gets the bounds that a request needs, as the server does before it looks at the state.
    ///
    /// # Errors
    /// Kafka has not reported them. Unlike in the server, the error concerns all partitions of a Fetch.
    pub(in crate::broker) fn prepare(
        &mut self,
        ctx: &mut Ctx<'_>,
        request: &Request,
    ) -> Result<(), ErrorCode> {
        let Some(owner) = &self.owner else { return Ok(()) };
        let lacks = |log: LogId, offset: i64| {
            let is_slice = SliceOffset::from_wire(offset)
                .and_then(SliceOffset::slice)
                .is_some();
            owner
                .cache
                .bounds(log)
                .is_none_or(|bounds| !is_slice && offset > bounds.end)
        };
        let logs: Vec<LogId> = match request {
            Request::ListOffsets { tp, .. } => self.log_of(*tp).into_iter().collect(),
            Request::Fetch { wants, .. } => wants
                .iter()
                .filter_map(|want| self.log_of(want.tp).ok().filter(|log| lacks(*log, want.offset)))
                .collect(),
            _ => Vec::new(),
        };
        if logs.into_iter().all(|log| self.refresh(ctx, log)) {
            return Ok(());
        }
        ctx.saw(Sight::BoundsUnavailable);
        Err(ErrorCode::NotLeaderOrFollower)
    }

    /// Returns whether the node has entries that are not durable, or bounds that are not Kafka's.
    pub(super) fn is_behind(&self) -> bool {
        let Some(owner) = &self.owner else { return false };
        let kafka = owner.cache.kafka.borrow();
        let mut logs = self.node().logs();
        self.node().state_lsn() > owner.committed
            || logs
                .any(|log| owner.cache.bounds(log.id()) != Some(kafka.bounds((log.topic(), log.partition()))))
    }
}
