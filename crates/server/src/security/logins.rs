//! Checks users against their stored credentials, and tracks the logins that rest on each credential.

use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anabranch_core::limits::{PASSWORD_CACHE_MS, PASSWORD_CHECKS_MAX};
use anabranch_core::security::{ScramCredential, ScramMechanism, SecurityState};
use subtle::ConstantTimeEq;
use tokio::sync::Semaphore;

use super::oauth::Issuers;
use super::{Principal, scram};
use crate::support::clock::fresh_id;

/// The users of a broker.
pub(crate) trait Users: Send + Sync + 'static {
    /// Reads the stored credentials, under the lock that changes them.
    fn with_security<T>(&self, read: impl FnOnce(&SecurityState) -> T) -> T;
    fn logins(&self) -> &Logins;
}

/// Proof that a user has logged in.
#[derive(Clone, Debug)]
pub(crate) struct Login {
    pub(crate) principal: Principal,
    revoked: Arc<AtomicBool>,
    /// Set when any credential of the user changes.
    replaced: Arc<AtomicBool>,
    /// How long its token was still valid; `None` for a password.
    valid_for: Option<Duration>,
}

impl Login {
    pub(crate) fn by_token(user: &str, valid_for: Duration) -> Self {
        Self::vouched_for(user, Some(valid_for))
    }

    /// Returns a login that another server has checked.
    pub(crate) fn vouched_for(user: &str, valid_for: Option<Duration>) -> Self {
        Self {
            principal: Principal::user(user),
            revoked: Arc::default(),
            replaced: Arc::default(),
            valid_for,
        }
    }

    /// Returns how long the login lasts on a listener with this `connections.max.reauth.ms`; zero is unlimited.
    pub(crate) fn lifetime(&self, configured: Duration) -> Duration {
        match self.valid_for {
            Some(valid_for) if configured.is_zero() || valid_for < configured => valid_for,
            _ => configured,
        }
    }

    /// Returns whether the credential has been deleted since, even if the user exists again.
    pub(crate) fn is_revoked(&self) -> bool {
        self.revoked.load(Ordering::Relaxed)
    }

    /// Returns whether a login at the HTTP port is over at this age. Unlike a Kafka connection, it ends with a new password.
    pub(crate) fn is_outdated(&self, age: Duration) -> bool {
        let has_expired = self.valid_for.is_some_and(|valid_for| age >= valid_for);
        has_expired || self.is_revoked() || self.replaced.load(Ordering::Relaxed)
    }
}

/// The volatile state of logins. It has at most one entry for each stored credential.
pub(crate) struct Logins {
    /// Locked after the broker's lock, or alone.
    used: Mutex<HashMap<(String, ScramMechanism), UsedCredential>>,
    /// Turns to derive a key from a password.
    turns: Arc<Semaphore>,
    cache_key: [u8; 16],
    pub(crate) issuers: Issuers,
}

#[derive(Default)]
struct UsedCredential {
    revoked: Arc<AtomicBool>,
    /// A keyed hash of the credential and the password that last passed, and when it passed.
    passed: Option<(Vec<u8>, Instant)>,
    /// All credentials of the user, and the flag of the logins that were made while the user had these.
    credentials: BTreeMap<ScramMechanism, ScramCredential>,
    replaced: Arc<AtomicBool>,
}

impl UsedCredential {
    /// Marks the logins so far as replaced, if the user's credentials have changed.
    fn follow(&mut self, credentials: &BTreeMap<ScramMechanism, ScramCredential>) {
        if self.credentials != *credentials {
            std::mem::take(&mut self.replaced).store(true, Ordering::Relaxed);
            self.credentials.clone_from(credentials);
        }
    }
}

impl Default for Logins {
    fn default() -> Self {
        Self {
            used: Mutex::default(),
            turns: Arc::new(Semaphore::new(PASSWORD_CHECKS_MAX)),
            cache_key: fresh_id(),
            issuers: Issuers::default(),
        }
    }
}

impl Logins {
    fn used(&self) -> MutexGuard<'_, HashMap<(String, ScramMechanism), UsedCredential>> {
        self.used.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Marks the logins whose credential was deleted or replaced. Call it under the lock that changes credentials.
    pub(crate) fn follow(&self, security: &SecurityState) {
        self.used().retain(|(user, mechanism), used| {
            let credentials = security.users().credentials(user);
            let credentials = credentials.filter(|credentials| credentials.contains_key(mechanism));
            match credentials {
                Some(credentials) => used.follow(credentials),
                None => used.revoked.store(true, Ordering::Relaxed),
            }
            credentials.is_some()
        });
    }
}

/// Returns the credential of `user`, or a decoy if there is none.
pub(crate) fn credential(broker: &impl Users, user: &str, mechanism: ScramMechanism) -> ScramCredential {
    let (stored, key) = broker.with_security(|security| {
        (
            security.users().credential(user, mechanism).cloned(),
            security.decoy_key().cloned(),
        )
    });
    // Made in either case, so that both take the same time.
    let key = key.map_or_else(|| broker.logins().cache_key.to_vec(), |key| key.0);
    let decoy = scram::decoy(mechanism, &key, user);
    stored.unwrap_or(decoy)
}

/// Logs in a user that has proved to know `proved`. Returns `None` if that is no longer the user's credential.
pub(crate) fn admit(
    broker: &impl Users,
    user: &str,
    mechanism: ScramMechanism,
    proved: &ScramCredential,
) -> Option<Login> {
    broker.with_security(|security| {
        let credentials = security.users().credentials(user)?;
        (credentials.get(&mechanism) == Some(proved)).then(|| {
            let mut used = broker.logins().used();
            let used = used.entry((user.to_owned(), mechanism)).or_default();
            used.follow(credentials);
            Login {
                principal: Principal::user(user),
                revoked: Arc::clone(&used.revoked),
                replaced: Arc::clone(&used.replaced),
                valid_for: None,
            }
        })
    })
}

/// Returns why the login of `user` failed, for the log. An unknown name is left out: it may be a mistyped password.
pub(crate) fn failure(broker: &impl Users, user: &str, mechanism: Option<ScramMechanism>) -> String {
    broker.with_security(|security| {
        let credentials = security.users().credentials(user);
        match (credentials, mechanism) {
            (None, _) => "unknown user".to_owned(),
            (Some(credentials), Some(mechanism)) if !credentials.contains_key(&mechanism) => {
                format!("the user {user:?} has no {} credential", mechanism.name())
            }
            _ => format!("wrong password for the user {user:?}"),
        }
    })
}

/// Checks a password against the user's strongest credential, off the worker threads. The error is for the log.
pub(crate) async fn check_password(broker: &impl Users, user: &str, password: &str) -> Result<Login, String> {
    let logins = broker.logins();
    let mechanism = broker.with_security(|security| {
        let credentials = security.users().credentials(user);
        credentials.and_then(|credentials| credentials.keys().max().copied())
    });
    let mechanism = mechanism.unwrap_or(ScramMechanism::Sha512);
    let stored = credential(broker, user, mechanism);
    let key = (user.to_owned(), mechanism);
    let tag = scram::sign(
        mechanism,
        &logins.cache_key,
        &[&stored.stored_key.0, password.as_bytes()].concat(),
    );
    let passed = logins.used().get(&key).and_then(|used| used.passed.clone());
    let is_cached = passed.is_some_and(|(known, at)| {
        at.elapsed() < Duration::from_millis(PASSWORD_CACHE_MS) && bool::from(known.ct_eq(&tag))
    });
    let is_right = is_cached || {
        let turn = Arc::clone(&logins.turns).acquire_owned().await;
        let (stored, password) = (stored.clone(), password.to_owned());
        let checked = tokio::task::spawn_blocking(move || {
            let _turn = turn;
            scram::is_password(mechanism, &stored, &password)
        });
        checked.await.unwrap_or(false)
    };
    let login = is_right
        .then(|| admit(broker, user, mechanism, &stored))
        .flatten();
    let login = login.ok_or_else(|| failure(broker, user, None))?;
    if !is_cached && let Some(used) = logins.used().get_mut(&key) {
        used.passed = Some((tag, Instant::now()));
    }
    Ok(login)
}
