//! The groups and transactions of one cycle. Even cycles use topics and groups that last for the whole run, and
//! odd cycles new ones.

use std::fmt;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::thread;
use std::time::{Duration, Instant};

use anabranch_peer::Acknowledgement::Accept;
use anabranch_peer::{Connection, ShareMember};
use anabranch_wire::msg::DeleteGroupsRequest;
use anyhow::{Context, Result, ensure};
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use rdkafka::{ClientConfig, Message, Offset, TopicPartitionList};

use crate::drive::admin::Admin;
use crate::elastic::api;
use crate::elastic::backlog::{Backlog, Keys, identity};
use crate::elastic::crew::{Crew, Job, Protocol};
use crate::elastic::verdict::{Delivery, check};

pub(super) const LIMIT: Duration = Duration::from_secs(90);
pub(super) const MEMBERS: u32 = 3;

/// Totals of a run.
#[derive(Default)]
pub(super) struct Counts {
    records: AtomicU64,
    repeats: AtomicU64,
    splits: AtomicU64,
}

impl Counts {
    /// Returns the cycles in which several members read one partition.
    pub(super) fn splits(&self) -> u64 {
        self.splits.load(Relaxed)
    }
}

impl fmt::Display for Counts {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            records,
            repeats,
            splits,
        } = self;
        write!(
            out,
            "{records:?} records checked, {splits:?} splits, {repeats:?} records repeated in classic rebalances"
        )
    }
}

pub(super) struct Cycle<'a> {
    /// Where consumers and transactional producers connect.
    pub(super) address: &'a str,
    /// Where topics are created and backlogs are written: the broker, or the Kafka behind the nodes.
    pub(super) log_address: &'a str,
    pub(super) http: &'a str,
    pub(super) number: usize,
    pub(super) counts: &'a Counts,
}

impl Cycle<'_> {
    fn is_lasting(&self) -> bool {
        self.number.is_multiple_of(2)
    }

    /// Runs `work` with the name of a topic, which also names its group.
    fn with_topic(&self, kind: &str, partitions: u16, work: impl FnOnce(&str) -> Result<()>) -> Result<()> {
        let born = if self.is_lasting() { 0 } else { self.number };
        let (name, mut admin) = (format!("{kind}-{born}"), Admin::connect(self.log_address)?);
        if born == self.number {
            admin.create_topic(&name, partitions.into(), &[])?;
        }
        work(&name)?;
        if self.is_lasting() {
            Ok(())
        } else {
            admin.delete_topic(&name)
        }
    }

    pub(super) fn check(&self, written: &[u32], deliveries: Vec<Delivery>, may_repeat: bool) -> Result<()> {
        let verdict = check(written, deliveries);
        ensure!(
            verdict.lost + verdict.order_breaks == 0 && (may_repeat || verdict.again == 0),
            "{verdict:?}"
        );
        self.counts.records.fetch_add(verdict.delivered, Relaxed);
        self.counts.repeats.fetch_add(verdict.again, Relaxed);
        Ok(())
    }

    /// Waits until the members of a group have got so many records since their start, and the group has no lag.
    pub(super) fn await_commits(&self, name: &str, crew: &Crew, records: u64) -> Result<()> {
        let began = Instant::now();
        while crew.delivered() < records || api::lag(self.http, name)? > 0 {
            ensure!(
                began.elapsed() < LIMIT,
                "{name} has a lag after {} of {records} records{}",
                crew.delivered(),
                api::last_words(self.http, name)
            );
            thread::sleep(Duration::from_millis(250));
        }
        Ok(())
    }

    /// Has new librdkafka members work off a backlog and commit it. Returns how many of them got records.
    fn drain(&self, name: &str, backlog: Backlog) -> Result<usize> {
        let (written, protocol) = (
            backlog.write(self.log_address, name)?,
            Protocol::ALL[self.number % 3],
        );
        let mut crew = Crew::new(Job {
            address: self.address.into(),
            group: name.into(),
            topic: name.into(),
            protocol,
            cost: Duration::from_millis(2),
            commit_interval: Some(Duration::from_millis(500)),
        });
        for _ in 0..MEMBERS {
            crew.join()?;
        }
        self.await_commits(name, &crew, backlog.records.into())?;
        let workers = crew
            .members
            .iter()
            .filter_map(|one| one.journal.first_us())
            .count();
        // As on Kafka, a classic rebalance can reject the commit of a member that revokes.
        self.check(&written, crew.finish()?, protocol != Protocol::Consumer)?;
        Ok(workers)
    }
}

pub(super) fn delete_group(connection: &mut Connection, group: &str) -> Result<()> {
    let request = DeleteGroupsRequest {
        groups_names: vec![group.into()],
    };
    let error = connection
        .call(2, &request)?
        .results
        .first()
        .map(|one| one.error_code);
    ensure!(error == Some(0), "deleting the group {group}: error {error:?}");
    Ok(())
}

pub(super) fn unsplit_group(cycle: &Cycle<'_>) -> Result<()> {
    let backlog = Backlog {
        partitions: 4,
        ..Backlog::new(1_500, Keys::Zipf)
    };
    cycle.with_topic("unsplit", backlog.partitions, |name| {
        cycle.drain(name, backlog).map(drop)
    })
}

pub(super) fn split_group(cycle: &Cycle<'_>) -> Result<()> {
    // Large records fill the scan cache in the first cycles.
    let value_bytes = if cycle.number < 16 { 3_000 } else { 600 };
    let backlog = Backlog {
        value_bytes,
        records_per_batch: 100,
        ..Backlog::new(5_000, Keys::Zipf)
    };
    cycle.with_topic("split", 1, |name| {
        let workers = cycle.drain(name, backlog)?;
        cycle.counts.splits.fetch_add((workers > 1).into(), Relaxed);
        Ok(())
    })
}

/// Members in key order poll in turn, so that each holds records while the others fetch.
pub(super) fn share_group(cycle: &Cycle<'_>) -> Result<()> {
    let backlog = Backlog::new(1_000, Keys::Zipf);
    cycle.with_topic("share", 1, |name| {
        let mut connection = Connection::open(cycle.address, "soak")?;
        let settings = [
            ("share.auto.offset.reset", "earliest"),
            ("elastic.share.order", "key"),
        ];
        connection.configure_group(name, &settings)?;
        let (written, mut members) = (backlog.write(cycle.address, name)?, Vec::new());
        for number in 0..MEMBERS {
            let id = u32::try_from(cycle.number)? * MEMBERS + number;
            members.push((id, ShareMember::join(cycle.address, name, name, id)?, Vec::new()));
        }
        let (began, mut deliveries, mut turn) = (Instant::now(), Vec::new(), 0);
        while deliveries.len() < backlog.records as usize || members.iter().any(|one| !one.2.is_empty()) {
            ensure!(
                began.elapsed() < LIMIT,
                "{name} got only {} records",
                deliveries.len()
            );
            for (id, member, held) in &mut members {
                let mut found = Vec::new();
                let is_confirmed = member.poll(&std::mem::take(held), 100, |one, record| {
                    held.push((one, Accept));
                    found.push(record.value.and_then(identity));
                })?;
                ensure!(is_confirmed, "the broker has rejected an acknowledgement");
                for record in found {
                    let (key, seq) = record.context("a record is not of the backlog")?;
                    let done_us = turn + u64::from(MEMBERS);
                    deliveries.push(Delivery {
                        member: *id,
                        key,
                        seq,
                        start_us: turn,
                        done_us,
                    });
                }
                turn += 1;
            }
        }
        cycle.check(&written, deliveries, false)?;
        members
            .into_iter()
            .try_for_each(|(_, member, _)| member.leave())?;
        if cycle.is_lasting() {
            Ok(())
        } else {
            delete_group(&mut connection, name)
        }
    })
}

/// A new producer aborts and commits in turn, and a `read_committed` consumer must get exactly what was committed.
pub(super) fn transactions(cycle: &Cycle<'_>) -> Result<()> {
    cycle.with_topic("transactions", 1, |name| {
        let mut config = ClientConfig::new();
        config.set("bootstrap.servers", cycle.address);
        let producer: BaseProducer = config.clone().set("transactional.id", name).create()?;
        let consumer: BaseConsumer = config
            .set("group.id", name)
            .set("enable.auto.commit", "false")
            .create()?;
        let (mut start, mut committed) = (TopicPartitionList::new(), Vec::new());
        let end = Admin::connect(cycle.log_address)?.end_offset(name, 0)?;
        start.add_partition_offset(name, 0, Offset::Offset(end))?;
        let group = consumer.group_metadata().context("the consumer has no group")?;
        let begin = |transaction: u32| -> Result<Vec<String>> {
            let values = Vec::from_iter((0..10).map(|nth| format!("{} {transaction} {nth}", cycle.number)));
            producer.begin_transaction()?;
            for value in &values {
                producer
                    .send(BaseRecord::<(), str>::to(name).payload(value))
                    .map_err(|(error, _)| error)?;
            }
            producer.send_offsets_to_transaction(&start, &group, LIMIT)?;
            producer.flush(LIMIT)?;
            Ok(values)
        };
        producer.init_transactions(LIMIT)?;
        for pair in 0..5 {
            begin(2 * pair)?;
            producer.abort_transaction(LIMIT)?;
            committed.extend(begin(2 * pair + 1)?);
            producer.commit_transaction(LIMIT)?;
        }
        // This one stays open, until the next producer of the id fences it or it times out.
        begin(10)?;
        consumer.assign(&start)?;
        for value in &committed {
            let record = consumer
                .poll(LIMIT)
                .with_context(|| format!("record `{value}` is missing"))??;
            let found = String::from_utf8_lossy(record.payload().unwrap_or_default());
            ensure!(
                found == **value,
                "record `{found}` came in the place of `{value}`"
            );
        }
        ensure!(
            consumer.poll(Duration::from_millis(100)).is_none(),
            "an open transaction was delivered"
        );
        cycle.counts.records.fetch_add(committed.len() as u64, Relaxed);
        Ok(())
    })
}
