//! Creating, deleting and growing topics in Kafka. Their `elastic.*` settings stay in the shard.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anabranch_core::ids::{Lsn, TopicId};
use anabranch_core::node::{AlterConfig, AlterOp};
use anabranch_upstream::cluster::Target;
use anabranch_upstream::shard::topics;
use anabranch_wire::ErrorCode;
use anabranch_wire::msg::create_topics::CreatableTopicResult;
use anabranch_wire::msg::*;
use anabranch_wire::prim::Request;

use super::configs::{self, may_be_kept};
use super::identity::call_any;
use super::{Handled, Shard, lost, patience, versions};
use crate::api::check_names;
use crate::api::dispatch::{Call, OwnedCall};
use crate::net::connection::Close;

async fn to_controller<R: Request>(
    shard: &Shard,
    call: &OwnedCall,
    request: &R,
    timeout_ms: i32,
) -> Result<R::Response, Close> {
    let (versions, timeout) = (versions::<R>(call), patience(timeout_ms));
    let response = call_any(shard, call, Target::Controller, versions, request, timeout).await;
    response.map_err(lost)
}

/// Waits until Kafka's brokers know a new topic, and adopts it.
async fn await_topic(shard: &Shard, name: &str) {
    for _ in 0..50 {
        let _ = topics::adopt(shard, &[name.to_owned()]).await;
        if topics::missing(shard, [name]).is_empty() {
            return;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

pub(super) fn create(shard: Arc<Shard>, call: Call<'_>, mut request: CreateTopicsRequest) -> Handled {
    check_names(request.topics.len())?;
    let arrived_at = tokio::time::Instant::now();
    let (mut own, mut rejected) = (BTreeMap::new(), Vec::new());
    request.topics.retain_mut(|topic| {
        let elastic = topic.configs.extract_if(.., |config| may_be_kept(&config.name));
        let changes = Vec::from_iter(elastic.map(|config| AlterConfig {
            name: config.name,
            op: AlterOp::Set,
            value: config.value,
        }));
        let Err(refused) = configs::check_new(&changes) else {
            own.extend((!changes.is_empty()).then(|| (topic.name.clone(), changes)));
            return true;
        };
        rejected.push(CreatableTopicResult {
            name: topic.name.clone(),
            error_code: call.code(refused.code()),
            error_message: Some(refused.message().to_owned()),
            configs: None,
            ..Default::default()
        });
        false
    });
    call.prepare(|mut call| async move {
        for topic in &mut request.topics {
            if let Some(changes) = own.get_mut(&topic.name) {
                let of_kafka = configs::take_kafkas(&shard, changes).await.map_err(lost)?;
                let config = |change: AlterConfig| create_topics::CreatableTopicConfig {
                    name: change.name,
                    value: change.value,
                };
                topic.configs.extend(of_kafka.into_iter().map(config));
            }
        }
        let mut response = match request.topics.is_empty() {
            true => CreateTopicsResponse::default(),
            false => to_controller(&shard, &call, &request, request.timeout_ms).await?,
        };
        let mut after = Lsn(0);
        for topic in response
            .topics
            .iter_mut()
            .filter(|topic| topic.error_code == 0 && !request.validate_only)
        {
            // The shard may still have a deleted topic of that name.
            call.broker.update(|update| {
                let known = update.node().topic_by_name(&topic.name).map(|known| known.id);
                known
                    .filter(|id| topic.topic_id != [0; 16] && id.0 != topic.topic_id)
                    .into_iter()
                    .for_each(|id| topics::delete(&shard, update, id));
            });
            let Some(changes) = own.get(&topic.name) else {
                continue;
            };
            await_topic(&shard, &topic.name).await;
            let alteration = configs::Alteration {
                kind: configs::TOPIC,
                name: topic.name.clone(),
                changes: Ok(changes.clone()),
            };
            let (mut stored, lsn) = configs::store(&call.broker, arrived_at, &[&alteration], false).await;
            after = after.max(lsn);
            if let Some(Err(refused)) = stored.pop() {
                topic.error_code = call.broker.code(ErrorCode::RequestTimedOut);
                topic.error_message = Some(format!(
                    "Kafka has created the topic, but its elastic.* settings were not stored: {refused}"
                ));
            }
        }
        response.topics.extend(rejected);
        call.call().after(&response, after)
    })
}

pub(super) fn delete(shard: Arc<Shard>, call: Call<'_>, request: DeleteTopicsRequest) -> Handled {
    check_names(request.topics.len() + request.topic_names.len())?;
    call.prepare(|mut call| async move {
        // Version 6 lists topics in another field, which an older broker would not get.
        let (version, timeout) = (call.header.api_version, patience(request.timeout_ms));
        let oldest = if version >= 6 { 6 } else { 1 };
        let response = call_any(
            &shard,
            &call,
            Target::Controller,
            oldest..=version,
            &request,
            timeout,
        )
        .await;
        let response = response.map_err(lost)?;
        let ((), after) = call.broker.update(|update| {
            for deleted in response
                .responses
                .iter()
                .filter(|deleted| deleted.error_code == 0)
            {
                let by_name = deleted
                    .name
                    .as_ref()
                    .and_then(|name| update.node().topic_by_name(name));
                let id = by_name.map_or(TopicId(deleted.topic_id), |topic| topic.id);
                topics::delete(&shard, update, id);
            }
        });
        call.call().after(&response, after)
    })
}

pub(super) fn create_partitions(
    shard: Arc<Shard>,
    call: Call<'_>,
    request: CreatePartitionsRequest,
) -> Handled {
    check_names(request.topics.len())?;
    call.prepare(|mut call| async move {
        let response = to_controller(&shard, &call, &request, request.timeout_ms).await?;
        call.now(&response)
    })
}
