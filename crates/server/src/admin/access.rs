//! Which requests need a login, and which rights each route needs. With a login, loopback is no privilege: a proxy makes
//! every client local.
//!
//! A request logs in by Basic or Bearer ([`super::logins`]). The console's requests have the cookie of [`super::sessions`].

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anabranch_core::security::Operation::{
    Alter, AlterConfigs, Create, Delete, Describe, DescribeConfigs, Read, Write,
};
use anabranch_core::security::{CLUSTER_NAME, ResourceType};
use axum::extract::{ConnectInfo, Query, RawPathParams, Request, State};
use axum::http::header::{AUTHORIZATION, WWW_AUTHENTICATE};
use axum::http::request::Parts;
use axum::http::{HeaderValue, Method, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse, Redirect, Response};
use serde::Deserialize;

use super::identity::{Identity, Right, UNCHECKED, unchecked};
use super::logins::{self, User, note_failure, note_unchecked};
use super::routes::{bad_request, broker, refused};
use super::sessions::secret_of;
use super::state::Admin;
use super::visibility::Visibility;
use crate::broker::Broker;
use crate::security::kafka_users::{Granted, LoginFailure, ResourceNames};
use crate::security::{Principal, RelayedClient};

/// How long a scrape waits for Kafka to confirm its login. Prometheus gives up after 10 s.
const SCRAPE_WAIT: Duration = Duration::from_secs(4);

/// The longest name that the Kafka protocol can carry.
const NAME_BYTES_MAX: usize = i16::MAX as usize;

/// Marks a scrape whose login Kafka accepted earlier, and cannot confirm now. It may learn only that the node is cut off.
#[derive(Clone, Copy)]
pub(crate) struct UnconfirmedScrape;

impl IntoResponse for UnconfirmedScrape {
    fn into_response(self) -> Response {
        (StatusCode::SERVICE_UNAVAILABLE, format!("{UNCHECKED}\n")).into_response()
    }
}

const DESCRIBE_CLUSTER: Right<'static> = (Describe, ResourceType::Cluster, CLUSTER_NAME);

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
        ["groups", _, "reset" | "reset-key" | "skip"] => vec![group(Read)],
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

/// Lets a request through if it needs no login, or if its user has the route's rights. Logs admin requests.
pub(crate) async fn authorize(
    State(admin): State<Admin>,
    ConnectInfo(peer): ConnectInfo<SocketAddr>,
    parameters: RawPathParams,
    request: Request,
    next: Next,
) -> Response {
    let (mut parts, body) = request.into_parts();
    match admit(&admin, peer, &parameters, &mut parts).await {
        Ok(()) => next.run(Request::from_parts(parts, body)).await,
        Err(response) => *response,
    }
}

/// Adds the [`Visibility`] to a request that may pass, and the [`Identity`] if it needed a login.
async fn admit(
    admin: &Admin,
    peer: SocketAddr,
    parameters: &RawPathParams,
    request: &mut Parts,
) -> Result<(), Box<Response>> {
    let path = request.uri.path().to_owned();
    let guard = admin.guard();
    let is_public = path.starts_with("/console/") || (path == "/metrics" && guard.opens_metrics);
    if is_public || !guard.needs_login(peer.ip(), &request.headers) {
        request.extensions.insert(Visibility::All);
        return Ok(());
    }
    let broker = broker(admin.door())?;
    let identity = identify(admin, &broker, peer, request).await?;
    // Parameters are percent-decoded, as the handlers see them.
    let name = parameters.iter().next().map_or("", |(_, name)| name);
    let unknown = || {
        refused(
            StatusCode::FORBIDDEN,
            "forbidden",
            "this route has no access rule",
        )
    };
    let rights = rights(&path, name).ok_or_else(unknown)?;
    let confirmation = identity.confirm(&broker, named(request, &rights)?);
    let confirmed = if path == "/metrics" {
        let late = |_| {
            Err(LoginFailure::Unchecked(
                "Kafka has not responded in time".to_owned(),
            ))
        };
        tokio::time::timeout(SCRAPE_WAIT, confirmation)
            .await
            .unwrap_or_else(late)
    } else {
        confirmation.await
    };
    if let Err(failure) = confirmed {
        let was_scraper =
            |granted: Arc<Granted>| granted.allows(Describe, ResourceType::Cluster, CLUSTER_NAME);
        let is_known_scrape = matches!(failure, LoginFailure::Unchecked(_))
            && path == "/metrics"
            && identity.granted().is_some_and(was_scraper);
        let rejection = reject(admin, &broker, peer, request, failure).await;
        if !is_known_scrape {
            return Err(rejection);
        }
        let nothing: Arc<dyn RelayedClient> = Arc::new(Granted::default());
        let access = broker
            .rights
            .of_client(identity.principal(), peer, Some(&nothing));
        request
            .extensions
            .insert(Visibility::Restricted(access.ok_or(rejection)?));
        request.extensions.insert(UnconfirmedScrape);
        return Ok(());
    }
    // As in Kafka, the same right on the cluster also allows creating or deleting a topic.
    let is_cluster_enough = matches!(rights[..], [(Create | Delete, ResourceType::Topic, _)]);
    for right in rights {
        let checked = if is_cluster_enough {
            identity.require_by(&broker, right, |access| access.topic_or_cluster(right.0, name))
        } else {
            identity.require_for_route(&broker, right).await
        };
        if checked.is_err() && *identity.principal() == Principal::anonymous() {
            return Err(challenge());
        }
        checked?;
    }
    let visible = Identity::visibility(Some(&identity), &broker, None)?;
    // Before the handler, which a client that disconnects would cancel after its change.
    let reads_records = ["/messages", "/record", "/signs"]
        .iter()
        .any(|end| path.ends_with(end));
    if request.method == Method::POST || reads_records {
        tracing::info!(target: "audit", principal = %identity.principal(), %peer, ?path, "allowed an HTTP request");
    }
    request.extensions.insert(identity);
    request.extensions.insert(visible);
    Ok(())
}

/// Finds the sender of a request that needs a login.
async fn identify(
    admin: &Admin,
    broker: &Broker,
    peer: SocketAddr,
    request: &Parts,
) -> Result<Identity, Box<Response>> {
    if let Some(header) = request.headers.get(AUTHORIZATION) {
        let checked = match logins::by_header(header) {
            Some(presented) => logins::check(admin, broker, presented).await,
            None => Err(LoginFailure::Rejected(
                "it is neither Basic nor Bearer".to_owned(),
            )),
        };
        return match checked {
            Ok(user) => Ok(Identity::new(user, peer, None)),
            Err(failure) => Err(reject(admin, broker, peer, request, failure).await),
        };
    }
    let secret = secret_of(broker, &request.headers);
    if let Some(secret) = &secret
        && let Some(user) = admin.sessions().find(secret, Instant::now())
    {
        return Ok(Identity::new(user, peer, Some((admin.clone(), secret.clone()))));
    }
    // With ACLs, a scraper without a login has the rights of `User:ANONYMOUS`.
    let guard = admin.guard();
    if guard.trusts_certificates || (guard.has_acls && request.uri.path() == "/metrics") {
        return Ok(Identity::new(User::lasting(Principal::anonymous()), peer, None));
    }
    Err(ask_for_login(broker, request))
}

#[derive(Default, Deserialize)]
struct NamesInQuery {
    topic: Option<String>,
    group: Option<String>,
}

/// Returns the topics and groups in a request's path and query.
fn named(request: &Parts, rights: &[Right<'_>]) -> Result<ResourceNames, Box<Response>> {
    let query = Query::<NamesInQuery>::try_from_uri(&request.uri);
    let query = query.map(|query| query.0).unwrap_or_default();
    let in_path = |wanted| {
        let of_type = rights
            .iter()
            .filter(move |(_, resource_type, _)| *resource_type == wanted);
        of_type.map(|(.., name)| (*name).to_owned())
    };
    let named = ResourceNames {
        topics: in_path(ResourceType::Topic).chain(query.topic).collect(),
        groups: in_path(ResourceType::Group).chain(query.group).collect(),
    };
    if named
        .topics
        .iter()
        .chain(&named.groups)
        .any(|name| name.len() > NAME_BYTES_MAX)
    {
        let text = format!("the name of a topic or group has more than {NAME_BYTES_MAX} bytes");
        return Err(Box::new(bad_request(&text)));
    }
    Ok(named)
}

/// Logs a login that does not hold, and returns the response.
async fn reject(
    admin: &Admin,
    broker: &Broker,
    peer: SocketAddr,
    request: &Parts,
    failure: LoginFailure,
) -> Box<Response> {
    match failure {
        LoginFailure::Rejected(why) => {
            note_failure(admin, broker, peer, &why).await;
            ask_for_login(broker, request)
        }
        LoginFailure::Unchecked(why) => {
            note_unchecked(admin, peer, &why);
            unchecked()
        }
    }
}

fn ask_for_login(broker: &Broker, request: &Parts) -> Box<Response> {
    let headers = &request.headers;
    let is_browser = secret_of(broker, headers).is_some() || headers.contains_key("sec-fetch-site");
    if headers.contains_key(AUTHORIZATION) || request.uri.path() == "/metrics" {
        challenge()
    } else if request.uri.path() == "/" {
        Box::new(Redirect::to("/console/login.html").into_response())
    } else if is_browser {
        // Without a challenge, for which the browser would show a dialog of its own.
        let text = "log in to the console again";
        Box::new(refused(StatusCode::UNAUTHORIZED, "no-session", text))
    } else {
        challenge()
    }
}

fn challenge() -> Box<Response> {
    let text = "the login is missing or wrong: send the name and password of a Kafka user, or a token";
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
