//! A SASL login as a sequence of frames: a connection runs it alone, a relay between other requests.

use std::time::Duration;

use anabranch_wire::ErrorCode;
use anabranch_wire::msg::{
    SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse,
};
use bytes::Bytes;

use crate::connection::{decode, encode};
use crate::scram::{Proven, Started};
use crate::{Credentials, ErrorKind, Foreign, Token, printable};

/// The correlation id of every SASL request. Client libraries count upwards from 0, so a relay can tell its own responses.
pub(crate) const CORRELATION_ID: i32 = i32::MIN;

/// The version of SaslHandshake after which messages are wrapped in SaslAuthenticate.
pub(crate) const HANDSHAKE_VERSION: i16 = 1;

/// What the caller does next.
pub(crate) enum Step {
    /// Send this frame, and pass the response to [`Login::advance`].
    Send(Bytes),
    /// The login has succeeded. Has the time after which to log in again, if the session ends.
    Done(Option<Duration>),
}

/// Which response is awaited.
enum State {
    Handshake,
    Challenge(Started),
    Signature(Proven),
    Verdict,
    /// The broker has rejected a token with this explanation, and the client has acknowledged it (RFC 7628).
    TokenRejected(String),
}

pub(crate) struct Login<'a> {
    credentials: &'a Credentials,
    client_id: &'a str,
    /// Of SaslAuthenticate.
    version: i16,
    state: State,
    /// The token for OAUTHBEARER.
    bearer: String,
}

impl<'a> Login<'a> {
    /// Starts a login, and returns its first frame.
    pub(crate) async fn start(
        credentials: &'a Credentials,
        client_id: &'a str,
        version: i16,
        host: &str,
    ) -> Result<(Self, Step), ErrorKind> {
        let mechanism = credentials.mechanism().to_owned();
        let request = SaslHandshakeRequest { mechanism };
        let frame = encode(CORRELATION_ID, client_id, &request, HANDSHAKE_VERSION)?;
        let mut login = Self {
            credentials,
            client_id,
            version,
            state: State::Handshake,
            bearer: String::new(),
        };
        if let Credentials::Token { token, .. } = credentials {
            let token = token.clone();
            let host = host.to_owned();
            let read = tokio::task::spawn_blocking(move || token.read_for(&host)).await;
            let read = read.unwrap_or_else(|error| Err(error.to_string()));
            login.bearer = read.map_err(|reason| login.failed(&reason))?.0;
        }
        Ok((login, Step::Send(frame)))
    }

    pub(crate) fn advance(&mut self, frame: Bytes) -> Result<Step, ErrorKind> {
        if matches!(self.state, State::Handshake) {
            self.check_handshake(&decode(frame, HANDSHAKE_VERSION)?)?;
            let message = self.first_message().map_err(|reason| self.failed(&reason))?;
            return self.send(message);
        }
        let response: SaslAuthenticateResponse = decode(frame, self.version)?;
        if let (State::Verdict, Credentials::Token { token, .. }) = (&self.state, self.credentials)
            && let Token::Endpoint(issuer) = token
        {
            let is_rejected = response.error_code != 0 || !response.auth_bytes.is_empty();
            issuer.set_rejected(&self.bearer, is_rejected);
        }
        match (&self.state, self.credentials) {
            (State::TokenRejected(reason), _) => Err(self.failed(reason)),
            _ if response.error_code != 0 => {
                let code = format!("error {}", response.error_code);
                Err(self.failed(&response.error_message.unwrap_or(code)))
            }
            (State::Challenge(started), Credentials::Password { password, .. }) => {
                let proven = started.prove(&password.0, &response.auth_bytes);
                let (message, proven) = proven.map_err(|reason| self.failed(&reason))?;
                self.state = State::Signature(proven);
                self.send(message)
            }
            (State::Signature(proven), _) => {
                let verified = proven.verify(&response.auth_bytes);
                verified.map_err(|reason| self.failed(&reason))?;
                Ok(done(&response))
            }
            (_, Credentials::Token { .. }) if !response.auth_bytes.is_empty() => {
                self.state = State::TokenRejected(String::from_utf8_lossy(&response.auth_bytes).into_owned());
                self.send("\x01".to_owned())
            }
            _ => Ok(done(&response)),
        }
    }

    fn check_handshake(&self, response: &SaslHandshakeResponse) -> Result<(), ErrorKind> {
        match ErrorCode::from_i16(response.error_code) {
            Some(ErrorCode::None) => Ok(()),
            Some(ErrorCode::UnsupportedSaslMechanism) if !response.mechanisms.is_empty() => Err(self.failed(
                &format!("the listener offers only {}", response.mechanisms.join(", ")),
            )),
            _ => Err(ErrorKind::Foreign(Foreign::NoSasl)),
        }
    }

    fn first_message(&mut self) -> Result<String, String> {
        self.state = State::Verdict;
        match self.credentials {
            Credentials::Password {
                scram: Some(scram),
                user,
                ..
            } => {
                let started = Started::new(*scram, user)?;
                let message = started.first_message();
                self.state = State::Challenge(started);
                Ok(message)
            }
            Credentials::Password { user, password, .. } => Ok(format!("\0{user}\0{}", password.0)),
            Credentials::Token { extensions, .. } => {
                let extensions = extensions
                    .iter()
                    .map(|(name, value)| format!("{name}={value}\x01"));
                let extensions: String = extensions.collect();
                Ok(format!("n,,\x01auth=Bearer {}\x01{extensions}\x01", self.bearer))
            }
        }
    }

    fn send(&self, message: String) -> Result<Step, ErrorKind> {
        let request = SaslAuthenticateRequest {
            auth_bytes: message.into(),
        };
        encode(CORRELATION_ID, self.client_id, &request, self.version).map(Step::Send)
    }

    /// The user's name is left out: it may be a password that was typed in the wrong place.
    fn failed(&self, reason: &str) -> ErrorKind {
        let mechanism = self.credentials.mechanism();
        ErrorKind::Login(format!("the login by {mechanism} failed: {}", printable(reason)))
    }
}

/// Schedules the next login at 85 % of the session's life, as the Java client does at the earliest.
fn done(response: &SaslAuthenticateResponse) -> Step {
    let lifetime_ms = u64::try_from(response.session_lifetime_ms)
        .ok()
        .filter(|ms| *ms > 0);
    Step::Done(lifetime_ms.map(|ms| Duration::from_millis(ms).mul_f64(0.85)))
}
