//! Calls that do at once, for all groups, what the engine does in portions.

use std::collections::BTreeSet;

use super::{Coordinator, PlanningPass};
use crate::elastic::Entry;
use crate::group::{CountWanted, Counts, Effects, Topics};
use crate::ids::Now;

impl Coordinator {
    /// Makes a whole pass of the planner. Returns the records to count.
    pub(crate) fn plan_all(
        &mut self,
        now: Now,
        topics: &dyn Topics,
        counts: &dyn Counts,
    ) -> (BTreeSet<CountWanted>, Effects) {
        let mut pass = PlanningPass::default();
        let effects = self.plan(now, topics, counts, &mut pass, usize::MAX);
        (pass.into_wanted(), effects)
    }

    pub(crate) fn expire_all(&mut self, now: Now, topics: &dyn Topics) -> Effects {
        self.expire(now, topics, self.groups().keys().cloned().collect())
    }

    pub(crate) fn trim_all_histories(&mut self, now: Now, topics: &dyn Topics) -> Effects {
        self.trim_histories(now, topics, &BTreeSet::new())
    }

    /// Decodes a group's decision log, oldest first: id, entry, and how often a refusal was repeated.
    pub(crate) fn decisions_of(&self, group: &str) -> impl DoubleEndedIterator<Item = (u64, Entry, u64)> {
        let all = self.stored_decisions(group);
        all.map(|(stored, repeats)| (stored.number(), stored.decode().into_owned(), repeats))
    }
}
