//! A request that must ask another cluster before its handler can decide.

use std::cell::Cell;
use std::sync::Arc;
use std::time::Duration;

use anabranch_wire::frame::RequestHeader;

use super::{Amendment, Call};
use crate::broker::Broker;
use crate::net::connection::{Close, Peer, Pending};
use crate::net::throttle::{Meter, Response};
use crate::security::{Access, RelayedClient};

/// A [`Call`] that borrows nothing from its connection.
pub(crate) struct OwnedCall {
    pub(crate) broker: Arc<Broker>,
    pub(crate) peer: Peer,
    pub(crate) header: RequestHeader,
    pub(crate) access: Option<Access>,
    pub(crate) relay: Option<Arc<dyn RelayedClient>>,
    meter: Option<Arc<Meter>>,
    delay: Duration,
    amendment: Option<Amendment>,
}

impl Call<'_> {
    /// Goes on in a future. The connection takes no further request until that has said where the response comes from.
    pub(crate) fn prepare<F>(self, work: impl FnOnce(OwnedCall) -> F) -> Result<Pending, Close>
    where
        F: Future<Output = Result<Pending, Close>> + Send + 'static,
    {
        let owned = OwnedCall {
            broker: Arc::clone(self.broker),
            peer: Peer {
                advertised: self.peer.advertised.clone(),
                software: self.peer.software.clone(),
                principal: self.peer.principal.clone(),
                session: None,
                meter: None,
                forwarding: None,
                lookups: Arc::clone(&self.peer.lookups),
                ..*self.peer
            },
            header: self.header.clone(),
            access: self.access,
            relay: self.relay,
            meter: self.meter,
            delay: self.delay.get(),
            amendment: self.amendment,
        };
        Ok(Pending::Preparing(Box::pin(work(owned))))
    }
}

impl OwnedCall {
    /// Returns the call, for a handler.
    pub(crate) fn call(&mut self) -> Call<'_> {
        Call {
            broker: &self.broker,
            peer: &mut self.peer,
            header: &self.header,
            access: self.access.clone(),
            relay: self.relay.clone(),
            meter: self.meter.clone(),
            delay: Cell::new(self.delay),
            amendment: self.amendment.clone(),
        }
    }

    /// Responds with what depends on no state of ours.
    pub(crate) fn now<R: Response>(&mut self, response: &R) -> Result<Pending, Close> {
        self.call().now(response)
    }
}
