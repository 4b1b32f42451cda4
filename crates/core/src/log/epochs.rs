//! The leader epochs of a log. Only a restore begins a new one: by it a consumer finds out that the records which it has
//! read last are gone, and where to continue (KIP-320).

use super::Log;
use crate::codec::{CodecError, Decoder, Encoder};
use crate::ids::Offset;

/// The current leader epoch of a log, and where the earlier ones ended.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LeaderEpochs {
    pub(super) current: i32,
    /// Epoch and end offset, both ascending.
    ended: Vec<(i32, Offset)>,
}

impl LeaderEpochs {
    /// Stands for offsets that have no epoch.
    pub const NONE: Self = Self {
        current: -1,
        ended: Vec::new(),
    };

    /// Returns the epoch in which the record at `offset` was written, or will be.
    pub fn at(&self, offset: Offset) -> i32 {
        let found = self.ended.iter().find(|(_, end)| offset < *end);
        found.map_or(self.current, |(epoch, _)| *epoch)
    }
}

impl Log {
    /// Returns the leader epochs.
    pub fn leader_epochs(&self) -> &LeaderEpochs {
        &self.epochs
    }

    /// Returns the largest epoch that is not above `epoch`, and its end offset, at least the log start. Returns `None`
    /// unless `epoch` is an earlier one than the current.
    pub fn end_of_earlier_epoch(&self, epoch: i32) -> Option<(i32, Offset)> {
        let found = self.epochs.ended.iter().rfind(|(ended, _)| *ended <= epoch);
        let found = found.filter(|_| epoch < self.epochs.current);
        found.map(|(epoch, end)| (*epoch, self.start.max(*end)))
    }

    /// Ends the current epoch at the end of the log, unless `epoch` is no later one.
    pub(crate) fn begin_epoch(&mut self, epoch: i32) {
        if epoch > self.epochs.current.max(0) {
            self.epochs.ended.push((self.epochs.current, self.next_offset));
            self.epochs.current = epoch;
            self.producers.mark_restored(self.producers.len());
        }
    }

    /// Writes what restores have left in the log; nothing if there was none.
    pub(super) fn put_restores(&self, e: &mut Encoder) {
        if self.epochs.current > 0 {
            e.list(&self.epochs.ended, |e, (epoch, end)| {
                e.ivar(i64::from(*epoch));
                e.ivar(*end);
            });
            e.uvar(self.producers.restored_count() as u64);
        }
    }

    pub(super) fn get_restores(&mut self, d: &mut Decoder<'_>) -> Result<(), CodecError> {
        if self.epochs.current <= 0 {
            return Ok(());
        }
        let ended = d.list(|d| Ok::<_, CodecError>((d.ivar32()?, d.ivar()?)))?;
        let all = ended
            .iter()
            .copied()
            .chain([(self.epochs.current, self.next_offset)]);
        let restored = d.uvar32()? as usize;
        if !all.is_sorted_by(|a, b| a.0 < b.0 && a.1 <= b.1) || restored > self.producers.len() {
            return Err(d.invalid("the leader epochs of a log contradict it"));
        }
        self.epochs.ended = ended;
        self.producers.mark_restored(restored);
        Ok(())
    }
}
