//! An operator who suspends, limits and continues keys, partitions and topics, and changes `elastic.keepers`.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_core::Refused;
use anabranch_core::cursor::{ChainState, Cursor};
use anabranch_core::group::state::Sharing;
use anabranch_core::group::{Effects, KeyLayout, KeyScope, Part, PartBrake, Topics, Withheld};
use anabranch_core::ids::Lsn;
use anabranch_core::meta::{Command, Resource};
use anabranch_core::node::{AlterConfig, AlterOp, Node};
use anabranch_core::slots::SlotSet;
use anabranch_upstream::directory::Item;
use anabranch_wire::ErrorCode;
use tokio::sync::oneshot::{Receiver, error::TryRecvError};

use super::Process;
use crate::client::admin::{LONELY_GROUP, STEADY};
use crate::message::Tp;
use crate::oracle::moves;
use crate::oracle::tenants::{Phase, Status};
use crate::record;
use crate::rng::Rng;
use crate::run::Ctx;
use crate::sights::Sight;
use crate::world::{Chore, Event};

pub(crate) const KEEPERS: &str = "elastic.keepers";

/// The longest time between two turns of the operator, in milliseconds.
const PAUSE_MS_MAX: u64 = 1_000;

/// How many of a hundred turns change something.
const CHANGE_PERCENT: u64 = 35;

/// How many of a hundred other turns reset a key, if one has stopped.
const RESET_PERCENT: u64 = 20;

/// A slot has a backlog with so many unprocessed records.
const BACKLOG_RECORDS_MIN: usize = 10;

/// The tenants of a run, and their operator.
#[derive(Clone, Copy, Debug)]
pub struct Tenancy {
    /// All the operator's choices follow from this, and take nothing from the run's randomness.
    pub(crate) seed: u64,
    /// Whether nearly all records have one key for a while, again and again.
    pub(crate) has_loud_keys: bool,
    /// Whether the groups have `elastic.keepers`.
    pub(crate) has_keepers: bool,
    /// Whether the operator sets brakes.
    pub(crate) has_brakes: bool,
    /// Whether the operator also resets suspended keys, and retention nears their records.
    pub(crate) resets_keys: bool,
    /// Whether suspensions outlast the faults, until all other records are processed.
    pub(crate) holds_suspensions: bool,
    /// Whether the run begins with twins that differ only in `elastic.keepers`.
    pub(crate) has_twins: bool,
}

impl Tenancy {
    /// Schedules the operator's next turn at a process.
    pub(super) fn schedule(self, ctx: &mut Ctx<'_>, life: u64) {
        let pause_ms = Rng::new(!self.seed ^ ctx.world.step()).between(1, PAUSE_MS_MAX);
        ctx.world.after_ms(pause_ms, Event::Broker(life, Chore::Tenants));
    }
}

/// The operator's commands that have yet to return at one process.
#[derive(Debug, Default)]
pub(super) struct Commands {
    /// At a node: the change of settings that is under way.
    running: Option<Receiver<bool>>,
    stops: Vec<StopResponse>,
}

impl Commands {
    fn is_running(&mut self) -> bool {
        self.running
            .take_if(|result| result.try_recv() != Err(TryRecvError::Empty));
        self.running.is_some()
    }
}

/// A response which says that a part has stopped. It waits until the state that it was made from is durable.
#[derive(Debug)]
struct StopResponse {
    group: String,
    part: Part,
    after: Lsn,
    /// How often the operator had continued a part by then.
    continuations: u64,
    /// At a node: whether the directory has the brake. A successor may find one that was never acknowledged, or is lifted.
    stored: Option<Receiver<bool>>,
}

impl Process {
    /// Takes one turn of the operator, and schedules the next.
    pub(super) fn serve_tenants(&mut self, ctx: &mut Ctx<'_>, life: u64, tenancy: Tenancy) {
        let mut rng = Rng::new(tenancy.seed ^ ctx.world.step());
        let groups = self.groups_with_tenants();
        for group in &groups {
            self.lift_brakes(ctx, group);
            if tenancy.resets_keys {
                self.near_retention(ctx, group);
            }
            self.show_tenants(ctx, group);
        }
        // The groups get their ordering key before the first topic, and a brake on a key would keep them from it.
        let may_change = ctx.oracle.tenants.phase == Phase::Changing
            && ctx.oracle.replay.node().topic_by_name(STEADY).is_some();
        if let Some(group) = rng.pick(&groups).filter(|_| may_change) {
            if tenancy.has_keepers && rng.percent(2) {
                self.set_keepers(ctx, group, rng.between(1, 3));
            } else if tenancy.has_brakes && rng.percent(CHANGE_PERCENT) {
                self.change_part(ctx, group, &mut rng);
            } else if tenancy.resets_keys && rng.percent(RESET_PERCENT) {
                self.reset_key(ctx, group, &mut rng);
            }
        }
        tenancy.schedule(ctx, life);
    }

    pub(super) fn groups_with_tenants(&self) -> Vec<String> {
        let is_served = |id: &&String| {
            ![moves::GROUP, LONELY_GROUP].contains(&id.as_str())
                && self.owner.iter().all(|owner| owner.serves(Item::Group(id)))
        };
        Vec::from_iter(self.node().groups().groups().keys().filter(is_served).cloned())
    }

    /// Asks whether the suspended parts have stopped, as `group suspend` does, and passes on the responses that may leave.
    pub(super) fn await_stops(&mut self, ctx: &mut Ctx<'_>) {
        if self.tenant_commands.is_running() {
            return;
        }
        for group in self.groups_with_tenants() {
            for (part, brake) in self.node().groups().brakes(&group).parts {
                let is_same = |response: &StopResponse| response.group == group && response.part == part;
                if !brake.is_suspended
                    || ctx.oracle.tenants.has_stopped(&group, &part)
                    || self.tenant_commands.stops.iter().any(is_same)
                {
                    continue;
                }
                let (has_stopped, _) = self.engine.group(self.group_now(ctx), |groups, topics, _| {
                    (groups.has_stopped_part(topics, &group, &part), Effects::default())
                });
                if has_stopped {
                    let repeated = (group.clone(), part.clone());
                    let stored = self.owner.as_ref().map(|owner| {
                        owner.configure(move |node| {
                            let is_suspended =
                                node.groups().brakes(&repeated.0).part(&repeated.1).is_suspended;
                            let lifted = || Refused::new(ErrorCode::InvalidRequest, "the brake is lifted");
                            is_suspended.then(Vec::new).ok_or_else(lifted)
                        })
                    });
                    self.tenant_commands.stops.push(StopResponse {
                        stored,
                        group: group.clone(),
                        part,
                        after: self.node().state_lsn(),
                        continuations: ctx.oracle.tenants.continuations,
                    });
                }
            }
        }
        for mut response in std::mem::take(&mut self.tenant_commands.stops) {
            let stored = match &mut response.stored {
                _ if !self.may_leave(response.after) => Err(TryRecvError::Empty),
                Some(stored) => stored.try_recv(),
                None => Ok(true),
            };
            if stored == Err(TryRecvError::Empty) {
                self.tenant_commands.stops.push(response);
            } else if stored == Ok(true) && response.continuations == ctx.oracle.tenants.continuations {
                let StopResponse { group, part, .. } = response;
                ctx.world
                    .trace(format_args!("operator: {} of {group} has stopped", name(&part)));
                ctx.saw(match part {
                    Part::Key(_) => Sight::KeyStopped,
                    Part::Topic(_) | Part::Partition(..) => Sight::PartitionStopped,
                });
                ctx.oracle.tenants.stopped(&group, part);
            }
        }
    }

    /// Removes the brakes that the phase has no place for, also those that a restart or a takeover brings back.
    fn lift_brakes(&mut self, ctx: &mut Ctx<'_>, group: &str) {
        for (part, brake) in self.node().groups().brakes(group).parts {
            let is_suspended = match ctx.oracle.tenants.phase {
                Phase::Changing => continue,
                Phase::Holding if brake.records_per_second.is_none() => continue,
                Phase::Holding => brake.is_suspended,
                Phase::Lifting => false,
            };
            let brake = PartBrake {
                is_suspended,
                until_ms: None,
                records_per_second: None,
            };
            self.set_part(ctx, group, &part, brake);
        }
    }

    fn change_part(&mut self, ctx: &mut Ctx<'_>, group: &str, rng: &mut Rng) {
        let parts = self.node().groups().brakes(group).parts;
        let braked = Vec::from_iter(parts.keys().cloned());
        if let Some(part) = rng
            .pick(&braked)
            .filter(|_| rng.percent(20 * braked.len() as u64))
        {
            return self.set_part(ctx, group, part, PartBrake::default());
        }
        let Some(part) = self.draw_part(group, rng) else {
            return;
        };
        let mut brake = parts.get(&part).copied().unwrap_or_default();
        if rng.percent(65) {
            brake.is_suspended = !brake.is_suspended;
        } else {
            brake.records_per_second = Some(1 << rng.below(7));
        }
        self.set_part(ctx, group, &part, brake);
    }

    /// Moves a stopped key to the end of each partition, or to some offset of it.
    fn reset_key(&mut self, ctx: &mut Ctx<'_>, group: &str, rng: &mut Rng) {
        let brakes = self.node().groups().brakes(group);
        let stopped = brakes
            .suspended_parts()
            .filter(|part| ctx.oracle.tenants.has_stopped(group, part));
        let keys = Vec::from_iter(stopped.filter_map(Part::key));
        let Some(key) = rng.pick(&keys).copied() else {
            return;
        };
        let topics = self.node().partitions();
        let cursors = self.node().groups().groups()[group].cursors.keys();
        let offsets = BTreeMap::from_iter(cursors.map(|tp| {
            let back = if rng.percent(40) { 0 } else { rng.below(150) };
            let offset = topics.high_watermark(tp.0, tp.1).saturating_sub_unsigned(back);
            (*tp, offset.max(topics.log_start(tp.0, tp.1)))
        }));
        for (tp, offset) in &offsets {
            ctx.oracle.tenants.reset((group.to_owned(), *tp), key, *offset);
        }
        let scope = KeyScope {
            group,
            key,
            partitions: &offsets.keys().copied().collect(),
            in_kafka: &BTreeMap::new(),
        };
        let (result, outcome) = self.engine.group(self.group_now(ctx), |groups, topics, now| {
            groups.reset_key(now, topics, scope, &offsets)
        });
        self.pass_on(outcome);
        let key = String::from_utf8_lossy(key);
        ctx.world.trace(format_args!(
            "operator: {key} of {group} goes to {offsets:?}: {result:?}"
        ));
    }

    /// Draws a key, mostly one that is loud or fails at times, or a topic or partition that the group subscribes to.
    fn draw_part(&self, group: &str, rng: &mut Rng) -> Option<Part> {
        if rng.percent(65) {
            if rng.percent(10) {
                return Some(Part::Key(record::neighbour(rng.below(4)).to_vec()));
            }
            let keys = if rng.percent(75) { 2 } else { 30 };
            return Some(Part::Key(record::key_of_number(rng.below(keys)).to_vec()));
        }
        let members = self
            .node()
            .groups()
            .groups()
            .get(group)?
            .consumer()?
            .members
            .values();
        let names = Vec::from_iter(members.flat_map(|state| &state.member.topics));
        let topic = self.node().topic_by_name(rng.pick(&names)?)?;
        Some(if rng.percent(35) {
            Part::Topic(topic.name.clone())
        } else {
            Part::Partition(topic.name.clone(), rng.index(topic.partitions() as usize) as i32)
        })
    }

    fn set_part(&mut self, ctx: &mut Ctx<'_>, group: &str, part: &Part, brake: PartBrake) {
        if self.tenant_commands.is_running() {
            return;
        }
        let brakes = BTreeMap::from([(part.clone(), brake)]);
        let result = self.node().set_part_brakes(group, &brakes, true);
        ctx.world.trace(format_args!(
            "operator: {} of {group} gets {brake:?}: {:?}",
            name(part),
            result.as_ref().map(drop)
        ));
        if result.is_err() {
            return;
        }
        ctx.oracle
            .tenants
            .commanded(group, part, brake, ctx.world.elapsed_ms());
        if brake.records_per_second.is_some() {
            ctx.saw(match part {
                Part::Key(_) => Sight::KeyLimited,
                Part::Topic(_) | Part::Partition(..) => Sight::PartitionLimited,
            });
        }
        let group = group.to_owned();
        self.store_settings(ctx, move |node| node.set_part_brakes(&group, &brakes, true));
    }

    fn set_keepers(&mut self, ctx: &mut Ctx<'_>, group: &str, keepers: u64) {
        if self.tenant_commands.is_running() {
            return;
        }
        ctx.world
            .trace(format_args!("operator: {KEEPERS}={keepers} of {group}"));
        let change = AlterConfig {
            name: KEEPERS.to_owned(),
            op: AlterOp::Set,
            value: Some(keepers.to_string()),
        };
        let resource = Resource::Group(group.to_owned());
        self.store_settings(ctx, move |node| {
            node.incremental_alter_configs(&resource, std::slice::from_ref(&change))
        });
    }

    fn store_settings(
        &mut self,
        ctx: &Ctx<'_>,
        decide: impl Fn(&Node) -> Result<Vec<Command>, Refused> + Send + 'static,
    ) {
        if let Some(owner) = &self.owner {
            self.tenant_commands.running = Some(owner.configure(decide));
        } else if let Ok(commands) = decide(self.node()) {
            let ((), outcome) = self
                .engine
                .update(self.group_now(ctx), |update| update.run(commands));
            self.pass_on(outcome);
        }
    }

    /// Shows the oracles what `group explain` would show of a group.
    fn show_tenants(&mut self, ctx: &mut Ctx<'_>, group: &str) {
        let ((layout, withheld), _) = self.engine.group(self.group_now(ctx), |groups, topics, _| {
            let found = (groups.key_layout(topics, group), groups.withheld(topics, group));
            (found, Effects::default())
        });
        let parts = self.node().groups().brakes(group).parts;
        if withheld.values().any(|why| !matches!(why, Withheld::Suspended)) {
            ctx.saw(Sight::PartitionWithheld);
        }
        if layout.is_some() && !ctx.oracle.tenants.has_ever_braked(group) {
            ctx.saw(Sight::LoudKeyFound);
        }
        let readers = layout
            .iter()
            .flat_map(|layout| self.backlog_readers(ctx, group, layout));
        let (mixing, apart): (Vec<_>, Vec<_>) = readers.partition(|reader| reader.has_quiet_slots);
        if !apart.is_empty() {
            ctx.saw(Sight::LoudKeyApart);
        }
        // One that is to revoke first commits what it has fetched, which takes a slow member long.
        let staying = mixing.into_iter().filter(|reader| !reader.yields);
        let status = Status {
            parts,
            has_layout: layout.is_some() || !withheld.is_empty(),
            mixing: BTreeSet::from_iter(staying.map(|reader| reader.member)),
        };
        ctx.oracle.tenants.shown(group, status, ctx.world.elapsed_ms());
    }

    /// Returns the members that own a slot with a backlog which the layout keeps from the keepers.
    fn backlog_readers(&self, ctx: &Ctx<'_>, id: &str, layout: &KeyLayout) -> Vec<BacklogReader> {
        let group = &self.node().groups().groups()[id];
        let members = group.consumer().into_iter().flat_map(|group| &group.members);
        let mut readers = Vec::new();
        for (member, state) in members {
            let mut has_backlog = false;
            let mut has_quiet_slots = false;
            let assigned = state.current.assigned.iter();
            for tp in assigned.flat_map(|(topic, all)| all.keys().map(|partition| (*topic, *partition))) {
                let mut slots = owned_slots(group.cursors.get(&tp), member);
                if let Some(found) = layout.partitions.iter().find(|found| found.key == tp) {
                    let loud = slots.intersection(&found.later);
                    has_backlog |= unprocessed(ctx, id, tp, &loud) >= BACKLOG_RECORDS_MIN;
                    slots.remove_all(&loud);
                }
                has_quiet_slots |= !slots.is_empty();
            }
            let mut shared = group
                .consumer()
                .into_iter()
                .flat_map(|group| group.shared.values());
            readers.extend(has_backlog.then(|| BacklogReader {
                member: member.clone(),
                has_quiet_slots,
                yields: shared.any(|sharers| sharers.get(member) == Some(&Sharing::Yields)),
            }));
        }
        readers
    }
}

struct BacklogReader {
    member: String,
    has_quiet_slots: bool,
    yields: bool,
}

/// Returns the slots that a member reads of a partition that is assigned to it.
fn owned_slots(cursor: Option<&Cursor>, member: &str) -> SlotSet {
    let Some(Cursor::Divided(split)) = cursor else {
        return SlotSet::all();
    };
    let chain = split.chain_of(member).map(|(_, chain)| chain);
    let held = chain.filter(|chain| chain.state() == ChainState::Held);
    let tail = held.and_then(|chain| chain.slices().last());
    tail.map_or_else(SlotSet::empty, |slice| slice.pieces.slots())
}

fn unprocessed(ctx: &Ctx<'_>, group: &str, tp: Tp, slots: &SlotSet) -> usize {
    let key = (group.to_owned(), tp);
    let records = ctx.oracle.replay.truth().in_group(&key).into_iter();
    let offsets = records.flat_map(|records| slots.iter().flat_map(|slot| records.of_slot(slot)));
    offsets
        .filter(|offset| !ctx.oracle.delivery.has(&key, **offset))
        .count()
}

fn name(part: &Part) -> String {
    match part {
        Part::Key(key) => String::from_utf8_lossy(key).into_owned(),
        Part::Topic(topic) => topic.clone(),
        Part::Partition(topic, partition) => format!("{topic}-{partition}"),
    }
}
