//! The limits that operators have set on groups.

use super::row::{Family, Value, rows};
use super::scrape::{Group, Scrape};

rows! {
    RATE: Gauge "anabranch_group_limit_records_per_second" ["consumergroup"] "The group's rate limit; absent without one";
    SLICES: Gauge "anabranch_group_limit_slices" ["consumergroup"] "The most members that may share a partition; absent unless the group has such a limit of its own";
}

pub(super) fn families(scrape: &Scrape) -> Vec<Family> {
    let series = |limit: fn(&Group) -> Option<u64>| {
        let groups = scrape.groups.iter();
        groups.filter_map(move |group| Some((vec![group.id.clone()], Value::Count(limit(group)?))))
    };
    vec![
        RATE.with(series(|group| {
            group.brakes.rate.map(|rate| rate.records_per_second)
        })),
        SLICES.with(series(|group| group.brakes.slices_max)),
    ]
}
