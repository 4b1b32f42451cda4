//! What the journal needs of the world: one partition, and a clock.

use std::ops::Add;
use std::time::Duration;

use super::Error;
use crate::Failure;

/// A state partition and a clock.
pub trait Medium: Clone {
    /// A moment on the monotonic clock.
    type Instant: Copy + Add<Duration, Output = Self::Instant>;

    /// Returns the present moment.
    fn now(&self) -> Self::Instant;

    /// Waits until a moment.
    fn sleep_until(&self, deadline: Self::Instant) -> impl Future<Output = ()>;

    /// Returns the log start offset and the high watermark.
    fn bounds(&self) -> impl Future<Output = Result<(i64, i64), Failure>>;

    /// Sends one record, once, with `acks=all`. Returns its offset. After a failure the record may still be stored.
    fn append(&self, value: &[u8]) -> impl Future<Output = Result<i64, Failure>>;

    /// Reads the offsets and values of the records from `offset` on, and waits up to `wait_ms` if there are none.
    fn read(&self, offset: i64, wait_ms: i32) -> impl Future<Output = Result<Vec<(i64, Vec<u8>)>, Error>>;

    /// Has the records below `offset` deleted, without waiting for it.
    fn trim(&self, offset: i64);

    /// Returns whether a rule is to be broken on purpose.
    fn breaks(&self, _rule: crate::kafka::Mutant) -> bool {
        false
    }

    /// Returns the error for a partition whose records make no sense.
    fn corrupt(&self, why: &str) -> Error;
}
