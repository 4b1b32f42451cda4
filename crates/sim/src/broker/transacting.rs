//! The requests of transactional producers, and Fetch with `read_committed`.

use anabranch_core::Refused;
use anabranch_core::cursor::Fault;
use anabranch_core::group::Connection;
use anabranch_core::ids::Lsn;
use anabranch_core::node::ProducerId;
use anabranch_core::txn::{Claim, GuardedApi, Protocol};
use anabranch_engine::fetch::{Fetch, Source};
use anabranch_wire::ErrorCode;

use super::handle::ready;
use super::{Process, Slot, fetch};
use crate::message::{Answer, Place, Tp, TxnAction, TxnRequest, Want};
use crate::oracle::Violation;
use crate::oracle::transactions::{ISOLATED, OUTPUT, StableRead};
use crate::run::Ctx;
use crate::sights::Sight;

impl Process {
    fn output(&self, partition: i32) -> Result<Tp, ErrorCode> {
        let topic = self.node().topic_by_name(OUTPUT);
        Ok((topic.ok_or(ErrorCode::UnknownTopicOrPartition)?.id, partition))
    }

    pub(super) fn transact(&mut self, ctx: &mut Ctx<'_>, request: TxnRequest) -> Slot {
        let (now, protocol) = (self.group_now(ctx), request.protocol);
        let claim = Claim {
            id: &request.id,
            producer: request.producer,
        };
        let guarded = match request.action {
            TxnAction::CommitOffsets(_) => Some(GuardedApi::TxnOffsetCommit),
            TxnAction::End { .. } => Some(GuardedApi::EndTxn),
            _ => None,
        };
        if let Some(api) = guarded.filter(|_| protocol == Protocol::V1)
            && self
                .engine
                .is_late_request(claim, api, Connection(request.connection))
        {
            // The server closes the connection, which its client has given up already.
            return ready(Answer::Refused(ErrorCode::InvalidRequest), Lsn(0));
        }
        let given = |ProducerId { id, epoch }| Answer::InitProducerId { id, epoch };
        let done = |()| Answer::Done { low_watermark: None };
        let (result, outcome): (Result<Answer, Refused>, _) = match request.action {
            TxnAction::Init { timeout_ms } => {
                let (result, outcome) = self.engine.init_transactions(now, claim.id, timeout_ms, None);
                (result.map(given), outcome)
            }
            TxnAction::AddPartition(partition) => {
                let log = match self.output(partition).and_then(|tp| self.log_of(tp)) {
                    Ok(log) => log,
                    Err(error) => return ready(Answer::Refused(error), Lsn(0)),
                };
                let (result, outcome) = self.engine.add_to_transaction(now, claim, &[log], None);
                (result.map(done), outcome)
            }
            TxnAction::AddGroup(group) => {
                let (result, outcome) = self.engine.add_to_transaction(now, claim, &[], Some(&group));
                (result.map(done), outcome)
            }
            TxnAction::Produce(partition, batch) => {
                let place = Place::Name(OUTPUT.to_owned());
                return self.produce(ctx, (&place, partition), batch, Some((claim.id, protocol)));
            }
            TxnAction::CommitOffsets(offsets) => {
                let (result, outcome) = self.engine.stage_offsets(now, claim, protocol, &offsets);
                (result.map(Answer::Committed), outcome)
            }
            TxnAction::End { is_commit } => {
                let (result, outcome) = self.engine.end_transaction(now, claim, is_commit, protocol);
                (result.map(given), outcome)
            }
        };
        let answer = result.unwrap_or_else(|refused| Answer::Refused(refused.code()));
        ready(answer, self.pass_on(outcome))
    }

    /// Reads a partition of the output topic, and has that judged by what is durable now. Returns the offset to read on from.
    pub(super) fn fetch_committed(
        &self,
        ctx: &mut Ctx<'_>,
        (partition, offset): (i32, i64),
        bytes_max: usize,
    ) -> Result<i64, ErrorCode> {
        let tp = self.output(partition)?;
        let fetch = fetch::understood(&[Want { tp, offset }], bytes_max);
        let mut look = fetch.look(self.node());
        if self.fault != Some(Fault::OpenTransactionServed) {
            Fetch::read_committed(&mut look);
        }
        let reads = fetch.read(self.store(), &self.scans, &look, Source::Disk);
        let seen = look.swap_remove(0)?;
        let batches = match reads.and_then(|mut reads| reads.pop()) {
            Some(Ok(read)) => read.batches,
            // Only a process that has just ended may fail to read.
            _ if self.disk.ended().is_some() => return Err(ErrorCode::KafkaStorageError),
            other => {
                let detail = format!("partition {partition} from {offset}: {other:?}");
                ctx.oracle.judge(Err(Violation::new(ISOLATED, detail)));
                return Err(ErrorCode::KafkaStorageError);
            }
        };
        let mut aborted = seen.stability.aborted_among(&batches);
        if self.fault == Some(Fault::AbortUnlisted) {
            aborted.pop();
        }
        let read = StableRead {
            from: offset,
            last_stable_offset: seen.stability.last_stable_offset,
            aborted,
            batches,
        };
        if !read.aborted.is_empty() {
            ctx.saw(Sight::AbortedRecordsSkipped);
        }
        if read.last_stable_offset < seen.bounds.high_watermark {
            ctx.saw(Sight::ReadEndedAtOpenTransaction);
        }
        ctx.oracle
            .replay
            .transactions
            .read(partition, &read)
            .map_err(|violation| {
                ctx.oracle.judge(Err(violation));
                ErrorCode::CorruptMessage
            })
    }

    /// Reads all that is stable in a partition of the output topic.
    pub(super) fn audit_output(&self, ctx: &mut Ctx<'_>, partition: i32) {
        let mut offset = 0;
        while let Ok(next) = self.fetch_committed(ctx, (partition, offset), 1 << 20)
            && next > offset
        {
            offset = next;
        }
    }
}
