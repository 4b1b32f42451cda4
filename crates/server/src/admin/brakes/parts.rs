//! Suspends, continues and limits keys, topics and partitions of a group, and describes those brakes.
//!
//! However many parts a request names, it takes one sample and stores one change.
//!
//! No key gets into the log, or into a response to a user who has not named it and may not read it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use anabranch_core::Refused;
use anabranch_core::data_format::OWN_SLOTS;
use anabranch_core::group::{Brakes, Part, PartBrake, Withheld};
use anabranch_core::key_text;
use anabranch_core::meta::Command;
use anabranch_core::node::{Node, Requested};

use super::objections::SampleRules;
use super::sample::KeySample;
use super::viewer::{KeyViewer, topics_of};
use super::{await_takeover, prepare_limit, prepare_suspension, require_known, status, topic_if_empty};
use crate::admin::custody::store_with;
use crate::admin::durably::unavailable;
use crate::admin::messages::read_off_worker;
use crate::admin::model::{BrakeTarget, BrakedPart, GroupBrakes, PartName, WaitingPartition};
use crate::admin::routes::{Rejection, bad_request};
use crate::admin::topics::no_topic;
use crate::admin::visibility::Visibility;
use crate::broker::Broker;
use crate::broker::backend::KafkaOffsets;

/// The most parts that a request names. One that lifts brakes may name more than can have one.
const PARTS_MAX: usize = 1_000;

/// What a request does to its parts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PartChange {
    /// Until this wall clock in milliseconds; `None` has no end.
    Suspend(Option<i64>),
    Continue,
    /// In records a second; `None` removes the limit.
    Limit(Option<u64>),
}

impl PartChange {
    fn applied_to(self, mut brake: PartBrake) -> PartBrake {
        match self {
            Self::Suspend(until_ms) => {
                brake.is_suspended = true;
                brake.until_ms = until_ms;
            }
            Self::Continue => {
                brake.is_suspended = false;
                brake.until_ms = None;
            }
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
            Self::Suspend(_) | Self::Continue => brake.is_suspended,
            Self::Limit(_) => brake.records_per_second.is_some(),
        }
    }

    fn participle(self) -> &'static str {
        match self {
            Self::Suspend(_) | Self::Continue => "suspended",
            Self::Limit(_) => "limited",
        }
    }
}

fn name_of(part: &Part, sees_keys: bool) -> PartName {
    let mut name = PartName::default();
    match part {
        Part::Key(key) => name.key = sees_keys.then(|| key_text::word(key)),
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
            until_ms: brake.until_ms,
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

/// Returns the part that a request names; `None` if it names none.
fn part_of(viewer: &KeyViewer, name: PartName) -> Result<Option<Part>, Rejection> {
    let invalid = |text: &str| Err(bad_request(text).into());
    match (name.key, name.topic, name.partition) {
        (Some(_), Some(_), _) => invalid("a key applies to all topics of the group; give `key` or `topic`"),
        (_, None, Some(_)) => invalid("`partition` needs `topic`"),
        (None, None, None) => Ok(None),
        (Some(key), None, None) => Ok(Some(Part::Key(key_text::parse(&key)))),
        (None, Some(topic), _) if !viewer.visible.topic(&topic) => Err(no_topic(&topic).into()),
        (None, Some(topic), None) => Ok(Some(Part::Topic(topic))),
        (None, Some(topic), Some(partition)) => Ok(Some(Part::Partition(topic, partition))),
    }
}

/// A request about some parts of a group.
pub(super) struct PartRequest<'a> {
    broker: &'a Arc<Broker>,
    viewer: &'a KeyViewer,
    group: &'a str,
    /// Not empty.
    parts: BTreeSet<Part>,
    force: bool,
}

impl<'a> PartRequest<'a> {
    /// Returns `None` if the request is about the whole group.
    pub(super) fn of(
        broker: &'a Arc<Broker>,
        viewer: &'a KeyViewer,
        group: &'a str,
        target: BrakeTarget,
    ) -> Result<Option<Self>, Rejection> {
        let invalid = |text: &str| Err(bad_request(text).into());
        let mut parts = BTreeSet::from_iter(part_of(viewer, target.part)?);
        if let Some(listed) = target.parts {
            if !parts.is_empty() {
                return invalid("give `parts`, or else `key` or `topic`");
            }
            if !(1..=PARTS_MAX).contains(&listed.len()) {
                return invalid(&format!(
                    "the request names {} parts; name 1 to {PARTS_MAX}",
                    listed.len()
                ));
            }
            for listed in listed {
                let Some(part) = part_of(viewer, listed.name)? else {
                    return invalid("each of `parts` needs `key` or `topic`");
                };
                parts.insert(part);
            }
        }
        let request = Self {
            broker,
            viewer,
            group,
            parts,
            force: target.force,
        };
        if request.force && !request.has_keys() {
            return invalid("`force` needs `key`");
        }
        Ok((!request.parts.is_empty()).then_some(request))
    }

    /// Checks and stores a change. Returns the group's brakes afterwards.
    pub(super) async fn run(self, change: PartChange) -> Result<GroupBrakes, Rejection> {
        let broker = self.broker;
        let group = self.group;
        let refreshed = broker.backend.refresh_settings().await;
        refreshed.map_err(|why| unavailable("unavailable", &why))?;
        require_known(broker, group)?;
        let in_kafka = broker.backend.stored_offsets(group).await;
        let in_kafka = in_kafka.map_err(|why| unavailable("unavailable", &why))?;
        let topics = broker.with(|core| topics_of(core.node(), group, &in_kafka));
        if self.has_keys() {
            self.viewer.require_read(group, &topics)?;
        }
        let before = broker.with(|core| core.node().groups().brakes(group));
        let notes = if change.lifts() {
            self.commit(change).await?;
            self.notes_of_lifting(change, &before)
        } else {
            self.set(change, &before, topics, in_kafka).await?
        };
        Ok(GroupBrakes {
            notes,
            ..status(broker, self.viewer, group)
        })
    }

    fn has_keys(&self) -> bool {
        self.parts.iter().any(|part| part.key().is_some())
    }

    /// Decides about the change, from the brakes of the parts as they are now.
    fn commands(&self, node: &Node, change: PartChange) -> Result<Vec<Command>, Refused> {
        let present = node.groups().brakes(self.group);
        let changed = |part: &Part| (part.clone(), change.applied_to(present.part(part)));
        let brakes = BTreeMap::from_iter(self.parts.iter().map(changed));
        node.set_part_brakes(self.group, &brakes, matches!(change, PartChange::Limit(_)))
    }

    async fn commit(&self, change: PartChange) -> Result<(), Rejection> {
        let parts = Vec::from_iter(self.parts.iter().cloned());
        let requested = Requested::Parts(self.group, &parts);
        store_with(self.broker, requested, |node| self.commands(node, change)).await?;
        let (keys, others): (Vec<_>, Vec<_>) = self.parts.iter().partition(|part| part.key().is_some());
        tracing::info!(
            group = self.group,
            keys = keys.len(),
            parts = ?others,
            ?change,
            "brakes changed through the HTTP API"
        );
        Ok(())
    }

    /// Returns notes on the parts that had no such brake, and on those that another one still holds back.
    fn notes_of_lifting(&self, change: PartChange, before: &Brakes) -> Vec<String> {
        let participle = change.participle();
        let (lifted, staying): (Vec<_>, Vec<_>) = before
            .parts
            .iter()
            .filter(|(_, brake)| change.concerns(**brake))
            .map(|(part, _)| part)
            .partition(|part| self.parts.contains(*part));
        let result = if lifted.is_empty() {
            ", so nothing was changed"
        } else {
            ""
        };
        let mut notes = Vec::new();
        for part in &self.parts {
            let name = name_of(part, true).text();
            if !lifted.contains(&part) {
                notes.push(format!("{name} is not {participle}{result}"));
            }
            let is_covered = self.broker.with(|core| {
                staying
                    .iter()
                    .any(|other| self.is_within(core.node(), part, other))
            });
            if is_covered {
                let cover = part.key().map_or("its topic", |_| "another key in its slot");
                notes.push(format!("{name} stays {participle} with {cover}"));
            }
        }
        notes
    }

    /// Returns whether a brake on another part holds a part back too.
    fn is_within(&self, node: &Node, part: &Part, other: &Part) -> bool {
        match (part, other) {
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
        for topic in BTreeSet::from_iter(self.parts.iter().filter_map(Part::topic)) {
            self.refresh(topic).await?;
            if !topics.contains(topic) {
                notes.push(format!(
                    "the group does not read topic {topic} now; check its name"
                ));
            }
        }
        broker.with(|core| self.commands(core.node(), change))?;
        if self.has_keys() {
            notes.extend(self.check_keys(change, before, topics, in_kafka).await?);
            // A partition that another node serves cannot be split, and would wait whole.
            broker.backend.gather_topics(group).await;
        }
        let topic = topic_if_empty(broker, group).await?;
        if matches!(change, PartChange::Suspend(_)) {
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
        refreshed.map_err(|why| unavailable("unavailable", &why))?;
        Ok(())
    }

    /// Samples the group's topics for the keys that get this kind of brake only now, and judges the sample.
    async fn check_keys(
        &self,
        change: PartChange,
        before: &Brakes,
        topics: BTreeSet<String>,
        in_kafka: KafkaOffsets,
    ) -> Result<Vec<String>, Rejection> {
        let new = self
            .parts
            .iter()
            .filter(|part| !change.concerns(before.part(part)));
        let keys = BTreeSet::from_iter(new.filter_map(Part::key).map(<[u8]>::to_vec));
        if keys.is_empty() {
            return Ok(Vec::new());
        }
        for topic in &topics {
            self.refresh(topic).await?;
        }
        let (is_exact, data_format) = self.broker.with(|core| {
            let node = core.node();
            let is_exact = node
                .groups()
                .has_own_slots_for(&node.partitions(), self.group, keys.len());
            (is_exact, node.data_format())
        });
        let rules = SampleRules {
            needs_finalize: data_format < OWN_SLOTS,
            participle: change.participle(),
            is_forced: self.force,
            sees_keys: self.viewer.sees_keys(&topics),
        };
        let group = self.group.to_owned();
        let mut sample = read_off_worker(Arc::clone(self.broker), move |broker| {
            Ok(KeySample::take(broker, &group, &topics, &in_kafka, &keys))
        })
        .await?;
        sample.neighbours.retain(|_, neighbours| {
            neighbours.retain(|neighbour| {
                let brake = before.part(&Part::Key(neighbour.clone()));
                !brake.is_suspended && !change.concerns(brake)
            });
            !is_exact && !neighbours.is_empty()
        });
        rules.judge(&sample)
    }
}
