//! A record that no member can process: an operator has the group go on without it.

use super::Key;
use crate::cursor::{Cursor, Record};
use crate::group::coordinator::{Coordinator, Effects, Step};
use crate::group::topics::Topics;
use crate::ids::{Now, Offset};

/// Why a record was not skipped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NotSkipped {
    /// The group does not exist, or has committed nothing of the partition.
    Unknown,
    /// Members do not share the partition. Its only reader would commit its own position again.
    NotDivided,
    /// The record is none at which a member stands. Those are these, with their members.
    NotNext(Vec<(String, Offset)>),
}

impl Coordinator {
    /// Counts a record as done, at which a member stands. Whoever has it in hand keeps it until it asks for its position again.
    pub fn skip_record(
        &mut self,
        now: Now,
        topics: &dyn Topics,
        group: &str,
        key: Key,
        offset: Offset,
    ) -> (Result<(), NotSkipped>, Effects) {
        let mut step = Step::new(now, topics);
        if self.skip_set_aside(&mut step, group, key, offset) {
            return (Ok(()), step.effects);
        }
        let found = match self.cursor(group, key) {
            None => Err(NotSkipped::Unknown),
            Some(Cursor::Plain(_)) => Err(NotSkipped::NotDivided),
            Some(Cursor::Divided(divided)) => {
                let mut firsts: Vec<(String, Offset)> = self.with_live(group, key, |live| {
                    let firsts = divided.firsts_in_hand(live);
                    let named = firsts.filter_map(|(name, first)| {
                        Some((divided.chain(name)?.member().to_owned(), first.offset))
                    });
                    named.collect()
                });
                firsts.sort_by_key(|(_, first)| *first);
                match firsts.iter().find(|(_, first)| *first == offset) {
                    Some((member, _)) => Ok(member.clone()),
                    None => Err(NotSkipped::NotNext(firsts)),
                }
            }
        };
        let done = found.map(|member| {
            self.edit_cursor(&mut step, group, key, |edit| edit.skip(offset));
            let topic = step.topics.by_id(key.0).map_or("", |topic| topic.name);
            let text = format!(
                "an operator skipped the record at offset {offset} of {topic}/{}, at which member {member} stood",
                key.1
            );
            step.notice(group, text);
            self.keep_promises(&mut step, group, key);
        });
        (done, step.effects)
    }

    /// The same for a slow record that waits for a member. Says whether it was one.
    fn skip_set_aside(&mut self, step: &mut Step<'_>, group: &str, key: Key, offset: Offset) -> bool {
        let mut aside = self.set_aside(step.now.mono_ms, group, key).into_iter();
        let Some((slot, _)) = aside.find(|(_, aside)| aside.record.offset == offset) else {
            return false;
        };
        let record = Record { offset, slot };
        if self.edit_cursor(step, group, key, |edit| edit.skip_loose(record)) != Some(Ok(())) {
            return false;
        }
        let topic = step.topics.by_id(key.0).map_or("", |topic| topic.name);
        let text = format!(
            "an operator skipped the slow record at offset {offset} of {topic}/{}",
            key.1
        );
        step.notice(group, text);
        self.plan_soon(step, group);
        true
    }
}
