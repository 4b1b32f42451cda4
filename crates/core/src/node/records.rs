//! DeleteRecords, retention, producer ids.

use super::Node;
use super::retention_clock::RetentionClock;
use crate::Refused;
use crate::ids::{LogId, Now, Offset};
use crate::limits;
use crate::log::{HoldBudget, HoldRequest, LogStats};
use crate::meta::Command;
use anabranch_wire::ErrorCode;

/// What InitProducerId hands out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProducerId {
    /// An id that nobody had before.
    pub id: i64,
    /// Its epoch. Idempotent producers count it up by themselves.
    pub epoch: i16,
}

impl Node {
    /// Decides about deleting the records below `offset`; -1 means all that are durable. Returns the low watermark that
    /// the answer tells once the commands, and those of earlier deletions, are durable ([`Node::state_lsn`]): an offset
    /// below the start changes nothing, as in Kafka.
    ///
    /// UNKNOWN_TOPIC_OR_PARTITION, OFFSET_OUT_OF_RANGE beyond the high watermark, POLICY_VIOLATION for a compacted topic.
    pub fn delete_records(&self, log: LogId, offset: Offset) -> Result<(Vec<Command>, Offset), Refused> {
        let Some(found) = self.log(log) else {
            return Err(Refused::new(
                ErrorCode::UnknownTopicOrPartition,
                "the partition does not exist",
            ));
        };
        if found.settings().compact && !found.settings().delete {
            let message =
                "records of a topic whose cleanup.policy is compact alone cannot be deleted by offset";
            return Err(Refused::new(ErrorCode::PolicyViolation, message));
        }
        let watermark = found.high_watermark();
        let offset = if offset == -1 { watermark } else { offset };
        if !(0..=watermark).contains(&offset) {
            let message = format!("offset {offset} lies beyond the high watermark {watermark}");
            return Err(Refused::new(ErrorCode::OffsetOutOfRange, message));
        }
        if offset <= found.decided_start() {
            return Ok((Vec::new(), found.decided_start()));
        }
        Ok((vec![Command::AdvanceLogStart { log, offset }], offset))
    }

    /// Narrows [`crate::log::Log::maybe_undated`] after a scan up to `scanned`, whose last batch without a max timestamp ends
    /// before `below`. Not journaled: if no snapshot follows, the scan is repeated.
    pub fn narrow_undated(&mut self, log: LogId, scanned: Offset, below: Offset) {
        if let Some(log) = self.logs.get_mut(&log) {
            log.narrow_undated(scanned, below);
        }
    }

    /// Decides what retention deletes, from what the store knows of each log; to be called every
    /// `settings().retention_check_ms`. Forgets idle producers on the way.
    pub fn retention(&mut self, now: Now, stats: &[LogStats]) -> Vec<Command> {
        let mut commands = self.retention_of_logs(now, stats, &mut HoldBudget::of(u64::MAX));
        self.expire_producers(now);
        commands.extend(self.retention_of_transactional_ids(now));
        commands
    }

    /// Does the part of [`Self::retention`] that forgets idle transactional ids.
    pub fn retention_of_transactional_ids(&mut self, now: Now) -> Vec<Command> {
        let clock_ms = self.advance_retention_clock(now);
        self.expired_transactional_ids(clock_ms).collect()
    }

    /// Does the part of [`Self::retention`] that concerns the logs of `stats`, and touches no other.
    /// Keeps no more expired records for slices than `budget` allows.
    pub fn retention_of_logs(
        &mut self,
        now: Now,
        stats: &[LogStats],
        budget: &mut HoldBudget,
    ) -> Vec<Command> {
        let (started, after) = (self.options.started.mono_ms, self.settings.producer_expiration_ms);
        let mut commands = Vec::new();
        let clock_ms = self.advance_retention_clock(now);
        let reached_ms = self.retention_clock.map_or(clock_ms, RetentionClock::to_note_ms);
        let noted = self.state.retention_clock_ms();
        if noted.is_none_or(|noted| noted.abs_diff(reached_ms) >= limits::RETENTION_CLOCK_NOTE_MS) {
            commands.push(Command::SetRetentionClock { clock_ms: reached_ms });
        }
        for stats in stats {
            let Some(log) = self.logs.get_mut(&stats.log) else {
                continue;
            };
            let start = log.plan_retention(now, clock_ms, stats).and_then(|planned| {
                let Some(needed) = self.groups.needed_by_slices((log.topic(), log.partition())) else {
                    return Some(planned);
                };
                let request = HoldRequest {
                    planned,
                    needed,
                    stats,
                    clock_ms,
                };
                log.hold_for_slices(request, budget)
            });
            if let Some(offset) = start {
                commands.push(Command::AdvanceLogStart {
                    log: stats.log,
                    offset,
                });
            }
            let before = log.producer_count();
            log.expire_producers(now, started, after);
            self.producers_total -= before - log.producer_count();
        }
        commands
    }

    /// Returns the logs that are split. Retention needs their first batch as a run of its own, to know their oldest timestamp.
    pub fn split_logs(&self) -> Vec<LogId> {
        let groups = self.groups.model().views();
        let keys = groups.flat_map(|group| group.split_cursors().map(|(key, _)| key));
        keys.filter_map(|(topic, partition)| self.topic_by_id(topic)?.log(partition))
            .collect()
    }

    /// How far retention's clock is behind the wall clock, in milliseconds: after a jump, or a long time out of service,
    /// deletion is held back for a while, which the server says in its log.
    pub fn retention_lag_ms(&self, now: Now) -> i64 {
        self.retention_clock.map_or(0, |clock| clock.lag_ms(now.wall_ms))
    }

    /// Returns how far the wall clock is before the latest time that retention has reached, in milliseconds. Nothing expires
    /// by its timestamp meanwhile.
    pub fn clock_setback_ms(&self, now: Now) -> i64 {
        self.retention_clock
            .map_or(0, |clock| clock.setback_ms(now.wall_ms))
    }

    /// The moment by the clock that retention goes by: with it, what is forgotten for its age (committed offsets, too)
    /// outlives a jump of the wall clock.
    pub fn by_retention_clock(&mut self, now: Now) -> Now {
        Now {
            wall_ms: self.advance_retention_clock(now),
            ..now
        }
    }

    /// The moment by which groups date what may later be forgotten for its age: the wall clock, unless that has fallen behind
    /// the clock of retention as it was last read. So what is dated while the wall clock is set back does not look old when
    /// it is right again.
    pub fn dated(&self, now: Now) -> Now {
        let clock_ms = self
            .retention_clock
            .map_or(now.wall_ms, |clock| clock.earliest_date_ms(now));
        // After a crash the clock goes on from the noted time, even if it has since followed the wall clock back.
        let noted_ms = self.state.retention_clock_ms().unwrap_or(clock_ms);
        Now {
            wall_ms: now.wall_ms.max(clock_ms).max(noted_ms),
            ..now
        }
    }

    fn advance_retention_clock(&mut self, now: Now) -> i64 {
        let (noted_ms, started) = (self.state.retention_clock_ms(), self.options.started);
        self.retention_clock
            .get_or_insert_with(|| RetentionClock::resume(noted_ms, started))
            .advance(now)
    }

    fn expire_producers(&mut self, now: Now) {
        let (started, after) = (self.options.started.mono_ms, self.settings.producer_expiration_ms);
        for log in self.logs.values_mut() {
            let before = log.producer_count();
            log.expire_producers(now, started, after);
            self.producers_total -= before - log.producer_count();
        }
    }

    /// Decides about InitProducerId without a transactional id: a producer id that nobody had before. Ids are reserved
    /// in blocks, so most calls need no command; the answer waits for the state LSN all the same.
    ///
    /// A transactional id is rejected here: see [`Node::init_transactions`].
    pub fn init_producer_id(
        &mut self,
        transactional_id: Option<&str>,
    ) -> Result<(ProducerId, Vec<Command>), Refused> {
        if let Some(id) = transactional_id {
            let message = format!("transactional id {id:?} needs a transaction timeout");
            return Err(Refused::new(ErrorCode::InvalidTransactionTimeout, message));
        }
        let mut commands = Vec::new();
        if self.producer_ids.is_empty() {
            let first = self.state.next_producer_id().max(self.producer_id_floor);
            let Some(upto) = first.checked_add(limits::PRODUCER_ID_BLOCK) else {
                return Err(Refused::new(
                    ErrorCode::UnknownServerError,
                    "all producer ids are used up",
                ));
            };
            self.producer_ids = first..upto;
            commands.push(Command::AllocateProducerIds { upto });
        }
        let id = self.producer_ids.start;
        self.producer_ids.start += 1;
        Ok((ProducerId { id, epoch: 0 }, commands))
    }
}

#[cfg(test)]
#[path = "records_test.rs"]
mod tests;
