//! *It settles*, *few moves*, *together* and *retention*, on histories that are written out.

use super::*;
use crate::twins::application::Retention;
use crate::twins::history::Revocation;
use crate::twins::oracles::Settling;

/// Returns 1,000 records of 1 s with keys of their own, which arrive at this interval.
fn records(interval_s: f64) -> Vec<Record> {
    Vec::from_iter((0..1_000).map(|key| Record {
        arrival: micros(f64::from(key) * interval_s),
        partition: 0,
        key,
        cost: micros(1.0),
        previous: None,
    }))
}

/// Returns a history in which each record is begun at the second that `begins` gives for its id.
fn history(records: &[Record], begins: impl Fn(u32) -> u32) -> History {
    let mut history = History::new(records.len(), 1);
    for id in 0..records.len() as u32 {
        process(&mut history, records, id, begins(id));
    }
    history.ended = history.last_progress;
    history
}

fn process(history: &mut History, records: &[Record], id: u32, at_s: u32) {
    let began = micros(at_s.into());
    let ended = began + micros(1.0);
    history.note_processing(id, records, Processing { began, ended });
}

fn revoking(mut history: History, member: usize, times_s: impl IntoIterator<Item = u32>) -> History {
    let revocation = |at_s: u32| Revocation {
        at: micros(at_s.into()),
        member,
    };
    history.revocations.extend(times_s.into_iter().map(revocation));
    history
}

fn shared_until(mut history: History, at_s: f64) -> History {
    history.note_assigned(0);
    history.note_assigned(0);
    history.note_unassigned(0, micros(at_s));
    history
}

/// Returns whether the twins meet an oracle, or `None` if it does not apply.
fn meets(oracle: Oracle, records: &[Record], off: &History, elastic: &History) -> Option<bool> {
    let application = Application {
        retention: Some(Retention {
            from_s: 0.0,
            to_s: 10.0,
            check_interval_s: 5.0,
            records_per_s: 1.0,
        }),
        ..small_backlog()
    };
    let verdicts = Comparison::of(&application, records, off, elastic).verdicts();
    let verdict = verdicts.iter().find(|verdict| verdict.oracle == oracle)?;
    Some(verdict.violation.is_none())
}

#[test]
fn two_minutes_after_the_off_twin_has_caught_up_only_a_merge_may_disturb() {
    let records = &records(1.0);
    // The incident has drained at 101 s.
    let off = history(records, |id| id.max(100));
    let settles = |elastic: History| meets(Oracle::Settles, records, &off, &elastic);
    assert_eq!(settles(revoking(off.clone(), 0, [220])), Some(true));
    assert_eq!(settles(revoking(off.clone(), 0, [221])), Some(false));
    let merged = shared_until(off.clone(), 500.0);
    assert_eq!(settles(revoking(merged.clone(), 0, [500])), Some(true));
    assert_eq!(settles(revoking(merged.clone(), 0, [480, 500])), Some(false));
    assert_eq!(settles(revoking(merged, 0, [500, 520])), Some(false));
    let waiting = |late, wait_s| history(records, |id| if id == late { id + wait_s } else { id });
    assert_eq!(settles(waiting(500, 11)), Some(true), "only moves count");
    let settles = |elastic: History| {
        let twins = Comparison::of(&small_backlog(), records, &off, &elastic);
        twins.settling.map(Settling::is_at_rest)
    };
    assert_eq!(settles(waiting(150, 60)), Some(true));
    assert_eq!(settles(waiting(500, 10)), Some(true));
    assert_eq!(settles(waiting(500, 11)), Some(false));
    assert_eq!(settles(shared_until(waiting(500, 24), 500.0)), Some(true));
    assert_eq!(settles(shared_until(waiting(500, 25), 500.0)), Some(false));
    assert_eq!(settles(shared_until(waiting(400, 11), 500.0)), Some(false));
    assert_eq!(meets(Oracle::Settles, records, &waiting(900, 11), &off), None);
}

#[test]
fn a_member_may_revoke_6_times_in_five_minutes_and_20_times_in_an_hour() {
    let records = &records(1.0);
    let off = history(records, |id| id);
    let are_few = |elastic: History| meets(Oracle::FewMoves, records, &off, &elastic).unwrap();
    let every =
        |interval_s: u32, count| revoking(off.clone(), 0, (0..count).map(|nth| 200 + nth * interval_s));
    assert!(are_few(every(50, 7)));
    assert!(!are_few(every(49, 7)));
    assert!(are_few(every(180, 21)));
    assert!(!are_few(every(179, 21)));
    assert!(are_few(revoking(every(1, 6), 1, 210..216)));
    let after_join = |at_s, mut history: History| {
        history.membership_changes.push(micros(at_s));
        history
    };
    assert!(are_few(after_join(199.0, every(1, 7))));
    assert!(!are_few(after_join(199.0, every(1, 8))), "a join counts once");
    assert!(!are_few(after_join(49.0, every(1, 7))), "it is too long ago");
}

#[test]
fn slices_may_be_a_minute_of_work_apart_in_a_tenth_of_a_long_backlog() {
    // One record is done each second, and the first one only after so many others.
    let together = |records: &[Record], others: u32| {
        let begins = |id| {
            if id == 0 {
                others
            } else {
                id - u32::from(id <= others)
            }
        };
        let elastic = shared_until(history(records, begins), 1_000.0);
        meets(Oracle::Together, records, &history(records, |id| id), &elastic)
    };
    let mut records = records(0.0);
    assert_eq!(together(&records, 150), Some(true));
    assert_eq!(together(&records, 165), Some(false));
    assert_eq!(together(&records[..590], 165), None, "the backlog is short");
    records[..251].iter_mut().for_each(|record| record.key = 0);
    assert_eq!(together(&records, 165), None, "a key is hot");
}

#[test]
fn losing_a_record_at_once_is_worse_than_any_wait() {
    let records = &records(0.0);
    let losing = |begins: fn(u32) -> u32| {
        let mut history = History::new(records.len(), 1);
        history.note_expired(&[0], 0);
        for id in 1..records.len() as u32 {
            process(&mut history, records, id, begins(id));
        }
        history
    };
    let prompt = history(records, |_| 1);
    let late = history(records, |id| id);
    for oracle in [Oracle::NeverSlower, Oracle::OthersFlow, Oracle::NoLongWait] {
        assert_eq!(meets(oracle, records, &prompt, &prompt), Some(true));
        assert_eq!(meets(oracle, records, &prompt, &losing(|_| 1)), Some(false));
        assert_eq!(meets(oracle, records, &losing(|_| 1), &late), None);
    }
    assert_eq!(meets(Oracle::Untouched, records, &losing(|_| 1), &late), None);
    assert_eq!(meets(Oracle::Help, records, &late, &prompt), Some(true));
    assert_eq!(meets(Oracle::Help, records, &late, &losing(|_| 1)), Some(false));
}

#[test]
fn retention_may_take_a_record_only_if_it_takes_one_from_the_off_twin() {
    let mut records = records(0.0)[..3].to_vec();
    records[1].previous = Some(0);
    records[2].previous = Some(1);
    let run = |expired: &[u32], processed: &[u32]| {
        let mut history = History::new(3, 1);
        history.note_expired(expired, 0);
        for (at_s, id) in (0..).zip(processed) {
            process(&mut history, &records, *id, at_s);
        }
        history
    };
    let complete = run(&[0, 1], &[0, 1, 2]);
    let lossy = run(&[1], &[0, 2]);
    let check = |oracle, elastic: &History| meets(oracle, &records, &complete, elastic).unwrap();
    assert!(check(Oracle::Retention, &complete));
    assert!(!check(Oracle::Retention, &lossy));
    assert_eq!(meets(Oracle::Retention, &records, &lossy, &lossy), None);
    assert!(check(Oracle::NoLoss, &lossy) && check(Oracle::KeyOrder, &lossy));
    assert!(!check(Oracle::NoLoss, &run(&[1], &[0])));
    assert!(!check(Oracle::KeyOrder, &run(&[1], &[0, 2, 1])));
    assert!(!check(Oracle::KeyOrder, &run(&[1], &[2, 0])));
}
