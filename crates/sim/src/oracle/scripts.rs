//! A reader outside a group that looks like one of its members is never taken for that member.
//!
//! - The reader gets log offsets and every record, after a bounded wait.
//! - None of its requests moves a cursor, marks a group, or reads a slice.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_core::cursor::{Cursor, SliceId};
use anabranch_core::group::Coordinator;
use anabranch_engine::fetch::Look;
use anabranch_engine::slice_fetch::Part;
use anabranch_wire::batch::BatchIter;

use super::commits::Key;
use super::exemptions::Exemption;
use super::{Oracles, Violation, log_offset, slice_of};
use crate::message::{Got, Tp};
use crate::record;

/// The sentence about the reader.
pub const READER: &str = "a reader outside the group gets log offsets and all records, after a bounded wait";
/// The sentence about the group.
pub const GROUP: &str = "no request of a reader outside the group moves or marks it";

/// How long a Fetch of the script waits, in milliseconds.
pub const FETCH_WAIT_MS: u64 = 500;
/// How long records may be withheld from it, in milliseconds: two revocations, as the manual says.
const WITHHELD_MS_MAX: u64 = 32_000;

/// Of each group, whether it is marked, and its cursors.
#[derive(Debug, PartialEq, Eq)]
pub struct Standing(Vec<(bool, Vec<(Tp, Cursor)>)>);

impl Standing {
    /// Copies what a Fetch of the script must leave as it is.
    pub fn of(groups: &Coordinator) -> Self {
        let all = groups.groups().values().map(|group| {
            let cursors = group.cursors.iter().map(|(tp, cursor)| (*tp, cursor.clone()));
            (group.never_split.is_some(), cursors.collect())
        });
        Self(all.collect())
    }
}

/// The members whose seeks look like a script's requests, and that get all keys until their next commit.
#[derive(Debug, Default)]
pub struct UnprovenSeeks {
    /// By client, until the partition is revoked.
    seeks: BTreeMap<(usize, Tp), Exemption>,
    /// The partitions in which a member has started in its slice.
    read_in_slices: BTreeSet<Key>,
}

impl UnprovenSeeks {
    /// Notes that a member leaves the position `from`.
    pub fn sought(&mut self, client: usize, tp: Tp, from: i64, kind: Exemption) {
        if slice_of(from).is_some() {
            self.seeks.insert((client, tp), kind);
        }
    }

    /// Notes that a member starts at a slice offset: its position, or that of an offset reset.
    pub fn reads_slice(&mut self, key: &Key) {
        self.read_in_slices.insert(key.clone());
    }

    /// Ends a client's seek: it has lost its position with an assignment, or is in its slice again.
    pub fn end(&mut self, client: usize, tp: Tp) {
        self.seeks.remove(&(client, tp));
    }

    /// Returns why a client may read the log beside other members.
    pub(super) fn exemption(&self, client: usize, key: &Key) -> Option<Exemption> {
        let kind = *self.seeks.get(&(client, key.1))?;
        (kind != Exemption::StoredOffsetBesideSlices || self.read_in_slices.contains(key)).then_some(kind)
    }
}

impl Oracles {
    /// Checks the broker's look at a Fetch of the script.
    pub fn screened_for_script(&mut self, before: &Standing, after: &Standing, look: &Look) {
        let has_slice = look
            .iter()
            .flatten()
            .any(|seen| matches!(seen.part, Part::Slice(_) | Part::Later(_)));
        if has_slice || before != after {
            let detail = format!(
                "its Fetch reads a slice: {has_slice}; changes a group: {}",
                before != after
            );
            self.judge(Err(Violation::new(GROUP, detail)));
        }
    }

    /// Checks the response to a ListOffsets of the script. A library that `checks_start` may get an end above all slices.
    pub fn listed_for_script(&mut self, key: &Key, offset: i64, checks_start: bool) {
        if slice_of(offset).is_some_and(|id| !checks_start || id != SliceId::LAST) {
            self.judge(Err(Violation::new(
                READER,
                format!("{key:?}: it is told {offset}"),
            )
            .about(key)));
        }
    }

    /// Checks a Fetch response of the script, and returns its next offset. Counts the responses in a row that are `withheld`.
    pub fn read_by_script(&mut self, key: &Key, got: &Got, withheld: &mut u64) -> i64 {
        let (bytes, mut next) = (got.batches.concat(), got.asked);
        let mut problem = (slice_of(got.asked) == Some(SliceId::LAST)).then(|| "no error".to_owned());
        for (at, header) in BatchIter::new(&bytes).flatten() {
            let records = record::read(&bytes[at..at + header.size()]).unwrap_or_default();
            for (offset, id) in records.into_iter().filter(|(offset, _)| *offset >= got.asked) {
                if offset != next {
                    problem = Some(format!("{offset} instead of {next}"));
                }
                next = offset + 1;
                let verdict = self
                    .agreement
                    .observe(got.tp, log_offset(offset), id, "the script");
                self.judge(verdict);
            }
        }
        *withheld = if next == got.asked && next < got.high_watermark {
            *withheld + 1
        } else {
            0
        };
        if *withheld > 0 {
            self.deferrals.left_slice(&key.0, self.step);
        }
        if *withheld * FETCH_WAIT_MS > WITHHELD_MS_MAX {
            if self.tenants.has_stopped_key(&key.0) && self.marks.has_own_position(&key.0) {
                self.exemptions.note(Exemption::ReaderBesideSuspendedKey);
                *withheld = 0;
            } else {
                problem = Some(format!("nothing, {withheld} times"));
            }
        }
        if let Some(problem) = problem {
            let detail = format!("{key:?}: it asks at {} and gets {problem}", got.asked);
            self.judge(Err(Violation::new(READER, detail).about(key)));
        }
        next
    }
}
