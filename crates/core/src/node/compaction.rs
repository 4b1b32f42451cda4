//! Which logs may be compacted, and the entries that compaction journals.

use super::{Node, is_internal};
use crate::compaction::{Candidate, Change, Cleaned};
use crate::cursor::Cursor;
use crate::ids::{LogId, Now, Offset};
use crate::log::Log;
use crate::meta::{Command, Topic};

impl Node {
    /// Decides which topics are held. To be called at each start, before the first request.
    ///
    /// Older versions kept every record of a compacted topic, and an upgrade must not delete any. So the first start holds
    /// the compacted topics that it finds, until one has `log.cleaner.enable=true` set explicitly.
    pub fn start_compaction(&self) -> Vec<Command> {
        let is_released = self.settings.cleaner.is_explicitly_enabled;
        let topics = match self.state.compaction().held() {
            None if !is_released => {
                let compacted = self.topics().filter(|topic| self.is_compacted(topic));
                compacted.map(|topic| topic.id).collect()
            }
            Some(held) if held.is_empty() || !is_released => return Vec::new(),
            _ => Vec::new(),
        };
        vec![Command::Compaction(Change::Hold(topics))]
    }

    fn is_compacted(&self, topic: &Topic) -> bool {
        let first = topic.log(0).and_then(|log| self.log(log));
        first.is_some_and(|log| log.settings().compact) && !is_internal(&topic.name)
    }

    /// Iterates over the compacted topics that wait for `log.cleaner.enable=true`.
    pub fn held_topics(&self) -> impl Iterator<Item = &Topic> {
        let held = self.state.compaction().held().into_iter().flatten();
        held.filter_map(|id| self.topic_by_id(*id))
            .filter(|topic| self.is_compacted(topic))
    }

    /// Returns whether the cleaner may work on a log. A pass stops when this ends.
    pub fn is_cleanable(&self, log: LogId) -> bool {
        let (Some(log), Some(held)) = (self.log(log), self.state.compaction().held()) else {
            return false;
        };
        self.settings.cleaner.is_enabled && log.settings().compact && !held.contains(&log.topic())
    }

    /// Returns the logs with records that the cleaner may work on.
    pub fn compaction_candidates(&mut self, now: Now) -> Vec<Candidate> {
        let clock_ms = self.by_retention_clock(now).wall_ms;
        let logs = self.logs().filter(|log| log.high_watermark() > 0);
        logs.filter_map(|log| self.candidate(log, clock_ms)).collect()
    }

    /// Returns a log as the cleaner sees it now; `None` if it may not work on it.
    pub fn compaction_candidate(&mut self, now: Now, log: LogId) -> Option<Candidate> {
        let clock_ms = self.by_retention_clock(now).wall_ms;
        self.candidate(self.log(log)?, clock_ms)
    }

    fn candidate(&self, log: &Log, clock_ms: i64) -> Option<Candidate> {
        if !self.is_cleanable(log.id()) {
            return None;
        }
        let created_ms = self.topic_by_id(log.topic())?.created_ms;
        let cleaned = self.state.compaction().log(log.id());
        let settings = log.settings().compaction;
        let stable_end = log.last_stable_offset();
        Some(Candidate {
            log: log.id(),
            start: log.start(),
            stable_end,
            aborted: log.aborted(),
            bound: stable_end.min(self.lowest_split_position(log)),
            journaled_point: cleaned.map_or(0, |cleaned| cleaned.upto),
            first_tombstone: cleaned.and_then(|cleaned| cleaned.first_tombstone),
            expired_below: cleaned.map_or(0, |cleaned| {
                cleaned.expired_below(clock_ms, settings.tombstone_retention_ms)
            }),
            clock_ms,
            unmoved_ms: clock_ms
                .saturating_sub(cleaned.map_or(0, |cleaned| cleaned.moved_ms).max(created_ms)),
            segment_ms: log.settings().segment_ms,
            settings,
        })
    }

    /// Returns the lowest position of the groups whose members read a log in slices: after a restart, the broker
    /// finds in the log what they were sent. A group without members holds nothing up.
    fn lowest_split_position(&self, log: &Log) -> Offset {
        let key = (log.topic(), log.partition());
        if self.groups.largest_slice(key).is_none() {
            return Offset::MAX;
        }
        let is_split =
            |group: &&String| matches!(self.groups.cursor_of(group, key), Some(Cursor::Divided(_)));
        let running = self.groups.groups().iter().filter(|(_, group)| !group.is_empty());
        let split = running.map(|(id, _)| id).filter(is_split);
        let positions = split.map(|group| self.groups.committed(group, key).unwrap_or(0));
        positions.min().unwrap_or(Offset::MAX)
    }

    /// Forgets the aborted transactions that a pass has removed. Its files are durable, so this need not wait for the entry.
    pub(super) fn apply_cleaned(&mut self, cleaned: &Cleaned) {
        if let Some(log) = self.logs.get_mut(&cleaned.log) {
            log.forget_aborted_below(cleaned.upto);
        }
    }

    /// Returns the time with which the end of a pass is dated, wall clock in milliseconds.
    pub fn compaction_date_ms(&mut self, now: Now) -> i64 {
        // Reading the clock lets `dated` see a wall clock that is set back.
        self.by_retention_clock(now);
        self.dated(now).wall_ms
    }

    /// Decides what is journaled when a pass has made its files durable. Nothing is if the log was deleted meanwhile.
    pub fn cleaned(&self, cleaned: Cleaned) -> Vec<Command> {
        let command = self
            .log(cleaned.log)
            .map(|_| Command::Compaction(Change::Cleaned(cleaned)));
        command.into_iter().collect()
    }
}
