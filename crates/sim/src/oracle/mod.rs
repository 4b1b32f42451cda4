//! The oracles: one file per invariant, each with the sentence that it stands for.
//!
//! They are told what clients did and learned, and what the broker showed, and compare that with what may be. An
//! outcome is ok, failed or *unknown*; what is unknown may have happened, or may happen yet, and is never taken for
//! failed. The first violation ends the run. `exemptions` lists what they accept all the same.
//!
//! | file | invariant |
//! |---|---|
//! | `durability` | an acknowledged record survives, where it was told |
//! | `agreement` | one offset, one value |
//! | `order` | what is sent later comes later |
//! | `idempotence` | once each, in order, without a hole |
//! | `ledger` | nothing invented, nothing foreign, nothing refused |
//! | `watermark` | the high watermark never goes back |
//! | `log_start` | deletion only when asked for, or due |
//! | `compaction` | the latest value of each key survives |
//! | `transactions` | whole or not at all; no aborted record is read; each record's output is committed once |
//! | `commits` | acknowledged commits stay, and go forward |
//! | `topics` | acknowledged changes of topics stay |
//! | `ownership` | one owner at a time; nobody else commits what it owns |
//! | `delivery` | at least once; and all of it, once faults have healed |
//! | `removals` | a member that sends its heartbeats stays in its group |
//! | `epochs` | epochs grow |
//! | `producer_ids` | unique for ever |
//! | `replay` | recovery is a function of the journal; what was committed is in it |
//! | `moves` | upstream mode: a group works on one side at a time, and its offset in Kafka is safe |
//! | `queues` | queue mode: W <= R; nothing is stored elsewhere, nothing goes unread; the counts settle |
//!
//! Of groups whose members share a partition, by the numbers of the design's invariants; `watch` feeds them what is durable,
//! `truth` knows what the logs hold:
//!
//! | file | invariant |
//! |---|---|
//! | `slots` | 1: every slot once |
//! | `progress` | 2: at least once; positions go forward, divisions begin and end where they are exact |
//! | `work` | 3: a slot's records in order, one member at a time |
//! | `barriers` | a record of an unknown key keeps its order with all others |
//! | `slices`, `rested` | 4: ids are durable before they are seen, and grow; a slice is read as it is |
//! | `callbacks` | with `elastic.handover=revoke`, no slot changes owner without the rebalance callbacks |
//! | `enabling` | a group that was never enabled is as on Kafka; one that is disabled merges |
//! | `joins` | co-partitioned topics are split only if all of them can be |
//! | `partition_end` | a member is shown the end only of the whole partition |
//! | `metadata` | commit metadata survives splits and merges |
//! | `idle` | no member is idle beside a backlog that could be split |
//! | `rising` | offsets never fall for a living member |
//! | `steering` | pauses and seeks on assignment are respected |
//! | `marks` | a group is marked only for what its members did |
//! | `replays` | a seek to a time is not cut short |
//! | `deferrals`, `boundary` | `group defer` loses and repeats nothing, keeps the sides apart, and ends |
//! | `tenants` | a suspended key or partition is not delivered, and holds nothing else up; keepers are apart from loud keys |
//! | `account` | the records that operators are shown add up to those that no member has processed |
//! | `chains` | a chain keeps no empty slices, and its position does not slip |
//! | `strangers` | who cannot live with shares stays out of it |
//! | `scripts` | a reader that looks like a member gets all records, and changes no group |
//! | `outside` | 5: outsiders see a plain offset, the lowest |
//! | `agreement`, `durability`, and the bytes below | 6 and 7: the log stays as it is, also for those who read slices |

pub mod account;
pub mod agreement;
pub mod barriers;
pub mod batches;
pub mod boundary;
mod by_offset;
pub mod callbacks;
pub mod ceiling;
pub mod chains;
pub mod commits;
pub mod compaction;
pub mod deferrals;
pub mod delivery;
pub mod durability;
pub mod enabling;
pub mod epochs;
pub mod exemptions;
pub mod idempotence;
pub mod idle;
pub mod joins;
pub mod ledger;
pub mod log_start;
pub mod marks;
mod members;
pub mod metadata;
pub mod moves;
pub mod order;
pub mod outside;
pub mod own_slots;
pub mod ownership;
pub mod partition_end;
pub mod placement;
pub mod producer_ids;
mod producers;
mod programs;
pub mod progress;
mod queue_resets;
pub mod queues;
pub mod removals;
pub mod replay;
pub mod replays;
pub mod rested;
pub mod rewinds;
pub mod rising;
pub mod scripts;
pub mod sets;
pub mod slices;
pub mod slots;
pub mod starts;
pub mod steering;
pub mod story;
pub mod strangers;
pub mod tenants;
pub mod topics;
pub mod transactions;
pub mod truth;
pub mod watch;
pub mod watermark;
pub mod work;

use anabranch_core::log::Log;
use anabranch_core::node::Node;
use anabranch_wire::batch::BatchHeader;
use bytes::Bytes;

use crate::message::Tp;
use crate::record::RecordId;
use crate::sights::Sight;
use anabranch_core::cursor::{SliceId, SliceOffset};
use batches::Form;
use commits::Key;
use durability::Audit;
pub use producers::Intent;

/// What must not happen has happened.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The invariant, as a sentence.
    pub invariant: &'static str,
    /// What was seen.
    pub detail: String,
    /// The group and partition that it is about, if it is about one.
    pub about: Option<Key>,
}

impl Violation {
    /// A violation of an invariant.
    pub fn new(invariant: &'static str, detail: String) -> Self {
        Self {
            invariant,
            detail,
            about: None,
        }
    }

    /// It is about this group and partition.
    pub fn about(self, key: &Key) -> Self {
        Self {
            about: Some(key.clone()),
            ..self
        }
    }
}

/// Where in the log a position is, whether a client names it plain or in a slice.
pub(crate) fn log_offset(wire: i64) -> i64 {
    SliceOffset::from_wire(wire).map_or(wire, SliceOffset::offset)
}

/// The slice that it is in; none for a plain one.
pub(crate) fn slice_of(wire: i64) -> Option<SliceId> {
    SliceOffset::from_wire(wire)?.slice()
}

/// The judgement of an oracle.
pub type Verdict = Result<(), Violation>;

/// The sentence about batches as bytes.
const BYTES: &str = "a batch is stored and served as it was sent, but for offset and epoch";
/// The sentence about readers.
const STEADY: &str = "a reader sees every record once, in the order of offsets";

/// All of them.
#[derive(Debug)]
#[expect(missing_docs, reason = "each field is the oracle of the module of its name")]
pub struct Oracles {
    /// The groups that an operator has asked to suspend.
    pub suspended: std::collections::BTreeSet<String>,
    pub batches: batches::Batches,
    pub ledger: ledger::Ledger,
    pub agreement: agreement::Agreement,
    pub durability: durability::Durability,
    pub order: order::Order,
    pub watermark: watermark::Watermark,
    pub log_start: log_start::LogStart,
    pub commits: commits::Commits,
    pub topics: topics::Topics,
    pub ownership: ownership::Ownership,
    pub delivery: delivery::Delivery,
    pub epochs: epochs::Epochs,
    pub producer_ids: producer_ids::ProducerIds,
    pub replay: replay::Replay,
    pub progress: progress::Progress,
    pub work: work::Works,
    pub slices: slices::Slices,
    pub outside: outside::Outside,
    pub story: story::Story,
    pub unproven: scripts::UnprovenSeeks,
    pub strangers: strangers::Strangers,
    pub queues: queues::Queues,
    pub callbacks: callbacks::Callbacks,
    pub idle: idle::Idle,
    pub removals: removals::Removals,
    pub marks: marks::Marks,
    pub exemptions: exemptions::Exemptions,
    pub rising: rising::Rising,
    pub starts: starts::Starts,
    pub steering: steering::Steering,
    pub replays: replays::Replays,
    pub moves: moves::Moves,
    /// Upstream mode: the names of the topics that Kafka has deleted.
    pub deleted_in_kafka: std::collections::BTreeMap<anabranch_core::ids::TopicId, String>,
    pub enabling: enabling::Enabling,
    pub metadata: metadata::Metadata,
    pub reach: partition_end::Reach,
    pub chains: chains::Chains,
    pub deferrals: deferrals::Deferrals,
    pub tenants: tenants::Tenants,
    /// The hash of the durable decisions and refusals, and of all notices.
    pub decisions: crate::fingerprint::Digest,
    /// The step of the run.
    pub step: u64,
    /// The time of each step, in milliseconds since the start of the run.
    times_ms: Vec<u64>,
    sights: Vec<Sight>,
    violation: Option<Violation>,
}

impl Oracles {
    /// The oracles of a run that begins with an empty folder, whose state is `node`.
    pub fn new(node: Node) -> Self {
        Self {
            batches: batches::Batches::default(),
            suspended: Default::default(),
            decisions: Default::default(),
            ledger: ledger::Ledger::default(),
            agreement: agreement::Agreement::default(),
            durability: durability::Durability::default(),
            order: order::Order::default(),
            watermark: watermark::Watermark::default(),
            log_start: log_start::LogStart::default(),
            commits: commits::Commits::default(),
            topics: topics::Topics::default(),
            ownership: ownership::Ownership::default(),
            delivery: delivery::Delivery::default(),
            epochs: epochs::Epochs::default(),
            producer_ids: producer_ids::ProducerIds::default(),
            replay: replay::Replay::new(node),
            progress: progress::Progress::default(),
            work: work::Works::default(),
            slices: slices::Slices::default(),
            outside: outside::Outside::default(),
            story: story::Story::default(),
            unproven: scripts::UnprovenSeeks::default(),
            strangers: strangers::Strangers::default(),
            queues: queues::Queues::default(),
            callbacks: callbacks::Callbacks::default(),
            idle: idle::Idle::default(),
            removals: removals::Removals::default(),
            marks: marks::Marks::default(),
            exemptions: exemptions::Exemptions::default(),
            rising: rising::Rising::default(),
            starts: starts::Starts::default(),
            steering: steering::Steering::default(),
            replays: replays::Replays::default(),
            enabling: enabling::Enabling::default(),
            metadata: metadata::Metadata::default(),
            reach: partition_end::Reach::default(),
            chains: chains::Chains::default(),
            deferrals: deferrals::Deferrals::default(),
            tenants: tenants::Tenants::default(),
            moves: moves::Moves::default(),
            deleted_in_kafka: [].into(),
            step: 0,
            times_ms: vec![0],
            sights: Vec::new(),
            violation: None,
        }
    }

    /// Begins a step of the run, `now_ms` after its start.
    pub fn begin_step(&mut self, step: u64, now_ms: u64) {
        self.step = step;
        self.times_ms.resize(step as usize + 1, now_ms);
    }

    /// Returns the time of a step that has begun, in milliseconds since the start of the run.
    fn ms_at(&self, step: u64) -> u64 {
        self.times_ms[step as usize]
    }

    /// Takes a judgement in. The first violation counts.
    pub fn judge(&mut self, verdict: Verdict) {
        if let (Err(violation), None) = (verdict, &self.violation) {
            self.violation = Some(violation);
        }
    }

    /// The first violation, if there was one.
    pub fn violation(&self) -> Option<&Violation> {
        self.violation.as_ref()
    }

    /// The broker shows the bounds of a log.
    pub fn bounds(&mut self, tp: Tp, start: i64, high_watermark: i64) {
        // Kafka loses records there.
        if tp == moves::PARTITION {
            return;
        }
        let verdict = self.watermark.shown(tp, high_watermark);
        self.judge(verdict);
        let verdict = self.log_start.shown(tp, start, high_watermark);
        self.judge(verdict);
    }

    /// Somebody asked for records from `asked` on and got these batches, all of them below `upto`. Returns offset and number
    /// of each.
    pub fn read(
        &mut self,
        who: &str,
        tp: Tp,
        asked: i64,
        upto: i64,
        batches: &[Bytes],
    ) -> Vec<(i64, RecordId)> {
        let mut next = asked;
        let mut found = Vec::new();
        let form = if self.batches.may_be_cut {
            Form::Part
        } else {
            Form::AsSent
        };
        for bytes in batches {
            for (offset, id) in self.open(tp, bytes, form) {
                if offset < asked {
                    continue;
                }
                if offset != next || offset >= upto {
                    let detail = format!(
                        "{who} reads {tp:?} from {asked} to {upto}: after {next} should come, {offset} comes"
                    );
                    self.judge(Err(Violation::new(STEADY, detail)));
                }
                next = offset + 1;
                found.push((offset, id));
                let verdict = self.agreement.observe(tp, offset, id, who);
                self.judge(verdict);
            }
        }
        found
    }

    /// Reads a run of stored batches and checks them.
    fn open(&mut self, tp: Tp, bytes: &Bytes, form: Form) -> Vec<(i64, RecordId)> {
        let mut found = Vec::new();
        let mut rest = &bytes[..];
        while !rest.is_empty() {
            let size = BatchHeader::parse(rest).map_or(rest.len(), |header| header.size());
            let (batch, behind) = rest.split_at(size.min(rest.len()));
            rest = behind;
            match self.batches.check(batch, form) {
                Ok(records) => found.extend(records),
                Err(problem) => self.judge(Err(Violation::new(BYTES, format!("{tp:?}: {problem}")))),
            }
        }
        let topic = self.replay.node().topic_by_id(tp.0);
        let name = topic.map(|topic| topic.name.as_str());
        let is_queued = self.queues.was_queued(tp.0);
        let verdict = found
            .iter()
            .try_for_each(|(offset, id)| self.ledger.check(tp, *offset, *id, name, is_queued));
        self.judge(verdict);
        found
    }

    /// Everything that a partition holds was read.
    pub fn audit(&mut self, tp: Tp, start: i64, high_watermark: i64, batches: &[Bytes]) {
        let mut found = Vec::new();
        for bytes in batches {
            found.extend(self.open(tp, bytes, Form::AsSent));
        }
        for (offset, id) in &found {
            let verdict = self.agreement.observe(tp, *offset, *id, "the audit");
            self.judge(verdict);
        }
        let audit = Audit {
            tp,
            start,
            high_watermark,
            found,
        };
        let verdict = self.durability.audit(&audit);
        self.judge(verdict);
        // In queue mode a producer's records may be in several partitions: the oracle of queues looks at them in the journal.
        if !self.queues.was_queued(tp.0) {
            let verdict = idempotence::audit(&self.ledger, &audit);
            self.judge(verdict);
        }
    }

    /// What was seen in what became durable, since the last call.
    pub fn take_sights(&mut self) -> Vec<Sight> {
        std::mem::take(&mut self.sights)
    }

    /// A member resumes a partition at its group's committed position.
    pub fn resumed(&mut self, key: &Key, position: i64) {
        if slice_of(position).is_some() {
            return;
        }
        // The broker commits the start of an empty co-partitioned log, which no client may have been shown.
        let node = self.replay.node();
        let log = node
            .topic_by_id(key.1.0)
            .and_then(|topic| node.log(topic.log(key.1.1)?));
        let deleted = log
            .map_or(i64::MAX, Log::decided_start)
            .min(self.log_start.allowed(key.1));
        let start = self.log_start.highest(key.1).max(deleted);
        let verdict = self.delivery.resumed(key, position, start);
        self.judge(verdict);
    }
}
