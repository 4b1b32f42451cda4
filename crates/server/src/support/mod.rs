//! Small tools that know nothing of the broker: memory permits, clocks, waits for durability and for the shutdown.

pub(crate) mod budget;
pub(crate) mod clock;
pub(crate) mod durable;
pub(crate) mod log_limit;
pub(crate) mod shutdown;
