//! The planted faults of failing keys, which only twin runs can show.

use anabranch_core::cursor::Fault;

use super::application::Application;
use super::draw::failing::{Trouble, application};
use super::input;
use super::oracles::{Comparison, Oracle};
use super::run::{Twin, run};

/// A planted fault, the seeds of `--failing` in which it shows, and the oracle that must notice it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FailingMutant {
    pub(super) fault: Fault,
    trouble: Trouble,
    oracle: Oracle,
}

impl FailingMutant {
    pub(super) const ALL: [Self; 3] = [
        Self {
            fault: Fault::FailingKeyStays,
            trouble: Trouble::OneKey,
            oracle: Oracle::StepsAsideAtAll,
        },
        Self {
            fault: Fault::OutageMovesKeys,
            trouble: Trouble::Outage,
            oracle: Oracle::AllKeysFail,
        },
        Self {
            fault: Fault::TurnNeverEnds,
            trouble: Trouble::BesideLastingKey,
            oracle: Oracle::Recovers,
        },
    ];

    /// Returns `None` for a fault that the fault simulator has to notice.
    pub(crate) fn of(fault: Fault) -> Option<Self> {
        Self::ALL.into_iter().find(|mutant| mutant.fault == fault)
    }

    pub(crate) fn can_show(self, seed: u64) -> bool {
        Trouble::of(seed) == self.trouble
    }

    /// Runs the elastic twin of a seed, with the fault or without. Returns the name of its oracle if that is violated, and
    /// "aborted" if the run ends in an error.
    pub(crate) fn violation(self, seed: u64, is_planted: bool) -> Option<&'static str> {
        let application = Application {
            fault: is_planted.then_some(self.fault),
            ..application(seed)
        };
        let records = input::records(&application);
        let Ok((elastic, _)) = run(&application, &records, Twin::Elastic, false) else {
            return Some("aborted");
        };
        // None of these oracles reads the off twin, which would take most of the time.
        let verdicts = Comparison::of(&application, &records, &elastic, &elastic).verdicts();
        let is_violated = verdicts
            .iter()
            .any(|verdict| verdict.oracle == self.oracle && verdict.violation.is_some());
        is_violated.then_some(self.oracle.name())
    }
}
