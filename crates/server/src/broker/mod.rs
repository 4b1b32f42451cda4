//! The broker: what all handlers share. It knows its back end only as a [`Backend`].

pub(crate) mod apart;
pub(crate) mod backend;
pub(crate) mod background;
pub(crate) mod bottleneck;
pub(crate) mod cluster;
mod failing_records;
pub(crate) mod fetch_wait;
pub(crate) mod group_replies;
mod host;
pub(crate) mod lags;
mod planner;
pub(crate) mod portions;
pub(crate) mod progress;
mod queues;
pub(crate) mod recalling;
pub(crate) mod retention;
pub(crate) mod scan_pool;
mod settings;
#[expect(
    clippy::redundant_closure_for_method_calls,
    reason = "a method path is not generic over its type's lifetime"
)]
mod shares;
pub(crate) mod stopped;
pub(crate) mod timed_lock;
pub(crate) mod unread;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use anabranch_core::group::{Connection, Effects};
use anabranch_core::ids::LogId;
use anabranch_core::security::SecurityState;
use anabranch_engine::counting::{CountTask, Counted};
use anabranch_engine::fetch_sessions::FetchSessions;
use anabranch_engine::slices::SourceError;
use tokio::sync::Semaphore;

use crate::discovery::Discovery;
use crate::net::throttle::Throttle;
use crate::security::Rights;
use crate::security::certificates::Certificates;
use crate::security::logins::{Logins, Users};
use crate::support::budget::Budget;
use crate::support::log_limit::LogLimit;
use backend::Backend;
pub(crate) use host::{BrokerJournal, Core, EngineHost, Update};
use scan_pool::ScanPool;
pub(crate) use shares::ShareView;

/// Requests that are worked on by threads of their own at a time. Each may hold one batch, decompressed.
const TURNS: usize = 4;

/// An [`EngineHost`] with its back end, and with the state of serving clients.
pub(crate) struct Broker {
    host: Arc<EngineHost>,
    pub(crate) backend: Arc<dyn Backend>,
    /// Under a lock of its own, which is never held together with another.
    fetch_sessions: Mutex<FetchSessions>,
    /// Memory for fetch answers.
    pub(crate) responses: Budget,
    /// Turns of requests that are worked on by threads of their own.
    pub(crate) turns: Arc<Semaphore>,
    /// Turns of the HTTP API's reads. They may wait for a schema registry, so no Kafka request shares them.
    pub(crate) http_turns: Arc<Semaphore>,
    /// Locked while lags are counted. It has the moment at which the latest counts of all groups ended, if they were late.
    lag_turn: Arc<tokio::sync::Mutex<Option<std::time::Instant>>>,
    pub(crate) scan_pool: ScanPool,
    pub(crate) logins: Logins,
    pub(crate) rights: Rights,
    pub(crate) throttle: Throttle,
    pub(crate) certificates: Arc<Certificates>,
    pub(crate) cluster_id: String,
    pub(crate) node_id: i32,
    pub(crate) discovery: Discovery,
    /// Limits the log lines about rejected requests of transactional producers.
    pub(crate) transaction_log: LogLimit,
}

impl Broker {
    pub(crate) fn new(
        host: &Arc<EngineHost>,
        backend: Arc<impl Backend>,
        certificates: &Arc<Certificates>,
    ) -> Arc<Self> {
        let (identity, core) = (backend.identity(), host.lock());
        let security = core.node().state().security();
        Arc::new(Self {
            host: Arc::clone(host),
            backend,
            fetch_sessions: Mutex::new(FetchSessions::new(host.at_start.fetch_sessions_max)),
            responses: Budget::new(host.shared.limits.response_budget_bytes),
            turns: Arc::new(Semaphore::new(TURNS)),
            http_turns: Arc::new(Semaphore::new(TURNS)),
            lag_turn: Arc::default(),
            scan_pool: ScanPool::new(),
            logins: Logins::default(),
            rights: Rights::new(security.authorizer(), identity.hidden_prefix),
            throttle: Throttle::new(security.quotas()),
            certificates: Arc::clone(certificates),
            cluster_id: identity.cluster_id,
            node_id: core.node().node_id(),
            discovery: Discovery::new(&identity.instance),
            transaction_log: LogLimit::default(),
        })
    }

    /// A connection has ended.
    pub(crate) fn connection_closed(&self, connection: Connection) {
        self.fetch_sessions().connection_closed(connection);
        // As a request, since it can make the removal of a member due.
        self.group(|groups, _, _| {
            groups.connection_closed(connection);
            ((), Effects::default())
        });
        self.share(|shares| shares.connection_closed(connection));
    }

    /// Locks the cache of fetch sessions.
    pub(crate) fn fetch_sessions(&self) -> MutexGuard<'_, FetchSessions> {
        self.fetch_sessions.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Counts records for the planner; reads from the disk.
    pub(crate) fn count(&self, tasks: &[CountTask]) -> Result<Counted, (LogId, SourceError)> {
        let mut counting = self.counting.lock().unwrap_or_else(PoisonError::into_inner);
        {
            let core = self.lock();
            counting.retain_logs(|log| core.node().log(log).is_some());
            counting.leave_out(core.engine.aborted_of(tasks));
        }
        counting.count_from(&*self.backend.records(), &self.scans, tasks)
    }
}

impl std::ops::Deref for Broker {
    type Target = EngineHost;

    fn deref(&self) -> &EngineHost {
        &self.host
    }
}

impl Users for Broker {
    fn with_security<T>(&self, read: impl FnOnce(&SecurityState) -> T) -> T {
        read(self.lock().node().state().security())
    }

    fn logins(&self) -> &Logins {
        &self.logins
    }
}
