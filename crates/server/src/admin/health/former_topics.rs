//! Names the topics that a group has left. Their lag counts for nothing else, so a mistake would go unnoticed.

use std::collections::BTreeSet;

use anabranch_core::ids::Now;
use anabranch_core::node::Node;

use super::diagnosis::plural;
use crate::admin::model::Health;
use crate::admin::visibility::Visibility;
use crate::broker::backend::KafkaOffsets;
use crate::broker::progress::{Basis, GroupProgress};

pub(super) fn describe(
    health: &mut Health,
    node: &Node,
    now: Now,
    visible: &Visibility,
    in_kafka: &KafkaOffsets,
) {
    let mut names = BTreeSet::new();
    let mut lag = 0_u64;
    for progress in GroupProgress::new(node, &health.group, now).all(in_kafka) {
        if progress.basis == Basis::FormerCommit && progress.lag() > 0 && visible.topic(&progress.topic.name)
        {
            names.insert(progress.topic.name.clone());
            lag = lag.saturating_add(progress.lag());
        }
    }
    let Some(first) = names.first() else { return };
    let others = match names.len() as u64 - 1 {
        0 => String::new(),
        more => format!(" and {}", plural(more, "other topic")),
    };
    health.summary = format!(
        "{} It no longer subscribes to {first}{others}, so its lag of {} there is not counted.",
        health.summary,
        plural(lag, "record")
    );
}
