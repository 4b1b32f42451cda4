//! Decides when a log is compacted and how far, and keeps what must outlive a restart. The engine filters the records, and
//! the store swaps the files.
//!
//! ```text
//! start              clean point                      stable end
//!   |  one record per key  |  cleanable  |  too recent  |
//!                          \_______ the dirty part ____/
//! ```
//!
//! | file | what it owns |
//! |---|---|
//! | `settings` | the typed configuration |
//! | `state` | durable: each log's clean point, since when its tombstones are covered, and the topics held after an upgrade |
//! | `policy` | whether a pass is due, and which dirty batches it may take |

mod policy;
mod settings;
mod state;

pub use policy::{Candidate, CleanableRange, Due, Extent, Sighting};
pub use settings::{CleanerSettings, CompactionSettings};
pub use state::{Change, Cleaned, Compaction};
