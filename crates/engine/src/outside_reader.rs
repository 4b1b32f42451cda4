//! The whole log under a slice id, for a reader outside the group that seeks to an offset which a member has seen.

use anabranch_core::cursor::SliceOffset;
use anabranch_core::ids::{Offset, TopicId};
use anabranch_core::node::Node;
use anabranch_wire::ErrorCode;
use anabranch_wire::batch::{BatchIter, Gather, share_batch};
use bytes::Bytes;

use crate::fetch::Seen;
use crate::isolation::Stability;
use crate::slice_fetch::Part;

impl Part {
    /// Returns what a response has to add to the log offsets of batches that were read as they are stored.
    pub fn id_bits(&self) -> Offset {
        match self {
            Self::WholeFrom(at) => at.to_wire() - at.offset(),
            Self::Whole | Self::Slice(_) | Self::Later(_) | Self::Nothing | Self::First(_) => 0,
        }
    }
}

/// Adds [`Part::id_bits`] to the offsets of batches. Clients drop records below the offset that they asked for.
pub fn renumbered(batches: Vec<Bytes>, id_bits: Offset) -> Vec<Bytes> {
    if id_bits == 0 {
        return batches;
    }
    let mut out = Gather::default();
    for run in &batches {
        for (at, header) in BatchIter::new(run).map_while(Result::ok) {
            share_batch(&run.slice(at..at + header.size()), id_bits, &mut out);
        }
    }
    out.into_pieces()
}

/// Looks at the whole log from the record that a slice offset names.
pub(crate) fn see_log_from(node: &Node, key: (TopicId, i32), at: SliceOffset) -> Result<Seen, ErrorCode> {
    let log = node
        .topic_by_id(key.0)
        .and_then(|topic| node.log(topic.log(key.1)?));
    let log = log.ok_or(ErrorCode::UnknownTopicOrPartition)?;
    Ok(Seen {
        log: log.id(),
        bounds: log.fetch_bounds(at.offset())?,
        part: Part::WholeFrom(at),
        shows_end: false,
        stability: Stability::of(log),
        records_max: None,
    })
}
