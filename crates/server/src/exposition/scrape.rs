//! One look at topics and groups.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Unbounded};
use std::ops::ControlFlow;

use anabranch_core::config::GroupPattern;
use anabranch_core::cursor::{ChainState, Divided};
use anabranch_core::elastic::{Gain, RecordOrder, Totals};
use anabranch_core::group::account::PartitionAccount;
use anabranch_core::group::deferral::DeferralReport;
use anabranch_core::group::elastic::Limiter;
use anabranch_core::group::{Brakes, Topics};
use anabranch_core::ids::{LogId, Lsn, Now, TopicId};
use anabranch_core::node::is_internal;
use anabranch_core::node::{Node, Partitions};
use anabranch_core::queues::Kind as QueueChange;
use anabranch_core::slots::SlotSet;

use super::apart::Apart;
use super::deferral::{self, Lags};
use super::failing_keys::{self, FailingKeys};
use crate::broker::backend::KafkaOffsets;
use crate::broker::portions::SHORT_PORTION;
use crate::broker::progress::{Basis, GroupProgress, Progress};
use crate::broker::{Broker, Core};

/// What was seen.
#[derive(Debug, Default)]
pub(super) struct Scrape {
    /// What was seen is durable once this entry is.
    pub(super) after: Lsn,
    pub(super) node_id: i32,
    pub(super) state_bytes: u64,
    /// What the planner of elastic groups did.
    pub(super) totals: Totals,
    /// The groups that would be split if their mode were not `off`.
    pub(super) gains: Vec<(String, Gain)>,
    pub(super) queue_changes: BTreeMap<QueueChange, u64>,
    /// In the order of their names.
    pub(super) topics: Vec<Topic>,
    /// In the order of their ids.
    pub(super) groups: Vec<Group>,
    /// The groups that get no series. They are not among [`Self::groups`].
    pub(super) excluded: GroupPattern,
    /// Of all logs.
    pub(super) aborted_ranges: usize,
    pub(super) transactions: Vec<super::row::Family>,
}

/// A topic.
#[derive(Debug)]
pub(super) struct Topic {
    pub(super) name: String,
    /// First offset and high watermark of each partition.
    pub(super) logs: Vec<(i64, i64)>,
    /// Write and read queue count, in queue mode.
    pub(super) queues: Option<(u32, u32)>,
}

/// A group.
#[derive(Clone, Debug, Default)]
pub(super) struct Group {
    pub(super) id: String,
    pub(super) members: usize,
    pub(super) stalled_members: usize,
    pub(super) brakes: Brakes,
    /// The `elastic.order` in force.
    pub(super) order: RecordOrder,
    /// What the broker holds it back by.
    pub(super) limiter: Option<Limiter>,
    /// When its last member left, in milliseconds since 1970; `None` if that is not known.
    pub(super) empty_since_ms: Option<i64>,
    /// The longest time for which members have stayed; `None` while it has some, if it is enabled, or if that is not known.
    pub(super) longest_stay_ms: Option<u64>,
    /// Members that hold no partition; `None` where a client assigns them and the broker does not know.
    pub(super) idle: Option<usize>,
    /// Members that could have work, if each of its topics is divided as far as it may be.
    pub(super) room: u64,
    /// Records that a member processes in a second, as the planner has measured it.
    pub(super) member_per_s: Option<f64>,
    /// The records that its members are known to work on, if the planner watches it.
    pub(super) confirmed_backlog: Option<u64>,
    /// The members that read only quiet partitions or new records, and so do not help with a backlog.
    pub(super) keepers: u64,
    /// Its deferral, once the boundaries are stored.
    pub(super) deferral: Option<Box<DeferralReport>>,
    pub(super) apart: Apart,
    /// By topic.
    pub(super) failing_keys: BTreeMap<String, FailingKeys>,
    /// The partitions in which it has a committed offset, or records that wait for the first one.
    pub(super) places: Vec<Place>,
}

/// A partition as a group has read it.
#[derive(Clone, Debug, Default)]
pub(super) struct Place {
    pub(super) topic: String,
    pub(super) partition: i32,
    /// The committed offset that others see.
    pub(super) committed: i64,
    pub(super) basis: Basis,
    /// Records from there to the high watermark; never negative.
    pub(super) lag: i64,
    /// First offset that is there, and high watermark.
    pub(super) start: i64,
    pub(super) end: i64,
    pub(super) log: Option<LogId>,
    /// See [`Progress::first_unread`] and [`Progress::may_lose_first_unread`].
    pub(super) first_unread: i64,
    pub(super) may_lose_first_unread: bool,
    /// If it is divided: how many members share it, and how many slots are on their way between them.
    pub(super) division: Option<(usize, usize)>,
    /// Which records of its lag are done, wait, or are set apart.
    pub(super) account: PartitionAccount,
    /// The slots of stalled members, and their unread records.
    pub(super) stalled: Option<Box<SlotSet>>,
    pub(super) stalled_records: u64,
    /// Whether all its readers only wait for the rate limit.
    pub(super) awaits_turn: bool,
    /// Its two lags, if the group defers.
    pub(super) deferred: Option<Lags>,
    /// Whether it has a brake, or the group sets keys apart.
    pub(super) is_apart: bool,
    /// Whether a reader of its limited records only waits for their limit.
    pub(super) limited_awaits_turn: bool,
}

/// Where a scrape goes on: first groups, then topics, so that no committed offset is ahead of its partition's end.
#[derive(Default)]
struct Position {
    /// In the last group: the partition after which it goes on, if it has more.
    cursor: Option<(TopicId, i32)>,
    has_all_groups: bool,
    /// The last topic, if it has more partitions.
    topic: Option<TopicId>,
}

/// Units of work of a group beside its members and offsets, and of a slice.
const GROUP_UNITS: usize = 4;

impl Scrape {
    /// Looks under the lock of the core, in portions. What fits into one is of one moment.
    pub(super) fn take(broker: &Broker) -> Self {
        let (mut scrape, mut position) = (Self::default(), Position::default());
        // Outside the lock: the first large allocation may take milliseconds, to sort what the last scrape has freed.
        let groups = broker.with(|core| core.node().groups().groups().len());
        scrape.groups.reserve(groups);
        broker.in_paced_portions(|core| {
            let now = core.group_clock.now(broker.clock.now());
            let mut done = 0;
            while !broker.ends_portion(done) {
                let work = SHORT_PORTION;
                done += match position.has_all_groups {
                    false => scrape.more_of_groups(core.node(), now, &mut position, work),
                    true => match scrape.more_of_topics(core.node(), &mut position, work) {
                        Some(done) => done,
                        None => {
                            scrape.finish(core, now);
                            return ControlFlow::Break(());
                        }
                    },
                };
            }
            ControlFlow::Continue(())
        });
        // After the cursors: the back end copies an offset before the engine drops it.
        let in_kafka = BTreeMap::from_iter(broker.backend.offsets_of_empty_groups());
        for (id, offsets) in &in_kafka {
            broker.with(|core| {
                let now = core.group_clock.now(broker.clock.now());
                scrape.add_offsets_in_kafka(core.node(), now, id, offsets);
            });
        }
        scrape.excluded = broker.with(|core| core.node().excluded_groups());
        scrape.groups.retain(|group| !scrape.excluded.matches(&group.id));
        if broker.backend.has_other_coordinators() {
            scrape.groups.retain(|group| {
                group.members > 0 || !broker.with(|core| core.node().is_group_released(&group.id))
            });
        }
        for group in scrape.groups.iter_mut().filter(|group| group.may_set_apart()) {
            broker.with(|core| group.mark_apart(core.node(), core.group_clock.now(broker.clock.now())));
        }
        scrape
            .topics
            .retain(|topic| !is_internal(&topic.name) && !broker.backend.is_elsewhere(&topic.name));
        scrape
    }

    /// Adds the partitions in which a group had no cursor, and the group if the engine has forgotten it.
    fn add_offsets_in_kafka(&mut self, node: &Node, now: Now, id: &str, offsets: &KafkaOffsets) {
        let found = self.groups.binary_search_by(|group| group.id.as_str().cmp(id));
        let index = found.unwrap_or_else(|index| {
            self.groups.insert(
                index,
                Group {
                    brakes: node.groups().brakes(id),
                    order: node.order_of(id),
                    longest_stay_ms: longest_stay_ms(node, id),
                    id: id.to_owned(),
                    idle: Some(0),
                    ..Group::default()
                },
            );
            index
        });
        let group = &mut self.groups[index];
        let reading = GroupProgress::new(node, id, now);
        let stored = Vec::from_iter(reading.in_kafka(offsets));
        let mut topics = BTreeSet::from_iter(group.places.iter().map(|place| place.topic.clone()));
        let stored_logs = BTreeSet::from_iter(stored.iter().map(|progress| progress.log));
        group
            .places
            .retain(|place| place.basis.is_committed() || !stored_logs.contains(&place.log));
        let logs = BTreeSet::from_iter(group.places.iter().map(|place| place.log));
        for progress in stored
            .into_iter()
            .filter(|progress| !logs.contains(&progress.log))
        {
            if progress.basis.is_read() && topics.insert(progress.topic.name.clone()) {
                group.add_room(node, progress.topic.id);
            }
            group.places.push(place(&reading, progress));
        }
    }

    /// Looks at the next group, or at more of the last, and at up to `work` of its offsets. Returns the work done.
    fn more_of_groups(&mut self, node: &Node, now: Now, position: &mut Position, work: usize) -> usize {
        let (all, after) = (node.groups().groups(), position.cursor.take());
        let mut done = GROUP_UNITS;
        if after.is_none() {
            let from = self
                .groups
                .last()
                .map_or(Unbounded, |last| Excluded(last.id.as_str()));
            let Some((id, state)) = all.range::<str, _>((from, Unbounded)).next() else {
                position.has_all_groups = true;
                return 0;
            };
            let members = node.groups().members(now, id);
            let idle = members
                .iter()
                .map(|member| member.partitions.map(|held| usize::from(held == 0)));
            let deferral = deferral::stored(node, now, id).map(Box::new);
            let keepers = match &deferral {
                Some(deferral) => deferral.keepers.into(),
                None => node
                    .groups()
                    .separation(id)
                    .map_or(0, |separation| separation.keepers.len() as u64),
            };
            done += members.len() + deferral.as_ref().map_or(0, |deferral| deferral.partitions.len());
            self.groups.push(Group {
                id: id.clone(),
                members: members.len(),
                idle: idle.sum(),
                empty_since_ms: state.empty_since_ms,
                longest_stay_ms: longest_stay_ms(node, id),
                member_per_s: node.groups().member_rate(id),
                confirmed_backlog: node.groups().confirmed_backlog(now, id),
                keepers,
                deferral,
                brakes: node.groups().brakes(id),
                order: node.order_of(id),
                limiter: node.groups().group_limiter(now, id),
                failing_keys: failing_keys::by_topic(node, now, id),
                ..Group::default()
            });
        }
        let Some((id, group)) = self
            .groups
            .last_mut()
            .and_then(|group| Some((all.get_key_value(&group.id)?.0, group)))
        else {
            return done;
        };
        let reading = GroupProgress::new(node, id, now);
        let keys = (after.map_or(Unbounded, Excluded), Unbounded);
        let mut partitions = 0;
        for progress in reading.within(keys).take(work) {
            partitions += 1;
            position.cursor = (partitions == work).then_some(progress.key());
            if progress.basis == Basis::Assignment {
                continue;
            }
            let is_new_topic = group
                .places
                .last()
                .is_none_or(|last| last.topic != progress.topic.name);
            if is_new_topic && progress.basis.is_read() {
                group.add_room(node, progress.topic.id);
            }
            let waiting = node.groups().awaiting_turn(now, id, progress.key());
            let mut place = place(&reading, progress);
            place.deferred = group
                .deferral
                .as_ref()
                .and_then(|deferral| deferral::lags(node, id, deferral, &progress));
            place.awaits_turn = waiting.len() >= place.division.map_or(1, |(holders, _)| holders.max(1));
            done += place
                .division
                .map_or(0, |(holders, _)| (holders + 1) * GROUP_UNITS);
            group.places.push(place);
        }
        done + partitions
    }

    /// Looks at the next topic, or at more of the last, and at up to `work` of its partitions. Returns the work done; `None`
    /// if there is no topic left.
    fn more_of_topics(&mut self, node: &Node, position: &mut Position, work: usize) -> Option<usize> {
        let found = match position.topic.take().and_then(|id| node.topic_by_id(id)) {
            Some(found) => found,
            None => {
                let after = self.topics.last().map(|last| last.name.as_str());
                let found = node.topics_after(after).next()?;
                let queues = node.state().queues().get(&found.id);
                self.topics.push(Topic {
                    name: found.name.clone(),
                    logs: Vec::with_capacity(found.logs.len()),
                    queues: queues.map(|queues| (queues.write, queues.read)),
                });
                found
            }
        };
        let logs = &mut self.topics.last_mut()?.logs;
        let before = logs.len();
        for log in found
            .logs
            .iter()
            .skip(before)
            .take(work)
            .map(|log| node.log(*log))
        {
            logs.push(log.map_or((0, 0), |log| (log.start(), log.high_watermark())));
            self.aborted_ranges += log.map_or(0, |log| log.aborted().len());
        }
        position.topic = (logs.len() < found.logs.len()).then_some(found.id);
        Some(1 + logs.len() - before)
    }

    fn finish(&mut self, core: &Core, now: Now) {
        let node = core.node();
        let gains = node.groups().gains().filter(|(_, gain)| gain.obstacle.is_none());
        self.after = node.state_lsn();
        self.node_id = node.node_id();
        self.state_bytes = core.engine.state_bytes();
        self.totals = node.groups().totals().clone();
        self.gains = gains
            .map(|(group, gain)| (group.to_owned(), gain.clone()))
            .collect();
        self.queue_changes = core.engine.queue_changes().clone();
        self.transactions = super::transactions::families(core, now, self.aborted_ranges);
    }
}

impl Group {
    /// Iterates over the partitions with a committed offset, which Kafka's tools show too.
    pub(super) fn committed_places(&self) -> impl Iterator<Item = &Place> {
        self.places.iter().filter(|place| place.basis.is_committed())
    }

    /// Iterates over the partitions whose lag is work for the group.
    pub(super) fn read_places(&self) -> impl Iterator<Item = &Place> {
        self.places.iter().filter(|place| place.basis.is_read())
    }

    /// Returns how many members its rate limit keeps busy, and one more, since keys do not spread evenly.
    pub(super) fn members_for_limit(&self, member_per_s: f64) -> u64 {
        let limit = self.brakes.records_per_second();
        limit.map_or(u64::MAX, |rate| {
            ((rate as f64 / member_per_s).ceil() + 1.0) as u64
        })
    }

    fn add_room(&mut self, node: &Node, topic: TopicId) {
        let more = room(node, &node.partitions(), &self.id, topic, self.members == 0);
        let limit = node.groups().downstream_limit(&self.id);
        self.room = self
            .room
            .saturating_add(more)
            .min(limit.unwrap_or(u64::MAX).saturating_add(self.keepers));
    }
}

fn longest_stay_ms(node: &Node, group: &str) -> Option<u64> {
    if node.groups().has_members(group) || node.is_group_enabled(group) {
        return None;
    }
    node.groups().histories().get(group)?.longest_stay_ms()
}

/// Members that could have work in a topic: one for each partition, or as many as may share each of them.
fn room(node: &Node, topics: &Partitions<'_>, group: &str, topic: TopicId, is_empty: bool) -> u64 {
    let found = topics.by_id(topic);
    let partitions = found.map_or(0, |topic| topic.partitions.unsigned_abs().into());
    // Who is not there is not known to be unable to share.
    let groups = node.groups();
    if groups.allows_splits(topics, group, topic)
        && (is_empty || groups.eligibility(topics, group, topic).is_ok())
    {
        let slices_max = u64::from(topics.elastic(group, topic).slices_max);
        let by_keys = groups.members_for_keys(group, topic);
        by_keys.fold(slices_max.saturating_mul(partitions), |room, members| {
            room.saturating_sub(slices_max.saturating_sub(members))
        })
    } else {
        partitions
    }
}

fn place(reading: &GroupProgress<'_>, progress: Progress<'_>) -> Place {
    Place {
        topic: progress.topic.name.clone(),
        partition: progress.partition,
        committed: progress.committed,
        basis: progress.basis,
        lag: i64::try_from(progress.lag()).unwrap_or(i64::MAX),
        start: progress.start,
        end: progress.end,
        log: progress.log,
        first_unread: progress.first_unread(),
        may_lose_first_unread: progress.may_lose_first_unread(),
        division: progress.split.map(division),
        account: reading.account(&progress),
        stalled: None,
        stalled_records: 0,
        awaits_turn: false,
        deferred: None,
        is_apart: false,
        limited_awaits_turn: false,
    }
}

impl Place {
    /// Returns its account if it has a brake, or the group sets keys apart.
    pub(super) fn apart(&self) -> Option<PartitionAccount> {
        self.is_apart.then_some(self.account)
    }

    /// Returns the oldest offset that is unread, and neither suspended nor of a failing key that is set aside.
    pub(super) fn from(&self) -> i64 {
        let readable_from = self.apart().and_then(|lag| {
            let waiting_from = (lag.waiting > 0).then_some(lag.waiting_from);
            waiting_from.into_iter().chain(lag.slowed_from).min()
        });
        self.uncommitted_from().max(readable_from.unwrap_or(0))
    }

    /// Returns the offset that moves while its members work. Quiet keys have one of their own, as new records have.
    pub(super) fn position(&self) -> i64 {
        self.apart()
            .and_then(|lag| lag.slowed_from)
            .unwrap_or(self.committed)
    }

    /// Returns whether [`Self::position`] may stand still without a stall.
    pub(super) fn may_stand(&self) -> bool {
        let is_excused = |lag: PartitionAccount| lag.slowed_from.is_none() || self.limited_awaits_turn;
        self.awaits_turn || self.after_backlog().is_some() || self.apart().is_some_and(is_excused)
    }

    /// Returns whether it has uncommitted records that members may get.
    pub(super) fn has_unread(&self) -> bool {
        self.lag > 0
            && self.after_backlog().is_none_or(|lags| lags.new_records > 0)
            && self.apart().is_none_or(|lag| lag.readable() > 0)
    }

    /// Returns the oldest offset that is unread.
    pub(super) fn uncommitted_from(&self) -> i64 {
        let lowest = self.committed.max(self.start).max(self.first_unread);
        self.after_backlog()
            .map_or(lowest, |lags| lowest.max(lags.new_from))
    }

    /// Returns its lags if the group defers and only new records are left here. The committed offset may then stay behind them.
    pub(super) fn after_backlog(&self) -> Option<Lags> {
        self.deferred.filter(|lags| lags.backlog == 0)
    }
}

fn division(divided: &Divided) -> (usize, usize) {
    let chains = || divided.chains().map(|(_, chain)| chain);
    let held = chains().filter(|chain| chain.state() == ChainState::Held);
    let moving = chains().map(|chain| chain.transit_slots().len()).sum();
    (held.count(), moving)
}
