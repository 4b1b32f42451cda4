//! Signs that an application does not pass the safety checklist, and the names by which an operator accepts them.

use crate::config::words_of;

/// What a sign is about. `group enable` is refused for each kind that the operator has not accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SignKind {
    /// A member's library or program is untested, or is known to lose or repeat records in a split. It also stops the
    /// splits of an enabled group.
    Client,
    /// The group has a compacted or changelog topic. It also stops the splits of an enabled group.
    Compacted,
    /// The group reads co-partitioned topics, whose records its members may join.
    CoPartitioned,
    /// One entity can have several keys, since their bytes depend on a schema.
    KeySchemas,
    /// The broker has marked the group as not to be split, for what a member has done.
    Marked,
    /// Records lack their key or ordering key. That refuses nothing, since slices merge at each such record. Accepting
    /// it ends those merges, and with them the order of such records.
    MissingKeys,
    /// The ordering key separates records that belong together.
    OrderingKey,
    /// A member seeks on assignment, and the broker cannot tell it from another.
    Seeks,
    /// A topic of the group has `elastic.mode=off`, which enabling overrides.
    TopicOff,
    /// No key repeats, so the keys do not name what must stay in order.
    UniqueKeys,
}

impl SignKind {
    /// The group setting that lists the accepted kinds.
    pub const SETTING: &str = "elastic.accept";

    /// All kinds, in the order of their names.
    pub const ALL: [Self; 10] = [
        Self::Client,
        Self::CoPartitioned,
        Self::Compacted,
        Self::KeySchemas,
        Self::Marked,
        Self::MissingKeys,
        Self::OrderingKey,
        Self::Seeks,
        Self::TopicOff,
        Self::UniqueKeys,
    ];

    /// The names of [`Self::ALL`].
    pub const NAMES: [&str; Self::ALL.len()] = {
        let mut names = [""; Self::ALL.len()];
        let mut index = 0;
        while index < names.len() {
            names[index] = Self::ALL[index].name();
            index += 1;
        }
        names
    };

    /// Returns the name that `--accept` and [`Self::SETTING`] take.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Client => "client",
            Self::CoPartitioned => "co-partitioned",
            Self::Compacted => "compacted",
            Self::KeySchemas => "key-schemas",
            Self::Marked => "marked",
            Self::MissingKeys => "missing-keys",
            Self::OrderingKey => "ordering-key",
            Self::Seeks => "seeks",
            Self::TopicOff => "topic-off",
            Self::UniqueKeys => "unique-keys",
        }
    }

    /// Returns whether the broker does not split even an enabled group while it sees such a sign, unless that is accepted.
    pub const fn stops_splits(self) -> bool {
        matches!(self, Self::Client | Self::Compacted)
    }

    /// Returns the kind of that name.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.name() == name)
    }

    /// Returns the kinds that a value of [`Self::SETTING`] lists.
    pub fn listed_in(value: &str) -> impl Iterator<Item = Self> {
        words_of(value).into_iter().filter_map(Self::named)
    }
}

/// Something that was observed, and speaks against splitting a group.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Sign {
    /// What it is about.
    pub kind: SignKind,
    /// What was observed, as a sentence without a full stop.
    pub text: String,
}
