//! The byte stream of a connection: a socket, or TLS over one.

use std::io::{self, ErrorKind, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::{AsyncBufRead, AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::server::TlsStream;

use super::ReadAhead;

/// Bytes that TLS encrypts before the socket has taken them, once the client has logged in.
const TLS_WRITE_BYTES: usize = 256 << 10;

/// A socket, with or without TLS. Bytes that were written have left only after a flush.
pub(crate) enum Stream {
    Plain(TcpStream),
    Tls(Box<TlsStream<ReadAhead<TcpStream>>>),
}

impl Stream {
    /// Lets TLS read and write in large pieces. For a client that has logged in.
    pub(crate) fn enlarge_buffers(&mut self) {
        if let Self::Tls(tls) = self {
            let (socket, session) = tls.get_mut();
            socket.is_on = true;
            session.set_buffer_limit(Some(TLS_WRITE_BYTES));
        }
    }

    /// Waits until a read may return something. With TLS that includes plaintext that is decrypted already.
    pub(super) fn poll_read_ready(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self {
            Self::Plain(socket) => socket.poll_read_ready(cx),
            Self::Tls(tls) => Pin::new(&mut **tls)
                .poll_fill_buf(cx)
                .map_ok(drop)
                .map(allow_abrupt_end),
        }
    }

    /// Tells a TLS client that the connection ends, if the socket takes that at once.
    pub(super) fn notify_close(&mut self) {
        if let Self::Tls(tls) = self {
            let _ = Pin::new(&mut **tls).poll_shutdown(&mut Context::from_waker(std::task::Waker::noop()));
        }
    }
}

/// Treats an end without TLS's `close_notify` as an ordinary one: Kafka's frames show whether something was cut off.
fn allow_abrupt_end(result: io::Result<()>) -> io::Result<()> {
    match result {
        Err(error) if error.kind() == ErrorKind::UnexpectedEof => Ok(()),
        other => other,
    }
}

impl AsyncRead for Stream {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(socket) => Pin::new(socket).poll_read(cx, buf),
            Self::Tls(tls) => Pin::new(&mut **tls).poll_read(cx, buf).map(allow_abrupt_end),
        }
    }
}

impl AsyncWrite for Stream {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(buf)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Plain(socket) => Pin::new(socket).poll_write_vectored(cx, slices),
            Self::Tls(tls) => Pin::new(&mut **tls).poll_write_vectored(cx, slices),
        }
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(_) => Poll::Ready(Ok(())),
            Self::Tls(tls) => Pin::new(&mut **tls).poll_flush(cx),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(socket) => Pin::new(socket).poll_shutdown(cx),
            Self::Tls(tls) => Pin::new(&mut **tls).poll_shutdown(cx),
        }
    }
}
