//! A script that reads a split partition with `assign()`, under the client id, address and library of one of its members.

use anabranch_core::cursor::{Cursor, SliceOffset};

use super::{Client, Seat};
use crate::message::{Answer, Edge, Request, Tp, Want};
use crate::net::{CallId, Introduction, Line};
use crate::oracle::commits::Key;
use crate::run::Ctx;
use crate::sights::Sight;

const START: u32 = 0;

/// Most responses that it takes before it exits, withheld ones aside.
const RESPONSES_MAX: u64 = 8;

/// The script. Each run of it has a connection of its own.
#[derive(Debug)]
pub struct Script {
    seat: Seat,
    /// Whether it may start at the end. That lookup holds splits off, like that of a job.
    tails: bool,
    reading: Option<Reading>,
    call: Option<CallId>,
}

#[derive(Debug)]
struct Reading {
    key: Key,
    /// Whether its library compares positions with the end offset.
    checks_start: bool,
    responses_left: u64,
    /// Responses in a row that had none of the records that were there.
    withheld: u64,
}

/// A member that holds a slice.
#[derive(Clone)]
struct Model {
    key: Key,
    introduction: Introduction,
    checks_start: bool,
    position: i64,
    /// A slice offset that it has committed past.
    logged: Option<SliceOffset>,
}

impl Script {
    /// Creates the script with the number `index` among the clients.
    pub fn new(index: usize, tails: bool) -> Self {
        Self {
            seat: Seat::new(index),
            tails,
            reading: None,
            call: None,
        }
    }

    fn exit(&mut self, ctx: &mut Ctx<'_>) {
        self.call = None;
        if self.reading.take().is_some() {
            self.seat.reborn(ctx);
        }
        let pause_ms = ctx.world.rng.between(300, 2_000);
        self.seat.wake_in(ctx, pause_ms, START);
    }

    fn fetch(&mut self, ctx: &mut Ctx<'_>, tp: Tp, offset: i64) {
        let request = Request::Fetch {
            wants: vec![Want { tp, offset }],
            wait_ms: crate::oracle::scripts::FETCH_WAIT_MS,
            bytes_max: 2_000,
        };
        self.call = Some(self.seat.send(ctx, Line::Data, request));
    }
}

fn models(ctx: &Ctx<'_>) -> Vec<Model> {
    let mut found = Vec::new();
    for (id, group) in ctx.oracle.replay.groups().groups() {
        for (tp, cursor) in &group.cursors {
            let (Cursor::Divided(split), Some(consumer)) = (cursor, group.consumer()) else {
                continue;
            };
            found.extend(split.chains().filter_map(|(_, chain)| {
                let (member, at) = (&consumer.members.get(chain.member())?.member, chain.position());
                let start = chain.front().start;
                Some(Model {
                    key: (id.clone(), *tp),
                    introduction: Introduction {
                        client_id: member.client_id.clone(),
                        host: member.client_host.clone(),
                        software: member.client.software.clone(),
                    },
                    checks_start: member.recognised().habits().checks_start,
                    position: at.offset,
                    logged: SliceOffset::new(Some(at.slice), start)
                        .filter(|_| chain.was_read() && start < at.offset),
                })
            }));
        }
    }
    found
}

impl Client for Script {
    fn start(&mut self, ctx: &mut Ctx<'_>) {
        ctx.net.script = Some(self.seat.index);
        self.exit(ctx);
    }

    fn wake(&mut self, ctx: &mut Ctx<'_>, _what: u32) {
        let models = models(ctx);
        let Some(model) = ctx.world.rng.pick(&models).cloned() else {
            return self.exit(ctx);
        };
        let (tp, mut introduction) = (model.key.1, model.introduction);
        self.reading = Some(Reading {
            key: model.key,
            checks_start: model.checks_start,
            responses_left: ctx.world.rng.between(1, RESPONSES_MAX),
            withheld: 0,
        });
        match (ctx.world.rng.below(4), model.logged) {
            (0, Some(logged)) => {
                // A member's slice id together with its client id can be that member's.
                "script".clone_into(&mut introduction.client_id);
                self.fetch(ctx, tp, logged.to_wire());
            }
            (1, _) => self.fetch(ctx, tp, model.position),
            (draw, _) => {
                let edge = if draw == 2 && self.tails {
                    Edge::Latest
                } else {
                    Edge::Earliest
                };
                self.call = Some(self.seat.send(ctx, Line::Data, Request::ListOffsets { tp, edge }));
            }
        }
        ctx.net.introduce(self.seat.index, introduction);
    }

    fn answer(&mut self, ctx: &mut Ctx<'_>, _line: Line, call: CallId, answer: Option<Answer>) {
        let (Some(_), Some(reading)) = (self.call.take_if(|own| *own == call), &mut self.reading) else {
            return;
        };
        let tp = reading.key.1;
        let next = match answer {
            Some(Answer::Offset { offset }) => {
                ctx.oracle
                    .listed_for_script(&reading.key, offset, reading.checks_start);
                Some(offset)
            }
            Some(Answer::Fetched(all)) => all.first().filter(|got| got.error.is_ok()).map(|got| {
                let next = ctx
                    .oracle
                    .read_by_script(&reading.key, got, &mut reading.withheld);
                if next > got.asked {
                    ctx.saw(Sight::ScriptRead);
                }
                reading.responses_left -= u64::from(reading.withheld == 0);
                next
            }),
            _ => None,
        };
        // In an unsplit partition nothing tells its Fetch from the owner's, and it would hide that member's pause.
        let cursor = ctx.oracle.replay.groups().cursor_of(&reading.key.0, tp);
        match next.filter(|_| reading.responses_left > 0 && matches!(cursor, Some(Cursor::Divided(_)))) {
            Some(offset) => self.fetch(ctx, tp, offset),
            None => self.exit(ctx),
        }
    }

    fn settle(&mut self, _ctx: &mut Ctx<'_>) {}

    fn die(&mut self, ctx: &mut Ctx<'_>) {
        self.seat.reborn(ctx);
        self.exit(ctx);
    }

    fn seat(&self) -> &Seat {
        &self.seat
    }
}
