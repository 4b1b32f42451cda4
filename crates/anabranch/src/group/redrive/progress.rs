//! Which letters of one partition are done. It is stored as an offset of the group `GROUP.redrive`, with its metadata.
//!
//! `docs/format/redrive.md` has the format.

use std::ops::Range;

use anabranch_wire::ErrorCode;

use super::permissions;
use crate::client::{Admin, ApiError, TopicPartition};
use crate::failure::{Failure, Outcome};
use crate::group::group_failure;

/// The ranges may take so many of the 4,096 bytes that Kafka allows for metadata by default. The rest is for a write and
/// for the gaps while it goes on.
pub(super) const RANGES_BYTES_MAX: usize = 2_800;

/// A century: the progress must last as long as the letters. Kafka adds this to its clock, so the largest number would overflow.
const RETENTION_MS: i64 = 100 * 365 * 86_400_000;

/// A write whose result is not stored yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Write {
    pub(super) target: TopicPartition,
    /// Its records are not older than this, in milliseconds since 1970.
    pub(super) time_ms: i64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Progress {
    /// All letters below it are done.
    pub(super) offset: i64,
    /// Further ones that are. The ranges ascend, and none touches another or `offset`.
    done: Vec<Range<i64>>,
    pub(super) write: Option<Write>,
}

impl Progress {
    pub(super) fn is_done(&self, offset: i64) -> bool {
        let range = self
            .done
            .get(self.done.partition_point(|range| range.end <= offset));
        offset < self.offset || range.is_some_and(|range| range.contains(&offset))
    }

    pub(super) fn finish(&mut self, mut offsets: Range<i64>) {
        if offsets.is_empty() {
            return;
        }
        let first = self.done.partition_point(|range| range.end < offsets.start);
        let end = self.done.partition_point(|range| range.start <= offsets.end);
        for touched in self.done.drain(first..end) {
            offsets = offsets.start.min(touched.start)..offsets.end.max(touched.end);
        }
        if offsets.start <= self.offset {
            self.offset = self.offset.max(offsets.end);
        } else {
            self.done.insert(first, offsets);
        }
    }

    /// Returns RANGES.
    pub(super) fn ranges(&self) -> String {
        let ends = std::iter::once(self.offset).chain(self.done.iter().map(|range| range.end));
        let each = self.done.iter().zip(ends);
        Vec::from_iter(
            each.map(|(range, before)| format!("{}+{}", range.start - before, range.end - range.start)),
        )
        .join(",")
    }

    fn metadata(&self) -> String {
        let ranges = if self.done.is_empty() {
            "-".to_owned()
        } else {
            self.ranges()
        };
        match &self.write {
            Some(Write { target, time_ms }) => {
                format!("redrive {ranges} {} {} {time_ms}", target.topic, target.partition)
            }
            None if self.done.is_empty() => String::new(),
            None => format!("redrive {ranges}"),
        }
    }

    /// Reads a committed offset. Metadata of another program says nothing. Returns `None` if its own is malformed.
    fn parse(offset: i64, metadata: &str) -> Option<Self> {
        let mut progress = Self {
            offset: offset.max(0),
            ..Self::default()
        };
        let Some(fields) = metadata.strip_prefix("redrive ") else {
            return Some(progress);
        };
        let fields = Vec::from_iter(fields.split(' '));
        let mut end = progress.offset;
        for range in fields[0].split(',').filter(|range| *range != "-") {
            let (gap, length) = range.split_once('+')?;
            let start = end.checked_add_unsigned(gap.parse().ok()?)?;
            end = start.checked_add_unsigned(length.parse().ok()?)?;
            progress.finish(start..end);
        }
        progress.write = match fields[1..] {
            [] => None,
            [topic, partition, time_ms] => Some(Write {
                target: TopicPartition {
                    topic: topic.to_owned(),
                    partition: partition.parse().ok()?,
                },
                time_ms: time_ms.parse().ok()?,
            }),
            _ => return None,
        };
        Some(progress)
    }
}

/// The committed offset that has the progress of one partition.
pub(super) struct Store<'a> {
    admin: &'a Admin,
    group: &'a str,
    at: &'a TopicPartition,
    stored: Progress,
}

impl<'a> Store<'a> {
    pub(super) fn open(
        admin: &'a Admin,
        group: &'a str,
        at: &'a TopicPartition,
    ) -> Outcome<(Self, Progress)> {
        let mut store = Self {
            admin,
            group,
            at,
            stored: Progress::default(),
        };
        let progress = store.load()?;
        store.stored = progress.clone();
        Ok((store, progress))
    }

    fn failure(&self, error: &ApiError, verb: &str) -> Failure {
        let failure = group_failure(error, self.group, verb);
        let name = if error.is(ErrorCode::TopicAuthorizationFailed) {
            &self.at.topic
        } else {
            self.group
        };
        permissions::explain(failure, error, "Read", name)
    }

    fn load(&self) -> Outcome<Progress> {
        let committed = match self.admin.committed(self.group)? {
            Err(error) if error.is(ErrorCode::GroupIdNotFound) => Vec::new(),
            committed => committed.map_err(|error| self.failure(&error, "describe"))?,
        };
        let Some(own) = committed.iter().find(|one| one.at == *self.at) else {
            return Ok(Progress::default());
        };
        Progress::parse(own.offset, &own.metadata).ok_or_else(|| {
            Failure::failed(format!(
                "the offset of group \"{}\" in {}-{} has malformed metadata",
                self.group, self.at.topic, self.at.partition
            ))
            .hint("`anabranch group reset` sets the offset of the next letter")
        })
    }

    pub(super) fn save(&mut self, progress: &Progress) -> Outcome {
        if self.load()? != self.stored {
            let text = format!(
                "another redrive has changed the offsets of group \"{}\"",
                self.group
            );
            return Err(Failure::failed(text).hint("run one at a time"));
        }
        let offsets = [(self.at.clone(), progress.offset)];
        let results =
            self.admin
                .commit_with(self.group, &offsets, &progress.metadata(), Some(RETENTION_MS))?;
        if let Some(error) =
            results.map_or_else(Some, |results| results.into_iter().find_map(|one| one.error))
        {
            return Err(self.failure(&error, "commit for"));
        }
        self.stored = progress.clone();
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    proptest::proptest! {
        #[test]
        fn it_is_a_set_of_offsets_that_survives_its_metadata(
            ranges in proptest::collection::vec((0..60_i64, 0..5_i64), 0..20),
            is_writing: bool,
        ) {
            let mut progress = Progress::default();
            for (start, length) in &ranges {
                progress.finish(*start..start + length);
            }
            for offset in 0..70 {
                let is_done = ranges.iter().any(|(start, length)| (*start..start + length).contains(&offset));
                assert_eq!(progress.is_done(offset), is_done, "{offset}");
            }
            let target = TopicPartition { topic: "t".into(), partition: 2 };
            progress.write = is_writing.then_some(Write { target, time_ms: 7 });
            assert_eq!(Progress::parse(progress.offset, &progress.metadata()), Some(progress));
        }
    }

    #[test]
    fn malformed_metadata_is_no_progress() {
        for metadata in [
            "redrive ",
            "redrive 1",
            "redrive -1+2",
            "redrive - t",
            "redrive 1+9223372036854775807",
        ] {
            assert_eq!(Progress::parse(5, metadata), None, "{metadata}");
        }
    }
}
