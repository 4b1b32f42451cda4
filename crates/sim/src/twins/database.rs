//! The database that the members of an application may share.

use super::application::Cost;
use super::time::{Micros, ORIGIN};

pub(super) enum Database {
    /// Calls do not affect each other.
    Unlimited,
    /// A call waits for a connection. Each has the time at which it is free.
    Queued(Vec<Micros>),
    /// No call waits, but all take longer while there are more than it bears, as with lock waits and retries.
    Contended {
        bears: usize,
        power: f64,
        /// The ends of the calls in progress.
        calls: Vec<Micros>,
    },
}

impl Database {
    pub(super) fn of(cost: &Cost) -> Self {
        match (cost.connections, cost.contention) {
            (None, _) => Self::Unlimited,
            (Some(connections), None) => Self::Queued(vec![ORIGIN; connections]),
            (Some(bears), Some(power)) => Self::Contended {
                bears,
                power,
                calls: Vec::new(),
            },
        }
    }

    /// Returns when a call ends that begins now, and would take this long alone.
    pub(super) fn call(&mut self, now: Micros, duration: Micros) -> Micros {
        match self {
            Self::Unlimited => now + duration,
            Self::Queued(connections) => connections.iter_mut().min().map_or(now + duration, |free| {
                *free = now.max(*free) + duration;
                *free
            }),
            Self::Contended { bears, power, calls } => {
                calls.retain(|end| *end > now);
                let crowd = ((calls.len() + 1) as f64 / *bears as f64).max(1.0);
                let end = now + (duration as f64 * crowd.powf(*power)) as Micros;
                calls.push(end);
                end
            }
        }
    }
}
