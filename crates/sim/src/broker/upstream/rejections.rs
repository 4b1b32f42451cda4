//! Kafka rejects the writes to the topics of the state: those of one node, or those of all. Everything else works.

use std::ops::Range;

use anabranch_wire::ErrorCode;
use anabranch_wire::msg::{ProduceResponse, produce};

use super::kafka::{NODES_GROUP, Request};
use super::{Cluster, Upstream};
use crate::oracle::Violation;
use crate::rng::Rng;
use crate::run::Ctx;
use crate::sights::Sight;

/// The sentence about nodes that leave the nodes' group.
const STAYS: &str = "no node gives its groups up while Kafka rejects the writes of all";

/// A node that has left for the first time returns within so long after it can write, in milliseconds.
const RETURN_MS: u64 = 20_000;

/// A time in which writes are rejected. It outlasts a node's process, and the other faults.
#[derive(Clone, Debug)]
pub struct Rejection {
    /// `None` is every node.
    pub(crate) node: Option<usize>,
    /// `None` is every partition of both topics.
    pub(crate) partition: Option<i32>,
    pub(crate) error: ErrorCode,
    /// Milliseconds since the start of the run.
    pub(crate) during_ms: Range<u64>,
}

impl Rejection {
    /// Returns when its last effect has ended, in milliseconds since the start of the run.
    pub(crate) fn healed_ms(&self) -> u64 {
        self.during_ms.end + RETURN_MS
    }
}

impl Upstream {
    /// Gives every sixth seed a rejection that ends in `end_ms`, from chance of its own. The other seeds keep their courses.
    pub(crate) fn draw_rejection(&mut self, seed: u64, end_ms: Range<u64>) {
        if seed % 6 != 4 {
            return;
        }
        let mut rng = Rng::new(!seed);
        let node = rng.index(self.start_ms.len());
        self.rejections.push(Rejection {
            node: rng.percent(75).then_some(node),
            partition: None,
            // A node that starts meanwhile would exit at an error that is not retriable.
            error: ErrorCode::KafkaStorageError,
            during_ms: rng.between(2_000, 15_000)..rng.between(end_ms.start, end_ms.end),
        });
    }
}

impl Cluster {
    fn rejections_at(&self, now_ms: u64) -> impl Iterator<Item = &Rejection> {
        let all = self.upstream.rejections.iter();
        all.filter(move |rejection| rejection.during_ms.contains(&now_ms))
    }

    /// Returns Kafka's response to a node's request, if that is a write which Kafka rejects.
    pub(super) fn rejected(&self, ctx: &Ctx<'_>, node: usize, request: &Request) -> Option<ProduceResponse> {
        let Request::Produce(request) = request else {
            return None;
        };
        let index = request.topic_data[0].partition_data[0].index;
        let rejection = self.rejections_at(ctx.world.elapsed_ms()).find(|rejection| {
            rejection.node.is_none_or(|only| only == node)
                && rejection.partition.is_none_or(|only| only == index)
        })?;
        let partition_responses = vec![produce::PartitionProduceResponse {
            index,
            error_code: rejection.error.code(),
            ..Default::default()
        }];
        Some(ProduceResponse {
            responses: vec![produce::TopicProduceResponse {
                partition_responses,
                ..Default::default()
            }],
            ..Default::default()
        })
    }

    /// Notes a request by which a node leaves the nodes' group although it is not stopping.
    pub(super) fn watch_absence(&self, ctx: &mut Ctx<'_>, node: usize, request: &Request) {
        let now_ms = ctx.world.elapsed_ms();
        let is_leaving = matches!(request, Request::LeaveGroup(leave) if leave.group_id == NODES_GROUP);
        if !is_leaving || !self.machines[node].is_well(now_ms) {
            return;
        }
        ctx.saw(Sight::NodeAbsent);
        if self
            .rejections_at(now_ms)
            .any(|rejection| rejection.node.is_none())
        {
            ctx.oracle
                .judge(Err(Violation::new(STAYS, format!("node {node} leaves"))));
        }
    }
}
