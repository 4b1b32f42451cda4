//! Encodes the snapshot of all groups, in portions between which they may change. `codec` reads it.

use super::Model;
use super::change::rebuild;
use super::codec::SNAPSHOT_VERSION;
use super::state::Group;
use crate::capture::{Capture, Piece};
use crate::codec::Encoder;
use crate::elastic::DecisionLog;

/// The model as it was at one moment.
#[derive(Debug)]
pub(crate) struct GroupsDraft {
    groups: Capture<String>,
    slice_ids: Vec<u8>,
    decisions: Capture<String>,
    next_decision: u64,
}

fn group_piece(id: &String, group: &Group) -> Piece<()> {
    let changes = rebuild([(id, group)]);
    Piece {
        count: changes.len(),
        ..Piece::of(|e| changes.iter().for_each(|change| e.section(|e| change.put(e))))
    }
}

fn decisions_piece(group: &str, log: &DecisionLog) -> Piece<()> {
    Piece::of(|e| {
        e.str(group);
        log.put(e);
    })
}

impl GroupsDraft {
    fn begin(model: &Model) -> Self {
        let mut e = Encoder::new();
        e.list(&model.slice_ids, |e, ((topic, partition), pool)| {
            e.id(&topic.0);
            e.ivar(i64::from(*partition));
            pool.put(e);
        });
        Self {
            groups: Capture::default(),
            slice_ids: e.into_bytes(),
            decisions: Capture::default(),
            next_decision: model.decisions.next,
        }
    }

    fn advance(&mut self, model: &Model, work: &mut usize) -> bool {
        self.groups.advance(&model.groups, work, group_piece)
            && self.decisions.advance(&model.decisions.logs, work, |group, log| {
                decisions_piece(group, log)
            })
    }

    /// Returns the bytes of a complete draft.
    pub(crate) fn finish(self) -> Vec<u8> {
        let mut e = Encoder::new();
        e.uvar(SNAPSHOT_VERSION);
        self.groups.put(&mut e);
        e.raw(&self.slice_ids);
        self.decisions.put(&mut e);
        e.uvar(self.next_decision);
        e.into_bytes()
    }
}

impl Model {
    /// Returns a complete draft.
    pub(crate) fn draft(&self) -> GroupsDraft {
        let mut draft = GroupsDraft::begin(self);
        draft.advance(self, &mut { usize::MAX });
        draft
    }

    pub(crate) fn begin_draft(&mut self) {
        self.drafting = Some(GroupsDraft::begin(self));
    }

    /// Goes on with the draft that was begun, and returns it once it is complete.
    pub(crate) fn continue_draft(&mut self, work: &mut usize) -> Option<GroupsDraft> {
        let mut draft = self.drafting.take()?;
        if draft.advance(self, work) {
            return Some(draft);
        }
        self.drafting = Some(draft);
        None
    }

    /// Keeps a group that is about to change for the draft in progress.
    pub(super) fn capture(&mut self, id: &str) {
        if let Some(draft) = &mut self.drafting {
            let group = || {
                self.groups
                    .get_key_value(id)
                    .map(|(id, group)| group_piece(id, group))
            };
            draft.groups.before_change(id, group);
            let log = || self.decisions.get(id).map(|log| decisions_piece(id, log));
            draft.decisions.before_change(id, log);
        }
    }
}
