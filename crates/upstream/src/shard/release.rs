//! Gives a held group back to Kafka while its members run, or while no node does.
//!
//! A group whose mode is `off` merges its slices. Splits that no member reads end only if that repeats nothing. Its
//! members then revoke their partitions and commit, and are removed.
//! They join again through the node once Kafka has the offsets. A *forced* release removes them at once, and forgets the
//! splits when Kafka has their lowest offsets.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use anabranch_client::{Address, Config};
use anabranch_core::Refused;
use anabranch_core::cursor::Cursor;
use anabranch_core::group::history::EventKind;
use anabranch_core::ids::{Lsn, Offset};
use anabranch_core::node::{Node, Options};
use anabranch_engine::Recovery;

use super::group_lock::Lock;
use super::mirror::Mirror;
use super::offsets::drop_cursors;
use super::spread::journal_of;
use super::{Host, RESERVED_PREFIX, Settings, Shard, group_lock, replay};
use crate::cluster::Cluster;
use crate::description::{self, Description, is_unsupported, parse_placeholder};
use crate::journal::{Follower, StateTopic};
use crate::kafka::Mutant;
use crate::slice_commits::SliceCommit;
use crate::{lock, placeholder};

/// Why a group with members of the consumer protocol stays held in front of an older Kafka.
pub const NO_CONSUMER_PROTOCOL: &str = "its members use the consumer protocol (KIP-848), which Kafka lacks";

/// How long the placeholder waits for released members. They hear of their removal within a heartbeat interval, 3 s by default.
const REJOIN_TIME: Duration = Duration::from_millis(3_500);

/// Has the members of a held group revoke if it is released and has merged, and otherwise not. Returns whether all
/// of them are revoking.
pub(super) fn update_returning(shard: &Shard<impl Host>, group: &str, entry: &Lock) -> bool {
    shard.host.with(|core| {
        let is_released = entry.is_released.load(Ordering::Relaxed);
        if is_released && !entry.is_forced.load(Ordering::Relaxed) {
            core.group(|groups, topics, now| groups.release_dropped(now, topics, group));
        }
        let is_due = is_released && !core.node().groups().has_own_state(group);
        core.group(|groups, topics, now| groups.set_returning(now, topics, group, is_due));
        is_due && core.node().groups().slow_to_revoke(group).next().is_none()
    })
}

/// Starts the return if a join has just ended the last split. The member is then not assigned the merged partition, which it
/// would revoke only at its next heartbeat. One with older partitions too must first commit what it has fetched of those.
pub(super) fn return_after_join(shard: &Shard<impl Host>, group: &str, entry: &Lock) {
    let are_all_new = |node: &Node| {
        let consumer = node
            .groups()
            .groups()
            .get(group)
            .and_then(|group| group.consumer());
        consumer
            .into_iter()
            .flat_map(|one| one.members.values())
            .all(|state| {
                let mut topics = state.current.assigned.values();
                topics.all(|held| held.values().all(|since| *since == state.current.epoch))
            })
    };
    if entry.is_released.load(Ordering::Relaxed) && shard.read(are_all_new) {
        update_returning(shard, group, entry);
    }
}

/// Forces the release of a group whose mode is `off`. Returns the entry that the response must wait for.
///
/// # Errors
/// A sentence: the group cannot be given back while it has members, or is moving.
pub async fn force(shard: &Shard<impl Host>, group: &str) -> Result<Lsn, String> {
    let entered = group_lock::enter(shard, group).await;
    let entered = entered.map_err(|_| format!("group {group:?} is moving to or from Kafka; retry"))?;
    if !entered.is_held() {
        // Kafka has its offsets. Members that return to the node would continue a split that is left.
        let has_split = shard.read(|node| node.groups().has_own_state(group));
        return Ok(drop_cursors(shard, group, |_, _, _| has_split));
    }
    if let Some(why) = shard.read(|node| why_held(node, group, entered.lock.pinned())) {
        return Err(format!(
            "group {group:?} stays held until all its members have stopped: {why}"
        ));
    }
    let text = "an operator forces the release; records beyond the slowest slice are delivered again";
    tracing::warn!(group, "{text}");
    shard.note(group, EventKind::Release, text);
    entered.lock.is_forced.store(true, Ordering::Relaxed);
    entered.lock.wake.notify_one();
    Ok(Lsn(0))
}

/// Returns why a held group cannot be given back while it has members.
fn why_held(node: &Node, group: &str, pinned: Option<&'static str>) -> Option<&'static str> {
    let groups = node.groups();
    let found = groups.groups().get(group);
    let is_opaque = groups.has_members(group) && found.is_some_and(|state| state.consumer().is_none());
    pinned.or(is_opaque.then_some("only its clients know its assignor"))
}

impl<H: Host> Mirror<H> {
    /// Starts or stops a release. Returns whether the members are revoking their partitions.
    pub(super) async fn review_release(&self) -> bool {
        let (mut is_released, is_modern) = self.shard.read(|node| {
            let (groups, id) = (node.groups(), &self.group);
            let consumer = groups.groups().get(id).and_then(|group| group.consumer());
            let is_modern =
                consumer.is_some_and(|one| one.members.values().any(|state| !state.member.is_classic()));
            let is_off = groups.is_released(&node.partitions(), id);
            // Under the engine's lock, so that it cannot undo a request that has turned the mode off meanwhile.
            self.lock.is_forced.fetch_and(is_off, Ordering::Relaxed);
            (consumer.is_some() && is_off, is_modern)
        });
        is_released &= self.shard.host.passes_group(&self.group) && self.lock.pinned().is_none();
        if is_released && !self.lock.is_released.load(Ordering::Relaxed) {
            // An operator's request may just have taken the group.
            is_released = !self.lock.expects_join(self.shard.now());
            if is_released
                && is_modern
                && let Err(failure) = Description::of_consumers(&self.shard.locks.cluster, &self.group).await
            {
                self.lock
                    .pin(is_unsupported(&failure).then_some(NO_CONSUMER_PROTOCOL));
                is_released = false;
            }
        }
        self.set_released(is_released)
    }

    /// Returns whether the members are revoking their partitions.
    pub(super) fn set_released(&self, is_released: bool) -> bool {
        self.lock.is_released.store(is_released, Ordering::Relaxed);
        update_returning(&self.shard, &self.group, &self.lock)
    }

    /// Counts the members of the group if all are classic ones; otherwise returns 0.
    pub(super) fn classic_members(&self) -> usize {
        self.shard.read(|node| {
            let consumer = node
                .groups()
                .groups()
                .get(&self.group)
                .and_then(|group| group.consumer());
            let classic = consumer.filter(|one| one.members.values().all(|state| state.member.is_classic()));
            classic.map_or(0, |one| one.members.len())
        })
    }

    /// Waits until so many members have joined beside the placeholder. Their rebalance completes when it leaves, whereas
    /// that of an empty group takes twice Kafka's `group.initial.rebalance.delay.ms`.
    pub(super) async fn await_members(&self, count: usize) {
        let joined = async {
            while Description::of(&self.shard.locks.cluster, &self.group)
                .await
                .is_ok_and(|found| found.members.len() <= count)
            {
                self.shard.runtime.wait(REJOIN_TIME / 32).await;
            }
        };
        self.shard.runtime.within(REJOIN_TIME, joined).await;
    }

    /// Returns whether the group is returning, and its members have revoked all partitions or are not waited for.
    pub(super) fn is_vacated(&self) -> bool {
        let (id, is_broken) = (&self.group, self.shard.runtime.breaks(Mutant::ReleasedUnrevoked));
        self.lock.is_released.load(Ordering::Relaxed)
            && (self.lock.is_forced.load(Ordering::Relaxed)
                || self.shard.read(|node| {
                    (is_broken || node.groups().has_revoked_all(id)) && !node.groups().has_own_state(id)
                }))
    }

    /// Ends the splits whose slices are level, so that the group's next members stay with Kafka.
    pub(super) fn end_level_splits(&self) {
        self.shard
            .host
            .with(|core| core.group(|groups, topics, now| groups.end_level_splits(now, topics, &self.group)));
    }

    /// Drops the cursors of a group that is given back. A forced release ends its splits too.
    pub(super) fn drop_returned_cursors(&self) -> Lsn {
        if self.lock.is_forced.swap(false, Ordering::Relaxed) {
            drop_cursors(&self.shard, &self.group, |_, _, _| true)
        } else {
            self.drop_unsplit_cursors()
        }
    }
}

/// Who coordinates a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    /// `free`, `passed`, `taking`, `held`, `merging` or `returning`.
    pub state: &'static str,
    /// The members of a passed group that do not connect through this shard.
    pub direct_members: usize,
    /// Why a passed or suspended group cannot be taken, why a held one cannot be given back while it has members, or what a returning
    /// one waits for.
    pub obstacle: Option<String>,
    /// The number of split partitions.
    pub split_partitions: usize,
    /// About so many committed records are delivered again if the group resumes in Kafka now.
    pub repeated_records: u64,
    /// So many of those are in topics that its members have dropped. Only a forced release ends those splits.
    pub dropped_records: u64,
}

/// Returns the estimate of repeated records for each split partition of a group.
fn repeats<'a>(node: &'a Node, group: &'a str) -> impl Iterator<Item = u64> {
    let groups = node.groups();
    let cursors = groups
        .groups()
        .get(group)
        .into_iter()
        .flat_map(|state| &state.cursors);
    let split = cursors.filter(|(_, cursor)| matches!(cursor, Cursor::Divided(_)));
    split.map(move |(key, _)| groups.repeated_by_kafka(group, *key))
}

/// Returns who coordinates a group. One that the shard does not know is `free`.
pub fn status(shard: &Shard<impl Host>, group: &str) -> Status {
    let entry = shard.locks.of(group);
    let (is_held, passage) = (
        entry.is_held.try_read().map(|is_held| *is_held).ok(),
        lock(&entry.passage),
    );
    let pinned = entry.pinned();
    let refusal = entry.refusal(shard.now(), group_lock::WAIT_MAX);
    shard.read(|node| {
        let groups = node.groups();
        let stays = why_held(node, group, pinned);
        let slow = Vec::from_iter(groups.slow_to_revoke(group));
        let slow = (!slow.is_empty()).then(|| format!("members are slow to revoke: {}", slow.join(", ")));
        let is_suspended = groups.brakes(group).suspends_any();
        let refusal = refusal.as_ref().filter(|_| is_suspended).map(Refused::message);
        let (state, obstacle) = match is_held {
            Some(false) if entry.awaits_members() => ("returning", None),
            Some(false) if passage.is_open && !passage.is_draining => ("passed", groups.obstacle(group)),
            _ if passage.is_open => ("taking", None),
            Some(false) => ("free", refusal),
            None if is_suspended => ("taking", refusal),
            _ if !groups.is_released(&node.partitions(), group) => ("held", stays),
            _ if groups.has_own_state(group) && !entry.is_forced.load(Ordering::Relaxed) => ("merging", None),
            _ if stays.is_some() => ("held", stays),
            _ => ("returning", slow.as_deref()),
        };
        let dropped = groups
            .dropped_with_own_state(&node.partitions(), group)
            .into_iter();
        Status {
            state,
            direct_members: passage.direct_members,
            obstacle: obstacle.map(str::to_owned),
            split_partitions: repeats(node, group).count(),
            repeated_records: repeats(node, group).fold(0, u64::saturating_add),
            dropped_records: dropped
                .map(|key| groups.repeated_by_kafka(group, key))
                .fold(0, u64::saturating_add),
        }
    })
}

/// Committed records of one partition that a group gets again in Kafka.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Repeat {
    /// The topic's name.
    pub topic: String,
    /// The partition.
    pub partition: i32,
    /// The offset at which the group resumes.
    pub from: Offset,
    /// The group has committed no record from this offset on.
    pub upto: Offset,
    /// About so many records in between were committed.
    pub records: u64,
}

/// The result of [`unlock_group`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unlocked {
    /// The name of the placeholder that was removed; `None` if the group had none.
    pub placeholder: Option<String>,
    /// What is delivered again, or why the state topic cannot tell.
    pub repeats: Result<Vec<Repeat>, String>,
    /// The group's offsets in Kafka that are slice offsets.
    pub slice_commits: Vec<SliceCommit>,
    /// Whether the group has a suspension or a rate limit, which Kafka does not keep up.
    pub has_brakes: bool,
    /// Where the keys resume that are not suspended, by topic and partition. It has only partitions with suspended keys.
    pub other_keys_from: BTreeMap<(String, i32), Offset>,
}

/// Removes a group's placeholder from Kafka while no node of its deployment runs.
///
/// # Errors
/// A sentence: Kafka fails, does not know the group, or a node is running.
pub async fn unlock_group(bootstrap: &[Address], config: Config, group: &str) -> Result<Unlocked, String> {
    if bootstrap.is_empty() {
        return Err("no Kafka cluster is named".to_owned());
    }
    let cluster = &Cluster::new(bootstrap, config, 4);
    let failed = |failure| format!("cannot release group {group:?} in Kafka: {failure}");
    let found = Description::of(cluster, group).await.map_err(failed)?;
    let offsets = placeholder::committed(cluster, group, None, false)
        .await
        .map_err(failed)?;
    if found.protocol.is_none() && found.members.is_empty() && offsets.is_empty() {
        return Err(format!("Kafka has no group {group:?}"));
    }
    let slice_commits = SliceCommit::among(group, &offsets);
    let lock = found
        .placeholder()
        .and_then(|(name, member)| Some((parse_placeholder(name)?, member)));
    let mut metadata = offsets
        .values()
        .flat_map(|all| all.values())
        .map(|one| one.metadata.as_str());
    let Some((deployment, index)) = lock
        .map(|(shard, _)| shard)
        .or(metadata.find_map(super::split_mark::writer))
    else {
        return Ok(Unlocked {
            placeholder: None,
            repeats: Ok(Vec::new()),
            slice_commits,
            has_brakes: false,
            other_keys_from: BTreeMap::new(),
        });
    };
    if let Some((_, member)) = lock {
        require_no_node(
            cluster,
            deployment,
            "name that node with --bootstrap, and no record is repeated",
        )
        .await?;
        description::remove(cluster, group, &[member])
            .await
            .map_err(failed)?;
    }
    let state = stored_state(cluster, deployment, index, group).await;
    let brakes = state.as_ref().map(|state| state.node().groups().brakes(group));
    let has_brakes = brakes.is_ok_and(|brakes| brakes.suspends_any() || brakes.limits_any());
    let other_keys_from = state.as_ref().map(|state| other_keys_from(state.node(), group));
    let other_keys_from = other_keys_from.unwrap_or_default();
    let repeats = state.map(|state| {
        let (node, groups) = (state.node(), state.node().groups());
        let keys = groups
            .groups()
            .get(group)
            .into_iter()
            .flat_map(|state| state.cursors.keys());
        Vec::from_iter(keys.filter_map(|&key @ (topic, partition)| {
            let topic = node.topic_by_id(topic)?.name.clone();
            let from = offsets
                .get(&topic)
                .and_then(|all| all.get(&partition))
                .map_or(0, |one| one.offset.max(0));
            let (records, upto) = groups.repeated_from(group, key, from);
            (records > 0).then_some(Repeat {
                topic,
                partition,
                from,
                upto,
                records,
            })
        }))
    });
    Ok(Unlocked {
        placeholder: lock.and_then(|(_, member)| member.instance.clone()),
        repeats,
        slice_commits,
        has_brakes,
        other_keys_from,
    })
}

fn other_keys_from(node: &Node, group: &str) -> BTreeMap<(String, i32), Offset> {
    let groups = node.groups();
    let found = groups.groups().get(group).into_iter();
    let keys = found.flat_map(|state| state.cursors.keys());
    BTreeMap::from_iter(keys.filter_map(|&key @ (topic, partition)| {
        let offset = groups.lowest_beside_suspended_keys(group, key)?;
        Some(((node.topic_by_id(topic)?.name.clone(), partition), offset))
    }))
}

/// Fails with this remedy if a node of a deployment runs.
pub(super) async fn require_no_node(cluster: &Cluster, deployment: &str, remedy: &str) -> Result<(), String> {
    let nodes = format!("{RESERVED_PREFIX}{deployment}.nodes");
    // Kafka lists a node that has died until its session ends.
    let deadline = cluster.runtime.now() + 2 * crate::nodes::SESSION;
    let unknown =
        |failure| format!("cannot see whether nodes are running, from the group {nodes}: {failure}");
    while !Description::of(cluster, &nodes)
        .await
        .map_err(unknown)?
        .members
        .is_empty()
    {
        if cluster.runtime.now() >= deadline {
            return Err(format!(
                "a node of the deployment {deployment:?} is running; {remedy}"
            ));
        }
        cluster.runtime.wait(crate::nodes::SESSION / 12).await;
    }
    Ok(())
}

/// Replays the journal of the fixed shard `index`, or the one that the directory gives a group.
pub(super) async fn stored_state(
    cluster: &Arc<Cluster>,
    deployment: &str,
    index: u16,
    group: &str,
) -> Result<Recovery, String> {
    let settings = Settings {
        cluster: Arc::clone(cluster),
        deployment: deployment.to_owned(),
        state_topic: format!("{RESERVED_PREFIX}{deployment}.state"),
        node_id: -1,
        index,
        shards: index.saturating_add(1),
        snapshot_after_bytes: 0,
    };
    let unreadable = |error| format!("cannot read the topic {}: {error}", settings.state_topic);
    let topic = StateTopic::find(cluster, &settings.state_topic, settings.shards)
        .await
        .map_err(unreadable)?;
    let topic = topic.ok_or_else(|| format!("the topic {} does not exist", settings.state_topic))?;
    let opened = Follower::open(Arc::clone(cluster), topic, index).await;
    let journal = match opened.map(|journal| journal.contents().clone()) {
        Ok(journal) if !journal.is_retired => journal,
        Ok(_) => journal_of(&settings, group).await.map_err(|error| {
            format!(
                "cannot read the topic {}: {error}",
                crate::directory::topic_name(deployment)
            )
        })?,
        // A retired journal gets no snapshots, so it expires.
        Err(error) => journal_of(&settings, group)
            .await
            .map_err(|_| unreadable(error))?,
    };
    replay(&settings, Options::default(), &journal)
}
