//! A member that sends its heartbeats and owes no revocation stays in its group.
//!
//! The other oracles do not count what a removed member does, so the broker could otherwise excuse itself by a removal.

use std::collections::BTreeMap;

use super::{Oracles, Verdict, Violation};
use crate::client::member::{REBALANCE_MS, SESSION_MS, Style};

/// The sentence.
pub const SENTENCE: &str = "a member is removed only if it has left, was replaced, or has let a timeout pass";

/// Until when the session of each member lasts at least, in milliseconds since the start of the run.
#[derive(Debug, Default)]
pub struct Removals {
    /// The session timeout of the consumer protocol, in milliseconds.
    pub modern_session_ms: u64,
    sessions: BTreeMap<String, u64>,
}

impl Removals {
    fn renew(&mut self, member: &str, sent_ms: u64, style: Style) {
        let session_ms = match style {
            Style::Modern => self.modern_session_ms,
            Style::Eager | Style::Cooperative => u64::from(SESSION_MS.unsigned_abs()),
        };
        // The response to its next heartbeat may ask for a revocation, and get lost.
        let timeout_ms = session_ms.min(u64::from(REBALANCE_MS.unsigned_abs()));
        self.sessions.insert(member.to_owned(), sent_ms + timeout_ms);
    }

    /// Notes that a member leaves, or that another process is going to take its instance id.
    pub fn leaves(&mut self, member: &str) {
        self.sessions.remove(member);
    }

    /// Checks a durable removal.
    pub(super) fn removed(&mut self, member: &str, now_ms: u64) -> Verdict {
        match self.sessions.remove(member) {
            Some(until_ms) if now_ms < until_ms => {
                let detail =
                    format!("{member} is removed at {now_ms} ms, and its session lasts until {until_ms} ms");
                Err(Violation::new(SENTENCE, detail))
            }
            Some(_) | None => Ok(()),
        }
    }
}

impl Oracles {
    /// Notes that a heartbeat which was sent at the step `sent` has succeeded, and has left its member nothing to do.
    pub fn heartbeat_succeeded(&mut self, member: &str, sent: u64, style: Style) {
        self.removals.renew(member, self.ms_at(sent), style);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_removal_within_the_session_is_noticed_unless_the_member_has_left() {
        let mut oracle = Removals::default();
        for member in ["a", "b", "c"] {
            oracle.renew(member, 1_000, Style::Eager);
        }
        oracle.leaves("c");
        assert!(oracle.removed("a", 6_999).is_err());
        oracle.removed("b", 7_000).unwrap();
        oracle.removed("c", 1_001).unwrap();
    }

    #[test]
    fn a_silent_member_may_be_removed_at_a_rebalance_timeout_that_is_shorter_than_its_session() {
        let mut oracle = Removals {
            modern_session_ms: 20_000,
            ..Removals::default()
        };
        for member in ["a", "b"] {
            oracle.renew(member, 1_000, Style::Modern);
        }
        assert!(oracle.removed("a", 8_999).is_err());
        oracle.removed("b", 9_000).unwrap();
    }
}
