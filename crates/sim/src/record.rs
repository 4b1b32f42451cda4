//! What is in the records: each has a number that no other has, and everything else in it follows from the number.
//! So whoever reads a record can tell whether it is one that was sent, whole, and to this partition.

use std::sync::LazyLock;

use anabranch_core::ids::TopicId;
use anabranch_wire::batch::{BatchBuilder, BatchHeader, Compression, DecompressLimits, records};
use anabranch_wire::slot::slot_of_key;
use bytes::Bytes;

use crate::entity::Envelope;
use crate::rng::Rng;

/// The number of a record, unique in the run.
pub type RecordId = u64;

/// In a run with an ordering key, the numbers of records are above this.
pub(crate) const ENTITY_IDS: RecordId = 1 << 30;

/// In a run with barriers, the numbers of records have this bit.
pub(crate) const BARRIER_IDS: RecordId = 1 << 29;

/// In such a run, one record in so many has no key, and one batch in so many cannot be opened.
const KEYLESS_EVERY: u64 = 120;
const UNOPENED_EVERY: u64 = 70;

/// The byte of a batch that names its codec in its lowest bits, and the checksum before it.
const CODEC_BYTE: usize = 22;
const CHECKSUM: std::ops::Range<usize> = 17..21;

/// In a run with a hot key, the numbers of records have this bit.
pub(crate) const HOT_IDS: RecordId = 1 << 28;

/// In a run in which every record has its key, the numbers of records have this bit.
pub(crate) const KEYED_IDS: RecordId = 1 << 27;

/// In a run with loud keys, the numbers of records have this bit.
pub(crate) const LOUD_IDS: RecordId = 1 << 26;

/// In a run with brakes, the numbers of records have this bit. Some of its keys are neighbours of the first two.
pub(crate) const NEIGHBOUR_IDS: RecordId = 1 << 25;

/// Of a hundred records that are not loud, so many have such a key.
const NEIGHBOUR_PERCENT: u64 = 15;

/// A run with loud keys has waves of so many records. In three waves of four, one key has nine records of ten.
const WAVE_RECORDS: u64 = 400;

/// How many keys there are.
const KEYS: u64 = 80;

/// Bounds for reading batches back; the model clients send far less.
const LIMITS: DecompressLimits = DecompressLimits {
    bytes_max: 1 << 20,
    ratio_max: 1_000,
};

/// Who sent a record, and where to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sent {
    /// The producer session: a client's life with one producer id and epoch. Not reused.
    pub session: u64,
    /// Whether it is idempotent.
    pub idempotent: bool,
    /// Topic name.
    pub topic: &'static str,
    /// Topic id, if the producer named the topic by its id.
    pub id: Option<TopicId>,
    /// Partition.
    pub partition: i32,
    /// Counts the records of the session to this partition from 0.
    pub ordinal: u64,
    /// The step of the first attempt.
    pub step: u64,
    /// The moment of the first attempt, milliseconds since the start of the run.
    pub sent_ms: u64,
    /// Whether the wall clock was right then, and the timestamp with it.
    pub dated: bool,
    /// What became of it.
    pub fate: Fate,
}

/// What a producer was told about a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// Nothing yet, or nothing ever: it may be there or not.
    Unknown,
    /// It is there.
    Acked,
    /// It is not there, and never will be.
    Failed,
}

/// The value of a record.
pub fn value(id: RecordId) -> Vec<u8> {
    let mut rng = Rng::new(id);
    let length = if rng.percent(5) {
        rng.between(500, 6_000)
    } else {
        rng.between(0, 120)
    };
    let mut value = Vec::with_capacity(size_of::<RecordId>() + length as usize);
    value.extend(id.to_be_bytes());
    value.extend((0..length).map(|at| (at as u8).wrapping_mul(31) ^ (id as u8)));
    value
}

/// Returns whether a record is of a run with barriers.
pub(crate) fn has_barriers(id: RecordId) -> bool {
    id & BARRIER_IDS != 0
}

/// Returns whether a record is of a run in which many records lack their key, and the groups accept that.
pub(crate) fn often_lacks_key(id: RecordId) -> bool {
    id & (BARRIER_IDS | KEYED_IDS) == 0
}

/// Returns whether the batch of these records is one that only the model's clients can read. It names zstd as its codec,
/// and is not compressed. That stands for a batch that is too large for the broker when it is decompressed.
pub(crate) fn is_unopened(ids: &[RecordId]) -> bool {
    let is_drawn = |id: &RecordId| has_barriers(*id) && Rng::new(id << 1).below(UNOPENED_EVERY) == 0;
    ids.first().is_some_and(is_drawn)
}

fn with_codec(batch: &[u8], codec: Compression) -> Bytes {
    let mut batch = batch.to_vec();
    batch[CODEC_BYTE] = batch[CODEC_BYTE] & !7 | codec.id();
    let checksum = crc32c::crc32c(&batch[CHECKSUM.end..]);
    batch[CHECKSUM].copy_from_slice(&checksum.to_be_bytes());
    batch.into()
}

/// The key of a record, if it has one. A hot key is on half of those that have one.
pub fn key(id: RecordId) -> Option<&'static [u8]> {
    let wave = id / WAVE_RECORDS;
    if id & LOUD_IDS != 0 && !wave.is_multiple_of(4) && Rng::new(id.rotate_left(17)).percent(90) {
        return Some(key_of_number(wave / 4 % 2));
    }
    let has_key = if often_lacks_key(id) {
        !id.is_multiple_of(3)
    } else {
        !has_barriers(id) || Rng::new(!id).below(KEYLESS_EVERY) != 0
    };
    let is_hot = id & HOT_IDS != 0 && Rng::new(id.reverse_bits()).percent(50);
    let number = if is_hot {
        0
    } else {
        key_number(Rng::new(id).bits())
    };
    let mut rng = Rng::new(id.rotate_left(31));
    if has_key && id & NEIGHBOUR_IDS != 0 && rng.percent(NEIGHBOUR_PERCENT) {
        return Some(neighbour(rng.below(4)));
    }
    has_key.then(|| key_of_number(number))
}

/// Returns one of four keys. Their slots are those of the first two keys, and the other slots of those pairs.
pub(crate) fn neighbour(number: u64) -> &'static [u8] {
    static ALL: LazyLock<Vec<String>> = LazyLock::new(|| {
        let find = |number: u16| {
            let slot = slot_of_key(key_of_number(u64::from(number % 2))).get() ^ (number / 2);
            let mut names = (0..1_000_000).map(|tried| format!("near-{tried}"));
            names.find(|name| slot_of_key(name.as_bytes()).get() == slot)
        };
        (0..4).filter_map(find).collect()
    });
    ALL[number as usize].as_bytes()
}

/// Returns one of the keys. Those with the lowest numbers have the most records.
pub(crate) fn key_of_number(number: u64) -> &'static [u8] {
    static ALL: LazyLock<Vec<String>> =
        LazyLock::new(|| (0..KEYS).map(|number| format!("key-{number}")).collect());
    ALL[number as usize].as_bytes()
}

/// Returns the value that orders a record in its run: its entity, or else its key.
pub(crate) fn ordering_key(id: RecordId) -> Option<&'static [u8]> {
    if id > ENTITY_IDS { entity(id) } else { key(id) }
}

/// Returns the entity of a record in a run with an ordering key. Where keys are often missing, one record in 13 has none.
pub(crate) fn entity(id: RecordId) -> Option<&'static [u8]> {
    if !often_lacks_key(id) {
        return key(id);
    }
    key(id)
        .or_else(|| key(id * 2 + 1))
        .filter(|_| !id.is_multiple_of(13))
}

fn envelope(id: RecordId) -> Envelope<'static> {
    if id > ENTITY_IDS {
        Envelope::of(entity(id), id)
    } else {
        Envelope::plain(key(id))
    }
}

/// Half of the records have few keys, others more; some keys are seldom used.
fn key_number(drawn: u64) -> u64 {
    let (which, rest) = (drawn % 10, drawn / 10);
    match which {
        0..5 => rest % 4,
        5..8 => 4 + rest % 16,
        _ => 20 + rest % (KEYS - 20),
    }
}

/// A batch of records as a producer sends it. `producer` is id, epoch and first sequence number.
pub fn batch(ids: &[RecordId], timestamp_ms: i64, producer: Option<(i64, i16, i32)>) -> Bytes {
    let mut builder = BatchBuilder::new();
    if let Some((id, epoch, sequence)) = producer {
        builder.producer(id, epoch, sequence);
    }
    // Gzip is dear, and its batches are handled as the others are.
    let compression = match ids.first().map_or(0, |id| id % 56) {
        _ if is_unopened(ids) => Compression::None,
        1..9 => Compression::Lz4,
        9..17 => Compression::Snappy,
        17 => Compression::Gzip,
        _ => Compression::None,
    };
    builder.compression(compression, None);
    for id in ids {
        envelope(*id).append(&mut builder, timestamp_ms, &value(*id));
    }
    let batch = builder.finish().expect("a few small records make a batch");
    if is_unopened(ids) {
        with_codec(&batch, Compression::Zstd)
    } else {
        batch
    }
}

/// Reads the records of a stored batch: offset and number of each, or what is wrong with it.
pub fn read(batch: &[u8]) -> Result<Vec<(i64, RecordId)>, String> {
    if BatchHeader::parse(batch).is_ok_and(|header| header.compression() == Ok(Compression::Zstd)) {
        return read(&with_codec(batch, Compression::None));
    }
    let set = records(batch, &LIMITS).map_err(|error| format!("the batch cannot be read: {error}"))?;
    let mut found = Vec::new();
    for record in &set {
        let record = record.map_err(|error| format!("a record cannot be read: {error}"))?;
        let offset = set.offset_of(&record);
        let bytes = record.value.unwrap_or_default();
        let id = bytes.first_chunk::<8>().map(|raw| u64::from_be_bytes(*raw));
        let Some(id) = id.filter(|id| bytes == value(*id) && record.key == envelope(*id).key.as_deref())
        else {
            return Err(format!(
                "the record at offset {offset} has content that nobody sent"
            ));
        };
        found.push((offset, id));
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_written_is_read_back_and_a_changed_byte_is_noticed() {
        for first in [3, 8, 9, 10, 100] {
            let ids = [first, first + 1, first + 2];
            let bytes = batch(&ids, 1_700_000_000_000, Some((5, 0, 0)));
            let found = read(&bytes).unwrap();
            assert_eq!(found, [(0, first), (1, first + 1), (2, first + 2)]);
        }
        let mut bytes = batch(&[4], 1_700_000_000_000, None).to_vec();
        let last = bytes.len() - 2;
        bytes[last] ^= 1;
        assert!(read(&bytes).is_err());
    }
}
