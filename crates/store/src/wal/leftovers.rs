//! What an earlier use has left in a segment file that is used again. Commit groups overwrite only a part of it.

use std::io;
use std::ops::Range;

use crate::buffer::Buffer;
use crate::disk::DiskFile;
use crate::options::{GROUP_BYTES_MAX, Options};

/// Returns whether the committer clears so many unused bytes of a segment when it seals it. That takes no longer than one
/// commit. A segment with more is left to [erasing](crate::space::erase), also after a start.
pub(crate) fn is_cleared_at_seal(unused_bytes: u64) -> bool {
    unused_bytes <= GROUP_BYTES_MAX
}

/// Writes zeros between the last group of a segment and its footer, durably. Returns false if those are too many bytes.
pub(super) fn clear(file: &dyn DiskFile, unused: Range<u64>) -> io::Result<bool> {
    let bytes = unused.end.saturating_sub(unused.start);
    if !is_cleared_at_seal(bytes) {
        return Ok(false);
    }
    if bytes > 0 {
        let zeros = Buffer::zeroed(usize::try_from(bytes).map_err(io::Error::other)?);
        file.write_at(zeros.as_slice(), unused.start)?;
        file.sync_data()?;
    }
    Ok(true)
}

/// Returns whether an unsealed segment that a start finds may be in a file that was used before. No header records that,
/// but only files of the full size are kept as spares.
pub(crate) fn may_be_reused(file_bytes: u64, options: &Options) -> bool {
    file_bytes > options.smallest_segment_bytes() || file_bytes >= options.segment_bytes
}
