//! What a planning round decides about the failing keys of a group.

use std::collections::{BTreeMap, BTreeSet};

use super::Failing;
use super::keys::{Failure, GroupKeys, Key};
use super::proof::Proof;
use super::readers::Readers;
use crate::cursor::Fault;
use crate::elastic::delivery::Delivery;
use crate::elastic::enabled::is_enabled;
use crate::elastic::layout::{WINDOW_MS, holders};
use crate::elastic::ownership::{KeysAside, Ownership, Subject};
use crate::elastic::planner::Purpose;
use crate::elastic::slot_schemes::{declared_scheme, slot_scheme};
use crate::elastic::{MemberId, Snapshot};
use crate::group::Topics;
use crate::group::history::EventKind;
use crate::group::model::{GroupEdit, GroupView, TopicPartition};
use crate::limits::{FAILING_KEYS_MAX, reached};

/// A key in place is forgotten when no member has asked for its record for so many milliseconds.
const UNFETCHED_MS: u64 = 180_000;

/// A key whose record is passed stays aside for at most so many milliseconds, while the next may be its own too.
const PASSED_MS_MAX: u64 = 60_000;

/// Everything that is read of a group in one round.
#[derive(Clone, Copy)]
pub(crate) struct RoundSources<'a> {
    pub(crate) group: GroupView<'a>,
    pub(crate) topics: &'a dyn Topics,
    pub(crate) ownership: &'a Ownership,
    pub(crate) snapshot: &'a Snapshot,
    /// Whether the members that read the other keys fall behind.
    pub(crate) others_fall_behind: bool,
}

impl RoundSources<'_> {
    pub(super) fn now_ms(self) -> u64 {
        self.snapshot.now.mono_ms
    }

    /// Returns whether a member has partitions, and has used up its revocations.
    pub(super) fn may_not_revoke(self, id: &MemberId) -> bool {
        let state = self.group.member(id);
        self.snapshot.memory.out_of_budget.contains(id)
            && state.is_some_and(|it| !it.current.assigned.is_empty())
    }

    /// Returns whether the keys of a partition can go to different members.
    fn may_split(self, tp: TopicPartition) -> bool {
        let positions = self.ownership.positions(self.group);
        let is_allowed = |tp| {
            let limit = self.snapshot.limit(tp);
            limit.is_some_and(|limit| limit.members_max() > 1 && !limit.has_to_end())
        };
        self.group.never_split().is_none()
            && positions.committed(tp).is_some()
            && self.siblings(tp).into_iter().all(is_allowed)
    }

    fn siblings(self, tp: TopicPartition) -> Vec<TopicPartition> {
        self.ownership.siblings().of(self.group.id, tp)
    }

    /// Returns whether the record of a key is committed, skipped or deleted.
    fn has_passed(self, subject: &Subject, tp: TopicPartition, failure: &Failure) -> bool {
        let slot = subject.slot(&slot_scheme(self.group, self.topics, tp));
        let resume = slot.and_then(|slot| self.ownership.positions(self.group).resume(tp).from_of(slot));
        let from = resume.unwrap_or(0).max(self.topics.log_start(tp.0, tp.1));
        from > failure.offset || self.group.first_unskipped(tp, failure.offset) > failure.offset
    }

    /// Returns the member that has a key in a partition, or is about to get it.
    fn holder(self, subject: &Subject, tp: TopicPartition) -> Option<MemberId> {
        let slot = subject.slot(&slot_scheme(self.group, self.topics, tp))?;
        let mut all = holders(self.group, self.ownership, tp).into_iter();
        all.find(|(_, slots)| slots.contains(slot)).map(|(id, _)| id)
    }

    /// Returns the partitions that may have records of a key which fails in one.
    ///
    /// Any partition may have those of an ordering key. Each in which it were found later would stall, and cost a move.
    fn reach(self, tp: TopicPartition) -> Vec<TopicPartition> {
        let scheme = declared_scheme(self.group, self.topics, tp.0);
        let is_spread = scheme.ordering_key().is_some_and(|key| !key.reads_only_key());
        match self.snapshot.topics.get(&tp.0).filter(|_| is_spread) {
            Some(topic) => topic.partitions.keys().map(|number| (tp.0, *number)).collect(),
            None => vec![tp],
        }
    }
}

impl Failing {
    /// Notes a planning round. Returns the keys that are to be aside in each partition.
    pub(crate) fn review(&mut self, sources: RoundSources<'_>) -> BTreeMap<TopicPartition, KeysAside> {
        let group = sources.group;
        let now_ms = sources.now_ms();
        let read = sources.snapshot.topics.keys().copied();
        let is_enabled = is_enabled(group, sources.topics);
        let watched =
            read.filter(|topic| is_enabled && sources.topics.failing_key_ms(group.id, *topic).is_some());
        self.set_topics(group.id, watched.collect());
        self.readers.forget_searches(group.id, |assignee, tp, search| {
            let committed = assignee.committed(group.model, sources.ownership, tp);
            !assignee.is_current(group.model) || search.has_expired(committed, now_ms)
        });
        let keys = self.groups.get_mut(group.id);
        let Some(keys) = keys.filter(|keys| !keys.keys.is_empty() || !keys.retriers.members.is_empty())
        else {
            return BTreeMap::new();
        };
        keys.forget_recovered(sources, &self.readers);
        if !sources.snapshot.paused && !sources.ownership.is_planted(Fault::FailingKeyStays) {
            keys.set_aside(sources, &self.readers);
        }
        let failures = keys.aside().flat_map(|(_, key)| key.failures.keys());
        let splittable = failures.filter(|tp| sources.may_split(**tp));
        let topics = splittable.map(|tp| tp.0).collect();
        keys.review_retriers(sources, &topics);
        keys.review_load(sources, &self.readers);
        if !sources.ownership.is_planted(Fault::TurnNeverEnds) {
            let retriers = keys.retriers.members.clone();
            keys.next_turn(now_ms, |tp| {
                let mut owners = retriers.iter().filter(|id| group.is_owner(tp, id));
                owners.all(|id| sources.snapshot.may_give(Purpose::Deferral, id, tp))
            });
        }
        keys.distribute(sources)
    }

    /// Sets aside the slot of each record at which members keep leaving, as soon as its search has found it. The slot's next
    /// response shows the key.
    pub(crate) fn hold_slow_records(
        &mut self,
        group: &mut GroupEdit<'_, '_>,
        delivery: &mut Delivery,
        ownership: &mut Ownership,
    ) {
        let now_ms = group.now().mono_ms;
        for slow in delivery.take_slow_records(group.id) {
            let tp = slow.partition;
            let offset = slow.record.offset;
            let Some(keys) = self
                .groups
                .get_mut(group.id)
                .filter(|keys| keys.topics.contains(&tp.0))
            else {
                continue;
            };
            let is_at_record = |key: &Key| key.failures.get(&tp).is_some_and(|it| it.offset == offset);
            let known = keys.aside().find(|(_, key)| is_at_record(key));
            let known = known.map(|(subject, _)| subject.clone());
            if known.is_none() {
                if group.view().state.is_some_and(|state| state.paused) || !keys.has_room() {
                    continue;
                }
                let text = format!(
                    "members keep leaving at offset {offset} of {}-{}, so its key is set aside",
                    group.topics().by_id(tp.0).map_or("", |topic| topic.name),
                    tp.1
                );
                group.note_in(EventKind::Pause, tp, &text);
                group.notice(text);
            }
            let subject = known.unwrap_or(Subject::Slot(tp, slow.record.slot));
            keys.add(subject.clone(), tp, Failure::new(offset, now_ms, now_ms), now_ms);
            keys.begin_turn(&subject, now_ms);
            keys.awaits_idle_until_ms = keys.awaits_idle_until_ms.max(now_ms + slow.patience_ms);
            ownership.hold_key(group.view(), tp, &subject);
        }
    }
}

impl GroupKeys {
    /// Forgets the keys that do not fail any more, and those that an operator has suspended.
    fn forget_recovered(&mut self, sources: RoundSources<'_>, readers: &Readers) {
        let group = sources.group;
        let now_ms = sources.now_ms();
        let searches = readers.of_group(group.id);
        let searches = Vec::from_iter(searches.filter(|(.., search)| search.is_going_back(now_ms)));
        self.keys.retain(|value, key| {
            let is_aside = key.is_aside();
            key.failures.retain(|tp, failure| {
                if !self.topics.contains(&tp.0) || sources.snapshot.partition(*tp).is_none() {
                    return false;
                }
                if !sources.has_passed(value, *tp, failure) {
                    failure.passed_ms = None;
                    return is_aside || now_ms < failure.fetched_ms + UNFETCHED_MS;
                }
                // An application that has given the record up goes back to the key's next one.
                let holder = sources.holder(value, *tp);
                let own = Vec::from_iter(searches.iter().filter(|(id, ..)| Some(*id) == holder.as_ref()));
                // A retrier has no other key there, and with no other stall it goes back for no other partition's sake.
                if let [(id, of, search)] = own[..]
                    && (is_aside && of == tp && self.retriers.members.contains(*id))
                    && let Some(offset) = search.stalled_at(now_ms).filter(|at| *at > failure.offset)
                {
                    *failure = Failure::new(offset, now_ms, now_ms);
                    return true;
                }
                let passed_ms = *failure.passed_ms.get_or_insert(now_ms);
                let goes_back = own.iter().any(|(_, of, search)| of == tp && !search.is_over);
                is_aside && (now_ms == passed_ms || (goes_back && now_ms < passed_ms + PASSED_MS_MAX))
            });
            let mut suspended = group.brakes().suspended_parts();
            !key.failures.is_empty()
                && !suspended.any(|part| part.key().is_some() && part.key() == value.key())
        });
        if self.keys.is_empty() {
            self.proof = Proof::default();
        }
    }

    /// Sets aside the keys in place that are due, if that can help: other keys do not fail too.
    fn set_aside(&mut self, sources: RoundSources<'_>, readers: &Readers) {
        let group = sources.group;
        let now_ms = sources.now_ms();
        let in_place = Vec::from_iter(self.keys.iter().filter(|(_, key)| !key.is_aside()));
        let searches = Vec::from_iter(
            readers
                .of_group(group.id)
                .filter(|(.., it)| it.is_stalled(now_ms)),
        );
        let at_keys = in_place.iter().flat_map(|(value, key)| {
            let partitions = key.failures.keys();
            partitions.filter_map(|tp| sources.holder(value, *tp))
        });
        let at_keys = BTreeSet::from_iter(at_keys);
        let is_explained = |id: &MemberId| at_keys.contains(id) || self.retriers.members.contains(id);
        let settings = self.topics.iter();
        let failing_ms = settings.filter_map(|topic| sources.topics.failing_key_ms(group.id, *topic));
        let failing_ms = failing_ms.min().unwrap_or(0);
        let mut stalls = BTreeMap::<&MemberId, u64>::new();
        for (id, _, search) in readers.of_group(group.id) {
            *stalls.entry(id).or_default() += 1;
            if let Some(at_ms) = search.passed_ms {
                self.proof.worked(at_ms);
            }
        }
        for (id, view) in &sources.snapshot.members {
            let stalls = stalls.get(id).copied().unwrap_or(is_explained(id).into());
            self.proof.committed(view.commits, stalls, failing_ms);
        }
        let is_only_key = in_place.len() == 1 && searches.iter().all(|(id, ..)| is_explained(id));
        let helps = |key: &Key| {
            self.proof.helps(key.since_ms, is_only_key)
                || sources.ownership.is_planted(Fault::OutageMovesKeys)
        };
        let mut due = Vec::from_iter(in_place.iter().filter(|(value, key)| {
            key.is_due(now_ms)
                && helps(key)
                && key.failures.keys().any(|tp| sources.may_split(*tp))
                && group.brakes().keys().all(|braked| Some(braked) != value.key())
        }));
        due.sort_by_key(|(_, key)| key.since_ms);
        let due = Vec::from_iter(due.into_iter().map(|(value, _)| (*value).clone()));
        for value in due {
            if self.has_room() {
                self.begin_turn(&value, now_ms);
                self.proof.moved(now_ms);
            }
        }
    }

    /// Lets the retriers take partitions too if the other members fall behind, although none of those is stalled.
    fn review_load(&mut self, sources: RoundSources<'_>, readers: &Readers) {
        let now_ms = sources.now_ms();
        let retriers = &mut self.retriers;
        let mut searches = readers.of_group(sources.group.id);
        if retriers.members.is_empty()
            || searches.any(|(id, _, search)| search.is_stalled(now_ms) && !retriers.members.contains(id))
        {
            self.stalled_ms = now_ms;
        }
        retriers.take_partitions |= sources.others_fall_behind && now_ms >= self.stalled_ms + 2 * WINDOW_MS;
    }

    fn has_room(&self) -> bool {
        !reached::FAILING_KEYS_MAX.when(self.aside().count() >= FAILING_KEYS_MAX)
    }

    /// Sets a key aside, with the first turn.
    fn begin_turn(&mut self, value: &Subject, now_ms: u64) {
        if let Some(key) = self.keys.get_mut(value) {
            key.turn_ms.get_or_insert(now_ms);
        }
    }

    /// Returns the keys that are retried and those that wait in each partition, and notes since when they wait.
    fn distribute(&mut self, sources: RoundSources<'_>) -> BTreeMap<TopicPartition, KeysAside> {
        let now_ms = sources.now_ms();
        let mut all: BTreeMap<TopicPartition, KeysAside> = BTreeMap::new();
        let mut waiting = BTreeSet::new();
        for (value, key) in self.aside() {
            let mut partitions = BTreeSet::from_iter(key.failures.keys().copied());
            // A retrier can take only partitions in which it has no key.
            if !self.retriers.take_partitions && value.key().is_some() {
                partitions.extend(key.failures.keys().flat_map(|tp| sources.reach(*tp)));
            }
            for tp in partitions.into_iter().filter(|tp| sources.may_split(*tp)) {
                let mut retriers = self.retriers.members.iter();
                let retrier = retriers.find(|id| sources.snapshot.members[*id].may_share(tp.0));
                let siblings = sources.siblings(tp);
                let waits = match retrier {
                    None if now_ms >= self.awaits_idle_until_ms || sources.snapshot.paused => continue,
                    None => true,
                    // It would have to revoke for any other key.
                    Some(id) if sources.may_not_revoke(id) => {
                        let present = sources.ownership.keys_aside(sources.group.id, tp);
                        !present.is_some_and(|keys| keys.retried.contains(value))
                    }
                    Some(_) => {
                        let fails_here = siblings.iter().any(|tp| key.failures.contains_key(tp));
                        fails_here && self.in_turn(&siblings).is_some_and(|(first, _)| first != value)
                    }
                };
                waiting.extend(waits.then(|| value.clone()));
                for sibling in siblings {
                    all.entry(sibling).or_default().insert(value, waits);
                }
            }
        }
        for (value, key) in &mut self.keys {
            let since_ms = key.waiting_since_ms.unwrap_or(now_ms);
            key.waiting_since_ms = waiting.contains(value).then_some(since_ms);
        }
        all
    }
}
