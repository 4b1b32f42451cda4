//! Which groups without members a shard follows, which of them it asks Kafka about next, and which it gives up at the limit.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use anabranch_core::config::GroupPattern;
use anabranch_core::ids::{Offset, TopicId};

/// The most groups that are followed beside the enabled ones, whose number the limit of groups with settings bounds.
const GROUPS_MAX: usize = 1_000;

/// The most groups that wait for a first response of Kafka: those of a former owner, and the histories of as many others.
const UNASKED_MAX: usize = 2 * GROUPS_MAX;

/// The groups that Kafka is asked about in one round: for the first time, and again.
const ROUND_UNASKED_MAX: usize = 250;
const ROUND_GROUPS_MAX: usize = 50;

/// A group whose members stayed for so long is asked about as often as an enabled one.
const LONG_STAY: Duration = Duration::from_secs(1_800);

pub(super) type Offsets = BTreeMap<(TopicId, i32), Offset>;

/// What the shard's state says of a group.
#[derive(Clone, Copy)]
pub(super) struct Standing {
    pub(super) is_enabled: bool,
    /// No history begins beside a node of data format 6.
    pub(super) has_history: bool,
    /// The longest time for which members have stayed; `None` if that is not known.
    pub(super) stay: Option<Duration>,
}

/// Whether the shard's state still has a group.
pub(super) enum Presence {
    Stored {
        is_enabled: bool,
    },
    /// It has neither the group nor its history.
    Forgotten,
    /// The group is released, is at another node, or has members and cursors again.
    Unwanted,
}

/// What Kafka has said of a group.
pub(super) enum Finding {
    /// Its offsets in the topics that the shard has.
    Offsets(Offsets),
    /// It has never committed, or its offsets have expired or were deleted.
    NoOffsets,
    /// It has members, and none of them uses this shard.
    MovedOn,
    /// The request has failed.
    Unknown,
}

/// A group that is to be asked about.
pub(super) struct Inquiry {
    pub(super) group: String,
    version: u64,
}

enum Commits {
    Unasked,
    None,
    Copied(Arc<Offsets>),
}

struct Entry {
    standing: Standing,
    is_excluded: bool,
    commits: Commits,
    /// The [`Roster::sequence`] at which its members left, and at which Kafka was last asked.
    version: u64,
    asked: u64,
}

impl Entry {
    fn is_unasked(&self) -> bool {
        matches!(self.commits, Commits::Unasked)
    }

    /// A stay that began before the history counts as the longest.
    fn stay(&self) -> Duration {
        self.standing.stay.unwrap_or(Duration::MAX)
    }

    /// Returns a key by which the group that is evicted first is the least. Of equal ones that is the newcomer.
    /// Stays count in whole seconds, so that groups which only pass by do not keep replacing each other's series.
    fn rank(&self) -> impl Ord + use<> {
        let may_have_committed = !matches!(self.commits, Commits::None);
        let is_shown = may_have_committed && !self.is_excluded;
        let kind = (self.standing.is_enabled, is_shown, may_have_committed);
        (kind, self.stay().as_secs(), Reverse(self.version))
    }

    fn is_long_lived(&self) -> bool {
        self.standing.is_enabled || (self.stay() >= LONG_STAY && !self.is_excluded)
    }
}

/// Why a group is no longer followed.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Dismissal {
    Evicted,
    NothingToReport,
}

#[derive(Default)]
pub(super) struct Roster {
    followed: BTreeMap<String, Entry>,
    /// They are listed for as long as the state has them, since they would be found there again.
    dismissed: BTreeMap<String, Dismissal>,
    excluded: GroupPattern,
    /// Counts the changes of entries.
    sequence: u64,
}

impl Roster {
    pub(super) fn knows(&self, group: &str) -> bool {
        self.followed.contains_key(group) || self.dismissed.contains_key(group)
    }

    /// Returns the groups that are followed.
    pub(super) fn ids(&self) -> BTreeSet<String> {
        self.followed.keys().cloned().collect()
    }

    pub(super) fn offsets(&self) -> Vec<(String, Arc<Offsets>)> {
        Vec::from_iter(
            self.followed
                .iter()
                .filter_map(|(id, entry)| match &entry.commits {
                    Commits::Copied(offsets) if !offsets.is_empty() => {
                        Some((id.clone(), Arc::clone(offsets)))
                    }
                    _ => None,
                }),
        )
    }

    /// Sets the groups that are left out of the metrics.
    pub(super) fn exclude(&mut self, excluded: GroupPattern) {
        for (id, entry) in &mut self.followed {
            entry.is_excluded = excluded.matches(id);
        }
        self.excluded = excluded;
    }

    /// Follows a group that the state has without members. Call [`Self::enforce_limits`] after the last one.
    pub(super) fn note_found(&mut self, group: &str, standing: Standing) {
        self.insert(group, standing, Commits::Unasked);
    }

    /// Follows a group whose last member has just left, with the offsets that the engine has of it.
    pub(super) fn note_left(&mut self, group: &str, standing: Standing, offsets: Offsets) {
        let mut all = match self.followed.remove(group).map(|entry| entry.commits) {
            Some(Commits::Copied(earlier)) => Arc::unwrap_or_clone(earlier),
            _ => Offsets::new(),
        };
        all.extend(offsets);
        let commits = if all.is_empty() {
            Commits::Unasked
        } else {
            Commits::Copied(Arc::new(all))
        };
        self.insert(group, standing, commits);
        self.enforce_limits();
    }

    fn insert(&mut self, group: &str, standing: Standing, commits: Commits) {
        self.sequence += 1;
        let entry = Entry {
            standing,
            is_excluded: self.excluded.matches(group),
            commits,
            version: self.sequence,
            asked: 0,
        };
        self.dismissed.remove(group);
        self.followed.insert(group.to_owned(), entry);
    }

    /// Forgets the groups that the shard no longer has or wants. `presence` gets a group and its copied offsets.
    pub(super) fn retain(&mut self, presence: impl Fn(&str, &Offsets) -> Presence) {
        let none = Offsets::new();
        self.followed.retain(|id, entry| {
            let offsets = match &entry.commits {
                Commits::Copied(offsets) => offsets,
                Commits::Unasked | Commits::None => &none,
            };
            match presence(id, offsets) {
                Presence::Stored { is_enabled } => {
                    entry.standing.is_enabled = is_enabled;
                    true
                }
                // Only the deletion of a followed group removes its history.
                Presence::Forgotten => !entry.standing.has_history,
                Presence::Unwanted => false,
            }
        });
        self.dismissed.retain(|id, dismissal| match presence(id, &none) {
            Presence::Stored { is_enabled } => !(is_enabled && *dismissal == Dismissal::Evicted),
            Presence::Forgotten | Presence::Unwanted => false,
        });
    }

    /// Evicts the groups beyond the limits. One that Kafka has not been asked about takes no place from one that has.
    pub(super) fn enforce_limits(&mut self) {
        for (is_unasked, most) in [(true, UNASKED_MAX), (false, GROUPS_MAX)] {
            if self.followed.len() <= most {
                continue;
            }
            let all = self.followed.iter();
            let mut evictable = Vec::from_iter(
                all.filter(|(_, entry)| !entry.standing.is_enabled && entry.is_unasked() == is_unasked),
            );
            if evictable.len() <= most {
                continue;
            }
            let excess = evictable.len() - most;
            evictable.select_nth_unstable_by_key(excess - 1, |(_, entry)| entry.rank());
            for id in Vec::from_iter(evictable[..excess].iter().map(|(id, _)| (*id).clone())) {
                self.dismiss(id, Dismissal::Evicted);
            }
        }
    }

    fn dismiss(&mut self, group: String, dismissal: Dismissal) {
        self.followed.remove(&group);
        self.dismissed.insert(group, dismissal);
    }

    /// Returns the groups to ask about in one round. Long-lived groups get half of it, however many others there are.
    pub(super) fn due(&self) -> Vec<Inquiry> {
        let mut all = Vec::from_iter(&self.followed);
        all.sort_by_key(|(_, entry)| (entry.asked, Reverse(entry.rank())));
        let mut take = |most: usize, is_taken: fn(&Entry) -> bool| {
            Vec::from_iter(all.extract_if(.., |(_, entry)| is_taken(entry)).take(most))
        };
        let mut due = take(ROUND_UNASKED_MAX, |entry| entry.is_unasked() && entry.asked == 0);
        let long_lived = take(ROUND_GROUPS_MAX / 2, Entry::is_long_lived);
        let others = take(ROUND_GROUPS_MAX - long_lived.len(), |_| true);
        due.extend(long_lived.into_iter().chain(others));
        Vec::from_iter(due.into_iter().map(|(id, entry)| Inquiry {
            group: id.clone(),
            version: entry.version,
        }))
    }

    /// Takes Kafka's response. If that `is_final` and leaves nothing to report, dismisses the group and returns `true`.
    pub(super) fn note_finding(&mut self, inquiry: &Inquiry, finding: Finding, is_final: bool) -> bool {
        // Members that have come and gone meanwhile have left newer offsets.
        let entry = self.followed.get_mut(&inquiry.group);
        let Some(entry) = entry.filter(|entry| entry.version == inquiry.version) else {
            return false;
        };
        self.sequence += 1;
        entry.asked = self.sequence;
        let was_unasked = entry.is_unasked();
        match finding {
            Finding::Offsets(offsets) => entry.commits = Commits::Copied(Arc::new(offsets)),
            Finding::NoOffsets | Finding::MovedOn if is_final => {
                self.dismiss(inquiry.group.clone(), Dismissal::NothingToReport);
                return true;
            }
            Finding::NoOffsets | Finding::MovedOn => entry.commits = Commits::None,
            Finding::Unknown => {}
        }
        if was_unasked {
            self.enforce_limits();
        }
        false
    }
}

#[cfg(test)]
mod tests;
