//! Kafka connections: accepting them, reading frames, writing responses in order, and client quotas.

pub(crate) mod connection;
pub(crate) mod listener;
pub(crate) mod session;
pub(crate) mod throttle;
