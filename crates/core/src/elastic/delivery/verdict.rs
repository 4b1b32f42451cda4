//! How much one partition of a Fetch gets, and why no more.

use super::SliceFetch;
use crate::cursor::SliceOffset;
use crate::elastic::clients::recognise;
use crate::elastic::dead_letters::SearchLimit;
use crate::group::Caller;
use crate::group::model::TopicPartition;
use crate::group::model::client::ClientFacts;
use crate::ids::Offset;

/// One partition of a Fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PartitionRequest {
    /// The topic and partition.
    pub key: TopicPartition,
    /// The offset as the client sent it.
    pub offset: Offset,
    /// When the request arrived, in monotonic milliseconds.
    pub arrived_ms: u64,
    /// Until when it waits for records.
    pub until_ms: u64,
}

/// How to respond to one partition of a Fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Screening {
    /// Read at the requested offset.
    Serve,
    /// Read at this offset instead.
    Redirect(SliceOffset),
    /// Respond without records.
    Withhold {
        /// Whether the high watermark must be the requested offset, because the client can take no other.
        shows_end: bool,
    },
    /// Respond with all records of the log from this slice offset on, under its slice id. The reader is no member.
    WholeLog(SliceOffset),
    /// Respond with INVALID_REQUEST: the offset was only meant as a bound for the positions of members.
    Reject,
}

/// Why a reader gets no more records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Limiter {
    /// The position is not the reader's, or it is not known yet which member reads.
    Position,
    /// The member's commits have to catch up before it revokes.
    Draining,
    /// The broker searches for a record that a member goes back to, or that is to become a dead letter.
    FailingRecord,
    /// The member is to get through the response soon.
    SlowStart,
    /// The member's flow control window, or the records that wait in its client.
    Window,
    /// The broker searches for a record that takes longer than the group waits.
    SlowRecord,
    /// A drill holds the slice back.
    Drill,
    /// `elastic.rate.records.per.second`.
    Rate,
    /// `elastic.rate.ahead.ms`: the member has to commit first.
    Prefetch,
    /// A quota delays the client's next request, or the reads of a node.
    Quota,
    /// The group is suspended, and a node has yet to take it from Kafka.
    Suspension,
    /// The member reads no slice of a backlog until its quiet partitions, or the slice, have moved.
    Separation,
    /// The partition has a failing key, and the member is late in one that has none.
    HealthyFirst,
    /// The member begins a replay, and is to commit its first record.
    Replay,
    /// The slice has reached a record whose key is unknown, and waits for a merge.
    UnknownKey,
}

impl Limiter {
    /// Returns its name in JSON.
    pub fn name(self) -> &'static str {
        match self {
            Self::Position => "position",
            Self::Draining => "draining",
            Self::FailingRecord => "failing-record",
            Self::SlowStart => "slow-start",
            Self::Window => "window",
            Self::SlowRecord => "slow-record",
            Self::Drill => "drill",
            Self::Rate => "rate-limit",
            Self::Prefetch => "prefetch-limit",
            Self::Quota => "quota",
            Self::Suspension => "suspension",
            Self::Separation => "separation",
            Self::HealthyFirst => "healthy-first",
            Self::Replay => "replay",
            Self::UnknownKey => "unknown-key",
        }
    }

    /// Returns the reason for an operator, as a clause that follows "because".
    pub fn reason(self) -> &'static str {
        match self {
            Self::Position => {
                "the fetches are outside the assigned slice, as after a seek or during a handover"
            }
            Self::Draining => "the commits have to catch up before a revocation",
            Self::FailingRecord => "it is searching for a record that fails",
            Self::SlowStart => "a short poll lets a member commit and revoke soon",
            Self::Window => "the records that it has delivered have to be processed first",
            Self::SlowRecord => "it is searching for a record that takes longer than the group waits",
            Self::Drill => "a drill holds the slice back",
            Self::Rate => "of a rate limit that an operator has set",
            Self::Prefetch => {
                "the uncommitted records have reached elastic.rate.ahead.ms, so a commit has to come first"
            }
            Self::Quota => "a quota delays the fetches",
            Self::Suspension => "the group is being suspended",
            Self::Separation => "a backlog and quiet partitions have to go to different members first",
            Self::HealthyFirst => "partitions without a failing key have to catch up first",
            Self::Replay => {
                "a commit has to show that the offsets from before the reset are no longer in use"
            }
            Self::UnknownKey => {
                "it does not know the key of the next record, which one member gets when all slices have got there"
            }
        }
    }
}

/// The reason of a verdict that gives a reader less than it could read.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Restriction {
    pub(crate) limiter: Limiter,
    /// Whether it gets no record at all.
    pub(crate) is_withheld: bool,
}

/// One look at a whole Fetch.
#[derive(Clone, Copy, Debug)]
pub struct FetchAttempt<'a> {
    /// The client.
    pub caller: &'a Caller,
    /// The partitions that exist, each with its index in the request.
    pub partitions: &'a [(usize, PartitionRequest)],
    /// Whether it sets `fetch.min.bytes`, and so has asked for large responses.
    pub wants_large_responses: bool,
    /// Monotonic milliseconds that also pass while the time of groups stands.
    pub real_ms: u64,
}

/// What one partition of a Fetch gets.
#[derive(Clone, Debug)]
pub struct FetchVerdict {
    /// Its index in the request.
    pub index: usize,
    /// What was asked for.
    pub request: PartitionRequest,
    /// Where to read, if at all.
    pub screening: Screening,
    /// The slice there; `None` for a read of the log.
    pub slice: Option<SliceFetch>,
    /// The most records, beside the bounds of `slice`.
    pub records_max: Option<usize>,
    /// Whether the response must keep to that whatever its batches are, and its records must be reported.
    pub is_counted: bool,
    /// Why it gets no more; `None` if only the log and the request bound it.
    pub limiter: Option<Limiter>,
    /// When time alone may change the verdict, on the clock of [`FetchAttempt::real_ms`].
    pub retry_ms: Option<u64>,
    /// Whether the room in the member's queue has lowered it.
    pub(crate) fills_queue: bool,
    /// Whether it reads records of a slice that were delivered before.
    pub(crate) is_repeated: bool,
    /// Is applied last, since a later partition of the request can tighten it.
    pub(crate) search: SearchLimit,
}

impl FetchVerdict {
    pub(crate) fn new(index: usize, request: PartitionRequest) -> Self {
        Self {
            index,
            request,
            screening: Screening::Serve,
            slice: None,
            records_max: None,
            is_counted: false,
            limiter: None,
            retry_ms: None,
            fills_queue: false,
            is_repeated: false,
            search: SearchLimit::All,
        }
    }

    /// Returns the offset at which a member would read; `None` if it gets nothing, or the reader is no member.
    pub(crate) fn position(&self) -> Option<SliceOffset> {
        match self.screening {
            Screening::Serve => SliceOffset::from_wire(self.request.offset),
            Screening::Redirect(at) => Some(at),
            Screening::Withhold { .. } | Screening::WholeLog(_) | Screening::Reject => None,
        }
    }

    /// Returns the most records that the limiters so far allow; 0 if there is no read left to limit.
    pub(crate) fn room(&self) -> usize {
        let of_source = match (&self.slice, self.screening) {
            (Some(SliceFetch::Read(read)), _) => read.records_max,
            (None, Screening::Serve) => usize::MAX,
            _ => 0,
        };
        of_source.min(self.records_max.unwrap_or(usize::MAX))
    }

    /// Returns why the reader gets less than it could read, if it does.
    pub(crate) fn restriction(&self) -> Option<Restriction> {
        let is_withheld = matches!(self.screening, Screening::Withhold { .. })
            || matches!(self.slice, Some(SliceFetch::Full(_) | SliceFetch::Silent));
        // Every read of a slice has a window, and an unknown slice gets an error.
        let is_routine = |limiter| matches!(limiter, Limiter::Window | Limiter::Position);
        let limiter = self
            .limiter
            .filter(|limiter| is_withheld || !is_routine(*limiter))?;
        Some(Restriction { limiter, is_withheld })
    }

    /// Allows at most so many records, and has them reported.
    pub(crate) fn count_up_to(&mut self, records: u64, limiter: Limiter) {
        let records = usize::try_from(records).unwrap_or(usize::MAX);
        if records < self.room() {
            self.limiter = Some(limiter);
        }
        self.records_max = Some(records.min(self.records_max.unwrap_or(records)));
        self.is_counted = true;
    }

    /// Has the records of a slice reported, without a further limit.
    pub(crate) fn count_all(&mut self) {
        self.records_max = Some(self.room());
        self.is_counted = true;
    }

    /// Makes the Fetch wait as if there were no records.
    pub(crate) fn withhold(&mut self, caller: &Caller, limiter: Limiter) {
        self.limiter = Some(limiter);
        self.records_max = None;
        self.is_counted = false;
        if let Some(SliceFetch::Read(mut read)) = self.slice.take() {
            read.records_max = 0;
            self.slice = Some(SliceFetch::Full(read));
            return;
        }
        let facts = ClientFacts {
            software: caller.software.clone(),
            ..ClientFacts::default()
        };
        let shows_end = recognise(&facts, &caller.client_id, Some(&[]))
            .habits()
            .needs_end_when_empty;
        self.screening = Screening::Withhold { shows_end };
    }
}
