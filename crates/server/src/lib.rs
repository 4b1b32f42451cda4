//! The Anabranch server: sockets, time and threads. It decides who may connect and send what, when background work runs, and
//! which requests go to Kafka. The rules of groups and logs are in `anabranch-core`, those of a shard in `anabranch-upstream`.
//!
//! ```text
//! net (one task per connection) -> api::dispatch -> the back end's routes -> api/* -> Engine (one short lock) -> journal
//!   ^                                                                                                              |
//!   +------------------------------ the response leaves once its LSN is durable <----------------------------------+
//! ```
//!
//! [`Server`] starts a broker on its embedded log, and [`upstream`] has the one in front of Kafka. `ARCHITECTURE.md` lists the
//! modules in the order in which they may import each other.
//!
//! Memory is bounded by what [`Limits`] says, whatever clients send; time under the lock by what a request may name.

pub mod admin;
#[expect(
    clippy::needless_pass_by_value,
    reason = "all handlers have one signature, and most consume their request"
)]
mod api;
mod backend;
mod broker;
mod config;
pub mod discovery;
mod exposition;
mod http;
pub mod metrics;
mod net;
pub mod offline;
pub mod security;
pub mod settings;
mod support;
pub mod upstream;

pub use backend::embedded::server::{Failure, Running, Server};
pub use config::error::{StartError, is_unresolved_name};
pub use config::{Advertised, Config, DEFAULT_HTTP, DEFAULT_LISTEN, Durability, Limits, Listener, Storage};
pub use exposition::metrics_page;
