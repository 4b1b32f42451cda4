//! Error responses for the APIs and versions that a node does not advertise, or cannot forward for a client.
//!
//! A client that goes by a configured Kafka release sends them anyway. It gets UNSUPPORTED_VERSION and keeps its
//! connection, on which other requests may be in flight. A response only repeats names of its request, so it needs no ACL.

use std::collections::BTreeSet;

use anabranch_wire::ErrorCode;
use anabranch_wire::api::ApiKey;
use anabranch_wire::frame::Incoming;
use anabranch_wire::msg::*;

use super::{Handled, add, offsets, transactions};
use crate::api::dispatch::{Call, decode};
use crate::api::rules::Rule;
use crate::net::connection::Close;
use crate::net::throttle::Response;

struct Rejection<'a, 'b> {
    call: &'a Call<'b>,
    incoming: &'a Incoming,
}

impl Rejection<'_, '_> {
    fn of<R: Rule<Response: Response>>(&self, fill: impl FnOnce(R, &mut R::Response)) -> Handled {
        let mut response = R::Response::default();
        fill(decode(self.call, self.incoming)?, &mut response);
        self.call.now(&response)
    }
}

pub(super) fn reject(call: &Call<'_>, incoming: &Incoming) -> Handled {
    let (key, version) = (call.header.api_key, call.version());
    let text = format!("{key} version {version} is not served in upstream mode; send it to Kafka");
    reject_with(call, incoming, ErrorCode::UnsupportedVersion, text)
}

/// Logs `text`, and responds with `error` for the whole request.
pub(super) fn reject_with(call: &Call<'_>, incoming: &Incoming, error: ErrorCode, text: String) -> Handled {
    let (key, version) = (call.header.api_key, call.version());
    super::warn(call, &text);
    let (code, rejection) = (call.code(error), Rejection { call, incoming });
    match key {
        ApiKey::DescribeAcls => rejection.of(|_: DescribeAclsRequest, all| {
            (all.error_code, all.error_message) = (code, Some(text));
        }),
        ApiKey::DescribeQuorum => rejection.of(|_: DescribeQuorumRequest, all| {
            (all.error_code, all.error_message) = (code, Some(text));
        }),
        ApiKey::DescribeUserScramCredentials => {
            rejection.of(|_: DescribeUserScramCredentialsRequest, all| {
                (all.error_code, all.error_message) = (code, Some(text));
            })
        }
        ApiKey::DescribeClientQuotas => rejection.of(|_: DescribeClientQuotasRequest, all| {
            (all.error_code, all.error_message) = (code, Some(text));
        }),
        ApiKey::ListPartitionReassignments => rejection.of(|_: ListPartitionReassignmentsRequest, all| {
            (all.error_code, all.error_message) = (code, Some(text));
        }),
        ApiKey::AlterPartitionReassignments => rejection.of(|_: AlterPartitionReassignmentsRequest, all| {
            (all.error_code, all.error_message) = (code, Some(text));
        }),
        ApiKey::ListConfigResources => {
            rejection.of(|_: ListConfigResourcesRequest, all| all.error_code = code)
        }
        ApiKey::ListTransactions => rejection.of(|_: ListTransactionsRequest, all| all.error_code = code),
        ApiKey::EndTxn => rejection.of(|_: EndTxnRequest, all| all.error_code = code),
        ApiKey::DescribeLogDirs => rejection.of(|_: DescribeLogDirsRequest, all| {
            all.error_code = code;
            // Before version 3 only a directory has an error code.
            add(&mut all.results, (version < 3).then_some(code), |code, to| {
                to.error_code = code;
            });
        }),
        ApiKey::AlterReplicaLogDirs => rejection.of(|request: AlterReplicaLogDirsRequest, all| {
            let topics = request.dirs.into_iter().flat_map(|dir| dir.topics);
            add(&mut all.results, topics, |topic, to| {
                to.topic_name = topic.name;
                add(&mut to.partitions, topic.partitions, |index, to| {
                    (to.partition_index, to.error_code) = (index, code);
                });
            });
        }),
        ApiKey::ElectLeaders => rejection.of(|request: ElectLeadersRequest, all| {
            all.error_code = if version > 0 { code } else { 0 };
            let topics = request.topic_partitions.unwrap_or_default();
            add(&mut all.replica_election_results, topics, |topic, to| {
                to.topic = topic.topic;
                add(&mut to.partition_result, topic.partitions, |index, to| {
                    (to.partition_id, to.error_code) = (index, code);
                });
            });
        }),
        ApiKey::CreateAcls => rejection.of(|request: CreateAclsRequest, all| {
            add(&mut all.results, request.creations, |_, to| {
                (to.error_code, to.error_message) = (code, Some(text.clone()));
            });
        }),
        ApiKey::DeleteAcls => rejection.of(|request: DeleteAclsRequest, all| {
            add(&mut all.filter_results, request.filters, |_, to| {
                (to.error_code, to.error_message) = (code, Some(text.clone()));
            });
        }),
        ApiKey::AlterClientQuotas => rejection.of(|request: AlterClientQuotasRequest, all| {
            add(&mut all.entries, request.entries, |entry, to| {
                (to.entity, to.error_code) = (entry.entity, code);
                to.error_message = Some(text.clone());
            });
        }),
        ApiKey::AlterUserScramCredentials => {
            rejection.of(|request: AlterUserScramCredentialsRequest, all| {
                let mut users = BTreeSet::from_iter(request.deletions.into_iter().map(|one| one.name));
                users.extend(request.upsertions.into_iter().map(|one| one.name));
                add(&mut all.results, users, |user, to| {
                    (to.user, to.error_code) = (user, code);
                    to.error_message = Some(text.clone());
                });
            })
        }
        ApiKey::DescribeTransactions => rejection.of(|request: DescribeTransactionsRequest, all| {
            add(
                &mut all.transaction_states,
                request.transactional_ids,
                |id, to| {
                    (to.transactional_id, to.error_code) = (id, code);
                },
            );
        }),
        ApiKey::DescribeProducers => rejection.of(|request: DescribeProducersRequest, all| {
            add(&mut all.topics, request.topics, |topic, to| {
                to.name = topic.name;
                add(&mut to.partitions, topic.partition_indexes, |index, to| {
                    (to.partition_index, to.error_code) = (index, code);
                });
            });
        }),
        ApiKey::OffsetForLeaderEpoch => rejection.of(|request: OffsetForLeaderEpochRequest, all| {
            add(&mut all.topics, request.topics, |topic, to| {
                to.topic = topic.topic;
                add(&mut to.partitions, topic.partitions, |one, to| {
                    (to.partition, to.error_code) = (one.partition, code);
                });
            });
        }),
        ApiKey::ListOffsets => rejection.of(|request: ListOffsetsRequest, all| {
            add(&mut all.topics, request.topics, |topic, to| {
                to.name = topic.name;
                add(&mut to.partitions, topic.partitions, |one, to| {
                    (to.partition_index, to.error_code) = (one.partition_index, code);
                });
            });
        }),
        ApiKey::TxnOffsetCommit => call.now(&transactions::rejected_offsets(decode(call, incoming)?, code)),
        ApiKey::OffsetCommit => call.now(&offsets::rejected_commit(decode(call, incoming)?, || code)),
        ApiKey::OffsetFetch => rejection.of(|request: OffsetFetchRequest, all| {
            add(&mut all.groups, request.groups, |group, to| {
                (to.group_id, to.error_code) = (group.group_id, code);
            });
        }),
        // With acks=0 the end of the connection is the only way to report an error.
        ApiKey::Produce if decode::<ProduceRequest>(call, incoming)?.acks != 0 => {
            rejection.of(|request: ProduceRequest, all| {
                add(&mut all.responses, request.topic_data, |topic, to| {
                    (to.name, to.topic_id) = (topic.name, topic.topic_id);
                    add(&mut to.partition_responses, topic.partition_data, |one, to| {
                        (to.index, to.error_code, to.base_offset) = (one.index, code, -1);
                    });
                });
            })
        }
        _ => Err(Close::Hostile(text)),
    }
}
