//! The bytes of [`GroupChange`] and of a snapshot of all groups, in the building blocks of [`crate::codec`].
//!
//! A change is its format version (`uvar`), a tag (`u8`), and the fields in the order of their declaration. A
//! snapshot is its format version, the number of changes and each change as a section. Maps and sets are lists in
//! ascending order.

use std::collections::{BTreeMap, BTreeSet};

use super::client::ClientFacts;
use super::generation_codec::{get_generation, put_generation};
use crate::codec::{CodecError, Decoder, Encoder};
use crate::cursor::{Cursor, CursorChange, SliceIds, SliceIdsChange, get_plain, put_plain};
use crate::elastic::{Decision, Refusal, Settled};
use crate::group::history::HistoryChange;
use crate::group::model::change::GroupChange;
use crate::group::state::{
    ClassicMember, Current, Held, Member, Partitions, PendingOffset, Progress, Sharers, Sharing, StartsChange,
};
use crate::ids::TopicId;

/// Format version of changes.
const VERSION: u64 = 1;

/// Format version of snapshots; the first has no number of the next decision.
pub(super) const SNAPSHOT_VERSION: u64 = 2;

pub(super) type Read<T> = Result<T, CodecError>;

impl GroupChange {
    /// The change as bytes.
    pub fn encode(&self) -> Vec<u8> {
        let mut e = Encoder::new();
        self.put(&mut e);
        e.into_bytes()
    }

    /// Reads a change back. Every byte is checked: the bytes may come from a damaged file.
    pub fn decode(bytes: &[u8]) -> Result<Self, CodecError> {
        let mut d = Decoder::new(bytes);
        let change = Self::get(&mut d)?;
        d.finish()?;
        Ok(change)
    }

    /// Writes the change behind other values.
    pub fn put(&self, e: &mut Encoder) {
        e.uvar(VERSION);
        match self {
            Self::Consumer {
                group,
                epoch,
                modern,
                topics_hash,
                empty_since_ms,
            } => {
                start(e, 1, group);
                e.ivar(i64::from(*epoch));
                e.bool(*modern);
                e.uvar(*topics_hash);
                e.opt(*empty_since_ms, Encoder::ivar);
            }
            Self::Member { group, member } => {
                start(e, 2, group);
                put_member(e, member);
            }
            Self::Target {
                group,
                member_id,
                partitions,
            } => {
                start(e, 3, group);
                e.str(member_id);
                put_partitions(e, partitions);
            }
            Self::Current {
                group,
                member_id,
                current,
            } => {
                start(e, 4, group);
                e.str(member_id);
                put_current(e, current);
            }
            Self::MemberGone { group, member_id } => {
                start(e, 5, group);
                e.str(member_id);
            }
            Self::Generation {
                group,
                generation,
                empty_since_ms,
            } => {
                start(e, 6, group);
                put_generation(e, generation);
                e.opt(*empty_since_ms, Encoder::ivar);
            }
            Self::Cursors { group, cursors } => {
                start(e, 7, group);
                e.list(cursors, |e, (topic, partition, cursor)| {
                    e.id(&topic.0);
                    e.ivar(i64::from(*partition));
                    cursor.put(e);
                });
            }
            Self::CursorsGone { group, partitions } => {
                start(e, 8, group);
                e.list(partitions, |e, (topic, partition)| {
                    e.id(&topic.0);
                    e.ivar(i64::from(*partition));
                });
            }
            Self::Gone { group } => start(e, 9, group),
            Self::Shared {
                group,
                topic,
                partition,
                sharers,
            } => {
                start(e, 10, group);
                e.id(&topic.0);
                e.ivar(i64::from(*partition));
                put_sharers(e, sharers);
            }
            Self::CursorEdits {
                group,
                topic,
                partition,
                changes,
            } => {
                start(e, 11, group);
                e.id(&topic.0);
                e.ivar(i64::from(*partition));
                e.list(changes, |e, change| change.put(e));
            }
            Self::SliceIds {
                group,
                topic,
                partition,
                changes,
            } => {
                start(e, 12, group);
                e.id(&topic.0);
                e.ivar(i64::from(*partition));
                e.list(changes, |e, change| change.put(e));
            }
            Self::Decided { group, decision } => {
                start(e, 13, group);
                e.bytes(&decision.encode());
            }
            Self::Refused { group, refusal } => {
                start(e, 14, group);
                e.bytes(&refusal.encode());
            }
            Self::Settled {
                group,
                number,
                settled,
            } => {
                start(e, 15, group);
                e.uvar(*number);
                settled.put(e);
            }
            Self::Paused { group, paused } => {
                start(e, 16, group);
                e.bool(*paused);
            }
            Self::NeverSplit { group, reason } => {
                start(e, 17, group);
                e.opt(reason.as_deref(), Encoder::str);
            }
            Self::Led { group, generation } => {
                start(e, 18, group);
                e.opt(generation.as_ref(), put_generation);
            }
            Self::TransactionalSlices { group, is_set } => {
                start(e, 33, group);
                e.bool(*is_set);
            }
            Self::Skipped { group, key, offsets } => {
                start(e, 40, group);
                e.id(&key.0.0);
                e.ivar(i64::from(key.1));
                e.list(offsets, |e, offset| e.ivar(*offset));
            }
            Self::Starts { group, change } => {
                start(e, 41, group);
                change.put(e);
            }
            Self::History { group, change } => {
                start(e, 42, group);
                change.put(e);
            }
            Self::Pending { group, partitions } => {
                start(e, 32, group);
                e.list(partitions, |e, ((topic, partition), list)| {
                    e.id(&topic.0);
                    e.ivar(i64::from(*partition));
                    e.list(list, |e, one| {
                        e.ivar(one.producer_id);
                        put_plain(e, &one.offset);
                    });
                });
            }
        }
    }

    /// Reads a change that other values may follow.
    pub fn get(d: &mut Decoder<'_>) -> Result<Self, CodecError> {
        get_version(d, "a group change", VERSION)?;
        let at = d.position();
        let tag = d.u8()?;
        let group = d.string()?;
        Ok(match tag {
            1 => Self::Consumer {
                group,
                epoch: d.ivar32()?,
                modern: d.bool()?,
                topics_hash: d.uvar()?,
                empty_since_ms: d.opt(Decoder::ivar)?,
            },
            2 => Self::Member {
                group,
                member: get_member(d)?,
            },
            3 => Self::Target {
                group,
                member_id: d.string()?,
                partitions: get_partitions(d)?,
            },
            4 => Self::Current {
                group,
                member_id: d.string()?,
                current: get_current(d)?,
            },
            5 => Self::MemberGone {
                group,
                member_id: d.string()?,
            },
            6 => Self::Generation {
                group,
                generation: get_generation(d)?,
                empty_since_ms: d.opt(Decoder::ivar)?,
            },
            7 => Self::Cursors {
                group,
                cursors: d.list(|d| Ok::<_, CodecError>((TopicId(d.id()?), d.ivar32()?, Cursor::get(d)?)))?,
            },
            8 => Self::CursorsGone {
                group,
                partitions: d.list(|d| Ok::<_, CodecError>((TopicId(d.id()?), d.ivar32()?)))?,
            },
            9 => Self::Gone { group },
            10 => Self::Shared {
                group,
                topic: TopicId(d.id()?),
                partition: d.ivar32()?,
                sharers: get_sharers(d)?,
            },
            11 => Self::CursorEdits {
                group,
                topic: TopicId(d.id()?),
                partition: d.ivar32()?,
                changes: d.list(CursorChange::get)?,
            },
            12 => Self::SliceIds {
                group,
                topic: TopicId(d.id()?),
                partition: d.ivar32()?,
                changes: d.list(SliceIdsChange::get)?,
            },
            13 => Self::Decided {
                group,
                decision: Box::new(Decision::decode(d.bytes()?)?),
            },
            14 => Self::Refused {
                group,
                refusal: Box::new(Refusal::decode(d.bytes()?)?),
            },
            15 => Self::Settled {
                group,
                number: d.uvar()?,
                settled: Settled::get(d)?,
            },
            16 => Self::Paused {
                group,
                paused: d.bool()?,
            },
            17 => Self::NeverSplit {
                group,
                reason: d.opt(Decoder::string)?,
            },
            18 => Self::Led {
                group,
                generation: d.opt(get_generation)?,
            },
            33 => Self::TransactionalSlices {
                group,
                is_set: d.bool()?,
            },
            32 => {
                let one = |d: &mut Decoder<'_>| -> Read<_> {
                    let (producer_id, offset) = (d.ivar()?, get_plain(d)?);
                    Ok(PendingOffset { producer_id, offset })
                };
                let partitions =
                    d.list(|d| -> Read<_> { Ok(((TopicId(d.id()?), d.ivar32()?), d.list(one)?)) })?;
                Self::Pending { group, partitions }
            }
            40 => Self::Skipped {
                group,
                key: (TopicId(d.id()?), d.ivar32()?),
                offsets: get_map(d, |d| Ok((d.ivar()?, ())))?.into_keys().collect(),
            },
            41 => Self::Starts {
                group,
                change: StartsChange::get(d)?,
            },
            42 => Self::History {
                group,
                change: HistoryChange::get(d)?,
            },
            tag => {
                return Err(CodecError::UnknownTag {
                    at,
                    tag: u64::from(tag),
                    what: "group change",
                });
            }
        })
    }
}

/// The pools of slice ids, by partition.
pub(crate) type Pools = BTreeMap<(TopicId, i32), SliceIds>;

pub(super) fn get_version(d: &mut Decoder<'_>, what: &'static str, known: u64) -> Read<u64> {
    match d.uvar()? {
        0 => Err(d.invalid("a format version is 0")),
        found if found <= known => Ok(found),
        found => Err(CodecError::Newer { what, found, known }),
    }
}

fn start(e: &mut Encoder, tag: u8, group: &str) {
    e.u8(tag);
    e.str(group);
}

pub(super) fn put_opt_str(e: &mut Encoder, value: Option<&String>) {
    e.opt(value, |e, value| e.str(value));
}

pub(super) fn get_opt_str(d: &mut Decoder<'_>) -> Read<Option<String>> {
    d.opt(Decoder::string)
}

/// A list whose keys must ascend, so that equal maps have equal bytes.
pub(super) fn get_map<K: Ord, V>(
    d: &mut Decoder<'_>,
    get: impl FnMut(&mut Decoder<'_>) -> Read<(K, V)>,
) -> Read<BTreeMap<K, V>> {
    let pairs = d.list(get)?;
    if !pairs.is_sorted_by(|a, b| a.0 < b.0) {
        return Err(d.invalid("the keys of the map before do not ascend"));
    }
    Ok(pairs.into_iter().collect())
}

fn put_partitions(e: &mut Encoder, partitions: &Partitions) {
    e.list(partitions, |e, (topic, partitions)| {
        e.id(&topic.0);
        e.list(partitions, |e, partition| e.ivar(i64::from(*partition)));
    });
}

fn get_partitions(d: &mut Decoder<'_>) -> Read<Partitions> {
    get_map(d, |d| {
        let topic = TopicId(d.id()?);
        let set: BTreeSet<i32> = get_map(d, |d| Ok((d.ivar32()?, ())))?.into_keys().collect();
        Ok((topic, set))
    })
}

fn put_held(e: &mut Encoder, held: &Held) {
    e.list(held, |e, (topic, partitions)| {
        e.id(&topic.0);
        e.list(partitions, |e, (partition, epoch)| {
            e.ivar(i64::from(*partition));
            e.ivar(i64::from(*epoch));
        });
    });
}

fn get_held(d: &mut Decoder<'_>) -> Read<Held> {
    get_map(d, |d| {
        let topic = TopicId(d.id()?);
        Ok((topic, get_map(d, |d| Ok((d.ivar32()?, d.ivar32()?)))?))
    })
}

fn put_member(e: &mut Encoder, member: &Member) {
    e.str(&member.member_id);
    put_opt_str(e, member.instance_id.as_ref());
    put_opt_str(e, member.rack_id.as_ref());
    e.str(&member.client_id);
    e.str(&member.client_host);
    member.client.put(e);
    e.ivar(i64::from(member.rebalance_timeout_ms));
    e.list(&member.topics, |e, topic| e.str(topic));
    put_opt_str(e, member.regex.as_ref());
    put_opt_str(e, member.assignor.as_ref());
    e.opt(member.classic.as_ref(), |e, classic| {
        e.ivar(i64::from(classic.session_timeout_ms));
        e.list(&classic.protocols, |e, name| e.str(name));
    });
}

fn get_member(d: &mut Decoder<'_>) -> Read<Member> {
    Ok(Member {
        member_id: d.string()?,
        instance_id: get_opt_str(d)?,
        rack_id: get_opt_str(d)?,
        client_id: d.string()?,
        client_host: d.string()?,
        client: ClientFacts::get(d)?,
        rebalance_timeout_ms: d.ivar32()?,
        topics: get_map(d, |d| Ok((d.string()?, ())))?.into_keys().collect(),
        regex: get_opt_str(d)?,
        assignor: get_opt_str(d)?,
        classic: d.opt(|d| {
            Ok::<_, CodecError>(ClassicMember {
                session_timeout_ms: d.ivar32()?,
                protocols: d.list(Decoder::string)?,
            })
        })?,
    })
}

fn put_current(e: &mut Encoder, current: &Current) {
    e.ivar(i64::from(current.epoch));
    e.ivar(i64::from(current.previous_epoch));
    e.u8(match current.progress {
        Progress::Stable => 0,
        Progress::Unrevoked => 1,
        Progress::Unreleased => 2,
    });
    put_held(e, &current.assigned);
    put_held(e, &current.revoking);
}

fn get_current(d: &mut Decoder<'_>) -> Read<Current> {
    Ok(Current {
        epoch: d.ivar32()?,
        previous_epoch: d.ivar32()?,
        progress: match d.u8()? {
            0 => Progress::Stable,
            1 => Progress::Unrevoked,
            2 => Progress::Unreleased,
            _ => return Err(d.invalid("the byte before is no progress of a member")),
        },
        assigned: get_held(d)?,
        revoking: get_held(d)?,
    })
}

fn put_sharers(e: &mut Encoder, sharers: &Sharers) {
    e.list(sharers, |e, (member_id, sharing)| {
        e.str(member_id);
        e.bool(*sharing == Sharing::Yields);
    });
}

fn get_sharers(d: &mut Decoder<'_>) -> Read<Sharers> {
    get_map(d, |d| {
        let member_id = d.string()?;
        let yields = d.bool()?;
        Ok((member_id, if yields { Sharing::Yields } else { Sharing::Holds }))
    })
}
