//! The login of a program that runs for months. Once it has succeeded, a failure is taken for a passing fault: a service
//! may limit the rate of logins, a token endpoint may be down, and a password may have been rotated.

use std::fmt;
use std::hash::{BuildHasher, RandomState};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

use crate::{Credentials, ErrorKind};

const BACKOFF_MIN: Duration = Duration::from_millis(100);
const BACKOFF_MAX: Duration = Duration::from_secs(2);

/// Failures that are further apart than this are not one outage.
const OUTAGE_GAP: Duration = Duration::from_secs(10);

/// An outage is reported after this time.
const OUTAGE_MIN: Duration = Duration::from_secs(30);

type Reload = Box<dyn Fn() -> Option<Credentials> + Send + Sync>;

/// The credentials of all connections of one account, and the pace of its logins while they fail.
pub struct ServiceLogin {
    reload: Reload,
    state: Mutex<State>,
}

struct State {
    credentials: Credentials,
    has_succeeded: bool,
    outage: Option<Outage>,
}

/// The failures since the last success.
struct Outage {
    began_at: Instant,
    failed_at: Instant,
    reason: String,
    backoff: Duration,
    next_attempt_at: Instant,
}

impl Outage {
    fn postpone(&mut self, now: Instant) {
        let jitter = (RandomState::new().hash_one(now) % 1_000) as f64 / 2_000.0;
        self.next_attempt_at = now + self.backoff.mul_f64(0.5 + jitter);
    }
}

impl ServiceLogin {
    /// Creates a login. `reload` is called after each failure, may block, and returns the credentials if they have changed.
    pub fn new(
        credentials: Credentials,
        reload: impl Fn() -> Option<Credentials> + Send + Sync + 'static,
    ) -> Self {
        let state = State {
            credentials,
            has_succeeded: false,
            outage: None,
        };
        Self {
            reload: Box::new(reload),
            state: Mutex::new(state),
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns whether all logins have failed for 30 s up to `now`.
    pub fn is_locked_out(&self, now: Instant) -> bool {
        let is_lasting = |outage: &Outage| {
            outage.failed_at >= outage.began_at + OUTAGE_MIN && now < outage.failed_at + OUTAGE_GAP
        };
        self.state().outage.as_ref().is_some_and(is_lasting)
    }

    pub(crate) fn credentials(&self) -> Credentials {
        self.state().credentials.clone()
    }

    /// Allows a new connection. During an outage it allows one after each pause, and gives the others the last failure.
    pub(crate) fn admit(&self, now: Instant) -> Result<(), ErrorKind> {
        match &mut self.state().outage {
            Some(outage) if now < outage.next_attempt_at => {
                Err(ErrorKind::LoginInterrupted(outage.reason.clone()))
            }
            Some(outage) => {
                outage.backoff = (2 * outage.backoff).min(BACKOFF_MAX);
                outage.postpone(now);
                Ok(())
            }
            None => Ok(()),
        }
    }

    pub(crate) fn note_success(&self) {
        let mut state = self.state();
        state.has_succeeded = true;
        state.outage = None;
    }

    /// Reads the credentials again after a failed login, and returns the error for the caller.
    pub(crate) async fn note_failure(self: &Arc<Self>, reason: String, now: Instant) -> ErrorKind {
        {
            let mut state = self.state();
            if !state.has_succeeded {
                return ErrorKind::Login(reason);
            }
            let ongoing = state
                .outage
                .take()
                .filter(|outage| now < outage.failed_at + OUTAGE_GAP);
            let outage = state.outage.insert(Outage {
                began_at: ongoing.as_ref().map_or(now, |outage| outage.began_at),
                failed_at: now,
                reason: reason.clone(),
                backoff: ongoing.map_or(BACKOFF_MIN, |outage| outage.backoff),
                next_attempt_at: now,
            });
            outage.postpone(now);
        }
        let login = Arc::clone(self);
        let reload = move || {
            if let Some(credentials) = (login.reload)() {
                login.state().credentials = credentials;
            }
        };
        let _ = tokio::task::spawn_blocking(reload).await;
        ErrorKind::LoginInterrupted(reason)
    }
}

impl fmt::Debug for ServiceLogin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ServiceLogin")
    }
}
