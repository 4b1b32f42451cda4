//! Which groups this shard has taken over from Kafka.
//!
//! A *held* group has its members and offsets here. Any other is Kafka's, and is [passed through](super::passage) if
//! members connect here. A request reads that under the group's read lock, and a takeover or a release changes it under
//! the write lock.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anabranch_core::Refused;
use anabranch_core::group::protocol::decode_assignment;
use anabranch_core::group::{Caller, Effects};
use anabranch_core::ids::LogId;
use anabranch_core::meta::Topic;
use anabranch_wire::ErrorCode;
use bytes::Bytes;
use tokio::sync::{Notify, OwnedRwLockReadGuard, RwLock, mpsc, oneshot};
use tokio::time::Instant;

use super::acknowledgement::KafkaOffsets;
use super::mirror::{Mirror, State};
use super::passage::{self, Passage};
use super::static_joins::{StaticJoin, StaticJoins};
use super::{Host, RESERVED_PREFIX, Shard, group_settings, topics};
use crate::cluster::Cluster;
use crate::directory::Item;
use crate::lock;

/// Requests of placeholders that are in flight at most.
const REQUESTS_MAX: usize = 64;

/// Forwarded requests of members that are in flight at most. All members of a group wait in Kafka during a rebalance.
const FORWARDS_MAX: usize = 16_384;

/// How long a request waits for a takeover or a release. Then its client is told to repeat it.
pub(super) const WAIT_MAX: Duration = Duration::from_secs(8);

/// How long a request waits for the takeover of a group that is passed through. Members of the consumer protocol hear at
/// their next heartbeat that they must revoke.
pub(super) const PASSED_WAIT_MAX: Duration = WAIT_MAX.saturating_mul(2);

/// A group stays held for so long for a client that has been told its member id and is about to join.
const JOIN_TIME: Duration = Duration::from_secs(3);

/// The longest that a group's first member waits for the bounds of its logs. Then it joins without them.
pub(super) const REFRESH_TIME: Duration = Duration::from_millis(500);

/// How long a request waits for a round of the group's mirror.
const MIRROR_WAIT_MAX: Duration = Duration::from_secs(3);

/// After a refusal Kafka is asked again no sooner than this.
pub(super) const REFUSAL_TIME: Duration = Duration::from_millis(500);

/// A refusal is logged this often.
const LOG_INTERVAL: Duration = Duration::from_secs(60);

#[derive(Default)]
struct Notes {
    join_expected_until: Option<Instant>,
    refusal: Option<(Refused, Instant)>,
    logged_at: Option<Instant>,
    /// Why Kafka could not coordinate the members of the held group.
    pinned: Option<&'static str>,
    /// What a takeover or a move has added to the first sessions of the members.
    session_grace_ms: u64,
}

/// One group.
#[derive(Default)]
pub(super) struct Lock {
    pub(super) is_held: Arc<RwLock<bool>>,
    /// Wakes its [`Mirror`].
    pub(super) wake: Notify,
    /// Ends the forwarded requests that wait for a rebalance in Kafka.
    pub(super) interrupt: Notify,
    /// Its [`Mirror`] drops these after its next round.
    pub(super) flushes: Mutex<Vec<mpsc::Sender<()>>>,
    /// The held group is to be given back once it has merged.
    pub(super) is_released: AtomicBool,
    /// The release waits neither for a merge nor for the members.
    pub(super) is_forced: AtomicBool,
    /// The releases whose placeholder waits in Kafka for the members. A group can be taken and released again meanwhile.
    pub(super) waiting_releases: AtomicUsize,
    /// Locked before the engine.
    pub(super) passage: Mutex<Passage>,
    /// Locked before the engine too.
    pub(super) kafka_offsets: Mutex<KafkaOffsets>,
    notes: Mutex<Notes>,
}

impl Lock {
    /// Returns whether the group has members here, is about to, or has a suspension, which Kafka would not keep.
    pub(super) fn is_in_use(&self, shard: &Shard<impl Host>, group: &str) -> bool {
        self.expects_join(shard.now())
            || shard
                .read(|node| node.groups().has_members(group) || node.groups().brakes(group).suspends_any())
    }

    /// Returns whether the group is given back, and its placeholder waits in Kafka for the members.
    pub(super) fn awaits_members(&self) -> bool {
        self.waiting_releases.load(Ordering::Relaxed) > 0
    }

    /// Waits for the next round of the held group's mirror.
    pub(super) async fn await_mirror(&self, shard: &Shard<impl Host>) {
        let (flushing, mut flushed) = mpsc::channel(1);
        lock(&self.flushes).push(flushing);
        self.wake.notify_one();
        shard.runtime.within(MIRROR_WAIT_MAX, flushed.recv()).await;
    }

    pub(super) fn expects_join(&self, now: Instant) -> bool {
        lock(&self.notes)
            .join_expected_until
            .is_some_and(|until| now < until)
    }

    pub(super) fn pinned(&self) -> Option<&'static str> {
        lock(&self.notes).pinned
    }

    pub(super) fn pin(&self, why: Option<&'static str>) {
        lock(&self.notes).pinned = why;
    }

    /// Returns the refusal of the last takeover, if it is younger than `age`.
    pub(super) fn refusal(&self, now: Instant, age: Duration) -> Option<Refused> {
        let (refused, at) = lock(&self.notes).refusal.clone()?;
        (now < at + age).then_some(refused)
    }

    /// Notes the result of a takeover.
    pub(super) fn note_takeover(&self, now: Instant, group: &str, taken: &Result<(), Refused>) {
        let mut notes = lock(&self.notes);
        notes.join_expected_until = taken.is_ok().then(|| now + JOIN_TIME);
        notes.refusal = taken.clone().err().map(|refused| (refused, now));
        notes
            .logged_at
            .take_if(|at| taken.is_ok() || now >= *at + LOG_INTERVAL);
        if let (Err(refused), None) = (taken, notes.logged_at) {
            tracing::warn!(group, "{refused}");
            notes.logged_at = Some(now);
        }
    }
}

/// Keeps a group held, or not held.
pub struct Entered {
    pub(super) lock: Arc<Lock>,
    guard: OwnedRwLockReadGuard<bool>,
}

impl Entered {
    /// Returns whether the group's offsets are the shard's.
    pub fn is_held(&self) -> bool {
        *self.guard
    }

    /// Waits for the next round of a held group's mirror, after which the placeholder subscribes to what the members do.
    pub async fn await_mirror(&self, shard: &Shard<impl Host>) {
        if self.is_held() {
            self.lock.await_mirror(shard).await;
        }
    }

    /// Keeps a held group held while it has members. `why` says why Kafka could not coordinate them.
    pub fn pin(&self, why: &'static str) {
        self.lock.pin(Some(why));
    }
}

/// The locks of a shard's groups.
pub struct Locks {
    pub(super) cluster: Arc<Cluster>,
    pub(super) forwarding: Arc<Cluster>,
    groups: Mutex<BTreeMap<String, Arc<Lock>>>,
    static_joins: StaticJoins,
}

impl Locks {
    pub(super) fn new(cluster: &Cluster) -> Self {
        Self {
            cluster: cluster.separate(REQUESTS_MAX),
            forwarding: cluster.separate(FORWARDS_MAX),
            groups: Mutex::default(),
            static_joins: StaticJoins::default(),
        }
    }

    /// Notes the JoinGroup of a static member. Call it when the request arrives.
    pub fn note_static_join(&self, group: &str, instance: &str) -> StaticJoin {
        self.static_joins.arrive(group, instance)
    }

    pub(super) fn of(&self, group: &str) -> Arc<Lock> {
        Arc::clone(lock(&self.groups).entry(group.to_owned()).or_default())
    }

    /// Returns `None` during a takeover or a release.
    pub fn try_enter(&self, group: &str) -> Option<Entered> {
        let lock = self.of(group);
        let guard = Arc::clone(&lock.is_held).try_read_owned().ok()?;
        Some(Entered { lock, guard })
    }

    /// Has a group's mirror look at it now.
    pub fn wake(&self, group: &str) {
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
        lock(&self.groups).retain(|_, group| Arc::strong_count(group) > 1 || self.is_waiting(group));
    }

    /// Counts the groups that are held, and those whose members wait for a takeover that was refused.
    pub fn counts(&self) -> (usize, usize) {
        let groups = lock(&self.groups);
        let held = groups
            .values()
            .filter(|group| group.is_held.try_read().is_ok_and(|is_held| *is_held));
        (
            held.count(),
            groups.values().filter(|group| self.is_waiting(group)).count(),
        )
    }

    /// Forgets a group that has left the shard, and whose tasks have ended.
    pub(super) fn forget(&self, group: &str) {
        lock(&self.groups).remove(group);
    }

    pub(super) fn is_held(&self, group: &str) -> bool {
        lock(&self.groups)
            .get(group)
            .is_some_and(|one| one.is_held.try_read().is_ok_and(|is_held| *is_held))
    }

    /// Returns whether a group is neither joining in Kafka, nor being taken or given back.
    pub(super) fn is_calm(&self, group: &str) -> bool {
        let entry = self.of(group);
        let passage = lock(&entry.passage);
        let is_released = entry.is_released.load(Ordering::Relaxed) || entry.awaits_members();
        entry.is_held.try_read().is_ok() && !is_released && !passage.is_draining && !passage.is_joining()
    }

    /// Counts the groups that are passed through.
    pub fn passed_count(&self) -> usize {
        let groups = Vec::from_iter(lock(&self.groups).values().cloned());
        groups.iter().filter(|group| lock(&group.passage).is_open).count()
    }

    fn is_waiting(&self, group: &Lock) -> bool {
        group.refusal(self.cluster.runtime.now(), WAIT_MAX).is_some()
    }
}

/// Waits for a takeover or a release to end, and for the release of a group whose last member has left.
pub async fn enter(shard: &Shard<impl Host>, group: &str) -> Result<Entered, ErrorCode> {
    let lock = shard.locks.of(group);
    let settled = async {
        loop {
            let guard = Arc::clone(&lock.is_held).read_owned().await;
            if !*guard || lock.is_in_use(shard, group) {
                return guard;
            }
            drop(guard);
            lock.wake.notify_one();
            shard.runtime.wait(Duration::from_millis(20)).await;
        }
    };
    let guard = shard.runtime.within(WAIT_MAX, settled).await;
    let guard = guard.ok_or(ErrorCode::CoordinatorLoadInProgress)?;
    Ok(Entered { lock, guard })
}

/// What a join needs before the coordinator sees it.
pub struct Admission {
    /// The group to hold.
    pub group: String,
    /// The topics that the member subscribes to by name.
    pub topics: Vec<String>,
    /// The pattern that it subscribes to.
    pub pattern: Option<String>,
    /// Whether it has no member id yet.
    pub is_new_member: bool,
}

impl Admission {
    /// Admits the member to a held group at once. Returns `None` if Kafka must be asked.
    pub fn try_admit(&self, shard: &Shard<impl Host>) -> Option<Entered> {
        let entered = shard.locks.try_enter(&self.group).filter(Entered::is_held);
        entered.filter(|_| {
            self.pattern.is_none()
                && topics::unwatched(shard, &self.topics).is_empty()
                && self.logs_to_refresh(shard).is_empty()
                && self.topic_beyond_limit(shard).is_none()
        })
    }

    fn is_rate_limited(&self, shard: &Shard<impl Host>) -> bool {
        shard.read(|node| node.groups().brakes(&self.group).limits_any())
    }

    /// Returns a topic of the member that another node serves, where the group's rate limit would not apply.
    fn topic_beyond_limit(&self, shard: &Shard<impl Host>) -> Option<&String> {
        let is_elsewhere = |name: &&String| {
            !shard.locate(Item::Topic(name)).is_served()
                && shard.read(|node| node.topic_by_name(name).is_some())
        };
        self.is_rate_limited(shard)
            .then(|| self.topics.iter().find(is_elsewhere))?
    }

    /// Returns the logs whose bounds a group's first member waits for: those of its topics that nobody reads. Their
    /// bounds may be old, and the planner would take a backlog for records that have just arrived.
    fn logs_to_refresh(&self, shard: &Shard<impl Host>) -> Vec<LogId> {
        let logs = shard.read(|node| {
            let is_first = !node.groups().has_members(&self.group);
            let names = BTreeSet::from_iter(self.topics.iter().filter(|_| is_first));
            let topics = names.into_iter().filter_map(|name| node.topic_by_name(name));
            Vec::from_iter(topics.flat_map(|topic| &topic.logs).copied())
        });
        shard.logs.unread(logs)
    }

    /// Adopts the member's topics and takes its group over. The error is for the member.
    pub async fn admit(&self, shard: &Shard<impl Host>) -> Result<Entered, Refused> {
        self.adopt_topics(shard).await?;
        take_over(shard, &self.group).await
    }

    /// Adopts the member's topics, and passes its group through unless it is held or has a split to continue.
    pub async fn enter(&self, shard: &Shard<impl Host>) -> Result<Entered, Refused> {
        self.adopt_topics(shard).await?;
        let entered = enter(shard, &self.group).await;
        let entered = entered.map_err(|_| retriable("the group is moving to or from Kafka".to_owned()))?;
        if entered.is_held() {
            return Ok(entered);
        }
        let opened = passage::open(shard, &self.group, &entered.lock).await;
        entered
            .lock
            .note_takeover(shard.now(), &self.group, &opened.clone().map(drop));
        if matches!(opened, Ok(true)) {
            return Ok(entered);
        }
        drop(entered);
        if let Err(refused) = opened {
            shard.runtime.wait(REFUSAL_TIME).await;
            return Err(refused);
        }
        take_over(shard, &self.group).await
    }

    async fn adopt_topics(&self, shard: &Shard<impl Host>) -> Result<(), Refused> {
        let bytes_max = shard.read(|node| node.groups().settings().group_id_bytes_max);
        if self.group.len() > bytes_max {
            let text = format!("a group id must not have more than {bytes_max} bytes");
            return Err(Refused::new(ErrorCode::InvalidGroupId, text));
        }
        if self.group.is_empty() || self.group.starts_with(RESERVED_PREFIX) {
            let text = format!("a group id must not be empty or begin with {RESERVED_PREFIX}");
            return Err(Refused::new(ErrorCode::InvalidGroupId, text));
        }
        super::spread::admit_early(shard, &self.group, &self.topics).await?;
        group_settings::before_join(shard, &self.group).await;
        let failed = |failure| retriable(format!("the topics cannot be looked up: {failure}"));
        let unwatched = topics::unwatched(shard, &self.topics);
        topics::adopt(shard, &unwatched).await.map_err(failed)?;
        let matched = topics::adopt_matching(shard, self.pattern.as_slice()).await;
        matched.map_err(failed)?;
        super::spread::admit(shard, &self.group, &self.topics, self.is_rate_limited(shard)).await?;
        if let Some(topic) = self.topic_beyond_limit(shard) {
            return Err(retriable(format!(
                "the group has a rate limit, and topic {topic:?} is on its way to its node"
            )));
        }
        let logs = self.logs_to_refresh(shard);
        if !logs.is_empty() {
            shard
                .runtime
                .within(REFRESH_TIME, shard.logs.refresh(&logs))
                .await;
        }
        Ok(())
    }

    /// Notes that the coordinator has handled the join.
    pub fn joined(&self, shard: &Shard<impl Host>, entered: &Entered, caller: &Caller) {
        let has_members = shard.read(|node| node.groups().has_members(&self.group));
        lock(&entered.lock.notes).join_expected_until = (!has_members).then(|| shard.now() + JOIN_TIME);
        super::release::return_after_join(shard, &self.group, &entered.lock);
        // If this join completes a release, the member's SyncGroup then goes to Kafka, and it joins there at once.
        entered.lock.wake.notify_one();
        let grace_ms = lock(&entered.lock.notes).session_grace_ms;
        if self.is_new_member && grace_ms > 0 {
            shard.host.with(|core| {
                core.group(|groups, _, now| {
                    groups.end_session_grace(now, &self.group, caller, grace_ms);
                    Effects::default()
                })
            });
        }
    }
}

/// Returns the topics of which a leader's assignments name a partition that the state lacks: the leader's Metadata may be
/// from another node. They must be adopted before its SyncGroup is handled, or such a partition would count as free.
pub fn unknown_in<'a>(shard: &Shard<impl Host>, assignments: impl Iterator<Item = &'a Bytes>) -> Vec<String> {
    let mut highest = BTreeMap::<String, i32>::new();
    for (name, partitions) in assignments.filter_map(decode_assignment).flatten() {
        let found = highest.entry(name).or_insert(-1);
        *found = partitions.into_iter().fold(*found, i32::max);
    }
    if !highest.is_empty() {
        shard.read(|node| {
            highest.retain(|name, index| *index >= node.topic_by_name(name).map_or(0, Topic::partitions));
        });
    }
    highest.into_keys().collect()
}

pub(super) fn retriable(why: String) -> Refused {
    Refused::new(ErrorCode::CoordinatorLoadInProgress, why)
}

/// Takes a group over unless it is held. The error says why it cannot be locked in Kafka now.
pub async fn take_over(shard: &Shard<impl Host>, group: &str) -> Result<Entered, Refused> {
    let taken = await_takeover(shard, group).await;
    taken.unwrap_or_else(|| Err(retriable("the group is being taken over from Kafka".to_owned())))
}

/// Does [`take_over`]. Returns `None` if the takeover has not ended in time.
pub(super) async fn await_takeover(
    shard: &Shard<impl Host>,
    group: &str,
) -> Option<Result<Entered, Refused>> {
    let (lock, (reply, replied)) = (shard.locks.of(group), oneshot::channel());
    let time = if crate::lock(&lock.passage).is_open {
        PASSED_WAIT_MAX
    } else {
        WAIT_MAX
    };
    Mirror::new(shard, group, &lock).spawn_taking(reply);
    let taken = shard.runtime.within(time, replied).await?.ok()?;
    Some(taken.map(|guard| Entered { lock, guard }))
}

/// Locks the groups again that the former owner held. It is unknown how long those locks still last, so this waits
/// until each is confirmed, its members are removed, or it turns out to be passed through or given back.
pub(super) async fn resume(shard: &Shard<impl Host>, concerns: impl Fn(&str) -> bool, grace_ms: u64) {
    let held = shard.read(|node| {
        let all = node.groups().groups().iter().filter(|(id, _)| concerns(id));
        let held = all.filter(|(id, group)| node.groups().has_members(id) || !group.cursors.is_empty());
        Vec::from_iter(held.map(|(id, _)| id.clone()))
    });
    group_settings::after_recovery(shard, &held).await;
    let (checking, mut checked) = mpsc::channel(1);
    for group in held {
        let lock = shard.locks.of(&group);
        *lock.is_held.write().await = true;
        crate::lock(&lock.notes).session_grace_ms = grace_ms;
        if grace_ms > 0 {
            super::session_grace::limit(shard, &group, grace_ms);
        }
        shard.spawn_for(
            &group,
            Mirror::new(shard, &group, &lock).run(State::Unconfirmed(Some(checking.clone()))),
        );
    }
    drop(checking);
    checked.recv().await;
}
