//! The Anabranch server: sockets, time, threads. It decides nothing; decisions are `anabranch-core`'s, and how they become
//! durable is `anabranch-engine`'s.
//!
//! ```text
//! listener -> connection (reader | pipeline | writer, one task) -> dispatch -> api/* -> Engine (one short lock) + Store
//!                             ^                                                            |
//!                             +---- durable: the answer leaves once its LSN is on disk <---+
//! ```
//!
//! | file | what it knows |
//! |---|---|
//! | `server` | the way up and down; the library's door ([`Server`], [`Running`]) |
//! | `listener`, `connection`, `budget` | clients: who may come in, and what each may cost |
//! | `security` | TLS, SASL, and who a client is |
//! | `dispatch`, `api` | from bytes to the core's methods and back, one file per family of APIs |
//! | `broker`, `timed_lock` | the lock around the engine, and who is told what comes out of it |
//! | `durable`, `fetch_wait`, `group_replies` | who waits for what: the disk, records, other members |
//! | `fetching` | a fetch that may wait: memory, threads, parking |
//! | `upstream`, `journal` | the broker in front of a Kafka cluster; where its entries go |
//! | `queues` | the counts of topics in queue mode, for tasks and operators |
//! | `background` | when what happens by itself is due |
//! | `metrics`, `timed_disk`, `http`, `admin`, `console`, `exposition`, `log_limit` | what is told to operators |
//! | `progress` | how far groups have read, for all of these |
//! | `shutdown`, `clock` | the phases of the end; the only reader of clocks |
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
