//! The retention of an offset counts from the members' last commit, also if that changed no position. So an acknowledged commit
//! gives its time to the durable cursor, and at a node it reaches Kafka.

use std::collections::BTreeMap;

use anabranch_core::cursor::{ChainState, Cursor};
use anabranch_core::node::Node;

use super::Key;
use crate::oracle::{Oracles, Verdict, Violation, slice_of};
use crate::world::World;

/// The sentence.
pub(crate) const SENTENCE: &str = "the retention of an offset counts from the members' last commit";

/// The steps of the latest commits.
#[derive(Debug, Default)]
pub struct Retention {
    /// The wall clock at the start of the run, as it is set now, in milliseconds.
    wall_start_ms: i64,
    skew_ms: i64,
    /// The first step since the wall clock was last set.
    steady_since: u64,
    /// When the latest acknowledged commit was sent.
    sent: BTreeMap<Key, u64>,
    /// When Kafka last got one.
    in_kafka: BTreeMap<Key, u64>,
    /// The commits that Kafka must get before the run ends. Members go on repeating theirs.
    due: Option<BTreeMap<Key, u64>>,
}

impl Retention {
    /// Notes the clocks at the start of a step.
    pub fn clock(&mut self, world: &World) {
        if std::mem::replace(&mut self.skew_ms, world.wall_skew_ms()) != world.wall_skew_ms() {
            self.steady_since = world.step();
        }
        self.wall_start_ms = world.now().wall_ms - world.elapsed_ms() as i64;
    }

    /// Notes that Kafka has stored a commit.
    pub fn mirrored(&mut self, key: &Key, step: u64) {
        self.in_kafka.insert(key.clone(), step);
    }

    /// Returns whether the run has begun to wait for Kafka to get the last commits.
    pub fn is_due(&self) -> bool {
        self.due.is_some()
    }

    /// Checks that Kafka has got the commits that were acknowledged before the first call.
    pub fn check_mirrored(&mut self, node: &Node) -> Verdict {
        let due = self.due.get_or_insert_with(|| self.sent.clone());
        let mut missing = due
            .iter()
            .filter(|(key, sent)| self.in_kafka.get(*key) < Some(*sent));
        // A node that has lost a group's lock has dropped its cursors.
        match missing.find(|(key, _)| node.groups().cursor_of(&key.0, key.1).is_some()) {
            Some((key, sent)) => {
                let detail =
                    format!("{key:?} was committed at step {sent}, and Kafka has got no commit since");
                Err(Violation::new(SENTENCE, detail).about(key))
            }
            None => Ok(()),
        }
    }
}

impl Oracles {
    /// Checks a member's acknowledged commit of its present position, which it sent at the step `sent`.
    pub fn renewed(&mut self, key: &Key, member: &str, offset: i64, sent: u64) {
        let Some(cursor) = self.replay.groups().cursor_of(&key.0, key.1) else {
            return;
        };
        let is_own = match cursor {
            Cursor::Plain(plain) => plain.offset == offset,
            Cursor::Divided(split) => slice_of(offset)
                .and_then(|id| split.chain_with(id))
                .is_some_and(|(_, chain)| chain.member() == member && chain.state() == ChainState::Held),
        };
        if !is_own || sent <= self.commits.retention.steady_since {
            return;
        }
        let stored_ms = cursor.commit_ms();
        let sent_ms = self.commits.retention.wall_start_ms + self.ms_at(sent) as i64;
        self.commits.retention.sent.insert(key.clone(), sent);
        if stored_ms < sent_ms {
            let detail =
                format!("{key:?}: {member} has committed at {sent_ms}, and the cursor has {stored_ms}");
            self.judge(Err(Violation::new(SENTENCE, detail).about(key)));
        }
    }
}
