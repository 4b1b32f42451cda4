//! DescribeConfigs: one list of the settings that Kafka and the shard have for a topic or a group.

use std::collections::BTreeMap;
use std::sync::Arc;

use anabranch_core::config::Source;
use anabranch_core::config::inherited::is_elastic;
use anabranch_upstream::cluster::{TIMEOUT, Target};
use anabranch_upstream::shard::{group_settings, topics};
use anabranch_wire::msg::describe_configs::{
    DescribeConfigsResource, DescribeConfigsResourceResult as Entry,
};
use anabranch_wire::msg::{DescribeConfigsRequest, DescribeConfigsResponse};

use super::configs::{GROUP, TOPIC, may_be_kept};
use super::identity::call_any;
use super::{Handled, Shard, lost, versions};
use crate::api::dispatch::Call;
use crate::api::{self, check_names};

/// Returns the entries that are in force, of those that the node and Kafka have for one topic or group.
fn merge(mut of_node: Vec<Entry>, of_kafka: &[Entry]) -> Vec<Entry> {
    let strength = |entry: &Entry| match entry.config_source {
        source if source == Source::Topic as i8 || source == Source::Group as i8 => 2,
        source => i32::from(source != Source::Default as i8),
    };
    for entry in of_kafka.iter().filter(|entry| !is_elastic(&entry.name)) {
        match of_node.iter_mut().find(|own| own.name == entry.name) {
            Some(own) if strength(own) >= strength(entry).max(1) => {}
            Some(own) => own.clone_from(entry),
            None => of_node.push(entry.clone()),
        }
    }
    of_node.sort_by(|a, b| a.name.cmp(&b.name));
    of_node
}

/// Returns whether Kafka may have some of the settings that a request asks for.
fn concerns_kafka(resource: &DescribeConfigsResource) -> bool {
    let is_own = |key: &String| is_elastic(key) || key.starts_with("anabranch.");
    let keys = resource.configuration_keys.as_deref().unwrap_or_default();
    keys.is_empty() || !keys.iter().all(is_own)
}

pub(super) fn describe(shard: Arc<Shard>, call: Call<'_>, request: DescribeConfigsRequest) -> Handled {
    check_names(request.resources.len())?;
    let mut of_topics = request.clone();
    of_topics.resources.retain(|one| one.resource_type == TOPIC);
    let mut of_groups = request.clone();
    of_groups
        .resources
        .retain(|one| one.resource_type == GROUP && concerns_kafka(one));
    if of_topics.resources.is_empty() && of_groups.resources.is_empty() {
        return api::configs::describe(call, request);
    }
    call.prepare(|mut call| async move {
        let versions = versions::<DescribeConfigsRequest>(&call);
        let mut described = Vec::new();
        if !of_topics.resources.is_empty() {
            let names = of_topics.resources.iter().map(|one| one.resource_name.as_str());
            topics::adopt(&shard, &topics::missing(&shard, names))
                .await
                .map_err(lost)?;
            let response = shard
                .node
                .cluster
                .call(Target::Any, versions.clone(), &of_topics, TIMEOUT);
            described.extend(response.await.map_err(lost)?.results);
        }
        if !of_groups.resources.is_empty() && group_settings::may_exist(&shard).await.map_err(lost)? {
            let response = call_any(&shard, &call, Target::Any, versions, &of_groups, TIMEOUT);
            // If Kafka has no group settings or denies them, the node's are shown alone.
            let results = response.await.map_err(lost)?.results.into_iter();
            described.extend(results.filter(|result| result.error_code == 0));
        }
        let of_kafka: BTreeMap<_, _> = described
            .into_iter()
            .map(|result| ((result.resource_type, result.resource_name.clone()), result))
            .collect();
        let mut call = call.call();
        call.amend(move |response: &mut DescribeConfigsResponse| {
            for result in &mut response.results {
                let Some(found) = of_kafka.get(&(result.resource_type, result.resource_name.clone())) else {
                    continue;
                };
                let mut own = std::mem::take(&mut result.configs);
                if result.resource_type == TOPIC {
                    own.retain(|config| may_be_kept(&config.name));
                    result.error_code = found.error_code;
                    result.error_message.clone_from(&found.error_message);
                }
                if result.error_code == 0 {
                    result.configs = merge(own, &found.configs);
                }
            }
        });
        api::configs::describe(call, request)
    })
}
