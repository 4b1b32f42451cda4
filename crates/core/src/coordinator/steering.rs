//! Fetch and ListOffsets, as far as they show what an application does to its position.

use super::Coordinator;
use crate::cursor::SliceOffset;
use crate::elastic::SignKind;
use crate::elastic::steering::{FetchContext, OffsetLookup, Screened, Steering};
use crate::group::elastic::{FetchVerdict, Limiter, PartitionRequest, Screening};
use crate::group::model::TopicPartition;
use crate::group::step::Step;
use crate::group::{Caller, Topics};
use crate::ids::{Now, Offset};

impl Coordinator {
    /// Returns the Fetch with which a member started at the beginning or the end of a partition, if that is known.
    pub fn first_fetch(&self, group: &str, member_id: &str, key: TopicPartition) -> Option<PartitionRequest> {
        let state = self.model().view(group).member(member_id)?;
        self.elastic().steering.first_fetch(&state.member, key)
    }

    /// Decides where one partition of a Fetch reads, and carries out a seek that it shows.
    pub(super) fn screen(&mut self, step: &mut Step<'_>, caller: &Caller, verdict: &mut FetchVerdict) {
        let topics = step.topics;
        let request = verdict.request;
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

        // After a seek is carried out the request is either in its slice, or has none.
        for _ in 0..2 {
            let (model, elastic) = self.inner.parts_mut();
            let Some(at) = SliceOffset::from_wire(request.offset) else {
                return;
            };
            elastic
                .ownership
                .note_fetch(request.key, at, log.1, step.now.mono_ms);
            let fetch = FetchContext {
                model,
                ownership: &elastic.ownership,
                caller,
                request,
                at,
                log_start: log.0,
                log_end: log.1,
                now_ms: step.now.mono_ms,
            };
            match elastic.steering.screen(&mut elastic.clients, &fetch) {
                Screened::Serve => return self.ration(step, caller, verdict, at),
                Screened::Redirect(at) => {
                    verdict.screening = Screening::Redirect(at);
                    return self.ration(step, caller, verdict, at);
                }
                Screened::WholeLog(at) => {
                    elastic.ownership.note_log_read(request.key, at, log.1);
                    verdict.screening = Screening::WholeLog(at);
                    return;
                }
                Screened::Reject => {
                    verdict.screening = Screening::Reject;
                    return;
                }
                Screened::Reassign(reassignment) => {
                    self.change(step, &reassignment.group, |elastic, group| {
                        reassignment.start(group, &mut elastic.ownership)
                    });
                    break;
                }
                Screened::Withhold => break,
                Screened::Steer(steer) => self.change(step, steer.by.group(), |elastic, group| {
                    Steering::follow(group, &mut elastic.ownership, &steer)
                }),
            }
        }
        verdict.withhold(caller, Limiter::Position);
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
        let traffic = &elastic.control.traffic;
        let limit = elastic.delivery.response_limit(
            (model, topics, &elastic.clients),
            (caller, request),
            elastic.steering.ramp(caller.connection, request.key)?,
            now.mono_ms,
            |group, tp, offset| traffic.may_expire_soon(group, tp, offset),
        )?;
        usize::try_from(limit).ok()
    }

    /// Limits a Fetch of records that are about to move.
    fn ration(&mut self, step: &mut Step<'_>, caller: &Caller, verdict: &mut FetchVerdict, at: SliceOffset) {
        let tp = verdict.request.key;
        let (model, elastic) = self.inner.parts_mut();
        if elastic.delivery.draining.holds(
            (model, &elastic.clients),
            caller,
            (tp, at),
            (verdict.request.arrived_ms, step.now.mono_ms),
        ) {
            verdict.withhold(caller, Limiter::Draining);
        }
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
        let reset = elastic
            .may_reset_after_reconnect(model, caller, key, log_start)
            .then_some(log_start);
        let stored = elastic.starts.start_for(caller, key, now.mono_ms);
        let start = reset.or(stored).filter(|_| numbering.is_plain());
        let end = start.map_or(end, |start| start.max(log_start).min(end));
        let is_redirected = elastic
            .steering
            .is_redirect_unconfirmed(model, caller.connection, key);
        self.offset_listed(caller, key, OffsetLookup::End(end));
        if is_redirected { end } else { numbering.last(end) }
    }

    /// Returns a sentence without a full stop if a split could make the members of a group skip records: one may seek on
    /// assignment, and the broker cannot tell its fetches from those of another.
    pub fn seek_objection(&self, group: &str) -> Option<String> {
        let member = self
            .elastic()
            .steering
            .indistinct_seeker(self.model().view(group))?;
        Some(format!(
            "member {} may seek at each assignment, and shares its client id {:?} and its host with another member, so a \
             split can make it skip records; give each member its own client.id",
            member.member_id, member.client_id
        ))
    }

    /// Returns that objection if it keeps the group from being split. A split that has begun goes on.
    pub(super) fn seek_refusal(&self, topics: &dyn Topics, group: &str) -> Option<String> {
        let is_split = self.model().view(group).split_cursors().next().is_some();
        if is_split || topics.accepts(group, SignKind::Seeks) {
            return None;
        }
        self.seek_objection(group)
    }

    /// Notes what a ListOffsets has asked for.
    pub fn offset_listed(&mut self, caller: &Caller, key: TopicPartition, listed: OffsetLookup) {
        match listed {
            OffsetLookup::End(_) => self.inner.new_readers.end_listed(key),
            OffsetLookup::Time => self.inner.new_readers.old_records_requested(key),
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
