//! Every decision of the broker, as pure state machines: time and chance are arguments, and nothing here does IO.
//!
//! [`node::Node`] is the only door for the server. It owns the durable [`meta::State`] (topics, configurations,
//! counters) and one [`log::Log`] per partition (bounds, sequence numbers of idempotent producers). A method that
//! decides a change returns [`meta::Command`]s and changes nothing; [`node::Node::apply`] makes the change, and cannot
//! fail. The server applies a command and journals its bytes under one lock, so that replaying the journal in order
//! gives the same state again.
//!
//! Groups are the exception: [`group::Coordinator`] applies its changes itself and returns them to be journaled.

mod capture;
pub mod codec;
pub mod compaction;
pub mod config;
mod coordinator;
pub mod cursor;
pub mod data_format;
pub mod elastic;
pub mod group;
pub mod ids;
pub mod key_text;
pub mod limits;
pub mod log;
pub mod meta;
pub mod node;
pub mod ordering;
pub mod queues;
mod re2;
mod refused;
pub mod security;
#[expect(
    clippy::redundant_closure_for_method_calls,
    reason = "a method path is not generic over its type's lifetime"
)]
pub mod share;
pub mod sieve;
pub mod slots;
pub mod txn;

pub use refused::Refused;
