//! The back end of upstream mode: everything that a node asks of the Kafka cluster behind it.
//!
//! | module | what it owns |
//! |---|---|
//! | [`cluster`] | connections, and which broker leads or coordinates what |
//! | `clock` | Kafka's wall clock, and how far this machine's is from it |
//! | [`apis`] | the requests and versions that Kafka must offer |
//! | [`logs`] | the bounds of partitions, the cache of their batches, and the fetches that fill it |
//! | [`journal`] | a shard's state in one Kafka partition, with the fence against a former owner |
//! | [`placeholder`] | the member that locks a group in Kafka and commits its offsets there |
//! | [`nodes`] | the group of nodes, and which node owns which shard |
//! | [`directory`] | where topics and groups are placed, and the settings that all nodes share |
//! | [`topics`] | the descriptions and offsets of topics |
//! | [`shard`] | the rules that join these parts to an engine: roles, the lease, group locks, bounds |
//! | [`kafka`] | time and tasks, and the model that the simulator puts behind a cluster |

pub mod apis;
pub mod clock;
pub mod cluster;
mod description;
pub mod directory;
mod failure;
pub mod journal;
pub mod kafka;
pub mod logs;
mod member;
pub mod nodes;
pub mod placeholder;
pub mod shard;
pub mod slice_commits;
pub mod topics;

use std::sync::{Mutex, MutexGuard, PoisonError};

pub use description::Membership;
pub use failure::{Failure, error_code};

/// Locks a mutex. A panic under one of them leaves at worst a cache entry missing.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
