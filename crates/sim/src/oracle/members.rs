//! What members and outsiders tell the oracles of groups whose members may share partitions.

use anabranch_core::cursor::SliceOffset;
use anabranch_wire::batch::BatchHeader;

use super::boundary::Side;
use super::commits::Key;
use super::exemptions::Exemption;
use super::placement::Strand;
use super::{
    Oracles, Verdict, Violation, log_offset, outside, progress, slice_of, slices, truth, watch, work,
};
use crate::message::{Got, Tp};
use crate::sights::Sight;

impl Oracles {
    /// What is known of a partition.
    pub(super) fn facts<'a>(&'a self, records: &'a truth::Records, tp: Tp) -> progress::Facts<'a> {
        progress::Facts {
            records,
            delivery: &self.delivery,
            start: watch::start_of(self.replay.node(), &self.log_start, tp),
        }
    }

    /// Notes a member's assignment callback for a partition.
    pub fn take(&mut self, group: &str, tp: Tp, client: usize, member: &str) {
        let key = (group.to_owned(), tp);
        self.story.add(self.step, Some(&key), || {
            format!("client {client} ({member}) is assigned the partition")
        });
        self.replays.assigned(client, tp, self.step);
        self.callbacks.assigned(&key, client, member, self.step);
        self.steering.assigned(&key, member);
        self.starts.assigned(&key);
        self.deferrals.assigned(client, &key, self.step);
        let replay = &self.replay;
        // Of a topic that was deleted while the answer was under way there is nothing to own: those who shared a partition of
        // it give it up one by one, as the broker's own state shows (`Ownership::durable`).
        let is_gone = replay.node().topic_by_id(tp.0).is_none();
        if is_gone || replay.is_shared(group, tp) {
            return self.ownership.share((group, tp), client, member);
        }
        let is_member = |member: &str| replay.is_member(group, member);
        let overdue_ms = self.ms_at(self.step).checked_sub(self.removals.rebalance_ms);
        if let Some(ousted) = self.ownership.oust(group, tp, overdue_ms, is_member) {
            self.exemptions.note(Exemption::MissedRebalance);
            self.callbacks.revoked(&key, ousted, None);
            self.work.dropped(ousted);
        }
        let verdict = self.ownership.take((group, tp), client, member, is_member);
        self.judge(verdict);
    }

    /// Notes that a member has finished its revocation callback for a partition, or has lost the partition.
    pub fn revoked(&mut self, worker: &work::Worker<'_>, tp: Tp) {
        let (key, client) = ((worker.group.to_owned(), tp), worker.client);
        self.story.add(self.step, Some(&key), || {
            format!("client {client} ({}) has revoked the partition", worker.member)
        });
        self.ownership.give_up(worker.group, tp, client);
        self.steering.revoked(client, tp);
        self.marks.revoked(client, &key);
        self.replays.revoked(client, Some(tp));
        self.deferrals.revoked(client, Some(tp));
        let is_member = self.replay.is_member(worker.group, worker.member);
        self.callbacks
            .revoked(&key, client, is_member.then_some(self.step));
    }

    /// Notes that a client's process has ended, without any callback.
    pub fn died(&mut self, client: usize) {
        self.ownership.died(client);
        self.callbacks.died(client);
        self.rising.died(client);
        self.steering.resumed(client, None);
        self.replays.revoked(client, None);
        self.deferrals.revoked(client, None);
    }

    /// A member takes a record in hand: that is its delivery.
    pub fn begins(&mut self, worker: &work::Worker<'_>, tp: Tp, offset: i64) {
        let key = (worker.group.to_owned(), tp);
        self.judge(self.enabling.check_offset(&key, offset));
        let at = log_offset(offset);
        let slot = self.replay.truth().of(tp).and_then(|records| records.at(at));
        self.story.add(self.step, Some(&key), || {
            let slot = slot.map_or(-1, |(_, slot)| i32::from(slot.get()));
            format!(
                "client {} ({}) begins the record at {at}, of slot {slot}",
                worker.client, worker.member
            )
        });
        if slice_of(offset).is_some() {
            self.unproven.end(worker.client, tp);
        } else if let Some(exemption) = self.unproven.exemption(worker.client, &key) {
            self.exemptions.note(exemption);
            return self.handed(worker, tp, offset);
        }
        if self.ownership.is_ousted(worker.client, tp) {
            return self.handed(worker, tp, offset);
        }
        if slice_of(offset).is_some() {
            self.marks.reads_slice(worker.client, &key);
            self.commits.rewinds.stands_at_end(worker.client, &key, None);
        }
        let since = slice_of(offset).and_then(|id| self.slices.since(tp, id));
        let side = self.slices.side(tp, offset);
        let replay = &self.replay;
        let is_member = |member: &str| replay.is_member(worker.group, member);
        let records = replay.truth().of(tp);
        let verdict = match records.and_then(|records| Some((records, records.strand(at)?))) {
            Some((records, slot)) => self.work.begins(
                worker,
                &key,
                work::Delivered {
                    offset: at,
                    slot,
                    since,
                    side,
                },
                is_member,
                &progress::Facts {
                    records,
                    delivery: &self.delivery,
                    start: watch::start_of(replay.node(), &self.log_start, tp),
                },
            ),
            None => Err(Violation::new(
                work::ORDER,
                format!("{key:?}: a record at {at}, where nothing is durable"),
            )),
        };
        let counts = is_member(worker.member);
        if verdict == Ok(true) {
            self.exemptions.note(Exemption::OrderAcrossBoundary);
            self.deferrals.sights.insert(Sight::NewRecordFirst);
            self.judge(self.deferrals.check_overtaking(&key, offset, since));
        }
        self.judge(verdict.map(drop).map_err(|violation| violation.about(&key)));
        if counts && slice_of(offset).is_some() {
            let verdict = self.check_barriers(worker, &key, at, side);
            self.judge(verdict.map_err(|violation| violation.about(&key)));
        }
        if counts {
            self.judge(self.check_not_stopped(&key, worker.member, at));
            self.delivery.processed(&key, at, at + 1);
            self.replays.delivered(&key, at);
            self.idle.worked(worker.member);
            match self.rising.begins(worker.client, &key, slice_of(offset)) {
                Ok(None) => {}
                Ok(Some(exemption)) => self.exemptions.note(exemption),
                Err(_) if self.slices.may_be_out_of_ids(tp) => self.exemptions.note(Exemption::FallForIds),
                Err(violation) => self.judge(Err(violation.about(&key))),
            }
            if let Some((id, slot)) = slot {
                let verdict = self.check_owner(worker, &key, (Strand::of(id, slot), side), offset);
                self.judge(verdict.map_err(|violation| violation.about(&key)));
            }
        } else if self.removals.has_outlasted_rebalance(worker) {
            self.exemptions.note(Exemption::RemovedInLongBatch);
        } else {
            self.exemptions.note(Exemption::RemovedMember);
        }
    }

    /// Checks how the slot of a record came to the member that begins it.
    fn check_owner(
        &mut self,
        worker: &work::Worker<'_>,
        key: &Key,
        (slot, side): (Strand, Side),
        offset: i64,
    ) -> Verdict {
        let replay = &self.replay;
        // The others go on without a record that was deleted after its delivery.
        if log_offset(offset) < watch::start_of(replay.node(), &self.log_start, key.1) {
            return Ok(());
        }
        let is_member = |member: &str| replay.is_member(worker.group, member);
        // Whole partitions move one by one in the consumer protocol, as on Kafka.
        if self.callbacks.topics_are_joined && slice_of(offset).is_some() {
            self.callbacks
                .check_join(key, worker.client, (slot, side), is_member)?;
            self.sights.push(Sight::JoinedInSplit);
        }
        let seen = self
            .callbacks
            .begins(key, worker.client, (slot, side), self.step, is_member)?;
        if seen == Some(Sight::MovedSeamlessly) {
            self.exemptions.note(Exemption::SeamlessMove);
        }
        self.sights.extend(seen);
        match self.deferrals.begins(worker.client, key, side, slice_of(offset)) {
            Ok(None) => {}
            Ok(Some(exemption)) => self.exemptions.note(exemption),
            Err(_) if self.replay.truth().has_unopened_batch() => {
                self.exemptions.note(Exemption::BothSidesAtBatch);
            }
            Err(violation) => return Err(violation),
        }
        Ok(())
    }

    /// A member has got an answer to its fetch. Returns the records at or behind the position that it asked for.
    pub fn read_as_member(&mut self, reader: &slices::Reader<'_>, got: &Got) -> slices::Found {
        let key = (reader.group.to_owned(), got.tp);
        // A member that would skip records of an unsplit partition is taken forward into a slice.
        let first = got
            .batches
            .first()
            .and_then(|bytes| BatchHeader::peek(bytes).ok());
        let is_redirected = first.is_some_and(|header| slice_of(header.base_offset).is_some());
        if slice_of(got.asked).is_none() && !is_redirected {
            let records = self.read(reader.who, got.tp, got.asked, got.high_watermark, &got.batches);
            let end = records.last().map_or(got.asked, |(offset, _)| offset + 1);
            return slices::Found {
                records,
                end,
                ..slices::Found::default()
            };
        }
        let none = truth::Records::default();
        let records = self.replay.truth().of(got.tp).unwrap_or(&none);
        match self.slices.read(reader, got, records) {
            Ok(found) => {
                if let Some((last, _)) = found.records.last() {
                    self.story.add(self.step, Some(&key), || {
                        let (asked, last) =
                            (SliceOffset::from_wire(got.asked), SliceOffset::from_wire(*last));
                        let count = found.records.len();
                        format!(
                            "{} asks at {asked:?} and gets {count} records up to {last:?}",
                            reader.who
                        )
                    });
                }
                for (offset, id) in &found.records {
                    let at = log_offset(*offset);
                    let verdict = self.agreement.observe(got.tp, at, *id, reader.who);
                    self.judge(verdict);
                }
                let verdict = self.check_unfiltered(&key, &found.unfiltered);
                self.judge(verdict.map_err(|violation| violation.about(&key)));
                found
            }
            Err(violation) => {
                self.judge(Err(violation.about(&key)));
                slices::Found::default()
            }
        }
    }

    /// Somebody asked at step `began` for a group's committed offset: this member of it, or an outsider.
    pub fn found(&mut self, key: &Key, member: Option<&str>, offset: i64, began: u64) {
        // A topic that is being deleted takes its offsets with it.
        if offset == super::commits::NONE && self.replay.node().topic_by_id(key.1.0).is_none() {
            return;
        }
        // A node is asked by name, which a new topic may have taken meanwhile.
        if let Some(name) = self.deleted_in_kafka.get(&key.1.0)
            && let Some(successor) = self.replay.node().topic_by_name(name)
            && self
                .commits
                .read(&(key.0.clone(), (successor.id, key.1.1)), offset, began)
                .is_ok()
        {
            return;
        }
        self.judge(self.enabling.check_offset(key, offset));
        let at = SliceOffset::from_wire(offset);
        self.story.add(self.step, Some(key), || {
            format!("{} is told to begin at {at:?}", member.unwrap_or("an outsider"))
        });
        let is_slice = at.is_some_and(|at| at.slice().is_some());
        let was_divided = self.progress.was_divided(key);
        let mut verdict = Ok(());
        if let (Some(member), Some(at), true) = (member, at, was_divided || is_slice) {
            let reader = slices::Reader {
                who: "a member",
                group: &key.0,
                member,
                is_member: self.replay.is_member(&key.0, member),
            };
            verdict = self.slices.told(&reader, key.1, at, began, self.replay.groups());
        }
        if !is_slice && !was_divided {
            verdict = self.commits.read(key, offset, began);
        } else if !is_slice {
            let records = self.replay.truth().in_group(key);
            let facts = records.map(|records| self.facts(records, key.1));
            let read = self
                .outside
                .read(key, offset, began, &self.progress, facts.as_ref());
            verdict = verdict.and(read);
        } else if member.is_none() {
            let detail = format!("{key:?}: an outsider is told {at:?}");
            verdict = Err(Violation::new(outside::SENTENCE, detail));
        }
        self.judge(verdict.map_err(|violation| violation.about(key)));
    }

    /// A commit of a member is acknowledged.
    pub fn committed_by(&mut self, key: &Key, member: &str, offset: i64, began: u64) {
        self.steering.acknowledged(member, key.1, offset);
        self.replays.committed(key, member, began);
        let start = watch::start_of(self.replay.node(), &self.log_start, key.1);
        if let Some(at) = SliceOffset::from_wire(offset) {
            self.story
                .add(self.step, Some(key), || format!("{member} has committed {at:?}"));
            let verdict = self
                .slices
                .committed(key, member, (at, began), start, self.replay.groups());
            self.judge(verdict.map_err(|violation| violation.about(key)));
        }
    }
}
