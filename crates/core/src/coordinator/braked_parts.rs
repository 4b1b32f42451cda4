//! Brakes on single keys, topics and partitions: whether they can hold, and how far a suspension has taken effect.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_wire::slot::Slot;

use super::Coordinator;
use crate::config::Values;
use crate::config::group::RELEASED;
use crate::cursor::{ChainState, Fault};
use crate::data_format::OWN_SLOTS;
use crate::elastic::control::AdminRequest;
use crate::elastic::enabled::{SplitModes, is_enabled, lasting_exclusion, topics_read};
use crate::elastic::slot_schemes::slot_scheme;
use crate::elastic::withheld::{self, Withheld};
use crate::group::model::braked_parts::check_count;
use crate::group::model::{GroupView, TopicPartition};
use crate::group::{Brakes, Part, PartBrake, Topics};
use crate::meta::order_by;
use crate::ordering::{OWN_SLOTS_MAX, OrderSettings, SETTING};

impl Coordinator {
    /// Returns the partitions that a suspension of a part keeps from all members of a group.
    pub fn withheld(&self, topics: &dyn Topics, group: &str) -> BTreeMap<TopicPartition, Withheld> {
        let view = self.model().view(group);
        if view.brakes().suspended_parts().next().is_none() {
            return BTreeMap::new();
        }
        let elastic = self.elastic();
        let assigned_without = elastic.ownership.siblings().withheld(group);
        let mut read = BTreeSet::from_iter(topics_read(view, topics));
        read.extend(assigned_without.iter().map(|tp| tp.0));
        let mut found = withheld::find(view, topics, &elastic.clients, &elastic.ownership, &read);
        for tp in assigned_without.iter().filter(|tp| view.is_split(**tp)) {
            let for_ids = || Withheld::NotSplittable("it has no slice id left".to_owned());
            found.entry(*tp).or_insert_with(for_ids);
        }
        found
    }

    /// Returns the slot that a value of the ordering key has in a partition; `None` if its records are spread.
    pub fn slot_of_key(
        &self,
        topics: &dyn Topics,
        group: &str,
        key: TopicPartition,
        value: &[u8],
    ) -> Option<Slot> {
        let scheme = slot_scheme(self.model().view(group), topics, key);
        scheme.ordinary().slot_of_value(value)
    }

    /// Returns whether a key of a group is suspended.
    pub fn suspends_keys(&self, group: &str) -> bool {
        self.model().view(group).brakes().suspends_keys()
    }

    /// Counts the partitions with records in which a limit on a key waits, because its member also reads other keys there.
    pub fn partitions_beyond_limits(&self, topics: &dyn Topics, group: &str) -> usize {
        let view = self.model().view(group);
        if view.brakes().limited_keys().next().is_none() {
            return 0;
        }
        let letters = topics.dead_letter_topic(group);
        let owned = view
            .consumer()
            .into_iter()
            .flat_map(|consumer| consumer.owners.keys());
        let read = owned.filter(|tp| {
            topics.log_start(tp.0, tp.1) < topics.log_end(tp.0, tp.1)
                && topics
                    .by_id(tp.0)
                    .is_some_and(|topic| Some(topic.name) != letters)
        });
        let is_mixed = |tp: &&TopicPartition| {
            let limited = view.limited_slots(**tp);
            view.split_cursor(**tp).is_none_or(|split| {
                let held = split
                    .chains()
                    .filter(|(_, chain)| chain.state() == ChainState::Held);
                let mut slots = held.map(|(_, chain)| chain.slots());
                slots.any(|slots| !slots.is_disjoint(&limited) && !slots.is_subset(&limited))
            })
        };
        read.filter(is_mixed).count()
    }

    /// Returns whether so many more keys of a group can get own slots. A brake holds for a key's whole slot otherwise.
    pub fn has_own_slots_for(&self, topics: &dyn Topics, group: &str, keys: usize) -> bool {
        let splits = self.model().view(group).split_cursors();
        let mut tables = splits.filter_map(|(_, split)| split.slot_scheme().own_slots());
        topics.data_format() >= OWN_SLOTS && tables.all(|own| own.iter().len() + keys <= OWN_SLOTS_MAX)
    }

    /// Returns whether a part is suspended, and no member can get or still process its records.
    pub fn has_stopped_part(&self, topics: &dyn Topics, group: &str, part: &Part) -> bool {
        let view = self.model().view(group);
        let is_assigned_here = view.passed().is_none()
            && !view.is_changing_shard()
            && view.consumer().is_some_and(|consumer| consumer.led.is_none());
        view.brakes().part(part).is_suspended
            && (!self.has_members(group)
                || (is_assigned_here && self.members_with_part(topics, group, part).is_empty()))
    }

    /// Returns the ids of the members that have yet to revoke a part.
    pub fn members_with_part<'a>(&'a self, topics: &dyn Topics, group: &'a str, part: &Part) -> Vec<&'a str> {
        let view = self.model().view(group);
        if self.elastic().ownership.planted().is(Fault::StoppedBeforeRevoked) {
            return Vec::new();
        }
        let members = view.members().filter(|state| {
            let mut owned = state.current.partitions().into_iter();
            owned.any(|tp| has_part(view, topics, tp, &state.member.member_id, part))
        });
        members.map(|state| state.member.member_id.as_str()).collect()
    }

    /// Checks the brakes on parts that `after` adds.
    pub(super) fn check_parts(
        &self,
        topics: &dyn Topics,
        group: &str,
        before: &Brakes,
        after: &Brakes,
    ) -> Result<(), String> {
        check_count(group, after.parts.len())?;
        for (part, brake) in &after.parts {
            let former = before.part(part);
            let suspends = brake.is_suspended && !former.is_suspended;
            let limits = brake.records_per_second.is_some() && former.records_per_second.is_none();
            if let Some(why) = self.part_obstacle(topics, group, part, suspends, limits) {
                let verb = if suspends { "suspended" } else { "limited" };
                return Err(format!(
                    "{} cannot be {verb} in group {group:?}: {why}",
                    name(part)
                ));
            }
        }
        Ok(())
    }

    fn part_obstacle(
        &self,
        topics: &dyn Topics,
        group: &str,
        part: &Part,
        suspends: bool,
        limits: bool,
    ) -> Option<String> {
        let is_key = part.key().is_some();
        if suspends || (limits && is_key) {
            if let Some(why) = self.suspension_obstacle(topics, group) {
                return Some(why);
            }
            if let Some(why) = self.policy(group).objection(AdminRequest::BrakePart) {
                return Some(why.to_owned());
            }
            if is_key && let Some(why) = self.key_obstacle(topics, group) {
                return Some(why);
            }
        }
        if limits && is_key && self.model().view(group).members().count() == 1 {
            let why = "its only member reads all keys in log order, so the limit could not hold; start a second \
                       member, or suspend the key";
            return Some(why.to_owned());
        }
        let has_one_slice = |id| topics.elastic(group, id).slices_max == 1;
        if limits && is_key && topics_read(self.model().view(group), topics).any(has_one_slice) {
            let why = "`elastic.slices.max` is 1, so one member reads all keys of a partition; raise that, or suspend the key";
            return Some(why.to_owned());
        }
        limits.then(|| self.rate_obstacle(topics, group)).flatten()
    }

    /// Returns why a key of a group cannot be kept apart from the others.
    fn key_obstacle(&self, topics: &dyn Topics, group: &str) -> Option<String> {
        let view = self.model().view(group);
        if !is_enabled(view, topics) {
            return Some("the group is not enabled; run `anabranch group enable` first".to_owned());
        }
        let of_group = withheld::group_obstacle(view, topics, &self.elastic().clients);
        if let Some(why) = of_group.or_else(|| self.seek_refusal(topics, group)) {
            return Some(format!("the group is not split: {why}"));
        }
        let modes = SplitModes::new(view, topics);
        let letters = topics.dead_letter_topic(group);
        let read = BTreeSet::from_iter(topics_read(view, topics));
        let mut read = read.into_iter().filter_map(|id| topics.by_id(id));
        read.find_map(|topic| {
            let why = withheld::topic_obstacle(view, topics, modes, topic.id)
                .or_else(|| lasting_exclusion(view, topics, topic.id));
            let why = why.filter(|_| Some(topic.name) != letters)?;
            Some(format!("topic {:?} is not split by key: {why}", topic.name))
        })
    }
}

/// Returns whether the owner of a partition may have records of a part there.
fn has_part(
    group: GroupView<'_>,
    topics: &dyn Topics,
    tp: TopicPartition,
    member_id: &str,
    part: &Part,
) -> bool {
    let Some(key) = part.key() else {
        return topics
            .by_id(tp.0)
            .is_some_and(|topic| part.covers(topic.name, tp.1));
    };
    let slot = group
        .split_cursor(tp)
        .and_then(|split| split.slot_scheme().slot_of_value(key));
    let held = group.held_chain(tp, member_id).zip(slot);
    held.is_none_or(|((_, chain), slot)| chain.slots().contains(slot))
}

/// Checks that new settings do not take away the split or the slots that the brakes on keys rest on.
pub(super) fn check_keys_hold(
    group: &str,
    brakes: &Brakes,
    former: Option<&Values>,
    settings: &Values,
) -> Result<(), String> {
    let harmless = [
        (RELEASED, Some("false")),
        ("elastic.mode", Some("slices")),
        ("elastic.order", Some("key")),
        (SETTING, None),
    ];
    let has_keys = brakes.has_keys() && former.is_some_and(|former| former.contains_key(Brakes::KEYS));
    // A rejected topic is withheld during a suspension, until it has an entry of its own.
    let is_extension = || {
        let stored = OrderSettings::read(|name| former?.get(name).map(String::as_str));
        stored.is_only_extended_by(&order_by(Some(settings)))
    };
    for (name, harmless) in harmless.into_iter().filter(|_| has_keys) {
        let value = settings.get(name).map(String::as_str);
        let is_harmless = (value.is_some() && value == harmless)
            || (name == RELEASED && value.is_none())
            || (name == SETTING && is_extension());
        if !is_harmless && settings.get(name) != former.and_then(|former| former.get(name)) {
            return Err(format!(
                "`{name}` of group {group:?} cannot change while a key is suspended or limited; lift that first with \
                 `anabranch group continue --key` or `anabranch group limit --key`"
            ));
        }
    }
    Ok(())
}

/// Names a part for the log and the history, whose readers may not be allowed to know a key or a topic.
fn name(part: &Part) -> String {
    match part {
        Part::Key(_) => "a key".to_owned(),
        Part::Topic(_) => "a topic".to_owned(),
        Part::Partition(_, number) => format!("partition {number} of a topic"),
    }
}

/// Returns the words before and after the name of what is suspended, if its suspension has changed at this wall clock.
pub(super) fn suspension_change(
    before: PartBrake,
    after: PartBrake,
    now_ms: i64,
) -> Option<(&'static str, String)> {
    let until = |until_ms| format!(" until {}", Brakes::end_text(until_ms));
    if (after.is_suspended, after.until_ms) == (before.is_suspended, before.until_ms) {
        None
    } else if after.is_suspended {
        Some((
            "an operator has suspended",
            after.until_ms.map(until).unwrap_or_default(),
        ))
    } else if let Some(until_ms) = before.until_ms.filter(|until_ms| *until_ms <= now_ms) {
        Some((
            "the broker has continued",
            format!(" after a suspension{}", until(until_ms)),
        ))
    } else {
        Some(("an operator has continued", String::new()))
    }
}

/// Returns a sentence for each kind of change of the brakes on parts. Keys that change alike are only counted.
pub(super) fn part_changes(before: &Brakes, after: &Brakes, now_ms: i64) -> Vec<String> {
    // By the words before and after the name of a part.
    let mut changed = BTreeMap::<(&str, String), Vec<&Part>>::new();
    for part in BTreeSet::from_iter(before.parts.keys().chain(after.parts.keys())) {
        let former = before.part(part);
        let brake = after.part(part);
        if let Some(words) = suspension_change(former, brake, now_ms) {
            changed.entry(words).or_default().push(part);
        }
        if brake.records_per_second != former.records_per_second {
            let words = match brake.records_per_second {
                Some(rate) => ("an operator has limited", format!(" to {rate} records a second")),
                None => ("an operator has removed the rate limit of", String::new()),
            };
            changed.entry(words).or_default().push(part);
        }
    }
    let mut texts = Vec::new();
    for ((action, rest), mut parts) in changed {
        let keys = parts.iter().filter(|part| part.key().is_some()).count();
        if keys > 1 {
            parts.retain(|part| part.key().is_none());
            texts.push(format!("{action} {keys} keys{rest}"));
        }
        texts.extend(
            parts
                .into_iter()
                .map(|part| format!("{action} {}{rest}", name(part))),
        );
    }
    texts
}
