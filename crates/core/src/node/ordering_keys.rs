//! Checks `elastic.order.by` against the topics and the other groups.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_wire::ErrorCode;

use super::Node;
use crate::Refused;
use crate::config::Values;
use crate::group::Topics;
use crate::limits::ORDERING_KEYS_MAX;
use crate::meta::order_by;
use crate::ordering::{OrderBy, OrderingKey, SETTING, unfit_for_compaction};
use crate::share::Order;

impl Node {
    /// Returns `elastic.order.by` of a group, which need not exist.
    pub fn order_by(&self, id: &str) -> OrderBy {
        order_by(self.state.group_configs(id))
    }

    /// Returns the ordering key of each topic that `setting` names, or that the group reads.
    fn ordering_keys(&self, id: &str, setting: &OrderBy) -> BTreeMap<String, OrderingKey> {
        let mut topics = self.share_topics(id);
        topics.extend(setting.entries().filter_map(|(topic, _)| topic));
        let with_key = |topic: &str| Some((topic.to_owned(), setting.of_topic(topic)?.clone()));
        topics.into_iter().filter_map(with_key).collect()
    }

    /// Returns whether the groups other than `id` have the most ordering keys for a topic, and `key` is none of them.
    fn is_one_key_too_many(&self, id: &str, topic: &str, key: &OrderingKey) -> bool {
        let index = self.state.ordering_index();
        let named = index.groups_by_key(Some(topic));
        let of_others = named.filter(|(_, groups)| groups.iter().any(|group| group != id));
        let mut in_use = BTreeSet::from_iter(of_others.map(|(used, _)| used));
        // An entry without a topic counts only if its group reads this one, which no index knows.
        let mut possible = in_use.clone();
        let unnamed = index.groups_by_key(None).take(ORDERING_KEYS_MAX + 1);
        possible.extend(unnamed.map(|(used, _)| used));
        possible.remove(key);
        if in_use.contains(key) || possible.len() < ORDERING_KEYS_MAX {
            return false;
        }
        for (used, groups) in index.groups_by_key(None) {
            let applies = |group: &String| {
                group != id
                    && self.share_topics(group).contains(topic)
                    && self.order_by(group).of_topic(topic) == Some(used)
            };
            if !in_use.contains(used) && groups.iter().any(applies) {
                in_use.insert(used);
            }
        }
        in_use.len() >= ORDERING_KEYS_MAX && !in_use.contains(key)
    }

    /// Checks the new settings of a group if they change its ordering keys. INVALID_CONFIG.
    pub(super) fn check_ordering_keys(&self, id: &str, configs: &Values) -> Result<(), Refused> {
        let reject = |message: String| Err(Refused::new(ErrorCode::InvalidConfig, message));
        let setting = order_by(Some(configs));
        if setting.is_empty() || setting == self.order_by(id) {
            return Ok(());
        }
        if self.shares.find(id).is_ok() && Order::of(Some(configs)) == Order::None {
            return reject(format!(
                "`{SETTING}` needs `elastic.share.order=key` in share group {id:?}; set both"
            ));
        }
        for (name, key) in self.ordering_keys(id, &setting) {
            let topic = self.topic_by_name(&name);
            if topic.is_some_and(|topic| self.partitions().is_compacted(topic.id))
                && let Some(why) = unfit_for_compaction(&key)
            {
                return reject(format!("`{SETTING}` does not suit topic {name}: {why}"));
            }
            if self.is_one_key_too_many(id, &name, &key) {
                return reject(format!(
                    "other groups have {ORDERING_KEYS_MAX} different ordering keys for topic {name}, which is the \
                     most; use one of those, or delete `{SETTING}` of a group that is gone"
                ));
            }
        }
        Ok(())
    }
}
