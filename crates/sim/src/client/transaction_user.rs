//! A user of transactions outside any group: creates the output topic, writes to it, and reads it with `read_committed`.

use anabranch_core::node::CreateTopic;

use super::transactor::{PARTITIONS, Progress, Settings, Transactor};
use super::{Client, Seat};
use crate::message::{Answer, Request};
use crate::net::{CallId, Line};
use crate::oracle::transactions::{OUTPUT, Output};
use crate::rng::Rng;
use crate::run::Ctx;

const WRITE: u32 = 0;
const READ: u32 = 1;

/// The client.
#[derive(Debug)]
pub struct TransactionUser {
    seat: Seat,
    settings: Settings,
    transactor: Transactor,
    configs: Vec<(&'static str, String)>,
    /// The request in flight on each connection.
    writing: Option<CallId>,
    reading: Option<(CallId, i32)>,
    /// Where it reads on in each partition.
    positions: [i64; PARTITIONS as usize],
    settled: bool,
}

impl TransactionUser {
    /// Draws a client, and the settings of the topic.
    pub fn draw(rng: &mut Rng, index: usize, is_compacted: bool) -> Self {
        let policy = if is_compacted { "compact" } else { "delete" };
        let settings = Settings::draw(rng);
        Self {
            seat: Seat::new(index),
            settings,
            transactor: Transactor::new(index, settings),
            configs: vec![
                ("cleanup.policy", policy.to_owned()),
                ("retention.ms", "-1".to_owned()),
                ("segment.bytes", rng.between(300, 5_000).to_string()),
                ("segment.ms", rng.between(1, 3_000).to_string()),
                ("min.cleanable.dirty.ratio", format!("0.{}", rng.below(6))),
            ],
            writing: None,
            reading: None,
            positions: Default::default(),
            settled: false,
        }
    }

    fn write(&mut self, ctx: &mut Ctx<'_>) {
        if !self.transactor.is_busy() && !self.settled {
            let rng = &mut ctx.world.rng;
            let outputs = (0..rng.between(1, 6)).map(|_| Output {
                partition: rng.below(PARTITIONS as u64) as i32,
                key: rng.below(20) as u8,
                input: None,
            });
            let (outputs, is_commit) = (outputs.collect(), rng.percent(65));
            self.transactor.begin(ctx, outputs, None, is_commit);
        }
        if let Some(request) = self.transactor.request(ctx) {
            self.writing = Some(self.seat.send(ctx, Line::Producer, request));
        }
    }

    fn read(&mut self, ctx: &mut Ctx<'_>) {
        let partition = ctx.world.rng.below(PARTITIONS as u64) as i32;
        let position = &mut self.positions[partition as usize];
        if ctx.world.rng.percent(20) {
            *position = ctx.world.rng.between(0, *position as u64) as i64;
        }
        let request = match ctx.oracle.replay.node().topic_by_name(OUTPUT) {
            Some(_) => Request::FetchCommitted {
                partition,
                offset: *position,
                bytes_max: 64 << ctx.world.rng.below(8),
            },
            None => Request::CreateTopic(CreateTopic {
                name: OUTPUT.to_owned(),
                partitions: PARTITIONS,
                replication_factor: 1,
                assignments: Vec::new(),
                configs: Vec::from_iter(
                    self.configs
                        .iter()
                        .map(|(key, value)| ((*key).to_owned(), Some(value.clone()))),
                ),
            }),
        };
        self.reading = Some((self.seat.send(ctx, Line::Data, request), partition));
    }
}

impl Client for TransactionUser {
    fn start(&mut self, ctx: &mut Ctx<'_>) {
        self.seat.wake_in(ctx, 1, READ);
        self.seat.wake_in(ctx, 20, WRITE);
    }

    fn wake(&mut self, ctx: &mut Ctx<'_>, what: u32) {
        let has_topic = ctx.oracle.replay.node().topic_by_name(OUTPUT).is_some();
        match what {
            WRITE => self.write(ctx),
            _ if self.settled && has_topic => {}
            _ => self.read(ctx),
        }
    }

    fn answer(&mut self, ctx: &mut Ctx<'_>, _line: Line, call: CallId, answer: Option<Answer>) {
        if let Some((_, partition)) = self.reading.take_if(|(own, _)| *own == call) {
            if let Some(Answer::Offset { offset }) = answer {
                self.positions[partition as usize] = offset;
            }
            let pause_ms = ctx.world.rng.between(1, 150);
            self.seat.wake_in(ctx, pause_ms, READ);
        } else if self.writing.take_if(|own| *own == call).is_some() {
            let pause_ms_max = match self.transactor.answered(ctx, answer.as_ref()) {
                // Now and then for longer than the timeout.
                Progress::Next if ctx.world.rng.below(200) == 0 => 8_000,
                Progress::Next => 30,
                Progress::Retry | Progress::Done(_) => 200,
            };
            let pause_ms = ctx.world.rng.between(1, pause_ms_max);
            self.seat.wake_in(ctx, pause_ms, WRITE);
        }
    }

    fn settle(&mut self, _ctx: &mut Ctx<'_>) {
        self.settled = true;
    }

    fn die(&mut self, ctx: &mut Ctx<'_>) {
        self.seat.reborn(ctx);
        self.transactor = Transactor::new(self.seat.index, self.settings);
        (self.writing, self.reading) = (None, None);
        self.start(ctx);
    }

    fn seat(&self) -> &Seat {
        &self.seat
    }
}
