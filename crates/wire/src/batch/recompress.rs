//! Changing the compression of a batch, for a topic with a `compression.type` of its own.

use bytes::Bytes;

use super::compress::{Compression, DecompressLimits};
use super::encoding::Encoding;
use super::error::BatchError;
use super::header::{BatchHeader, HEADER_LEN, LENGTH_END, seal};
use super::records::records;

/// The highest zstd level that is used. Higher ones take hundreds of MiB for one large batch.
pub const ZSTD_LEVEL_MAX: i32 = 12;

/// Returns a batch with the same records and header fields in another compression. `level` is for gzip and zstd;
/// `None` is the codec's default.
///
/// # Errors
/// As [`records`], or [`BatchError::Compress`].
pub fn recompress(
    batch: &[u8],
    codec: Compression,
    level: Option<i32>,
    limits: &DecompressLimits,
) -> Result<Bytes, BatchError> {
    let set = records(batch, limits)?;
    assemble(*set.header(), set.body(), Encoding::Standard(codec), level)
}

/// Makes a batch of a header and uncompressed records, with its length, compression and checksum set.
pub(super) fn assemble(
    mut header: BatchHeader,
    records: &[u8],
    encoding: Encoding,
    level: Option<i32>,
) -> Result<Bytes, BatchError> {
    let codec = encoding.compression();
    let body = match codec {
        // In one call, so that the encoder sizes its tables by the input.
        Compression::Zstd => {
            let level = level
                .unwrap_or(zstd::DEFAULT_COMPRESSION_LEVEL)
                .min(ZSTD_LEVEL_MAX);
            zstd::bulk::compress(records, level).map_err(|error| BatchError::Compress {
                codec,
                reason: error.to_string(),
            })?
        }
        _ => encoding.compress(level, records)?,
    };
    let length = HEADER_LEN - LENGTH_END + body.len();
    header.batch_length = i32::try_from(length).map_err(|_| BatchError::BuildTooLarge)?;
    header.attributes = header.uncompressed_attributes() | i16::from(codec.id());
    let mut raw = [0; HEADER_LEN];
    header.write_to(&mut raw);
    let mut changed = [&raw, body.as_slice()].concat();
    seal(&mut changed);
    Ok(changed.into())
}
