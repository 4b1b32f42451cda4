//! Runs with `elastic.order=key` or `none`. As an operator would, a run declares only what is true of its applications.

use crate::client::member::{Application, Habits};
use crate::plan::{Backend, Plan};
use crate::rng::Rng;
use crate::world::{Keep, World};

/// The setting.
pub const ORDER: &str = "elastic.order";

/// Keeps this draw apart from others that start at the same state.
const SALT: u64 = 0x6f72_6465;

/// How a run sets `elastic.order`, from least to most demanding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Declaration {
    /// Not at all.
    Absent,
    /// The broker has `key` or `none` throughout.
    Constant,
    /// The broker has `key`, and the value of a topic changes while groups read it.
    Switched,
}

impl Declaration {
    /// Draws it, and leaves the run's randomness as it is.
    pub(crate) fn draw(rng: &Rng) -> Self {
        match Rng::new(rng.clone().bits() ^ SALT).below(100) {
            0..16 => Self::Constant,
            16..26 => Self::Switched,
            _ => Self::Absent,
        }
    }

    /// Draws the broker's value. The oracles give a record one slot for the whole run, so `none` is never switched.
    pub(crate) fn value(self, rng: &Rng) -> &'static str {
        match self == Self::Constant && Rng::new(rng.clone().bits() ^ !SALT).percent(50) {
            true => "none",
            false => "key",
        }
    }

    /// Returns the most that a run with this member may have.
    pub(crate) fn allowed_by(habits: &Habits) -> Self {
        match habits.application {
            Application::StoresOffsets(_)
            | Application::SeeksToEnd
            | Application::CommitsUnbrokenRun
            | Application::StopsAtEnd => Self::Absent,
            // The oracle of clients that must get no slice has one list for the whole run.
            _ if habits.library.is_untested() => Self::Constant,
            _ => Self::Switched,
        }
    }

    /// Returns whether the run of a seed has a declaration.
    pub fn is_in(seed: u64, backend: Backend) -> bool {
        let plan = Plan::draw(&mut World::new(seed, Keep::Nothing).rng, backend);
        plan.broker.is_declared()
    }
}
