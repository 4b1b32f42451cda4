//! SaslHandshake and SaslAuthenticate, and the bare messages that follow a handshake of version 0.

use std::sync::Arc;
use std::time::Duration;

use anabranch_core::ids::Lsn;
use anabranch_core::limits::LOGIN_FAILURE_DELAY_MS;
use anabranch_wire::ErrorCode;
use anabranch_wire::msg::{
    SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse,
};
use bytes::{BufMut, Bytes};

use crate::api::dispatch::Call;
use crate::broker::Broker;
use crate::net::connection::{Close, Pending, Reply};
use crate::net::session::{Relaying, Session, Step};

/// The one text of every failure, so that it does not show whether the user exists.
const FAILED: &str = "Authentication failed: invalid user name or password";
const TOKEN_FAILED: &str = "Authentication failed: invalid token; the log of the broker has the reason";

pub(crate) fn handshake(call: Call<'_>, request: SaslHandshakeRequest) -> Result<Pending, Close> {
    let version = call.version();
    let (error, mechanisms) = match &mut call.peer.session {
        Some(session) => {
            let names = session
                .config()
                .mechanisms
                .iter()
                .map(|one| one.name().to_owned())
                .collect();
            (session.handshake(&request.mechanism, version), names)
        }
        None => (ErrorCode::IllegalSaslState, Vec::new()),
    };
    if error == ErrorCode::UnsupportedSaslMechanism {
        call.broker.shared.metrics.logins_failed.inc();
    }
    call.now(&SaslHandshakeResponse {
        error_code: call.code(error),
        mechanisms,
    })
}

pub(crate) fn authenticate(call: Call<'_>, request: SaslAuthenticateRequest) -> Result<Pending, Close> {
    let to = call.reply_to();
    let Some(session) = call
        .peer
        .session
        .as_mut()
        .filter(|session| session.expects_token())
    else {
        return call.now(&SaslAuthenticateResponse {
            error_code: call.code(ErrorCode::IllegalSaslState),
            error_message: Some("this listener has no SASL, or the client has logged in already".to_owned()),
            ..Default::default()
        });
    };
    let configured = session.config().session_lifetime;
    let failed = if session.uses_tokens() {
        TOKEN_FAILED
    } else {
        FAILED
    };
    let step = session.step(
        call.broker,
        call.broker.backend.relay_login(),
        &request.auth_bytes,
    );
    let broker = Arc::clone(call.broker);
    Ok(Pending::Undecided(Box::pin(async move {
        let response = match finish(&broker, step, configured).await? {
            Some((auth_bytes, lifetime)) => SaslAuthenticateResponse {
                auth_bytes,
                session_lifetime_ms: i64::try_from(lifetime.as_millis()).unwrap_or(i64::MAX),
                ..Default::default()
            },
            None => SaslAuthenticateResponse {
                error_code: broker.code(ErrorCode::SaslAuthenticationFailed),
                error_message: Some(failed.to_owned()),
                ..Default::default()
            },
        };
        to.encode(&response, Lsn(0))
    })))
}

/// Handles a message without a request header. A failure has no response; the connection just ends.
pub(crate) fn bare_token(broker: &Arc<Broker>, session: &mut Session, message: &[u8]) -> Pending {
    let step = session.step(broker, broker.backend.relay_login(), message);
    let broker = Arc::clone(broker);
    Pending::Undecided(Box::pin(async move {
        let mut reply = Reply::default();
        if let Some((message, _)) = finish(&broker, step, Duration::ZERO).await? {
            let mut frame = Vec::new();
            frame.put_u32(u32::try_from(message.len()).map_err(|_| Close::Unanswerable)?);
            frame.put(message);
            reply.chunks.push(frame.into());
        }
        Ok(reply)
    }))
}

/// Returns the broker's message and the lifetime of a login, or `None` after a delay if the login has failed.
async fn finish(
    broker: &Broker,
    step: Step,
    configured: Duration,
) -> Result<Option<(Bytes, Duration)>, Close> {
    let message = match step {
        Step::Challenge(message) => return Ok(Some((message.into(), Duration::ZERO))),
        Step::Success(message) => Some((message.into(), configured)),
        Step::Check(check) => check.await.map(|lifetime| (Bytes::new(), lifetime)),
        Step::Relay(relaying) => match relaying.await? {
            Relaying::Challenge(message) => return Ok(Some((message, Duration::ZERO))),
            Relaying::Success(message, lifetime) => Some((message, lifetime)),
            Relaying::Failure => None,
        },
        Step::Failure => None,
    };
    let metrics = &broker.shared.metrics;
    if message.is_some() {
        metrics.logins.inc();
    } else {
        metrics.logins_failed.inc();
        tokio::time::sleep(Duration::from_millis(LOGIN_FAILURE_DELAY_MS)).await;
    }
    Ok(message)
}
