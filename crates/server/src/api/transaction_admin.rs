//! ListTransactions and DescribeTransactions (KIP-664).
//!
//! No transaction can hang here, so WriteTxnMarkers is not served: an operator aborts one by InitProducerId.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_core::node::Node;
use anabranch_core::txn::id_pattern;
use anabranch_wire::ErrorCode;
use anabranch_wire::msg::describe_transactions::{self, TopicData};
use anabranch_wire::msg::{
    DescribeTransactionsRequest, DescribeTransactionsResponse, ListTransactionsRequest,
    ListTransactionsResponse, list_transactions,
};

use super::{check_names, each_once};
use crate::api::dispatch::Call;
use crate::net::connection::{Close, Pending};

/// The states that a transaction can have on Kafka.
const STATES: [&str; 8] = [
    "Empty",
    "Ongoing",
    "PrepareCommit",
    "PrepareAbort",
    "CompleteCommit",
    "CompleteAbort",
    "Dead",
    "PrepareEpochFence",
];

pub(crate) fn list(call: Call<'_>, request: ListTransactionsRequest) -> Result<Pending, Close> {
    check_names(request.state_filters.len().max(request.producer_id_filters.len()))?;
    let pattern = request
        .transactional_id_pattern
        .filter(|pattern| !pattern.is_empty());
    let matches = match pattern.as_deref().map(id_pattern).transpose() {
        Ok(matches) => matches,
        Err(error) => {
            return call.now(&ListTransactionsResponse {
                error_code: call.code(error),
                ..Default::default()
            });
        }
    };
    let is_any_state = request.state_filters.is_empty();
    let (states, unknown_state_filters): (Vec<String>, Vec<String>) =
        each_once(request.state_filters).partition(|state| STATES.contains(&state.as_str()));
    let producers: BTreeSet<i64> = request.producer_id_filters.into_iter().collect();
    let (now_ms, older_than_ms) = (call.broker.clock.now().wall_ms, request.duration_filter);
    let (mut transaction_states, after) = call.broker.with(|core| {
        let all = core.node().transactions().iter();
        let listed = all
            .filter(|(_, one)| is_any_state || states.iter().any(|state| state == one.state.name()))
            .filter(|(_, one)| producers.is_empty() || producers.contains(&one.producer.id))
            .filter(|(_, one)| older_than_ms < 0 || now_ms.saturating_sub(one.started_ms) > older_than_ms)
            .map(|(id, one)| list_transactions::TransactionState {
                transactional_id: id.to_owned(),
                producer_id: one.producer.id,
                transaction_state: one.state.name().to_owned(),
            });
        (listed.collect::<Vec<_>>(), core.node().state_lsn())
    });
    if let Some(matches) = matches {
        transaction_states.retain(|one| matches(&one.transactional_id));
    }
    let response = ListTransactionsResponse {
        unknown_state_filters,
        transaction_states,
        ..Default::default()
    };
    call.after(&response, after)
}

pub(crate) fn describe(call: Call<'_>, request: DescribeTransactionsRequest) -> Result<Pending, Close> {
    check_names(request.transactional_ids.len())?;
    let ids = each_once(request.transactional_ids);
    let (transaction_states, after) = call.broker.with(|core| {
        let states = ids.map(|id| describe_one(&call, core.node(), id)).collect();
        (states, core.node().state_lsn())
    });
    let response = DescribeTransactionsResponse {
        transaction_states,
        ..Default::default()
    };
    call.after(&response, after)
}

fn describe_one(
    call: &Call<'_>,
    node: &Node,
    transactional_id: String,
) -> describe_transactions::TransactionState {
    let Some(found) = node.transactions().get(&transactional_id) else {
        let error = match transactional_id.is_empty() {
            true => ErrorCode::InvalidRequest,
            false => ErrorCode::TransactionalIdNotFound,
        };
        return describe_transactions::TransactionState {
            error_code: call.code(error),
            transactional_id,
            ..Default::default()
        };
    };
    let mut topics: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
    for log in found
        .partitions
        .union(&found.written)
        .filter_map(|log| node.log(*log))
    {
        if let Some(topic) = node.topic_by_id(log.topic()) {
            topics.entry(&topic.name).or_default().push(log.partition());
        }
    }
    let topics = topics.into_iter().map(|(topic, partitions)| TopicData {
        topic: topic.to_owned(),
        partitions,
    });
    describe_transactions::TransactionState {
        error_code: 0,
        transactional_id,
        transaction_state: found.state.name().to_owned(),
        transaction_timeout_ms: found.timeout_ms,
        transaction_start_time_ms: found.started_ms,
        producer_id: found.producer.id,
        producer_epoch: found.producer.epoch,
        topics: topics.collect(),
    }
}
