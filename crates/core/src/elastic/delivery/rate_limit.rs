//! Which fetches count against a group's `elastic.rate.records.per.second`.
//!
//! A slice names its group. A Fetch of the log names none, so it counts if its client looks like a member that reads the
//! topic. Ownership does not decide: a client may keep a response that it got in the middle of a rebalance.
//!
//! A reader far beyond the group's position is another application's, if the members are seen to read elsewhere.
//! Otherwise it may be a member that has sought there. It then counts, but never waits for the group's commits.

use super::pacer::{Demand, Grant, Moment, Pacer};
use super::{Delivery, FetchAttempt, FetchVerdict, Limiter, SliceFetch, SliceRead};
use crate::cursor::SliceOffset;
use crate::elastic::clients::Clients;
use crate::elastic::ownership::Ownership;
use crate::group::model::{GroupView, Model, TopicPartition};
use crate::group::state::{MemberState, Sharing};
use crate::group::step::Step;
use crate::group::{Caller, Connection, RateLimit, Topics};

/// Returns whether a client looks like a member of a group with a rate limit.
pub(crate) fn may_be_paced(model: &Model, clients: &Clients, caller: &Caller) -> bool {
    let mut members = model.rate_limits().flat_map(|(group, _)| group.members());
    members.any(|state| clients.is_like(&state.member, caller))
}

impl Delivery {
    /// Returns the token bucket of a group with a rate limit, once a Fetch has counted against it.
    pub(crate) fn pacer(&self, group: &str) -> Option<&Pacer> {
        self.pacers.get(group)
    }

    pub(crate) fn rate_limit_removed(&mut self, group: &str) {
        self.pacers.remove(group);
    }

    /// Counts the records of a response, up to `last`, against the rate limits that have granted them.
    pub(crate) fn paced_records_delivered(
        &mut self,
        connection: Connection,
        tp: TopicPartition,
        last: SliceOffset,
        records: u64,
    ) {
        for pacer in self.pacers.values_mut() {
            pacer.delivered(connection, tp, last, records);
        }
    }

    pub(crate) fn connection_closed(&mut self, connection: Connection) {
        for pacer in self.pacers.values_mut() {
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
        for (group, limit) in model.rate_limits() {
            let alike = Vec::from_iter(
                group
                    .members()
                    .filter(|state| clients.is_like(&state.member, fetch.caller)),
            );
            let own = verdicts
                .iter_mut()
                .filter(|verdict| verdict.room() > 0)
                .filter_map(|verdict| {
                    let mut demand = match &verdict.slice {
                        Some(SliceFetch::Read(read)) => {
                            slice_demand(group, step.topics, verdict.request.key, read)?
                        }
                        _ => {
                            let demand = log_demand(group, ownership, step.topics, &alike, verdict)?;
                            self.unless_outsider(group, limit, fetch, demand)?
                        }
                    };
                    demand.is_keeper = ownership.is_keeper(group.id, demand.member_id);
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
            let pacer = self.pacers.entry(group.id.to_owned()).or_default();
            pacer.note_starting(now.real_ms, || starting_slices(group));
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
        limit: RateLimit,
        fetch: FetchAttempt<'_>,
        mut demand: Demand<'a>,
    ) -> Option<Demand<'a>> {
        let tp = demand.tp;
        if group.brakes().is_suspended && demand.member_id.is_empty() {
            return None;
        }
        let connection = fetch.caller.connection;
        let pacer = self.pacers.get(group.id);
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
