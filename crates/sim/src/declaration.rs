//! Whether the operator of a run enables its groups. That is drawn first, and the applications are drawn to fit it.

use clap::ValueEnum;

use crate::plan::{Backend, Plan};
use crate::world::{Keep, World};

/// The setting.
pub const ORDER: &str = "elastic.order";
/// Its value for a group that is not enabled.
pub const DISABLED: &str = "partition";
/// How the broker stores that value.
pub const STORED_DISABLED: &str = "auto";

/// How a run sets `elastic.order`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Declaration {
    /// Not at all, so that no group is ever enabled.
    Absent,
    /// The broker has `key` or `none` throughout.
    Constant,
    /// The broker has `key`, and the value of a topic disables and enables the groups that read it.
    Switched,
}

impl Declaration {
    /// Returns that of a seed's run.
    pub fn of(seed: u64, backend: Backend) -> Self {
        let plan = Plan::draw(&mut World::new(seed, Keep::Nothing), backend);
        plan.broker.declaration
    }
}
