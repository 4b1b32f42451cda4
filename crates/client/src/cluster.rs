//! Sends each request to the broker that can serve it, and retries until the timeout.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use anabranch_wire::ErrorCode;
use anabranch_wire::api::ApiKey;
use anabranch_wire::msg::metadata::MetadataRequestTopic;
use anabranch_wire::msg::{
    FindCoordinatorRequest, FindCoordinatorResponse, MetadataRequest, MetadataResponse,
};
use anabranch_wire::prim::Request;
use bytes::Bytes;
use tokio::time::{Instant, sleep, timeout_at};

use crate::connection::{decode, encode};
use crate::{Address, Config, Connection, Error, ErrorKind, printable, probe};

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

/// Returns whether a request only reads, so that it may be sent again when its response is lost.
fn is_read_only(key: ApiKey) -> bool {
    use ApiKey::{ConsumerGroupDescribe, Fetch, FindCoordinator, Metadata, OffsetFetch};
    matches!(
        key,
        ConsumerGroupDescribe | Fetch | FindCoordinator | Metadata | OffsetFetch
    ) || key.name().starts_with("Describe")
        || key.name().starts_with("List")
}

/// Encodes a request, given its correlation id, the client id and the version.
type Encoder<'a> = dyn Fn(i32, &str, i16) -> Result<Bytes, ErrorKind> + Send + Sync + 'a;

/// A request without its type, so that the code that sends it is compiled once.
struct Outgoing<'a> {
    key: ApiKey,
    versions: RangeInclusive<i16>,
    encode: Box<Encoder<'a>>,
}

impl<'a> Outgoing<'a> {
    fn new<R: Request + Sync>(versions: RangeInclusive<i16>, request: &'a R) -> Self {
        Self {
            key: R::KEY,
            versions,
            encode: Box::new(move |id, client_id, version| encode(id, client_id, request, version)),
        }
    }
}

/// A response that is not decoded yet.
struct Incoming {
    frame: Bytes,
    version: i16,
    from: Address,
}

impl Incoming {
    fn decode<T: anabranch_wire::prim::Message>(self) -> Result<T, Error> {
        decode(self.frame, self.version).map_err(|kind| kind.at(&self.from))
    }
}

/// The time that a call has left, and the pause before its next attempt.
pub(crate) struct Attempts {
    pub(crate) deadline: Instant,
    backoff: Duration,
}

impl Attempts {
    pub(crate) fn new(config: &Config) -> Self {
        Self {
            deadline: Instant::now() + config.timeout.min(TIMEOUT_MAX),
            backoff: config.retry_backoff.max(Duration::from_millis(1)),
        }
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
    pub(crate) config: Arc<Config>,
    bootstrap: Vec<Address>,
    /// The bootstrap servers, then the brokers that were advertised. The one that responded last is first.
    contacts: Vec<Address>,
    connections: BTreeMap<Address, Connection>,
    nodes: BTreeMap<i32, Address>,
    controller: i32,
}

impl Client {
    /// Connects to one of the bootstrap servers and learns the cluster's brokers.
    ///
    /// # Errors
    /// The failure of each server. It is returned at once if none accepts a TCP connection, else at the timeout unless it is final.
    pub async fn connect(bootstrap: &[Address], config: Config) -> Result<Self, Vec<Error>> {
        let mut attempts = Attempts::new(&config);
        let mut client = Self {
            config: Arc::new(config),
            bootstrap: bootstrap.to_vec(),
            contacts: bootstrap.to_vec(),
            connections: BTreeMap::new(),
            nodes: BTreeMap::new(),
            controller: -1,
        };
        let request = metadata_request(Some(&[]));
        loop {
            let sent = client
                .send_to_any(&Outgoing::new(METADATA_VERSIONS, &request), attempts.deadline)
                .await;
            let errors = match sent.and_then(|response| response.decode().map_err(|error| vec![error])) {
                Ok(response) => {
                    client.learn(&response);
                    return Ok(client);
                }
                Err(errors) => errors,
            };
            let closed = errors
                .iter()
                .find(|error| matches!(error.kind, ErrorKind::Closed(_)));
            if let Some(closed) = closed.filter(|_| client.config.credentials.is_none())
                && let Some(foreign) = probe::required_login(&closed.address, &client.config).await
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
        let request = metadata_request(topics);
        let response = self.call(Route::Any, METADATA_VERSIONS, &request, |_| 0).await?;
        self.learn(&response);
        Ok(response)
    }

    /// Returns the id and address of a group's coordinator.
    ///
    /// # Errors
    /// [`Error`]
    pub async fn coordinator(&mut self, group: &str) -> Result<(i32, Address), Error> {
        let mut attempts = Attempts::new(&self.config);
        loop {
            match self.find_coordinator(0, group, attempts.deadline).await {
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
        let (request, mut attempts) = (Outgoing::new(versions, request), Attempts::new(&self.config));
        loop {
            let response = self
                .send_until_deadline(route, &request, &mut attempts)
                .await?
                .decode()?;
            if !is_moved(code(&response)) || !attempts.pause().await {
                return Ok(response);
            }
            self.nodes.clear();
        }
    }

    /// Sends a request once, for a caller that retries by itself.
    pub(crate) async fn call_once<R: Request + Sync>(
        &mut self,
        route: Route<'_>,
        versions: RangeInclusive<i16>,
        request: &R,
        deadline: Instant,
    ) -> Result<R::Response, Error> {
        self.send(route, &Outgoing::new(versions, request), deadline)
            .await?
            .decode()
    }

    pub(crate) async fn metadata_once(
        &mut self,
        topics: &[String],
        deadline: Instant,
    ) -> Result<MetadataResponse, Error> {
        let request = metadata_request(Some(topics));
        let sent = self
            .send_to_any(&Outgoing::new(METADATA_VERSIONS, &request), deadline)
            .await;
        let response = sent.map_err(most_telling)?.decode()?;
        self.learn(&response);
        Ok(response)
    }

    async fn send_until_deadline(
        &mut self,
        route: Route<'_>,
        request: &Outgoing<'_>,
        attempts: &mut Attempts,
    ) -> Result<Incoming, Error> {
        loop {
            match self.send(route, request, attempts.deadline).await {
                Err(error) if error.kind.is_transient() && attempts.pause().await => self.nodes.clear(),
                sent => return sent,
            }
        }
    }

    async fn send(
        &mut self,
        route: Route<'_>,
        request: &Outgoing<'_>,
        deadline: Instant,
    ) -> Result<Incoming, Error> {
        let address = match route {
            Route::Any => return self.send_to_any(request, deadline).await.map_err(most_telling),
            Route::Node(id) => self.find_node(Some(id), deadline).await?,
            Route::Controller => self.find_node(None, deadline).await?,
            Route::Group(id) => self.find_coordinator(0, id, deadline).await?.1,
            Route::Transaction(id) => self.find_coordinator(1, id, deadline).await?.1,
        };
        self.send_to(&address, request, deadline).await
    }

    /// Tries the contacts in turn. One that has no connection yet gets its share of the time, so that it cannot use it all up.
    /// A change gets all of the time, since it must not be sent again after a timeout.
    async fn send_to_any(
        &mut self,
        request: &Outgoing<'_>,
        deadline: Instant,
    ) -> Result<Incoming, Vec<Error>> {
        let mut errors = Vec::new();
        for index in 0..self.contacts.len() {
            let address = self.contacts[index].clone();
            let sharers = match self.connections.contains_key(&address) || !is_read_only(request.key) {
                true => 1,
                false => (self.contacts.len() - index).min(3) as u32,
            };
            let now = Instant::now();
            match self
                .send_to(
                    &address,
                    request,
                    now + deadline.saturating_duration_since(now) / sharers,
                )
                .await
            {
                Ok(response) => {
                    self.contacts[..=index].rotate_right(1);
                    return Ok(response);
                }
                Err(error)
                    if matches!(error.kind, ErrorKind::Login(_) | ErrorKind::Unconfirmed(_))
                        || Instant::now() >= deadline =>
                {
                    errors.push(error);
                    break;
                }
                Err(error) => errors.push(error),
            }
        }
        Err(errors)
    }

    async fn send_to(
        &mut self,
        address: &Address,
        request: &Outgoing<'_>,
        deadline: Instant,
    ) -> Result<Incoming, Error> {
        // The connection is put back only after a whole exchange: a late response must not be taken for the next one.
        let (pooled, config) = (self.connections.remove(address), &self.config);
        let exchange = async {
            let mut connection = match pooled {
                Some(connection) => connection,
                None => Connection::open(address, config)
                    .await
                    .map_err(|error| error.kind)?,
            };
            connection.renew_login().await?;
            let version = connection.version(request.key, &request.versions)?;
            let id = connection.next_id();
            let frame = (request.encode)(id, &config.client_id, version)?;
            match connection.exchange(id, &frame, config.response_bytes_max).await {
                Ok(frame) => Ok((connection, frame, version)),
                Err(ErrorKind::Closed(_)) if !is_read_only(request.key) => {
                    Err(ErrorKind::Unconfirmed(request.key))
                }
                Err(kind) => Err(kind),
            }
        };
        let done = timeout_at(deadline, exchange)
            .await
            .unwrap_or(Err(ErrorKind::Timeout));
        let (connection, frame, version) = done.map_err(|kind| kind.at(address))?;
        self.connections.insert(address.clone(), connection);
        let from = address.clone();
        Ok(Incoming { frame, version, from })
    }

    /// Returns the address of a broker; `None` is the controller.
    async fn find_node(&mut self, id: Option<i32>, deadline: Instant) -> Result<Address, Error> {
        if !self.nodes.contains_key(&id.unwrap_or(self.controller)) {
            self.metadata_once(&[], deadline).await?;
        }
        let found = self.nodes.get(&id.unwrap_or(self.controller)).cloned();
        found.ok_or_else(|| {
            let text = id.map_or_else(
                || "the cluster has no controller".to_owned(),
                |id| format!("the cluster has no running broker {id}"),
            );
            let code = ErrorCode::BrokerNotAvailable.code();
            ErrorKind::Rejected { code, text }.at(&self.contacts[0])
        })
    }

    async fn find_coordinator(
        &mut self,
        key_type: i8,
        key: &str,
        deadline: Instant,
    ) -> Result<(i32, Address), Error> {
        let request = FindCoordinatorRequest {
            key: key.to_owned(),
            key_type,
            ..Default::default()
        };
        let sent = self.send_to_any(&Outgoing::new(1..=3, &request), deadline).await;
        let response: FindCoordinatorResponse = sent.map_err(most_telling)?.decode()?;
        if response.error_code == 0 {
            return Ok((
                response.node_id,
                Address::advertised(&response.host, response.port),
            ));
        }
        let code = response.error_code;
        let text = match (response.error_message, ErrorCode::from_i16(code)) {
            (Some(message), _) if !message.is_empty() => printable(&message),
            (_, Some(known)) => known.meaning().to_owned(),
            _ => format!("error {code}"),
        };
        Err(ErrorKind::Rejected { code, text }.at(&self.contacts[0]))
    }

    fn learn(&mut self, response: &MetadataResponse) {
        let nodes = response.brokers.iter();
        self.nodes = nodes
            .map(|node| (node.node_id, Address::advertised(&node.host, node.port)))
            .collect();
        self.controller = response.controller_id;
        let is_known = |address: &Address| {
            self.bootstrap.contains(address) || self.nodes.values().any(|node| node == address)
        };
        self.contacts.retain(is_known);
        self.connections.retain(|address, _| is_known(address));
        for address in self.nodes.values() {
            if !self.contacts.contains(address) {
                self.contacts.push(address.clone());
            }
        }
    }
}

/// Picks the first error that is final, else the first. A connected client has a contact, so there is one.
fn most_telling(mut errors: Vec<Error>) -> Error {
    let index = errors.iter().position(|error| !error.kind.is_transient());
    errors.swap_remove(index.unwrap_or(0))
}

fn metadata_request(topics: Option<&[String]>) -> MetadataRequest {
    let topic = |name: &String| MetadataRequestTopic {
        name: Some(name.clone()),
        ..Default::default()
    };
    MetadataRequest {
        topics: topics.map(|names| names.iter().map(topic).collect()),
        allow_auto_topic_creation: false,
        ..Default::default()
    }
}
