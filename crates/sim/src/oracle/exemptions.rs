//! The cases in which an oracle accepts what its invariant forbids.
//!
//! Each follows from what a client or an operator did, never from the broker's own explanation. Each use is counted, so
//! that an exemption which begins to hide more shows in the output of a run.

use std::collections::BTreeMap;

macro_rules! exemptions {
    ($($name:ident: $text:literal,)*) => {
        /// What was accepted, and why.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Exemption {
            $(#[doc = $text] $name,)*
        }

        impl Exemption {
            /// All exemptions, each with its sentence.
            pub const ALL: &[(Self, &str)] = &[$((Self::$name, $text),)*];
        }
    };
}

exemptions! {
    MarkForOwnPosition: "a group was marked: a member had set its own position",
    MarkForUnbrokenRuns: "a group was marked: a member that commits only unbroken runs had stalled in its slice",
    MarkForStandstill: "a group was marked: another member had committed nothing of its slice for as long",
    MarkForTransactions: "a group was marked: it commits in transactions, and may co-partition topics",
    IdleWhileMarked: "a look for idle members was left out: the group was marked",
    IdleInFirstSession: "a look for idle members was left out: a member was silent since a takeover in upstream mode",
    UnseenLoss: "a group skipped a record in upstream mode: it replaced a lost one that the owner could not know of",
    ReadAfterLoss: "a member read beside a direct consumer until its next heartbeat: Kafka had lost records",
    PauseUnderDeclaration: "a revocation ended a pause, which the operator had allowed by `elastic.order=key`",
    PauseCancelled: "a paused member had to revoke its slice: the group was marked",
    PauseAfterSwitchOff: "a paused member had to revoke its slice: the operator had set `elastic.mode=off`",
    CommitFell: "a committed offset fell: a member had gone back",
    SliceFell: "the position in a slice fell: a member had gone back",
    SplitFell: "a whole split partition went back: a member had sought or committed out of turn",
    OffsetAtLogStart: "an offset that no client had sent was stored: it was the log start, and no step back",
    EndForTool: "a split ended at another offset: a tool had committed it",
    EndForDeletion: "a split ended without an offset: its topic was deleted, or its group was empty",
    EndForMark: "a split ended, and repeated records: the group was marked",
    EndForClient: "a split ended, and repeated records: a member could not read slices",
    EndForIds: "a split ended, and repeated records: all small slice ids were used",
    FallAfterSeek: "a member's offsets fell: it had sought, or lost its membership",
    FallAfterReset: "a member's offsets fell: it had reset its offset",
    FallAfterEnd: "a member's offsets fell: the split had to end",
    FallForIds: "a member's offsets fell: all small slice ids were used",
    SeekToEnd: "a seek to the end skipped records of a slice: the membership had changed",
    SeekToEndAsReset: "a seek to the end skipped records of a slice: the member's position was deleted",
    UnnoticedSeek: "a record was not checked for its owner: its member had sought to a time on a new connection",
    BeginningOnNewConnection: "a record was not checked for its owner: its member had sought to the beginning, and got a log offset",
    StoredOffsetBesideSlices: "a record was not checked for its owner: its member had sought to a stored offset, while others read slices",
    RemovedMember: "a record was not checked for its owner: its member had been removed",
    MissedRebalance: "a partition got a second owner: a static member had missed a whole rebalance",
    SeamlessMove: "a slot moved without callbacks: the operator had set `seamless`",
    UnprotectedJob: "a job's end was not checked: it had asked twice or in a split, or had not stayed a member",
}

/// How often each exemption was used.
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

    /// Adds the counts of another run.
    pub fn add(&mut self, other: &Self) {
        for (exemption, count) in &other.counts {
            *self.counts.entry(*exemption).or_default() += count;
        }
    }
}
