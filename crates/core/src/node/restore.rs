//! The first start from a backup. Running clients hold ids, epochs and offsets from after the backup, of which the state
//! knows nothing, and the same backup may have been restored before. So new values come from the wall clock.

use super::Node;
use super::transactions::end;
use crate::ids::Now;
use crate::meta::Command;
use crate::txn::{Ending, TxnChange, TxnState};

/// Leader epochs count seconds from 2020-01-01, this wall clock in milliseconds.
const EPOCH_ORIGIN_MS: i64 = 1_577_836_800_000;

/// A wall clock after 2083 counts as this one, so that a wrong clock cannot use up epochs or ids.
const CLOCK_MS_MAX: i64 = EPOCH_ORIGIN_MS + 2_000_000_000_000;

/// More producer ids than a broker issues in a millisecond. The ids stay exact in a JSON number.
const PRODUCER_IDS_PER_MS: i64 = 1_000;

/// Returns the wall clock, in milliseconds, of the restore that began a leader epoch.
pub(crate) fn restored_at_ms(leader_epoch: i32) -> i64 {
    EPOCH_ORIGIN_MS + i64::from(leader_epoch) * 1_000
}

impl Node {
    /// Returns the leader epoch of the embedded logs.
    pub fn leader_epoch(&self) -> i32 {
        self.state.leader_epoch
    }

    /// Skips all producer ids that a broker on any copy of this state may have issued until `now`.
    pub fn skip_producer_ids(&mut self, now: Now) {
        self.producer_id_floor = now.wall_ms.clamp(0, CLOCK_MS_MAX) * PRODUCER_IDS_PER_MS;
        self.producer_ids = 0..0;
    }

    /// Decides about the first start from a backup. Each list of commands is one bundle of the journal.
    ///
    /// Transactional ids are forgotten as if they had expired. Their producers could otherwise commit a transaction of which
    /// a part is lost, or share an epoch with their successors.
    pub fn plan_restore(&self, now: Now) -> Vec<Vec<Command>> {
        let seconds = (now.wall_ms.clamp(EPOCH_ORIGIN_MS, CLOCK_MS_MAX) - EPOCH_ORIGIN_MS) / 1_000;
        let next = self.leader_epoch().saturating_add(1);
        let leader_epoch = i32::try_from(seconds).map_or(next, |seconds| seconds.max(next));
        let at_ms = self.dated(now).wall_ms;
        let ids = self.transactions.iter().map(|(id, one)| {
            let abort =
                (one.state == TxnState::Ongoing).then(|| end(id, Ending::Fenced, one.producer, at_ms));
            let gone = Command::Txn(TxnChange::Gone { id: id.to_owned() });
            abort.into_iter().chain([gone]).collect()
        });
        std::iter::once(vec![Command::Restored { leader_epoch }])
            .chain(ids)
            .collect()
    }

    pub(super) fn apply_restored(&mut self, leader_epoch: i32) {
        for log in self.logs.values_mut() {
            log.begin_epoch(leader_epoch);
        }
    }
}
