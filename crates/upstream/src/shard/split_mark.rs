//! The commit metadata that ties an offset in Kafka to a split cursor of one shard: `anabranch:NAME:SHARD:OFFSET`.
//!
//! Some tools and clients keep the metadata when they commit, so the mark names the offset that it was written with.
//! Version 0.2.0 wrote *bare* marks, without the offset.

use anabranch_core::ids::Offset;

pub(super) struct SplitMark {
    bare: String,
}

/// Returns the deployment and the shard that have written a mark; `None` for other metadata.
pub(super) fn writer(metadata: &str) -> Option<(&str, u16)> {
    let mut parts = metadata.strip_prefix("anabranch:")?.split(':');
    Some((parts.next()?, parts.next()?.parse().ok()?))
}

impl SplitMark {
    pub(super) fn new(deployment: &str, shard: u16) -> Self {
        Self {
            bare: format!("anabranch:{deployment}:{shard}"),
        }
    }

    /// Returns the metadata to commit with the offset of a split cursor.
    pub(super) fn at(&self, offset: Offset) -> String {
        format!("{}:{offset}", self.bare)
    }

    pub(super) fn is_bare(&self, metadata: &str) -> bool {
        metadata == self.bare
    }

    /// Returns whether a commit in Kafka is still the shard's own, for a split cursor that resumes at `lowest`.
    pub(super) fn is_intact(&self, offset: Offset, metadata: &str, lowest: Offset) -> bool {
        metadata == self.at(offset) || (self.is_bare(metadata) && offset == lowest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_commit_of_another_offset_or_by_another_writer_breaks_the_mark() {
        let mark = SplitMark::new("billing", 1);
        assert!(
            mark.is_intact(40, "anabranch:billing:1:40", 55),
            "the mirror may lag"
        );
        assert!(mark.is_intact(55, "anabranch:billing:1", 55));
        for metadata in [
            "anabranch:billing:1:40",
            "anabranch:billing:1",
            "anabranch:billing:2:0",
            "",
        ] {
            assert!(
                !mark.is_intact(0, metadata, 55) && !mark.is_intact(56, metadata, 55),
                "{metadata}"
            );
        }
    }
}
