//! Asks leaders for the bounds of logs, and checks each new leader's log against what is known.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::time::Duration;

use anabranch_core::ids::{LogId, Offset};
use anabranch_core::log::ObservedBounds;
use anabranch_wire::ErrorCode;
use anabranch_wire::msg::offset_for_leader_epoch::{EpochEndOffset, OffsetForLeaderPartition};
use tokio::sync::watch;
use tokio::time::Instant;

use super::Logs;
use super::epochs::{EpochEnd, Epochs};
use super::responses::Sent;
use super::table::{Partition, Table};
use crate::Failure;
use crate::apis;
use crate::cluster::{TIMEOUT, Target, metadata_request};
use crate::kafka::Mutant;
use crate::topics::{self, LeaderReport};

const OTHER_LEADER: Failure = Failure::Rejected(ErrorCode::NotLeaderOrFollower);

/// How long a change of leader waits for the topic's id.
const DESCRIBE_TIME: Duration = Duration::from_secs(1);

/// Brings a partition to the epoch of a report. `end` is where the epoch that `sent` names ends in that leader's log.
/// Returns the first offset that the leader has lost, or an error if the report must not be used.
fn follow_leader(
    partition: &mut Partition,
    sent: &Sent,
    report: LeaderReport,
    end: Option<Result<EpochEndOffset, Failure>>,
) -> Result<Option<Offset>, Failure> {
    let current = partition.epochs.current();
    if report.leader_epoch == current {
        return Ok(None);
    }
    if current < 0 {
        partition.epochs = Epochs::new(report.leader_epoch);
        return Ok(None);
    }
    let end = end
        .filter(|_| current == sent.leader_epoch)
        .ok_or(OTHER_LEADER)??;
    let end = match end.end_offset {
        // The leader has no record of its epochs.
        ..0 => EpochEnd {
            epoch: current,
            offset: report.bounds.high_watermark,
        },
        offset => EpochEnd {
            epoch: end.leader_epoch,
            offset,
        },
    };
    partition.next_generation();
    let known = partition.bounds.unwrap_or_default();
    Ok(partition
        .epochs
        .advance(report.leader_epoch, end, known.high_watermark))
}

impl Logs {
    /// Returns the name and the present state of each of these logs.
    pub(super) fn named(&self, logs: &[LogId]) -> Vec<(topics::Partition, Sent)> {
        let table = self.table();
        let named = logs.iter().filter_map(|log| {
            let one = table.partitions.get(log)?;
            Some((
                (one.topic.to_string(), one.index),
                Sent::without_records(*log, one),
            ))
        });
        named.collect()
    }

    /// Asks the leaders for the bounds of these logs, and returns what each has reported.
    pub async fn refresh(&self, logs: &[LogId]) -> BTreeMap<LogId, Result<ObservedBounds, Failure>> {
        let asked = self.named(logs);
        let names = Vec::from_iter(asked.iter().map(|(name, _)| name.clone()));
        let mut reports = topics::reports(&self.cluster, &names).await;
        let elected = BTreeMap::from_iter(asked.iter().filter_map(|(name, sent)| {
            let entry = OffsetForLeaderPartition {
                partition: name.1,
                current_leader_epoch: reports.get(name)?.as_ref().ok()?.leader_epoch,
                leader_epoch: sent.leader_epoch,
            };
            (0..entry.current_leader_epoch)
                .contains(&sent.leader_epoch)
                .then(|| (name.clone(), entry))
        }));
        let mut ends = self.ask_epoch_ends(&asked, elected).await;
        let (mut results, mut changed, mut truncated) = (BTreeMap::new(), Vec::new(), Vec::new());
        let mut table = self.table();
        for (name, sent) in &asked {
            let log = sent.lane.log;
            let (Some(report), Some(partition)) = (reports.remove(name), table.partitions.get_mut(&log))
            else {
                continue;
            };
            // Without a change of epoch, only the generation shows that the report is from before a truncation.
            let is_outdated =
                partition.generation != sent.generation && partition.epochs.current() == sent.leader_epoch;
            let followed = report.and_then(|report| {
                Ok((
                    report.bounds,
                    follow_leader(partition, sent, report, ends.remove(name))?,
                ))
            });
            match followed {
                Ok((bounds, lost_from)) => {
                    if let Some(offset) = lost_from
                        && !self.cluster.runtime.breaks(Mutant::UncleanCache)
                    {
                        self.truncate(&mut table, log, offset);
                        truncated.push((log, offset));
                    }
                    if !is_outdated
                        && table
                            .partitions
                            .get_mut(&log)
                            .is_some_and(|one| one.observe(bounds))
                    {
                        changed.push(log);
                    }
                }
                Err(_) => self.cluster.forget_leaders(&name.0),
            }
            results.insert(log, followed.map(|(bounds, _)| bounds));
        }
        drop(table);
        for (log, offset) in truncated {
            self.tell_truncated(log, offset);
        }
        self.tell(&changed);
        results
    }

    /// Asks where leader epochs end. The request has only names, so the response for a topic that was created again
    /// would look like a loss of records; it becomes an error.
    async fn ask_epoch_ends(
        &self,
        asked: &[(topics::Partition, Sent)],
        entries: BTreeMap<topics::Partition, OffsetForLeaderPartition>,
    ) -> BTreeMap<topics::Partition, Result<EpochEndOffset, Failure>> {
        let mut ends = topics::epoch_ends(&self.cluster, entries).await;
        let responded = ends.iter().filter(|(_, end)| end.is_ok());
        let names = Vec::from_iter(BTreeSet::from_iter(responded.map(|(name, _)| name.0.clone())));
        if !names.is_empty()
            && let Some(Ok(described)) = self
                .cluster
                .runtime
                .within(DESCRIBE_TIME, self.cluster.describe(&names))
                .await
        {
            let ids = topics::ids(described);
            for (name, sent) in asked {
                if ids.get(&name.0).is_some_and(|id| *id != sent.key.0)
                    && let Some(end) = ends.get_mut(name)
                {
                    *end = Err(Failure::Rejected(ErrorCode::InconsistentTopicId));
                }
            }
        }
        ends
    }

    /// Drops the cached batches of a log, and its bounds from `offset` on. [`Self::tell_truncated`] must follow.
    pub(super) fn truncate(&self, table: &mut Table, log: LogId, offset: Offset) {
        let Some(partition) = table.partitions.get_mut(&log) else {
            return;
        };
        let known = partition.bounds.unwrap_or_default();
        partition.bounds = Some(ObservedBounds {
            start: known.start.min(offset),
            last_stable: known.last_stable.min(offset),
            high_watermark: offset,
            end: offset,
        });
        let (topic, index) = (&partition.topic, partition.index);
        tracing::warn!("Kafka has lost the records of {topic}-{index} from offset {offset} on");
        partition.next_generation();
        partition.freshness.note_lost(self.now(), offset);
        self.truncations.fetch_add(1, Ordering::SeqCst);
        partition.tail = None;
        partition.demands.clear();
        table.cache.forget(log);
        self.spill.iter().for_each(|spill| spill.forget(log, true));
    }

    pub(super) fn tell_truncated(&self, log: LogId, offset: Offset) {
        if let Some(observer) = self.observer.get() {
            observer.truncated(log, offset);
        }
    }

    /// Has their leader confirm these logs. ListOffsets names topics by name, so Metadata must show the same ids.
    pub(super) async fn confirm_at(&self, leader: i32, logs: &[LogId]) {
        let (sent_at, asked) = (self.now(), self.named(logs));
        let names = BTreeSet::from_iter(asked.iter().map(|(name, _)| name.0.clone()));
        let request = metadata_request(&Vec::from_iter(names));
        let describe = self
            .cluster
            .call(Target::Broker(leader), apis::METADATA, &request, TIMEOUT);
        let (described, mut reported) = tokio::join!(describe, self.refresh(logs));
        let ids = described.map(topics::ids);
        for (name, sent) in &asked {
            let id = ids.as_ref().map(|ids| ids.get(&name.0));
            match (id, reported.remove(&sent.lane.log)) {
                (Ok(Some(id)), _) if *id != sent.key.0 => {
                    self.failed(sent, &Failure::Rejected(ErrorCode::InconsistentTopicId));
                }
                (Ok(Some(_)), Some(Ok(_))) => self.confirm(&mut self.table(), sent.lane.log, sent_at),
                (_, Some(Err(failure))) => self.failed(sent, &failure),
                _ => self.failed(sent, &OTHER_LEADER),
            }
        }
    }

    /// Notes that the leader has confirmed a log in response to a request of `sent_at`.
    pub(super) fn confirm(&self, table: &mut Table, log: LogId, sent_at: Instant) {
        let partition = table.partitions.get_mut(&log);
        if partition.is_some_and(|one| one.freshness.confirm(self.now(), sent_at)) {
            self.confirmations.send_replace(());
        }
    }

    /// Checks whether a log is known recently enough for a client's Fetch that arrived at `arrived`, and asks its leader
    /// if not. `offset` is `None` for a slice. Returns since when the leader's response is owed; `None` if none is needed.
    /// A Fetch beyond a recent loss of records counts as unconfirmed since that loss.
    pub fn unconfirmed_since(&self, log: LogId, offset: Option<Offset>, arrived: Instant) -> Option<Instant> {
        self.edit(|table| {
            let partition = table.partitions.get_mut(&log)?;
            let last_stable = partition.bounds.unwrap_or_default().last_stable;
            // The client would take an old end for the end of the partition.
            let needs_latest = offset.is_some_and(|offset| offset >= last_stable)
                && !partition.tail.is_some_and(|tail| tail.is_live);
            let since = partition.freshness.check(arrived, last_stable, needs_latest);
            if partition.freshness.is_wanted(arrived) {
                table.has_news |= table.unconfirmed.insert(log) || since == Some(arrived);
            }
            since.or_else(|| partition.freshness.paused_since(self.now(), offset?))
        })
    }

    /// Counts the truncations of all logs. A Fetch that has waited through one must check its logs again.
    pub fn truncations(&self) -> u64 {
        self.truncations.load(Ordering::SeqCst)
    }

    /// Returns a receiver that changes when a Fetch that waits for a leader is to check its logs again.
    pub fn confirmations(&self) -> watch::Receiver<()> {
        self.confirmations.subscribe()
    }

    /// Notes that Kafka has acknowledged a forwarded batch. The bounds that later fetches get cover it.
    pub fn written(&self, log: LogId, base_offset: Offset) {
        if let Some(partition) = self.table().partitions.get_mut(&log) {
            partition.freshness.note_written(self.now(), base_offset);
        }
    }

    /// Returns the leader epoch to commit with an offset, by which a consumer notices a later truncation. Returns `None`
    /// for an offset outside the known log.
    pub fn leader_epoch_at(&self, log: LogId, offset: Offset) -> Option<i32> {
        let table = self.table();
        let partition = table.partitions.get(&log)?;
        (0..=partition.bounds?.high_watermark)
            .contains(&offset)
            .then(|| partition.epochs.current())
    }

    /// Asks where an earlier leader epoch of each log ends. Leaves out the logs that are still in that epoch, and those
    /// whose leader does not say.
    pub async fn epoch_ends(&self, epochs: &BTreeMap<LogId, i32>) -> BTreeMap<LogId, Offset> {
        let asked = self.named(&Vec::from_iter(epochs.keys().copied()));
        let earlier = BTreeMap::from_iter(asked.iter().filter_map(|(name, sent)| {
            let entry = OffsetForLeaderPartition {
                partition: name.1,
                current_leader_epoch: -1,
                leader_epoch: *epochs.get(&sent.lane.log)?,
            };
            (0..sent.leader_epoch)
                .contains(&entry.leader_epoch)
                .then(|| (name.clone(), entry))
        }));
        let mut ends = self.ask_epoch_ends(&asked, earlier).await;
        let found = asked
            .iter()
            .filter_map(|(name, sent)| Some((sent.lane.log, ends.remove(name)?.ok()?.end_offset)));
        found.filter(|(_, end)| *end >= 0).collect()
    }

    /// Returns where a group resumes that has committed this offset and leader epoch in Kafka. That is a lower offset if
    /// the log was seen to lose records below it since.
    pub fn resume_offset(&self, log: LogId, offset: Offset, leader_epoch: i32) -> Offset {
        let table = self.table();
        table
            .partitions
            .get(&log)
            .map_or(offset, |one| one.epochs.resume_offset(offset, leader_epoch))
    }
}
