//! Who a client of the HTTP port is. The broker checks a password or a token as its Kafka listeners do, or has Kafka check it.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anabranch_client::Secret;
use anabranch_core::limits::LOGIN_FAILURE_DELAY_MS;
use axum::http::HeaderValue;
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;

use super::state::Admin;
use crate::broker::Broker;
use crate::security::Principal;
use crate::security::kafka_users::{Granted, KafkaUser, LoginFailure, LoginStatus, Presented, ResourceNames};
use crate::security::logins::{Login, check_password};

/// A client that is let in.
#[derive(Clone)]
pub(super) struct User {
    pub(super) principal: Principal,
    pub(super) proof: Proof,
}

/// What a login rests on.
#[derive(Clone)]
pub(super) enum Proof {
    /// Nothing that can end: the admin token, the word of another node, or no login at all.
    Lasting,
    /// A password or a token that the broker has checked, and when.
    Own(Login, Instant),
    Kafka(Arc<dyn KafkaUser>),
    /// Another node has asked Kafka.
    Forwarded(Arc<Granted>),
}

impl User {
    pub(super) fn lasting(principal: Principal) -> Self {
        Self {
            principal,
            proof: Proof::Lasting,
        }
    }

    pub(super) fn own(login: Login, checked_at: Instant) -> Self {
        Self {
            principal: login.principal.clone(),
            proof: Proof::Own(login, checked_at),
        }
    }

    /// Returns whether the login has ended for good: its password was changed or deleted, or its token has expired.
    pub(super) fn has_ended(&self, now: Instant) -> bool {
        match &self.proof {
            Proof::Lasting | Proof::Forwarded(_) => false,
            Proof::Own(login, checked_at) => login.is_outdated(now.duration_since(*checked_at)),
            Proof::Kafka(user) => matches!(user.status(), LoginStatus::Revoked),
        }
    }
}

/// Returns the topics and groups that this broker's responses can name.
pub(super) fn resource_names(broker: &Broker) -> ResourceNames {
    let mut names = ResourceNames::default();
    broker.each_topic(|_, topic| {
        names.topics.insert(topic.name.clone());
        1
    });
    let groups = broker.with(|core| {
        let node = core.node();
        let ids = node.groups().groups().keys();
        Vec::from_iter(ids.chain(node.shares().groups().keys()).cloned())
    });
    names.groups.extend(groups);
    let empty_groups = broker.backend.offsets_of_empty_groups();
    names.groups.extend(empty_groups.into_iter().map(|(id, _)| id));
    names
}

/// Takes a name and a password. Without a name the password is a token, for clients that have no other field for one.
pub(super) fn by_password(user: &str, password: &str) -> Presented {
    let secret = Secret(password.to_owned());
    if user.is_empty() {
        return Presented::Token(secret);
    }
    Presented::Password {
        user: user.to_owned(),
        password: secret,
    }
}

/// Reads an `Authorization` header.
pub(super) fn by_header(header: &HeaderValue) -> Option<Presented> {
    let (scheme, given) = header.to_str().ok()?.split_once(' ')?;
    if scheme.eq_ignore_ascii_case("bearer") {
        return Some(Presented::Token(Secret(given.trim().to_owned())));
    }
    if !scheme.eq_ignore_ascii_case("basic") {
        return None;
    }
    let text = String::from_utf8(BASE64.decode(given.trim()).ok()?).ok()?;
    let (user, password) = text.split_once(':')?;
    Some(by_password(user, password))
}

/// Checks credentials. For a user of Kafka the caller must go on with [`KafkaUser::renew`].
pub(super) async fn check(
    admin: &Admin,
    broker: &Broker,
    presented: Presented,
) -> Result<User, LoginFailure> {
    let guard = admin.guard();
    if matches!(&presented, Presented::Token(token) if guard.is_token(&token.0)) {
        return Ok(User::lasting(Principal::user("admin-token")));
    }
    if let Some(kafka) = broker.backend.kafka_logins() {
        let user = kafka.log_in(presented).await?;
        return Ok(User {
            principal: Principal::user(user.name()),
            proof: Proof::Kafka(user),
        });
    }
    let began_at = Instant::now();
    let login = match presented {
        Presented::Password { user, password } => check_password(broker, &user, &password.0).await,
        Presented::Token(token) => {
            let mut checked = Err("it is not the token of admin.token.file".to_owned());
            for config in &guard.token_issuers {
                checked = broker.logins.issuers.of(config).check(&token.0).await;
                if checked.is_ok() {
                    break;
                }
            }
            checked.map(|(user, valid_for)| Login::by_token(&user, valid_for))
        }
    };
    Ok(User::own(login.map_err(LoginFailure::Rejected)?, began_at))
}

/// Logs, counts and delays a failed login.
pub(super) async fn note_failure(admin: &Admin, broker: &Broker, peer: SocketAddr, why: &str) {
    broker.shared.metrics.logins_failed.inc();
    if let Some(suppressed) = admin.failed_logins().admit(peer.ip(), Instant::now()) {
        tracing::warn!(target: "audit", %peer, suppressed, "an HTTP login failed: {why}");
    }
    tokio::time::sleep(Duration::from_millis(LOGIN_FAILURE_DELAY_MS)).await;
}

/// Logs why Kafka has given no verdict on a login. The client is not told: it may be anybody, and the reason names Kafka's brokers.
pub(super) fn note_unchecked(admin: &Admin, peer: SocketAddr, why: &str) {
    if let Some(suppressed) = admin.failed_logins().admit(peer.ip(), Instant::now()) {
        tracing::warn!(%peer, suppressed, "an HTTP login could not be checked at Kafka: {why}");
    }
}
