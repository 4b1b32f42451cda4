//! Configuration keys of share groups. A group's number has a default and two bounds among the broker's keys.

use super::ConfigType::{Boolean, Int, String};
use super::{Check, ConfigKey};
use crate::limits::SHARE_BACKOFF_MS_MAX;

/// A group key, and the broker keys that belong to it.
pub(super) struct Row {
    pub(super) group: ConfigKey,
    pub(super) broker: ConfigKey,
    pub(super) min: ConfigKey,
    pub(super) max: ConfigKey,
}

const fn number(name: &'static str, default: &'static str, doc: &'static str) -> ConfigKey {
    ConfigKey::new(name, Int, Some(default), Check::AtLeast(1), doc)
}

macro_rules! rows {
    ($($row:ident: $name:literal, $default:literal, $min:literal, $max:literal, $doc:literal;)*) => {
        $(pub(super) const $row: Row = Row {
            group: number(concat!("share.", $name), $default, $doc).from(&[(concat!("group.share.", $name), 1)]),
            broker: number(concat!("group.share.", $name), $default, $doc).read_only(),
            min: number(concat!("group.share.min.", $name), $min,
                concat!("The lowest share.", $name, " that a group can set.")).read_only(),
            max: number(concat!("group.share.max.", $name), $max,
                concat!("The highest share.", $name, " that a group can set.")).read_only(),
        };)*
    };
}

rows! {
    DELIVERY_LIMIT: "delivery.count.limit", "5", "2", "10",
        "How often a share group delivers a record before it gives the record up. In a consumer group with a dead-letter topic, the fewest failures before a letter.";
    HEARTBEAT: "heartbeat.interval.ms", "5000", "5000", "15000",
        "How often the members of a share group send a heartbeat, in milliseconds.";
    LOCKS: "partition.max.record.locks", "2000", "100", "4000",
        "The most records of one partition that the members of a share group hold together. Above 4096 it has no further effect.";
    LOCK_DURATION: "record.lock.duration.ms", "30000", "15000", "60000",
        "How long a member of a share group holds a record without acknowledging it, in milliseconds.";
    SESSION_TIMEOUT: "session.timeout.ms", "45000", "45000", "60000",
        "A member of a share group that sends no heartbeat for so long is removed, in milliseconds.";
}

pub(super) const SESSIONS_MAX: ConfigKey = number(
    "group.share.max.share.sessions",
    "2000",
    "The most share sessions of all groups together.",
)
.read_only();
pub(super) const MEMBERS_MAX: ConfigKey = number(
    "group.share.max.size",
    "200",
    "The most members of a share group.",
)
.read_only();

pub(super) const ORDER: ConfigKey = ConfigKey::new(
    "elastic.share.order",
    String,
    Some("none"),
    Check::OneOf(&["key", "none"]),
    "key: a share group delivers a record only when the previous one of its key is finished. none: no order, as on Kafka. \
     It can change only while the group is empty, which then resumes at its start offsets.",
);
pub(super) const BACKOFF: ConfigKey = ConfigKey::new(
    "elastic.share.retry.backoff.ms",
    Int,
    Some("0"),
    Check::Between(0, SHARE_BACKOFF_MS_MAX as i64),
    "How long a share group waits before the second delivery of a record, in milliseconds. The wait doubles with each \
     further delivery, up to 15 minutes.",
);
pub(super) const OUTAGE_LETTERS: ConfigKey = ConfigKey::new(
    "elastic.share.outage.letters.max",
    Int,
    Some("3"),
    Check::AtLeast(0),
    "The most records of a partition that become dead letters at the delivery limit while more than three of four \
     records fail. Further ones repeat their last delivery until that ends.",
);
pub(super) const OUTAGE_REJECTIONS: ConfigKey = number(
    "elastic.share.outage.rejections.max",
    "2147483647",
    "When a share group with a dead-letter topic has rejected so many records of a partition in a row, the partition \
     delivers single records, with pauses of up to a minute, until a member accepts one. The default means no limit.",
);
pub(super) const OFFSET_RESET: ConfigKey = ConfigKey::new(
    "share.auto.offset.reset",
    String,
    Some("latest"),
    Check::OffsetReset,
    "Where a share group starts in a topic that it has not read: earliest, latest, or by_duration:PnDTnHnMn.nS.",
);
pub(super) const ISOLATION: ConfigKey = ConfigKey::new(
    "share.isolation.level",
    String,
    Some("read_uncommitted"),
    Check::OneOf(&["read_committed", "read_uncommitted"]),
    "With read_committed a share group gets no records of open or aborted transactions.",
);
pub(super) const RENEW: ConfigKey = ConfigKey::new(
    "share.renew.acknowledge.enable",
    Boolean,
    Some("true"),
    Check::Any,
    "Whether the members of a share group may renew their locks.",
);

pub(super) const LETTER_TOPIC: ConfigKey = ConfigKey::new(
    "errors.deadletterqueue.topic.name",
    String,
    Some(""),
    Check::Any,
    "The topic that gets a dead letter for each record that a share group rejects or delivers too often, or at which the \
     members of a consumer group keep failing. If it is empty, a share group passes such records over, and a consumer group gets them again.",
);
pub(super) const LETTER_COPY: ConfigKey = ConfigKey::new(
    "errors.deadletterqueue.copy.record.enable",
    Boolean,
    Some("false"),
    Check::Any,
    "Whether a dead letter has the key, value and headers of its record. Otherwise it only names the record.",
);
pub(super) const LETTER_TARGET: ConfigKey = ConfigKey::new(
    "errors.deadletterqueue.group.enable",
    Boolean,
    Some("false"),
    Check::Any,
    "Whether groups may write dead letters to this topic.",
);
pub(super) const LETTER_PREFIX: ConfigKey = ConfigKey::new(
    "errors.deadletterqueue.topic.name.prefix",
    String,
    Some("dlq."),
    Check::Any,
    "A group can only be given a dead-letter topic whose name begins with this.",
);
pub(super) const LETTER_AUTO_CREATE: ConfigKey = ConfigKey::new(
    "errors.deadletterqueue.auto.create.topics.enable",
    Boolean,
    Some("false"),
    Check::Only("false", "this broker does not create dead-letter topics"),
    "Always false: an operator creates each dead-letter topic.",
);
