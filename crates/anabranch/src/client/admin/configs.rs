//! Configuration of topics, groups and brokers.

use anabranch_client::Route;
use anabranch_core::config::inherited::is_elastic;
use anabranch_core::config::{Scope, Source, Values, lookup};
use anabranch_server::admin::model::DataFormat;
use anabranch_server::discovery::{self, GroupStatus, LimitOrigins};
use anabranch_wire::msg::describe_configs::{DescribeConfigsResource, DescribeConfigsResourceResult};
use anabranch_wire::msg::incremental_alter_configs::{AlterConfigsResource, AlterableConfig};
use anabranch_wire::msg::{
    DescribeConfigsRequest, IncrementalAlterConfigsRequest, ListConfigResourcesRequest,
};
use serde::Serialize;

use super::topics::in_order;
use super::{Admin, ApiError, PerName, if_all_moved};
use crate::failure::Outcome;

/// Keeps a response within the memory that the decoder allows.
const TOPICS_PER_REQUEST: usize = 1_000;

/// A broker changes the groups of one request under its lock.
const GROUPS_PER_REQUEST: usize = 100;

/// Kafka's numbers for the kinds of resource.
const TOPIC: i8 = 2;
const BROKER: i8 = 4;
const GROUP: i8 = 32;

/// Kafka's numbers for two origins of a value: set for this topic, and set nowhere.
const SOURCE_TOPIC: i8 = 1;
const SOURCE_DEFAULT: i8 = 5;

/// Kafka's numbers for the operations of IncrementalAlterConfigs.
const SET: i8 = 0;
const DELETE: i8 = 1;

/// A group or a broker, as the owner of settings.
#[derive(Debug, Clone, Copy)]
pub(crate) enum ConfigOwner<'a> {
    Group(&'a str),
    /// By its node id.
    Broker(i32),
}

impl ConfigOwner<'_> {
    fn resource(self) -> (Route<'static>, i8, String) {
        match self {
            Self::Group(id) => (Route::Controller, GROUP, id.to_owned()),
            Self::Broker(id) => (Route::Node(id), BROKER, id.to_string()),
        }
    }
}

/// One configuration value.
#[derive(Debug, Clone, Serialize)]
pub(crate) struct ConfigEntry {
    pub(crate) name: String,
    pub(crate) value: String,
    /// Whether it was set for this topic, and not for the broker or nowhere.
    pub(crate) of_topic: bool,
    /// Whether nobody set it.
    pub(crate) default: bool,
    /// Where it was set, by the numbers of DescribeConfigs.
    #[serde(skip)]
    pub(crate) source: i32,
}

/// A change of one configuration value: set, or back to the broker's.
#[derive(Debug, Clone)]
pub(crate) struct ConfigChange {
    pub(crate) name: String,
    /// `None` removes the resource's own value.
    pub(crate) value: Option<String>,
}

/// What a broker does with changes of settings.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Alteration {
    /// It only says whether it would store them.
    Validate,
    Store,
}

/// An Anabranch broker, as it describes itself; see [`discovery`].
#[derive(Debug)]
pub(crate) struct Instance {
    pub(crate) id: String,
    /// The URL of its HTTP listener, if it has one.
    pub(crate) url: Option<String>,
    /// The URL of the listener that has the groups: at a standby, that of the shard's owner.
    pub(crate) owner_url: Option<String>,
    pub(crate) data_format: DataFormat,
}

impl Admin {
    /// Asks the bootstrap broker for its id and HTTP listener. Returns `None` for Kafka.
    pub(crate) fn instance(&self) -> Outcome<Option<Instance>> {
        let request = DescribeConfigsRequest {
            resources: vec![DescribeConfigsResource {
                resource_type: BROKER,
                resource_name: String::new(),
                configuration_keys: Some(discovery::KEYS.map(str::to_owned).into()),
            }],
            ..Default::default()
        };
        let results = self.whole(self.call(Route::Any, 1..=4, &request, |_| 0))?.results;
        let value = |key: &str| {
            let mut entries = results.iter().flat_map(|result| &result.configs);
            entries.find(|entry| entry.name == key)?.value.clone()
        };
        let [id, url, owner_url] = discovery::KEYS.map(value);
        let [current, supported] = discovery::FORMAT_KEYS.map(|key| value(key)?.parse::<u32>().ok());
        let data_format = current
            .zip(supported)
            .map(|(current, supported)| DataFormat { current, supported });
        Ok(id.zip(data_format).map(|(id, data_format)| Instance {
            id,
            url,
            owner_url,
            data_format,
        }))
    }

    /// The configuration of topics; an unknown one is an error of its own.
    pub(crate) fn topic_configs(&self, names: &[String]) -> Outcome<PerName<Vec<ConfigEntry>>> {
        let mut described = Vec::new();
        for some in names.chunks(TOPICS_PER_REQUEST) {
            described.extend(self.describe_configs(Route::Controller, TOPIC, some, None)?);
        }
        Ok(described)
    }

    /// Returns the settings of a topic that [`discovery::REDRIVE_KEYS`] names.
    pub(crate) fn redrive_configs(&self, name: &str) -> Outcome<PerName<Vec<ConfigEntry>>> {
        self.describe_configs(
            Route::Controller,
            TOPIC,
            &[name.to_owned()],
            Some(&discovery::REDRIVE_KEYS),
        )
    }

    /// One setting of a broker; `None` if the broker has no such setting or does not show it.
    pub(crate) fn broker_config(&self, id: i32, name: &str) -> Outcome<Option<String>> {
        let mut entries = self.configs_of(ConfigOwner::Broker(id))?.into_iter().flatten();
        Ok(entries.find(|entry| entry.name == name).map(|entry| entry.value))
    }

    /// Returns all settings of a group or a broker.
    pub(crate) fn configs_of(&self, owner: ConfigOwner<'_>) -> Outcome<Result<Vec<ConfigEntry>, ApiError>> {
        let (route, kind, name) = owner.resource();
        let described = self.describe_configs(route, kind, &[name], None)?.pop();
        Ok(described.map_or(Ok(Vec::new()), |(_, entries)| entries))
    }

    fn describe_configs(
        &self,
        route: Route<'_>,
        kind: i8,
        names: &[String],
        keys: Option<&[&str]>,
    ) -> Outcome<PerName<Vec<ConfigEntry>>> {
        let resource = |name: &String| DescribeConfigsResource {
            resource_type: kind,
            resource_name: name.clone(),
            configuration_keys: keys.map(|keys| keys.iter().map(ToString::to_string).collect()),
        };
        let request = DescribeConfigsRequest {
            resources: names.iter().map(resource).collect(),
            ..Default::default()
        };
        let results = self
            .whole(self.call(route, 1..=4, &request, |_| 0))?
            .results
            .into_iter()
            .map(|one| {
                let checked = ApiError::check(one.error_code, one.error_message.as_deref());
                (
                    one.resource_name,
                    checked.map(|()| one.configs.into_iter().map(entry).collect()),
                )
            });
        Ok(in_order(names, results))
    }

    /// Changes settings of one topic, all or none.
    pub(crate) fn alter_topic(&self, name: &str, changes: &[ConfigChange]) -> Outcome<Result<(), ApiError>> {
        self.alter((Route::Controller, TOPIC, name.to_owned()), changes)
    }

    /// Changes settings of a group or a broker, all or none.
    pub(crate) fn alter_configs_of(
        &self,
        owner: ConfigOwner<'_>,
        changes: &[ConfigChange],
    ) -> Outcome<Result<(), ApiError>> {
        self.alter(owner.resource(), changes)
    }

    /// Returns the groups that have settings, in no order. Kafka lists them from 4.1 on.
    pub(crate) fn configured_groups(&self) -> Outcome<Vec<String>> {
        let request = ListConfigResourcesRequest {
            resource_types: vec![GROUP],
        };
        let listed = self.whole(self.call(Route::Controller, 1..=1, &request, |got| got.error_code))?;
        ApiError::check(listed.error_code, None)
            .map_err(|error| error.failure("list the groups that have settings"))?;
        Ok(listed
            .config_resources
            .into_iter()
            .map(|group| group.resource_name)
            .collect())
    }

    /// Returns the settings that each group has of its own, in the order of `groups`. It leaves out those that only Kafka
    /// knows, which no file can have.
    pub(crate) fn own_settings(&self, groups: &[String]) -> Outcome<PerName<Values>> {
        let own = |entries: Vec<ConfigEntry>| {
            let own = entries
                .into_iter()
                .filter(|entry| entry.source == Source::Group as i32)
                .filter(|entry| is_elastic(&entry.name) || lookup(Scope::Group, &entry.name).is_some());
            own.map(|entry| (entry.name, entry.value)).collect()
        };
        let all = self.group_configs(groups)?.into_iter();
        Ok(all.map(|(group, entries)| (group, entries.map(own))).collect())
    }

    /// Returns all settings of each group, in the order of `groups`.
    pub(crate) fn group_configs(&self, groups: &[String]) -> Outcome<PerName<Vec<ConfigEntry>>> {
        let mut all = Vec::new();
        for some in groups.chunks(GROUPS_PER_REQUEST) {
            all.extend(self.describe_configs(Route::Controller, GROUP, some, None)?);
        }
        Ok(all)
    }

    /// Returns the status of each group, in the order of `groups`. It is `None` if a broker is Kafka or a release up to
    /// 0.8.0. All nodes are asked, since asking for a group's coordinator would place the group.
    pub(crate) fn group_statuses(&self, groups: &[String]) -> Outcome<PerName<Option<GroupStatus>>> {
        let keys = [discovery::GROUP_STATUS_KEY];
        let nodes = self.node_ids()?;
        let mut all = Vec::new();
        for some in groups.chunks(GROUPS_PER_REQUEST) {
            let mut of_nodes = Vec::new();
            for node in &nodes {
                of_nodes.push(
                    self.describe_configs(Route::Node(*node), GROUP, some, Some(&keys))?
                        .into_iter(),
                );
            }
            for group in some {
                let results = Vec::from_iter(of_nodes.iter_mut().filter_map(Iterator::next));
                let statuses: Result<Option<Vec<GroupStatus>>, ApiError> = results
                    .into_iter()
                    .map(|(_, entries)| {
                        Ok(entries?
                            .first()
                            .and_then(|entry| serde_json::from_str(&entry.value).ok()))
                    })
                    .collect();
                // Two nodes may have a group that is moving.
                let of_owner = |statuses: Vec<GroupStatus>| {
                    statuses
                        .into_iter()
                        .max_by_key(|status| (status.exists, status.is_deferring, status.needs_own_mode))
                };
                all.push((
                    group.clone(),
                    statuses.map(|statuses| statuses.and_then(of_owner)),
                ));
            }
        }
        Ok(all)
    }

    /// Returns who has set the brakes of each group, in the order of `groups`. It is `None` from a release up to 0.9.0.
    /// `with_keys` needs AlterConfigs on the groups.
    pub(crate) fn limit_origins(
        &self,
        groups: &[String],
        with_keys: bool,
    ) -> Outcome<PerName<Option<LimitOrigins>>> {
        let keys: &[&str] = if with_keys {
            &discovery::LIMITS_WITH_KEYS
        } else {
            &[discovery::LIMITS_KEY]
        };
        let origins = |entries: Vec<ConfigEntry>| serde_json::from_str(&entries.first()?.value).ok();
        let mut all = Vec::new();
        for some in groups.chunks(GROUPS_PER_REQUEST) {
            let described = self.describe_configs(Route::Controller, GROUP, some, Some(keys))?;
            all.extend(
                described
                    .into_iter()
                    .map(|(group, entries)| (group, entries.map(origins))),
            );
        }
        Ok(all)
    }

    /// Returns whether a node is of a release up to 0.9.0, which cannot store the limits of a file. It asks about one group.
    pub(crate) fn lacks_file_limits(&self, group: &str) -> Outcome<bool> {
        for node in self.node_ids()? {
            let keys = [discovery::LIMITS_KEY];
            let described =
                self.describe_configs(Route::Node(node), GROUP, &[group.to_owned()], Some(&keys))?;
            if described
                .iter()
                .any(|(_, entries)| entries.as_ref().is_ok_and(Vec::is_empty))
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Changes or validates the settings of groups. Each group gets all its changes or none.
    pub(crate) fn alter_groups(
        &self,
        groups: &[(String, Vec<ConfigChange>)],
        alteration: Alteration,
    ) -> Outcome<PerName> {
        let mut all = Vec::new();
        for some in groups.chunks(GROUPS_PER_REQUEST) {
            let resources = some
                .iter()
                .map(|(group, changes)| altered(GROUP, group.clone(), changes));
            let results = self.alter_resources(Route::Controller, resources.collect(), alteration)?;
            all.extend(in_order(some.iter().map(|(group, _)| group), results.into_iter()));
        }
        Ok(all)
    }

    fn alter(
        &self,
        (route, resource_type, resource_name): (Route<'_>, i8, String),
        changes: &[ConfigChange],
    ) -> Outcome<Result<(), ApiError>> {
        let resources = vec![altered(resource_type, resource_name, changes)];
        let result = self.alter_resources(route, resources, Alteration::Store)?.pop();
        Ok(result.map_or_else(|| Err(ApiError::missing()), |(_, result)| result))
    }

    fn alter_resources(
        &self,
        route: Route<'_>,
        resources: Vec<AlterConfigsResource>,
        alteration: Alteration,
    ) -> Outcome<PerName> {
        let request = IncrementalAlterConfigsRequest {
            resources,
            validate_only: alteration == Alteration::Validate,
        };
        let response = self.whole(self.call(route, 0..=1, &request, |response| {
            if_all_moved(response.responses.iter().map(|one| one.error_code))
        }))?;
        let results = response.responses.into_iter().map(|result| {
            let checked = ApiError::check(result.error_code, result.error_message.as_deref());
            (result.resource_name, checked)
        });
        Ok(results.collect())
    }
}

fn altered(resource_type: i8, resource_name: String, changes: &[ConfigChange]) -> AlterConfigsResource {
    let config = |change: &ConfigChange| AlterableConfig {
        name: change.name.clone(),
        config_operation: if change.value.is_some() { SET } else { DELETE },
        value: change.value.clone(),
    };
    AlterConfigsResource {
        resource_type,
        resource_name,
        configs: changes.iter().map(config).collect(),
    }
}

fn entry(one: DescribeConfigsResourceResult) -> ConfigEntry {
    ConfigEntry {
        name: one.name,
        value: one.value.unwrap_or_default(),
        of_topic: one.config_source == SOURCE_TOPIC,
        default: one.config_source == SOURCE_DEFAULT,
        source: one.config_source.into(),
    }
}
