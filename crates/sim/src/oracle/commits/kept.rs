//! Members keep running through the rewind of a suspended group, and may repeat an offset from before it. The broker cannot tell
//! that from a new commit of the same offset, so it may acknowledge either and store nothing. That only repeats records.

use anabranch_core::cursor::Cursor;

use super::{Commits, Key};
use crate::oracle::Oracles;
use crate::oracle::exemptions::Exemption;

impl Commits {
    /// Notes that a tool is about to rewind a partition of a suspended group.
    pub fn rewinding(&mut self, key: &Key) {
        let written = self.registers.get(key).into_iter().flatten();
        let kept = self.kept.entry(key.clone()).or_default();
        kept.extend(written.map(|write| write.value));
    }
}

impl Oracles {
    /// Notes that a member's commit which was sent at the step `sent` is acknowledged.
    pub fn commit_acknowledged(&mut self, key: &Key, offset: i64, sent: u64) {
        let cursor = self.replay.groups().cursor_of(&key.0, key.1);
        let is_unstored = matches!(cursor, Some(Cursor::Plain(plain)) if plain.offset != offset);
        let is_kept = self
            .commits
            .kept
            .get(key)
            .is_some_and(|kept| kept.contains(&offset));
        if is_unstored && is_kept {
            self.exemptions.note(Exemption::KeptAfterRewind);
        } else {
            self.commits.ended(key, offset, sent, self.step);
        }
    }
}
