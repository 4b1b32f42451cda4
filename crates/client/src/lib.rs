//! An asynchronous client for any Kafka cluster. It sends the messages of `anabranch-wire` as they are.
//!
//! ```text
//! properties -> Settings -> Config -> Client    retries until the timeout
//!                                      `-> Router    picks the broker and a connection, for one attempt
//!                                           `-> Connection    one broker: TCP, TLS, ApiVersions, SASL
//!                                                `-> relay    or lends that connection to another client library
//! ```
//!
//! It has no producer and no group member. No error and no `Debug` output contains a password, a token or a key.

mod address;
mod buffers;
mod client;
mod config;
mod connection;
mod error;
mod handshakes;
mod jaas;
mod mute;
mod offsets;
mod outage;
mod overlap;
mod probe;
mod relay;
pub mod router;
mod sasl;
mod scram;
mod service_login;
mod settings;
mod tls;
mod tokens;

pub use address::Address;
pub use client::{Client, Route, is_moved};
pub use config::{Config, Credentials, Family, Secret, Token};
pub use connection::Connection;
pub use error::{Error, ErrorKind, Foreign, is_control, printable};
pub use offsets::Partition;
pub use scram::Scram;
pub use service_login::ServiceLogin;
pub use settings::{Effect, Settings};
pub use tls::{Tls, TlsSettings, explain_tls_error};
pub use tokens::TokenEndpoint;

#[cfg(test)]
mod tests;
