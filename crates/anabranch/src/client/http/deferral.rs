//! The requests of `group defer`.

use std::time::Duration;

use anabranch_server::admin::model::{DeferRequest, Deferral};

use super::{AdminApi, escape};
use crate::failure::Outcome;
use crate::output::Format;

impl AdminApi {
    pub(crate) fn deferral(&self, group: &str) -> Outcome<Deferral> {
        self.get(&format!("groups/{}/deferral", escape(group)), Duration::ZERO)
    }

    /// Returns the deferral of a group for a command that only mentions it; `None` if there is none, or that is not known.
    pub(crate) fn active_deferral(&self, group: &str) -> Option<Deferral> {
        self.deferral(group).ok().filter(Deferral::is_active)
    }

    /// Sends the request, and repeats it for the time `wait` while the node is taking the group.
    pub(crate) fn defer(
        &self,
        group: &str,
        request: DeferRequest,
        wait: Duration,
        format: Format,
    ) -> Outcome<Deferral> {
        let path = format!("groups/{}/defer", escape(group));
        self.post_when_taken(&path, &request, wait, format, "nothing was deferred")
    }
}
