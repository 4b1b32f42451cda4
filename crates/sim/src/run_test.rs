//! A seed is a run, whatever happens in it.

use super::*;
use crate::client::Seat;
use crate::message::Answer;
use crate::net::{CallId, Line};

impl Run {
    /// Stops the first run in which something is found among the durable groups, and does something there. So a test gets a
    /// state that only a whole broker makes, and does not depend on the course of one seed.
    pub(crate) fn stop_at<T>(find: impl Fn(&Node) -> Option<T>, act: impl FnOnce(&mut Ctx<'_>, T)) {
        for seed in 1..=100 {
            let mut run = Self::new(seed, Keep::Nothing);
            run.begin();
            while run.step() {
                if let Some(found) = find(run.oracle.replay.node()) {
                    return run.with(|ctx, _, _| act(ctx, found));
                }
            }
        }
        panic!("no run of seeds 1 to 100 has such a state: look for a more common one");
    }
}

#[test]
fn the_same_seed_twice_is_the_same_run_byte_for_byte() {
    let seeds = 1..=5;
    assert!(
        seeds
            .clone()
            .any(|seed| Run::new(seed, Keep::Nothing).is_elastic()),
        "groups divide partitions in some"
    );
    let mut lines = 0;
    for seed in seeds {
        let (first, second) = (
            Run::new(seed, Keep::Whole).finish(),
            Run::new(seed, Keep::Whole).finish(),
        );
        lines += first.trace.lines().count();
        assert!(first.trace == second.trace, "seed {seed} gave two runs");
        assert_eq!((first.hash, first.sights), (second.hash, second.sights));
        let untold = Run::new(seed, Keep::Nothing).finish();
        assert!(
            untold.trace.is_empty() && untold.fingerprint == first.fingerprint,
            "seed {seed}"
        );
    }
    assert!(lines > 5_000, "the traces have only {lines} lines");
}

/// Runs seeds in upstream mode twice each, until they have met these situations.
fn meet_upstream(layout: Layout, wanted: &[Sight]) {
    let mut sights = Sights::default();
    for seed in 1..=30 {
        let [first, second] = [(); 2].map(|()| Run::upstream(seed, layout, Keep::Hash, None).finish());
        assert_eq!(first.violation, None, "seed {seed}");
        assert_eq!(
            (first.hash, first.fingerprint),
            (second.hash, second.fingerprint),
            "seed {seed}"
        );
        sights.add(&first.sights);
        if seed >= 3 && wanted.iter().all(|sight| sights.count(*sight) > 0) {
            return;
        }
    }
    panic!("the runs have not met all of {wanted:?}");
}

#[test]
fn a_seed_in_upstream_mode_is_one_run_with_takeovers_and_no_violation() {
    meet_upstream(Layout::Fixed, &[Sight::CacheMissed, Sight::OwnerDeposed]);
}

#[test]
fn a_seed_in_the_default_layout_is_one_run_with_moves_of_split_groups_and_no_violation() {
    meet_upstream(
        Layout::Spread,
        &[Sight::SplitGroupMoved, Sight::SplitGroupEvacuated],
    );
}

#[test]
fn broken_rules_of_the_journal_the_lease_and_the_mirror_are_noticed() {
    // Few seeds show the last. The search begins at one that does, to save time.
    for (mutant, layout, words, first) in [
        (Mutant::GapUnread, Layout::Fixed, "is in the replay", 1),
        (Mutant::LeaseNotAwaited, Layout::Fixed, "responds to nobody", 1),
        (Mutant::GuessMirrored, Layout::Spread, "the offset in Kafka", 185),
    ] {
        let violation = |seed| {
            Run::upstream(seed, layout, Keep::Nothing, Some(mutant))
                .finish()
                .violation
        };
        let mut violations = (first..first + 600).filter_map(violation);
        assert!(
            violations.any(|found| found.invariant.contains(words)),
            "{mutant:?}"
        );
    }
}

#[test]
fn seeds_differ() {
    let [first, second] = [1, 2].map(|seed| Run::new(seed, Keep::Hash).finish());
    assert!(first.hash != second.hash && first.fingerprint != second.fingerprint);
}

/// Does nothing until the faults have healed, and panics then.
struct Panicking(Seat);

impl Client for Panicking {
    fn start(&mut self, _: &mut Ctx<'_>) {}
    fn wake(&mut self, _: &mut Ctx<'_>, _: u32) {}
    fn answer(&mut self, _: &mut Ctx<'_>, _: Line, _: CallId, _: Option<Answer>) {}
    fn die(&mut self, _: &mut Ctx<'_>) {}
    fn settle(&mut self, _: &mut Ctx<'_>) {
        panic!("client {} gives up", self.0.index);
    }
    fn seat(&self) -> &Seat {
        &self.0
    }
}

#[test]
fn a_panic_is_a_violation_with_its_words_and_what_led_to_it() {
    let mut run = Run::new(1, Keep::Whole);
    let last = run.clients.last_mut().unwrap();
    *last = Box::new(Panicking(last.seat().clone()));
    let outcome = run.finish();
    let violation = outcome.violation.unwrap();
    assert_eq!(violation.invariant, NO_PANIC);
    assert!(violation.detail.ends_with("gives up"), "{violation:?}");
    assert!(outcome.trace.contains("== calm"));
}
