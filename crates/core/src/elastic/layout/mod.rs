//! The even policy: it turns a [`Goal`] into moves that give each member of a side as many slots.
//!
//! A deferral and the tenants each make a goal. The *keepers* read one side, and the other members the other.
//!
//! - `partitions` and `sources`: what the layout sees of a group.
//! - `problem`: who is to read which slots.
//! - `moves`: the moves that follow from that.
//! - `trends`: whether the keepers fall behind.

mod moves;
mod partitions;
mod problem;
mod sources;
mod trends;

pub(crate) use partitions::{Lags, boundaries, stored_keepers};
pub(super) use partitions::{deferral_of, partitions_of, topics_read};
pub(super) use problem::Extent;
pub(crate) use problem::{KeySides, Retriers};
pub(crate) use sources::{Goal, Sources};
pub(super) use sources::{holders, stays};
pub(crate) use trends::{Trends, WINDOW_MS};

/// The least lag, in records, with which a partition gets a boundary unless the operator names another.
pub const MIN_LAG_DEFAULT: u64 = 500;
