//! The changes of share groups, and their bytes in the journal and in snapshots (`docs/format/share-groups.md`).

use super::partition::Partition;
use super::{Member, PartitionKey, Progress, ShareGroups};
use crate::codec::{CodecError, Decoder, Encoder};
use crate::ids::TopicId;

/// One change of one share group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareChange {
    pub(super) group: String,
    pub(super) kind: Kind,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// The group exists, with at least this epoch.
    Exists(i32),
    Deleted,
    Member(String, Box<Member>),
    MemberLeft(String),
    /// Replaces the state of a partition.
    Position(PartitionKey, Progress),
    /// Adds to the state of a partition.
    Records(PartitionKey, Progress),
    TopicRemoved(TopicId),
    LeaderEpoch(PartitionKey, i32),
}

impl ShareChange {
    pub(crate) fn put(&self, e: &mut Encoder) {
        e.str(&self.group);
        self.kind.put(e);
    }

    pub(crate) fn get(d: &mut Decoder<'_>) -> Result<Self, CodecError> {
        Ok(Self {
            group: d.string()?,
            kind: Kind::get(d)?,
        })
    }
}

fn put_member(e: &mut Encoder, id: &str, member: &Member) {
    e.u8(3);
    e.str(id);
    e.ivar(i64::from(member.epoch));
    e.ivar(i64::from(member.previous_epoch));
    e.str(&member.client_id);
    e.str(&member.host);
    e.opt(member.rack.as_deref(), Encoder::str);
    e.list(&member.topics, |e, name| e.str(name));
    e.list(&member.assigned, |e, topic| put_key(e, *topic));
}

fn get_member(d: &mut Decoder<'_>) -> Result<Member, CodecError> {
    Ok(Member {
        epoch: d.ivar32()?,
        previous_epoch: d.ivar32()?,
        client_id: d.string()?,
        host: d.string()?,
        rack: d.opt(Decoder::string)?,
        topics: d.list(Decoder::string)?,
        assigned: d.list(get_key)?,
    })
}

fn put_key(e: &mut Encoder, key: PartitionKey) {
    e.id(&key.0.0);
    e.ivar(i64::from(key.1));
}

fn get_key(d: &mut Decoder<'_>) -> Result<PartitionKey, CodecError> {
    Ok((TopicId(d.id()?), d.ivar32()?))
}

fn put_position(e: &mut Encoder, key: PartitionKey, progress: &Progress) {
    e.u8(if progress.has_keys() { 9 } else { 5 });
    put_key(e, key);
    progress.put(e);
}

impl Kind {
    fn put(&self, e: &mut Encoder) {
        match self {
            Self::Exists(epoch) => {
                e.u8(1);
                e.ivar(i64::from(*epoch));
            }
            Self::Deleted => e.u8(2),
            Self::Member(id, member) => put_member(e, id, member),
            Self::MemberLeft(id) => {
                e.u8(4);
                e.str(id);
            }
            Self::Position(key, progress) => put_position(e, *key, progress),
            Self::Records(key, delta) => {
                e.u8(if delta.has_keys() { 10 } else { 6 });
                put_key(e, *key);
                delta.put(e);
            }
            Self::LeaderEpoch(key, epoch) => {
                e.u8(8);
                put_key(e, *key);
                e.ivar(i64::from(*epoch));
            }
            Self::TopicRemoved(topic) => {
                e.u8(7);
                e.id(&topic.0);
            }
        }
    }

    fn get(d: &mut Decoder<'_>) -> Result<Self, CodecError> {
        let at = d.position();
        Ok(match d.u8()? {
            1 => Self::Exists(d.ivar32()?),
            2 => Self::Deleted,
            3 => Self::Member(d.string()?, Box::new(get_member(d)?)),
            4 => Self::MemberLeft(d.string()?),
            tag @ (5 | 9) => Self::Position(get_key(d)?, Progress::get(d, tag == 9)?),
            tag @ (6 | 10) => Self::Records(get_key(d)?, Progress::get(d, tag == 10)?),
            7 => Self::TopicRemoved(TopicId(d.id()?)),
            8 => Self::LeaderEpoch(get_key(d)?, d.ivar32()?),
            tag => {
                return Err(CodecError::UnknownTag {
                    at,
                    tag: u64::from(tag),
                    what: "share group change",
                });
            }
        })
    }
}

impl ShareGroups {
    /// Changes the durable state. A change of a group or partition that does not exist has no effect.
    pub(crate) fn apply(&mut self, ShareChange { group: id, kind }: &ShareChange) {
        if let Kind::Exists(_) = kind {
            self.groups.entry(id.clone()).or_default();
        }
        let Some(group) = self.groups.get_mut(id) else {
            return;
        };
        match kind {
            Kind::Exists(epoch) => group.epoch = group.epoch.max(*epoch),
            Kind::Deleted => {
                self.remove_partitions(id, |_| true);
                self.groups.remove(id);
            }
            Kind::Member(id, member) => {
                group.epoch = group.epoch.max(member.epoch);
                group.members.insert(id.clone(), (**member).clone());
            }
            Kind::MemberLeft(id) => {
                group.epoch = group.epoch.saturating_add(1);
                group.members.remove(id);
                group.expiries.remove(id);
            }
            Kind::Position(key, progress) => {
                if let Some(replaced) = group.partitions.insert(*key, Partition::new(progress.clone())) {
                    self.usage -= replaced.usage();
                    self.generation += 1;
                }
            }
            Kind::Records(key, delta) => {
                if let Some(partition) = group.partitions.get_mut(key) {
                    partition.progress.apply(delta);
                }
            }
            Kind::LeaderEpoch(key, epoch) => {
                if let Some(partition) = group.partitions.get_mut(key) {
                    partition.leader_epoch.epoch = *epoch;
                }
            }
            Kind::TopicRemoved(topic) => self.remove_partitions(id, |other| other == *topic),
        }
    }

    fn remove_partitions(&mut self, id: &str, concerns: impl Fn(TopicId) -> bool) {
        let Some(group) = self.groups.get_mut(id) else {
            return;
        };
        group.partitions.retain(|key, partition| {
            if concerns(key.0) {
                self.usage -= partition.usage();
                self.generation += 1;
            }
            !concerns(key.0)
        });
    }

    /// Applies the deletion of a topic.
    pub(crate) fn topic_deleted(&mut self, topic: TopicId) {
        for id in Vec::from_iter(self.groups.keys().cloned()) {
            self.remove_partitions(&id, |other| other == topic);
        }
    }

    /// Applies a change of the order or the ordering key. Slots then mean other records, so only the start offsets stay.
    pub(crate) fn order_changed(&mut self, id: &str) {
        self.generation += 1;
        for partition in self
            .groups
            .get_mut(id)
            .into_iter()
            .flat_map(|group| group.partitions.values_mut())
        {
            self.usage -= partition.usage();
            *partition = Partition {
                leader_epoch: partition.leader_epoch,
                ..Partition::new(Progress::at(partition.progress.start))
            };
        }
    }

    /// Writes each group as the changes that create it.
    pub(crate) fn put(&self, e: &mut Encoder) {
        self.put_some(e, |_| true);
    }

    pub(super) fn put_some(&self, e: &mut Encoder, concerns: impl Fn(&str) -> bool) {
        let groups = Vec::from_iter(self.groups.iter().filter(|(id, _)| concerns(id)));
        e.list(groups, |e, (id, group)| {
            e.str(id);
            e.len(1 + group.members.len() + 2 * group.partitions.len());
            Kind::Exists(group.epoch).put(e);
            for (id, member) in &group.members {
                put_member(e, id, member);
            }
            for (key, partition) in &group.partitions {
                put_position(e, *key, &partition.progress);
                Kind::LeaderEpoch(*key, partition.leader_epoch.epoch).put(e);
            }
        });
    }

    pub(crate) fn get(d: &mut Decoder<'_>) -> Result<Self, CodecError> {
        let mut all = Self::default();
        d.list(|d| {
            let group = d.string()?;
            d.list(|d| {
                Kind::get(d).map(|kind| {
                    all.apply(&ShareChange {
                        group: group.clone(),
                        kind,
                    });
                })
            })
        })?;
        Ok(all)
    }
}
