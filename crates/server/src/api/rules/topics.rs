//! The rules of the APIs about topics and configurations.

use anabranch_core::security::Operation::{self, Alter, AlterConfigs, Delete, Describe, DescribeConfigs};
use anabranch_core::security::ResourceType::Topic;
use anabranch_wire::ErrorCode;
use anabranch_wire::msg::create_partitions::CreatePartitionsTopicResult;
use anabranch_wire::msg::create_topics::CreatableTopicResult;
use anabranch_wire::msg::delete_topics::DeletableTopicResult;
use anabranch_wire::msg::describe_configs::DescribeConfigsResult;
use anabranch_wire::msg::{
    AlterConfigsRequest, CreatePartitionsRequest, CreateTopicsRequest, CreateTopicsResponse,
    DeleteTopicsRequest, DescribeConfigsRequest, DescribeTopicPartitionsRequest,
    IncrementalAlterConfigsRequest, MetadataRequest, alter_configs, incremental_alter_configs,
};
use anabranch_wire::prim::Uuid;

use super::{Judge, Rule, Verdict, message, remove};
use crate::discovery::{LIMITS_WITH_KEYS, REDRIVE_KEYS};

// Kafka's numbers for the resources that have a configuration.
const TOPIC: i8 = 2;
const GROUP: i8 = 32;

/// Judged by the handler, under the lock: whether a topic needs Create depends on whether it exists.
impl Rule for MetadataRequest {
    fn authorize(&mut self, _: &Judge<'_>) -> Verdict<Self::Response> {
        Verdict::Allow
    }
}

/// Judged by the handler: pages and their cursor must leave out the topics that may not be described.
impl Rule for DescribeTopicPartitionsRequest {
    fn authorize(&mut self, _: &Judge<'_>) -> Verdict<Self::Response> {
        Verdict::Allow
    }
}

impl Rule for CreateTopicsRequest {
    fn authorize(&mut self, judge: &Judge<'_>) -> Verdict<Self::Response> {
        let denied = remove(
            &mut self.topics,
            |topic| (!judge.access.creates_topic(&topic.name)).then(|| judge.topic_error()),
            |topic, error_code| CreatableTopicResult {
                name: topic.name.clone(),
                error_code,
                error_message: message(),
                configs: None,
                ..Default::default()
            },
        );
        let (access, has_configs) = (judge.access.clone(), judge.version >= 5);
        Verdict::amend(move |response: &mut CreateTopicsResponse| {
            for topic in response.topics.iter_mut().filter(|topic| topic.error_code == 0) {
                if has_configs && !access.allows(DescribeConfigs, Topic, &topic.name) {
                    topic.topic_config_error_code = ErrorCode::TopicAuthorizationFailed.code();
                    (topic.configs, topic.num_partitions, topic.replication_factor) =
                        (Some(Vec::new()), -1, -1);
                }
            }
            response.topics.extend_from_slice(&denied);
        })
    }
}

impl Rule for DeleteTopicsRequest {
    fn authorize(&mut self, judge: &Judge<'_>) -> Verdict<Self::Response> {
        let deny = |name: &str| {
            if judge.access.topic_or_cluster(Delete, name) {
                return None;
            }
            let exists = || {
                judge
                    .broker
                    .with(|core| core.node().topic_by_name(name).is_some())
            };
            Some(match judge.access.allows(Describe, Topic, name) && !exists() {
                true => judge.broker.code(ErrorCode::UnknownTopicOrPartition),
                false => judge.topic_error(),
            })
        };
        let result = |name: Option<&String>, topic_id, error_code| DeletableTopicResult {
            name: name.cloned(),
            topic_id,
            error_code,
            error_message: None,
        };
        let mut denied = remove(
            &mut self.topic_names,
            |name| deny(name),
            |name, error_code| result(Some(name), Uuid::default(), error_code),
        );
        // The handler rejects a topic that has both a name and an id.
        denied.extend(remove(
            &mut self.topics,
            |topic| match topic.name.clone().or_else(|| judge.topic_name(topic.topic_id)) {
                Some(name) => deny(&name),
                None => Some(judge.broker.code(ErrorCode::UnknownTopicId)),
            },
            |topic, error_code| result(topic.name.as_ref(), topic.topic_id, error_code),
        ));
        Verdict::append(denied, |response| &mut response.responses)
    }
}

impl Rule for CreatePartitionsRequest {
    fn authorize(&mut self, judge: &Judge<'_>) -> Verdict<Self::Response> {
        let denied = remove(
            &mut self.topics,
            |topic| judge.deny_named(Alter, &topic.name),
            |topic, error_code| CreatePartitionsTopicResult {
                name: topic.name.clone(),
                error_code,
                error_message: message(),
            },
        );
        Verdict::append(denied, |response| &mut response.results)
    }
}

/// Returns the error for the configuration of a resource; `None` if it is allowed.
fn deny_config(judge: &Judge<'_>, operation: Operation, resource_type: i8, name: &str) -> Option<i16> {
    match resource_type {
        TOPIC => judge.deny_named(operation, name),
        GROUP => (!judge.access.group(operation, name)).then(|| judge.group_error()),
        _ => (!judge.access.cluster(operation)).then(|| judge.cluster_error()),
    }
}

impl Rule for DescribeConfigsRequest {
    fn reads_limited_keys(&self) -> bool {
        let mut named = self
            .resources
            .iter()
            .filter_map(|resource| resource.configuration_keys.as_ref());
        named.any(|keys| *keys == LIMITS_WITH_KEYS)
    }

    fn authorize(&mut self, judge: &Judge<'_>) -> Verdict<Self::Response> {
        let denied = remove(
            &mut self.resources,
            |one| {
                let operation = match &one.configuration_keys {
                    Some(keys) if one.resource_type == TOPIC && *keys == REDRIVE_KEYS => Describe,
                    Some(keys) if one.resource_type == GROUP && *keys == LIMITS_WITH_KEYS => AlterConfigs,
                    _ => DescribeConfigs,
                };
                deny_config(judge, operation, one.resource_type, &one.resource_name)
            },
            |one, error_code| DescribeConfigsResult {
                error_code,
                error_message: message(),
                resource_type: one.resource_type,
                resource_name: one.resource_name.clone(),
                configs: Vec::new(),
            },
        );
        Verdict::append(denied, |response| &mut response.results)
    }
}

macro_rules! alters_configs {
    ($($request:ident $module:ident),*) => {$(
        impl Rule for $request {
            fn authorize(&mut self, judge: &Judge<'_>) -> Verdict<Self::Response> {
                let denied = remove(
                    &mut self.resources,
                    |one| deny_config(judge, AlterConfigs, one.resource_type, &one.resource_name),
                    |one, error_code| $module::AlterConfigsResourceResponse {
                        error_code,
                        error_message: message(),
                        resource_type: one.resource_type,
                        resource_name: one.resource_name.clone(),
                    },
                );
                Verdict::append(denied, |response| &mut response.responses)
            }
        }
    )*};
}

alters_configs!(AlterConfigsRequest alter_configs, IncrementalAlterConfigsRequest incremental_alter_configs);
