//! The unused connections of a router, and the queue for new ones.
//!
//! A broker may accept only a few connections a second (KIP-612), and lets the others wait. So a request takes whichever
//! comes first, a new connection or one that another request returns, and a connection that comes late is kept.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::{Notify, Semaphore, oneshot};
use tokio::time::{Instant, sleep, timeout};

use super::lock;
use crate::{Address, Config, Connection, Error, ErrorKind};

/// An unused connection is closed after this time, well before Kafka would close it.
const IDLE_MAX: Duration = Duration::from_secs(60);

/// The time for a connection to be accepted and to log in, as in librdkafka.
pub(super) const SETUP_TIMEOUT: Duration = Duration::from_secs(30);

/// A request waits so long for a connection to be returned, before one is opened for it.
const RETURN_WAIT: Duration = Duration::from_millis(5);

/// Connections to one broker that are opened at a time. One that takes longer than [`OPENING_COUNTS_FOR`] is not counted.
const OPENING_MAX: usize = 4;
const OPENING_COUNTS_FOR: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(super) struct Pool {
    /// Each with the time of its last use.
    idle: Mutex<BTreeMap<Address, Vec<(Connection, Instant)>>>,
    returned: Notify,
    openings: Mutex<BTreeMap<Address, Arc<Semaphore>>>,
}

impl Pool {
    pub(super) fn has_idle(&self, address: &Address) -> bool {
        lock(&self.idle).contains_key(address)
    }

    pub(super) fn close_idle(&self, address: &Address) {
        lock(&self.idle).remove(address);
    }

    /// Takes an unused connection. One that Kafka has muted is for the client id that was throttled, and for no other.
    pub(super) fn take_idle(&self, address: &Address, client_id: &str) -> Option<Connection> {
        let mut idle = lock(&self.idle);
        idle.retain(|_, all| {
            all.retain(|(_, since)| since.elapsed() < IDLE_MAX);
            !all.is_empty()
        });
        let all = idle.get_mut(address)?;
        let own = all
            .iter()
            .position(|(one, _)| one.is_muted() && one.config.client_id == client_id);
        let at = own.or_else(|| all.iter().rposition(|(one, _)| !one.is_muted()))?;
        Some(all.remove(at).0)
    }

    pub(super) fn put_back(&self, connection: Connection) {
        let address = connection.address.clone();
        lock(&self.idle)
            .entry(address)
            .or_default()
            .push((connection, Instant::now()));
        self.returned.notify_waiters();
    }

    /// Waits for an unused connection or a new one.
    pub(super) async fn take(
        self: &Arc<Self>,
        address: &Address,
        config: &Arc<Config>,
    ) -> Result<Connection, Error> {
        let mut opening = None;
        loop {
            let returned = self.returned.notified();
            if let Some(connection) = self.take_idle(address, &config.client_id) {
                return Ok(connection);
            }
            let opened = opening.get_or_insert_with(|| {
                let (sender, receiver) = oneshot::channel();
                tokio::spawn(Arc::clone(self).open(address.clone(), Arc::clone(config), sender));
                receiver
            });
            tokio::select! {
                biased;
                opened = opened => return opened.unwrap_or_else(|_| Err(ErrorKind::Timeout.at(address))),
                () = returned => {}
            }
        }
    }

    /// Opens a connection for `waiter`, unless it has gone before its turn. If it goes later, the pool gets the connection.
    async fn open(
        self: Arc<Self>,
        address: Address,
        config: Arc<Config>,
        mut waiter: oneshot::Sender<Result<Connection, Error>>,
    ) {
        let turns = {
            let mut openings = lock(&self.openings);
            openings.retain(|_, turns| Arc::strong_count(turns) > 1);
            let turns = openings.entry(address.clone());
            Arc::clone(turns.or_insert_with(|| Arc::new(Semaphore::new(OPENING_MAX))))
        };
        let turn = tokio::select! {
            biased;
            () = waiter.closed() => return,
            turn = async {
                sleep(RETURN_WAIT).await;
                turns.acquire().await
            } => turn,
        };
        let mut opening = Box::pin(timeout(SETUP_TIMEOUT, Connection::open(&address, &config)));
        let early = timeout(OPENING_COUNTS_FOR, &mut opening).await;
        drop(turn);
        let opened = match early {
            Ok(opened) => opened,
            Err(_) => opening.await,
        };
        let opened = opened.unwrap_or_else(|_| Err(ErrorKind::Timeout.at(&address)));
        if let Err(Ok(connection)) = waiter.send(opened) {
            self.put_back(connection);
        }
    }
}
