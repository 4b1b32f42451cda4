//! The tenant with most of a group's backlog, as the route `signs` shows it.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use anabranch_advice::Partition;
use anabranch_advice::survey::LoudTenant;
use serde::Serialize;

use super::signs::logs_of;
use crate::broker::Broker;
use crate::broker::backend::KafkaOffsets;

/// A value of a header or field that has most of a topic's backlog, and separates no record key. It is shown only to a
/// user who may read all topics of the group.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct Tenant {
    /// Name of the topic.
    topic: String,
    /// The `order_by` for the route `enable`, which together with `keepers` lets the other tenants pass.
    order_by: String,
    /// The kinds of signs that this request must accept, but never `ordering-key`, which only an operator adds.
    accept: Vec<String>,
    /// Sentences that name the value, and say what the operator vouches for. The command follows the last.
    sentences: Vec<String>,
}

impl From<LoudTenant> for Tenant {
    fn from(tenant: LoudTenant) -> Self {
        Self {
            topic: tenant.topic,
            order_by: tenant.order_by,
            accept: tenant.accept,
            sentences: tenant.sentences,
        }
    }
}

/// Returns the offsets after a group's committed ones. A partition without a commit counts from its start.
pub(super) fn backlogs(
    broker: &Broker,
    group: &str,
    topics: &BTreeSet<String>,
    in_kafka: &KafkaOffsets,
) -> BTreeMap<Partition, Range<u64>> {
    let mut backlogs = BTreeMap::new();
    for topic in topics {
        let logs = broker.with(|core| logs_of(core.node(), group, topic, in_kafka));
        for log in logs.into_iter().flatten() {
            let at = Partition {
                topic: topic.clone(),
                index: log.index,
            };
            backlogs.insert(at, log.position()..log.offsets.end);
        }
    }
    backlogs
}
