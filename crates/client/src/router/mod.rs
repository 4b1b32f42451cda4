//! Sends requests to the brokers of a cluster, many at a time, each on a connection of its own.
//!
//! A call is one attempt. Its caller knows whether the request may be repeated.

mod connections;
mod coordinators;
mod leaders;
mod pipeline;
mod pool;

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anabranch_wire::ErrorCode;
use anabranch_wire::msg::metadata::MetadataRequestTopic;
use anabranch_wire::msg::{FindCoordinatorRequest, MetadataRequest, MetadataResponse};
use anabranch_wire::prim::Request;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use crate::{Address, Config, Credentials, Error, ErrorKind, printable};
pub use connections::FailedCall;
use connections::unsent;
pub(crate) use connections::{Limit, most_telling};
use coordinators::Coordinators;
use leaders::Leaders;
pub use pipeline::{Pipeline, Produce};
use pool::Pool;

/// How long a broker may be silent after a request that it does not hold back on purpose.
pub const TIMEOUT: Duration = Duration::from_secs(5);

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
    fn coordinator_key(self) -> Option<coordinators::Key> {
        match self {
            Self::Group(id) => Some((0, id.to_owned())),
            Self::Transaction(id) => Some((1, id.to_owned())),
            Self::Any | Self::Controller | Self::Broker(_) => None,
        }
    }
}

/// What the cluster has said of itself.
#[derive(Debug, Default)]
struct Directory {
    /// The bootstrap servers and the brokers, in the order in which they are tried.
    contacts: Vec<Address>,
    bootstrap: Vec<Address>,
    brokers: BTreeMap<i32, Address>,
    /// The brokers are looked up again before the next use.
    is_expired: bool,
    controller: i32,
    leaders: Leaders,
    coordinators: Coordinators,
}

/// A client of a cluster under one identity.
pub struct Router {
    pub(crate) config: Arc<Config>,
    metadata_versions: RangeInclusive<i16>,
    directory: Arc<Mutex<Directory>>,
    pool: Arc<Pool>,
    /// Bounds the requests in flight, and so the connections.
    turns: Arc<Semaphore>,
}

impl Router {
    /// Creates a client with at most `requests_max` requests in flight. `bootstrap` must not be empty.
    pub fn new(
        bootstrap: &[Address],
        config: Config,
        metadata_versions: RangeInclusive<i16>,
        requests_max: usize,
    ) -> Self {
        let directory = Directory {
            contacts: bootstrap.to_vec(),
            bootstrap: bootstrap.to_vec(),
            ..Directory::default()
        };
        Self {
            config: Arc::new(config),
            metadata_versions,
            directory: Arc::new(Mutex::new(directory)),
            pool: Arc::default(),
            turns: Arc::new(Semaphore::new(requests_max)),
        }
    }

    /// Returns a client with the same identity, whose requests do not wait for those of this one.
    pub fn separate(&self, requests_max: usize) -> Self {
        Self {
            config: Arc::clone(&self.config),
            metadata_versions: self.metadata_versions.clone(),
            directory: Arc::clone(&self.directory),
            pool: Arc::default(),
            turns: Arc::new(Semaphore::new(requests_max)),
        }
    }

    /// Returns this client under another client id. Both share their connections and their bound on requests.
    pub fn named(&self, client_id: &str) -> Self {
        let config = Config {
            client_id: client_id.to_owned(),
            ..Config::clone(&self.config)
        };
        Self {
            config: Arc::new(config),
            metadata_versions: self.metadata_versions.clone(),
            directory: Arc::clone(&self.directory),
            pool: Arc::clone(&self.pool),
            turns: Arc::clone(&self.turns),
        }
    }

    /// Returns a client that logs in with other credentials.
    pub fn as_user(&self, credentials: Credentials, requests_max: usize) -> Self {
        let config = Config {
            credentials: Some(credentials),
            service_login: None,
            ..Config::clone(&self.config)
        };
        let versions = self.metadata_versions.clone();
        Self::new(&lock(&self.directory).contacts, config, versions, requests_max)
    }

    /// Sends a request once, in the newest of `versions` that the broker has. `timeout` bounds the wait for a
    /// connection, and each silence on it: a response that keeps arriving may take longer.
    ///
    /// # Errors
    /// [`FailedCall`]. Error codes in the response are the caller's; after one that says "moved", call [`Self::forget`].
    pub async fn call<R: Request>(
        &self,
        target: Target<'_>,
        versions: RangeInclusive<i16>,
        request: &R,
        timeout: Duration,
    ) -> Result<R::Response, FailedCall> {
        Ok(self.timed_call(target, versions, request, timeout).await?.0)
    }

    /// Does [`Self::call`], and also returns the time from the request to the first byte of its response.
    ///
    /// # Errors
    /// [`FailedCall`]
    pub async fn timed_call<R: Request>(
        &self,
        target: Target<'_>,
        versions: RangeInclusive<i16>,
        request: &R,
        timeout: Duration,
    ) -> Result<(R::Response, Duration), FailedCall> {
        let address = self.resolve(target, Limit::LOOKUP).await.map_err(unsent)?;
        let response = self
            .call_at(&address, &versions, request, Limit::Silence(timeout))
            .await;
        response.inspect_err(|_| self.forget(target))
    }

    fn contact(&self) -> Address {
        lock(&self.directory).contacts[0].clone()
    }

    /// Returns the brokers of the last Metadata response, by id.
    pub fn brokers(&self) -> BTreeMap<i32, Address> {
        lock(&self.directory).brokers.clone()
    }

    pub(crate) fn expire_brokers(&self) {
        lock(&self.directory).is_expired = true;
    }

    /// Sends a Metadata request, and remembers the brokers and leaders.
    ///
    /// # Errors
    /// [`FailedCall`]
    pub async fn metadata(&self, request: &MetadataRequest) -> Result<MetadataResponse, FailedCall> {
        self.refresh(request, Limit::LOOKUP).await.map_err(most_telling)
    }

    pub(crate) async fn refresh(
        &self,
        request: &MetadataRequest,
        limit: Limit,
    ) -> Result<MetadataResponse, Vec<FailedCall>> {
        let response = self.call_any(&self.metadata_versions, request, limit).await;
        response.inspect(|response| self.learn(request, response))
    }

    pub(crate) fn learn(&self, request: &MetadataRequest, response: &MetadataResponse) {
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
        (directory.controller, directory.is_expired) = (response.controller_id, false);
        let named: &[_] = if request.topics.is_some() {
            &response.topics
        } else {
            &[]
        };
        directory.leaders.learn(named, Instant::now());
    }

    /// Returns the leader of each partition, in order. Asks Kafka once for those that are not remembered.
    pub async fn leaders(&self, partitions: &[(&str, i32)]) -> Vec<Result<i32, FailedCall>> {
        self.leaders_within(partitions, Limit::LOOKUP).await
    }

    pub(crate) async fn leaders_within(
        &self,
        partitions: &[(&str, i32)],
        limit: Limit,
    ) -> Vec<Result<i32, FailedCall>> {
        let known = |directory: &mut Directory, (topic, index): (&str, i32)| {
            let leader = directory.leaders.get(topic, index, Instant::now());
            leader.map(|leader| Some(leader).filter(|leader| *leader >= 0))
        };
        let mut missing: Vec<String> = {
            let mut directory = lock(&self.directory);
            let unknown = partitions
                .iter()
                .filter(|one| known(&mut directory, **one).flatten().is_none());
            unknown.map(|(topic, _)| (*topic).to_owned()).collect()
        };
        missing.sort_unstable();
        missing.dedup();
        let described = match missing.is_empty() {
            true => Ok(MetadataResponse::default()),
            false => self.refresh(&metadata_request(&missing), limit).await,
        };
        let described = described.map_err(most_telling);
        let errors: BTreeMap<&str, i16> = described
            .iter()
            .flat_map(|response| &response.topics)
            .filter_map(|topic| Some((topic.name.as_deref()?, topic.error_code)))
            .collect();
        let mut directory = lock(&self.directory);
        let leader = |one: &(&str, i32)| {
            let code = match (known(&mut directory, *one), &described, errors.get(one.0)) {
                (Some(Some(leader)), ..) => return Ok(leader),
                (_, Err(failed), _) => return Err(failed.clone()),
                (None, _, Some(0)) => ErrorCode::UnknownTopicOrPartition.code(),
                (None, _, Some(code)) => *code,
                _ => ErrorCode::LeaderNotAvailable.code(),
            };
            let text = format!("{}-{} has no leader", one.0, one.1);
            Err(unsent(
                ErrorKind::Rejected { code, text }.at(&directory.contacts[0]),
            ))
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
            (_, Some(key)) => directory.coordinators.remove(&key),
            (Target::Controller, _) => directory.controller = -1,
            (Target::Broker(id), _) => directory.leaders.remove_led_by(id),
            _ => {}
        }
    }

    pub(crate) async fn resolve(&self, target: Target<'_>, limit: Limit) -> Result<Address, Error> {
        if let Some(key) = target.coordinator_key() {
            return self.coordinator(key, limit).await;
        }
        let find = || {
            let directory = lock(&self.directory);
            match target {
                _ if directory.is_expired => None,
                Target::Broker(id) => directory.brokers.get(&id).cloned(),
                Target::Controller => directory.brokers.get(&directory.controller).cloned(),
                _ => directory.contacts.first().cloned(),
            }
        };
        if let Some(address) = find() {
            return Ok(address);
        }
        let refreshed = self.refresh(&metadata_request(&[]), limit).await;
        refreshed.map_err(|all| most_telling(all).error)?;
        find().ok_or_else(|| {
            self.forget(target);
            let text = match target {
                Target::Broker(id) => format!("the cluster has no running broker {id}"),
                _ => "the cluster has no controller".to_owned(),
            };
            let code = ErrorCode::BrokerNotAvailable.code();
            ErrorKind::Rejected { code, text }.at(&self.contact())
        })
    }

    async fn coordinator(&self, key: coordinators::Key, limit: Limit) -> Result<Address, Error> {
        if let Some(address) = lock(&self.directory).coordinators.get(&key, Instant::now()) {
            return Ok(address);
        }
        let (_, address) = self.find_coordinator(key.0, &key.1, limit).await?;
        let coordinators = &mut lock(&self.directory).coordinators;
        coordinators.insert(key, address.clone(), Instant::now());
        Ok(address)
    }

    /// Asks for the id and address of a coordinator.
    pub(crate) async fn find_coordinator(
        &self,
        key_type: i8,
        key: &str,
        limit: Limit,
    ) -> Result<(i32, Address), Error> {
        let request = FindCoordinatorRequest {
            key: key.to_owned(),
            key_type,
            ..Default::default()
        };
        let sent = self.call_any(&(1..=3), &request, limit).await;
        let found = sent.map_err(|all| most_telling(all).error)?;
        let code = found.error_code;
        let text = match (found.error_message, ErrorCode::from_i16(code)) {
            _ if code == 0 => return Ok((found.node_id, Address::advertised(&found.host, found.port))),
            (Some(message), _) if !message.is_empty() => printable(&message),
            (_, Some(known)) => known.meaning().to_owned(),
            _ => format!("error {code}"),
        };
        Err(ErrorKind::Rejected { code, text }.at(&self.contact()))
    }
}

/// Locks a mutex. A panic under one leaves at worst a cache entry missing.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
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
