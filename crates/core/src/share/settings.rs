//! The settings of a share group as typed values.

use jiff::SpanRelativeTo;
use jiff::fmt::temporal::SpanParser;

use super::Context;
use crate::config::{Layers, Reader, Scope, Source, Values};
use crate::limits::SHARE_BACKOFF_MS_MAX;
use crate::ordering::{self, OrderBy, OrderingKey};

pub(crate) const DEAD_LETTER_TOPIC: &str = "errors.deadletterqueue.topic.name";

/// The values of `elastic.share.order`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Order {
    /// As on Kafka.
    None,
    /// A record is delivered only when the previous one of its key is finished.
    Key,
}

impl Order {
    /// Only the group sets it, so that a replay finds the same order whatever the broker's configuration.
    pub(crate) fn of(configs: Option<&Values>) -> Self {
        match configs.and_then(|configs| configs.get("elastic.share.order")) {
            Some(value) if value.trim() == "key" => Self::Key,
            _ => Self::None,
        }
    }
}

/// The values of `share.auto.offset.reset`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OffsetReset {
    Earliest,
    Latest,
    /// At the first record that is at most so many milliseconds old.
    ByDuration(i64),
}

impl OffsetReset {
    pub(crate) fn parse(value: &str) -> Option<Self> {
        match value {
            "earliest" => Some(Self::Earliest),
            "latest" => Some(Self::Latest),
            _ => duration_ms(value.strip_prefix("by_duration:")?).map(Self::ByDuration),
        }
    }
}

/// Parses `PnDTnHnMn.nS` of ISO 8601.
fn duration_ms(text: &str) -> Option<i64> {
    let span = SpanParser::new().parse_span(text).ok()?;
    let duration = span.to_duration(SpanRelativeTo::days_are_24_hours()).ok()?;
    // Kafka takes no weeks either.
    let is_valid = !span.is_negative() && span.get_weeks() == 0;
    i64::try_from(duration.as_millis()).ok().filter(|_| is_valid)
}

/// The settings in force for one group.
#[derive(Clone, Debug)]
pub struct ShareSettings {
    /// `elastic.share.order`.
    pub order: Order,
    /// `share.record.lock.duration.ms`.
    pub lock_ms: u64,
    /// `errors.deadletterqueue.topic.name`, unless it is empty.
    pub dead_letter_topic: Option<String>,
    /// `errors.deadletterqueue.copy.record.enable`.
    pub copies_records: bool,
    pub(super) reset: OffsetReset,
    pub(super) is_read_committed: bool,
    pub(super) delivery_limit: i16,
    pub(super) locks_max: usize,
    pub(super) may_renew: bool,
    pub(super) session_timeout_ms: u64,
    pub(super) heartbeat_interval_ms: u64,
    pub(super) outage_letters_max: u64,
    /// `None` if rejections never slow the group.
    pub(super) outage_rejections_max: Option<u64>,
    backoff_ms: u64,
    /// `elastic.order.by`.
    order_by: Option<String>,
}

impl ShareSettings {
    /// Reads the settings of a group that has these values of its own.
    pub fn new(own: Option<&Values>, layers: Layers<'_>) -> Self {
        let read = Reader {
            scope: Scope::Group,
            own: own.map(|own| (own, Source::Group)),
            layers,
        };
        Self {
            order: Order::of(own),
            order_by: own.and_then(|own| own.get(ordering::SETTING)).cloned(),
            lock_ms: read.count("share.record.lock.duration.ms"),
            dead_letter_topic: Some(read.text(DEAD_LETTER_TOPIC).into_owned())
                .filter(|name| !name.is_empty()),
            copies_records: read.flag("errors.deadletterqueue.copy.record.enable"),
            reset: OffsetReset::parse(&read.text("share.auto.offset.reset")).unwrap_or(OffsetReset::Latest),
            is_read_committed: read.text("share.isolation.level") == "read_committed",
            delivery_limit: i16::try_from(read.count("share.delivery.count.limit")).unwrap_or(i16::MAX),
            locks_max: read.count("share.partition.max.record.locks") as usize,
            may_renew: read.flag("share.renew.acknowledge.enable"),
            session_timeout_ms: read.count("share.session.timeout.ms"),
            heartbeat_interval_ms: read.count("share.heartbeat.interval.ms"),
            outage_letters_max: read.count("elastic.share.outage.letters.max"),
            outage_rejections_max: Some(read.count("elastic.share.outage.rejections.max"))
                .filter(|max| *max < i32::MAX as u64),
            backoff_ms: read.count("elastic.share.retry.backoff.ms"),
        }
    }

    /// Returns the ordering key of a topic; `None` if the group keeps the order of record keys, or none.
    pub fn ordering_key(&self, topic: &str) -> Option<OrderingKey> {
        OrderBy::find(
            self.order_by.as_deref().filter(|_| self.order == Order::Key)?,
            topic,
        )
    }

    /// Returns the most records of a response that has one in this delivery.
    ///
    /// A record that fails its whole poll must not take its neighbours to the delivery limit. So its last three polls shrink.
    pub(super) fn response_max(&self, delivery: i16) -> usize {
        match (delivery, self.delivery_limit - delivery) {
            (2.., ..=0) => 1,
            (3.., 1) => 8,
            (3.., 2) => 64,
            _ => usize::MAX,
        }
    }

    /// Returns how long a record waits after so many failed deliveries, in milliseconds.
    pub(super) fn backoff_after(&self, deliveries: i16) -> u64 {
        (self.backoff_ms << (deliveries.clamp(1, 32) - 1)).min(SHARE_BACKOFF_MS_MAX)
    }
}

impl<'a> Context<'a> {
    pub(super) fn broker(&self) -> Reader<'a> {
        Reader {
            scope: Scope::Broker,
            own: None,
            layers: self.layers,
        }
    }
}
