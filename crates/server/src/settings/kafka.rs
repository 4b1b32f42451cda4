//! The broker-wide Kafka settings that this broker has; they are defined in core.

use anabranch_core::config::{ConfigKey, Effect, Scope};

/// What the environment variables of Kafka's container image begin with.
pub const KAFKA_ENV_PREFIX: &str = "KAFKA_";

/// Broker-wide Kafka settings that this broker has, in name order.
pub(super) fn keys() -> impl Iterator<Item = &'static ConfigKey> {
    Scope::Broker
        .keys()
        .iter()
        .filter(|key| super::find(key.name).is_none())
}

/// Names and defaults of the broker-wide Kafka settings that have an effect, in name order.
pub fn broker_keys() -> impl Iterator<Item = (&'static str, Option<&'static str>)> {
    keys()
        .filter(|key| key.effect == Effect::Full)
        .map(|key| (key.name, key.default))
}

/// Returns the settings of groups that no broker-wide setting of the same name has, in name order.
pub(super) fn group_keys() -> impl Iterator<Item = &'static ConfigKey> {
    Scope::Group.keys().iter().filter(|own| key(own.name).is_none())
}

/// The broker-wide Kafka setting of that name.
pub(super) fn key(name: &str) -> Option<&'static ConfigKey> {
    keys().find(|key| key.name == name)
}
