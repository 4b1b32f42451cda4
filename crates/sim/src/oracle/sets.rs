//! The sets of seeds whose exemptions have ceilings.
//!
//! A set that picks one kind of run uses the exemptions of that kind more often, so it has ceilings of its own for those.

use super::ceiling::Ceiling;
use super::exemptions::Exemption;
use crate::plan::Backend;

/// A way to pick seeds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Set {
    /// Consecutive seeds.
    Ordinary,
    /// `--tenants`.
    Tenants,
    /// `--deferred`.
    Deferred,
    /// `--barriers`.
    Barriers,
}

/// An exemption, and its ceilings on the embedded log and in upstream mode, in per cent of the seeds.
///
/// A raised ceiling is what the seeds of the extended run used when it was set, plus two standard deviations. An exemption
/// that only this set can use counts as used at least once.
struct Raised(Exemption, f64, f64);

const TENANTS: &[Raised] = &[
    Raised(Exemption::MarkForOwnPosition, 6.8, 4.1),
    Raised(Exemption::IdleInFirstSession, 0.0, 16.7),
    Raised(Exemption::PauseUnderBrake, 1.5, 3.7),
    Raised(Exemption::MoveForBrake, 1.5, 3.7),
    Raised(Exemption::WaitBesideSuspendedKey, 4.7, 3.7),
    Raised(Exemption::ReaderBesideSuspendedKey, 1.5, 3.7),
    Raised(Exemption::BatchAfterKeyReset, 2.4, 3.7),
    Raised(Exemption::SliceFell, 15.4, 11.0),
    Raised(Exemption::SplitFell, 10.0, 4.1),
    Raised(Exemption::OffsetAtLogStart, 63.5, 43.0),
    Raised(Exemption::OffsetAtFirstPosition, 1.5, 3.7),
    Raised(Exemption::EndForDeletion, 5.4, 9.9),
    Raised(Exemption::SeekToEnd, 5.4, 1.4),
];

const DEFERRED: &[Raised] = &[
    Raised(Exemption::MarkForOwnPosition, 8.7, 4.1),
    Raised(Exemption::CommitFell, 25.7, 11.0),
    Raised(Exemption::SliceFell, 21.7, 11.0),
    Raised(Exemption::SplitFell, 6.8, 4.1),
    Raised(Exemption::OffsetAtLogStart, 38.1, 13.4),
    Raised(Exemption::EndForTool, 4.0, 0.4),
    Raised(Exemption::EndForRewind, 4.7, 1.0),
    Raised(Exemption::EndForMark, 3.2, 2.3),
    Raised(Exemption::FallAfterEnd, 11.8, 3.4),
    Raised(Exemption::FallAfterRewind, 3.2, 1.0),
    Raised(Exemption::SeekToEnd, 7.4, 1.4),
    Raised(Exemption::RemovedMember, 13.6, 11.7),
    Raised(Exemption::RemovedInLongBatch, 6.8, 2.2),
    Raised(Exemption::OrderAcrossBoundary, 45.4, 51.0),
    Raised(Exemption::BothSides, 27.9, 13.4),
    Raised(Exemption::BothSidesAtBatch, 1.5, 8.0),
    Raised(Exemption::BoundaryAtLastOffset, 3.2, 0.4),
    Raised(Exemption::IdleWhileDeferring, 11.2, 2.0),
];

const BARRIERS: &[Raised] = &[
    Raised(Exemption::MarkForOwnPosition, 5.4, 4.1),
    Raised(Exemption::CommitFell, 32.7, 18.3),
    Raised(Exemption::SliceFell, 17.2, 11.0),
    Raised(Exemption::OffsetAtLogStart, 41.7, 3.9),
    Raised(Exemption::FallAfterEnd, 14.2, 3.4),
    Raised(Exemption::SeekToEnd, 6.1, 1.4),
    Raised(Exemption::RemovedInLongBatch, 5.4, 8.0),
    Raised(Exemption::OrderAcrossBoundary, 18.3, 19.9),
    Raised(Exemption::BothSides, 17.2, 9.9),
    Raised(Exemption::BothSidesAtBatch, 6.1, 11.7),
];

impl Set {
    /// Returns the highest fraction of the set's seeds that may use an exemption.
    pub fn ceiling(self, exemption: Exemption, backend: Backend) -> Ceiling {
        let raised = match self {
            Self::Ordinary => &[],
            Self::Tenants => TENANTS,
            Self::Deferred => DEFERRED,
            Self::Barriers => BARRIERS,
        };
        match (raised.iter().find(|raised| raised.0 == exemption), backend) {
            (None, _) => exemption.ceiling(backend),
            (Some(Raised(_, embedded, _)), Backend::Embedded) => Ceiling(*embedded),
            (Some(Raised(_, _, upstream)), Backend::Upstream(_)) => Ceiling(*upstream),
        }
    }
}
