//! What is measured of each group, kept so that looking at a group changes nothing that the broker decides by.
//!
//! A snapshot advances the measurements. A viewer needs that too, since planning rounds leave some groups out, such as
//! one with a single member. So viewers advance a copy, which gets the same reports of commits and fetches. The
//! planner's next snapshot drops the copy, and the next viewer begins with the planner's state again.

use std::collections::BTreeMap;

use super::partition_map::get_or_default;

/// Who reads the measurements of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Audience {
    /// Whatever decides: a planning round, an operator's request, or delivery.
    Planner,
    /// A page, a command or a metric.
    Viewer,
}

/// A value for each group, and the viewers' copies.
#[derive(Debug, Default)]
pub(super) struct Measurements<T> {
    groups: BTreeMap<String, T>,
    copies: BTreeMap<String, T>,
    /// The planner's value of the group whose copy is in its place, for the time of a viewer's snapshot.
    set_aside: Option<T>,
}

impl<T: Clone + Default> Measurements<T> {
    pub(super) fn get(&self, audience: Audience, group: &str) -> Option<&T> {
        let copy = self.copies.get(group).filter(|_| audience == Audience::Viewer);
        copy.or_else(|| self.groups.get(group))
    }

    /// Returns the value that the present snapshot advances.
    pub(super) fn get_or_default(&mut self, group: &str) -> &mut T {
        get_or_default(&mut self.groups, group)
    }

    /// Reports an event to a group's value and to its copy.
    pub(super) fn report(&mut self, group: &str, event: impl Fn(&mut T)) {
        event(self.get_or_default(group));
        if let Some(copy) = self.copies.get_mut(group) {
            event(copy);
        }
    }

    /// Prepares a snapshot. Call [`Self::end_snapshot`] after it.
    pub(super) fn begin_snapshot(&mut self, audience: Audience, group: &str) {
        debug_assert!(self.set_aside.is_none(), "a viewer's snapshot has not ended");
        let copy = self.copies.remove(group);
        if audience == Audience::Viewer {
            let own = get_or_default(&mut self.groups, group);
            let copy = copy.unwrap_or_else(|| own.clone());
            self.set_aside = Some(std::mem::replace(own, copy));
        }
    }

    pub(super) fn end_snapshot(&mut self, group: &str) {
        if let Some(own) = self.set_aside.take() {
            let copy = std::mem::replace(self.get_or_default(group), own);
            self.copies.insert(group.to_owned(), copy);
        }
    }

    /// Drops a part of a group's value and of its copy.
    pub(super) fn forget(&mut self, group: &str, forget: impl Fn(&mut T)) {
        let both = self
            .groups
            .get_mut(group)
            .into_iter()
            .chain(self.copies.get_mut(group));
        both.for_each(forget);
    }

    pub(super) fn forget_group(&mut self, group: &str) {
        self.groups.remove(group);
        self.copies.remove(group);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn viewers_advance_a_copy_that_gets_all_reports_and_lasts_until_the_planners_next_snapshot() {
        let mut measurements = Measurements::<String>::default();
        let mut seen = Vec::new();
        for (audience, letter) in [
            (Audience::Viewer, 'v'),
            (Audience::Viewer, 'w'),
            (Audience::Planner, 'p'),
        ] {
            measurements.report("g", |text| text.push('.'));
            measurements.begin_snapshot(audience, "g");
            measurements.get_or_default("g").push(letter);
            measurements.end_snapshot("g");
            seen.push(
                [Audience::Planner, Audience::Viewer].map(|of| measurements.get(of, "g").unwrap().clone()),
            );
        }
        assert_eq!(seen, [[".", ".v"], ["..", ".v.w"], ["...p", "...p"]]);
    }
}
