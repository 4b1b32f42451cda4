//! The plan for which a node takes a group from Kafka.
//!
//! Members of the consumer protocol revoke all partitions for that, after which nothing shows their backlog. So the
//! plan is kept, and applied before they get partitions again. That saves them a second measurement and revocation.

use std::collections::BTreeMap;

use crate::cursor::Record;
use crate::elastic::{Decision, Snapshot};
use crate::group::model::TopicPartition;

/// The latest plan that would have moved work in a group that Kafka coordinates.
#[derive(Debug)]
pub(crate) struct TakeoverPlan {
    pub(crate) snapshot: Snapshot,
    pub(crate) decisions: Vec<Decision>,
    /// The records that the owners of its partitions may commit before they revoke.
    pub(crate) first_records: BTreeMap<TopicPartition, Vec<Record>>,
}
