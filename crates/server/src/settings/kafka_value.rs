//! Fits values that are valid in Kafka, but not here, so that a working Kafka configuration starts.

use anabranch_core::config::{Check, ConfigKey};

use super::item::{Item, Kind};
use super::value;

/// Settings that Kafka has with a wider range, or with -1 for "no limit".
const WIDER_IN_KAFKA: &[&str] = &[
    "connections.max.idle.ms",
    "log.retention.check.interval.ms",
    "max.connections",
    "max.connections.per.ip",
    "queued.max.request.bytes",
    "socket.request.max.bytes",
];

/// Lists that can name more in Kafka: share and streams groups, and assignor classes.
const LONGER_IN_KAFKA: &[&str] = &[
    "group.consumer.assignors",
    "group.coordinator.rebalance.protocols",
];

/// What becomes of a value that this broker does not take.
pub(super) struct Fitted {
    /// The value to use instead; `None` leaves the setting as it is.
    pub(super) value: Option<String>,
    /// Why, as the end of a sentence.
    pub(super) reason: String,
}

/// Fits `text`, which `item` rejected. Returns `None` if Kafka would reject it too.
pub(super) fn fit_item(item: &Item, text: &str) -> Option<Fitted> {
    let number: i64 = text.trim().parse().ok()?;
    let (Kind::Count(min, max) | Kind::SizeBytes(min, max) | Kind::DurationMs(min, max)) = item.kind else {
        return None;
    };
    let value = match (item.name, number) {
        ("node.id" | "queued.max.request.bytes", -1) => None,
        ("connections.max.idle.ms", -1) => Some(max),
        // Not 0: with that, max.connections.per.ip shuts out every address that has no override.
        (name, 1..) if WIDER_IN_KAFKA.contains(&name) => Some(number.unsigned_abs().clamp(min, max)),
        _ => return None,
    };
    Some(Fitted {
        value: value.map(|value| value.to_string()),
        reason: format!("it takes a {}", item.kind.describe()),
    })
}

/// Fits `text`, which `key` rejected. Returns `None` if Kafka would reject it too.
pub(super) fn fit_key(key: &ConfigKey, text: &str) -> Option<Fitted> {
    match key.check {
        Check::Only(_, why) => Some(Fitted {
            value: None,
            reason: why.to_owned(),
        }),
        Check::SomeOf(words) if LONGER_IN_KAFKA.contains(&key.name) => {
            let given = text.split(',').map(str::trim);
            let kept = given
                .filter(|word| words.contains(word))
                .collect::<Vec<_>>()
                .join(",");
            Some(Fitted {
                value: key.check(&kept).is_ok().then_some(kept),
                reason: format!("this broker has only {}", words.join(" and ")),
            })
        }
        _ => None,
    }
}

/// Turns a size or a duration with a unit, such as `10GB` or `7d`, into the number that `key` takes. Returns any other
/// text as it is.
pub(super) fn without_unit(key: &ConfigKey, text: String) -> String {
    let number = value::number_without_unit(key.name, &text);
    number.map_or(text, |number| number.to_string())
}
