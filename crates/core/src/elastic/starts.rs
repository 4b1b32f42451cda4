//! Partitions without a commit, across the rebalances that the broker causes.
//!
//! After each assignment the owner of such a partition applies `auto.offset.reset`. With `latest` it skips what has arrived
//! since the last owner began, and on Kafka there would have been no such assignment. No request names the policy, so the
//! broker stores no offset for the group. It changes only what `latest` finds:
//!
//! ```text
//! OffsetFetch finds nothing      the end of the log is stored as the partition's start
//! the broker causes a rebalance  the group's starts are kept for as long as that can take
//! OffsetFetch finds nothing      the start stays, and a lookup is expected
//! ListOffsets for the end        gets the start
//! Fetch on that connection       later lookups get the true end
//! ```
//!
//! A committed offset below the log start counts as none. ListOffsets names no member, so another client with the owner's
//! client id and address may get the earlier end meanwhile. It then reads more records, never fewer.
//! `ageing` moves the start of a partition that is read and never committed. `deadlines` says how long starts are kept.

mod ageing;
mod deadlines;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::clients::{Clients, is_same_client};
use super::enabled::is_elsewhere;
use crate::cursor::{Cursor, Live};
use crate::group::model::{GroupEdit, GroupView, TopicPartition};
use crate::group::offsets::{find, none_committed};
use crate::group::state::{Member, StartsChange};
use crate::group::{Caller, Connection, FetchAnswer, GroupChange, Topics};
use crate::ids::{Now, Offset};
use crate::limits::{CONNECTION_MEMBERS_MAX, START_LOOKUP_MS};

/// Starts are kept for two rebalance timeouts, one to revoke and one to begin again, and one to two times this long.
const KEEP_MARGIN_MS: i64 = 60_000;

/// The owners that are about to look up where to begin. Volatile, with at most one entry for a group and partition.
#[derive(Debug, Default)]
pub(crate) struct StartLookups {
    expected: BTreeMap<TopicPartition, Vec<Lookup>>,
    ageing: ageing::Ageing,
    pub(super) deadlines: deadlines::Deadlines,
    /// The groups whose start in a partition is the first end that its leader reports.
    awaiting_end: BTreeMap<TopicPartition, BTreeSet<String>>,
    /// Set while the broker removes members that will join again.
    pub(crate) is_evicting: bool,
}

/// What an OffsetFetch means to the new owner of unsplit partitions.
#[derive(Default)]
pub(super) struct NewOwner {
    /// The committed offsets that it gets.
    pub(super) told: Vec<(TopicPartition, Offset)>,
    /// Whether it has to repeat the request.
    pub(super) asks_again: bool,
}

#[derive(Debug)]
struct Lookup {
    group: String,
    client_id: String,
    host: String,
    start: Offset,
    /// Until when it is expected, in monotonic milliseconds.
    until_ms: u64,
    /// The latest connections that have looked up either end of the log.
    connections: VecDeque<Connection>,
    /// The owner may have begun before the broker restarted.
    is_recovered: bool,
}

impl Lookup {
    fn is_by(&self, caller: &Caller) -> bool {
        self.client_id == caller.client_id && self.host == caller.host
    }
}

impl<'a> GroupView<'a> {
    /// Iterates over the partitions whose next owner would apply `auto.offset.reset`, with their starts.
    pub(crate) fn needed_starts(
        self,
        topics: &'a dyn Topics,
    ) -> impl Iterator<Item = (TopicPartition, Offset)> {
        let starts = self.state.into_iter().flat_map(|state| &state.starts.offsets);
        starts
            .map(|(tp, start)| (*tp, *start))
            .filter(move |(tp, _)| match self.cursor(*tp) {
                Some(Cursor::Plain(plain)) => plain.offset < topics.log_start(tp.0, tp.1),
                Some(Cursor::Divided(_)) => false,
                None => topics.by_id(tp.0).is_some(),
            })
    }
}

/// Records what a change of the starts would alter.
pub(super) fn record(group: &mut GroupEdit<'_, '_>, mut change: StartsChange) {
    let Some(state) = group.view().state else {
        return;
    };
    change
        .offsets
        .retain(|tp, offset| state.starts.offsets.get(tp) != offset.as_ref());
    if !change.offsets.is_empty() || change.kept_until_ms != state.starts.kept_until_ms {
        let deleted = state
            .starts
            .offsets
            .keys()
            .filter(|tp| group.topics().by_id(tp.0).is_none());
        change.offsets.extend(deleted.map(|tp| (*tp, None)));
        let id = group.id.to_owned();
        group.record(GroupChange::Starts { group: id, change });
    }
}

/// Returns the end of a log, unless that is a placeholder. As a start it would skip a record, or repeat the whole log.
fn known_end(group: &GroupEdit<'_, '_>, tp: TopicPartition) -> Option<Offset> {
    let topics = group.topics();
    (!topics.has_unknown_bounds(tp.0, tp.1)).then(|| topics.log_end(tp.0, tp.1))
}

/// Stores the present end of a partition as its start.
pub(crate) fn store_start(group: &mut GroupEdit<'_, '_>, tp: TopicPartition) {
    let change = StartsChange {
        offsets: BTreeMap::from([(tp, known_end(group, tp))]),
        kept_until_ms: group.view().state.and_then(|state| state.starts.kept_until_ms),
    };
    record(group, change);
}

/// Stores the log start where it has passed some slices of a partition, and not all. If that split ends at its lowest
/// offset, `latest` must not skip the backlog of the others.
fn store_overtaken_slices(group: &mut GroupEdit<'_, '_>) {
    let view = group.view();
    let Some(state) = view.state.filter(|_| view.members().next().is_some()) else {
        return;
    };
    let overtaken = view.split_cursors().filter_map(|(tp, split)| {
        let log_start = group.topics().log_start(tp.0, tp.1);
        let resume = split.resume(&Live::default());
        (resume.lowest()? < log_start && log_start <= resume.highest()?).then_some((tp, Some(log_start)))
    });
    let change = StartsChange {
        offsets: overtaken.collect(),
        kept_until_ms: state.starts.kept_until_ms,
    };
    record(group, change);
}

impl StartLookups {
    /// Keeps the starts of a group through a rebalance that Kafka would not have had.
    ///
    /// A group without any commit is left alone: one that never commits would read everything since its start again.
    pub(crate) fn keep(&mut self, group: &mut GroupEdit<'_, '_>) {
        store_overtaken_slices(group);
        let view = group.view();
        let Some(state) = view
            .state
            .filter(|state| !state.cursors.is_empty() && view.members().next().is_some())
        else {
            return;
        };
        let needed_ms = self.deadlines.extend(view, group.now());
        if state.starts.are_kept(needed_ms) {
            return;
        }
        // An older version has stored no starts. The present end at least covers the rebalance itself.
        let owned = view
            .consumer()
            .into_iter()
            .flat_map(|consumer| consumer.owners.keys());
        let unknown =
            owned.filter(|tp| !state.cursors.contains_key(tp) && !state.starts.offsets.contains_key(tp));
        let change = StartsChange {
            offsets: unknown.map(|tp| (*tp, known_end(group, *tp))).collect(),
            kept_until_ms: Some(needed_ms.saturating_add(KEEP_MARGIN_MS)),
        };
        record(group, change);
    }

    /// Finds the unsplit partitions of an OffsetFetch that their new owner may be asking for.
    ///
    /// Another shard would answer a lookup with the true end. So while one has the topic of a kept start, the response
    /// gets an error that makes the owner ask again.
    pub(super) fn screen_new_owner(
        &self,
        group: &GroupEdit<'_, '_>,
        clients: &Clients,
        caller: &Caller,
        response: &mut FetchAnswer,
    ) -> NewOwner {
        let view = group.view();
        let topics = group.topics();
        let mut found = NewOwner::default();
        for (topic, partitions) in response {
            let Some(topic) = find(topics, topic) else {
                continue;
            };
            for fetched in partitions.iter_mut().filter(|one| one.error.is_ok()) {
                let tp = (topic.id, fetched.partition);
                let Some(owner) = new_owner(view, clients, caller, tp, fetched.offset) else {
                    continue;
                };
                if fetched.offset < topics.log_start(tp.0, tp.1)
                    && self.kept_start(view, tp, group.now()).is_some()
                    && is_elsewhere(view, topics, tp.0)
                {
                    *fetched = none_committed(tp.1, owner.habits().not_yet);
                    found.asks_again = true;
                } else {
                    found.told.push((tp, fetched.offset));
                }
            }
        }
        found
    }

    /// Returns the start at which the next owner of a partition without a commit is to begin.
    fn kept_start(&self, group: GroupView<'_>, tp: TopicPartition, now: Now) -> Option<Offset> {
        let start = group.state?.starts.offsets.get(&tp)?;
        self.deadlines.are_kept(group, now).then_some(*start)
    }

    /// Notes the committed offsets that the new owners of unsplit partitions are told; a negative one is none.
    pub(super) fn told(&mut self, group: &mut GroupEdit<'_, '_>, told: &[(TopicPartition, Offset)]) {
        let view = group.view();
        let Some(state) = view.state else { return };
        let mut change = StartsChange {
            offsets: BTreeMap::new(),
            kept_until_ms: state.starts.kept_until_ms,
        };
        for &(tp, committed) in told {
            self.retain(tp, |lookup| lookup.group != view.id);
            if committed >= group.topics().log_start(tp.0, tp.1) {
                change.offsets.insert(tp, None);
                continue;
            }
            self.ageing.forget_partition(view.id, tp);
            match self.kept_start(view, tp, group.now()) {
                Some(start) => self.expect(view, tp, start, group.now(), false),
                None => {
                    change.offsets.insert(tp, self.end_or_await(group, tp));
                }
            }
        }
        record(group, change);
    }

    /// Returns the end of a log as a group's start. If it is not known yet, the first one that is will be stored.
    pub(super) fn end_or_await(&mut self, group: &GroupEdit<'_, '_>, tp: TopicPartition) -> Option<Offset> {
        let end = known_end(group, tp);
        if end.is_none() {
            self.awaiting_end
                .entry(tp)
                .or_default()
                .insert(group.id.to_owned());
        }
        end
    }

    /// Returns the groups that need [`store_start`] now that the end of a partition is known.
    pub(crate) fn take_awaiting(&mut self, tp: TopicPartition) -> BTreeSet<String> {
        self.awaiting_end.remove(&tp).unwrap_or_default()
    }

    /// Expects the lookups that a restart of the broker may have interrupted.
    pub(crate) fn recover(&mut self, group: GroupView<'_>, topics: &dyn Topics, now: Now) {
        self.deadlines.recover(group, topics, now);
        if self.deadlines.are_kept(group, now) {
            for (tp, start) in group.needed_starts(topics) {
                self.expect(group, tp, start, now, true);
            }
        }
    }

    fn expect(
        &mut self,
        group: GroupView<'_>,
        tp: TopicPartition,
        start: Offset,
        now: Now,
        is_recovered: bool,
    ) {
        let Some(owner) = owner(group, tp) else { return };
        // A client may look its position up only in its next poll.
        let wait_ms = u64::from(owner.rebalance_timeout_ms.unsigned_abs()) + START_LOOKUP_MS;
        self.expected.entry(tp).or_default().push(Lookup {
            group: group.id.to_owned(),
            client_id: owner.client_id.clone(),
            host: owner.client_host.clone(),
            start,
            until_ms: now.mono_ms.saturating_add(wait_ms),
            connections: VecDeque::new(),
            is_recovered,
        });
    }

    /// Returns the offset that a lookup of the end is to get in its place, if any.
    pub(crate) fn start_for(&mut self, caller: &Caller, tp: TopicPartition, now_ms: u64) -> Option<Offset> {
        self.retain(tp, |lookup| now_ms < lookup.until_ms);
        let own = self
            .expected
            .get_mut(&tp)?
            .iter_mut()
            .filter(|lookup| lookup.is_by(caller));
        own.map(|lookup| {
            lookup.until_ms = lookup.until_ms.min(now_ms.saturating_add(START_LOOKUP_MS));
            lookup.start
        })
        .min()
    }

    /// Notes a ListOffsets.
    pub(crate) fn listed(&mut self, caller: &Caller, tp: TopicPartition) {
        for lookup in self.expected.get_mut(&tp).into_iter().flatten() {
            if lookup.is_by(caller) && !lookup.connections.contains(&caller.connection) {
                lookup.connections.push_front(caller.connection);
                lookup.connections.truncate(CONNECTION_MEMBERS_MAX);
            }
        }
    }

    /// Notes a Fetch of an offset in the log. After a lookup it shows that one owner has begun.
    pub(crate) fn fetched(&mut self, caller: &Caller, tp: TopicPartition) {
        let Some(lookups) = self.expected.get_mut(&tp) else {
            return;
        };
        // Owners in several groups may look alike. The lowest start suits them all, so it stays longest.
        let begun = lookups.iter().filter(|lookup| {
            lookup.is_by(caller) && (lookup.is_recovered || lookup.connections.contains(&caller.connection))
        });
        let Some(group) = begun
            .max_by_key(|lookup| lookup.start)
            .map(|lookup| lookup.group.clone())
        else {
            return;
        };
        for lookup in lookups {
            lookup
                .connections
                .retain(|connection| *connection != caller.connection);
        }
        self.retain(tp, |lookup| lookup.group != group);
    }

    /// Forgets the starts of a group whose last member has left. Its next members begin as they would on Kafka.
    pub(super) fn forget_if_empty(&mut self, group: &mut GroupEdit<'_, '_>) {
        let view = group.view();
        let Some(state) = view
            .state
            .filter(|_| view.members().next().is_none() && !self.is_evicting && !view.was_suspended())
        else {
            return;
        };
        self.forget_group(view.id);
        let change = StartsChange {
            offsets: state.starts.offsets.keys().map(|tp| (*tp, None)).collect(),
            kept_until_ms: None,
        };
        record(group, change);
    }

    /// Forgets the starts of evicted members that have not come back in time, before another one joins.
    pub(super) fn member_joining(&mut self, group: &mut GroupEdit<'_, '_>) {
        if !self.deadlines.are_kept(group.view(), group.now()) {
            self.forget_if_empty(group);
        }
    }

    pub(super) fn forget_group(&mut self, group: &str) {
        self.ageing.forget_group(group);
        self.deadlines.forget_group(group);
        self.awaiting_end.retain(|_, groups| {
            groups.remove(group);
            !groups.is_empty()
        });
        self.expected.retain(|_, lookups| {
            lookups.retain(|lookup| lookup.group != group);
            !lookups.is_empty()
        });
    }

    fn retain(&mut self, tp: TopicPartition, keep: impl Fn(&Lookup) -> bool) {
        if let Some(lookups) = self.expected.get_mut(&tp) {
            lookups.retain(keep);
            if lookups.is_empty() {
                self.expected.remove(&tp);
            }
        }
    }
}

/// Returns the owner of an unsplit partition, if an OffsetFetch that finds `committed` may be its first.
fn new_owner<'a>(
    group: GroupView<'a>,
    clients: &Clients,
    caller: &Caller,
    tp: TopicPartition,
    committed: Offset,
) -> Option<&'a Member> {
    // A restart forgets which owners have yet to ask.
    let lacks_start = committed < 0
        && group
            .state
            .is_some_and(|state| !state.starts.offsets.contains_key(&tp));
    owner(group, tp).filter(|owner| {
        !group.is_split(tp)
            && is_same_client(owner, caller)
            && (lacks_start || clients.may_still_ask(group.id, &owner.member_id, tp))
    })
}

/// Returns the owner of an unsplit partition.
fn owner(group: GroupView<'_>, tp: TopicPartition) -> Option<&Member> {
    Some(&group.member(group.owners(tp)?.first()?)?.member)
}
