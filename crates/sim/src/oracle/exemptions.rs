//! The cases in which an oracle accepts what its invariant forbids.
//!
//! Most follow from what a client or an operator did, and none from the broker's own explanation. Each has a ceiling on
//! the fraction of seeds that use it, so a broker that provokes it more often fails.

use std::collections::BTreeMap;

use super::ceiling::Ceiling;
use super::sets::Set;
use crate::plan::Backend;

macro_rules! exemptions {
    ($($name:ident($embedded:literal, $upstream:literal): $text:literal,)*) => {
        /// What was accepted, and why.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Exemption {
            $(#[doc = $text] $name,)*
        }

        impl Exemption {
            /// All exemptions, each with its sentence.
            pub const ALL: &[(Self, &str)] = &[$((Self::$name, $text),)*];

            /// Returns the highest fraction of consecutive seeds that may use it.
            pub(super) fn ceiling(self, backend: Backend) -> Ceiling {
                Ceiling(match (self, backend) {
                    $((Self::$name, Backend::Embedded) => $embedded,)*
                    $((Self::$name, Backend::Upstream(_)) => $upstream,)*
                })
            }
        }
    };
}

// In brackets: the ceilings on the embedded log and in upstream mode, in per cent of the seeds. Each is what the seeds of
// the extended run used at 0.3.0, or when the exemption or a client that uses it was added, plus two standard deviations.
exemptions! {
    MarkForOwnPosition(2.3, 4.1): "a group was marked: a member had set its own position",
    MarkForTransactions(0.3, 0.0): "a group was marked: it commits in transactions, and may co-partition topics",
    IdleWhileMarked(0.1, 0.4): "a look for idle members was left out: the group was marked",
    IdleInFirstSession(0.0, 2.8): "a look for idle members was left out: a member was silent since a takeover in upstream mode",
    UnseenLoss(0.0, 1.4): "a group skipped a record in upstream mode: it replaced a lost one that the owner could not know of",
    ReadAfterLoss(0.0, 1.7): "a member read beside a direct consumer until its next heartbeat: Kafka had lost records",
    ReadAfterForce(0.0, 5.0): "a member read beside a direct consumer until its next heartbeat: an operator had forced the release",
    PauseCancelled(0.1, 0.4): "a paused member had to revoke its slice: the group was marked",
    PauseAfterSwitchOff(0.1, 0.4): "a paused member had to revoke its slice: the operator had set `elastic.mode=off`",
    PauseInEndingSplit(0.2, 0.4): "a paused member had to revoke its slice: the operator had disabled the group, or compacted one of its topics",
    PauseUnderCap(0.3, 0.6): "a paused member had to revoke its slice: the operator had lowered `elastic.slices.max`",
    PauseUnderBrake(0.0, 0.0): "a paused member had to revoke: the operator had set or lifted a brake on a key or partition",
    PauseOfIdleSibling(0.1, 0.4): "a paused member had to revoke a co-partitioned topic without records: it had fetched nothing, and committed in another",
    MoveForBrake(0.0, 0.0): "a planning round moved a partition in a group that was never enabled: the operator had braked a topic or partition",
    WaitBesideSuspendedKey(0.0, 0.0): "other keys were not checked beside a suspended one: a client or the operator had made the group unsplittable",
    ReaderBesideSuspendedKey(0.0, 0.0): "a reader that looks like a member waited beside a suspended key: a member had set its own position",
    CommitFell(19.0, 11.0): "a committed offset fell: a member had gone back",
    SliceFell(8.5, 11.0): "the position in a slice fell: a member had gone back",
    SplitFell(3.4, 4.1): "a whole split partition went back: a member had sought or committed out of turn",
    OffsetAtLogStart(29.0, 3.9): "an offset that no client had sent was stored: it was the log start, and no step back",
    OffsetAtFirstPosition(0.0, 0.0): "a first offset that no client had sent was stored: the operator had set a brake, and a member had begun there",
    EndForTool(1.2, 0.4): "a split ended at another offset: a tool had committed it",
    EndForRewind(1.0, 1.0): "a split ended at another offset: a tool had committed it to a suspended group",
    KeptAfterRewind(0.5, 0.8): "an acknowledged commit was not stored: a member had sent that offset before a tool rewound its suspended group",
    EndForDeletion(2.5, 3.9): "a split ended without an offset: its topic was deleted, or its group was empty",
    EndForMark(1.3, 2.3): "a split ended, and repeated records: the group was marked",
    EndForClient(0.1, 0.4): "a split ended, and repeated records: a member could not read slices",
    EndForIds(0.1, 0.4): "a split ended, and repeated records: all small slice ids were used",
    FallAfterSeek(2.6, 2.6): "a member's offsets fell: it had sought, or lost its membership",
    FallAfterReset(0.1, 0.4): "a member's offsets fell: it had reset its offset",
    FallAfterEnd(3.2, 3.4): "a member's offsets fell: the split had to end",
    FallAfterRewind(1.0, 1.0): "a member's offsets fell: a tool had rewound its suspended group",
    FallForIds(0.1, 0.4): "a member's offsets fell: all small slice ids were used",
    SeekToEnd(2.4, 1.4): "a seek to the end skipped records of a slice: the membership had changed",
    SeekToEndAsReset(0.1, 0.4): "a seek to the end skipped records of a slice: the member's position was deleted",
    BatchAfterSeek(0.2, 0.4): "a record came again with its batch, which cannot be opened: a member had sought past it in a slice",
    BatchAfterKeyReset(0.0, 0.0): "a record came with its batch, which cannot be opened: a suspended key had been moved across that batch",
    BeginningOnNewConnection(0.5, 0.8): "a record was not checked for its owner: its member had sought to the beginning, and got a log offset",
    StoredOffsetBesideSlices(0.3, 0.8): "a record was not checked for its owner: its member had sought to a stored offset, while others read slices",
    RemovedMember(8.9, 5.6): "a record was not checked for its owner: its member had been removed",
    RemovedInLongBatch(1.4, 2.2): "a record was not checked for its owner: its member had been removed in a long batch, at a change of the members or their topics",
    MissedRebalance(0.1, 0.4): "a partition got a second owner: a static member had missed a whole rebalance",
    SeamlessMove(18.0, 20.0): "a slot moved without callbacks: the operator had set `seamless`",
    OrderAcrossBoundary(7.5, 8.0): "a record came before an earlier one of its slot: an operator had set a boundary between them",
    BothSides(5.2, 2.5): "a member got both sides of a boundary: it was alone, the operator had cancelled, the split had to end, or a co-partitioned topic had none",
    BothSidesAtBatch(1.5, 1.5): "a member got both sides of a boundary: a producer had written a batch that cannot be opened",
    BoundaryAtLastOffset(0.4, 0.4): "a boundary stayed, without keepers or after a restart: its group commits the offsets of its last records",
    WaitAtBarrier(0.3, 0.4): "records waited for up to five minutes at a barrier: their group commits the offsets of its last records",
    WaitForBudget(1.0, 1.0): "a boundary, uneven queues or the records of a group that never mixes stayed for up to five minutes: the operator had set no cooldown, so revocations had a budget",
    IdleWhileDeferring(2.3, 2.0): "a look for idle members was left out: an operator had deferred the backlog",
}

/// How often each exemption was used in one run.
#[derive(Clone, Debug, Default)]
pub struct Exemptions {
    counts: BTreeMap<Exemption, u64>,
}

impl Exemptions {
    /// Counts one use.
    pub fn note(&mut self, exemption: Exemption) {
        *self.counts.entry(exemption).or_default() += 1;
    }

    /// Returns the number of uses.
    pub fn count(&self, exemption: Exemption) -> u64 {
        self.counts.get(&exemption).copied().unwrap_or(0)
    }
}

/// The exemptions of a set of seeds.
#[derive(Clone, Debug, Default)]
pub struct ExemptionTotals {
    seeds: u64,
    usages: BTreeMap<Exemption, Usage>,
}

/// How often a set of seeds has used one exemption.
#[derive(Clone, Copy, Debug, Default)]
pub struct Usage {
    /// All uses.
    pub uses: u64,
    /// The seeds with at least one.
    pub seeds: u64,
}

impl ExemptionTotals {
    /// Adds the run of one seed.
    pub fn add(&mut self, run: &Exemptions) {
        self.seeds += 1;
        for (exemption, count) in &run.counts {
            let usage = self.usages.entry(*exemption).or_default();
            usage.uses += count;
            usage.seeds += 1;
        }
    }

    /// Returns how often an exemption was used.
    pub fn usage(&self, exemption: Exemption) -> Usage {
        self.usages.get(&exemption).copied().unwrap_or_default()
    }

    /// Returns a failure for each exemption that too many seeds have used.
    pub fn above_ceilings(&self, set: Set, backend: Backend) -> Vec<String> {
        let check = |(exemption, usage): (&Exemption, &Usage)| {
            set.ceiling(*exemption, backend)
                .check(&format!("{exemption:?}"), usage.seeds, self.seeds)
        };
        self.usages.iter().filter_map(check).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_exemption_fails_a_set_in_which_one_seed_too_many_uses_it() {
        for (exemption, _) in Exemption::ALL {
            let upstream = Backend::Upstream(crate::plan::Layout::Spread);
            for (set, backend, seeds) in [
                (Set::Ordinary, Backend::Embedded, 2_000),
                (Set::Ordinary, upstream, 500),
                (Set::Tenants, Backend::Embedded, 200),
                (Set::Deferred, upstream, 80),
                (Set::Barriers, upstream, 80),
            ] {
                let failures = |users| {
                    let mut totals = ExemptionTotals::default();
                    for seed in 0..seeds {
                        let mut run = Exemptions::default();
                        if seed < users {
                            run.note(*exemption);
                            run.note(*exemption);
                        }
                        totals.add(&run);
                    }
                    totals.above_ceilings(set, backend).len()
                };
                let allowed = set.ceiling(*exemption, backend).allowed(seeds);
                assert_eq!(
                    [failures(allowed), failures(allowed + 1)],
                    [0, 1],
                    "{exemption:?}"
                );
            }
        }
    }
}
