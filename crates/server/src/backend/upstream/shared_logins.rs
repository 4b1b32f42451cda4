//! Lets the clients that have logged in with the same password or token share one connection to Kafka.
//!
//! No login is lent: Kafka checks each on a new connection. That connection then replaces the shared one, because its
//! session ends last.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, Weak};

use anabranch_client::Connection;
use ring::digest::{SHA256, digest};

use super::lock;

/// Clients whose requests wait for each other at most.
const CLIENTS_MAX: usize = 64;

/// A connection as a client; `None` after a failure.
pub(super) type Slot = tokio::sync::Mutex<Option<Connection>>;

/// The connections that further clients may share, by the SHA-256 of the SASL message.
#[derive(Default)]
pub(super) struct SharedLogins(Mutex<BTreeMap<Vec<u8>, Weak<Slot>>>);

impl SharedLogins {
    /// Takes a connection on which Kafka has just accepted `message` as the whole login.
    pub(super) async fn share(&self, message: &[u8], connection: Connection) -> Arc<Slot> {
        let slot = self.slot(message);
        *slot.lock().await = Some(connection);
        slot
    }

    fn slot(&self, message: &[u8]) -> Arc<Slot> {
        let key = digest(&SHA256, message).as_ref().to_vec();
        let mut all = lock(&self.0);
        if let Some(slot) = all
            .get(&key)
            .filter(|slot| slot.strong_count() < CLIENTS_MAX)
            .and_then(Weak::upgrade)
        {
            return slot;
        }
        all.retain(|_, slot| slot.strong_count() > 0);
        let slot = Arc::default();
        all.insert(key, Arc::downgrade(&slot));
        slot
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_equal_logins_share_and_only_so_many() {
        let logins = SharedLogins::default();
        let slots = Vec::from_iter((0..=CLIENTS_MAX).map(|_| logins.slot(b"\0ann\0first")));
        assert_eq!(Arc::strong_count(&slots[0]), CLIENTS_MAX);
        assert!(!Arc::ptr_eq(&slots[CLIENTS_MAX], &logins.slot(b"\0ann\0second")));
        drop(slots);
        let _slot = logins.slot(b"\0bob\0first");
        assert_eq!(lock(&logins.0).len(), 1);
    }
}
