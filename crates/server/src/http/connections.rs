//! Bounds the connections of the HTTP port, so that they cannot use up the file descriptors of Kafka clients.
//!
//! A connection is closed when for `http_idle_timeout` no request has begun and no byte of a response was taken. Bytes of an
//! unfinished request head do not count, and event streams send often enough. At `http_connections_max` a new connection
//! replaces the one that has been idle the longest, so idle connections cannot lock out health checks either.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use anabranch_core::limits::reached;
use axum::extract::connect_info::Connected;
use axum::extract::{ConnectInfo, Request};
use axum::http::header::CONTENT_TYPE;
use axum::middleware::Next;
use axum::response::Response;
use axum::serve::{IncomingStream, Listener};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, Sleep};

use crate::config::Limits;
use crate::net::connection::Stream;
use crate::security::Tls;
use crate::support::log_limit::LogLimit;

/// How long a new connection waits for the one that it replaces to close.
const REPLACE_WAIT: Duration = Duration::from_secs(1);

#[derive(Debug)]
struct Activity {
    last: Instant,
    /// A request is being handled, or the response is an event stream.
    is_busy: bool,
    is_replaced: bool,
    waker: Option<Waker>,
}

fn lock(activity: &Mutex<Activity>) -> MutexGuard<'_, Activity> {
    activity.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Accepts connections within the bound.
pub(super) struct BoundedListener {
    socket: TcpListener,
    permits: Arc<Semaphore>,
    open: Vec<Weak<Mutex<Activity>>>,
    idle_timeout: Duration,
    log: LogLimit,
    tls: Option<Arc<Tls>>,
}

impl BoundedListener {
    pub(super) fn new(socket: TcpListener, limits: &Limits, tls: Option<Arc<Tls>>) -> Self {
        Self {
            socket,
            permits: Arc::new(Semaphore::new(
                limits.http_connections_max.min(Semaphore::MAX_PERMITS),
            )),
            open: Vec::new(),
            idle_timeout: limits.http_idle_timeout,
            log: LogLimit::default(),
            tls,
        }
    }

    /// Makes room for one more connection. Returns `None` if all are busy.
    async fn admit(&mut self) -> Option<OwnedSemaphorePermit> {
        self.open.retain(|activity| activity.strong_count() > 0);
        if let Ok(permit) = Arc::clone(&self.permits).try_acquire_owned() {
            return Some(permit);
        }
        reached::HTTP_CONNECTIONS_MAX.count();
        self.close_longest_idle()?;
        let freed = tokio::time::timeout(REPLACE_WAIT, Arc::clone(&self.permits).acquire_owned());
        freed.await.ok()?.ok()
    }

    /// Returns `None` if no connection is idle.
    fn close_longest_idle(&self) -> Option<()> {
        let open = self.open.iter().filter_map(Weak::upgrade);
        let idle = open.filter(|activity| {
            let activity = lock(activity);
            !activity.is_busy && !activity.is_replaced
        });
        let longest = idle.min_by_key(|activity| lock(activity).last)?;
        let mut activity = lock(&longest);
        activity.is_replaced = true;
        if let Some(waker) = activity.waker.take() {
            waker.wake();
        }
        Some(())
    }
}

impl Listener for BoundedListener {
    type Io = TimedStream;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (TimedStream, SocketAddr) {
        loop {
            let (stream, peer) = Listener::accept(&mut self.socket).await;
            let Some(permit) = self.admit().await else {
                if let Some(suppressed) = self.log.admit(peer.ip(), std::time::Instant::now()) {
                    tracing::warn!(%peer, suppressed, "HTTP connection closed: http.connections.max is reached, and all are busy");
                }
                continue;
            };
            let activity = Arc::new(Mutex::new(Activity {
                last: Instant::now(),
                is_busy: false,
                is_replaced: false,
                waker: None,
            }));
            self.open.push(Arc::downgrade(&activity));
            let stream = TimedStream {
                stream: Transport::new(stream, self.tls.clone()),
                activity,
                idle_timeout: self.idle_timeout,
                timer: Box::pin(tokio::time::sleep(self.idle_timeout)),
                _permit: permit,
            };
            return (stream, peer);
        }
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.socket.local_addr()
    }
}

/// A socket whose TLS handshake, if it has one, happens at its first use, so that it holds up no other connection.
enum Transport {
    Handshake(Pin<Box<dyn Future<Output = Option<Stream>> + Send>>),
    Open(Stream),
    Failed,
}

impl Transport {
    fn new(socket: TcpStream, tls: Option<Arc<Tls>>) -> Self {
        let Some(tls) = tls else {
            return Self::Open(Stream::Plain(socket));
        };
        Self::Handshake(Box::pin(async move {
            let accepted = tls.accept(crate::net::connection::ReadAhead::new(socket)).await;
            let stream = accepted.inspect_err(|why| tracing::debug!(?why, "HTTP connection closed"));
            Some(Stream::Tls(Box::new(stream.ok()?)))
        }))
    }

    fn poll_open(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<Pin<&mut Stream>>> {
        if let Self::Handshake(handshake) = self {
            *self = ready!(handshake.as_mut().poll(cx)).map_or(Self::Failed, Self::Open);
        }
        Poll::Ready(match self {
            Self::Open(stream) => Ok(Pin::new(stream)),
            _ => Err(io::ErrorKind::ConnectionAborted.into()),
        })
    }
}

/// A socket that fails once its connection was idle for too long, or was replaced.
pub(super) struct TimedStream {
    stream: Transport,
    activity: Arc<Mutex<Activity>>,
    idle_timeout: Duration,
    /// Fires at or before the end of the idle time.
    timer: Pin<Box<Sleep>>,
    _permit: OwnedSemaphorePermit,
}

impl TimedStream {
    /// Fails if the connection is to be closed; else has the task woken when it is.
    fn check(&mut self, cx: &mut Context<'_>) -> io::Result<()> {
        let mut activity = lock(&self.activity);
        if activity.is_replaced {
            return Err(io::ErrorKind::ConnectionAborted.into());
        }
        activity.waker = Some(cx.waker().clone());
        while self.timer.as_mut().poll(cx).is_ready() {
            let deadline = activity.last + self.idle_timeout;
            if reached::HTTP_IDLE_MS_MAX.when(deadline <= Instant::now()) {
                return Err(io::ErrorKind::TimedOut.into());
            }
            self.timer.as_mut().reset(deadline);
        }
        Ok(())
    }
}

impl AsyncRead for TimedStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.check(cx)?;
        ready!(self.stream.poll_open(cx))?.poll_read(cx, buf)
    }
}

impl AsyncWrite for TimedStream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        self.check(cx)?;
        let written = ready!(ready!(self.stream.poll_open(cx))?.poll_write(cx, buf))?;
        lock(&self.activity).last = Instant::now();
        Poll::Ready(Ok(written))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.check(cx)?;
        ready!(self.stream.poll_open(cx))?.poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.check(cx)?;
        ready!(self.stream.poll_open(cx))?.poll_shutdown(cx)
    }
}

/// The connection on which a request came.
#[derive(Clone, Debug)]
pub(super) struct HttpPeer {
    address: SocketAddr,
    activity: Arc<Mutex<Activity>>,
}

impl Connected<IncomingStream<'_, BoundedListener>> for HttpPeer {
    fn connect_info(stream: IncomingStream<'_, BoundedListener>) -> Self {
        Self {
            address: *stream.remote_addr(),
            activity: Arc::clone(&stream.io().activity),
        }
    }
}

/// Marks the connection as busy while a request is handled, and gives the handlers the peer's address.
pub(super) async fn track(
    ConnectInfo(peer): ConnectInfo<HttpPeer>,
    mut request: Request,
    next: Next,
) -> Response {
    let mark = |is_busy| {
        let mut activity = lock(&peer.activity);
        (activity.is_busy, activity.last) = (is_busy, Instant::now());
    };
    mark(true);
    request.extensions_mut().insert(ConnectInfo(peer.address));
    let response = next.run(request).await;
    let content_type = response.headers().get(CONTENT_TYPE);
    mark(content_type.is_some_and(|value| value == "text/event-stream"));
    response
}
