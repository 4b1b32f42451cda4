//! Logins at the HTTP port, as Kafka judges them (`upstream.auth=relay`).
//!
//! The node logs in at Kafka with the user's password or token, and asks what the user may see: one request for the cluster,
//! one for all topics and one for all groups. While the user sends requests, the node repeats all that on a new connection,
//! since Kafka does not end a connection whose password was revoked.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use anabranch_client::{Credentials, ErrorKind, Scram, Token};
use anabranch_core::security::{Operation, ScramMechanism};
use anabranch_upstream::Failure;
use ring::digest::{SHA256, digest};
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout};

use super::relay::{REMEMBERED_FOR, Relay, user_of_token};
use super::{Context, lock};
use crate::Config;
use crate::security::SaslMechanism;
use crate::security::kafka_users::{
    Granted, KafkaLogins, KafkaUser, LoginFailure, LoginStatus, Presented, ResourceNames,
};
use crate::support::BoxFuture;

/// Nothing is served by a check that began this long ago. The manual promises this bound.
const VALID_FOR: Duration = Duration::from_secs(15);

/// How long a request waits for Kafka's verdict.
const CHECK_TIME: Duration = Duration::from_secs(10);

/// Credentials that no request has presented for so long are forgotten at the next login.
const IDLE_MAX: Duration = Duration::from_secs(600);

/// Credentials that are remembered, each with a connection. Beyond that, the least recently used are forgotten.
const USERS_MAX: usize = 256;

/// First logins that Kafka checks at one time. Anybody can cause them.
const FIRST_LOGINS_MAX: usize = 4;

/// If a user may describe more topics, the node asks only about those that it serves: the permissions must fit into
/// a request to another node.
const LISTED_TOPICS_MAX: usize = 2_000;

/// A user, with the time of its last request.
type RememberedUser = (Arc<HttpUser>, Instant);

/// The users of a node's HTTP ports.
pub(super) struct HttpLogins {
    /// The mechanisms with which a login is tried, in this order.
    mechanisms: Vec<SaslMechanism>,
    /// By the SHA-256 of the credentials.
    users: Mutex<BTreeMap<Vec<u8>, RememberedUser>>,
    first_logins: Semaphore,
}

impl HttpLogins {
    /// Takes the mechanisms of the listeners. If no listener has SASL, it takes that of the service account.
    pub(super) fn new(config: &Config, account: Option<&Credentials>) -> Self {
        // PLAIN is the last for passwords, since it shows them to the network and to Kafka.
        let all = [
            SaslMechanism::Scram(ScramMechanism::Sha512),
            SaslMechanism::Scram(ScramMechanism::Sha256),
            SaslMechanism::Plain,
            SaslMechanism::OAuthBearer,
        ];
        let offered = Vec::from_iter(config.security.sasl().flat_map(|sasl| &sasl.mechanisms));
        let is_used = |mechanism: &SaslMechanism| {
            let is_of_account = account.is_some_and(|account| account.mechanism() == mechanism.name());
            offered.contains(&mechanism) || (offered.is_empty() && is_of_account)
        };
        Self {
            mechanisms: all.into_iter().filter(is_used).collect(),
            users: Mutex::default(),
            first_logins: Semaphore::new(FIRST_LOGINS_MAX),
        }
    }

    fn find(&self, key: &[u8]) -> Option<Arc<HttpUser>> {
        let mut users = lock(&self.users);
        users.retain(|_, (user, used_at)| {
            used_at.elapsed() < IDLE_MAX && !matches!(user.status(), LoginStatus::Revoked)
        });
        let (user, used_at) = users.get_mut(key)?;
        *used_at = Instant::now();
        Some(Arc::clone(user))
    }

    fn remember(&self, key: Vec<u8>, user: &Arc<HttpUser>) {
        let mut users = lock(&self.users);
        if users.len() >= USERS_MAX
            && let Some((oldest, _)) = users.iter().min_by_key(|(_, (_, used_at))| *used_at)
        {
            let oldest = oldest.clone();
            users.remove(&oldest);
        }
        users.insert(key, (Arc::clone(user), Instant::now()));
    }
}

fn key_of(presented: &Presented) -> Vec<u8> {
    let text = match presented {
        Presented::Password { user, password } => format!("{}:{user}{}", user.len(), password.0),
        Presented::Token(token) => format!(":{}", token.0),
    };
    digest(&SHA256, text.as_bytes()).as_ref().to_vec()
}

/// Returns `None` if the mechanism takes another kind of credentials.
fn credentials(presented: &Presented, mechanism: SaslMechanism) -> Option<Credentials> {
    let scram = match mechanism {
        SaslMechanism::Scram(ScramMechanism::Sha256) => Some(Scram::Sha256),
        SaslMechanism::Scram(ScramMechanism::Sha512) => Some(Scram::Sha512),
        SaslMechanism::Plain | SaslMechanism::OAuthBearer => None,
    };
    let takes_token = mechanism == SaslMechanism::OAuthBearer;
    match presented {
        Presented::Password { user, password } => (!takes_token).then(|| Credentials::Password {
            scram,
            user: user.clone(),
            password: password.clone(),
        }),
        Presented::Token(token) => takes_token.then(|| Credentials::Token {
            token: Token::Given(token.clone()),
            extensions: Vec::new(),
        }),
    }
}

/// Kafka's own message is left out: it may quote a name that is a mistyped password.
fn judge(failure: &Failure) -> LoginFailure {
    match failure {
        Failure::NotSent(error) if matches!(error.kind, ErrorKind::Login(_)) => {
            LoginFailure::Rejected("Kafka rejected it".to_owned())
        }
        _ => LoginFailure::Unchecked(failure.to_string()),
    }
}

async fn in_time<T>(check: impl Future<Output = Result<T, LoginFailure>>) -> Result<T, LoginFailure> {
    let late = |_| LoginFailure::Unchecked("Kafka has not responded in time".to_owned());
    timeout(CHECK_TIME, check).await.map_err(late)?
}

impl KafkaLogins for Context {
    fn log_in(
        self: Arc<Self>,
        presented: Presented,
    ) -> BoxFuture<'static, Result<Arc<dyn KafkaUser>, LoginFailure>> {
        Box::pin(in_time(async move {
            let logins = &self.http_logins;
            let key = key_of(&presented);
            if let Some(user) = logins.find(&key) {
                return Ok(user as Arc<dyn KafkaUser>);
            }
            let _turn = logins.first_logins.acquire().await;
            let mut failure =
                LoginFailure::Rejected("no mechanism in sasl.enabled.mechanisms takes it".to_owned());
            for mechanism in &logins.mechanisms {
                let Some(credentials) = credentials(&presented, *mechanism) else {
                    continue;
                };
                match Check::begin(&self, &credentials).await {
                    Ok(check) => {
                        let user = Arc::new(HttpUser::new(&self, &presented, credentials, check));
                        logins.remember(key, &user);
                        return Ok(user as Arc<dyn KafkaUser>);
                    }
                    Err(why) => failure = judge(&why),
                }
                if matches!(failure, LoginFailure::Unchecked(_)) {
                    break;
                }
            }
            Err(failure)
        }))
    }
}

/// One login at Kafka, and what was learned on its connection.
struct Check {
    relay: Arc<Relay>,
    began_at: Instant,
    granted: Arc<Granted>,
    /// Whether the requests that name no resource were made.
    is_surveyed: bool,
    /// The resources whose permissions are known, denied ones too.
    asked: ResourceNames,
}

impl Check {
    async fn begin(node: &Context, credentials: &Credentials) -> Result<Self, Failure> {
        let began_at = Instant::now();
        Ok(Self {
            relay: Arc::new(Relay::connect(node, credentials.clone()).await?),
            began_at,
            granted: Arc::default(),
            is_surveyed: false,
            asked: ResourceNames::default(),
        })
    }

    /// Learns the permissions on the cluster, and on all topics if `lists_topics` is set. Clears that if they are too many.
    async fn survey(&mut self, names: &ResourceNames, lists_topics: &mut bool) -> Result<(), Failure> {
        let mut granted = Granted {
            cluster: self.relay.cluster_operations().await?,
            ..Granted::default()
        };
        if *lists_topics {
            let mut topics = self.relay.topic_operations(None).await?;
            if topics.len() > LISTED_TOPICS_MAX {
                *lists_topics = false;
                topics.retain(|name, _| names.topics.contains(name));
            }
            self.asked.topics.extend(topics.keys().cloned());
            granted.topics = topics
                .into_iter()
                .map(|(name, topic)| (name, topic.operations))
                .collect();
        }
        self.granted = Arc::new(granted);
        self.is_surveyed = true;
        Ok(())
    }

    /// Learns the permissions on those of `names` that were not asked about yet.
    async fn learn(&mut self, names: &ResourceNames) -> Result<(), Failure> {
        let topics = Vec::from_iter(names.topics.difference(&self.asked.topics).cloned());
        if !topics.is_empty() {
            let found = self.relay.topic_operations(Some(&topics)).await?;
            let allowed = found.into_iter().filter(|(_, topic)| topic.operations != 0);
            let granted = Arc::make_mut(&mut self.granted);
            granted
                .topics
                .extend(allowed.map(|(name, topic)| (name, topic.operations)));
            self.asked.topics.extend(topics);
        }
        let groups = Vec::from_iter(names.groups.difference(&self.asked.groups).cloned());
        if !groups.is_empty() {
            let described = self.relay.described_groups(&groups).await?;
            Arc::make_mut(&mut self.granted).groups.extend(described);
            self.asked.groups.extend(groups);
        }
        Ok(())
    }
}

/// The state of a user that changes only with a request to Kafka.
struct Checks {
    latest: Check,
    lists_topics: bool,
    /// What requests have needed since the latest login. The next covers it too, or an open stream would lose its group.
    needed: ResourceNames,
}

struct HttpUser {
    node: Weak<Context>,
    name: String,
    /// With the mechanism that Kafka has accepted.
    credentials: Credentials,
    /// Locked while Kafka is asked, so that the user's requests share one check.
    checks: tokio::sync::Mutex<Checks>,
    /// The result of the last complete check, and when that began; `None` once Kafka has rejected the credentials.
    published: Mutex<Option<(Arc<Granted>, Instant)>>,
}

impl HttpUser {
    fn new(node: &Arc<Context>, presented: &Presented, credentials: Credentials, check: Check) -> Self {
        Self {
            node: Arc::downgrade(node),
            name: match presented {
                Presented::Password { user, .. } => user.clone(),
                Presented::Token(token) => user_of_token(&token.0),
            },
            credentials,
            published: Mutex::new(Some((Arc::default(), check.began_at))),
            checks: tokio::sync::Mutex::new(Checks {
                latest: check,
                lists_topics: true,
                needed: ResourceNames::default(),
            }),
        }
    }

    async fn check(
        &self,
        node: &Context,
        checks: &mut Checks,
        mut names: ResourceNames,
    ) -> Result<(), Failure> {
        if let Some(directory) = node.directory() {
            let routes = directory.routes();
            names.topics.extend(routes.topics().map(str::to_owned));
            names.groups.extend(routes.groups().map(str::to_owned));
        }
        if checks.latest.began_at.elapsed() >= REMEMBERED_FOR {
            checks.latest = Check::begin(node, &self.credentials).await?;
        }
        let is_new = !checks.latest.is_surveyed;
        let mut wanted = names.clone();
        if is_new {
            wanted.topics.extend(checks.needed.topics.iter().cloned());
            wanted.groups.extend(checks.needed.groups.iter().cloned());
            checks.latest.survey(&wanted, &mut checks.lists_topics).await?;
        }
        checks.latest.learn(&wanted).await?;
        if is_new {
            checks.needed = ResourceNames::default();
        }
        checks.needed.topics.append(&mut names.topics);
        checks.needed.groups.append(&mut names.groups);
        Ok(())
    }
}

impl KafkaUser for HttpUser {
    fn name(&self) -> &str {
        &self.name
    }

    fn status(&self) -> LoginStatus {
        match lock(&self.published).clone() {
            Some((granted, began_at)) if began_at.elapsed() < VALID_FOR => LoginStatus::Current(granted),
            Some((granted, _)) => LoginStatus::Outdated(granted),
            None => LoginStatus::Revoked,
        }
    }

    fn renew(&self, names: ResourceNames) -> BoxFuture<'_, Result<(), LoginFailure>> {
        Box::pin(in_time(async move {
            let stopping = || LoginFailure::Unchecked("the node is shutting down".to_owned());
            let node = self.node.upgrade().ok_or_else(stopping)?;
            let mut checks = self.checks.lock().await;
            if lock(&self.published).is_none() {
                return Err(LoginFailure::Rejected("Kafka rejected it".to_owned()));
            }
            let checked = self.check(&node, &mut checks, names).await;
            let checked = checked.map_err(|failure| judge(&failure));
            let latest = &checks.latest;
            match checked {
                Ok(()) => *lock(&self.published) = Some((Arc::clone(&latest.granted), latest.began_at)),
                Err(LoginFailure::Rejected(_)) => *lock(&self.published) = None,
                Err(LoginFailure::Unchecked(_)) => {}
            }
            checked
        }))
    }

    fn allows_on_group<'a>(
        &'a self,
        operation: Operation,
        id: &'a str,
    ) -> BoxFuture<'a, Result<bool, String>> {
        Box::pin(async move {
            let relay = Arc::clone(&self.checks.lock().await.latest.relay);
            let allowed = relay.allows_on_group(operation, id).await;
            allowed.map_err(|failure| failure.to_string())
        })
    }
}
