//! The latest offset of each key in a dirty range, in a bounded amount of memory.
//!
//! A key is represented by its 128-bit SipHash under a secret of the process. A collision would delete a live record, so
//! the hash must be one for which a producer cannot construct any. Open addressing in one allocation keeps an entry at 20
//! bytes. The allocation is made for the most keys and touched only as far as there are keys: the table doubles in place,
//! where a general hash map needs half as much again while it grows.

use std::sync::atomic::{AtomicU32, Ordering};

use anabranch_core::ids::Offset;
use siphasher::sip128::SipHasher13;

/// At most so many tenths of the slots of the largest table are used.
const LOAD_TENTHS: usize = 9;

/// A smaller table doubles when so many tenths of its slots are used.
const GROW_TENTHS: usize = 7;

/// So many slots are cleared or moved at a time: each page of new ones is a page fault. No table is halved below that.
const TURN_SLOTS: usize = 8 << 10;

/// So many keys are hashed at a time. One batch can have enough for milliseconds.
const TURN_KEYS: u32 = 256;

/// The slots of more keys would push each other out of the processor's cache.
const PREFETCH_KEYS_MAX: usize = 4 << 10;

/// Four words of hash, then the offset above the base plus one; 0 there marks a free slot.
type Slot = [u32; 5];

const FREE: Slot = [0; 5];

#[derive(Debug)]
pub(super) struct KeyMap {
    hasher: SipHasher13,
    base: Offset,
    slots: Vec<Slot>,
    slots_max: usize,
    /// How often the table can still double.
    halvings: u32,
    keys: usize,
    keys_max: usize,
    make_way: fn(),
    /// Keys that were hashed since it last made way. Atomic only so that a pass stays `Sync`.
    hashed: AtomicU32,
}

impl KeyMap {
    /// Returns how many keys fit into `bytes`.
    pub(super) fn keys_in(bytes: usize) -> usize {
        bytes / size_of::<Slot>() / 10 * LOAD_TENTHS
    }

    /// Makes a map for `keys_max` keys at offsets from `base` on. Returns `None` if the memory cannot be had.
    pub(super) fn new(secret: &[u8; 16], base: Offset, keys_max: usize, make_way: fn()) -> Option<Self> {
        let slots_max = keys_max.checked_add(keys_max / LOAD_TENTHS + 1)?;
        let halvings = (slots_max / TURN_SLOTS).checked_ilog2().unwrap_or(0);
        let mut slots = Vec::new();
        slots.try_reserve_exact(slots_max).ok()?;
        slots.resize(slots_max >> halvings, FREE);
        Some(Self {
            hasher: SipHasher13::new_with_key(secret),
            base,
            slots,
            slots_max,
            halvings,
            keys: 0,
            keys_max,
            make_way,
            hashed: AtomicU32::new(0),
        })
    }

    fn hash(&self, key: &[u8]) -> [u32; 4] {
        let hashed = (self.hashed.load(Ordering::Relaxed) + 1) % TURN_KEYS;
        self.hashed.store(hashed, Ordering::Relaxed);
        if hashed == 0 {
            (self.make_way)();
        }
        let hash = self.hasher.hash(key);
        [hash.h1, hash.h1 >> 32, hash.h2, hash.h2 >> 32].map(|word| word as u32)
    }

    /// Returns the first slot that a hash may be in. The order of hashes is the same in a table of any size.
    fn home(&self, hash: &[u32]) -> usize {
        let first = u128::from(hash[1]) << 32 | u128::from(hash[0]);
        ((first * self.slots.len() as u128) >> 64) as usize
    }

    /// Returns the slot that has a hash or is free for it.
    fn find(&self, hash: &[u32]) -> usize {
        let mut at = self.home(hash);
        // One slot is always free.
        while self.slots[at][4] != 0 && self.slots[at][..4] != *hash {
            at = if at + 1 == self.slots.len() { 0 } else { at + 1 };
        }
        at
    }

    /// Brings the slots of the first keys of a batch into the processor's cache. These loads overlap, whereas each of a
    /// search waits for memory by itself.
    pub(super) fn prefetch<'a>(&self, keys: impl Iterator<Item = &'a [u8]>) {
        let homes = keys.take(PREFETCH_KEYS_MAX).map(|key| self.home(&self.hash(key)));
        let homes: Vec<usize> = homes.collect();
        let touch = |sum, at: &usize| sum ^ self.slots[*at][0] ^ self.slots[*at][4];
        std::hint::black_box(homes.iter().fold(0, touch));
    }

    /// Doubles the table. Entries move up, the last one first, so that each lands among those that have moved.
    fn grow(&mut self) {
        let before = self.slots.len();
        self.halvings -= 1;
        let count = self.slots_max >> self.halvings;
        while self.slots.len() < count {
            self.slots.resize(count.min(self.slots.len() + TURN_SLOTS), FREE);
            (self.make_way)();
        }
        // The few at the two ends whose search would pass slots that are not done.
        let mut later = Vec::new();
        for from in (0..before).rev() {
            let slot = std::mem::replace(&mut self.slots[from], FREE);
            if slot[4] != 0 {
                let home = self.home(&slot);
                match self.slots[home..].iter_mut().find(|other| other[4] == 0) {
                    Some(free) if home >= from => *free = slot,
                    _ => later.push(slot),
                }
            }
            if from % TURN_SLOTS == 0 {
                (self.make_way)();
            }
        }
        for slot in later {
            let at = self.find(&slot[..4]);
            self.slots[at] = slot;
        }
    }

    /// Notes a record that is later than all before. Returns false if there is no room for its key or its offset.
    pub(super) fn insert(&mut self, key: &[u8], offset: Offset) -> bool {
        if self.halvings > 0 && self.keys >= self.slots.len() / 10 * GROW_TENTHS {
            self.grow();
        }
        let hash @ [a, b, c, d] = self.hash(key);
        let at = self.find(&hash);
        let is_new = self.slots[at][4] == 0;
        match u32::try_from(offset - self.base + 1) {
            Ok(relative) if !is_new || self.keys < self.keys_max => {
                self.slots[at] = [a, b, c, d, relative];
                self.keys += usize::from(is_new);
                true
            }
            _ => false,
        }
    }

    /// Returns whether the map has a later record of this key.
    pub(super) fn supersedes(&self, key: &[u8], offset: Offset) -> bool {
        let relative = self.slots[self.find(&self.hash(key))][4];
        relative != 0 && self.base + i64::from(relative) - 1 > offset
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_makes_way_within_the_keys_of_one_batch() {
        static TURNS: AtomicU32 = AtomicU32::new(0);
        let make_way = || {
            TURNS.fetch_add(1, Ordering::Relaxed);
        };
        let mut map = KeyMap::new(&[1; 16], 0, 4_000, make_way).unwrap();
        for key in 0..i64::from(4 * TURN_KEYS) {
            assert!(map.insert(&key.to_le_bytes(), key));
            assert!(!map.supersedes(&key.to_le_bytes(), key));
        }
        assert_eq!(TURNS.load(Ordering::Relaxed), 8);
    }

    #[test]
    fn a_full_map_stays_within_its_memory_and_still_updates_its_keys() {
        let keys = KeyMap::keys_in(20_020);
        let mut map = KeyMap::new(&[1; 16], 100, keys, || {}).unwrap();
        assert_eq!((keys, size_of_val(map.slots.as_slice())), (900, 20_020));
        assert!((0..900_i64).all(|key| map.insert(&key.to_le_bytes(), 100 + key)));
        assert!(!map.insert(b"one more", 1_000));
        assert!(map.insert(&0_i64.to_le_bytes(), 1_001));
        assert!(!map.insert(&0_i64.to_le_bytes(), 100 + i64::from(u32::MAX)));
        assert!(map.supersedes(&0_i64.to_le_bytes(), 1_000));
        assert!(!map.supersedes(b"one more", 0));
        for key in 1..900_i64 {
            assert!(map.supersedes(&key.to_le_bytes(), 99 + key));
            assert!(!map.supersedes(&key.to_le_bytes(), 100 + key));
        }
    }

    #[test]
    fn a_map_takes_memory_for_its_keys_and_loses_none_when_it_grows() {
        for secret in 0..8 {
            let keys = KeyMap::keys_in(1_400_000) as i64;
            let mut map = KeyMap::new(&[secret; 16], 0, keys as usize, || {}).unwrap();
            let address = map.slots.as_ptr();
            for key in 0..keys {
                assert!(map.insert(&key.to_le_bytes(), key + 1));
                assert!(map.slots.len() <= (2 * TURN_SLOTS).max(3 * key as usize));
            }
            assert!(!map.insert(b"one more", keys + 1));
            assert_eq!((map.slots.as_ptr(), map.slots.len()), (address, 70_001));
            for key in 0..keys {
                assert!(map.supersedes(&key.to_le_bytes(), key));
                assert!(!map.supersedes(&key.to_le_bytes(), key + 1));
            }
        }
    }
}
