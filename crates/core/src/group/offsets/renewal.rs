//! Restarts the retention of an offset at each commit of a member, as on Kafka, also if the commit changes no position.

use crate::cursor::{Cursor, Fault, Plain};
use crate::group::coordinator::GroupCoordinator;
use crate::group::hooks::Hooks;
use crate::group::model::TopicPartition;
use crate::group::model::change::GroupChange;
use crate::group::step::Step;

impl<H: Hooks> GroupCoordinator<H> {
    /// Gives the present time to the cursors of these partitions, in which a commit has just succeeded.
    pub(super) fn renew_offsets(&mut self, step: &mut Step<'_>, group: &str, partitions: &[TopicPartition]) {
        if self.planted.is(Fault::RetentionNotRenewed) {
            return;
        }
        let commit_ms = step.now.wall_ms;
        let mut cursors = Vec::new();
        for &tp in partitions {
            let cursor = self.model.view(group).cursor(tp);
            match cursor.filter(|cursor| cursor.commit_ms() != commit_ms) {
                Some(Cursor::Plain(plain)) => {
                    let renewed = Plain {
                        commit_ms,
                        expires_ms: plain.renewed_expiry_ms(commit_ms),
                        ..plain.clone()
                    };
                    cursors.push((tp.0, tp.1, Cursor::Plain(renewed)));
                }
                Some(Cursor::Divided(_)) => {
                    self.with_hooks(step, group, |hooks, group| hooks.renew_split(group, tp));
                }
                None => {}
            }
        }
        if !cursors.is_empty() {
            let group = group.to_owned();
            self.record(step, GroupChange::Cursors { group, cursors });
        }
    }
}
