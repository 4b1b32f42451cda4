//! The server through its sockets. One test binary, so that it is compiled and linked once.
//!
//! `apis.rs` is a binary of its own: it captures log lines, and `tracing` caches per process which are enabled.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]

#[path = "../common/mod.rs"]
mod common;

mod admin;
mod admin_offsets;
mod api;
mod compaction;
mod compression;
mod connections;
mod dead_letters;
mod deploy;
mod divided;
mod doors;
mod faults;
mod fetch_sessions;
mod full_disk;
mod groups;
#[cfg(test)]
mod held_back;
mod history;
mod hostile;
mod http_connections;
mod http_health;
mod http_search;
mod http_topics;
mod keepers;
mod kept_offsets;
mod like_kafka;
mod losses;
mod metrics;
mod not_enabled;
mod order_trials;
mod ordering_keys;
mod other_codec;
mod peer;
mod produce_fetch;
mod promql;
mod retention_warning;
mod security;
mod settings;
mod share;
mod slice_bounds;
mod slice_ids;
mod slice_long_polls;
mod topics_read;
mod transactions;
mod unread_records;
mod upkeep;
mod upstream;
mod validation;
