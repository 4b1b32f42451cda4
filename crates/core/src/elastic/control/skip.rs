//! An operator's request to skip a record that no member can process.

use super::Control;
use crate::cursor::{Cursor, Record};
use crate::elastic::delivery::Delivery;
use crate::elastic::ownership::Ownership;
use crate::group::model::{GroupEdit, TopicPartition};
use crate::ids::Offset;

/// Why a record was not skipped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NotSkipped {
    /// The group does not exist, or has no committed offset in the partition.
    Unknown,
    /// The partition is unsplit. Its only reader would commit its own position again.
    NotDivided,
    /// The record is no member's first uncommitted one. Lists those, with their members.
    NotNext(Vec<(String, Offset)>),
}

impl Control {
    /// Marks a record as processed: a member's first uncommitted one, or a slow record that is set aside.
    pub(crate) fn skip_record(
        &mut self,
        group: &mut GroupEdit<'_, '_>,
        (ownership, delivery): (&mut Ownership, &Delivery),
        tp: TopicPartition,
        offset: Offset,
    ) -> Result<(), NotSkipped> {
        let topic = group.topics().by_id(tp.0).map_or("", |topic| topic.name);
        let searches = delivery.searches(group.view(), ownership, tp);
        let set_aside = searches.map(|searches| searches.set_aside(group.now().mono_ms));
        let mut set_aside = set_aside.into_iter().flatten();
        if let Some((slot, _)) = set_aside.find(|(_, aside)| aside.record.offset == offset)
            && ownership.edit_cursor(group, tp, |edit| edit.skip_loose(Record { offset, slot }))
                == Some(Ok(()))
        {
            group.notice(format!(
                "an operator skipped the slow record at offset {offset} of {topic}/{}",
                tp.1
            ));
            self.plan_soon(group);
            return Ok(());
        }
        let member = member_at(group, ownership, tp, offset)?;
        ownership.edit_cursor(group, tp, |edit| edit.skip(offset));
        group.notice(format!(
            "an operator skipped the record at offset {offset} of {topic}/{}, at which member {member} stood",
            tp.1
        ));
        ownership.grant_pending(group, tp);
        Ok(())
    }
}

/// Returns the member whose first uncommitted record has this offset.
fn member_at(
    group: &GroupEdit<'_, '_>,
    ownership: &Ownership,
    tp: TopicPartition,
    offset: Offset,
) -> Result<String, NotSkipped> {
    let split = match group.view().cursor(tp) {
        None => return Err(NotSkipped::Unknown),
        Some(Cursor::Plain(_)) => return Err(NotSkipped::NotDivided),
        Some(Cursor::Divided(split)) => split,
    };
    let mut firsts: Vec<(String, Offset)> = ownership.positions(group.view()).with_live(tp, |live| {
        let firsts = split.firsts_in_hand(live);
        firsts
            .filter_map(|(name, first)| Some((split.chain(name)?.member().to_owned(), first.offset)))
            .collect()
    });
    firsts.sort_by_key(|(_, first)| *first);
    match firsts.iter().find(|(_, first)| *first == offset) {
        Some((member, _)) => Ok(member.clone()),
        None => Err(NotSkipped::NotNext(firsts)),
    }
}
