//! Words what a history shows about the owners of a record. The broker sees assignments and commits, not processing.

use anabranch_core::group::history::{History, OwnerTrace, Term, TermEnd, TermStart};
use anabranch_core::ids::Offset;

use crate::admin::model::{OwnerResult, OwnerTerm, PartitionOwners};

/// Terms that are shown on each side of the one that answers.
const NEIGHBOURS: usize = 3;

/// The most terms that match, as after many resets.
const MATCHES_MAX: usize = 8;

const UNSEEN: &str = "It does not show consumers that connect to Kafka directly, call assign(), or have an assignor of their own.";

/// A question, with what the history has about its slot.
pub(super) struct Lookup {
    pub(super) history: History,
    pub(super) trace: OwnerTrace,
    /// The record or the key, in words.
    pub(super) subject: String,
    pub(super) offset: Option<Offset>,
    pub(super) at_ms: Option<i64>,
}

struct Finding {
    result: OwnerResult,
    text: String,
    /// Indexes of the terms that answer.
    matches: Vec<usize>,
}

impl Finding {
    fn found(matches: Vec<usize>, text: String) -> Self {
        Self {
            result: OwnerResult::Found,
            text,
            matches,
        }
    }

    fn missing(result: OwnerResult, text: String) -> Self {
        Self {
            result,
            text,
            matches: Vec::new(),
        }
    }
}

impl Lookup {
    pub(super) fn answer(&self, partition: i32) -> PartitionOwners {
        let mut by_offset = self.offset.map(|offset| self.by_offset(offset));
        let mut finding = by_offset
            .take_if(|_| self.at_ms.is_none())
            .unwrap_or_else(|| self.by_time());
        let mut shown = finding.matches.clone();
        if let Some(further) = by_offset.filter(|further| further.text != finding.text) {
            finding.text = format!("{} {}", finding.text, further.text);
            shown.extend(further.matches);
        }
        let terms = &self.trace.terms;
        let centre = finding.matches.first().copied().unwrap_or_else(|| self.nearest());
        let near = terms
            .iter()
            .enumerate()
            .filter(|(index, _)| index.abs_diff(centre) <= NEIGHBOURS || shown.contains(index));
        PartitionOwners {
            partition,
            result: finding.result,
            terms: near
                .map(|(index, term)| document(term, finding.matches.contains(&index)))
                .collect(),
            text: finding.text,
        }
    }

    /// Returns the index of the first term that begins after the time or the offset.
    fn nearest(&self) -> usize {
        let is_later = |term: &Term| match self.at_ms {
            Some(at_ms) => matches!(term.start, TermStart::At(start_ms) if start_ms > at_ms),
            None => self.offset.is_some() && term.committed > self.offset,
        };
        self.trace.terms.iter().take_while(|term| !is_later(term)).count()
    }

    fn find(&self, is_wanted: impl Fn(&Term) -> bool) -> Option<(usize, &Term)> {
        self.trace
            .terms
            .iter()
            .enumerate()
            .find(|(_, term)| is_wanted(term))
    }

    fn by_time(&self) -> Finding {
        let subject = &self.subject;
        let Some(at_ms) = self.at_ms else {
            return match self.find(|term| term.end == TermEnd::Open) {
                Some((index, term)) => {
                    Finding::found(vec![index], format!("{} has {subject} now.", name(term)))
                }
                None => self.no_owner(&format!("has {subject} now")),
            };
        };
        if self.history.begins_ms().is_none_or(|begins_ms| at_ms < begins_ms) {
            return self.before_history("that time");
        }
        match self.find(|term| term.includes(at_ms)) {
            Some((index, term)) => {
                let part = match (self.offset, term.slot) {
                    (None, _) => "",
                    (Some(_), None) => "the whole partition with ",
                    (Some(_), Some(_)) => "the slot of ",
                };
                Finding::found(
                    vec![index],
                    format!("{} had {part}{subject} at that time.", name(term)),
                )
            }
            None => self
                .in_handover(at_ms)
                .unwrap_or_else(|| self.no_owner(&format!("had {subject} at that time"))),
        }
    }

    /// Names both owners if the time lies between two terms, and the second began where the first ended.
    fn in_handover(&self, at_ms: i64) -> Option<Finding> {
        let index = self.nearest();
        let next = self.trace.terms.get(index)?;
        let former = self.trace.terms.get(index.checked_sub(1)?)?;
        let is_between = matches!(former.end, TermEnd::At(end_ms) if end_ms <= at_ms)
            && next.from.is_some()
            && next.from == former.committed
            && !self.lacks_terms();
        let text = format!(
            "At that time {} was between owners. {} had it before. {} got it next.",
            self.subject,
            name(former),
            name(next)
        );
        is_between.then(|| Finding::missing(OwnerResult::NoOwner, text))
    }

    fn by_offset(&self, offset: Offset) -> Finding {
        let subject = &self.subject;
        let mut finding = self.by_commit(offset);
        if self.trace.skipped.contains(&offset) {
            let skipped = format!(
                "The record at {subject} was skipped, so a commit does not show that it was processed."
            );
            finding.text = format!("{skipped} {}", finding.text);
        }
        finding
    }

    fn by_commit(&self, offset: Offset) -> Finding {
        let subject = &self.subject;
        let terms = &self.trace.terms;
        let first_beyond = self.find(|term| term.from.max(term.committed) > Some(offset));
        let mut matches = Vec::new();
        let mut sentences = Vec::new();
        // Without a committed offset, a member begins where its auto.offset.reset says.
        if let Some((index, term)) =
            first_beyond.filter(|(_, term)| term.from.is_none() && term.start != TermStart::BeforeHistory)
        {
            matches.push(index);
            sentences.push(format!("{} had {subject} and committed past it, unless it began after it: its first offset is not known.", name(term)));
        }
        let passing = terms
            .iter()
            .enumerate()
            .filter(|(_, term)| term.has_passed(offset));
        for (index, term) in passing.take(MATCHES_MAX) {
            let again = if first_beyond.is_some_and(|(first, _)| first < index) {
                " after a rewind"
            } else {
                ""
            };
            matches.push(index);
            sentences.push(format!(
                "{} had {subject}{again} and committed past it.",
                name(term)
            ));
        }
        if !matches.is_empty() {
            return Finding::found(matches, sentences.join(" "));
        }
        match (first_beyond, self.find(|term| term.end == TermEnd::Open)) {
            (Some((0, _)), _) if !self.lacks_terms() => {
                self.before_history(&format!("the commit of {subject}"))
            }
            (None, Some((index, term))) => Finding::found(
                vec![index],
                format!("{} has {subject} now, and has not committed past it.", name(term)),
            ),
            _ => self.no_owner(&format!("committed past {subject}")),
        }
    }

    fn lacks_terms(&self) -> bool {
        self.trace.lacks_slot || self.trace.has_deferral
    }

    fn before_history(&self, what: &str) -> Finding {
        let verb = if self.history.is_truncated() {
            "no longer reaches"
        } else {
            "does not reach"
        };
        Finding::missing(
            OwnerResult::BeforeHistory,
            format!("The history {verb} back to {what}."),
        )
    }

    fn no_owner(&self, predicate: &str) -> Finding {
        let subject = &self.subject;
        if self.trace.has_deferral && !self.trace.lacks_slot {
            let text = format!(
                "The history cannot name a member that {predicate}: it does not say which member had which key \
                 while the group deferred the backlog of this partition."
            );
            return Finding::missing(OwnerResult::UnknownSlot, text);
        }
        if !self.trace.lacks_slot {
            let text = format!("The history shows no member that {predicate}. {UNSEEN}");
            return Finding::missing(OwnerResult::NoOwner, text);
        }
        let text = match self.offset {
            Some(_) => format!(
                "The partition was split by key, and the log has no record at {subject} any more. Name its key as well."
            ),
            None => format!(
                "The partition was split with elastic.order=none or another ordering key, where {subject} has no single owner. Name an offset."
            ),
        };
        Finding::missing(OwnerResult::UnknownSlot, text)
    }
}

fn name(term: &Term) -> String {
    match &term.client {
        Some(client) => format!("Member {} ({client})", term.member),
        None => format!("Member {}", term.member),
    }
}

fn document(term: &Term, is_match: bool) -> OwnerTerm {
    OwnerTerm {
        member: term.member.clone(),
        client: term.client.clone(),
        slot: term.slot.map(anabranch_wire::slot::Slot::get),
        since_ms: match term.start {
            TermStart::At(ms) => Some(ms),
            TermStart::BeforeHistory | TermStart::Unknown => None,
        },
        until_ms: match term.end {
            TermEnd::At(ms) => Some(ms),
            TermEnd::Open | TermEnd::Unknown => None,
        },
        is_current: term.end == TermEnd::Open,
        from_offset: term.from,
        committed_offset: term.committed,
        is_match,
    }
}
