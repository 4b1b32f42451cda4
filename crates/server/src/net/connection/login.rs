//! A connection before it has logged in: the TLS handshake, then the SASL exchange.
//!
//! One frame is read at a time and nothing beyond it, so a stranger draws on no budget that clients need. The
//! listener bounds the time, and how many connections are at this stage.

use std::io::ErrorKind;

use anabranch_core::limits::{LOGIN_FRAME_BYTES_MAX, LOGIN_FRAMES_MAX, LOGIN_TOKEN_BYTES_MAX, reached};
use bytes::Bytes;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::{Close, Peer, Pending, Service, Shared, Stream};
use crate::security::Tls;
use crate::support::budget::{Budget, Permit};

/// Performs the TLS handshake. Sets the peer's principal and, if `names_host`, the host that it is told.
pub(crate) async fn handshake(
    tls: &Tls,
    socket: TcpStream,
    peer: &mut Peer,
    names_host: bool,
    shared: &Shared,
) -> Result<Stream, Close> {
    let local = socket.local_addr()?.ip().to_canonical();
    let failed = |why: String| {
        shared.metrics.tls_handshakes_failed.inc();
        Close::Unauthenticated(why)
    };
    let stream = tls
        .accept(super::ReadAhead::new(socket))
        .await
        .map_err(|why| why.map_or(Close::Eof, failed))?;
    // With SASL the user name counts, whatever the certificate says.
    if peer.session.is_none()
        && let Some(principal) = tls.principal(&stream).map_err(failed)?
    {
        peer.principal = principal;
    }
    if names_host {
        let dialled = stream.get_ref().1.server_name();
        peer.advertised.host = dialled.map_or_else(|| tls.host_for(local), str::to_owned);
    }
    Ok(Stream::Tls(Box::new(stream)))
}

/// Serves the SASL exchange until the peer has a principal. Returns at once on a listener without SASL.
pub(crate) async fn log_in<S: Service>(
    stream: &mut Stream,
    peer: &mut Peer,
    service: &S,
    shared: &Shared,
) -> Result<(), Close> {
    for served in 0.. {
        let Some(session) = &mut peer.session else {
            return Ok(());
        };
        if let Some(principal) = session.principal().inspect_err(|_| stream.notify_close())? {
            peer.principal = principal.clone();
            return Ok(());
        }
        if reached::LOGIN_FRAMES_MAX.when(served == LOGIN_FRAMES_MAX) {
            break;
        }
        let bytes_max = if session.uses_tokens() {
            LOGIN_TOKEN_BYTES_MAX
        } else {
            LOGIN_FRAME_BYTES_MAX
        };
        let (frame, _permit) = read_frame(stream, bytes_max, &shared.login_tokens).await?;
        shared.metrics.received_bytes.add(frame.len() as u64 + 4);
        let mut reply = match service.call(peer, frame)? {
            Pending::Ready(reply) => reply,
            Pending::Later(later) | Pending::Undecided(later) => later.await?,
            // No request before a login needs that.
            Pending::Preparing(_) => return Err(Close::Unanswerable),
        };
        shared.metrics.sent_bytes.add(reply.chunks.len() as u64);
        stream.write_all_buf(&mut reply.chunks).await?;
        stream.flush().await?;
    }
    Err(Close::Unauthenticated(format!(
        "no login within {LOGIN_FRAMES_MAX} requests"
    )))
}

/// Reads one frame. A large one comes with its permit from `budget`.
async fn read_frame(
    stream: &mut Stream,
    bytes_max: usize,
    budget: &Budget,
) -> Result<(Bytes, Option<Permit>), Close> {
    let mut prefix = [0; 4];
    match stream.read_exact(&mut prefix).await {
        Err(error) if error.kind() == ErrorKind::UnexpectedEof => return Err(Close::Eof),
        read => read?,
    };
    let announced = u32::from_be_bytes(prefix) as usize;
    if announced > bytes_max {
        match bytes_max {
            LOGIN_TOKEN_BYTES_MAX => reached::LOGIN_TOKEN_BYTES_MAX.count(),
            _ => reached::LOGIN_FRAME_BYTES_MAX.count(),
        }
        return Err(Close::Unauthenticated(format!(
            "a frame before the SASL login exceeds {bytes_max} bytes{}",
            super::reader::hint(&prefix)
        )));
    }
    let permit = if announced > LOGIN_FRAME_BYTES_MAX {
        Some(budget.take(announced).await)
    } else {
        None
    };
    // Grows with the bytes that arrive.
    let mut frame = Vec::new();
    let received = stream.take(announced as u64).read_to_end(&mut frame).await?;
    match received == announced {
        true => Ok((frame.into(), permit)),
        false => Err(Close::Truncated { announced, received }),
    }
}
