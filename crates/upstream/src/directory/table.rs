//! The table of a deployment, its changes, and their bytes (`docs/format/shards-topic.md`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use anabranch_core::codec::{CodecError, Decoder, Encoder};
use anabranch_core::data_format::AUTOMATIC;
use anabranch_core::node::{Parcel, SharedSettings, Subjects};

use super::standing::NodeEntry;

/// The names of topics, or the ids of groups.
pub(crate) type Names = BTreeSet<String>;

/// How far a shard is in its life.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    /// Nothing is placed in it: its journal may still have the groups of a former use, or its node takes no work.
    Starting = 0,
    Serving = 1,
    /// Its node is gone, and its standby moves everything out.
    Closing = 2,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ShardEntry {
    pub(crate) node: i32,
    /// The offset of the owner's claim in the journal; -1 before the first. Only that owner moves state in and out.
    pub(crate) term: i64,
    pub(crate) phase: Phase,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TopicEntry {
    pub(crate) shard: u16,
    /// See [`super::load::class_of`].
    pub(crate) class: u8,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct GroupEntry {
    pub(crate) shard: u16,
    pub(crate) topics: Names,
    /// Whether all its topics must be in its shard. Otherwise [`Table::ties`] has those that must.
    pub(crate) is_tied: bool,
}

/// Topics and groups that move together.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Bundle {
    pub(crate) topics: Names,
    pub(crate) groups: Names,
}

impl Bundle {
    pub(crate) fn is_empty(&self) -> bool {
        self.topics.is_empty() && self.groups.is_empty()
    }

    pub(crate) fn add(&mut self, other: &Self) {
        self.topics.extend(other.topics.iter().cloned());
        self.groups.extend(other.groups.iter().cloned());
    }

    pub(crate) fn contains(&self, item: Item<'_>) -> bool {
        match item {
            Item::Topic(name) => self.topics.contains(name),
            Item::Group(id) => self.groups.contains(id),
        }
    }

    pub(crate) fn items(&self) -> impl Iterator<Item = Item<'_>> {
        let topics = self.topics.iter().map(|name| Item::Topic(name));
        topics.chain(self.groups.iter().map(|id| Item::Group(id)))
    }

    pub(crate) fn retain(&mut self, keeps: impl Fn(Item<'_>) -> bool) {
        self.topics.retain(|name| keeps(Item::Topic(name)));
        self.groups.retain(|id| keeps(Item::Group(id)));
    }
}

/// Something that is placed in a shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Item<'a> {
    /// The topic of this name.
    Topic(&'a str),
    /// The group of this id, of any type.
    Group(&'a str),
}

/// State that has left one journal and is not known to be in the next. No shard serves it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Transfer {
    pub(crate) to: u16,
    pub(crate) bundle: Bundle,
    /// Added to the first sessions of the members, whose clients may hang at a frozen node.
    pub(crate) grace_ms: u64,
    pub(crate) parcel: Arc<Parcel>,
}

/// The version of the table that a transfer was decided on, and the shard that it was first sent to.
pub(crate) type TransferId = (u64, u16);

/// Sets or removes one entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    Shard(u16, Option<ShardEntry>),
    Topic(String, Option<TopicEntry>),
    Group(String, Option<GroupEntry>),
    Transfer(TransferId, Option<Transfer>),
    Setting(Vec<u8>, Option<Vec<u8>>),
    Node(i32, Option<Box<NodeEntry>>),
    Ties(String, Option<Names>),
    Finalized(u32),
    /// Changes no entry. It lists the subjects that the request of this write has asked for.
    Requested(Subjects),
}

/// Which node has which shard, which shard has which topics and groups, and the settings of all.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Table {
    /// The number of writes that have counted.
    pub(crate) version: u64,
    pub(crate) shards: BTreeMap<u16, ShardEntry>,
    pub(crate) topics: BTreeMap<String, TopicEntry>,
    pub(crate) groups: BTreeMap<String, GroupEntry>,
    pub(crate) transfers: BTreeMap<TransferId, Transfer>,
    pub(crate) settings: Arc<SharedSettings>,
    pub(crate) nodes: BTreeMap<i32, NodeEntry>,
    /// The topics that must be in the shard of a group.
    pub(crate) ties: BTreeMap<String, Names>,
    /// The data format, unless it is one that comes by itself.
    pub(crate) finalized: Option<u32>,
}

pub(crate) fn set<K: Ord, V>(map: &mut BTreeMap<K, V>, key: K, value: Option<V>) {
    match value {
        Some(value) => map.insert(key, value),
        None => map.remove(&key),
    };
}

impl Table {
    pub(crate) fn apply(&mut self, change: Change) {
        match change {
            Change::Shard(key, value) => set(&mut self.shards, key, value),
            Change::Topic(key, value) => set(&mut self.topics, key, value),
            Change::Group(key, value) => set(&mut self.groups, key, value),
            Change::Transfer(key, value) => set(&mut self.transfers, key, value),
            Change::Setting(key, value) => set(Arc::make_mut(&mut self.settings), key, value),
            Change::Node(key, value) => set(&mut self.nodes, key, value.map(|entry| *entry)),
            Change::Ties(key, value) => set(&mut self.ties, key, value),
            Change::Finalized(format) => self.finalized = Some(format),
            Change::Requested(_) => {}
        }
    }

    /// Returns the changes that build the table from nothing.
    pub(super) fn into_changes(self) -> Vec<Change> {
        let mut all = Vec::from_iter(
            self.shards
                .into_iter()
                .map(|(key, one)| Change::Shard(key, Some(one))),
        );
        all.extend(
            self.topics
                .into_iter()
                .map(|(key, one)| Change::Topic(key, Some(one))),
        );
        all.extend(
            self.groups
                .into_iter()
                .map(|(key, one)| Change::Group(key, Some(one))),
        );
        all.extend(
            self.transfers
                .into_iter()
                .map(|(key, one)| Change::Transfer(key, Some(one))),
        );
        all.extend(
            self.settings
                .iter()
                .map(|(key, one)| Change::Setting(key.clone(), Some(one.clone()))),
        );
        all.extend(
            self.nodes
                .into_iter()
                .map(|(key, one)| Change::Node(key, Some(Box::new(one)))),
        );
        all.extend(
            self.ties
                .into_iter()
                .map(|(key, one)| Change::Ties(key, Some(one))),
        );
        all.extend(self.finalized.map(Change::Finalized));
        all
    }

    pub(crate) fn data_format(&self) -> u32 {
        self.finalized.unwrap_or(AUTOMATIC)
    }

    /// Returns the change that raises the data format to `format`, if it is lower.
    pub(crate) fn finalize(&self, format: u32) -> Option<Change> {
        (self.data_format() < format).then_some(Change::Finalized(format))
    }

    /// Returns the topics that must be in a group's shard; `None` if there are none.
    pub(crate) fn tied_topics(&self, group: &str) -> Option<&Names> {
        let entry = self.groups.get(group)?;
        let tied = if entry.is_tied {
            &entry.topics
        } else {
            self.ties.get(group)?
        };
        Some(tied).filter(|tied| !tied.is_empty())
    }

    /// Returns whether a shard has no topic and no group, and none is on its way there.
    pub(crate) fn is_empty(&self, shard: u16) -> bool {
        self.topics.values().all(|one| one.shard != shard)
            && self.groups.values().all(|one| one.shard != shard)
            && self.transfers.values().all(|one| one.to != shard)
    }

    /// Returns the shard that has an item, or that it is on its way to.
    pub(crate) fn shard_of(&self, item: Item<'_>) -> Option<u16> {
        match item {
            Item::Topic(name) => Some(self.topics.get(name)?.shard),
            Item::Group(id) => Some(self.groups.get(id)?.shard),
        }
    }

    pub(crate) fn is_in_transit(&self, item: Item<'_>) -> bool {
        self.transfers
            .values()
            .any(|transfer| transfer.bundle.contains(item))
    }

    /// Returns whether the state of an item is that in a shard's journal.
    pub(crate) fn resides(&self, item: Item<'_>, shard: u16) -> bool {
        self.shard_of(item) == Some(shard) && !self.is_in_transit(item)
    }

    /// Returns a node's shard, unless that is closing.
    pub(crate) fn shard_at(&self, node: i32) -> Option<u16> {
        let mut all = self.shards.iter();
        all.find(|(_, one)| one.node == node && one.phase != Phase::Closing)
            .map(|(shard, _)| *shard)
    }

    /// Returns whether the owner of this term may still move a shard's state.
    pub(crate) fn is_owned(&self, shard: u16, term: i64) -> bool {
        self.shards
            .get(&shard)
            .is_some_and(|one| one.term == term && one.phase != Phase::Closing)
    }

    /// Returns the changes that send a transfer on its way, or redirect it.
    pub(crate) fn send(&self, id: TransferId, transfer: Transfer) -> Vec<Change> {
        let (shard, bundle) = (transfer.to, &transfer.bundle);
        let topics = bundle.topics.iter().map(|name| {
            let class = self.topics.get(name).map_or(0, |entry| entry.class);
            Change::Topic(name.clone(), Some(TopicEntry { shard, class }))
        });
        let groups = bundle.groups.iter().map(|id| {
            let (topics, is_tied) = self
                .groups
                .get(id)
                .map(|entry| (entry.topics.clone(), entry.is_tied))
                .unwrap_or_default();
            Change::Group(
                id.clone(),
                Some(GroupEntry {
                    shard,
                    topics,
                    is_tied,
                }),
            )
        });
        let mut changes = Vec::from_iter(topics.chain(groups));
        changes.push(Change::Transfer(id, Some(transfer)));
        changes
    }
}

type Read<T> = Result<T, CodecError>;

/// These entries are stored as settings of further kinds, which a node of 0.3.0 keeps and ignores.
const NODE_KEY: u8 = 64;
const TIES_KEY: u8 = 65;

/// Subjects are stored as the removal of a setting that never exists, which means nothing to a node of 0.9.0.
const SUBJECTS_KEY: u8 = 66;

/// Returns the key of a setting.
pub(crate) fn setting_key(kind: u8, resource: &[u8], name: &str) -> Vec<u8> {
    let mut e = Encoder::new();
    e.u8(kind);
    e.bytes(resource);
    e.str(name);
    e.into_bytes()
}

fn as_setting(kind: u8, resource: &[u8], value: Option<&impl serde::Serialize>) -> Change {
    let value = value.map(|value| serde_json::to_vec(value).unwrap_or_default());
    Change::Setting(setting_key(kind, resource, ""), value)
}

/// Returns the change that a setting stands for; `None` if it is a setting, or cannot be read.
fn from_setting(key: &[u8], value: Option<&[u8]>) -> Option<Change> {
    fn parse<T: serde::de::DeserializeOwned>(value: Option<&[u8]>) -> serde_json::Result<Option<T>> {
        value.map(serde_json::from_slice).transpose()
    }
    let mut d = Decoder::new(key);
    match (d.u8().ok()?, d.bytes().ok()?) {
        (NODE_KEY, id) => Some(Change::Node(
            i32::from_be_bytes(id.try_into().ok()?),
            parse(value).ok()?,
        )),
        (TIES_KEY, id) => Some(Change::Ties(
            String::from_utf8(id.to_vec()).ok()?,
            parse(value).ok()?,
        )),
        (SUBJECTS_KEY, list) => {
            let subjects = Decoder::new(list).list(|d| d.bytes().map(<[u8]>::to_vec));
            Some(Change::Requested(subjects.ok()?.into_iter().collect()))
        }
        _ => None,
    }
}

fn get_shard(d: &mut Decoder<'_>) -> Read<u16> {
    let found = u16::try_from(d.uvar()?)
        .ok()
        .filter(|shard| *shard < super::SHARDS_MAX);
    found.ok_or_else(|| d.invalid("the number before is no shard"))
}

fn get_names(d: &mut Decoder<'_>) -> Read<Names> {
    Ok(d.list(Decoder::string)?.into_iter().collect())
}

impl Change {
    pub(super) fn put(&self, e: &mut Encoder) {
        let put_names = |e: &mut Encoder, names: &Names| e.list(names, |e, name| e.str(name));
        match self {
            Self::Shard(shard, entry) => {
                e.u8(1);
                e.uvar((*shard).into());
                e.opt(*entry, |e, entry| {
                    e.ivar(entry.node.into());
                    e.ivar(entry.term);
                    e.u8(entry.phase as u8);
                });
            }
            Self::Topic(name, entry) => {
                e.u8(2);
                e.str(name);
                e.opt(*entry, |e, entry| {
                    e.uvar(entry.shard.into());
                    e.u8(entry.class);
                });
            }
            Self::Group(id, entry) => {
                e.u8(3);
                e.str(id);
                e.opt(entry.as_ref(), |e, entry| {
                    e.uvar(entry.shard.into());
                    put_names(e, &entry.topics);
                    e.bool(entry.is_tied);
                });
            }
            Self::Transfer(id, transfer) => {
                e.u8(4);
                e.uvar(id.0);
                e.uvar(id.1.into());
                e.opt(transfer.as_ref(), |e, transfer| {
                    e.uvar(transfer.to.into());
                    put_names(e, &transfer.bundle.topics);
                    put_names(e, &transfer.bundle.groups);
                    e.uvar(transfer.grace_ms);
                    transfer.parcel.put(e);
                });
            }
            Self::Setting(key, value) => {
                e.u8(5);
                e.bytes(key);
                e.opt(value.as_deref(), Encoder::bytes);
            }
            Self::Node(id, entry) => as_setting(NODE_KEY, &id.to_be_bytes(), entry.as_ref()).put(e),
            Self::Ties(id, topics) => as_setting(TIES_KEY, id.as_bytes(), topics.as_ref()).put(e),
            Self::Requested(subjects) => {
                let mut list = Encoder::new();
                list.list(subjects, |e, subject| e.bytes(subject));
                Self::Setting(setting_key(SUBJECTS_KEY, &list.into_bytes(), ""), None).put(e);
            }
            Self::Finalized(format) => {
                e.u8(6);
                e.uvar((*format).into());
            }
        }
    }

    pub(super) fn get(d: &mut Decoder<'_>) -> Read<Self> {
        let shard = |d: &mut Decoder<'_>| {
            let (node, term) = (d.ivar32()?, d.ivar()?);
            let phase = [Phase::Starting, Phase::Serving, Phase::Closing]
                .get(usize::from(d.u8()?))
                .copied();
            Read::Ok(ShardEntry {
                node,
                term,
                phase: phase.ok_or_else(|| d.invalid("the byte before is no phase"))?,
            })
        };
        let topic = |d: &mut Decoder<'_>| {
            Read::Ok(TopicEntry {
                shard: get_shard(d)?,
                class: d.u8()?,
            })
        };
        let group = |d: &mut Decoder<'_>| {
            Read::Ok(GroupEntry {
                shard: get_shard(d)?,
                topics: get_names(d)?,
                is_tied: d.bool()?,
            })
        };
        let transfer = |d: &mut Decoder<'_>| {
            Read::Ok(Transfer {
                to: get_shard(d)?,
                bundle: Bundle {
                    topics: get_names(d)?,
                    groups: get_names(d)?,
                },
                grace_ms: d.uvar()?,
                parcel: Arc::new(Parcel::get(d)?),
            })
        };
        Ok(match d.u8()? {
            1 => Self::Shard(get_shard(d)?, d.opt(shard)?),
            2 => Self::Topic(d.string()?, d.opt(topic)?),
            3 => Self::Group(d.string()?, d.opt(group)?),
            4 => Self::Transfer((d.uvar()?, get_shard(d)?), d.opt(transfer)?),
            5 => {
                let (key, value) = (d.bytes()?.to_vec(), d.opt(|d| d.bytes().map(<[u8]>::to_vec))?);
                from_setting(&key, value.as_deref()).unwrap_or(Self::Setting(key, value))
            }
            6 => Self::Finalized(d.uvar32()?),
            _ => return Err(d.invalid("the byte before is no kind of change")),
        })
    }
}
