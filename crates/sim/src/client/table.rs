//! The user of a compacted topic: creates it, writes values and tombstones, and reads it again and again.

use anabranch_core::ids::TopicId;
use anabranch_core::node::CreateTopic;
use anabranch_wire::ErrorCode;
use anabranch_wire::batch::{BatchBuilder, Compression};
use bytes::Bytes;

use super::{Client, Seat};
use crate::message::{Answer, Got, Place, Request, Want};
use crate::net::{CallId, Line};
use crate::rng::Rng;
use crate::run::Ctx;
use crate::sights::Sight;

/// The compacted topic.
pub const TABLE: &str = "table";

const PARTITIONS: i32 = 2;

/// The client. It has one request in flight.
#[derive(Debug)]
pub struct TableUser {
    seat: Seat,
    configs: Vec<(&'static str, String)>,
    keys: u64,
    topic: Option<TopicId>,
    /// The request in flight; of a produce also its partition and batch.
    call: Option<(CallId, Option<(i32, Bytes)>)>,
    /// Where it reads on in each partition.
    positions: [i64; PARTITIONS as usize],
    settled: bool,
}

impl TableUser {
    /// Draws the topic's settings, with times so short that many passes happen.
    pub fn draw(rng: &mut Rng, seat: Seat) -> Self {
        let has_retention = rng.percent(30);
        let policy = if has_retention {
            "compact,delete"
        } else {
            "compact"
        };
        let lag_ms = if rng.percent(30) { rng.between(1, 1_000) } else { 0 };
        let configs = vec![
            ("cleanup.policy", policy.to_owned()),
            ("retention.bytes", rng.between(500, 8_000).to_string()),
            ("segment.bytes", rng.between(300, 5_000).to_string()),
            ("segment.ms", rng.between(1, 3_000).to_string()),
            ("min.cleanable.dirty.ratio", format!("0.{}", rng.below(6))),
            ("min.compaction.lag.ms", lag_ms.to_string()),
            ("max.compaction.lag.ms", rng.between(1_000, 10_000).to_string()),
            ("delete.retention.ms", rng.between(0, 3_000).to_string()),
        ];
        Self {
            seat,
            configs,
            keys: rng.between(3, 120),
            topic: None,
            call: None,
            positions: Default::default(),
            settled: false,
        }
    }

    fn create(&self) -> Request {
        let configs = self.configs.iter();
        Request::CreateTopic(CreateTopic {
            name: TABLE.to_owned(),
            partitions: PARTITIONS,
            replication_factor: 1,
            assignments: Vec::new(),
            configs: configs
                .map(|(key, value)| ((*key).to_owned(), Some(value.clone())))
                .collect(),
        })
    }

    fn batch(&self, ctx: &mut Ctx<'_>) -> Bytes {
        let (timestamp, mut builder) = (self.seat.wall_ms(ctx), BatchBuilder::new());
        let rng = &mut ctx.world.rng;
        if rng.percent(25) {
            builder.compression(Compression::Lz4, None);
        }
        for _ in 0..rng.between(1, 6) {
            let (key, value) = (
                rng.below(self.keys).to_string(),
                rng.bits().to_be_bytes().repeat(4),
            );
            builder.append(
                timestamp,
                Some(key.as_bytes()),
                (!rng.percent(15)).then_some(&value[..]),
                &[],
            );
        }
        builder.finish().expect("a few small records make a batch")
    }

    fn fetched(&mut self, ctx: &mut Ctx<'_>, got: &Got) {
        let position = &mut self.positions[got.tp.1 as usize];
        if got.error != ErrorCode::None {
            *position = ctx.oracle.log_start.highest(got.tp);
            return;
        }
        let bounds = (got.asked, got.high_watermark);
        match ctx.oracle.replay.tables.read(got.tp, bounds, &got.batches) {
            Ok((next, gaps)) => {
                *position = if next < got.high_watermark {
                    next
                } else {
                    got.start
                };
                if gaps > 0 {
                    ctx.saw(Sight::ReadOverGap);
                }
            }
            Err(violation) => ctx.oracle.judge(Err(violation)),
        }
    }
}

impl Client for TableUser {
    fn start(&mut self, ctx: &mut Ctx<'_>) {
        self.seat.wake_in(ctx, 1, 0);
    }

    fn wake(&mut self, ctx: &mut Ctx<'_>, _what: u32) {
        if self.settled {
            return;
        }
        let partition = ctx.world.rng.below(PARTITIONS as u64) as i32;
        let (request, sent) = match self.topic {
            None if ctx.world.rng.percent(50) => (self.create(), None),
            None => (Request::Metadata, None),
            Some(topic) if ctx.world.rng.percent(30) => {
                let want = Want {
                    tp: (topic, partition),
                    offset: self.positions[partition as usize],
                };
                let request = Request::Fetch {
                    wants: vec![want],
                    wait_ms: 0,
                    bytes_max: 64 << ctx.world.rng.below(8),
                };
                (request, None)
            }
            Some(topic) => {
                let batch = self.batch(ctx);
                let request = Request::Produce {
                    place: Place::Id(topic),
                    partition,
                    batch: batch.clone(),
                };
                (request, Some((partition, batch)))
            }
        };
        self.call = Some((self.seat.send(ctx, Line::Data, request), sent));
    }

    fn answer(&mut self, ctx: &mut Ctx<'_>, _line: Line, call: CallId, answer: Option<Answer>) {
        let Some((_, sent)) = self.call.take_if(|(own, _)| *own == call) else {
            return;
        };
        match (answer, sent) {
            (Some(Answer::Metadata(topics)), _) => {
                self.topic = topics
                    .iter()
                    .find(|topic| topic.name == TABLE)
                    .map(|topic| topic.id);
            }
            (
                Some(Answer::Produced {
                    topic, base_offset, ..
                }),
                Some((partition, batch)),
            ) => {
                let verdict = ctx
                    .oracle
                    .replay
                    .tables
                    .acked((topic, partition), base_offset, &batch);
                ctx.oracle.judge(verdict);
            }
            (Some(Answer::Fetched(all)), _) => all.iter().for_each(|got| self.fetched(ctx, got)),
            _ => {}
        }
        let pause_ms = ctx.world.rng.between(1, 60);
        self.seat.wake_in(ctx, pause_ms, 0);
    }

    fn settle(&mut self, _ctx: &mut Ctx<'_>) {
        self.settled = true;
    }

    fn die(&mut self, ctx: &mut Ctx<'_>) {
        self.seat.reborn(ctx);
        self.call = None;
        self.start(ctx);
    }

    fn seat(&self) -> &Seat {
        &self.seat
    }
}
