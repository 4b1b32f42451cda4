//! Sockets for clients: binding them, and admitting connections within the limits.

use std::collections::HashMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anabranch_core::group::Connection as ConnectionId;
use anabranch_core::limits::{LOGIN_MS_MAX, LOGINS_PENDING_MAX, LOGINS_PENDING_PER_ADDRESS_MAX, reached};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;

use crate::StartError;
use crate::config::{Advertised, Config, Limits, Listener};
use crate::net::connection::{Close, Connection, Peer, Service, Shared, Stream, login};
use crate::net::session::Session;
use crate::security::certificates::Certificates;
use crate::security::{Principal, SaslConfig, Tls, host_warning};
use crate::support::log_limit::LogLimit;
use crate::support::shutdown::Phase;

/// Pause after a failure to accept (too many open files, mostly), so that it does not become a busy loop.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// A bound socket.
pub(crate) struct Bound {
    /// Its position among the listeners.
    index: usize,
    socket: TcpListener,
    advertise: Option<Advertised>,
    tls: Option<Arc<Tls>>,
    sasl: Option<Arc<SaslConfig>>,
}

impl Bound {
    /// Binds `listener`.
    pub(crate) async fn bind(
        (index, listener): (usize, &Listener),
        tls: Option<Arc<Tls>>,
        sasl: Option<SaslConfig>,
    ) -> io::Result<Self> {
        let socket = TcpListener::bind(listener.bind.as_str()).await?;
        Ok(Self {
            index,
            socket,
            advertise: listener.advertise.clone(),
            tls,
            sasl: sasl.map(Arc::new),
        })
    }

    /// Where it listens, with the port that was taken.
    pub(crate) fn address(&self) -> io::Result<SocketAddr> {
        self.socket.local_addr()
    }

    /// What a client that dialled `local` is to connect to: as configured, or what it dialled. Never a wildcard, as
    /// the local address of an accepted socket is none.
    fn advertised(&self, local: SocketAddr) -> Advertised {
        self.advertise.clone().unwrap_or_else(|| Advertised {
            host: local.ip().to_canonical().to_string(),
            port: local.port(),
        })
    }
}

/// Loads the certificates of all listeners and binds them. Returns each with its address.
pub(crate) async fn bind_all(
    config: &Config,
    certificates: &mut Certificates,
) -> Result<Vec<(Arc<Bound>, SocketAddr)>, StartError> {
    let secured = &config.security.listeners;
    if let Some(index) = secured.keys().find(|index| **index >= config.listeners.len()) {
        let why = format!("security is configured for listener {index}, which does not exist");
        return Err(StartError::Security(why));
    }
    let mut sockets = Vec::new();
    for (index, listener) in config.listeners.iter().enumerate() {
        let security = secured.get(&index).cloned().unwrap_or_default();
        let tls = security.tls.as_ref().map(Tls::load).transpose();
        let tls = tls.map_err(|why| StartError::Security(format!("no TLS on {}: {why}", listener.bind)))?;
        let tls = tls.map(Arc::new);
        let failed = |error| StartError::Listen {
            address: listener.bind.clone(),
            error,
        };
        let bound = Bound::bind((index, listener), tls.clone(), security.sasl)
            .await
            .map_err(failed)?;
        let address = bound.address().map_err(failed)?;
        if let Some(tls) = tls {
            if let Some(warning) = listener
                .advertise
                .as_ref()
                .and_then(|told| host_warning(&tls, &told.host))
            {
                tracing::warn!(listener = %address, "{warning}");
            }
            certificates.add(address, tls);
        }
        sockets.push((Arc::new(bound), address));
    }
    Ok(sockets)
}

/// Accepts until the server drains.
pub(crate) fn spawn<S: Service>(bound: Arc<Bound>, service: Arc<S>, door: Arc<Door>) -> JoinHandle<()> {
    tokio::spawn(async move {
        let shutdown = Arc::clone(&door.shared.shutdown);
        tokio::select! {
            () = accept_all(&bound, &service, &door) => {}
            () = shutdown.reached(Phase::Draining) => {}
        }
    })
}

async fn accept_all<S: Service>(bound: &Bound, service: &Arc<S>, door: &Arc<Door>) {
    loop {
        match bound.socket.accept().await {
            Ok((stream, addr)) => admit(bound, stream, addr, service, door),
            Err(error) => {
                tracing::warn!(%error, "cannot accept a connection; trying again");
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

/// Sends responses at once, and finds a connection that its client has given up: a slice waits for its holder's to close.
fn set_options(stream: &TcpStream) -> std::io::Result<()> {
    const PROBE_INTERVAL: std::time::Duration = std::time::Duration::from_secs(10);
    // Two minutes: a client that cannot be reached outlasts its session, and the keys of a failed machine wait no longer.
    const PROBES_MAX: u32 = 11;
    let keepalive = socket2::TcpKeepalive::new()
        .with_time(PROBE_INTERVAL)
        .with_interval(PROBE_INTERVAL)
        .with_retries(PROBES_MAX);
    socket2::SockRef::from(stream).set_tcp_keepalive(&keepalive)?;
    stream.set_nodelay(true)
}

fn admit<S: Service>(bound: &Bound, stream: TcpStream, addr: SocketAddr, service: &Arc<S>, door: &Arc<Door>) {
    let metrics = &door.shared.metrics;
    metrics.connections_accepted.inc();
    let is_secured = bound.tls.is_some() || bound.sasl.is_some();
    let mut visitor = match door.enter(addr.ip(), is_secured) {
        Ok(visitor) => visitor,
        Err(reason) => {
            metrics.connections_refused.inc();
            door.report(addr, reason);
            return;
        }
    };
    // These calls fail only if the client is gone already.
    let Ok(local) = set_options(&stream).and_then(|()| stream.local_addr()) else {
        return;
    };
    let mut peer = Peer {
        meter: None,
        forwarding: None,
        lookups: Arc::default(),
        connection: door.next_connection(),
        addr,
        listener: bound.index,
        advertised: bound.advertised(local),
        software: None,
        principal: Principal::anonymous(),
        session: bound.sasl.clone().map(|config| Box::new(Session::new(config))),
    };
    let farewell = Farewell {
        service: Arc::clone(service),
        connection: peer.connection,
    };
    let (service, shared) = (Arc::clone(service), Arc::clone(&door.shared));
    let (tls, names_host) = (bound.tls.clone(), bound.advertise.is_none());
    tokio::spawn(async move {
        let _farewell = farewell;
        let stream = match is_secured {
            // Boxed, so that a connection does not keep the memory of its handshake.
            true => {
                Box::pin(authenticate(
                    stream, &mut peer, tls, names_host, &*service, &shared,
                ))
                .await
            }
            false => Ok(Stream::Plain(stream)),
        };
        visitor.end_login();
        let (peer, close) = match stream {
            Ok(stream) => Connection::new(stream, peer, service, shared).run().await,
            Err(close) => (peer, close),
        };
        match close {
            Close::Idle => reached::CONNECTION_IDLE_MS_MAX.count(),
            Close::Stalled => reached::REQUEST_STALL_MS_MAX.count(),
            Close::NotRead => reached::RESPONSE_WRITE_MS_MAX.count(),
            _ => {}
        }
        if close.is_expulsion() {
            visitor.door.shared.metrics.connections_expelled.inc();
            visitor.door.report(peer.addr, &close);
        } else {
            tracing::debug!(peer = %peer.addr, software = ?peer.software, reason = %close, "connection closed");
        }
    });
}

/// Performs the TLS handshake and the SASL login, whichever the listener has, within the time limit.
async fn authenticate<S: Service>(
    socket: TcpStream,
    peer: &mut Peer,
    tls: Option<Arc<Tls>>,
    names_host: bool,
    service: &S,
    shared: &Shared,
) -> Result<Stream, Close> {
    let steps = async {
        let mut stream = match tls {
            Some(tls) => login::handshake(&tls, socket, peer, names_host, shared).await?,
            None => Stream::Plain(socket),
        };
        login::log_in(&mut stream, peer, service, shared).await?;
        stream.enlarge_buffers();
        tracing::debug!(peer = %peer.addr, principal = %peer.principal, "connection authenticated");
        Ok(stream)
    };
    tokio::select! {
        stream = steps => stream,
        () = tokio::time::sleep(Duration::from_millis(LOGIN_MS_MAX)) => {
            reached::LOGIN_MS_MAX.count();
            Err(Close::Unauthenticated(format!(
                "the TLS handshake or the SASL login was not complete after {LOGIN_MS_MAX} ms"
            )))
        }
        () = shared.shutdown.reached(Phase::Draining) => Err(Close::Drained),
    }
}

/// Tells the service that a connection has ended, however it did.
struct Farewell<S: Service> {
    service: Arc<S>,
    connection: ConnectionId,
}

impl<S: Service> Drop for Farewell<S> {
    fn drop(&mut self) {
        self.service.closed(self.connection);
    }
}

/// Counts who is inside.
pub(crate) struct Door {
    pub(crate) shared: Arc<Shared>,
    inside: Mutex<Inside>,
    emptied: tokio::sync::Notify,
    log: LogLimit,
    connections: AtomicU64,
}

#[derive(Debug, Default)]
struct Inside {
    all: Count,
    /// Those in a TLS handshake or their first SASL exchange.
    logging_in: Count,
}

/// Counts connections, in total and by address.
#[derive(Debug, Default)]
struct Count {
    total: usize,
    per_ip: HashMap<IpAddr, usize>,
}

impl Count {
    fn of(&self, ip: IpAddr) -> usize {
        self.per_ip.get(&ip).copied().unwrap_or(0)
    }

    fn add(&mut self, ip: IpAddr) {
        self.total += 1;
        *self.per_ip.entry(ip).or_default() += 1;
    }

    fn remove(&mut self, ip: IpAddr) {
        self.total -= 1;
        if let Some(count) = self.per_ip.get_mut(&ip) {
            *count -= 1;
            if *count == 0 {
                self.per_ip.remove(&ip);
            }
        }
    }
}

impl Door {
    pub(crate) fn new(shared: Arc<Shared>) -> Self {
        Self {
            shared,
            inside: Mutex::default(),
            emptied: tokio::sync::Notify::new(),
            log: LogLimit::default(),
            connections: AtomicU64::new(1),
        }
    }

    /// A name for a new connection.
    fn next_connection(&self) -> ConnectionId {
        ConnectionId(self.connections.fetch_add(1, Ordering::Relaxed))
    }

    fn enter(self: &Arc<Self>, ip: IpAddr, logs_in: bool) -> Result<Visitor, &'static str> {
        let limits: &Limits = &self.shared.limits;
        let mut inside = self.inside.lock().unwrap_or_else(PoisonError::into_inner);
        if reached::CONNECTIONS_MAX.when(inside.all.total >= limits.connections_max) {
            return Err("refused: max.connections is reached");
        }
        if reached::CONNECTIONS_PER_ADDRESS_MAX.when(inside.all.of(ip) >= limits.connections_per_ip_max) {
            return Err("refused: max.connections.per.ip is reached");
        }
        if logs_in {
            let pending = &mut inside.logging_in;
            if reached::LOGINS_PENDING_MAX.when(pending.total >= LOGINS_PENDING_MAX)
                || reached::LOGINS_PENDING_PER_ADDRESS_MAX
                    .when(pending.of(ip) >= LOGINS_PENDING_PER_ADDRESS_MAX)
            {
                return Err("refused: too many connections have not logged in yet");
            }
            pending.add(ip);
        }
        inside.all.add(ip);
        self.shared.metrics.connections_now.inc();
        Ok(Visitor {
            door: Arc::clone(self),
            ip,
            logs_in,
        })
    }

    /// Resolves once nobody is inside.
    pub(crate) async fn empty(&self) {
        loop {
            let emptied = self.emptied.notified();
            if self
                .inside
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .all
                .total
                == 0
            {
                return;
            }
            emptied.await;
        }
    }

    fn report(&self, peer: SocketAddr, reason: impl std::fmt::Display) {
        if let Some(suppressed) = self.log.admit(peer.ip(), std::time::Instant::now()) {
            tracing::warn!(%peer, %reason, suppressed, "connection closed");
        }
    }
}

/// A connection that is counted.
struct Visitor {
    door: Arc<Door>,
    ip: IpAddr,
    logs_in: bool,
}

impl Visitor {
    fn end_login(&mut self) {
        if std::mem::take(&mut self.logs_in) {
            let mut inside = self.door.inside.lock().unwrap_or_else(PoisonError::into_inner);
            inside.logging_in.remove(self.ip);
        }
    }
}

impl Drop for Visitor {
    fn drop(&mut self) {
        self.end_login();
        self.door.shared.metrics.connections_now.dec();
        let mut inside = self.door.inside.lock().unwrap_or_else(PoisonError::into_inner);
        inside.all.remove(self.ip);
        if inside.all.total == 0 {
            self.door.emptied.notify_waiters();
        }
    }
}
