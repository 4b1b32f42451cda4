//! The slice offsets that Kafka has shown as committed offsets in any round. A running group overwrites them soon.

use std::collections::BTreeSet;

use anabranch_server::upstream::SliceCommit;
use serde::Serialize;

use crate::client::PartitionOffset;
use crate::output::line;

#[derive(Clone, Debug, Default, Serialize)]
pub(super) struct SliceCommits(BTreeSet<SliceCommit>);

impl SliceCommits {
    pub(super) fn note(&mut self, group: &str, committed: &PartitionOffset) {
        let at = &committed.at;
        self.0
            .extend(SliceCommit::of(group, &at.topic, at.partition, committed.offset));
    }

    /// Returns the paragraph that follows the report; empty if there is no slice offset.
    pub(super) fn text(&self) -> String {
        if self.0.is_empty() {
            return String::new();
        }
        let warnings = String::from_iter(self.0.iter().map(|one| line(&format!("Warning: {one}."))));
        format!(
            "\n{warnings}The lag of such a group is unknown. To set it back, {}.\n",
            SliceCommit::REMEDY
        )
    }
}
