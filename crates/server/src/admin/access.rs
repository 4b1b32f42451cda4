//! Logins and rights on the HTTP port, if ACLs are on. Then loopback is no privilege: a proxy makes every client local.
//!
//! A request logs in by Basic, checked as PLAIN is, or by the token of `admin.token.file`, as `User:admin-token`. The
//! console's requests have the cookie of [`super::sessions`].

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anabranch_core::limits::LOGIN_FAILURE_DELAY_MS;
use anabranch_core::security::Operation::{
    self, Alter, AlterConfigs, Create, Delete, Describe, DescribeConfigs, Read, Write,
};
use anabranch_core::security::{CLUSTER_NAME, ResourceType};
use axum::extract::{ConnectInfo, RawPathParams, Request, State};
use axum::http::header::{AUTHORIZATION, WWW_AUTHENTICATE};
use axum::http::{HeaderValue, Method, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse, Redirect, Response};
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;

use super::routes::{broker, refused};
use super::sessions::secret_of;
use super::state::Admin;
use super::visibility::Visibility;
use crate::broker::Broker;
use crate::security::logins::{Login, check_password};
use crate::security::{Access, Principal};

/// Who sent a request. Handlers find it among the request's extensions if ACLs are on.
#[derive(Clone)]
pub(super) struct Identity {
    principal: Principal,
    peer: SocketAddr,
    /// `None` without a user.
    login: Option<Login>,
    /// The sessions and the secret of its own, for a request of the console.
    session: Option<(Admin, String)>,
}

/// An operation on a resource.
pub(super) type Right<'a> = (Operation, ResourceType, &'a str);

const DESCRIBE_CLUSTER: Right<'static> = (Describe, ResourceType::Cluster, CLUSTER_NAME);

impl Identity {
    pub(super) fn principal(&self) -> &Principal {
        &self.principal
    }

    /// Returns what the principal may see now, for a response that is limited to `group`, if any. The error is the
    /// response: the login has ended, or the group is hidden.
    pub(super) fn visibility(
        identity: Option<&Self>,
        broker: &Broker,
        group: Option<&str>,
    ) -> Result<Visibility, Box<Response>> {
        let Some(identity) = identity else {
            return Ok(Visibility::All);
        };
        if !identity.is_valid() {
            return Err(Box::new(refused(
                StatusCode::FORBIDDEN,
                "forbidden",
                "the login has ended",
            )));
        }
        if let Some(group) = group {
            identity.require(broker, (Describe, ResourceType::Group, group))?;
        }
        let access = broker.rights.of(&identity.principal, identity.peer);
        Ok(access.map_or(Visibility::All, Visibility::Restricted))
    }

    /// Returns a user that another node has authenticated.
    pub(super) fn vouched_for(user: &str, peer: SocketAddr) -> Self {
        Self {
            principal: Principal::user(user),
            peer,
            login: None,
            session: None,
        }
    }

    pub(super) fn is_valid(&self) -> bool {
        let is_live =
            |(admin, secret): &(Admin, String)| admin.sessions().find(secret, Instant::now()).is_some();
        !self.login.as_ref().is_some_and(Login::is_revoked) && self.session.as_ref().is_none_or(is_live)
    }

    /// Checks a right against the rules as they are now. The error is the response.
    pub(super) fn require(&self, broker: &Broker, right: Right<'_>) -> Result<(), Box<Response>> {
        self.require_by(broker, right, |access| access.check(right.0, right.1, right.2))
    }

    /// Checks a right with `allows`. The error names `right`.
    fn require_by(
        &self,
        broker: &Broker,
        (operation, resource_type, name): Right<'_>,
        allows: impl FnOnce(Access) -> bool,
    ) -> Result<(), Box<Response>> {
        let access = broker.rights.of(&self.principal, self.peer);
        if self.is_valid() && access.is_none_or(allows) {
            return Ok(());
        }
        let text = format!(
            "{} may not {operation:?} the {resource_type:?} {name:?}",
            self.principal
        );
        Err(Box::new(refused(StatusCode::FORBIDDEN, "forbidden", &text)))
    }
}

/// Returns the rights that a route needs; `None` for a route without a rule, which no client may use. `name` is the group or
/// topic in the path. The handlers check a topic or group that is named in a body or a query, and filter what
/// else they show by [`Visibility`].
fn rights<'a>(path: &str, name: &'a str) -> Option<Vec<Right<'a>>> {
    let group = |operation| (operation, ResourceType::Group, name);
    let topic = |operation| (operation, ResourceType::Topic, name);
    let segments: Vec<&str> = path
        .strip_prefix("/api/v1")
        .unwrap_or(path)
        .split('/')
        .skip(1)
        .collect();
    Some(match segments[..] {
        ["" | "overview" | "events" | "decisions"] => Vec::new(),
        ["metrics" | "counters" | "broker" | "cluster"] | ["cluster", "format"] => {
            vec![DESCRIBE_CLUSTER]
        }
        ["cluster", "finalize"] | ["cluster", "nodes", _, "drain" | "undrain"] => {
            vec![(Alter, ResourceType::Cluster, CLUSTER_NAME)]
        }
        ["broker", "configs"] => vec![(DescribeConfigs, ResourceType::Cluster, CLUSTER_NAME)],
        ["groups", _]
        | [
            "groups",
            _,
            "offsets" | "plan" | "reset-plan" | "custody" | "health" | "lag" | "history" | "owners"
            | "ordering" | "signs",
        ] => {
            vec![group(Describe)]
        }
        [
            "groups",
            _,
            "split" | "merge" | "pause" | "resume" | "enable" | "release" | "drill",
        ] => vec![group(AlterConfigs)],
        ["groups", _, "brakes" | "deferral"] => vec![group(Describe)],
        ["groups", _, "suspend" | "continue" | "limit" | "defer"] => vec![group(AlterConfigs)],
        ["groups", _, "reset" | "skip"] => vec![group(Read)],
        ["topics", _, "messages" | "record" | "search"] => vec![topic(Read)],
        ["topics", _, "produce"] => vec![topic(Write)],
        ["topics", _, "create"] => vec![topic(Create)],
        ["topics", _, "configure"] => vec![topic(AlterConfigs)],
        ["topics", _, "partitions"] => vec![topic(Alter)],
        ["topics", _, "delete"] => vec![topic(Delete)],
        ["topics", _] | ["topics", _, "queues"] => vec![topic(Describe)],
        ["topics", _, "queues", "wish"] => vec![topic(AlterConfigs)],
        ["topics", _, "queues", "force"] => vec![topic(AlterConfigs), topic(Delete)],
        _ => return None,
    })
}

/// Lets a request through if its principal has the route's rights, and logs admin requests.
pub(crate) async fn authorize(
    State(admin): State<Admin>,
    ConnectInfo(peer): ConnectInfo<SocketAddr>,
    parameters: RawPathParams,
    mut request: Request,
    next: Next,
) -> Response {
    let path = request.uri().path().to_owned();
    if !admin.guard().has_acls
        || path.starts_with("/console/")
        || (path == "/metrics" && admin.guard().opens_metrics)
    {
        request.extensions_mut().insert(Visibility::All);
        return next.run(request).await;
    }
    let credentials = request.headers().get(AUTHORIZATION).cloned();
    let secret = broker(admin.door())
        .ok()
        .and_then(|broker| secret_of(&broker, request.headers()));
    let session = secret
        .as_ref()
        .and_then(|secret| admin.sessions().find(secret, Instant::now()));
    let is_anonymous = credentials.is_none() && session.is_none();
    let is_browser = secret.is_some() || request.headers().contains_key("sec-fetch-site");
    let identity = async {
        let broker = broker(admin.door())?;
        let identity = match (&credentials, session) {
            (Some(credentials), _) => log_in(&admin, &broker, credentials, peer)
                .await
                .ok_or_else(challenge)?,
            (None, Some(login)) => Identity {
                principal: login.principal,
                peer,
                login: None,
                session: secret.map(|secret| (admin.clone(), secret)),
            },
            // A scraper without a login has the rights of `User:ANONYMOUS`.
            (None, None) if path == "/metrics" => Identity {
                principal: Principal::anonymous(),
                peer,
                login: None,
                session: None,
            },
            (None, None) if path == "/" => {
                return Err(Box::new(Redirect::to("/console/login.html").into_response()));
            }
            // Without a challenge, for which the browser would show a dialog of its own.
            (None, None) if is_browser => {
                return Err(Box::new(refused(
                    StatusCode::UNAUTHORIZED,
                    "no-session",
                    "log in to the console again",
                )));
            }
            (None, None) => return Err(challenge()),
        };
        let name = parameters.iter().next().map_or("", |(_, name)| name);
        let unknown = || {
            Box::new(refused(
                StatusCode::FORBIDDEN,
                "forbidden",
                "this route has no access rule",
            ))
        };
        let rights = rights(&path, name).ok_or_else(unknown)?;
        // As in Kafka, the same right on the cluster also allows creating or deleting a topic.
        let is_cluster_enough = matches!(rights[..], [(Create | Delete, ResourceType::Topic, _)]);
        for right in rights {
            let denied = |response| {
                if is_anonymous { challenge() } else { response }
            };
            let checked = match is_cluster_enough {
                true => identity.require_by(&broker, right, |access| access.topic_or_cluster(right.0, name)),
                false => identity.require(&broker, right),
            };
            checked.map_err(denied)?;
        }
        Ok((Identity::visibility(Some(&identity), &broker, None)?, identity))
    };
    let (visible, identity) = match identity.await {
        Ok(allowed) => allowed,
        Err(response) => return *response,
    };
    // Before the handler, which a client that disconnects would cancel after its change.
    let reads_records = ["/messages", "/record", "/signs"]
        .iter()
        .any(|end| path.ends_with(end));
    if request.method() == Method::POST || reads_records {
        tracing::info!(target: "audit", principal = %identity.principal, %peer, ?path, "allowed an HTTP request");
    }
    request.extensions_mut().insert(identity);
    request.extensions_mut().insert(visible);
    next.run(request).await
}

/// Checks an `Authorization` header. A failure is logged, counted and delayed.
async fn log_in(
    admin: &Admin,
    broker: &Broker,
    credentials: &HeaderValue,
    peer: SocketAddr,
) -> Option<Identity> {
    let text = credentials.to_str().unwrap_or_default();
    let (scheme, given) = text.split_once(' ').unwrap_or_default();
    let basic = scheme
        .eq_ignore_ascii_case("basic")
        .then(|| BASE64.decode(given.trim()).ok())
        .flatten();
    let basic = basic.and_then(|bytes| String::from_utf8(bytes).ok());
    let checked = match basic.as_ref().and_then(|text| text.split_once(':')) {
        Some((user, password)) => {
            let login = check_password(broker, user, password).await;
            login.map(|login| (login.principal.clone(), Some(login)))
        }
        None if scheme.eq_ignore_ascii_case("bearer") && admin.guard().is_token(given.trim()) => {
            Ok((Principal::user("admin-token"), None))
        }
        None => Err("neither Basic nor the token of admin.token.file".to_owned()),
    };
    match checked {
        Ok((principal, login)) => Some(Identity {
            principal,
            peer,
            login,
            session: None,
        }),
        Err(why) => {
            note_failure(admin, broker, peer, &why).await;
            None
        }
    }
}

/// Logs, counts and delays a failed login.
pub(super) async fn note_failure(admin: &Admin, broker: &Broker, peer: SocketAddr, why: &str) {
    broker.shared.metrics.logins_failed.inc();
    if let Some(suppressed) = admin.failed_logins().admit(peer.ip(), Instant::now()) {
        tracing::warn!(target: "audit", %peer, suppressed, "an HTTP login failed: {why}");
    }
    tokio::time::sleep(Duration::from_millis(LOGIN_FAILURE_DELAY_MS)).await;
}

fn challenge() -> Box<Response> {
    let text = "this broker has ACLs: log in with the name and password of a user";
    let mut response = refused(StatusCode::UNAUTHORIZED, "unauthorized", text);
    let scheme = HeaderValue::from_static("Basic realm=\"Anabranch\", charset=\"UTF-8\"");
    response.headers_mut().insert(WWW_AUTHENTICATE, scheme);
    Box::new(response)
}

#[cfg(test)]
mod tests {
    use super::super::routes::{gauges, orders, reads, searches};
    use super::*;

    #[test]
    fn every_route_needs_a_right_or_is_a_filtered_list() {
        let filtered = ["/api/v1/overview", "/api/v1/events", "/api/v1/decisions"];
        for (path, _) in reads()
            .into_iter()
            .chain(gauges())
            .chain(searches())
            .chain(orders())
            .chain(crate::admin::routes::topic_orders())
        {
            assert!(
                rights(path, "x").is_some_and(|rights| rights.is_empty() == filtered.contains(&path)),
                "{path}"
            );
        }
    }
}
