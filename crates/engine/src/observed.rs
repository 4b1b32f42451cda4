//! The bounds of logs that another cluster stores (upstream mode).

use anabranch_core::group::Effects;
use anabranch_core::ids::{LogId, Now};
use anabranch_core::log::ObservedBounds;

use crate::journal::Appender;
use crate::{Engine, Outcome};

impl<J: Appender> Engine<J> {
    /// Takes the bounds that a log's leader has reported. Fetches that wait on the log are to look again.
    pub fn observe(&mut self, now: Now, log: LogId, bounds: ObservedBounds) -> Outcome {
        let trimmed = self.node.log(log).filter(|found| found.start() < bounds.start);
        let mut outcome = match trimmed.map(|found| (found.topic(), found.partition())) {
            Some(key) => {
                let deleting = self.group(now, |groups, topics, now| {
                    ((), groups.deleting_records(now, topics, key, bounds.start))
                });
                deleting.1
            }
            None => self.settle(Effects::default()),
        };
        self.node.observe(log, bounds);
        outcome.look_again.push(log);
        outcome
    }

    /// Takes the bounds of a log after a recovery, before [`Self::resume_slices`].
    pub fn observe_at_start(&mut self, log: LogId, bounds: ObservedBounds) {
        self.node.observe(log, bounds);
    }
}
