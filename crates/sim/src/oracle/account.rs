//! The records that operators are shown add up to those that no member has processed.
//!
//! The broker learns of a processed record from its commit. So it must show each record that no member has processed, and
//! none that is committed. The two bounds meet whenever the members have committed their work. Nothing here changes the
//! broker: the oracle makes the counts from its own records, and keeps them to itself.

use std::collections::BTreeMap;

use anabranch_core::cursor::{Cursor, Live, Pieces};
use anabranch_core::group::account::{CommittedLag, LagCounts, PartitionAccount};
use anabranch_core::group::{Part, Topics, Withheld};
use anabranch_core::node::Node;
use anabranch_core::slots::SlotSet;
use anabranch_wire::slot::Slot;

use super::commits::Key;
use super::truth::{Barrier, Records};
use super::{Oracles, Verdict, Violation, moves, watch};

/// The sentence about the sum.
pub const ADDS_UP: &str =
    "the unread records that are shown are at least the unprocessed ones, and at most the uncommitted ones";
/// The sentence about suspensions.
pub const SUSPENDED: &str =
    "the records of a suspended part are shown as suspended, and no others unless they wait with it";

/// How many records of a partition an account has to show.
#[derive(Debug, Default)]
struct Bounds {
    least: u64,
    most: u64,
}

impl Bounds {
    fn add(&mut self, is_unprocessed: bool) {
        self.least += u64::from(is_unprocessed);
        self.most += 1;
    }

    fn contains(&self, records: u64) -> bool {
        (self.least..=self.most).contains(&records)
    }
}

impl Oracles {
    /// Checks the account of a group at a broker all of whose changes are durable.
    ///
    /// # Errors
    /// A partition's figures are wrong.
    pub fn check_account(&self, node: &Node, group: &str) -> Verdict {
        let topics = node.partitions();
        let groups = node.groups();
        let counts = self.count_lags(node, group);
        let account = groups.account(&topics, group).with_counts(&counts);
        let withheld = groups.withheld(&topics, group);
        for (tp, cursor, committed) in groups.committed_in(group, ..) {
            let log = node
                .topic_by_id(tp.0)
                .and_then(|topic| node.log(topic.log(tp.1)?));
            // Kafka loses records there.
            let Some(log) = log.filter(|_| tp != moves::PARTITION) else {
                continue;
            };
            let shown = account.of(&topics, CommittedLag::of(log, committed));
            let key = (group.to_owned(), tp);
            self.check_partition(node, &key, cursor, &shown, withheld.get(&tp))?;
        }
        Ok(())
    }

    /// Makes the counts that the account of a group asks for.
    fn count_lags(&self, node: &Node, group: &str) -> LagCounts {
        let topics = node.partitions();
        let mut counts = LagCounts::default();
        let account = node.groups().account(&topics, group);
        for count in account.counts_wanted(&topics, &BTreeMap::new()) {
            let sieve = &count.sieve;
            let records = self.replay.truth().in_group(&(group.to_owned(), count.key));
            let all = records
                .into_iter()
                .flat_map(|records| records.range(sieve.start(), sieve.to()));
            let mut by_slot = BTreeMap::<Slot, u64>::new();
            for (_, slot) in all.filter(|(offset, slot)| sieve.keeps(*slot, *offset)) {
                *by_slot.entry(slot).or_default() += 1;
            }
            counts.note(group, count, &|slot| by_slot.get(&slot).copied().unwrap_or(0), 0);
        }
        counts
    }

    fn check_partition(
        &self,
        node: &Node,
        key: &Key,
        cursor: &Cursor,
        shown: &PartitionAccount,
        withheld: Option<&Withheld>,
    ) -> Verdict {
        let Some(records) = self.replay.truth().in_group(key) else {
            return Ok(());
        };
        let (group, tp) = key;
        let topics = node.partitions();
        let durable = match cursor {
            Cursor::Plain(plain) => Pieces::of(plain.offset, &SlotSet::all()),
            Cursor::Divided(split) => split.resume(&Live::default()),
        };
        let brakes = node.groups().brakes(group);
        let values = brakes.suspended_parts().filter_map(Part::key);
        let held: SlotSet = values
            .filter_map(|value| node.groups().slot_of_key(&topics, group, *tp, value))
            .collect();
        let start = topics.log_start(tp.0, tp.1).max(durable.lowest().unwrap_or(0));
        let end = topics.high_watermark(tp.0, tp.1);
        // The oracles do not keep the records of compacted topics.
        if (records.range(start, end).count() as i64) < end - start {
            return Ok(());
        }
        // The oracles of commits and deletions judge the records below this.
        let needed_from =
            watch::start_of(node, &self.log_start, *tp).max(node.groups().committed(group, *tp).unwrap_or(0));
        let barriers = self.replay.truth().of(*tp).map(Records::barriers);
        // Such a batch goes whole to one slot.
        let is_unopened = |offset| barriers.and_then(|all| all.get(&offset)) == Some(&Barrier::Unopened);
        let mut unread = Bounds::default();
        let mut suspended = Bounds::default();
        for (offset, slot) in records.range(start, end) {
            if durable.from_of(slot).is_some_and(|from| from <= offset) {
                let is_unprocessed =
                    offset >= needed_from && !is_unopened(offset) && !self.delivery.has(key, offset);
                unread.add(is_unprocessed);
                if withheld.is_some() || held.contains(slot) {
                    suspended.add(is_unprocessed);
                }
            }
        }
        for (sentence, bounds, records) in [
            (ADDS_UP, unread, shown.unread()),
            (SUSPENDED, suspended, shown.suspended),
        ] {
            if !bounds.contains(records) {
                let detail = format!("{key:?} shows {records} outside of {bounds:?}: {shown:?}");
                return Err(Violation::new(sentence, detail).about(key));
            }
        }
        Ok(())
    }
}
