//! Lists, describes and aborts transactions.

use std::collections::BTreeMap;

use anabranch_client::Route;
use anabranch_wire::ErrorCode;
use anabranch_wire::msg::describe_transactions::TransactionState;
use anabranch_wire::msg::{DescribeTransactionsRequest, InitProducerIdRequest, ListTransactionsRequest};
use serde::Serialize;

use super::{Admin, ApiError, if_all_moved};
use crate::failure::{Failure, Outcome};

/// Ids in one DescribeTransactions.
const IDS_PER_REQUEST: usize = 1_000;

const ONGOING: &str = "Ongoing";

/// A transactional id with its latest transaction.
#[derive(Debug, Serialize)]
pub(crate) struct Transaction {
    pub(crate) transactional_id: String,
    /// Kafka's name of the state.
    pub(crate) state: String,
    pub(crate) producer_id: i64,
    pub(crate) producer_epoch: i16,
    pub(crate) timeout_ms: i32,
    /// Milliseconds since 1970; `None` before the first transaction.
    pub(crate) start_time_ms: Option<i64>,
    /// The partitions of the open transaction.
    pub(crate) topics: BTreeMap<String, Vec<i32>>,
}

impl Transaction {
    pub(crate) fn is_open(&self) -> bool {
        self.state == ONGOING
    }
}

impl Admin {
    /// Describes the open transactions, or `all` transactional ids.
    pub(crate) fn list_transactions(&self, all: bool) -> Outcome<Vec<Transaction>> {
        let request = ListTransactionsRequest {
            state_filters: (!all).then(|| ONGOING.to_owned()).into_iter().collect(),
            ..Default::default()
        };
        let failed = |error: ApiError| error.failure("list transactions");
        let mut found = Vec::new();
        for node in self.node_ids()?.into_iter().map(Route::Node) {
            let listed = self
                .call(node, 0..=0, &request, |got| got.error_code)?
                .map_err(failed)?;
            ApiError::check(listed.error_code, None).map_err(failed)?;
            for some in listed.transaction_states.chunks(IDS_PER_REQUEST) {
                let transactional_ids = some.iter().map(|one| one.transactional_id.clone()).collect();
                let described = self.call(
                    node,
                    0..=0,
                    &DescribeTransactionsRequest { transactional_ids },
                    |_| 0,
                )?;
                for one in described.map_err(failed)?.transaction_states {
                    match transaction(one) {
                        // It has expired or moved since it was listed.
                        Err(error)
                            if error.is(ErrorCode::TransactionalIdNotFound)
                                || error.is(ErrorCode::NotCoordinator) => {}
                        described => found.push(described.map_err(failed)?),
                    }
                }
            }
        }
        found.retain(|one| all || one.is_open());
        Ok(found)
    }

    pub(crate) fn describe_transaction(&self, id: &str) -> Outcome<Transaction> {
        let request = DescribeTransactionsRequest {
            transactional_ids: vec![id.to_owned()],
        };
        let response = self.call(Route::Transaction(id), 0..=0, &request, |got| {
            if_all_moved(got.transaction_states.iter().map(|one| one.error_code))
        })?;
        let found = response
            .and_then(|mut got| transaction(got.transaction_states.pop().ok_or_else(ApiError::missing)?));
        found.map_err(|error| match error.is(ErrorCode::TransactionalIdNotFound) {
            true => Failure::not_found(format!("there is no transactional id {id:?}"))
                .hint("`anabranch txn list --all` lists them"),
            false => error.failure(&format!("describe the transactional id {id:?}")),
        })
    }

    /// Aborts by InitProducerId, as a new producer of that id would.
    pub(crate) fn abort_transaction(&self, open: &Transaction) -> Outcome {
        let id = &open.transactional_id;
        let request = InitProducerIdRequest {
            transactional_id: Some(id.clone()),
            transaction_timeout_ms: open.timeout_ms,
            ..Default::default()
        };
        let response = self.call(Route::Transaction(id), 0..=4, &request, |got| got.error_code)?;
        let aborted = response.and_then(|got| ApiError::check(got.error_code, None));
        aborted.map_err(|error| error.failure(&format!("abort the transaction of {id:?}")))
    }
}

fn transaction(one: TransactionState) -> Result<Transaction, ApiError> {
    ApiError::check(one.error_code, None)?;
    Ok(Transaction {
        transactional_id: one.transactional_id,
        state: one.transaction_state,
        producer_id: one.producer_id,
        producer_epoch: one.producer_epoch,
        timeout_ms: one.transaction_timeout_ms,
        start_time_ms: Some(one.transaction_start_time_ms).filter(|ms| *ms >= 0),
        topics: one
            .topics
            .into_iter()
            .map(|one| (one.topic, one.partitions))
            .collect(),
    })
}
