//! The full draws: the basic ones, busy groups and long incidents, with a price for rebalances and uneven costs.

use super::{Draw, Load, POLL_MAX_S};
use crate::rng::Rng;
use crate::twins::application::{
    Application, Arrivals, CacheCost, Commit, Incident, Keys, OffsetReset, Retention, Scaling, Slowdown,
};
use crate::twins::input;
use crate::twins::settings::{STANDING, Setting};

/// The bounds of a long incident's ideal time in seconds, before scaling and changes of cost.
const LONG_MIN_S: f64 = 600.0;
const LONG_MAX_S: f64 = 4.0 * 3_600.0;

/// The slowest member alone would do a long incident's work in so many seconds at most. That bounds the off twin.
const ALONE_MAX_S: f64 = 32.0 * 3_600.0;

/// Larger groups take most of the time to simulate, so only the basic draws have them.
const MEMBERS_MAX: usize = 64;
const PARTITIONS_MAX: i32 = 64;

/// The highest mean cost of a record in a long incident, in seconds.
const SLOW_RECORD_MAX_S: f64 = 2.0;

/// The most that a callback takes, or a member needs to fill its cache, in seconds.
const PRICE_MAX_S: f64 = 15.0;

/// A busy group's stream lasts so many seconds longer than one member needs to catch up.
const BUSY_EXTRA_S: f64 = 240.0;

/// So many seeds in a hundred have a backlog in one partition beside others that keep up.
const ONE_BACKLOG_PERCENT: u64 = 10;

/// So many seeds in a hundred have each of the incidents of `changes`.
const CHANGE_PERCENT: u64 = 3;

/// So many in a hundred groups with fixed members have one that hangs.
const HANG_PERCENT: u64 = 5;

/// Draws the application of a seed.
pub(in crate::twins) fn application(seed: u64) -> Application {
    let mut draw = Draw::new(seed);
    draw.members = draw.members.min(MEMBERS_MAX);
    draw.partitions = draw.partitions.min(PARTITIONS_MAX);
    let mut has_retention = false;
    let mut is_busy = false;
    // With dice of its own, so that the other seeds keep the applications that lists of failures name.
    let mut kind = Rng::new(seed.rotate_left(16));
    let has_one_backlog = kind.percent(ONE_BACKLOG_PERCENT);
    let change = Rng::new(seed.rotate_left(8)).below(100) / CHANGE_PERCENT;
    match draw.rng.below(100) {
        _ if change == 0 => draw.swinging_costs(),
        _ if change == 1 => draw.recovery(),
        _ if has_one_backlog || (2..=4).contains(&change) => draw.one_backlog(),
        0..60 => {
            draw.short_incident();
            draw.late_start();
            draw.cost_change();
        }
        60..82 => {
            draw.busy_group();
            is_busy = true;
        }
        82..96 => {
            draw.long_backlog();
            has_retention = draw.rng.percent(60);
        }
        _ => draw.long_stream(),
    }
    let mut application = draw.finish(seed);
    application.is_busy = is_busy;
    application.has_second_topic = has_one_backlog && kind.percent(40);
    match change {
        2 => draw.outage(&mut application),
        3 => draw.long_calls(&mut application),
        4 => draw.outage_with_automatic_commits(&mut application),
        _ => {}
    }
    if has_retention {
        draw.retention(&mut application);
    }
    if draw.rng.percent(50) {
        draw.price(&mut application);
    }
    if draw.rng.percent(20) {
        application.cost.first_record = Some(draw.magnitude(2.0, 20.0));
    }
    if draw.may_stand && draw.rng.percent(20) {
        draw.standing(&mut application);
    }
    hang(&mut application, &mut Rng::new(seed.rotate_left(24)));
    contend(&mut application, &mut Rng::new(seed.rotate_left(44)));
    // A join or leave causes revocations, so the merge deadline counts from the last one.
    let lifetimes = (0..application.members).flat_map(|member| application.lifetimes(member));
    let changes_s = lifetimes.filter_map(|lifetime| lifetime.to_s.or(lifetime.from_s));
    application.calm_from_s = changes_s.fold(application.calm_from_s, f64::max);
    application
}

/// Lets half of the shared databases slow down under contention. Polls and waits would outgrow their bounds with a
/// high power or a large group.
fn contend(application: &mut Application, rng: &mut Rng) {
    if application.cost.connections.is_some() && application.members <= 8 && rng.percent(50) {
        application.cost.contention = Some(rng.between(11, 15) as f64 / 10.0);
    }
}

/// Lets a member of some groups hang, within two minutes of the start of the first incident.
fn hang(application: &mut Application, rng: &mut Rng) {
    let may_hang =
        application.scaling == Scaling::Fixed && application.members > 1 && application.outage.is_none();
    if may_hang
        && rng.percent(HANG_PERCENT)
        && let Some(incident) = application.incidents.first()
    {
        let at_s = incident.from_s + rng.between(0, 120) as f64;
        application.scaling = Scaling::Hang { at_s };
    }
}

impl Draw {
    /// Asks for a standing split. Half of the small groups without other scaling get a deploy, in which each new
    /// member starts before its predecessor closes, or after that.
    fn standing(&mut self, application: &mut Application) {
        application.settings.push(Setting::new(STANDING, "true"));
        if application.scaling == Scaling::Fixed && self.members <= 8 && self.rng.percent(50) {
            application.scaling = Scaling::Deploy {
                from_s: self.between(10.0, 60.0).round(),
                interval_s: self.between(10.0, 40.0).round(),
                down_s: self.pick(&[-6.0, 6.0]),
            };
        }
    }

    /// Lets all members start on the waiting records, in a quarter of the applications with one burst or backlog.
    fn late_start(&mut self) {
        if let [Incident { from_s, to_s }] = self.incidents[..]
            && from_s == to_s
            && self.scaling == Scaling::Fixed
            && self.rng.percent(25)
        {
            self.scaling = Scaling::Joins {
                early: 0,
                at_s: from_s,
            };
        }
    }

    /// Makes all work cheaper or dearer for a part of the first load, in a fifth of the applications.
    fn cost_change(&mut self) {
        if !self.slowdowns.is_empty() || !self.rng.percent(20) {
            return;
        }
        let load = &self.loads[0];
        let starts_s = load.from_s;
        let length_s = load.for_s.max(load.work_s / self.members as f64);
        let from_s = starts_s + self.between(0.1, 0.7) * length_s;
        let slowdown = Slowdown {
            member: None,
            from_s,
            to_s: from_s + self.between(0.2, 1.0) * length_s,
            factor: self.magnitude(0.25, 4.0),
        };
        self.slowdowns.push(slowdown);
    }

    /// Draws equal members that are 50 to 90 % busy, and one burst.
    fn busy_group(&mut self) {
        self.members = self.rng.between(2, 8) as usize;
        self.partitions = self.members as i32 * self.pick(&[1, 1, 2]);
        self.slowness = Some(vec![1.0]);
        self.keys = Some(Keys::Uniform(
            self.pick(&[60, 500, 5_000]) * self.partitions as u32,
        ));
        let busy = self.between(0.5, 0.9);
        let from_s = self.between(10.0, 40.0).round();
        let work_s = self.between(10.0, 40.0);
        self.burst(from_s, work_s);
        self.even_load((from_s + work_s / (1.0 - busy) + BUSY_EXTRA_S).round(), busy);
    }

    /// Draws the ordinary incident: each member has a light stream, and one partition gets a backlog.
    pub(super) fn one_backlog(&mut self) {
        self.members = self.rng.between(2, 8) as usize;
        self.partitions = self.members as i32 * self.pick(&[1, 1, 2]) + self.pick(&[0, 1]);
        let from_s = self.between(10.0, 40.0).round();
        let ideal_s = self.magnitude(60.0, 600.0);
        self.loads.push(Load {
            from_s,
            for_s: 0.0,
            work_s: ideal_s * self.members as f64,
            is_ramp: false,
            partitions: 1,
        });
        self.incidents.push(Incident { from_s, to_s: from_s });
        let busy = self.magnitude(0.01, 0.3);
        self.even_load((from_s + 1.5 * ideal_s).round(), busy);
    }

    /// Draws the group of a long incident. Returns the incident's length, and the work that the group can do in it.
    fn long_group(&mut self) -> (f64, f64) {
        self.members = self.rng.between(2, 8) as usize;
        self.partitions = self.pick(&[1, 1, 1, 2, 3, 4]);
        self.record_max_s = SLOW_RECORD_MAX_S;
        let mut slowness = vec![1.0; self.members];
        match self.rng.below(3) {
            0 => slowness.fill_with(|| self.magnitude(0.5, 2.0)),
            1 => slowness[self.members - 1] = self.magnitude(2.0, 10.0),
            _ => {}
        }
        let speed: f64 = slowness.iter().map(|factor| factor.recip()).sum();
        let slowest = slowness.iter().copied().fold(0.0, f64::max);
        let longest_s = LONG_MAX_S.min(ALONE_MAX_S / (speed * slowest));
        self.slowness = Some(slowness);
        let length_s = self.magnitude(LONG_MIN_S, longest_s).round();
        if self.rng.percent(30) {
            self.scaling = Scaling::Deploy {
                from_s: (self.between(0.1, 0.5) * length_s).round(),
                interval_s: self.between(20.0, 60.0).round(),
                down_s: self.between(2.0, 20.0).round(),
            };
        }
        (length_s, length_s * speed)
    }

    fn long_backlog(&mut self) {
        let (length_s, work_s) = self.long_group();
        self.burst(0.0, work_s);
        self.background(length_s);
        if self.scaling == Scaling::Fixed && self.rng.percent(40) {
            self.scaling = Scaling::Doubling {
                interval_s: self.between(15.0, 120.0).round(),
                halved_at_s: (self.between(0.7, 1.0) * length_s).round(),
            };
        }
        self.late_start();
        self.cost_change();
    }

    fn long_stream(&mut self) {
        let (for_s, possible_s) = self.long_group();
        let load = Load {
            from_s: 0.0,
            for_s,
            work_s: self.between(0.5, 0.9) * possible_s,
            is_ramp: false,
            partitions: self.hot_partitions(),
        };
        self.loads.push(load);
        self.incidents.push(Incident {
            from_s: 0.0,
            to_s: for_s,
        });
        if self.scaling == Scaling::Fixed && self.rng.percent(50) {
            self.scaling = Scaling::Autoscaler {
                members_max: 2 * self.members,
            };
        }
        self.cost_change();
    }

    /// Lets retention follow a backlog at 50 to 95 % of the speed that normal members have without a split.
    fn retention(&mut self, application: &mut Application) {
        let backlog = application.streams[0];
        let Arrivals::Burst(records) = backlog.arrivals else {
            return;
        };
        let most = (backlog.partitions as usize).div_ceil(self.members);
        let unsplit_s = self.loads[0].work_s * most as f64 / f64::from(backlog.partitions);
        let for_s = unsplit_s / self.between(0.5, 0.95);
        let from_s = self.between(60.0, 300.0).round();
        application.retention = Some(Retention {
            from_s,
            to_s: from_s + for_s,
            check_interval_s: self.pick(&[30.0, 300.0]),
            records_per_s: records as f64 / for_s,
        });
        application.offset_reset = self.pick(&[OffsetReset::Earliest, OffsetReset::Latest]);
    }

    /// Gives each rebalance a price: in one of the callbacks, or for a cache.
    fn price(&mut self, application: &mut Application) {
        let price_s = self.magnitude(1.0, PRICE_MAX_S);
        application.has_free_start = true;
        match self.rng.below(3) {
            0 => application.cost.assignment_s = price_s,
            1 => application.cost.revocation_s = price_s,
            _ => {
                let records = input::records(application);
                let firsts = records.iter().filter(|record| record.previous.is_none());
                let keys = (firsts.count() as f64 / self.members as f64).max(1.0);
                let call_records = match application.commit {
                    Commit::Batch { records, .. } => records,
                    _ => application.poll_records_max,
                };
                let miss_s = (price_s / keys).min(POLL_MAX_S / call_records as f64);
                application.cost.cache = Some(CacheCost { miss_s, keys });
            }
        }
    }
}
