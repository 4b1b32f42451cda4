//! Compaction on a simulated disk.

mod faults;
mod files;
mod fixture;
mod rules;
mod transactions;
