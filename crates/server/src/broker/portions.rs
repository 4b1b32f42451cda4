//! Work on all topics, logs or groups, in portions between which others get the lock.
//!
//! A portion goes on behind the key at which the last one ended. What exists all the time is visited once.

use std::ops::ControlFlow;
use std::time::Duration;

use anabranch_core::ids::{LogId, Lsn};
use anabranch_core::log::Log;
use anabranch_core::meta::Topic;
use anabranch_core::node::SnapshotDraft;

use super::{Core, EngineHost};
use crate::broker::timed_lock::Times;

/// Units of work in a portion. A unit is about a look at one partition or one committed offset.
pub(crate) const PORTION: usize = 1_024;

/// Units of work after which a portion may end because somebody waits. An acknowledgement takes the lock several times.
pub(crate) const SHORT_PORTION: usize = PORTION / 8;

/// Long enough for a request to take the lock as often as it needs, with a sync in between.
const PAUSE: Duration = Duration::from_millis(1);

/// Items in a portion that may journal an entry for each.
pub(crate) const CHANGES_PORTION: usize = PORTION / 8;

impl EngineHost {
    /// Calls `portion` under the lock until it breaks.
    #[track_caller]
    pub(crate) fn in_portions<T>(&self, mut portion: impl FnMut(&mut Core) -> ControlFlow<T>) -> T {
        loop {
            if let ControlFlow::Break(result) = self.with(&mut portion) {
                return result;
            }
            self.let_others_pass();
        }
    }

    /// Like [`Self::in_portions`], for long work that is in no hurry: after a portion that somebody waited for, it pauses.
    #[track_caller]
    pub(crate) fn in_paced_portions<T>(&self, mut portion: impl FnMut(&mut Core) -> ControlFlow<T>) -> T {
        loop {
            match self.with(|core| (portion(core), self.core.is_wanted())) {
                (ControlFlow::Break(result), _) => return result,
                (_, true) => std::thread::sleep(PAUSE),
                (_, false) => {}
            }
        }
    }

    /// Returns whether a portion that has done so many units of work should end.
    pub(crate) fn ends_portion(&self, done: usize) -> bool {
        done >= PORTION || (done >= SHORT_PORTION && self.core.is_wanted())
    }

    /// To be called between two portions.
    pub(crate) fn let_others_pass(&self) {
        self.core.let_others_pass();
    }

    /// Returns how long the lock was waited for, and held.
    pub(crate) fn lock_times(&self) -> (&Times, &Times) {
        (&self.core.waits, &self.core.holds)
    }

    /// Returns what `see` finds in the logs, in the order of their ids.
    #[track_caller]
    pub(crate) fn each_log<T>(&self, mut see: impl FnMut(&Log) -> Option<T>) -> Vec<T> {
        let (mut found, mut after) = (Vec::new(), None::<LogId>);
        self.in_portions(|core| {
            let logs = core.node().logs_after(after.take()).take(PORTION);
            let logs = logs
                .zip(1..)
                .inspect(|(log, count)| after = (*count == PORTION).then(|| log.id()));
            found.push(logs.filter_map(|(log, _)| see(log)).collect::<Vec<_>>());
            after.map_or(ControlFlow::Break(()), |_| ControlFlow::Continue(()))
        });
        found.into_iter().flatten().collect()
    }

    /// Visits the topics in the order of their names; `visit` returns the units of work that it took. Returns the entry that
    /// an answer about them must wait for.
    #[track_caller]
    pub(crate) fn each_topic(&self, mut visit: impl FnMut(&Core, &Topic) -> usize) -> Lsn {
        let mut after: Option<String> = None;
        self.in_portions(|core| {
            let mut work = 0;
            let last = core.node().topics_after(after.as_deref()).find(|topic| {
                work += visit(core, topic).max(1);
                self.ends_portion(work)
            });
            match last {
                Some(last) => after = Some(last.name.clone()),
                None => return ControlFlow::Break(core.node().state_lsn()),
            }
            ControlFlow::Continue(())
        })
    }

    /// Takes a snapshot, and returns it with its entry; see [`Engine::begin_snapshot`](anabranch_engine::Engine::begin_snapshot).
    /// One task alone may call this.
    pub(crate) fn snapshot(&self, is_pair: bool) -> (Lsn, SnapshotDraft) {
        let lsn = self.with(|core| core.engine.begin_snapshot(is_pair));
        let portion = |core: &mut Core| core.engine.continue_snapshot(PORTION);
        let draft =
            self.in_portions(|core| portion(core).map_or(ControlFlow::Continue(()), ControlFlow::Break));
        (lsn, draft)
    }
}
