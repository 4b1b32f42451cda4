//! Configuration keys of groups (KIP-848), resource type GROUP.

use super::ConfigType::{Boolean, Int, List, Long, Password, String};
use super::{Check, ConfigKey, Values, elastic, share};
use crate::elastic::SignKind;
use crate::group::{Brakes, FileLimits};
use crate::ordering::{ApprovedMessages, Trials};

/// The setting by which `group release` marks a group.
pub const RELEASED: &str = "elastic.released";

/// Returns whether a group's own settings are those that `group release` leaves.
pub(crate) fn is_released(own: &Values) -> bool {
    let has = |name: &str, value: &str| own.get(name).is_some_and(|set| set.eq_ignore_ascii_case(value));
    has(RELEASED, "true") && has("elastic.mode", "off")
}

/// Removes the mark of a release from a group's new settings if they turn its mode on again.
pub(crate) fn end_release(before: &Values, after: &mut Values) {
    if is_released(before) && !is_released(after) {
        after.remove(RELEASED);
    }
}

/// All group keys, in name order.
pub const KEYS: &[ConfigKey] = &[
    ConfigKey::new("consumer.heartbeat.interval.ms", Int, Some("1000"), Check::AtLeast(1),
        "How often members of the group send a heartbeat, in milliseconds; the broker tells them in every answer. It \
         must lie between group.consumer.min.heartbeat.interval.ms and group.consumer.max.heartbeat.interval.ms.")
        .from(&[("group.consumer.heartbeat.interval.ms", 1)]),
    ConfigKey::new("consumer.session.timeout.ms", Int, Some("45000"), Check::AtLeast(1),
        "A member that is silent for so long is removed from its group, in milliseconds. It must lie between \
         group.consumer.min.session.timeout.ms and group.consumer.max.session.timeout.ms.")
        .from(&[("group.consumer.session.timeout.ms", 1)]),
    ConfigKey::new(SignKind::SETTING, List, Some(""), Check::AnyOf(&SignKind::NAMES),
        "The signs against a split that the operator has checked and accepts, as `anabranch group enable --accept` sets \
         them. An enabled group is not split while the broker sees the sign compacted or client, unless it is listed here. \
         With missing-keys, slices do not merge at a record without its key, which then keeps no order."),
    elastic::GROUP_BALANCE_COOLDOWN,
    ConfigKey::new(FileLimits::SETTING, Password, Some(""), Check::FileLimits,
        "The rate limits that the file of `anabranch group apply` has for the group, by which the broker tells them from an \
         operator's. Only that command sets it, and it is not listed."),
    ConfigKey::new(Brakes::KEYS, Password, Some(""), Check::BrakedParts(Brakes::KEYS),
        "The keys that are suspended or limited, as --key of `anabranch group suspend` and `anabranch group limit` sets them. \
         The value has contents of records, so it is not shown."),
    ConfigKey::new(Brakes::TOPICS, String, Some(""), Check::BrakedParts(Brakes::TOPICS),
        "The topics and partitions that are suspended or limited, as --topic of those commands sets them: \
         orders=suspended,jobs:2=10."),
    elastic::COMMIT_EVIDENCE.group,
    ConfigKey::new("elastic.connector", String, Some(""), Check::Any,
        "The connector.class of the Kafka Connect sink that the group belongs to, as `anabranch group enable --connector` \
         sets it. Connect's tasks are split only in an enabled group that has this, and never if the connector is \
         known to be unsafe with any settings."),
    elastic::FAILING_KEY.group,
    elastic::FENCE_TIMEOUT.group,
    elastic::HANDOVER.group,
    elastic::GROUP_INTERVAL,
    ConfigKey::new("elastic.keepers", Int, Some("0"), Check::Between(0, 4096),
        "The members that stay with all other keys while a few keys have most of the backlog, as `anabranch group enable \
         --keepers` sets it. With 0 there are none."),
    elastic::MERGE_DELAY.group,
    elastic::MODE.group,
    elastic::ORDER.group,
    ConfigKey::new(crate::ordering::SETTING, String, Some(""), Check::OrderBy,
        "The ordering key, which a split or an ordered share group keeps in order instead of the record's key: \
         header:NAME, a JSON field such as value:/account/id or key:/id, a Protobuf field such as value:#1.3, \
         key:payload, or key. Commas separate alternatives. Semicolons separate entries, and TOPIC= limits one to a \
         topic. An entry applies under key and none, and enables no group."),
    ConfigKey::new(ApprovedMessages::SETTING, String, Some(""), Check::ApprovedMessages,
        "The Protobuf messages that the field numbers of each topic's ordering key are meant for. `anabranch group enable` \
         and the broker write it, and an entry is removed with its ordering key. Slices merge at any other message."),
    ConfigKey::new(Trials::SETTING, String, Some(""), Check::Trials,
        "The topics on which the entry without a topic of elastic.order.by was tried, with the results. `anabranch group \
         enable` and the broker write it, and it is removed with that ordering key."),
    elastic::QUIET_WAIT.group,
    ConfigKey::new(Brakes::AHEAD, Int, Some(Brakes::AHEAD_DEFAULT), Check::Between(1_000, 86_400_000),
        "With elastic.rate.records.per.second: the members may have the records of so many milliseconds delivered and \
         uncommitted. It bounds what they prefetch during an outage, and must be well above their commit interval."),
    ConfigKey::new(Brakes::RATE, Int, None, Check::AtLeast(1),
        "The most records that all members of a consumer group get in a second, as `anabranch group limit` sets it. \
         While this is not set, there is no limit."),
    ConfigKey::new(RELEASED, Boolean, Some("false"), Check::Any,
        "Whether the group was given back to Kafka, as `anabranch group release` sets it. A node then has no metrics of the \
         group while it has no members. It applies only while elastic.mode is off, and is removed when that ends, \
         or when members still commit through a node after 30 s."),
    elastic::REMOVED_WAIT.group,
    share::ORDER,
    share::OUTAGE_LETTERS,
    share::OUTAGE_REJECTIONS,
    share::BACKOFF,
    elastic::SLICES_MAX.group,
    elastic::SPLIT_COOLDOWN.group,
    elastic::SPLIT_MIN_REMAINING.group,
    ConfigKey::new("elastic.split.standing", Boolean, Some("false"), Check::Any,
        "Whether every partition is spread evenly over the members while there is no backlog, and slices do not merge for \
         lack of one. It applies only while elastic.order is key or none."),
    ConfigKey::new("elastic.split.transactional", Boolean, Some("true"), Check::Any,
        "Whether the group may be split if it commits offsets in transactions. While this is not set, a group whose \
         transactional ids end in the names of their partitions is not split."),
    elastic::STEAL_MIN_MS.group,
    elastic::STEAL_MIN_REMAINING.group,
    ConfigKey::new(Brakes::SUSPENDED, Boolean, Some("false"), Check::Any,
        "Whether the members of a consumer group stay in it with nothing assigned, as `anabranch group suspend` sets it. \
         Its offsets can then be reset, and do not expire."),
    ConfigKey::new(Brakes::UNTIL, Long, Some("0"), Check::AtLeast(0),
        "When that suspension ends by itself, in milliseconds since 1970, as --for of `anabranch group suspend` sets it. \
         0 means never."),
    elastic::WATCHDOG_COMMIT.group,
    elastic::WATCHDOG_FETCH.group,
    share::LETTER_COPY,
    share::LETTER_TOPIC,
    share::OFFSET_RESET,
    share::DELIVERY_LIMIT.group,
    share::HEARTBEAT.group,
    share::ISOLATION,
    share::LOCKS.group,
    share::LOCK_DURATION.group,
    share::RENEW,
    share::SESSION_TIMEOUT.group,
];
