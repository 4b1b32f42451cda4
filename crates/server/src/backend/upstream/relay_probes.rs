//! Requests that change nothing, and whose responses show what Kafka allows a relayed client.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_client::ErrorKind;
use anabranch_core::security::{Operation, ResourceType};
use anabranch_upstream::cluster::{TIMEOUT, metadata_request};
use anabranch_upstream::{Failure, error_code};
use anabranch_wire::ErrorCode::{
    self, ClusterAuthorizationFailed, CoordinatorLoadInProgress, CoordinatorNotAvailable,
    GroupAuthorizationFailed, GroupIdNotFound, IllegalGeneration, InvalidConfig, InvalidProducerIdMapping,
    InvalidRequest, NonEmptyGroup, NotCoordinator, PolicyViolation, TopicAuthorizationFailed,
    UnknownMemberId, UnsupportedVersion,
};
use anabranch_wire::msg::{
    CreateTopicsRequest, DescribeConfigsRequest, EndTxnRequest, FindCoordinatorRequest, HeartbeatRequest,
    IncrementalAlterConfigsRequest, MetadataRequest, OffsetDeleteRequest, create_topics, describe_configs,
    incremental_alter_configs,
};

use super::relay::{Relay, bit};

/// The key types of FindCoordinator.
pub(super) const GROUP_KEY: i8 = 0;
pub(super) const TRANSACTION_KEY: i8 = 1;

/// Types of the resources that have a configuration.
const BROKER_RESOURCE: i8 = 4;
const GROUP_RESOURCE: i8 = 32;

/// What a client may do with a topic.
pub(super) struct TopicOperations {
    /// Bit n is the operation with number n.
    pub(super) operations: i32,
    /// Kafka has not described the topic, which may be created at any moment.
    pub(super) is_missing: bool,
}

fn finds_coordinator(code: i16) -> bool {
    matches!(
        error_code(code),
        ErrorCode::None | CoordinatorNotAvailable | CoordinatorLoadInProgress
    )
}

impl Relay {
    /// Returns the operations that Metadata reports, as bits. It reports none to a client that lacks Describe.
    pub(super) async fn cluster_operations(&self) -> Result<i32, Failure> {
        let mut request = metadata_request(&[]);
        request.include_cluster_authorized_operations = true;
        let response = self.forward(8..=10, &request, TIMEOUT).await?;
        Ok(response.cluster_authorized_operations.max(0))
    }

    /// Asks about these topics; with `None`, about all that the client may describe.
    pub(super) async fn topic_operations(
        &self,
        names: Option<&[String]>,
    ) -> Result<BTreeMap<String, TopicOperations>, Failure> {
        let request = MetadataRequest {
            topics: names.and_then(|names| metadata_request(names).topics),
            include_topic_authorized_operations: true,
            ..metadata_request(&[])
        };
        let mut found = BTreeMap::new();
        for topic in self.forward(8..=12, &request, TIMEOUT).await?.topics {
            let reported = topic.topic_authorized_operations.max(0);
            let (operations, is_missing) = match error_code(topic.error_code) {
                ErrorCode::None => (reported, false),
                TopicAuthorizationFailed => (0, false),
                _ => (reported | bit(Operation::Describe), true),
            };
            let name = topic.name.unwrap_or_default();
            found.insert(
                name,
                TopicOperations {
                    operations,
                    is_missing,
                },
            );
        }
        Ok(found)
    }

    /// Returns whether the client may look up the coordinator of a group or a transactional id.
    pub(super) async fn describes(&self, key_type: i8, key: &str) -> Result<bool, Failure> {
        let lookup = FindCoordinatorRequest {
            key: key.to_owned(),
            key_type,
            ..Default::default()
        };
        let response = self.forward(1..=3, &lookup, TIMEOUT).await?;
        Ok(finds_coordinator(response.error_code))
    }

    /// Returns those of these groups that the client may describe, by one request if Kafka has version 4 of it.
    pub(super) async fn described_groups(&self, ids: &[String]) -> Result<BTreeSet<String>, Failure> {
        let lookup = FindCoordinatorRequest {
            key_type: GROUP_KEY,
            coordinator_keys: ids.to_vec(),
            ..Default::default()
        };
        match self.forward(4..=6, &lookup, TIMEOUT).await {
            Err(Failure::NotSent(error)) if matches!(error.kind, ErrorKind::Unsupported(_)) => {
                let mut described = BTreeSet::new();
                for id in ids {
                    if self.describes(GROUP_KEY, id).await? {
                        described.insert(id.clone());
                    }
                }
                Ok(described)
            }
            response => {
                let coordinators = response?.coordinators.into_iter();
                let found = coordinators.filter(|coordinator| finds_coordinator(coordinator.error_code));
                Ok(found.map(|coordinator| coordinator.key).collect())
            }
        }
    }

    /// Any broker checks Write on a transactional id before it finds that no producer has this id.
    pub(super) async fn writes_transaction(&self, id: &str) -> Result<bool, Failure> {
        let request = EndTxnRequest {
            transactional_id: id.to_owned(),
            producer_id: i64::MAX,
            ..Default::default()
        };
        Ok(matches!(
            error_code(self.forward(0..=3, &request, TIMEOUT).await?.error_code),
            NotCoordinator | InvalidProducerIdMapping | CoordinatorLoadInProgress | CoordinatorNotAvailable
        ))
    }

    /// Returns whether the client may create a topic, by a dry run. Kafka checks that before the topic's settings.
    pub(super) async fn creates_topic(&self, name: &str) -> Result<bool, Failure> {
        use ErrorCode::{InvalidPartitions, InvalidReplicationFactor, TopicAlreadyExists};
        let request = CreateTopicsRequest {
            topics: vec![create_topics::CreatableTopic {
                name: name.to_owned(),
                num_partitions: -1,
                replication_factor: -1,
                ..Default::default()
            }],
            validate_only: true,
            ..Default::default()
        };
        let result = self.forward(4..=7, &request, TIMEOUT).await?.topics.pop();
        match result.map_or(ErrorCode::UnknownServerError, |topic| {
            error_code(topic.error_code)
        }) {
            ErrorCode::None
            | TopicAlreadyExists
            | InvalidPartitions
            | InvalidReplicationFactor
            | PolicyViolation => Ok(true),
            TopicAuthorizationFailed | ClusterAuthorizationFailed => Ok(false),
            other => Err(Failure::Rejected(other)),
        }
    }

    /// Asks whether the client may do one thing with a group, or with the cluster.
    pub(super) async fn allows_now(
        &self,
        operation: Operation,
        resource_type: ResourceType,
        name: &str,
    ) -> Result<bool, Failure> {
        match resource_type {
            ResourceType::Group => self.allows_on_group(operation, name).await,
            ResourceType::Cluster => self.allows_on_cluster(operation).await,
            _ => Ok(false),
        }
    }

    async fn allows_on_cluster(&self, operation: Operation) -> Result<bool, Failure> {
        let reported = self.cluster_operations().await?;
        // The empty name stands for the defaults of all brokers.
        let code = match operation {
            _ if reported != 0 => return Ok(reported & bit(operation) != 0),
            Operation::DescribeConfigs => self.describe_configs(BROKER_RESOURCE, "").await?,
            Operation::AlterConfigs => self.alter_no_config(BROKER_RESOURCE, "").await?,
            _ => return Ok(false),
        };
        // A broker validates its own settings before the controller checks the permission, so no error is a verdict.
        Ok(code == Some(0))
    }

    pub(super) async fn allows_on_group(&self, operation: Operation, id: &str) -> Result<bool, Failure> {
        match operation {
            Operation::Describe => self.describes(GROUP_KEY, id).await,
            Operation::Read => self.reads_group(id).await,
            Operation::Delete => self.deletes_group(id).await,
            Operation::DescribeConfigs => {
                match verdict_on_configs(self.describe_configs(GROUP_RESOURCE, id).await?)? {
                    Some(is_allowed) => Ok(is_allowed),
                    None => self.describes(GROUP_KEY, id).await,
                }
            }
            Operation::AlterConfigs => {
                match verdict_on_configs(self.alter_no_config(GROUP_RESOURCE, id).await?)? {
                    Some(is_allowed) => Ok(is_allowed),
                    None => self.deletes_group(id).await,
                }
            }
            _ => Ok(false),
        }
    }

    /// Any broker checks the permission on a group before it finds that it is not the coordinator.
    async fn reads_group(&self, id: &str) -> Result<bool, Failure> {
        let heartbeat = HeartbeatRequest {
            group_id: id.to_owned(),
            member_id: "anabranch-probe".to_owned(),
            ..Default::default()
        };
        Ok(matches!(
            error_code(self.forward(0..=4, &heartbeat, TIMEOUT).await?.error_code),
            NotCoordinator
                | UnknownMemberId
                | IllegalGeneration
                | GroupIdNotFound
                | CoordinatorLoadInProgress
                | CoordinatorNotAvailable
        ))
    }

    /// Deletes none of the group's offsets.
    async fn deletes_group(&self, id: &str) -> Result<bool, Failure> {
        let request = OffsetDeleteRequest {
            group_id: id.to_owned(),
            topics: Vec::new(),
        };
        Ok(matches!(
            error_code(self.forward(0..=0, &request, TIMEOUT).await?.error_code),
            ErrorCode::None
                | NotCoordinator
                | GroupIdNotFound
                | NonEmptyGroup
                | CoordinatorLoadInProgress
                | CoordinatorNotAvailable
        ))
    }

    /// Asks for the settings of a resource. Returns the error code of its result.
    async fn describe_configs(&self, resource_type: i8, name: &str) -> Result<Option<i16>, Failure> {
        let request = DescribeConfigsRequest {
            resources: vec![describe_configs::DescribeConfigsResource {
                resource_type,
                resource_name: name.to_owned(),
                configuration_keys: None,
            }],
            ..Default::default()
        };
        let response = self.forward(1..=4, &request, TIMEOUT).await?;
        Ok(response.results.first().map(|result| result.error_code))
    }

    /// Validates a change of none of a resource's settings. Returns the error code of its result.
    async fn alter_no_config(&self, resource_type: i8, name: &str) -> Result<Option<i16>, Failure> {
        let request = IncrementalAlterConfigsRequest {
            resources: vec![incremental_alter_configs::AlterConfigsResource {
                resource_type,
                resource_name: name.to_owned(),
                configs: Vec::new(),
            }],
            validate_only: true,
        };
        let response = self.forward(0..=1, &request, TIMEOUT).await?;
        Ok(response.responses.first().map(|result| result.error_code))
    }
}

/// Reads the error code of a request about a group's settings. Returns `None` if Kafka has no such settings, as
/// before 4.0. A code that says nothing about permissions is an error.
fn verdict_on_configs(code: Option<i16>) -> Result<Option<bool>, Failure> {
    match code.map_or(ErrorCode::UnknownServerError, error_code) {
        // Kafka checks the values after the permission.
        ErrorCode::None | InvalidConfig | PolicyViolation => Ok(Some(true)),
        GroupAuthorizationFailed | ClusterAuthorizationFailed => Ok(Some(false)),
        InvalidRequest | UnsupportedVersion => Ok(None),
        other => Err(Failure::Rejected(other)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_request_that_has_passed_the_authorizer_allows() {
        let verdict = |code: ErrorCode| verdict_on_configs(Some(code.code())).ok();
        assert_eq!(verdict(ErrorCode::None), Some(Some(true)));
        assert_eq!(verdict(GroupAuthorizationFailed), Some(Some(false)));
        assert_eq!(verdict(InvalidRequest), Some(None));
        assert_eq!(verdict(UnsupportedVersion), Some(None));
        assert_eq!(verdict(ErrorCode::RequestTimedOut), None);
        assert!(verdict_on_configs(None).is_err());
    }
}
