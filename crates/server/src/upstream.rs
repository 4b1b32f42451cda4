//! Upstream mode: the broker in front of a Kafka cluster, which keeps the records and the broker's state.

pub use crate::backend::upstream::{
    Auth, Checked, Node, NodeError, UpstreamConfig, check, remove_deployment,
};
