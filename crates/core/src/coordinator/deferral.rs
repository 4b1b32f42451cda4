//! The requests of `group defer`; see [`crate::elastic::deferral`].

use super::Coordinator;
use crate::group::deferral::{DeferralReport, DeferralRequest, NotDeferred};
use crate::group::{Effects, Topics};
use crate::ids::Now;

#[doc(hidden)]
impl Coordinator {
    /// Returns what [`Self::defer`] would do, and changes nothing.
    pub fn plan_deferral(
        &mut self,
        _now: Now,
        _topics: &dyn Topics,
        _group: &str,
        _request: DeferralRequest,
    ) -> Result<DeferralReport, NotDeferred> {
        Err(NotDeferred::Unfit("this build sets no boundaries".to_owned()))
    }

    /// Starts a deferral, or changes the number of its keepers. Waits for no member.
    pub fn defer(
        &mut self,
        now: Now,
        topics: &dyn Topics,
        group: &str,
        request: DeferralRequest,
    ) -> (Result<(), NotDeferred>, Effects) {
        let planned = self.plan_deferral(now, topics, group, request);
        (planned.map(drop), Effects::default())
    }

    /// Gives up the keepers of a deferral, or a start that is under way.
    pub fn cancel_deferral(
        &mut self,
        _now: Now,
        _topics: &dyn Topics,
        _group: &str,
    ) -> (Result<(), NotDeferred>, Effects) {
        (Err(NotDeferred::NotDeferring), Effects::default())
    }

    /// Returns the report of a group that [is deferring](Self::is_deferring).
    pub fn deferral(&self, _now: Now, _topics: &dyn Topics, _group: &str) -> Option<DeferralReport> {
        None
    }

    /// Returns why the latest start was given up after [`Self::defer`] had accepted it.
    pub fn deferral_failure(&self, _group: &str) -> Option<&NotDeferred> {
        None
    }

    /// Returns whether a group has a boundary, or is about to get one.
    pub fn is_deferring(&self, _group: &str) -> bool {
        false
    }
}
