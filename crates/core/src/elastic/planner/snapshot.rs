//! What the planner sees of one group: everything it decides by, and nothing else.
//!
//! All topics of the group are in it, since a member without work may serve any topic that it subscribes to. Maps are
//! ordered, so that equal snapshots give equal plans. Moments are monotonic milliseconds, as in [`Now::mono_ms`].

use std::collections::{BTreeMap, BTreeSet};

use anabranch_wire::slot::Slot;

use super::counts::SlotCounts;
use super::keepers::Roles;
use super::limit::SplitLimits;
use super::load::PartitionTraffic;
use super::paused::Unrevocable;
use super::settings::{ElasticSettings, GroupElasticSettings};
use crate::ids::{Now, Offset, TopicId};
use crate::slots::SlotSet;

/// A member's id, as in the group protocol.
pub type MemberId = String;

/// One group at one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Snapshot {
    /// The moment.
    pub now: Now,
    /// What the group goes by as a whole.
    pub settings: GroupElasticSettings,
    /// Whether the operator has stopped all changes that are not needed to keep records flowing.
    pub paused: bool,
    /// When a whole partition was last moved between members that both had work.
    pub balanced_ms: Option<u64>,
    /// Whole partitions are dealt by number alone: the members chose a plan in which they belong together.
    pub dealt_by_number: bool,
    /// How long a move by revocation usually takes in this group, in milliseconds; none: not measured yet.
    pub handover_ms: Option<u64>,
    /// The working time that a move has recently cost a member, in milliseconds; none: there was no such move.
    pub move_price_ms: Option<u64>,
    /// Partitions that must not be revoked from a member now, each with the reason.
    pub unrevocable: BTreeMap<(MemberId, TopicId, i32), Unrevocable>,
    /// What was measured of each partition.
    pub traffic: BTreeMap<(TopicId, i32), PartitionTraffic>,
    /// The number of members beyond which the group has not become faster, if more were tried.
    pub downstream_limit: Option<u64>,
    /// Why topics and partitions may not be split freely.
    pub limits: SplitLimits,
    /// Since when the receivers of each partition's slots without an owner have been able to take them.
    pub granted_ms: BTreeMap<(TopicId, i32), u64>,
    /// When a planning round last had the records of each split partition counted.
    pub counted_ms: BTreeMap<(TopicId, i32), u64>,
    /// The partitions in which the group has committed no offset at which they could be split.
    pub uncommitted: BTreeSet<(TopicId, i32)>,
    /// What earlier planning rounds have left for this one.
    pub memory: Memory,
    /// The members.
    pub members: BTreeMap<MemberId, MemberView>,
    /// The topics that any of them subscribes to, or that the group has unread records of.
    pub topics: BTreeMap<TopicId, TopicView>,
}

/// What the planner has to know of earlier planning rounds. The default is that there were none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Memory {
    /// For how many more milliseconds a standing split waits for further changes of members or partitions.
    pub(in crate::elastic) spread_in_ms: u64,
    /// The partitions that it has evened out since the last change.
    pub(in crate::elastic) evened: BTreeSet<(TopicId, i32)>,
    /// The number of its partitions, counting each of co-partitioned topics.
    pub(in crate::elastic) partitions: usize,
    /// The slots of hot keys that stay with their owners, since a move has not made them faster.
    pub(in crate::elastic) pinned: BTreeSet<((TopicId, i32), Slot)>,
    /// The members that get through all that a rate limit or a quota lets them have.
    pub(in crate::elastic) held_back: BTreeSet<MemberId>,
    /// The members that seem to be in a long call, which their client's timer has committed in advance.
    pub(in crate::elastic) in_long_call: BTreeSet<MemberId>,
    /// The records in the latest commit of each member whose speed rests on that, although it may be ahead of the work.
    pub(in crate::elastic) early_commits: BTreeMap<MemberId, u64>,
    /// The members of a standing split whose backlog has stayed high.
    pub(in crate::elastic) stay_behind: BTreeSet<MemberId>,
    /// The members whose budgets allow no further revocation now.
    pub(in crate::elastic) out_of_budget: BTreeSet<MemberId>,
    /// The members at which quiet partitions are to merge, if not at their widest slice.
    pub(in crate::elastic) homes: BTreeMap<(TopicId, i32), MemberId>,
    pub(in crate::elastic) roles: Roles,
    /// How often members with slices have outlasted their poll interval.
    pub(in crate::elastic) timeouts: u64,
}

/// What a member is doing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberState {
    /// It holds nothing.
    Idle,
    /// It holds shares or partitions, and has processed everything that they have.
    Drained,
    /// It has records to process.
    Busy,
    /// It holds something and takes no records, of its own will.
    Paused,
    /// It stands at a record over which another member has lost its place: it gets nothing more.
    Stuck,
    /// It says that it is about to go: it gets nothing more.
    Leaving,
    /// It is not there, and may come back before its session ends: a static member that restarts, or one without work
    /// whose connection has closed. Nothing of it is touched.
    Away,
}

/// Whether, and why not, a member may hold a slice.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Eligibility {
    /// It may.
    #[default]
    Yes,
    /// It may not; the text is for people, such as "its client software is not known to read slices".
    No(String),
}

/// What is known of a member's commits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Commits {
    /// How many commits with progress have been seen.
    pub seen: u64,
    /// When the newest of them came.
    pub last_ms: Option<u64>,
    /// The records that it covered.
    pub last_records: u64,
    /// The usual time between two of them, in milliseconds.
    pub interval_ms: Option<u64>,
}

/// How a member gets on with its records and with moves.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// Microseconds that a record takes it, as last measured while it had a backlog.
    pub record_us: Option<u64>,
    /// The records that this was measured on; 0 if the member has been faster since, by an unknown amount.
    pub measured_records: u64,
    /// Whether its commits have shown a backlog that is worth a split, and none has shown yet that it has caught up.
    pub is_behind: bool,
    /// Records that arrive in a minute in its partitions, counting a slice by its slots or its backlog.
    pub steady_per_min: u64,
    /// Records that it gets through in a minute, since it has had no lag.
    pub keeping_up_per_min: Option<u64>,
    /// Whether its latest commit left records waiting, and nothing has shown yet how long they take.
    pub has_unmeasured_lag: bool,
    /// The milliseconds in which its commits have shown it at work on a backlog, since it joined.
    pub worked_ms: u64,
    /// The records that it processed in that time.
    pub worked_records: u64,
    /// The milliseconds of its present backlog that show its speed, mostly those of the last ten minutes.
    pub sustained_ms: u64,
    /// The records that it processed in that time.
    pub sustained_records: u64,
    /// For how many milliseconds it may have worked on records that it has not committed.
    pub unseen_ms: u64,
    /// The records of its slices that it has not fetched, and so cannot have processed.
    pub undelivered_records: u64,
    /// The records in each of its commits, if it commits by count or in full batches; else 0.
    pub batch_records: u64,
    /// The milliseconds that its latest response took it; 0 if it waited for records.
    pub poll_ms: u64,
    /// Whether it is behind in that it has not committed a growing number of records for long.
    pub is_overdue: bool,
    /// Records of a backlog that grew while the planner did not watch the group, which are split by their number. 0 once a
    /// member is behind. `None`: that holds for all its records.
    pub unwatched_records: Option<u64>,
    /// Whether it has records in work and has committed none for two commit intervals.
    pub is_stalled: bool,
    /// Since when it has been asked to revoke a partition so that slots can move.
    pub revoking_since_ms: Option<u64>,
    /// The members that have to revoke before it gets its pending slots.
    pub waits_for: BTreeSet<MemberId>,
    /// Records that it is expected to get within [`LOAD_HORIZON_MS`](crate::limits::LOAD_HORIZON_MS).
    pub arrivals: u64,
    /// So many uncommitted records are no lag: a stream has brought them since its last commit.
    pub usual_uncommitted: u64,
    /// Whether it keeps up and has time left, while another member has a backlog.
    pub has_spare_capacity: bool,
    /// Whether its latest commit left records waiting.
    pub has_lag: bool,
    /// Whether it counts as no faster than the measured members while it is not measured: those are catching up, so
    /// nothing suggests that they are the slow ones.
    pub is_as_fast_as_usual: bool,
    /// All records that it has committed.
    pub committed_records: u64,
    /// For how many more milliseconds the planner has to leave it alone.
    pub cooldown_ms: u64,
    /// How often the broker has made it revoke in the last hour.
    pub revocations_in_hour: u64,
    /// The milliseconds that its backlog is expected to take it.
    pub backlog_ms: u64,
}

/// One member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberView {
    /// What it is doing.
    pub state: MemberState,
    /// Since when it is doing that.
    pub since_ms: u64,
    /// Whether it has an instance id of its own (KIP-345).
    pub is_static: bool,
    /// Whether it may hold slices.
    pub eligibility: Eligibility,
    /// The topics that it subscribes to: what it may serve.
    pub topics: BTreeSet<TopicId>,
    /// Records a second in its latest commits, over the time in which it had work.
    pub rate: Option<u64>,
    /// Its commits.
    pub commits: Commits,
    /// When it was first handed a record that it has not committed; none: there is no such record.
    pub uncommitted_ms: Option<u64>,
    /// How it gets on.
    pub progress: Progress,
}

/// One topic, in the eyes of the group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicView {
    /// Its name.
    pub name: String,
    /// What it goes by in this group.
    pub settings: ElasticSettings,
    /// When a partition of it was last divided for this group.
    pub divided_ms: Option<u64>,
    /// Its partitions.
    pub partitions: BTreeMap<i32, PartitionView>,
}

/// One partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionView {
    /// How the group reads it.
    pub reading: Reading,
    /// Slice ids that can still be given out before quarantine ends for others.
    pub ids_left: u32,
    /// Since when it has had nothing to read, or no more than one member has time for; none: it has more.
    pub quiet_since_ms: Option<u64>,
    /// An earlier decision about it takes effect when a member has given it up: until then nothing else is decided.
    pub awaits_yield: bool,
}

/// How a group reads a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reading {
    /// By one position.
    Plain(PlainView),
    /// By slices.
    Divided(DividedView),
}

/// A partition with one position.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PlainView {
    /// Who holds it; a member that is not in [`Snapshot::members`] counts as nobody.
    pub holder: Option<MemberId>,
    /// Records from the committed position to the end of the log.
    pub remaining: u64,
    /// The group has committed nothing, and there are records that its holder has to read, or may have to.
    pub without_position: bool,
    /// The same by slot, if they were counted.
    pub counts: Option<SlotCounts>,
}

/// A partition that is divided. Every slot is in one share, one transit or one loose set.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DividedView {
    /// The members' shares.
    pub shares: BTreeMap<MemberId, ShareView>,
    /// Slots that their source has let go of, and that wait for its commits.
    pub transits: Vec<Transit>,
    /// Slots that nobody has: their fence has opened, or their holder is gone.
    pub loose: Vec<Loose>,
    /// The members with a pending grant, also of slots that another member still holds.
    pub receivers: BTreeSet<MemberId>,
    /// Whether the partition could be unsplit: all slots resume at one offset, and no member's offsets would fall.
    pub one_position: bool,
}

/// What one member holds of a divided partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShareView {
    /// The slots of its newest slice: those that can be moved.
    pub slots: SlotSet,
    /// Records in all its slices that are still to be processed, handed out or not.
    pub remaining: u64,
    /// Those of them that were handed out. They stay with the member, whatever moves.
    pub handed_out: u64,
    /// Those that its member has yet to fetch. A range that was searched in vain counts for none.
    pub undelivered: u64,
    /// No record that is still to be processed has a lower offset.
    pub position: Offset,
    /// The records of all slots from there on, at most.
    pub log_records: u64,
    /// The same from where its average slot is. That is less while it catches up on slots that it has taken over.
    pub mean_log_records: u64,
    /// Where nothing was counted, `remaining` goes by the number of slots: the share may have up to so many records more.
    pub underestimate_max: u64,
    /// Per slot, if they were counted.
    pub counts: Option<ShareCounts>,
    /// Whether its chain has no room for another slice.
    pub chain_full: bool,
    /// Whether the member went back behind its own commits; then no commit proves anything.
    pub rewound: bool,
    /// Whether it is not yet known again, after a restart, what was handed out.
    pub blind: bool,
    /// When slots last came back to it because their fence had not opened in time.
    pub returned_ms: Option<u64>,
    /// Whether other members have pending grants of all its slots.
    pub is_leaving: bool,
    /// Whether its member has a record in hand that is suspected of being slow: it may not answer for long.
    pub holds_suspect: bool,
    /// Whether its member stands at a slow record.
    pub is_stuck: bool,
}

/// Records of a share by slot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareCounts {
    /// Not handed out: what a release can move.
    pub movable: SlotCounts,
    /// Handed out and not done: what only a give-up can move.
    pub handed_out: SlotCounts,
}

/// Slots on their way from one member to another.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transit {
    /// Which.
    pub slots: SlotSet,
    /// Whose commits open the fence.
    pub source: MemberId,
    /// Who is to get them.
    pub target: Option<MemberId>,
    /// Since when.
    pub since_ms: u64,
    /// Records of theirs that the target will find.
    pub remaining: u64,
}

/// Slots that can be granted at once.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Loose {
    /// Which.
    pub slots: SlotSet,
    /// Who is to get them by an earlier decision. While it is there, the planner has nothing to decide.
    pub promised: Option<MemberId>,
    /// Since when nobody has them.
    pub since_ms: u64,
    /// Records of theirs that are still to be processed.
    pub remaining: u64,
    /// The same by slot, if they were counted.
    pub counts: Option<SlotCounts>,
}

impl Snapshot {
    pub(in crate::elastic) fn partition(&self, (topic, partition): (TopicId, i32)) -> Option<&PartitionView> {
        self.topics.get(&topic)?.partitions.get(&partition)
    }
}

impl DividedView {
    /// Returns whether the records of all slices were counted by slot.
    pub(in crate::elastic) fn is_counted(&self) -> bool {
        self.shares.values().all(|slice| slice.counts.is_some())
    }

    /// Whether slots are between two members.
    pub fn has_loose(&self) -> bool {
        !self.loose.is_empty()
    }
}

impl MemberView {
    /// Whether it has nothing to do and would take something.
    pub fn is_needy(&self) -> bool {
        matches!(self.state, MemberState::Idle | MemberState::Drained)
    }

    /// Whether it may be given anything.
    pub fn takes(&self) -> bool {
        matches!(
            self.state,
            MemberState::Idle | MemberState::Drained | MemberState::Busy
        )
    }

    /// Whether it may hold a slice of that topic.
    pub fn may_share(&self, topic: TopicId) -> bool {
        self.eligibility == Eligibility::Yes && self.topics.contains(&topic)
    }
}

impl PartitionView {
    /// Records of the partition that the group still has to process, as far as they are in somebody's share, on their way
    /// or loose.
    pub fn remaining(&self) -> u64 {
        match &self.reading {
            Reading::Plain(plain) => plain.remaining,
            Reading::Divided(divided) => {
                let shares = divided.shares.values().map(|share| share.remaining);
                let transits = divided.transits.iter().map(|transit| transit.remaining);
                let loose = divided.loose.iter().map(|loose| loose.remaining);
                shares.chain(transits).chain(loose).fold(0, u64::saturating_add)
            }
        }
    }
}
