//! The warning that retention is about to delete records that a group has not processed.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::diagnosis::duration;
use crate::admin::messages::read_off_worker;
use crate::admin::model::Health;
use crate::admin::routes::Rejection;
use crate::admin::visibility::Visibility;
use crate::broker::backend::KafkaOffsets;
use crate::broker::progress::{Basis, GroupProgress};
use crate::broker::retention::{RetentionLimits, Uncommitted};
use crate::broker::{Broker, unread};

/// A group is warned from this fraction of the retention on, as by the alert `AnabranchGroupNearRetention`.
const USED_MIN: f64 = 0.8;

/// So many partitions are looked at: those in which the group is nearest to the log start.
const PARTITIONS_MAX: usize = 64;

/// After so long no further batch is read from the disk or from Kafka.
const READ_TIME: Duration = Duration::from_secs(1);

/// A partition with lag and with a limit.
struct Lagging {
    name: String,
    unread: Uncommitted,
    limits: RetentionLimits,
}

impl Lagging {
    fn fraction_read(&self) -> f64 {
        let Uncommitted { start, from, end, .. } = self.unread;
        from.abs_diff(start) as f64 / end.abs_diff(start).max(1) as f64
    }

    /// Returns the fraction that is used of each limit, with a clause that says so.
    fn measure(&self, broker: &Broker, wall_ms: i64, may_wait: bool) -> Vec<(f64, String)> {
        let Self { name, unread, limits } = self;
        let mut found = Vec::new();
        let header = unread::oldest(broker, unread.log, unread.from, unread.end, may_wait).header();
        if let Some(header) = header.filter(|header| (0..=wall_ms).contains(&header.max_timestamp)) {
            let age_ms = wall_ms.abs_diff(header.max_timestamp);
            found.extend(limits.time_used(age_ms as f64 / 1e3).map(|used| {
                let age = duration(age_ms);
                let percent = used * 100.0;
                (used, format!("Its oldest unprocessed record in {name} is {age} old, which is {percent:.0} % of the topic's retention.ms"))
            }));
        }
        found.extend(limits.bytes_used(broker, *unread).map(|used| {
            let percent = used * 100.0;
            (
                used,
                format!("Its lag in {name} is about {percent:.0} % of the topic's retention.bytes"),
            )
        }));
        found
    }
}

/// Adds the warning if a group has used most of the retention in some partition.
pub(super) async fn describe(
    health: &mut Health,
    broker: &Arc<Broker>,
    visible: &Visibility,
    in_kafka: &KafkaOffsets,
) -> Result<(), Rejection> {
    let mut lagging = broker.with(|core| {
        let now = core.group_clock.now(broker.clock.now());
        let node = core.node();
        let reading = GroupProgress::new(node, &health.group, now);
        let all = reading.all(in_kafka).filter(|one| one.basis == Basis::Commit);
        Vec::from_iter(all.filter_map(|one| {
            let log = one
                .log
                .filter(|_| one.lag() > 0 && visible.topic(&one.topic.name))?;
            let limits = RetentionLimits::of(broker, node, log);
            (limits != RetentionLimits::default()).then(|| Lagging {
                name: format!("{}-{}", one.topic.name, one.partition),
                unread: Uncommitted {
                    log,
                    start: one.start,
                    from: one.first_unread(),
                    end: one.end,
                },
                limits,
            })
        }))
    });
    if lagging.is_empty() || health.unread == 0 {
        return Ok(());
    }
    lagging.sort_by(|a, b| a.fraction_read().total_cmp(&b.fraction_read()));
    lagging.truncate(PARTITIONS_MAX);
    let nearest = read_off_worker(Arc::clone(broker), move |broker| {
        let began = Instant::now();
        let wall_ms = broker.clock.now().wall_ms;
        let measured = lagging
            .iter()
            .flat_map(|one| one.measure(broker, wall_ms, began.elapsed() < READ_TIME));
        Ok(measured.max_by(|a, b| a.0.total_cmp(&b.0)))
    });
    if let Some((_, clause)) = nearest.await?.filter(|(used, _)| *used >= USED_MIN) {
        let warning = format!("{clause}; raise that setting, or records may be deleted unread.");
        health.summary = format!("{} {warning}", health.summary);
        health.retention_warning = Some(warning);
    }
    Ok(())
}
