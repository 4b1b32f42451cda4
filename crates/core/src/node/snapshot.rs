//! Takes a snapshot: at once, or in portions between which the node goes on. The bytes are the same.

use super::Node;
use super::logs::{self, LogsCapture};
use super::recovery::{COMPACTION_PART, RESTORED_PART, SHARE_PART, TRANSACTIONS_PART, VERSION};
use crate::capture::{Capture, Piece};
use crate::codec::Encoder;
use crate::compaction::Compaction;
use crate::group::model::GroupsDraft;
use crate::meta::{Command, Resource, Topic};

/// A snapshot in pieces. Putting them together, and encoding the aborted ranges, of which there can be millions, is left for
/// outside the owner's lock.
#[derive(Debug)]
pub struct SnapshotDraft {
    rest: Rest,
    logs: LogsCapture,
    groups: GroupsDraft,
}

/// All of a draft but logs and groups.
#[derive(Debug)]
pub(super) struct Rest {
    before_topics: Vec<u8>,
    topics: Capture<String>,
    after_topics: Vec<u8>,
    has_transactional_ids: bool,
    transactional_ids: Vec<u8>,
    /// The parts after that of the transactions.
    tail: Vec<u8>,
}

fn topic_piece(topic: &Topic) -> Piece<()> {
    Piece::of(|e| topic.put(e))
}

impl SnapshotDraft {
    /// Returns the bytes of [`Node::snapshot`] at the moment when the draft was begun.
    pub fn finish(self) -> Vec<u8> {
        let Self { rest, logs, groups } = self;
        let mut e = Encoder::new();
        e.uvar(VERSION);
        e.section(|e| {
            e.raw(&rest.before_topics);
            rest.topics.put(e);
            e.raw(&rest.after_topics);
        });
        let mut with_transactions = Vec::new();
        e.section(|e| with_transactions.extend(logs.put(e).into_iter().flatten()));
        e.bytes(&groups.finish());
        if rest.has_transactional_ids || !with_transactions.is_empty() {
            e.u8(TRANSACTIONS_PART);
            e.section(|e| {
                e.raw(&rest.transactional_ids);
                e.list(&with_transactions, |e, log| log.put(e));
            });
        }
        e.raw(&rest.tail);
        e.into_bytes()
    }
}

impl Node {
    /// The whole node, to be written by the store at the LSN of the last entry.
    pub fn snapshot(&self) -> Vec<u8> {
        self.snapshot_draft().finish()
    }

    /// Does the part of [`Self::snapshot`] that needs the node.
    pub fn snapshot_draft(&self) -> SnapshotDraft {
        let (mut rest, mut logs, mut work) = (self.begin_rest(), LogsCapture::default(), usize::MAX);
        let topics = self.state.topics_by_name();
        rest.topics
            .advance(topics, &mut work, |_, topic| topic_piece(topic));
        logs.advance(&self.logs, &mut work, |_, log| logs::piece(log));
        let groups = self.groups.model().draft();
        SnapshotDraft { rest, logs, groups }
    }

    /// Begins a snapshot of the node as it is now, which [`Self::continue_snapshot`] takes. One that was begun before is dropped.
    pub fn begin_snapshot(&mut self) {
        self.drafting = Some(Box::new(self.begin_rest()));
        self.logs.capture = Some(LogsCapture::default());
        self.groups.model_mut().begin_draft();
    }

    /// Encodes about `work` more topics, logs or groups, fewer if they are large. Returns the draft once it is complete.
    ///
    /// # Panics
    /// If no snapshot is begun.
    pub fn continue_snapshot(&mut self, work: usize) -> Option<SnapshotDraft> {
        let rest = self.drafting.as_mut().expect("a snapshot is begun");
        let (topics, work) = (self.state.topics_by_name(), &mut work.max(1));
        if !(rest.topics.advance(topics, work, |_, topic| topic_piece(topic))
            && self.logs.advance_capture(work))
        {
            return None;
        }
        Some(SnapshotDraft {
            groups: self.groups.model_mut().continue_draft(work)?,
            logs: self.logs.capture.take()?,
            rest: *self.drafting.take()?,
        })
    }

    /// Keeps the topic that a command is about to change for the snapshot in progress.
    pub(super) fn capture_topic(&mut self, command: &Command) {
        let Some(rest) = &mut self.drafting else {
            return;
        };
        let name = match command {
            Command::CreateTopic { name, .. }
            | Command::SetConfigs {
                resource: Resource::Topic(name),
                ..
            } => Some(name),
            Command::DeleteTopic { id, .. } | Command::CreatePartitions { id, .. } => {
                self.state.topic_by_id(*id).map(|topic| &topic.name)
            }
            _ => None,
        };
        if let Some(name) = name {
            let piece = || self.state.topic_by_name(name).map(topic_piece);
            rest.topics.before_change(name.as_str(), piece);
        }
    }

    fn begin_rest(&self) -> Rest {
        let mut tail = Encoder::new();
        if self.state.compaction != Compaction::default() {
            tail.u8(COMPACTION_PART);
            tail.section(|e| self.state.compaction.put(e));
        }
        if self.state.leader_epoch != 0 {
            tail.u8(RESTORED_PART);
            tail.ivar(i64::from(self.state.leader_epoch));
        }
        if !self.shares.groups().is_empty() {
            tail.u8(SHARE_PART);
            tail.section(|e| self.shares.put(e));
        }
        Rest {
            before_topics: Piece::of(|e| self.state.put_before_topics(e)).bytes,
            topics: Capture::default(),
            after_topics: Piece::of(|e| self.state.put_after_topics(e)).bytes,
            has_transactional_ids: self.transactions.iter().len() > 0,
            transactional_ids: Piece::of(|e| self.transactions.put(e)).bytes,
            tail: tail.into_bytes(),
        }
    }
}
