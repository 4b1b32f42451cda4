//! The group that moves between Kafka and a node, again and again: its producer, its direct consumer, and the faults
//! that only it meets. Its members at the node are in `client/visitor.rs`.

use anabranch_core::elastic::SignKind;
use anabranch_core::meta::{Command, Resource};
use anabranch_upstream::directory::Item;
use anabranch_upstream::kafka::Kafka as _;
use anabranch_upstream::shard::{group_lock, release};

use super::kafka::{Commit, Kafka};
use super::spread::{self, Location};
use super::{Cluster, lock};
use crate::declaration::{ORDER, STORED_DISABLED};
use crate::oracle::Violation;
use crate::oracle::enabling::STAYS_WITH_KAFKA;
use crate::oracle::moves::{GIVEN_BACK, GROUP, PARTITION, Protocol, Side, TOPIC};
use crate::record;
use crate::run::Ctx;
use crate::sights::Sight;

/// How many of a hundred runs whose group is always held end with a lock that lapses.
const LAPSE_PERCENT: u64 = 20;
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
    pub(super) loses_records: bool,
    /// The direct consumer stays while the others are at the node.
    has_canaries: bool,
    /// The operator has set the group's `elastic.mode`.
    has_mode: bool,
    /// Whether the group was last seen held or passed through, during this visit.
    was_held: Option<bool>,
    /// When the owner is killed during a lapse.
    kill_ms: Option<u64>,
    /// When the members at the node come or leave next.
    turn_ms: u64,
    /// The position of the direct consumer, while it owns the partition.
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
            (self.has_canaries, self.was_held) = (rng.percent(25), None);
            self.turn_ms = now_ms + rng.between(500, if moves.is_visiting { 20_000 } else { 5_000 });
        }
        kafka.groups.rejects_commits ^= rng.below(if kafka.groups.rejects_commits { 50 } else { 200 }) == 0;
        if self.loses_records && rng.below(100) == 0 {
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

    /// Takes one turn of the direct consumer. It tries to join while `is_wanted`, and leaves otherwise.
    pub(super) fn consume(&mut self, ctx: &mut Ctx<'_>, kafka: &mut Kafka, is_wanted: bool) {
        let (key, end) = ((GROUP.to_owned(), PARTITION), kafka.logs.offsets(PARTITION).end);
        let is_member = kafka.groups.direct(ctx, is_wanted);
        ctx.oracle.moves.direct_member(is_member, ctx.world.step());
        let stored = kafka
            .groups
            .committed(&key)
            .map(|commit| kafka.logs.resume_at(PARTITION, commit));
        let from = self.position.take().or(stored).unwrap_or(0);
        if !is_member {
            return;
        }
        ctx.oracle.read_directly(ctx.world.elapsed_ms());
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
            && let Some(node) = self.coordinator(GROUP).map(|owner| owner.shard.host.link.node)
        {
            self.restart(ctx, node);
        }
        let is_always_held = self.upstream.protocol == Protocol::Held;
        if !is_always_held && !self.is_calm {
            self.operate_movers(ctx);
        }
        let owner = self.coordinator(GROUP).map(|owner| &owner.shard).filter(|shard| {
            let items = [Item::Group(GROUP), Item::Topic(TOPIC)];
            items.iter().all(|item| shard.locate(*item) == Location::Here)
        });
        let is_followed = owner.is_some_and(|shard| {
            let log = lock(&shard.host.process).log_of(PARTITION);
            log.is_ok_and(|log| shard.logs.bounds(log).is_some())
        });
        let is_steady = self.is_steady(now_ms)
            && owner.is_some_and(|shard| shard.locks.try_enter(GROUP).is_some_and(|lock| lock.is_held()));
        let (moving, kafka) = (&mut self.moving, &mut *lock(&self.kafka));
        moving.phase = match moving.phase {
            Phase::Faults if !self.is_calm => {
                moving.strike(ctx, kafka, is_followed);
                Phase::Faults
            }
            Phase::Faults if is_always_held && ctx.world.rng.percent(LAPSE_PERCENT) => Phase::BeforeLapse {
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
        let intrudes = if is_always_held || moving.was_held == Some(true) {
            ctx.world.rng.percent(40)
        } else {
            moving.has_canaries
        };
        moving.consume(
            ctx,
            kafka,
            intrudes || !ctx.oracle.moves.is_visiting || moving.is_unreachable(),
        );
    }

    /// Lets an operator enable, disable or release the group, force its release, or ask for a split.
    fn operate_movers(&mut self, ctx: &mut Ctx<'_>) {
        let Some(owner) = self
            .coordinator(GROUP)
            .filter(|owner| !self.is_frozen(ctx, owner))
        else {
            return;
        };
        let shard = owner.shard.clone();
        let Some(stay) = spread::try_enter(&shard, Some(GROUP)) else {
            return;
        };
        self.executor.advance(ctx.world);
        let (state, moving) = (release::status(&shard, GROUP).state, &mut self.moving);
        if ctx.oracle.enabling.is_never_enabled(GROUP) {
            match state {
                "passed" => ctx.saw(Sight::LeftWithKafka),
                "free" | "taking" => {}
                _ => ctx.oracle.judge(Err(Violation::new(
                    STAYS_WITH_KAFKA,
                    format!("{GROUP} is {state}"),
                ))),
            }
            return;
        }
        if matches!(state, "passed" | "held") {
            match (moving.was_held.replace(state == "held"), state) {
                (Some(false), "held") if self.upstream.protocol == Protocol::Consumer => {
                    ctx.saw(Sight::TakenConsumers);
                }
                (Some(false), "held") => ctx.saw(Sight::TakenClassic),
                (Some(true), "passed") => ctx.saw(Sight::ReturnedWithMembers),
                (_, "passed") if !shard.lease.holds() => ctx.saw(Sight::PassedWithoutLease),
                _ => {}
            }
        }
        let percent = if matches!(state, "merging" | "returning") {
            2
        } else {
            8
        };
        if !moving.has_mode || ctx.world.rng.percent(percent) {
            moving.has_mode = true;
            let (mode, order) = match state {
                "held" if ctx.world.rng.percent(30) => ("slices", STORED_DISABLED),
                "held" => ("off", "key"),
                _ => ("slices", "key"),
            };
            ctx.world.trace(format_args!(
                "** {GROUP} is {state}, and gets the mode {mode} and the order {order}"
            ));
            let configs = [
                ("elastic.mode", mode),
                (ORDER, order),
                ("elastic.split.min.remaining", "5"),
            ];
            let accepted = (SignKind::SETTING, SignKind::MissingKeys.name());
            let command = Command::SetConfigs {
                resource: Resource::Group(GROUP.to_owned()),
                configs: configs
                    .into_iter()
                    .chain(self.upstream.accepts_missing_keys.then_some(accepted))
                    .map(|(key, value)| (key.to_owned(), value.to_owned()))
                    .collect(),
            };
            spread::configure_soon(&shard, command);
        }
        // Only members of the consumer protocol leave Kafka's group empty, so that it takes a commit without an epoch.
        let force_percent = match self.upstream.protocol {
            Protocol::Consumer => 25,
            _ => 3,
        };
        if state == "merging" && ctx.world.rng.percent(force_percent) {
            ctx.world
                .trace(format_args!("** the release of {GROUP} is forced"));
            ctx.saw(Sight::ReleaseForced);
            ctx.oracle.moves.is_forced = true;
            let link = shard.host.link.clone();
            link.spawn(Box::pin(async move {
                drop(stay.run(Box::pin(release::force(&shard, GROUP))).await);
            }));
        } else if state == "passed" && ctx.world.rng.percent(5) {
            let link = shard.host.link.clone();
            link.spawn(Box::pin(async move {
                drop(stay.run(Box::pin(group_lock::take_over(&shard, GROUP))).await);
            }));
        }
    }
}
