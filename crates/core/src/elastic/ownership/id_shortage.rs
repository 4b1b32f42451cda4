//! The warning that a group's small slice ids run out, with its cause and its remedies.

use std::collections::BTreeMap;

use super::Ownership;
use super::small_ids::{EarlyIdObstacle, LARGEST, RestingId};
use crate::cursor::IdUse;
use crate::elastic::caveats::enable_hint;
use crate::group::model::{GroupEdit, GroupView, TopicPartition};
use crate::ids::TopicId;
use crate::limits::SMALL_SLICE_IDS_RESERVED;

/// The warning comes below so many ids, or earlier if one rebalance needs more.
const WARNED_BELOW: u32 = 32;

/// The small slice ids of one partition, for a group that can use fewer than half of them.
#[derive(Clone, Debug, Default)]
pub struct SliceIdShortage {
    partition: i32,
    /// Ids that the group can use now.
    usable: u32,
    /// Resting ids that it can use once it has committed further.
    returning: u32,
    held: u32,
    of_other_groups: u32,
    of_expired: u32,
    /// Resting ids of any other past.
    of_ended: u32,
    /// Free ids below those that living members have had.
    too_low: u32,
    obstacles: Vec<EarlyIdObstacle>,
    /// Whether only its library's default name makes each such member pass for JavaScript.
    may_rename: bool,
}

/// The shortages of one group: the worst partition of each topic.
#[derive(Debug, Default)]
pub(super) struct GroupShortages {
    topics: BTreeMap<TopicId, SliceIdShortage>,
    has_warned: bool,
}

impl SliceIdShortage {
    /// Returns how many ids the group can use, now or as soon as it has committed further.
    pub fn left(&self) -> u32 {
        self.usable + self.returning
    }

    /// Returns whether the ids run out unless the operator acts.
    pub fn is_lasting(&self) -> bool {
        self.left() < self.needed()
    }

    /// Returns whether a rebalance or a split may find too few ids at the moment.
    pub fn is_acute(&self) -> bool {
        self.usable < self.needed()
    }

    fn needed(&self) -> u32 {
        (self.held + 2).clamp(WARNED_BELOW, SMALL_SLICE_IDS_RESERVED)
    }

    /// Returns sentences that say where the ids are.
    pub fn cause(&self, topic: &str) -> String {
        let parts = [
            (self.held, "held by this group"),
            (self.of_other_groups, "held by other groups"),
            (
                self.of_expired,
                "resting because their members went without leaving the group (expired sessions, or replaced static \
                 members)",
            ),
            (
                self.of_ended,
                "resting after other slices, or since before the group came to this broker process",
            ),
            (self.too_low, "free, but below those that the members have had"),
        ];
        let parts = parts.iter().filter(|(count, _)| *count > 0);
        let parts = Vec::from_iter(parts.map(|(count, what)| format!("{count} {what}")));
        format!(
            "Slice ids are short in {topic}-{}: a client that may be JavaScript has {} slice ids, and this group can use \
             {} now. Without ids, fewer members share the partition. The ids are: {}.",
            self.partition,
            LARGEST.get(),
            self.usable,
            parts.join("; ")
        )
    }

    /// Returns sentences that say what helps.
    pub fn remedy(&self, group: &str) -> String {
        if !self.is_lasting() {
            return format!(
                "{} ids return by themselves once the group has committed newer records in every slice, and no client fetches \
                 them.",
                self.returning
            );
        }
        let mut sentences = Vec::new();
        if self.obstacles.contains(&EarlyIdObstacle::Transactions) {
            sentences.push("In a group that commits in transactions, such ids rest for a week.".to_owned());
        } else if self.obstacles.is_empty() {
            sentences.push(
                "Lower elastic.slices.max, so that the groups of this topic hold fewer ids.".to_owned(),
            );
        } else {
            if self.obstacles.contains(&EarlyIdObstacle::NotDeclared) {
                sentences.push(format!("To use the ids again, {}.", enable_hint(group)));
            }
            if self.obstacles.contains(&EarlyIdObstacle::Seamless) {
                sentences.push("Set elastic.handover=revoke, under which the ids return.".to_owned());
            }
        }
        if self.of_expired > 0 && !self.obstacles.is_empty() {
            sentences.push(
                "To lose no more, let the application close its consumers when it is stopped, and give them no \
                 group.instance.id."
                    .to_owned(),
            );
        }
        if self.may_rename {
            sentences.push(
                "If the application is not JavaScript, client.software.name=app-librdkafka in every member lifts the limit."
                    .to_owned(),
            );
        }
        sentences.join(" ")
    }
}

impl Ownership {
    /// Notes in which of these partitions a group is short of small ids, and logs a warning when a shortage begins to last.
    pub(super) fn review_shortages(&mut self, group: &mut GroupEdit<'_, '_>, partitions: &[TopicPartition]) {
        let mut topics: BTreeMap<TopicId, SliceIdShortage> = BTreeMap::new();
        let rank = |shortage: &SliceIdShortage| (!shortage.is_lasting(), shortage.left(), shortage.usable);
        for &tp in partitions {
            if let Some(found) = self.shortage(group, tp)
                && topics.get(&tp.0).is_none_or(|worst| rank(&found) < rank(worst))
            {
                topics.insert(tp.0, found);
            }
        }
        if topics.is_empty() {
            return self.forget_shortages(group.id);
        }
        let shortages = self.shortages.entry(group.id.to_owned()).or_default();
        // Not again until the ids have been plentiful, so that a count near the threshold does not fill the log.
        shortages.has_warned &= topics
            .values()
            .any(|worst| worst.left() < SMALL_SLICE_IDS_RESERVED);
        let lasting = topics.iter().find(|(_, worst)| worst.is_lasting());
        if let Some((topic, worst)) = lasting.filter(|_| !shortages.has_warned) {
            shortages.has_warned = true;
            let name = group.topics().by_id(*topic).map_or("", |topic| topic.name);
            let text = format!("{} {}", worst.cause(name), worst.remedy(group.id));
            group.warn(text);
        }
        shortages.topics = topics;
    }

    /// Iterates over the worst shortage in each topic of a group, as of its latest planning round.
    pub(crate) fn shortages<'a>(
        &'a self,
        group: GroupView<'_>,
    ) -> impl Iterator<Item = (TopicId, &'a SliceIdShortage)> + use<'a> {
        let found = self.shortages.get(group.id);
        let current = found.filter(|_| super::largest_usable_id(group) == LARGEST);
        let topics = current.into_iter().flat_map(|shortages| &shortages.topics);
        topics.map(|(topic, worst)| (*topic, worst))
    }

    /// Iterates over the groups that may have [shortages](Self::shortages).
    pub(crate) fn groups_short_of_ids(&self) -> impl Iterator<Item = &str> {
        self.shortages.keys().map(String::as_str)
    }

    pub(crate) fn forget_shortages(&mut self, group: &str) {
        self.shortages.remove(group);
    }

    /// Counts where the small ids of a partition are. Returns `None` if the group has enough.
    fn shortage(&self, group: &GroupEdit<'_, '_>, tp: TopicPartition) -> Option<SliceIdShortage> {
        let view = group.view();
        let now_ms = group.now().wall_ms;
        let pool = view.model.slice_ids(tp)?;
        let supply = self.id_supply(view, group.topics(), (tp, LARGEST), now_ms);
        if supply.left >= SMALL_SLICE_IDS_RESERVED {
            return None;
        }
        let mut of_javascript = view.members().filter(|state| state.member.needs_small_ids());
        let mut shortage = SliceIdShortage {
            partition: tp.1,
            usable: supply.left,
            too_low: pool.left(LARGEST, now_ms).saturating_sub(supply.left),
            obstacles: EarlyIdObstacle::of(view, group.topics(), tp).collect(),
            may_rename: of_javascript.all(|state| !state.member.habits().needs_small_ids),
            ..SliceIdShortage::default()
        };
        let mut after_commit = 0;
        for (id, used) in pool.small() {
            match used {
                IdUse::Taken { group: holder } if holder == view.id => shortage.held += 1,
                IdUse::Taken { .. } => shortage.of_other_groups += 1,
                IdUse::Retired { .. } if !pool.is_resting(id, now_ms) => {}
                IdUse::Retired { .. } => match self.small_ids.resting(view.id, tp, id) {
                    RestingId::Expired => shortage.of_expired += 1,
                    RestingId::Returning => {
                        shortage.of_ended += 1;
                        after_commit += 1;
                    }
                    RestingId::Unknown => shortage.of_ended += 1,
                },
            }
        }
        if shortage.obstacles.is_empty() {
            let not_held = LARGEST.get() - shortage.held - shortage.of_other_groups;
            shortage.returning = not_held - shortage.usable;
        } else if shortage.obstacles == [EarlyIdObstacle::Transactions] {
            shortage.returning = after_commit;
        }
        Some(shortage)
    }
}
