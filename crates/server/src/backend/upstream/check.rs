//! Checks, without changing anything, whether a node could work in front of a cluster. For `doctor`.
//!
//! The requirements are those of a node's start: [`apis`] and [`TopicSpec`].

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use anabranch_client::ErrorKind;
use anabranch_core::data_format;
use anabranch_core::security::Operation;
use anabranch_upstream::cluster::{Cluster, TIMEOUT, Target, metadata_request};
use anabranch_upstream::journal::{Error, Follower, Inspection, Retention, StateTopic, TopicSpec};
use anabranch_upstream::shard::{self, Settings};
use anabranch_upstream::slice_commits::{self, SliceCommit};
use anabranch_upstream::{Failure, apis, clock, directory, error_code};
use anabranch_wire::ErrorCode;
use anabranch_wire::msg::{HeartbeatRequest, MetadataRequest, MetadataResponse};

use super::commands::Commands;
use super::{Auth, UpstreamConfig};
use crate::Config;
use crate::security::SaslMechanism;
use crate::security::certificates::Expiry;

/// The remedy of a finding that [`Checked::Commands`] resolves.
const SEE_COMMANDS: &str = "have an administrator of Kafka run the commands below";

/// A weekend's outage must not cost the state.
const RETENTION_ADVISED: Duration = Duration::from_secs(3 * 86_400);

/// How long the offsets of all groups are read at most.
const SEARCH_TIME: Duration = Duration::from_secs(30);

/// The result of one check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Checked {
    /// What works.
    Good(String),
    /// What will hurt, and the remedy.
    Warning(String, &'static str),
    /// What keeps a node from working, and the remedy.
    Error(String, &'static str),
    /// The shell commands with which an administrator of Kafka resolves the findings before this one.
    Commands(Vec<String>),
}

fn allows(operations: i32, needed: &[Operation]) -> bool {
    operations != i32::MIN && needed.iter().all(|one| operations & (1 << *one as i32) != 0)
}

/// Checks the settings, each broker's reachability and version, and the rights of the service account.
pub async fn check(server: &Config, upstream: &UpstreamConfig) -> Vec<Checked> {
    let account = match upstream.account(server) {
        Ok(account) => account,
        Err(why) => return vec![Checked::Error(why, "see docs/upstream.md")],
    };
    let mut found = Vec::new();
    for files in &account.tls_files {
        for warning in files.expiries().iter().filter_map(Expiry::warning) {
            let text = format!("TLS for {}: {warning}", files.name());
            found.push(Checked::Warning(text, "a new certificate needs no restart"));
        }
    }
    found.extend(check_cluster(server, upstream, account.client).await);
    found
}

async fn check_cluster(
    server: &Config,
    upstream: &UpstreamConfig,
    account: anabranch_client::Config,
) -> Vec<Checked> {
    let cluster = Cluster::new(&upstream.bootstrap, account.clone(), 4);
    let all = MetadataRequest {
        topics: None,
        include_topic_authorized_operations: true,
        ..metadata_request(&[])
    };
    let described = match describe(&cluster, &all).await {
        Ok(described) => described,
        Err(why) => {
            let remedy = "check `upstream`, and TLS and SASL in the file that upstream.config names; Kafka must be 3.1 or newer";
            return vec![Checked::Error(why.to_string(), remedy)];
        }
    };
    let mut found = brokers(&cluster, &described).await;
    found.push(topics(&described));
    let mut inspector = Inspector {
        cluster: &cluster,
        brokers: described.brokers.len(),
        commands: Commands::new(&upstream.bootstrap[0], &account),
        found,
    };
    let state = TopicSpec::exact(&upstream.state_topic(), upstream.shards);
    let state = inspector.topic(&state, Checked::Error).await;
    let mut shards = None;
    if upstream.spreads && upstream.shards == 1 {
        let warning =
            |why, remedy| Checked::Warning(format!("several nodes cannot share the work: {why}"), remedy);
        shards = inspector
            .topic(&directory::topic_spec(&upstream.name), warning)
            .await;
    }
    let state_topics = Vec::from_iter(state.iter().chain(&shards).cloned());
    inspector.found.push(clocks(&cluster, &state_topics).await);
    if let Some(state) = state {
        let finding = match read_state(&cluster, upstream, state, shards.is_some()).await {
            Ok(Some(format)) => Some(Checked::Good(data_format::describe(format, data_format::NEWEST))),
            Err(Error::Unusable(why)) => Some(Checked::Error(why, "see docs/reference/upstream-mode.md")),
            _ => None,
        };
        inspector.found.extend(finding);
    }
    inspector.nodes_group(&upstream.nodes_group()).await;
    let Inspector {
        mut found, commands, ..
    } = inspector;
    let listeners = server.security.listeners.values();
    let mut mechanisms = listeners
        .flat_map(|listener| &listener.sasl)
        .flat_map(|sasl| &sasl.mechanisms);
    if upstream.auth == Auth::Relay && mechanisms.any(|one| matches!(one, SaslMechanism::Scram(_))) {
        found.push(scram_writes(upstream, &described));
    }
    found.extend(committed_offsets(&cluster).await);
    if !commands.lines.is_empty() {
        found.push(Checked::Commands(commands.lines));
    }
    found
}

/// Why a node cannot start in front of a cluster.
#[derive(Debug, thiserror::Error)]
pub(super) enum Unusable {
    #[error("cannot use Kafka: {0}")]
    Failed(#[from] Failure),
    #[error("{0}")]
    TooOld(String),
}

/// Sends the first request to a cluster, and checks the versions of the broker that was reached.
///
/// # Errors
/// Why a node cannot start.
pub(super) async fn describe(
    cluster: &Cluster,
    request: &MetadataRequest,
) -> Result<MetadataResponse, Unusable> {
    let described = match cluster.metadata(request).await {
        Err(Failure::NotSent(error)) if matches!(error.kind, ErrorKind::Unsupported(_)) => {
            Err(Failure::NotSent(error))
        }
        described => Ok(described?),
    };
    // A broker that has just gone is no reason not to start.
    let offered = apis::offered(cluster, Target::Any).await;
    match offered.ok().as_ref().and_then(apis::obstacle) {
        Some(why) => Err(Unusable::TooOld(why)),
        None => Ok(described?),
    }
}

/// Reads the records of the state, which retention may have deleted. Returns their data format, if there are any.
async fn read_state(
    cluster: &Arc<Cluster>,
    upstream: &UpstreamConfig,
    state: StateTopic,
    has_shards_topic: bool,
) -> Result<Option<u32>, Error> {
    let settings = Settings {
        cluster: Arc::clone(cluster),
        deployment: upstream.name.clone(),
        state_topic: state.name.clone(),
        node_id: -1,
        index: 0,
        shards: upstream.shards,
        snapshot_after_bytes: 0,
    };
    if !has_shards_topic || !directory::verify(&settings).await? {
        for shard in 0..upstream.shards {
            let journal = Follower::open(Arc::clone(cluster), state.clone(), shard).await?;
            shard::spread::check_successor(&settings, journal.contents()).await?;
        }
    }
    shard::data_format::stored(&settings, state).await
}

async fn brokers(cluster: &Cluster, described: &MetadataResponse) -> Vec<Checked> {
    let mut found = Vec::new();
    let mut drawbacks = BTreeSet::new();
    for broker in &described.brokers {
        let id = broker.node_id;
        let offered = apis::offered(cluster, Target::Broker(id)).await;
        drawbacks.extend(offered.iter().flat_map(apis::drawbacks));
        found.push(match offered.as_ref().map(apis::obstacle) {
            Ok(None) => Checked::Good(format!(
                "broker {id} responds, and has all requests that a node needs"
            )),
            Ok(Some(why)) => Checked::Error(
                format!("broker {id}: {why}"),
                "each broker must be Kafka 3.1 or newer",
            ),
            Err(failure) => Checked::Error(
                format!("broker {id} cannot be used: {failure}"),
                "this machine must reach every broker at its advertised address",
            ),
        });
    }
    found.extend(
        drawbacks
            .into_iter()
            .map(|text| Checked::Warning(text, "ask the provider of Kafka for this request")),
    );
    found
}

/// Compares this machine's wall clock with Kafka's.
async fn clocks(cluster: &Arc<Cluster>, state_topics: &[StateTopic]) -> Checked {
    match clock::compare(cluster, state_topics).await {
        Some(skew) if skew.is_slight() => Checked::Good(skew.to_string()),
        Some(skew) => Checked::Warning(
            skew.to_string(),
            "synchronise both clocks, as with NTP; until then the ages and times that a node shows are wrong",
        ),
        None => Checked::Good(
            "the clocks were not compared: Kafka shows its time only with Describe on a KRaft cluster, or in the \
             records of a running node in a topic with LogAppendTime"
                .to_owned(),
        ),
    }
}

/// Reports the slice offsets that are stored in Kafka.
async fn committed_offsets(cluster: &Cluster) -> Vec<Checked> {
    let mut commits = Vec::new();
    let searched = tokio::time::timeout(SEARCH_TIME, slice_commits::search(cluster, &mut commits)).await;
    let mut found = Vec::from_iter(
        commits
            .iter()
            .map(|one| Checked::Warning(one.to_string(), SliceCommit::REMEDY)),
    );
    match searched.unwrap_or(Err(Failure::Rejected(ErrorCode::RequestTimedOut))) {
        Ok(()) if found.is_empty() => found.push(Checked::Good(
            "no group that the service account sees has a slice offset in Kafka".to_owned(),
        )),
        Ok(()) => {}
        Err(failure) => found.push(Checked::Warning(
            format!("not all groups were checked for slice offsets in Kafka: {failure}"),
            "`anabranch advise GROUP` checks one group",
        )),
    }
    found
}

fn scram_writes(upstream: &UpstreamConfig, described: &MetadataResponse) -> Checked {
    if !upstream.writes_for_scram {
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

/// Checks the resources of a deployment, and gathers the commands that they need.
struct Inspector<'a> {
    cluster: &'a Cluster,
    brokers: usize,
    commands: Commands,
    found: Vec<Checked>,
}

impl Inspector<'_> {
    /// Checks a topic of the state, and returns it if it exists and is usable. `fault` makes the finding if it is not.
    async fn topic(
        &mut self,
        spec: &TopicSpec,
        fault: fn(String, &'static str) -> Checked,
    ) -> Option<StateTopic> {
        let name = &spec.name;
        let missing = self.missing_operations(name).await;
        if !missing.is_empty() {
            self.found.push(fault(
                format!("the service account lacks {missing:?} on the topic {name}"),
                SEE_COMMANDS,
            ));
            self.commands.allow(&missing, "topic", name);
        }
        match spec.inspect(self.cluster).await {
            Ok(Inspection::Usable(topic)) => {
                let text = format!(
                    "the topic {name} has {} partitions and replication factor {}",
                    topic.partitions, topic.replicas
                );
                if topic.replicas < self.brokers.min(3) {
                    let text = format!("{text}, so groups stop while one broker is down");
                    self.found.push(Checked::Warning(text, SEE_COMMANDS));
                    if let Ok(described) = self.cluster.describe(std::slice::from_ref(name)).await {
                        self.commands.add_replicas(name, &described);
                    }
                } else {
                    self.found.push(Checked::Good(text));
                }
                self.found.extend(retention(name, topic.retention));
                return Some(topic);
            }
            Ok(Inspection::Creatable(topic, limits)) => {
                let text = format!(
                    "the topic {name} does not exist yet; a node can create it, with {} partitions",
                    topic.partitions
                );
                self.found.push(Checked::Good(text));
                self.found.extend(retention(name, limits));
            }
            Ok(Inspection::Unplaceable(why)) => {
                self.found.push(fault(
                    why,
                    "upstream.start.wait=true has a node wait for the brokers",
                ));
            }
            Ok(Inspection::Unusable(remedies)) => {
                self.found.push(fault(spec.explain(&remedies), SEE_COMMANDS));
                for remedy in &remedies {
                    self.commands.apply(remedy, name);
                }
            }
            Err(Failure::Rejected(ErrorCode::TopicAuthorizationFailed)) if !missing.is_empty() => {}
            Err(failure) => self.found.push(fault(
                format!("the topic {name} cannot be used: {failure}"),
                "check Kafka, and try again",
            )),
        }
        None
    }

    /// Returns the operations on a topic that a node needs and Kafka does not allow. Kafka reports them also for a
    /// topic that does not exist.
    async fn missing_operations(&self, topic: &str) -> Vec<Operation> {
        use Operation::{Create, Delete, DescribeConfigs, Read, Write};
        let request = MetadataRequest {
            include_topic_authorized_operations: true,
            ..metadata_request(&[topic.to_owned()])
        };
        let described = self.cluster.metadata(&request).await.ok();
        let Some(topic) = described.and_then(|mut response| response.topics.pop()) else {
            return Vec::new();
        };
        let mut needed = vec![Read, Write, Delete, DescribeConfigs];
        match topic.topic_authorized_operations {
            // Whether it exists is not known.
            _ if topic.error_code == ErrorCode::TopicAuthorizationFailed.code() => needed.push(Create),
            operations if operations > 0 => needed.retain(|one| !allows(operations, &[*one])),
            _ => needed.clear(),
        }
        needed
    }

    async fn nodes_group(&mut self, group: &str) {
        let request = HeartbeatRequest {
            group_id: group.to_owned(),
            member_id: "doctor".to_owned(),
            ..Default::default()
        };
        let response = self.cluster.call(Target::Any, 0..=4, &request, TIMEOUT).await;
        self.found.push(match response.map(|response| error_code(response.error_code)) {
            Ok(ErrorCode::GroupAuthorizationFailed) => {
                self.commands.allow(&[Operation::Read], "group", group);
                let text = format!("the service account lacks Read on the group {group}; it also needs Read and DescribeConfigs on each group that uses a node");
                Checked::Error(text, SEE_COMMANDS)
            }
            Ok(_) => Checked::Good(format!("the service account may join the group {group}")),
            Err(failure) => Checked::Error(format!("the group {group} cannot be joined: {failure}"), "check Kafka, and try again"),
        });
    }
}

/// Says what a topic's retention by time means, if it has one.
fn retention(topic: &str, limits: Retention) -> Option<Checked> {
    let time = limits.time?;
    let hours = 0.8 * time.as_secs_f64() / 3_600.0;
    let text =
        format!("the records of {topic} expire: the state can be lost if no node runs for {hours:.1} hours");
    Some(if time < RETENTION_ADVISED {
        Checked::Warning(text, "raise its retention.ms")
    } else {
        Checked::Good(text)
    })
}
