//! What operators are told of a group that has keepers.

/// Why a group keeps its quiet partitions away from its backlogs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SeparationCause {
    /// `elastic.quiet.wait.ms` is 0.
    Setting,
    /// The members' commits are further apart than that setting.
    RareCommits,
    /// Retention is about to overtake a backlog, so its members must fetch far ahead.
    Retention,
    /// Each poll has a cost of its own, so the members need full ones.
    CostlyPolls,
    /// A record of a quiet partition has waited too long.
    Delay,
}

impl SeparationCause {
    /// Returns its name in JSON.
    pub fn name(self) -> &'static str {
        match self {
            Self::Setting => "setting",
            Self::RareCommits => "rare-commits",
            Self::Retention => "retention",
            Self::CostlyPolls => "costly-polls",
            Self::Delay => "delay",
        }
    }

    /// Returns the reason for an operator, as a clause that follows "because".
    pub fn reason(self) -> &'static str {
        match self {
            Self::Setting => "elastic.quiet.wait.ms is 0",
            Self::RareCommits => "the group's commits are further apart than elastic.quiet.wait.ms",
            Self::Retention => "retention is about to overtake the backlog, so its members fetch far ahead",
            Self::CostlyPolls => "each poll has a cost of its own, so the backlog needs long polls",
            Self::Delay => "the backlog delayed one of their records by more than elastic.quiet.wait.ms",
        }
    }
}

/// The keepers of a group, as of its latest planning round.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Separation {
    /// Why it has them.
    pub cause: SeparationCause,
    /// Their member ids, in order.
    pub keepers: Vec<String>,
    /// Whether the backlogs have more members than they would have on Kafka.
    pub has_helpers: bool,
}
