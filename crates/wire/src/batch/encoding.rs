//! A batch's compression together with its framing, which the header does not name.
//!
//! librdkafka writes raw snappy and Java a framed form, and some clients read only one of them. So records that are
//! compressed again keep the form of their batch.

use super::compress::{Compression, compress};
use super::error::BatchError;
use super::header::{BatchHeader, HEADER_LEN};
use super::snappy;

/// How the records of a batch are compressed and framed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Encoding {
    /// As [`compress`] writes this compression.
    Standard(Compression),
    /// Snappy without the framing of the Java library.
    RawSnappy,
}

impl Encoding {
    /// No compression.
    pub const NONE: Self = Self::Standard(Compression::None);

    /// Returns the encoding of a whole batch; [`Self::NONE`] if its header names an unknown compression.
    pub fn of(header: &BatchHeader, batch: &[u8]) -> Self {
        match header.compression().unwrap_or_default() {
            Compression::Snappy if !batch.get(HEADER_LEN..).is_some_and(snappy::is_framed) => Self::RawSnappy,
            codec => Self::Standard(codec),
        }
    }

    /// Returns the compression that the header names.
    pub fn compression(self) -> Compression {
        match self {
            Self::Standard(codec) => codec,
            Self::RawSnappy => Compression::Snappy,
        }
    }

    /// Compresses records. `level` is that of [`compress`].
    pub(super) fn compress(self, level: Option<i32>, records: &[u8]) -> Result<Vec<u8>, BatchError> {
        match self {
            Self::Standard(codec) => compress(codec, level, records),
            Self::RawSnappy => {
                snap::raw::Encoder::new()
                    .compress_vec(records)
                    .map_err(|error| BatchError::Compress {
                        codec: Compression::Snappy,
                        reason: error.to_string(),
                    })
            }
        }
    }
}
