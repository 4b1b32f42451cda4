//! The oracles of twin runs, and how many seeds must meet each.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::twins) enum Oracle {
    Untouched,
    NeverSlower,
    NoHarmLasts,
    OthersFlow,
    NoLongWait,
    NeverMixes,
    Help,
    Ends,
    Settles,
    FewMoves,
    Even,
    Together,
    Retention,
    Outage,
    NoLoss,
    KeyOrder,
    StepsAside,
    StepsAsideAtAll,
    CommitWaits,
    AllKeysFail,
    Recovers,
    GivingUpEnds,
}

impl Oracle {
    pub(in crate::twins) const ALL: [Self; 22] = [
        Self::Untouched,
        Self::NeverSlower,
        Self::NoHarmLasts,
        Self::OthersFlow,
        Self::NoLongWait,
        Self::NeverMixes,
        Self::Help,
        Self::Ends,
        Self::Settles,
        Self::FewMoves,
        Self::Even,
        Self::Together,
        Self::Retention,
        Self::Outage,
        Self::NoLoss,
        Self::KeyOrder,
        Self::StepsAside,
        Self::StepsAsideAtAll,
        Self::CommitWaits,
        Self::AllKeysFail,
        Self::Recovers,
        Self::GivingUpEnds,
    ];

    pub(in crate::twins) fn name(self) -> &'static str {
        match self {
            Self::Untouched => "healthy stays untouched",
            Self::NeverSlower => "never slower",
            Self::NoHarmLasts => "no harm lasts",
            Self::OthersFlow => "others keep flowing",
            Self::NoLongWait => "no long wait",
            Self::NeverMixes => "never mixes",
            Self::Help => "help",
            Self::Ends => "it ends",
            Self::Settles => "it settles",
            Self::FewMoves => "few moves",
            Self::Even => "stays even",
            Self::Together => "together",
            Self::Retention => "retention",
            Self::Outage => "outage",
            Self::NoLoss => "no loss",
            Self::KeyOrder => "key order",
            Self::StepsAside => "steps aside in 25 s",
            Self::StepsAsideAtAll => "steps aside at all",
            Self::CommitWaits => "the commit waits",
            Self::AllKeysFail => "all keys fail",
            Self::Recovers => "a key recovers",
            Self::GivingUpEnds => "giving up ends",
        }
    }

    /// Returns the percentage of the seeds that must meet the oracle, of those that it applies to.
    pub(in crate::twins) fn required_percent(self) -> usize {
        match self {
            Self::Untouched | Self::NeverSlower | Self::OthersFlow | Self::Settles | Self::Retention => 99,
            Self::NoLongWait => 98,
            Self::Help | Self::Together => 95,
            Self::NoHarmLasts
            | Self::NeverMixes
            | Self::Ends
            | Self::FewMoves
            | Self::Even
            | Self::Outage
            | Self::NoLoss
            | Self::KeyOrder
            | Self::StepsAside
            | Self::StepsAsideAtAll
            | Self::CommitWaits
            | Self::AllKeysFail
            | Self::Recovers
            | Self::GivingUpEnds => 100,
        }
    }
}
