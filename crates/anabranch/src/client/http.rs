//! The broker's administration API over HTTP: what the Kafka protocol has no words for (slices, decisions).
//!
//! Commands work without it where they can: any Kafka broker has members and offsets, only Anabranch has slices. So
//! every failure here names the address, what is wrong with it, and the flag or setting that helps.

mod brakes;
mod deferral;
mod takeover;
#[cfg(test)]
mod tests;

use std::time::Duration;

use anabranch_client::{Tls, explain_tls_error};
use anabranch_server::admin::model::{
    Cluster, Decisions, DiskSpace, DrillRequest, DrillStatus, Group, Health, PlannerSwitch, QueueWish,
    Queues, Refusal,
};
use anabranch_server::admin::outlook::OverviewWithOutlooks;
use serde::Serialize;
use serde::de::DeserializeOwned;
use ureq::http::header::AUTHORIZATION;
use ureq::http::{HeaderValue, StatusCode};

use crate::failure::{Failure, Outcome, reason};

/// Longest wait for the listener to accept a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// Longest wait for an answer unless told otherwise.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);

const EXAMPLE_OF_ADDRESS: &str = "write http://HOST:PORT, for example http://127.0.0.1:9099";

const LOGIN_HINT: &str = "give a login by --command-config or --profile, which is sent only over https or on this machine \
                          unless ANABRANCH_ADMIN_LOGIN=properties; or put NAME:PASSWORD or :TOKEN into that variable; \
                          see `anabranch help security`";

/// The largest answer that is read: a group of 1,000 divided partitions is about 10 MB.
const ANSWER_BYTES_MAX: u64 = 64 << 20;

/// Which decisions to ask for.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Wanted<'a> {
    /// Only those about this group.
    pub(crate) group: Option<&'a str>,
    /// The oldest behind this number; without it, the latest.
    pub(crate) after: Option<u64>,
    /// At most so many.
    pub(crate) limit: u32,
    /// How long the broker waits for the first one.
    pub(crate) wait: Duration,
}

/// The address of an HTTP listener.
#[derive(PartialEq, Eq)]
pub(super) struct Origin {
    pub(super) is_https: bool,
    /// `HOST:PORT`.
    pub(super) authority: String,
}

impl Origin {
    /// Reads `http://HOST:PORT`, `https://HOST:PORT` or `HOST:PORT`.
    pub(super) fn parse(address: &str) -> Outcome<Origin> {
        let address = address.trim().trim_end_matches('/');
        if address.contains('@') {
            // Without the address, which may have a password.
            return Err(
                Failure::usage("--admin names a user, which a command line would show").hint(LOGIN_HINT),
            );
        }
        let (scheme, rest) = address.split_once("://").unwrap_or(("http", address));
        let why = if !matches!(scheme, "http" | "https") {
            format!("{scheme} is not supported, only http and https")
        } else if rest.is_empty() || rest.contains(['/', ' ', '?', '#']) {
            "that is not the address of a listener".to_owned()
        } else {
            return Ok(Origin {
                is_https: scheme == "https",
                authority: rest.to_owned(),
            });
        };
        Err(Failure::usage(format!("--admin {address}: {why}")).hint(EXAMPLE_OF_ADDRESS))
    }
}

/// A client of the administration API.
#[derive(Debug, Clone)]
pub(crate) struct AdminApi {
    /// `http://HOST:PORT` or `https://HOST:PORT`, without a slash at the end.
    base: String,
    agent: ureq::Agent,
    /// The value of `Authorization`, marked as sensitive.
    login: Option<HeaderValue>,
    /// Longest wait for an answer, on top of the time that the broker was asked to wait.
    patience: Duration,
}

impl AdminApi {
    /// A client for `HOST:PORT`, without TLS and without a login. Nothing is sent yet.
    pub(crate) fn at(address: &str) -> Outcome<AdminApi> {
        Ok(AdminApi::new(&Origin::parse(address)?.authority, None, None))
    }

    pub(super) fn new(authority: &str, tls: Option<Tls>, login: Option<HeaderValue>) -> AdminApi {
        // A broker is not reached through a proxy for the web, whatever the environment says.
        let config = ureq::Agent::config_builder()
            .timeout_connect(Some(CONNECT_TIMEOUT))
            .http_status_as_error(false)
            .max_redirects(0)
            .proxy(None)
            .user_agent(concat!("anabranch/", env!("CARGO_PKG_VERSION")))
            .build();
        let (scheme, agent) = match tls {
            Some(tls) => ("https", anabranch_tls::https_agent(config, tls.rustls())),
            None => ("http", config.into()),
        };
        AdminApi {
            base: format!("{scheme}://{authority}"),
            agent,
            login,
            patience: ANSWER_TIMEOUT,
        }
    }

    fn logged_in<B>(&self, request: ureq::RequestBuilder<B>) -> ureq::RequestBuilder<B> {
        match &self.login {
            Some(login) => request.header(AUTHORIZATION, login),
            None => request,
        }
    }

    /// The same client with another longest wait for an answer.
    pub(crate) fn with_patience(self, patience: Duration) -> AdminApi {
        AdminApi { patience, ..self }
    }

    /// Where requests go.
    pub(crate) fn base(&self) -> &str {
        &self.base
    }

    /// Returns the id of the broker behind the listener; `None` for other servers.
    pub(super) fn instance_id(&self) -> Outcome<Option<String>> {
        let request = self.agent.get(format!("{}/healthz", self.base)).config();
        let response = request.timeout_global(Some(self.patience)).build().call();
        let response = response.map_err(|error| self.unreachable(&error))?;
        let id = response.headers().get(anabranch_server::discovery::ID_HEADER);
        Ok(id.and_then(|id| id.to_str().ok()).map(str::to_owned))
    }

    /// The metrics in Prometheus's text format.
    pub(crate) fn metrics(&self) -> Outcome<String> {
        let (status, body) = self.page("metrics")?;
        match String::from_utf8(body) {
            Ok(text) if status.is_success() => Ok(text),
            _ if status.as_u16() == 403 => Err(Failure::failed(
                "the metrics need a user that may describe the cluster",
            )
            .hint("give this user Describe on the cluster, or log in as another")),
            _ if status.as_u16() == 401 => {
                Err(Failure::failed("the metrics need a user that may describe the cluster").hint(LOGIN_HINT))
            }
            _ => Err(self.foreign(status)),
        }
    }

    /// That the broker serves clients.
    ///
    /// # Errors
    /// It does not, with what it says about that; or there was no answer.
    pub(crate) fn ready(&self) -> Outcome<Option<DiskSpace>> {
        let (status, body) = self.page("readyz?verbose")?;
        if status.is_success() {
            let second = body.split(|byte| *byte == b'\n').nth(1);
            return Ok(second.and_then(|line| serde_json::from_slice(line).ok()));
        }
        Err(Failure::failed(format!(
            "the broker at {} does not serve clients: {} (HTTP status {})",
            self.base,
            String::from_utf8_lossy(&body).trim(),
            status.as_u16()
        )))
    }

    /// A group with its members and slices.
    pub(crate) fn group(&self, group: &str) -> Outcome<Group> {
        self.get(&format!("groups/{}", escape(group)), Duration::ZERO)
    }

    /// Returns the state of a group in words; `None` if the broker has no such group.
    pub(crate) fn health(&self, group: &str) -> Outcome<Option<Health>> {
        let path = format!("groups/{}/health", escape(group));
        let request = self.logged_in(self.agent.get(self.url(&path))).config();
        match request.timeout_global(Some(self.patience)).build().call() {
            Ok(response) if response.status() == StatusCode::NOT_FOUND => Ok(None),
            response => self.answer(&path, response).map(Some),
        }
    }

    /// Returns the topics and groups that the user may describe.
    pub(crate) fn overview(&self) -> Outcome<OverviewWithOutlooks> {
        self.get("overview", Duration::ZERO)
    }

    /// Returns the nodes and shards of upstream mode.
    pub(crate) fn cluster(&self) -> Outcome<Cluster> {
        self.get("cluster", Duration::ZERO)
    }

    /// Drains a node, or has it take work again.
    pub(crate) fn set_drained(&self, node: i32, is_drained: bool) -> Outcome<Cluster> {
        let verb = if is_drained { "drain" } else { "undrain" };
        self.post(&format!("cluster/nodes/{node}/{verb}"), &serde_json::Map::new())
    }

    /// What the planner would decide now.
    pub(crate) fn plan(&self, group: &str) -> Outcome<Decisions> {
        self.get(&format!("groups/{}/plan", escape(group)), Duration::ZERO)
    }

    /// Returns whether Kafka or the node coordinates a group.
    pub(crate) fn custody(&self, group: &str) -> Outcome<anabranch_server::admin::model::Custody> {
        self.get(&format!("groups/{}/custody", escape(group)), Duration::ZERO)
    }

    /// Returns the partitions that are split in a group; none if the broker does not assign its partitions.
    pub(crate) fn split_partitions(&self, group: &str) -> Outcome<Vec<super::TopicPartition>> {
        let all = match self.group(group) {
            Err(failure) if failure.exit == crate::failure::Exit::NotFound => Vec::new(),
            found => found?.partitions,
        };
        let split = all
            .into_iter()
            .filter(|one| one.form == anabranch_server::admin::model::Form::Divided);
        Ok(Vec::from_iter(split.map(|one| super::TopicPartition {
            topic: one.topic,
            partition: one.partition,
        })))
    }

    /// Returns what a reset of a partition to a log offset would do.
    pub(crate) fn reset_plan(
        &self,
        group: &str,
        at: &super::TopicPartition,
        offset: i64,
        by_time: bool,
    ) -> Outcome<anabranch_server::admin::model::ResetStep> {
        let query = [
            ("topic", at.topic.clone()),
            ("partition", at.partition.to_string()),
            ("offset", offset.to_string()),
            ("by_time", by_time.to_string()),
        ];
        self.ask_about_group(group, "reset-plan", &query)
    }

    /// Gets a route of a group with a query.
    pub(crate) fn ask_about_group<T: DeserializeOwned>(
        &self,
        group: &str,
        route: &str,
        query: &[(&str, String)],
    ) -> Outcome<T> {
        let pair = |(name, value): &(&str, String)| format!("{name}={}", escape(value));
        let query = query.iter().map(pair).collect::<Vec<_>>().join("&");
        let path = format!("groups/{}/{route}?{query}", escape(group));
        self.get(&path, Duration::ZERO)
    }

    /// Has the node give a group back to Kafka at once. Returns its custody just before.
    pub(crate) fn force_release(&self, group: &str) -> Outcome<anabranch_server::admin::model::Custody> {
        let path = format!("groups/{}/release", escape(group));
        self.post(&path, &serde_json::json!({ "force": true }))
    }

    /// Decisions that were taken.
    pub(crate) fn decisions(&self, wanted: Wanted<'_>) -> Outcome<Decisions> {
        let mut path = format!("decisions?limit={}", wanted.limit);
        if let Some(group) = wanted.group {
            path.push_str(&format!("&group={}", escape(group)));
        }
        if let Some(after) = wanted.after {
            path.push_str(&format!("&after={after}"));
        }
        if !wanted.wait.is_zero() {
            path.push_str(&format!("&wait_ms={}", wanted.wait.as_millis()));
        }
        self.get(&path, wanted.wait)
    }

    /// Tells the planner to leave a group alone, or not to: `verb` is `pause` or `resume`.
    pub(crate) fn switch(&self, group: &str, verb: &str) -> Outcome<PlannerSwitch> {
        let nothing = serde_json::Map::new();
        self.post(&format!("groups/{}/{verb}", escape(group)), &nothing)
    }

    /// Carries out an action of a drill.
    pub(crate) fn drill(&self, group: &str, request: &DrillRequest) -> Outcome<DrillStatus> {
        self.post(&format!("groups/{}/drill", escape(group)), request)
    }

    /// A topic in queue mode.
    pub(crate) fn queues(&self, topic: &str) -> Outcome<Queues> {
        self.get(&format!("topics/{}/queues", escape(topic)), Duration::ZERO)
    }

    /// Says how many queues a topic is to have; `None`: as many as its largest group has instances.
    pub(crate) fn wish_queues(&self, topic: &str, count: Option<u32>) -> Outcome<Queues> {
        let path = format!("topics/{}/queues/wish", escape(topic));
        self.post(&path, &QueueWish { count })
    }

    /// Has queues taken away without waiting until they are read.
    pub(crate) fn force_queues(&self, topic: &str) -> Outcome<Queues> {
        let nothing = serde_json::Map::new();
        self.post(&format!("topics/{}/queues/force", escape(topic)), &nothing)
    }

    /// What stands beside the API: a page of text, whatever its status.
    fn page(&self, name: &str) -> Outcome<(StatusCode, Vec<u8>)> {
        let request = self
            .logged_in(self.agent.get(format!("{}/{name}", self.base)))
            .config();
        self.body(request.timeout_global(Some(self.patience)).build().call())
    }

    pub(crate) fn get<T: DeserializeOwned>(&self, path: &str, wait: Duration) -> Outcome<T> {
        let timeout = wait.saturating_add(self.patience);
        let request = self.logged_in(self.agent.get(self.url(path))).config();
        self.answer(path, request.timeout_global(Some(timeout)).build().call())
    }

    pub(crate) fn post<T: DeserializeOwned>(&self, path: &str, body: &impl Serialize) -> Outcome<T> {
        self.answer(path, Ok(self.send(path, body)?))
    }

    fn send(&self, path: &str, body: &impl Serialize) -> Outcome<ureq::http::Response<ureq::Body>> {
        let body = serde_json::to_vec(body)
            .map_err(|error| Failure::failed(format!("cannot write the request as JSON: {error}")))?;
        let request = self
            .logged_in(self.agent.post(self.url(path)))
            .content_type("application/json");
        let request = request.config().timeout_global(Some(self.patience)).build();
        request.send(&body).map_err(|error| self.unreachable(&error))
    }

    fn url(&self, path: &str) -> String {
        format!("{}/api/v1/{path}", self.base)
    }

    fn answer<T: DeserializeOwned>(
        &self,
        path: &str,
        answer: Result<ureq::http::Response<ureq::Body>, ureq::Error>,
    ) -> Outcome<T> {
        let (status, body) = self.body(answer)?;
        if status.is_success() {
            return serde_json::from_slice(&body).map_err(|error| {
                Failure::failed(format!(
                    "the response of {} is not understood: {error}",
                    self.base
                ))
                .hint(
                    "is the broker's version different from the CLI's? `anabranch version` shows this one's",
                )
            });
        }
        let Ok(Refusal { error }) = serde_json::from_slice::<Refusal>(&body) else {
            return Err(self.foreign(status));
        };
        if status.as_u16() == 404 {
            Err(Failure::not_found(error.message).hint(what_there_is(path)))
        } else if status.as_u16() == 401 {
            Err(Failure::failed(error.message).hint(LOGIN_HINT))
        } else {
            Err(Failure {
                is_transient: status == StatusCode::SERVICE_UNAVAILABLE,
                ..Failure::failed(error.message)
            })
        }
    }

    fn body(
        &self,
        answer: Result<ureq::http::Response<ureq::Body>, ureq::Error>,
    ) -> Outcome<(StatusCode, Vec<u8>)> {
        let mut answer = answer.map_err(|error| self.unreachable(&error))?;
        let status = answer.status();
        let body = answer
            .body_mut()
            .with_config()
            .limit(ANSWER_BYTES_MAX)
            .read_to_vec();
        Ok((status, body.map_err(|error| self.unreachable(&error))?))
    }

    /// It answers, and is no broker of ours.
    fn foreign(&self, status: StatusCode) -> Failure {
        let (base, status) = (&self.base, status.as_u16());
        Failure::failed(format!("{base} has no administration API (HTTP status {status})"))
            .hint("is that the HTTP listener of an Anabranch broker? --admin URL names another")
    }

    fn unreachable(&self, error: &ureq::Error) -> Failure {
        let why = match error {
            ureq::Error::Timeout(ureq::Timeout::Resolve | ureq::Timeout::Connect) => {
                "no connection in time".to_owned()
            }
            ureq::Error::Timeout(_) => {
                return Failure::unreachable(format!("no response in time from the broker's HTTP listener at {}", self.base)).hint(
                    "the broker or the network may be slow or stalled, and a change may still take effect; see the broker's log",
                );
            }
            ureq::Error::HostNotFound => "the host name cannot be resolved".to_owned(),
            ureq::Error::Io(error) if error.kind() == std::io::ErrorKind::UnexpectedEof => {
                "it closes the connection without a response, as the Kafka listener would".to_owned()
            }
            ureq::Error::Io(error) => explain_tls_error(error).unwrap_or_else(|| reason(error)),
            ureq::Error::BodyExceedsLimit(limit) => format!("the response is longer than {limit} bytes"),
            other => other.to_string(),
        };
        Failure::unreachable(format!("cannot reach the broker's HTTP listener at {}: {why}", self.base)).hint(
            "the broker's setting `http` says where it listens, `none` means nowhere; --admin URL names another, with https:// if it has TLS",
        )
    }
}

/// Where to look for what is there, when something that a path names is not.
fn what_there_is(path: &str) -> &'static str {
    if path.starts_with("topics/") {
        "`anabranch topic list` shows all topics; `anabranch topic alter TOPIC --set elastic.mode=queues` switches queue mode on"
    } else if path.starts_with("cluster") {
        "`anabranch help upstream` explains nodes"
    } else {
        "`anabranch group list` shows all groups"
    }
}

/// Percent-encodes a name for a path or a query: everything but letters, digits and `-._~`.
fn escape(name: &str) -> String {
    let mut escaped = String::with_capacity(name.len());
    for byte in name.bytes() {
        if byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) {
            escaped.push(char::from(byte));
        } else {
            escaped.push_str(&format!("%{byte:02X}"));
        }
    }
    escaped
}
