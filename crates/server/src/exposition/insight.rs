//! What must be read, or counted, to be told: it is done behind a scrape, for the next one.
//!
//! A scrape takes what is in memory, of a bounded number of partitions, and waits for no read of the log. What it lacked is looked up by one thread at a time,
//! within bounds: the timestamps of the oldest unread records, and how the unread records of divided partitions are
//! spread over their slots. That count reads megabytes, so it is left out for a group that has no connected member, or
//! whose unread records are those of the last count.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use anabranch_core::elastic::{DividedView, Reading, SlotCounts, Snapshot};
use anabranch_core::ids::{LogId, Offset};
use anabranch_core::limits::METRIC_SERIES_MAX;
use anabranch_engine::counting::{CountTask, Counted};
use anabranch_wire::slot::{SLOTS, Slot};

use super::scrape::{Place, Scrape};
use super::trend::{Outlook, Trends, Wanted};
use super::{apart, deferral};
use crate::broker::Broker;
use crate::broker::unread::{self, OldestUnread};
use crate::support::shutdown::Phase;

/// Batches that are looked up behind one scrape.
const READS_MAX: usize = 512;

/// Groups whose slots are counted behind one scrape: those with the most unread records in divided partitions.
const GROUPS_MAX: usize = 8;

/// Counts for one of them.
const COUNTS_MAX: usize = 32;

/// Of fewer unread records a share says nothing.
const RECORDS_MIN: u64 = 100;

/// What scrapes remember.
#[derive(Debug, Default)]
pub(crate) struct Insight {
    trends: Mutex<Trends>,
    /// Those of the new records of groups that defer.
    new_trends: Mutex<Trends>,
    /// Those of the partitions with suspended records.
    suspended_trends: Mutex<Trends>,
    is_looking: AtomicBool,
    /// Whether the last scrape has left every group out.
    excludes_all: AtomicBool,
    /// What was last counted for each of at most [`GROUPS_MAX`] groups.
    counted: Mutex<BTreeMap<String, Vec<CountTask>>>,
}

impl Insight {
    fn trends(&self) -> MutexGuard<'_, Trends> {
        lock(&self.trends)
    }

    fn counted(&self) -> MutexGuard<'_, BTreeMap<String, Vec<CountTask>>> {
        self.counted.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Compares a scrape with those before it, and has looked up what it lacked.
    pub(super) fn look(self: Arc<Self>, broker: &Arc<Broker>, scrape: &Scrape) -> Outlook {
        let warning = scrape.excluded.warning();
        let has_warned = self.excludes_all.swap(warning.is_some(), Ordering::Relaxed);
        if let Some(warning) = warning.filter(|_| !has_warned) {
            tracing::warn!("{warning}");
        }
        let left = Cell::new(METRIC_SERIES_MAX);
        let timestamp = |place: &Place| {
            left.set(left.get().checked_sub(1)?);
            newest(
                broker,
                unread::oldest(broker, place.log?, place.from(), place.end, false),
            )
        };
        let now = broker.clock.now();
        let mut outlook = self.trends().look(now, scrape, timestamp);
        let mut wanted = std::mem::take(&mut outlook.wanted);
        wanted.truncate(READS_MAX);
        let mut of_new = lock(&self.new_trends).look(now, &deferral::new_records(scrape), timestamp);
        let mut wanted_new = std::mem::take(&mut of_new.wanted);
        wanted_new.truncate(READS_MAX);
        outlook.add_new_records(of_new);
        let mut of_suspended =
            lock(&self.suspended_trends).look(now, &apart::held_records(scrape), timestamp);
        let mut wanted_suspended = std::mem::take(&mut of_suspended.wanted);
        wanted_suspended.truncate(READS_MAX);
        outlook.add_suspended(of_suspended);
        let divided = divided(scrape);
        self.counted().retain(|group, _| divided.contains(group));
        let has_work = [&wanted, &wanted_new, &wanted_suspended]
            .iter()
            .any(|wanted| !wanted.is_empty())
            || !divided.is_empty();
        if has_work && !self.is_looking.swap(true, Ordering::AcqRel) {
            let broker = Arc::clone(broker);
            tokio::task::spawn_blocking(move || {
                let done = Done(&self.is_looking);
                look_up(&self.new_trends, &broker, &wanted_new);
                look_up(&self.suspended_trends, &broker, &wanted_suspended);
                look_up(&self.trends, &broker, &wanted);
                divided.iter().for_each(|group| count(&self, &broker, group));
                drop(done);
            });
        }
        outlook
    }
}

/// Lets the next one look, however this one ends.
struct Done<'a>(&'a AtomicBool);

impl Drop for Done<'_> {
    fn drop(&mut self) {
        self.0.store(false, Ordering::Release);
    }
}

/// The groups with divided partitions, most unread records first.
fn divided(scrape: &Scrape) -> Vec<String> {
    let unread = |group: &super::scrape::Group| {
        let divided = group.read_places().filter(|place| place.division.is_some());
        let lags: Vec<i64> = divided.map(|place| place.lag).collect();
        let sum = lags.iter().fold(0, |sum: i64, lag| sum.saturating_add(*lag));
        (!lags.is_empty()).then_some((std::cmp::Reverse(sum), group.id.clone()))
    };
    let mut groups: Vec<_> = scrape.groups.iter().filter_map(unread).collect();
    groups.sort_unstable();
    groups.truncate(GROUPS_MAX);
    groups.into_iter().map(|(_, id)| id).collect()
}

/// Returns the newest timestamp of the batch with an unread record, or the present time if there is no such record.
fn newest(broker: &Broker, found: OldestUnread) -> Option<i64> {
    match found {
        OldestUnread::InBatch(header) => (header.max_timestamp >= 0).then_some(header.max_timestamp),
        OldestUnread::Absent => Some(broker.clock.now().wall_ms),
        OldestUnread::Unknown => None,
    }
}

fn lock(trends: &Mutex<Trends>) -> MutexGuard<'_, Trends> {
    trends.lock().unwrap_or_else(PoisonError::into_inner)
}

fn look_up(trends: &Mutex<Trends>, broker: &Broker, wanted: &[Wanted]) {
    // Several groups may stand at one place.
    let mut found = BTreeMap::<(LogId, Offset), Option<i64>>::new();
    let is_running = |_: &&Wanted| broker.shared.shutdown.phase() == Phase::Running;
    for one in wanted.iter().take_while(is_running) {
        let read = || newest(broker, unread::oldest(broker, one.log, one.from, one.end, true));
        let at = found.entry((one.log, one.from)).or_insert_with(read);
        if let Some(at) = *at {
            lock(trends).learn(one, at);
        }
    }
}

/// Counts the unread records of a group's divided partitions by slot.
fn count(insight: &Insight, broker: &Broker, group: &str) {
    if !broker.with(|core| core.node().groups().has_connected_member(group)) {
        return;
    }
    let mut tasks = broker.count_tasks_of(group);
    tasks.truncate(COUNTS_MAX);
    if insight.counted().get(group) == Some(&tasks) {
        return;
    }
    let counted = match broker.count(&tasks) {
        Ok(counted) => counted,
        Err((log, error)) => {
            tracing::debug!(%log, %error, "the hottest slot is not known");
            return;
        }
    };
    insight
        .trends()
        .learn_counts(group, longest_counts(&tasks, &counted));
    if let Some((snapshot, _)) = broker.look_at(group, &counted) {
        let shares = hottest(&snapshot);
        // A member that committed meanwhile may have made the count useless.
        if !shares.is_empty() {
            insight.counted().insert(group.to_owned(), tasks);
        }
        insight.trends().learn_hottest(group, shares);
    }
}

/// Returns the count with the most records of each log, if those are enough to show how keys are spread.
fn longest_counts(tasks: &[CountTask], counted: &Counted) -> BTreeMap<LogId, SlotCounts> {
    let mut longest = BTreeMap::new();
    for task in tasks {
        if let Some(counts) = task.result(counted)
            && counts.total() >= longest.get(&task.log()).map_or(RECORDS_MIN, SlotCounts::total)
        {
            longest.insert(task.log(), counts);
        }
    }
    longest
}

/// The share of the slot with the most unread records in a partition, for each topic that has divided partitions the
/// largest of them.
fn hottest(snapshot: &Snapshot) -> BTreeMap<String, f64> {
    let mut shares = BTreeMap::<String, f64>::new();
    for topic in snapshot.topics.values() {
        for partition in topic.partitions.values() {
            if let Reading::Divided(divided) = &partition.reading
                && let Some(share) = hottest_of(divided)
            {
                let of_topic = shares.entry(topic.name.clone()).or_default();
                *of_topic = of_topic.max(share);
            }
        }
    }
    shares
}

/// `None` if not all of it was counted, or there is too little to tell.
fn hottest_of(divided: &DividedView) -> Option<f64> {
    let mut records = vec![0_u64; SLOTS];
    let mut add = |counts: &SlotCounts| {
        for slot in (0..SLOTS as u16).filter_map(Slot::new) {
            if let Some(sum) = records.get_mut(slot.index()) {
                *sum = sum.saturating_add(counts.get(slot));
            }
        }
    };
    for share in divided.shares.values() {
        let counts = share.counts.as_ref()?;
        add(&counts.movable);
        add(&counts.handed_out);
    }
    for loose in &divided.loose {
        add(loose.counts.as_ref()?);
    }
    let total = records.iter().fold(0, |sum: u64, more| sum.saturating_add(*more));
    let most = records.iter().max().copied().unwrap_or(0);
    (total >= RECORDS_MIN).then(|| most as f64 / total as f64)
}

#[cfg(test)]
mod tests {
    use super::*;
    use anabranch_core::elastic::{ShareCounts, ShareView};

    fn share(counts: Option<&[(u16, u64)]>) -> ShareView {
        let exact = |counts: &[(u16, u64)]| {
            SlotCounts::exact(
                counts
                    .iter()
                    .map(|(slot, records)| (Slot::new(*slot).unwrap(), *records)),
            )
        };
        ShareView {
            counts: counts.map(|counts| ShareCounts {
                movable: exact(counts),
                handed_out: exact(&counts[..1]),
            }),
            ..ShareView::default()
        }
    }

    fn divided(shares: [Option<&[(u16, u64)]>; 2]) -> DividedView {
        let shares = shares.map(share).into_iter().zip(["a", "b"]);
        DividedView {
            shares: shares.map(|(share, member)| (member.to_owned(), share)).collect(),
            ..DividedView::default()
        }
    }

    #[test]
    fn the_hottest_slot_is_the_one_with_the_most_records_handed_out_or_not() {
        let view = divided([Some(&[(1, 30), (2, 40)]), Some(&[(9, 40)])]);
        // 60 in slot 1, 40 in slot 2, 80 in slot 9.
        assert_eq!(hottest_of(&view), Some(80.0 / 180.0));
        assert_eq!(
            hottest_of(&divided([Some(&[(1, 30)]), None])),
            None,
            "half is unknown"
        );
        assert_eq!(
            hottest_of(&divided([Some(&[(1, 9)]), Some(&[(2, 9)])])),
            None,
            "too few"
        );
    }
}
