//! Follows one slot of one partition through a group's history. It has one owner at a time.
//!
//! An owner from before the oldest event shows in its revocation, or in the present state. A crash can lose the event of
//! the last change; that end of a term is then unknown.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_wire::slot::Slot;

use super::{Event, EventKind, Extent, History};
use crate::cursor::Pieces;
use crate::ids::{Offset, TopicId};
use crate::ordering::SlotScheme;

/// A time in which one member has owned the slot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Term {
    /// The member's id.
    pub member: String,
    /// Its client id and address, if they are known.
    pub client: Option<String>,
    /// The slot; `None` if the member had the whole partition.
    pub slot: Option<Slot>,
    /// When the term began.
    pub start: TermStart,
    /// When it ended.
    pub end: TermEnd,
    /// The slot's committed offset at the start of the term or of the history, if it is known.
    pub from: Option<Offset>,
    /// The slot's committed offset at the end, or now, if it is known.
    pub committed: Option<Offset>,
}

/// When a [`Term`] began.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TermStart {
    /// Before the oldest event.
    BeforeHistory,
    /// At so many milliseconds since 1970.
    At(i64),
    /// The event is missing.
    Unknown,
}

/// When a [`Term`] ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TermEnd {
    /// The member still owns the slot.
    Open,
    /// At so many milliseconds since 1970.
    At(i64),
    /// The event is missing.
    Unknown,
}

impl Term {
    /// Returns whether the term is known to include a time within the history.
    pub fn includes(&self, at_ms: i64) -> bool {
        let has_begun = match self.start {
            TermStart::BeforeHistory => true,
            TermStart::At(start_ms) => start_ms <= at_ms,
            TermStart::Unknown => false,
        };
        match self.end {
            TermEnd::Open => has_begun,
            TermEnd::At(end_ms) => has_begun && at_ms < end_ms,
            TermEnd::Unknown => false,
        }
    }

    /// Returns whether the committed offset is known to have passed a record during the term.
    pub fn has_passed(&self, offset: Offset) -> bool {
        self.from.is_some_and(|from| from <= offset) && self.committed > Some(offset)
    }
}

/// What a history has about one slot.
#[derive(Debug, Default)]
pub struct OwnerTrace {
    /// The owners, oldest first.
    pub terms: Vec<Term>,
    /// Whether terms are missing, because the slot was not known under the rule of a split.
    pub lacks_slot: bool,
    /// Whether terms are missing, because the group has deferred its backlog: such events name no slots.
    pub has_deferral: bool,
    /// The records of the partition that were kept from the group.
    pub skipped: BTreeSet<Offset>,
    joined: BTreeSet<String>,
}

impl History {
    /// Finds the owners of a record or a key. `present` is from [`crate::group::Coordinator::present_owners`], at the same
    /// moment as the history. `slot_of` returns the slot under a scheme, or `None` if it is not known.
    pub fn trace(
        &self,
        tp: (TopicId, i32),
        present: &[Event],
        slot_of: &dyn Fn(&SlotScheme) -> Option<Slot>,
    ) -> OwnerTrace {
        let mut trace = OwnerTrace::default();
        let mut clients = BTreeMap::new();
        for event in self.events() {
            if event.kind == EventKind::Join {
                trace.joined.insert(event.member.clone());
            }
            if matches!(event.kind, EventKind::Join | EventKind::Leave) {
                clients.insert(event.member, event.text);
            } else if let Some(term) = trace.term_in(&event, tp, slot_of) {
                trace.add(&event, term);
            }
        }
        for owner in present {
            if let Some(term) = trace.term_in(owner, tp, slot_of) {
                trace.end(term, TermEnd::Open);
            }
            clients.insert(owner.member.clone(), owner.text.clone());
        }
        for term in &mut trace.terms {
            term.client = clients.get(&term.member).cloned();
        }
        trace
    }
}

impl OwnerTrace {
    /// Returns a term that begins at an event's time and offset, or `None` if the event does not concern the slot.
    fn term_in(
        &mut self,
        event: &Event,
        tp: (TopicId, i32),
        slot_of: &dyn Fn(&SlotScheme) -> Option<Slot>,
    ) -> Option<Term> {
        let (_, extent) = event
            .partitions
            .iter()
            .find(|(partition, _)| (event.topic_id, *partition) == tp)?;
        let mut slot = None;
        let mut from_of = |scheme: &SlotScheme, pieces: &Pieces| {
            if pieces.is_empty() {
                self.has_deferral = true;
                return None;
            }
            slot = slot_of(scheme);
            self.lacks_slot |= slot.is_none();
            pieces.from_of(slot?)
        };
        let from = match extent {
            Extent::Whole(offset) => *offset,
            Extent::Slots(scheme, pieces) => Some(from_of(scheme, pieces)?),
        };
        Some(Term {
            member: event.member.clone(),
            client: None,
            slot,
            start: TermStart::At(event.at_ms),
            end: TermEnd::Unknown,
            from,
            committed: None,
        })
    }

    fn add(&mut self, event: &Event, term: Term) {
        match event.kind {
            EventKind::Assign => self.terms.push(term),
            EventKind::Revoke => self.end(term, TermEnd::At(event.at_ms)),
            EventKind::Skip => self.skipped.extend(term.from),
            EventKind::Resume => {
                if let Some(begun) = self.unended(&term) {
                    begun.from = begun.from.or(term.from);
                } else if self.terms.is_empty() {
                    self.terms.push(Term {
                        start: TermStart::BeforeHistory,
                        ..term
                    });
                }
            }
            _ => {}
        }
    }

    fn unended(&mut self, like: &Term) -> Option<&mut Term> {
        let last = self.terms.last_mut()?;
        // The slot's number changes during a term if a key gets an own slot.
        let is_alike = last.member == like.member && last.slot.is_some() == like.slot.is_some();
        (last.end == TermEnd::Unknown && is_alike).then_some(last)
    }

    /// Ends the term of a member at the offset at which `at` would begin.
    fn end(&mut self, at: Term, end: TermEnd) {
        let committed = at.from;
        if let Some(begun) = self.unended(&at) {
            begun.end = end;
            begun.committed = committed;
            return;
        }
        let start = if self.terms.is_empty() && !self.joined.contains(&at.member) {
            TermStart::BeforeHistory
        } else {
            TermStart::Unknown
        };
        self.terms.push(Term {
            start,
            end,
            from: None,
            committed,
            ..at
        });
    }
}
