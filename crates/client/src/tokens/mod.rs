//! Bearer tokens that must be requested, and their cache.
//!
//! | file | issuer |
//! |---|---|
//! | `oauth` | an OAuth token endpoint |
//! | `command` | a program |
//! | `aws` | Amazon MSK's IAM, with `aws_host` for the search for credentials |

pub(crate) mod aws;
mod aws_host;
pub(crate) mod command;
pub(crate) mod oauth;

use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::Value;

use crate::Secret;

/// Below the default timeout of a call, so that the error names the issuer and not the broker.
const TIMEOUT: Duration = Duration::from_secs(8);
const RESPONSE_BYTES_MAX: u64 = 1 << 20;

/// The issuer is left alone for this time after a failure.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// The lifetime of a token that states none, in seconds.
const LIFETIME_ASSUMED_S: f64 = 60.0;
const LIFETIME_MAX_S: f64 = 86_400.0;

/// What an issuer knows of the login that a token is for.
struct Demand<'a> {
    /// The broker's host; empty if the token is not for a broker.
    host: &'a str,
    /// Whether the login waits. Otherwise the former token is still valid.
    is_awaited: bool,
}

trait Issuer: Send {
    /// Returns a new token and its lifetime. May block. The error names the issuer, and has no secret.
    fn issue(&self, demand: &Demand<'_>) -> Result<(Secret, Duration), String>;
}

/// An issuer of tokens with its latest token, which all clones share.
#[derive(Clone)]
pub struct TokenEndpoint(Arc<Shared>);

struct Shared {
    /// Locked during a request, so that many logins cause one.
    requester: Mutex<Requester>,
    token: Mutex<Option<IssuedToken>>,
}

struct Requester {
    issuer: Box<dyn Issuer>,
    last_failure: Option<(Instant, String)>,
}

struct IssuedToken {
    token: Secret,
    requested_at: Instant,
    renew_at: Instant,
    expires_at: Instant,
}

impl TokenEndpoint {
    fn new(issuer: impl Issuer + 'static) -> Self {
        let requester = Requester {
            issuer: Box::new(issuer),
            last_failure: None,
        };
        Self(Arc::new(Shared {
            requester: Mutex::new(requester),
            token: Mutex::default(),
        }))
    }

    /// Returns a token that is valid at `now`. Blocks only if there is none: an ageing one is renewed in the background.
    pub(crate) fn token(&self, now: Instant, host: &str) -> Result<Secret, String> {
        if let Some(issued) = lock(&self.0.token)
            .as_mut()
            .filter(|issued| now < issued.expires_at)
        {
            if now >= issued.renew_at {
                issued.renew_at = now + TIMEOUT + RETRY_AFTER;
                let (endpoint, ageing) = (self.clone(), issued.requested_at);
                let host = host.to_owned();
                // If this fails, the first login after the token's end reports why.
                let _ = std::thread::Builder::new().spawn(move || endpoint.renew(now, &host, Some(ageing)));
            }
            return Ok(issued.token.clone());
        }
        self.renew(now, host, None)
    }

    /// Requests a token, unless another thread has got one meanwhile. `ageing` tells the token that is to be replaced.
    fn renew(&self, now: Instant, host: &str, ageing: Option<Instant>) -> Result<Secret, String> {
        let mut requester = lock(&self.0.requester);
        if let Some(issued) = &*lock(&self.0.token)
            && now < issued.expires_at
            && ageing != Some(issued.requested_at)
        {
            return Ok(issued.token.clone());
        }
        if let Some((at, why)) = &requester.last_failure
            && now < *at + RETRY_AFTER
        {
            return Err(why.clone());
        }
        let is_awaited = ageing.is_none();
        let issued = requester.issuer.issue(&Demand { host, is_awaited });
        let (token, lifetime) =
            issued.inspect_err(|why| requester.last_failure = Some((Instant::now(), why.clone())))?;
        *lock(&self.0.token) = Some(IssuedToken {
            token: token.clone(),
            requested_at: now,
            renew_at: now + lifetime.mul_f64(0.7),
            // It must still be valid when the broker gets it, and its end is rounded to a second.
            expires_at: now + lifetime.mul_f64(0.9).saturating_sub(Duration::from_secs(1)),
        });
        Ok(token)
    }
}

/// Returns the shorter of the lifetimes that the response and the token itself state.
fn lifetime(expires_in: &Value, token: &str) -> Duration {
    let of_jwt = || {
        let claims = URL_SAFE_NO_PAD.decode(token.split('.').nth(1)?).ok()?;
        let claims: Value = serde_json::from_slice(&claims).ok()?;
        let now = SystemTime::now().duration_since(UNIX_EPOCH).ok()?;
        Some(claims["exp"].as_f64()? - now.as_secs() as f64)
    };
    let stated = expires_in.as_f64().or_else(|| expires_in.as_str()?.parse().ok());
    let known = stated
        .into_iter()
        .chain(of_jwt())
        .filter(|seconds| *seconds >= 0.0);
    Duration::from_secs_f64(
        known
            .reduce(f64::min)
            .unwrap_or(LIFETIME_ASSUMED_S)
            .min(LIFETIME_MAX_S),
    )
}

/// Returns the settings of an HTTP client that sends credentials nowhere but to the URL that it is given.
fn http_config(timeout: Duration) -> ureq::config::Config {
    ureq::Agent::config_builder()
        .proxy(None)
        .max_redirects(0)
        .max_idle_connections(0)
        .http_status_as_error(false)
        .timeout_global(Some(timeout))
        .build()
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl fmt::Debug for TokenEndpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TokenEndpoint")
    }
}

impl PartialEq for TokenEndpoint {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for TokenEndpoint {}
