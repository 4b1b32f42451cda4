//! How a node writes to the directory, and how it knows that a request to change settings has come too late.
//!
//! A write names the version that it was decided on, so any later write makes a record void that is still on its way.
//! A node that then decides again could still undo what has succeeded meanwhile. So each write of settings lists the
//! subjects that its request has asked for, and every node remembers when it has read about each.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use anabranch_core::node::{Subjects, is_covered};
use tokio::time::Instant;

use super::log::{self, SettingsWrite, WriteId};
use super::table::{Change, Table};
use super::{Directory, PATIENCE, RETRY};
use crate::journal::Medium;
use crate::kafka::unless;
use crate::lock;

/// A write that a node reads within this time after a request has arrived counts as the earlier of the two: the node
/// may have lagged, and no client has given the request up yet.
const CONCURRENT_TIME: Duration = Duration::from_secs(1);

/// How long a node remembers a subject. An older request counts as overtaken.
const REMEMBERED_TIME: Duration = Duration::from_secs(600);

/// What a node knows of the latest writes of settings.
#[derive(Default)]
pub(super) struct RecentWrites {
    /// When each subject was last asked for: for a request of this node its arrival, and otherwise when it was read.
    requested_at: BTreeMap<Vec<u8>, Instant>,
    /// This node's last write of settings and the arrival of its request, until the write has counted.
    awaited: Option<(WriteId, Instant)>,
}

impl RecentWrites {
    /// Notes a write that has counted.
    pub(super) fn note(&mut self, write: SettingsWrite, now: Instant) {
        let own = self.awaited.take_if(|(id, _)| *id == write.id);
        self.note_subjects(write.subjects, own.map_or(now, |(_, arrived_at)| arrived_at));
    }

    /// Notes that the node has missed writes, which may have asked for anything.
    pub(super) fn note_gap(&mut self, now: Instant) {
        self.note_subjects(Subjects::from([Vec::new()]), now);
    }

    fn note_subjects(&mut self, subjects: Subjects, at: Instant) {
        for subject in subjects {
            let latest = self.requested_at.entry(subject).or_insert(at);
            *latest = at.max(*latest);
        }
    }

    pub(super) fn forget_old(&mut self, now: Instant) {
        self.requested_at.retain(|_, at| now < *at + REMEMBERED_TIME);
    }

    fn has_overtaken(&self, changed: &Subjects, arrived_at: Instant, now: Instant) -> bool {
        let is_later = |subject: &[u8]| {
            let requested_at = self.requested_at.get(subject);
            requested_at.is_some_and(|at| *at > arrived_at + CONCURRENT_TIME)
        };
        now >= arrived_at + REMEMBERED_TIME || changed.iter().any(|subject| is_covered(subject, is_later))
    }
}

impl Directory {
    /// Writes the changes that `decide` finds necessary, until it finds none. If it is cancelled, the last may still count.
    pub(crate) async fn update(&self, mut decide: impl FnMut(&Table) -> Vec<Change>) {
        if decide(&self.table()).is_empty() {
            return;
        }
        let _turn = self.turn.lock().await;
        loop {
            let table = self.table();
            let changes = decide(&table);
            if changes.is_empty() {
                return;
            }
            let is_snapshot = self.is_snapshot_due.load(Ordering::Relaxed);
            self.write(&table, &self.records(&table, changes, is_snapshot))
                .await;
        }
    }

    /// Returns whether a later request has asked for one of the subjects that a request would change.
    pub(crate) fn is_overtaken(&self, changed: &Subjects, arrived_at: Instant) -> bool {
        lock(&self.recent).has_overtaken(changed, arrived_at, self.runtime.now())
    }

    /// Writes the settings of a request once, on the version of `table`. Returns whether that write has counted, and not
    /// another. The caller must hold [`Self::turn`].
    pub(crate) async fn write_settings(
        &self,
        table: &Table,
        changes: Vec<Change>,
        arrived_at: Instant,
    ) -> bool {
        let records = self.records(table, changes, self.is_snapshot_due.load(Ordering::Relaxed));
        lock(&self.recent).awaited = Some((log::id_of(&records[0]), arrived_at));
        self.write(table, &records).await;
        lock(&self.recent).awaited.take().is_none()
    }

    /// Returns the records of a write on the version of `table`.
    pub(super) fn records(&self, table: &Table, mut changes: Vec<Change>, is_snapshot: bool) -> Vec<Vec<u8>> {
        if is_snapshot {
            changes.splice(..0, table.clone().into_changes());
        }
        log::encode(self.settings.node_id, table.version, is_snapshot, &changes)
    }

    /// Appends the records of a write on `table`, and waits until it or another node's has counted.
    pub(super) async fn write(&self, table: &Table, records: &[Vec<u8>]) {
        for record in records {
            self.append(table.version, record).await;
        }
        self.wait_for(|next| next.version > table.version).await;
    }

    /// Repeats a record until Kafka has it, or its version is outdated.
    async fn append(&self, version: u64, record: &[u8]) {
        let mut warned_at = self.runtime.now();
        while self.table().version == version
            && let Err(failure) = self.partition.append(record).await
        {
            if self.runtime.now() >= warned_at + PATIENCE {
                tracing::warn!(
                    "cannot write to {}, trying again: {failure}",
                    self.partition.topic.name
                );
                warned_at = self.runtime.now();
            }
            unless(
                self.wait_for(|next| next.version > version),
                self.runtime.wait(RETRY),
            )
            .await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OWN: WriteId = (7, 1);
    const FOREIGN: WriteId = (7, 2);

    fn subjects(name: &str) -> Subjects {
        Subjects::from([name.into()])
    }

    fn write(id: WriteId, name: &str) -> SettingsWrite {
        SettingsWrite {
            id,
            subjects: subjects(name),
        }
    }

    #[test]
    fn only_a_later_write_of_the_same_subject_overtakes_a_request() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut recent = RecentWrites::default();
        recent.note(write(FOREIGN, "a"), at(5));
        let is_overtaken =
            |recent: &RecentWrites, name, arrived| recent.has_overtaken(&subjects(name), at(arrived), at(9));
        assert!(is_overtaken(&recent, "a", 3));
        assert!(is_overtaken(&recent, "a part", 3));
        assert!(!is_overtaken(&recent, "b", 3));
        assert!(!is_overtaken(&recent, "a", 4));

        recent.note_gap(at(8));
        assert!(is_overtaken(&recent, "b", 3));
        assert!(!is_overtaken(&recent, "b", 8));

        recent.forget_old(at(700));
        assert!(recent.requested_at.is_empty());
        assert!(recent.has_overtaken(&subjects("a"), at(3), at(700)));
    }

    #[test]
    fn a_slow_request_does_not_overtake_one_that_has_waited_behind_it() {
        let start = Instant::now();
        let end = start + Duration::from_secs(5);
        let mut recent = RecentWrites {
            awaited: Some((OWN, start)),
            ..RecentWrites::default()
        };
        recent.note(write(FOREIGN, "b"), end);
        assert!(recent.awaited.is_some());
        recent.note(write(OWN, "a"), end);
        assert!(recent.awaited.is_none());
        assert!(!recent.has_overtaken(&subjects("a"), start, end));
    }
}
