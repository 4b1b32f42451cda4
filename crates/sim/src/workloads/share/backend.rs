//! What the members and the oracles of a share group need of either back end.

use std::ops::Range;

use anabranch_core::group::Caller;
use anabranch_core::ids::{LogId, Lsn, Now, Offset, TopicId};
use anabranch_core::meta::{Command, Resource};
use anabranch_core::node::{CreateTopic, Node, Options};
use anabranch_core::share::Shares;
use anabranch_engine::GroupClock;
use anabranch_engine::fetch::progress::Conditions;
use anabranch_engine::share::{Done, ShareFetch, Step};
use anabranch_engine::slices::{ScanCache, Source};
use anyhow::Result;
use bytes::Bytes;
use tokio::sync::oneshot;

use super::Plan;
use crate::entity;
use crate::rng::Rng;

pub(crate) const GROUP: &str = "g";
pub(crate) const TOPIC: TopicId = TopicId([0x51; 16]);
pub(crate) const TOPIC_NAME: &str = "t";
pub(crate) const LETTERS: TopicId = TopicId([0x52; 16]);
pub(crate) const LETTERS_NAME: &str = "dlq.t";

/// Names a broker process, or one time that a node has the group.
pub(crate) type Life = u64;

/// A result that may have to wait for Kafka.
pub(crate) type Later<T> = oneshot::Receiver<T>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Status {
    Running,
    Frozen,
    Ended,
}

/// A broker with its records. A method that takes a [`Life`] is only called while that is running.
pub(crate) trait Backend: Sized {
    /// Whether it has [`Self::grow`].
    const CAN_GROW: bool = false;

    fn start(seed: u64, plan: &Plan) -> Result<Self>;
    /// Lets time pass. Returns the time, and the logs whose parked fetches are to look again.
    fn pass(&mut self, ms: u64) -> Result<(Now, Vec<LogId>)>;
    /// Returns whether there are entries for [`Self::commit`].
    fn has_news(&self) -> bool;
    /// Brings [`Self::durable`] up to date.
    fn commit(&mut self);
    /// Returns the state that any failure leaves, after a commit or a failure.
    fn durable(&self) -> &Node;
    /// Injects a fault of the broker. `is_committed`: all its entries have just been committed.
    fn fail(&mut self, rng: &mut Rng, is_committed: bool) -> Result<()>;
    /// Ends the faults that it injects by itself.
    fn heal(&mut self) {}
    /// Checks its own invariants at a delivery.
    fn check_delivery(&self) -> Result<()> {
        Ok(())
    }
    /// Checks its own invariants once all records are finished.
    fn check_end(&mut self) -> Result<()> {
        Ok(())
    }

    /// Returns the broker that new connections reach.
    fn owner(&self) -> Option<Life>;
    fn status(&self, life: Life) -> Status;
    /// Returns whether a response that waits for this entry may leave.
    fn may_send(&self, life: Life, after: Lsn) -> bool;
    fn share<T>(&mut self, life: Life, work: impl FnOnce(&mut Shares<'_>) -> T) -> T;
    /// Returns whether a member may join.
    fn admit(&mut self, _: Life) -> Later<bool> {
        at_once(true)
    }
    fn prepare(&mut self, _: Life, fetch: ShareFetch) -> Later<ShareFetch> {
        at_once(fetch)
    }
    fn advance(&mut self, life: Life, fetch: &mut ShareFetch, done: Done) -> (Step, Lsn);
    fn read<T>(&self, life: Life, may_wait: bool, work: impl FnOnce(&dyn Source, &ScanCache) -> T) -> T;
    /// Returns the entry that makes the letters durable; `None` after a failure.
    fn write_letters(&mut self, life: Life, index: i32, batch: Bytes) -> Later<Option<Lsn>>;

    /// Returns the durable offsets of a partition.
    fn offsets(&self, topic: TopicId, index: i32) -> Range<Offset>;
    fn next_offset(&self, index: i32) -> Offset;
    fn produce(&mut self, index: i32, batch: Bytes) -> Result<()>;
    /// Raises the number of partitions of both topics.
    fn grow(&mut self, _partitions: i32) -> Result<()> {
        anyhow::bail!("this back end adds no partitions")
    }
    /// Returns whether the records may have been deleted.
    fn delete_below(&mut self, index: i32, offset: Offset) -> Result<bool>;
    /// Reads durable dead letters, at least one batch.
    fn letters(&self, index: i32, from: Offset) -> Result<Vec<Bytes>>;
}

pub(super) fn at_once<T>(value: T) -> Later<T> {
    let (sender, receiver) = oneshot::channel();
    drop(sender.send(value));
    receiver
}

pub(crate) fn conditions<'a>(now: Now, group_clock: &'a GroupClock, caller: &'a Caller) -> Conditions<'a> {
    Conditions {
        now,
        group_clock,
        caller,
        permissions: None,
        bytes_allowed: usize::MAX,
        is_draining: false,
    }
}

/// Returns the commands that create the topics and configure the group, in an empty broker. The group's times are far
/// below the bounds that a client could set.
pub(crate) fn set_up(now: Now, plan: &Plan) -> Result<Vec<Command>> {
    let (mut node, mut commands) = (Node::new(Options::default())?, Vec::new());
    for (name, id) in [(TOPIC_NAME, TOPIC), (LETTERS_NAME, LETTERS)] {
        let topic = CreateTopic {
            name: name.to_owned(),
            partitions: plan.partitions,
            replication_factor: 1,
            assignments: Vec::new(),
            configs: vec![(
                "errors.deadletterqueue.group.enable".to_owned(),
                Some("true".to_owned()),
            )],
        };
        for command in node.create_topic(now, &topic, id.0)? {
            node.apply(&command);
            commands.push(command);
        }
    }
    let configs: [(&str, &dyn ToString); 9] = [
        ("share.record.lock.duration.ms", &plan.lock_ms),
        ("share.delivery.count.limit", &plan.delivery_limit),
        ("share.partition.max.record.locks", &plan.locks),
        ("share.session.timeout.ms", &600),
        (
            "share.auto.offset.reset",
            if plan.grows { &"latest" } else { &"earliest" },
        ),
        (
            "elastic.share.order",
            if plan.is_ordered { &"key" } else { &"none" },
        ),
        ("elastic.share.retry.backoff.ms", &plan.backoff_ms),
        (
            "errors.deadletterqueue.topic.name",
            if plan.has_letters { &LETTERS_NAME } else { &"" },
        ),
        ("errors.deadletterqueue.copy.record.enable", &true),
    ];
    let order_by: (&str, &dyn ToString) = (entity::SETTING, &entity::ORDER_BY);
    commands.push(Command::SetConfigs {
        resource: Resource::Group(GROUP.to_owned()),
        configs: configs
            .into_iter()
            .chain(plan.has_ordering_key.then_some(order_by))
            .map(|(name, value)| (name.to_owned(), value.to_string()))
            .collect(),
    });
    Ok(commands)
}
