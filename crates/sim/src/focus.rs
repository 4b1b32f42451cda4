//! Runs that are arranged for one situation, which an even mixture brings about too seldom.
//!
//! A focus narrows what the plan has drawn. It scripts nothing, so its situation stays likely when a change of the broker
//! alters the course of the runs. `client/member/roles.rs` has the members' part.

use clap::ValueEnum;

use crate::broker::Settings;
use crate::faults::Faults;
use crate::oracle::callbacks::HANDOVER;
use crate::rng::Rng;

/// What a run is arranged for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Focus {
    /// Members seek to a time.
    Replay,
    /// Members leave while slots wait at their fence, and commit when they are back.
    LateCommit,
    /// Members work on records below their commits.
    Reread,
    /// The broker restarts while members work on records below their commits.
    RereadOverRestart,
    /// Members seek back, and commit a batch ahead of their work.
    RereadAhead,
    /// Members commit a batch ahead of their work.
    BatchAhead,
    /// Members seek forward and commit without fetching.
    SkipAhead,
    /// Slots move while the broker reads a slice.
    SlowReads,
    /// Records are deleted while members repeat their commits.
    Deletions,
    /// A backlog becomes worth a split while its owner has paused.
    Pauses,
    /// Members with `auto.offset.reset=latest` read a second topic, in which they have not committed yet.
    Uncommitted,
    /// Members commit a map with the last offset that they have processed in each partition.
    OffsetMap,
    /// Members pause all partitions and retry a batch, while their store is down.
    Outage,
}

/// Keeps the draw of a focus apart from others that start at the same state.
const SALT: u64 = 0x666f_6375;

/// How long faults last in a narrow run, in milliseconds.
const CHAOS_MS: u64 = 18_000;

impl Focus {
    /// Draws the focus of a run, if it has one, and leaves its randomness as it is.
    pub fn draw(rng: &Rng) -> Option<Self> {
        let mut drawn = Rng::new(rng.clone().bits() ^ SALT).below(100);
        Self::value_variants().iter().copied().find(|focus| {
            let is_hit = drawn < focus.percent();
            drawn = drawn.saturating_sub(focus.percent());
            is_hit
        })
    }

    /// Returns the focus of a seed's run.
    pub fn of(seed: u64) -> Option<Self> {
        Self::draw(&crate::world::World::new(seed, crate::world::Keep::Nothing).rng)
    }

    /// Returns how many runs of a hundred have this focus.
    fn percent(self) -> u64 {
        match self {
            Self::Replay | Self::Uncommitted => 3,
            _ => 1,
        }
    }

    /// Returns whether such a run has only two members, on one partition, and few faults.
    pub fn is_narrow(self) -> bool {
        !matches!(self, Self::Replay | Self::Uncommitted | Self::OffsetMap)
    }

    /// Returns whether it is about a rule of the cursor, which needs releases and fences.
    pub fn is_on_cursor(self) -> bool {
        self.is_narrow() && !matches!(self, Self::Pauses | Self::Outage)
    }

    /// Narrows the broker's settings.
    pub(crate) fn arrange(self, rng: &mut Rng, broker: &mut Settings) {
        broker.focus = Some(self);
        if matches!(self, Self::Pauses | Self::Outage) {
            // The records of some seconds, so that the pause is evident by then.
            let records = rng.between(150, 600).to_string();
            set(
                broker,
                &[
                    ("elastic.split.min.remaining", &records),
                    ("elastic.steal.min.remaining", &records),
                ],
            );
        }
        if !self.is_on_cursor() {
            // `group split` does not heed a pause.
            broker
                .operator_ms_max
                .take_if(|_| matches!(self, Self::Pauses | Self::Outage));
            return;
        }
        let evidence = match self {
            Self::Reread | Self::RereadOverRestart => "latest",
            _ => "previous",
        };
        let fixed = [
            (HANDOVER, "seamless"),
            ("elastic.commit.evidence", evidence),
            ("elastic.fence.timeout.ms", "30000"),
            ("elastic.merge.delay.ms", "30000"),
            ("elastic.interval.ms", "150"),
            // The planner would often revoke. Only the operator splits, and only by a release.
            ("elastic.split.min.remaining", "1000000"),
            ("elastic.steal.min.remaining", "1000000"),
        ];
        set(broker, &fixed);
        broker.operator_ms_max = Some(rng.between(50, 400));
    }

    /// Narrows the faults, and how long they last in milliseconds.
    pub(crate) fn arrange_faults(self, faults: &mut Faults, chaos_ms: &mut u64) {
        if self.is_narrow() {
            faults.thin_out(8_000);
            *chaos_ms = CHAOS_MS;
        }
        if self == Self::RereadOverRestart {
            *faults = Faults::crashes_in_retries();
        }
    }
}

/// Replaces settings of the broker.
fn set(broker: &mut Settings, values: &[(&'static str, &str)]) {
    for (key, value) in values {
        broker.elastic.retain(|(drawn, _)| drawn != key);
        broker.elastic.push((key, (*value).to_owned()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_focus_is_drawn_and_most_runs_have_none() {
        let drawn: Vec<Focus> = (1..=2_000).filter_map(Focus::of).collect();
        assert!(Focus::value_variants().iter().all(|focus| drawn.contains(focus)));
        assert!(drawn.len() < 480, "{}", drawn.len());
    }
}
