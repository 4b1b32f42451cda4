//! Identifiers and moments. They have a crate of their own, so that a change of the core does not rebuild the store.

pub use anabranch_ids::{LogId, Lsn, Now, Offset, TopicId};
