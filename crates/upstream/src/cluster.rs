//! Sends requests to the brokers of the upstream cluster, many at a time, each on a connection of its own.
//!
//! A call is one attempt. Its caller knows whether the request may be repeated.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anabranch_client::{Address, Config, Connection, Credentials, ErrorKind};
use anabranch_wire::ErrorCode;
use anabranch_wire::api::ApiKey;
use anabranch_wire::msg::metadata::MetadataRequestTopic;
use anabranch_wire::msg::{FindCoordinatorRequest, MetadataRequest, MetadataResponse};
use anabranch_wire::prim::Request;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout_at};

use crate::{Failure, error_code, lock};

/// How long a broker may be silent after a request that it does not hold back on purpose.
pub const TIMEOUT: Duration = Duration::from_secs(5);

/// The time for one broker to respond where any other would do.
const CONTACT_TIMEOUT: Duration = Duration::from_secs(2);

/// An unused connection is closed after this time, well before Kafka would close it.
const IDLE_MAX: Duration = Duration::from_secs(60);

/// Coordinators that are remembered.
const COORDINATORS_MAX: usize = 10_000;

/// Which broker gets a request.
#[derive(Clone, Copy, Debug)]
pub enum Target<'a> {
    /// The broker that responded last.
    Any,
    /// The controller, or a broker that forwards to it.
    Controller,
    /// The broker with this id.
    Broker(i32),
    /// The coordinator of this group.
    Group(&'a str),
    /// The coordinator of this transactional id.
    Transaction(&'a str),
}

impl Target<'_> {
    fn coordinator_key(self) -> Option<(i8, String)> {
        match self {
            Self::Group(id) => Some((0, id.to_owned())),
            Self::Transaction(id) => Some((1, id.to_owned())),
            Self::Any | Self::Controller | Self::Broker(_) => None,
        }
    }
}

/// The leader of each partition of a topic; -1 if it has none.
type Leaders = Arc<BTreeMap<i32, i32>>;

/// What the cluster has said of itself.
#[derive(Debug, Default)]
struct Directory {
    /// The bootstrap servers and the brokers. One that fails goes to the end.
    contacts: Vec<Address>,
    bootstrap: Vec<Address>,
    brokers: BTreeMap<i32, Address>,
    controller: i32,
    leaders: BTreeMap<String, Leaders>,
    coordinators: BTreeMap<(i8, String), Address>,
}

/// A client of the upstream cluster under one identity.
pub struct Cluster {
    config: Arc<Config>,
    directory: Arc<Mutex<Directory>>,
    idle: Mutex<BTreeMap<Address, Vec<(Connection, Instant)>>>,
    /// Bounds the requests in flight, and so the connections.
    turns: Semaphore,
}

impl Cluster {
    /// Creates a client with at most `requests_max` requests in flight. `bootstrap` must not be empty.
    pub fn new(bootstrap: &[Address], config: Config, requests_max: usize) -> Arc<Self> {
        let directory = Directory {
            contacts: bootstrap.to_vec(),
            bootstrap: bootstrap.to_vec(),
            ..Directory::default()
        };
        Self::with(Arc::new(config), Arc::new(Mutex::new(directory)), requests_max)
    }

    fn with(config: Arc<Config>, directory: Arc<Mutex<Directory>>, requests_max: usize) -> Arc<Self> {
        Arc::new(Self {
            config,
            directory,
            idle: Mutex::default(),
            turns: Semaphore::new(requests_max),
        })
    }

    /// Returns a client with the same identity, whose requests do not wait for those of this one.
    pub fn separate(&self, requests_max: usize) -> Arc<Self> {
        Self::with(
            Arc::clone(&self.config),
            Arc::clone(&self.directory),
            requests_max,
        )
    }

    /// Returns a client that logs in with other credentials.
    pub fn as_user(&self, credentials: Credentials, requests_max: usize) -> Arc<Self> {
        let config = Config {
            credentials: Some(credentials),
            ..Config::clone(&self.config)
        };
        Self::new(&lock(&self.directory).contacts, config, requests_max)
    }

    /// Connects to any broker, for a caller that relays a client's login.
    ///
    /// # Errors
    /// The failure of the last broker that was tried.
    pub async fn connect_without_login(&self) -> Result<Connection, Failure> {
        let mut attempts = lock(&self.directory).contacts.len().min(3);
        loop {
            let address = self.contact();
            let open = Connection::open_without_login(&address, &self.config);
            let opened = timeout_at(Instant::now() + CONTACT_TIMEOUT, open).await;
            match opened.unwrap_or(Err(ErrorKind::Timeout)) {
                Ok(connection) => return Ok(connection),
                Err(kind) => {
                    self.distrust(&address);
                    attempts -= 1;
                    if attempts == 0 {
                        return Err(Failure::NotSent(anabranch_client::Error { address, kind }));
                    }
                }
            }
        }
    }

    /// Sends a request once, in the newest of `versions` that the broker has. `timeout` bounds the wait for a
    /// connection, and each silence on it: a response that keeps arriving may take longer.
    ///
    /// # Errors
    /// [`Failure`]. Error codes in the response are the caller's; after one that says "moved", call [`Self::forget`].
    pub async fn call<R: Request>(
        &self,
        target: Target<'_>,
        versions: RangeInclusive<i16>,
        request: &R,
        timeout: Duration,
    ) -> Result<R::Response, Failure> {
        let address = self.resolve(target).await?;
        let response = self.call_at(&address, versions, request, timeout).await;
        if response.is_err() {
            self.forget(target);
        }
        response
    }

    async fn call_at<R: Request>(
        &self,
        address: &Address,
        versions: RangeInclusive<i16>,
        request: &R,
        timeout: Duration,
    ) -> Result<R::Response, Failure> {
        let deadline = Instant::now() + timeout;
        let Ok(_turn) = timeout_at(deadline, self.turns.acquire()).await else {
            return Err(Failure::NotSent(timed_out(address)));
        };
        let mut connection = self.connection(address, R::KEY, &versions, deadline).await?;
        connection.set_silence_timeout(timeout);
        match connection.call(versions, request).await {
            Ok(response) => {
                let mut idle = lock(&self.idle);
                idle.entry(address.clone())
                    .or_default()
                    .push((connection, Instant::now()));
                Ok(response)
            }
            Err(error) => {
                self.distrust(address);
                Err(Failure::Unanswered(error))
            }
        }
    }

    async fn connection(
        &self,
        address: &Address,
        key: ApiKey,
        versions: &RangeInclusive<i16>,
        deadline: Instant,
    ) -> Result<Connection, Failure> {
        let pooled = {
            let mut idle = lock(&self.idle);
            idle.retain(|_, all| {
                all.retain(|(_, since)| since.elapsed() < IDLE_MAX);
                !all.is_empty()
            });
            idle.get_mut(address).and_then(Vec::pop)
        };
        let connection = match pooled {
            Some((connection, _)) => connection,
            None => {
                let opened = timeout_at(deadline, Connection::open(address, &self.config)).await;
                let opened = opened.unwrap_or_else(|_| Err(timed_out(address)));
                opened
                    .inspect_err(|_| self.distrust(address))
                    .map_err(Failure::NotSent)?
            }
        };
        match connection.version(key, versions) {
            Ok(_) => Ok(connection),
            Err(kind) => {
                let address = address.clone();
                lock(&self.idle)
                    .entry(address.clone())
                    .or_default()
                    .push((connection, Instant::now()));
                Err(Failure::NotSent(anabranch_client::Error { address, kind }))
            }
        }
    }

    /// Closes the idle connections to a broker that has failed, and asks others first from now on.
    fn distrust(&self, address: &Address) {
        lock(&self.idle).remove(address);
        let contacts = &mut lock(&self.directory).contacts;
        if let Some(index) = contacts.iter().position(|contact| contact == address) {
            contacts[index..].rotate_left(1);
        }
    }

    fn contact(&self) -> Address {
        lock(&self.directory).contacts[0].clone()
    }

    /// Sends a request that only reads to one broker after another, until one responds.
    async fn ask_any<R: Request>(
        &self,
        versions: RangeInclusive<i16>,
        request: &R,
    ) -> Result<R::Response, Failure> {
        // One more than there are, since the first may fail on a connection that a restart has closed.
        let mut attempts = lock(&self.directory).contacts.len().min(8) + 1;
        loop {
            attempts -= 1;
            let timeout = if attempts == 0 { TIMEOUT } else { CONTACT_TIMEOUT };
            match self
                .call_at(&self.contact(), versions.clone(), request, timeout)
                .await
            {
                Err(failure) if failure.is_transient() && attempts > 0 => {}
                done => return done,
            }
        }
    }

    /// Sends a Metadata request, and remembers the brokers and leaders.
    ///
    /// # Errors
    /// [`Failure`]
    pub async fn metadata(&self, request: &MetadataRequest) -> Result<MetadataResponse, Failure> {
        let response = self.ask_any(10..=12, request).await?;
        let mut directory = lock(&self.directory);
        if !response.brokers.is_empty() {
            let brokers = response.brokers.iter();
            directory.brokers = brokers
                .map(|broker| (broker.node_id, Address::advertised(&broker.host, broker.port)))
                .collect();
            let Directory {
                contacts,
                bootstrap,
                brokers,
                ..
            } = &mut *directory;
            contacts.retain(|one| bootstrap.contains(one) || brokers.values().any(|broker| broker == one));
            for address in brokers.values() {
                if !contacts.contains(address) {
                    contacts.push(address.clone());
                }
            }
        }
        directory.controller = response.controller_id;
        for topic in response.topics.iter().filter(|_| request.topics.is_some()) {
            let Some(name) = &topic.name else { continue };
            let leaders = topic
                .partitions
                .iter()
                .map(|one| (one.partition_index, one.leader_id));
            match topic.error_code {
                0 => directory
                    .leaders
                    .insert(name.clone(), Arc::new(leaders.collect())),
                _ => directory.leaders.remove(name),
            };
        }
        Ok(response)
    }

    /// Describes these topics, without creating any.
    ///
    /// # Errors
    /// [`Failure`]
    pub async fn describe(&self, names: &[String]) -> Result<MetadataResponse, Failure> {
        self.metadata(&metadata_request(names)).await
    }

    /// Returns the leader of each partition, in order. Asks Kafka once for those that are not remembered.
    pub async fn leaders(&self, partitions: &[(&str, i32)]) -> Vec<Result<i32, Failure>> {
        let known = |directory: &Directory, (topic, index): (&str, i32)| {
            let leader = directory
                .leaders
                .get(topic)
                .and_then(|all| all.get(&index).copied());
            leader.map(|leader| Some(leader).filter(|leader| *leader >= 0))
        };
        let mut missing: Vec<String> = {
            let directory = lock(&self.directory);
            let unknown = partitions
                .iter()
                .filter(|one| known(&directory, **one).flatten().is_none());
            unknown.map(|(topic, _)| (*topic).to_owned()).collect()
        };
        missing.sort_unstable();
        missing.dedup();
        let described = match missing.is_empty() {
            true => Ok(MetadataResponse::default()),
            false => self.describe(&missing).await,
        };
        let errors: BTreeMap<&str, i16> = described
            .iter()
            .flat_map(|response| &response.topics)
            .filter_map(|topic| Some((topic.name.as_deref()?, topic.error_code)))
            .collect();
        let directory = lock(&self.directory);
        let leader = |one: &(&str, i32)| match (known(&directory, *one), &described) {
            (Some(Some(leader)), _) => Ok(leader),
            (_, Err(failure)) => Err(failure.clone()),
            (None, Ok(_)) if errors.contains_key(one.0) => {
                Failure::check(errors[one.0])?;
                Err(Failure::Rejected(ErrorCode::UnknownTopicOrPartition))
            }
            (_, Ok(_)) => Err(Failure::Rejected(ErrorCode::LeaderNotAvailable)),
        };
        partitions.iter().map(leader).collect()
    }

    /// Forgets the leaders of a topic, after an error from one of them.
    pub fn forget_leaders(&self, topic: &str) {
        lock(&self.directory).leaders.remove(topic);
    }

    /// Forgets which broker a target is, after an error from it.
    pub fn forget(&self, target: Target<'_>) {
        let mut directory = lock(&self.directory);
        match (target, target.coordinator_key()) {
            (_, Some(key)) => drop(directory.coordinators.remove(&key)),
            (Target::Controller, _) => directory.controller = -1,
            (Target::Broker(id), _) => {
                directory
                    .leaders
                    .retain(|_, all| all.values().all(|leader| *leader != id));
            }
            _ => {}
        }
    }

    /// Checks the error code of a coordinator's response, and forgets the coordinator if it has moved.
    ///
    /// # Errors
    /// [`Failure::Rejected`], unless the code is 0.
    pub fn check(&self, target: Target<'_>, code: i16) -> Result<(), Failure> {
        use ErrorCode::{CoordinatorNotAvailable, NotController, NotCoordinator};
        if matches!(
            error_code(code),
            NotCoordinator | CoordinatorNotAvailable | NotController
        ) {
            self.forget(target);
        }
        Failure::check(code)
    }

    async fn resolve(&self, target: Target<'_>) -> Result<Address, Failure> {
        if let Some(key) = target.coordinator_key() {
            return self.coordinator(key).await;
        }
        let find = || {
            let directory = lock(&self.directory);
            match target {
                Target::Broker(id) => directory.brokers.get(&id).cloned(),
                Target::Controller => directory.brokers.get(&directory.controller).cloned(),
                _ => directory.contacts.first().cloned(),
            }
        };
        if let Some(address) = find() {
            return Ok(address);
        }
        self.describe(&[]).await?;
        find().ok_or_else(|| {
            self.forget(target);
            Failure::Rejected(ErrorCode::LeaderNotAvailable)
        })
    }

    async fn coordinator(&self, key: (i8, String)) -> Result<Address, Failure> {
        if let Some(address) = lock(&self.directory).coordinators.get(&key) {
            return Ok(address.clone());
        }
        let request = FindCoordinatorRequest {
            key: key.1.clone(),
            key_type: key.0,
            ..Default::default()
        };
        let response = self.ask_any(1..=3, &request).await?;
        Failure::check(response.error_code)?;
        let address = Address::advertised(&response.host, response.port);
        let coordinators = &mut lock(&self.directory).coordinators;
        if coordinators.len() >= COORDINATORS_MAX {
            coordinators.clear();
        }
        coordinators.insert(key, address.clone());
        Ok(address)
    }
}

fn timed_out(address: &Address) -> anabranch_client::Error {
    anabranch_client::Error {
        address: address.clone(),
        kind: ErrorKind::Timeout,
    }
}

/// Returns a Metadata request for these topics that creates none.
pub fn metadata_request(names: &[String]) -> MetadataRequest {
    let topic = |name: &String| MetadataRequestTopic {
        name: Some(name.clone()),
        ..Default::default()
    };
    MetadataRequest {
        topics: Some(names.iter().map(topic).collect()),
        allow_auto_topic_creation: false,
        ..Default::default()
    }
}
