//! "Sometimes" events: a simulator that never meets the interesting situations proves nothing. Each is counted, and a
//! run over enough seeds fails if one of them never happened.

use std::collections::BTreeMap;

use crate::plan::{Backend, Layout};

macro_rules! sights {
    ($($name:ident: $text:literal,)*) => {
        /// An interesting situation.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Sight {
            $(#[doc = $text] $name,)*
        }

        impl Sight {
            /// All of them, in the order of the table.
            pub const ALL: &[Sight] = &[$(Sight::$name,)*];

            /// What has happened.
            pub fn text(self) -> &'static str {
                match self {
                    $(Sight::$name => $text,)*
                }
            }
        }
    };
}

sights! {
    CrashWithEntriesQueued: "crash with entries queued that no group had taken",
    CrashInWrite: "crash in the middle of writing a group",
    CrashBeforeSync: "crash between the write of a group and its sync",
    CrashInSnapshot: "crash while a snapshot was written",
    CrashBeforeRename: "crash between a snapshot's content and its name",
    CrashInMaintenance: "crash while segments were freed or packed",
    CrashInRoll: "crash while a segment was sealed or the next one prepared",
    CrashInRecovery: "crash during recovery",
    ClientLed: "a classic member assigned partitions to several members as their leader",
    CrashInRebalance: "crash while members of a group were moving towards their targets",
    ShutDownInOrder: "the broker was closed in good order and started again",
    UnackedLost: "entries that nobody was told of were lost in a crash",
    UnackedSurvived: "entries that nobody was told of survived a crash",
    SnapshotUsed: "recovery began at a snapshot",
    SyncFailed: "a sync failed and the store stopped",
    SyncFailedFull: "a sync failed with several entries in the group",
    WriteFailed: "a write failed and the store stopped",
    DiskFull: "the disk was full when a segment was needed",
    DiskFreed: "entries that had waited for space were committed later",
    ProduceRefusedForSpace: "a produce was refused since the disk was almost full",
    SegmentSealed: "a segment was sealed",
    SegmentFreed: "a segment was freed",
    SegmentPacked: "a segment was packed",
    GroupOfMany: "a commit group held ten entries or more",
    ReadFromDisk: "a fetch was read from disk",
    FetchParked: "a fetch waited for records",
    AnswerLost: "a request was executed and its answer lost",
    RequestLost: "a request was lost on the way",
    LateRequest: "a request of a broken connection was executed after its client had come back",
    DuplicateAnswered: "a batch that came again got its old offset",
    DuplicateAfterRestart: "a batch from before a restart came again and got its old offset",
    OutOfOrderRefused: "a batch was refused since the one before it was missing",
    RefusedForEver: "a producer gave a batch up after a final refusal",
    TopicDeleted: "a topic was deleted",
    TopicReborn: "a topic was created under the name of a deleted one",
    TopicGrown: "a topic got partitions while a group read it",
    RecordsDeleted: "records were deleted up to an offset",
    RetentionDeleted: "retention deleted records",
    OffsetOutOfRange: "a member found its position deleted",
    SecondGroupAlike: "a member had the client id, address and library of one in another group",
    ScriptRead: "a reader that looks like a member read a split partition",
    OutsiderRead: "an outsider read records again",
    OffsetsReset: "the offsets of an empty group were set back",
    OffsetsDeleted: "offsets were deleted",
    MemberExpelled: "a member was expelled for its silence",
    LateCommitRefused: "a commit of somebody who is no longer a member was refused",
    OldEpochCommitted: "a commit under an older epoch was accepted for what was held then",
    OldEpochRefused: "a commit under an older epoch was refused: what it names had been given up",
    StaticReplaced: "a static member came back under its instance id",
    MemberLeft: "a member left in good order",
    PositionKept: "an eager member went on where it was in a partition that it got back",
    PositionPutOff: "a member that asked where to begin was told to ask again",
    StartChecked: "a member compared the position that it was told with the ends of the partition",
    FetchedBelow: "a member fetched below what it held",
    HeaderEndBehindRecord: "a member's position went on to the end of a batch's header, behind its last record",
    RecordCommittedAhead: "a commit covered a record that was in work",
    BatchCommittedAhead: "a commit covered records that were taken and not begun",
    CommitResent: "a member sent an old commit again",
    RequestDoubled: "a request was sent twice",
    SoughtBack: "a member went back to a record that it had before",
    SoughtBeginning: "a member went back to where the partition begins",
    SoughtAhead: "a member passed records over",
    Replayed: "a member sought to a time and committed, and the group got all from there on",
    ReplayedSplit: "a member of a split partition sought to a time, and the group got all from there on",
    JobReachedEnd: "a job came to the end offset that it had noted in an unsplit partition",
    PauseEvident: "the planner ran while a member had evidently paused a partition",
    DrainedOnRevocation: "an application that had committed ahead drained its queue in the revocation callback",
    StoredOffsetInSplit: "a member that was told a slice offset sought to a log offset that it had stored",
    SoughtEndInSplit: "a member sought to the end after an assignment that the broker had caused",
    SliceOutOfRange: "a member found records of its slice deleted, and reset its offset",
    SliceRewound: "a lower commit moved the position in a slice back",
    SplitRestarted: "a member's seek or commit moved a whole split partition",
    LastOffsetCommitted: "a member committed the offsets of its last records instead of the next ones",
    MarkedNeverSplit: "a group was marked as one that is not split",
    MemberRested: "a member read nothing for a while",
    ZombieCommitted: "a member that had been expelled and did not know it committed",
    Resubscribed: "a member gave its subscription up and took it again at once",
    CommitInsisted: "a member that had been expelled and was one again committed what it had done before",
    ZombieReconnected: "a member that had been expelled and did not know it fetched its slice on a new connection",
    ZombieFetched: "a member that had been expelled and did not know it fetched",
    StrangeClient: "a group had a member whose client must not be given shares",
    Twins: "a group had members that cannot be told apart",
    ClientClockWrong: "a member's clock was fast or slow",
    ProducerClockWrong: "a producer's clock was set wrong",
    MixedProtocols: "a group had members of both protocols",
    WaitedForRelease: "a member waited for partitions that another had still to release",
    EpochFenced: "a member was told that its epoch is not the present one",
    Split: "a share was divided for a member without work",
    Stolen: "a member that had drained its share took from another",
    Isolated: "a hot key was given a share of its own",
    Merged: "slots without a holder were given to a member",
    MovedForKeepers: "a quiet partition or a slice moved between a keeper and a helper",
    Folded: "shares of a quiet partition flowed together",
    MadePlain: "a divided partition at one member was to become plain",
    MovedWithCallbacks: "a slot changed owner after a revocation and before an assignment, as `revoke` guarantees",
    MovedSeamlessly: "a slot changed owner without a callback, as `seamless` allows",
    KeylessInMergedSlice: "a member began a record without a key in a slice with all slots",
    UnopenedInMergedSlice: "a member began a record of a batch that cannot be opened in a slice with all slots",
    JoinedInSplit: "a member that joins two topics by key processed a record in a slice",
    ResponsesLate: "all responses were late for a while",
    SlowStart: "a response was kept short because another member could take work",
    OrderSwitched: "`elastic.order` of a topic was changed",
    DisabledInSplit: "the planner ran while a group was disabled, and several of its members shared a partition",
    UntestedClientAccepted: "a group had a member with an untested client, which the operator had accepted",
    HandoverSwitched: "`elastic.handover` of a topic was changed",
    BacklogWatched: "a backlog that could be split outlasted the time for which a member may be idle",
    Divided: "a cursor was divided",
    Released: "slots left a member that went on reading",
    FenceOpened: "a fence opened on the evidence of commits",
    TransitReturned: "slots whose fence did not open went back",
    ChainOfMany: "a member's chain had three slices or more",
    PlainAgain: "a divided cursor became plain where that was exact",
    DivisionReset: "a division was ended by a reset",
    IdsRetired: "slice ids were retired",
    ReadOvertaken: "a slice was not any more what it was when it was read, and was read again",
    RefreshedAtFence: "a member went back while slots waited at its fence, and got a fresh slice with that very answer",
    RecalledAfterRestart: "what had been handed out before a restart was read again",
    OrderedByOperator: "an operator had a partition divided, or its shares flow together",
    GroupPaused: "an operator paused a group, or let it go on",
    SplitSuspended: "an operator suspended a split group",
    UnsplitSuspended: "an operator suspended a group without a split",
    RateLimited: "an operator limited the records a second of a group",
    SplitCapped: "an operator lowered `elastic.slices.max` of a split group",
    // Each of these counts once in a run, as does DeferringGroupMoved.
    RunWithSplit: "in a run, a partition was split",
    RunWithSplitByDefaults: "in a run, a partition was split while no threshold was set",
    RunWithSplitBesideCompacted: "in a run, a partition was split while the operator accepted a compacted topic",
    DeferralStarted: "in a run, a deferral began",
    NewRecordFirst: "in a run, a new record overtook the backlog of its slot",
    KeepersChanged: "in a run, an operator repeated the command during a deferral",
    DeferralCancelled: "in a run, an operator cancelled a deferral",
    MemberLostWhileDeferring: "in a run, a member left or was removed during a deferral",
    RestartWhileDeferring: "in a run, the broker was started again or a node took over during a deferral",
    DeferralEndedAfterFault: "in a run, a deferral came to its end after faults",
    DeferralEnded: "in a run, a deferral came to its end before the next fault",
    BoundaryDropped: "in a run, a boundary went with its split, as for a reset or a seek",
    RefusedPaused: "nothing was divided, since an operator had paused the group",
    RefusedBeyondMax: "a share was not divided, since as many members have one as may",
    RefusedWithoutCommits: "a share was not divided, since its owner takes records and does not commit",
    StoredElsewhere: "a record was stored in another partition than the one it was sent to",
    QueuesReadAhead: "the read queue count of a topic went up",
    BegunAgainWithoutCommit: "a member began a partition without a commit, after a revocation by the broker",
    QueuesWritten: "the write queue count followed",
    QueuesDraining: "the write queue count of a topic went down",
    QueueBegunByPolicy: "a member passed the old records of a queue by its reset policy",
    QueuesGone: "the read queue count followed, since everything was read",
    QueuesPostponed: "queues could not go, since a group had not read them",
    QueuesTurned: "a change of queue counts was turned around before it was over",
    QueuesOrdered: "an operator wanted another number of queues, or not to wait",
    QueueModeLeft: "a topic left queue mode or came back to it",
    RestartInQueuePhase: "the broker was started again while queue counts were changing",
    RestartWhileDivided: "the broker was started again while a partition was divided",
    RestartWhileSlotsMove: "the broker was started again while slots were between members",
    RestartBeforeDivision: "the broker was started again between the decision to divide and the division",
    Compacted: "a compaction pass took all that was cleanable",
    KeyMapFull: "a compaction pass ended early because its key map was full",
    TombstoneExpired: "a deleted key left no trace in a compacted topic",
    ReadOverGap: "a reader passed offsets that compaction had removed",
    CrashInCompaction: "crash while a clean file was written or swapped in",
    TransactionCommitted: "a transaction was committed",
    TransactionAborted: "a transaction was aborted",
    ProducerFenced: "a transactional producer was fenced, as after its timeout",
    AbortedRecordsSkipped: "a reader was told of aborted records",
    ReadEndedAtOpenTransaction: "a read ended at an open transaction",
    TransactionCommittedInSlice: "a transaction committed an offset in a slice",
    TransactionAbortedInSlice: "a transaction with an offset in a slice was aborted",
    OffsetsRefusedInTransaction: "the offsets of a transaction were rejected",
    CommitRefusedForMove: "a transaction could not commit, since its slots had moved",
    IntruderDenied: "a principal without rights on a group repeated a member's request",
    IntruderDeniedSlice: "a principal without rights on a group fetched one of its slices",
    IntruderReadLog: "a principal without rights on a group read the log where a member read its slice",
    RevokedAfterTimeout: "a member finished a batch after its rebalance timeout, and then revoked",
    WallJumpedAhead: "the wall clock jumped ahead",
    WallJumpedBack: "the wall clock jumped back",
    ClientPaused: "a client stood still and went on later",
    ClientDied: "a client died",
    // From here on only in upstream mode.
    NodeFrozen: "a node was frozen",
    NodeCutOff: "a node was cut off from Kafka",
    NodeAbsent: "a node that could not write its journal left the nodes' group",
    HandedOver: "a node handed the shard over",
    OwnerDeposed: "a node found a claim before its own record",
    FormerOwnerResponded: "a former owner responded after its successor's claim",
    VoidWriteStored: "Kafka stored a write of a former owner after a claim",
    WriteStoredTwice: "Kafka stored a write twice",
    StateTrimmed: "the state partition was trimmed",
    TakeoverAwaitedLeader: "a takeover waited for the leader of a split partition",
    TakeoverWithUnknownBounds: "a node took over without the bounds of an unsplit partition",
    BoundsUnavailable: "a request failed since Kafka did not report bounds",
    GivenBack: "a node gave a group back to Kafka",
    ConsumedDirectly: "a member of the moving group worked in Kafka",
    MovingGroupSplit: "a member of the moving group got a record of a slice",
    JoinedBesideDirect: "a member joined through a node beside a direct one",
    LeftWithKafka: "a node passed a group through that was never enabled",
    TakenClassic: "a node took a group of classic members from Kafka",
    TakenConsumers: "a node took a group of the consumer protocol from Kafka",
    ReturnedWithMembers: "a held group was passed through again while its members ran",
    ReleaseForced: "an operator forced the release of a split group",
    CommitWithoutEpoch: "a fenced member committed a slice offset without an epoch",
    PassedWithoutLease: "a group was passed through by an owner without a lease",
    MirrorRejected: "Kafka rejected a commit of a placeholder",
    LockLapsed: "a direct consumer worked after the session of a placeholder had ended",
    RecordsLost: "Kafka lost records in an unclean election",
    CacheMissed: "a fetch waited for batches from Kafka",
    ReadFromKafkaFailed: "a count or a recall failed since Kafka did not send its records",
    TwoOwners: "a former owner still ran when its successor began to serve",
    // From here on only in the default layout.
    SpreadWhileSplit: "the nodes created their directory while a partition was split",
    SplitGroupMoved: "a running node sent a split group to another by the directory",
    SplitGroupEvacuated: "a standby sent the split group of a node that was gone to another",
    DeferringGroupMoved: "in a run, a group went to another node during a deferral",
    MovedWhileSlotsMove: "a running node sent a group away while slots were between members",
    MovedAheadOfJournal: "a group left a node with changes that its journal did not have yet",
    ChangedAfterCopy: "an engine changed a group whose state it had copied for a move",
    MovingGroupMoved: "a running node sent the moving group to another",
    TransferRedirected: "a transfer got another receiver, since the first was gone",
    JoinEndedByMove: "a JoinGroup or SyncGroup was waiting when its group left the node",
    Misdirected: "a client asked a node that no longer had its topic or group",
    DirectoryWriteVoid: "a write of the directory came after another of its version",
    DirectoryTrimmed: "the directory's partition was trimmed",
    // From here on only with tenants.
    KeyStopped: "the suspension of a key took effect",
    PartitionStopped: "the suspension of a topic or partition took effect",
    OwnSlotGiven: "a key got an own slot in a running split",
    OwnSlotReturned: "a key gave its own slot back",
    KeyDiscarded: "a reset of a key skipped some of its records",
    KeyReplayed: "a reset of a key repeated some of its records",
    KeyGivenUp: "a suspended key's records were given up before retention, for the keys that waited at a barrier",
    KeyLimited: "an operator limited a key",
    PartitionLimited: "an operator limited a topic or partition",
    KeyFailed: "a member retried a record of a failing key",
    KeyRetriedBySeek: "a member went back to a record of a failing key",
    PartitionWithheld: "a whole partition waited for a suspended key",
    LoudKeyFound: "a group without brakes had a layout for keys",
    LoudKeyApart: "a member read the backlog of a loud key, and no other slots",
    OthersFlowed: "all other records were processed beside a suspended key",
}

impl Sight {
    /// Returns whether enough runs with tenants must meet it.
    pub fn is_of_tenants(self) -> bool {
        self >= Self::KeyStopped
    }

    /// Returns whether enough runs on a back end must meet it.
    pub fn is_required(self, backend: Backend) -> bool {
        let is_of_both = matches!(
            self,
            Self::Split
                | Self::RunWithSplitByDefaults
                | Self::DisabledInSplit
                | Self::Released
                | Self::SplitSuspended
                | Self::RateLimited
                | Self::SplitCapped
                | Self::DeferralStarted
                | Self::NewRecordFirst
                | Self::RestartWhileDeferring
                | Self::DeferralEndedAfterFault
                | Self::KeylessInMergedSlice
                | Self::UnopenedInMergedSlice
                | Self::FenceOpened
                | Self::PlainAgain
                | Self::RecordsDeleted
                | Self::SnapshotUsed
                | Self::RestartWhileSlotsMove
                | Self::RecalledAfterRestart
        );
        is_of_both
            || match backend {
                Backend::Embedded => self < Self::NodeFrozen,
                Backend::Upstream(Layout::Fixed) => {
                    (Self::NodeFrozen..Self::SpreadWhileSplit).contains(&self)
                }
                Backend::Upstream(Layout::Spread) => (Self::NodeFrozen..Self::KeyStopped).contains(&self),
            }
    }
}

/// How often each was seen.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Sights {
    counts: BTreeMap<Sight, u64>,
}

impl Sights {
    /// It has happened.
    pub fn note(&mut self, sight: Sight) {
        *self.counts.entry(sight).or_default() += 1;
    }

    /// How often it has happened.
    pub fn count(&self, sight: Sight) -> u64 {
        self.counts.get(&sight).copied().unwrap_or(0)
    }

    /// Adds those of another run.
    pub fn add(&mut self, other: &Self) {
        for (sight, count) in &other.counts {
            *self.counts.entry(*sight).or_default() += count;
        }
    }

    /// What never happened, and should on this back end.
    pub fn missing(&self, backend: Backend) -> Vec<Sight> {
        let required = Sight::ALL
            .iter()
            .copied()
            .filter(|sight| sight.is_required(backend));
        required.filter(|sight| self.count(*sight) == 0).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_counted_is_not_missing() {
        let mut sights = Sights::default();
        let [embedded, upstream] =
            [Backend::Embedded, Backend::Upstream(Layout::Spread)].map(|on| sights.missing(on));
        assert!(
            Sight::ALL
                .iter()
                .all(|sight| embedded.contains(sight) || upstream.contains(sight) || sight.is_of_tenants())
        );
        assert!(embedded.contains(&Sight::ClientDied) && !embedded.contains(&Sight::NodeFrozen));
        sights.note(Sight::DiskFull);
        let mut sum = sights.clone();
        sum.add(&sights);
        assert_eq!(sum.count(Sight::DiskFull), 2);
        assert!(!sum.missing(Backend::Embedded).contains(&Sight::DiskFull));
    }
}
