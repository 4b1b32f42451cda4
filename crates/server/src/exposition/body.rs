//! Sends a long text while it is written. The metrics of 100,000 partitions are over 50 MB: sent at once, they would
//! take that much memory, and keep a worker from its other connections.

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::{fmt, io};

use axum::body::Body;
use futures_core::Stream;
use tokio::sync::mpsc;

use crate::support::pace::make_way;

/// A shorter text is sent whole, with its `Content-Length`.
const WHOLE_BYTES_MAX: usize = 256 << 10;

/// The size of the further chunks of a longer one.
const CHUNK_BYTES: usize = 64 << 10;

struct Chunk {
    text: String,
    is_last: bool,
}

/// Takes the text. A write waits for a slow client, and fails once its connection is closed.
pub(super) struct ChunkWriter {
    text: String,
    bytes_max: usize,
    chunks: mpsc::Sender<Chunk>,
}

impl ChunkWriter {
    fn send(&mut self, is_last: bool) -> fmt::Result {
        let text = std::mem::replace(&mut self.text, String::with_capacity(CHUNK_BYTES));
        self.bytes_max = CHUNK_BYTES;
        let sent = self.chunks.blocking_send(Chunk { text, is_last });
        sent.map_err(|_| fmt::Error)
    }
}

impl fmt::Write for ChunkWriter {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        if self.text.len() + text.len() > self.bytes_max {
            self.send(false)?;
        }
        self.text.push_str(text);
        make_way();
        Ok(())
    }
}

/// Ends with an error unless the last chunk arrives, so that a client cannot take a part for the whole.
struct ChunkStream {
    first: Option<String>,
    rest: Option<mpsc::Receiver<Chunk>>,
}

impl Stream for ChunkStream {
    type Item = Result<String, fmt::Error>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if let Some(first) = self.first.take() {
            return Poll::Ready(Some(Ok(first)));
        }
        let Some(rest) = &mut self.rest else {
            return Poll::Ready(None);
        };
        let chunk = ready!(rest.poll_recv(context));
        if chunk.as_ref().is_none_or(|chunk| chunk.is_last) {
            self.rest = None;
        }
        Poll::Ready(Some(chunk.map(|chunk| chunk.text).ok_or(fmt::Error)))
    }
}

/// Returns the text of `write` as a body. It runs on a thread of its own, so that slow clients cannot use up the
/// threads that read the disk; `http.connections.max` bounds their number.
///
/// # Errors
/// The thread cannot be started, or `write` fails within the first chunk.
pub(super) async fn written_by(
    write: impl FnOnce(&mut ChunkWriter) -> fmt::Result + Send + 'static,
) -> io::Result<Body> {
    let (chunks, mut received) = mpsc::channel(2);
    let mut writer = ChunkWriter {
        text: String::new(),
        bytes_max: WHOLE_BYTES_MAX,
        chunks,
    };
    std::thread::Builder::new()
        .name("metrics".to_owned())
        .spawn(move || write(&mut writer).and_then(|()| writer.send(true)))?;
    let first = received
        .recv()
        .await
        .ok_or_else(|| io::Error::other(fmt::Error))?;
    if first.is_last {
        return Ok(first.text.into());
    }
    Ok(Body::from_stream(ChunkStream {
        first: Some(first.text),
        rest: Some(received),
    }))
}

#[cfg(test)]
mod tests {
    use std::fmt::Write;

    use axum::body::{HttpBody, to_bytes};

    use super::*;

    fn lines(out: &mut impl Write, count: usize) -> fmt::Result {
        (0..count).try_for_each(|number| writeln!(out, "line {number}"))
    }

    #[tokio::test]
    async fn a_text_arrives_whole_and_only_a_short_one_has_a_length() {
        for (count, has_length) in [(0, true), (100, true), (60_000, false)] {
            let body = written_by(move |out| lines(out, count)).await.unwrap();
            assert_eq!(body.size_hint().exact().is_some(), has_length);
            let mut expected = String::new();
            lines(&mut expected, count).unwrap();
            assert!(to_bytes(body, usize::MAX).await.unwrap() == expected);
        }
    }

    #[tokio::test]
    async fn a_failure_is_never_the_end_of_the_text() {
        assert!(written_by(|_| Err(fmt::Error)).await.is_err());
        let late = written_by(|out| lines(out, 60_000).and(Err(fmt::Error)));
        assert!(to_bytes(late.await.unwrap(), usize::MAX).await.is_err());
    }

    #[tokio::test]
    async fn writing_ends_when_the_client_is_gone() {
        let (report, result) = tokio::sync::oneshot::channel();
        let body = written_by(|out| report.send(lines(out, 1_000_000)).map_err(|_| fmt::Error));
        drop(body.await.unwrap());
        assert_eq!(result.await.unwrap(), Err(fmt::Error));
    }
}
