//! Elastic groups: the members of a group share the backlog of one partition.

pub(crate) mod planner;

pub use planner::*;
