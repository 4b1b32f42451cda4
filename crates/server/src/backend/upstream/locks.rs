//! Which groups this shard has taken over from Kafka.
//!
//! A group is *held* while it has members here; its offsets are then the shard's. Otherwise they are Kafka's. A request
//! reads that under the group's read lock, and a takeover or a release changes it under the write lock.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anabranch_core::Refused;
use anabranch_core::cursor::Cursor;
use anabranch_upstream::cluster::Cluster;
use anabranch_wire::ErrorCode;
use tokio::sync::{Notify, OwnedRwLockReadGuard, RwLock, mpsc, oneshot};
use tokio::time::{Instant, timeout};

use super::mirror::Mirror;
use super::{lock, shard};
use crate::broker::Broker;
use crate::support::shutdown::Phase;

/// Requests of placeholders that are in flight at most.
const REQUESTS_MAX: usize = 64;

/// How long a request waits for a takeover or a release. Then its client is told to repeat it.
const WAIT_MAX: Duration = Duration::from_secs(8);

/// A group stays held for so long for a client that has been told its member id and is about to join.
const JOIN_TIME: Duration = Duration::from_secs(3);

/// After a refusal Kafka is asked again no sooner than this.
const REFUSAL_TIME: Duration = Duration::from_millis(500);

/// A refusal is logged this often.
const LOG_INTERVAL: Duration = Duration::from_secs(60);

#[derive(Default)]
struct Notes {
    join_expected_until: Option<Instant>,
    refusal: Option<(Refused, Instant)>,
    logged_at: Option<Instant>,
}

/// One group.
#[derive(Default)]
pub(super) struct Lock {
    pub(super) is_held: Arc<RwLock<bool>>,
    /// Wakes its [`Mirror`].
    pub(super) wake: Notify,
    /// Its [`Mirror`] drops these after its next round.
    pub(super) flushes: Mutex<Vec<mpsc::Sender<()>>>,
    notes: Mutex<Notes>,
}

impl Lock {
    /// Returns whether the group has members here, or is about to.
    pub(super) fn is_in_use(&self, broker: &Broker, group: &str) -> bool {
        let is_expected = lock(&self.notes)
            .join_expected_until
            .is_some_and(|until| Instant::now() < until);
        is_expected || broker.group_read(|groups, _| groups.has_members(group)).0
    }
}

/// Keeps a group held, or not held.
pub(super) struct Entered {
    lock: Arc<Lock>,
    guard: OwnedRwLockReadGuard<bool>,
}

impl Entered {
    pub(super) fn is_held(&self) -> bool {
        *self.guard
    }

    /// To be called after a join was handled.
    pub(super) fn joined(&self, broker: &Broker, group: &str) {
        let has_members = broker.group_read(|groups, _| groups.has_members(group)).0;
        lock(&self.lock.notes).join_expected_until = (!has_members).then(|| Instant::now() + JOIN_TIME);
    }
}

pub(crate) struct Locks {
    pub(super) cluster: Arc<Cluster>,
    groups: Mutex<BTreeMap<String, Arc<Lock>>>,
}

impl Locks {
    pub(super) fn new(cluster: &Cluster) -> Self {
        Self {
            cluster: cluster.separate(REQUESTS_MAX),
            groups: Mutex::default(),
        }
    }

    fn of(&self, group: &str) -> Arc<Lock> {
        Arc::clone(lock(&self.groups).entry(group.to_owned()).or_default())
    }

    /// Returns `None` during a takeover or a release.
    pub(super) fn try_enter(&self, group: &str) -> Option<Entered> {
        let lock = self.of(group);
        let guard = Arc::clone(&lock.is_held).try_read_owned().ok()?;
        Some(Entered { lock, guard })
    }

    /// Waits for a takeover or a release to end, and for the release of a group whose last member has left.
    pub(super) async fn enter(&self, broker: &Broker, group: &str) -> Result<Entered, ErrorCode> {
        let lock = self.of(group);
        let settled = async {
            loop {
                let guard = Arc::clone(&lock.is_held).read_owned().await;
                if !*guard || lock.is_in_use(broker, group) {
                    return guard;
                }
                drop(guard);
                lock.wake.notify_one();
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        let guard = timeout(WAIT_MAX, settled)
            .await
            .map_err(|_| ErrorCode::CoordinatorLoadInProgress)?;
        Ok(Entered { lock, guard })
    }

    /// Has a group's mirror look at it now.
    pub(super) fn wake(&self, group: &str) {
        lock(&self.groups)
            .get(group)
            .into_iter()
            .for_each(|lock| lock.wake.notify_one());
    }

    /// Waits until the mirror of each held group has tried to commit its present offsets.
    pub(super) async fn flush(&self) {
        let (flushing, mut flushed) = mpsc::channel(1);
        for group in lock(&self.groups).values() {
            if group.is_held.try_read().is_ok_and(|is_held| !*is_held) {
                continue;
            }
            lock(&group.flushes).push(flushing.clone());
            group.wake.notify_one();
        }
        drop(flushing);
        flushed.recv().await;
    }

    /// Forgets the groups that are neither held nor waiting.
    pub(super) fn sweep(&self) {
        lock(&self.groups).retain(|_, group| Arc::strong_count(group) > 1 || is_waiting(group));
    }

    /// Counts the groups that are held, and those whose members wait for a takeover that was refused.
    pub(crate) fn counts(&self) -> (usize, usize) {
        let groups = lock(&self.groups);
        let held = groups
            .values()
            .filter(|group| group.is_held.try_read().is_ok_and(|is_held| *is_held));
        (
            held.count(),
            groups.values().filter(|group| is_waiting(group)).count(),
        )
    }
}

fn is_waiting(group: &Lock) -> bool {
    lock(&group.notes)
        .refusal
        .as_ref()
        .is_some_and(|(_, at)| at.elapsed() < WAIT_MAX)
}

fn spawn(broker: &Broker, task: impl Future<Output = ()> + Send + 'static) {
    let shutdown = Arc::clone(&broker.shared.shutdown);
    tokio::spawn(async move {
        tokio::select! {
            () = task => {}
            () = shutdown.reached(Phase::Cut) => {}
        }
    });
}

/// Takes a group over for a client that joins it.
pub(super) async fn take_over(broker: &Arc<Broker>, group: &str) -> Result<Entered, Refused> {
    let group_lock = shard(broker).locks.of(group);
    let (tell, told) = oneshot::channel();
    let mut mirror = Mirror::new(broker, group, &group_lock);
    let (shared, name) = (Arc::clone(&group_lock), group.to_owned());
    // In a task, so that a client that goes away leaves nothing half done.
    spawn(broker, async move {
        let mut is_held = Arc::clone(&shared.is_held).write_owned().await;
        if *is_held || tell.is_closed() {
            return drop(tell.send(Ok(is_held.downgrade())));
        }
        let recent = lock(&shared.notes)
            .refusal
            .clone()
            .filter(|(_, at)| at.elapsed() < REFUSAL_TIME);
        let taken = match &recent {
            Some((refused, _)) => Err(refused.clone()),
            None => mirror.take_over().await,
        };
        let mut notes = Notes {
            logged_at: lock(&shared.notes).logged_at,
            refusal: recent,
            ..Notes::default()
        };
        if let Err(refused) = taken {
            if notes.logged_at.is_none_or(|at| at.elapsed() >= LOG_INTERVAL) {
                tracing::warn!(group = name, "{refused}");
                notes.logged_at = Some(Instant::now());
            }
            notes.refusal.get_or_insert((refused.clone(), Instant::now()));
            *lock(&shared.notes) = notes;
            drop(is_held);
            tokio::time::sleep(REFUSAL_TIME).await;
            return drop(tell.send(Err(refused)));
        }
        *lock(&shared.notes) = Notes {
            join_expected_until: Some(Instant::now() + JOIN_TIME),
            ..Notes::default()
        };
        *is_held = true;
        drop(tell.send(Ok(is_held.downgrade())));
        mirror.keep().await;
    });
    match timeout(WAIT_MAX, told).await {
        Ok(Ok(told)) => told.map(|guard| Entered {
            lock: group_lock,
            guard,
        }),
        _ => Err(Refused::new(
            ErrorCode::CoordinatorLoadInProgress,
            "the group is being taken over from Kafka",
        )),
    }
}

/// Locks the groups again that the former owner held. Waits a few seconds for Kafka, so that members whose lock has
/// lapsed are usually gone before any is served.
pub(super) async fn resume(broker: &Arc<Broker>) {
    let (held, _) = broker.group_read(|groups, _| {
        let held = groups.groups().iter().filter(|(id, group)| {
            groups.has_members(id)
                || group
                    .cursors
                    .values()
                    .any(|cursor| matches!(cursor, Cursor::Plain(_)))
        });
        Vec::from_iter(held.map(|(id, _)| id.clone()))
    });
    let (checking, mut checked) = mpsc::channel::<()>(1);
    for group in held {
        let group_lock = shard(broker).locks.of(&group);
        *group_lock.is_held.write().await = true;
        let (mut mirror, checking) = (Mirror::new(broker, &group, &group_lock), checking.clone());
        spawn(broker, async move {
            let is_held = mirror.confirm(true).await;
            drop(checking);
            if is_held {
                mirror.keep().await;
            }
        });
    }
    drop(checking);
    let _ = timeout(Duration::from_secs(3), checked.recv()).await;
}
