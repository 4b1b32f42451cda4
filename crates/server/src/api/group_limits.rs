//! The DescribeConfigs by which the CLI asks for a group's [`LimitOrigins`].

use anabranch_core::group::Brakes;
use anabranch_core::ids::Lsn;
use anabranch_wire::msg::describe_configs::DescribeConfigsResourceResult;

use crate::broker::Broker;
use crate::discovery::{LIMITS_KEY, LimitOrigins};

/// Returns the one entry of the response for a group, which need not exist, and the entry that it must wait for.
pub(super) fn describe(
    broker: &Broker,
    group: &str,
    with_keys: bool,
) -> (DescribeConfigsResourceResult, Lsn) {
    let (own, after) = broker.update(|update| update.node().group_configs(group).cloned());
    let mut origins = LimitOrigins::of(&own.unwrap_or_default());
    if !with_keys {
        origins.hides_keys = origins.listed.remove(Brakes::KEYS).is_some();
        origins.holding.remove(Brakes::KEYS);
    }
    let entry = DescribeConfigsResourceResult {
        name: LIMITS_KEY.to_owned(),
        value: serde_json::to_string(&origins).ok(),
        read_only: true,
        ..Default::default()
    };
    (entry, after)
}
