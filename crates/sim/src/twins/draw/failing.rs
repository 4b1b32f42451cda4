//! The draws of `--failing`: small groups with a steady stream, in which keys fail.

use super::Draw;
use crate::twins::application::{Application, Arrivals, Commit, Incident, Keys, Library, Scaling, Stream};
use crate::twins::cases::{burst, group, steady};
use crate::twins::failing::{Backoff, Failures, GiveUp, Rewind, Spell, TENANT_HEADER};
use crate::twins::settings::Setting;
use crate::twins::topics::TOPIC_NAME;

/// Failing keys are numbered from here on, so no other stream has them.
const FIRST_KEY: u32 = 1_000_000;

/// The stream goes on for so many seconds after the last recovery.
const AFTERMATH_S: f64 = 20.0;

/// What fails in a seed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::twins) enum Trouble {
    OneKey,
    /// One value of the ordering key, in all partitions.
    Tenant,
    /// Two or three keys begin at once or after each other, and recover together.
    SeveralKeys,
    /// One key fails until the stream ends, and another in its partition recovers.
    BesideLastingKey,
    /// Single records fail until the application gives them up.
    GivingUp,
    Outage,
    /// One key keeps failing when an outage of all has ended.
    KeyAfterOutage,
    TwoBusyMembers,
    /// One key fails for a few seconds.
    Blip,
    /// One key fails while its partition has a backlog.
    InBacklog,
    /// One key fails during a rolling deploy.
    InDeploy,
}

impl Trouble {
    pub(in crate::twins) const ALL: [Self; 11] = [
        Self::OneKey,
        Self::Tenant,
        Self::SeveralKeys,
        Self::BesideLastingKey,
        Self::GivingUp,
        Self::Outage,
        Self::KeyAfterOutage,
        Self::TwoBusyMembers,
        Self::Blip,
        Self::InBacklog,
        Self::InDeploy,
    ];

    /// Returns the trouble of a seed. Consecutive seeds have each in turn.
    pub(in crate::twins) fn of(seed: u64) -> Self {
        Self::ALL[(seed % Self::ALL.len() as u64) as usize]
    }
}

/// Draws the application of a seed for `--failing`.
pub(in crate::twins) fn application(seed: u64) -> Application {
    let trouble = Trouble::of(seed);
    let mut draw = Draw::new(seed);
    let busy = draw.group_for(trouble);
    let spells = draw.spells(trouble);
    let last_s = spells.iter().map(|spell| spell.to_s).fold(0.0, f64::max);
    let first_s = spells[0].from_s;
    let end_s = if last_s.is_finite() {
        last_s
    } else {
        first_s + 150.0
    } + AFTERMATH_S;
    // Each retry fetches the whole backlog again, so few records in few batches keep a run short.
    let rate = draw.between(2.0, 5.0) + 2.0 * busy;
    let others = steady(draw.partitions, end_s, rate, busy / rate);
    let mut streams = vec![others];
    for spell in &spells {
        streams.extend(spell.key.map(|key| draw.stream_of(key, *spell, trouble, others)));
    }
    if trouble == Trouble::InBacklog {
        let records = 40.0 * draw.members as f64 / others.record_s;
        let from_s = first_s - draw.pick(&[0.0, 15.0]);
        streams.push(burst(from_s, records.min(1_500.0) as usize, others.record_s));
    }
    let failures = draw.failures(trouble, spells);
    let library = draw.pick(&[
        Library::Java3,
        Library::Java4,
        Library::Java4,
        Library::Librdkafka,
        Library::Librdkafka,
    ]);
    let takes_one = library == Library::Librdkafka && failures.rewind != Rewind::Batch;
    let ordering_key = Setting::new(
        "elastic.order.by",
        &format!("{TOPIC_NAME}=header:{TENANT_HEADER}"),
    );
    Application {
        library,
        protocol: draw.protocol(library),
        commit: draw.pick(&[
            Commit::EachPoll,
            Commit::EachPoll,
            Commit::Timer(5.0),
            Commit::Timer(5.0),
            Commit::Timer(1.0),
        ]),
        poll_records_max: if takes_one {
            1
        } else {
            draw.pick(&[500, 500, 100, 10])
        },
        merge_delay_s: draw.rng.percent(80).then_some(super::SHORT_MERGE_DELAY_S),
        settings: Vec::from_iter(failures.has_ordering_key.then_some(ordering_key)),
        scaling: match trouble {
            Trouble::InDeploy => Scaling::Deploy {
                from_s: first_s + draw.between(5.0, 40.0).round(),
                interval_s: draw.pick(&[10.0, 40.0]),
                down_s: 5.0,
            },
            _ => Scaling::Fixed,
        },
        // Keys that take turns drain later than on Kafka. The oracle for their recovery judges them.
        incidents: match failures.spells[..] {
            [Spell { from_s, to_s, .. }] if to_s.is_finite() => vec![Incident { from_s, to_s }],
            _ => Vec::new(),
        },
        send_interval_s: draw.pick(&[0.5, 1.0, 1.0]),
        failures: Some(failures),
        ..group(seed, draw.members, draw.partitions, streams)
    }
}

impl Draw {
    /// Draws the members and partitions. Returns how many members the other keys keep busy.
    fn group_for(&mut self, trouble: Trouble) -> f64 {
        if trouble == Trouble::TwoBusyMembers {
            self.members = 2;
            self.partitions = self.pick(&[2, 4]);
            return 2.0 * self.between(0.6, 0.85);
        }
        self.members = self.pick(&[2, 3, 3, 4, 4, 6]);
        self.partitions = match trouble {
            Trouble::Tenant => self.pick(&[2, 4, 4, 6]),
            _ => self.pick(&[1, 1, 2, 3, 4, 6]),
        };
        self.between(0.05, 0.3) * (self.members - 1).min(self.partitions as usize) as f64
    }

    fn spells(&mut self, trouble: Trouble) -> Vec<Spell> {
        let from_s = self.between(15.0, 40.0).round();
        let for_s = self.between(70.0, 150.0).round();
        let spell = |nth: Option<u32>, after_s: f64, until_s: f64| Spell {
            key: nth.map(|nth| FIRST_KEY + nth),
            from_s: from_s + after_s,
            to_s: from_s + until_s,
        };
        let first = self.rng.below(1_000) as u32;
        match trouble {
            Trouble::OneKey
            | Trouble::Tenant
            | Trouble::TwoBusyMembers
            | Trouble::InBacklog
            | Trouble::InDeploy => {
                vec![spell(Some(first), 0.0, for_s)]
            }
            Trouble::Blip => vec![spell(Some(first), 0.0, self.between(1.0, 4.0).round())],
            Trouble::SeveralKeys => {
                let last = self.pick(&[1, 2]);
                let gap_s = self.pick(&[0.0, 35.0, 35.0, 60.0]);
                let until_s = f64::from(last) * gap_s + for_s;
                let spells = (0..=last).map(|nth| spell(Some(first + nth), f64::from(nth) * gap_s, until_s));
                spells.collect()
            }
            Trouble::BesideLastingKey => {
                // Either may begin first. The lasting key outlasts the time in which the other must be read again.
                let [lasting_s, passing_s] = self.pick(&[[0.0, 40.0], [40.0, 0.0]]);
                let recovers_s = 40.0 + for_s;
                let lasts_s = recovers_s + recovers_s.max(120.0) + 60.0;
                let mut spells = vec![
                    spell(Some(first), lasting_s, lasts_s),
                    spell(Some(first + 1), passing_s, recovers_s),
                ];
                spells.sort_by(|a, b| a.from_s.total_cmp(&b.from_s));
                spells
            }
            Trouble::GivingUp => {
                let keys = 0..self.pick(&[1, 1, 2]);
                let spells = keys.map(|nth| spell(Some(first + nth), f64::from(nth) * 30.0, f64::INFINITY));
                spells.collect()
            }
            Trouble::Outage => vec![spell(None, 0.0, for_s)],
            Trouble::KeyAfterOutage => vec![spell(None, 0.0, 40.0), spell(Some(first), 0.0, 100.0 + for_s)],
        }
    }

    /// Draws the records of a failing key. They cost as much as those of `others`.
    fn stream_of(&mut self, key: u32, spell: Spell, trouble: Trouble, others: Stream) -> Stream {
        let rate = match trouble {
            Trouble::Tenant => self.between(1.0, 2.0),
            _ => self.magnitude(0.2, 0.6),
        };
        let from_s = if trouble == Trouble::GivingUp || self.rng.percent(50) {
            spell.from_s
        } else {
            0.0
        };
        let has_one_partition = matches!(trouble, Trouble::BesideLastingKey | Trouble::InBacklog)
            || (trouble != Trouble::Tenant && self.rng.percent(60));
        Stream {
            from_s,
            arrivals: match trouble {
                Trouble::GivingUp => Arrivals::Burst(self.pick(&[1, 1, 2])),
                _ => Arrivals::steady(others.end_s() - from_s, rate),
            },
            keys: match trouble {
                Trouble::Tenant => Keys::Tenant(key),
                _ => Keys::One(key),
            },
            partitions: if has_one_partition { 1 } else { self.partitions },
            ..others
        }
    }

    fn failures(&mut self, trouble: Trouble, spells: Vec<Spell>) -> Failures {
        let [first_s, longest_s] = self.pick(&[
            [0.1, 0.1],
            [0.5, 0.5],
            [0.5, 0.5],
            [1.0, 1.0],
            [0.5, 0.5],
            [1.0, 1.0],
            [1.0, 1.0],
            [0.1, 1.0],
            [3.0, 3.0],
            [0.5, 10.0],
        ]);
        let patience_s = self.pick(&[20.0, 40.0, 40.0, 100.0, 200.0]);
        Failures {
            spells,
            rewind: self.pick(&[
                Rewind::Record,
                Rewind::Record,
                Rewind::Partition,
                Rewind::Batch,
                Rewind::Batch,
            ]),
            backoff: Backoff { first_s, longest_s },
            seeks_first: self.rng.percent(30),
            give_up: match trouble {
                Trouble::GivingUp if self.rng.percent(50) => GiveUp::AfterSeconds(patience_s),
                Trouble::GivingUp => GiveUp::AfterAttempts((patience_s / longest_s.max(0.5)) as u32),
                _ => GiveUp::Never,
            },
            has_ordering_key: trouble == Trouble::Tenant,
        }
    }
}
