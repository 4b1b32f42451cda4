//! Fetch and ListOffsets, as far as they show what an application does to its position.

use super::Coordinator;
use crate::cursor::{Record, SliceOffset};
use crate::elastic::inference::{Ration, Surroundings};
use crate::elastic::steering::{FetchContext, OffsetLookup, PartitionRequest, Screened, Screening, Steering};
use crate::group::elastic::{ClientFacts, recognise};
use crate::group::model::TopicPartition;
use crate::group::step::Step;
use crate::group::{Caller, Effects, Topics};
use crate::ids::{Now, Offset};

impl Coordinator {
    /// Returns the Fetch with which a member started at the beginning or the end of a partition, if that is known.
    pub fn first_fetch(&self, group: &str, member_id: &str, key: TopicPartition) -> Option<PartitionRequest> {
        let state = self.model().view(group).member(member_id)?;
        self.elastic().steering.first_fetch(&state.member, key)
    }

    /// Notes one partition of a Fetch, each time before it is read, and carries out a seek that it shows. Locate
    /// the offset afterwards: the cursor may have changed.
    pub fn screen_fetch(
        &mut self,
        now: Now,
        topics: &dyn Topics,
        caller: &Caller,
        request: PartitionRequest,
    ) -> (Screening, Effects) {
        let (topic, partition) = request.key;
        let log = (
            topics.log_start(topic, partition),
            topics.high_watermark(topic, partition),
        );
        if request.offset <= log.0 {
            self.inner.new_readers.old_records_requested(request.key);
        }
        if request.offset >= log.0 {
            self.inner.parts_mut().1.starts.fetched(caller, request.key);
        }
        let mut step = Step::new(now, topics);
        // After a seek is carried out the request is either in its slice, or has none.
        for _ in 0..2 {
            let (model, elastic) = self.inner.parts_mut();
            let Some(at) = SliceOffset::from_wire(request.offset) else {
                return (Screening::Serve, step.effects);
            };
            let fetch = FetchContext {
                model,
                ownership: &elastic.ownership,
                caller,
                request,
                at,
                log_start: log.0,
                log_end: log.1,
                now_ms: now.mono_ms,
            };
            match elastic.steering.screen(&mut elastic.clients, &fetch) {
                Screened::Serve => match self.ration(&mut step, caller, request, at) {
                    Ration::All => return (Screening::Serve, step.effects),
                    Ration::FirstRecord => return (Screening::FirstRecord, step.effects),
                    Ration::Nothing => break,
                },
                Screened::Redirect(at) => {
                    if self.ration(&mut step, caller, request, at) == Ration::Nothing {
                        break;
                    }
                    return (Screening::Redirect(at), step.effects);
                }
                Screened::WholeLog(at) => return (Screening::WholeLog(at), step.effects),
                Screened::Reject => return (Screening::Reject, step.effects),
                Screened::Reassign(reassignment) => {
                    self.change(&mut step, &reassignment.group, |elastic, group| {
                        reassignment.start(group, &mut elastic.ownership)
                    });
                    break;
                }
                Screened::Withhold => break,
                Screened::Steer(steer) => self.change(&mut step, steer.by.group(), |elastic, group| {
                    Steering::follow(group, &mut elastic.ownership, &steer)
                }),
            }
        }
        (withhold(caller), step.effects)
    }

    /// Returns the most records for a response after [`Screening::Serve`], in a group that may be split. With 0 the Fetch
    /// waits as if there were no records.
    pub fn response_limit(
        &mut self,
        now: Now,
        topics: &dyn Topics,
        caller: &Caller,
        request: PartitionRequest,
    ) -> Option<usize> {
        let (model, elastic) = self.inner.parts_mut();
        let limit = elastic.response_limit((model, topics), caller, request, now.mono_ms)?;
        usize::try_from(limit).ok()
    }

    /// Notes the record that was read for a Fetch with [`Screening::FirstRecord`], before the response leaves.
    pub fn first_record_read(&mut self, key: TopicPartition, record: Record) {
        let control = &mut self.inner.parts_mut().1.control;
        control.siblings.lulls.first_read(key, |_| record);
    }

    /// Returns how much a Fetch gets of records that are about to move, or may be split with those of their siblings.
    fn ration(
        &mut self,
        step: &mut Step<'_>,
        caller: &Caller,
        request: PartitionRequest,
        at: SliceOffset,
    ) -> Ration {
        let (tp, times) = (request.key, (request.arrived_ms, step.now.mono_ms));
        let (model, elastic) = self.inner.parts_mut();
        let is_draining = elastic.is_draining(model, caller, (tp, at), times);
        let around = Surroundings {
            clients: &elastic.clients,
            ownership: &elastic.ownership,
            topics: step.topics,
            now_ms: step.now.mono_ms,
        };
        let ration = match is_draining {
            true => Ration::Nothing,
            false => elastic
                .control
                .ration(model, around, (caller, (tp, at)), &mut step.effects),
        };
        if ration == Ration::Nothing && at.slice().is_none() {
            elastic.steering.held_back(caller.connection, tp);
        }
        ration
    }

    /// Notes a ListOffsets for the end of a partition, which is the log offset `end`. Returns the offset to respond with.
    ///
    /// That is an earlier one if `auto.offset.reset=latest` would otherwise skip records because of a split.
    pub fn list_end(
        &mut self,
        now: Now,
        topics: &dyn Topics,
        caller: &Caller,
        key: TopicPartition,
        end: Offset,
    ) -> Offset {
        let log_start = topics.log_start(key.0, key.1);
        let numbering = self.numbering(caller, key).unwrap_or_default();
        let (model, elastic) = self.inner.parts_mut();
        if let Some(at) = elastic.reset_in_slice(model, caller, key, log_start) {
            return at.to_wire();
        }
        let start = elastic
            .starts
            .start_for(caller, key, now.mono_ms)
            .filter(|_| numbering.is_plain());
        let end = start.map_or(end, |start| start.max(log_start).min(end));
        self.offset_listed(caller, key, OffsetLookup::End(end));
        numbering.last(end)
    }

    /// Notes what a ListOffsets has asked for.
    pub fn offset_listed(&mut self, caller: &Caller, key: TopicPartition, listed: OffsetLookup) {
        match listed {
            OffsetLookup::End(_) => self.inner.new_readers.end_listed(key),
            OffsetLookup::Time(_) => self.inner.new_readers.old_records_requested(key),
            OffsetLookup::Start(_) => {}
        }
        let (model, elastic) = self.inner.parts_mut();
        elastic.starts.listed(caller, key);
        elastic
            .steering
            .listed((model, &elastic.ownership, &elastic.clients), caller, key, listed);
    }

    /// Notes the offset that is returned for an [`OffsetLookup::Time`]. A member that commits it has sought there.
    pub fn time_found(&mut self, caller: &Caller, key: TopicPartition, offset: i64) {
        self.inner
            .parts_mut()
            .1
            .steering
            .time_found(caller.connection, key, offset);
    }
}

/// Returns the screening of a Fetch that gets no records for now.
pub(super) fn withhold(caller: &Caller) -> Screening {
    let facts = ClientFacts {
        software: caller.software.clone(),
        ..ClientFacts::default()
    };
    let shows_end = recognise(&facts, &caller.client_id, Some(&[]))
        .habits()
        .needs_end_when_empty;
    Screening::Withhold { shows_end }
}
