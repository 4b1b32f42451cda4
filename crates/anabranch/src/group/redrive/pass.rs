//! Sends the records of the letters in one partition of the dead-letter topic, a portion at a time.
//!
//! Each write is announced in the [progress](super::progress) first. After an interruption the next run reads the target from
//! that time on, and finds the records that arrived by their marks.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use anabranch_wire::ErrorCode;

use super::Redrive;
use super::batches::{self, Outgoing};
use super::letter::{self, Letter};
use super::permissions;
use super::progress::{Progress, RANGES_BYTES_MAX, Store, Write};
use super::safety::{Reason, Source};
use super::topics::{self, Topic};
use crate::client::{OffsetSpec, TopicPartition};
use crate::failure::{Failure, Outcome};
use crate::time::now_ms;

/// Offsets of letters that are read and checked together.
const PORTION: i64 = 200;

/// How far the clock of a broker that sets the timestamps may be behind this machine's, in milliseconds.
const CLOCK_SKEW_MS: i64 = 600_000;

const RUN_AGAIN: &str = "run it again; that sends no record twice";

pub(super) struct Pass<'a, 'r> {
    pub(super) redrive: &'a mut Redrive<'r>,
    /// The partition of the letters.
    pub(super) at: &'a TopicPartition,
    pub(super) store: Store<'a>,
    pub(super) progress: Progress,
}

/// The records of a portion for one partition.
struct Delivery<'a> {
    topic: Topic,
    records: Vec<Outgoing<'a>>,
}

/// What the checks have found for a portion.
#[derive(Default)]
struct Findings {
    /// By the offset of the letter.
    reasons: BTreeMap<i64, Reason>,
    /// For each compacted partition: the offset below which its records are the latest of their keys.
    latest_below: BTreeMap<TopicPartition, i64>,
}

impl Pass<'_, '_> {
    /// Handles the letters at these offsets that are not done.
    pub(super) fn run(&mut self, offsets: Range<i64>) -> Outcome {
        self.find_interrupted_write()?;
        self.progress.finish(0..offsets.start);
        // A missing permission must show before a record is sent.
        self.save()?;
        for from in (self.progress.offset..offsets.end).step_by(PORTION as usize) {
            if self.redrive.room() > 0 {
                self.portion(from..offsets.end.min(from + PORTION))?;
            }
        }
        Ok(())
    }

    fn save(&mut self) -> Outcome {
        if self.redrive.args.execute {
            self.store.save(&self.progress)?;
        }
        Ok(())
    }

    fn find_interrupted_write(&mut self) -> Outcome {
        let Some(Write { target, time_ms }) = self.progress.write.take() else {
            return Ok(());
        };
        let redrive = &mut *self.redrive;
        let Some(topic) = redrive.topics.get(redrive.admin, &target.topic)? else {
            return Ok(());
        };
        let mut partitions = topics::partitions(&topic.description);
        partitions.retain(|at| topic.has_queues || *at == target);
        let since = OffsetSpec::AtTime(time_ms.saturating_sub(CLOCK_SKEW_MS));
        for start in redrive
            .admin
            .list_offsets(&Vec::from_iter(partitions.into_iter().map(|at| (at, since))))?
        {
            if let Some(error) = start.error {
                return Err(error.failure(&format!(
                    "look for an interrupted write in topic {}",
                    target.topic
                )));
            }
            let end = redrive.readers.all.end(&start.at)?;
            let from = if start.offset < 0 { end } else { start.offset };
            redrive.readers.all.read(&start.at, from..end, |record| {
                if let Some(offset) = letter::sent_for(record, &redrive.args.group, self.at.partition) {
                    self.progress.finish(offset..offset.saturating_add(1));
                }
            })?;
        }
        Ok(())
    }

    fn portion(&mut self, offsets: Range<i64>) -> Outcome {
        let mut letters = self.read(offsets)?;
        let mut findings = self.check(&mut letters)?;
        let mut deliveries = BTreeMap::new();
        let mut room = self.redrive.room();
        let args = self.redrive.args;
        for letter in letters.iter().filter(|letter| args.filter.has_key(letter)) {
            if room == 0 {
                break;
            }
            match findings.reasons.remove(&letter.offset) {
                Some(reason) => self.leave(letter.offset, &reason, letter.record.is_some()),
                None => room -= u64::from(self.prepare(letter, &mut deliveries)?),
            }
        }
        self.check_size(&deliveries)?;
        for (target, delivery) in &deliveries {
            self.deliver(target, delivery, findings.latest_below.get(target).copied())?;
        }
        self.progress.write = None;
        self.save()
    }

    /// Returns the group's letters that are not done and may match the filters. All other records count as done.
    fn read(&mut self, offsets: Range<i64>) -> Outcome<Vec<Letter>> {
        let args = self.redrive.args;
        let mut open = Vec::new();
        self.redrive
            .readers
            .all
            .read(self.at, offsets.clone(), |record| {
                if letter::is_of(record, &args.group) && !self.progress.is_done(record.offset) {
                    open.push((record.offset, Letter::parse(record)));
                }
            })?;
        let mut from = offsets.start;
        let mut letters = Vec::new();
        for (offset, letter) in open {
            self.progress.finish(from..offset);
            from = offset + 1;
            match letter {
                Some(letter) => letters.extend(Some(letter).filter(|letter| args.filter.may_match(letter))),
                None => self.leave(offset, &Reason::Malformed, false),
            }
        }
        self.progress.finish(from..offsets.end);
        Ok(letters)
    }

    fn check(&mut self, letters: &mut [Letter]) -> Outcome<Findings> {
        let redrive = &mut *self.redrive;
        let mut by_source: BTreeMap<TopicPartition, Vec<&mut Letter>> = BTreeMap::new();
        for letter in letters {
            by_source.entry(letter.source.clone()).or_default().push(letter);
        }
        let mut findings = Findings::default();
        let to = redrive.args.to.as_ref();
        for (at, mut letters) in by_source {
            let source = Source {
                at: &at,
                topic: if redrive.sources.contains(&at) {
                    redrive.topics.get(redrive.admin, &at.topic)?
                } else {
                    None
                },
                has_target: to.is_some(),
                goes_back: to.is_none_or(|to| *to == at.topic),
            };
            let verdicts = source.check(&redrive.readers, &mut letters)?;
            findings.reasons.extend(verdicts.reasons);
            findings
                .latest_below
                .extend(verdicts.latest_below.map(|end| (at, end)));
        }
        Ok(findings)
    }

    /// Names a letter whose record is not sent.
    fn leave(&mut self, offset: i64, reason: &Reason, has_record: bool) {
        let is_kept = !reason.is_final(has_record) && !self.redrive.args.skip_unsafe;
        if !is_kept {
            self.progress.finish(offset..offset + 1);
        }
        self.redrive.report.note_unsent(self.at, offset, reason, is_kept);
    }

    /// Adds the record of a letter to the delivery for its partition. Returns `false` if it does not fit.
    fn prepare<'l>(
        &mut self,
        letter: &'l Letter,
        deliveries: &mut BTreeMap<TopicPartition, Delivery<'l>>,
    ) -> Outcome<bool> {
        let args = self.redrive.args;
        let topic = self
            .redrive
            .target(args.to.as_ref().unwrap_or(&letter.source.topic))?;
        let bytes_max = topic.bytes_max;
        let Some(outgoing) = Outgoing::new(letter, &args.group, self.at.partition, bytes_max)? else {
            self.leave(letter.offset, &Reason::TooLarge(bytes_max), true);
            return Ok(false);
        };
        let delivery = deliveries.entry(topic.partition_for(letter.source.partition));
        let delivery = delivery.or_insert_with(|| Delivery {
            topic: topic.clone(),
            records: Vec::new(),
        });
        delivery.records.push(outgoing);
        Ok(true)
    }

    /// Fails if the progress could not be stored after these deliveries.
    fn check_size(&self, deliveries: &BTreeMap<TopicPartition, Delivery<'_>>) -> Outcome {
        let mut after = self.progress.clone();
        for outgoing in deliveries.values().flat_map(|delivery| &delivery.records) {
            after.finish(outgoing.letter.offset..outgoing.letter.offset + 1);
        }
        if after.ranges().len() <= RANGES_BYTES_MAX {
            return Ok(());
        }
        Err(Failure::failed(format!(
            "too many letters of {}-{} are left between those that are sent, for a committed offset to list them",
            self.at.topic, self.at.partition
        ))
        .hint("send those first with a wider filter, or pass over the unsafe ones with --skip-unsafe"))
    }

    fn deliver(
        &mut self,
        target: &TopicPartition,
        delivery: &Delivery<'_>,
        latest_below: Option<i64>,
    ) -> Outcome {
        if !self.redrive.args.execute {
            self.note_sent(target, &delivery.records);
            return Ok(());
        }
        let time_ms = now_ms();
        self.progress.write = Some(Write {
            target: target.clone(),
            time_ms,
        });
        self.save()?;
        let mut rest = &delivery.records[..];
        while !rest.is_empty() {
            let batch;
            (batch, rest) = rest.split_at(batches::batch_len(rest, delivery.topic.bytes_max));
            self.send(target, &delivery.topic, batch, latest_below)?;
        }
        Ok(())
    }

    /// Writes one batch. If the broker rejects a record of it, the others are written without that.
    fn send(
        &mut self,
        target: &TopicPartition,
        topic: &Topic,
        batch: &[Outgoing<'_>],
        latest_below: Option<i64>,
    ) -> Outcome {
        use ErrorCode::{InvalidRecord, MessageTooLarge, RecordListTooLarge};
        let place = format!("write to {}-{}", target.topic, target.partition);
        let mut partitions = topic.description.partitions.iter();
        let leader = partitions
            .find(|one| one.partition == target.partition)
            .and_then(|one| one.leader);
        let leader = leader
            .ok_or_else(|| Failure::failed(format!("cannot {place}: it has no leader")).hint(RUN_AGAIN))?;
        let records = batches::encode(batch, now_ms())?;
        let written = self.redrive.admin.produce(leader, target, records);
        match (written.map_err(|failure| failure.hint(RUN_AGAIN))?, batch) {
            (Ok(first), _) => {
                self.note_sent(target, batch);
                latest_below.map_or(Ok(()), |from| self.check_still_latest(target, from..first, batch))
            }
            (Err(error), _)
                if ![InvalidRecord, MessageTooLarge, RecordListTooLarge]
                    .into_iter()
                    .any(|code| error.is(code)) =>
            {
                let failure = error.failure(&place).hint(RUN_AGAIN);
                Err(permissions::explain(failure, &error, "Write", &target.topic))
            }
            (Err(error), [only]) => {
                self.leave(only.letter.offset, &Reason::Rejected(error.sentence()), true);
                Ok(())
            }
            (Err(_), _) => batch
                .chunks(1)
                .try_for_each(|one| self.send(target, topic, one, latest_below)),
        }
    }

    fn note_sent(&mut self, target: &TopicPartition, records: &[Outgoing<'_>]) {
        for outgoing in records {
            self.progress
                .finish(outgoing.letter.offset..outgoing.letter.offset + 1);
        }
        self.redrive.report.note_sent(target, records.len());
    }

    /// Fails if a producer has written one of a batch's keys between the check and the batch. No request can rule that out.
    fn check_still_latest(
        &self,
        target: &TopicPartition,
        between: Range<i64>,
        batch: &[Outgoing<'_>],
    ) -> Outcome {
        let keys = BTreeSet::from_iter(batch.iter().map(|outgoing| outgoing.letter.key()));
        let mut newer = Vec::new();
        self.redrive.readers.all.read(target, between, |record| {
            if keys.contains(&record.key) {
                newer.push(record.offset.to_string());
            }
        })?;
        if newer.is_empty() {
            return Ok(());
        }
        Err(Failure::failed(format!(
            "older values now follow the records at the offsets {} of the compacted partition {}-{}, which arrived during the redrive",
            newer.join(", "),
            target.topic,
            target.partition
        ))
        .hint("write those records again, and use --to while producers run"))
    }
}
