//! The SASL state of one connection: the first login, and re-authentication (KIP-368).
//!
//! ```text
//!            SaslHandshake            first message             final message
//! Handshake --------------> Token -----------------> Proof -----------------> Done --+
//!                             ^  \-- PLAIN, OAUTHBEARER --> Checking --------/       |
//!                             +------------------ SaslHandshake ---------------------+
//! ```
//!
//! Any step can end in `Failed`. Only `Done` lets other requests through.

use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::{Duration, Instant};

use anabranch_core::group::Caller;
use anabranch_core::security::ScramMechanism;
use anabranch_wire::ErrorCode;
use anabranch_wire::api::ApiKey;
use anabranch_wire::sasl::{Bearer, ClientFinal, ClientFirst, Plain};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;

use bytes::Bytes;

use crate::net::connection::Close;
use crate::security::logins::{self, Login, Users};
use crate::security::scram::Exchange;
use crate::security::{Principal, RelayedClient, SaslConfig, SaslMechanism};
use crate::support::BoxFuture;
use crate::support::clock::fresh_id;

/// The least time between two re-authentications, as in Kafka.
const REAUTHENTICATION_PAUSE: Duration = Duration::from_secs(1);

/// The SASL state of a connection.
pub(crate) struct Session {
    config: Arc<SaslConfig>,
    state: State,
    /// The mechanism of the first handshake; a re-authentication must use the same.
    mechanism: Option<SaslMechanism>,
    /// The handshake had version 0, so the messages come without Kafka's headers.
    is_bare: bool,
    /// The last login, and when it succeeded.
    login: Option<(Login, Instant)>,
    reauthenticated: Option<Instant>,
    /// What the client said of itself before it logged in. The coordinator hears it afterwards.
    pub(crate) introduction: Option<Caller>,
    /// In upstream mode, the connection to Kafka on which the last login was accepted.
    pub(crate) relay: Option<Arc<dyn RelayedClient>>,
}

enum State {
    Handshake,
    Token(SaslMechanism),
    Proof(Box<Exchange>),
    Checking(Arc<OnceLock<Result<(Login, Instant), String>>>),
    /// Kafka has the client's message. The slot gets its verdict, and keeps a challenged exchange for the next message.
    Relayed(Arc<Mutex<Option<Relayed>>>),
    Done,
    /// With the reason, for the log.
    Failed(String),
}

/// The broker's reaction to a message of the mechanism.
pub(crate) enum Step {
    /// Send this; the client has more to say.
    Challenge(String),
    /// Send this; the client is logged in.
    Success(String),
    /// The future returns the lifetime of the login, if the client is logged in. No request may be read before it has.
    Check(std::pin::Pin<Box<dyn Future<Output = Option<Duration>> + Send>>),
    /// The same for a relayed login, with the message to send. The connection ends if Kafka cannot be reached.
    Relay(std::pin::Pin<Box<dyn Future<Output = Result<Relaying, Close>> + Send>>),
    Failure,
}

/// Relays one message of a login, and returns Kafka's verdict and message.
pub(crate) type RelayStep =
    Box<dyn FnOnce(SaslMechanism, Bytes) -> BoxFuture<'static, Result<(Relayed, Bytes), Close>> + Send>;

/// What Kafka made of a message of the mechanism.
pub(crate) enum Relayed {
    /// The client has more to say.
    Challenged(RelayStep),
    /// With the user's name, and how long Kafka's session lasts.
    Accepted(String, Option<Duration>, Arc<dyn RelayedClient>),
    /// With the reason, for the log.
    Rejected(String),
}

/// What the client is told of a relayed message.
pub(crate) enum Relaying {
    Challenge(Bytes),
    Success(Bytes, Duration),
    Failure,
}

impl std::fmt::Debug for Session {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Session").finish_non_exhaustive()
    }
}

impl Session {
    pub(crate) fn new(config: Arc<SaslConfig>) -> Self {
        Self {
            config,
            state: State::Handshake,
            mechanism: None,
            is_bare: false,
            login: None,
            reauthenticated: None,
            introduction: None,
            relay: None,
        }
    }

    pub(crate) fn config(&self) -> &SaslConfig {
        &self.config
    }

    /// Returns whether the client has chosen OAUTHBEARER.
    pub(crate) fn uses_tokens(&self) -> bool {
        self.mechanism == Some(SaslMechanism::OAuthBearer)
    }

    /// Returns how long the last login lasts; zero is unlimited.
    fn lifetime(&self) -> Duration {
        let configured = self.config.session_lifetime;
        self.login
            .as_ref()
            .map_or(configured, |(login, _)| login.lifetime(configured))
    }

    /// Returns whether the next frame is a message of the mechanism without a request header.
    pub(crate) fn expects_bare_token(&self) -> bool {
        self.is_bare && self.expects_token()
    }

    /// Returns whether the client is in the middle of an exchange.
    pub(crate) fn expects_token(&self) -> bool {
        matches!(self.state, State::Token(_) | State::Proof(_) | State::Relayed(_))
    }

    /// Returns the principal once the client has logged in, and `None` while an exchange is open.
    ///
    /// # Errors
    /// The login has failed, or its user was deleted.
    pub(crate) fn principal(&mut self) -> Result<Option<&Principal>, Close> {
        if let State::Checking(verdict) = &self.state {
            match verdict.get().cloned() {
                Some(Ok(login)) => (self.login, self.state) = (Some(login), State::Done),
                Some(Err(why)) => self.state = State::Failed(why),
                None => {}
            }
        }
        if let State::Relayed(slot) = &self.state {
            let is_final = |relayed: &mut Relayed| !matches!(relayed, Relayed::Challenged(_));
            let verdict = slot
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .take_if(is_final);
            match verdict {
                Some(Relayed::Accepted(user, lifetime, relay)) => {
                    self.state = self
                        .check_same_user(&user)
                        .map_or_else(State::Failed, |()| State::Done);
                    self.login = Some((Login::vouched_for(&user, lifetime), Instant::now()));
                    self.relay = Some(relay);
                }
                Some(Relayed::Rejected(why)) => self.state = State::Failed(why),
                Some(Relayed::Challenged(_)) | None => {}
            }
        }
        match (&self.state, &self.login) {
            (State::Failed(why), _) => Err(Close::Unauthenticated(format!("the login failed: {why}"))),
            (_, Some((login, _))) if login.is_revoked() => Err(Close::Unauthenticated(format!(
                "the credential of {} was deleted",
                login.principal
            ))),
            (State::Done, Some((login, _))) => Ok(Some(&login.principal)),
            _ => Ok(None),
        }
    }

    /// Checks that a request of the API with number `key` may be served now.
    pub(crate) fn admit(&mut self, key: Option<ApiKey>) -> Result<(), Close> {
        self.principal()?;
        let lifetime = self.lifetime();
        let why = match (&self.state, key) {
            (State::Handshake, Some(ApiKey::ApiVersions | ApiKey::SaslHandshake))
            | (State::Token(_) | State::Proof(_) | State::Relayed(_), Some(ApiKey::SaslAuthenticate))
            | (State::Done, Some(ApiKey::SaslHandshake)) => return Ok(()),
            (State::Done, _) => match &self.login {
                Some((_, since)) if lifetime.is_zero() || since.elapsed() < lifetime => return Ok(()),
                _ => return Err(Close::SessionExpired),
            },
            (State::Handshake, _) => {
                "before a SASL login; set the client's security.protocol and sasl.mechanism"
            }
            _ => "in the middle of a SASL exchange",
        };
        let api = key.map_or("an unknown request", ApiKey::name);
        Err(Close::Unauthenticated(format!("{api} {why}")))
    }

    /// Handles SaslHandshake and returns its error code.
    pub(crate) fn handshake(&mut self, name: &str, version: i16) -> ErrorCode {
        if self.login.is_some() {
            let is_early = self
                .reauthenticated
                .is_some_and(|at| at.elapsed() < REAUTHENTICATION_PAUSE);
            if self.lifetime().is_zero() || version == 0 || is_early {
                return ErrorCode::IllegalSaslState;
            }
            self.reauthenticated = Some(Instant::now());
        }
        let offered = self
            .config
            .mechanisms
            .iter()
            .copied()
            .find(|one| one.name() == name);
        let Some(mechanism) = offered.filter(|one| self.mechanism.is_none_or(|first| first == *one)) else {
            let name: String = name.chars().take(20).collect();
            self.state = State::Failed(match offered {
                None => format!("the mechanism {name:?} is not in sasl.enabled.mechanisms"),
                Some(_) => "a re-authentication changed the mechanism".to_owned(),
            });
            return ErrorCode::UnsupportedSaslMechanism;
        };
        (self.mechanism, self.is_bare) = (Some(mechanism), version == 0);
        self.state = State::Token(mechanism);
        ErrorCode::None
    }

    /// Handles a message of the mechanism. `relay` begins a login that Kafka checks instead of the broker.
    pub(crate) fn step(
        &mut self,
        broker: &Arc<impl Users>,
        relay: Option<RelayStep>,
        message: &[u8],
    ) -> Step {
        if let Some((first, mechanism)) = relay.zip(self.mechanism) {
            return self.relay_step(first, mechanism, Bytes::copy_from_slice(message));
        }
        let stepped = match std::mem::replace(&mut self.state, State::Handshake) {
            State::Token(SaslMechanism::Plain) => self.check_password(broker, message),
            State::Token(SaslMechanism::OAuthBearer) => self.check_token(&**broker, message),
            State::Token(SaslMechanism::Scram(mechanism)) => self.challenge(&**broker, mechanism, message),
            State::Proof(exchange) => self.check_proof(&**broker, &exchange, message),
            _ => Err("no SASL message was expected".to_owned()),
        };
        stepped.unwrap_or_else(|why| {
            self.state = State::Failed(why);
            Step::Failure
        })
    }

    fn relay_step(&mut self, first: RelayStep, mechanism: SaslMechanism, message: Bytes) -> Step {
        let (slot, configured) = (Arc::<Mutex<_>>::default(), self.config.session_lifetime);
        let exchange = match std::mem::replace(&mut self.state, State::Relayed(Arc::clone(&slot))) {
            State::Relayed(before) => match before.lock().unwrap_or_else(PoisonError::into_inner).take() {
                Some(Relayed::Challenged(exchange)) => Some(exchange),
                _ => None,
            },
            _ => None,
        };
        Step::Relay(Box::pin(async move {
            let (relayed, message) = exchange.unwrap_or(first)(mechanism, message).await?;
            let told = match &relayed {
                Relayed::Challenged(_) => Relaying::Challenge(message),
                Relayed::Accepted(user, lifetime, _) => {
                    Relaying::Success(message, Login::vouched_for(user, *lifetime).lifetime(configured))
                }
                Relayed::Rejected(_) => Relaying::Failure,
            };
            *slot.lock().unwrap_or_else(PoisonError::into_inner) = Some(relayed);
            Ok(told)
        }))
    }

    fn check_same_user(&self, user: &str) -> Result<(), String> {
        match &self.login {
            Some((login, _)) if login.principal != Principal::user(user) => Err(format!(
                "{} tried to re-authenticate as another user",
                login.principal
            )),
            _ => Ok(()),
        }
    }

    fn check_password(&mut self, broker: &Arc<impl Users>, message: &[u8]) -> Result<Step, String> {
        let plain = Plain::parse(message).map_err(|error| error.to_string())?;
        self.check_same_user(plain.user)?;
        let (user, password) = (plain.user.to_owned(), plain.password.to_owned());
        let broker = Arc::clone(broker);
        Ok(self.check(async move { logins::check_password(&*broker, &user, &password).await }))
    }

    /// A bad token fails at once, without the extra round of RFC 7628, which some clients take for a success.
    fn check_token(&mut self, broker: &impl Users, message: &[u8]) -> Result<Step, String> {
        let Bearer { acts_as, token } = Bearer::parse(message).map_err(|error| error.to_string())?;
        let (issuer, token) = (broker.logins().issuers.of(&self.config.oauth), token.to_owned());
        let before = self.login.as_ref().map(|(login, _)| login.principal.clone());
        let prefix = self.config.oauth.user_prefix.clone();
        Ok(self.check(async move {
            let (user, valid_for) = issuer.check(&token).await?;
            if acts_as.is_some_and(|name| prefix + &name != user) {
                return Err("the authorization id differs from the user of the token".to_owned());
            }
            let login = Login::by_token(&user, valid_for);
            match before.filter(|before| *before != login.principal) {
                Some(before) => Err(format!("{before} tried to re-authenticate as another user")),
                None => Ok(login),
            }
        }))
    }

    fn check(&mut self, checked: impl Future<Output = Result<Login, String>> + Send + 'static) -> Step {
        let (verdict, configured) = (Arc::new(OnceLock::new()), self.config.session_lifetime);
        self.state = State::Checking(Arc::clone(&verdict));
        Step::Check(Box::pin(async move {
            let checked = checked.await;
            let verdict = verdict.get_or_init(|| checked.map(|login| (login, Instant::now())));
            verdict.as_ref().ok().map(|(login, _)| login.lifetime(configured))
        }))
    }

    fn challenge(
        &mut self,
        broker: &impl Users,
        mechanism: ScramMechanism,
        message: &[u8],
    ) -> Result<Step, String> {
        let first = ClientFirst::parse(message).map_err(|error| error.to_string())?;
        self.check_same_user(&first.user)?;
        let credential = logins::credential(broker, &first.user, mechanism);
        let nonce = URL_SAFE_NO_PAD.encode(fresh_id());
        let (exchange, challenge) = Exchange::begin(mechanism, first, credential, &nonce);
        self.state = State::Proof(Box::new(exchange));
        Ok(Step::Challenge(challenge))
    }

    fn check_proof(
        &mut self,
        broker: &impl Users,
        exchange: &Exchange,
        message: &[u8],
    ) -> Result<Step, String> {
        let last = ClientFinal::parse(message).map_err(|error| error.to_string())?;
        let (user, mechanism) = (&exchange.user, exchange.mechanism);
        let failure = || logins::failure(broker, user, Some(mechanism));
        let signature = exchange.finish(&last).ok_or_else(failure)?;
        let login = logins::admit(broker, user, mechanism, &exchange.credential).ok_or_else(failure)?;
        (self.login, self.state) = (Some((login, Instant::now())), State::Done);
        Ok(Step::Success(signature))
    }
}
