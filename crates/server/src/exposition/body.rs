//! Sends a long text without keeping a worker from its other connections.
//!
//! The metrics of 100,000 partitions are over 50 MB. While the scraper keeps up, one body of that size is written in a
//! single turn of its task, and freeing it takes milliseconds more.

use std::convert::Infallible;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};

use axum::body::Body;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures_core::Stream;
use tokio::runtime::Handle;

/// What is written in one turn.
const CHUNK_BYTES: usize = 128 << 10;

/// Returns a response with the text as a plain body of known length.
pub(super) fn response(content_type: &'static str, text: String) -> Response {
    let headers = [(header::CONTENT_TYPE, content_type)];
    if text.len() <= CHUNK_BYTES {
        return (headers, text).into_response();
    }
    let length = [(header::CONTENT_LENGTH, text.len())];
    (headers, length, Body::from_stream(Chunks::new(text))).into_response()
}

/// A text that is freed on a blocking thread.
struct LongText(String);

impl AsRef<[u8]> for LongText {
    fn as_ref(&self) -> &[u8] {
        self.0.as_bytes()
    }
}

impl Drop for LongText {
    fn drop(&mut self) {
        if let Ok(runtime) = Handle::try_current() {
            let text = std::mem::take(&mut self.0);
            runtime.spawn_blocking(move || drop(text));
        }
    }
}

/// Yields to the runtime between two chunks.
struct Chunks {
    rest: Bytes,
    must_yield: bool,
}

impl Chunks {
    fn new(text: String) -> Self {
        Self {
            rest: Bytes::from_owner(LongText(text)),
            must_yield: false,
        }
    }
}

impl Stream for Chunks {
    type Item = Result<Bytes, Infallible>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if self.rest.is_empty() {
            return Poll::Ready(None);
        }
        if std::mem::take(&mut self.must_yield) {
            // Unlike a task that wakes itself, this has the runtime poll its sockets first.
            ready!(pin!(tokio::task::yield_now()).poll(context));
        }
        self.must_yield = true;
        let bytes = self.rest.len().min(CHUNK_BYTES);
        Poll::Ready(Some(Ok(self.rest.split_to(bytes))))
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::task::Waker;

    use super::*;

    fn long_text() -> String {
        (0..100_000).map(|number| format!("{number}\n")).collect()
    }

    #[test]
    fn each_chunk_has_a_turn_of_its_own() {
        let (mut chunks, mut context) = (Chunks::new(long_text()), Context::from_waker(Waker::noop()));
        let (mut text, mut in_turn) = (Vec::new(), 0);
        for _ in 0..100 {
            match Pin::new(&mut chunks).poll_next(&mut context) {
                Poll::Ready(Some(Ok(chunk))) => {
                    in_turn += chunk.len();
                    text.extend_from_slice(&chunk);
                }
                Poll::Ready(None) => break,
                Poll::Pending => in_turn = 0,
            }
            assert!(in_turn <= CHUNK_BYTES);
        }
        assert!(text == long_text().as_bytes());
    }

    #[tokio::test]
    async fn a_long_text_arrives_as_a_plain_body_with_its_length() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let page = axum::routing::get(|| async { response("text/plain", long_text()) });
        tokio::spawn(axum::serve(listener, axum::Router::new().route("/", page)).into_future());
        let read = move || {
            let (mut socket, mut all) = (std::net::TcpStream::connect(address).unwrap(), String::new());
            let request = b"GET / HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n";
            socket.write_all(request).unwrap();
            socket.read_to_string(&mut all).unwrap();
            all
        };
        let all = tokio::task::spawn_blocking(read).await.unwrap();
        let (head, body) = all.split_once("\r\n\r\n").unwrap();
        assert!(
            head.contains(&format!("content-length: {}\r\n", body.len())),
            "{head}"
        );
        assert!(body == long_text());
    }
}
