//! The figures of a deferral: with a hot key, and in partitions without a commit.

use std::collections::BTreeMap;

use super::super::steering::{fetch_at, fetcher};
use super::fixture::{FIRST, Incident};
use crate::cursor::Record;
use crate::elastic::SlotCounts;
use crate::group::deferral::{DeferralPartition, DeferralReport, NotDeferred};
use crate::group::{OffsetLookup, Topics};
use crate::ids::Offset;

const BOUNDARY: Offset = FIRST + 8_000;

impl Incident {
    /// Returns four members of one partition, in which one key has half of the records.
    fn with_hot_key() -> Self {
        let mut incident = Self::new(&["t"], "uniform", &[8_000], &["a", "b", "c", "d"]);
        incident.has_hot_key = true;
        incident
    }

    /// Makes the counts that the lags need, and returns their number.
    pub(super) fn count_lags(&mut self) -> usize {
        let account = self.bench.coordinator.account(&self.bench.topics, "g");
        let counts = account.counts_wanted(&self.bench.topics, &BTreeMap::new());
        let number = counts.len();
        for count in counts {
            let sieve = &count.sieve;
            let all = (FIRST..sieve.to()).map(|offset| self.record(sieve.scheme(), offset));
            let kept = all.filter(|Record { offset, slot }| sieve.keeps(*slot, *offset));
            let records = SlotCounts::exact(kept.map(|record| (record.slot, 1)));
            self.bench
                .coordinator
                .note_lag(self.bench.now, "g", count, &|slot| records.get(slot));
        }
        number
    }

    /// Returns the records of the first partition that no member has processed, before the boundary and from it on.
    fn unprocessed(&self) -> (u64, u64) {
        let end = self.bench.topics.log_end(self.tp(0).0, 0);
        let done = self.processed.iter().map(|(_, _, at)| at.offset());
        let (old, new): (Vec<_>, Vec<_>) = done.partition(|offset| *offset < BOUNDARY);
        (
            BOUNDARY.abs_diff(FIRST) - old.len() as u64,
            end.abs_diff(BOUNDARY) - new.len() as u64,
        )
    }

    /// Returns [`Self::usual`] with a fourth partition of 2,500 records, which has no commit.
    fn with_added_partition() -> Self {
        let mut incident = Self::usual();
        incident.bench.topics.grow("t", 4);
        incident.bench.topics.ends.insert(incident.tp(3), 2_500);
        incident.bench.topics_changed();
        incident.beat();
        incident
    }

    /// Has the owner of the added partition look an offset up, and fetch there.
    fn begin_added(&mut self, lookup: OffsetLookup, offset: Offset) {
        let tp = self.tp(3);
        let owner = self.owners(3).remove(0);
        self.bench.coordinator.offset_listed(&fetcher(&owner), tp, lookup);
        fetch_at(&mut self.bench, &owner, tp, offset);
    }

    fn planned_added(&mut self) -> DeferralPartition {
        self.plan(Some(1)).unwrap().partitions[3]
    }

    fn check_commits(&self) -> Result<(), NotDeferred> {
        let bench = &self.bench;
        bench
            .coordinator
            .check_commits(&bench.topics, "g", 500, &|_| false)
    }
}

#[test]
fn both_lags_are_what_the_members_have_left_although_one_key_has_half_of_the_records() {
    let mut incident = Incident::with_hot_key();
    incident.defer(Some(2)).unwrap();
    incident.wait(2);
    for second in 0..80 {
        incident.run(1, 90);
        let (backlog, new) = incident.unprocessed();
        let outdated = incident.report().unwrap();
        assert!(
            outdated.backlog() >= backlog && outdated.new_records() >= new,
            "{second}"
        );
        incident.count_lags();
        let report = incident.report().unwrap();
        assert_eq!(
            (report.backlog(), report.new_records()),
            (backlog, new),
            "{second}"
        );
    }
    let (backlog, new) = incident.unprocessed();
    assert!(backlog > 1_000 && new > 1_000, "{backlog} {new}");
}

#[test]
fn a_group_that_has_not_moved_needs_no_further_count() {
    let mut incident = Incident::with_hot_key();
    incident.defer(Some(2)).unwrap();
    incident.run(10, 90);
    assert_eq!(incident.count_lags(), 2);
    incident.wait(5);
    assert_eq!(incident.count_lags(), 0);
}

#[test]
fn the_plan_and_the_least_lag_go_by_the_counted_records_of_a_split() {
    let mut incident = Incident::with_hot_key();
    incident.defer(Some(2)).unwrap();
    incident.wait(2);
    while incident.phase().is_some() {
        assert!(incident.processed.len() < 8_000 || incident.bench.now.mono_ms < 600_000);
        incident.run(1, 0);
    }
    incident
        .bench
        .topics
        .ends
        .insert(incident.tp(0), BOUNDARY + 8_000);
    for _ in 0..40 {
        incident.work_all();
    }
    let (_, left) = incident.unprocessed();
    assert!(incident.count_lags() > 0 && left > 500);
    assert_eq!(incident.plan(Some(1)).unwrap().backlog(), left);
    let mut request = Incident::request(Some(1));
    request.min_lag = left + 1;
    let bench = &mut incident.bench;
    let refused = bench
        .coordinator
        .plan_deferral(bench.now, &bench.topics, "g", request);
    let expected = NotDeferred::NoLag {
        min_lag: left + 1,
        largest: [(incident.tp(0).0, left)].into(),
    };
    assert_eq!(refused, Err(expected));
}

#[test]
fn a_partition_that_nobody_has_fetched_has_an_unknown_position() {
    let mut incident = Incident::with_added_partition();
    let added = incident.planned_added();
    assert_eq!((added.boundary, added.lag_max), (None, Some(2_500)));
    let why = incident.check_commits().unwrap_err().to_string();
    assert!(
        why.starts_with("t-3 has no committed offset") && why.contains("unknown"),
        "{why}"
    );
}

#[test]
fn a_partition_without_a_commit_has_the_lag_from_where_its_owner_began() {
    for (lookup, offset, lag) in [
        (OffsetLookup::Start(0), 0, 2_507),
        (OffsetLookup::End(2_500), 2_500, 7),
    ] {
        let mut incident = Incident::with_added_partition();
        incident.begin_added(lookup, offset);
        incident.bench.topics.ends.insert(incident.tp(3), 2_507);
        let added = incident.planned_added();
        assert_eq!((added.new_records, added.lag_max), (lag, None));
        assert_eq!(incident.check_commits().is_ok(), lag < 500);
        // Its position stays known while it has no owner, and until the next one fetches.
        incident.defer(Some(1)).unwrap();
        incident.wait(2);
        assert_eq!(incident.report().unwrap().partitions[3].new_records, lag);
    }
}

#[test]
fn the_plan_has_the_roles_that_the_limit_of_slices_allows() {
    let numbers = |report: DeferralReport| {
        ["keeper", "backlog", "idle"].map(|role| {
            let members = report.members.iter();
            members.filter(|member| member.role.name() == role).count()
        })
    };
    for (slices_max, expected) in [(2, [1, 1, 2]), (3, [1, 2, 1]), (4, [2, 2, 0])] {
        let mut incident = Incident::with_hot_key();
        incident.bench.topics.elastic.slices_max = slices_max;
        assert_eq!(numbers(incident.plan(None).unwrap()), expected);
        incident.defer(None).unwrap();
        incident.wait(2);
        assert_eq!(numbers(incident.report().unwrap()), expected);
        assert_eq!(numbers(incident.plan(None).unwrap()), expected);
    }
}

#[test]
fn a_limit_of_one_slice_is_named_before_and_during_a_deferral() {
    for mut incident in [Incident::usual(), Incident::deferring()] {
        incident.bench.topics.elastic.slices_max = 1;
        let why = incident.defer(Some(2)).unwrap_err().to_string();
        assert!(
            why.starts_with("elastic.slices.max allows t-0 only one member"),
            "{why}"
        );
    }
}
