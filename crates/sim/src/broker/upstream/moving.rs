//! The group that moves between Kafka and shard 1, again and again: its producer, its direct consumer, and the faults
//! that only it meets. Its members at the node are in `client/visitor.rs`.

use super::kafka::{Commit, Kafka};
use super::{Cluster, lock};
use crate::oracle::Violation;
use crate::oracle::moves::{GIVEN_BACK, GROUP, PARTITION, Side};
use crate::record;
use crate::run::Ctx;
use crate::sights::Sight;

/// How many runs of a hundred end with a lock that lapses.
const LAPSE_PERCENT: u64 = 8;
/// For how long no node reaches the group's coordinator then: longer than the placeholder's session. In milliseconds.
const LAPSE_MS: u64 = 66_000;
/// How long the nodes have run without a fault before that, in milliseconds.
const STEADY_MS: u64 = 3_000;
/// A takeover, the first session of a dead member and the session of a placeholder fit into this time.
const GIVEN_BACK_MS_MAX: u64 = 180_000;

/// Times are milliseconds since the start of the run.
#[derive(Clone, Copy, Default)]
enum Phase {
    #[default]
    Faults,
    /// Waits until the group works at a node that keeps its shard.
    BeforeLapse {
        steady_since_ms: u64,
    },
    Lapse {
        until_ms: u64,
    },
    MovingBack {
        since_ms: u64,
    },
    Over,
}

#[derive(Default)]
pub(super) struct Moving {
    phase: Phase,
    /// When the owner is killed during a lapse.
    kill_ms: Option<u64>,
    /// When the members at the node come or leave next.
    turn_ms: u64,
    /// The position of the direct consumer, while it is a member.
    position: Option<i64>,
}

impl Moving {
    pub(super) fn is_over(&self) -> bool {
        matches!(self.phase, Phase::Over)
    }

    pub(super) fn is_unreachable(&self) -> bool {
        matches!(self.phase, Phase::Lapse { .. })
    }

    fn strike(&mut self, ctx: &mut Ctx<'_>, kafka: &mut Kafka, is_followed: bool) {
        let (now_ms, end) = (ctx.world.elapsed_ms(), kafka.logs.offsets(PARTITION).end);
        let (rng, moves) = (&mut ctx.world.rng, &mut ctx.oracle.moves);
        if now_ms >= self.turn_ms {
            moves.is_visiting ^= true;
            self.turn_ms = now_ms + rng.between(500, if moves.is_visiting { 20_000 } else { 5_000 });
        }
        kafka.groups.rejects_commits ^= rng.below(if kafka.groups.rejects_commits { 50 } else { 200 }) == 0;
        if rng.below(100) == 0 {
            let from = kafka.logs.truncate(PARTITION, end - rng.between(1, 200) as i64);
            self.position = self.position.min(Some(from));
            moves.lost(from, now_ms, is_followed);
            ctx.world
                .trace(format_args!("!! Kafka loses the records from {from} on"));
            ctx.saw(Sight::RecordsLost);
        }
        let ids = ctx.oracle.moves.produce(ctx.world.rng.between(1, 12));
        let batch = record::batch(&ids, ctx.world.now().wall_ms, None);
        kafka.logs.append(ctx, PARTITION, &batch);
    }

    /// Takes one turn of the direct consumer. It tries to join whenever it is no member.
    fn consume(&mut self, ctx: &mut Ctx<'_>, kafka: &mut Kafka) {
        let (key, end) = ((GROUP.to_owned(), PARTITION), kafka.logs.offsets(PARTITION).end);
        let is_wanted = !ctx.oracle.moves.is_visiting || self.is_unreachable();
        let is_member = (is_wanted || ctx.world.rng.percent(40)) && kafka.groups.is_free(GROUP);
        kafka.groups.has_direct_member = is_member;
        ctx.oracle.moves.direct_member(is_member, ctx.world.step());
        let stored = kafka
            .groups
            .committed(&key)
            .map(|commit| kafka.logs.resume_at(PARTITION, commit));
        let from = self.position.take().or(stored).unwrap_or(0);
        if !is_member {
            return;
        }
        let count = if matches!(self.phase, Phase::Faults) {
            4
        } else {
            500
        };
        let offset = *self.position.insert(end.min(from + count));
        for at in from..offset {
            ctx.oracle.moves.processed(ctx.oracle.moves.at(at), Side::Kafka);
        }
        ctx.saw(if self.is_unreachable() {
            Sight::LockLapsed
        } else {
            Sight::ConsumedDirectly
        });
        ctx.oracle.judge(ctx.oracle.moves.check_offset(offset));
        let leader_epoch = kafka.logs.epoch(PARTITION);
        kafka.groups.store(
            key,
            Commit {
                offset,
                leader_epoch,
                metadata: None,
            },
        );
    }
}

impl Cluster {
    pub(super) fn move_group(&mut self, ctx: &mut Ctx<'_>) {
        let now_ms = ctx.world.elapsed_ms();
        if self.moving.kill_ms.take_if(|at_ms| now_ms >= *at_ms).is_some()
            && let Some(node) = self.owner(1).map(|owner| owner.shard.host.link.node)
        {
            self.restart(ctx, node);
        }
        let owner = self.owner(1).map(|owner| &owner.shard);
        let is_followed = owner.is_some_and(|shard| {
            shard
                .logs
                .list(false)
                .iter()
                .any(|log| shard.logs.bounds(*log).is_some())
        });
        let is_steady = self.is_steady(now_ms) && owner.is_some_and(|shard| shard.locks.counts().0 > 0);
        let (moving, kafka) = (&mut self.moving, &mut *lock(&self.kafka));
        moving.phase = match moving.phase {
            Phase::Faults if !self.is_calm => {
                moving.strike(ctx, kafka, is_followed);
                Phase::Faults
            }
            Phase::Faults if ctx.world.rng.percent(LAPSE_PERCENT) => Phase::BeforeLapse {
                steady_since_ms: now_ms,
            },
            Phase::Faults => Phase::MovingBack { since_ms: now_ms },
            Phase::BeforeLapse { .. } if !is_steady => Phase::BeforeLapse {
                steady_since_ms: now_ms,
            },
            Phase::BeforeLapse { steady_since_ms } if now_ms >= steady_since_ms + STEADY_MS => {
                moving.kill_ms = ctx
                    .world
                    .rng
                    .percent(50)
                    .then(|| now_ms + ctx.world.rng.below(LAPSE_MS));
                Phase::Lapse {
                    until_ms: now_ms + LAPSE_MS,
                }
            }
            Phase::Lapse { until_ms } if now_ms >= until_ms => Phase::MovingBack { since_ms: now_ms },
            Phase::MovingBack { .. } if moving.position == Some(kafka.logs.offsets(PARTITION).end) => {
                ctx.oracle.moved_back();
                Phase::Over
            }
            Phase::MovingBack { since_ms } if now_ms > since_ms + GIVEN_BACK_MS_MAX => {
                let detail = format!("the members of {GROUP} left at {since_ms} ms");
                return ctx.oracle.judge(Err(Violation::new(GIVEN_BACK, detail)));
            }
            Phase::Over => return,
            phase => phase,
        };
        if self.is_calm {
            ctx.oracle.moves.is_visiting =
                matches!(moving.phase, Phase::BeforeLapse { .. } | Phase::Lapse { .. });
        }
        moving.consume(ctx, kafka);
    }
}
