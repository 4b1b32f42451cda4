//! Reading slices of a log: what the members of a group that share a partition are given, and what is left for them.
//!
//! ```text
//!             read_slice (Fetch)      recall (after a restart)      survey, Tally (planner)
//!                    \                   |                         /          |
//!                     `------ walk ------+------------------------'           |
//!                              |                                              |
//!                          ScanCache  one scan, however many slices           |
//!                              |                                              |
//!                            Source   the store, in memory or from disk  -----'
//! ```
//!
//! - A [`Source`] gives stored batches. [`InMemory`] never blocks and says so where the disk is needed; [`FromDisk`]
//!   is for a thread that may wait.
//! - The [`ScanCache`] keeps batches with their records found, so that k readers of one log decompress and walk it once.
//!   For readers that drift further apart than it holds, it spills records to disk, sorted by slot (`drifting.rs`).
//! - [`read_slice`] makes an answer for a member: matching records up to a size, or how far nothing matches.
//! - [`recall()`] lists what may have been handed out before a restart.
//! - [`survey()`] counts the remaining records per slot, exactly or from a sample; a [`Tally`] is filled in the background
//!   so that most of the answer costs no reading.
//!
//! Nothing here decides anything or waits for anything but the disk, and nothing is async.
//!
//! The slot of a record without a key depends on the rule of the reader's cursor, which its sieve carries. The cache has
//! the slots under both rules; a tally counts under one. Readers with an ordering key share stretches, chunks and tallies
//! only with those of the same ordering key (`ordered_log.rs`).
//!
//! The cache and the spill know no boundary of a deferral, so one costs them no memory. They have ordinary slots, and a
//! reader places each record by its offset. Only a tally and its samples are kept for each boundary.
//!
//! # Batches that have no slot
//! Control batches belong to no slice, and neither do the batches that a [`CommittedOnly`] source knows to be aborted: no
//! client's own filter works on a part of the log. A batch whose records cannot be read counts as one record at its last
//! offset, in the slot of its base offset, and is delivered whole.
//!
//! # Barriers
//! Such a batch may have records of any key, and so may a record that lacks its key. A slice delivers nothing from there on
//! unless it has all slots (`barriers.rs`). The spill has only a reader's own records, so it serves no reader that has a
//! barrier ahead in a chunk. What a slice has passed unread, as by a seek, is searched for one first (`unread.rs`).

mod barriers;
mod by_slot;
mod drifting;
mod eviction;
mod ordered_log;
mod output;
mod picking;
mod read;
mod readers;
mod recall;
mod scan_cache;
mod source;
mod spill;
mod stretch;
mod survey;
mod tally;
mod totals;
mod unread;
mod walk;

pub(crate) use barriers::first_barriers;
pub(crate) use picking::{Picked, ShareReader};
pub use read::{ReadLimits, SliceQuery, SliceRead, Stop, read_slice};
pub use recall::{Recalled, recall};
pub use scan_cache::{Cost, ScanCache};
pub use source::{CommittedOnly, FromDisk, InMemory, Source, SourceError};
pub use spill::SpillUsage;
pub use survey::{SlotCounts, survey};
pub use tally::Tally;
pub(crate) use unread::search_unread;

#[cfg(test)]
#[path = "tests/barriers.rs"]
mod barriers_test;
#[cfg(test)]
#[path = "tests/deferral.rs"]
mod deferral_test;
#[cfg(test)]
#[path = "tests/fake.rs"]
mod fake;
#[cfg(test)]
#[path = "tests/framing.rs"]
mod framing_test;
#[cfg(test)]
#[path = "tests/keyless.rs"]
mod keyless_test;
#[cfg(test)]
#[path = "tests/own_slots.rs"]
mod own_slots_test;
#[cfg(test)]
mod store_test;
