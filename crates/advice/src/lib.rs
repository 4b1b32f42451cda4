//! The decisions of `anabranch advise`: offsets and sampled records go in, and a finding comes out. It is pure, so the
//! CLI runs it against Kafka, and the simulator against its twin runs.
//!
//! ```text
//! schedule -> history -+-> pace (commits) -+-> load -> forecast -> finding
//!                      '-> arrivals -------'   |  ^
//!                                              v  |
//!                                    sample -> partition_sample
//! ```
//!
//! 1. Record a round in a [`History`] whenever [`Schedule::next_round_s`] asks for one.
//! 2. [`Samples::take`] reads records of the backlogs that [`GroupLoad::of`] finds without samples.
//! 3. [`GroupLoad::of`] with those samples counts records instead of offsets, and [`Assessment::of`] judges the result.
//!
//! [`survey`] looks into whole records, for what order they need. [`enabling`] has the signs that refuse `group enable`.
//!
//! Times are in seconds.

mod arrivals;
pub mod enabling;
mod finding;
mod forecast;
mod history;
mod load;
mod pace;
mod partition_sample;
mod sample;
mod schedule;
pub mod survey;
#[cfg(test)]
mod tests;

pub use arrivals::Burst;
pub use finding::{Assessment, Doubt, Estimate, Finding, Relief, SPEEDUP_MIN};
pub use history::{GroupHistory, History, LogHistory, Member, Partition, Series};
pub use load::{Backlog, GroupLoad, Reader, Standing};
pub use partition_sample::{Fetched, KEY_BYTES_MAX, KEY_SCHEMA_HEADER, Keys, SampledKey};
pub use sample::{FETCH_BYTES, FETCHES_MAX, Samples};
pub use schedule::Schedule;
