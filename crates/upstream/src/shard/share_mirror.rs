//! The task of one share group: it keeps a placeholder under the group's id in Kafka, and commits the start offsets there.
//!
//! Each commit has the metadata `anabranch-share:NAME:SHARD:OFFSET`. When the placeholder joins, the metadata decides:
//!
//! | Kafka's offset is of | the group exists here | it does not |
//! |---|---|---|
//! | this shard | it is replaced | the state was lost: the group continues there |
//! | a share group of another shard | the lock had lapsed: the group continues there | the group continues there |
//! | a consumer or a tool | the same | the id is a consumer group's, and is rejected |

use std::sync::Arc;
use std::time::Duration;

use anabranch_core::Refused;
use anabranch_core::config::inherited::GroupType;
use anabranch_core::group::{FetchedOffset, InheritedOffsets};
use anabranch_core::ids::{Lsn, Offset, TopicId};
use anabranch_core::node::Node;
use anabranch_core::share::ShareFault;
use anabranch_wire::ErrorCode;
use anabranch_wire::msg::DeleteGroupsRequest;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

use super::share_locks::{Errand, Status};
use super::{Host, Shard, group_settings, topics};
use crate::Failure;
use crate::cluster::{TIMEOUT, Target};
use crate::placeholder::{self, LeaderEpochs, Occupants, Offsets, Placeholder, SESSION};

const MARK: &str = "anabranch-share:";

/// Kafka reports this committed offset as none. Unlike OffsetDelete, the commit works while the placeholder is subscribed.
const NO_OFFSET: Offset = -1;

const MIRROR_INTERVAL: Duration = Duration::from_secs(1);
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(3);

/// Records are delivered for so long after a heartbeat, which ends before Kafka lets others in.
const HELD_FOR: Duration = SESSION.saturating_sub(Duration::from_secs(15));

pub(super) fn refusal(failure: &Failure) -> Refused {
    let code = match failure {
        Failure::Rejected(
            code @ (ErrorCode::GroupAuthorizationFailed
            | ErrorCode::TopicAuthorizationFailed
            | ErrorCode::InvalidGroupId),
        ) => *code,
        _ => ErrorCode::CoordinatorLoadInProgress,
    };
    Refused::new(
        code,
        format!("the node's account cannot keep the share group in Kafka: {failure}"),
    )
}

/// Why a group is not locked.
enum Obstacle {
    Request(Failure),
    /// The text says who has the id in Kafka.
    Taken(String),
    Local(Refused),
}

impl From<Failure> for Obstacle {
    fn from(failure: Failure) -> Self {
        match failure {
            Failure::Rejected(ErrorCode::InconsistentGroupProtocol | ErrorCode::GroupIdNotFound) => {
                Self::Taken("it is a share group of Kafka's own, or a group of another type".to_owned())
            }
            other => Self::Request(other),
        }
    }
}

fn each(offsets: &InheritedOffsets) -> impl Iterator<Item = (&String, &FetchedOffset)> {
    let all = offsets
        .iter()
        .flat_map(|(topic, all)| all.values().map(move |one| (topic, one)));
    all.filter(|(_, one)| one.offset >= 0)
}

pub(super) struct ShareMirror<H> {
    shard: Shard<H>,
    group: String,
    placeholder: Placeholder,
    status: watch::Sender<Status>,
    /// When the last heartbeat that Kafka accepted was sent; `None` if the placeholder must join.
    confirmed_at: Option<Instant>,
    /// The offsets that Kafka may have. Those that are in doubt have no metadata here.
    mirrored: Offsets,
    warned_at: Option<Instant>,
}

impl<H: Host> ShareMirror<H> {
    pub(super) fn new(shard: &Shard<H>, group: &str, status: watch::Sender<Status>) -> Self {
        // Under the name for consumer groups it would replace the placeholder of one, and let forwarded joins in.
        let name = format!("{}-share", shard.settings.placeholder_name());
        Self {
            placeholder: Placeholder::new(Arc::clone(&shard.locks.cluster), group, &name),
            shard: shard.clone(),
            group: group.to_owned(),
            status,
            confirmed_at: None,
            mirrored: Offsets::new(),
            warned_at: None,
        }
    }

    /// Runs until the group is deleted, or cannot be created.
    pub(super) async fn run(mut self, mut inbox: mpsc::Receiver<Errand>) {
        let mut errand = None;
        loop {
            let result = self.round().await;
            self.report(result.as_ref().err());
            match errand {
                Some(Errand::Delete(reply)) if !reply.is_closed() => {
                    let deleted = self.delete(result).await;
                    if !self.exists() {
                        self.shard.share_locks.remove(&self.group);
                        return drop(reply.send(deleted));
                    }
                    drop(reply.send(deleted));
                }
                Some(Errand::Flush(flushed)) => drop(flushed),
                _ => {}
            }
            if !self.exists() {
                let _ = self.placeholder.leave().await;
                return self.shard.share_locks.remove(&self.group);
            }
            errand = self
                .shard
                .runtime
                .within(MIRROR_INTERVAL, inbox.recv())
                .await
                .flatten();
        }
    }

    fn exists(&self) -> bool {
        self.shard
            .read(|node| node.shares().groups().contains_key(&self.group))
    }

    fn mark(&self, offset: Offset) -> String {
        format!(
            "{MARK}{}:{}:{offset}",
            self.shard.settings.deployment, self.shard.settings.index
        )
    }

    async fn round(&mut self) -> Result<(), Obstacle> {
        let sent_at = self.shard.now();
        let Some(confirmed_at) = self.confirmed_at else {
            self.join().await?;
            // An imported offset gets this shard's mark before any delivery, or a successor would import it again.
            self.mirror().await?;
            self.confirmed_at = Some(sent_at);
            return Ok(());
        };
        if sent_at >= confirmed_at + HEARTBEAT_INTERVAL {
            self.placeholder.commit(&Offsets::new()).await?;
            self.confirmed_at = Some(sent_at);
        }
        if self
            .shard
            .read(|node| node.shares().has_fault(ShareFault::PlaceholderLeaves))
        {
            return Ok(self.placeholder.leave().await?);
        }
        Ok(self.mirror().await?)
    }

    /// Reads the group's settings in Kafka. A group that exists is served even if they cannot all apply.
    async fn read_settings(&self) -> Result<(), Obstacle> {
        group_settings::read(&self.shard, &self.group).await?;
        match group_settings::obstacle(&self.shard, &self.group, GroupType::Share) {
            Some(refused) if !self.exists() => Err(Obstacle::Local(refused)),
            _ => Ok(()),
        }
    }

    fn report(&mut self, obstacle: Option<&Obstacle>) {
        let refusal = obstacle.map(|obstacle| match obstacle {
            Obstacle::Request(failure) => refusal(failure),
            Obstacle::Local(refused) => refused.clone(),
            Obstacle::Taken(who) if self.exists() => Refused::new(
                ErrorCode::CoordinatorLoadInProgress,
                format!("the share group waits until its id is free in Kafka: {who}"),
            ),
            Obstacle::Taken(who) => Refused::new(
                ErrorCode::GroupIdNotFound,
                format!(
                    "Kafka has a group {:?}: {who}; delete it there, or use another group id",
                    self.group
                ),
            ),
        });
        match obstacle {
            Some(Obstacle::Request(failure))
                if failure.is_transient()
                    && *failure != Failure::Rejected(ErrorCode::RebalanceInProgress) => {}
            Some(_) => self.confirmed_at = None,
            None => {}
        }
        if let Some(refused) = &refusal {
            self.warn(refused.message());
        }
        self.status.send_replace(Status {
            held_until: self.confirmed_at.map(|at| at + HELD_FOR),
            refusal,
        });
    }

    fn warn(&mut self, text: &str) {
        if self.warned_at.is_none_or(|at| self.shard.now() >= at + SESSION) {
            tracing::warn!(group = self.group, "{text}");
            self.warned_at = Some(self.shard.now());
        }
    }

    /// Waits until an entry is durable and the lease holds, but not beyond the next heartbeat.
    async fn covered(&self, entry: Lsn) -> Result<(), Failure> {
        let covered = self
            .shard
            .runtime
            .within(HEARTBEAT_INTERVAL, self.shard.lease.covers(entry))
            .await;
        covered.unwrap_or(Err(Failure::Rejected(ErrorCode::RequestTimedOut)))
    }

    async fn committed(&self) -> Result<InheritedOffsets, Obstacle> {
        let offsets =
            placeholder::committed_with_epochs(&self.shard.locks.cluster, &self.group, None, false).await?;
        if !self.exists() && each(&offsets).any(|(_, one)| !one.metadata.starts_with(MARK)) {
            return Err(Obstacle::Taken(
                "it has the offsets of a consumer group".to_owned(),
            ));
        }
        Ok(offsets)
    }

    async fn join(&mut self) -> Result<(), Obstacle> {
        if let Occupants::Others(who) = self.placeholder.occupants().await? {
            return Err(Obstacle::Taken(who));
        }
        let before = self.committed().await?;
        self.read_settings().await?;
        let listed = before
            .into_iter()
            .map(|(topic, all)| (topic, all.into_keys().collect()))
            .collect();
        // Only an owner with a lease joins, so a former owner cannot replace its successor's placeholder.
        self.covered(Lsn(0)).await?;
        self.placeholder.join(&listed).await?;
        let offsets = self.committed().await?;
        let missing = topics::missing(&self.shard, offsets.keys().map(String::as_str));
        topics::adopt(&self.shard, &missing).await?;
        self.mirrored = self.import(&offsets).map_err(Obstacle::Local)?;
        Ok(())
    }

    /// Creates the group unless it exists, and takes the offsets that are newer than its own. Returns all of them.
    fn import(&self, offsets: &InheritedOffsets) -> Result<Offsets, Refused> {
        let (is_new, mut found) = (!self.exists(), Offsets::new());
        self.shard.share(|shares| {
            shares.ensure_group(&self.group)?;
            for (name, one) in each(offsets) {
                let Some(topic) = shares.state().topic_by_name(name) else {
                    continue;
                };
                if is_new || one.metadata != self.mark(one.offset) {
                    tracing::warn!(
                        group = self.group,
                        "the share group continues {name}-{} at Kafka's offset {}",
                        one.partition,
                        one.offset
                    );
                    shares.import(
                        &self.group,
                        (topic.id, one.partition),
                        one.offset,
                        one.leader_epoch,
                    );
                }
                found.insert(
                    (name.clone(), topic.id.0, one.partition),
                    (one.offset, one.metadata.clone()),
                );
            }
            Ok(found)
        })
    }

    /// Commits the start offsets once they are durable.
    async fn mirror(&mut self) -> Result<(), Failure> {
        let (mut offsets, mut epochs) = (Offsets::new(), LeaderEpochs::new());
        let after = self.shard.read(|node| {
            let group = node.shares().groups().get(&self.group)?;
            for (key @ (id, index), position) in group.positions() {
                let Some(topic) = node.topic_by_id(id) else {
                    continue;
                };
                let start = if node.shares().has_fault(ShareFault::ReachedMirrored) {
                    position.reached()
                } else {
                    position.start()
                };
                offsets.insert((topic.name.clone(), id.0, index), (start, self.mark(start)));
                epochs.extend(group.leader_epoch(key).map(|found| ((id.0, index), found.epoch)));
            }
            Some(node.state_lsn())
        });
        self.replace(offsets, &epochs, after.unwrap_or_default()).await
    }

    /// Makes these the group's only offsets in Kafka.
    async fn replace(
        &mut self,
        mut offsets: Offsets,
        epochs: &LeaderEpochs,
        after: Lsn,
    ) -> Result<(), Failure> {
        // Kafka deletes the offsets of a topic with it, and the name may be another topic's by now.
        self.shard.read(|node| {
            self.mirrored
                .retain(|(_, id, _), _| node.topic_by_id(TopicId(*id)).is_some());
        });
        for key in self.mirrored.keys() {
            offsets
                .entry(key.clone())
                .or_insert_with(|| (NO_OFFSET, self.mark(NO_OFFSET)));
        }
        offsets.retain(|key, value| self.mirrored.get(key) != Some(value));
        if offsets.is_empty() {
            return Ok(());
        }
        self.covered(after).await?;
        self.mirrored
            .extend(offsets.keys().map(|key| (key.clone(), Default::default())));
        let rejected = self.placeholder.commit_each(&offsets, epochs).await?;
        self.mirrored
            .extend(offsets.into_iter().filter(|(key, _)| !rejected.contains_key(key)));
        if let Some(((topic, ..), error)) = rejected.first_key_value() {
            self.warn(&format!(
                "its offsets of topic {topic} in Kafka lag behind: {}",
                Failure::Rejected(*error)
            ));
        }
        Ok(())
    }

    /// Removes Kafka's offsets first, so that no later group of this id continues at them.
    async fn delete(&mut self, locked: Result<(), Obstacle>) -> Result<(), Refused> {
        self.shard.share(|shares| shares.check_empty(&self.group))?;
        match &locked {
            Ok(()) => self
                .replace(Offsets::new(), &LeaderEpochs::new(), Lsn(0))
                .await
                .map_err(|failure| refusal(&failure))?,
            Err(Obstacle::Request(failure)) => return Err(refusal(failure)),
            Err(_) => {}
        }
        let before = self.status.send_replace(Status::default());
        if let Err(refused) = self.shard.share(|shares| shares.delete_group(&self.group)) {
            self.status.send_replace(before);
            return Err(refused);
        }
        self.shard
            .lease
            .covers(self.shard.read(Node::state_lsn))
            .await
            .map_err(|failure| refusal(&failure))?;
        if locked.is_ok()
            && let Err(failure) = self.vacate().await
        {
            tracing::warn!(
                group = self.group,
                "Kafka lists the deleted group, without offsets, until it expires: {failure}"
            );
        }
        Ok(())
    }

    async fn vacate(&mut self) -> Result<(), Failure> {
        self.placeholder.leave().await?;
        let request = DeleteGroupsRequest {
            groups_names: vec![self.group.clone()],
        };
        let response = self
            .shard
            .locks
            .cluster
            .call(Target::Group(&self.group), 0..=2, &request, TIMEOUT)
            .await?;
        let codes = response.results.iter().map(|result| result.error_code);
        codes
            .filter(|code| *code != ErrorCode::GroupIdNotFound.code())
            .try_for_each(Failure::check)
    }
}
