//! The coordinator's limits on a Fetch, in their order. Each [`Limiter`] can only lower a [`FetchVerdict`].
//!
//! Two limits need the response itself, so they come later: the engine ends it after a few gaps, and a quota delays it.

use std::ops::Range;

use super::Coordinator;
use crate::cursor::{Record, SliceId, SliceOffset};
use crate::elastic::delivery::may_be_paced;
use crate::elastic::failing::FetchSources;
use crate::group::elastic::{
    FetchAttempt, FetchLimit, FetchVerdict, Limiter, Screening, SearchLimit, SliceFetch,
};
use crate::group::model::TopicPartition;
use crate::group::offsets::replay::ReplayLimit;
use crate::group::step::Step;
use crate::group::{Caller, Effects, PartitionRequest, Topics};
use crate::ids::{Now, Offset};

/// How often a Fetch that waits at the beginning of a replay looks for its member's commit, in milliseconds.
const REPLAY_RETRY_MS: u64 = 100;

impl Coordinator {
    /// Returns how much each partition of a Fetch gets, and why no more, in the order of the request. A partition
    /// without a verdict is read as on Kafka. Call it before each read: it also carries out the seeks that a Fetch shows.
    pub fn fetch_verdicts(
        &mut self,
        now: Now,
        topics: &dyn Topics,
        fetch: FetchAttempt<'_>,
    ) -> (Vec<FetchVerdict>, Effects) {
        let mut step = Step::new(now, topics);
        let mut verdicts = Vec::new();
        let caller = fetch.caller;
        let may_be_paced = may_be_paced(self.model(), &self.elastic().clients, caller);
        for &(index, request) in fetch.partitions {
            let mut verdict = FetchVerdict::new(index, request);
            self.screen(&mut step, caller, &mut verdict);
            self.limit_by_search(&step, caller, &mut verdict);
            if verdict.screening == Screening::Serve
                && self
                    .elastic()
                    .awaits_suspension(self.model(), topics, caller, request)
            {
                verdict.withhold(caller, Limiter::Suspension);
            }
            if verdict.screening == Screening::Serve && !fetch.wants_large_responses {
                verdict.records_max = self.response_limit(now, topics, caller, request);
                verdict.limiter = verdict.records_max.map(|_| Limiter::SlowStart);
            }
            self.limit_replay(&step, fetch, &mut verdict);
            let is_as_on_kafka = verdict.screening == Screening::Serve
                && verdict.limiter.is_none()
                && request.offset < SliceOffset::OFFSET_END;
            let elastic = self.elastic();
            let is_watched = elastic.dead_letters.watches(request.key.0)
                || elastic
                    .failing
                    .concerns(&elastic.steering, caller.connection, request.key);
            if !is_as_on_kafka || may_be_paced || is_watched {
                verdicts.push(verdict);
            }
        }
        // The partitions before one with suspects were screened without knowing of those.
        let last = verdicts
            .iter()
            .rposition(|one| matches!(one.search, SearchLimit::Records(_)));
        for verdict in verdicts.iter_mut().take(last.unwrap_or(0)) {
            self.limit_by_search(&step, caller, verdict);
        }
        // Only now, since a seek in any partition may have changed the cursors.
        for verdict in &mut verdicts {
            self.locate(verdict);
        }
        let (model, elastic) = self.inner.parts_mut();
        let sources = FetchSources {
            model,
            topics,
            clients: &elastic.clients,
            ownership: &elastic.ownership,
            steering: &elastic.steering,
            now_ms: now.mono_ms,
        };
        elastic.failing.limit(sources, fetch, &mut verdicts);
        let traffic = &elastic.control.traffic;
        elastic.delivery.limit_queues(
            (model, &elastic.ownership),
            &step,
            fetch,
            &mut verdicts,
            |group, tp, offset| traffic.may_expire_soon(group, tp, offset),
        );
        let parts = (&*model, &elastic.clients, &elastic.ownership);
        elastic.delivery.pace(parts, &step, fetch, &mut verdicts);
        for verdict in &verdicts {
            self.report(caller, verdict);
        }
        (verdicts, step.effects)
    }

    /// Returns why the members of a group got no more records at their latest fetches, as far as the broker is the cause.
    pub fn fetch_limits(&self, now: Now, group: &str) -> Vec<FetchLimit> {
        self.elastic().fetch_limits(self.model().view(group), now.mono_ms)
    }

    /// Notes the records of a verdict that [is counted](FetchVerdict::is_counted), before the response leaves.
    pub fn records_delivered(
        &mut self,
        caller: &Caller,
        key: TopicPartition,
        slice: Option<SliceId>,
        records: &[Record],
    ) {
        if let Some(last) = records
            .last()
            .and_then(|last| SliceOffset::new(slice, last.offset))
        {
            let (model, elastic) = self.inner.parts_mut();
            elastic
                .delivery
                .paced_records_delivered(model, caller.connection, key, last, records);
        }
    }

    /// Notes a long response of an unsplit partition, from the requested offset to its end. A Java consumer shows that end
    /// only when it has worked through the response.
    pub fn log_delivered(&mut self, caller: &Caller, key: TopicPartition, offsets: Range<Offset>) {
        let steering = &mut self.inner.parts_mut().1.steering;
        steering.log_delivered(caller.connection, key, offsets);
    }

    /// Notes that a quota delays a client's next Fetch by `delay_ms`. The delay is known only with the response.
    pub fn fetch_delayed(&mut self, now: Now, caller: &Caller, delay_ms: u64) {
        let clients = &mut self.inner.parts_mut().1.clients;
        clients.throttled.note(now.mono_ms, caller, delay_ms);
    }

    fn limit_replay(&mut self, step: &Step<'_>, fetch: FetchAttempt<'_>, verdict: &mut FetchVerdict) {
        let PartitionRequest { key, offset, .. } = verdict.request;
        if verdict.screening != Screening::Serve || !(0..SliceOffset::OFFSET_END).contains(&offset) {
            return;
        }
        match self.inner.replay_limit(step, fetch.caller, key, offset) {
            Some(ReplayLimit::FirstRecord) => verdict.count_up_to(1, Limiter::Replay),
            Some(ReplayLimit::Nothing) => {
                verdict.withhold(fetch.caller, Limiter::Replay);
                verdict.retry_ms = Some(fetch.real_ms.saturating_add(REPLAY_RETRY_MS));
            }
            None => {}
        }
    }

    fn limit_by_search(&mut self, step: &Step<'_>, caller: &Caller, verdict: &mut FetchVerdict) {
        let Some(at) = verdict.position() else { return };
        let (model, elastic) = self.inner.parts_mut();
        let limit = elastic.search_limit(
            (model, step.topics),
            caller,
            verdict.request,
            at,
            step.now.mono_ms,
        );
        verdict.search = verdict.search.min(limit);
        if limit == SearchLimit::Nothing {
            verdict.withhold(caller, Limiter::FailingRecord);
            if let Some(slice) = at.slice() {
                self.slice_fetched(
                    caller.connection,
                    verdict.request.key,
                    slice,
                    verdict.request.until_ms,
                );
            }
        }
    }

    /// Finds the slice of a verdict with its bounds, and applies the limit of a search.
    fn locate(&self, verdict: &mut FetchVerdict) {
        if verdict.records_max.take_if(|records| *records == 0).is_some() {
            verdict.screening = Screening::Withhold { shows_end: false };
        }
        if let Some(at) = verdict.position().filter(|at| at.slice().is_some()) {
            let (found, limiter) = self.locate_bounded(verdict.request.key, at);
            verdict.slice = Some(found);
            if verdict.records_max != Some(verdict.room()) {
                verdict.limiter = Some(limiter);
            }
            // Only the response shows the key of a suspect.
            if limiter == Limiter::SlowRecord && verdict.room() > 0 {
                verdict.count_all();
            }
        }
        if let SearchLimit::Records(records) = verdict.search
            && verdict.room() > 0
        {
            verdict.count_up_to(records, Limiter::FailingRecord);
        }
        if let (SearchLimit::Below(end), Some(SliceFetch::Read(read))) = (verdict.search, &mut verdict.slice)
        {
            read.until = Some(end.min(read.until.unwrap_or(end)));
            verdict.limiter = Some(Limiter::FailingRecord);
        }
    }

    /// Finds where a Fetch of a slice offset reads, and what bounds that read.
    pub(super) fn locate_bounded(&self, key: TopicPartition, at: SliceOffset) -> (SliceFetch, Limiter) {
        let elastic = self.elastic();
        let (found, limiter) = elastic.delivery.locate(self.model(), &elastic.ownership, key, at);
        let has_room = matches!(found, SliceFetch::Read(_));
        match elastic.drills.hold_back(self.model(), key, found) {
            held @ SliceFetch::Full(_) if has_room => (held, Limiter::Drill),
            found => (found, limiter),
        }
    }

    /// Keeps the reason of a verdict for the operator, and notes that a member which the broker lets wait has not paused.
    fn report(&mut self, caller: &Caller, verdict: &FetchVerdict) {
        // A reader at a wrong position is no sign of the member, and a slow start skips a response only for a busy one.
        let is_waiting = matches!(verdict.screening, Screening::Withhold { .. })
            && !matches!(verdict.limiter, Some(Limiter::Position | Limiter::SlowStart));
        let steering = &mut self.inner.parts_mut().1.steering;
        steering.restricted(caller.connection, verdict.request.key, verdict.restriction());
        if (verdict.fills_queue || verdict.is_repeated)
            && let Some((ramp, part)) = steering.ramp(caller.connection, verdict.request.key)
        {
            if verdict.fills_queue {
                ramp.paced_by_queue();
            }
            if verdict.is_repeated {
                ramp.repeated(part);
            }
        }
        if is_waiting && verdict.request.offset < SliceOffset::OFFSET_END {
            steering.held_back(caller.connection, verdict.request.key);
        }
    }
}

/// Single steps of [`Coordinator::fetch_verdicts`].
impl Coordinator {
    /// Notes one partition of a Fetch, each time before it is read, and carries out a seek that it shows. Locate
    /// the offset afterwards: the cursor may have changed.
    #[cfg(test)]
    pub(crate) fn screen_fetch(
        &mut self,
        now: Now,
        topics: &dyn Topics,
        caller: &Caller,
        request: PartitionRequest,
    ) -> (Screening, Effects) {
        let mut step = Step::new(now, topics);
        let mut verdict = FetchVerdict::new(0, request);
        self.screen(&mut step, caller, &mut verdict);
        self.report(caller, &verdict);
        (verdict.screening, step.effects)
    }
}
