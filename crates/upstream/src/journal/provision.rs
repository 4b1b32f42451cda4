//! What a state topic must be like, and how to get one from a cluster that restricts new topics.
//!
//! A node and `doctor` both go by [`TopicSpec::inspect`], so they cannot disagree.

use std::ops::RangeInclusive;

use anabranch_client::printable;
use anabranch_wire::ErrorCode;
use anabranch_wire::msg::CreateTopicsRequest;
use anabranch_wire::msg::create_topics::{CreatableTopic, CreatableTopicConfig, CreatableTopicResult};
use anabranch_wire::prim::Uuid;

use super::Error;
use super::topic_settings::{Retention, Setting, best_values, corrections, setting_list, settings};
use crate::Failure;
use crate::cluster::{Cluster, TIMEOUT, Target};
use crate::topics::{self, Configs};

/// The numbers of partitions that are tried after the wanted one.
const FEWER_PARTITIONS: [u16; 4] = [32, 16, 10, 4];

/// The replication factor that stands for `default.replication.factor`.
const DEFAULT_REPLICAS: i16 = -1;

/// The topic that has the journals of all shards, one in each partition.
#[derive(Clone, Debug)]
pub struct StateTopic {
    /// Its name.
    pub name: String,
    /// Its id.
    pub id: Uuid,
    /// The fewest replicas that a partition has.
    pub replicas: usize,
    /// The number of its partitions.
    pub partitions: usize,
    /// Its retention when it was looked up.
    pub retention: Retention,
}

impl StateTopic {
    /// Looks the topic up and checks its settings. Returns `None` if it does not exist.
    ///
    /// # Errors
    /// [`Error`]
    pub async fn find(cluster: &Cluster, name: &str, shards: u16) -> Result<Option<Self>, Error> {
        TopicSpec::exact(name, shards).find(cluster).await
    }

    /// Looks the topic up, and creates it if it does not exist.
    ///
    /// # Errors
    /// [`Error`]. It is transient while Kafka has too few brokers, or they have not heard of the new topic.
    pub async fn find_or_create(cluster: &Cluster, name: &str, shards: u16) -> Result<Self, Error> {
        TopicSpec::exact(name, shards).find_or_create(cluster).await
    }
}

/// A topic as it is to be created.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewTopic {
    /// The number of partitions.
    pub partitions: u16,
    /// The replication factor.
    pub replicas: usize,
    /// The settings to ask for.
    pub configs: Configs,
}

/// What an administrator must do about a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Remedy {
    /// Create it. The text says why a node cannot.
    Create(NewTopic, String),
    /// Raise the number of its partitions.
    AddPartitions {
        /// How many it has.
        found: usize,
        /// How many it needs.
        needed: u16,
    },
    /// Give it these settings.
    Configure(Configs),
}

/// What a cluster has, or would allow, of a topic.
#[derive(Clone, Debug)]
pub enum Inspection {
    /// It exists and is fit for state.
    Usable(StateTopic),
    /// It does not exist, and a node can create it, with this retention as far as Kafka reports it.
    Creatable(NewTopic, Retention),
    /// It does not exist, and Kafka has too few brokers for it. The text says what to do.
    Unplaceable(String),
    /// A node cannot use it.
    Unusable(Vec<Remedy>),
}

/// Kafka's response to a request for a new topic.
enum Verdict {
    /// Has the settings that result, as far as Kafka reports them.
    Accepted(Configs),
    /// A policy or a limit forbids the request. Another may pass.
    Restricted(String),
    /// No request will pass.
    Denied(String),
}

/// A topic that a deployment needs.
#[derive(Clone, Debug)]
pub struct TopicSpec {
    /// Its name.
    pub name: String,
    /// From the number of partitions that it needs to the number that it is created with if Kafka allows.
    pub partitions: RangeInclusive<u16>,
}

impl TopicSpec {
    /// Describes a topic that needs all its partitions.
    pub fn exact(name: &str, partitions: u16) -> Self {
        Self {
            name: name.to_owned(),
            partitions: partitions..=partitions,
        }
    }

    /// Finds out whether a node could use or create the topic. Changes nothing.
    ///
    /// # Errors
    /// A request failed, also for lack of the permission to describe the topic.
    pub async fn inspect(&self, cluster: &Cluster) -> Result<Inspection, Failure> {
        Ok(match self.look_up(cluster).await? {
            Some(Ok(topic)) => Inspection::Usable(topic),
            Some(Err(remedies)) => Inspection::Unusable(remedies),
            None => match self.wanted(cluster).await? {
                Ok(wanted) => match self.negotiate(cluster, wanted).await? {
                    Ok((topic, retention)) => Inspection::Creatable(topic, retention),
                    Err(remedy) => Inspection::Unusable(vec![remedy]),
                },
                Err(why) => Inspection::Unplaceable(why),
            },
        })
    }

    /// Says in words what is wrong with the topic, and what to do.
    pub fn explain(&self, remedies: &[Remedy]) -> String {
        let name = &self.name;
        let sentence = |remedy: &Remedy| match remedy {
            Remedy::Create(topic, why) => format!(
                "cannot create the topic {name}: {why}; create it with {} partitions and {}",
                topic.partitions,
                setting_list(&topic.configs)
            ),
            Remedy::AddPartitions { found, needed } => format!(
                "the topic {name} has {found} partitions, and the shards (see upstream.shards) need {needed}; add partitions to it"
            ),
            Remedy::Configure(configs) => format!(
                "the topic {name} could lose state; set {} on it",
                setting_list(configs)
            ),
        };
        Vec::from_iter(remedies.iter().map(sentence)).join("; ")
    }

    pub(crate) async fn find(&self, cluster: &Cluster) -> Result<Option<StateTopic>, Error> {
        let found = self.look_up(cluster).await?.transpose();
        found.map_err(|remedies| Error::Unusable(self.explain(&remedies)))
    }

    pub(crate) async fn find_or_create(&self, cluster: &Cluster) -> Result<StateTopic, Error> {
        if let Some(found) = self.find(cluster).await? {
            return Ok(found);
        }
        let wanted = self.wanted(cluster).await?.map_err(Error::Unplaceable)?;
        if !matches!(self.ask(cluster, &wanted, false).await?, Verdict::Accepted(_)) {
            let unusable = |remedy| Error::Unusable(self.explain(&[remedy]));
            let (allowed, _) = self.negotiate(cluster, wanted).await?.map_err(unusable)?;
            if let Verdict::Restricted(why) | Verdict::Denied(why) =
                self.ask(cluster, &allowed, false).await?
            {
                return Err(unusable(Remedy::Create(allowed, why)));
            }
        }
        let found = self.find(cluster).await?;
        found.ok_or(Failure::Rejected(ErrorCode::UnknownTopicOrPartition).into())
    }

    /// Returns `None` if the topic does not exist.
    async fn look_up(&self, cluster: &Cluster) -> Result<Option<Result<StateTopic, Vec<Remedy>>>, Failure> {
        let names = [self.name.clone()];
        let found = cluster.describe(&names).await?.topics.pop().unwrap_or_default();
        if found.error_code == ErrorCode::UnknownTopicOrPartition.code() {
            return Ok(None);
        }
        Failure::check(found.error_code)?;
        let replicas = found
            .partitions
            .iter()
            .map(|one| one.replica_nodes.len())
            .min()
            .unwrap_or(0);
        let keys = settings(replicas).map(|setting| setting.key);
        let configs = topics::configs(cluster, &names, &keys).await?.remove(&self.name);
        let configs = configs.unwrap_or(Err(Failure::Rejected(ErrorCode::UnknownTopicOrPartition)))?;
        let topic = StateTopic {
            name: self.name.clone(),
            id: found.topic_id,
            replicas,
            partitions: found.partitions.len(),
            retention: Retention::of(&configs),
        };
        let mut remedies = Vec::new();
        let needed = *self.partitions.start();
        if topic.partitions < needed.into() {
            remedies.push(Remedy::AddPartitions {
                found: topic.partitions,
                needed,
            });
        }
        let corrections = corrections(&configs, replicas);
        if !corrections.is_empty() {
            remedies.push(Remedy::Configure(corrections));
        }
        Ok(Some(if remedies.is_empty() {
            Ok(topic)
        } else {
            Err(remedies)
        }))
    }

    /// Returns the topic to ask for, or why Kafka cannot place it now. Its replicas stay for good, so they are never fewer
    /// than Kafka's default, however many brokers are up.
    async fn wanted(&self, cluster: &Cluster) -> Result<Result<NewTopic, String>, Failure> {
        let with_replicas = |replicas| NewTopic {
            partitions: *self.partitions.end(),
            replicas,
            configs: best_values(settings(replicas)),
        };
        let by_brokers = with_replicas(cluster.describe(&[]).await?.brokers.len().clamp(1, 3));
        let bare = NewTopic {
            partitions: *self.partitions.start(),
            configs: Configs::new(),
            ..by_brokers
        };
        // A topic policy may reject either request.
        for topic in [&bare, &with_replicas(3)] {
            let result = self.send(cluster, topic, DEFAULT_REPLICAS, true).await?;
            match cluster.check(Target::Controller, result.error_code) {
                Ok(()) => {
                    let default = usize::try_from(result.replication_factor).unwrap_or(0);
                    return Ok(Ok(with_replicas(default.max(by_brokers.replicas))));
                }
                Err(failure @ Failure::Rejected(ErrorCode::InvalidReplicationFactor)) => {
                    return Ok(Err(format!(
                        "Kafka cannot give the topic {} as many replicas as its default.replication.factor asks for: {}; \
                         start its other brokers, or create the topic yourself",
                        self.name,
                        reason(&result, &failure)
                    )));
                }
                Err(failure) if failure.is_transient() => return Err(failure),
                Err(_) => {}
            }
        }
        Ok(Ok(by_brokers))
    }

    /// Finds the request nearest to `wanted` that Kafka accepts, and checks the settings that would result.
    async fn negotiate(
        &self,
        cluster: &Cluster,
        wanted: NewTopic,
    ) -> Result<Result<(NewTopic, Retention), Remedy>, Failure> {
        let is_fewer = |count: &u16| (*self.partitions.start()..wanted.partitions).contains(count);
        let counts = Vec::from_iter(
            [wanted.partitions]
                .into_iter()
                .chain(FEWER_PARTITIONS.into_iter().filter(is_fewer)),
        );
        let mut reason = String::new();
        for partitions in counts {
            let full = NewTopic {
                partitions,
                ..wanted.clone()
            };
            let (topic, result) = match self.ask(cluster, &full, true).await? {
                Verdict::Accepted(result) => (full, result),
                Verdict::Denied(why) => return Ok(Err(Remedy::Create(wanted, why))),
                Verdict::Restricted(_) => match self.with_allowed_settings(cluster, full).await? {
                    Ok(allowed) => allowed,
                    Err(why) => {
                        reason = why;
                        continue;
                    }
                },
            };
            let corrections = corrections(&result, topic.replicas);
            if corrections.is_empty() {
                return Ok(Ok((topic, Retention::of(&result))));
            }
            let why = format!(
                "Kafka does not allow {}, and its default could lose state",
                setting_list(&corrections)
            );
            let mut needed = topic;
            needed.configs.extend(corrections);
            return Ok(Err(Remedy::Create(needed, why)));
        }
        Ok(Err(Remedy::Create(wanted, reason)))
    }

    /// Starts without settings, and adds each that Kafka accepts. Returns the request and the settings that result, or
    /// why Kafka rejects the topic even without settings.
    async fn with_allowed_settings(
        &self,
        cluster: &Cluster,
        mut topic: NewTopic,
    ) -> Result<Result<(NewTopic, Configs), String>, Failure> {
        topic.configs.clear();
        let mut result = match self.ask(cluster, &topic, true).await? {
            Verdict::Accepted(result) => result,
            Verdict::Restricted(why) | Verdict::Denied(why) => return Ok(Err(why)),
        };
        for Setting { key, values, .. } in settings(topic.replicas) {
            for value in values {
                topic.configs.insert(key.to_owned(), (*value).to_owned());
                if let Verdict::Accepted(configs) = self.ask(cluster, &topic, true).await? {
                    result = configs;
                    break;
                }
                topic.configs.remove(key);
            }
        }
        Ok(Ok((topic, result)))
    }

    /// Sends CreateTopics with a replication factor of its own.
    async fn send(
        &self,
        cluster: &Cluster,
        topic: &NewTopic,
        replication_factor: i16,
        validate_only: bool,
    ) -> Result<CreatableTopicResult, Failure> {
        let configs = topic.configs.iter().map(|(name, value)| CreatableTopicConfig {
            name: name.clone(),
            value: Some(value.clone()),
        });
        let request = CreateTopicsRequest {
            topics: vec![CreatableTopic {
                name: self.name.clone(),
                num_partitions: topic.partitions.into(),
                replication_factor,
                configs: configs.collect(),
                ..Default::default()
            }],
            timeout_ms: TIMEOUT.as_millis() as i32,
            validate_only,
        };
        let mut response = cluster
            .call(Target::Controller, 2..=7, &request, 2 * TIMEOUT)
            .await?;
        Ok(response.topics.pop().unwrap_or_default())
    }

    /// Asks for a topic. One that another node has just created counts as accepted.
    async fn ask(
        &self,
        cluster: &Cluster,
        topic: &NewTopic,
        validate_only: bool,
    ) -> Result<Verdict, Failure> {
        use ErrorCode::{
            InvalidConfig, InvalidPartitions, InvalidRequest, PolicyViolation, TopicAlreadyExists,
        };
        let result = self
            .send(cluster, topic, topic.replicas as i16, validate_only)
            .await?;
        let failure = match cluster.check(Target::Controller, result.error_code) {
            Ok(()) => {
                if !validate_only {
                    tracing::info!(
                        "created the topic {} in Kafka, with {} partitions, replication factor {} and {}",
                        self.name,
                        topic.partitions,
                        topic.replicas,
                        setting_list(&topic.configs)
                    );
                }
                let reported = result.configs.into_iter().flatten();
                return Ok(Verdict::Accepted(
                    reported.filter_map(|one| Some((one.name, one.value?))).collect(),
                ));
            }
            Err(Failure::Rejected(TopicAlreadyExists)) => return Ok(Verdict::Accepted(Configs::new())),
            Err(failure) if failure.is_transient() => return Err(failure),
            Err(failure) => failure,
        };
        let why = reason(&result, &failure);
        Ok(match failure {
            Failure::Rejected(PolicyViolation | InvalidConfig | InvalidPartitions | InvalidRequest) => {
                Verdict::Restricted(why)
            }
            _ => Verdict::Denied(why),
        })
    }
}

/// Returns Kafka's own words for a failure, if it has sent any.
fn reason(result: &CreatableTopicResult, failure: &Failure) -> String {
    let text = result.error_message.as_ref();
    text.map_or(failure.to_string(), |text| printable(text.trim_end_matches('.')))
}
