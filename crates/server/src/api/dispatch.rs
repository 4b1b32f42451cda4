//! From a frame to its handler, and back from an answer to a frame.
//!
//! ```text
//! frame -> header -> (API not served: an error | unknown API: close | unsupported version: close, or the answer of KIP-511)
//!       -> body as a struct of the API -> its rule (api::rules) -> api::*::handle(Call, request)
//!                                            |  Call::now     the answer depends on nothing
//!                                            |  Call::after   it leaves once a log entry is durable
//!                                            |  Call::later   a future: a parked fetch, a join
//! ```
//!
//! A request that cannot be decoded ends the connection, as in Kafka: what follows it cannot be trusted.

mod owned;

use std::any::Any;
use std::cell::Cell;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anabranch_core::group::Connection;
use anabranch_core::ids::Lsn;
use anabranch_core::limits::reached;
use anabranch_core::security::QuotaKind;
use anabranch_wire::ErrorCode;
use anabranch_wire::api::ApiKey;
use anabranch_wire::frame::{FrameError, Incoming, RequestHeader, encode_response};
use anabranch_wire::prim::DecodeErrorKind;
use anabranch_wire::unserved;
use bytes::Bytes;

use crate::api;
use crate::api::rules::{Judge, Rule, Verdict};
use crate::broker::Broker;
use crate::net::connection::{Close, Peer, Pending, Reply, Service};
use crate::net::throttle::{Meter, Response};
use crate::security::{Access, RelayedClient};
use crate::support::budget::Permit;
use crate::support::shutdown::Phase;

pub(crate) use owned::OwnedCall;

/// So much of a client id is shown in a line of the log.
const CLIENT_ID_SHOWN_MAX: usize = 100;

/// One request on its way.
pub(crate) struct Call<'a> {
    pub(crate) broker: &'a Arc<Broker>,
    pub(crate) peer: &'a mut Peer,
    pub(crate) header: &'a RequestHeader,
    /// What the client may do; `None` if ACLs are off.
    pub(crate) access: Option<Access>,
    /// The client's own connection to Kafka, if its login was relayed.
    pub(crate) relay: Option<Arc<dyn RelayedClient>>,
    /// The client's quotas; `None` if the broker has none.
    pub(crate) meter: Option<Arc<Meter>>,
    delay: Cell<Duration>,
    amendment: Option<Amendment>,
}

/// Encodes the handler's response as the API's rule has changed it.
type Amendment = Arc<dyn Fn(&dyn Any, Lsn) -> Result<Reply, Close> + Send + Sync>;

/// Where an answer goes.
#[derive(Clone)]
pub(crate) struct ReplyTo {
    correlation_id: i32,
    version: i16,
    /// How long the client must wait after the response, by its quotas.
    pub(crate) delay: Duration,
    amendment: Option<Amendment>,
}

impl ReplyTo {
    /// Makes the frame.
    pub(crate) fn encode<R: Response>(&self, response: &R, after: Lsn) -> Result<Reply, Close> {
        if self.delay.is_zero() {
            return self.encode_as_it_is(response, after);
        }
        let mut response = response.clone();
        response.set_throttle_time(i32::try_from(self.delay.as_millis()).unwrap_or(i32::MAX));
        Ok(Reply {
            mute: self.delay,
            ..self.encode_as_it_is(&response, after)?
        })
    }

    fn encode_as_it_is<R: Response>(&self, response: &R, after: Lsn) -> Result<Reply, Close> {
        if let Some(amendment) = &self.amendment {
            return amendment(response, after);
        }
        match encode_response(self.correlation_id, response, self.version) {
            Ok(chunks) => Ok(Reply {
                chunks,
                after,
                ..Reply::default()
            }),
            Err(error) => {
                tracing::error!(api = R::NAME, version = self.version, %error, "an answer cannot be encoded");
                Err(Close::Unanswerable)
            }
        }
    }
}

impl Call<'_> {
    /// The version of the request.
    pub(crate) fn version(&self) -> i16 {
        self.header.api_version
    }

    /// Where the answer goes.
    pub(crate) fn reply_to(&self) -> ReplyTo {
        ReplyTo {
            correlation_id: self.header.correlation_id,
            version: self.header.api_version,
            delay: self.delay.get(),
            amendment: self.amendment.clone(),
        }
    }

    /// Changes the handler's response, before the changes that were added earlier.
    pub(crate) fn amend<R: Response>(&mut self, change: impl Fn(&mut R) + Send + Sync + 'static) {
        let to = self.reply_to();
        self.amendment = Some(Arc::new(move |response: &dyn Any, after: Lsn| {
            let mut response = response.downcast_ref::<R>().ok_or(Close::Unanswerable)?.clone();
            change(&mut response);
            to.encode_as_it_is(&response, after)
        }));
    }

    /// Has the client wait at least so long after the response.
    pub(crate) fn delay_by(&self, delay: Duration) {
        self.delay.set(self.delay.get().max(delay));
    }

    /// Whether the server ends, so that nothing new is begun.
    pub(crate) fn is_draining(&self) -> bool {
        self.broker.shared.shutdown.phase() >= Phase::Draining
    }

    /// Counts an error and gives its number for the answer.
    pub(crate) fn code(&self, code: ErrorCode) -> i16 {
        self.broker.code(code)
    }

    /// Answers with what depends on nothing.
    pub(crate) fn now<R: Response>(&self, response: &R) -> Result<Pending, Close> {
        self.after(response, Lsn(0))
    }

    /// Answers once the entry `after` is durable.
    pub(crate) fn after<R: Response>(&self, response: &R, after: Lsn) -> Result<Pending, Close> {
        self.reply_to().encode(response, after).map(Pending::Ready)
    }

    /// Answers when the future has come to an end, with the memory that the answer holds.
    pub(crate) fn later<R, F>(&self, future: F) -> Result<Pending, Close>
    where
        R: Response,
        F: Future<Output = (R, Lsn, Option<Permit>)> + Send + 'static,
    {
        let to = self.reply_to();
        Ok(Pending::Later(Box::pin(async move {
            let (response, after, permit) = future.await;
            let reply = to.encode(&response, after)?;
            Ok(Reply { permit, ..reply })
        })))
    }

    /// Answers with what `work` makes on a thread that may wait for the disk, or take its time otherwise. Few run at
    /// once, so that what they hold in memory is bounded, too; the others wait for their turn.
    pub(crate) fn on_thread<R: Response + Send>(
        &self,
        work: impl FnOnce() -> R + Send + 'static,
    ) -> Result<Pending, Close> {
        let to = self.reply_to();
        let turns = Arc::clone(&self.broker.turns);
        Ok(Pending::Later(Box::pin(async move {
            let turn = turns.acquire_owned().await;
            let done = tokio::task::spawn_blocking(move || {
                let _turn = turn;
                work()
            });
            match done.await {
                Ok(response) => to.encode(&response, Lsn(0)),
                Err(error) => {
                    tracing::error!(api = R::NAME, %error, "a request was interrupted");
                    Err(Close::Unanswerable)
                }
            }
        })))
    }
}

/// A back end's table of handlers.
pub(crate) type Route = Box<dyn Fn(Call<'_>, &Incoming) -> Result<Pending, Close> + Send + Sync>;

/// The broker's front.
pub(crate) struct Dispatch {
    pub(crate) broker: Arc<Broker>,
    route: Route,
}

impl Dispatch {
    pub(crate) fn new(broker: &Arc<Broker>, route: Route) -> Self {
        let broker = Arc::clone(broker);
        Self { broker, route }
    }

    fn route(&self, call: Call<'_>, incoming: &Incoming) -> Result<Pending, Close> {
        api::discovery::respond(&call, incoming).unwrap_or_else(|| (self.route)(call, incoming))
    }

    /// Responds with an error to a request of an API that Kafka serves and this broker does not.
    fn reject(&self, peer: &Peer, frame: Bytes) -> Option<Pending> {
        let rejection = unserved::reject(frame)?;
        tracing::debug!(peer = %peer.addr, api = rejection.api, "request rejected: {}", rejection.reason);
        self.broker.code(rejection.error);
        Some(Pending::Ready(Reply {
            chunks: rejection.frame,
            ..Reply::default()
        }))
    }
}

impl Service for Dispatch {
    fn call(&self, peer: &mut Peer, frame: Bytes) -> Result<Pending, Close> {
        if let Some(session) = &mut peer.session {
            if session.expects_bare_token() {
                return Ok(api::sasl::bare_token(&self.broker, session, &frame));
            }
            let key = frame
                .first_chunk()
                .and_then(|key| ApiKey::from_i16(i16::from_be_bytes(*key)));
            session.admit(key)?;
            if session.principal()?.is_some()
                && let Some(caller) = session.introduction.take()
            {
                self.broker.introduced(&caller);
            }
        }
        let incoming = match Incoming::parse(frame.clone()) {
            Ok(incoming) => incoming,
            Err(FrameError::UnsupportedVersion {
                api_key: ApiKey::ApiVersions,
                correlation_id,
                ..
            }) => {
                return api::api_versions::unsupported(&self.broker, correlation_id);
            }
            Err(error) => return self.reject(peer, frame).ok_or_else(|| refused(peer, &error)),
        };
        let header = &incoming.header;
        self.broker.shared.metrics.request(header.api_key.number());
        tracing::trace!(peer = %peer.addr, api = ?header.api_key, version = header.api_version, "request");
        // Before its login a connection has no principal, and a delayed re-authentication could come too late.
        let meter = match header.api_key {
            ApiKey::ApiVersions | ApiKey::SaslHandshake | ApiKey::SaslAuthenticate => None,
            _ => self
                .broker
                .throttle
                .meter(peer, header.client_id.as_deref().unwrap_or_default()),
        };
        let relay = peer.session.as_ref().and_then(|session| session.relay.clone());
        let call = Call {
            broker: &self.broker,
            access: self
                .broker
                .rights
                .of_client(&peer.principal, peer.addr, relay.as_ref()),
            relay,
            meter: meter.clone(),
            delay: Cell::default(),
            amendment: None,
            peer,
            header,
        };
        let Some(meter) = meter else {
            return self.route(call, &incoming);
        };
        call.delay_by(meter.delay(QuotaKind::RequestTime, 0));
        if header.api_key == ApiKey::Produce {
            call.delay_by(meter.delay(QuotaKind::ProducerBytes, frame.len()));
        }
        let begun = Instant::now();
        let pending = self.route(call, &incoming);
        meter.charge_time(begun);
        pending
    }

    fn closed(&self, connection: Connection) {
        self.broker.connection_closed(connection);
    }

    fn is_awaited(&self, connection: Connection) -> bool {
        self.broker
            .with(|core| core.node().groups().is_connection_awaited(connection))
    }
}

/// Names the client, so that whoever reads the log knows which one to update: by its software, which old ones do not
/// tell, and by what it calls itself.
fn refused(peer: &Peer, error: &FrameError) -> Close {
    let id = match error {
        FrameError::UnsupportedVersion { client_id, .. } => client_id.as_deref(),
        _ => None,
    };
    let id = id.map(|id| id.chars().take(CLIENT_ID_SHOWN_MAX).collect::<String>());
    Close::Hostile(match (&peer.software, id) {
        (Some(software), Some(id)) => format!("{error}; the client is {software}, {id:?}"),
        (Some(software), None) => format!("{error}; the client is {software}"),
        (None, Some(id)) => format!("{error}; the client is {id:?}"),
        (None, None) => error.to_string(),
    })
}

/// Applies the API's rule if ACLs are on, and has the handler serve what is allowed.
pub(crate) fn authorized<R: Rule<Response: Response> + 'static>(
    mut call: Call<'_>,
    mut request: R,
    handle: impl FnOnce(Call<'_>, R) -> Result<Pending, Close>,
) -> Result<Pending, Close> {
    let Some(access) = &call.access else {
        return handle(call, request);
    };
    let judge = Judge {
        access,
        broker: call.broker,
        version: call.version(),
    };
    match request.authorize(&judge) {
        Verdict::Allow => {}
        Verdict::Reject(response) => return call.now(&response),
        Verdict::Close(close) => return Err(close),
        Verdict::Amend(amend) => call.amend(amend),
    }
    handle(call, request)
}

pub(crate) fn run<R: Rule<Response: Response> + 'static>(
    call: Call<'_>,
    incoming: &Incoming,
    handle: impl FnOnce(Call<'_>, R) -> Result<Pending, Close>,
) -> Result<Pending, Close> {
    let request = decode(&call, incoming)?;
    authorized(call, request, handle)
}

pub(crate) fn decode<R: Rule>(call: &Call<'_>, incoming: &Incoming) -> Result<R, Close> {
    incoming.decode().map_err(|error| {
        reached::REQUEST_ELEMENTS_BYTES_MAX.when(matches!(error.kind, DecodeErrorKind::Memory(_)));
        let (name, version) = (R::NAME, call.version());
        let client = call.header.client_id.as_deref().unwrap_or("unnamed");
        Close::Hostile(format!(
            "malformed {name} version {version} of client {client:?}: {error}"
        ))
    })
}

/// Serves the APIs whose handler and rule are the same on every back end.
pub(crate) fn route_common(call: Call<'_>, incoming: &Incoming) -> Result<Pending, Close> {
    use ApiKey as Key;
    use api::{acls, api_versions, fetch, quotas, sasl, share, users};
    match call.header.api_key {
        Key::Fetch => run(call, incoming, fetch::handle),
        Key::ShareFetch => run(call, incoming, share::records::fetch),
        Key::ShareAcknowledge => run(call, incoming, share::records::acknowledge),
        Key::ApiVersions => run(call, incoming, api_versions::handle),
        Key::DescribeAcls => run(call, incoming, acls::describe),
        Key::CreateAcls => run(call, incoming, acls::create),
        Key::DeleteAcls => run(call, incoming, acls::delete),
        Key::DescribeClientQuotas => run(call, incoming, quotas::describe),
        Key::AlterClientQuotas => run(call, incoming, quotas::alter),
        Key::DescribeUserScramCredentials => run(call, incoming, users::describe),
        Key::AlterUserScramCredentials => run(call, incoming, users::alter),
        Key::SaslHandshake => run(call, incoming, sasl::handshake),
        Key::SaslAuthenticate => run(call, incoming, sasl::authenticate),
        key => Err(Close::Hostile(format!("{key:?} is not served"))),
    }
}
