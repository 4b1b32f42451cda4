//! A job that stops at an end offset which it has noted does not stop early.
//!
//! Not judged, since the broker cannot keep such a job from seeing slice offsets: a lookup while the partition is split or
//! about to be, and a job that has not been a member of the running broker all the time since its lookup.

use std::collections::BTreeMap;

use super::exemptions::Exemption;
use super::work::Worker;
use super::{Oracles, Violation, log_offset, watch};
use crate::message::Tp;
use crate::sights::Sight;

/// The sentence.
pub const SENTENCE: &str = "a job stops at its end offset only when the group was delivered all below it";

/// The lookups of jobs, by client and partition.
#[derive(Debug, Default)]
pub struct Jobs {
    lookups: BTreeMap<(usize, Tp), Lookup>,
}

#[derive(Debug)]
struct Lookup {
    group: String,
    member: String,
    /// The broker has responded while the partition was unsplit.
    is_judged: bool,
    /// The job has asked before and got no response. The broker may take it for a lag monitor.
    is_repeated: bool,
}

impl Jobs {
    /// Notes that a job asks for the end of a partition.
    pub fn asks(&mut self, worker: &Worker<'_>, tp: Tp) {
        let lookup = Lookup {
            group: worker.group.to_owned(),
            member: worker.member.to_owned(),
            is_judged: false,
            is_repeated: self.lookups.contains_key(&(worker.client, tp)),
        };
        self.lookups.insert((worker.client, tp), lookup);
    }

    /// Notes that the broker has responded. `can_protect` gets the group id and the member id.
    pub fn listed(&mut self, client: usize, tp: Tp, can_protect: impl FnOnce(&str, &str) -> bool) {
        if let Some(lookup) = self.lookups.get_mut(&(client, tp)) {
            lookup.is_judged = !lookup.is_repeated && can_protect(&lookup.group, &lookup.member);
        }
    }

    /// Forgets the lookups of a client that is no member any more, or all at a restart of the broker.
    pub fn forget(&mut self, client: Option<usize>) {
        self.lookups
            .retain(|(of, _), _| client.is_some_and(|client| client != *of));
    }
}

impl Oracles {
    /// Checks a job that takes a partition for finished, at the offset `end` that it had noted.
    pub fn reached_end(&mut self, worker: &Worker<'_>, tp: Tp, end: i64) {
        let lookup = self.jobs.lookups.remove(&(worker.client, tp));
        if !lookup.is_some_and(|lookup| lookup.is_judged)
            || !self.replay.is_member(worker.group, worker.member)
        {
            return self.exemptions.note(Exemption::UnprotectedJob);
        }
        self.sights.push(Sight::JobReachedEnd);
        let key = (worker.group.to_owned(), tp);
        let start = watch::start_of(self.replay.node(), &self.log_start, tp);
        if let Some(gap) = self.delivery.gap(&key, start, log_offset(end)) {
            let client = worker.client;
            let detail =
                format!("{key:?}: client {client} stops at {end}, and no member was given offset {gap}");
            self.judge(Err(Violation::new(SENTENCE, detail).about(&key)));
        }
    }
}
