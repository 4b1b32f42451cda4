//! Checks `elastic.order.by` against the topics and the other groups.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_wire::ErrorCode;

use super::Node;
use crate::Refused;
use crate::config::Values;
use crate::group::Topics;
use crate::limits::ORDERING_KEYS_MAX;
use crate::ordering::{OrderBy, OrderingKey, SETTING, unfit_for_compaction};
use crate::share::Order;

/// Returns the ordering keys among a group's settings, whose syntax was checked.
pub(super) fn order_by(configs: Option<&Values>) -> OrderBy {
    configs
        .and_then(|configs| configs.get(SETTING)?.parse().ok())
        .unwrap_or_default()
}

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
        let own = self.ordering_keys(id, &setting);
        if own.is_empty() {
            return Ok(());
        }
        let mut of_others = BTreeMap::<String, BTreeSet<OrderingKey>>::new();
        for (other, configs) in self.state.all_group_configs() {
            if other != id && configs.contains_key(SETTING) {
                for (topic, key) in self.ordering_keys(other, &order_by(Some(configs))) {
                    of_others.entry(topic).or_default().insert(key);
                }
            }
        }
        for (name, key) in own {
            let topic = self.topic_by_name(&name);
            if topic.is_some_and(|topic| self.partitions().is_compacted(topic.id))
                && let Some(why) = unfit_for_compaction(&key)
            {
                return reject(format!("`{SETTING}` does not suit topic {name}: {why}"));
            }
            let in_use = of_others.remove(&name).unwrap_or_default();
            if in_use.len() >= ORDERING_KEYS_MAX && !in_use.contains(&key) {
                return reject(format!(
                    "other groups have {ORDERING_KEYS_MAX} different ordering keys for topic {name}, which is the \
                     most; use one of those, or delete `{SETTING}` of a group that is gone"
                ));
            }
        }
        Ok(())
    }
}
