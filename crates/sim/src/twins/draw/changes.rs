//! Incidents in which the members' speeds change while the broker is helping.

use super::Draw;
use crate::twins::application::{Application, Commit, Incident, Library, Scaling, Slowdown};
use crate::twins::outage::{Outage, Reaction};

impl Draw {
    /// Returns when the first load begins, and the seconds that all members together need for it.
    fn first_load(&self) -> (f64, f64) {
        let load = &self.loads[0];
        (load.from_s, load.work_s / self.members as f64)
    }

    /// Draws one backlog beside quiet partitions. During the split, work is dear and cheap by turns.
    pub(super) fn swinging_costs(&mut self) {
        self.one_backlog();
        let (starts_s, length_s) = self.first_load();
        let factor = self.between(3.0, 8.0);
        // Without a split, the other members keep up at the higher cost too.
        self.loads[1].work_s *= 2.0 / factor;
        let mut from_s = starts_s + self.between(0.2, 0.5) * length_s;
        for _ in 0..2 {
            let to_s = from_s + self.between(0.2, 0.5) * length_s;
            self.slowdowns.push(Slowdown {
                member: None,
                from_s,
                to_s,
                factor,
            });
            from_s = to_s + self.between(0.1, 0.3) * length_s;
        }
    }

    /// Draws a slow database that puts several partitions behind, so that more members are started. Then it recovers.
    pub(super) fn recovery(&mut self) {
        let early = self.rng.between(2, 4) as usize;
        self.members = early;
        self.partitions = early as i32 * self.pick(&[1, 1, 2]);
        let busy = self.magnitude(0.01, 0.05);
        let from_s = self.between(10.0, 40.0).round();
        let to_s = from_s + self.between(40.0, 90.0).round();
        self.even_load(to_s + 60.0, busy);
        self.members += self.rng.between(1, 4) as usize;
        self.scaling = Scaling::Joins {
            early,
            at_s: from_s + 10.0,
        };
        let factor = self.between(4.0, 16.0) / busy;
        self.slowdowns.push(Slowdown {
            member: None,
            from_s,
            to_s,
            factor,
        });
        self.incidents.push(Incident { from_s, to_s });
    }

    /// Makes the members batch listeners, whose store is down for a time in the middle of their backlog.
    pub(super) fn outage(&mut self, application: &mut Application) {
        application.library = Library::Java4;
        application.commit = Commit::EachPoll;
        application.cost.poll_s = 0.0;
        application.poll_records_max = application.poll_records_max.max(10);
        application.outage = Some(self.downtime(Reaction::Pause { backoff_s: 3.0 }));
    }

    /// Lets librdkafka members take 5 to 40 s of work in a call, which their automatic commits cover in advance.
    pub(super) fn long_calls(&mut self, application: &mut Application) {
        let call_s = self.magnitude(5.0, 40.0);
        self.automatic_commits(application, call_s);
    }

    /// Gives librdkafka members with automatic commits and short calls an outage, in which they pause or block.
    pub(super) fn outage_with_automatic_commits(&mut self, application: &mut Application) {
        let call_s = self.pick(&[0.0, 1.0]);
        self.automatic_commits(application, call_s);
        let reaction = self.pick(&[Reaction::Pause { backoff_s: 3.0 }, Reaction::Block]);
        application.outage = Some(self.downtime(reaction));
    }

    /// Makes the group one of librdkafka members, whose full calls take so many seconds or have one record.
    fn automatic_commits(&mut self, application: &mut Application, call_s: f64) {
        self.may_stand = true;
        application.library = Library::Librdkafka;
        application.protocol = self.protocol(Library::Librdkafka);
        application.commit = Commit::Timer(self.pick(&[5.0, 5.0, 5.0, 1.0]));
        application.cost.poll_s = 0.0;
        application.poll_records_max = ((call_s / application.streams[0].record_s) as usize).max(1);
    }

    /// Draws an outage in the middle of the first load.
    fn downtime(&mut self, reaction: Reaction) -> Outage {
        let (starts_s, length_s) = self.first_load();
        let from_s = (starts_s + self.between(0.4, 0.7) * length_s).round();
        Outage {
            from_s,
            to_s: from_s + self.between(20.0, 120.0).round(),
            reaction,
        }
    }
}
