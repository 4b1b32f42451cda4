//! Checks, without changing anything, whether a node could work in front of a cluster. For `doctor`.

use anabranch_core::security::Operation;
use anabranch_upstream::cluster::{Cluster, TIMEOUT, Target, metadata_request};
use anabranch_upstream::journal::StateTopic;
use anabranch_upstream::{Failure, directory, error_code};
use anabranch_wire::ErrorCode;
use anabranch_wire::msg::{FetchRequest, HeartbeatRequest, MetadataRequest, MetadataResponse};

use super::{Auth, NodeOptions, UpstreamConfig};
use crate::Config;
use crate::security::SaslMechanism;

/// The result of one check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Checked {
    /// What works.
    Good(String),
    /// What will hurt, and the remedy.
    Warning(String, &'static str),
    /// What keeps a node from working, and the remedy.
    Error(String, &'static str),
}

fn allows(operations: i32, needed: &[Operation]) -> bool {
    operations != i32::MIN && needed.iter().all(|one| operations & (1 << *one as i32) != 0)
}

/// Checks the settings, each broker's reachability and version, and the rights of the service account.
pub async fn check(server: &Config, upstream: &UpstreamConfig) -> Vec<Checked> {
    check_with(server, upstream, &NodeOptions::default()).await
}

/// Checks as [`check`] does, for a node with further options.
pub async fn check_with(server: &Config, upstream: &UpstreamConfig, options: &NodeOptions) -> Vec<Checked> {
    let cluster = match upstream.client_config(server) {
        Ok(config) => Cluster::new(&upstream.bootstrap, config, 4),
        Err(why) => return vec![Checked::Error(why, "see docs/upstream.md")],
    };
    let all = MetadataRequest {
        topics: None,
        include_topic_authorized_operations: true,
        ..metadata_request(&[])
    };
    let described = match cluster.metadata(&all).await {
        Ok(described) => described,
        Err(failure) => {
            let remedy = "check `upstream`, and TLS and SASL in the file that upstream.config names; Kafka must be 3.1 or newer";
            return vec![Checked::Error(format!("Kafka cannot be used: {failure}"), remedy)];
        }
    };
    let mut found = Vec::new();
    for broker in &described.brokers {
        let id = broker.node_id;
        found.push(match cluster.call(Target::Broker(id), 13..=15, &FetchRequest::default(), TIMEOUT).await {
            Ok(_) => Checked::Good(format!("broker {id} responds, and fetches by topic id")),
            Err(failure) => Checked::Error(
                format!("broker {id} cannot be used: {failure}"),
                "this machine must reach every broker at its advertised address, and each must be Kafka 3.1 or newer",
            ),
        });
    }
    found.push(topics(&described));
    found.push(state_topic(&cluster, upstream, &described).await);
    if options.spreads && upstream.shards == 1 {
        found.push(shards_topic(&cluster, upstream, &described).await);
    }
    found.push(nodes_group(&cluster, &upstream.nodes_group()).await);
    let listeners = server.security.listeners.values();
    let mut mechanisms = listeners
        .flat_map(|listener| &listener.sasl)
        .flat_map(|sasl| &sasl.mechanisms);
    if upstream.auth == Auth::Relay && mechanisms.any(|one| matches!(one, SaslMechanism::Scram(_))) {
        found.push(scram_writes(options, &described));
    }
    found
}

fn scram_writes(options: &NodeOptions, described: &MetadataResponse) -> Checked {
    if !options.writes_for_scram {
        return Checked::Warning(
            "clients that log in by SCRAM cannot produce through the node, not even retries or dead letters"
                .to_owned(),
            "set upstream.scram.writes=service and give the service account Write on their topics, or let them produce to Kafka",
        );
    }
    let is_state = |name: &String| name.starts_with(super::RESERVED_PREFIX);
    let own = described
        .topics
        .iter()
        .filter(|topic| !topic.is_internal && !topic.name.as_ref().is_some_and(is_state));
    let visible = own.clone().count();
    let writable = own
        .filter(|topic| allows(topic.topic_authorized_operations, &[Operation::Write]))
        .count();
    let text = format!("the service account may write for SCRAM clients to {writable} of {visible} topics");
    if writable == 0 && visible > 0 {
        return Checked::Warning(
            text,
            "give it Write on the topics and transactional ids of those clients",
        );
    }
    Checked::Good(text)
}

fn topics(described: &MetadataResponse) -> Checked {
    let own = described.topics.iter().filter(|topic| !topic.is_internal);
    let with = |needed: &[Operation]| {
        own.clone()
            .filter(|topic| allows(topic.topic_authorized_operations, needed))
            .count()
    };
    let (visible, readable) = (own.clone().count(), with(&[Operation::Read]));
    let text = format!("the service account may read {readable} of the {visible} topics that it sees");
    match readable - with(&[Operation::Read, Operation::DescribeConfigs]) {
        0 if readable == 0 && visible > 0 => {
            Checked::Warning(text, "give it Read and DescribeConfigs on the topics")
        }
        0 => Checked::Good(text),
        count => Checked::Warning(
            format!("{text}, but not the configuration of {count}, which are therefore never split"),
            "give it DescribeConfigs on the topics",
        ),
    }
}

async fn state_topic(cluster: &Cluster, upstream: &UpstreamConfig, described: &MetadataResponse) -> Checked {
    use Operation::{Delete, DescribeConfigs, Read, Write};
    const RIGHTS: &str =
        "the service account needs Create, Read, Write, Delete and DescribeConfigs on that topic";
    let name = upstream.state_topic();
    let listed = described
        .topics
        .iter()
        .find(|topic| topic.name.as_ref() == Some(&name));
    match StateTopic::find(cluster, &name, upstream.shards).await {
        Ok(None) => Checked::Good(format!(
            "the state topic {name} does not exist yet; the first node creates it"
        )),
        Ok(Some(_))
            if listed.is_some_and(|topic| {
                !allows(
                    topic.topic_authorized_operations,
                    &[Read, Write, Delete, DescribeConfigs],
                )
            }) =>
        {
            Checked::Error(format!("rights on the state topic {name} are missing"), RIGHTS)
        }
        Ok(Some(topic)) if topic.replicas < described.brokers.len().min(3) => Checked::Warning(
            format!("the state topic {name} has replication factor {}", topic.replicas),
            "raise it to 3, or groups stop while one broker is down",
        ),
        Ok(Some(topic)) => Checked::Good(format!(
            "the state topic {name} has replication factor {}",
            topic.replicas
        )),
        Err(anabranch_upstream::journal::Error::Unusable(why)) => Checked::Error(why, "see docs/upstream.md"),
        Err(error) => Checked::Error(format!("the state topic {name} cannot be used: {error}"), RIGHTS),
    }
}

async fn shards_topic(cluster: &Cluster, upstream: &UpstreamConfig, described: &MetadataResponse) -> Checked {
    use Operation::{Delete, DescribeConfigs, Read, Write};
    let name = directory::topic_name(&upstream.name);
    let mut listed = described
        .topics
        .iter()
        .filter(|topic| topic.name.as_ref() == Some(&name));
    let why = match StateTopic::find(
        cluster,
        &name,
        *directory::topic_spec(&upstream.name).partitions.start(),
    )
    .await
    {
        Ok(None) => {
            return Checked::Good(format!(
                "the topic {name} does not exist yet; the second node creates it"
            ));
        }
        Ok(Some(topic))
            if listed.all(|one| {
                allows(
                    one.topic_authorized_operations,
                    &[Read, Write, Delete, DescribeConfigs],
                )
            }) =>
        {
            return Checked::Good(format!(
                "the topic {name} has replication factor {}",
                topic.replicas
            ));
        }
        Ok(Some(_)) => "rights on it are missing".to_owned(),
        Err(error) => error.to_string(),
    };
    Checked::Warning(
        format!("several nodes cannot share the work without the topic {name}: {why}"),
        "give the service account the same rights on it as on the state topic",
    )
}

async fn nodes_group(cluster: &Cluster, group: &str) -> Checked {
    let request = HeartbeatRequest {
        group_id: group.to_owned(),
        member_id: "doctor".to_owned(),
        ..Default::default()
    };
    let response = cluster.call(Target::Any, 0..=4, &request, TIMEOUT).await;
    let failure = match response.map(|response| error_code(response.error_code)) {
        Ok(code @ ErrorCode::GroupAuthorizationFailed) => Failure::Rejected(code),
        Ok(_) => return Checked::Good(format!("the service account may join the group {group}")),
        Err(failure) => failure,
    };
    Checked::Error(
        format!("the group {group} cannot be joined: {failure}"),
        "the service account needs Read on it, and on every consumer group that uses this node",
    )
}
