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
struct Raised(Exemption, f64, f64);

const TENANTS: &[Raised] = &[];

const DEFERRED: &[Raised] = &[];

const BARRIERS: &[Raised] = &[];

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
