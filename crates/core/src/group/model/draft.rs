//! Encodes the snapshot of all groups, in portions between which they may change, and reads it back.

use super::Model;
use super::change::{GroupChange, apply, rebuild};
use super::codec::{SNAPSHOT_VERSION, get_map, get_version};
use super::decisions::Decisions;
use super::state::Group;
use crate::capture::{Capture, Piece};
use crate::codec::{CodecError, Decoder, Encoder};
use crate::cursor::SliceIds;
use crate::elastic::DecisionLog;
use crate::group::history::History;
use crate::ids::TopicId;

/// The model as it was at one moment.
#[derive(Debug)]
pub(crate) struct GroupsDraft {
    groups: Capture<String>,
    slice_ids: Vec<u8>,
    decisions: Capture<String>,
    next_decision: u64,
    /// `None` if there are none: the snapshot then has the bytes that older nodes read.
    histories: Option<Capture<String>>,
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

fn history_piece(group: &str, history: &History) -> Piece<()> {
    Piece::of(|e| {
        e.str(group);
        history.put(e);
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
            histories: (!model.histories.is_empty()).then(Capture::default),
        }
    }

    fn advance(&mut self, model: &Model, work: &mut usize) -> bool {
        self.groups.advance(&model.groups, work, group_piece)
            && self
                .decisions
                .advance(model.decisions.logs(), work, |group, log| {
                    decisions_piece(group, log)
                })
            && self.histories.as_mut().is_none_or(|histories| {
                histories.advance(&model.histories, work, |group, history| {
                    history_piece(group, history)
                })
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
        if let Some(histories) = self.histories {
            histories.put(&mut e);
        }
        e.into_bytes()
    }
}

impl Model {
    /// Reads a snapshot that [`Model::encode`] wrote.
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, CodecError> {
        let mut d = Decoder::new(bytes);
        let version = get_version(&mut d, "a snapshot of groups", SNAPSHOT_VERSION)?;
        let mut model = Self::default();
        d.list(|d| {
            let mut section = d.section()?;
            let change = GroupChange::get(&mut section)?;
            section.finish()?;
            apply(&mut model.groups, &change);
            Ok::<_, CodecError>(())
        })?;
        model.slice_ids = get_map(&mut d, |d| {
            let key = (TopicId(d.id()?), d.ivar32()?);
            Ok((key, SliceIds::get_from(d)?))
        })?;
        model.decisions = Decisions::get_from(&mut d, version)?;
        if d.remaining() > 0 {
            model.histories = get_map(&mut d, |d| Ok((d.string()?, History::get(d)?)))?;
            if model.histories.is_empty() {
                return Err(d.invalid("an empty list of histories follows the groups"));
            }
        }
        d.finish()?;
        Ok(model)
    }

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
            if let Some(histories) = &mut draft.histories {
                histories.before_change(id, || {
                    self.histories.get(id).map(|history| history_piece(id, history))
                });
            }
        }
    }
}
