//! The latest offset of each key in a dirty range, in a fixed amount of memory.
//!
//! A key is represented by its 128-bit SipHash under a secret of the process. A collision would delete a live record, so
//! the hash must be one for which a producer cannot construct any. Open addressing in one allocation keeps an entry at 20
//! bytes; a general hash map needs half as much again while it grows.

use anabranch_core::ids::Offset;
use siphasher::sip128::SipHasher13;

/// At most so many tenths of the slots are used.
const LOAD_TENTHS: usize = 9;

/// So many slots are cleared at a time: each page of them is a page fault.
const TURN_SLOTS: usize = 8 << 10;

/// Four words of hash, then the offset above the base plus one; 0 there marks a free slot.
type Slot = [u32; 5];

#[derive(Debug)]
pub(super) struct KeyMap {
    hasher: SipHasher13,
    base: Offset,
    slots: Vec<Slot>,
    keys: usize,
    keys_max: usize,
}

impl KeyMap {
    /// Returns how many keys fit into `bytes`.
    pub(super) fn keys_in(bytes: usize) -> usize {
        bytes / size_of::<Slot>() / 10 * LOAD_TENTHS
    }

    /// Makes a map for `keys_max` keys at offsets from `base` on. Returns `None` if the memory cannot be had.
    pub(super) fn new(secret: &[u8; 16], base: Offset, keys_max: usize, make_way: fn()) -> Option<Self> {
        let count = keys_max.checked_add(keys_max / LOAD_TENTHS + 1)?;
        let mut slots = Vec::new();
        slots.try_reserve_exact(count).ok()?;
        while slots.len() < count {
            slots.resize(count.min(slots.len() + TURN_SLOTS), [0; 5]);
            make_way();
        }
        Some(Self {
            hasher: SipHasher13::new_with_key(secret),
            base,
            slots,
            keys: 0,
            keys_max,
        })
    }

    /// Returns a key's hash, and the slot that has it or is free for it.
    fn find(&self, key: &[u8]) -> ([u32; 4], usize) {
        let hash = self.hasher.hash(key);
        let words = [hash.h1, hash.h1 >> 32, hash.h2, hash.h2 >> 32].map(|word| word as u32);
        let mut at = ((u128::from(hash.h1) * self.slots.len() as u128) >> 64) as usize;
        // One slot is always free.
        while self.slots[at][4] != 0 && self.slots[at][..4] != words {
            at = if at + 1 == self.slots.len() { 0 } else { at + 1 };
        }
        (words, at)
    }

    /// Notes a record that is later than all before. Returns false if there is no room for its key or its offset.
    pub(super) fn insert(&mut self, key: &[u8], offset: Offset) -> bool {
        let ([a, b, c, d], at) = self.find(key);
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
        let relative = self.slots[self.find(key).1][4];
        relative != 0 && self.base + i64::from(relative) - 1 > offset
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
}
