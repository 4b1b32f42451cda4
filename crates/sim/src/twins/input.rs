//! The records of an application. They are drawn once, before either twin runs.

use std::collections::{BTreeMap, BTreeSet};

use super::application::{Application, Arrivals, Keys, Stream};
use super::time::{Micros, micros};
use crate::rng::Rng;

/// One key in so many is costly, if any is.
pub(super) const COSTLY_KEY_IN: u32 = 50;

/// The keys beside a hot one.
const COLD_KEYS: u64 = 2_000;

/// A record. Its id is its index in the input, which is in the order of arrival.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Record {
    /// When the producer sends it.
    pub(super) arrival: Micros,
    pub(super) partition: i32,
    pub(super) key: u32,
    /// How long a member of normal speed works on it.
    pub(super) cost: Micros,
    /// The id of the record before it with the same key and partition.
    pub(super) previous: Option<u32>,
}

/// Draws a number from 0 to just under 1.
pub(super) fn fraction(rng: &mut Rng) -> f64 {
    (rng.bits() >> 11) as f64 / (1_u64 << 53) as f64
}

fn exponential(rng: &mut Rng) -> f64 {
    -(1.0 - fraction(rng)).ln()
}

/// Draws the times at which the producer sends the records of a stream.
fn send_times(stream: &Stream, interval_s: f64, rng: &mut Rng) -> Vec<f64> {
    let (for_s, first_rate, last_rate) = match stream.arrivals {
        Arrivals::Burst(records) => return vec![stream.from_s; records],
        Arrivals::Flow {
            for_s,
            first_rate,
            last_rate,
        } => (for_s, first_rate, last_rate),
    };
    // Draws at the highest rate, and keeps the fraction that the rate of the moment asks for.
    let peak = first_rate.max(last_rate);
    let mut times = Vec::new();
    let mut passed_s = exponential(rng) / peak;
    while passed_s < for_s {
        if fraction(rng) * peak <= first_rate + (last_rate - first_rate) * passed_s / for_s {
            let sent_s = ((stream.from_s + passed_s) / interval_s).ceil() * interval_s;
            times.push(sent_s.min(stream.end_s()));
        }
        passed_s += exponential(rng) / peak;
    }
    times
}

fn draw_key(keys: Keys, nth: u32, rng: &mut Rng) -> u32 {
    match keys {
        Keys::Uniform(count) => rng.below(count.into()) as u32,
        Keys::Zipf(count) => f64::from(count).powf(fraction(rng)) as u32,
        Keys::Hot(part) if fraction(rng) < part => 0,
        Keys::Hot(_) => 1 + rng.below(COLD_KEYS) as u32,
        Keys::Runs(length) => nth / length,
        Keys::One(key) | Keys::Tenant(key) => key,
    }
}

/// Draws all records of an application.
pub(super) fn records(application: &Application) -> Vec<Record> {
    let mut rng = Rng::new(application.seed.rotate_left(32));
    let mut records = Vec::new();
    for stream in &application.streams {
        let times = send_times(stream, application.send_interval_s, &mut rng);
        for (nth, sent_s) in (0..).zip(times) {
            let key = draw_key(stream.keys, nth, &mut rng);
            let mut cost_s = stream.record_s;
            if application.cost.varies {
                cost_s *= exponential(&mut rng);
            }
            if key.is_multiple_of(COSTLY_KEY_IN) {
                cost_s *= application.cost.costly_keys.unwrap_or(1.0);
            }
            records.push(Record {
                arrival: micros(sent_s),
                partition: match stream.keys {
                    Keys::Tenant(_) => nth as i32 % stream.partitions,
                    _ => Rng::new(key.into()).below(stream.partitions as u64) as i32,
                },
                key,
                cost: micros(cost_s),
                previous: None,
            });
        }
    }
    records.sort_by_key(|record| record.arrival);
    if let Some(factor) = application.cost.first_record {
        let mut partitions = BTreeSet::new();
        for record in records
            .iter_mut()
            .filter(|record| partitions.insert(record.partition))
        {
            record.cost = (record.cost as f64 * factor) as Micros;
        }
    }
    let mut latest = BTreeMap::new();
    for (id, record) in (0..).zip(&mut records) {
        record.previous = latest.insert((record.partition, record.key), id);
    }
    records
}

/// Returns how many records have arrived by a time in seconds.
pub(super) fn arrived_by(records: &[Record], at_s: f64) -> usize {
    records.partition_point(|record| record.arrival <= micros(at_s))
}
