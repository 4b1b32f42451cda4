//! The leader epochs of one partition, and which records a change of leader has lost.
//!
//! Bounds and cached batches are all of the log as it was in one leader epoch. Every Fetch names that epoch, so a later
//! leader rejects it. The epoch advances only after that leader has said where the former epoch ends in its log (KIP-320).

use std::collections::{BTreeMap, VecDeque};

use anabranch_core::ids::Offset;

/// Epochs of batches, and losses, that are remembered. The oldest are dropped.
const REMEMBERED_MAX: usize = 32;

/// The latest epoch in a new leader's log that is not above the one asked for, and the offset after it.
#[derive(Clone, Copy, Debug)]
pub(super) struct EpochEnd {
    pub(super) epoch: i32,
    pub(super) offset: Offset,
}

/// The records `from..upto`, which the log had in `epoch`.
#[derive(Clone, Copy, Debug)]
struct Loss {
    epoch: i32,
    from: Offset,
    upto: Offset,
}

#[derive(Debug)]
pub(super) struct Epochs {
    /// -1 until a leader has reported.
    current: i32,
    /// The lowest offset that was read of each epoch.
    first_read: BTreeMap<i32, Offset>,
    losses: VecDeque<Loss>,
}

impl Epochs {
    pub(super) fn new(current: i32) -> Self {
        Self {
            current,
            first_read: BTreeMap::new(),
            losses: VecDeque::new(),
        }
    }

    pub(super) fn current(&self) -> i32 {
        self.current
    }

    /// Notes a batch that was written in `epoch` at `offset`.
    pub(super) fn note_read(&mut self, epoch: i32, offset: Offset) {
        let first = self.first_read.entry(epoch).or_insert(offset);
        *first = offset.min(*first);
        if self.first_read.len() > REMEMBERED_MAX {
            self.first_read.pop_first();
        }
    }

    /// Moves on to a later epoch, in whose log the current one has this `end`. Returns the first lost offset, or `None`
    /// if the log still has all records below `high_watermark`.
    pub(super) fn advance(&mut self, to: i32, end: EpochEnd, high_watermark: Offset) -> Option<Offset> {
        let epoch = std::mem::replace(&mut self.current, to);
        // After two unclean elections the log may have older records at the offsets of an epoch that it lacks.
        let lacking = self.first_read.split_off(&end.epoch.saturating_add(1));
        let from = lacking.into_values().fold(end.offset, Offset::min);
        if from >= high_watermark {
            return None;
        }
        self.first_read.retain(|_, first| *first < from);
        if self.losses.len() == REMEMBERED_MAX {
            self.losses.pop_front();
        }
        self.losses.push_back(Loss {
            epoch,
            from,
            upto: high_watermark,
        });
        Some(from)
    }

    /// Returns where a group resumes that committed `offset` in `epoch`: before the lost records that it had passed,
    /// since other records have their offsets now.
    pub(super) fn resume_offset(&self, offset: Offset, epoch: i32) -> Offset {
        self.losses.iter().fold(offset, |offset, loss| {
            if (0..=loss.epoch).contains(&epoch) && offset <= loss.upto {
                offset.min(loss.from)
            } else {
                offset
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns epoch 5 of a log of 200 records, of which the second half was written in epoch 3.
    fn read() -> Epochs {
        let mut epochs = Epochs::new(5);
        for (epoch, offset) in [(3, 150), (1, 0), (3, 100)] {
            epochs.note_read(epoch, offset);
        }
        epochs
    }

    #[test]
    fn records_are_lost_from_where_the_logs_diverge() {
        let lost = |epoch, offset| read().advance(6, EpochEnd { epoch, offset }, 200);
        assert_eq!(lost(5, 250), None);
        assert_eq!(lost(3, 200), None, "nothing was written in epoch 5");
        assert_eq!(lost(3, 170), Some(170));
        assert_eq!(lost(1, 60), Some(60));
        assert_eq!(lost(1, 300), Some(100), "the leader of epoch 1 is back");
    }

    #[test]
    fn only_a_commit_from_before_a_loss_is_lowered() {
        let mut epochs = read();
        epochs.advance(
            6,
            EpochEnd {
                epoch: 3,
                offset: 170,
            },
            200,
        );
        let commits = [(200, 5), (180, 3), (160, 3), (200, 6), (200, -1), (900, 3)];
        let resumed = commits.map(|(offset, epoch)| epochs.resume_offset(offset, epoch));
        assert_eq!(resumed, [170, 170, 160, 200, 200, 900]);
    }
}
