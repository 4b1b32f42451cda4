//! Many short-lived clients in each cycle, so that a small leak for each of them adds up.

use std::io::Write;
use std::net::TcpStream;

use anabranch_peer::{Connection, Member};
use anabranch_wire::msg::{InitProducerIdRequest, OffsetCommitRequest, offset_commit};
use anyhow::{Result, ensure};

use super::workloads::{Cycle, delete_group};
use crate::drive::admin::Admin;
use crate::drive::bytes::{Produce, fetch, keyed_batch, produced};
use crate::drive::payload::payloads;
use crate::elastic::api::scrape;
use crate::elastic::backlog::{Backlog, Keys};

const VISITORS: usize = 40;
/// A compacted topic that lasts.
const TABLE: &str = "table";

/// Overwrites keys of the compacted topic, over a connection that lasts for the whole run.
pub(super) fn update_table(cycle: &Cycle<'_>, resident: &mut Admin) -> Result<()> {
    if cycle.number == 0 {
        resident.create_topic(TABLE, 1, &[("cleanup.policy", "compact")])?;
    }
    let batch = keyed_batch(&payloads(500, 1_000), |key| Some((key as u64).to_be_bytes()));
    write(resident, Produce::new(TABLE, &batch, -1))
}

fn write(admin: &mut Admin, request: Produce) -> Result<()> {
    let end = admin.end_offset(TABLE, 0)?;
    let result = produced(&[&[0; 8], &admin.call(request.frame)?[..]].concat());
    ensure!(
        result == Some((0, end)),
        "a write at offset {end} returned {result:?}"
    );
    Ok(())
}

/// Each visitor has its own client id, topic, producer id, transactional id and group. Half of them clean up, and
/// the others vanish.
pub(super) fn visit(cycle: &Cycle<'_>) -> Result<()> {
    let batch = keyed_batch(&payloads(1, 100), |_| Some(*b"visitors"));
    for number in 0..VISITORS {
        let name = format!("visitor-{}-{number}", cycle.number);
        let (mut admin, mut connection) = (
            Admin::connect(cycle.address)?,
            Connection::open(cycle.address, &name)?,
        );
        admin.create_topic(&name, 2, &[("retention.ms", "600000")])?;
        Backlog::new(5, Keys::Uniform).write(cycle.address, &name)?;
        let mut idempotent = Produce::new(TABLE, &batch, -1);
        idempotent.set_sequence(admin.producer_id()?, 0);
        write(&mut admin, idempotent)?;
        let init = InitProducerIdRequest {
            transactional_id: Some(name.clone()),
            transaction_timeout_ms: 60_000,
            ..Default::default()
        };
        let error = connection.call(4, &init)?.error_code;
        ensure!(error == 0, "InitProducerId: error {error}");
        commit(&mut connection, &name)?;
        let mut member = Member::connect(cycle.address, &name, &name, &name)?;
        member.beat()?;
        if number % 2 == 0 {
            member.leave()?;
            delete_group(&mut connection, &name)?;
        } else {
            // One connection ends while its Fetch waits, and one in the middle of the request.
            let waiting = fetch(&name, 1, 0, 1_000, 1 << 20);
            for length in [waiting.len(), waiting.len() / 2] {
                TcpStream::connect(cycle.address)?.write_all(&waiting[..length])?;
            }
        }
        admin.delete_topic(&name)?;
    }
    scrape(cycle.http)
}

fn commit(connection: &mut Connection, group: &str) -> Result<()> {
    let request = OffsetCommitRequest {
        group_id: group.into(),
        topics: vec![offset_commit::OffsetCommitRequestTopic {
            name: TABLE.into(),
            partitions: vec![offset_commit::OffsetCommitRequestPartition::default()],
            ..Default::default()
        }],
        ..Default::default()
    };
    let topics = connection.call(8, &request)?.topics;
    let error = topics
        .first()
        .and_then(|topic| topic.partitions.first())
        .map(|one| one.error_code);
    ensure!(error == Some(0), "OffsetCommit: error {error:?}");
    Ok(())
}
