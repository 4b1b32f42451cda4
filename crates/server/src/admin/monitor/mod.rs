//! Samples all groups in the background, so that the first look during an incident already has their past: the lag of
//! the last hour (`history`), and for how long positions have not moved (`stalls`). It changes nothing in a group.

mod components;
pub(super) mod drain;
mod history;
mod share_demand;
mod share_groups;
mod stalls;

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, RandomState};
use std::num::NonZeroI64;
use std::ops::Bound::{Excluded, Unbounded};
use std::ops::{ControlFlow, Range};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anabranch_core::cursor::ChainState;
use anabranch_core::elastic::Snapshot;
use anabranch_core::ids::{LogId, Now, Offset, TopicId};
use anabranch_core::node::Node;
use anabranch_engine::counting::Counted;

use super::model::{LagSample, Stall};
use super::state::Admin;
use super::visibility::Visibility;
use crate::broker::portions::SHORT_PORTION;
use crate::broker::progress::{GroupProgress, Progress};
use crate::broker::unread::{self, OldestUnread};
use crate::broker::{Broker, lags};
use crate::support::on_thread;
use crate::support::shutdown::Phase;
use components::Component;
use history::{GroupSample, History};
use share_demand::ShareDemand;
pub(super) use stalls::{FOLLOW_SKIP_MS, STALL_MS_MIN};
use stalls::{FirstRecord, Place, Wait, Waits};

/// The time between two rounds.
const INTERVAL_MS: u64 = 5_000;

/// An event in a group's history that is further from the latest round does not affect its drain time.
const DISTURBED_MS_MAX: i64 = 90_000;

/// Positions that are followed, and those among them of groups without members.
const POSITIONS_MAX: usize = 100_000;
const IDLE_POSITIONS_MAX: usize = POSITIONS_MAX / 2;

/// Reads from the disk or from Kafka in one round, and the time after which no more are started.
const READS_MAX: usize = 64;
const READ_TIME_MAX: Duration = Duration::from_secs(1);

/// Takes samples for as long as it is polled.
pub(crate) async fn run(admin: Admin, broker: Arc<Broker>) {
    loop {
        lags::refresh_all(&broker).await;
        let admin = admin.clone();
        let sampled = Arc::clone(&broker);
        on_thread(move || admin.monitor().sample(&sampled)).await;
        broker.clock.sleep(Duration::from_millis(INTERVAL_MS)).await;
    }
}

/// Returns how many members each share group should have, as of the last round.
pub(crate) fn desired_share_members(admin: &Admin) -> Vec<(String, u64)> {
    lock(&admin.monitor().share_demand).desired().collect()
}

/// Returns where members of a group are stalled.
pub(crate) fn stalls_of(admin: &Admin, broker: &Broker, group: &str) -> Vec<Stall> {
    let monitor = admin.monitor();
    if !monitor.suspects(group) {
        return Vec::new();
    }
    let snapshot = broker
        .look_at(group, &Counted::default())
        .map(|(snapshot, _)| snapshot);
    let mut stalls = broker.with(|core| monitor.stalls(core.node(), group, snapshot.as_ref()));
    stalls.retain(|stall| !stall.commits_elsewhere);
    stalls
}

/// Its locks may be taken under the engine's, but not the other way round.
#[derive(Default)]
pub(super) struct Monitor {
    history: Mutex<History>,
    latest: Mutex<Arc<Round>>,
    share_demand: Mutex<ShareDemand>,
    member_hasher: RandomState,
}

/// What one round leaves for requests and for the next.
#[derive(Default)]
struct Round {
    /// When it began, by the groups' clock.
    at: Now,
    waits: BTreeMap<String, Waits>,
}

/// A group as it was seen under the lock.
#[derive(Default)]
struct Observed {
    sample: GroupSample,
    backlogs: Vec<Backlog>,
    is_suspended: bool,
    /// The partitions that no member may get.
    withheld: BTreeSet<(TopicId, i32)>,
}

/// The uncommitted records of a partition.
struct Backlog {
    topic: String,
    key: (TopicId, i32),
    log: LogId,
    offsets: Range<Offset>,
    last_stable: Offset,
    positions: Vec<Offset>,
    /// The offsets that an operator has skipped.
    skipped: BTreeSet<Offset>,
    /// Its components with records, and the offsets at which those resume.
    starts: Vec<(Component, Offset)>,
}

/// Returns whether a record with a timestamp has waited for longer than a few commits take.
fn is_old(time_ms: i64, now_ms: i64) -> bool {
    now_ms.saturating_sub(time_ms) >= drain::YOUNG_MS
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Monitor {
    fn latest(&self) -> Arc<Round> {
        Arc::clone(&lock(&self.latest))
    }

    /// Returns a number that grows with each sample.
    pub(super) fn rounds(&self) -> u64 {
        lock(&self.history).rounds
    }

    pub(super) fn lag(&self, group: &str, visible: &Visibility) -> Vec<LagSample> {
        lock(&self.history).of(group, |topic| visible.topic(topic))
    }

    /// Returns what the drain time of a group is made from.
    pub(super) fn recent(&self, node: &Node, group: &str, visible: &Visibility) -> drain::Recent {
        let at_ms = self.latest().at.wall_ms;
        let period = at_ms - DISTURBED_MS_MAX..at_ms + DISTURBED_MS_MAX;
        let events = node.groups().histories().get(group);
        drain::Recent {
            samples: lock(&self.history).recent(group, |topic| visible.topic(topic)),
            disturbed_ms: events.and_then(|events| events.latest_ms(&drain::DISTURBANCES, period)),
        }
    }

    /// Returns whether [`Self::stalls`] may find any.
    pub(super) fn suspects(&self, group: &str) -> bool {
        self.latest()
            .waits
            .get(group)
            .is_some_and(|waits| waits.values().any(|wait| wait.stalled_at().is_some()))
    }

    /// Returns where a group does not advance. Without a snapshot the owners of unsplit partitions are not known.
    pub(super) fn stalls(&self, node: &Node, group: &str, snapshot: Option<&Snapshot>) -> Vec<Stall> {
        let round = self.latest();
        let waits = round.waits.get(group);
        waits.map_or_else(Vec::new, |waits| {
            stalls::current(node, round.at, group, waits, snapshot)
        })
    }

    /// Runs one round. May block.
    fn sample(&self, broker: &Broker) {
        let (before, now) = (
            self.latest(),
            broker.with(|core| core.group_clock.now(broker.clock.now())),
        );
        let mut groups = self.observe(broker, now);
        let (began, mut reads) = (Instant::now(), 0..READS_MAX);
        let mut may_read = || {
            reads.next().is_some()
                && began.elapsed() < READ_TIME_MAX
                && broker.shared.shutdown.phase() == Phase::Running
        };
        // Each round spends its reads on other groups first.
        let first = (self.member_hasher.hash_one(now.mono_ms) as usize).checked_rem(groups.len());
        groups.rotate_left(first.unwrap_or(0));
        let mut round = Round {
            at: now,
            ..Round::default()
        };
        for (id, group) in groups.iter_mut().filter(|(_, group)| !group.backlogs.is_empty()) {
            let known = |place: &Place| before.waits.get(id.as_str())?.get(place).copied();
            let mut waits = group.waits(known, now.mono_ms.saturating_sub(before.at.mono_ms));
            for (place, wait) in &mut waits {
                if let FirstRecord::NotBefore(from) = wait.record
                    && wait.waited_ms >= STALL_MS_MIN
                    && may_read()
                {
                    wait.record = stalls::search(broker, now, id, *place, from).unwrap_or(wait.record);
                }
            }
            group.date(broker, &mut waits, |place| known(place).is_some(), &mut may_read);
            group.age_components(broker, &waits, now.wall_ms);
            round.waits.insert(id.clone(), waits);
        }
        *lock(&self.latest) = Arc::new(round);
        let mut demand = BTreeMap::new();
        let mut members_max = None;
        let shares = broker.share_views().map(|group| {
            let members_max = *members_max.get_or_insert_with(|| share_groups::members_max(broker));
            demand.insert(
                group.id.clone(),
                share_groups::demand(broker, &group, now.mono_ms, members_max),
            );
            (
                group.id.clone(),
                self.sample_share_group(broker, group, &mut may_read),
            )
        });
        let samples = groups
            .into_iter()
            .map(|(id, group)| (id, group.sample))
            .chain(shares)
            .collect();
        lock(&self.history).add(now.wall_ms, samples);
        lock(&self.share_demand).add(demand);
    }

    /// Reads all groups under the lock, in portions.
    fn observe(&self, broker: &Broker, now: Now) -> Vec<(String, Observed)> {
        let mut groups: Vec<(String, Observed)> = Vec::new();
        // The partition after which the last group continues.
        let (mut after, mut followed) = (None, 0);
        broker.in_paced_portions(|core| {
            let (node, mut done) = (core.node(), 0);
            while !broker.ends_portion(done) {
                if after.is_none() {
                    let from = groups.last().map_or(Unbounded, |(id, _)| Excluded(id.as_str()));
                    let Some((id, _)) = node.groups().groups().range::<str, _>((from, Unbounded)).next()
                    else {
                        return ControlFlow::Break(());
                    };
                    let (mut group, members) = (Observed::default(), node.groups().members(now, id));
                    group.sample.members.extend(
                        members
                            .iter()
                            .map(|one| self.member_hasher.hash_one(&one.member_id)),
                    );
                    group.is_suspended = node.groups().brakes(id).is_suspended;
                    group.withheld = node
                        .groups()
                        .withheld(&node.partitions(), id)
                        .into_keys()
                        .collect();
                    done += 4 + members.len() + group.withheld.len();
                    groups.push((id.clone(), group));
                }
                let Some((id, group)) = groups.last_mut() else {
                    break;
                };
                let reading = GroupProgress::new(node, id, now);
                for progress in reading.within((after.take().map_or(Unbounded, Excluded), Unbounded)) {
                    done += group.add(node, id, &reading, &progress, &self.member_hasher, &mut followed);
                    if broker.ends_portion(done) {
                        after = Some((progress.topic.id, progress.partition));
                        break;
                    }
                }
            }
            ControlFlow::Continue(())
        });
        for (id, offsets) in broker.backend.offsets_of_empty_groups() {
            let index = groups
                .binary_search_by(|(other, _)| other.cmp(&id))
                .unwrap_or_else(|index| {
                    groups.insert(index, (id.clone(), Observed::default()));
                    index
                });
            let group = &mut groups[index].1;
            let seen = BTreeSet::from_iter(group.backlogs.iter().map(|backlog| backlog.key));
            broker.with(|core| {
                let node = core.node();
                let reading = GroupProgress::new(node, &id, now);
                for progress in reading.in_kafka(&offsets) {
                    let key = (progress.topic.id, progress.partition);
                    if !seen.contains(&key) && node.groups().cursor_of(&id, key).is_none() {
                        group.add(node, &id, &reading, &progress, &self.member_hasher, &mut followed);
                    }
                }
            });
        }
        groups
    }
}

impl Observed {
    /// Adds a partition, and its positions to `followed`. Returns the units of work.
    fn add(
        &mut self,
        node: &Node,
        group: &str,
        reading: &GroupProgress<'_>,
        progress: &Progress<'_>,
        hasher: &RandomState,
        followed: &mut usize,
    ) -> usize {
        if !progress.basis.is_read() {
            return 1;
        }
        let (lag, mut holders) = (progress.lag(), 0);
        if let Some(split) = progress.split {
            holders = split
                .chains()
                .filter(|(_, chain)| chain.state() == ChainState::Held)
                .count();
        } else if lag == 0 {
            return 1;
        }
        let topic = self.sample.topics.entry(progress.topic.name.clone()).or_default();
        topic.records = topic.records.saturating_add(lag);
        topic.further_holders += holders.saturating_sub(1) as u32;
        let is_withheld = self.withheld.contains(&progress.key());
        let sums = self
            .sample
            .components
            .entry(progress.topic.name.clone())
            .or_default();
        let mut starts = Vec::new();
        for part in components::of(node, group, reading, progress, hasher) {
            sums.entry(part.component).or_default().add(part.lag);
            starts.extend((part.lag.records > 0).then_some((part.component, part.from)));
        }
        let most = if self.sample.members.is_empty() {
            IDLE_POSITIONS_MAX
        } else {
            POSITIONS_MAX
        };
        if let Some(log) = progress
            .log
            .and_then(|log| node.log(log))
            .filter(|_| lag > 0 && *followed < most)
        {
            let mut positions = stalls::positions(node, group, progress);
            positions.retain(|_| !is_withheld);
            *followed += positions.len();
            let key = (progress.topic.id, progress.partition);
            let state = node.groups().groups().get(group);
            let skipped = state.and_then(|state| state.skipped.get(&key));
            self.backlogs.push(Backlog {
                topic: progress.topic.name.clone(),
                key,
                log: log.id(),
                offsets: progress.committed.max(progress.start)..progress.end,
                last_stable: log.last_stable_offset(),
                positions: positions.iter().map(|position| position.offset).collect(),
                skipped: skipped.cloned().unwrap_or_default(),
                starts,
            });
        }
        2 + holders * SHORT_PORTION
    }

    /// Continues the waits that are `known` from the round before, and starts the others.
    fn waits(&self, known: impl Fn(&Place) -> Option<Wait>, elapsed_ms: u64) -> Waits {
        let elapsed_ms = if self.sample.members.is_empty() {
            0
        } else {
            elapsed_ms
        };
        let mut waits = Waits::new();
        for backlog in &self.backlogs {
            for place in backlog.positions.iter().map(|offset| (backlog.key, *offset)) {
                let continued = known(&place).map(|wait| wait.after(elapsed_ms, backlog.last_stable));
                let mut wait = continued.unwrap_or(Wait::at(place.1)).past(&backlog.skipped);
                if self.is_suspended {
                    wait.waited_ms = 0;
                }
                waits.insert(place, wait);
            }
        }
        waits
    }

    /// Finds the oldest uncommitted batch of each topic. Batches that are not in memory are read only for the longest
    /// backlog of a topic, and once for a position that `stands`.
    fn date(
        &mut self,
        broker: &Broker,
        waits: &mut Waits,
        stands: impl Fn(&Place) -> bool,
        may_read: &mut impl FnMut() -> bool,
    ) {
        self.backlogs
            .sort_by_key(|backlog| backlog.offsets.start - backlog.offsets.end);
        for Backlog {
            topic,
            key,
            log,
            offsets,
            last_stable,
            ..
        } in &self.backlogs
        {
            let place = (*key, offsets.start);
            let (Some(topic), Some(wait)) = (self.sample.topics.get_mut(topic), waits.get_mut(&place)) else {
                continue;
            };
            let mut time_ms = wait.time_ms;
            if time_ms.is_none() {
                let search = |may_wait| unread::oldest(broker, *log, offsets.start, offsets.end, may_wait);
                let is_wanted = topic.oldest_ms.is_none() || stands(&place);
                let header = match search(false) {
                    OldestUnread::Unknown if is_wanted && may_read() => search(true).header(),
                    found => found.header(),
                };
                time_ms = header.map(|header| header.max_timestamp);
                // An open transaction may be aborted.
                wait.time_ms =
                    time_ms.filter(|_| header.is_some_and(|header| header.base_offset < *last_stable));
            }
            let time_ms = time_ms
                .and_then(NonZeroI64::new)
                .filter(|time| time.is_positive());
            topic.oldest_ms = topic.oldest_ms.into_iter().chain(time_ms).min();
        }
    }

    /// Notes which components have old records. Call it after [`Self::date`]. An oldest batch that it has not read
    /// counts as being as old as its topic's, and any other that is not in memory as old.
    fn age_components(&mut self, broker: &Broker, waits: &Waits, now_ms: i64) {
        for backlog in &self.backlogs {
            let Some(sums) = self.sample.components.get_mut(&backlog.topic) else {
                continue;
            };
            let offsets = &backlog.offsets;
            let wait = waits.get(&(backlog.key, offsets.start));
            let topic = self.sample.topics.get(&backlog.topic);
            let topic_ms = topic.and_then(|topic| topic.oldest_ms).map(NonZeroI64::get);
            for (component, from) in &backlog.starts {
                let time_ms = match wait.filter(|_| *from <= offsets.start) {
                    Some(wait) => wait.time_ms.or(topic_ms),
                    None => match unread::oldest(broker, backlog.log, *from, offsets.end, false) {
                        OldestUnread::Absent => continue,
                        found => found.header().map(|header| header.max_timestamp),
                    },
                };
                sums.entry(*component).or_default().is_old |=
                    time_ms.is_none_or(|at_ms| is_old(at_ms, now_ms));
            }
        }
    }
}
