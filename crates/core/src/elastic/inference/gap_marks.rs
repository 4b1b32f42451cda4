//! The end of a mark for a stall at a gap. An outage downstream looks the same, so such a mark is not for good.

use crate::elastic::inference::Inference;
use crate::group::GroupChange;
use crate::group::model::GroupEdit;
use crate::limits::GAP_MARK_MS;

/// The words by which the stored reason of such a mark is known, also one of release 0.2.0.
pub(super) const AT_GAP: &str = "at the gap in its slice";

/// The same for a split in which no member has advanced.
pub(super) const NO_PROGRESS: &str = "have stopped at the first records of their slices";

/// The marks of one group. A restart of the broker begins the time again.
#[derive(Debug, Default)]
pub(super) struct GapMark {
    /// Since when the group has one, in monotonic milliseconds.
    since_ms: Option<u64>,
    /// How many have ended.
    ended: u32,
}

impl GapMark {
    /// Returns how long the current or next mark lasts. Each new try repeats records of a group that does stall at gaps.
    pub(super) fn duration_ms(&self) -> u64 {
        GAP_MARK_MS.saturating_mul(8_u64.saturating_pow(self.ended))
    }

    /// Clears the mark once the splits have ended, if its time is over or the group has been declared.
    pub(super) fn review(&mut self, group: &mut GroupEdit<'_, '_>) {
        let (view, now_ms) = (group.view(), group.now().mono_ms);
        let is_marked = view
            .never_split()
            .is_some_and(|reason| reason.contains(AT_GAP) || reason.contains(NO_PROGRESS));
        self.since_ms = is_marked.then(|| self.since_ms.unwrap_or(now_ms));
        let is_over = |since_ms| {
            let is_due = now_ms.saturating_sub(since_ms) >= self.duration_ms();
            view.split_cursors().next().is_none() && (is_due || Inference::of(view, group.topics()).is_none())
        };
        if self.since_ms.is_some_and(is_over) {
            (self.since_ms, self.ended) = (None, self.ended.saturating_add(1));
            group.notice("the group may be split again: its mark for a stall has ended".to_owned());
            group.record(GroupChange::NeverSplit {
                group: group.id.to_owned(),
                reason: None,
            });
        }
    }
}
