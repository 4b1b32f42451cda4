//! Follows the settings that groups have in Kafka, and the bounds that Kafka's brokers set for groups.
//!
//! A group's settings are read before its members join, before it is taken, and then periodically. After a failure the
//! group keeps the values that it has.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anabranch_core::Refused;
use anabranch_core::config::inherited::{GroupType, KafkaSettings, is_implemented};
use anabranch_core::config::{Source, Values};
use anabranch_core::node::{KAFKA_BOUNDS, Node};
use anabranch_wire::ErrorCode;
use anabranch_wire::api::ApiKey;
use anabranch_wire::msg::DescribeConfigsRequest;
use anabranch_wire::msg::describe_configs::{DescribeConfigsResource, DescribeConfigsResult};
use tokio::time::Instant;

use super::{Host, Shard};
use crate::cluster::{TIMEOUT, Target};
use crate::{Failure, apis, lock};

/// Kafka's numbers of resource types in requests about configurations.
const BROKER_RESOURCE: i8 = 4;
const GROUP_RESOURCE: i8 = 32;

const GROUPS_PER_REQUEST: usize = 200;

const TICK: Duration = Duration::from_secs(1);
const INTERVAL: Duration = Duration::from_secs(10);

/// Kafka logs each denial, so what the node can do without is asked for again only after this time.
const DENIED_INTERVAL: Duration = Duration::from_secs(600);

/// The reading of a group that the shard does not have is kept for so long, since a member may be about to join.
const UNUSED_TIME: Duration = Duration::from_secs(60);

/// How long a join or a new owner waits for the settings, and a change until Kafka shows it.
const WAIT_MAX: Duration = Duration::from_secs(3);

/// The new value of each setting that a request changes; `None` removes it.
pub type Changes = BTreeMap<String, Option<String>>;

/// Kafka's last response about one group.
struct Reading {
    asked_at: Instant,
    /// Why Kafka does not describe the group. An operator must act.
    denial: Option<Failure>,
    unimplemented: Values,
    /// The obstacle that was last logged for the group.
    logged: Option<Refused>,
}

/// The readings of a shard's groups.
#[derive(Default)]
pub(super) struct Readings {
    /// Locked after a group's passage, and before the engine.
    groups: Mutex<BTreeMap<String, Reading>>,
    /// Kafka did not know the resource type "group" when it was last asked.
    is_lacking: AtomicBool,
}

/// Returns `false` if Kafka is known to have no group settings, as before 4.0. It would log an error for each request.
///
/// # Errors
/// Kafka has not reported its versions.
pub async fn may_exist(shard: &Shard<impl Host>) -> Result<bool, Failure> {
    if !shard.readings.is_lacking.load(Ordering::Relaxed) {
        return Ok(true);
    }
    let offered = apis::offered(&shard.locks.cluster, Target::Any).await?;
    let mut apis = offered.api_keys.iter();
    Ok(apis.any(|api| api.api_key == ApiKey::ConsumerGroupHeartbeat.number() && api.max_version >= 1))
}

fn lacks_groups(result: &DescribeConfigsResult) -> bool {
    matches!(
        crate::error_code(result.error_code),
        ErrorCode::InvalidRequest | ErrorCode::UnsupportedVersion
    )
}

fn settings_in(result: DescribeConfigsResult) -> Result<KafkaSettings, Failure> {
    let mut settings = KafkaSettings::default();
    if lacks_groups(&result) {
        return Ok(settings);
    }
    Failure::check(result.error_code)?;
    for config in result.configs {
        let values = match config.config_source {
            source if source == Source::Group as i8 => &mut settings.own,
            source if source == Source::Default as i8 => &mut settings.defaults,
            _ => &mut settings.of_brokers,
        };
        values.insert(config.name, config.value.unwrap_or_default());
    }
    Ok(settings)
}

/// Returns the settings of each group, in their order.
async fn describe(
    shard: &Shard<impl Host>,
    groups: &[String],
) -> Result<Vec<Result<KafkaSettings, Failure>>, Failure> {
    if !may_exist(shard).await? {
        return Ok(vec![Ok(KafkaSettings::default()); groups.len()]);
    }
    let resource = |group: &String| DescribeConfigsResource {
        resource_type: GROUP_RESOURCE,
        resource_name: group.clone(),
        configuration_keys: None,
    };
    let request = DescribeConfigsRequest {
        resources: groups.iter().map(resource).collect(),
        ..Default::default()
    };
    let cluster = &shard.locks.cluster;
    let response = cluster.call(Target::Any, apis::DESCRIBE_CONFIGS, &request, TIMEOUT);
    let results = response.await?.results;
    let is_lacking = results.iter().any(lacks_groups);
    shard.readings.is_lacking.store(is_lacking, Ordering::Relaxed);
    let mut results: BTreeMap<_, _> = results
        .into_iter()
        .map(|result| (result.resource_name.clone(), settings_in(result)))
        .collect();
    let missing = Err(Failure::Rejected(ErrorCode::UnknownServerError));
    let of_group = |group| results.remove(group).unwrap_or_else(|| missing.clone());
    Ok(groups.iter().map(of_group).collect())
}

/// Has these groups take their present values in Kafka, and returns those in the order of the groups.
async fn refresh(shard: &Shard<impl Host>, groups: &[String]) -> Vec<Result<KafkaSettings, Failure>> {
    let asked_at = shard.now();
    let described = describe(shard, groups).await;
    let described = described.unwrap_or_else(|failure| vec![Err(failure); groups.len()]);
    let mut readings = lock(&shard.readings.groups);
    shard.update(|update| {
        for (group, found) in groups.iter().zip(&described) {
            if found.as_ref().is_err_and(Failure::is_transient) {
                continue;
            }
            let reading = readings.entry(group.clone()).or_insert_with(|| Reading {
                asked_at,
                denial: None,
                unimplemented: Values::new(),
                logged: None,
            });
            // The response to a later request may have come first.
            if reading.asked_at > asked_at {
                continue;
            }
            reading.asked_at = asked_at;
            reading.denial = found.as_ref().err().cloned();
            if let Ok(settings) = found {
                reading.unimplemented = update.node_mut().inherit(group, settings);
            }
        }
    });
    described
}

/// Has a group take its present values in Kafka, and returns them; `None` if Kafka does not let the node read them.
///
/// # Errors
/// A failure after which another attempt may succeed.
pub async fn read(shard: &Shard<impl Host>, group: &str) -> Result<Option<KafkaSettings>, Failure> {
    match refresh(shard, &[group.to_owned()]).await.swap_remove(0) {
        Err(failure) if failure.is_transient() => Err(failure),
        found => Ok(found.ok()),
    }
}

/// Does [`read`] unless the group's reading is younger than `age`.
pub(super) async fn read_if_older(
    shard: &Shard<impl Host>,
    group: &str,
    age: Duration,
) -> Result<(), Failure> {
    let asked_at = lock(&shard.readings.groups)
        .get(group)
        .map(|reading| reading.asked_at);
    if asked_at.is_none_or(|at| shard.now() >= at + age) {
        read(shard, group).await?;
    }
    Ok(())
}

/// Reads the settings of a group that is about to get a member. The join does not depend on the result.
pub async fn before_join(shard: &Shard<impl Host>, group: &str) {
    let read = read_if_older(shard, group, INTERVAL);
    shard.runtime.within(WAIT_MAX, read).await;
}

/// Reads the settings of the groups that a new owner has found. [`follow`] repeats that after a failure.
pub(super) async fn after_recovery(shard: &Shard<impl Host>, groups: &[String]) {
    shard.runtime.within(WAIT_MAX, refresh_all(shard, groups)).await;
}

async fn refresh_all(shard: &Shard<impl Host>, groups: &[String]) {
    for some in groups.chunks(GROUPS_PER_REQUEST) {
        refresh(shard, some).await;
    }
}

/// Has a group take the changes that Kafka has just stored. A broker shows them only a moment later, and may show a value in
/// another spelling, so the wait for them has a limit.
///
/// # Errors
/// Kafka does not respond.
pub async fn await_changes(shard: &Shard<impl Host>, group: &str, changes: &Changes) -> Result<(), Failure> {
    let deadline = shard.now() + WAIT_MAX;
    while let Some(settings) = read(shard, group).await? {
        let is_shown = |(name, value): (&String, &Option<String>)| match (settings.own.get(name), value) {
            (Some(shown), Some(value)) => shown.trim().eq_ignore_ascii_case(value.trim()),
            (shown, value) => shown == value.as_ref(),
        };
        if changes.iter().all(is_shown) || shard.now() >= deadline {
            break;
        }
        shard.runtime.wait(WAIT_MAX / 128).await;
    }
    Ok(())
}

/// Returns the type of a group that the shard coordinates; `None` if it does not.
fn coordinated_as(shard: &Shard<impl Host>, group: &str) -> Option<GroupType> {
    if shard.read(|node| node.shares().groups().contains_key(group)) {
        return Some(GroupType::Share);
    }
    shard.locks.is_held(group).then_some(GroupType::Consumer)
}

/// Returns whether a group has members of the consumer protocol. Kafka applies no group setting to classic ones.
fn uses_consumer_protocol(node: &Node, group: &str) -> bool {
    let consumer = node
        .groups()
        .groups()
        .get(group)
        .and_then(|group| group.consumer());
    consumer.is_some_and(|consumer| consumer.members.values().any(|state| !state.member.is_classic()))
}

fn unreadable(group: &str, failure: &Failure) -> Refused {
    let text = format!(
        "the node cannot read the settings that the group has in Kafka: {failure}; its account needs DescribeConfigs on \
         the group {group:?}"
    );
    Refused::new(failure.code_or(ErrorCode::UnknownServerError), text)
}

/// Returns why the node cannot coordinate a group as Kafka would, by its last reading.
pub(super) fn obstacle(shard: &Shard<impl Host>, group: &str, kind: GroupType) -> Option<Refused> {
    let readings = lock(&shard.readings.groups);
    let reading = readings.get(group)?;
    if let Some(failure) = &reading.denial {
        let matters = kind == GroupType::Share || shard.read(|node| uses_consumer_protocol(node, group));
        return matters.then(|| unreadable(group, failure));
    }
    let is_overridden = |name: &str| {
        shard.read(|node| {
            node.state()
                .group_configs(group)
                .is_some_and(|stored| stored.contains_key(name))
        })
    };
    let settings: Vec<String> = reading
        .unimplemented
        .iter()
        .filter(|(name, _)| kind.is_subject_to(name) && !is_overridden(name))
        .map(|(name, value)| format!("{name}={value}"))
        .collect();
    (!settings.is_empty()).then(|| {
        let text = format!(
            "the node does not implement {}, which the group has in Kafka; remove that to let the node coordinate the group",
            settings.join(" and ")
        );
        Refused::new(ErrorCode::InvalidConfig, text)
    })
}

/// Checks that changes of a group's settings in Kafka would take effect, if the shard coordinates the group.
///
/// # Errors
/// The node does not implement one of the settings, or cannot read them.
pub fn check_changes(shard: &Shard<impl Host>, group: &str, changes: &Changes) -> Result<(), Refused> {
    let Some(kind) = coordinated_as(shard, group) else {
        return Ok(());
    };
    let readings = lock(&shard.readings.groups);
    let denial = readings.get(group).and_then(|reading| reading.denial.as_ref());
    for (name, value) in changes.iter().filter(|(name, _)| kind.is_subject_to(name)) {
        if let Some(failure) = denial {
            return Err(unreadable(group, failure));
        }
        if let Some(value) = value.as_ref().filter(|value| !is_implemented(name, value)) {
            let text = format!("the node coordinates group {group:?}, and does not implement {name}={value}");
            return Err(Refused::new(ErrorCode::InvalidConfig, text));
        }
    }
    Ok(())
}

/// Returns the groups whose settings are to be read now, and forgets those that the shard no longer has.
fn due_groups(shard: &Shard<impl Host>) -> Vec<String> {
    let now = shard.now();
    let mut readings = lock(&shard.readings.groups);
    let mut due = Vec::new();
    shard.update(|update| {
        readings.retain(|group, reading| {
            let node = update.node();
            let exists =
                node.groups().groups().contains_key(group) || node.shares().groups().contains_key(group);
            let is_kept = exists || now < reading.asked_at + UNUSED_TIME;
            if !is_kept {
                update.node_mut().inherit(group, &KafkaSettings::default());
            }
            is_kept
        });
        let node = update.node();
        let shares = node.shares().groups();
        let is_due = |group: &&String| {
            readings.get(*group).is_none_or(|reading| {
                let can_wait = reading.denial.is_some()
                    && !shares.contains_key(*group)
                    && !uses_consumer_protocol(node, group);
                now >= reading.asked_at + if can_wait { DENIED_INTERVAL } else { INTERVAL }
            })
        };
        let consumers = node.groups().groups().keys();
        let active = consumers.filter(|group| node.groups().has_members(group));
        due.extend(active.chain(shares.keys()).filter(is_due).cloned());
    });
    due
}

/// Logs a new obstacle of a group that the shard coordinates already. The group stays: a share group has nowhere to go, and
/// the release of a consumer group lowers its members' offsets, which is for an operator to decide.
fn log_obstacle(shard: &Shard<impl Host>, group: &str) {
    let found = coordinated_as(shard, group).and_then(|kind| obstacle(shard, group, kind));
    let mut readings = lock(&shard.readings.groups);
    if let Some(reading) = readings.get_mut(group).filter(|reading| reading.logged != found) {
        if let Some(refused) = &found {
            let why = refused.message();
            tracing::warn!(
                group,
                "the group stays at the node, where not all its settings apply: {why}"
            );
        }
        reading.logged = found;
    }
}

/// Takes the bounds of the first broker that responds. Returns the time until they are to be read again.
async fn refresh_bounds(shard: &Shard<impl Host>) -> Duration {
    let cluster = &shard.settings.cluster;
    for broker in cluster.brokers() {
        let request = DescribeConfigsRequest {
            resources: vec![DescribeConfigsResource {
                resource_type: BROKER_RESOURCE,
                resource_name: broker.to_string(),
                configuration_keys: Some(KAFKA_BOUNDS.map(|(name, _)| name.to_owned()).into()),
            }],
            ..Default::default()
        };
        let response = cluster.call(Target::Broker(broker), apis::DESCRIBE_CONFIGS, &request, TIMEOUT);
        let Some(result) = response
            .await
            .ok()
            .and_then(|mut response| response.results.pop())
        else {
            continue;
        };
        match Failure::check(result.error_code) {
            Ok(()) => {}
            Err(failure) if failure.is_transient() => continue,
            Err(failure) => {
                tracing::debug!(%failure, "the bounds of Kafka's brokers were not read");
                return DENIED_INTERVAL;
            }
        }
        let configs = result.configs.into_iter();
        let bounds = configs
            .filter_map(|config| Some((config.name, config.value?)))
            .collect();
        shard.update(|update| update.node_mut().inherit_bounds(&bounds));
        return INTERVAL;
    }
    TICK
}

/// Starts the tasks that follow the groups' settings and the brokers' bounds. They end with the lease.
pub(super) fn follow(shard: &Shard<impl Host>) {
    shard.update(|update| update.node_mut().inherit_bounds(&Values::new()));
    let own = shard.clone();
    shard.spawn(async move {
        loop {
            let pause = refresh_bounds(&own).await;
            own.runtime.wait(pause).await;
        }
    });
    let own = shard.clone();
    shard.spawn(async move {
        loop {
            let groups = due_groups(&own);
            refresh_all(&own, &groups).await;
            for group in &groups {
                log_obstacle(&own, group);
            }
            own.runtime.wait(TICK).await;
        }
    });
}
