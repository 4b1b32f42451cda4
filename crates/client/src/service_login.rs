//! The login of a program that runs for months. Once it has succeeded, a failure is taken for a passing fault: a service
//! may limit the rate of logins, a token endpoint may be down, and a password may have been rotated.

use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::time::Instant;

use crate::outage::Outage;
use crate::{Credentials, ErrorKind};

type Reload = Box<dyn Fn(&str) -> Option<Credentials> + Send + Sync>;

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

impl ServiceLogin {
    /// Creates a login. `reload` is called with the reason of each failure, may block, and returns the credentials if
    /// they have changed.
    pub fn new(
        credentials: Credentials,
        reload: impl Fn(&str) -> Option<Credentials> + Send + Sync + 'static,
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
        let state = self.state();
        state.outage.as_ref().is_some_and(|outage| outage.is_lasting(now))
    }

    pub(crate) fn credentials(&self) -> Credentials {
        self.state().credentials.clone()
    }

    /// Allows a new connection. During an outage it allows one after each pause, and gives the others the last failure.
    pub(crate) fn admit(&self, now: Instant) -> Result<(), ErrorKind> {
        let mut state = self.state();
        state.outage.as_mut().map_or(Ok(()), |outage| outage.admit(now))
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
            state.outage = Some(Outage::after_failure(state.outage.take(), &reason, now));
        }
        let login = Arc::clone(self);
        let cause = reason.clone();
        let reload = move || {
            if let Some(credentials) = (login.reload)(&cause) {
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
