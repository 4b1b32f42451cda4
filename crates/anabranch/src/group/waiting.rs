//! Waits until what a command has stored holds. `suspend`, `limit`, `enable` and `release` share this loop.
//!
//! The broker acts on a stored setting without the command, also after a restart. So the loop outlasts a broker that does
//! not respond, and a command that stops waiting says what is in force.

use std::time::{Duration, Instant};

use crate::client::{AdminApi, AdminUrl};
use crate::failure::{Failure, Outcome};
use crate::output::{self, Format};

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// What is in force after a request without a clear response.
pub(super) const MAY_BE_STORED: &str = "the request may have taken effect, and can be repeated";

/// One command's wait.
pub(super) struct Wait<'a> {
    /// Finds the listener again, since another node may have taken over.
    pub(super) url: &'a AdminUrl,
    pub(super) limit: Duration,
    /// What the command has stored, as the hint of a failure.
    pub(super) in_force: &'a str,
    pub(super) format: Format,
}

impl Wait<'_> {
    /// Calls `check` until it returns a result. Its second argument says that the time is over, and it must return one.
    ///
    /// # Errors
    /// That of `check`, with [`Self::in_force`]. One that may pass is returned only when the time is over.
    pub(super) fn until<T>(
        &self,
        mut api: AdminApi,
        mut check: impl FnMut(&AdminApi, bool) -> Outcome<Option<T>>,
    ) -> Outcome<T> {
        let began = Instant::now();
        let mut is_down = false;
        loop {
            let is_over = began.elapsed() >= self.limit;
            match check(&api, is_over) {
                Ok(Some(result)) => return Ok(result),
                Ok(None) => {
                    debug_assert!(!is_over, "the last check has a result");
                    is_down = false;
                }
                Err(failure) if failure.is_transient && !is_over => {
                    if !std::mem::replace(&mut is_down, true) {
                        output::note(&format!("{}; still waiting", failure.message), self.format);
                    }
                    api = self.url.open().unwrap_or(api);
                }
                Err(failure) => return Err(with_in_force(failure, self.in_force)),
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }
}

/// Puts what is in force before the hint of a failure.
pub(super) fn with_in_force(mut failure: Failure, in_force: &str) -> Failure {
    match failure.hint.take() {
        Some(hint) => failure.hint(format!("{in_force}; {hint}")),
        None => failure.hint(in_force),
    }
}

/// Marks the failure of a request that changes a group, unless the broker has rejected it.
pub(super) fn unless_rejected(failure: Failure) -> Failure {
    if failure.is_transient {
        with_in_force(failure, MAY_BE_STORED)
    } else {
        failure
    }
}
