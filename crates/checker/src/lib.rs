//! The delivery rules that the demo, the benchmarks and the crash runs check against a real broker.
//!
//! | type | detects | state |
//! |---|---|---|
//! | [`Tally`] | lost, duplicated and unknown records | one bit per record |
//! | [`KeyOrder`] | a record that comes before or after its turn | constant per key |
//! | [`KeyOwner`] | two members that process one key at the same time | constant per key |
//!
//! Each type takes one delivery at a time, in constant time, so it can check a run while it happens or afterwards.
//! The types only classify deliveries. The caller decides what fails its run, because that depends on the run: a
//! duplicate is expected after a crash, and is a bug in the log of an idempotent producer.
//!
//! The crate has no dependencies, so it shares no code with the broker that it checks.

mod order;
mod owner;
mod tally;

pub use order::{KeyOrder, Position, Replay};
pub use owner::{KeyOwner, Work};
pub use tally::{Arrival, Tally};
