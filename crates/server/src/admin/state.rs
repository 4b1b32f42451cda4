//! What the handlers of the administration API share.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use anabranch_core::limits::{ADMIN_ROWS_MAX, ADMIN_STREAMS_MAX, ADMIN_VIEWS_MAX};
use anabranch_registry::Registry;
use axum::extract::FromRef;
use tokio::sync::Semaphore;

use super::decoder::Decoder;
use super::guard::Guard;
use super::health::KeySamples;
use super::model::{BrokerInfo, Group, Overview};
use super::monitor::Monitor;
use super::order_watch::OrderWatch;
use super::outlook::OverviewWithOutlooks;
use super::overview;
use super::rates::Rates;
use super::routes::Door;
use super::sessions::Sessions;
use super::visibility::Visibility;
use crate::broker::Broker;
use crate::support::log_limit::LogLimit;

/// A view is computed once in so long a time, however many ask for it.
const FRESH: Duration = Duration::from_millis(400);

/// How a group is to be shown.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Wish {
    pub(super) group: String,
    /// Only partitions of this topic.
    pub(super) topic: Option<String>,
    /// How many bands of slots; 0: none.
    pub(super) bands: usize,
}

/// What the handlers share.
#[derive(Clone)]
pub(crate) struct Admin(Arc<Inner>);

struct Inner {
    door: Door,
    guard: Arc<Guard>,
    at_start: BrokerInfo,
    rates: Mutex<Rates>,
    overview: Mutex<Vec<(Instant, Visibility, Arc<Overview>)>>,
    groups: Mutex<Vec<(Instant, Wish, Arc<Group>)>>,
    streams: Arc<Semaphore>,
    failed_logins: LogLimit,
    sessions: Sessions,
    registry: Option<Arc<Registry>>,
    monitor: Monitor,
    order_watch: OrderWatch,
    key_samples: KeySamples,
}

impl Admin {
    pub(crate) fn new(
        door: Door,
        guard: Guard,
        at_start: BrokerInfo,
        registry: Option<Arc<Registry>>,
    ) -> Self {
        Self(Arc::new(Inner {
            door,
            guard: Arc::new(guard),
            at_start,
            registry,
            rates: Mutex::default(),
            overview: Mutex::default(),
            groups: Mutex::default(),
            failed_logins: LogLimit::default(),
            sessions: Sessions::default(),
            monitor: Monitor::default(),
            order_watch: OrderWatch::default(),
            key_samples: KeySamples::default(),
            streams: Arc::new(Semaphore::new(ADMIN_STREAMS_MAX)),
        }))
    }

    pub(crate) fn guard(&self) -> Arc<Guard> {
        Arc::clone(&self.0.guard)
    }

    /// Returns the part of the broker's description that does not change.
    pub(super) fn at_start(&self) -> &BrokerInfo {
        &self.0.at_start
    }

    pub(super) fn failed_logins(&self) -> &LogLimit {
        &self.0.failed_logins
    }

    pub(super) fn sessions(&self) -> &Sessions {
        &self.0.sessions
    }

    /// Returns a decoder for the records of `topic` in one request.
    pub(super) fn decoder(&self, topic: &str) -> Decoder {
        Decoder::new(self.0.registry.clone(), topic)
    }

    pub(super) fn registry(&self) -> Option<&Registry> {
        self.0.registry.as_deref()
    }

    pub(super) fn monitor(&self) -> &Monitor {
        &self.0.monitor
    }

    pub(super) fn order_watch(&self) -> &OrderWatch {
        &self.0.order_watch
    }

    pub(super) fn key_samples(&self) -> &KeySamples {
        &self.0.key_samples
    }

    pub(crate) fn door(&self) -> &Door {
        &self.0.door
    }

    pub(super) fn streams(&self) -> Arc<Semaphore> {
        Arc::clone(&self.0.streams)
    }

    /// The overview of everything visible, at most [`FRESH`] old.
    pub(super) fn overview(&self, broker: &Arc<Broker>, visible: &Visibility) -> Arc<Overview> {
        let mut kept = self.0.overview.lock().unwrap_or_else(PoisonError::into_inner);
        kept.retain(|(at, ..)| at.elapsed() < FRESH);
        if let Some((.., overview)) = kept.iter().find(|(_, of, _)| of.is_same(visible)) {
            return Arc::clone(overview);
        }
        let overview = Arc::new(self.overview_of(broker, visible, "", ADMIN_ROWS_MAX));
        if kept.len() < ADMIN_VIEWS_MAX {
            kept.push((Instant::now(), visible.clone(), Arc::clone(&overview)));
        }
        overview
    }

    /// The overview of what has `part` in its name.
    pub(super) fn overview_of(
        &self,
        broker: &Arc<Broker>,
        visible: &Visibility,
        part: &str,
        rows_max: usize,
    ) -> Overview {
        let mut rates = self.0.rates.lock().unwrap_or_else(PoisonError::into_inner);
        overview::take(
            self,
            broker,
            &mut rates,
            &overview::Filter {
                visible,
                part: &part.to_lowercase(),
                rows_max,
            },
        )
    }

    /// Adds the suspensions and drain times of its groups to this broker's overview.
    pub(super) fn with_outlooks(
        &self,
        broker: &Broker,
        visible: &Visibility,
        overview: &Overview,
    ) -> OverviewWithOutlooks {
        let listeners = self.at_start().listeners.iter();
        let for_login = listeners.filter(|listener| !listener.mechanisms.is_empty() && !visible.cluster());
        OverviewWithOutlooks {
            login_listeners: for_login.cloned().collect(),
            group_outlooks: overview::outlooks(self, broker, visible, &overview.groups),
            overview: overview.clone(),
        }
    }

    /// A view of a group that is still fresh.
    pub(super) fn group_kept(&self, wish: &Wish) -> Option<Arc<Group>> {
        let kept = self.0.groups.lock().unwrap_or_else(PoisonError::into_inner);
        let mut fresh = kept.iter().filter(|(at, _, _)| at.elapsed() < FRESH);
        fresh
            .find(|(_, of, _)| of == wish)
            .map(|(_, _, group)| Arc::clone(group))
    }

    /// Keeps a view of a group for those who ask next.
    pub(super) fn keep_group(&self, wish: Wish, group: &Arc<Group>) {
        let mut kept = self.0.groups.lock().unwrap_or_else(PoisonError::into_inner);
        kept.retain(|(at, of, _)| at.elapsed() < FRESH && *of != wish);
        if kept.len() < ADMIN_VIEWS_MAX {
            kept.push((Instant::now(), wish, Arc::clone(group)));
        }
    }
}

impl FromRef<Admin> for Door {
    fn from_ref(admin: &Admin) -> Self {
        Self::clone(&admin.0.door)
    }
}
