//! An operator's request to skip a record that no member can process. `ownership::skipped` carries it out.

use crate::cursor::{Cursor, Plain};
use crate::elastic::Elastic;
use crate::group::hooks::Rebalance;
use crate::group::model::{GroupEdit, GroupView, TopicPartition};
use crate::ids::Offset;
use crate::limits::{SKIPPED_RECORDS_MAX, reached};

/// Why a record was not skipped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NotSkipped {
    /// The group does not exist, or has no committed offset in the partition's log.
    Unknown,
    /// The members assign partitions in a way of their own, so the broker cannot make the owner fetch its position again.
    NotDivided,
    /// Not returned any more: a record need not be a member's first uncommitted one.
    NotNext(Vec<(String, Offset)>),
    /// The offset is not among those of the log.
    OutOfRange(std::ops::Range<Offset>),
    /// The group has committed this offset, which is after the record.
    Passed(Offset),
    /// Uncommitted records lie before the record, and the group cannot be given a slice without it.
    NeedsSlices {
        /// The committed offset.
        committed: Offset,
        /// Why not, as a clause.
        reason: String,
    },
    /// The group has yet to pass [`SKIPPED_RECORDS_MAX`] skipped records of the partition.
    TooMany,
}

impl Elastic {
    /// Keeps one record from a group. `inherited` counts as its committed offset if it has no cursor.
    pub(crate) fn skip_record(
        &mut self,
        group: &mut GroupEdit<'_, '_>,
        tp: TopicPartition,
        offset: Offset,
        inherited: Option<Plain>,
    ) -> Result<Rebalance, NotSkipped> {
        let holders = self.holders_of(group.view(), tp, offset);
        let rebalance = self.skip_unannounced(group, tp, offset, inherited)?;
        self.delivery
            .record_skipped(group.now().mono_ms, group.id, holders);
        let topic = group.topics().by_id(tp.0).map_or("", |topic| topic.name);
        let text = format!(
            "an operator skipped the record at offset {offset} of {topic}-{}",
            tp.1
        );
        group.note_skip(tp, offset, &text);
        group.notice(text);
        Ok(rebalance)
    }

    /// Returns the members that may be working on a record.
    pub(crate) fn holders_of(&self, group: GroupView<'_>, tp: TopicPartition, offset: Offset) -> Vec<String> {
        super::delivery::holders_of(group, &self.ownership, tp, offset)
    }

    /// Skips a record without a line in the broker's log.
    pub(super) fn skip_unannounced(
        &mut self,
        group: &mut GroupEdit<'_, '_>,
        tp: TopicPartition,
        offset: Offset,
        inherited: Option<Plain>,
    ) -> Result<Rebalance, NotSkipped> {
        let (view, topics) = (group.view(), group.topics());
        // A node forgets a group soon after its last member, and Kafka keeps its offsets.
        let is_forgotten = view.state.is_none();
        if is_forgotten && inherited.is_none() {
            return Err(NotSkipped::Unknown);
        }
        let has_members = view.state.is_some_and(|state| !state.is_empty());
        let log = topics.log_start(tp.0, tp.1)..topics.high_watermark(tp.0, tp.1);
        if !log.contains(&offset) {
            return Err(NotSkipped::OutOfRange(log));
        }
        let unsplit = match view.cursor(tp) {
            Some(Cursor::Divided(_)) => None,
            Some(Cursor::Plain(committed)) => {
                Some(start_of(group, Some(committed.clone()), log.start, offset)?)
            }
            None => Some(start_of(group, inherited, log.start, offset)?),
        };
        let lowest = unsplit.as_ref().map(|committed| committed.offset);
        let lowest = lowest
            .or_else(|| self.ownership.positions(view).lowest(tp))
            .unwrap_or(offset);
        let mut skipped = view.skipped(tp).cloned().unwrap_or_default();
        // A member that commits on delivery may still be retrying the record before its committed offset.
        if skipped.insert(offset) && offset + Offset::from(has_members) < lowest {
            return Err(NotSkipped::Passed(lowest));
        }
        if has_members && view.consumer().is_none() {
            return Err(NotSkipped::NotDivided);
        }
        if unsplit.is_some() && view.first_unskipped(tp, lowest) < offset {
            group
                .may_read_slices(&self.clients, tp)
                .map_err(|why| NotSkipped::NeedsSlices {
                    committed: lowest,
                    reason: why.to_string(),
                })?;
        }
        if reached::SKIPPED_RECORDS_MAX.when(skipped.len() > SKIPPED_RECORDS_MAX) {
            skipped = skipped.split_off(&lowest.min(offset));
        }
        if skipped.len() > SKIPPED_RECORDS_MAX {
            return Err(NotSkipped::TooMany);
        }
        if is_forgotten && let Some(committed) = &unsplit {
            // That creates the group, without which no skip is stored.
            group.store_past_skipped(tp, committed.clone());
        }
        group.set_skipped(tp, skipped);
        if let Some(committed) = unsplit {
            group.store_past_skipped(tp, committed);
        }
        self.control.plan_soon(group);
        Ok(self.ownership.apply_skip(group, tp, offset))
    }
}

/// Returns where the group starts in an unsplit partition. Without a committed offset in the log that depends on its
/// clients' `auto.offset.reset`, and is known only if they have come to the log's first record.
fn start_of(
    group: &GroupEdit<'_, '_>,
    committed: Option<Plain>,
    log_start: Offset,
    skipped: Offset,
) -> Result<Plain, NotSkipped> {
    match committed {
        Some(committed) if committed.offset >= log_start => Ok(committed),
        _ if skipped == log_start => Ok(Plain {
            offset: log_start,
            leader_epoch: -1,
            commit_ms: group.now().wall_ms,
            ..Plain::default()
        }),
        _ => Err(NotSkipped::Unknown),
    }
}
