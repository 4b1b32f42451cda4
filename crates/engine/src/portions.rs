//! Responses whose records a rate limit, a handover or the search for a failing record must know of.

use std::ops::Range;

use anabranch_core::cursor::SliceOffset;
use anabranch_core::group::Caller;
use anabranch_core::group::elastic::{Delivered, Sent};
use anabranch_core::ids::{LogId, Now, Offset, TopicId};
use anabranch_wire::batch::BatchIter;

use crate::Engine;
use crate::fetch::{Fetch, Look, Reads};
use crate::journal::Appender;
use crate::share::{first_key, redriven_for};
use crate::slice_fetch::Part;

/// A response is long if it spans more offsets than one default poll of a Java consumer takes. Reporting shorter ones
/// would cost every reader at the end of a log another turn at the lock.
const SHORT_RESPONSE_OFFSETS_MAX: Offset = 500;

/// Returns the long responses of unsplit partitions, each from its requested offset to its end. Call it without the lock.
pub(crate) fn long_responses(fetch: &Fetch, look: &Look, reads: &Reads) -> Vec<(LogId, Range<Offset>)> {
    let each = fetch
        .wants()
        .zip(look)
        .zip(reads)
        .filter_map(|((want, seen), read)| {
            let is_long = |end: Offset| end.saturating_sub(want.offset) > SHORT_RESPONSE_OFFSETS_MAX;
            let seen = seen
                .as_ref()
                .ok()
                .filter(|seen| seen.part == Part::Whole && is_long(seen.end()))?;
            let (_, last) = BatchIter::new(read.as_ref().ok()?.batches.last()?)
                .map_while(Result::ok)
                .last()?;
            let end = last.last_offset().saturating_add(1);
            is_long(end).then_some((seen.log, want.offset..end))
        });
    each.collect()
}

/// An unsplit partition that is read without a limit, perhaps by a member whose failures are watched.
#[derive(Debug)]
pub(crate) struct Watched {
    at: usize,
    key: (TopicId, i32),
    offsets: Option<Range<Offset>>,
}

impl Watched {
    /// Finds the records of the response, and returns whether it has any. Call it without the lock.
    pub(crate) fn inspect(&mut self, look: &Look, reads: &Reads) -> bool {
        if let (Some(Ok(seen)), Some(Ok(read))) = (look.get(self.at), reads.get(self.at)) {
            self.offsets = seen.stability.visible_offsets(&read.batches);
        }
        self.offsets.is_some()
    }
}

impl<J: Appender> Engine<J> {
    /// Returns the partitions of a look that [`Self::note_watched`] needs.
    pub(crate) fn watched(&self, look: &Look) -> Vec<Watched> {
        let groups = self.node.groups();
        if !groups.watches_any_deliveries() {
            return Vec::new();
        }
        let each = look.iter().enumerate().filter_map(|(at, seen)| {
            let log = self
                .node
                .log(seen.as_ref().ok().filter(|seen| seen.part == Part::Whole)?.log)?;
            let key = (log.topic(), log.partition());
            groups.watches_deliveries(key.0).then_some(Watched {
                at,
                key,
                offsets: None,
            })
        });
        each.collect()
    }

    /// Reports the records of an unlimited response that is about to leave.
    pub(crate) fn note_watched(&mut self, now: Now, caller: &Caller, watched: &[Watched]) {
        for one in watched {
            if let Some(offsets) = one.offsets.clone()
                && let Some(at) = SliceOffset::new(None, offsets.start)
            {
                let (groups, topics) = self.node.groups_mut();
                groups.search_delivered(now, &topics, caller, one.key, at, &Sent::Offsets(offsets));
            }
        }
    }

    /// Reports the result of [`long_responses`].
    pub(crate) fn note_long_responses(&mut self, caller: &Caller, responses: &[(LogId, Range<Offset>)]) {
        for (log, offsets) in responses {
            if let Some(key) = self.node.log(*log).map(|log| (log.topic(), log.partition())) {
                self.node
                    .groups_mut()
                    .0
                    .log_delivered(caller, key, offsets.clone());
            }
        }
    }

    /// Reports the records of a limited response that is about to leave.
    pub(crate) fn note_portions(&mut self, now: Now, caller: &Caller, look: &Look, reads: &Reads) {
        for pair in look.iter().zip(reads) {
            let (Ok(seen), Ok(read)) = pair else { continue };
            let (key, slice) = match &seen.part {
                Part::First(key) => (*key, None),
                Part::Slice(slice) if seen.records_max.is_some() => (slice.key, Some(slice.plan.slice)),
                _ => continue,
            };
            let batches = &read.batches;
            if let Some(read) = &read.of_slice
                && let Some(at) = read
                    .records
                    .first()
                    .and_then(|first| SliceOffset::new(slice, first.offset))
            {
                let (groups, topics) = self.node.groups_mut();
                groups.records_delivered(caller, key, slice, &read.records);
                groups.search_delivered(now, &topics, caller, key, at, &Sent::Records(&read.records));
                let delivered = Delivered {
                    key,
                    first: at,
                    records: &read.records,
                    first_key: &|scheme| first_key(batches, scheme),
                };
                groups.portion_delivered(now, &topics, caller, &delivered);
                if let [only] = read.records[..] {
                    groups.suspect_delivered(key, only.offset, &|| redriven_for(batches));
                }
            }
        }
    }
}
