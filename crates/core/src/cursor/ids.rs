//! The slice ids of one partition, shared by all its groups.
//!
//! Fetch names no group, so an id means one slice whoever asks. Low ids come first: up to
//! [`SliceId::LAST_EXACT_IN_DOUBLE`] their offsets survive every language's numbers. A group that can use the
//! others leaves the last [`SMALL_SLICE_IDS_RESERVED`] free low ids to groups that cannot. Inside the low ids, and inside
//! the others, ids go round, and one that was retired rests for [`SLICE_ID_QUARANTINE_MS`] before it comes again:
//! an application may have stored an offset that carries it. Those that have rested are forgotten when others retire, so
//! that the pool holds no more than the divisions of that time; and what is asked with each plan or answer does not go
//! through all that rest.
//!
//! An id is durable before anybody sees it: journal the changes of this pool before those of the cursor.

use std::collections::{BTreeMap, BTreeSet};

use super::offset::SliceId;
use crate::codec::{CodecError, Decoder, Encoder};
use crate::limits::{SLICE_ID_QUARANTINE_MS, SMALL_SLICE_IDS_RESERVED};

/// What an id of the pool means.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IdUse<'a> {
    /// It names a slice of this group, now or formerly, of a chain that exists.
    Taken {
        /// Group id.
        group: &'a str,
    },
    /// Its chain is gone; whoever still fetches it gets no data.
    Retired {
        /// Wall clock, milliseconds.
        since_ms: i64,
    },
}

/// The pool.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct SliceIds {
    /// Ids of chains that exist, with the group.
    taken: BTreeMap<SliceId, String>,
    /// Ids of chains that are gone, with the wall clock when they went, milliseconds.
    resting: BTreeMap<SliceId, i64>,
    /// The same, by that time.
    by_time: BTreeSet<(i64, SliceId)>,
    /// The id taken last, among the low ones and among the others.
    pub(super) last: [Option<SliceId>; 2],
}

/// One durable change of the pool, in absolute values: making it twice is making it once.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SliceIdsChange {
    /// An id got a meaning.
    Taken {
        /// The id.
        id: SliceId,
        /// The group whose slice it names.
        group: String,
    },
    /// Chains are gone, and their ids rest.
    Retired {
        /// Ascending.
        ids: Vec<SliceId>,
        /// Wall clock, milliseconds.
        at_ms: i64,
    },
}

impl SliceIds {
    /// What the id means; `None` if it means nothing (any more).
    pub fn get(&self, id: SliceId) -> Option<IdUse<'_>> {
        let taken = self.taken.get(&id).map(|group| IdUse::Taken { group });
        taken.or_else(|| {
            let since_ms = *self.resting.get(&id)?;
            Some(IdUse::Retired { since_ms })
        })
    }

    /// Whether no slice was ever named, so that offsets of the partition need no decoding.
    pub fn is_unused(&self) -> bool {
        self.taken.is_empty() && self.resting.is_empty()
    }

    /// The groups that are divided here, ascending.
    pub fn groups(&self) -> impl Iterator<Item = &str> {
        let groups: BTreeSet<&str> = self.taken.values().map(String::as_str).collect();
        groups.into_iter()
    }

    /// The largest id that anybody may still go by; `None` if no group is divided here.
    pub fn largest(&self) -> Option<SliceId> {
        self.largest_used().filter(|_| !self.taken.is_empty())
    }

    /// Returns the largest id that is taken or resting.
    pub(crate) fn largest_used(&self) -> Option<SliceId> {
        let taken = self.taken.last_key_value().map(|(id, _)| id);
        let resting = self.resting.last_key_value().map(|(id, _)| id);
        resting.max(taken).copied()
    }

    /// A free id above `above` (ids grow along a chain) and not above `up_to` (what the group's clients can
    /// represent), or `None` if there is none. A reserved low id is returned only if no other id fits. Takes
    /// nothing: apply [`SliceIdsChange::Taken`].
    pub fn free(&self, above: Option<SliceId>, up_to: SliceId, now_ms: i64) -> Option<SliceId> {
        let first = above.map_or(Some(SliceId::FIRST), SliceId::next)?;
        let low = SliceId::LAST_EXACT_IN_DOUBLE;
        let [last_low, last_high] = self.last;
        let mut pools = [
            (SliceId::FIRST, low, last_low),
            (low.next()?, SliceId::LAST, last_high),
        ];
        if self.left(low, now_ms) <= SMALL_SLICE_IDS_RESERVED {
            pools.reverse();
        }
        pools.into_iter().find_map(|(start, end, last)| {
            let (start, end) = (first.max(start), up_to.min(end));
            let resume = last.and_then(SliceId::next).map_or(start, |next| next.max(start));
            let before = SliceId::new(resume.get() - 1);
            self.first_free(resume, end, now_ms)
                .or_else(|| self.first_free(start, before?.min(end), now_ms))
        })
    }

    /// The same, but never the last one that is free: that is for a slice of all slots, with which a division can end
    /// without anything being read again.
    pub fn spare(&self, above: Option<SliceId>, up_to: SliceId, now_ms: i64) -> Option<SliceId> {
        let found = self.free(above, up_to, now_ms)?;
        (self.left(up_to, now_ms) > 1).then_some(found)
    }

    /// Returns the lowest free id in the range of [`Self::free`].
    pub(super) fn lowest_free(&self, above: Option<SliceId>, up_to: SliceId, now_ms: i64) -> Option<SliceId> {
        self.first_free(above.map_or(Some(SliceId::FIRST), SliceId::next)?, up_to, now_ms)
    }

    fn first_free(&self, start: SliceId, end: SliceId, now_ms: i64) -> Option<SliceId> {
        if start > end {
            return None;
        }
        let mut at = start;
        while self.is_in_use(at, now_ms) {
            at = at.next().filter(|next| *next <= end)?;
        }
        Some(at)
    }

    fn is_in_use(&self, id: SliceId, now_ms: i64) -> bool {
        self.taken.contains_key(&id) || self.is_resting(id, now_ms)
    }

    /// Returns whether an id is retired, and its quarantine is not over.
    pub(crate) fn is_resting(&self, id: SliceId, now_ms: i64) -> bool {
        let rests = |since_ms: &i64| !has_rested(*since_ms, now_ms);
        self.resting.get(&id).is_some_and(rests)
    }

    /// Iterates over the ids up to [`SliceId::LAST_EXACT_IN_DOUBLE`] that are taken or retired.
    pub(crate) fn small(&self) -> impl Iterator<Item = (SliceId, IdUse<'_>)> {
        let small = ..=SliceId::LAST_EXACT_IN_DOUBLE;
        let taken = self
            .taken
            .range(small)
            .map(|(id, group)| (*id, IdUse::Taken { group }));
        let retired = self.resting.range(small);
        taken.chain(retired.map(|(id, since_ms)| (*id, IdUse::Retired { since_ms: *since_ms })))
    }

    /// How many ids not above `up_to` are free.
    pub fn left(&self, up_to: SliceId, now_ms: i64) -> u32 {
        let resting = match up_to {
            // Unlike the few low ones, all that rest can be many.
            SliceId::LAST => self.resting.len(),
            _ => self.resting.range(..=up_to).count(),
        };
        let free_again = self.rested(now_ms).filter(|(_, id)| *id <= up_to).count();
        let in_use = self.taken.range(..=up_to).count() + resting - free_again;
        up_to
            .get()
            .saturating_sub(u32::try_from(in_use).unwrap_or(u32::MAX))
    }

    /// Retired ids whose quarantine is over, in the order in which they retired.
    fn rested(&self, now_ms: i64) -> impl Iterator<Item = &(i64, SliceId)> {
        self.by_time
            .iter()
            .take_while(move |(since_ms, _)| has_rested(*since_ms, now_ms))
    }

    /// Ids that are taken, but not in any cursor: what a crash between the two changes leaves. `is_used` is asked
    /// with the id and its group. Retire them.
    pub fn strays(&self, mut is_used: impl FnMut(SliceId, &str) -> bool) -> Vec<SliceId> {
        let taken = self.taken.iter();
        let strays = taken.filter(|(id, group)| !is_used(**id, group));
        strays.map(|(id, _)| *id).collect()
    }

    /// Makes one change.
    pub fn apply(&mut self, change: &SliceIdsChange) {
        match change {
            SliceIdsChange::Taken { id, group } => {
                self.wake(*id);
                self.taken.insert(*id, group.clone());
                self.last[usize::from(*id > SliceId::LAST_EXACT_IN_DOUBLE)] = Some(*id);
            }
            SliceIdsChange::Retired { ids, at_ms } => {
                self.forget(*at_ms);
                for id in ids {
                    self.lay_to_rest(*id, *at_ms);
                }
            }
        }
    }

    /// Forgets retired ids whose quarantine is over. They read as unknown from then on.
    fn forget(&mut self, now_ms: i64) {
        let rested: Vec<SliceId> = self.rested(now_ms).map(|(_, id)| *id).collect();
        for id in rested {
            self.wake(id);
        }
    }

    fn lay_to_rest(&mut self, id: SliceId, since_ms: i64) {
        self.taken.remove(&id);
        self.wake(id);
        self.resting.insert(id, since_ms);
        self.by_time.insert((since_ms, id));
    }

    fn wake(&mut self, id: SliceId) {
        if let Some(since_ms) = self.resting.remove(&id) {
            self.by_time.remove(&(since_ms, id));
        }
    }

    /// The pool behind other values.
    pub fn put(&self, e: &mut Encoder) {
        for last in self.last {
            e.uvar(last.map_or(0, |id| u64::from(id.get())));
        }
        let taken = self.taken.iter().map(|(id, group)| (*id, IdUse::Taken { group }));
        let retired = |since_ms: &i64| IdUse::Retired { since_ms: *since_ms };
        let resting = self.resting.iter().map(|(id, since_ms)| (*id, retired(since_ms)));
        let uses: BTreeMap<SliceId, IdUse<'_>> = taken.chain(resting).collect();
        e.list(&uses, |e, (id, used)| {
            put_id(e, *id);
            match used {
                IdUse::Taken { group } => {
                    e.u8(0);
                    e.str(group);
                }
                IdUse::Retired { since_ms } => {
                    e.u8(1);
                    e.ivar(*since_ms);
                }
            }
        });
    }

    /// Reads a pool that other values may follow.
    pub fn get_from(d: &mut Decoder<'_>) -> Result<Self, CodecError> {
        let last = [get_opt_id(d)?, get_opt_id(d)?];
        let fits = |id: Option<SliceId>, high: bool| {
            id.is_none_or(|id| (id > SliceId::LAST_EXACT_IN_DOUBLE) == high)
        };
        if !fits(last[0], false) || !fits(last[1], true) {
            return Err(d.invalid("the last slice ids before are in the wrong part of the pool"));
        }
        let mut pool = Self {
            last,
            ..Self::default()
        };
        let mut before = None;
        d.list(|d| {
            let id = get_id(d)?;
            if before.replace(id) >= Some(id) {
                return Err(d.invalid("the slice ids before do not ascend"));
            }
            match d.u8()? {
                0 => drop(pool.taken.insert(id, d.string()?)),
                1 => pool.lay_to_rest(id, d.ivar()?),
                _ => return Err(d.invalid("the byte before is no use of a slice id")),
            }
            Ok(())
        })?;
        Ok(pool)
    }
}

/// Whether the quarantine of an id that retired then is over. A clock that went back frees nothing.
fn has_rested(since_ms: i64, now_ms: i64) -> bool {
    let rested_ms = u64::try_from(now_ms.saturating_sub(since_ms)).unwrap_or(0);
    rested_ms >= SLICE_ID_QUARANTINE_MS
}

impl SliceIdsChange {
    /// Writes the change behind other values.
    pub fn put(&self, e: &mut Encoder) {
        match self {
            Self::Taken { id, group } => {
                e.u8(1);
                put_id(e, *id);
                e.str(group);
            }
            Self::Retired { ids, at_ms } => {
                e.u8(2);
                put_ids(e, ids);
                e.ivar(*at_ms);
            }
        }
    }

    /// Reads a change that other values may follow.
    pub fn get(d: &mut Decoder<'_>) -> Result<Self, CodecError> {
        let at = d.position();
        Ok(match d.u8()? {
            1 => Self::Taken {
                id: get_id(d)?,
                group: d.string()?,
            },
            2 => Self::Retired {
                ids: get_ids(d)?,
                at_ms: d.ivar()?,
            },
            tag => {
                return Err(CodecError::UnknownTag {
                    at,
                    tag: u64::from(tag),
                    what: "change of slice ids",
                });
            }
        })
    }
}

pub(super) fn put_id(e: &mut Encoder, id: SliceId) {
    e.uvar(u64::from(id.get()));
}

pub(super) fn get_id(d: &mut Decoder<'_>) -> Result<SliceId, CodecError> {
    let number = d.uvar32()?;
    SliceId::new(number).ok_or_else(|| d.invalid("the number before is no slice id"))
}

fn get_opt_id(d: &mut Decoder<'_>) -> Result<Option<SliceId>, CodecError> {
    match d.uvar32()? {
        0 => Ok(None),
        number => SliceId::new(number)
            .map(Some)
            .ok_or_else(|| d.invalid("the number before is no slice id")),
    }
}

pub(super) fn put_ids(e: &mut Encoder, ids: &[SliceId]) {
    e.list(ids, |e, id| put_id(e, *id));
}

/// Ascending ids.
pub(super) fn get_ids(d: &mut Decoder<'_>) -> Result<Vec<SliceId>, CodecError> {
    let ids = d.list(get_id)?;
    let set: BTreeSet<_> = ids.iter().collect();
    if set.len() != ids.len() || !ids.is_sorted() {
        return Err(d.invalid("the slice ids before do not ascend"));
    }
    Ok(ids)
}

#[cfg(test)]
mod tests;
