//! A topic in queue mode.

use serde::{Deserialize, Serialize};

use super::Decision;

/// A topic in queue mode, from one moment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Queues {
    /// Name of the topic.
    pub topic: String,
    /// Partitions that clients see.
    pub facade: u32,
    /// Write queue count: partitions below it are written.
    pub write: u32,
    /// Read queue count: partitions below it are assigned to the members of groups.
    pub read: u32,
    /// The target of both counts.
    pub goal: u32,
    /// An operator's override of the queue count.
    pub wish: Option<u32>,
    /// `idle`, `reading-ahead`, `draining` or `postponed`.
    pub phase: String,
    /// When the phase began, milliseconds since 1970.
    pub since_ms: i64,
    /// In how many milliseconds the next change is due at the latest, if nothing happens; `None`: none is.
    pub next_in_ms: Option<u64>,
    /// For how many milliseconds there have been fewer instances than queues are wanted.
    pub fewer_for_ms: Option<u64>,
    /// A group with unread records in a draining queue, if there is one.
    pub blocked: Option<Unread>,
    /// The groups with members that read the topic.
    pub groups: Vec<QueueGroup>,
    /// The settings in force.
    pub settings: QueueSettings,
    /// The latest decisions, oldest first.
    pub decisions: Vec<Decision>,
}

/// Records of a queue that a group has not read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Unread {
    /// The group.
    pub group: String,
    /// The queue.
    pub queue: u32,
    /// How many records.
    pub records: u64,
}

/// A group that reads a topic in queue mode.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct QueueGroup {
    /// The group.
    pub group: String,
    /// Its members that read the topic.
    pub instances: u32,
    /// Whether the counts follow it, if it is the largest.
    pub counts: bool,
    /// Records of the topic that it has not read, those in queues that are not written any more included.
    pub unread: u64,
    /// The same by queue, rising, where there are any; at most 1,000 of all groups together.
    #[serde(default)]
    pub unread_in: Vec<QueueUnread>,
    /// How many further queues it has not read to the end.
    #[serde(default)]
    pub unread_left_out: u64,
}

/// Records of a queue that are unread.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct QueueUnread {
    /// The queue.
    pub queue: u32,
    /// How many records.
    pub records: u64,
}

/// The settings `elastic.queues.*` of a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct QueueSettings {
    /// Fewest queues.
    pub min: u32,
    /// Most queues.
    pub max: u32,
    /// How long after the read queue count the write queue count goes up, milliseconds.
    pub write_delay_ms: u64,
    /// How long after the write queue count the read queue count may go down, milliseconds.
    pub drain_delay_ms: u64,
    /// How long there must be fewer instances before the write queue count goes down, milliseconds.
    pub shrink_grace_ms: u64,
    /// How long after its last commit a group without members still counts, milliseconds.
    pub group_ttl_ms: u64,
}

/// An operator's override of the queue count.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct QueueWish {
    /// How many; `None`: as many as the largest group has instances.
    pub count: Option<u32>,
}
