//! The settings that both Kafka and the node know by name. Kafka stores those that it has, and the node the others.
//!
//! Kafka has group settings from 4.0 on, and those of dead letters from 4.4 on. The node also stores those of share groups
//! and dead letters for a group that its account cannot describe. A value that the node has stored holds until it is changed.

use anabranch_core::Refused;
use anabranch_core::config::inherited::is_elastic;
use anabranch_core::config::{Scope, Values, lookup};
use anabranch_core::node::{AlterConfig, AlterOp};
use anabranch_upstream::cluster::{TIMEOUT, Target};
use anabranch_upstream::shard::group_settings::{self, Changes};
use anabranch_upstream::{Failure, error_code};
use anabranch_wire::ErrorCode;
use anabranch_wire::msg::{
    AlterConfigsRequest, IncrementalAlterConfigsRequest, alter_configs, incremental_alter_configs,
};

use super::Shard;
use super::configs::GROUP;
use super::identity::call_any;
use crate::api::dispatch::OwnedCall;
use crate::backend::upstream::peers::KafkaStep;

/// Returns whether a setting is about dead letters.
pub(super) fn concerns_letters(name: &str) -> bool {
    name.starts_with("errors.deadletterqueue.")
}

/// Returns the error of a change for which Kafka could not be asked where its settings are stored.
pub(super) fn unreachable(failure: &Failure) -> Refused {
    let text = format!("Kafka has not described the settings, so nothing was changed: {failure}");
    Refused::new(ErrorCode::RequestTimedOut, text)
}

/// Returns the change that removes the node's value of a setting.
pub(super) fn removal(name: &str) -> AlterConfig {
    AlterConfig {
        name: name.to_owned(),
        op: AlterOp::Delete,
        value: None,
    }
}

/// Sends Kafka's part of a change of a topic or a group.
pub(super) async fn forward(
    shard: &Shard,
    call: &OwnedCall,
    (resource_type, name): (i8, &str),
    changes: Vec<AlterConfig>,
    replaces: bool,
    validate_only: bool,
) -> Result<(), Refused> {
    let resource_name = name.to_owned();
    let result = if replaces {
        let configs = changes
            .into_iter()
            .map(|one| alter_configs::AlterableConfig {
                name: one.name,
                value: one.value,
            })
            .collect();
        let resources = vec![alter_configs::AlterConfigsResource {
            resource_type,
            resource_name,
            configs,
        }];
        let response = call_any(
            shard,
            call,
            Target::Any,
            0..=2,
            &AlterConfigsRequest {
                resources,
                validate_only,
            },
            2 * TIMEOUT,
        )
        .await;
        response.map(|mut response| {
            response
                .responses
                .pop()
                .map(|one| (one.error_code, one.error_message))
        })
    } else {
        let config = |one: AlterConfig| incremental_alter_configs::AlterableConfig {
            name: one.name,
            config_operation: one.op as i8,
            value: one.value,
        };
        let configs = changes.into_iter().map(config).collect();
        let resources = vec![incremental_alter_configs::AlterConfigsResource {
            resource_type,
            resource_name,
            configs,
        }];
        let response = call_any(
            shard,
            call,
            Target::Any,
            0..=1,
            &IncrementalAlterConfigsRequest {
                resources,
                validate_only,
            },
            2 * TIMEOUT,
        )
        .await;
        response.map(|mut response| {
            response
                .responses
                .pop()
                .map(|one| (one.error_code, one.error_message))
        })
    };
    match result.map_err(|failure| unconfirmed(&failure))? {
        Some((0, _)) => Ok(()),
        Some((code, message)) => Err(Refused::new(error_code(code), message.unwrap_or_default())),
        None => Err(Refused::new(
            ErrorCode::UnknownServerError,
            "Kafka's response lacks the resource",
        )),
    }
}

pub(super) fn unconfirmed(failure: &Failure) -> Refused {
    Refused::new(
        ErrorCode::RequestTimedOut,
        format!("Kafka has not confirmed the change: {failure}"),
    )
}

/// Kafka's part of a change of a group's settings.
#[derive(Default)]
pub(super) struct KafkaPart {
    changes: Vec<AlterConfig>,
    /// The group's values in Kafka that the change leaves alone.
    pub(super) untouched: Values,
}

impl KafkaPart {
    /// Asks Kafka which of the changes are its own. `replaces` adds the removal of its values that they do not name.
    pub(super) async fn of(
        shard: &Shard,
        group: &str,
        changes: &[AlterConfig],
        replaces: bool,
    ) -> Result<Self, Refused> {
        if group.is_empty() || (!replaces && changes.iter().all(|change| is_elastic(&change.name))) {
            return Ok(Self::default());
        }
        let found = group_settings::read(shard, group).await;
        let found = found.map_err(|failure| unreachable(&failure))?;
        let is_kafkas = |name: &str| match &found {
            Some(settings) => settings.has(name) && !is_elastic(name),
            None => name.starts_with("consumer.") || name.starts_with("streams."),
        };
        let mut changes = changes.to_vec();
        changes.retain(|change| is_kafkas(&change.name));
        let mut untouched = found.map(|settings| settings.own).unwrap_or_default();
        untouched.retain(|name, _| !is_elastic(name) && changes.iter().all(|change| change.name != *name));
        if replaces {
            changes.extend(std::mem::take(&mut untouched).keys().map(|name| removal(name)));
        }
        Ok(Self { changes, untouched })
    }

    pub(super) fn is_empty(&self) -> bool {
        self.changes.is_empty()
    }

    pub(super) fn has(&self, name: &str) -> bool {
        self.changes.iter().any(|change| change.name == name)
    }

    pub(super) fn values(&self) -> Changes {
        let value = |change: &AlterConfig| change.value.clone().filter(|_| change.op != AlterOp::Delete);
        let changes = self.changes.iter();
        changes
            .map(|change| (change.name.clone(), value(change)))
            .collect()
    }

    /// Returns the changes that remove the node's values of these settings, which would hide Kafka's.
    pub(super) fn removals(&self) -> impl Iterator<Item = AlterConfig> {
        let keys = self
            .changes
            .iter()
            .filter_map(|change| lookup(Scope::Group, &change.name));
        keys.map(|key| removal(key.name))
    }

    /// Sends the changes to Kafka, and waits until the group's node has read them there.
    pub(super) async fn send(
        &self,
        shard: &Shard,
        call: &OwnedCall,
        group: &str,
        validate_only: bool,
    ) -> Result<(), Refused> {
        let values = self.values();
        group_settings::check_changes(shard, group, &values)?;
        let sent = forward(
            shard,
            call,
            (GROUP, group),
            self.changes.clone(),
            false,
            validate_only,
        )
        .await;
        sent.map_err(|refused| match refused.code() {
            code @ ErrorCode::GroupAuthorizationFailed if call.relay.is_none() => Refused::new(
                code,
                format!("Kafka stores this setting, and the node's account needs AlterConfigs on the group {group:?}"),
            ),
            _ => refused,
        })?;
        if validate_only {
            return Ok(());
        }
        let mut is_read = group_settings::await_changes(shard, group, &values).await.is_ok();
        if let Some(peers) = shard.peers.as_ref().filter(|_| is_read) {
            is_read = peers
                .check_configs(group, &[], false, KafkaStep::Stored(values))
                .await
                .is_ok();
        }
        if is_read {
            return Ok(());
        }
        let text = "Kafka has stored its part of the change, but the group's node has not read it; repeat the request";
        Err(Refused::new(ErrorCode::RequestTimedOut, text))
    }
}
