//! Commit metadata that is true only of the slice and the offset that it was committed with.
//!
//! Confluent's Parallel Consumer commits a map of the records that it has finished after its committed offset, and
//! counts the gaps of its slice as finished. A member that applies the map to another slice skips records, and waits
//! for ever for some that are not its own. Without the map it only repeats the finished ones.
//!
//! Other metadata must survive a split, so the map is recognised by its format: Base64 of a type byte and a bit set,
//! run lengths or a zstd frame. Metadata of another application that has this very format is lost in a split.

const BASE64: &[u8] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";

/// Returns the metadata of a commit as any slice may get it: unchanged, or empty if it is an offset map.
pub(in crate::elastic) fn portable_metadata(metadata: &str) -> String {
    if is_offset_map(metadata) {
        String::new()
    } else {
        metadata.to_owned()
    }
}

/// Returns whether the metadata of a commit has the format of an offset map.
pub(in crate::elastic) fn is_offset_map(metadata: &str) -> bool {
    let Some((head, bytes)) = decode_head(metadata) else {
        return false;
    };
    // A bit set follows its length in bits, and may have a spare byte.
    let has_bits = |header: usize, bits: u32| {
        matches!(bytes.checked_sub(header + bits.div_ceil(8) as usize), Some(0 | 1))
    };
    match head {
        [b'l', high, low, ..] => has_bits(3, u16::from_be_bytes([high, low]).into()),
        [b'o', bits @ .., _] => has_bits(5, u32::from_be_bytes(bits)),
        // Lengths of 16 or 32 bits. The first counts records in work, so its upper byte is small, unlike a letter.
        [b'n', ..0x20, ..] => bytes >= 3 && bytes % 2 == 1,
        [b'e', 0, ..] => bytes >= 5 && bytes % 4 == 1,
        [b'a' | b's' | b'J' | b'p', 0x28, 0xb5, 0x2f, 0xfd, _] => true,
        _ => false,
    }
}

/// Returns the first bytes that a text encodes, filled up with zeros, and the number of all. `None` unless it is Base64.
fn decode_head(text: &str) -> Option<([u8; 6], usize)> {
    let digits = text.trim_end_matches('=').as_bytes();
    if digits.is_empty()
        || !text.len().is_multiple_of(4)
        || !digits.iter().all(|digit| BASE64.contains(digit))
    {
        return None;
    }
    let value = |at: usize| {
        BASE64
            .iter()
            .position(|digit| Some(digit) == digits.get(at))
            .unwrap_or(0) as u64
    };
    let [_, _, head @ ..] = (0..8)
        .fold(0_u64, |bits, at| (bits << 6) | value(at))
        .to_be_bytes();
    Some((head, digits.len() * 3 / 4))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_encoding_of_an_offset_map_is_dropped_and_other_metadata_is_kept() {
        for map in [
            "bAAK/gIA",
            "bwAAAAr+AgA=",
            "bgABAAk=",
            "ZQAAAAEAAQAA",
            "cyi1L/0AWA==",
        ] {
            assert_eq!(portable_metadata(map), "", "{map}");
        }
        // The last four are Base64 of words that begin with a type byte.
        for other in [
            "state 17",
            "{\"at\":5}",
            "1234",
            "====",
            "éé",
            "AQAAAYx0dHR0",
            "bGFzdA==",
            "b2Zmc2V0",
            "bm93",
            "ZXBvY2g=",
        ] {
            assert_eq!(portable_metadata(other), other);
        }
    }
}
