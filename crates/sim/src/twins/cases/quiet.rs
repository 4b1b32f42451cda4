//! The ordinary incident: one partition has a backlog, and the other members keep up with their own.

use super::{burst, group, java, steady};
use crate::twins::application::{Application, Protocol, Scaling};
use crate::twins::history::{History, percentile};
use crate::twins::input::Record;
use crate::twins::settings::{STANDING, Setting};
use crate::twins::time::seconds;

pub(super) const VARIANTS: u64 = 7;

const MEMBERS: usize = 4;
const BACKLOG_AT_S: f64 = 30.0;

/// Four members have a partition with two records a second each, and one gets 400 s of work. The seed picks the
/// client, and whether the backlog is in a topic of its own, the split is a standing one, or a member is replaced.
pub(super) fn application(seed: u64) -> Application {
    let streams = vec![steady(4, 160.0, 8.0, 0.05), burst(BACKLOG_AT_S, 8_000, 0.05)];
    let mut application = group(seed, MEMBERS, 4, streams);
    application.merge_delay_s = Some(15.0);
    match seed % VARIANTS {
        1 => {}
        2 => application.protocol = Protocol::Consumer("uniform"),
        3 => {
            application.protocol = Protocol::Eager("roundrobin");
            application.has_second_topic = true;
        }
        4 => application.settings.push(Setting::new(STANDING, "true")),
        5 => application = java(application),
        6 => {
            application = java(application);
            application.protocol = Protocol::Consumer("uniform");
        }
        // A member that has had only a slice gets the partition of one that leaves.
        _ => {
            application.members += 2;
            application.protocol = Protocol::Cooperative;
            application.scaling = Scaling::Deploy {
                from_s: BACKLOG_AT_S + 20.0,
                interval_s: 30.0,
                down_s: 5.0,
            };
        }
    }
    application
}

/// Describes the waits of the partitions without a backlog, and how many members are busy while it is split.
pub(super) fn measure(records: &[Record], history: &History) -> String {
    let quiet = records.iter().enumerate().filter(|(_, it)| it.partition > 0);
    let mut waits = Vec::from_iter(quiet.map(|(id, it)| history.processing(id).began - it.arrival));
    waits.sort_unstable();
    let p99_s = percentile(&waits, 99).map_or(0.0, seconds);
    let watched_s = BACKLOG_AT_S + 20.0..BACKLOG_AT_S + 90.0;
    let processed = history.processed.iter().flatten();
    let watched = processed.filter(|it| watched_s.contains(&seconds(it.began)));
    let worked_s = seconds(watched.map(|it| it.ended - it.began).sum());
    let busy = worked_s / (watched_s.end - watched_s.start);
    format!("the quiet partitions' p99 wait is {p99_s:.1} s, and the backlog keeps {busy:.2} members busy")
}
