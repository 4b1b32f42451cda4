//! Workloads that bring their own clients and oracles, and step the time themselves. They run on the brokers of
//! [`crate::broker`].

pub mod letters;
pub mod placement;
pub mod share;
