//! What a redrive must know of the topics that it reads and writes, and of their readers.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_wire::ErrorCode;

use super::permissions::explain;
use crate::client::{Admin, ConfigOwner, SHARE, TopicDescription, TopicPartition};
use crate::failure::{Failure, Outcome};
use crate::group::group_failure;
use crate::topic::topic_failure;

/// A topic with its settings.
#[derive(Clone)]
pub(super) struct Topic {
    pub(super) description: TopicDescription,
    pub(super) is_compacted: bool,
    /// In queue mode a record may be stored in another partition than it was sent to.
    pub(super) has_queues: bool,
    /// Its `max.message.bytes`.
    pub(super) bytes_max: usize,
}

impl Topic {
    /// Returns the partition for a record of a source partition.
    pub(super) fn partition_for(&self, index: i32) -> TopicPartition {
        TopicPartition {
            topic: self.description.name.clone(),
            partition: index % self.description.partitions.len().max(1) as i32,
        }
    }
}

/// The topics that were looked up, by name; `None` if one does not exist.
#[derive(Default)]
pub(super) struct Topics(BTreeMap<String, Option<Topic>>);

impl Topics {
    pub(super) fn get(&mut self, admin: &Admin, name: &str) -> Outcome<Option<&Topic>> {
        if !self.0.contains_key(name) {
            self.0.insert(name.to_owned(), look_up(admin, name)?);
        }
        Ok(self.0[name].as_ref())
    }
}

/// Describes a topic; `None` if it does not exist.
pub(super) fn describe(admin: &Admin, name: &str) -> Outcome<Option<TopicDescription>> {
    match admin.describe_topics(&[name.to_owned()])?.pop() {
        Some((_, Ok(description))) => Ok(Some(description)),
        Some((_, Err(error))) if !error.is(ErrorCode::UnknownTopicOrPartition) => {
            let failure = topic_failure(&error, name, "describe");
            Err(explain(failure, &error, "Describe", name))
        }
        _ => Ok(None),
    }
}

pub(super) fn partitions(topic: &TopicDescription) -> Vec<TopicPartition> {
    Vec::from_iter(topic.partitions.iter().map(|one| TopicPartition {
        topic: topic.name.clone(),
        partition: one.partition,
    }))
}

fn look_up(admin: &Admin, name: &str) -> Outcome<Option<Topic>> {
    let Some(description) = describe(admin, name)? else {
        return Ok(None);
    };
    let mut configs = Vec::new();
    for (_, found) in admin.redrive_configs(name)? {
        configs.extend(found.map_err(|error| {
            let failure = topic_failure(&error, name, "read the settings of");
            explain(failure, &error, "DescribeConfigs", name)
        })?);
    }
    let value = |key: &str| {
        let entry = configs.iter().find(|one| one.name == key);
        entry.map_or("", |one| one.value.as_str())
    };
    Ok(Some(Topic {
        description,
        is_compacted: value("cleanup.policy").contains("compact"),
        has_queues: value("elastic.mode") == "queues",
        bytes_max: value("max.message.bytes").parse().unwrap_or(usize::MAX),
    }))
}

/// Describes the dead-letter topic of a group.
pub(super) fn of_letters(admin: &Admin, group: &str) -> Outcome<TopicDescription> {
    const SETTING: &str = "errors.deadletterqueue.topic.name";
    let configs = admin.configs_of(ConfigOwner::Group(group))?.map_err(|error| {
        let failure = group_failure(&error, group, "redrive");
        explain(failure, &error, "DescribeConfigs", group)
    })?;
    let setting = configs
        .iter()
        .find(|one| one.name == SETTING && !one.value.is_empty());
    let name = setting.map(|setting| setting.value.trim()).ok_or_else(|| {
        Failure::not_found(format!("group \"{group}\" has no dead-letter topic ({SETTING})"))
    })?;
    describe(admin, name)?
        .ok_or_else(|| Failure::not_found(format!("the dead-letter topic \"{name}\" does not exist")))
}

/// Returns the partitions in which a group of either kind has a position.
pub(super) fn read_by(admin: &Admin, group: &str) -> Outcome<BTreeSet<TopicPartition>> {
    let found = match admin.share_offsets(group)? {
        Ok(all) if !all.is_empty() => return Ok(all.into_iter().map(|one| one.start.at).collect()),
        Err(error) if !error.is(ErrorCode::GroupIdNotFound) => Err(error),
        _ => admin.committed(group)?,
    };
    let committed =
        found.map_err(|error| explain(group_failure(&error, group, "redrive"), &error, "Describe", group))?;
    Ok(committed.into_iter().map(|one| one.at).collect())
}

/// Returns the groups that have a position or a member in one of these topics, as far as this user may see them.
pub(super) fn readers(admin: &Admin, topics: &BTreeSet<&str>) -> Outcome<BTreeSet<String>> {
    let is_read = |at: &TopicPartition| topics.contains(at.topic.as_str());
    let mut readers = BTreeSet::new();
    let mut consumer_groups = Vec::new();
    for listed in admin.list_groups()?.0 {
        if listed.kind != SHARE {
            consumer_groups.push(listed.group);
        } else if admin
            .share_offsets(&listed.group)?
            .iter()
            .flatten()
            .any(|one| is_read(&one.start.at))
        {
            readers.insert(listed.group);
        }
    }
    for (group, offsets) in admin.committed_many(&consumer_groups)? {
        if offsets.iter().flatten().any(|one| is_read(&one.at)) {
            readers.insert(group);
        }
    }
    for (group, described) in admin.describe_many(&consumer_groups)? {
        let members = described.iter().flat_map(|found| &found.members);
        if members.flat_map(|member| &member.assignment).any(is_read) {
            readers.insert(group);
        }
    }
    Ok(readers)
}
