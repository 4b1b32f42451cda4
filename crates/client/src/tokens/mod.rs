//! Bearer tokens that must be requested, and their cache.
//!
//! | file | issuer |
//! |---|---|
//! | `oauth` | an OAuth token endpoint |
//! | `command` | a program |
//! | `aws` | Amazon MSK's IAM, with `aws_sources` and `aws_host` for the search for credentials |

pub(crate) mod aws;
mod aws_host;
mod aws_sources;
pub(crate) mod command;
pub(crate) mod oauth;

use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::Value;

use crate::{Secret, Tls};

/// Below the default timeout of a call, so that the error names the issuer and not the broker.
const TIMEOUT: Duration = Duration::from_secs(8);
const RESPONSE_BYTES_MAX: u64 = 1 << 20;

/// The issuer is left alone for this time after a failure, and after it has issued a token that a broker rejects.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// The pauses, in milliseconds, before a request that a login waits for is repeated because the endpoint is busy.
const BUSY_PAUSES_MS: [u64; 5] = [100, 200, 400, 800, 1_600];

/// The lifetime of a token that states none, in seconds.
const LIFETIME_ASSUMED_S: f64 = 60.0;
const LIFETIME_MAX_S: f64 = 86_400.0;

/// What an issuer knows of the login that a token is for.
struct Demand<'a> {
    /// The broker's host; empty if the token is not for a broker.
    host: &'a str,
    /// Whether the login has no other token. Otherwise the former one has not expired.
    is_awaited: bool,
}

impl Demand<'_> {
    fn busy_pauses_ms(&self) -> &'static [u64] {
        if self.is_awaited { &BUSY_PAUSES_MS } else { &[] }
    }
}

fn is_busy(status: ureq::http::StatusCode) -> bool {
    status == 429 || status.is_server_error()
}

trait Issuer: Send {
    /// Returns a new token and its lifetime. May block. The error names the issuer, and has no secret.
    fn issue(&self, demand: &Demand<'_>) -> Result<(Secret, Duration), String>;

    /// Returns the certificates that its requests share; `None` if it keeps none.
    fn tls(&self) -> Option<Tls> {
        None
    }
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
    is_rejected: bool,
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

    /// Returns the certificates of an HTTPS endpoint, for reloading them. Waits for a request that is under way.
    pub fn tls(&self) -> Option<Tls> {
        lock(&self.0.requester).issuer.tls()
    }

    /// Returns a token that is valid at `now`. Blocks only if there is none, or if a broker has rejected it: an ageing one is
    /// renewed in the background.
    pub(crate) fn token(&self, now: Instant, host: &str) -> Result<Secret, String> {
        let mut cached = lock(&self.0.token);
        let Some(issued) = cached.as_mut().filter(|issued| now < issued.expires_at) else {
            drop(cached);
            return self.renew(now, host, None);
        };
        let token = issued.token.clone();
        let ageing = Some(issued.requested_at);
        if issued.is_rejected && now >= issued.requested_at + RETRY_AFTER {
            drop(cached);
            // A broker also rejects good tokens, as when it limits the rate of logins. So this one is better than none.
            return Ok(self.renew(now, host, ageing).unwrap_or(token));
        }
        if now >= issued.renew_at {
            issued.renew_at = now + TIMEOUT + RETRY_AFTER;
            let endpoint = self.clone();
            let host = host.to_owned();
            // If this fails, the first login after the token's end reports why.
            let _ = std::thread::Builder::new().spawn(move || endpoint.renew(now, &host, ageing));
        }
        Ok(token)
    }

    /// Notes whether a broker has rejected a token or accepted it, unless that token has been replaced.
    pub(crate) fn set_rejected(&self, token: &str, is_rejected: bool) {
        if let Some(issued) = &mut *lock(&self.0.token)
            && issued.token.0.trim() == token
        {
            issued.is_rejected = is_rejected;
        }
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
            is_rejected: false,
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
