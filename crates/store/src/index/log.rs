//! The index of one log.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use anabranch_ids::Offset;

use super::{Run, Span};
use crate::format::footer::Summary;
use crate::layout::CleanName;
use crate::segment::Segment;

/// A clean file in the index.
#[derive(Clone, Debug)]
pub(crate) struct CleanEntry {
    pub(crate) name: CleanName,
    pub(crate) segment: Arc<Segment>,
    /// `None` if no batch of its range has survived.
    pub(crate) span: Option<Span>,
}

impl CleanEntry {
    pub(crate) fn new(name: CleanName, segment: Segment, summaries: &[Summary]) -> Self {
        let segment = Arc::new(segment);
        let span = summaries.first().map(|summary| Span {
            segment: Arc::clone(&segment),
            summary: *summary,
        });
        CleanEntry { name, segment, span }
    }
}

/// Where a log's batches are: clean files first, then sealed spans, then runs of the active segment, all in offset order.
#[derive(Debug, Default)]
pub(crate) struct LogIndex {
    /// Offsets below are dead.
    pub(crate) start: Offset,
    /// The operator has accepted that offsets of this log are lost: a reader gets the next batch that exists.
    pub(crate) skips_holes: bool,
    /// Offsets below are read from clean files, and are dead in the shared log. It may be in the middle of a run.
    pub(crate) clean_point: Offset,
    pub(crate) clean: Vec<CleanEntry>,
    pub(crate) spans: VecDeque<Span>,
    pub(crate) active: Vec<Run>,
}

/// Where an offset is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Place {
    /// In the span with this number, or at its start if the offset lies below the log's start.
    Span(usize),
    /// In the active segment's run with this number, likewise.
    Active(usize),
    /// Nowhere, although the log goes on with this offset.
    Hole(Offset),
    /// Behind the last batch.
    End,
}

impl LogIndex {
    /// Returns the offset below which the shared log holds nothing live of this log.
    pub(crate) fn floor(&self) -> Offset {
        self.start.max(self.clean_point)
    }

    /// Iterates over the clean files that hold batches.
    pub(crate) fn clean_spans(&self) -> impl Iterator<Item = &Span> + Clone {
        self.clean.iter().filter_map(|file| file.span.as_ref())
    }

    /// Finds the first batch in the shared log whose last offset is at or behind `offset`.
    pub(crate) fn place(&self, offset: Offset) -> Place {
        let span = self
            .spans
            .partition_point(|span| span.summary.last_offset < offset);
        if let Some(found) = self.spans.get(span) {
            return self.checked(offset, found.summary.first_offset, Place::Span(span));
        }
        let run = self.active.partition_point(|run| run.last_offset < offset);
        match self.active.get(run) {
            Some(found) => self.checked(offset, found.base_offset, Place::Active(run)),
            None => Place::End,
        }
    }

    fn checked(&self, offset: Offset, found: Offset, place: Place) -> Place {
        // What lies below the start may be gone; a reader who asks for it is served from the first batch there is.
        if found > offset.max(self.floor()) && !self.skips_holes {
            Place::Hole(found)
        } else {
            place
        }
    }

    /// Adds a span where its offsets belong.
    pub(super) fn insert_span(&mut self, span: Span) {
        let at = self
            .spans
            .partition_point(|other| other.summary.first_offset < span.summary.first_offset);
        self.spans.insert(at, span);
    }

    /// Moves the start forward and forgets what is below it. Returns the clean files that are dead now.
    pub(super) fn set_start(&mut self, start: Offset) -> Vec<CleanEntry> {
        self.start = self.start.max(start);
        self.forget_dead_spans();
        let dead = self.clean.partition_point(|file| file.name.to <= self.start);
        self.clean.drain(..dead).collect()
    }

    /// Adds a clean file, and returns those that it replaces.
    pub(crate) fn add_clean(&mut self, file: CleanEntry) -> Vec<CleanEntry> {
        let name = file.name;
        let replaced = self
            .clean
            .extract_if(.., |old| name.replaces(&old.name))
            .collect();
        let at = self.clean.partition_point(|other| other.name < name);
        self.clean.insert(at, file);
        self.set_clean_point(name.to);
        replaced
    }

    /// Moves the clean point forward.
    pub(crate) fn set_clean_point(&mut self, offset: Offset) {
        self.clean_point = self.clean_point.max(offset);
        self.forget_dead_spans();
    }

    /// Forgets the spans below the floor, taking their bytes off their segments' live ones.
    fn forget_dead_spans(&mut self) {
        let floor = self.floor();
        while let Some(span) = self.spans.front().filter(|span| span.summary.last_offset < floor) {
            span.segment
                .live_bytes
                .fetch_sub(span.summary.bytes, Ordering::Relaxed);
            span.segment.set_leftovers(true);
            self.spans.pop_front();
        }
    }
}
