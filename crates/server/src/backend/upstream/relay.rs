//! A client's login and rights, as Kafka judges them (`upstream.auth=relay`).
//!
//! The SASL exchange is relayed to one broker, and that connection stays open as the client, or as all clients with the same
//! credentials. Over it the node asks what the client may do with a resource, and remembers that for a few seconds.
//! No response means no access.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anabranch_client::{Connection, Credentials, ErrorKind, Secret, Token};
use anabranch_core::security::{Operation, ResourceType};
use anabranch_upstream::Failure;
use anabranch_upstream::cluster::{Cluster, TIMEOUT};
use anabranch_wire::ErrorCode;
use anabranch_wire::msg::{SaslAuthenticateRequest, SaslHandshakeRequest};
use anabranch_wire::prim::Request;
use anabranch_wire::sasl::{Bearer, ClientFirst, Plain};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use tokio::time::Instant;

use super::relay_probes::TRANSACTION_KEY;
use super::shared_logins::Slot;
use super::{Context, lock};
use crate::net::connection::Close;
use crate::net::session::{RelayStep, Relayed};
use crate::security::{RelayedClient, SaslMechanism};

/// A revoked right ends here after this time.
pub(super) const REMEMBERED_FOR: Duration = Duration::from_secs(10);

/// With more resources than this, those that are outdated are forgotten.
const REMEMBERED_MAX: usize = 1_000;

/// Requests that are in flight as one client, beside those on its first connection.
const FORWARDS_MAX: usize = 16;

/// How long a client waits for a connection of its own, before it stays on the muted one.
const OWN_CONNECTION_WAIT: Duration = Duration::from_secs(2);

/// A resource that rights are about.
pub(crate) type Resource = (ResourceType, String);

/// A client that Kafka has authenticated.
#[derive(Default)]
pub(crate) struct Relay {
    connection: Arc<Slot>,
    /// Takes the place of a shared `connection` while Kafka throttles the user.
    own_connection: Slot,
    /// Opens further connections as the client. SCRAM does not allow that.
    pub(super) as_client: Option<Arc<Cluster>>,
    /// Whether the service account writes for the client, whose permissions on transactions then matter.
    is_written_for: bool,
    /// The allowed operations as bits, and until when they need not be asked for again.
    rights: Mutex<BTreeMap<Resource, (i32, Instant)>>,
}

pub(super) const fn bit(operation: Operation) -> i32 {
    1 << operation as i32
}

async fn call<R: Request>(
    connection: &mut Connection,
    versions: RangeInclusive<i16>,
    request: &R,
) -> Result<R::Response, Close> {
    connection.set_silence_timeout(TIMEOUT);
    let response = connection.call(versions, request).await;
    response.map_err(|error| Close::Upstream(error.to_string()))
}

impl RelayedClient for Relay {
    fn allows(&self, operation: Operation, resource_type: ResourceType, name: &str) -> bool {
        let known = lock(&self.rights).get(&(resource_type, name.to_owned())).copied();
        known.is_some_and(|(operations, _)| operations & bit(operation) != 0)
    }
}

impl Relay {
    /// Logs in at Kafka with credentials that the node has been given.
    pub(super) async fn connect(node: &Context, credentials: Credentials) -> Result<Self, Failure> {
        let as_client = node.cluster.as_user(credentials, FORWARDS_MAX);
        Ok(Self {
            connection: Arc::new(Some(as_client.connect().await?).into()),
            as_client: Some(as_client),
            ..Self::default()
        })
    }

    /// Returns what [`log_in`] has left in a client's session.
    pub(super) fn of(client: &Arc<dyn RelayedClient>) -> &Self {
        let client: &dyn std::any::Any = &**client;
        client.downcast_ref().expect("no other module relays logins")
    }

    /// Returns whether the rights on a resource are known and current.
    pub(super) fn knows(&self, resource: &Resource) -> bool {
        lock(&self.rights)
            .get(resource)
            .is_some_and(|(_, until)| Instant::now() < *until)
    }

    /// Sends a request as the client.
    ///
    /// # Errors
    /// The connection has failed. The client must connect and log in again.
    pub(super) async fn call<R: Request>(
        &self,
        versions: RangeInclusive<i16>,
        request: &R,
    ) -> Result<R::Response, Close> {
        let response = self.forward(versions, request, TIMEOUT).await;
        response.map_err(|failure| Close::Upstream(failure.to_string()))
    }

    /// Sends a request as the client, to a broker that may be silent for `timeout`.
    pub(super) async fn forward<R: Request>(
        &self,
        versions: RangeInclusive<i16>,
        request: &R,
        timeout: Duration,
    ) -> Result<R::Response, Failure> {
        let (mut slot, is_own) = self.slot().await;
        let mut connection = match (slot.take(), &self.as_client) {
            (Some(connection), _) => connection,
            // Another client's request has failed or was cancelled.
            (None, Some(as_client)) => as_client.connect().await?,
            (None, None) => return Err(Failure::Rejected(ErrorCode::NetworkException)),
        };
        connection.set_silence_timeout(timeout);
        let response = match connection.call(versions, request).await {
            Err(error) if !matches!(error.kind, ErrorKind::Unsupported(_)) => {
                return Err(Failure::Unanswered(error));
            }
            response => response.map_err(Failure::NotSent),
        };
        *slot = (!is_own || connection.is_muted()).then_some(connection);
        response
    }

    /// Locks the connection for the next request, and returns whether it is [`Self::own_connection`]. On a muted one
    /// that is shared, each client would wait for the throttle times of all others, and its session would expire.
    async fn slot(&self) -> (tokio::sync::MutexGuard<'_, Option<Connection>>, bool) {
        let mut own = self.own_connection.lock().await;
        if own.is_some() {
            return (own, true);
        }
        let shared = self.connection.lock().await;
        let is_muted = shared.as_ref().is_some_and(Connection::is_muted);
        let Some(as_client) = self.as_client.as_ref().filter(|_| is_muted) else {
            return (shared, false);
        };
        drop(shared);
        // A token may have expired since the login, and Kafka may limit new connections.
        let connected = tokio::time::timeout(OWN_CONNECTION_WAIT, as_client.connect()).await;
        *own = connected.ok().and_then(Result::ok);
        if own.is_some() {
            (own, true)
        } else {
            (self.connection.lock().await, false)
        }
    }

    /// Asks for the rights on those of these resources that are not known and current.
    pub(super) async fn learn(&self, resources: BTreeSet<Resource>) -> Result<(), Close> {
        let learned = self.ask_and_remember(resources).await;
        learned.map_err(|failure| Close::Upstream(failure.to_string()))
    }

    async fn ask_and_remember(&self, resources: BTreeSet<Resource>) -> Result<(), Failure> {
        let (now, mut learned, mut topics) = (Instant::now(), Vec::new(), Vec::new());
        let until = now + REMEMBERED_FOR;
        for (resource_type, name) in resources.iter().filter(|resource| !self.knows(resource)).cloned() {
            match resource_type {
                ResourceType::Topic => topics.push(name),
                ResourceType::Group => {
                    let mut operations = 0;
                    for operation in [Operation::Read, Operation::Describe] {
                        operations |=
                            i32::from(self.allows_on_group(operation, &name).await?) * bit(operation);
                    }
                    learned.push(((resource_type, name), (operations, until)));
                }
                ResourceType::TransactionalId => {
                    let describes = self.describes(TRANSACTION_KEY, &name).await?;
                    let writes = describes && self.is_written_for && self.writes_transaction(&name).await?;
                    let operations = i32::from(describes) * bit(Operation::Describe)
                        + i32::from(writes) * bit(Operation::Write);
                    learned.push(((resource_type, name), (operations, until)));
                }
                _ => learned.push(((resource_type, name), (self.cluster_operations().await?, until))),
            }
        }
        if !topics.is_empty() {
            let found = self.topic_operations(Some(&topics)).await?;
            learned.extend(
                topics
                    .into_iter()
                    .map(|name| ((ResourceType::Topic, name), (0, now))),
            );
            for (name, topic) in found {
                let until = if topic.is_missing { now } else { until };
                learned.push(((ResourceType::Topic, name), (topic.operations, until)));
            }
        }
        let mut rights = lock(&self.rights);
        if rights.len() > REMEMBERED_MAX && !learned.is_empty() {
            // A parked fetch still goes by what it has learned.
            rights.retain(|resource, (_, until)| {
                now < *until + 6 * REMEMBERED_FOR || resources.contains(resource)
            });
        }
        rights.extend(learned);
        Ok(())
    }

    /// Adds an administrative operation to what [`Self::learn`] has found of a group or the cluster, or removes it. Kafka
    /// logs each denial, so only a client that attempts the operation is checked.
    pub(super) async fn learn_operation(
        &self,
        operation: Operation,
        resource: &Resource,
    ) -> Result<(), Close> {
        let is_allowed = self.allows_now(operation, resource.0, &resource.1).await;
        let is_allowed = is_allowed.map_err(|failure| Close::Upstream(failure.to_string()))?;
        if let Some((operations, _)) = lock(&self.rights).get_mut(resource) {
            *operations &= !bit(operation);
            *operations |= i32::from(is_allowed) * bit(operation);
        }
        Ok(())
    }
}

/// Returns the user that a token names. It is only a label for logs: the rights are those that Kafka gives the token.
pub(super) fn user_of_token(token: &str) -> String {
    let claims = token
        .split('.')
        .nth(1)
        .and_then(|claims| URL_SAFE_NO_PAD.decode(claims).ok());
    let claims: Option<serde_json::Value> = claims.and_then(|claims| serde_json::from_slice(&claims).ok());
    let subject = claims.as_ref().and_then(|claims| claims["sub"].as_str());
    subject.unwrap_or("token").to_owned()
}

/// A login that Kafka has not judged yet.
pub(crate) struct Exchange {
    connection: Connection,
    user: String,
    credentials: Option<Credentials>,
}

/// Returns the user that a first message names, and the credentials if they can be used again.
fn identify(
    mechanism: SaslMechanism,
    message: &[u8],
) -> Result<(String, Option<Credentials>), anabranch_wire::sasl::SaslError> {
    Ok(match mechanism {
        SaslMechanism::Scram(_) => (ClientFirst::parse(message)?.user, None),
        SaslMechanism::Plain => {
            let Plain { user, password } = Plain::parse(message)?;
            let password = Secret(password.to_owned());
            (
                user.to_owned(),
                Some(Credentials::Password {
                    scram: None,
                    user: user.to_owned(),
                    password,
                }),
            )
        }
        SaslMechanism::OAuthBearer => {
            let token = Bearer::parse(message)?.token;
            let user = user_of_token(token);
            let text = String::from_utf8_lossy(message);
            let pairs = text.split('\x01').skip(1).filter_map(|pair| pair.split_once('='));
            let extensions = pairs
                .filter(|(name, _)| *name != "auth")
                .map(|(name, value)| (name.to_owned(), value.to_owned()));
            let token = Token::Given(Secret(token.to_owned()));
            (
                user,
                Some(Credentials::Token {
                    token,
                    extensions: extensions.collect(),
                }),
            )
        }
    })
}

/// Returns the next step of a login.
pub(super) fn step(node: Arc<Context>, exchange: Option<Box<Exchange>>) -> RelayStep {
    Box::new(|mechanism, message| Box::pin(log_in(node, mechanism, exchange, message)))
}

/// Relays one message; the first if there is no `exchange`. Returns Kafka's message too.
///
/// # Errors
/// Kafka cannot be reached. The client must not hear that its login is wrong, since it would give up.
async fn log_in(
    node: Arc<Context>,
    mechanism: SaslMechanism,
    exchange: Option<Box<Exchange>>,
    message: Bytes,
) -> Result<(Relayed, Bytes), Close> {
    let rejected = |why: String| Ok((Relayed::Rejected(why), Bytes::new()));
    let is_first = exchange.is_none();
    let mut exchange = match exchange {
        Some(exchange) => exchange,
        None => {
            let (user, credentials) = match identify(mechanism, &message) {
                Ok(identity) => identity,
                Err(error) => return rejected(error.to_string()),
            };
            let connected = node.cluster.connect_without_login().await;
            let mut connection = connected.map_err(|failure| Close::Upstream(failure.to_string()))?;
            let handshake = SaslHandshakeRequest {
                mechanism: mechanism.name().to_owned(),
            };
            if call(&mut connection, 1..=1, &handshake).await?.error_code != 0 {
                return rejected(format!("Kafka does not offer {}", mechanism.name()));
            }
            Box::new(Exchange {
                connection,
                user,
                credentials,
            })
        }
    };
    let response = call(
        &mut exchange.connection,
        0..=2,
        &SaslAuthenticateRequest {
            auth_bytes: message.clone(),
        },
    )
    .await?;
    // Kafka rejects a token with a message and without an error (RFC 7628).
    if response.error_code != 0
        || (mechanism == SaslMechanism::OAuthBearer && !response.auth_bytes.is_empty())
    {
        return rejected("Kafka rejected it".to_owned());
    }
    if is_first && matches!(mechanism, SaslMechanism::Scram(_)) {
        return Ok((
            Relayed::Challenged(step(node, Some(exchange))),
            response.auth_bytes,
        ));
    }
    let Exchange {
        connection,
        user,
        credentials,
    } = *exchange;
    let lifetime = u64::try_from(response.session_lifetime_ms)
        .ok()
        .filter(|ms| *ms > 0)
        .map(Duration::from_millis);
    let connection = match credentials {
        Some(_) => node.shared_logins.share(&message, connection).await,
        None => Arc::new(Some(connection).into()),
    };
    let relay = Relay {
        connection,
        own_connection: Slot::default(),
        is_written_for: credentials.is_none() && node.config.writes_for_scram,
        as_client: credentials.map(|credentials| node.cluster.as_user(credentials, FORWARDS_MAX)),
        rights: Mutex::default(),
    };
    Ok((
        Relayed::Accepted(user, lifetime, Arc::new(relay)),
        response.auth_bytes,
    ))
}
