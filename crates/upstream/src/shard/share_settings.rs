//! Asks Kafka for the settings that a share group has there.

use std::sync::atomic::Ordering;

use anabranch_core::Refused;
use anabranch_core::config::{Source, Values};
use anabranch_core::share::KafkaSettings;
use anabranch_wire::ErrorCode;
use anabranch_wire::api::ApiKey;
use anabranch_wire::msg::DescribeConfigsRequest;
use anabranch_wire::msg::describe_configs::DescribeConfigsResource;

use super::{Host, Shard};
use crate::cluster::{TIMEOUT, Target};
use crate::{Failure, apis};

/// Kafka's number of the resource type "group" in requests about configurations.
const GROUP_RESOURCE: i8 = 32;

/// Why the settings of a group in Kafka are not known.
pub(super) enum Unknown {
    /// Another attempt may succeed.
    Transient(Failure),
    /// An operator must act.
    Lasting(Refused),
}

async fn describe(shard: &Shard<impl Host>, group: &str) -> Result<KafkaSettings, Failure> {
    let cluster = &shard.locks.cluster;
    let mut settings = KafkaSettings::default();
    // Such a Kafka logs an error for each request, so it is asked again only once it has a version that came with 4.0.
    if shard.lacks_group_settings.load(Ordering::Relaxed) {
        let offered = apis::offered(cluster, Target::Group(group)).await?;
        let mut apis = offered.api_keys.iter();
        if !apis.any(|api| api.api_key == ApiKey::ConsumerGroupHeartbeat.number() && api.max_version >= 1) {
            return Ok(settings);
        }
    }
    let request = DescribeConfigsRequest {
        resources: vec![DescribeConfigsResource {
            resource_type: GROUP_RESOURCE,
            resource_name: group.to_owned(),
            configuration_keys: None,
        }],
        ..Default::default()
    };
    let mut response = cluster
        .call(Target::Group(group), apis::DESCRIBE_CONFIGS, &request, TIMEOUT)
        .await?;
    let result = response.results.pop().unwrap_or_default();
    let checked = Failure::check(result.error_code);
    // Before 4.0 Kafka has no such resource type.
    let lacks = matches!(
        checked,
        Err(Failure::Rejected(
            ErrorCode::InvalidRequest | ErrorCode::UnsupportedVersion
        ))
    );
    shard.lacks_group_settings.store(lacks, Ordering::Relaxed);
    if lacks {
        return Ok(settings);
    }
    checked?;
    for config in result.configs {
        let values = if config.config_source == Source::Group as i8 {
            &mut settings.own
        } else {
            &mut settings.defaults
        };
        values.extend(config.value.map(|value| (config.name, value)));
    }
    Ok(settings)
}

/// Returns the values that a share group is to take from Kafka.
pub(super) async fn fetch(shard: &Shard<impl Host>, group: &str) -> Result<Values, Unknown> {
    match describe(shard, group).await {
        Ok(settings) => shard
            .share(|shares| shares.inheritable(group, settings))
            .map_err(Unknown::Lasting),
        Err(failure) if failure.is_transient() => Err(Unknown::Transient(failure)),
        Err(failure) => Err(Unknown::Lasting(Refused::new(
            failure.code_or(ErrorCode::UnknownServerError),
            format!(
                "the node cannot read the share.* settings that the group has in Kafka: {failure}; its account needs \
                 DescribeConfigs on the group {group:?}"
            ),
        ))),
    }
}

/// Has an existing group take its present values in Kafka. After an error it keeps those that it has.
pub(super) async fn refresh(shard: &Shard<impl Host>, group: &str) -> Result<(), Unknown> {
    let values = fetch(shard, group).await?;
    shard.share(|shares| shares.inherit(group, values));
    Ok(())
}
