//! The groups by their ordering keys, so that a change of one group need not read the settings of all others.

use std::collections::{BTreeMap, BTreeSet};

use crate::config::Values;
use crate::ordering::{OrderBy, OrderingKey, SETTING};

type GroupsByKey = BTreeMap<OrderingKey, BTreeSet<String>>;

/// Returns the ordering keys among a group's settings, whose syntax was checked.
pub(crate) fn order_by(configs: Option<&Values>) -> OrderBy {
    configs
        .and_then(|configs| configs.get(SETTING)?.parse().ok())
        .unwrap_or_default()
}

/// The entries of every group's `elastic.order.by`, by the topic that they name. It has no empty map or set.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct OrderingIndex(BTreeMap<Option<String>, GroupsByKey>);

impl OrderingIndex {
    /// Iterates over the ordering keys that groups name for a topic, each with those groups. `None` stands for the
    /// entries without a topic.
    pub(crate) fn groups_by_key(
        &self,
        topic: Option<&str>,
    ) -> impl Iterator<Item = (&OrderingKey, &BTreeSet<String>)> {
        self.0.get(&topic.map(str::to_owned)).into_iter().flatten()
    }

    /// Follows a change of a group's settings.
    pub(super) fn update(&mut self, group: &str, before: Option<&Values>, after: &Values) {
        for (topic, key) in order_by(before).entries() {
            let topic = topic.map(str::to_owned);
            let by_key = self.0.entry(topic.clone()).or_default();
            let groups = by_key.entry(key.clone()).or_default();
            let was_listed = groups.remove(group);
            debug_assert!(was_listed, "the index lacks {key} of group {group}");
            if groups.is_empty() {
                by_key.remove(key);
            }
            if by_key.is_empty() {
                self.0.remove(&topic);
            }
        }
        for (topic, key) in order_by(Some(after)).entries() {
            let by_key = self.0.entry(topic.map(str::to_owned)).or_default();
            by_key.entry(key.clone()).or_default().insert(group.to_owned());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_index_follows_the_settings_and_keeps_nothing_of_former_ones() {
        let values = |text: &str| Values::from([(SETTING.to_owned(), text.to_owned())]);
        let listed = |index: &OrderingIndex, topic| {
            let entries = index.groups_by_key(topic);
            Vec::from_iter(entries.map(|(key, groups)| format!("{key} {groups:?}")))
        };
        let mut index = OrderingIndex::default();
        index.update("a", None, &values("t=header:x;key"));
        index.update("b", None, &values("t=header:x"));
        assert_eq!(listed(&index, Some("t")), [r#"header:x {"a", "b"}"#]);
        assert_eq!(listed(&index, None), [r#"key {"a"}"#]);
        index.update("a", Some(&values("t=header:x;key")), &values("t=header:y"));
        assert_eq!(
            listed(&index, Some("t")),
            [r#"header:x {"b"}"#, r#"header:y {"a"}"#]
        );
        index.update("a", Some(&values("t=header:y")), &Values::new());
        index.update("b", Some(&values("t=header:x")), &Values::new());
        assert_eq!(index, OrderingIndex::default());
    }
}
