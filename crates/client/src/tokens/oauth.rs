//! Gets bearer tokens from an OAuth token endpoint, by the client credentials grant (RFC 6749, section 4.4).

use std::fmt;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use serde_json::Value;
use ureq::http::Uri;

use crate::error::reason;
use crate::tls::TlsSettings;
use crate::{Secret, explain_tls_error, printable};

const URL: &str = "sasl.oauthbearer.token.endpoint.url";

/// Below the default timeout of a call, so that the error names the endpoint and not the broker.
const TIMEOUT: Duration = Duration::from_secs(8);
const RESPONSE_BYTES_MAX: u64 = 1 << 20;

/// The endpoint is left alone for this time after a failure.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// The pauses, in milliseconds, before a request that a login waits for is repeated because the endpoint is busy.
const BUSY_PAUSES_MS: [u64; 5] = [100, 200, 400, 800, 1_600];

/// The lifetime of a token that states none, in seconds.
const LIFETIME_ASSUMED_S: u64 = 60;
const LIFETIME_MAX_S: u64 = 86_400;

/// The properties of a token request.
#[derive(Clone, Debug, Default)]
pub(crate) struct OAuthSettings {
    /// Its query may hold a secret.
    pub(crate) url: Option<Secret>,
    pub(crate) client_id: Option<String>,
    pub(crate) client_secret: Option<Secret>,
    pub(crate) scope: Option<String>,
    pub(crate) audience: Option<String>,
    /// `sasl.oauthbearer.header.urlencode`
    pub(crate) encodes_header: bool,
    pub(crate) tls: TlsSettings,
}

/// A token endpoint with its latest token, which all clones share.
#[derive(Clone)]
pub struct TokenEndpoint(Arc<Shared>);

struct Shared {
    /// Locked during a request, so that many logins cause one.
    requester: Mutex<Requester>,
    token: Mutex<Option<IssuedToken>>,
}

struct Requester {
    agent: ureq::Agent,
    url: Uri,
    authorization: String,
    form: Vec<(&'static str, String)>,
    last_failure: Option<(Instant, String)>,
}

struct IssuedToken {
    token: Secret,
    requested_at: Instant,
    renew_at: Instant,
    expires_at: Instant,
}

impl OAuthSettings {
    /// Checks the settings and reads their files. Sends nothing.
    pub(crate) fn endpoint(&self, url: &Secret) -> Result<TokenEndpoint, String> {
        let url = url.0.parse().ok().filter(is_safe).ok_or(format!(
            "{URL}: expected file:/PATH or https://HOST/PATH without a password; http only for this machine"
        ))?;
        let (Some(id), Some(secret)) = (&self.client_id, &self.client_secret) else {
            return Err(format!(
                "{URL} needs sasl.oauthbearer.client.id and sasl.oauthbearer.client.secret, or clientId and clientSecret in sasl.jaas.config"
            ));
        };
        let login = [id, &secret.0].map(|part| {
            if self.encodes_header {
                form_urlencoded::byte_serialize(part.as_bytes()).collect()
            } else {
                part.clone()
            }
        });
        let config = ureq::Agent::config_builder()
            .proxy(None)
            .max_redirects(0)
            .max_idle_connections(0)
            .http_status_as_error(false)
            .timeout_global(Some(TIMEOUT))
            .build();
        let agent = match url.scheme_str() {
            Some("http") => config.into(),
            _ => anabranch_tls::https_agent(
                config,
                self.tls.load().map_err(|why| format!("{URL}: {why}"))?.rustls(),
            ),
        };
        let form = [
            ("grant_type", Some("client_credentials")),
            ("scope", self.scope.as_deref()),
            ("audience", self.audience.as_deref()),
        ];
        let requester = Requester {
            agent,
            url,
            authorization: format!("Basic {}", STANDARD.encode(login.join(":"))),
            form: form
                .into_iter()
                .filter_map(|(name, value)| Some((name, value?.to_owned())))
                .collect(),
            last_failure: None,
        };
        Ok(TokenEndpoint(Arc::new(Shared {
            requester: Mutex::new(requester),
            token: Mutex::default(),
        })))
    }
}

/// Returns whether the client's secret would cross no network in the clear.
fn is_safe(url: &Uri) -> bool {
    let host = url.host().unwrap_or_default().trim_matches(['[', ']']);
    let is_local = host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
    url.authority()
        .is_some_and(|authority| !authority.as_str().contains('@'))
        && (url.scheme_str() == Some("https") || (url.scheme_str() == Some("http") && is_local))
}

impl TokenEndpoint {
    /// Returns a token that is valid at `now`. Blocks only if there is none: an ageing one is renewed in the background.
    pub(crate) fn token(&self, now: Instant) -> Result<Secret, String> {
        if let Some(issued) = lock(&self.0.token)
            .as_mut()
            .filter(|issued| now < issued.expires_at)
        {
            if now >= issued.renew_at {
                issued.renew_at = now + TIMEOUT + RETRY_AFTER;
                let (endpoint, ageing) = (self.clone(), issued.requested_at);
                // If this fails, the first login after the token's end reports why.
                let _ = std::thread::Builder::new().spawn(move || endpoint.renew(now, Some(ageing)));
            }
            return Ok(issued.token.clone());
        }
        self.renew(now, None)
    }

    /// Requests a token, unless another thread has got one meanwhile. `ageing` tells the token that is to be replaced.
    fn renew(&self, now: Instant, ageing: Option<Instant>) -> Result<Secret, String> {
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
        let pauses_ms = if ageing.is_none() {
            &BUSY_PAUSES_MS[..]
        } else {
            &[]
        };
        let (token, lifetime) = requester.request(pauses_ms).map_err(|why| {
            let host = requester
                .url
                .authority()
                .map_or("", |authority| authority.as_str());
            let why = format!("the token endpoint at {host} {why}");
            requester.last_failure = Some((Instant::now(), why.clone()));
            why
        })?;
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

impl Requester {
    /// Returns a token and its lifetime. An error is a clause to follow the endpoint's name.
    fn request(&self, pauses_ms: &[u64]) -> Result<(Secret, Duration), String> {
        let failed = |error: ureq::Error| {
            let error = error.into_io();
            let of_tls = explain_tls_error(&error).map(|why| {
                why.replace("the broker's", "its")
                    .replace("ssl.ca.location", "https.ca.location")
            });
            format!("cannot be used: {}", of_tls.unwrap_or_else(|| reason(&error)))
        };
        let mut pauses_ms = pauses_ms.iter();
        let mut response = loop {
            let request = self
                .agent
                .post(&self.url)
                .header("Authorization", &self.authorization)
                .header("Accept", "application/json");
            let response = request.send_form(self.form.clone()).map_err(failed)?;
            let is_busy = response.status() == 429 || response.status().is_server_error();
            match pauses_ms.next() {
                Some(ms) if is_busy => std::thread::sleep(Duration::from_millis(*ms)),
                _ => break response,
            }
        };
        let body = response
            .body_mut()
            .with_config()
            .limit(RESPONSE_BYTES_MAX)
            .read_to_vec()
            .map_err(failed)?;
        let (status, body): (_, Value) = (
            response.status(),
            serde_json::from_slice(&body).unwrap_or_default(),
        );
        match body["access_token"].as_str().filter(|_| status.is_success()) {
            Some(token) => Ok((Secret(token.to_owned()), lifetime(&body["expires_in"], token))),
            None => {
                // Not the description, which may quote the request.
                let code = body["error"].as_str().unwrap_or("no access_token");
                Err(format!("responded with {status}: {:.80}", printable(code)))
            }
        }
    }
}

/// Returns the shorter of the lifetimes that the response and the token itself state.
fn lifetime(expires_in: &Value, token: &str) -> Duration {
    let of_jwt = || {
        let claims: Value =
            serde_json::from_slice(&URL_SAFE_NO_PAD.decode(token.split('.').nth(1)?).ok()?).ok()?;
        claims["exp"]
            .as_u64()?
            .checked_sub(SystemTime::now().duration_since(UNIX_EPOCH).ok()?.as_secs())
    };
    let stated = expires_in.as_u64().or_else(|| expires_in.as_str()?.parse().ok());
    Duration::from_secs(
        stated
            .into_iter()
            .chain(of_jwt())
            .min()
            .unwrap_or(LIFETIME_ASSUMED_S)
            .min(LIFETIME_MAX_S),
    )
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
