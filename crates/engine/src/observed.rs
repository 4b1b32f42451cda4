//! The bounds of logs that another cluster stores (upstream mode).

use anabranch_core::group::Effects;
use anabranch_core::ids::{LogId, Now};
use anabranch_core::log::{Log, ObservedBounds};

use crate::journal::Appender;
use crate::{Engine, Outcome};

impl<J: Appender> Engine<J> {
    /// Takes the bounds that a log's leader has reported. Fetches that wait on the log are to look again.
    pub fn observe(&mut self, now: Now, log: LogId, bounds: ObservedBounds) -> Outcome {
        let found = self.node.log(log);
        let key = found.map(|found| (found.topic(), found.partition()));
        let is_trimmed = found.is_some_and(|found| found.start() < bounds.start);
        let is_first = found.is_some_and(Log::has_unknown_bounds);
        let mut outcome = match key.filter(|_| is_trimmed) {
            Some(key) => {
                let deleting = self.group(now, |groups, topics, now| {
                    ((), groups.deleting_records(now, topics, key, bounds.start))
                });
                deleting.1
            }
            None => self.settle(Effects::default()),
        };
        self.node.observe(log, bounds);
        if let Some(key) = key.filter(|_| is_first) {
            let known = self.group(now, |groups, topics, now| {
                ((), groups.bounds_known(now, topics, key))
            });
            outcome.absorb(known.1);
        }
        outcome.look_again.push(log);
        outcome
    }

    /// Notes after a recovery that the leader of a log has not reported yet.
    pub fn observe_unknown_at_start(&mut self, log: LogId) {
        self.node.observe_unknown(log);
    }

    /// Takes the bounds of a log after a recovery, before [`Self::resume_slices`].
    pub fn observe_at_start(&mut self, log: LogId, bounds: ObservedBounds) {
        self.node.observe(log, bounds);
    }
}
