//! Reads for share groups: lists the records of a part of a log, and picks single ones out of their batches.

use std::ops::{ControlFlow, Range};

use anabranch_core::ids::{LogId, Offset};
use anabranch_core::share::{LogView, Order, ScanTask, Scanned};
use anabranch_wire::batch::{BatchHeader, Gather, Room, share_batch};
use anabranch_wire::slot::SlotRule;
use bytes::Bytes;

use super::ordered_log::OrderedLog;
use super::read::unit;
use super::stretch::{Content, Opened};
use super::walk::{Halt, Way, walk};
use super::{CommittedOnly, Cost, ScanCache, Source, SourceError};

/// Stored positions depend on it, so it never changes.
const RULE: SlotRule = SlotRule::ByOffset;

/// Bytes of records that one scan looks at.
const SCAN_BYTES_MAX: usize = 2 << 20;

/// The size of the cache for one read above the last stable offset.
const UNSTABLE_CACHE_BYTES: usize = 1 << 20;

/// Records that were picked.
#[derive(Debug, Default)]
pub(crate) struct Picked {
    /// Batches with only those records, ascending.
    pub(crate) batches: Vec<Bytes>,
    pub(crate) bytes: usize,
    pub(crate) found: Vec<Offset>,
    /// A wanted record below this offset that was not found no longer exists.
    pub(crate) upto: Offset,
}

/// One log, with the isolation level of one group.
pub(crate) struct ShareReader<'a> {
    source: &'a dyn Source,
    view: &'a LogView,
    cache: &'a ScanCache,
    /// In upstream mode a batch carries the mark of its abort, so the shared cache must not keep undecided ones.
    unstable: ScanCache,
}

impl<'a> ShareReader<'a> {
    pub(crate) fn new(source: &'a dyn Source, cache: &'a ScanCache, view: &'a LogView) -> Self {
        Self {
            source,
            view,
            cache,
            unstable: ScanCache::new(UNSTABLE_CACHE_BYTES),
        }
    }

    /// Visits batches, and returns the offset below which all were visited.
    fn visit(
        &self,
        offsets: Range<Offset>,
        visit: impl FnMut(&Opened) -> ControlFlow<()>,
    ) -> Result<Offset, SourceError> {
        let (cache, upto) = if offsets.start < self.view.stable {
            (self.cache, self.view.stable)
        } else {
            (&self.unstable, self.view.end)
        };
        let way = Way {
            log: OrderedLog::new(self.view.log, self.view.ordering_key.as_ref()),
            from: offsets.start,
            end: offsets.end.min(upto),
            records_end: Offset::MAX,
            upto,
            scan_bytes_max: SCAN_BYTES_MAX,
            reader: None,
        };
        let (reached, halt) = walk(self, cache, way, &mut Cost::default(), visit)?;
        Ok(if halt == Halt::End { way.end } else { reached })
    }

    /// Returns whether a record that is not found at this offset is gone. Until a new shard owner knows a log's end, its view
    /// ends after offset 0, which may be within a batch.
    pub(crate) fn reaches(&self, offset: Offset) -> Result<bool, SourceError> {
        if (offset, self.view.start, self.view.end) == (0, 0, 1) {
            return Ok(!self.source.read(self.view.log, 0, 1, 1)?.is_empty());
        }
        Ok(offset < self.view.end)
    }

    pub(crate) fn scan(&self, task: &ScanTask) -> Result<Scanned, SourceError> {
        let mut scanned = Scanned::default();
        let mut left_out = None;
        let reached = self.visit(task.from..self.view.end, |batch| {
            let room = task.records_max - scanned.records.len();
            match &batch.content {
                Content::Records(index) => {
                    let mut unseen = index.slots(RULE).filter(|(offset, _)| *offset >= task.from);
                    scanned.records.extend(unseen.by_ref().take(room));
                    left_out = unseen.next().map(|(offset, _)| offset);
                    if let Some(key) = &self.view.ordering_key {
                        let records = index.records_from(task.from).take(room);
                        scanned.tags.extend(records.map(|record| key.tag(&record)));
                    } else if task.order == Order::Key {
                        scanned.tags.extend(index.key_tags(task.from).take(room));
                    }
                }
                Content::Unreadable(_) if room == 0 => left_out = Some(unit(batch).0),
                Content::Unreadable(_) => {
                    scanned.records.push(unit(batch));
                    scanned.tags.push(0);
                }
                Content::Control => {}
            }
            left_out.map_or(ControlFlow::Continue(()), |_| ControlFlow::Break(()))
        })?;
        scanned.upto = left_out.unwrap_or(reached);
        Ok(scanned)
    }

    /// Picks the records at the offsets `wanted`, which ascend, as far as they fit.
    pub(crate) fn pick(
        &self,
        wanted: &[Offset],
        bytes_max: usize,
        at_least_one: bool,
    ) -> Result<Picked, SourceError> {
        let (mut out, mut taken, mut bytes) = (Gather::default(), Vec::new(), 0);
        let (mut done, mut left_out) = (self.view.start, None);
        while left_out.is_none()
            && let rest @ &[next, ..] = &wanted[wanted.partition_point(|offset| *offset < done)..]
        {
            done = next + 1;
            self.visit(next..done, |batch| {
                done = batch.header.next_offset();
                let here = &rest[..rest.partition_point(|offset| *offset < done)];
                let span = next..next + here.len() as Offset;
                let is_dense = here.last() == Some(&(span.end - 1));
                let room = Room {
                    bytes_max: bytes_max.saturating_sub(bytes),
                    at_least_one: at_least_one && taken.is_empty(),
                    ..Room::ALL
                };
                match &batch.content {
                    Content::Records(index) => {
                        let selection = index.select_by(
                            RULE,
                            &room,
                            |_, offset| {
                                if is_dense {
                                    span.contains(&offset)
                                } else {
                                    here.binary_search(&offset).is_ok()
                                }
                            },
                            &mut taken,
                        );
                        index.write(&selection, 0, &mut out);
                        bytes += selection.bytes();
                        left_out = selection.next();
                    }
                    Content::Unreadable(_) if room.at_least_one || batch.stored.len() <= room.bytes_max => {
                        share_batch(&batch.stored, 0, &mut out);
                        bytes += batch.stored.len();
                        taken.push(unit(batch));
                    }
                    Content::Unreadable(_) => left_out = Some(next),
                    Content::Control => {}
                }
                ControlFlow::Break(())
            })?;
        }
        self.cache.note(Cost {
            delivered: bytes as u64,
            ..Cost::default()
        });
        Ok(Picked {
            batches: out.into_pieces(),
            bytes,
            found: taken.iter().map(|(offset, _)| *offset).collect(),
            upto: left_out.unwrap_or(Offset::MAX),
        })
    }
}

impl Source for ShareReader<'_> {
    fn read(
        &self,
        log: LogId,
        from: Offset,
        upto: Offset,
        bytes_max: usize,
    ) -> Result<Vec<Bytes>, SourceError> {
        self.source.read(log, from, upto, bytes_max)
    }

    fn bytes_between(&self, log: LogId, from: Offset, upto: Offset) -> u64 {
        self.source.bytes_between(log, from, upto)
    }

    fn may_wait(&self) -> bool {
        self.source.may_wait()
    }

    fn is_aborted(&self, header: &BatchHeader) -> bool {
        self.view
            .aborted
            .as_ref()
            .is_some_and(|aborted| CommittedOnly(self.source, aborted).is_aborted(header))
    }
}
