//! Makes a change at most once, also if a browser sends its request twice.
//!
//! Chromium repeats any request, also a POST, when a reused connection closes without a response, and does not tell the
//! page. So the console gives each change a random id. The broker rejects an id that it has seen, whatever has become of
//! the first request: that may still be running, or may have been dropped with its connection after it took effect.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, PoisonError};

use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::middleware::Next;
use axum::response::Response;

use super::routes::{bad_request, refused};

const HEADER: &str = "anabranch-request-id";
const ID_BYTES_MAX: usize = 64;

/// So many ids are remembered. A browser repeats a request at once.
const IDS_MAX: usize = 1_024;

/// The ids of the latest changes, the oldest first.
#[derive(Clone, Default)]
pub(super) struct RequestIds(Arc<Mutex<VecDeque<Vec<u8>>>>);

impl RequestIds {
    /// Remembers an id, and returns whether it is new.
    fn insert(&self, id: &[u8]) -> bool {
        let mut ids = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if ids.iter().any(|seen| seen == id) {
            return false;
        }
        if ids.len() == IDS_MAX {
            ids.pop_front();
        }
        ids.push_back(id.to_vec());
        true
    }
}

/// Passes a request on, unless an earlier one had its id.
pub(super) async fn reject(State(ids): State<RequestIds>, request: Request, next: Next) -> Response {
    if let Some(id) = request.headers().get(HEADER) {
        if !(1..=ID_BYTES_MAX).contains(&id.len()) {
            return bad_request(&format!(
                "the header {HEADER} has {} bytes; it must have 1 to {ID_BYTES_MAX}",
                id.len()
            ));
        }
        if !ids.insert(id.as_bytes()) {
            return refused(
                StatusCode::CONFLICT,
                "repeated",
                "this request has arrived before, and may have taken effect then; check that before you send a new one",
            );
        }
    }
    next.run(request).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_latest_ids_are_remembered() {
        let ids = RequestIds::default();
        let insert = |number: usize| ids.insert(&number.to_be_bytes());
        assert!((0..=IDS_MAX).all(insert));
        assert!(!(1..=IDS_MAX).any(insert));
        assert!(insert(0));
    }
}
