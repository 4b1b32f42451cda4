//! Repeats the attempts of a [`Router`] until the timeout.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use anabranch_wire::ErrorCode;
use anabranch_wire::msg::MetadataResponse;
use anabranch_wire::prim::Request;
use tokio::time::{Instant, sleep};

use crate::router::{Limit, Router, Target, metadata_request, most_telling};
use crate::{Address, Config, Error, ErrorKind, probe};

const BACKOFF_MAX: Duration = Duration::from_secs(1);

/// Longer timeouts are cut to this, so that a deadline cannot overflow.
const TIMEOUT_MAX: Duration = Duration::from_secs(365 * 86_400);

/// Version 4 is the first that can ask for a topic without creating it.
const METADATA_VERSIONS: RangeInclusive<i16> = 4..=12;

/// Which broker gets a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Route<'a> {
    /// The bootstrap server that responded last, else any other broker.
    Any,
    /// The broker with this id.
    Node(i32),
    /// The controller, or a broker that forwards to it.
    Controller,
    /// The coordinator of this group.
    Group(&'a str),
    /// The coordinator of this transactional id.
    Transaction(&'a str),
}

/// Returns whether an error code says that nothing was done, and that another broker or a later attempt can serve the request.
pub fn is_moved(code: i16) -> bool {
    use ErrorCode::{
        BrokerNotAvailable, ConcurrentTransactions, CoordinatorLoadInProgress, CoordinatorNotAvailable,
        FencedLeaderEpoch, LeaderNotAvailable, NotController, NotCoordinator, NotLeaderOrFollower,
        OffsetNotAvailable, UnknownLeaderEpoch, UnstableOffsetCommit,
    };
    matches!(
        ErrorCode::from_i16(code),
        Some(
            BrokerNotAvailable
                | ConcurrentTransactions
                | CoordinatorLoadInProgress
                | CoordinatorNotAvailable
                | FencedLeaderEpoch
                | LeaderNotAvailable
                | NotController
                | NotCoordinator
                | NotLeaderOrFollower
                | OffsetNotAvailable
                | UnknownLeaderEpoch
                | UnstableOffsetCommit
        )
    )
}

/// The time that a call has left, and the pause before its next attempt.
pub(crate) struct Attempts {
    deadline: Instant,
    backoff: Duration,
}

impl Attempts {
    pub(crate) fn new(config: &Config) -> Self {
        Self {
            deadline: Instant::now() + config.timeout.min(TIMEOUT_MAX),
            backoff: config.retry_backoff.max(Duration::from_millis(1)),
        }
    }

    pub(crate) fn limit(&self) -> Limit {
        Limit::Deadline(self.deadline)
    }

    /// Pauses before another attempt. Returns false, at once, if no time would be left for it.
    pub(crate) async fn pause(&mut self) -> bool {
        if Instant::now() + 2 * self.backoff >= self.deadline {
            return false;
        }
        sleep(self.backoff).await;
        self.backoff = self.backoff.max((2 * self.backoff).min(BACKOFF_MAX));
        true
    }
}

/// A client of a cluster. It keeps one connection to each broker that it has used, and has one request in flight.
pub struct Client {
    pub(crate) router: Router,
    nodes: BTreeMap<i32, Address>,
}

impl Client {
    /// Connects to one of the bootstrap servers and learns the cluster's brokers.
    ///
    /// # Errors
    /// The failure of each server. It is returned at once if none accepts a TCP connection, else at the timeout unless it is final.
    pub async fn connect(bootstrap: &[Address], config: Config) -> Result<Self, Vec<Error>> {
        let mut attempts = Attempts::new(&config);
        let router = Router::new(bootstrap, config, METADATA_VERSIONS, 1);
        loop {
            let Err(failures) = router.refresh(&metadata_request(&[]), attempts.limit()).await else {
                let nodes = router.brokers();
                return Ok(Self { router, nodes });
            };
            let errors = Vec::from_iter(failures.into_iter().map(|failed| failed.error));
            let closed = errors
                .iter()
                .find(|error| matches!(error.kind, ErrorKind::Closed(_)));
            if let Some(closed) = closed.filter(|_| router.config.credentials.is_none())
                && let Some(foreign) = probe::required_login(&closed.address, &router.config).await
            {
                return Err(vec![ErrorKind::Foreign(foreign).at(&closed.address)]);
            }
            let is_final = errors
                .iter()
                .all(|error| matches!(error.kind, ErrorKind::Unreachable(_)))
                || errors.iter().any(|error| !error.kind.is_transient());
            if is_final || !attempts.pause().await {
                return Err(errors);
            }
        }
    }

    /// Returns the brokers of the latest metadata, by id.
    pub fn nodes(&self) -> &BTreeMap<i32, Address> {
        &self.nodes
    }

    /// Describes the cluster and these topics; `None` is all topics. Never creates a topic.
    ///
    /// # Errors
    /// [`Error`]
    pub async fn metadata(&mut self, topics: Option<&[String]>) -> Result<MetadataResponse, Error> {
        let mut request = metadata_request(topics.unwrap_or_default());
        request.topics = topics.and(request.topics);
        let response = self.call(Route::Any, METADATA_VERSIONS, &request, |_| 0).await?;
        self.router.learn(&request, &response);
        self.nodes = self.router.brokers();
        Ok(response)
    }

    /// Returns the id and address of a group's coordinator.
    ///
    /// # Errors
    /// [`Error`]
    pub async fn coordinator(&mut self, group: &str) -> Result<(i32, Address), Error> {
        let mut attempts = Attempts::new(&self.router.config);
        loop {
            match self.router.find_coordinator(0, group, attempts.limit()).await {
                Err(error) if error.kind.is_transient() && attempts.pause().await => {}
                found => return found,
            }
        }
    }

    /// Sends a request in the newest of `versions` that the broker has.
    ///
    /// `code` picks the response's error code. While that [`is_moved`], the broker is looked up again and the request is
    /// repeated; at the timeout the last response is returned. A request that changes something is never repeated after its
    /// response was lost.
    ///
    /// # Errors
    /// [`Error`]
    pub async fn call<R: Request + Sync>(
        &mut self,
        route: Route<'_>,
        versions: RangeInclusive<i16>,
        request: &R,
        code: fn(&R::Response) -> i16,
    ) -> Result<R::Response, Error> {
        let target = match route {
            Route::Any => Target::Any,
            Route::Node(id) => Target::Broker(id),
            Route::Controller => Target::Controller,
            Route::Group(id) => Target::Group(id),
            Route::Transaction(id) => Target::Transaction(id),
        };
        let mut attempts = Attempts::new(&self.router.config);
        loop {
            let sent = self.call_once(target, &versions, request, attempts.limit()).await;
            let may_repeat = match &sent {
                Ok(response) => is_moved(code(response)),
                Err(error) => error.kind.is_transient(),
            };
            if !may_repeat || !attempts.pause().await {
                return sent;
            }
            self.router.expire_brokers();
        }
    }

    /// Sends a request once, for a caller that retries by itself.
    pub(crate) async fn call_once<R: Request + Sync>(
        &mut self,
        target: Target<'_>,
        versions: &RangeInclusive<i16>,
        request: &R,
        limit: Limit,
    ) -> Result<R::Response, Error> {
        let router = &self.router;
        let sent = if let Target::Any = target {
            router
                .call_any(versions, request, limit)
                .await
                .map_err(most_telling)
        } else {
            let address = router.resolve(target, limit).await?;
            self.nodes = router.brokers();
            if let Target::Group(_) | Target::Transaction(_) = target {
                // Not every caller reports that a coordinator has moved.
                router.forget(target);
            }
            let response = router.call_at(&address, versions, request, limit).await;
            response.map(|(response, _)| response)
        };
        sent.map_err(|failed| match failed.error.kind {
            ErrorKind::Closed(_) if failed.may_have_changed(R::KEY) => {
                ErrorKind::Unconfirmed(R::KEY).at(&failed.error.address)
            }
            _ => failed.error,
        })
    }
}
