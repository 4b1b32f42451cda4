//! A node in upstream mode, from its start to its end.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anabranch_client::Address;
use anabranch_core::limits::{
    FORWARDED_REQUESTS_IN_FLIGHT_PER_CONNECTION_MAX, REQUESTS_IN_FLIGHT_PER_CONNECTION_MAX,
};
use anabranch_upstream::Failure;
use anabranch_upstream::cluster::{Cluster, TIMEOUT, Target};
use anabranch_upstream::directory;
use anabranch_upstream::nodes::{self, Membership};
use anabranch_upstream::shard::spread::Layout;
use anabranch_wire::ErrorCode;
use anabranch_wire::msg::{DeleteGroupsRequest, DeleteTopicsRequest, DescribeGroupsRequest};
use tokio::sync::{Semaphore, oneshot, watch};
use tokio::task::JoinHandle;

use super::liveness::Liveness;
use super::relay_http::HttpLogins;
use super::{Auth, Context, UpstreamConfig};
use crate::backend::sockets::Sockets;
use crate::security::certificates::Certificates;
use crate::support::BoxFuture;
use crate::{Config, StartError};

/// Requests of clients that are in flight to Kafka at most.
const FORWARDS_MAX: usize = 256;

/// How long a start waits for each shard's role. After that the node goes on trying.
const SETTLE_TIME: Duration = Duration::from_secs(30);

/// Why a node did not start, or cannot go on. The message says what to do.
#[derive(Debug, thiserror::Error)]
pub enum NodeError {
    /// A socket or a certificate cannot be had.
    #[error(transparent)]
    Start(#[from] StartError),
    /// The settings cannot work, or Kafka cannot be used.
    #[error("{0}")]
    Upstream(String),
}

/// A running node in front of a Kafka cluster. Dropping it stops the node without waiting.
pub struct Node {
    context: Arc<Context>,
    addresses: Vec<SocketAddr>,
    http_address: Option<SocketAddr>,
    certificates: Vec<Arc<Certificates>>,
    /// Whether this node serves each shard as its owner.
    owned: Vec<watch::Receiver<bool>>,
    shards: Vec<JoinHandle<()>>,
    membership: Option<(oneshot::Sender<()>, JoinHandle<()>)>,
}

impl Node {
    /// Starts a node within the current tokio runtime. When this returns, each shard has an owner, unless Kafka is slow.
    ///
    /// # Errors
    /// [`NodeError`]; nothing runs then.
    pub async fn start(config: Config, upstream: UpstreamConfig) -> Result<Self, NodeError> {
        Self::boxed_launch(config, upstream).await
    }

    #[inline(never)]
    fn boxed_launch(config: Config, upstream: UpstreamConfig) -> BoxFuture<'static, Result<Self, NodeError>> {
        Box::pin(Self::launch(config, upstream))
    }

    async fn launch(mut config: Config, upstream: UpstreamConfig) -> Result<Self, NodeError> {
        if upstream.writes_for_scram && upstream.auth == Auth::Service {
            tracing::warn!("upstream.scram.writes has no effect with upstream.auth=service");
        }
        if config.limits.in_flight_requests_max == REQUESTS_IN_FLIGHT_PER_CONNECTION_MAX {
            config.limits.in_flight_requests_max = FORWARDED_REQUESTS_IN_FLIGHT_PER_CONNECTION_MAX;
        }
        if config.listeners.is_empty() {
            return Err(StartError::NoListener.into());
        }
        if !upstream.is_on() {
            return Err(NodeError::Upstream("no Kafka cluster is named".to_owned()));
        }
        let account = upstream.account(&config).map_err(NodeError::Upstream)?;
        let has_identity = super::config::has_identity(&account.client);
        config.security.has_service_account = has_identity;
        let certificates = account.certificates();
        let bind = |config| Sockets::bind(config, Arc::default(), certificates.clone(), async { Ok(()) });
        let mut sockets = vec![bind(config.clone()).await?.0];
        let bound: Vec<SocketAddr> = sockets[0].addresses().chain(sockets[0].http_address()).collect();
        check_distances(&bound, upstream.shards).map_err(NodeError::Upstream)?;
        for index in 1..upstream.shards {
            let shifted = shifted(&config, &sockets[0], index).map_err(NodeError::Upstream)?;
            sockets.push(bind(shifted).await?.0);
        }
        let rack = upstream
            .rack
            .clone()
            .or(upstream.client_rack().map_err(NodeError::Upstream)?);
        let cluster = Cluster::in_rack(&upstream.bootstrap, account.client.clone(), FORWARDS_MAX, rack);
        let probes = Vec::from_iter(
            sockets
                .iter()
                .filter(|_| upstream.waits_for_kafka)
                .filter_map(Sockets::serve_unready),
        );
        let waits = upstream.waits_for_kafka;
        let described =
            super::first_contact::describe(&cluster, &upstream, waits, &sockets[0].certificates).await?;
        let (mut instance, mut node) = announcement(&config, &sockets[0], upstream.shards, true);
        // Nodes that share a settings file with the default id get ids of their own.
        if config.node_id == Config::default().node_id
            && (!upstream.has_node_id || is_taken(&cluster, &upstream.nodes_group(), &instance, &node).await)
        {
            (instance, node) = announcement(&config, &sockets[0], upstream.shards, false);
            if upstream.has_node_id {
                tracing::warn!(
                    "another node may have node.id={}; this one takes {}",
                    config.node_id,
                    node.id
                );
            }
        }
        let mut membership = Membership::new(
            cluster.separate(2),
            &upstream.nodes_group(),
            &instance,
            node.clone(),
        );
        let spreads = upstream.spreads && upstream.shards == 1;
        let context = Arc::new(Context {
            spreading: spreads.then(|| membership.offer_spreading()),
            layout: watch::Sender::new(if spreads { Layout::Undecided } else { Layout::Fixed }),
            profile: super::profile::of(&config, &upstream, &node),
            http_logins: HttpLogins::new(&config, account.client.credentials.as_ref()),
            config: upstream,
            has_identity,
            account,
            shared_logins: Default::default(),
            skipped_time: Arc::default(),
            liveness: Liveness::new(cluster.separate(FORWARDS_MAX)),
            unsent_bytes: Arc::new(Semaphore::new(config.limits.request_budget_bytes)),
            id: node.id,
            announced: node,
            upstream_cluster_id: described.cluster_id.unwrap_or_default(),
            cluster,
            view: membership.view(),
            absence: membership.absence(),
            stop: watch::Sender::new(false),
            fatal: watch::Sender::new(None),
        });
        let (leave, left) = oneshot::channel();
        let shared = Arc::clone(&context);
        let member = tokio::spawn(async move {
            tokio::select! {
                why = membership.run() => drop(shared.fatal.send_replace(Some(why))),
                _ = left => {}
            }
            membership.leave().await;
        });
        let mut node = Self {
            addresses: sockets[0].addresses().collect(),
            http_address: sockets[0].http_address(),
            certificates: sockets.iter().map(|one| Arc::clone(&one.certificates)).collect(),
            owned: Vec::new(),
            shards: Vec::new(),
            membership: Some((leave, member)),
            context,
        };
        drop(probes);
        for (index, sockets) in (0..).zip(sockets) {
            let (owns, owned) = watch::channel(false);
            node.owned.push(owned);
            let shard = super::instance::run(Arc::clone(&node.context), index, sockets, owns);
            node.shards.push(tokio::spawn(shard));
        }
        tokio::select! {
            why = node.failed() => {
                node.shutdown().await;
                return Err(why);
            }
            settled = tokio::time::timeout(SETTLE_TIME, node.settled()) => if settled.is_err() {
                tracing::warn!("not every shard has an owner yet; its clients wait");
            },
        }
        Ok(node)
    }

    async fn settled(&self) {
        let is_settled = |(index, owned): (u16, &watch::Receiver<bool>)| {
            let view = self.context.view.borrow();
            *owned.borrow()
                || view
                    .placement
                    .owner(index)
                    .is_some_and(|owner| owner.id != self.context.id)
        };
        let is_ready = || {
            let layout = self.context.layout.borrow().clone();
            match layout {
                Layout::Fixed => (0..).zip(&self.owned).all(is_settled),
                Layout::Spread(directory) => {
                    let routes = directory.routes();
                    *self.owned[0].borrow() && routes.is_running(self.context.id) && routes.is_settled()
                }
                Layout::Undecided => false,
            }
        };
        while !is_ready() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }

    /// Returns where the clients of shard 0 connect, in the order of the configured listeners.
    pub fn addresses(&self) -> &[SocketAddr] {
        &self.addresses
    }

    /// Returns the HTTP address of shard 0.
    pub fn http_address(&self) -> Option<SocketAddr> {
        self.http_address
    }

    /// Returns the shards that this node serves as their owner now.
    pub fn owned_shards(&self) -> Vec<u16> {
        if let Some(directory) = self.context.directory() {
            return Vec::from_iter(
                directory
                    .routes()
                    .shard_at(self.context.id)
                    .filter(|_| *self.owned[0].borrow()),
            );
        }
        let all = (0..).zip(&self.owned);
        all.filter(|(_, owned)| *owned.borrow())
            .map(|(index, _)| index)
            .collect()
    }

    /// Advances the clock of sessions, the planner and the search for stalls, so that a test need not wait for them.
    pub fn advance_clock(&self, time: Duration) {
        self.context.skipped_time.add(time);
    }

    /// Reads the TLS files of the listeners and of the node's own connections again now.
    pub async fn reload_certificates(&self) {
        for certificates in &self.certificates {
            Arc::clone(certificates).reload_now().await;
        }
    }

    /// Returns whether it has any files that [`Self::reload_certificates`] reads.
    pub fn has_tls_files(&self) -> bool {
        self.certificates.iter().any(|all| all.iter().next().is_some())
    }

    /// Resolves if the node cannot go on without an operator. An outage of Kafka is no such case.
    pub async fn failed(&self) -> NodeError {
        let mut fatal = self.context.fatal.subscribe();
        let why = fatal
            .wait_for(Option::is_some)
            .await
            .ok()
            .and_then(|why| why.clone());
        NodeError::Upstream(why.unwrap_or_default())
    }

    /// Hands the work over, sends the clients after it, and leaves the nodes' group. Groups stay locked in Kafka for the next owner.
    pub async fn shutdown(mut self) {
        self.context.stop.send_replace(true);
        for shard in self.shards.drain(..) {
            let _ = shard.await;
        }
        if let Some((leave, member)) = self.membership.take() {
            drop(leave);
            let _ = tokio::time::timeout(Duration::from_secs(3), member).await;
        }
    }
}

/// Deletes the topics and the nodes' group of a deployment whose nodes have all stopped.
///
/// # Errors
/// [`NodeError`] if either may still exist.
pub async fn remove_deployment(upstream: &UpstreamConfig) -> Result<(), NodeError> {
    let client = upstream.client_config().map_err(NodeError::Upstream)?;
    let (cluster, name, group) = (
        Cluster::new(&upstream.bootstrap, client, 1),
        upstream.state_topic(),
        upstream.nodes_group(),
    );
    let removed = async {
        let shards = directory::topic_name(&upstream.name);
        let described = cluster.describe(std::slice::from_ref(&shards)).await?.topics;
        let has_shards = described
            .iter()
            .any(|topic| topic.error_code == ErrorCode::None.code());
        let request = DeleteTopicsRequest {
            topic_names: has_shards
                .then_some(shards)
                .into_iter()
                .chain([name.clone()])
                .collect(),
            timeout_ms: 4_000,
            ..Default::default()
        };
        let deleted = cluster.call(Target::Controller, 1..=5, &request, TIMEOUT).await?;
        deleted
            .responses
            .iter()
            .try_for_each(|one| Failure::check(one.error_code))?;
        // Kafka forgets an empty group without offsets by itself.
        let request = DeleteGroupsRequest {
            groups_names: vec![group.clone()],
        };
        cluster
            .call(Target::Group(&group), 0..=2, &request, TIMEOUT)
            .await
            .map(drop)
    };
    removed
        .await
        .map_err(|failure| NodeError::Upstream(format!("cannot delete the topic {name}: {failure}")))
}

impl Drop for Node {
    fn drop(&mut self) {
        self.context.stop.send_replace(true);
    }
}

/// Checks that no shard needs a port of another.
fn check_distances(bound: &[SocketAddr], shards: u16) -> Result<(), String> {
    for (low, high) in bound
        .iter()
        .flat_map(|low| bound.iter().map(move |high| (low, high)))
    {
        let may_collide = low.ip() == high.ip() || low.ip().is_unspecified() || high.ip().is_unspecified();
        if may_collide && low.port() < high.port() && high.port() - low.port() < shards {
            return Err(format!(
                "{low} and {high} are too close for upstream.shards={shards}: shard N listens on every port plus N. \
                 Choose ports that are at least {shards} apart"
            ));
        }
    }
    Ok(())
}

/// Returns the configuration of a further shard: every port of shard 0, plus its index.
fn shifted(config: &Config, first: &Sockets, index: u16) -> Result<Config, String> {
    let add = |port: u16| {
        port.checked_add(index)
            .ok_or(format!("port {port} leaves no room for upstream.shards"))
    };
    let moved = |address: SocketAddr| {
        Ok::<_, String>(SocketAddr::new(address.ip(), add(address.port())?).to_string())
    };
    let mut config = config.clone();
    for (listener, address) in config.listeners.iter_mut().zip(first.addresses()) {
        listener.bind = moved(address)?;
        if let Some(advertised) = &mut listener.advertise {
            advertised.port = add(advertised.port)?;
        }
    }
    config.http = first.http_address().map(moved).transpose()?;
    Ok(config)
}

/// Returns whether a node with other addresses is in the nodes' group as `instance`, or Kafka does not say.
async fn is_taken(cluster: &Cluster, group: &str, instance: &str, node: &nodes::Node) -> bool {
    let request = DescribeGroupsRequest {
        groups: vec![group.to_owned()],
        ..Default::default()
    };
    let (target, began) = (Target::Group(group), tokio::time::Instant::now());
    while began.elapsed() < SETTLE_TIME {
        let described = cluster
            .call(target, 4..=5, &request, TIMEOUT)
            .await
            .and_then(|mut response| {
                let described = response.groups.pop().unwrap_or_default();
                cluster.check(target, described.error_code).map(|()| described)
            });
        match described {
            Ok(described) => {
                return described.members.iter().any(|member| {
                    member.group_instance_id.as_deref() == Some(instance)
                        && nodes::announced(&member.member_metadata)
                            .is_none_or(|other| other.listeners != node.listeners)
                });
            }
            Err(failure) if failure.is_transient() => tokio::time::sleep(Duration::from_millis(100)).await,
            Err(_) => break,
        }
    }
    true
}

/// Returns this node's instance id in the nodes' group, and what it tells the others.
fn announcement(
    config: &Config,
    sockets: &Sockets,
    shards: u16,
    uses_node_id: bool,
) -> (String, nodes::Node) {
    let host_name = rustix::system::uname().nodename().to_string_lossy().into_owned();
    let reachable = |address: SocketAddr| match address.ip().is_unspecified() {
        true => (host_name.clone(), address.port()),
        false => (address.ip().to_string(), address.port()),
    };
    let listeners = config
        .listeners
        .iter()
        .zip(sockets.addresses())
        .map(|(listener, address)| {
            let advertised = listener.advertise.as_ref();
            advertised.map_or_else(|| reachable(address), |told| (told.host.clone(), told.port))
        });
    let listeners: Vec<(String, u16)> = listeners.collect();
    let (instance, id) = if !uses_node_id {
        let first = Address {
            host: listeners[0].0.clone(),
            port: listeners[0].1,
        };
        // Kafka allows the characters of a topic name.
        let instance = format!("{host_name}_{first}")
            .replace(|c: char| !c.is_ascii_alphanumeric() && !"._-".contains(c), "-");
        let digest = ring::digest::digest(&ring::digest::SHA256, instance.as_bytes());
        // Below 2^29: Java numbers its connections to coordinators downwards from the largest id.
        let id = digest
            .as_ref()
            .first_chunk()
            .map_or(0, |bytes| u32::from_be_bytes(*bytes) >> 3);
        (instance, id as i32)
    } else {
        (format!("node-{}", config.node_id), config.node_id)
    };
    let http = sockets
        .http_address()
        .map(|address| match address.ip().is_unspecified() {
            true => (listeners[0].0.clone(), address.port()),
            false => reachable(address),
        });
    (
        instance,
        nodes::Node {
            id,
            listeners,
            http,
            shards,
        },
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ports_that_shards_would_share_are_named() {
        let bound = ["0.0.0.0:9092", "127.0.0.1:9099"].map(|address| address.parse().unwrap());
        assert_eq!(check_distances(&bound, 7), Ok(()));
        let why = check_distances(&bound, 8).unwrap_err();
        assert!(
            why.starts_with("0.0.0.0:9092 and 127.0.0.1:9099 are too close"),
            "{why}"
        );
    }
}
