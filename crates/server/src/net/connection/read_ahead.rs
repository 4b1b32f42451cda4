//! Reads a socket in large pieces for TLS, which asks for 4 KiB at a time.

use std::io::{self, IoSlice};
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};

/// Bytes of one read from the socket: four TLS records of the largest size.
const READ_BYTES: usize = 4 * (16 << 10) + 1_024;

/// A socket with a read buffer that exists only while bytes arrive faster than they are taken.
pub(crate) struct ReadAhead<S> {
    socket: S,
    buffer: Vec<u8>,
    /// Bytes of the buffer that were taken.
    taken: usize,
    /// Whether it may read ahead. A client that has not logged in gets no buffer.
    pub(super) is_on: bool,
    /// Whether the last read from the socket filled all its room, so that more is likely to wait.
    has_more: bool,
}

impl<S> ReadAhead<S> {
    pub(crate) fn new(socket: S) -> Self {
        Self {
            socket,
            buffer: Vec::new(),
            taken: 0,
            is_on: false,
            has_more: false,
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for ReadAhead<S> {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        if this.taken == this.buffer.len() {
            if !(this.is_on && this.has_more) {
                this.buffer = Vec::new();
                this.taken = 0;
                ready!(Pin::new(&mut this.socket).poll_read(cx, buf))?;
                this.has_more = buf.remaining() == 0;
                return Poll::Ready(Ok(()));
            }
            this.buffer.clear();
            this.buffer.reserve_exact(READ_BYTES);
            this.taken = 0;
            let Poll::Ready(read) = pin!(this.socket.read_buf(&mut this.buffer)).poll(cx) else {
                (this.buffer, this.has_more) = (Vec::new(), false);
                return Poll::Pending;
            };
            this.has_more = read? >= READ_BYTES;
        }
        let count = buf.remaining().min(this.buffer.len() - this.taken);
        buf.put_slice(&this.buffer[this.taken..this.taken + count]);
        this.taken += count;
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for ReadAhead<S> {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.get_mut().socket).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.get_mut().socket).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().socket).poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().socket).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use tokio::io::AsyncWriteExt;

    use super::*;

    #[tokio::test]
    async fn bytes_come_in_order_and_only_a_busy_connection_has_a_buffer() {
        for is_on in [false, true] {
            let (mut client, socket) = tokio::io::duplex(1 << 20);
            let sent: Vec<u8> = (0..200_000_u32).map(|at| (at % 251) as u8).collect();
            client.write_all(&sent).await.unwrap();
            let (mut ahead, mut received, mut most) = (ReadAhead::new(socket), Vec::new(), 0);
            ahead.is_on = is_on;
            let mut piece = [0; 4_096];
            while received.len() < sent.len() {
                let count = ahead.read(&mut piece).await.unwrap();
                received.extend_from_slice(&piece[..count]);
                most = most.max(ahead.buffer.capacity());
            }
            assert_eq!(received, sent);
            assert_eq!(most, if is_on { READ_BYTES } else { 0 });
            let idle = pin!(ahead.read(&mut piece)).poll(&mut Context::from_waker(Waker::noop()));
            assert!(idle.is_pending());
            assert_eq!(ahead.buffer.capacity(), 0);
            drop(client);
            assert_eq!(ahead.read(&mut piece).await.unwrap(), 0);
        }
    }
}
