//! The TLS handshakes of a program that runs for months. Once one has succeeded, a failure counts as a failed
//! [login](crate::ServiceLogin): a certificate may have been renewed, or a CA replaced.
//!
//! Each broker has a certificate and a truststore of its own. So the attempts are paced by broker, and failures at
//! some brokers do not lock the program out.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

use crate::outage::Outage;
use crate::{Address, Error, ErrorKind};

/// After failures for this long, other brokers are tried once. The program may need no new connection to them.
const TRY_OTHERS_AFTER: Duration = Duration::from_secs(10);

/// The brokers that are remembered for that.
const REMEMBERED_MAX: usize = 4;

type OnFailure = Box<dyn Fn(&Error) + Send + Sync>;

/// The results of the handshakes of all connections with the same certificates.
pub(crate) struct Handshakes {
    on_failure: OnFailure,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The brokers of the latest successes, the newest first.
    accepted_by: VecDeque<Address>,
    by_broker: BTreeMap<Address, Outage>,
    /// The failures since the last success at any broker.
    overall: Option<Outage>,
    /// Whether other brokers were tried during `overall`.
    has_tried_others: bool,
}

impl Handshakes {
    pub(crate) fn new(on_failure: OnFailure) -> Self {
        Self {
            on_failure,
            state: Mutex::default(),
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns whether all handshakes have failed for 30 s up to `now`.
    pub(crate) fn is_locked_out(&self, now: Instant) -> bool {
        let state = self.state();
        state
            .overall
            .as_ref()
            .is_some_and(|outage| outage.is_lasting(now))
    }

    /// Allows a new connection. While those to `broker` fail, it allows one after each pause.
    pub(crate) fn admit(&self, broker: &Address, now: Instant) -> Result<(), ErrorKind> {
        let mut state = self.state();
        let outage = state.by_broker.get_mut(broker);
        outage.map_or(Ok(()), |outage| outage.admit(now))
    }

    pub(crate) fn note_success(&self, broker: &Address) {
        let mut state = self.state();
        state.accepted_by.retain(|other| other != broker);
        state.accepted_by.push_front(broker.clone());
        state.accepted_by.truncate(REMEMBERED_MAX);
        state.by_broker.remove(broker);
        state.overall = None;
    }

    /// Reports a failed handshake, and returns the error for the caller. Before the first success that is unchanged.
    pub(crate) async fn note_failure(self: &Arc<Self>, failure: Error, now: Instant) -> ErrorKind {
        let reason = failure.kind.to_string();
        {
            let mut state = self.state();
            if state.accepted_by.is_empty() {
                return failure.kind;
            }
            state.by_broker.retain(|_, outage| outage.is_ongoing(now));
            let at_broker = Outage::after_failure(state.by_broker.remove(&failure.address), &reason, now);
            state.by_broker.insert(failure.address.clone(), at_broker);
            let overall = Outage::after_failure(state.overall.take(), &reason, now);
            state.has_tried_others &= overall.duration() >= TRY_OTHERS_AFTER;
            state.overall = Some(overall);
        }
        let handshakes = Arc::clone(self);
        let _ = tokio::task::spawn_blocking(move || (handshakes.on_failure)(&failure)).await;
        ErrorKind::LoginInterrupted(reason)
    }

    /// Returns the brokers that the caller must try now, to learn whether all of them fail.
    pub(crate) fn take_brokers_to_try(&self) -> Vec<Address> {
        let mut state = self.state();
        let is_due = |outage: &Outage| outage.duration() >= TRY_OTHERS_AFTER;
        if state.has_tried_others || !state.overall.as_ref().is_some_and(is_due) {
            return Vec::new();
        }
        state.has_tried_others = true;
        let others = state.accepted_by.iter();
        others
            .filter(|broker| !state.by_broker.contains_key(broker))
            .cloned()
            .collect()
    }
}
