//! A transactional producer, for the clients that have one. It sends one request at a time, and repeats it until it has a
//! response.

use std::collections::VecDeque;

use anabranch_core::group::OffsetCommit;
use anabranch_core::node::ProducerId;
use anabranch_core::txn::Protocol;
use anabranch_wire::ErrorCode;
use anabranch_wire::batch::BatchBuilder;
use bytes::Bytes;

use crate::message::{Answer, Request, TxnAction, TxnRequest};
use crate::oracle::transactions::{Output, value};
use crate::run::Ctx;
use crate::sights::Sight;

/// The partitions of the output topic.
pub const PARTITIONS: i32 = 2;

/// Most records in a batch.
const BATCH_MAX: usize = 16;

/// How a producer is configured.
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    /// The protocol that its library speaks.
    pub protocol: Protocol,
    /// `transaction.timeout.ms`.
    pub timeout_ms: i32,
}

impl Settings {
    /// Draws them, with a timeout that may be shorter or longer than a session.
    pub fn draw(rng: &mut crate::rng::Rng) -> Self {
        Self {
            protocol: if rng.percent(50) {
                Protocol::V1
            } else {
                Protocol::V2
            },
            timeout_ms: rng.between(1_500, 16_000) as i32,
        }
    }
}

/// What a producer knows of a transaction that is over.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// It is committed.
    Committed,
    /// It is aborted.
    Aborted,
    /// The producer was fenced after it had lost the response to its commit.
    Unknown,
}

/// What follows a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    /// The next request.
    Next,
    /// The same request, after a pause.
    Retry,
    /// Nothing.
    Done(Outcome),
}

#[derive(Debug)]
enum Step {
    /// Outputs for a partition, by index and key.
    Produce(i32, Vec<(u32, u8)>),
    Other(TxnAction),
}

/// The producer.
#[derive(Debug)]
pub struct Transactor {
    id: String,
    settings: Settings,
    producer: Option<ProducerId>,
    sequences: [i32; PARTITIONS as usize],
    /// The step of the run since which it uses its connection.
    connected: u64,
    /// The oracle's number of the running transaction, what is left of it, and how it ends after that.
    number: u32,
    steps: VecDeque<Step>,
    outcome: Outcome,
    /// Whether a response to the request in front was lost.
    is_repeated: bool,
}

impl Transactor {
    /// The producer of a client.
    pub fn new(client: usize, settings: Settings) -> Self {
        Self {
            id: format!("tx{client}"),
            settings,
            producer: None,
            sequences: Default::default(),
            connected: 0,
            number: 0,
            steps: VecDeque::new(),
            outcome: Outcome::Unknown,
            is_repeated: false,
        }
    }

    /// Returns whether a transaction is under way.
    pub fn is_busy(&self) -> bool {
        !self.steps.is_empty()
    }

    /// Begins a transaction that writes `outputs`, sends `offsets`, and commits or aborts.
    pub fn begin(
        &mut self,
        ctx: &mut Ctx<'_>,
        outputs: Vec<Output>,
        offsets: Option<OffsetCommit>,
        is_commit: bool,
    ) {
        let adds = self.settings.protocol == Protocol::V1;
        if self.producer.is_none() {
            self.connected = ctx.world.step();
            self.steps.push_back(self.init());
        }
        for partition in 0..PARTITIONS {
            let own = (0..)
                .zip(&outputs)
                .filter(|(_, output)| output.partition == partition);
            let own: Vec<(u32, u8)> = own.map(|(index, output)| (index, output.key)).collect();
            if adds && !own.is_empty() {
                self.steps
                    .push_back(Step::Other(TxnAction::AddPartition(partition)));
            }
            let batches = own.chunks(BATCH_MAX);
            self.steps
                .extend(batches.map(|batch| Step::Produce(partition, batch.to_vec())));
        }
        if let Some(offsets) = offsets {
            let add = adds.then(|| TxnAction::AddGroup(offsets.group_id.clone()));
            let actions = add.into_iter().chain([TxnAction::CommitOffsets(offsets)]);
            self.steps.extend(actions.map(Step::Other));
        }
        self.steps.push_back(Step::Other(TxnAction::End { is_commit }));
        self.outcome = if is_commit {
            Outcome::Committed
        } else {
            Outcome::Aborted
        };
        self.number = ctx.oracle.replay.transactions.begin(outputs);
    }

    fn init(&self) -> Step {
        let timeout_ms = self.settings.timeout_ms;
        Step::Other(TxnAction::Init { timeout_ms })
    }

    /// Returns the request that is due, if a transaction is under way.
    pub fn request(&self, ctx: &Ctx<'_>) -> Option<Request> {
        let producer = self.producer.unwrap_or(ProducerId { id: -1, epoch: -1 });
        let action = match self.steps.front()? {
            Step::Produce(partition, outputs) => {
                TxnAction::Produce(*partition, self.batch(ctx, producer, *partition, outputs))
            }
            Step::Other(action) => action.clone(),
        };
        Some(Request::Txn(Box::new(TxnRequest {
            id: self.id.clone(),
            producer,
            protocol: self.settings.protocol,
            connection: self.connected,
            action,
        })))
    }

    fn batch(&self, ctx: &Ctx<'_>, producer: ProducerId, partition: i32, outputs: &[(u32, u8)]) -> Bytes {
        let mut builder = BatchBuilder::new();
        builder
            .producer(producer.id, producer.epoch, self.sequences[partition as usize])
            .transactional(true);
        for (index, key) in outputs {
            let value = value((self.number, *index));
            builder.append(ctx.world.now().wall_ms, Some(&[*key]), Some(&value), &[]);
        }
        builder.finish().expect("a few small records make a batch")
    }

    /// Takes the response to the last request; `None` if it was lost.
    pub fn answered(&mut self, ctx: &mut Ctx<'_>, answer: Option<&Answer>) -> Progress {
        let Some(answer) = answer else {
            (self.connected, self.is_repeated) = (ctx.world.step(), true);
            return Progress::Retry;
        };
        let mut of_offsets = match answer {
            Answer::Committed(topics) => &topics[..],
            _ => &[],
        }
        .iter()
        .flat_map(|(_, partitions)| partitions);
        match answer {
            // A full disk, or a topic that is not created yet.
            Answer::Refused(ErrorCode::KafkaStorageError | ErrorCode::UnknownTopicOrPartition) => {
                return Progress::Retry;
            }
            Answer::Refused(ErrorCode::TransactionAbortable) => self.abort(ctx, Sight::CommitRefusedForMove),
            Answer::Refused(_) => self.start_anew(ctx),
            _ if of_offsets.any(|(_, error)| !error.is_ok()) => {
                self.abort(ctx, Sight::OffsetsRefusedInTransaction);
            }
            _ => self.succeeded(answer),
        }
        self.is_repeated = false;
        if self.is_busy() {
            return Progress::Next;
        }
        if self.outcome != Outcome::Unknown {
            let is_committed = self.outcome == Outcome::Committed;
            let verdict = ctx.oracle.replay.transactions.told(self.number, is_committed);
            ctx.oracle.judge(verdict);
        }
        ctx.saw(match self.outcome {
            Outcome::Committed => Sight::TransactionCommitted,
            Outcome::Aborted | Outcome::Unknown => Sight::TransactionAborted,
        });
        Progress::Done(self.outcome)
    }

    fn succeeded(&mut self, answer: &Answer) {
        if let Some(Step::Produce(partition, outputs)) = self.steps.pop_front() {
            self.sequences[partition as usize] += outputs.len() as i32;
        }
        if let Answer::InitProducerId { id, epoch } = *answer {
            let producer = Some(ProducerId { id, epoch });
            if std::mem::replace(&mut self.producer, producer) != producer {
                self.sequences = Default::default();
            }
        }
    }

    fn abort(&mut self, ctx: &mut Ctx<'_>, sight: Sight) {
        ctx.saw(sight);
        self.steps = [Step::Other(TxnAction::End { is_commit: false })].into();
        self.outcome = Outcome::Aborted;
    }

    /// Replaces a producer that is fenced, as an application does. That aborts whatever is open.
    fn start_anew(&mut self, ctx: &mut Ctx<'_>) {
        ctx.saw(Sight::ProducerFenced);
        let is_commit = matches!(
            self.steps.front(),
            Some(Step::Other(TxnAction::End { is_commit: true }))
        );
        self.outcome = match is_commit && self.is_repeated {
            true => Outcome::Unknown,
            false => Outcome::Aborted,
        };
        self.steps = [self.init()].into();
    }
}
