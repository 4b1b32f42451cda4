//! One entry of a group's history, and its bytes; `docs/format/history.md` has the tables.

use crate::codec::{CodecError, Decoder, Encoder};
use crate::cursor::{Pieces, get_pieces, put_pieces};
use crate::ids::{Offset, TopicId};
use crate::ordering::SlotScheme;

/// The most partitions that a sentence names.
const NAMED_PARTITIONS_MAX: usize = 8;

/// Begins the text of a tool's reset. It is stored, so it must not change.
const SET_BY_TOOL: &str = "a client that is no member set";

/// Something that has happened to a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// Milliseconds since 1970. The history sets it, and it never decreases there.
    pub at_ms: i64,
    /// What has happened.
    pub kind: EventKind,
    /// The member's id; empty if it concerns no single member.
    pub member: String,
    /// The topic's name; empty if it concerns no single topic.
    pub topic: String,
    /// The topic's id; the default if there are no `partitions`.
    pub topic_id: TopicId,
    /// The partitions of a move or a skip, with their offsets.
    pub partitions: Vec<(i32, Extent)>,
    /// The client of a member that joins or leaves; empty for a move; otherwise a sentence.
    pub text: String,
}

/// The kinds of events. Their discriminants are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EventKind {
    /// A member has joined.
    Join = 0,
    /// A member has left, or was removed.
    Leave = 1,
    /// A member owns partitions or slots, from these offsets on.
    Assign = 2,
    /// A member no longer owns partitions or slots, which are committed up to these offsets.
    Revoke = 3,
    /// The offsets of what a member owns already: Kafka has reported them, or the history begins.
    Resume = 4,
    /// A member has missed a deadline.
    Timeout = 5,
    /// A position has stopped advancing, or all advance again.
    Stall = 6,
    /// A record is kept from the group.
    Skip = 7,
    /// Offsets were set by a tool, or by the end of a split.
    Reset = 8,
    /// Records were lost.
    Loss = 9,
    /// A broker or node has begun to coordinate the group.
    Takeover = 10,
    /// A node has stopped coordinating the group.
    Release = 11,
    /// Splitting was stopped or allowed again, by a pause or by the broker's mark; or a brake was changed.
    Pause = 12,
    /// A deferral of the backlog has begun, changed or ended. From data format 9 on.
    Deferral = 13,
}

/// All of a partition or some of its slots, with log offsets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Extent {
    /// An unsplit partition; `None` if no committed offset is known.
    Whole(Option<Offset>),
    /// Slots of a split partition. The scheme has no boundary.
    Slots(SlotScheme, Pieces),
}

impl EventKind {
    const ALL: [Self; 14] = [
        Self::Join,
        Self::Leave,
        Self::Assign,
        Self::Revoke,
        Self::Resume,
        Self::Timeout,
        Self::Stall,
        Self::Skip,
        Self::Reset,
        Self::Loss,
        Self::Takeover,
        Self::Release,
        Self::Pause,
        Self::Deferral,
    ];

    /// Returns its name in JSON, which never changes.
    pub fn code(self) -> &'static str {
        match self {
            Self::Join => "join",
            Self::Leave => "leave",
            Self::Assign => "assign",
            Self::Revoke => "revoke",
            Self::Resume => "resume",
            Self::Timeout => "timeout",
            Self::Stall => "stall",
            Self::Skip => "skip",
            Self::Reset => "reset",
            Self::Loss => "loss",
            Self::Takeover => "takeover",
            Self::Release => "release",
            Self::Pause => "pause",
            Self::Deferral => "deferral",
        }
    }
}

impl Event {
    /// Creates an event about a whole group.
    pub fn new(kind: EventKind, text: &str) -> Self {
        Self {
            at_ms: 0,
            kind,
            member: String::new(),
            topic: String::new(),
            topic_id: TopicId::default(),
            partitions: Vec::new(),
            text: text.to_owned(),
        }
    }

    /// Creates an event that only users who may describe the topic see.
    pub fn of_topic(kind: EventKind, topic: &str, text: &str) -> Self {
        Self {
            topic: topic.to_owned(),
            ..Self::new(kind, text)
        }
    }

    /// Creates the event of offsets that a tool has committed.
    pub(crate) fn reset(topic: &str, offsets: &[(i32, Offset)]) -> Self {
        Self::of_offsets(SET_BY_TOOL, topic, offsets)
    }

    /// Creates the event of a reset of one key. It does not name the key, which not all readers may know.
    pub(crate) fn key_reset(topic: &str, offsets: &[(i32, Offset)]) -> Self {
        Self::of_offsets("an operator has reset a key in", topic, offsets)
    }

    fn of_offsets(action: &str, topic: &str, offsets: &[(i32, Offset)]) -> Self {
        let named = listed(offsets, |(partition, offset)| {
            format!("{topic}-{partition} to offset {offset}")
        });
        Self::of_topic(EventKind::Reset, topic, &format!("{action} {named}"))
    }

    /// Returns whether a tool has set offsets, rather than a member or the end of a split.
    pub(crate) fn is_reset_by_tool(&self) -> bool {
        self.kind == EventKind::Reset && self.text.starts_with(SET_BY_TOOL)
    }

    /// Removes a whole partition from an assignment if `later` revokes just that at once. Returns whether it did.
    pub(super) fn cancel(&mut self, later: &Self) -> bool {
        let [revoked @ (_, Extent::Whole(_))] = &later.partitions[..] else {
            return false;
        };
        let count = self.partitions.len();
        if (self.kind, later.kind) == (EventKind::Assign, EventKind::Revoke)
            && (self.at_ms, &self.member, self.topic_id) == (later.at_ms, &later.member, later.topic_id)
        {
            self.partitions.retain(|assigned| assigned != revoked);
        }
        self.partitions.len() < count
    }

    /// Describes the event in one sentence.
    pub fn sentence(&self) -> String {
        let Self { member, text, .. } = self;
        match self.kind {
            EventKind::Join => format!("{member} joined ({text})"),
            EventKind::Leave => format!("{member} left ({text})"),
            EventKind::Assign => format!("{member} got {}", self.extents("from")),
            EventKind::Revoke => format!("{member} gave up {}", self.extents("at")),
            EventKind::Resume => format!("{member} reads {}", self.extents("from")),
            _ => text.clone(),
        }
    }

    fn extents(&self, preposition: &str) -> String {
        let topic = &self.topic;
        listed(&self.partitions, |(partition, extent)| match extent {
            Extent::Whole(None) => format!("{topic}-{partition}"),
            Extent::Whole(Some(offset)) => format!("{topic}-{partition} {preposition} offset {offset}"),
            Extent::Slots(_, pieces) if pieces.is_empty() => {
                format!("a slice of {topic}-{partition} with a deferred backlog")
            }
            Extent::Slots(_, pieces) => {
                let slots = match pieces.slots().len() {
                    1 => "1 slot".to_owned(),
                    count => format!("{count} slots"),
                };
                let lowest = pieces.lowest().unwrap_or(0);
                let offsets = match pieces.highest().filter(|highest| *highest > lowest) {
                    Some(highest) => format!("offsets {lowest} to {highest}"),
                    None => format!("offset {lowest}"),
                };
                format!("{slots} of {topic}-{partition} {preposition} {offsets}")
            }
        })
    }

    pub(super) fn put(&self, e: &mut Encoder) {
        e.ivar(self.at_ms);
        e.u8(self.kind as u8);
        e.str(&self.member);
        e.str(&self.topic);
        e.str(&self.text);
        e.list(&self.partitions, |e, (partition, extent)| {
            e.ivar(i64::from(*partition));
            extent.put(e);
        });
        if !self.partitions.is_empty() {
            e.id(&self.topic_id.0);
        }
    }

    pub(super) fn get(d: &mut Decoder<'_>) -> Result<Self, CodecError> {
        let at_ms = d.ivar()?;
        let tag = d.u8()?;
        let kind = EventKind::ALL.into_iter().find(|kind| *kind as u8 == tag);
        let mut event = Self {
            at_ms,
            kind: kind.ok_or_else(|| d.invalid("the byte before is no kind of event"))?,
            member: d.string()?,
            topic: d.string()?,
            text: d.string()?,
            partitions: d.list(|d| Ok::<_, CodecError>((d.ivar32()?, Extent::get(d)?)))?,
            topic_id: TopicId::default(),
        };
        if !event.partitions.is_empty() {
            event.topic_id = TopicId(d.id()?);
        }
        Ok(event)
    }
}

impl Extent {
    /// Returns the extent of a slice. One of a deferral names no slots, since it cannot say what they mean.
    pub(crate) fn of_split(scheme: SlotScheme, pieces: Pieces) -> Self {
        match scheme.deferral() {
            Some(_) => Self::Slots(scheme.hashed().clone(), Pieces::new()),
            None => Self::Slots(scheme, pieces),
        }
    }

    fn put(&self, e: &mut Encoder) {
        match self {
            Self::Whole(offset) => {
                e.u8(0);
                e.opt(*offset, Encoder::ivar);
            }
            Self::Slots(scheme, pieces) => {
                scheme.put(e);
                put_pieces(e, pieces);
            }
        }
    }

    fn get(d: &mut Decoder<'_>) -> Result<Self, CodecError> {
        let scheme = match d.u8()? {
            0 => return d.opt(Decoder::ivar).map(Self::Whole),
            kind => SlotScheme::get_ordinary(d, kind, "the byte before is no extent of a partition")?,
        };
        Ok(Self::of_split(scheme, get_pieces(d)?))
    }
}

/// Describes the first partitions, and counts the others.
fn listed<T>(partitions: &[T], describe: impl Fn(&T) -> String) -> String {
    let named: Vec<String> = partitions
        .iter()
        .take(NAMED_PARTITIONS_MAX)
        .map(describe)
        .collect();
    match partitions.len() - named.len() {
        0 => named.join(", "),
        more => format!("{} and {more} more", named.join(", ")),
    }
}
