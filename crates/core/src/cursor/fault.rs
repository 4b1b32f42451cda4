//! Planted faults: each breaks one rule on purpose, so that tests can show that they would notice.
//!
//! A fault is set in [`super::Live`], or for all cursors with `Coordinator::plant`, and is asked for at exactly the rule
//! it breaks. Those that lie outside of the coordinator are broken by the simulator's broker. Without the cargo feature
//! `planted-faults` (off by default) and outside of tests there is no place to set one ([`Planted`] is empty), and the
//! questions compile to nothing.

/// The fault that is planted, if one is.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Planted {
    #[cfg(any(test, feature = "planted-faults"))]
    fault: Option<Fault>,
}

impl Planted {
    /// This one, or none.
    #[cfg(any(test, feature = "planted-faults"))]
    pub(crate) const fn new(fault: Option<Fault>) -> Self {
        Self { fault }
    }

    /// Whether it is this one. Always false in the shipped program.
    #[inline]
    pub(crate) fn is(self, fault: Fault) -> bool {
        self.any() == Some(fault)
    }

    /// Which one it is. Always none in the shipped program.
    #[inline]
    pub(crate) const fn any(self) -> Option<Fault> {
        #[cfg(any(test, feature = "planted-faults"))]
        return self.fault;
        #[cfg(not(any(test, feature = "planted-faults")))]
        None
    }
}

/// One list, so that whoever goes through all faults misses none.
macro_rules! faults {
    (
        cursor { $($(#[$meta:meta])* $name:ident,)* }
        around { $($(#[$around_meta:meta])* $around:ident,)* }
    ) => {
        /// One rule, broken.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum Fault {
            $($(#[$meta])* $name,)*
            $($(#[$around_meta])* $around,)*
        }

        impl Fault {
            /// All rules of the cursor itself.
            pub const ALL: &[Self] = &[$(Self::$name,)*];

            /// Rules around the cursor, which only a whole broker can break.
            pub const AROUND: &[Self] = &[$(Self::$around,)*];
        }
    };
}

faults! {
    cursor {
        /// Slots in transit from a held chain can be granted.
        GrantBeforeFence,
        /// A successor's id is smaller than those before it.
        SmallerId,
        /// A release ignores what was handed out.
        ReleaseIgnoresServed,
        /// A release ignores the committed position.
        ReleaseIgnoresPosition,
        /// Slots in transit forget that they began behind the release point.
        TransitForgetsFrom,
        /// Commits of a dead chain move its position.
        DeadCommitMoves,
        /// Commits of a dead chain open its fences.
        DeadCommitOpensFence,
        /// Gained slots begin at the receiver's own release point.
        MergeAtReceiver,
        /// A slot that is released is in no transit.
        ReleaseLosesSlot,
        /// A commit in an old slice is read as one in the tail.
        OldCommitInTail,
        /// After a give-up or a death slots in transit go on at the release point.
        GrantAtReleasePoint,
        /// A member that is granted slots anew keeps its old slice id, and commits of its older assignments count. Either
        /// alone is harmless: the other catches it.
        SameIdAtRegrant,
        /// Positions go back.
        BackwardCommit,
        /// A slice that has a successor is read no more.
        RetiredAtOnce,
        /// Fences and ends are judged by numbers, not by records.
        FenceByNumber,
        /// Plain at the highest resume point.
        PlainAtHighest,
        /// Plain at the lowest resume point.
        PlainAtLowest,
        /// A restart forgets that and how far slices were handed out.
        CeilingLost,
        /// OffsetFetch answers with the tail.
        FetchAnswersTail,
        /// Outsiders see the positions of held chains only.
        OutsiderSeesHeldOnly,
        /// A read behind the end of a slice goes on at the same number in the next.
        PositionCarried,
        /// Reads of what was handed out before are not noticed.
        RewindUnmarked,
        /// A restart does not mark the chains that were read.
        MarkLostAtRestart,
        /// A rewind mark is cleared by the first commit in the fresh slice, whatever the evidence.
        MarkClearedEarly,
        /// After a restart fences open before what was handed out is known again.
        SettlesBlind,
        /// The latest position is taken as evidence, whatever is asked for.
        LatestIsEvidence,
        /// What is handed out is not noted when it is looked up.
        ServedNotReserved,
        /// An empty slice between two others stays. Costs room, not safety.
        EmptySlicesStay,
    }
    around {
        /// The owner of a partition that is divided for the first time is not asked to give it up, and goes on reading it whole.
        OwnerNotAsked,
        /// That a member joins again is taken as proof that it has given up what it had, though it keeps its positions.
        JoinTakenAsRelease,
        /// A commit under an older epoch counts, whatever was held then.
        OlderEpochUnchecked,
        /// Answers leave before what they tell is durable: slice ids, grants, what was handed out.
        AnswersBeforeDurable,
        /// A slice that has changed since it was read is answered with what was read, which nobody has reserved.
        ReadUnchecked,
        /// With `elastic.handover=revoke`, slots leave a member by a release.
        ReleaseUnderRevoke,
        /// With `elastic.handover=revoke`, a member that holds a chain gets more slots without an assignment callback.
        GrantWithoutCallback,
        /// The planner takes members that hold nothing for busy.
        IdleMembersIgnored,
        /// The planner takes members that have read all they hold for paused.
        DrainedMembersIgnored,
        /// Co-partitioned topics are split each by itself.
        SiblingsIgnored,
        /// A member's first grant takes a large id, and later ones take small ids.
        IdBelowFloor,
        /// A merged partition goes back to log offsets while members that have read its slices are alive.
        UnsplitUnderReaders,
        /// The planner revokes a partition from a member that may have paused it.
        PauseIgnored,
        /// A seek to the end after an assignment that the broker caused skips records.
        SkipNotUndone,
        /// A Fetch of a log offset is served to the holder of a slice.
        StrayFetchServed,
        /// A reader with a member's client id is served that member's slice, although the member has a connection of its own.
        ReaderTakenForHolder,
        /// A seek goes back no further than to the group's lowest position.
        SeekCutShort,
        /// A `read_committed` Fetch goes beyond the last stable offset.
        OpenTransactionServed,
        /// A Fetch leaves one transaction out of its list of aborted ones.
        AbortUnlisted,
        /// OffsetFetch ignores `require_stable`.
        PendingOffsetIgnored,
        /// A commit in a slice is answered with success, and not stored.
        SliceCommitDropped,
        /// A member at the end of its slice is shown the end of the partition, whatever the other slices have left.
        EndShownEarly,
        /// The rebalance timeout removes a member in a move that the broker has begun.
        RemovedForOwnMove,
        /// A commit that changes no position leaves the time from which the retention counts.
        RetentionNotRenewed,
        /// A commit in a slice is stored without its metadata.
        MetadataDropped,
        /// A group that is not enabled is split.
        SplitsWithoutEnabling,
        /// Co-partitioned topics are split although one has records and no committed offset.
        UncommittedSiblingIgnored,
        /// They are split although one has `elastic.mode=off`.
        SiblingModeIgnored,
        /// Slices pass a record without its key, although the operator has not accepted that.
        MissingKeyPassed,
        /// A cursor is not told of the barriers that were delivered, so its slots may resume after one that is not done.
        BarrierUnnoted,
        /// A deferral frees slots that resume elsewhere than the slots that take over their backlog.
        UnequalPairsFreed,
        /// At the end of a deferral all slots resume at the boundary.
        DeferralEndsAtBoundary,
        /// The members of a group that defers read both sides of a boundary.
        SidesMixed,
        /// The layout shares a partition among more members than its limit allows.
        LayoutIgnoresLimit,
        /// A deferral never ends.
        BoundaryStays,
        /// A change of its layout frees slots before their member has revoked them.
        KeeperNotAwaited,
        /// After a cancel, a member keeps the slot of its last record without the other slots of those keys.
        LastSlotLeavesKey,
        /// A suspended key or partition counts as stopped before its members have revoked it.
        StoppedBeforeRevoked,
        /// A grant has the slot of a suspended key.
        HeldSlotGranted,
        /// A key with a brake gets no own slot.
        NeighbourHeld,
        /// A key gets or gives back an own slot, although the slots that are joined for that resume at different offsets.
        UnequalSlotsJoined,
        /// While a key is suspended, a partition without a commit is split at the end of its log.
        SuspendedRecordPassed,
        /// A slice passes a barrier before which a suspended key has records left.
        SuspendedKeyOvertaken,
        /// The other keys wait at a barrier although the suspended keys are past it, and so expire with them.
        BarrierOutlastsKey,
        /// The layout for keys gives loud slots to the keepers.
        LoudSlotsMixed,
        /// The layout for keys never ends.
        KeyLayoutStays,
        /// With `elastic.keepers`, the layout for keys stands in for the planner although no key is loud.
        KeepersWithoutLoudKey,
        /// A key at which a member keeps going back is never set aside.
        FailingKeyStays,
        /// Failing keys are set aside although all keys fail.
        OutageMovesKeys,
        /// A failing key that waits never gets its turn.
        TurnNeverEnds,
    }
}
