//! Share groups: their changes into the journal, the loop of a ShareFetch, and the batches of dead letters.

mod fetch;
mod job;
mod letters;

use anabranch_core::ids::Now;
use anabranch_core::meta::Command;
use anabranch_core::share::Shares;

pub use fetch::{Limits, PartitionResult, Response, ShareFetch, Step};
pub use job::{Done, Job};
pub(crate) use letters::{first_key, redriven_for};
pub use letters::{key_at, letter_batch};

use crate::journal::Appender;
use crate::{Engine, Outcome};

impl<J: Appender> Engine<J> {
    /// Changes share groups, and journals the changes. `now` is the coordinator's time.
    pub fn share<T>(&mut self, now: Now, work: impl FnOnce(&mut Shares<'_>) -> T) -> (T, Outcome) {
        let mut shares = self.node.shares_mut(now);
        let result = work(&mut shares);
        let effects = shares.finish();
        // Encoded first, so that the journal's writer finds them together.
        for entry in Vec::from_iter(
            effects
                .changes
                .into_iter()
                .map(|change| Command::Share(change).encode()),
        ) {
            self.state_bytes += entry.len() as u64;
            self.node.journaled(self.journal.append_state(entry), Vec::new());
        }
        (
            result,
            Outcome {
                look_again: effects.woken,
                ..Outcome::nothing(self.node.state_lsn())
            },
        )
    }
}
