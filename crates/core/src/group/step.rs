//! One call of the coordinator: its inputs besides the request, and the effects that it collects.

use std::collections::BTreeSet;

use super::api::{Answer, JoinAnswer, Reply, SyncAnswer, Token};
use super::model::change::GroupChange;
use super::topics::Topics;
use crate::ids::{Now, TopicId};

/// What a request led to, besides its own answer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[must_use = "changes must be journaled and replies sent"]
pub struct Effects {
    /// To be journaled in this order. The coordinator has made them already; making them again does no harm.
    pub changes: Vec<GroupChange>,
    /// Answers to send, each once the changes up to here are durable: to this request, or to parked ones.
    pub replies: Vec<Reply>,
    /// Worth a line in the log.
    pub notices: Vec<Notice>,
    /// Partitions of which members read other parts than before: fetches that wait there must look again, once the
    /// changes are durable.
    pub moved: BTreeSet<(TopicId, i32)>,
    /// Something happened that the planner is to think about at once: [`Coordinator::plan`](super::Coordinator::plan).
    pub plan_soon: bool,
}

/// Something an operator should know about a group, once.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Notice {
    /// Group id; empty for a warning about a transaction.
    pub group: String,
    /// What happened and why, as a sentence.
    pub text: String,
    /// Whether the operator may have to act: it is logged as a warning.
    pub is_warning: bool,
}

/// One request while it is handled.
pub(crate) struct Step<'a> {
    pub(crate) now: Now,
    pub(crate) topics: &'a dyn Topics,
    pub(crate) effects: Effects,
}

impl<'a> Step<'a> {
    pub(crate) fn new(now: Now, topics: &'a dyn Topics) -> Self {
        Self {
            now,
            topics,
            effects: Effects::default(),
        }
    }

    pub(crate) fn reply_join(&mut self, token: Token, answer: JoinAnswer) {
        self.effects.replies.push(Reply {
            token,
            answer: Answer::Join(answer),
        });
    }

    pub(crate) fn reply_sync(&mut self, token: Token, answer: SyncAnswer) {
        self.effects.replies.push(Reply {
            token,
            answer: Answer::Sync(answer),
        });
    }

    pub(crate) fn notice(&mut self, group: &str, text: String) {
        self.effects.notices.push(Notice {
            group: group.to_owned(),
            text,
            is_warning: false,
        });
    }

    pub(crate) fn warn(&mut self, group: &str, text: String) {
        self.effects.notices.push(Notice {
            group: group.to_owned(),
            text,
            is_warning: true,
        });
    }
}
