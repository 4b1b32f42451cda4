//! For how long a cause for keepers holds.
//!
//! ```text
//!             a cause, before a split               a split, or a move for keepers
//!   Mixing <--------------------------> Expected ---------------------------------> Separated
//!     |        the cause is gone                                                      ^   ^
//!     '------------------------------ a cause, in a split ----------------------------'   |
//!                                                                                         |
//!   any phase --- `group split` ---> Overridden ---------------- a delay -----------------'
//! ```
//!
//! Every phase returns to `Mixing` when the group has had no backlog for a while. `elastic.quiet.wait.ms=0` needs no
//! phase, since it holds in all.

use super::separation::SeparationCause;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Phase {
    #[default]
    Mixing,
    /// A split would need keepers. A later commit can still refute that.
    Expected(SeparationCause),
    /// The cause holds until the backlog is gone.
    Separated(SeparationCause),
    /// An operator has asked for a split among all members, so only a delay is a cause.
    Overridden,
}

impl Phase {
    /// Returns the phase after a planning round with a backlog, which has `seen` a cause or none.
    pub(super) fn after_round(self, seen: Option<SeparationCause>, is_split: bool) -> Self {
        match (self, seen) {
            (Self::Separated(_), _) => self,
            (Self::Overridden, Some(SeparationCause::Delay)) => Self::Separated(SeparationCause::Delay),
            (Self::Overridden, _) => self,
            (Self::Expected(cause), _) | (Self::Mixing, Some(cause)) if is_split => Self::Separated(cause),
            (Self::Expected(_) | Self::Mixing, _) => seen.map_or(Self::Mixing, Self::Expected),
        }
    }

    /// Returns the phase after a move for keepers.
    pub(super) fn after_move(self) -> Self {
        match self {
            Self::Expected(cause) => Self::Separated(cause),
            Self::Mixing | Self::Separated(_) | Self::Overridden => self,
        }
    }
}
