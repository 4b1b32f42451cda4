//! Counts the unread records of split partitions for the overview. Without a count they are estimated by the number of
//! slots, which is far off when keys are skewed.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use anabranch_core::elastic::Reading;
use anabranch_core::group::Topics;
use anabranch_core::ids::{Offset, TopicId};

use super::bands;
use super::state::Admin;
use crate::broker::Broker;

/// Groups that are counted, and counts for each.
const GROUPS_MAX: usize = 8;
const COUNTS_MAX: usize = 32;

/// The overview waits so long for a count, since it must respond while the disk is stalled. It is also the shortest pause.
const WAIT_MAX: Duration = Duration::from_millis(500);

/// An older count is not used.
const VALID_FOR: Duration = Duration::from_secs(10);

/// The unread records of a partition when its log ended at `end`.
#[derive(Clone, Copy)]
pub(super) struct Count {
    pub(super) unread: u64,
    pub(super) end: Offset,
    pub(super) is_exact: bool,
}

pub(super) type GroupCounts = BTreeMap<(TopicId, i32), Count>;

#[derive(Default)]
pub(super) struct UnreadCounts {
    /// When the next count may start. It is locked during one.
    next: Arc<tokio::sync::Mutex<Option<Instant>>>,
    groups: Mutex<BTreeMap<String, (Instant, GroupCounts)>>,
}

impl UnreadCounts {
    pub(super) fn of(&self, group: &str) -> GroupCounts {
        let mut groups = self.groups.lock().unwrap_or_else(PoisonError::into_inner);
        groups.retain(|_, (at, _)| at.elapsed() < VALID_FOR);
        groups
            .get(group)
            .map(|(_, counts)| counts.clone())
            .unwrap_or_default()
    }
}

/// Counts again, but for at most a fifth of the time: the planner's counts wait meanwhile.
pub(super) async fn refresh(admin: &Admin, broker: &Arc<Broker>) {
    let (groups, began) = (admin.monitor().split_groups(GROUPS_MAX), Instant::now());
    let next = Arc::clone(&admin.unread().next).try_lock_owned().ok();
    let Some(mut next) = next.filter(|next| !groups.is_empty() && next.is_none_or(|next| next <= began))
    else {
        return;
    };
    let (admin, broker) = (admin.clone(), Arc::clone(broker));
    let counting = tokio::task::spawn_blocking(move || {
        let counts = groups.into_iter().filter_map(|group| {
            let counts = count(&broker, &group)?;
            Some((group, (Instant::now(), counts)))
        });
        let counts = counts.collect();
        *admin
            .unread()
            .groups
            .lock()
            .unwrap_or_else(PoisonError::into_inner) = counts;
        *next = Some(began + WAIT_MAX.max(began.elapsed() * 5));
    });
    // A late count serves the next overview.
    let _ = tokio::time::timeout(WAIT_MAX, counting).await;
}

fn count(broker: &Broker, group: &str) -> Option<GroupCounts> {
    let mut tasks = broker.count_tasks_of(group);
    tasks.truncate(COUNTS_MAX);
    let (snapshot, _) = broker.look_at(group, &broker.count(&tasks).ok()?)?;
    let mut counts = GroupCounts::new();
    for (topic, view) in &snapshot.topics {
        for (partition, view) in view
            .partitions
            .iter()
            .filter(|(_, view)| matches!(view.reading, Reading::Divided(_)))
        {
            let count = Count {
                unread: view.remaining(),
                end: broker.with(|core| core.node().partitions().log_end(*topic, *partition)),
                is_exact: bands::of(&view.reading, 1).is_some_and(|bands| bands.exact),
            };
            counts.insert((*topic, *partition), count);
        }
    }
    Some(counts)
}
