//! Slots: the unit in which a partition is shared out among the members of a group.
//!
//! A record's slot is a hash of its key, so all records of one key lie in one slot. The hash is Kafka's own murmur2,
//! the one with which the Java client picks a partition (`DefaultPartitioner`, `BuiltInPartitioner`): what our slots
//! say about a key can be recomputed by any Kafka client. The client takes the hash modulo the number of partitions,
//! which for a power of two are its lowest bits; a slot is its highest bits, so that the keys of one partition still
//! fall into all slots (ADR 0006).

/// How many slots a partition has. Fixed for all time: slots are stored in cursors.
pub const SLOTS: usize = 4096;

/// A slot of a partition, `0..SLOTS`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Slot(u16);

impl Slot {
    /// The slot of this number; `None` from [`SLOTS`] on.
    pub const fn new(number: u16) -> Option<Self> {
        if (number as usize) < SLOTS {
            Some(Self(number))
        } else {
            None
        }
    }

    /// The number, `0..SLOTS`.
    pub fn get(self) -> u16 {
        self.0
    }

    /// The number, to index a table of [`SLOTS`] entries.
    pub fn index(self) -> usize {
        usize::from(self.0)
    }
}

/// Bits of a hash below those that make the slot: 31 bits are left of it without its sign.
const SHIFT: u32 = 31 - SLOTS.ilog2();

/// The slot of a record key: murmur2, its sign bit dropped as Kafka's `toPositive` does, and of the rest the highest
/// bits.
#[inline]
pub fn slot_of_key(key: &[u8]) -> Slot {
    let positive = murmur2(key).cast_unsigned() & 0x7fff_ffff;
    Slot((positive >> SHIFT) as u16)
}

/// Returns 16 further bits of the hash that gives a record its slot under [`SlotRule::ByOffset`].
///
/// They tell the keys of one slot apart. Share groups store them, so they never change.
#[inline]
pub fn key_tag(key: Option<&[u8]>, offset: i64) -> u16 {
    let hash = murmur2(key.unwrap_or(&offset.to_be_bytes()));
    (hash.cast_unsigned() >> (SHIFT - u16::BITS)) as u16
}

/// How a record without a key gets its slot. A split cursor keeps one rule for as long as it is split.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum SlotRule {
    /// By the base offset of its batch ([`slot_of_batch`]): the rule of splits made in data format 1.
    ByBatch,
    /// By its own offset ([`slot_of_offset`]).
    ByOffset,
    /// By its own offset, and so does a record with a key: the rule under `elastic.order=none`.
    IgnoringKeys,
}

impl SlotRule {
    /// The rule of every new split that keeps the order of keys.
    pub const CURRENT: Self = Self::ByOffset;

    /// Returns the slot of the record at log offset `offset`, in the batch that begins at `base_offset`.
    #[inline]
    pub fn slot(self, key: Option<&[u8]>, base_offset: i64, offset: i64) -> Slot {
        match (key, self) {
            (None, Self::ByOffset) | (_, Self::IgnoringKeys) => slot_of_offset(offset),
            (Some(key), _) => slot_of_key(key),
            (None, Self::ByBatch) => slot_of_batch(base_offset),
        }
    }
}

/// Returns the slot of the record without a key at log offset `offset`, under [`SlotRule::ByOffset`].
///
/// Such records have no order to keep; the hash spreads them however the producer batched them.
#[inline]
pub fn slot_of_offset(offset: i64) -> Slot {
    slot_of_key(&offset.to_be_bytes())
}

/// The slot of all records without a key of the batch that begins at `base_offset`, under [`SlotRule::ByBatch`].
///
/// Such records have no order to keep among batches; the hash spreads them, whatever the size of the batches.
#[inline]
pub fn slot_of_batch(base_offset: i64) -> Slot {
    slot_of_offset(base_offset)
}

/// Kafka's murmur2: 32 bit, little-endian words, seed `0x9747b28c`.
#[inline]
pub fn murmur2(data: &[u8]) -> i32 {
    const SEED: u32 = 0x9747_b28c;
    const M: u32 = 0x5bd1_e995;
    // Java's length is an int; a key longer than that cannot exist in a batch.
    let mut h = SEED ^ data.len() as u32;
    let (words, tail) = data.as_chunks::<4>();
    for word in words {
        let mut k = u32::from_le_bytes(*word).wrapping_mul(M);
        k ^= k >> 24;
        h = h.wrapping_mul(M) ^ k.wrapping_mul(M);
    }
    if !tail.is_empty() {
        for (i, byte) in tail.iter().enumerate() {
            h ^= u32::from(*byte) << (8 * i);
        }
        h = h.wrapping_mul(M);
    }
    h ^= h >> 13;
    h = h.wrapping_mul(M);
    (h ^ (h >> 15)) as i32
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn murmur2_is_kafkas() {
        // Vectors from the Java client.
        for (key, hash) in [
            ("21", -973_932_308),
            ("foobar", -790_332_482),
            ("abc", 479_470_107),
            ("a-little-bit-long-string", -985_981_536),
            ("a-little-bit-longer-string", -1_486_304_829),
            ("lkjh234lh9fiuh90y23oiuhsafujhadof229phr9h19h89h8", -58_897_971),
        ] {
            assert_eq!(murmur2(key.as_bytes()), hash, "{key}");
        }
    }

    #[test]
    fn slots_stay_in_range_and_use_the_whole_range() {
        let mut seen = vec![false; SLOTS];
        for n in 0u32..100_000 {
            seen[slot_of_key(&n.to_be_bytes()).index()] = true;
        }
        assert!(seen.iter().all(|hit| *hit), "100,000 keys must reach all slots");
        assert_eq!(
            u32::from(slot_of_key(b"foobar").get()),
            (-790_332_482i32).cast_unsigned() % (1 << 31) / (1 << 19)
        );
    }

    #[test]
    fn the_keys_of_one_of_256_partitions_reach_all_slots() {
        let mut seen = vec![false; SLOTS];
        let keys = (0u32..10_000_000).map(u32::to_be_bytes);
        for key in keys.filter(|key| murmur2(key) & 0xff == 7) {
            seen[slot_of_key(&key).index()] = true;
        }
        let hit = seen.iter().filter(|hit| **hit).count();
        assert!(hit > SLOTS * 99 / 100, "{hit} of {SLOTS}");
    }

    #[test]
    fn batches_of_any_steady_size_spread() {
        for size in [1, 100, 4096, 1 << 20] {
            let slots: std::collections::BTreeSet<u16> =
                (0..4096).map(|n| slot_of_batch(n * size).get()).collect();
            assert!(slots.len() > 2_000, "batches of {size}: {} slots", slots.len());
        }
    }

    #[test]
    fn only_records_without_a_key_depend_on_the_rule() {
        for rule in [SlotRule::ByBatch, SlotRule::ByOffset] {
            assert_eq!(rule.slot(Some(b""), 10, 12), slot_of_key(b""));
        }
        // Stored cursors depend on these: the hash of the offset as 8 bytes, big-endian.
        let hashed = |last| slot_of_key(&[0, 0, 0, 0, 0, 0, 0, last]);
        assert_eq!(SlotRule::ByBatch.slot(None, 10, 12), hashed(10));
        assert_eq!(SlotRule::ByOffset.slot(None, 10, 12), hashed(12));
    }

    #[test]
    fn a_tag_is_the_bits_below_those_of_the_slot() {
        assert_eq!(key_tag(Some(b"abc"), 7), ((479_470_107 >> 3) & 0xffff) as u16);
        assert_eq!(key_tag(None, 7), key_tag(Some(&[0, 0, 0, 0, 0, 0, 0, 7]), 0));
    }

    #[test]
    fn a_slot_number_is_bounded() {
        assert_eq!(Slot::new(4095).map(Slot::get), Some(4095));
        assert_eq!(Slot::new(4096), None);
    }
}
