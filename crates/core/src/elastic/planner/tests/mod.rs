//! Tests of the planner alone, on snapshots built by `fixture`.

mod capacity;
mod claims;
mod codec;
mod cut;
mod drift;
mod faults;
mod fixture;
mod log;
mod merge;
mod obstacles;
mod revocations;
mod slow_jobs;
mod standing;
mod storm;
mod world;
