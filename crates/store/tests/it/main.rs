//! The store through its public interface. One test binary, so that it is compiled and linked once.

mod append;
mod common;
mod crash;
mod damage;
mod erasing;
mod failed_seal;
mod format;
mod full_disk;
mod lost_files;
mod model;
mod overlap;
mod read_ahead;
mod real_disk;
mod small_batches;
mod snapshot_pace;
mod space;
mod stale;
