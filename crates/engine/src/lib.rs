//! The state and the store, kept in step. No thread, no clock, no chance, no waiting: the server and the simulator both run
//! this code, and what the simulator proves of it holds for the server.
//!
//! ```text
//!                  Engine (under the owner's lock)
//! request ------> | decide (core) -> apply -> append to the journal  | ----> what the owner passes on: the answer, the
//!                 |                                                  |       entry that it waits for, replies to others
//! commit -------> | high watermarks and log starts move              | ----> effects on logs, for the store
//! ```
//!
//! The order of calls that everything rests on is in here, and nowhere else:
//!
//! - a command is applied, and appended to the journal, before anything else is decided;
//! - a batch gets its offsets and enters the queue in one step;
//! - what the coordinator has changed is journaled before its answers leave the engine;
//! - the store hears of deletions once they are durable, and after an open where each log begins.
//!
//! | file | what it does |
//! |---|---|
//! | `engine` | [`Engine`]: changes of the state, groups, commits |
//! | `journal`, `records` | what a back end provides: a queue for entries, and batches to read |
//! | `produce` | from a batch to its place in the queue |
//! | `validation` | whether a produced batch and its records are valid; without the lock |
//! | `fetch` | what a reader may see, and reading it; the reading without the lock |
//! | `group_clock` | the coordinator's time, which stops while the journal is stalled |
//! | `transactions` | transactional requests, and the bundle that ends a transaction |
//! | `isolation` | what a Fetch shows of transactions |
//! | `observed` | the bounds of logs that another cluster stores |
//! | `slice_fetch` | the part of a Fetch that reads slices |
//! | `slices` | what members that share a partition read of it, and what is left for them |
//! | `split_topics` | which topics were delivered in slices, and their records without an ordering key |
//! | `share` | share groups: the loop of a ShareFetch, and dead letters |
//! | `counting` | records by slot, for the planner of elastic groups |
//! | `recalling` | which records were handed out before a restart |
//! | `chores` | what happens without being asked: retention, expiry, deadlines, snapshots |
//! | `compaction` | passes that keep the latest record of each key; without the lock |
//! | `expiry` | which records of a slowly written log have expired |
//! | `undated` | the timestamps of stored batches whose header has none |
//! | `recovery` | how the state comes back |
//!
//! What is left to the owner: sockets, the lock, when chores are due, and who waits for what.

mod chores;
pub mod compaction;
pub mod counting;
mod engine;
pub mod expiry;
pub mod fetch;
pub mod fetch_sessions;
mod first_record;
mod group_clock;
pub mod isolation;
pub mod journal;
mod lookups;
mod observed;
mod outside_reader;
mod portions;
pub mod produce;
pub mod recalling;
pub mod records;
mod recovery;
pub mod rights;
pub mod share;
pub mod slice_fetch;
pub mod slices;
pub mod split_topics;
mod transactions;
pub mod undated;
pub mod validation;
mod verdicts;

pub use chores::{Deleted, log_stats, tell_store};
pub use engine::{Engine, Outcome, Update};
pub use group_clock::GroupClock;
pub use journal::Journal;
pub use recovery::Recovery;
pub use verdicts::ScreenedFetch;

#[cfg(test)]
mod queues_test;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod undated_test;
