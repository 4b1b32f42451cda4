//! Calls on pooled connections, and the order in which brokers are tried.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use anabranch_wire::api::ApiKey;
use anabranch_wire::prim::Request;
use tokio::sync::SemaphorePermit;
use tokio::time::{Instant, timeout_at};

use super::pool::SETUP_TIMEOUT;
use super::{Router, TIMEOUT, lock};
use crate::overlap::first_success;
use crate::{Address, Connection, Error, ErrorKind};

/// The time for one broker to respond where any other would do.
const CONTACT_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a call may take.
#[derive(Clone, Copy)]
pub(crate) enum Limit {
    /// Bounds the wait for a connection, and each silence on it.
    Silence(Duration),
    /// Bounds the whole call.
    Deadline(Instant),
}

impl Limit {
    pub(super) const LOOKUP: Self = Self::Silence(TIMEOUT);
}

/// A call to one broker that got no response.
#[derive(Clone, Debug)]
pub struct FailedCall {
    /// The cause.
    pub error: Error,
    /// Whether the request left.
    pub was_sent: bool,
}

impl FailedCall {
    /// Returns whether a request of this API may have taken effect, so that it must not be sent again.
    pub(crate) fn may_have_changed(&self, key: ApiKey) -> bool {
        self.was_sent && !is_read_only(key)
    }
}

pub(super) fn unsent(error: Error) -> FailedCall {
    FailedCall {
        error,
        was_sent: false,
    }
}

/// Picks the last failure if its request left, else the first that is final, else the first. `all` is not empty.
pub(crate) fn most_telling(mut all: Vec<FailedCall>) -> FailedCall {
    let index = all.iter().position(|one| !one.error.kind.is_transient());
    let sent = all.pop_if(|last| last.was_sent);
    sent.unwrap_or_else(|| all.swap_remove(index.unwrap_or(0)))
}

/// Returns whether a request only reads, so that it may be sent again when its response is lost.
fn is_read_only(key: ApiKey) -> bool {
    use ApiKey::{
        ConsumerGroupDescribe, Fetch, FindCoordinator, Metadata, OffsetFetch, StreamsGroupDescribe,
    };
    matches!(
        key,
        ConsumerGroupDescribe | Fetch | FindCoordinator | Metadata | OffsetFetch | StreamsGroupDescribe
    ) || key.name().starts_with("Describe")
        || key.name().starts_with("List")
}

impl Router {
    /// Connects to any broker, for a caller that relays a client's login.
    ///
    /// # Errors
    /// The failure of the last broker that was tried.
    pub async fn connect_without_login(&self) -> Result<Connection, FailedCall> {
        let contacts = Vec::from_iter(lock(&self.directory).contacts.iter().take(3).cloned());
        let first = self.contact();
        let deadline = Instant::now() + SETUP_TIMEOUT;
        let connect = |address: Address| {
            let config = Arc::clone(&self.config);
            async move {
                let opened = timeout_at(deadline, Connection::open_without_login(&address, &config)).await;
                opened
                    .unwrap_or(Err(ErrorKind::Timeout))
                    .map_err(|kind| kind.at(&address))
            }
        };
        let opened = first_success(contacts.into_iter().map(connect).collect(), CONTACT_TIMEOUT).await;
        let mut directory = lock(&self.directory);
        match &opened {
            Ok(connection) => directory.contacts.sort_by_key(|one| *one != connection.address),
            Err(_) => directory.contacts.sort_by_key(|one| *one == first),
        }
        opened.map_err(|error| unsent(error.unwrap_or_else(|| ErrorKind::Timeout.at(&first))))
    }

    /// Connects to any broker and logs in, for a caller that keeps the connection.
    ///
    /// # Errors
    /// [`FailedCall`]
    pub async fn connect(&self) -> Result<Connection, FailedCall> {
        let mut connection = self.connect_without_login().await?;
        connection.set_silence_timeout(TIMEOUT);
        match connection.log_in().await {
            Ok(()) => Ok(connection),
            Err(kind) => Err(unsent(kind.at(&connection.address))),
        }
    }

    /// Sends a request to one broker after another, until one responds. Returns the failure of each otherwise.
    pub(crate) async fn call_any<R: Request>(
        &self,
        versions: &RangeInclusive<i16>,
        request: &R,
        limit: Limit,
    ) -> Result<R::Response, Vec<FailedCall>> {
        let (contacts, mut failures) = (lock(&self.directory).contacts.clone(), Vec::new());
        let attempts = match limit {
            // One more than there are, since the first may fail on a connection that a restart has closed.
            Limit::Silence(_) => contacts.len().min(8) + 1,
            Limit::Deadline(_) => contacts.len(),
        };
        for (address, left) in contacts.iter().cycle().zip((1..=attempts).rev()) {
            let part = self.part_of(limit, R::KEY, address, left);
            let failed = match self.call_at(address, versions, request, part).await {
                Ok((response, _)) => {
                    lock(&self.directory).contacts.sort_by_key(|one| one != address);
                    return Ok(response);
                }
                Err(failed) => failed,
            };
            let is_final = match (limit, &failed.error.kind) {
                _ if failed.may_have_changed(R::KEY) => true,
                (Limit::Silence(_), kind) => !kind.is_transient(),
                (Limit::Deadline(at), kind) => matches!(kind, ErrorKind::Login(_)) || Instant::now() >= at,
            };
            failures.push(failed);
            if is_final {
                break;
            }
        }
        Err(failures)
    }

    /// Returns the limit for the first of `left` attempts, so that a silent broker cannot use up the time. A change
    /// gets all of it, since it must not be sent again after a timeout.
    fn part_of(&self, limit: Limit, key: ApiKey, address: &Address, left: usize) -> Limit {
        let now = Instant::now();
        match limit {
            _ if left == 1 || !is_read_only(key) => limit,
            Limit::Silence(_) => Limit::Silence(CONTACT_TIMEOUT),
            Limit::Deadline(_) if self.pool.has_idle(address) => limit,
            Limit::Deadline(at) => Limit::Deadline(now + (at - now) / left.min(3) as u32),
        }
    }

    /// Sends a request to one broker, once. Also returns the time until the first byte of the response.
    pub(crate) async fn call_at<R: Request>(
        &self,
        address: &Address,
        versions: &RangeInclusive<i16>,
        request: &R,
        limit: Limit,
    ) -> Result<(R::Response, Duration), FailedCall> {
        let (mut connection, _turn) = self.take(address, limit).await.map_err(unsent)?;
        if let Err(kind) = connection.version(R::KEY, versions) {
            self.pool.put_back(connection);
            return Err(unsent(kind.at(address)));
        }
        let call = connection.call(versions.clone(), request);
        let response = match limit {
            Limit::Silence(_) => call.await,
            Limit::Deadline(at) => until(at, address, call).await,
        };
        let response = response.map(|response| (response, connection.response_delay));
        // Only after a whole exchange: a late response must not be taken for the next one.
        match response {
            Ok(_) => self.pool.put_back(connection),
            Err(_) => self.distrust(address, limit),
        }
        response.map_err(|error| FailedCall {
            error,
            was_sent: true,
        })
    }

    /// Waits for a turn, and returns it with a connection whose login is valid.
    async fn take(
        &self,
        address: &Address,
        limit: Limit,
    ) -> Result<(Connection, SemaphorePermit<'_>), Error> {
        let deadline = match limit {
            Limit::Silence(time) => Instant::now() + time,
            Limit::Deadline(at) => at,
        };
        let Ok(Ok(turn)) = timeout_at(deadline, self.turns.acquire()).await else {
            return Err(ErrorKind::Timeout.at(address));
        };
        let ready = until(deadline, address, async {
            let mut connection = match limit {
                Limit::Silence(_) => self.pool.take(address, &self.config).await?,
                // This caller has one request at a time, so no connection will be returned.
                Limit::Deadline(_) => match self.pool.take_idle(address, &self.config.client_id) {
                    Some(connection) => connection,
                    None => Box::pin(Connection::open(address, &self.config)).await?,
                },
            };
            // Its last user may have had another client id.
            connection.config = Arc::clone(&self.config);
            if let Limit::Silence(time) = limit {
                connection.set_silence_timeout(time);
            }
            connection.renew_login().await.map_err(|kind| kind.at(address))?;
            Ok((connection, turn))
        });
        ready.await.inspect_err(|error| {
            // A broker that rejects a login is well, and so are the other connections to it.
            if !matches!(error.kind, ErrorKind::LoginInterrupted(_)) {
                self.distrust(address, limit);
            }
        })
    }

    /// Closes the idle connections to a broker that has failed. A caller with a deadline tries all contacts in
    /// each call; the others must ask another one first from now on.
    fn distrust(&self, address: &Address, limit: Limit) {
        self.pool.close_idle(address);
        if let Limit::Silence(_) = limit {
            lock(&self.directory).contacts.sort_by_key(|one| one == address);
        }
    }
}

async fn until<T>(
    deadline: Instant,
    address: &Address,
    call: impl Future<Output = Result<T, Error>>,
) -> Result<T, Error> {
    let done = timeout_at(deadline, call).await;
    done.unwrap_or_else(|_| Err(ErrorKind::Timeout.at(address)))
}
