//! What the coordinator of groups sees of topics and logs.

use std::collections::BTreeMap;

use crate::config::inherited::Inherited;
use crate::config::{BrokerSettings, Layers, Reader, Scope, Source, Values};
use crate::elastic::{
    CommitEvidence, ElasticKeys, ElasticSettings, GroupElasticSettings, Handover, Mode, RecordOrder, SignKind,
};
use crate::group::{TopicView, Topics};
use crate::ids::{LogId, Offset, TopicId};
use crate::log::Log;
use crate::meta::{State, Topic};
use crate::ordering::{
    self, ApprovedMessages, MessageType, OrderBy, OrderingKey, TrialResult, TrialState, Trials,
};
use crate::security::{Operation, ResourceType, Subject};

/// What is set of a topic or a group of which nothing is set.
static NONE: Values = Values::new();

/// The topics with the bounds of their logs.
#[derive(Clone, Copy, Debug)]
pub struct Partitions<'a> {
    pub(super) state: &'a State,
    pub(super) logs: &'a BTreeMap<LogId, Log>,
    pub(super) layers: Layers<'a>,
    pub(super) drills: &'a super::drill::DrillLeases,
    pub(super) shares: &'a crate::share::ShareGroups,
    pub(super) inherited: &'a Inherited,
    pub(super) settings: &'a BrokerSettings,
    pub(super) lifts_budgets: bool,
    pub(super) data_format: u32,
    /// A group, and the settings that it is judged by before they are stored.
    pub(super) proposed: Option<(&'a str, &'a Values)>,
}

impl Partitions<'_> {
    fn log(&self, topic: TopicId, partition: i32) -> Option<&Log> {
        self.logs.get(&self.state.topic_by_id(topic)?.log(partition)?)
    }

    fn group_configs(&self, group: &str) -> Option<&Values> {
        match self.proposed {
            Some((id, values)) if id == group => Some(values),
            _ => self.state.group_configs(group),
        }
    }

    /// Returns a reader of one setting that a group may take from Kafka.
    fn reader_of(&self, group: &str, name: &str) -> Reader<'_> {
        let own = self.inherited.deciding(group, self.group_configs(group), name);
        Reader {
            scope: Scope::Group,
            own: own.map(|own| (own, Source::Group)),
            layers: self.layers,
        }
    }

    /// Returns the settings of a group's drill, or else its own.
    fn elastic_configs(&self, group: &str) -> &Values {
        let own = self.group_configs(group);
        // A change of the group's settings ends its drill.
        let lease = self
            .drills
            .get(group)
            .filter(|lease| lease.stored.as_ref() == own);
        lease.map(|lease| &lease.configs).or(own).unwrap_or(&NONE)
    }

    /// Returns the sum of the end offsets of a topic's partitions.
    pub(super) fn sum_of_ends(&self, topic: &Topic) -> u64 {
        let ends = (0..topic.partitions()).map(|partition| self.log_end(topic.id, partition));
        ends.map(Offset::unsigned_abs).fold(0, u64::saturating_add)
    }

    /// Returns [`Topics::trial_state`]; `None` if the topic needs no trial.
    fn state_of_trial(&self, group: &str, topic: TopicId) -> Option<TrialState> {
        let own = self.group_configs(group)?;
        let setting = own.get(ordering::SETTING)?;
        let topic = self.state.topic_by_id(topic)?;
        // A drill is how an operator finds out whether the signs matter.
        let is_drilled = self
            .drills
            .get(group)
            .is_some_and(|lease| lease.stored.as_ref() == Some(own));
        let key = OrderBy::find_inherited(setting, &topic.name).filter(|_| !is_drilled)?;
        let trials = own.get(Trials::SETTING).map_or("", String::as_str);
        Some(match Trials::find(trials, &topic.name, &key) {
            Some(TrialResult::Passed) => TrialState::Holds,
            Some(TrialResult::Rejected) => TrialState::Rejected,
            // A standing split is for records that have yet to come, of which a few earlier ones say too little.
            Some(TrialResult::PassedUpTo(ends))
                if self.sum_of_ends(topic) <= ends && !self.elastic_group(group).is_standing =>
            {
                TrialState::Holds
            }
            Some(TrialResult::PassedUpTo(_)) | None => TrialState::Awaited,
        })
    }

    /// The keys of a topic in a group, if either has one of its own. Most have none, and every commit asks.
    fn own_keys(&self, group: &str, topic: TopicId) -> Option<ElasticKeys<'_>> {
        let topic = self.state.topic_by_id(topic);
        let of_topic = topic.map_or(&NONE, |topic| &topic.configs);
        let of_group = self.elastic_configs(group);
        let is_own = has_elastic_key(of_topic) || has_elastic_key(of_group);
        is_own.then(|| ElasticKeys::new(of_topic, of_group, self.layers))
    }
}

impl Topics for Partitions<'_> {
    fn data_format(&self) -> u32 {
        self.data_format
    }

    fn by_name(&self, name: &str) -> Option<TopicView<'_>> {
        self.state.topic_by_name(name).map(view)
    }

    fn by_id(&self, id: TopicId) -> Option<TopicView<'_>> {
        self.state.topic_by_id(id).map(view)
    }

    fn each(&self, visit: &mut dyn FnMut(TopicView<'_>)) {
        self.state.topics().map(view).for_each(visit);
    }

    fn each_with_prefix(&self, prefix: &str, visit: &mut dyn FnMut(TopicView<'_>)) {
        self.state.topics_with_prefix(prefix).map(view).for_each(visit);
    }

    fn allows(&self, origin: &str, operation: Operation, topic: TopicId) -> bool {
        let authorizer = self.state.security().authorizer();
        let allows = |topic: &Topic| {
            authorizer.allows(
                Subject::of_origin(origin),
                operation,
                ResourceType::Topic,
                &topic.name,
            )
        };
        authorizer.settings().is_none() || self.state.topic_by_id(topic).is_some_and(allows)
    }

    fn dead_letter_limit(&self, group: &str) -> Option<i16> {
        const LIMIT: &str = "share.delivery.count.limit";
        self.dead_letter_topic(group)?;
        Some(i16::try_from(self.reader_of(group, LIMIT).count(LIMIT)).unwrap_or(i16::MAX))
    }

    fn dead_letter_topic(&self, group: &str) -> Option<&str> {
        super::shares::dead_letter_topic(self.inherited, group, self.group_configs(group))
    }

    fn connector(&self, group: &str) -> Option<&str> {
        let class = self.elastic_configs(group).get("elastic.connector")?.trim();
        (!class.is_empty()).then_some(class)
    }

    fn accepts(&self, group: &str, kind: SignKind) -> bool {
        let names = self.elastic_configs(group).get(SignKind::SETTING);
        names.is_some_and(|names| SignKind::listed_in(names).any(|listed| listed == kind))
    }

    fn is_share_group(&self, group: &str) -> bool {
        self.shares.groups().contains_key(group)
    }

    fn leader_epoch(&self) -> i32 {
        self.state.leader_epoch
    }

    fn is_compacted(&self, topic: TopicId) -> bool {
        // Each of its logs has the topic's settings ready. A pattern that matches the empty offsets topic gets no state
        // from it.
        self.log(topic, 0).is_some_and(|log| log.settings().compact)
            && self
                .state
                .topic_by_id(topic)
                .is_some_and(|topic| !super::is_internal(&topic.name))
    }

    fn log_end(&self, topic: TopicId, partition: i32) -> Offset {
        self.log(topic, partition).map_or(0, Log::last_stable_offset)
    }

    fn high_watermark(&self, topic: TopicId, partition: i32) -> Offset {
        self.log(topic, partition).map_or(0, Log::high_watermark)
    }

    fn records_between(&self, topic: TopicId, partition: i32, from: Offset, upto: Offset) -> u64 {
        self.log(topic, partition)
            .map_or(0, |log| log.records_between(from, upto))
    }

    fn has_unknown_bounds(&self, topic: TopicId, partition: i32) -> bool {
        self.log(topic, partition).is_some_and(Log::has_unknown_bounds)
    }

    fn has_open_transaction(&self, topic: TopicId, partition: i32) -> bool {
        self.log(topic, partition)
            .is_some_and(|log| log.open_transactions().next().is_some())
    }

    fn log_start(&self, topic: TopicId, partition: i32) -> Offset {
        self.log(topic, partition).map_or(0, Log::start)
    }

    fn next_offset(&self, topic: TopicId, partition: i32) -> Offset {
        self.log(topic, partition).map_or(0, Log::next_offset)
    }

    fn read_queues(&self, topic: TopicId) -> Option<i32> {
        Self::read_count(self.state, topic)
    }

    fn elastic_mode(&self, group: &str, topic: TopicId) -> Mode {
        let own = self.own_keys(group, topic);
        own.map_or(self.settings.elastic.mode, |keys| keys.mode())
    }

    fn commit_evidence(&self, group: &str, topic: TopicId) -> CommitEvidence {
        let own = self.own_keys(group, topic);
        own.map_or(self.settings.elastic.evidence, |keys| keys.evidence())
    }

    fn handover(&self, group: &str, topic: TopicId) -> Handover {
        let own = self.own_keys(group, topic);
        own.map_or(self.settings.elastic.handover, |keys| keys.handover())
    }

    fn ordering_key(&self, group: &str, topic: TopicId) -> Option<OrderingKey> {
        let setting = self.elastic_configs(group).get(ordering::SETTING)?;
        OrderBy::find(setting, &self.state.topic_by_id(topic)?.name)
    }

    fn trial_state(&self, group: &str, topic: TopicId) -> TrialState {
        self.state_of_trial(group, topic).unwrap_or(TrialState::Holds)
    }

    fn approved_messages(&self, group: &str, topic: TopicId, key: &OrderingKey) -> Vec<MessageType> {
        let find = || {
            let setting = self.group_configs(group)?.get(ApprovedMessages::SETTING)?;
            ApprovedMessages::find(setting, &self.state.topic_by_id(topic)?.name, key)
        };
        find().unwrap_or_default()
    }

    fn record_order(&self, group: &str, topic: TopicId) -> RecordOrder {
        let own = self.own_keys(group, topic);
        own.unwrap_or_else(|| ElasticKeys::new(&NONE, &NONE, self.layers))
            .order()
    }

    fn quiet_wait_ms(&self, group: &str, topic: TopicId) -> u64 {
        let own = self.own_keys(group, topic);
        own.unwrap_or_else(|| ElasticKeys::new(&NONE, &NONE, self.layers))
            .quiet_wait_ms()
    }

    fn failing_key_ms(&self, group: &str, topic: TopicId) -> Option<u64> {
        let own = self.own_keys(group, topic);
        own.unwrap_or_else(|| ElasticKeys::new(&NONE, &NONE, self.layers))
            .failing_key_ms()
    }

    fn removed_wait_ms(&self, group: &str, topic: TopicId) -> Option<u64> {
        let own = self.own_keys(group, topic);
        own.unwrap_or_else(|| ElasticKeys::new(&NONE, &NONE, self.layers))
            .removed_wait_ms()
    }

    fn elastic(&self, group: &str, topic: TopicId) -> ElasticSettings {
        let own = self.own_keys(group, topic);
        ElasticSettings {
            is_budgeted: !self.lifts_budgets,
            ..own.map_or_else(|| self.settings.elastic.clone(), |keys| keys.all())
        }
    }

    fn splits_transactional(&self, group: &str) -> Option<bool> {
        let value = self
            .group_configs(group)
            .and_then(|own| own.get("elastic.split.transactional"));
        value.map(|value| value.trim().eq_ignore_ascii_case("true"))
    }

    fn has_default_heartbeat_interval(&self, group: &str) -> bool {
        const INTERVAL: &str = "consumer.heartbeat.interval.ms";
        self.reader_of(group, INTERVAL).is_default(INTERVAL)
    }

    fn elastic_group(&self, group: &str) -> GroupElasticSettings {
        let own = self.group_configs(group);
        own.map_or(self.settings.elastic_group, |own| {
            GroupElasticSettings::new(own, self.layers)
        })
    }

    fn excluded_from_division(&self, topic: TopicId) -> Option<String> {
        let topic = self.state.topic_by_id(topic)?;
        topic
            .name
            .starts_with("__")
            .then(|| "it is an internal topic".to_owned())
    }
}

fn has_elastic_key(values: &Values) -> bool {
    values.keys().any(|key| key.starts_with("elastic."))
}

fn view(topic: &Topic) -> TopicView<'_> {
    TopicView {
        id: topic.id,
        name: &topic.name,
        partitions: topic.partitions(),
    }
}
