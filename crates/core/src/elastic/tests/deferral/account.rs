//! The account of a group's records, beside brakes and without members.

use super::fixture::{FIRST, Incident};
use super::keys::{SUSPENDED, loud};
use crate::group::account::{CommittedLag, ItemizedAccount};
use crate::group::{Part, PartBrake, Topics};

/// The records of the loud key in [`Incident::importing`], and those of all others.
const OF_LOUD: u64 = 1_350;
const OF_QUIET: u64 = 150;

const LIMITED: PartBrake = PartBrake {
    is_suspended: false,
    until_ms: None,
    records_per_second: Some(5),
};

impl Incident {
    /// Returns the account of the first partition as of the latest counts, and checks that it adds up.
    fn account(&self) -> ItemizedAccount {
        let topics = &self.bench.topics;
        let key = self.tp(0);
        let committed = self.bench.coordinator.committed("g", key).unwrap();
        let lag = CommittedLag {
            key,
            committed,
            records: topics.records_from(key.0, key.1, committed),
            unstable: 0,
        };
        let account = self.bench.coordinator.account(topics, "g").itemized(topics, lag);
        assert_eq!(account.total.done + account.total.unread(), lag.records);
        account
    }

    /// Counts, and returns the waiting, the limited and the suspended records of the first partition.
    fn counted(&mut self) -> [u64; 3] {
        self.count_lags();
        let account = self.account().total;
        [account.waiting, account.limited, account.suspended]
    }

    fn leave_all(&mut self) {
        for name in self.members.clone() {
            self.leave(name);
        }
    }
}

#[test]
fn the_records_of_a_suspended_key_are_unread_with_and_without_members() {
    let mut incident = Incident::importing(&["t"], "uniform", 1);
    incident.brake(&loud(), SUSPENDED);
    incident.wait(2);
    for second in 0..30 {
        let [waiting, _, suspended] = incident.counted();
        assert_eq!(suspended, OF_LOUD, "{second}");
        assert_eq!(waiting, OF_QUIET - incident.processed.len() as u64, "{second}");
        incident.run(1, 0);
    }
    assert_eq!(incident.counted(), [0, 0, OF_LOUD]);
    incident.leave_all();
    incident.wait(10);
    assert_eq!(incident.counted(), [0, 0, OF_LOUD]);
    incident.restart();
    assert_eq!(incident.counted(), [0, 0, OF_LOUD]);
}

#[test]
fn a_braked_key_is_counted_in_an_unsplit_partition() {
    let mut incident = Incident::importing(&["t"], "uniform", 1);
    incident.leave_all();
    assert_eq!(incident.count_lags(), 0);
    incident.brake(&loud(), SUSPENDED);
    assert_eq!(incident.account().total.waiting, OF_QUIET + OF_LOUD, "uncounted");
    assert_eq!(incident.counted(), [OF_QUIET, 0, OF_LOUD]);
    assert_eq!(incident.count_lags(), 0);
    incident.brake(&loud(), LIMITED);
    assert_eq!(incident.counted(), [OF_QUIET, OF_LOUD, 0]);
    let limits = incident.account().limits;
    assert_eq!(limits.len(), 1);
    assert_eq!(limits[0].records, OF_LOUD);
}

#[test]
fn records_that_came_after_a_count_are_divided_as_the_counted_ones() {
    let mut incident = Incident::importing(&["t"], "uniform", 1);
    incident.leave_all();
    incident.brake(&loud(), SUSPENDED);
    incident.count_lags();
    let tp = incident.tp(0);
    incident.bench.topics.ends.insert(tp, FIRST + 1_600);
    let account = incident.account().total;
    assert_eq!(
        [account.waiting, account.suspended],
        [OF_QUIET + 10, OF_LOUD + 90]
    );
    assert_eq!(incident.counted(), [OF_QUIET + 100, 0, OF_LOUD]);
}

#[test]
fn a_brake_on_a_split_partition_leaves_out_what_faster_slices_have_done() {
    let part = Part::Partition("t".to_owned(), 0);
    for brake in [SUSPENDED, LIMITED] {
        let mut incident = Incident::importing(&["t"], "uniform", 1);
        incident.bench.topics.keepers = 1;
        incident.run(12, 0);
        let left = OF_LOUD + OF_QUIET - incident.processed.len() as u64;
        incident.brake(&part, brake);
        let expected = if brake.is_suspended {
            [0, 0, left]
        } else {
            [0, left, 0]
        };
        assert_eq!(incident.counted(), expected);
        assert!(incident.account().total.done > 0);
    }
}

#[test]
fn the_account_of_a_deferral_has_the_lags_of_its_report() {
    let mut incident = Incident::deferring();
    incident.run(5, 90);
    incident.count_lags();
    let account = incident.account().total;
    let reported = incident.report().unwrap().partitions[0];
    assert!(account.deferred > 0 && account.done > 0, "{account:?}");
    assert_eq!(
        [account.deferred, account.waiting],
        [reported.backlog, reported.new_records]
    );
}
