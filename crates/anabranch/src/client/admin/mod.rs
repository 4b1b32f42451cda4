//! Administrative requests through `anabranch-client`, blocking, with the CLI's failures and exit codes.

mod bulk;
mod configs;
mod groups;
mod offsets;
mod produce;
mod security;
mod share_groups;
mod topics;
mod transactions;

use std::cell::RefCell;
use std::ops::RangeInclusive;
use std::time::Duration;

use anabranch_client::{Address, Client, Error, ErrorKind, Foreign, Route, is_moved, printable};
use anabranch_wire::ErrorCode;
use anabranch_wire::prim::Request;
use regex::Regex;
use tokio::runtime::Runtime;

use super::{Connection, is_loopback};
use crate::failure::{Failure, Outcome};

pub(crate) use configs::{Alteration, ConfigChange, ConfigEntry, ConfigOwner, Instance};
pub(crate) use groups::{GroupDescription, GroupMember, SHARE, STREAMS};
pub(crate) use offsets::{OffsetSpec, PartitionOffset, TopicPartition};
pub(crate) use security::{Entity, Rule, RuleFilter};
pub(crate) use topics::{NewTopic, Node, PartitionDescription, TopicDescription};
pub(crate) use transactions::Transaction;

const SECURE_HINT: &str =
    "--command-config FILE or --profile NAME gives the properties; `anabranch help security` has examples";

/// The result for each name of a request.
type PerName<T = ()> = Vec<(String, Result<T, ApiError>)>;

/// A rejection by the broker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ApiError {
    /// Kafka's error code.
    pub(crate) code: i16,
    /// The broker's message, or the meaning of the code.
    text: String,
}

impl ApiError {
    fn new(code: i16, message: Option<&str>) -> ApiError {
        let text = match (message, ErrorCode::from_i16(code)) {
            (Some(message), _) if !message.is_empty() => printable(message),
            (_, Some(known)) => known.meaning().to_owned(),
            _ => format!("error {code}"),
        };
        ApiError { code, text }
    }

    fn check(code: i16, message: Option<&str>) -> Result<(), ApiError> {
        if code == 0 {
            Ok(())
        } else {
            Err(ApiError::new(code, message))
        }
    }

    /// The error of something that was asked for and is not in the response.
    fn missing() -> ApiError {
        ApiError::new(
            ErrorCode::UnknownServerError.code(),
            Some("the response says nothing about it"),
        )
    }

    /// Whether this is the given code.
    pub(crate) fn is(&self, code: ErrorCode) -> bool {
        self.code == code.code()
    }

    /// The failure of a command: `doing` is what it tried, for example `create topic orders`.
    pub(crate) fn failure(&self, doing: &str) -> Failure {
        use ErrorCode::{
            ClusterAuthorizationFailed, GroupAuthorizationFailed, RequestTimedOut, TopicAuthorizationFailed,
            TransactionalIdAuthorizationFailed,
        };
        let text = format!("cannot {doing}: {}", self.sentence());
        match ErrorCode::from_i16(self.code) {
            Some(RequestTimedOut) => Failure::unreachable(text).hint("--timeout waits longer"),
            Some(
                ClusterAuthorizationFailed
                | GroupAuthorizationFailed
                | TopicAuthorizationFailed
                | TransactionalIdAuthorizationFailed,
            ) => Failure::failed(text)
                .hint("this user lacks the right; an administrator gives it with `anabranch acl add`"),
            _ => Failure::failed(text),
        }
    }

    /// The broker's message as part of a sentence: without a full stop.
    pub(crate) fn sentence(&self) -> String {
        crate::client::as_clause(&self.text)
    }
}

/// Returns the first code that asks for a retry if all do, else 0: a request that was served in part is not sent again.
fn if_all_moved(codes: impl Iterator<Item = i16>) -> i16 {
    let codes: Vec<i16> = codes.collect();
    codes
        .first()
        .copied()
        .filter(|_| codes.iter().copied().all(is_moved))
        .unwrap_or(0)
}

/// A client for administrative requests.
pub(crate) struct Admin {
    runtime: &'static Runtime,
    client: RefCell<Client>,
    target: Target,
    /// Topics that are not listed.
    hidden: Vec<Regex>,
}

/// What the user named, for messages.
struct Target {
    broker: String,
    servers: Vec<Address>,
    timeout: Duration,
}

impl Admin {
    /// Connects and logs in, for a command that neither produces nor consumes.
    pub(crate) fn connect(connection: &Connection) -> Outcome<Admin> {
        connection.properties().note_unused(false)?;
        Admin::open(connection)?
    }

    /// Connects and logs in, for a command that also uses librdkafka.
    ///
    /// The inner failure is that of a listener that accepts connections and does not respond. It may yet do so.
    pub(crate) fn open(connection: &Connection) -> Outcome<Outcome<Admin>> {
        let target = Target {
            broker: connection.broker().to_owned(),
            servers: connection.servers()?,
            timeout: connection.timeout(),
        };
        let (config, hidden) = (connection.own_config()?, connection.hidden_topics()?);
        let runtime = super::runtime()?;
        match runtime.block_on(Client::connect(&target.servers, config)) {
            Ok(client) => Ok(Ok(Admin {
                runtime,
                client: RefCell::new(client),
                target,
                hidden,
            })),
            Err(errors) => {
                let reached = errors
                    .iter()
                    .filter(|error| !matches!(error.kind, ErrorKind::Unreachable(_)));
                match reached.min_by_key(|error| error.kind.is_transient()) {
                    Some(error) if error.kind.is_transient() => Ok(Err(target.failure(error))),
                    Some(error) => Err(target.failure(error)),
                    None => Err(target.unreachable(&errors)),
                }
            }
        }
    }

    /// Runs a call of the client. The inner error is the cluster's reason for naming no broker.
    fn run<T>(
        &self,
        call: impl AsyncFnOnce(&mut Client) -> Result<T, Error>,
    ) -> Outcome<Result<T, ApiError>> {
        match self.runtime.block_on(call(&mut self.client.borrow_mut())) {
            Ok(done) => Ok(Ok(done)),
            Err(Error {
                kind: ErrorKind::Rejected { code, text },
                ..
            }) => Ok(Err(ApiError { code, text })),
            Err(error) => Err(self.target.failure(&error)),
        }
    }

    /// Sends a request; see [`Client::call`].
    fn call<R: Request + Sync>(
        &self,
        route: Route<'_>,
        versions: RangeInclusive<i16>,
        request: &R,
        code: fn(&R::Response) -> i16,
    ) -> Outcome<Result<R::Response, ApiError>> {
        self.run(async |client| client.call(route, versions, request, code).await)
    }

    /// Makes the rejection of a request as a whole the command's failure.
    fn whole<T>(&self, result: Outcome<Result<T, ApiError>>) -> Outcome<T> {
        result?.map_err(|error| error.failure(&format!("use {}", self.target.broker)))
    }

    /// Returns why no node could run in front of this cluster, as far as its versions show.
    pub(crate) fn node_obstacle(&self) -> Outcome<Option<String>> {
        let request = anabranch_server::upstream::versions_request();
        let offered = self.whole(self.call(Route::Any, 0..=3, &request, |_| 0))?;
        Ok(anabranch_server::upstream::version_obstacle(&offered))
    }

    fn node_ids(&self) -> Outcome<Vec<i32>> {
        Ok(self.told_nodes()?.iter().map(|node| node.id).collect())
    }

    /// The time that the broker may take for a change.
    fn timeout_ms(&self) -> i32 {
        i32::try_from(self.target.timeout.as_millis()).unwrap_or(i32::MAX)
    }
}

impl Target {
    fn unreachable(&self, errors: &[Error]) -> Failure {
        let reasons: Vec<String> = errors
            .iter()
            .map(|error| format!("cannot reach {error}"))
            .collect();
        let hint = if self.servers.iter().all(|server| is_loopback(&server.host)) {
            "is a broker running? start one with `anabranch serve`, or name another with --bootstrap HOST:PORT"
        } else {
            "is the address right and reachable from here? --bootstrap HOST:PORT names another"
        };
        Failure::unreachable(reasons.join("; ")).hint(hint)
    }

    fn failure(&self, error: &Error) -> Failure {
        let silent = format!(
            "no response from {} within {} s",
            self.broker,
            self.timeout.as_secs_f32()
        );
        let hint = match &error.kind {
            ErrorKind::Unreachable(_) | ErrorKind::Timeout | ErrorKind::Closed(_) => {
                return match (self.servers.contains(&error.address), &error.kind) {
                    (true, ErrorKind::Timeout) => {
                        Failure::unreachable(silent).hint("does a Kafka broker listen there? --timeout waits longer")
                    }
                    (true, _) => Failure::unreachable(format!("{silent}: {error}"))
                        .hint("does a Kafka broker listen there? Its log may say why it ends the connection"),
                    (false, _) => Failure::unreachable(format!("{silent}: {error}")).hint(
                        "the broker told this client to connect to that address; is that broker down, or its setting `advertise` wrong?",
                    ),
                };
            }
            ErrorKind::Foreign(Foreign::Http) => {
                "name the port for Kafka clients, 9092 as a rule; 9099 is Anabranch's HTTP listener, the console"
            }
            ErrorKind::Foreign(Foreign::Other) => "is the port right? --bootstrap HOST:PORT names another",
            ErrorKind::Foreign(Foreign::Plaintext | Foreign::NoSasl) => {
                "correct security.protocol, or name another listener"
            }
            ErrorKind::Foreign(Foreign::Tls | Foreign::Sasl(_)) | ErrorKind::Tls(_) => SECURE_HINT,
            ErrorKind::Login(_) | ErrorKind::LoginInterrupted(_) => {
                "check the mechanism, and the user name and password or the token"
            }
            ErrorKind::Unconfirmed(_) => {
                return Failure::unreachable(error.to_string())
                    .hint("look at the current state before you repeat the command");
            }
            ErrorKind::Unsupported(_) => {
                return Failure::failed(error.to_string()).hint(
                    "a node in upstream mode leaves ACLs, users, quotas and transactions to Kafka: name a Kafka broker with -b",
                );
            }
            ErrorKind::Protocol(_) | ErrorKind::Rejected { .. } => {
                return Failure::failed(error.to_string());
            }
        };
        Failure::unreachable(format!("cannot use {error}")).hint(hint)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::failure::Exit;

    #[test]
    fn a_timeout_about_one_name_is_a_timeout_too() {
        let failure = |code: ErrorCode| ApiError::new(code.code(), None).failure("list groups");
        assert_eq!(failure(ErrorCode::RequestTimedOut).exit, Exit::Unreachable);
        let rejected = failure(ErrorCode::InvalidTopicException);
        assert_eq!((rejected.exit, rejected.hint), (Exit::Failed, None));
    }

    #[test]
    fn a_request_that_was_served_in_part_is_not_repeated() {
        let moved = ErrorCode::NotController.code();
        assert_eq!(if_all_moved([moved, moved].into_iter()), moved);
        assert_eq!(if_all_moved([moved, 0].into_iter()), 0);
    }
}
