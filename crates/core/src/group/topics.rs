//! The coordinator's view of the topics, so that it depends on nobody who keeps them.

use crate::elastic::{
    CommitEvidence, ElasticSettings, GroupElasticSettings, Handover, Mode, RecordOrder, SignKind,
};
use crate::ids::{Offset, TopicId};
use crate::ordering::{MessageType, OrderingKey, TrialState};
use crate::security::Operation;

/// One topic, as the coordinator needs to know it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TopicView<'a> {
    /// Identity; a topic that is deleted and made again has another one.
    pub id: TopicId,
    /// Name.
    pub name: &'a str,
    /// Partition count, at least 1; partitions are numbered from 0.
    pub partitions: i32,
}

/// Whoever keeps the topics implements this for the coordinator.
pub trait Topics {
    /// The topic of that name, if it exists.
    fn by_name(&self, name: &str) -> Option<TopicView<'_>>;
    /// The topic of that id, if it exists.
    fn by_id(&self, id: TopicId) -> Option<TopicView<'_>>;
    /// Visits every topic, in the order of names.
    fn each(&self, visit: &mut dyn FnMut(TopicView<'_>));
    /// Visits the topics whose names begin with `prefix`, in the order of names.
    fn each_with_prefix(&self, prefix: &str, visit: &mut dyn FnMut(TopicView<'_>)) {
        self.each(&mut |topic| {
            if topic.name.starts_with(prefix) {
                visit(topic);
            }
        });
    }
    /// Returns whether the ACLs let a member perform an operation on a topic. `origin` is the member's
    /// [`Caller::host`](super::Caller::host).
    fn allows(&self, _origin: &str, _operation: Operation, _topic: TopicId) -> bool {
        true
    }
    /// Returns `elastic.connector` of a group, if it is set.
    fn connector(&self, _group: &str) -> Option<&str> {
        None
    }
    /// Returns whether `elastic.accept` of a group lists a kind of sign.
    fn accepts(&self, _group: &str, _kind: SignKind) -> bool {
        false
    }
    /// Returns whether a share group has this id, which no other group may then have.
    fn is_share_group(&self, _group: &str) -> bool {
        false
    }
    /// Returns `share.delivery.count.limit` of a group, or `None` if it has no dead-letter topic.
    fn dead_letter_limit(&self, _group: &str) -> Option<i16> {
        None
    }
    /// Returns the name of a group's dead-letter topic, if it has one.
    fn dead_letter_topic(&self, _group: &str) -> Option<&str> {
        None
    }
    /// Returns the [data format](crate::data_format) in use.
    fn data_format(&self) -> u32 {
        crate::data_format::NEWEST
    }
    /// Returns the leader epoch that the latest restore began; 0 if there was none.
    fn leader_epoch(&self) -> i32 {
        0
    }
    /// Returns whether the `cleanup.policy` of a topic includes `compact`.
    fn is_compacted(&self, _topic: TopicId) -> bool {
        false
    }
    /// The first offset of a partition's log that readers of slices may not see yet (its last stable offset); 0 if there
    /// is no such partition.
    fn log_end(&self, topic: TopicId, partition: i32) -> Offset;
    /// Returns the high watermark of a partition, up to which readers of uncommitted records see it.
    fn high_watermark(&self, topic: TopicId, partition: i32) -> Offset {
        self.log_end(topic, partition)
    }
    /// Counts the records of a partition in `from..upto`, without transaction markers and aborted records.
    fn records_between(&self, _topic: TopicId, _partition: i32, from: Offset, upto: Offset) -> u64 {
        u64::try_from(upto.saturating_sub(from)).unwrap_or(0)
    }
    /// Counts the records of a partition from an offset to [`Self::log_end`].
    fn records_from(&self, topic: TopicId, partition: i32, from: Offset) -> u64 {
        self.records_between(topic, partition, from, self.log_end(topic, partition))
    }
    /// Returns whether the offsets of a partition are placeholders, because its leader in Kafka has not reported yet.
    fn has_unknown_bounds(&self, _topic: TopicId, _partition: i32) -> bool {
        false
    }
    /// Returns whether a partition has records of an open transaction.
    fn has_open_transaction(&self, _topic: TopicId, _partition: i32) -> bool {
        false
    }
    /// The first offset of a partition's log that exists; 0 if there is no such partition.
    fn log_start(&self, topic: TopicId, partition: i32) -> Offset;
    /// The offset that the next record of a partition gets, whether the records before it are durable or not; 0 if there is
    /// no such partition.
    fn next_offset(&self, topic: TopicId, partition: i32) -> Offset;
    /// The read queue count of a topic in queue mode: partitions from it on are given to nobody who has read them.
    fn read_queues(&self, topic: TopicId) -> Option<i32>;
    /// Whether and how a group divides a topic: [`ElasticSettings::mode`] of it, at the cost of one key.
    fn elastic_mode(&self, group: &str, topic: TopicId) -> Mode;
    /// What a commit proves: [`ElasticSettings::evidence`] of it, at the cost of one key.
    fn commit_evidence(&self, group: &str, topic: TopicId) -> CommitEvidence;
    /// Returns how slots change owner: [`ElasticSettings::handover`].
    fn handover(&self, group: &str, topic: TopicId) -> Handover {
        self.elastic(group, topic).handover
    }
    /// Returns the entry that `elastic.order.by` of a group has for a topic.
    fn ordering_key(&self, _group: &str, _topic: TopicId) -> Option<OrderingKey> {
        None
    }

    /// Returns whether the ordering key of a topic in a group was tried on it.
    fn trial_state(&self, _group: &str, _topic: TopicId) -> TrialState {
        TrialState::Holds
    }
    /// Returns the Protobuf messages that are approved for an ordering key in a topic of a group.
    fn approved_messages(&self, _group: &str, _topic: TopicId, _key: &OrderingKey) -> Vec<MessageType> {
        Vec::new()
    }
    /// Returns `elastic.order` of a topic in a group.
    fn record_order(&self, _group: &str, _topic: TopicId) -> RecordOrder {
        RecordOrder::Partition
    }
    /// Returns `elastic.quiet.wait.ms` of a topic in a group. By default any wait is accepted.
    fn quiet_wait_ms(&self, _group: &str, _topic: TopicId) -> u64 {
        u64::MAX
    }
    /// Returns `elastic.failing.key.ms` of a topic in a group; `None` if no key is set aside.
    fn failing_key_ms(&self, group: &str, topic: TopicId) -> Option<u64>;
    /// Returns `elastic.removed.wait.ms` of a topic in a group. `None` stands for a multiple of the member's poll interval.
    fn removed_wait_ms(&self, _group: &str, _topic: TopicId) -> Option<u64> {
        None
    }
    /// All that a topic goes by when a group divides it.
    fn elastic(&self, group: &str, topic: TopicId) -> ElasticSettings;
    /// Returns `elastic.split.transactional` of a group, if it is set.
    fn splits_transactional(&self, _group: &str) -> Option<bool> {
        None
    }
    /// Returns whether the heartbeat interval of a group's KIP-848 members is set in no scope.
    fn has_default_heartbeat_interval(&self, _group: &str) -> bool {
        false
    }
    /// What a group as a whole goes by.
    fn elastic_group(&self, group: &str) -> GroupElasticSettings;
    /// Returns why a topic is not split for any group, as text for people.
    fn excluded_from_division(&self, topic: TopicId) -> Option<String>;
}
