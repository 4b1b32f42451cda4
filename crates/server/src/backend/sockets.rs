//! A broker's ports. A shard keeps them through all its roles.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use anabranch_core::limits::RECEIVE_BUFFERS_LARGE_MAX;
use anabranch_registry::Registry;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

use crate::admin::guard::{Guard, parse_token};
use crate::admin::model::BrokerInfo;
use crate::admin::state::Admin;
use crate::admin::{enabling_log, history, monitor, order_watch};
use crate::api::dispatch::Dispatch;
use crate::broker::Broker;
use crate::broker::background::until_drained;
use crate::metrics::Metrics;
use crate::net::connection::Shared;
use crate::net::listener::{self, Bound, Door};
use crate::security::certificates::{self, Certificates};
use crate::security::{ClientAuth, SaslConfig, SaslMechanism, Tls, TlsConfig};
use crate::support::budget::{Budget, RequestBudget};
use crate::support::durable::Durable;
use crate::{Config, StartError, http};

pub(super) struct Sockets {
    pub(super) config: Config,
    kafka: Vec<(Arc<Bound>, SocketAddr)>,
    http: Option<(std::net::TcpListener, Guard, Option<Arc<Tls>>)>,
    pub(super) certificates: Arc<Certificates>,
    metrics: Arc<Metrics>,
    registry: Option<Arc<Registry>>,
}

impl Sockets {
    /// Binds the Kafka ports, runs `open`, and binds the HTTP port: a health check must not hang during a long recovery.
    /// `certificates` has the TLS files of the back end, which are reloaded with those of the listeners.
    pub(super) async fn bind<T>(
        config: Config,
        metrics: Arc<Metrics>,
        mut certificates: Certificates,
        open: impl Future<Output = Result<T, StartError>>,
    ) -> Result<(Self, T), StartError> {
        let registry = crate::settings::registry::open(&config).map_err(StartError::Security)?;
        let tls_files = |registry| crate::settings::registry::tls_files(registry, &config);
        if let Some(files) = registry.as_ref().and_then(tls_files) {
            certificates.push(files);
        }
        let kafka = listener::bind_all(&config, &mut certificates).await?;
        let opened = open.await?;
        let sockets = Self {
            http: bind_http(&config, &mut certificates).await?,
            kafka,
            registry: registry.map(Arc::new),
            certificates: Arc::new(certificates),
            metrics,
            config,
        };
        Ok((sockets, opened))
    }

    pub(super) fn addresses(&self) -> impl Iterator<Item = SocketAddr> {
        self.kafka.iter().map(|(_, address)| *address)
    }

    pub(super) fn http_address(&self) -> Option<SocketAddr> {
        self.http.as_ref()?.0.local_addr().ok()
    }

    /// Returns what the connections of a new broker share.
    pub(super) fn shared(&self, durable: Durable) -> Shared {
        let limits = self.config.limits.clone();
        Shared {
            requests: RequestBudget::new(limits.request_budget_bytes),
            login_tokens: Budget::new(anabranch_core::limits::LOGIN_TOKENS_BUDGET_BYTES),
            read_ahead: Budget::new(
                limits
                    .receive_buffer_bytes_max
                    .saturating_mul(RECEIVE_BUFFERS_LARGE_MAX),
            ),
            durable,
            shutdown: Arc::default(),
            metrics: Arc::clone(&self.metrics),
            limits,
        }
    }

    /// Returns the state of a broker's HTTP API.
    pub(super) fn admin(&self, broker: &Arc<Broker>, info: BrokerInfo) -> Admin {
        let guard = self.http.as_ref().map(|(_, guard, _)| guard.clone());
        Admin::new(
            Arc::downgrade(broker),
            guard.unwrap_or_default(),
            info,
            self.registry.clone(),
        )
    }

    /// Responds to probes while a node waits for Kafka, until the result is dropped. `None` without an HTTP port.
    pub(super) fn serve_unready(&self) -> Option<oneshot::Sender<()>> {
        let (socket, tls) = self.http_listener()?;
        Some(http::spawn_unready(socket, &self.config.limits, tls))
    }

    /// Returns another handle to the HTTP port, with its TLS.
    fn http_listener(&self) -> Option<(tokio::net::TcpListener, Option<Arc<Tls>>)> {
        let (socket, _, tls) = self.http.as_ref()?;
        let socket = socket
            .try_clone()
            .and_then(tokio::net::TcpListener::from_std)
            .inspect_err(|error| tracing::error!(%error, "nothing is served over HTTP"))
            .ok()?;
        Some((socket, tls.clone()))
    }

    /// Starts the tasks that accept connections and reload certificates.
    pub(super) fn serve(&self, dispatch: Dispatch, door: &Arc<Door>, admin: Admin) -> Vec<JoinHandle<()>> {
        let dispatch = Arc::new(dispatch);
        let broker = &dispatch.broker;
        broker.discovery.set_http(&self.config, self.http_address());
        let reloads = certificates::watch(Arc::clone(&self.certificates));
        let mut tasks = vec![until_drained(broker, reloads)];
        let accept = |bound| listener::spawn(Arc::clone(bound), Arc::clone(&dispatch), Arc::clone(door));
        tasks.extend(self.kafka.iter().map(|(bound, _)| accept(bound)));
        tasks.push(until_drained(
            broker,
            history::stalls::run(admin.clone(), Arc::clone(broker)),
        ));
        tasks.push(until_drained(
            broker,
            order_watch::run(admin.clone(), Arc::clone(broker)),
        ));
        tasks.push(until_drained(
            broker,
            crate::admin::brakes::ends::run(Arc::clone(broker)),
        ));
        tasks.push(until_drained(
            broker,
            crate::admin::brakes::expiry::run(Arc::clone(broker)),
        ));
        tasks.push(until_drained(
            broker,
            enabling_log::run(admin.clone(), Arc::clone(broker)),
        ));
        if let Some((socket, tls)) = self.http_listener() {
            tasks.push(until_drained(
                broker,
                monitor::run(admin.clone(), Arc::clone(broker)),
            ));
            tasks.push(http::spawn(socket, Arc::clone(&broker.shared), admin, tls));
        }
        tasks
    }
}

/// Binds the HTTP port, if that is wanted and, where it is only the default, possible.
async fn bind_http(
    config: &Config,
    certificates: &mut Certificates,
) -> Result<Option<(std::net::TcpListener, Guard, Option<Arc<Tls>>)>, StartError> {
    let Some(bind) = &config.http else {
        return Ok(None);
    };
    let guard = guard(config)?;
    let tls = config.security.http_tls.as_ref().map(Tls::load).transpose();
    let tls = tls
        .map_err(|why| StartError::Security(format!("no TLS on {bind}: {why}")))?
        .map(Arc::new);
    let bound = tokio::net::TcpListener::bind(bind).await;
    match bound.and_then(|socket| Ok((socket.local_addr()?, socket.into_std()?))) {
        Ok((address, socket)) => {
            tls.iter()
                .for_each(|tls| certificates.add(address, Arc::clone(tls)));
            Ok(Some((socket, guard, tls)))
        }
        Err(error) if error.kind() == std::io::ErrorKind::AddrInUse && !config.http_required => {
            tracing::warn!(
                "{bind} is in use, so nothing is served over HTTP; `http` names another address, or none"
            );
            Ok(None)
        }
        Err(error) => Err(StartError::Listen {
            address: bind.clone(),
            error,
        }),
    }
}

/// Who may ask and order over HTTP, with the token from its file.
fn guard(config: &Config) -> Result<Guard, StartError> {
    let read = |path: &PathBuf| {
        let text = crate::support::text::read_text(path);
        text.and_then(|text| parse_token(&text))
            .map_err(|why| StartError::Token {
                path: path.clone(),
                why,
            })
    };
    let security = &config.security;
    let offers_tokens = |sasl: &&SaslConfig| sasl.mechanisms.contains(&SaslMechanism::OAuthBearer);
    let demands_certificate = |tls: &TlsConfig| tls.client_auth == ClientAuth::Required;
    Ok(Guard {
        hosts: config.admin_hosts.clone(),
        token_issuers: security
            .sasl()
            .filter(offers_tokens)
            .map(|sasl| sasl.oauth.clone())
            .collect(),
        login: config.http_login(),
        has_acls: security.authorizer.is_some(),
        trusts_certificates: security.authorizer.is_none()
            && security.sasl().next().is_none()
            && security.http_tls.as_ref().is_some_and(demands_certificate),
        opens_metrics: config.security.opens_metrics,
        has_tls: config.security.http_tls.is_some(),
        token: config.admin_token_file.as_ref().map(read).transpose()?,
    })
}
