//! Logins to the console: a password is exchanged for a random cookie, which scripts cannot read and other sites do not send.
//!
//! Sessions are in memory. One ends at its logout, at its age limit, with a change of its user's password, or with the broker.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anabranch_core::limits::{CONSOLE_SESSION_MS, CONSOLE_SESSIONS_MAX, LOGIN_FRAME_BYTES_MAX, reached};
use axum::body::Bytes;
use axum::extract::{ConnectInfo, DefaultBodyLimit, State};
use axum::http::header::{CACHE_CONTROL, COOKIE, ORIGIN, SET_COOKIE};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Json, Router, middleware};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::digest;
use serde::Deserialize;
use serde_json::json;

use super::guard;
use super::identity::unchecked;
use super::logins::{self, Proof, User, note_failure, note_unchecked};
use super::routes::{Live, broker, refused};
use super::state::Admin;
use crate::broker::Broker;
use crate::security::kafka_users::{LoginFailure, ResourceNames};
use crate::support::clock::fresh_id;

/// The sessions by the hash of their cookie, so that the time of a lookup says nothing about it.
#[derive(Default)]
pub(super) struct Sessions(Mutex<HashMap<Vec<u8>, (User, Instant)>>);

fn hash(secret: &str) -> Vec<u8> {
    digest::digest(&digest::SHA256, secret.as_bytes())
        .as_ref()
        .to_vec()
}

fn is_live((login, begun): &(User, Instant), now: Instant) -> bool {
    !login.has_ended(now) && now.duration_since(*begun) < Duration::from_millis(CONSOLE_SESSION_MS)
}

impl Sessions {
    fn all(&self) -> MutexGuard<'_, HashMap<Vec<u8>, (User, Instant)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Begins a session and returns its secret.
    fn begin(&self, login: User, now: Instant) -> String {
        let secret = URL_SAFE_NO_PAD.encode([fresh_id(), fresh_id()].concat());
        let mut all = self.all();
        all.retain(|_, session| is_live(session, now));
        let own = all
            .iter()
            .filter(|(_, (other, _))| other.principal == login.principal);
        if reached::CONSOLE_SESSIONS_MAX.when(own.clone().count() >= CONSOLE_SESSIONS_MAX)
            && let Some(oldest) = own
                .min_by_key(|(_, (_, begun))| *begun)
                .map(|(key, _)| key.clone())
        {
            all.remove(&oldest);
        }
        all.insert(hash(&secret), (login, now));
        secret
    }

    /// Returns the login of a live session.
    pub(super) fn find(&self, secret: &str, now: Instant) -> Option<User> {
        let all = self.all();
        let session = all.get(&hash(secret)).filter(|session| is_live(session, now))?;
        Some(session.0.clone())
    }
}

/// Browsers send a host's cookies to all its ports, so each broker has a name of its own.
fn cookie_name(broker: &Broker) -> String {
    let id: String = broker
        .cluster_id
        .chars()
        .filter(char::is_ascii_alphanumeric)
        .collect();
    format!("anabranch-{id}")
}

/// Returns the value of this broker's cookie, if the request has it.
pub(super) fn secret_of(broker: &Broker, headers: &HeaderMap) -> Option<String> {
    let name = cookie_name(broker);
    let mut lines = headers
        .get_all(COOKIE)
        .into_iter()
        .map(|line| String::from_utf8_lossy(line.as_bytes()));
    lines.find_map(|line| {
        let mut cookies = line.split(';').filter_map(|cookie| cookie.trim().split_once('='));
        cookies
            .find(|(given, _)| *given == name)
            .map(|(_, secret)| secret.to_owned())
    })
}

/// The routes that the console's pages use. They are no part of the API.
pub(crate) fn routes(admin: Admin) -> Router {
    Router::new()
        .route("/console/login", post(log_in))
        .route("/console/logout", post(log_out))
        .route_layer(middleware::from_fn(guard::same_origin))
        .route("/console/session", get(session))
        .layer(DefaultBodyLimit::max(LOGIN_FRAME_BYTES_MAX))
        .with_state(admin)
}

async fn session(State(admin): State<Admin>, headers: HeaderMap) -> Response {
    let broker = broker(admin.door()).ok();
    let secret = broker.as_ref().and_then(|broker| secret_of(broker, &headers));
    let login = secret.and_then(|secret| admin.sessions().find(&secret, Instant::now()));
    let user = login.map(|login| login.principal.name().to_owned());
    // A user who may not describe the cluster learns only here that the broker is a node.
    let cluster = broker
        .filter(|_| user.is_some())
        .and_then(|broker| broker.backend.cluster());
    let role = cluster.map(|cluster| cluster.role);
    (
        [(CACHE_CONTROL, "no-store")],
        Json(json!({ "user": user, "role": role })),
    )
        .into_response()
}

#[derive(Deserialize)]
struct Credentials {
    user: String,
    password: String,
}

async fn log_in(
    State(admin): State<Admin>,
    Live(broker): Live,
    ConnectInfo(peer): ConnectInfo<SocketAddr>,
    headers: HeaderMap,
    body: Bytes,
) -> Response {
    if !admin.guard().needs_login(peer.ip(), &headers) {
        return refused(
            StatusCode::BAD_REQUEST,
            "not-possible",
            "a Kafka listener lets you in without a login, so the console needs none",
        );
    }
    // The parser's error could quote the password.
    let Ok(Credentials { user, password }) = serde_json::from_slice(&body) else {
        return refused(
            StatusCode::BAD_REQUEST,
            "bad-request",
            "expected JSON with the strings user and password",
        );
    };
    let checked = async {
        let login = logins::check(&admin, &broker, logins::by_password(&user, &password)).await?;
        if let Proof::Kafka(user) = &login.proof {
            user.renew(ResourceNames::default()).await?;
        }
        Ok(login)
    };
    let login = match checked.await {
        Ok(login) => login,
        Err(LoginFailure::Rejected(why)) => {
            note_failure(&admin, &broker, peer, &why).await;
            let text = if user.is_empty() {
                "invalid token"
            } else {
                "invalid user name or password"
            };
            return refused(StatusCode::FORBIDDEN, "forbidden", text);
        }
        Err(LoginFailure::Unchecked(why)) => {
            note_unchecked(&admin, peer, &why);
            return *unchecked();
        }
    };
    tracing::info!(target: "audit", principal = %login.principal, %peer, "logged in to the console");
    let secret = admin.sessions().begin(login, Instant::now());
    // The browser's scheme counts, which behind a proxy is not this port's.
    let origin = headers.get(ORIGIN);
    let is_https = origin.map_or(admin.guard().has_tls, |origin| {
        origin.as_bytes().starts_with(b"https:")
    });
    with_cookie(&broker, &secret, if is_https { "; Secure" } else { "" })
}

async fn log_out(
    State(admin): State<Admin>,
    Live(broker): Live,
    ConnectInfo(peer): ConnectInfo<SocketAddr>,
    headers: HeaderMap,
) -> Response {
    let ended = secret_of(&broker, &headers).and_then(|secret| admin.sessions().all().remove(&hash(&secret)));
    if let Some((login, _)) = ended {
        tracing::info!(target: "audit", principal = %login.principal, %peer, "logged out of the console");
    }
    with_cookie(&broker, "", "; Max-Age=0")
}

fn with_cookie(broker: &Broker, secret: &str, more: &str) -> Response {
    let cookie = format!(
        "{}={secret}; Path=/; HttpOnly; SameSite=Strict{more}",
        cookie_name(broker)
    );
    (
        [(SET_COOKIE, cookie.as_str()), (CACHE_CONTROL, "no-store")],
        Json(json!({})),
    )
        .into_response()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::security::Principal;
    use crate::security::logins::Login;

    #[test]
    fn a_session_ends_with_its_age_or_its_users_newer_ones() {
        let (sessions, start) = (Sessions::default(), Instant::now());
        let at = |ms| start + Duration::from_millis(ms);
        let begin = |user, ms| sessions.begin(User::lasting(Principal::user(user)), at(ms));
        let (other, first, second) = (begin("bob", 0), begin("ann", 1), begin("ann", 2));
        for _ in 1..CONSOLE_SESSIONS_MAX {
            begin("ann", 3);
        }
        assert_eq!(
            [&other, &first, &second].map(|one| sessions.find(one, at(3)).is_some()),
            [true, false, true]
        );
        assert!(sessions.find(&other, at(CONSOLE_SESSION_MS)).is_none());
    }

    #[test]
    fn a_session_ends_with_its_token() {
        let sessions = Sessions::default();
        let start = Instant::now();
        let minute = Duration::from_secs(60);
        let secret = sessions.begin(User::own(Login::by_token("ann", minute), start), start);
        assert!(sessions.find(&secret, start + minute / 2).is_some());
        assert!(sessions.find(&secret, start + minute).is_none());
    }
}
