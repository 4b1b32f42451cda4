//! Lends a connection to a client library that has no TLS or SASL of its own.
//!
//! Frames pass unchanged, in pieces, so memory does not depend on their size. When the session is about to end, the relay
//! logs in again between two of the library's requests, and keeps the responses to that for itself.

use std::time::Duration;

use bytes::Bytes;
use tokio::io::{
    AsyncBufRead, AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader, split,
};
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, timeout};

use crate::connection::SETUP_BYTES_MAX;
use crate::sasl::{self, Login, Step};
use crate::{Config, Connection, Error, ErrorKind};

const BUFFER_BYTES: usize = 64 << 10;

/// After the signal to finish, a pause of this length counts as the library's last request.
const QUIET: Duration = Duration::from_millis(20);

impl Connection {
    /// Passes requests from `library` to the broker and responses back.
    ///
    /// Ends when either side closes. Also ends when `finish` is true and every request that was written has been passed on.
    ///
    /// # Errors
    /// The broker closed the connection first, or a later login failed.
    pub async fn relay(
        self,
        library: &mut (impl AsyncRead + AsyncWrite + Unpin),
        finish: watch::Receiver<bool>,
    ) -> Result<(), Error> {
        let session = Session {
            config: &self.config,
            host: &self.address.host,
            version: self.sasl_version().unwrap_or(0),
            login_due: self.login_due,
        };
        let (from_library, to_library) = split(library);
        let (from_broker, to_broker) = split(self.stream);
        let (own, own_responses) = mpsc::channel(1);
        let from_library = BufReader::with_capacity(BUFFER_BYTES, from_library);
        let requests = session.pass_requests(from_library, to_broker, own_responses, finish);
        let responses = pass_responses(
            BufReader::with_capacity(BUFFER_BYTES, from_broker),
            to_library,
            own,
        );
        tokio::pin!(responses);
        let ended = tokio::select! {
            biased;
            ended = requests => ended,
            ended = &mut responses => return ended.map_err(|kind| kind.at(&self.address)),
        };
        if ended.is_ok() {
            // Closing a socket with unread responses resets it, and the broker could lose the last requests.
            let _ = timeout(self.config.timeout, responses).await;
        }
        ended.map_err(|kind| kind.at(&self.address))
    }
}

struct Session<'a> {
    config: &'a Config,
    host: &'a str,
    version: i16,
    login_due: Option<Instant>,
}

impl Session<'_> {
    async fn pass_requests(
        mut self,
        mut library: impl AsyncBufRead + Unpin,
        mut broker: impl AsyncWrite + Unpin,
        mut own_responses: mpsc::Receiver<Bytes>,
        mut finish: watch::Receiver<bool>,
    ) -> Result<(), ErrorKind> {
        loop {
            let finished = async {
                let _ = finish.wait_for(|finish| *finish).await;
                tokio::time::sleep(QUIET).await;
            };
            let has_request = tokio::select! {
                biased;
                bytes = library.fill_buf() => bytes.is_ok_and(|bytes| !bytes.is_empty()),
                () = finished => false,
            };
            if !has_request {
                return Ok(broker.shutdown().await?);
            }
            if self.login_due.is_some_and(|due| due <= Instant::now()) {
                self.log_in(&mut broker, &mut own_responses).await?;
            }
            let length = library.read_u32().await?;
            pass(&length.to_be_bytes(), length.into(), &mut library, &mut broker).await?;
        }
    }

    async fn log_in(
        &mut self,
        broker: &mut (impl AsyncWrite + Unpin),
        responses: &mut mpsc::Receiver<Bytes>,
    ) -> Result<(), ErrorKind> {
        let Some(credentials) = &self.config.credentials else {
            return Ok(());
        };
        let (mut login, mut step) =
            Login::start(credentials, &self.config.client_id, self.version, self.host).await?;
        // A login has at most three round trips.
        loop {
            match step {
                Step::Send(frame) => {
                    broker.write_all(&frame).await?;
                    broker.flush().await?;
                    // The response waits behind those to earlier requests, and a JoinGroup can take minutes.
                    step = login.advance(responses.recv().await.ok_or(ErrorKind::Timeout)?)?;
                }
                Step::Done(renew_after) => {
                    self.login_due = renew_after.and_then(|time| Instant::now().checked_add(time));
                    return Ok(());
                }
            }
        }
    }
}

async fn pass_responses(
    mut broker: impl AsyncBufRead + Unpin,
    mut library: impl AsyncWrite + Unpin,
    own: mpsc::Sender<Bytes>,
) -> Result<(), ErrorKind> {
    loop {
        let (length, id) = (broker.read_u32().await?, broker.read_i32().await?);
        let is_own = id == sasl::CORRELATION_ID;
        let rest = length
            .checked_sub(4)
            .filter(|rest| !is_own || *rest as usize <= SETUP_BYTES_MAX);
        let rest = rest.ok_or_else(|| ErrorKind::Protocol(format!("a response claims {length} bytes")))?;
        if is_own {
            let mut frame = Vec::new();
            pass(&id.to_be_bytes(), rest.into(), &mut broker, &mut frame).await?;
            let _ = own.send(frame.into()).await;
            // A broker closes the connection after a failed login. Its reason is to be read first.
            tokio::task::yield_now().await;
        } else {
            let head = [length.to_be_bytes(), id.to_be_bytes()].concat();
            pass(&head, rest.into(), &mut broker, &mut library).await?;
        }
    }
}

/// Writes `head` and then `length` bytes of `from`.
async fn pass(
    head: &[u8],
    length: u64,
    from: &mut (impl AsyncBufRead + Unpin),
    to: &mut (impl AsyncWrite + Unpin),
) -> std::io::Result<()> {
    to.write_all(head).await?;
    if tokio::io::copy_buf(&mut from.take(length), to).await? < length {
        return Err(std::io::ErrorKind::UnexpectedEof.into());
    }
    to.flush().await
}
