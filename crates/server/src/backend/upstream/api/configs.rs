//! Configurations. Those of topics and groups are Kafka's, but for `elastic.*` and [what Kafka lacks](super::kafka_configs).
//! Those of brokers are the shard's.

use std::collections::BTreeMap;
use std::sync::Arc;

use anabranch_core::Refused;
use anabranch_core::config::inherited::is_elastic;
use anabranch_core::config::{Scope, find};
use anabranch_core::ids::Lsn;
use anabranch_core::limits::CONFIG_VALUE_BYTES_MAX;
use anabranch_core::meta::{self, Command};
use anabranch_core::node::{ACCEPTS_LETTERS, AlterConfig, AlterOp, Node, Requested};
use anabranch_core::ordering::{self, OrderBy};
use anabranch_upstream::Failure;
use anabranch_upstream::shard::{shares, spread, topics};
use anabranch_wire::ErrorCode;
use anabranch_wire::msg::*;
use tokio::sync::OnceCell;
use tokio::time::Instant;

use super::kafka_configs::{self, KafkaPart, concerns_letters, forward, unconfirmed};
use super::{Handled, NO_QUEUES, Resource, Shard, configured, is_queue_mode};
use crate::api::check_partitions;
use crate::api::dispatch::{Call, OwnedCall};
use crate::backend::upstream::peers::KafkaStep;
use crate::broker::Broker;

pub(super) const TOPIC: i8 = 2;
pub(super) const GROUP: i8 = 32;

/// Returns whether the shard may store a setting of a topic or of the brokers. Kafka before 4.4 lacks those of dead letters.
pub(super) fn may_be_kept(key: &str) -> bool {
    is_elastic(key) || concerns_letters(key)
}

/// Removes the changes of a topic that Kafka stores from those that the shard may, and returns them.
pub(super) async fn take_kafkas(
    shard: &Shard,
    changes: &mut Vec<AlterConfig>,
) -> Result<Vec<AlterConfig>, Failure> {
    let is_shared = |change: &AlterConfig| change.name == ACCEPTS_LETTERS;
    let is_kafkas = changes.iter().any(is_shared) && shares::kafka_stores_letter_setting(shard).await?;
    Ok(changes
        .extract_if(.., |change| is_kafkas && is_shared(change))
        .collect())
}

pub(super) fn describe_resources(request: &DescribeConfigsRequest) -> Vec<Resource> {
    request
        .resources
        .iter()
        .map(|one| configured(one.resource_type, &one.resource_name))
        .collect()
}

pub(super) fn alter_resources(request: &AlterConfigsRequest) -> Vec<Resource> {
    request
        .resources
        .iter()
        .map(|one| configured(one.resource_type, &one.resource_name))
        .collect()
}

pub(super) fn incremental_resources(request: &IncrementalAlterConfigsRequest) -> Vec<Resource> {
    request
        .resources
        .iter()
        .map(|one| configured(one.resource_type, &one.resource_name))
        .collect()
}

fn check_mode(changes: &[AlterConfig]) -> Result<(), Refused> {
    match changes
        .iter()
        .any(|one| one.name == "elastic.mode" && one.value.as_deref().is_some_and(is_queue_mode))
    {
        true => Err(Refused::new(ErrorCode::InvalidConfig, NO_QUEUES)),
        false => Ok(()),
    }
}

/// Checks the `elastic.*` settings of a topic that does not exist yet.
pub(super) fn check_new(changes: &[AlterConfig]) -> Result<(), Refused> {
    check_mode(changes)?;
    changes.iter().try_for_each(|one| {
        find(Scope::Topic, &one.name)?
            .check(one.value.as_deref().unwrap_or_default())
            .map(drop)
    })
}

/// Decides about a change of the shard's settings of a resource. `replaces` removes those that are not named.
fn decide(
    node: &Node,
    (kind, name): (i8, &str),
    changes: &[AlterConfig],
    replaces: bool,
) -> Result<(meta::Resource, Vec<Command>), Refused> {
    check_mode(changes)?;
    let has_effect = |key: &str| {
        let prefixes = ["group.", "offset", "metrics.group."];
        kind == GROUP || may_be_kept(key) || prefixes.iter().any(|prefix| key.starts_with(prefix))
    };
    if let Some(one) = changes.iter().find(|one| !has_effect(&one.name)) {
        let text = format!(
            "`{}` has no effect on a node in upstream mode; set it in Kafka",
            one.name
        );
        return Err(Refused::new(ErrorCode::InvalidConfig, text));
    }
    let resource = node.resource(kind, name)?;
    node.check_off(&resource, changes, replaces)?;
    let commands = if replaces {
        let kept = node
            .topic_by_name(name)
            .filter(|_| kind == TOPIC)
            .into_iter()
            .flat_map(|topic| &topic.configs);
        let kept = kept
            .filter(|(key, _)| !may_be_kept(key))
            .map(|(key, value)| (key.clone(), Some(value.clone())));
        let all = changes
            .iter()
            .map(|one| (one.name.clone(), one.value.clone()))
            .chain(kept);
        node.alter_configs(&resource, &all.collect::<Vec<_>>())?
    } else {
        node.incremental_alter_configs(&resource, changes)?
    };
    Ok((resource, commands))
}

fn check(
    broker: &Broker,
    resource: (i8, &str),
    changes: &[AlterConfig],
    replaces: bool,
) -> Result<(), Refused> {
    broker.with(|core| decide(core.node(), resource, changes, replaces).map(drop))
}

/// The changes of one resource in a request, or the reason why it has none.
pub(super) struct Alteration {
    pub(super) kind: i8,
    pub(super) name: String,
    pub(super) changes: Result<Vec<AlterConfig>, Refused>,
}

/// Stores the shard's settings of all resources that it accepts in one step. Returns the result of each, and the entry to
/// wait for.
pub(super) async fn store(
    broker: &Broker,
    arrived_at: Instant,
    alterations: &[&Alteration],
    replaces: bool,
) -> (Vec<Result<(), Refused>>, Lsn) {
    let stored = broker.change_settings(arrived_at, |draft| {
        let results = alterations.iter().map(|alteration| {
            let changes = alteration.changes.as_ref().map_err(Refused::clone)?;
            let (resource, commands) = decide(
                draft.node(),
                (alteration.kind, &alteration.name),
                changes,
                replaces,
            )?;
            let requested = if replaces {
                Requested::Resource(&resource)
            } else {
                Requested::Settings(&resource, changes)
            };
            draft.run(requested, commands);
            Ok(())
        });
        Vec::from_iter(results)
    });
    stored
        .await
        .unwrap_or_else(|refused| (vec![Err(refused); alterations.len()], Lsn(0)))
}

/// Checks a change of a group's settings against the group.
pub(crate) fn check_group_configs(
    broker: &Broker,
    id: &str,
    changes: &[AlterConfig],
    replaces: bool,
) -> Result<(), Refused> {
    check(broker, (GROUP, id), changes, replaces)
}

/// Checks the shard's part of the changes of one resource, sends Kafka's, and returns the shard's. The resources of a
/// request share `refreshed`, the result of reading the other nodes' settings.
async fn alter_one(
    shard: &Shard,
    call: &OwnedCall,
    refreshed: &OnceCell<Result<(), String>>,
    resource: (i8, &str),
    mut changes: Vec<AlterConfig>,
    replaces: bool,
    validate_only: bool,
) -> Result<Vec<AlterConfig>, Refused> {
    let broker = &call.broker;
    if resource.0 != TOPIC || replaces || changes.iter().any(|one| may_be_kept(&one.name)) {
        let result = refreshed.get_or_init(|| spread::refresh_settings(shard)).await;
        result
            .clone()
            .map_err(|why| Refused::new(ErrorCode::RequestTimedOut, why))?;
    }
    if resource.0 == GROUP {
        let in_kafka = KafkaPart::of(shard, resource.1, &changes, replaces).await?;
        // Kafka checks its own settings, but the node has further rules for dead letters.
        changes.retain(|one| !in_kafka.has(&one.name) || concerns_letters(&one.name));
        super::share::check_configs(shard, call, resource.1, &changes, &in_kafka.untouched).await?;
        // The shard checks the policy of a dead-letter topic, or of one with an ordering key, if it knows it.
        let named = changes
            .iter()
            .filter(|one| one.name == "errors.deadletterqueue.topic.name");
        let names = named.filter_map(|one| Some(one.value.as_ref()?.trim()).filter(|name| !name.is_empty()));
        let order_by = changes.iter().find(|change| change.name == ordering::SETTING);
        let order_by: Option<OrderBy> = order_by.and_then(|change| {
            let value = change
                .value
                .as_ref()
                .filter(|value| value.len() <= CONFIG_VALUE_BYTES_MAX)?;
            value.parse().ok()
        });
        let order_by = order_by.unwrap_or_default();
        let ordered = Vec::from_iter(order_by.entries().filter_map(|(topic, _)| topic));
        let missing = topics::missing(shard, names.chain(ordered));
        topics::adopt(shard, &missing)
            .await
            .map_err(|failure| unconfirmed(&failure))?;
        if let Some(peers) = &shard.peers {
            let planned = KafkaStep::Planned(in_kafka.values());
            peers
                .check_configs(resource.1, &changes, replaces, planned)
                .await?;
        }
        if !in_kafka.is_empty() {
            check(broker, resource, &changes, replaces)?;
            in_kafka.send(shard, call, resource.1, validate_only).await?;
            changes.retain(|one| !in_kafka.has(&one.name));
            changes.extend(in_kafka.removals().filter(|_| !replaces));
        }
    }
    if resource.0 == TOPIC {
        topics::adopt(shard, &topics::missing(shard, [resource.1]))
            .await
            .map_err(|failure| unconfirmed(&failure))?;
        let mut of_kafka: Vec<_> = changes.extract_if(.., |one| !may_be_kept(&one.name)).collect();
        check(broker, resource, &changes, replaces)?;
        let taken = take_kafkas(shard, &mut changes).await;
        for one in taken.map_err(|failure| kafka_configs::unreachable(&failure))? {
            changes.extend((!replaces).then(|| kafka_configs::removal(&one.name)));
            of_kafka.push(one);
        }
        if replaces || !of_kafka.is_empty() {
            forward(shard, call, resource, of_kafka, replaces, validate_only).await?;
        }
    }
    Ok(changes)
}

/// Changes the resources of a request. Returns the error code and the message of each, and the entry to wait for.
async fn alter_all(
    shard: &Shard,
    call: &OwnedCall,
    alterations: &mut [Alteration],
    replaces: bool,
    validate_only: bool,
) -> (Vec<(i16, Option<String>)>, Lsn) {
    let arrived_at = Instant::now();
    let refreshed = OnceCell::new();
    let mut results = Vec::new();
    let mut own = BTreeMap::new();
    for (index, alteration) in alterations.iter_mut().enumerate() {
        let resource = (alteration.kind, alteration.name.as_str());
        let mut is_only_kafkas = false;
        if let Ok(changes) = &mut alteration.changes {
            let changes = std::mem::take(changes);
            let had_changes = !changes.is_empty();
            alteration.changes = alter_one(
                shard,
                call,
                &refreshed,
                resource,
                changes,
                replaces,
                validate_only,
            )
            .await;
            is_only_kafkas = had_changes && !replaces && alteration.changes.as_ref().is_ok_and(Vec::is_empty);
        }
        results.push(match &alteration.changes {
            Err(refused) => Err(refused.clone()),
            Ok(changes) if validate_only => check(&call.broker, resource, changes, replaces),
            Ok(_) if is_only_kafkas => Ok(()),
            Ok(_) => {
                own.insert(index, &*alteration);
                Ok(())
            }
        });
    }
    let mut after = Lsn(0);
    if !own.is_empty() {
        let accepted = Vec::from_iter(own.values().copied());
        let (stored, lsn) = store(&call.broker, arrived_at, &accepted, replaces).await;
        for (index, result) in own.into_keys().zip(stored) {
            results[index] = result;
        }
        after = lsn;
    }
    let outcome = |result: Result<(), Refused>| match result {
        Ok(()) => (0, None),
        Err(refused) => (
            call.broker.code(refused.code()),
            Some(refused.message().to_owned()),
        ),
    };
    (results.into_iter().map(outcome).collect(), after)
}

pub(super) fn alter(shard: Arc<Shard>, call: Call<'_>, request: AlterConfigsRequest) -> Handled {
    check_partitions(request.resources.iter().map(|one| one.configs.len()))?;
    let change = |config: alter_configs::AlterableConfig| AlterConfig {
        name: config.name,
        op: AlterOp::Set,
        value: config.value,
    };
    let mut alterations = Vec::from_iter(request.resources.into_iter().map(|resource| Alteration {
        kind: resource.resource_type,
        name: resource.resource_name,
        changes: Ok(resource.configs.into_iter().map(change).collect()),
    }));
    call.prepare(|mut call| async move {
        let (outcomes, after) = alter_all(&shard, &call, &mut alterations, true, request.validate_only).await;
        let mut response = AlterConfigsResponse::default();
        for (alteration, (error_code, error_message)) in alterations.into_iter().zip(outcomes) {
            response
                .responses
                .push(alter_configs::AlterConfigsResourceResponse {
                    error_code,
                    error_message,
                    resource_type: alteration.kind,
                    resource_name: alteration.name,
                });
        }
        call.call().after(&response, after)
    })
}

pub(super) fn incremental_alter(
    shard: Arc<Shard>,
    call: Call<'_>,
    request: IncrementalAlterConfigsRequest,
) -> Handled {
    check_partitions(request.resources.iter().map(|one| one.configs.len()))?;
    let change = |config: incremental_alter_configs::AlterableConfig| {
        Ok(AlterConfig {
            op: AlterOp::from_i8(config.config_operation)?,
            name: config.name,
            value: config.value,
        })
    };
    let mut alterations = Vec::from_iter(request.resources.into_iter().map(|resource| Alteration {
        kind: resource.resource_type,
        name: resource.resource_name,
        changes: resource.configs.into_iter().map(change).collect(),
    }));
    call.prepare(|mut call| async move {
        let (outcomes, after) =
            alter_all(&shard, &call, &mut alterations, false, request.validate_only).await;
        let mut response = IncrementalAlterConfigsResponse::default();
        for (alteration, (error_code, error_message)) in alterations.into_iter().zip(outcomes) {
            response
                .responses
                .push(incremental_alter_configs::AlterConfigsResourceResponse {
                    error_code,
                    error_message,
                    resource_type: alteration.kind,
                    resource_name: alteration.name,
                });
        }
        call.call().after(&response, after)
    })
}
