//! Reads from a group's history which offsets its members may still have.

use std::collections::{BTreeMap, BTreeSet};

use crate::group::history::{self, EventKind, Extent};
use crate::group::model::TopicPartition;
use crate::ids::Offset;

/// What a group's history says of the offsets at which unsplit partitions have changed their owners.
#[derive(Default)]
pub(super) struct PastMoves {
    /// Where each member that has not left last revoked a partition.
    pub(super) revoked: BTreeMap<String, BTreeMap<TopicPartition, Offset>>,
    /// Where the latest owner of each partition began.
    pub(super) assigned_at: BTreeMap<TopicPartition, Offset>,
    /// The members that have left. Their last revocation comes after that entry.
    gone: BTreeSet<String>,
}

impl PastMoves {
    pub(super) fn add(&mut self, event: &history::Event) {
        let offsets = event
            .partitions
            .iter()
            .filter_map(|(index, extent)| match extent {
                Extent::Whole(offset) => Some(((event.topic_id, *index), (*offset)?)),
                Extent::Slots(..) => None,
            });
        match event.kind {
            EventKind::Join => drop(self.gone.take(&event.member)),
            EventKind::Leave => {
                self.revoked.remove(&event.member);
                self.gone.insert(event.member.clone());
            }
            EventKind::Assign | EventKind::Resume => self.assigned_at.extend(offsets),
            EventKind::Revoke => {
                for (tp, offset) in offsets {
                    self.assigned_at.remove(&tp);
                    if !self.gone.contains(&event.member) {
                        self.revoked
                            .entry(event.member.clone())
                            .or_default()
                            .insert(tp, offset);
                    }
                }
            }
            _ => {}
        }
    }
}
