//! The engine's work on all groups, in portions as the server does it. They are small here, so that there are several.

use anabranch_core::group::PlanningPass;
use anabranch_core::ids::{Lsn, Now};
use anabranch_engine::counting::{CountTask, Counted};
use anabranch_engine::journal::Appender;
use anabranch_engine::{Engine, Outcome};

/// Units of work in a portion.
const PORTION: usize = 1;

/// Makes a whole pass of the planner. Returns what is to be counted.
pub(crate) fn plan(
    engine: &mut Engine<impl Appender>,
    now: Now,
    counted: &Counted,
) -> (Vec<CountTask>, Outcome) {
    let mut pass = PlanningPass::default();
    let mut outcome = engine.plan(now, counted, &mut pass, PORTION);
    while !pass.is_over() {
        outcome.absorb(engine.plan(now, counted, &mut pass, PORTION));
    }
    (engine.tasks_of_pass(pass), outcome)
}

/// Takes a snapshot, and returns it with its entry.
pub(crate) fn snapshot(engine: &mut Engine<impl Appender>) -> (Lsn, Vec<u8>) {
    let lsn = engine.begin_snapshot(false);
    loop {
        if let Some(draft) = engine.continue_snapshot(PORTION) {
            return (lsn, draft.finish());
        }
    }
}
