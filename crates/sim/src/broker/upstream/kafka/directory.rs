//! Reads the directory, by `docs/format/shards-topic.md` and without the directory's code.
//!
//! A shard is named by its *journal*: its partition of the shards topic. Before there is a directory, journal 0 has
//! everything. That is the first partition of the state topic.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use anabranch_core::codec::{CodecError, Decoder};
use anabranch_core::node::{Parcel, SharedSettings};
use anabranch_upstream::directory::Item;
use bytes::Buf;

/// The journal of the directory's shard 0.
pub(crate) const FIRST_JOURNAL: u16 = 2;

const SNAPSHOT: u8 = 1;
const LAST: u8 = 2;
const CLOSING: u8 = 2;

type Read<T> = Result<T, CodecError>;

#[derive(Clone, Copy, Debug)]
pub(crate) struct ShardEntry {
    /// The offset of its owner's claim; -1 before the first.
    pub(crate) claim: i64,
    pub(crate) is_closing: bool,
}

/// State on its way to a journal.
#[derive(Debug)]
pub(crate) struct Transfer {
    pub(crate) to: u16,
    pub(crate) topics: BTreeSet<String>,
    pub(crate) groups: BTreeSet<String>,
    pub(crate) grace_ms: u64,
    pub(crate) parcel: Parcel,
}

impl Transfer {
    pub(crate) fn items(&self) -> impl Iterator<Item = Item<'_>> {
        let topics = self.topics.iter().map(|name| Item::Topic(name));
        topics.chain(self.groups.iter().map(|id| Item::Group(id)))
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Table {
    /// The number of writes that have counted.
    pub(crate) version: u64,
    pub(crate) shards: BTreeMap<u16, ShardEntry>,
    topics: BTreeMap<String, u16>,
    groups: BTreeMap<String, u16>,
    pub(crate) transfers: BTreeMap<(u64, u64), Arc<Transfer>>,
    pub(crate) settings: SharedSettings,
}

impl Table {
    /// Returns the table that a record leads to; `None` if the record is void.
    pub(super) fn after(&self, record: &[u8]) -> Option<Self> {
        let mut rest = record.strip_prefix(b"anbd")?;
        assert!(matches!(rest.get_u8(), 1 | 11), "a node writes format 1 or 11");
        let flags = rest.get_u8();
        if rest.get_u64() != self.version {
            return None;
        }
        // The writer's node id, and the checksum.
        rest.advance(8);
        assert!(
            rest.get_u64() == 0 && flags & LAST != 0,
            "a write fits into a record"
        );
        let mut next = if flags & SNAPSHOT == 0 {
            self.clone()
        } else {
            Self::default()
        };
        next.version = self.version + 1;
        let changes = Decoder::new(rest).list(|d| next.apply(d));
        changes.expect("a node writes valid changes");
        Some(next)
    }

    fn apply(&mut self, d: &mut Decoder<'_>) -> Read<()> {
        match d.u8()? {
            1 => set(&mut self.shards, journal(d)?, d.opt(shard_entry)?),
            2 => set(&mut self.topics, d.string()?, d.opt(topic_entry)?),
            3 => set(&mut self.groups, d.string()?, d.opt(group_entry)?),
            4 => set(&mut self.transfers, (d.uvar()?, d.uvar()?), d.opt(transfer)?),
            5 => set(&mut self.settings, section(d)?, d.opt(section)?),
            6 => assert_eq!(d.uvar()?, 11, "a new deployment is at data format 11"),
            _ => return Err(d.invalid("the byte before is no kind of change")),
        }
        Ok(())
    }

    /// Iterates over the topics and groups that have a shard.
    pub(crate) fn items(&self) -> impl Iterator<Item = Item<'_>> {
        let topics = self.topics.keys().map(|name| Item::Topic(name));
        topics.chain(self.groups.keys().map(|id| Item::Group(id)))
    }

    /// Returns the journal that has an item, or that the item is on its way to.
    pub(crate) fn journal_of(&self, item: Item<'_>) -> Option<u16> {
        match item {
            _ if self.version == 0 => Some(0),
            Item::Topic(name) => self.topics.get(name).copied(),
            Item::Group(id) => self.groups.get(id).copied(),
        }
    }

    /// Returns the journal that has the state of an item; `None` if a transfer has it, or it has none.
    pub(crate) fn home_of(&self, item: Item<'_>) -> Option<u16> {
        let mut in_transit = self.transfers.values().flat_map(|transfer| transfer.items());
        self.journal_of(item)
            .filter(|_| !in_transit.any(|other| other == item))
    }
}

fn set<K: Ord, V>(map: &mut BTreeMap<K, V>, key: K, value: Option<V>) {
    match value {
        Some(value) => map.insert(key, value),
        None => map.remove(&key),
    };
}

fn journal(d: &mut Decoder<'_>) -> Read<u16> {
    Ok(FIRST_JOURNAL + d.uvar()? as u16)
}

fn names(d: &mut Decoder<'_>) -> Read<BTreeSet<String>> {
    Ok(d.list(Decoder::string)?.into_iter().collect())
}

fn section(d: &mut Decoder<'_>) -> Read<Vec<u8>> {
    d.bytes().map(<[u8]>::to_vec)
}

fn shard_entry(d: &mut Decoder<'_>) -> Read<ShardEntry> {
    let _node = d.ivar()?;
    Ok(ShardEntry {
        claim: d.ivar()?,
        is_closing: d.u8()? == CLOSING,
    })
}

fn topic_entry(d: &mut Decoder<'_>) -> Read<u16> {
    let journal = journal(d)?;
    let _class = d.u8()?;
    Ok(journal)
}

fn group_entry(d: &mut Decoder<'_>) -> Read<u16> {
    let journal = journal(d)?;
    let _topics = names(d)?;
    let _is_tied = d.bool()?;
    Ok(journal)
}

fn transfer(d: &mut Decoder<'_>) -> Read<Arc<Transfer>> {
    Ok(Arc::new(Transfer {
        to: journal(d)?,
        topics: names(d)?,
        groups: names(d)?,
        grace_ms: d.uvar()?,
        parcel: Parcel::get(d)?,
    }))
}
