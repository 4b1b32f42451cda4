//! Suspends, continues and limits a key, a topic or a partition of a group, and describes those brakes.
//!
//! No key gets into the log, or into a response to a user who has not named it and may not read it.

use std::collections::BTreeSet;
use std::sync::Arc;

use anabranch_core::Refused;
use anabranch_core::group::{Brakes, Part, PartBrake, Withheld};
use anabranch_core::meta::Command;
use anabranch_core::node::Node;
use axum::http::StatusCode;

use super::sample::KeySample;
use super::viewer::{KeyViewer, topics_of};
use super::{await_takeover, prepare_limit, prepare_suspension, require_known, status, topic_if_empty};
use crate::admin::custody::store_with;
use crate::admin::durably::unavailable;
use crate::admin::health::plural;
use crate::admin::messages::read_off_worker;
use crate::admin::model::{BrakedPart, GroupBrakes, PartName, WaitingPartition};
use crate::admin::routes::{Rejection, bad_request, refused};
use crate::admin::topics::no_topic;
use crate::admin::visibility::Visibility;
use crate::broker::Broker;
use crate::broker::backend::KafkaOffsets;

/// The most keys that a sentence names, and the most characters of each.
const NAMED_MAX: usize = 5;
const NAME_CHARS_MAX: usize = 200;

/// What a request does to a part.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PartChange {
    Suspend,
    Continue,
    /// In records a second; `None` removes the limit.
    Limit(Option<u64>),
}

impl PartChange {
    fn applied_to(self, mut brake: PartBrake) -> PartBrake {
        match self {
            Self::Suspend => brake.is_suspended = true,
            Self::Continue => brake.is_suspended = false,
            Self::Limit(rate) => brake.records_per_second = rate,
        }
        brake
    }

    fn lifts(self) -> bool {
        matches!(self, Self::Continue | Self::Limit(None))
    }

    /// Returns whether a brake has what this change sets or lifts.
    fn concerns(self, brake: PartBrake) -> bool {
        match self {
            Self::Suspend | Self::Continue => brake.is_suspended,
            Self::Limit(_) => brake.records_per_second.is_some(),
        }
    }

    fn participle(self) -> &'static str {
        match self {
            Self::Suspend | Self::Continue => "suspended",
            Self::Limit(_) => "limited",
        }
    }
}

fn name_of(part: &Part, sees_keys: bool) -> PartName {
    let mut name = PartName::default();
    match part {
        Part::Key(key) => name.key = sees_keys.then(|| String::from_utf8_lossy(key).into_owned()),
        Part::Topic(topic) => name.topic = Some(topic.clone()),
        Part::Partition(topic, partition) => {
            name.topic = Some(topic.clone());
            name.partition = Some(*partition);
        }
    }
    name
}

/// Returns the parts that have a brake, as far as the user may see them.
pub(super) fn describe(node: &Node, viewer: &KeyViewer, group: &str, brakes: &Brakes) -> Vec<BrakedPart> {
    let groups = node.groups();
    let topics = node.partitions();
    let sees_keys = brakes.has_keys() && viewer.sees_keys(&topics_of(node, group, &KafkaOffsets::new()));
    let described = brakes.parts.iter().map(|(part, brake)| {
        let awaited =
            || groups.awaited_members(group, groups.members_with_part(&topics, group, part).into_iter());
        let stopped = brake.is_suspended && groups.has_stopped_part(&topics, group, part);
        BrakedPart {
            name: name_of(part, sees_keys),
            suspended: brake.is_suspended,
            stopped,
            waits_for: (brake.is_suspended && !stopped)
                .then(|| awaited().or_else(|| groups.awaited_by_suspension(group)))
                .flatten(),
            records_per_second: brake.records_per_second,
        }
    });
    let is_visible = |part: &BrakedPart| {
        part.name
            .topic
            .as_ref()
            .is_none_or(|topic| viewer.visible.topic(topic))
    };
    described.filter(is_visible).collect()
}

/// Returns the partitions that wait whole for a suspended key, as far as the user may see them.
pub(super) fn waiting_partitions(node: &Node, visible: &Visibility, group: &str) -> Vec<WaitingPartition> {
    let withheld = node.groups().withheld(&node.partitions(), group);
    Vec::from_iter(withheld.into_iter().filter_map(|((topic, partition), why)| {
        let topic = node
            .topic_by_id(topic)
            .filter(|topic| visible.topic(&topic.name))?;
        let mut reason = match why {
            Withheld::Suspended => return None,
            Withheld::NoCommit => "the group has no committed offset there".to_owned(),
            Withheld::NotSplittable(why) => why,
        };
        visible.redact(node, group, &mut reason);
        Some(WaitingPartition {
            topic: topic.name.clone(),
            partition,
            reason,
        })
    }))
}

/// A request about one part of a group.
pub(super) struct PartRequest<'a> {
    broker: &'a Arc<Broker>,
    viewer: &'a KeyViewer,
    group: &'a str,
    part: Part,
    force: bool,
}

impl<'a> PartRequest<'a> {
    /// Returns `None` if the request is about the whole group.
    pub(super) fn of(
        broker: &'a Arc<Broker>,
        viewer: &'a KeyViewer,
        group: &'a str,
        name: PartName,
        force: bool,
    ) -> Result<Option<Self>, Rejection> {
        let invalid = |text: &str| Err(bad_request(text).into());
        let part = match (name.key, name.topic, name.partition) {
            (Some(_), Some(_), _) => {
                return invalid("a key applies to all topics of the group; give `key` or `topic`");
            }
            (_, None, Some(_)) => return invalid("`partition` needs `topic`"),
            (None, _, _) if force => return invalid("`force` needs `key`"),
            (None, None, None) => return Ok(None),
            (Some(key), None, None) => Part::Key(key.into_bytes()),
            (None, Some(topic), _) if !viewer.visible.topic(&topic) => return Err(no_topic(&topic).into()),
            (None, Some(topic), None) => Part::Topic(topic),
            (None, Some(topic), Some(partition)) => Part::Partition(topic, partition),
        };
        Ok(Some(Self {
            broker,
            viewer,
            group,
            part,
            force,
        }))
    }

    /// Checks and stores a change. Returns the group's brakes afterwards.
    pub(super) async fn run(mut self, change: PartChange) -> Result<GroupBrakes, Rejection> {
        let broker = self.broker;
        let group = self.group;
        let refreshed = broker.backend.refresh_settings().await;
        refreshed.map_err(|why| unavailable("unavailable", &why))?;
        require_known(broker, group)?;
        let in_kafka = broker.backend.stored_offsets(group).await;
        let in_kafka = in_kafka.map_err(|why| unavailable("unavailable", &why))?;
        let topics = broker.with(|core| topics_of(core.node(), group, &in_kafka));
        self.require_read(&topics)?;
        let before = broker.with(|core| core.node().groups().brakes(group));
        let notes = if change.lifts() {
            self.lift(change, &before).await?
        } else {
            self.set(change, &before, topics, in_kafka).await?
        };
        Ok(GroupBrakes {
            notes,
            ..status(broker, self.viewer, group)
        })
    }

    fn text(&self) -> String {
        name_of(&self.part, true).text()
    }

    /// Fails for a key unless the user may read all topics of the group: the response tells whether they have that key.
    fn require_read(&self, topics: &BTreeSet<String>) -> Result<(), Rejection> {
        let visible = &self.viewer.visible;
        let closed = topics.iter().find(|topic| !visible.records(topic));
        let Some(closed) = closed.filter(|_| matches!(self.part, Part::Key(_))) else {
            return Ok(());
        };
        let which = if visible.topic(closed) {
            format!("the Topic {closed:?}")
        } else {
            "one of them".to_owned()
        };
        let text = format!(
            "a brake on a key needs Read on all topics of group {:?}, and you may not Read {which}",
            self.group
        );
        Err(refused(StatusCode::FORBIDDEN, "forbidden", &text).into())
    }

    /// Decides about the change, from the part's brakes as they are now.
    fn commands(&self, node: &Node, change: PartChange) -> Result<Vec<Command>, Refused> {
        let brake = node.groups().brakes(self.group).part(&self.part);
        node.set_part_brake(self.group, &self.part, change.applied_to(brake))
    }

    async fn commit(&self, change: PartChange) -> Result<(), Rejection> {
        let requested = anabranch_core::node::Requested::Parts(self.group, std::slice::from_ref(&self.part));
        store_with(self.broker, requested, |node| self.commands(node, change)).await?;
        let part = match &self.part {
            Part::Key(_) => "a key".to_owned(),
            _ => self.text(),
        };
        tracing::info!(
            group = self.group,
            part,
            ?change,
            "brake changed through the HTTP API"
        );
        Ok(())
    }

    /// Removes a suspension or a limit. Returns the notes of the response.
    async fn lift(&mut self, change: PartChange, before: &Brakes) -> Result<Vec<String>, Rejection> {
        // A key that is no UTF-8 can be named as responses show it.
        let name = name_of(&self.part, true);
        if !before.parts.contains_key(&self.part)
            && let Some(shown) = before.parts.keys().find(|part| name_of(part, true) == name)
        {
            self.part = shown.clone();
        }
        let mut notes = Vec::new();
        self.commit(change).await?;
        if !change.concerns(before.part(&self.part)) {
            notes.push(format!(
                "{} is not {}, so nothing was changed",
                self.text(),
                change.participle()
            ));
        }
        let others = before
            .parts
            .iter()
            .filter(|(other, brake)| **other != self.part && change.concerns(**brake));
        let cover = self.broker.with(|core| {
            others
                .map(|(other, _)| other)
                .find(|other| self.is_within(core.node(), other))
        });
        notes.extend(cover.map(|cover| {
            let what = match cover {
                Part::Key(_) => "another key in its slot",
                _ => "its topic",
            };
            format!("{} stays {} with {what}", self.text(), change.participle())
        }));
        Ok(notes)
    }

    /// Returns whether a brake on another part holds this one back too.
    fn is_within(&self, node: &Node, other: &Part) -> bool {
        match (&self.part, other) {
            (Part::Partition(own, _), Part::Topic(topic)) => own == topic,
            (Part::Key(own), Part::Key(key)) => node.topics_read_by(self.group).iter().any(|name| {
                let slot = |key| {
                    let tp = (node.topic_by_name(name)?.id, 0);
                    node.groups().slot_of_key(&node.partitions(), self.group, tp, key)
                };
                slot(own).is_some() && slot(own) == slot(key)
            }),
            _ => false,
        }
    }

    /// Sets a suspension or a limit. Returns the notes of the response.
    async fn set(
        &self,
        change: PartChange,
        before: &Brakes,
        topics: BTreeSet<String>,
        in_kafka: KafkaOffsets,
    ) -> Result<Vec<String>, Rejection> {
        let broker = self.broker;
        let group = self.group;
        let mut notes = Vec::new();
        if let Some(topic) = self.part.topic() {
            self.refresh(topic).await?;
            if !topics.contains(topic) {
                notes.push(format!(
                    "the group does not read topic {topic} now; check its name"
                ));
            }
        }
        broker.with(|core| self.commands(core.node(), change))?;
        if let Part::Key(key) = &self.part {
            // The operator has seen the neighbours of a key that has this kind of brake already.
            if !change.concerns(before.part(&self.part)) {
                let sees_keys = self.viewer.sees_keys(&topics);
                let sample = self.sample(key.clone(), topics, in_kafka).await?;
                notes = self.judge(sample, change, before, sees_keys)?;
            }
            // A partition that another node serves cannot be split, and would wait whole.
            broker.backend.gather_topics(group).await;
        }
        let topic = topic_if_empty(broker, group).await?;
        if change == PartChange::Suspend {
            let _held = prepare_suspension(broker, group, topic.as_deref()).await?;
            self.commit(change).await?;
            await_takeover(broker, group).await;
        } else {
            let _held = prepare_limit(broker, group, topic.as_deref()).await?;
            self.commit(change).await?;
        }
        Ok(notes)
    }

    async fn refresh(&self, topic: &str) -> Result<(), Rejection> {
        let refreshed = self.broker.backend.refresh_topic(topic).await;
        refreshed.map_err(|why| unavailable("unavailable", &why).into())
    }

    async fn sample(
        &self,
        key: Vec<u8>,
        topics: BTreeSet<String>,
        in_kafka: KafkaOffsets,
    ) -> Result<KeySample, Rejection> {
        for topic in &topics {
            self.refresh(topic).await?;
        }
        let group = self.group.to_owned();
        read_off_worker(Arc::clone(self.broker), move |broker| {
            Ok(KeySample::take(broker, &group, &topics, &in_kafka, &key))
        })
        .await
    }

    /// Returns the notes on a key's sample. Fails if the brake would hit other keys, or might, unless it is forced.
    fn judge(
        &self,
        mut sample: KeySample,
        change: PartChange,
        before: &Brakes,
        sees_keys: bool,
    ) -> Result<Vec<String>, Rejection> {
        let key = self.text();
        let participle = change.participle();
        sample.neighbours.retain(|neighbour| {
            let brake = before.part(&Part::Key(neighbour.clone()));
            !brake.is_suspended && !change.concerns(brake)
        });
        let objection = if !sample.neighbours.is_empty() {
            let neighbours = neighbours_text(&sample.neighbours, sees_keys);
            let verb = if self.force { "will" } else { "would" };
            let text =
                format!("{key} has the same slot as {neighbours}, which {verb} be {participle} with it");
            Some(("shared-slot", text))
        } else {
            let text = format!(
                "not all records could be sampled for other keys in the slot of {key}; see the broker's log"
            );
            sample.has_failed.then_some(("not-sampled", text))
        };
        if let Some((code, why)) = objection.as_ref().filter(|_| !self.force) {
            let text = format!("{why}. Nothing was changed; --force, or \"force\": true, goes on");
            return Err(refused(StatusCode::CONFLICT, code, &text).into());
        }
        let mut notes = Vec::from_iter(objection.map(|(_, why)| why));
        if !sample.has_key && self.viewer.sees_records {
            notes.push(format!(
                "{key} is in none of {}; check its spelling, and that it is a value of the group's ordering key",
                plural(sample.records, "sampled record")
            ));
        }
        if sample.keyless_records > 0 {
            notes.push(format!(
                "the sample has {} without a key, and the other keys of a partition wait at such a record until {key} has passed it",
                plural(sample.keyless_records, "record")
            ));
        }
        Ok(notes)
    }
}

/// Names some keys, or only counts them for a user who may not read them.
fn neighbours_text(keys: &BTreeSet<Vec<u8>>, sees_keys: bool) -> String {
    if !sees_keys {
        return plural(keys.len() as u64, "other key");
    }
    let named = keys.iter().take(NAMED_MAX).map(|key| {
        let shown = String::from_iter(String::from_utf8_lossy(key).chars().take(NAME_CHARS_MAX));
        format!("{shown:?}")
    });
    let more = if keys.len() > NAMED_MAX { " and more" } else { "" };
    format!("{}{more}", Vec::from_iter(named).join(", "))
}
