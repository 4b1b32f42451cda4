//! The part of a Fetch that reads slices.
//!
//! An answer is made of what was read without the lock, and leaves only if the slice is still what it was: then its
//! records are noted as handed out ([`Engine::reserve`]). What was searched in vain is noted as well, so that the next look
//! begins behind it ([`Engine::note_searches`]).

use std::ops::Range;
use std::sync::Arc;

use anabranch_core::cursor::{ReadPlan, Record, SliceOffset};
use anabranch_core::group::elastic::{BarrierSearch, DeletedRecords, SplitRevision};
use anabranch_core::group::{Caller, Connection, SliceFetch, SliceRead};
use anabranch_core::ids::{Now, Offset, TopicId};
use anabranch_core::limits::{SLICE_ANSWER_BYTES_MAX, SLICE_SCAN_BYTES_MAX};
use anabranch_core::log::{FetchBounds, Log};
use anabranch_core::node::Node;
use anabranch_core::ordering::Barrier;
use anabranch_wire::ErrorCode;

use crate::fetch::{Batches, FetchError, Look, Read, Reads, Seen, Source};
use crate::isolation::Stability;
use crate::journal::Appender;
pub use crate::outside_reader::renumbered;
use crate::slices::{
    CommittedOnly, FromDisk, InMemory, ReadLimits, ScanCache, SliceQuery, SourceError, Stop, read_slice,
    search_unread,
};
use crate::{Engine, Outcome};

/// Which records of a partition are asked for.
#[derive(Clone, Debug)]
pub enum Part {
    /// All.
    Whole,
    /// Those of a slice.
    Slice(Arc<SliceSeen>),
    /// Those of a slice, when its member has committed some of what it has. It waits as for a log without new records.
    Later(Arc<SliceSeen>),
    /// None: the slice was another member's, or is over. Whoever asks waits as for a log without new records.
    Nothing,
    /// Only [`Seen::records_max`] from the requested log offset of this partition, which are reported to the coordinator.
    First((TopicId, i32)),
    /// All from this offset on, for a reader outside the group; see `Screening::WholeLog`.
    WholeFrom(SliceOffset),
}

/// One look at a slice.
#[derive(Clone, Debug)]
pub struct SliceSeen {
    group: String,
    pub(crate) key: (TopicId, i32),
    pub(crate) plan: ReadPlan,
    /// Most records that the member is to be handed at once.
    records_max: usize,
    /// Where this answer ends at the latest, if not where the slice does.
    pub(crate) until: Option<Offset>,
    search: Option<BarrierSearch>,
    /// The offsets of that search which exist and have yet to be read. No record is delivered before that.
    unread: Option<Range<Offset>>,
    /// Where the records ended that could be read.
    log_end: Offset,
    deleted: DeletedRecords,
    revision: SplitRevision,
}

/// Records of a slice that were read.
#[derive(Debug)]
pub struct OfSlice {
    pub(crate) records: Vec<Record>,
    /// The offset behind the last batch.
    end: Offset,
    /// No record lies between `end` and here.
    scanned_to: Offset,
    stop: Stop,
    barrier: Option<Barrier>,
    passed: Option<Barrier>,
    log_bytes: usize,
    /// The read has ended in [`SliceSeen::unread`], so it says nothing about the slice's own records.
    is_search: bool,
}

impl OfSlice {
    /// Returns whether the records need not wait for `fetch.min.bytes`: the broker has cut the response short, or
    /// the partition has that many bytes, so that Kafka would respond too.
    pub(crate) fn is_enough(&self, bytes_min: usize) -> bool {
        !self.records.is_empty() && (self.stop != Stop::Exhausted || self.log_bytes >= bytes_min)
    }
}

impl PartialEq for Part {
    /// Whether another look would read the same.
    fn eq(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Whole, Self::Whole) | (Self::Nothing, Self::Nothing) => true,
            (Self::Slice(a), Self::Slice(b)) => {
                a.is_same(&b.plan)
                    && a.plan.scan_from == b.plan.scan_from
                    && a.plan.sieve.check() == b.plan.sieve.check()
                    && a.unread == b.unread
                    && (a.until, a.deleted) == (b.until, b.deleted)
            }
            (Self::First(a), Self::First(b)) => a == b,
            (Self::WholeFrom(a), Self::WholeFrom(b)) => a == b,
            (Self::Later(a), Self::Later(b)) => a.is_same(&b.plan),
            _ => false,
        }
    }
}

impl Eq for Part {}

/// Looks at the slice that an offset names. It is located now unless a verdict has `found` it.
pub(crate) fn see_slice(
    node: &Node,
    log: &Log,
    key: (TopicId, i32),
    at: SliceOffset,
    found: Option<SliceFetch>,
) -> Result<Seen, ErrorCode> {
    let bounds = FetchBounds {
        start: log.start(),
        // A slice ends at the last stable offset, whatever its member asks for.
        high_watermark: log.last_stable_offset(),
    };
    let seen = |mut read: Box<SliceRead>| {
        let sieve = read.plan.sieve;
        let check = node
            .groups()
            .key_check(&node.partitions(), &read.group, key.0, sieve.scheme());
        read.plan.sieve = sieve.with_check(check);
        let unread = read.search.as_ref().map(|search| {
            search.unread.start.max(bounds.start)..search.unread.end.min(bounds.high_watermark)
        });
        Arc::new(SliceSeen {
            deleted: node.groups().deleted_in_slice(key, at, &read, bounds.start),
            group: read.group,
            key,
            plan: read.plan,
            records_max: read.records_max,
            until: read.until,
            search: read.search,
            unread: unread.filter(|unread| !unread.is_empty()),
            log_end: bounds.high_watermark,
            revision: read.revision,
        })
    };
    let found = found.unwrap_or_else(|| node.groups().locate_slice(key, at));
    let shows_end = node
        .groups()
        .slice_shows_end(key, at, &found, bounds.high_watermark);
    let part = match found {
        SliceFetch::Unknown => return Err(ErrorCode::OffsetOutOfRange),
        SliceFetch::Silent => Part::Nothing,
        SliceFetch::Read(read) => Part::Slice(seen(read)),
        SliceFetch::Full(read) => match seen(read) {
            slice if slice.deleted == DeletedRecords::Unread => Part::Slice(slice),
            slice => Part::Later(slice),
        },
    };
    Ok(Seen {
        log: log.id(),
        bounds,
        part,
        shows_end,
        stability: Stability::of(log),
        records_max: None,
    })
}

/// Returns whether an earlier look has found a slice read to its end, and neither its log nor its split has changed since.
pub(crate) fn is_still_idle(node: &Node, seen: &Seen) -> bool {
    let Part::Slice(slice) = &seen.part else {
        return false;
    };
    let FetchBounds {
        start,
        high_watermark,
    } = seen.bounds;
    slice.is_at_end(high_watermark)
        && node
            .log(seen.log)
            .is_some_and(|log| log.start() == start && log.last_stable_offset() == high_watermark)
        && node.groups().split_revision(&slice.group, slice.key) == Some(slice.revision)
}

impl SliceSeen {
    fn is_same(&self, plan: &ReadPlan) -> bool {
        self.plan.chain == plan.chain
            && self.plan.slice == plan.slice
            && self.plan.from == plan.from
            && self.plan.sieve.to() == plan.sieve.to()
            && self.plan.sieve.scheme().own_slots() == plan.sieve.scheme().own_slots()
    }

    /// Whether nothing of the slice can be there to be read.
    pub(crate) fn is_at_end(&self, high_watermark: Offset) -> bool {
        self.deleted != DeletedRecords::Unread
            && self.unread.is_none()
            && self.plan.next.is_none()
            && self.plan.scan_from >= high_watermark
    }

    /// Reads it; `None` if the disk is needed and must not be used.
    pub(crate) fn read(
        &self,
        from: Batches<'_>,
        scans: &ScanCache,
        (seen, bytes_max): (&Seen, usize),
    ) -> Option<Result<Read, FetchError>> {
        let (log, bounds) = (seen.log, seen.bounds);
        // Not an error of the look: the connection must be known to fetch this slice when its client asks ListOffsets.
        if self.deleted == DeletedRecords::Unread {
            return Some(Err(FetchError::Refused(ErrorCode::OffsetOutOfRange)));
        }
        let id = SliceOffset::new(Some(self.plan.slice), 0).map_or(0, SliceOffset::to_wire);
        if let Some(unread) = &self.unread {
            let query = SliceQuery {
                log,
                id_bits: id,
                sieve: &self.plan.sieve.up_to(Some(unread.end)),
                from: unread.start,
                upto: bounds.high_watermark,
            };
            let search = with_source(from, seen, |source| search_unread(source, scans, &query));
            if !search
                .as_ref()
                .is_ok_and(|search| search.scanned_to >= unread.end)
            {
                let mut read = into_read(search, from)?;
                if let Ok(Read {
                    of_slice: Some(of_slice),
                    ..
                }) = &mut read
                {
                    of_slice.is_search = true;
                }
                return Some(read);
            }
        }
        let shorter = self.until.map(|until| self.plan.sieve.up_to(Some(until)));
        let query = SliceQuery {
            log,
            id_bits: id,
            sieve: shorter.as_ref().unwrap_or(&self.plan.sieve),
            from: self.plan.scan_from.max(bounds.start),
            upto: bounds.high_watermark,
        };
        let limits = ReadLimits {
            bytes_max: bytes_max.min(SLICE_ANSWER_BYTES_MAX),
            records_max: self.records_max.min(seen.records_max.unwrap_or(usize::MAX)),
            scan_bytes_max: SLICE_SCAN_BYTES_MAX,
        };
        into_read(read_from(from, scans, seen, &query, &limits), from)
    }
}

/// Reads the committed records of a query.
pub(crate) fn read_from(
    from: Batches<'_>,
    scans: &ScanCache,
    seen: &Seen,
    query: &SliceQuery<'_>,
    limits: &ReadLimits,
) -> Result<crate::slices::SliceRead, SourceError> {
    with_source(from, seen, |source| read_slice(source, scans, query, limits))
}

/// Runs a read on the committed records of a partition.
fn with_source<T>(from: Batches<'_>, seen: &Seen, read: impl FnOnce(&dyn crate::slices::Source) -> T) -> T {
    let aborted = &seen.stability.aborted;
    match from {
        Batches::Stored(store, Source::Memory) => read(&CommittedOnly(InMemory(store), aborted)),
        Batches::Stored(store, Source::Disk) => read(&CommittedOnly(FromDisk(store), aborted)),
        Batches::Cached(cache) => read(cache),
    }
}

/// Converts the result of [`read_slice`]. Returns `None` if the disk is needed and must not be used.
pub(crate) fn into_read(
    read: Result<crate::slices::SliceRead, SourceError>,
    from: Batches<'_>,
) -> Option<Result<Read, FetchError>> {
    let read = match read {
        Ok(read) => read,
        Err(SourceError::NeedsDisk) if !from.may_wait() => return None,
        Err(error) => return Some(Err(FetchError::Slice(error))),
    };
    if !from.may_wait() && read.records.is_empty() && read.stop == Stop::NeedsDisk {
        return None;
    }
    let record = |(offset, slot)| Record { offset, slot };
    let of_slice = OfSlice {
        records: read.records.into_iter().map(record).collect(),
        end: read.end,
        scanned_to: read.scanned_to,
        stop: read.stop,
        barrier: read.barrier,
        passed: read.passed,
        log_bytes: read.log_bytes,
        is_search: false,
    };
    Some(Ok(Read {
        batches: read.batches,
        of_slice: Some(of_slice),
    }))
}

/// The bounds of a partition in the number space of the offset that was asked for.
///
/// A response with records has the end of the log in the space of their slice. An empty one has the requested offset
/// as its high watermark only if [`Seen::shows_end`]: clients take that for the end of the partition.
pub fn bounds_seen(seen: &Seen, asked: Offset, is_empty: bool) -> FetchBounds {
    let slice = match &seen.part {
        Part::Whole | Part::First(_) => return seen.bounds,
        Part::WholeFrom(_) => {
            return FetchBounds {
                start: seen.bounds.start.saturating_add(seen.part.id_bits()),
                high_watermark: seen.bounds.high_watermark.saturating_add(seen.part.id_bits()),
            };
        }
        Part::Slice(slice) if !is_empty => Some(slice.plan.slice),
        Part::Slice(_) | Part::Later(_) | Part::Nothing => {
            SliceOffset::from_wire(asked).and_then(SliceOffset::slice)
        }
    };
    let shifted = |offset| SliceOffset::new(slice, offset).map_or(asked, SliceOffset::to_wire);
    let end = shifted(seen.bounds.high_watermark);
    FetchBounds {
        start: shifted(seen.bounds.start).min(asked),
        high_watermark: match (is_empty, seen.shows_end) {
            (false, _) => end,
            (true, true) => asked,
            // The member that got the last record of the log must not see the end before the others either.
            (true, false) => end.max(asked.saturating_add(1)),
        },
    }
}

impl<J: Appender> Engine<J> {
    /// Notes which whole partitions are fetched on a connection. Returns whether it has last fetched a slice of one.
    pub(crate) fn returns_from_slice(&mut self, connection: Connection, look: &Look) -> bool {
        if !self.node.groups().has_fetched_slices(connection) {
            return false;
        }
        let mut returns = false;
        for seen in look.iter().flatten().filter(|seen| seen.part == Part::Whole) {
            if let Some(key) = self.node.log(seen.log).map(|log| (log.topic(), log.partition())) {
                returns |= self.node.groups_mut().0.whole_fetched(connection, key);
            }
        }
        returns
    }

    /// Notes which slices are fetched on a connection, by a request that waits so many milliseconds if it finds nothing; see
    /// [`Coordinator::slice_fetched`].
    ///
    /// [`Coordinator::slice_fetched`]: anabranch_core::group::Coordinator::slice_fetched
    pub fn slices_fetched<'a>(
        &mut self,
        now: Now,
        connection: Connection,
        partitions: impl Iterator<Item = &'a Seen>,
        wait_ms: u64,
    ) {
        let until_ms = now.mono_ms.saturating_add(wait_ms);
        for seen in partitions {
            if let Part::Slice(slice) | Part::Later(slice) = &seen.part {
                let groups = self.node.groups_mut().0;
                groups.slice_fetched(connection, slice.key, slice.plan.slice, until_ms);
            }
        }
    }

    /// Notes that a quota keeps a client from fetching for `delay_ms`. Its member has neither paused nor stalled.
    pub fn fetch_throttled(&mut self, now: Now, caller: &Caller, look: &Look, delay_ms: u64) {
        self.slices_fetched(now, caller.connection, look.iter().flatten(), delay_ms);
        self.node.groups_mut().0.fetch_delayed(now, caller, delay_ms);
    }

    /// Notes what was searched in vain. Says whether looking again at once may find more: a slice was over, or a search
    /// ended because of its budget, or of a portion whose records were deleted.
    pub fn note_searches(&mut self, now: Now, look: &Look, reads: &Reads) -> bool {
        for seen in look.iter().flatten() {
            self.note_position(now, seen);
        }
        let mut is_open = false;
        for (slice, read) in slices(look, reads) {
            let (groups, topics) = self.node.groups_mut();
            if let Some(search) = &slice.search {
                let end = read
                    .scanned_to
                    .min(slice.plan.sieve.records_end())
                    .min(slice.log_end);
                groups.note_barrier_free(&slice.group, slice.key, search, end);
            }
            if !read.records.is_empty() {
                continue;
            }
            if !read.is_search {
                groups.note_searched(
                    now,
                    &topics,
                    &slice.group,
                    slice.key,
                    &slice.plan,
                    read.scanned_to,
                );
            }
            if let Some(barrier) = &read.barrier {
                groups.barrier_reached(now, &slice.group, slice.key, slice.plan.chain, barrier);
            }
            let is_over = slice.plan.next.is_some() && read.scanned_to >= slice.plan.sieve.to();
            let was_cut = !read.is_search && slice.until.is_some_and(|until| read.scanned_to >= until);
            is_open |= is_over || was_cut || matches!(read.stop, Stop::Budget | Stop::NeedsDisk);
        }
        is_open
    }

    /// Notes what the requested offset alone says: that a member skips deleted records, or is at the end of its slice,
    /// where nothing is searched.
    fn note_position(&mut self, now: Now, seen: &Seen) {
        let (Part::Slice(slice) | Part::Later(slice)) = &seen.part else {
            return;
        };
        let (groups, topics) = self.node.groups_mut();
        if slice.deleted == DeletedRecords::Skipped {
            groups.note_deleted_skipped(now, &topics, &slice.group, slice.key, slice.plan.chain);
        } else if slice.deleted == DeletedRecords::Unread {
            groups.note_deleted_unread(now, &topics, &slice.group, slice.key, &slice.plan);
        }
        let end = seen.bounds.high_watermark;
        if slice.is_at_end(end) && slice.plan.scan_from == end {
            groups.note_searched(now, &topics, &slice.group, slice.key, &slice.plan, end);
        }
    }

    /// Reserves the records of slices for an answer that is about to leave. `None` if some slice is not what it was when it
    /// was read: nothing is reserved then, and the fetch looks again. Else the entry that the answer waits for, and what is
    /// to be passed on.
    pub fn reserve(&mut self, now: Now, look: &Look, reads: &Reads) -> Option<Outcome> {
        let is_fresh = |(slice, read): (&SliceSeen, &OfSlice)| {
            let at = SliceOffset::new(Some(slice.plan.slice), slice.plan.from);
            let found = at.map(|at| self.node.groups().locate_slice(slice.key, at));
            match found {
                // A slice that is read again loses the slots that have moved since, and keeps its bounds.
                Some(SliceFetch::Read(found)) => {
                    let is_kept = |record: &Record| found.plan.sieve.keeps(record.slot, record.offset);
                    slice.is_same(&found.plan) && read.records.iter().all(is_kept)
                }
                _ => read.records.is_empty(),
            }
        };
        if !slices(look, reads).all(is_fresh) {
            return None;
        }
        let mut all = Outcome::nothing(self.node.state_lsn());
        let with_records = || slices(look, reads).filter(|(_, read)| !read.records.is_empty());
        for (slice, read) in with_records() {
            let (groups, topics) = self.node.groups_mut();
            let handed = (read.records.as_slice(), read.end);
            let (reserved, effects) =
                groups.reserve_slice(now, &topics, &slice.group, slice.key, &slice.plan, handed);
            debug_assert!(
                reserved.is_ok_and(|reserved| reserved.end == read.end.min(slice.plan.sieve.to())),
                "it was fresh"
            );
            if let Some(span) = &read.passed {
                groups.barriers_delivered(now, &topics, &slice.group, slice.key, slice.plan.slice, span);
            }
            all.absorb(self.settle(effects));
            self.split_topics
                .delivered(&slice.group, slice.key, &slice.plan.sieve, &read.records);
        }
        // Not before: a request may name a partition twice.
        for (slice, _) in with_records() {
            let (groups, topics) = self.node.groups_mut();
            if let Some(effects) =
                groups.refresh_fenced(now, &topics, &slice.group, slice.key, slice.plan.chain)
            {
                all.absorb(self.settle(effects));
            }
        }
        all.after = all.after.max(self.node.state_lsn());
        Some(all)
    }
}

/// The slices among what was read.
fn slices<'a>(look: &'a Look, reads: &'a Reads) -> impl Iterator<Item = (&'a SliceSeen, &'a OfSlice)> + 'a {
    look.iter().zip(reads).filter_map(|(seen, read)| {
        let (Ok(seen), Ok(read)) = (seen, read) else {
            return None;
        };
        let Part::Slice(slice) = &seen.part else {
            return None;
        };
        Some((slice.as_ref(), read.of_slice.as_ref()?))
    })
}
