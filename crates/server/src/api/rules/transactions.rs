//! The rules of the APIs about producer ids and transactions.

use anabranch_core::security::Operation::{Describe, IdempotentWrite, Read, Write};
use anabranch_core::security::ResourceType::{Topic, TransactionalId};
use anabranch_engine::rights::GroupUse;
use anabranch_wire::ErrorCode;
use anabranch_wire::msg::add_partitions_to_txn::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnTopicResult,
};
use anabranch_wire::msg::txn_offset_commit::{
    TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use anabranch_wire::msg::*;

use super::{Judge, Rule, Verdict, remove};

impl Judge<'_> {
    /// Returns the error for a change of a transaction, and of a group's offsets if one is named; `None` if it is allowed.
    fn deny_transaction(&self, id: &str, group: Option<&str>) -> Option<i16> {
        if !self.access.transaction(Write, id) {
            return Some(self.transaction_error());
        }
        group
            .filter(|group| {
                !self
                    .access
                    .group(GroupUse::CommitInTransaction.operation(), group)
            })
            .map(|_| self.group_error())
    }
}

impl Rule for InitProducerIdRequest {
    fn authorize(&mut self, judge: &Judge<'_>) -> Verdict<Self::Response> {
        let access = judge.access;
        let denied = match &self.transactional_id {
            Some(id) => judge.deny_transaction(id, None),
            None => (!access.writes_any_topic() && !access.cluster(IdempotentWrite))
                .then(|| judge.cluster_error()),
        };
        denied.map_or(Verdict::Allow, |error_code| {
            Verdict::Reject(InitProducerIdResponse {
                error_code,
                producer_epoch: -1,
                ..Default::default()
            })
        })
    }
}

impl Rule for AddPartitionsToTxnRequest {
    fn authorize(&mut self, judge: &Judge<'_>) -> Verdict<Self::Response> {
        // From version 4 on, the request is one between brokers.
        if judge.version >= 4 {
            return Verdict::Reject(AddPartitionsToTxnResponse {
                error_code: judge.cluster_error(),
                ..Default::default()
            });
        }
        let of_transaction = judge.deny_transaction(&self.v3_and_below_transactional_id, None);
        let topics = self.v3_and_below_topics.iter();
        let errors: Vec<_> = topics
            .clone()
            .map(|topic| of_transaction.or_else(|| judge.deny_named(Write, &topic.name)))
            .collect();
        Verdict::require(
            of_transaction.is_none() && errors.iter().all(Option::is_none),
            || {
                let results = topics
                    .zip(errors.iter())
                    .map(|(topic, error)| AddPartitionsToTxnTopicResult {
                        name: topic.name.clone(),
                        results_by_partition: Vec::from_iter(topic.partitions.iter().map(|index| {
                            AddPartitionsToTxnPartitionResult {
                                partition_index: *index,
                                partition_error_code: error
                                    .unwrap_or(ErrorCode::OperationNotAttempted.code()),
                            }
                        })),
                    });
                AddPartitionsToTxnResponse {
                    results_by_topic_v3_and_below: results.collect(),
                    ..Default::default()
                }
            },
        )
    }
}

impl Rule for AddOffsetsToTxnRequest {
    fn authorize(&mut self, judge: &Judge<'_>) -> Verdict<Self::Response> {
        let denied = judge.deny_transaction(&self.transactional_id, Some(&self.group_id));
        denied.map_or(Verdict::Allow, |error_code| {
            Verdict::Reject(AddOffsetsToTxnResponse {
                error_code,
                ..Default::default()
            })
        })
    }
}

impl Rule for EndTxnRequest {
    fn authorize(&mut self, judge: &Judge<'_>) -> Verdict<Self::Response> {
        let denied = judge.deny_transaction(&self.transactional_id, None);
        denied.map_or(Verdict::Allow, |error_code| {
            Verdict::Reject(EndTxnResponse {
                error_code,
                ..Default::default()
            })
        })
    }
}

impl Rule for TxnOffsetCommitRequest {
    fn authorize(&mut self, judge: &Judge<'_>) -> Verdict<Self::Response> {
        let of_all = judge.deny_transaction(&self.transactional_id, Some(&self.group_id));
        let topics = remove(
            &mut self.topics,
            |topic| of_all.or_else(|| judge.deny_named(Read, &topic.name)),
            |topic, error_code| TxnOffsetCommitResponseTopic {
                name: topic.name.clone(),
                partitions: Vec::from_iter(topic.partitions.iter().map(|one| {
                    TxnOffsetCommitResponsePartition {
                        partition_index: one.partition_index,
                        error_code,
                    }
                })),
            },
        );
        match self.topics.is_empty() {
            true => Verdict::Reject(TxnOffsetCommitResponse {
                topics,
                ..Default::default()
            }),
            false => Verdict::append(topics, |response| &mut response.topics),
        }
    }
}

impl Rule for DescribeTransactionsRequest {
    fn authorize(&mut self, judge: &Judge<'_>) -> Verdict<Self::Response> {
        let denied = remove(
            &mut self.transactional_ids,
            |id| (!judge.access.transaction(Describe, id)).then(|| judge.transaction_error()),
            |id, error_code| describe_transactions::TransactionState {
                transactional_id: id.clone(),
                error_code,
                ..Default::default()
            },
        );
        let access = judge.access.clone();
        Verdict::amend(move |response: &mut DescribeTransactionsResponse| {
            for state in &mut response.transaction_states {
                state
                    .topics
                    .retain(|topic| access.allows(Describe, Topic, &topic.topic));
            }
            response.transaction_states.extend_from_slice(&denied);
        })
    }
}

impl Rule for ListTransactionsRequest {
    fn authorize(&mut self, judge: &Judge<'_>) -> Verdict<Self::Response> {
        let access = judge.access.clone();
        Verdict::amend(move |response: &mut ListTransactionsResponse| {
            let states = &mut response.transaction_states;
            states.retain(|state| access.allows(Describe, TransactionalId, &state.transactional_id));
        })
    }
}
