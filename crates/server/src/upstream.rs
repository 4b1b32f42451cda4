//! Upstream mode: the broker in front of a Kafka cluster, which keeps the records and the broker's state.

pub use anabranch_upstream::apis::{obstacle as version_obstacle, request as versions_request};

pub use crate::backend::upstream::{Checked, Node, NodeError, check, remove_deployment};
pub use crate::config::deployment::{Auth, UpstreamConfig};
pub use anabranch_upstream::shard::release::{Repeat, Unlocked, unlock_group};
pub use anabranch_upstream::shard::rewind::{Rewind, RewindStep};
pub use anabranch_upstream::slice_commits::SliceCommit;
