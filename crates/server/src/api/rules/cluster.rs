//! The rules of the APIs about the cluster as a whole.

use std::collections::BTreeSet;

use anabranch_core::security::Operation::{Alter, AlterConfigs, Describe, DescribeConfigs};
use anabranch_core::security::{CLUSTER_NAME, ResourceType};
use anabranch_wire::msg::alter_replica_log_dirs::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult,
};
use anabranch_wire::msg::alter_user_scram_credentials::AlterUserScramCredentialsResult;
use anabranch_wire::msg::*;

use super::{Judge, Rule, Verdict, message};

macro_rules! needs_nothing {
    ($($request:ident),*) => {$(
        impl Rule for $request {
            fn authorize(&mut self, _: &Judge<'_>) -> Verdict<Self::Response> {
                Verdict::Allow
            }
        }
    )*};
}

needs_nothing!(ApiVersionsRequest, SaslHandshakeRequest, SaslAuthenticateRequest);

/// For APIs whose response has one error code.
macro_rules! needs_on_cluster {
    ($($operation:ident: $request:ident => $response:ident;)*) => {$(
        impl Rule for $request {
            fn authorize(&mut self, judge: &Judge<'_>) -> Verdict<Self::Response> {
                Verdict::require(judge.access.cluster($operation), || $response {
                    error_code: judge.cluster_error(),
                    ..Default::default()
                })
            }
        }
    )*};
}

needs_on_cluster! {
    Describe: DescribeAclsRequest => DescribeAclsResponse;
    Describe: DescribeLogDirsRequest => DescribeLogDirsResponse;
    Describe: DescribeQuorumRequest => DescribeQuorumResponse;
    Describe: DescribeUserScramCredentialsRequest => DescribeUserScramCredentialsResponse;
    Describe: ListPartitionReassignmentsRequest => ListPartitionReassignmentsResponse;
    DescribeConfigs: DescribeClientQuotasRequest => DescribeClientQuotasResponse;
    DescribeConfigs: ListConfigResourcesRequest => ListConfigResourcesResponse;
    Alter: AlterPartitionReassignmentsRequest => AlterPartitionReassignmentsResponse;
}

impl Rule for DescribeClusterRequest {
    fn authorize(&mut self, judge: &Judge<'_>) -> Verdict<Self::Response> {
        if !self.include_cluster_authorized_operations {
            return Verdict::Allow;
        }
        let access = judge.access.clone();
        Verdict::amend(move |response: &mut DescribeClusterResponse| {
            let all = response.cluster_authorized_operations;
            response.cluster_authorized_operations = match access.allows_on_cluster(Describe) {
                true => access.narrow(all, ResourceType::Cluster, CLUSTER_NAME),
                false => 0,
            };
        })
    }
}

impl Rule for ElectLeadersRequest {
    fn authorize(&mut self, judge: &Judge<'_>) -> Verdict<Self::Response> {
        Verdict::require(judge.access.cluster(Alter), || {
            let error_code = judge.cluster_error();
            let topic = |topic: &elect_leaders::TopicPartitions| elect_leaders::ReplicaElectionResult {
                topic: topic.topic.clone(),
                partition_result: Vec::from_iter(topic.partitions.iter().map(|id| {
                    elect_leaders::PartitionResult {
                        partition_id: *id,
                        error_code,
                        error_message: None,
                    }
                })),
            };
            ElectLeadersResponse {
                // Version 0 has no error of its own.
                error_code: if judge.version > 0 { error_code } else { 0 },
                replica_election_results: self.topic_partitions.iter().flatten().map(topic).collect(),
                ..Default::default()
            }
        })
    }
}

impl Rule for AlterReplicaLogDirsRequest {
    fn authorize(&mut self, judge: &Judge<'_>) -> Verdict<Self::Response> {
        Verdict::require(judge.access.cluster(Alter), || {
            let error_code = judge.cluster_error();
            let topics = self.dirs.iter().flat_map(|dir| &dir.topics);
            let results = topics.map(|topic| AlterReplicaLogDirTopicResult {
                topic_name: topic.name.clone(),
                partitions: Vec::from_iter(topic.partitions.iter().map(|index| {
                    AlterReplicaLogDirPartitionResult {
                        partition_index: *index,
                        error_code,
                    }
                })),
            });
            AlterReplicaLogDirsResponse {
                results: results.collect(),
                ..Default::default()
            }
        })
    }
}

impl Rule for CreateAclsRequest {
    fn authorize(&mut self, judge: &Judge<'_>) -> Verdict<Self::Response> {
        Verdict::require(judge.access.cluster(Alter), || {
            let result = create_acls::AclCreationResult {
                error_code: judge.cluster_error(),
                error_message: None,
            };
            CreateAclsResponse {
                results: vec![result; self.creations.len()],
                ..Default::default()
            }
        })
    }
}

impl Rule for DeleteAclsRequest {
    fn authorize(&mut self, judge: &Judge<'_>) -> Verdict<Self::Response> {
        Verdict::require(judge.access.cluster(Alter), || {
            let result = delete_acls::DeleteAclsFilterResult {
                error_code: judge.cluster_error(),
                ..Default::default()
            };
            DeleteAclsResponse {
                filter_results: vec![result; self.filters.len()],
                ..Default::default()
            }
        })
    }
}

impl Rule for AlterUserScramCredentialsRequest {
    fn authorize(&mut self, judge: &Judge<'_>) -> Verdict<Self::Response> {
        Verdict::require(judge.access.cluster(Alter), || {
            let deleted = self.deletions.iter().map(|one| &one.name);
            let users: BTreeSet<_> = deleted
                .chain(self.upsertions.iter().map(|one| &one.name))
                .collect();
            let result = |user: &String| AlterUserScramCredentialsResult {
                user: user.clone(),
                error_code: judge.cluster_error(),
                error_message: message(),
            };
            AlterUserScramCredentialsResponse {
                results: users.into_iter().map(result).collect(),
                ..Default::default()
            }
        })
    }
}

impl Rule for AlterClientQuotasRequest {
    fn authorize(&mut self, judge: &Judge<'_>) -> Verdict<Self::Response> {
        Verdict::require(judge.access.cluster(AlterConfigs), || {
            let result = |entry: &alter_client_quotas::EntryData| alter_client_quotas::EntryResult {
                error_code: judge.cluster_error(),
                error_message: message(),
                entity: entry.entity.clone(),
            };
            AlterClientQuotasResponse {
                entries: self.entries.iter().map(result).collect(),
                ..Default::default()
            }
        })
    }
}
