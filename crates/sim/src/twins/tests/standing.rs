//! Standing splits through changes of members, and hot keys with costly records.

use super::*;
use crate::twins::oracles::Evenness;
use crate::twins::settings::STANDING;

fn stream(partitions: i32, for_s: f64, rate: f64, record_s: f64) -> Stream {
    Stream {
        from_s: 0.0,
        arrivals: Arrivals::steady(for_s, rate),
        keys: Keys::Uniform(2_000),
        partitions,
        record_s,
    }
}

/// Returns eight eager members on two partitions, which are 30 % busy while they are replaced.
fn deploy(down_s: f64) -> Application {
    Application {
        settings: vec![Setting::new(STANDING, "true")],
        merge_delay_s: Some(5.0),
        scaling: Scaling::Deploy {
            from_s: 20.0,
            interval_s: 12.0,
            down_s,
        },
        ..cases::group(1, 8, 2, vec![stream(2, 160.0, 12.0, 0.2)])
    }
}

#[test]
fn a_deploy_ends_even_after_few_revocations() {
    // Each new member starts before its predecessor closes, or after that.
    for (down_s, revocations_max) in [(-6.0, 0), (6.0, 17)] {
        let history = history_of(&deploy(down_s), Twin::Elastic);
        assert!(
            Evenness::of(&history).largest_share <= 1.1,
            "{:?}",
            history.final_slots
        );
        assert!(
            history.revocations.len() <= revocations_max,
            "{:?}",
            history.revocations
        );
        assert_eq!(history.repeats, 0);
    }
}

#[test]
fn a_deploy_with_costly_rebalances_ends_even_too() {
    let mut application = deploy(6.0);
    application.has_free_start = true;
    application.cost.assignment_s = 10.0;
    let history = history_of(&application, Twin::Elastic);
    assert!(
        Evenness::of(&history).largest_share <= 1.25,
        "{:?}",
        history.final_slots
    );
    assert!(history.revocations.len() <= 25, "{:?}", history.revocations);
}

#[test]
fn uneven_shares_and_calm_revocations_are_noticed() {
    let violated_by = |largest_share, calm_revocations| {
        violated_after(healthy(), |it| {
            it.standing = Some(Evenness {
                largest_share,
                calm_revocations,
            });
        })
    };
    assert_eq!(violated_by(1.25, 0), []);
    assert_eq!(violated_by(1.26, 0), [Oracle::Even]);
    assert_eq!(violated_by(1.0, 1), [Oracle::Even]);
}

#[test]
fn a_costly_hot_key_stays_and_its_neighbours_leave_it() {
    for (members, partitions) in [(3, 2), (3, 3)] {
        let application = cases::costly_hot_key(1, members, partitions);
        let records = input::records(&application);
        let history = history_of(&application, Twin::Elastic);
        let later = records
            .iter()
            .enumerate()
            .filter(|(_, one)| one.key != 0 && one.arrival > micros(100.0));
        let longest = later
            .map(|(id, one)| history.processing(id).began - one.arrival)
            .max();
        assert!(
            longest < Some(micros(10.0)),
            "{longest:?} with {partitions} partitions"
        );
        let is_late = |at| (micros(100.0)..micros(250.0)).contains(&at);
        assert!(
            !history.revocations.iter().any(|one| is_late(one.at)),
            "{:?}",
            history.revocations
        );
    }
}

#[test]
fn a_slow_machine_is_relieved_soon_after_a_silence() {
    let application = cases::standing::slow_machine(1);
    let records = input::records(&application);
    let history = history_of(&application, Twin::Elastic);
    let p99_wait_s = Figures::of(&application, &records, &history).p99_wait_s;
    assert!(p99_wait_s < 12.0, "{p99_wait_s}");
    let last_s = cases::standing::last_p99_wait_s(&records, &history);
    assert!(last_s < 1.0, "{last_s}");
}

#[test]
fn a_slow_machine_with_more_slices_than_takers_is_relieved_by_one_move() {
    let application = Application {
        settings: vec![Setting::new(STANDING, "true")],
        merge_delay_s: Some(5.0),
        slowdowns: vec![Slowdown {
            member: Some(1),
            from_s: 0.0,
            to_s: f64::INFINITY,
            factor: 5.0,
        }],
        ..cases::group(1, 4, 8, vec![stream(8, 120.0, 40.0, 0.05)])
    };
    let history = history_of(&application, Twin::Elastic);
    assert_eq!(history.revocations.len(), application.members);
    let p99_wait_s = Figures::of(&application, &input::records(&application), &history).p99_wait_s;
    assert!(p99_wait_s < 12.0, "{p99_wait_s}");
}
