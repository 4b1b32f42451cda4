//! Which fetches count against the rate limits of a group and of its parts.
//!
//! A slice names its group. A Fetch of the log names none, so it counts if its client looks like a member that reads the
//! topic. Ownership does not decide: a client may keep a response that it got in the middle of a rebalance.
//!
//! A reader far beyond the group's position is another application's, if the members are seen to read elsewhere.
//! Otherwise it may be a member that has sought there. It then counts, but never waits for the group's commits.
//!
//! The limit of a key counts the records of its slot. It holds only for a slice that has nothing but limited keys, which the
//! layout arranges: any other would be slowed as a whole.

use std::collections::BTreeMap;

use super::pacer::{Demand, Grant, Moment, Pacer};
use super::{Delivery, FetchAttempt, FetchVerdict, Limiter, SliceFetch, SliceRead};
use crate::cursor::{Chain, Record, SliceOffset};
use crate::elastic::clients::Clients;
use crate::elastic::ownership::Ownership;
use crate::group::model::{GroupView, Model, TopicPartition};
use crate::group::state::{MemberState, Sharing};
use crate::group::step::Step;
use crate::group::{Brakes, Caller, Connection, Part, RateLimit, Topics};

/// Returns whether a client looks like a member of a group with a rate limit.
pub(crate) fn may_be_paced(model: &Model, clients: &Clients, caller: &Caller) -> bool {
    let mut members = model.rate_limited().flat_map(GroupView::members);
    members.any(|state| clients.is_like(&state.member, caller))
}

impl Delivery {
    /// Returns the token bucket of a group's limit or of a part's, once a Fetch has counted against it.
    pub(super) fn pacer(&self, group: &str, part: Option<&Part>) -> Option<&Pacer> {
        self.pacers.get(group)?.get(&part.cloned())
    }

    /// Iterates over the token buckets of a group, each with its limit.
    pub(crate) fn pacers<'a>(&'a self, group: GroupView<'a>) -> impl Iterator<Item = (&'a Pacer, RateLimit)> {
        let limits = group.brakes().limits();
        limits.filter_map(move |(part, limit)| Some((self.pacer(group.id, part)?, limit)))
    }

    /// Drops the buckets of the limits that a group no longer has.
    pub(crate) fn retain_pacers(&mut self, group: &str, brakes: &Brakes) {
        if !brakes.limits_any() {
            self.pacers.remove(group);
        } else if let Some(pacers) = self.pacers.get_mut(group) {
            pacers.retain(|of, _| brakes.limits().any(|(part, _)| part == of.as_ref()));
        }
    }

    /// Counts the records of a response, up to `last`, against the rate limits that have granted them.
    pub(crate) fn paced_records_delivered(
        &mut self,
        model: &Model,
        connection: Connection,
        tp: TopicPartition,
        last: SliceOffset,
        records: &[Record],
    ) {
        for (group, pacers) in &mut self.pacers {
            for (part, pacer) in pacers {
                let key = part.as_ref().and_then(Part::key);
                let slot = key.and_then(|key| {
                    model
                        .view(group)
                        .split_cursor(tp)?
                        .slot_scheme()
                        .slot_of_value(key)
                });
                let counted = slot.map_or(records.len(), |slot| {
                    records.iter().filter(|record| record.slot == slot).count()
                });
                pacer.delivered(connection, tp, last, counted as u64);
            }
        }
    }

    pub(crate) fn connection_closed(&mut self, connection: Connection) {
        for pacer in self.pacers.values_mut().flat_map(BTreeMap::values_mut) {
            pacer.connection_closed(connection);
        }
    }

    /// Applies the rate limits of all groups to the verdicts on one Fetch.
    pub(crate) fn pace(
        &mut self,
        (model, clients, ownership): (&Model, &Clients, &Ownership),
        step: &Step<'_>,
        fetch: FetchAttempt<'_>,
        verdicts: &mut [FetchVerdict],
    ) {
        if verdicts.is_empty() {
            return;
        }
        let limits = model.rate_limited().flat_map(|group| {
            group
                .brakes()
                .limits()
                .map(move |(part, limit)| (group, part, limit))
        });
        for (group, part, limit) in limits {
            let alike = Vec::from_iter(
                group
                    .members()
                    .filter(|state| clients.is_like(&state.member, fetch.caller)),
            );
            let own = verdicts
                .iter_mut()
                .filter(|verdict| {
                    verdict.room() > 0 && part.is_none_or(|part| reads(group, step.topics, verdict, part))
                })
                .filter_map(|verdict| {
                    let mut demand = match &verdict.slice {
                        Some(SliceFetch::Read(read)) => {
                            slice_demand(group, step.topics, verdict.request.key, read)?
                        }
                        _ => {
                            let demand = log_demand(group, ownership, step.topics, &alike, verdict)?;
                            self.unless_outsider(group, part, limit, fetch, demand)?
                        }
                    };
                    demand.is_keeper = part.is_none() && ownership.is_keeper(group.id, demand.member_id);
                    demand.records = demand.records.min(verdict.room() as u64);
                    Some((verdict, demand))
                });
            let (own, demands): (Vec<_>, Vec<_>) = own.unzip();
            if demands.is_empty() {
                continue;
            }
            let now = Moment {
                real_ms: fetch.real_ms,
                group_ms: step.now.mono_ms,
            };
            let pacers = self.pacers.entry(group.id.to_owned()).or_default();
            let pacer = pacers.entry(part.cloned()).or_default();
            pacer.note_starting(now.real_ms, || part.map_or_else(|| starting_slices(group), |_| 0));
            let grants = pacer.grant(limit, fetch.caller.connection, &demands, now);
            for (verdict, grant) in own.into_iter().zip(grants) {
                match grant {
                    Grant::Records(0) => {}
                    Grant::Records(records) => verdict.count_up_to(records, Limiter::Rate),
                    Grant::AwaitsTurn(retry_ms) => {
                        verdict.withhold(fetch.caller, Limiter::Rate);
                        verdict.retry_ms = Some(retry_ms);
                    }
                    Grant::AwaitsCommit(retry_ms) => {
                        verdict.withhold(fetch.caller, Limiter::Prefetch);
                        verdict.retry_ms = Some(retry_ms);
                    }
                }
            }
        }
    }

    /// Returns a demand of the log unless it cannot be a member's.
    fn unless_outsider<'a>(
        &self,
        group: GroupView<'_>,
        part: Option<&Part>,
        limit: RateLimit,
        fetch: FetchAttempt<'_>,
        mut demand: Demand<'a>,
    ) -> Option<Demand<'a>> {
        let tp = demand.tp;
        if group.brakes().is_suspended && demand.member_id.is_empty() {
            return None;
        }
        let connection = fetch.caller.connection;
        let pacer = self.pacer(group.id, part);
        let ahead = demand
            .committed
            .and_then(|committed| u64::try_from(demand.from.offset() - committed.offset()).ok());
        // Compaction may have left few records between a member's commit and its position.
        let is_far = ahead > Some(limit.records_in(2 * limit.ahead_ms))
            && !pacer.is_some_and(|pacer| pacer.has_uncommitted(tp, connection));
        let reads_elsewhere = || {
            group.is_split(tp)
                || pacer.is_some_and(|pacer| pacer.has_other_reader(tp, connection, fetch.real_ms))
        };
        if is_far && reads_elsewhere() {
            return None;
        }
        demand.may_be_outsider = is_far || group.is_split(tp);
        Some(demand)
    }
}

/// Returns whether the limit of a part holds for the records that a verdict lets through to a group.
fn reads(group: GroupView<'_>, topics: &dyn Topics, verdict: &FetchVerdict, part: &Part) -> bool {
    let tp = verdict.request.key;
    let Some(key) = part.key() else {
        return topics
            .by_id(tp.0)
            .is_some_and(|topic| part.covers(topic.name, tp.1));
    };
    let (Some(split), Some(SliceFetch::Read(read))) = (group.split_cursor(tp), &verdict.slice) else {
        return false;
    };
    let slots = split.chain(read.plan.chain).map(Chain::slots).unwrap_or_default();
    let slot = split.slot_scheme().slot_of_value(key);
    slot.is_some_and(|slot| slots.contains(slot)) && slots.is_subset(&group.limited_slots(tp))
}

/// Returns the demand of a read of the log; `None` unless one of the members that are `alike` its client reads the topic.
fn log_demand<'a>(
    group: GroupView<'a>,
    ownership: &Ownership,
    topics: &dyn Topics,
    alike: &[&MemberState],
    verdict: &FetchVerdict,
) -> Option<Demand<'a>> {
    let tp = verdict.request.key;
    let topic = topics.by_id(tp.0)?;
    if !alike.iter().any(|state| state.reads(topic)) {
        return None;
    }
    let from = verdict.position()?;
    let log = topics.log_start(tp.0, tp.1)..topics.high_watermark(tp.0, tp.1);
    let committed = ownership.positions(group).lowest(tp);
    Some(Demand {
        tp,
        member_id: group
            .owners(tp)
            .and_then(|owners| owners.first())
            .map_or("", String::as_str),
        from,
        committed: committed.and_then(SliceOffset::from_wire),
        slices: Vec::new(),
        records: if log.contains(&from.offset()) {
            log.end.abs_diff(from.offset())
        } else {
            0
        },
        may_be_outsider: false,
        is_keeper: false,
    })
}

/// Counts the slices of a group that are decided, and have yet to start.
fn starting_slices(group: GroupView<'_>) -> u64 {
    let shared = group.consumer().into_iter().flat_map(|consumer| &consumer.shared);
    let sharers = shared.flat_map(|(tp, sharers)| sharers.iter().map(move |sharer| (*tp, sharer)));
    sharers
        .filter(|(tp, (id, sharing))| **sharing != Sharing::Holds || group.held_chain(*tp, id).is_none())
        .count() as u64
}

/// Returns the demand of a read of a slice; `None` if that is another group's.
fn slice_demand<'a>(
    group: GroupView<'a>,
    topics: &dyn Topics,
    tp: TopicPartition,
    read: &SliceRead,
) -> Option<Demand<'a>> {
    let plan = &read.plan;
    let chain = group
        .split_cursor(tp)
        .filter(|_| read.group == group.id)?
        .chain(plan.chain)?;
    let left = topics.log_end(tp.0, tp.1).saturating_sub(plan.scan_from);
    Some(Demand {
        tp,
        member_id: chain.member(),
        from: SliceOffset::new(Some(plan.slice), plan.from)?,
        committed: SliceOffset::new(Some(chain.position().slice), chain.position().offset),
        slices: chain.slices().iter().map(|slice| slice.id).collect(),
        records: u64::try_from(left).unwrap_or(0),
        may_be_outsider: false,
        is_keeper: false,
    })
}
