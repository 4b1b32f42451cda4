//! The durable state of groups, its changes and their bytes.

pub(crate) mod change;
pub(crate) mod client;
pub(crate) mod codec;
pub(crate) mod decisions;
pub mod state;
