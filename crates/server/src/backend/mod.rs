//! The two implementations of [`crate::broker::backend::Backend`]. Each starts and stops its own broker.

pub(crate) mod embedded;
mod sockets;
pub(crate) mod upstream;
