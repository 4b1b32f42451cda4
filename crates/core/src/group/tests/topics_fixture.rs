//! Test help: topics that exist because a test says so.

use crate::group::*;
use crate::ids::TopicId;

/// Topics of a test. A topic's id is its name, padded, and a number that grows when it is made anew.
#[derive(Clone, Debug, Default)]
pub(crate) struct TestTopics {
    rows: Vec<(String, TopicId, i32)>,
    pub(crate) leader_epoch: i32,
    /// Ends of logs.
    pub(crate) ends: std::collections::BTreeMap<(TopicId, i32), i64>,
    /// Whether those are placeholders.
    pub(crate) has_unknown_bounds: bool,
    /// The start of all logs.
    pub(crate) start: i64,
    /// The read queue count of all topics, if they are in queue mode.
    pub(crate) read_queues: Option<i32>,
    /// What all topics go by.
    pub(crate) elastic: crate::elastic::ElasticSettings,
    /// Why no topic may be divided.
    pub(crate) excluded: Option<String>,
    /// `elastic.connector` of all groups.
    pub(crate) connector: Option<&'static str>,
    /// The compacted topics.
    pub(crate) compacted: Vec<TopicId>,
    /// Topics with `elastic.mode=off` of their own.
    pub(crate) off: Vec<TopicId>,
    /// `elastic.split.transactional` of all groups.
    pub(crate) splits_transactional: Option<bool>,
    /// Topics with `elastic.order=partition`. The others have `key`.
    pub(crate) not_enabled: Vec<TopicId>,
    /// `elastic.accept` of all groups.
    pub(crate) accepted: Vec<crate::elastic::SignKind>,
    /// Whether those others have `none` instead.
    pub(crate) needs_no_order: bool,
    /// `elastic.order.by` of all groups.
    pub(crate) order_by: &'static str,
    /// The state of every trial; by default each ordering key holds.
    pub(crate) trial_state: Option<crate::ordering::TrialState>,
    /// The approved Protobuf messages of all groups and topics.
    pub(crate) approved: Vec<crate::ordering::MessageType>,
    /// `elastic.removed.wait.ms` of all groups.
    pub(crate) removed_wait_ms: Option<u64>,
    /// `elastic.keepers` of all groups.
    pub(crate) keepers: u16,
    /// Whether `elastic.failing.key.ms` is -1 instead of its default.
    pub(crate) keeps_failing_keys: bool,
    /// `elastic.quiet.wait.ms` of all groups; unlimited by default.
    pub(crate) quiet_wait_ms: Option<u64>,
    /// The data format in use; the newest by default.
    pub(crate) data_format: Option<u32>,
    made: u8,
}

impl TestTopics {
    pub(crate) fn of(topics: &[(&str, i32)]) -> Self {
        let mut table = Self::default();
        for (name, partitions) in topics {
            table.create(name, *partitions);
        }
        table
    }

    pub(crate) fn create(&mut self, name: &str, partitions: i32) -> TopicId {
        self.made += 1;
        let mut id = [0; 16];
        id[..name.len().min(14)].copy_from_slice(&name.as_bytes()[..name.len().min(14)]);
        id[15] = self.made;
        self.rows.push((name.to_owned(), TopicId(id), partitions));
        self.rows.sort();
        TopicId(id)
    }

    pub(crate) fn grow(&mut self, name: &str, partitions: i32) {
        self.rows.iter_mut().find(|row| row.0 == name).unwrap().2 = partitions;
    }

    pub(crate) fn delete(&mut self, name: &str) {
        self.rows.retain(|row| row.0 != name);
    }

    pub(crate) fn id(&self, name: &str) -> TopicId {
        self.by_name(name).unwrap().id
    }
}

impl Topics for TestTopics {
    fn has_unknown_bounds(&self, _: TopicId, _: i32) -> bool {
        self.has_unknown_bounds
    }

    fn data_format(&self) -> u32 {
        self.data_format.unwrap_or(crate::data_format::NEWEST)
    }

    fn leader_epoch(&self) -> i32 {
        self.leader_epoch
    }

    fn by_name(&self, name: &str) -> Option<TopicView<'_>> {
        self.rows.iter().find(|row| row.0 == name).map(view)
    }
    fn by_id(&self, id: TopicId) -> Option<TopicView<'_>> {
        self.rows.iter().find(|row| row.1 == id).map(view)
    }
    fn each(&self, visit: &mut dyn FnMut(TopicView<'_>)) {
        self.rows.iter().map(view).for_each(visit);
    }
    fn connector(&self, _: &str) -> Option<&str> {
        self.connector
    }
    fn is_compacted(&self, topic: TopicId) -> bool {
        self.compacted.contains(&topic)
    }
    fn log_end(&self, topic: TopicId, partition: i32) -> i64 {
        self.ends.get(&(topic, partition)).copied().unwrap_or(0)
    }
    fn records_between(&self, _: TopicId, _: i32, from: i64, upto: i64) -> u64 {
        u64::try_from(upto.saturating_sub(from.max(self.start))).unwrap_or(0)
    }
    fn log_start(&self, _: TopicId, _: i32) -> i64 {
        self.start
    }
    fn next_offset(&self, topic: TopicId, partition: i32) -> i64 {
        self.log_end(topic, partition)
    }
    fn read_queues(&self, _: TopicId) -> Option<i32> {
        self.read_queues
    }
    fn elastic_mode(&self, _: &str, topic: TopicId) -> crate::elastic::Mode {
        match self.off.contains(&topic) {
            true => crate::elastic::Mode::Off,
            false => self.elastic.mode,
        }
    }
    fn commit_evidence(&self, _: &str, _: TopicId) -> crate::elastic::CommitEvidence {
        self.elastic.evidence
    }
    fn elastic(&self, group: &str, topic: TopicId) -> crate::elastic::ElasticSettings {
        crate::elastic::ElasticSettings {
            mode: self.elastic_mode(group, topic),
            ..self.elastic.clone()
        }
    }
    fn record_order(&self, _: &str, topic: TopicId) -> crate::elastic::RecordOrder {
        if self.not_enabled.contains(&topic) {
            crate::elastic::RecordOrder::Partition
        } else if self.needs_no_order {
            crate::elastic::RecordOrder::None
        } else {
            crate::elastic::RecordOrder::Key
        }
    }
    fn accepts(&self, _: &str, kind: crate::elastic::SignKind) -> bool {
        self.accepted.contains(&kind)
    }
    fn ordering_key(&self, _: &str, topic: TopicId) -> Option<crate::ordering::OrderingKey> {
        crate::ordering::OrderBy::find(self.order_by, self.by_id(topic)?.name)
    }
    fn trial_state(&self, _: &str, _: TopicId) -> crate::ordering::TrialState {
        self.trial_state.unwrap_or(crate::ordering::TrialState::Holds)
    }
    fn approved_messages(
        &self,
        _: &str,
        _: TopicId,
        _: &crate::ordering::OrderingKey,
    ) -> Vec<crate::ordering::MessageType> {
        self.approved.clone()
    }
    fn removed_wait_ms(&self, _: &str, _: TopicId) -> Option<u64> {
        self.removed_wait_ms
    }
    fn splits_transactional(&self, _: &str) -> Option<bool> {
        self.splits_transactional
    }
    fn failing_key_ms(&self, _: &str, _: TopicId) -> Option<u64> {
        (!self.keeps_failing_keys).then_some(8_000)
    }
    fn quiet_wait_ms(&self, _: &str, _: TopicId) -> u64 {
        self.quiet_wait_ms.unwrap_or(u64::MAX)
    }

    fn elastic_group(&self, _: &str) -> crate::elastic::GroupElasticSettings {
        crate::elastic::GroupElasticSettings {
            keepers: self.keepers,
            ..Default::default()
        }
    }
    fn excluded_from_division(&self, _: TopicId) -> Option<String> {
        self.excluded.clone()
    }
}

fn view(row: &(String, TopicId, i32)) -> TopicView<'_> {
    TopicView {
        id: row.1,
        name: &row.0,
        partitions: row.2,
    }
}
