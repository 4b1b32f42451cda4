//! The broker at one look: sums under the lock of the core, in portions; sizes beside it.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::{ControlFlow, RangeInclusive};
use std::sync::Arc;

use anabranch_core::cursor::ChainState;
use anabranch_core::elastic::{MemberState, MemberView, Snapshot};
use anabranch_core::group::{Listed, Topics};
use anabranch_core::ids::{LogId, Now};
use anabranch_core::meta::Topic;
use anabranch_core::node::{Node, is_internal};
use anabranch_engine::counting::Counted;

use super::model::{GroupRow, OpenTransaction, Overview, TopicRow, Totals};
use super::outlook::GroupOutlook;
use super::rates::{Numbers, Rates};
use super::state::Admin;
use super::view::{mode_name, records_per_second};
use super::visibility::Visibility;
use crate::api::group_status::order_name;
use crate::broker::backend::KafkaOffsets;
use crate::broker::progress::GroupProgress;
use crate::broker::recalling::with_estimates;
use crate::broker::stopped::StoppedGroups;
use crate::broker::{Broker, Core, ShareView};
use crate::support::clock::wall_ms;

/// Split or stalled groups whose members are looked at for one response.
const LOOKS_MAX: usize = 64;

/// Groups that are looked at under one hold of the lock.
const GROUPS_PORTION: usize = 32;

/// Names of topics in the row of a group.
const NAMES_MAX: usize = 10;

/// What is seen under the lock.
#[derive(Default)]
struct Seen {
    topics: Vec<(TopicRow, Vec<LogId>)>,
    groups: Vec<GroupRow>,
    left_out: (u64, u64),
    /// Divided groups that were looked into.
    looks: usize,
    totals: Totals,
    numbers: Numbers,
    /// Of split groups; see [`rate_bounds`].
    rate_bounds: HashMap<String, RangeInclusive<f64>>,
    /// Groups that are hidden, or whose rate includes a hidden topic.
    hidden_rates: BTreeSet<String>,
    open_transactions: u64,
    oldest_transaction: Option<OpenTransaction>,
}

/// Which topics and groups an overview has.
pub(super) struct Filter<'a> {
    /// Hidden ones have no row, and count in no sum.
    pub(super) visible: &'a Visibility,
    /// Only those with this in their names, in any case, have a row. It is in lower case.
    pub(super) part: &'a str,
    /// The most rows of topics, and of groups.
    pub(super) rows_max: usize,
}

impl Filter<'_> {
    fn matches(&self, name: &str) -> bool {
        self.part.is_empty() || name.to_lowercase().contains(self.part)
    }
}

/// Takes an overview. `rates` is shared by all principals, and gets the numbers of hidden resources too.
pub(super) fn take(admin: &Admin, broker: &Arc<Broker>, rates: &mut Rates, filter: &Filter<'_>) -> Overview {
    let visible = filter.visible;
    let mut seen = Seen::default();
    broker.each_topic(|core, one| {
        if !broker.backend.is_elsewhere(&one.name) {
            topic(core, one, &mut seen, filter);
        }
        one.logs.len()
    });
    let stopped = StoppedGroups::of(broker);
    let mut after = None;
    broker.in_portions(|core| {
        let now = core.group_clock.now(broker.clock.now());
        after = groups(admin, core, now, &stopped, after.as_deref(), &mut seen, filter);
        after
            .as_ref()
            .map_or(ControlFlow::Break(()), |_| ControlFlow::Continue(()))
    });
    for view in broker.share_views() {
        share_group(view, &mut seen, filter);
    }
    seen.groups.sort_by(|a, b| a.group.cmp(&b.group));
    let now = broker.clock.now();
    broker.with(|core| {
        let now = core.group_clock.now(now);
        let open = || {
            core.node()
                .transactions()
                .open()
                .filter(|(id, _)| visible.transaction(id))
        };
        seen.open_transactions = open().count() as u64;
        seen.oldest_transaction =
            open()
                .min_by_key(|(_, one)| one.started_ms)
                .map(|(id, one)| OpenTransaction {
                    transactional_id: id.to_owned(),
                    open_ms: u64::try_from(now.wall_ms.saturating_sub(one.started_ms)).unwrap_or(0),
                });
    });
    let mut told = rates.tell(now.mono_ms, seen.numbers);
    for (id, bounds) in &seen.rate_bounds {
        if let Some(rate) = told.groups.get_mut(id) {
            *rate = rate.max(*bounds.start()).min(*bounds.end());
        }
    }
    told.topics.retain(|name, _| visible.topic(name));
    told.groups.retain(|id, _| !seen.hidden_rates.contains(id));
    let mut disk = super::broker_info::disk_space(broker);
    if !visible.cluster() {
        (disk.free_bytes, disk.reserve_bytes) = (None, 0);
    }
    let records = broker.backend.records();
    for (row, logs) in &mut seen.topics {
        row.bytes = logs.iter().filter_map(|log| records.size(*log)).sum();
        row.in_rate = told.topics.get(&row.topic).copied();
    }
    for row in &mut seen.groups {
        row.out_rate = told.groups.get(&row.group).copied();
    }
    let bytes = seen.topics.iter().map(|(row, _)| row.bytes).sum();
    Overview {
        time_ms: wall_ms(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        cluster_id: broker.cluster_id.clone(),
        node_id: broker.node_id,
        totals: Totals {
            bytes,
            in_rate: sum(&told.topics),
            out_rate: sum(&told.groups),
            ..seen.totals
        },
        topics: seen.topics.into_iter().map(|(row, _)| row).collect(),
        topics_left_out: seen.left_out.0,
        groups: seen.groups,
        groups_left_out: seen.left_out.1,
        gains: super::gain::of_all(admin, broker, visible),
        disk,
        open_transactions: seen.open_transactions,
        oldest_transaction: seen.oldest_transaction,
        missing_nodes: Vec::new(),
    }
}

/// Returns the outlooks of those groups that are suspended, have a brake on a part or defer, or whose drain time is known.
pub(super) fn outlooks(
    admin: &Admin,
    broker: &Broker,
    visible: &Visibility,
    rows: &[GroupRow],
) -> BTreeMap<String, GroupOutlook> {
    let outlook = |node: &Node, row: &GroupRow| {
        let brakes = node.groups().brakes(&row.group);
        let is_stopped = brakes.is_suspended || row.members == 0 || row.stalled_ms.is_some();
        let has_readable = row.unread > row.suspended_records.saturating_add(row.failing_records);
        let recent = has_readable.then(|| admin.monitor().recent(node, &row.group, visible));
        let mut parts = brakes.parts.keys();
        let outlook = GroupOutlook {
            suspended: brakes.is_suspended,
            braked_in_part: parts.any(|part| part.topic().is_none_or(|topic| visible.topic(topic))),
            deferring: node.groups().is_deferring(&row.group),
            ..GroupOutlook::default()
        };
        (outlook, recent, is_stopped)
    };
    let states = rows.chunks(GROUPS_PORTION).flat_map(|portion| {
        broker.with(|core| Vec::from_iter(portion.iter().map(|row| outlook(core.node(), row))))
    });
    let outlooks = rows.iter().zip(states).map(|(row, (state, recent, is_stopped))| {
        let outlook = GroupOutlook {
            stopping: state.suspended && !super::brakes::has_stopped(broker, &row.group),
            drain: recent.and_then(|recent| recent.forecast(is_stopped)),
            ..state
        };
        (row.group.clone(), outlook)
    });
    outlooks
        .filter(|(_, outlook)| *outlook != GroupOutlook::default())
        .collect()
}

fn sum(rates: &HashMap<String, f64>) -> Option<f64> {
    (!rates.is_empty()).then(|| rates.values().sum())
}

fn topic(core: &Core, topic: &Topic, seen: &mut Seen, filter: &Filter<'_>) {
    let node = core.node();
    let partitions = node.partitions();
    if is_internal(&topic.name) {
        return;
    }
    let (mut records, mut end) = (0_i64, 0_i64);
    for log in topic.logs.iter().filter_map(|log| node.log(*log)) {
        end = end.saturating_add(log.high_watermark());
        records = records.saturating_add(log.high_watermark() - log.start());
    }
    seen.numbers.topics.insert(topic.name.clone(), end);
    if !filter.visible.topic(&topic.name) {
        return;
    }
    seen.totals.topics += 1;
    seen.totals.partitions += topic.logs.len() as u64;
    if !filter.matches(&topic.name) {
        return;
    }
    if seen.topics.len() >= filter.rows_max {
        seen.left_out.0 += 1;
        return;
    }
    let row = TopicRow {
        topic: topic.name.clone(),
        partitions: topic.logs.len() as u32,
        mode: mode_name(partitions.elastic_mode("", topic.id)).to_owned(),
        records: u64::try_from(records).unwrap_or(0),
        ..TopicRow::default()
    };
    seen.topics.push((row, topic.logs.clone()));
}

/// Looks at a portion of the groups after `after`. Returns the last of them; `None` if there was none.
fn groups(
    admin: &Admin,
    core: &mut Core,
    now: Now,
    stopped: &StoppedGroups,
    after: Option<&str>,
    seen: &mut Seen,
    filter: &Filter<'_>,
) -> Option<String> {
    let portion = stopped.list_after(core.node(), after, GROUPS_PORTION);
    let last = portion.last()?.group_id.clone();
    for listed in portion {
        let (id, visible) = (&listed.group_id, filter.visible);
        let (mut row, done) = group(core, now, &listed, stopped.offsets(id), &Visibility::All);
        let mut snapshot = None;
        if (row.divided > 0 || admin.monitor().suspects(id)) && seen.looks < LOOKS_MAX {
            seen.looks += 1;
            snapshot = core
                .engine
                .look_at(now, id, &Counted::default())
                .map(with_estimates);
        }
        let split = snapshot.as_ref().filter(|_| row.divided > 0);
        seen.numbers.groups.insert(id.clone(), done);
        seen.rate_bounds
            .extend(split.and_then(rate_bounds).map(|bounds| (id.clone(), bounds)));
        if !visible.group(id) {
            seen.hidden_rates.insert(id.clone());
            continue;
        }
        if row.topics.iter().any(|name| !visible.topic(name)) {
            seen.hidden_rates.insert(id.clone());
            (row, _) = group(core, now, &listed, stopped.offsets(id), visible);
        }
        let stalls = admin.monitor().stalls(core.node(), id, snapshot.as_ref());
        let stall = stalls
            .iter()
            .find(|stall| row.members > 0 && !stall.commits_elsewhere && visible.topic(&stall.topic));
        row.stalled_ms = stall.map(|stall| stall.waited_ms);
        add_group(row, seen, filter);
    }
    Some(last)
}

fn add_group(mut row: GroupRow, seen: &mut Seen, filter: &Filter<'_>) {
    row.topics.truncate(NAMES_MAX);
    seen.totals.groups += 1;
    seen.totals.members += u64::from(row.members);
    seen.totals.unread = seen.totals.unread.saturating_add(row.unread);
    if !filter.matches(&row.group) {
        return;
    }
    if seen.groups.len() >= filter.rows_max {
        seen.left_out.1 += 1;
    } else {
        seen.groups.push(row);
    }
}

fn share_group(mut view: ShareView, seen: &mut Seen, filter: &Filter<'_>) {
    let finished = view
        .partitions
        .iter()
        .map(|(_, one)| one.view.end - one.lag as i64);
    seen.numbers
        .groups
        .insert(view.id.clone(), finished.fold(0, i64::saturating_add));
    let (all, is_visible) = (view.partitions.len(), filter.visible.group(&view.id));
    view.partitions.retain(|(topic, _)| filter.visible.topic(topic));
    if !is_visible || view.partitions.len() < all {
        seen.hidden_rates.insert(view.id.clone());
    }
    let lag = view.partitions.iter().map(|(_, one)| one.lag).sum();
    let row = GroupRow {
        group: view.id,
        state: view.state.to_owned(),
        kind: "Share".to_owned(),
        members: view.members as u32,
        partitions: view.partitions.len() as u32,
        topics: Vec::from_iter(BTreeSet::from_iter(
            view.partitions.into_iter().map(|(topic, _)| topic),
        )),
        lag,
        unread: lag,
        ..GroupRow::default()
    };
    if is_visible {
        add_group(row, seen, filter);
    }
}

/// The row of a group, and the sum of its committed offsets and of the records that are done after them.
fn group(
    core: &Core,
    now: Now,
    listed: &Listed,
    in_kafka: &KafkaOffsets,
    visible: &Visibility,
) -> (GroupRow, i64) {
    let node = core.node();
    let groups = node.groups();
    let id = &listed.group_id;
    let members = groups.members(now, id);
    let idle = members
        .iter()
        .map(|member| member.partitions.map(|held| u32::from(held == 0)));
    let state = groups.groups().get(id);
    let mut row = GroupRow {
        group: id.clone(),
        state: listed.state.to_owned(),
        kind: listed.group_type.to_owned(),
        assigned_here: state.is_some_and(|group| group.consumer().is_some()),
        members: members.len() as u32,
        idle: idle.sum(),
        paused: state.is_some_and(|group| group.paused),
        order: Some(order_name(node.order_of(id)).to_owned()),
        ..GroupRow::default()
    };
    let mut names = BTreeSet::new();
    let mut done = 0_i64;
    let reading = GroupProgress::new(node, id, now);
    for progress in reading.all(in_kafka).filter(|one| visible.topic(&one.topic.name)) {
        let account = reading.account(&progress);
        row.unread = row.unread.saturating_add(account.unread());
        row.suspended_records = row.suspended_records.saturating_add(account.suspended);
        row.failing_records = row.failing_records.saturating_add(account.failing);
        if !progress.basis.is_committed() {
            continue;
        }
        if !names.contains(&progress.topic.name) {
            names.insert(progress.topic.name.clone());
        }
        row.partitions += 1;
        row.lag = row.lag.saturating_add(progress.lag());
        done = done
            .saturating_add(progress.committed)
            .saturating_add_unsigned(account.done);
        if let Some(cursor) = progress.split {
            row.divided += 1;
            let chains = cursor.chains().map(|(_, chain)| chain);
            let held = chains.filter(|chain| chain.state() == ChainState::Held);
            row.moving_slots += held.map(|chain| chain.transit_slots().len() as u32).sum::<u32>();
        }
    }
    row.topics = names.into_iter().collect();
    (row, done)
}

/// Returns the least and the most that a group can be processing, by its members' commits. The rate of a split group
/// comes from estimates of its unread records, which jump when slots move.
fn rate_bounds(snapshot: &Snapshot) -> Option<RangeInclusive<f64>> {
    let members = || {
        snapshot
            .members
            .values()
            .filter(|one| one.state != MemberState::Idle)
    };
    let fastest = members().filter_map(records_per_second).reduce(f64::max)?;
    let works = |one: &&MemberView| {
        one.state == MemberState::Busy
            && one.progress.is_behind
            && one.uncommitted_ms.is_some()
            && !one.progress.is_stalled
    };
    let least = members()
        .filter(works)
        .filter_map(records_per_second)
        .fold(0.0, |sum, rate| sum + rate);
    Some(
        least
            ..=members()
                .map(|one| records_per_second(one).unwrap_or(fastest))
                .sum(),
    )
}
