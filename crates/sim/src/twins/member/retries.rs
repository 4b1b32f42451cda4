//! What a member does when a record fails: it sleeps, seeks back and polls again.

use std::collections::BTreeMap;
use std::iter::once;

use super::fetcher::Buffered;
use super::{Member, Task};
use crate::twins::failing::{Failures, GiveUp, Rewind};
use crate::twins::run::World;
use crate::twins::time::{Micros, seconds};

/// A member's failed attempts at one record.
#[derive(Clone, Copy)]
struct Attempts {
    first: Micros,
    count: u32,
}

/// The attempts since the member's last revocation, by record id.
#[derive(Default)]
pub(super) struct Retries(BTreeMap<u32, Attempts>);

impl Retries {
    fn has_given_up(&self, give_up: GiveUp, id: u32, now: Micros) -> bool {
        self.0.get(&id).is_some_and(|attempts| match give_up {
            GiveUp::Never => false,
            GiveUp::AfterSeconds(limit_s) => seconds(now - attempts.first) >= limit_s,
            GiveUp::AfterAttempts(limit) => attempts.count >= limit,
        })
    }

    /// Counts a failed attempt, and returns how many the record has had.
    fn count(&mut self, id: u32, now: Micros) -> u32 {
        let attempts = self.0.entry(id).or_insert(Attempts { first: now, count: 0 });
        attempts.count += 1;
        attempts.count
    }
}

impl Task {
    fn record(&self) -> Option<Buffered> {
        match self {
            Self::Process(record) => Some(*record),
            _ => None,
        }
    }
}

impl Member {
    /// Returns whether the call that begins with `next` fails. If so, replaces the poll's tasks by those of a retry.
    pub(super) fn fails_at(&mut self, world: &mut World<'_>, next: Buffered) -> bool {
        let Some(failures) = &world.application.failures else {
            return false;
        };
        let now = world.now();
        let rest = self.tasks.iter().take_while(|_| failures.rewind == Rewind::Batch);
        let mut work = 0;
        let failed = once(next).chain(rest.filter_map(Task::record)).find(|buffered| {
            let record = &world.records[buffered.id as usize];
            work += record.cost;
            failures.includes(record.key, now)
                && !self.retries.has_given_up(failures.give_up, buffered.id, now)
        });
        let Some(failed) = failed else {
            return false;
        };
        let attempts = self.retries.count(failed.id, now);
        world
            .history
            .failures
            .first_attempts
            .entry(failed.id)
            .or_insert(now);
        let key = world.records[failed.id as usize].key;
        world
            .broker
            .note(format_args!("pod{} fails at {failed}, key {key}", self.index));
        self.go_back(failures, next, attempts);
        self.tasks.push_front(Task::Work(seconds(work)));
        true
    }

    /// Puts a sleep and a seek in the place of the records that the member leaves unprocessed, from `next` on.
    fn go_back(&mut self, failures: &Failures, next: Buffered, attempts: u32) {
        let is_left =
            |record: &Buffered| failures.rewind != Rewind::Partition || record.partition == next.partition;
        let mut left = vec![next];
        self.tasks.retain(|task| {
            let record = task.record().filter(is_left);
            left.extend(record);
            record.is_none()
        });
        self.tasks.push_front(Task::Seek(left));
        let sleep = Task::Work(failures.backoff.after(attempts));
        self.tasks.insert(usize::from(failures.seeks_first), sleep);
    }
}
