//! A job that notes the end offset of each partition when it starts, and exits when it has come that far.

use std::collections::BTreeMap;

use super::{Application, Call, Member, Phase, Work};
use crate::client::Client;
use crate::message::{Answer, Edge, Request, Tp};
use crate::net::Line;
use crate::run::Ctx;
use crate::sights::Sight;

/// What a job knows of the end of each partition. It starts without any.
pub(super) type Ends = BTreeMap<Tp, End>;

/// How far a job is with the end of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum End {
    Asked,
    Noted(i64),
    Reached,
}

impl Member {
    /// Looks up the ends that a job has not noted yet, also of partitions that other members have.
    pub(super) fn note_ends(&mut self, ctx: &mut Ctx<'_>) {
        if !matches!(self.habits.application, Application::StopsAtEnd) || self.settled {
            return;
        }
        let node = ctx.oracle.replay.node();
        let topics = self.habits.topics.iter();
        let unknown: Vec<Tp> = topics
            .filter_map(|name| node.topic_by_name(name))
            .flat_map(|topic| (0..topic.partitions()).map(|partition| (topic.id, partition)))
            .filter(|tp| !self.ends.contains_key(tp))
            .collect();
        for tp in unknown {
            self.ends.insert(tp, End::Asked);
            let edge = Edge::Latest;
            self.call(
                ctx,
                Line::Data,
                Request::ListOffsets { tp, edge },
                Call::End { tp },
            );
        }
    }

    /// Notes an end offset. Without a response the job asks again at its next assignment.
    pub(super) fn found_end(&mut self, tp: Tp, answer: Option<&Answer>) {
        match answer {
            Some(Answer::Offset { offset }) => self.ends.insert(tp, End::Noted(*offset)),
            _ => self.ends.remove(&tp),
        };
    }

    /// Compares a processed record with the noted end, and exits once all the member's partitions have reached theirs.
    pub(super) fn stop_at_end(&mut self, ctx: &mut Ctx<'_>, work: &Work) {
        let Some(&End::Noted(end)) = self.ends.get(&work.tp) else {
            return;
        };
        if work.offset + 1 < end {
            return;
        }
        self.ends.insert(work.tp, End::Reached);
        ctx.saw(Sight::JobReachedEnd);
        let is_reached = |tp| self.ends.get(tp) == Some(&End::Reached);
        if self.phase == Phase::In && !self.settled && self.owned.keys().all(is_reached) {
            self.leave(ctx);
        }
    }
}
