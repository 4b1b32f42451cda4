//! Counts the offsets of a log that no reader of committed records gets: markers and aborted records.
//!
//! The running total is sampled at the end of each transaction, and interpolated between samples. Old samples are thinned
//! out, so the count is exact near the end of the log unless an aborted transaction had other batches between its own.

use crate::codec::{CodecError, Decoder, Encoder};
use crate::ids::Offset;
use crate::limits::LAG_SAMPLES_MAX;

/// Samples of an offset and the number of skipped offsets below it. Both ascend.
#[derive(Clone, Debug, Default)]
pub(super) struct Skipped(Vec<(Offset, i64)>);

impl Skipped {
    /// Notes that `count` of the offsets `from..upto` are skipped. `upto` is the end of the log.
    pub(super) fn add(&mut self, from: Offset, upto: Offset, count: i64) {
        let last = self.0.last().copied();
        let total = last.map_or(0, |(_, total)| total);
        // A single one is the last offset, where the interpolation puts it anyway.
        if last.is_none_or(|(offset, _)| count > 1 && offset < from) {
            self.0.push((from, total));
        }
        self.0.push((upto, total.saturating_add(count)));
        if self.0.len() > LAG_SAMPLES_MAX {
            let mut index = 0;
            self.0.retain(|_| {
                index += 1;
                index % 2 == 1 || index > LAG_SAMPLES_MAX / 2
            });
        }
    }

    /// Estimates how many offsets below `offset` are skipped.
    pub(super) fn below(&self, offset: Offset) -> i64 {
        let next = self.0.partition_point(|(at, _)| *at <= offset);
        let Some(&(from, before)) = self.0[..next].last() else {
            return 0;
        };
        let Some(&(upto, after)) = self.0.get(next) else {
            return before;
        };
        let part = i128::from(after - before) * i128::from(offset - from) / i128::from(upto - from);
        before + part as i64
    }

    pub(super) fn put(&self, e: &mut Encoder) {
        e.list(&self.0, |e, (offset, total)| {
            e.ivar(*offset);
            e.ivar(*total);
        });
    }

    pub(super) fn get(d: &mut Decoder<'_>) -> Result<Self, CodecError> {
        let samples = d.list(|d| Ok::<_, CodecError>((d.ivar()?, d.ivar()?)))?;
        let is_valid = samples.iter().all(|(offset, total)| *offset >= 0 && *total >= 0)
            && samples.is_sorted_by(|a, b| a.0 < b.0 && a.1 <= b.1);
        match is_valid {
            true => Ok(Self(samples)),
            false => Err(d.invalid("the samples of skipped offsets do not ascend")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recent_markers_are_counted_exactly_and_old_ones_closely() {
        let mut skipped = Skipped::default();
        // Nine records and a marker, ten thousand times.
        for end in (10..=100_000).step_by(10) {
            skipped.add(end - 1, end, 1);
        }
        assert!(skipped.0.len() <= LAG_SAMPLES_MAX);
        for offset in 0..=100_000 {
            let error = (skipped.below(offset) - offset / 10).abs();
            assert!(error <= i64::from(offset < 99_000), "{error} at {offset}");
        }
    }
}
