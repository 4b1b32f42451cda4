//! The state that moves from one shard to another in upstream mode: some groups, and the slice ids of some topics.

use std::collections::{BTreeMap, BTreeSet};

use super::Node;
use crate::codec::{CodecError, Decoder, Encoder};
use crate::config::Values;
use crate::group::model::Model;
use crate::ids::TopicId;
use crate::share::ShareGroups;

/// A topic that the state in a [`Parcel`] refers to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ParcelTopic {
    /// Its name.
    pub name: String,
    /// Its id.
    pub id: TopicId,
    /// Its number of partitions.
    pub partitions: usize,
    /// Its settings.
    pub configs: Values,
}

/// All durable state of some groups, and the slice ids of some topics. Applying it replaces what a node has of these.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Parcel {
    /// The topics whose slice ids it replaces.
    pools: BTreeSet<TopicId>,
    /// The groups that it replaces, with the settings under which their state was written.
    groups: BTreeMap<String, Values>,
    topics: Vec<ParcelTopic>,
    /// Both in the format of a snapshot, and known to be readable.
    consumer_groups: Vec<u8>,
    share_groups: Vec<u8>,
}

impl Parcel {
    /// Returns the topics that a node must have before it applies the parcel.
    pub fn topics(&self) -> &[ParcelTopic] {
        &self.topics
    }

    /// Returns the partitions in which one of its groups has a split cursor.
    pub fn split_partitions(&self) -> BTreeSet<(TopicId, i32)> {
        let model = Model::decode(&self.consumer_groups).unwrap_or_default();
        model
            .views()
            .flat_map(|group| group.split_cursors().map(|(key, _)| key))
            .collect()
    }

    /// Writes the parcel.
    pub fn put(&self, e: &mut Encoder) {
        e.list(&self.pools, |e, id| e.id(&id.0));
        e.list(&self.groups, |e, (id, configs)| {
            e.str(id);
            e.str_map(configs);
        });
        e.list(&self.topics, |e, topic| {
            e.str(&topic.name);
            e.id(&topic.id.0);
            e.len(topic.partitions);
            e.str_map(&topic.configs);
        });
        e.bytes(&self.consumer_groups);
        e.bytes(&self.share_groups);
    }

    /// Reads a parcel, and checks the state in it.
    pub fn get(d: &mut Decoder<'_>) -> Result<Self, CodecError> {
        let pools = d.list(|d| d.id().map(TopicId))?;
        let groups = d.list(|d| Ok::<_, CodecError>((d.string()?, d.str_map()?)))?;
        if !pools.is_sorted_by(|a, b| a < b) || !groups.is_sorted_by(|a, b| a.0 < b.0) {
            return Err(d.invalid("the topics or groups of a parcel do not ascend"));
        }
        let topic = |d: &mut Decoder<'_>| {
            Ok::<_, CodecError>(ParcelTopic {
                name: d.string()?,
                id: TopicId(d.id()?),
                partitions: d.uvar32()? as usize,
                configs: d.str_map()?,
            })
        };
        let parcel = Self {
            pools: pools.into_iter().collect(),
            groups: groups.into_iter().collect(),
            topics: d.list(topic)?,
            consumer_groups: d.bytes()?.to_vec(),
            share_groups: d.bytes()?.to_vec(),
        };
        parcel.open().map(|_| parcel)
    }

    fn open(&self) -> Result<(Model, ShareGroups), CodecError> {
        Ok((
            Model::decode(&self.consumer_groups)?,
            ShareGroups::get(&mut Decoder::new(&self.share_groups))?,
        ))
    }
}

impl Node {
    /// Iterates over the ids of all consumer groups and share groups.
    pub fn group_ids(&self) -> impl Iterator<Item = &String> {
        self.groups.groups().keys().chain(self.shares.groups().keys())
    }

    /// Returns the ids of all groups, and of those of which only the history is left.
    pub fn stored_group_ids(&self) -> BTreeSet<String> {
        self.group_ids()
            .chain(self.groups.histories().keys())
            .cloned()
            .collect()
    }

    /// Returns a group's setting `elastic.keepers`.
    pub fn keepers_of(&self, id: &str) -> u16 {
        let keepers = self
            .state
            .group_configs(id)
            .and_then(|own| own.get("elastic.keepers"));
        keepers.and_then(|count| count.parse().ok()).unwrap_or(0)
    }

    /// Returns whether a group is enabled with keepers for loud keys.
    pub fn has_keepers(&self, id: &str) -> bool {
        self.keepers_of(id) > 0 && self.order_of(id) == crate::elastic::RecordOrder::Key
    }

    /// Returns the known topics that a group of either kind subscribes to, is assigned, or has own positions in.
    pub fn topics_read_by(&self, id: &str) -> BTreeSet<String> {
        let group = self.groups.model().view(id);
        let names = group
            .members()
            .flat_map(|state| &state.member.topics)
            .map(String::as_str);
        let named = names
            .chain(
                self.shares
                    .groups()
                    .get(id)
                    .into_iter()
                    .flat_map(|_| self.share_topics(id)),
            )
            .filter_map(|name| self.topic_by_name(name));
        let skipped = group
            .state
            .into_iter()
            .flat_map(|state| state.skipped.keys().map(|key| key.0));
        let assigned = group.members().flat_map(|state| state.target.keys().copied());
        let by_id = assigned
            .chain(skipped)
            .chain(group.split_topics())
            .filter_map(|id| self.topic_by_id(id));
        let all = BTreeSet::from_iter(named.chain(by_id).map(|topic| &topic.name));
        all.into_iter().cloned().collect()
    }

    /// Returns the topics in which a group has slices or is about to, and those that are co-partitioned with them. It must
    /// not move without them.
    pub fn topics_split_by(&self, id: &str) -> BTreeSet<String> {
        self.groups
            .topics_of_splits(id)
            .filter_map(|id| Some(self.topic_by_id(id)?.name.clone()))
            .collect()
    }

    /// Returns the parcel that removes these groups, and the slice ids of these topics.
    pub fn empty_parcel(&self, topics: &BTreeSet<String>, groups: &BTreeSet<String>) -> Parcel {
        Parcel {
            pools: topics
                .iter()
                .filter_map(|name| Some(self.topic_by_name(name)?.id))
                .collect(),
            groups: groups.iter().map(|id| (id.clone(), Values::new())).collect(),
            topics: Vec::new(),
            consumer_groups: Model::default().encode(),
            share_groups: self.shares.encode_some(&BTreeSet::new()),
        }
    }

    /// Copies these groups, and the slice ids of these topics.
    pub fn parcel(&self, topics: &BTreeSet<String>, groups: &BTreeSet<String>) -> Parcel {
        let pools = self.empty_parcel(topics, groups).pools;
        let mut referred = pools.clone();
        for id in groups {
            referred.extend(
                self.topics_read_by(id)
                    .iter()
                    .filter_map(|name| Some(self.topic_by_name(name)?.id)),
            );
            referred.extend(
                self.groups
                    .groups()
                    .get(id)
                    .into_iter()
                    .flat_map(|group| group.cursors.keys().map(|key| key.0)),
            );
        }
        let referred = referred.into_iter().filter_map(|id| self.topic_by_id(id));
        let with_configs = |id: &String| {
            (
                id.clone(),
                self.state.group_configs(id).cloned().unwrap_or_default(),
            )
        };
        Parcel {
            topics: Vec::from_iter(referred.map(|topic| ParcelTopic {
                name: topic.name.clone(),
                id: topic.id,
                partitions: topic.logs.len(),
                configs: topic.configs.clone(),
            })),
            groups: groups.iter().map(with_configs).collect(),
            consumer_groups: self.groups.model().part(&pools, groups).encode(),
            share_groups: self.shares.encode_some(groups),
            pools,
        }
    }

    pub(super) fn apply_parcel(&mut self, parcel: &Parcel) {
        let Ok((model, shares)) = parcel.open() else {
            return;
        };
        let ids = BTreeSet::from_iter(parcel.groups.keys().cloned());
        self.groups.replace(&parcel.pools, &ids, model);
        self.shares.replace(&ids, shares);
        for (id, configs) in &parcel.groups {
            if self.changed_order(id, configs).is_some() {
                self.shares.order_changed(id);
            }
        }
        for deleted in parcel
            .topics
            .iter()
            .filter(|topic| self.state.topic_by_id(topic.id).is_none())
        {
            self.shares.topic_deleted(deleted.id);
        }
    }
}
