//! The group's topic and its dead-letter topic: how they are set up, and their records as a client gets them.

use std::collections::BTreeMap;

use anabranch_core::group::Caller;
use anabranch_core::ids::{Offset, TopicId};
use anabranch_core::meta::Resource;
use anabranch_core::node::CreateTopic;
use anabranch_wire::batch::{BatchIter, DecompressLimits, records};
use anyhow::{Context, Result};

use super::{Id, Plan, STEP_MS};
use crate::broker::SteppedBroker;
use crate::declaration::{DISABLED, ORDER};

pub(super) const GROUP: &str = "g";
pub(super) const TOPIC: TopicId = TopicId([1; 16]);
pub(super) const LETTERS: TopicId = TopicId([2; 16]);

/// A record as a client gets it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Fetched {
    pub(super) id: Id,
    /// Its log offset or slice offset.
    pub(super) offset: Offset,
}

/// Creates the topics and configures the group.
pub(super) fn set_up(broker: &mut SteppedBroker, plan: &Plan) -> Result<()> {
    let configs = [
        (ORDER, if plan.may_split { "key" } else { DISABLED }),
        ("errors.deadletterqueue.topic.name", "dlq.t"),
        ("errors.deadletterqueue.copy.record.enable", "true"),
    ];
    let configs = configs.map(|(name, value)| (name.to_owned(), Some(value.to_owned())));
    for (name, id) in [("t", TOPIC), ("dlq.t", LETTERS)] {
        let topic = CreateTopic {
            name: name.to_owned(),
            partitions: plan.partitions,
            replication_factor: 1,
            assignments: Vec::new(),
            configs: Vec::new(),
        };
        broker.run(broker.engine.node().create_topic(broker.now, &topic, id.0)?);
    }
    let group = Resource::Group(GROUP.to_owned());
    broker.run(broker.engine.node().alter_configs(&group, &configs)?);
    broker.commit();
    Ok(())
}

/// Fetches at these offsets, by partition. Each record's value is its log offset in the source topic.
pub(super) fn fetch(
    broker: &mut SteppedBroker,
    caller: &Caller,
    topic: TopicId,
    offsets: &BTreeMap<i32, Offset>,
) -> Result<Vec<Fetched>> {
    let mut all = Vec::new();
    for (read, (&partition, &from)) in broker
        .fetch(caller, topic, offsets, STEP_MS)?
        .into_iter()
        .zip(offsets)
    {
        let bytes = read?.batches.concat();
        for batch in BatchIter::new(&bytes) {
            let (at, header) = batch?;
            let set = records(
                &bytes[at..at + header.size()],
                &DecompressLimits::of_size(1 << 20),
            )?;
            for record in &set {
                let record = record?;
                let source =
                    Offset::from_be_bytes(record.value.context("a record has no value")?.try_into()?);
                let (id, offset) = ((partition, source), set.offset_of(&record));
                all.extend((offset >= from).then_some(Fetched { id, offset }));
            }
        }
    }
    Ok(all)
}
