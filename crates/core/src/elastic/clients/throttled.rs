//! Clients whose fetches a quota has delayed recently. Such a member may commit nothing because it got nothing.

use std::collections::BTreeMap;

use crate::group::Caller;
use crate::limits::{COMMIT_INTERVAL_ASSUMED_MS, CONNECTIONS_KNOWN_MAX};

/// How long a delay counts, in milliseconds: time for the commit of the next records.
const COUNTS_MS: u64 = 2 * COMMIT_INTERVAL_ASSUMED_MS;

/// A Fetch names no member, but a quota goes by principal and client id, which a member has too.
#[derive(Debug, Default)]
pub(crate) struct Throttled {
    /// Until when a delay counts, in monotonic milliseconds, by [`Caller::host`] and client id.
    until_ms: BTreeMap<(String, String), u64>,
    swept_ms: u64,
}

impl Throttled {
    pub(crate) fn note(&mut self, now_ms: u64, caller: &Caller, delay_ms: u64) {
        if now_ms >= self.swept_ms.saturating_add(COUNTS_MS) {
            self.until_ms.retain(|_, until_ms| *until_ms > now_ms);
            self.swept_ms = now_ms;
        }
        let key = key(&caller.host, &caller.client_id);
        if self.until_ms.len() < CONNECTIONS_KNOWN_MAX || self.until_ms.contains_key(&key) {
            let until_ms = self.until_ms.entry(key).or_default();
            *until_ms = now_ms
                .saturating_add(delay_ms)
                .saturating_add(COUNTS_MS)
                .max(*until_ms);
        }
    }

    pub(crate) fn includes(&self, now_ms: u64, host: &str, client_id: &str) -> bool {
        !self.until_ms.is_empty()
            && self
                .until_ms
                .get(&key(host, client_id))
                .is_some_and(|until_ms| now_ms < *until_ms)
    }
}

fn key(host: &str, client_id: &str) -> (String, String) {
    (host.to_owned(), client_id.chars().take(255).collect())
}
