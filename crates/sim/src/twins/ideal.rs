//! The least time in which an application's members could drain an incident, if any member could take any key.

use super::application::{Application, Incident};
use super::history::History;
use super::input::{Record, arrived_by};
use super::time::{micros, seconds};

/// Speeds are taken as constant for so many seconds.
const STEP_S: f64 = 0.25;

/// Returns the ideal time from the start of an incident until it has drained, in seconds.
///
/// It is the latest of three bounds: all members work without a pause, so does the database, and the fastest member
/// takes the records of a key one after the other. The first two include the records that arrive before the incident
/// has drained, since those get their turn meanwhile. A sink's last batch also waits for its timer.
pub(super) fn ideal_s(application: &Application, records: &[Record], incident: Incident) -> f64 {
    ideal_without_keepers_s(application, records, incident, &History::new(0, 0))
}

/// Returns the ideal time without the keepers of a twin, and without the records that they have processed.
pub(super) fn ideal_without_keepers_s(
    application: &Application,
    records: &[Record],
    incident: Incident,
    twin: &History,
) -> f64 {
    let own_records = arrived_by(records, incident.to_s);
    let speeds = |at_s: f64| {
        let running = (0..application.members).filter(move |member| application.is_running(*member, at_s));
        let at = micros(at_s);
        let is_down = application.outage.is_some_and(|outage| outage.includes(at));
        let is_kept = move |member| at < twin.ended && twin.is_keeper(member, at);
        let helping = running.filter(move |member| !is_down && !is_kept(*member));
        helping.map(move |member| 1.0 / application.slowness_at(member, at_s))
    };
    let mut all = Capacity::new(|at_s| speeds(at_s).sum());
    let mut fastest = Capacity::new(|at_s| speeds(at_s).fold(0.0, f64::max));
    let overhead_s = application.overhead_s();
    let mut members_end_s = 0.0_f64;
    let mut database_end_s = 0.0_f64;
    let mut key_ends_s = Vec::<f64>::with_capacity(own_records);
    for (id, record) in records.iter().enumerate() {
        let arrival_s = seconds(record.arrival);
        if id >= own_records && arrival_s >= members_end_s.max(database_end_s) {
            break;
        }
        let cost_s = seconds(record.cost);
        if !twin.kept.contains(&(id as u32)) {
            members_end_s = all.finish(members_end_s.max(arrival_s), cost_s + overhead_s);
        }
        if let Some(connections) = application.cost.connections {
            database_end_s = fastest.finish(database_end_s.max(arrival_s), cost_s / connections as f64);
        }
        if id < own_records {
            let key_free_s = record.previous.map_or(0.0, |id| key_ends_s[id as usize]);
            key_ends_s.push(fastest.finish(key_free_s.max(arrival_s), cost_s + overhead_s));
        }
    }
    let end_s = key_ends_s
        .into_iter()
        .fold(members_end_s.max(database_end_s), f64::max);
    (end_s + application.linger_s()).max(incident.to_s) - incident.from_s
}

/// The seconds of work that get done in a second, over time.
struct Capacity<F> {
    at: F,
    /// By step, as far as it was needed.
    known: Vec<f64>,
}

impl<F: Fn(f64) -> f64> Capacity<F> {
    fn new(at: F) -> Self {
        Self {
            at,
            known: Vec::new(),
        }
    }

    /// Returns when work that begins at `now_s` ends.
    fn finish(&mut self, mut now_s: f64, mut work_s: f64) -> f64 {
        loop {
            let step = (now_s / STEP_S) as usize;
            while self.known.len() <= step {
                self.known.push((self.at)(self.known.len() as f64 * STEP_S));
            }
            let step_end_s = (step + 1) as f64 * STEP_S;
            let possible_s = (step_end_s - now_s) * self.known[step];
            if work_s <= possible_s && possible_s > 0.0 {
                return now_s + work_s / self.known[step];
            }
            work_s -= possible_s;
            now_s = step_end_s;
        }
    }
}
