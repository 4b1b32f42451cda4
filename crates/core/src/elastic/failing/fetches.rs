//! What fetches and their responses show of failing records.

use std::ops::Range;

use super::readers::Assignee;
use super::search::Search;
use super::{Failing, Failure};
use crate::cursor::{Record, SliceOffset};
use crate::elastic::clients::Clients;
use crate::elastic::delivery::{FetchAttempt, FetchVerdict, Limiter, SliceFetch};
use crate::elastic::ownership::{Ownership, Subject};
use crate::elastic::slot_schemes::{declared_scheme, slot_scheme};
use crate::elastic::steering::Steering;
use crate::group::model::{GroupView, Model, TopicPartition};
use crate::group::{Caller, Connection, Part, Topics};
use crate::ids::{Offset, TopicId};
use crate::ordering::SlotScheme;

/// How often a Fetch that waits for the result of a portion is looked at again, in milliseconds.
const RETRY_MS: u64 = 100;

/// Everything that is read for one Fetch.
#[derive(Clone, Copy)]
pub(crate) struct FetchSources<'a> {
    pub(crate) model: &'a Model,
    pub(crate) topics: &'a dyn Topics,
    pub(crate) clients: &'a Clients,
    pub(crate) ownership: &'a Ownership,
    pub(crate) steering: &'a Steering,
    /// The moment, in monotonic milliseconds.
    pub(crate) now_ms: u64,
}

/// The records of one partition in a response whose verdict is counted.
pub struct Delivered<'a> {
    /// The partition.
    pub key: TopicPartition,
    /// The offset of the first, in its slice.
    pub first: SliceOffset,
    /// Ascending.
    pub records: &'a [Record],
    /// Returns the value that a scheme takes for the key of the first.
    pub first_key: &'a dyn Fn(&SlotScheme) -> Option<Vec<u8>>,
}

impl Delivered<'_> {
    fn offsets(&self) -> impl Iterator<Item = Offset> {
        let slice_bits = self.first.to_wire() - self.first.offset();
        self.records.iter().map(move |record| slice_bits + record.offset)
    }

    /// Returns the key of the first record in a group, if it can have an own slot.
    fn key_in(&self, group: GroupView<'_>, topics: &dyn Topics) -> Option<Vec<u8>> {
        let scheme = slot_scheme(group, topics, self.key);
        let key = (self.first_key)(&scheme)?;
        (key.len() <= Part::KEY_BYTES_MAX && scheme.slot_of_value(&key).is_some()).then_some(key)
    }
}

impl FetchSources<'_> {
    /// Returns the member of a group that has sent a Fetch which seems to go back.
    fn assignee(self, group: GroupView<'_>, caller: &Caller, verdict: &FetchVerdict) -> Option<Assignee> {
        let tp = verdict.request.key;
        let at = verdict.position()?;
        let member_id = self.clients.likely_fetcher(group, caller, (tp, at))?;
        let state = group.member(member_id)?;
        let is_own = match &verdict.slice {
            Some(SliceFetch::Read(read) | SliceFetch::Full(read)) => {
                let (split, live) = self.ownership.split(group, tp)?;
                split.is_repeated(live, &read.plan)
            }
            Some(SliceFetch::Unknown | SliceFetch::Silent) => false,
            // A Fetch of a log offset names no group. This one stands at that offset, or has no other reader.
            None => {
                let committed = self.ownership.positions(group).committed(tp);
                committed == Some(at.offset())
                    || (committed < Some(at.offset())
                        && self.steering.fetchers_like(&state.member, tp, self.now_ms) == 1)
            }
        };
        is_own.then(|| Assignee {
            group: group.id.to_owned(),
            member_id: member_id.to_owned(),
            epoch: state.current.epoch,
        })
    }
}

impl Assignee {
    /// Returns the offset up to which the member has committed a partition, as on the wire.
    pub(super) fn committed(
        &self,
        model: &Model,
        ownership: &Ownership,
        tp: TopicPartition,
    ) -> Option<Offset> {
        let group = model.view(&self.group);
        let positions = ownership.positions(group);
        if group.is_split(tp) {
            return Some(positions.slice_position(tp, &self.member_id)?.to_wire());
        }
        positions.committed(tp)
    }

    /// Returns whether the member still has that assignment.
    pub(super) fn is_current(&self, model: &Model) -> bool {
        let state = model.view(&self.group).member(&self.member_id);
        state.is_some_and(|state| state.current.epoch == self.epoch)
    }
}

impl Failing {
    /// Returns whether one partition of a Fetch needs a verdict for [`Self::limit`].
    pub(crate) fn concerns(&self, steering: &Steering, connection: Connection, tp: TopicPartition) -> bool {
        self.by_topic.contains_key(&tp.0)
            && (self.readers.get(connection).is_some() || steering.seems_to_go_back(connection, tp))
    }

    /// Returns whether [`Self::delivered_offsets`] is needed for a topic.
    pub(crate) fn watches(&self, topic: TopicId) -> bool {
        self.readers.watches(topic)
    }

    /// Returns whether [`Self::watches`] may hold for any topic.
    pub(crate) fn watches_any(&self) -> bool {
        !self.readers.is_empty()
    }

    /// Notes where a Fetch goes back, and keeps it to a portion there. Call it when its slices are located.
    pub(crate) fn limit(
        &mut self,
        sources: FetchSources<'_>,
        fetch: FetchAttempt<'_>,
        verdicts: &mut [FetchVerdict],
    ) {
        let caller = fetch.caller;
        let connection = caller.connection;
        let reader = self.readers.get(connection);
        if reader.is_some_and(|reader| !reader.assignee.is_current(sources.model)) {
            self.readers.forget(connection);
        }
        for verdict in verdicts.iter() {
            self.note_fetch(sources, caller, verdict);
        }
        let Some(reader) = self.readers.get_mut(connection) else {
            return;
        };
        let assignee = reader.assignee.clone();
        reader.review(sources.now_ms, |tp| {
            assignee.committed(sources.model, sources.ownership, tp)
        });
        for verdict in verdicts.iter_mut().filter(|verdict| verdict.room() > 0) {
            let tp = verdict.request.key;
            match reader.records_max(tp) {
                Some(0) => {
                    verdict.withhold(caller, Limiter::FailingRecord);
                    verdict.retry_ms = Some(fetch.real_ms.saturating_add(RETRY_MS));
                }
                Some(records) => verdict.count_up_to(records as u64, Limiter::FailingRecord),
                None if verdict.slice.is_some() && reader.search(tp).is_some() => verdict.count_all(),
                None => {}
            }
        }
    }

    fn note_fetch(&mut self, sources: FetchSources<'_>, caller: &Caller, verdict: &FetchVerdict) {
        let tp = verdict.request.key;
        let connection = caller.connection;
        let Some(at) = verdict.position() else { return };
        let Some(groups) = self.by_topic.get(&tp.0) else {
            return;
        };
        let reader = self.readers.get(connection);
        if reader.is_none_or(|reader| reader.search(tp).is_none())
            && sources.steering.seems_to_go_back(connection, tp)
        {
            let mut assignees = groups.iter().filter_map(|id| {
                let group = sources.model.view(id);
                let assignee = sources.assignee(group, caller, verdict)?;
                declared_scheme(group, sources.topics, tp.0).slot_of_value(&[])?;
                Some((assignee, sources.topics.failing_key_ms(id, tp.0)?))
            });
            if let Some((assignee, failing_ms)) = assignees.next() {
                let search = Search::new(at.to_wire(), sources.now_ms);
                self.readers.begin(connection, assignee, tp, search, failing_ms);
            }
        }
        let Some(reader) = self.readers.get_mut(connection) else {
            return;
        };
        let Some(keys) = self.groups.get_mut(&reader.assignee.group) else {
            return;
        };
        let is_known = keys.note_fetch(tp, at.offset(), sources.now_ms);
        if let Some(finding) = reader.fetched(tp, at, is_known, sources.now_ms)
            && let Some(key) = finding.record.key
            && let Some(record) = SliceOffset::from_wire(finding.record.offset)
        {
            let failure = Failure::new(record.offset(), finding.due_ms, sources.now_ms);
            keys.add(Subject::Key(key), tp, failure, finding.since_ms);
        }
    }

    /// Notes a response of an unsplit partition that has any records at these offsets.
    pub(crate) fn delivered_offsets(
        &mut self,
        connection: Connection,
        tp: TopicPartition,
        offsets: Range<Offset>,
        now_ms: u64,
    ) {
        if let Some(reader) = self.readers.get_mut(connection) {
            reader.delivered(tp, offsets.start, offsets.end, now_ms);
        }
    }

    /// Notes a response whose records are known.
    pub(crate) fn delivered(
        &mut self,
        model: &Model,
        topics: &dyn Topics,
        connection: Connection,
        sent: &Delivered<'_>,
        now_ms: u64,
    ) {
        let tp = sent.key;
        let of_slice = sent.first.slice().and_then(|id| model.group_of_slice(tp, id));
        if let (Some(group), Some(first)) = (of_slice, sent.records.first())
            && let Some(keys) = self.groups.get_mut(group.id)
        {
            let value = || sent.key_in(group, topics);
            keys.name(&Subject::Slot(tp, first.slot), first.offset, value);
        }
        let Some(last) = sent.offsets().last() else { return };
        let Some(reader) = self.readers.get_mut(connection) else {
            return;
        };
        let is_portion = reader.awaits_portion(tp);
        reader.delivered(tp, sent.first.to_wire(), last + 1, now_ms);
        if is_portion {
            let group = model.view(&reader.assignee.group);
            let key = (sent.records.len() == 1)
                .then(|| sent.key_in(group, topics))
                .flatten();
            reader.got_portion(sent.offsets().collect(), key, now_ms);
        }
    }

    /// Returns whether a member has gone back in a partition, so that it will commit nothing more there.
    pub(in crate::elastic) fn is_stalled(
        &self,
        group: &str,
        member_id: &str,
        tp: TopicPartition,
        now_ms: u64,
    ) -> bool {
        let mut searches = self.readers.of_group(group);
        searches.any(|(id, of, search)| id == member_id && of == tp && search.is_stalled(now_ms))
    }

    /// Forgets the members that have left, also in groups without planning rounds.
    pub(crate) fn connection_closed(&mut self, model: &Model) {
        self.readers
            .forget_members(|assignee| !assignee.is_current(model));
    }
}
