//! The upstream cluster as a node's tasks share it. A call is one attempt of a [`Router`].

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use anabranch_client::router::{Pipeline, Router};
pub use anabranch_client::router::{TIMEOUT, Target, metadata_request};
use anabranch_client::{Address, Config, Connection, Credentials};
use anabranch_wire::ErrorCode;
use anabranch_wire::msg::{MetadataRequest, MetadataResponse};
use anabranch_wire::prim::Request;

use crate::clock::KafkaClock;
use crate::journal::{Attempts, Dating};
use crate::kafka::{self, Kafka, Runtime};
use crate::nodes::Outbox;
use crate::{Failure, error_code};

/// A client of the upstream cluster under one identity.
pub struct Cluster {
    router: Router,
    pub(crate) runtime: Runtime,
    /// The rack from whose replicas records are read, if Kafka offers that.
    pub(crate) rack: Option<String>,
    pub(crate) shared: Arc<Shared>,
}

/// What all clients of one node have found out about Kafka.
#[derive(Default)]
pub(crate) struct Shared {
    pub(crate) clock: KafkaClock,
    pub(crate) dating: Dating,
    pub(crate) attempts: Attempts,
    pub(crate) reports: Outbox,
}

impl Cluster {
    /// Creates a client with at most `requests_max` requests in flight. `bootstrap` must not be empty.
    pub fn new(bootstrap: &[Address], config: Config, requests_max: usize) -> Arc<Self> {
        Self::in_rack(bootstrap, config, requests_max, None)
    }

    /// Creates a client as [`Self::new`] does, whose shards read from the replicas that Kafka prefers for a rack.
    pub fn in_rack(
        bootstrap: &[Address],
        config: Config,
        requests_max: usize,
        rack: Option<String>,
    ) -> Arc<Self> {
        let router = Router::new(bootstrap, config, crate::apis::METADATA, requests_max);
        let runtime = Runtime::default();
        Arc::new(Self {
            router,
            runtime,
            rack,
            shared: Arc::default(),
        })
    }

    /// Creates a client of a model, which also gives time and tasks to all that use the client.
    pub fn modelled(model: Arc<dyn Kafka>) -> Arc<Self> {
        Arc::new(Self {
            router: Router::new(&[], Config::default(), crate::apis::METADATA, 0),
            runtime: Runtime(Some(model)),
            rack: None,
            shared: Arc::default(),
        })
    }

    fn with_router(&self, router: Router) -> Arc<Self> {
        Arc::new(Self {
            router,
            runtime: self.runtime.clone(),
            rack: self.rack.clone(),
            shared: Arc::clone(&self.shared),
        })
    }

    /// See [`Router::separate`].
    pub fn separate(&self, requests_max: usize) -> Arc<Self> {
        self.with_router(self.router.separate(requests_max))
    }

    /// See [`Router::named`].
    pub fn named(&self, client_id: &str) -> Arc<Self> {
        self.with_router(self.router.named(client_id))
    }

    /// See [`Router::pipeline`]. A model has no pipelines.
    pub fn pipeline(&self, broker: i32, versions: RangeInclusive<i16>) -> Pipeline {
        self.router.pipeline(broker, versions)
    }

    /// Returns the ids of the brokers in the last Metadata response.
    pub fn brokers(&self) -> Vec<i32> {
        self.router.brokers().into_keys().collect()
    }

    /// See [`Router::as_user`].
    pub fn as_user(&self, credentials: Credentials, requests_max: usize) -> Arc<Self> {
        self.with_router(self.router.as_user(credentials, requests_max))
    }

    /// See [`Router::connect_without_login`].
    pub async fn connect_without_login(&self) -> Result<Connection, Failure> {
        Ok(self.router.connect_without_login().await?)
    }

    /// See [`Router::connect`].
    pub async fn connect(&self) -> Result<Connection, Failure> {
        Ok(self.router.connect().await?)
    }

    /// See [`Router::call`].
    pub async fn call<R: Request>(
        &self,
        target: Target<'_>,
        versions: RangeInclusive<i16>,
        request: &R,
        timeout: Duration,
    ) -> Result<R::Response, Failure> {
        Ok(match &self.runtime.0 {
            Some(model) => kafka::call(&**model, *versions.end(), request).await?,
            None => self.router.call(target, versions, request, timeout).await?,
        })
    }

    /// See [`Router::timed_call`]. A model's response arrives all at once.
    pub(crate) async fn timed_call<R: Request>(
        &self,
        target: Target<'_>,
        versions: RangeInclusive<i16>,
        request: &R,
        timeout: Duration,
    ) -> Result<(R::Response, Duration), Failure> {
        let Some(model) = &self.runtime.0 else {
            return Ok(self.router.timed_call(target, versions, request, timeout).await?);
        };
        let sent_at = self.runtime.now();
        let response = kafka::call(&**model, *versions.end(), request).await?;
        Ok((response, self.runtime.now() - sent_at))
    }

    /// See [`Router::metadata`].
    pub async fn metadata(&self, request: &MetadataRequest) -> Result<MetadataResponse, Failure> {
        Ok(match &self.runtime.0 {
            Some(model) => kafka::call(&**model, 12, request).await?,
            None => self.router.metadata(request).await?,
        })
    }

    /// Describes these topics, without creating any.
    ///
    /// # Errors
    /// [`Failure`]
    pub async fn describe(&self, names: &[String]) -> Result<MetadataResponse, Failure> {
        self.metadata(&metadata_request(names)).await
    }

    /// See [`Router::leaders`].
    pub async fn leaders(&self, partitions: &[(&str, i32)]) -> Vec<Result<i32, Failure>> {
        let leaders = match &self.runtime.0 {
            Some(_) => vec![Ok(0); partitions.len()],
            None => self.router.leaders(partitions).await,
        };
        leaders.into_iter().map(|leader| Ok(leader?)).collect()
    }

    /// See [`Router::forget_leaders`].
    pub fn forget_leaders(&self, topic: &str) {
        self.router.forget_leaders(topic);
    }

    /// See [`Router::forget`].
    pub fn forget(&self, target: Target<'_>) {
        self.router.forget(target);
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
}
