//! Creates, configures and deletes topics, and produces single records, by the rules of the Kafka APIs for them.

use std::sync::Arc;

use anabranch_core::Refused;
use anabranch_core::meta::{Command, Resource};
use anabranch_core::node::{AlterConfig, AlterOp, CreateTopic, TopicRef};
use anabranch_core::security::QuotaKind;
use anabranch_wire::ErrorCode;
use anabranch_wire::batch::{BatchBuilder, HeaderField};
use axum::extract::{Path, State};
use axum::{Extension, Json};

use super::durably::durable;
use super::identity::Identity;
use super::messages::partition_of_key;
use super::model::{
    ChangedTopic, ConfigChanges, NewRecord, NewTopic, PartitionCount, ProducedRecord, TopicDeletion,
};
use super::routes::{Door, Rejection, broker, key_of};
use super::topics::{id_text, no_topic};
use crate::api::quotas::partitions_changed;
use crate::broker::{Broker, Update};
use crate::security::Principal;
use crate::support::clock::{fresh_id, wall_ms};
use crate::support::shutdown::Phase;

/// The client id under which quotas apply to these requests.
const CLIENT_ID: &str = "anabranch-http";

/// The user of a request; `None` without ACLs.
type User = Option<Extension<Identity>>;

type Changed = Result<Json<ChangedTopic>, Rejection>;

pub(super) async fn create(
    State(door): State<Door>,
    Path(topic): Path<String>,
    user: User,
    Json(new): Json<NewTopic>,
) -> Changed {
    let wanted = CreateTopic {
        name: topic.clone(),
        partitions: new.partitions.unwrap_or(-1),
        replication_factor: 1,
        assignments: Vec::new(),
        configs: Vec::from_iter(new.configs.into_iter().map(|(name, value)| (name, Some(value)))),
    };
    let decide = |update: &Update<'_>| update.node().create_topic(update.now, &wanted, fresh_id());
    change(&door, &user, (&topic, "created"), decide).await
}

pub(super) async fn configure(
    State(door): State<Door>,
    Path(topic): Path<String>,
    user: User,
    Json(changes): Json<ConfigChanges>,
) -> Changed {
    let set = changes
        .set
        .into_iter()
        .map(|(name, value)| (name, AlterOp::Set, Some(value)));
    let unset = changes
        .unset
        .into_iter()
        .map(|name| (name, AlterOp::Delete, None));
    let changes = Vec::from_iter(
        set.chain(unset)
            .map(|(name, op, value)| AlterConfig { name, op, value }),
    );
    let resource = Resource::Topic(topic.clone());
    let decide = |update: &Update<'_>| {
        update.node().check_off(&resource, &changes, false)?;
        update.node().incremental_alter_configs(&resource, &changes)
    };
    change(&door, &user, (&topic, "configured"), decide).await
}

pub(super) async fn add_partitions(
    State(door): State<Door>,
    Path(topic): Path<String>,
    user: User,
    Json(wanted): Json<PartitionCount>,
) -> Changed {
    let decide = |update: &Update<'_>| update.node().create_partitions(&topic, wanted.count, None);
    change(&door, &user, (&topic, "given more partitions"), decide).await
}

pub(super) async fn delete(
    State(door): State<Door>,
    Path(topic): Path<String>,
    user: User,
    Json(deletion): Json<TopicDeletion>,
) -> Changed {
    let decide = |update: &Update<'_>| {
        let found = update.node().topic_by_name(&topic);
        if let Some((found, id)) = found.zip(deletion.id.as_ref())
            && id_text(found.id) != *id
        {
            let text = format!("topic {topic:?} does not have the id {id:?}; it may have been created again");
            return Err(Refused::new(ErrorCode::InconsistentTopicId, text));
        }
        update.node().delete_topic(update.now, TopicRef::Name(&topic))
    };
    change(&door, &user, (&topic, "deleted"), decide).await
}

/// Runs the commands that `decide` returns, and waits until they are durable. `done` is for the log.
async fn change(
    door: &Door,
    user: &User,
    (topic, done): (&str, &str),
    decide: impl FnOnce(&Update<'_>) -> Result<Vec<Command>, Refused>,
) -> Changed {
    let broker = broker(door)?;
    let (result, after) = broker.update(|update| {
        if broker.shared.shutdown.phase() >= Phase::Draining {
            return Err(Refused::new(
                ErrorCode::NotController,
                "the broker is shutting down",
            ));
        }
        let commands = decide(update)?;
        match partitions_changed(update.node(), &commands) {
            0 => {}
            count => charge(&broker, user, QuotaKind::Mutations, count)?,
        }
        update.run(commands);
        Ok(())
    });
    if result.is_ok() {
        tracing::info!(topic, "topic {done} through the HTTP API");
    }
    // A rejection reveals state too.
    durable(&broker, after).await?;
    result?;
    Ok(Json(ChangedTopic {
        topic: topic.to_owned(),
    }))
}

/// Charges the user's quota. Fails if it is used up: an HTTP client has no throttle time to wait for.
fn charge(broker: &Broker, user: &User, kind: QuotaKind, amount: usize) -> Result<(), Refused> {
    let principal = user
        .as_ref()
        .map_or_else(Principal::anonymous, |user| user.principal().clone());
    let meter = broker.throttle.meter_for(&principal, CLIENT_ID);
    let delay = meter.delay(kind, 0);
    if !delay.is_zero() {
        let text = format!(
            "{principal} has exceeded its {}; retry in {} ms",
            kind.name(),
            delay.as_millis()
        );
        return Err(Refused::new(ErrorCode::ThrottlingQuotaExceeded, text));
    }
    meter.charge(kind, amount);
    Ok(())
}

pub(super) async fn produce(
    State(door): State<Door>,
    Path(topic): Path<String>,
    user: User,
    Json(record): Json<NewRecord>,
) -> Result<Json<ProducedRecord>, Rejection> {
    let broker = broker(&door)?;
    let partition = match record.partition {
        Some(partition) => partition,
        None => choose_partition(&broker, &topic, record.key.as_deref()).ok_or_else(|| no_topic(&topic))?,
    };
    key_of(&broker, &topic, partition)?;
    let headers = Vec::from_iter(record.headers.iter().map(|header| HeaderField {
        key: &header.name,
        value: header.value.as_deref().map(str::as_bytes),
    }));
    let [key, value] = [&record.key, &record.value].map(|text| text.as_deref().map(str::as_bytes));
    let mut builder = BatchBuilder::new();
    builder.append(wall_ms(), key, value, &headers);
    let batch = builder
        .finish()
        .map_err(|error| Refused::new(error.code(), error.to_string()))?;
    charge(&broker, &user, QuotaKind::ProducerBytes, batch.len())?;
    let appended = broker.backend.produce(&topic, partition, batch).await?;
    durable(&broker, appended.after).await?;
    Ok(Json(ProducedRecord {
        partition,
        offset: (appended.base_offset >= 0).then_some(appended.base_offset),
    }))
}

/// Returns the partition of a key, or a random one that is written to. `None` if the topic does not exist.
fn choose_partition(broker: &Arc<Broker>, topic: &str, key: Option<&str>) -> Option<i32> {
    let random = fresh_id();
    broker.with(|core| {
        let topic = core.node().topic_by_name(topic)?;
        let queues = core.node().state().queues().get(&topic.id);
        Some(match (key, queues) {
            (Some(key), _) => partition_of_key(key.as_bytes(), topic.logs.len()),
            (None, Some(queues)) => partition_of_key(&random, queues.write as usize),
            (None, None) => partition_of_key(&random, topic.logs.len()),
        })
    })
}
