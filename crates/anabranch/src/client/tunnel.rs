//! TLS and SASL for librdkafka, which is built without OpenSSL.
//!
//! ```text
//! librdkafka --plaintext, over a socket pair--> relay of anabranch-client --TLS, SASL--> the broker that librdkafka named
//! ```
//!
//! Nothing listens, so no other process can use the login. librdkafka is given no secret. A process has one configuration,
//! since librdkafka's callback has no argument that the `rdkafka` crate leaves free.

#![expect(
    unsafe_code,
    reason = "the rdkafka crate does not offer librdkafka's connect callback"
)]

use std::ffi::{CStr, CString, c_char, c_int, c_void};
use std::io;
use std::mem::ManuallyDrop;
use std::os::fd::{FromRawFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use anabranch_client::{Address, Config, Connection, Error, ErrorKind};
use rdkafka::ClientContext;
use rdkafka::bindings as sys;
use rdkafka::client::Client;
use rustix::io::{Errno, FdFlags};
use tokio::runtime::Runtime;
use tokio::sync::watch;

use crate::failure::{Failure, Outcome};
use crate::output;

struct Tunnel {
    runtime: &'static Runtime,
    config: Arc<Config>,
    bootstrap: CString,
    /// Each relay has a receiver.
    finish: watch::Sender<bool>,
    last_error: Mutex<Option<Error>>,
}

static TUNNEL: OnceLock<Tunnel> = OnceLock::new();

/// Sets what [`attach`] uses. Later calls change nothing.
pub(super) fn prepare(config: Config, bootstrap: &str) -> Outcome {
    let tunnel = Tunnel {
        runtime: super::runtime()?,
        config: Arc::new(config),
        bootstrap: CString::new(bootstrap)
            .map_err(|_| Failure::usage("a broker's address has a zero byte"))?,
        finish: watch::Sender::new(false),
        last_error: Mutex::new(None),
    };
    let _ = TUNNEL.set(tunnel);
    Ok(())
}

/// Connects a new client that was made from `Connection::config`. Without TLS and SASL it does nothing.
///
/// With them that configuration has no brokers, so a client that is not attached sends nothing in plaintext.
pub(crate) fn attach<C: ClientContext>(client: &Client<C>) {
    let Some(tunnel) = TUNNEL.get() else { return };
    // SAFETY: the client is live, and `rd_kafka_conf` points into it, at writable memory. The callback is read only by the
    // thread of a broker with an address. There is none until `rd_kafka_brokers_add` starts it, and that copies the string.
    // The tests of `produce` and `consume` over TLS fail if another librdkafka does not take the callback this late.
    unsafe {
        let native = client.native_ptr();
        sys::rd_kafka_conf_set_connect_cb(sys::rd_kafka_conf(native).cast_mut(), Some(connect));
        sys::rd_kafka_brokers_add(native, tunnel.bootstrap.as_ptr());
    }
}

/// Waits until the brokers have what librdkafka has written. With `acks=0` it counts that as delivered.
///
/// # Errors
/// A connection was still being written to after `timeout`.
pub(crate) fn finish(timeout: Duration) -> Outcome {
    let Some(tunnel) = TUNNEL.get() else { return Ok(()) };
    tunnel.finish.send_replace(true);
    let finished = async { tokio::time::timeout(timeout, tunnel.finish.closed()).await };
    tunnel.runtime.block_on(finished).map_err(|_| {
        Failure::unreachable(format!(
            "the broker did not take the last records within {} s",
            timeout.as_secs_f32()
        ))
    })
}

/// Returns why the latest connection failed. librdkafka sees only that its socket was closed.
pub(super) fn last_error() -> Option<String> {
    let last = TUNNEL
        .get()?
        .last_error
        .lock()
        .unwrap_or_else(PoisonError::into_inner);
    last.as_ref().map(Error::to_string)
}

/// Stands in for `connect(2)`. Returns 0 or an error number.
///
/// # Safety
/// `socket` is an open descriptor that no other thread uses during the call, and `node` is a C string.
unsafe extern "C" fn connect<SocketAddress>(
    socket: c_int,
    _address: *const SocketAddress,
    _length: c_int,
    node: *const c_char,
    _opaque: *mut c_void,
) -> c_int {
    // SAFETY: librdkafka has just made the socket on this thread, and stays its owner, so it is not dropped here. It holds the
    // lock of the node's name during the call.
    let (mut socket, node) = unsafe {
        (
            ManuallyDrop::new(OwnedFd::from_raw_fd(socket)),
            CStr::from_ptr(node),
        )
    };
    let node = node.to_str().ok().and_then(|node| node.rsplit_once(':'));
    let address = node.and_then(|(host, port)| Some(Address::advertised(host, port.parse().ok()?)));
    let invalid = Errno::INVAL.raw_os_error();
    match TUNNEL
        .get()
        .zip(address)
        .map(|(tunnel, address)| tunnel.open(&mut socket, address))
    {
        Some(Ok(())) => 0,
        Some(Err(error)) => error.raw_os_error().unwrap_or(invalid),
        None => invalid,
    }
}

impl Tunnel {
    /// Puts one end of a socket pair in the place of `socket`, and relays the other end.
    fn open(&'static self, socket: &mut OwnedFd, address: Address) -> io::Result<()> {
        if *self.finish.borrow() {
            return Err(Errno::CONNABORTED.into());
        }
        let (theirs, ours) = UnixStream::pair()?;
        theirs.set_nonblocking(true)?;
        ours.set_nonblocking(true)?;
        rustix::io::dup2(&theirs, socket)?;
        rustix::io::fcntl_setfd(&*socket, FdFlags::CLOEXEC)?;
        let _entered = self.runtime.enter();
        let mut ours = tokio::net::UnixStream::from_std(ours)?;
        self.runtime.spawn(async move {
            // The error is noted before the socket is dropped, which makes librdkafka ask for it.
            if let Err(error) = self.relay(&mut ours, address).await {
                self.note(Some(error));
            }
        });
        Ok(())
    }

    async fn relay(&self, library: &mut tokio::net::UnixStream, address: Address) -> Result<(), Error> {
        let opened =
            tokio::time::timeout(self.config.timeout, Connection::open(&address, &self.config)).await;
        let kind = ErrorKind::Timeout;
        let connection = opened.unwrap_or(Err(Error { address, kind }))?;
        self.note(None);
        connection.relay(library, self.finish.subscribe()).await
    }

    /// Keeps the error, and shows one that retries will not cure: librdkafka goes on trying.
    fn note(&self, error: Option<Error>) {
        let mut last = self.last_error.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(error) = error
            .as_ref()
            .filter(|new| !new.kind.is_transient() && last.as_ref() != Some(new))
        {
            output::say(&format!("cannot use {error}; trying again"));
        }
        *last = error;
    }
}
