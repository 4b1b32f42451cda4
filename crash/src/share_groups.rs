//! Two share groups, one in key order, that read the partition of [`crate::shared`] while the broker dies.
//!
//! - No record comes again after its acceptance was confirmed, and every record is accepted in the end.
//! - In key order, a record comes only after the previous one of its key was accepted, and while no other member has the key.
//!
//! The members are [`ShareMember`]s, since the librdkafka that is linked has no share consumer. They work on through a restart.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use anabranch_peer::Acknowledgement::{Accept, Release};
use anabranch_peer::{Acknowledgement, Acquired, Connection, PeerError, ShareMember};
use anyhow::{Context, Result, anyhow, ensure};

use crate::rng::Rng;
use crate::shared::TOPIC;
use crate::shared::writer::Line;

const MEMBERS: u32 = 3;

/// How long the groups may go without accepting a record while some are left. It is longer than a lock.
const PATIENCE: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Fate {
    #[default]
    Open,
    /// A member has sent its acceptance.
    Accepted,
    Confirmed,
}

#[derive(Default)]
struct Key {
    /// The number after that of the last record whose acceptance was sent.
    next: u64,
    /// The number of the last delivered record.
    delivered: u64,
    is_held: bool,
}

/// What the members of one group have seen.
#[derive(Default)]
struct Ledger {
    is_ordered: bool,
    /// By offset.
    fates: Vec<Fate>,
    keys: BTreeMap<u64, Key>,
    failure: Option<String>,
}

impl Ledger {
    fn fate(&mut self, offset: i64) -> &mut Fate {
        self.fates
            .resize(self.fates.len().max(offset as usize + 1), Fate::Open);
        &mut self.fates[offset as usize]
    }

    fn delivered(&mut self, offset: i64, line: Line) -> Result<()> {
        ensure!(
            *self.fate(offset) != Fate::Confirmed,
            "offset {offset} comes again after its confirmed acceptance"
        );
        let key = self.keys.entry(line.key).or_default();
        if self.is_ordered {
            ensure!(
                !key.is_held,
                "{line:?} is delivered while a member works on its key"
            );
            ensure!(
                (key.delivered..=key.next).contains(&line.number),
                "{line:?} is delivered where number {} is due",
                key.next
            );
        }
        (key.delivered, key.is_held) = (line.number, true);
        Ok(())
    }

    fn sent(&mut self, offset: i64, line: Line, kind: Acknowledgement) {
        let key = self.keys.entry(line.key).or_default();
        (key.next, key.is_held) = (line.number + u64::from(kind == Accept), false);
        if kind == Accept {
            *self.fate(offset) = Fate::Accepted.max(*self.fate(offset));
        }
    }

    fn count(&self, at_least: Fate) -> u64 {
        self.fates.iter().filter(|fate| **fate >= at_least).count() as u64
    }
}

fn lock(ledger: &Mutex<Ledger>) -> MutexGuard<'_, Ledger> {
    ledger.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Both groups with their members.
#[derive(Default)]
pub(crate) struct Groups {
    ledgers: Vec<Arc<Mutex<Ledger>>>,
    members: Vec<thread::JoinHandle<()>>,
    stop: Arc<AtomicBool>,
}

impl Groups {
    pub(crate) fn start(address: &str, seed: u64) -> Result<Self> {
        let (mut groups, mut seeds) = (Self::default(), Rng::new(seed));
        for order in ["key", "none"] {
            let id = format!("crash-share-{order}");
            let settings = [
                ("share.auto.offset.reset", "earliest"),
                ("elastic.share.order", order),
            ];
            Connection::open(address, "crash")?.configure_group(&id, &settings)?;
            let ledger = Arc::new(Mutex::new(Ledger {
                is_ordered: order == "key",
                ..Ledger::default()
            }));
            for number in 0..MEMBERS {
                let (member, rng) = (
                    ShareMember::join(address, &id, TOPIC, number)?,
                    Rng::new(seeds.below(u64::MAX)),
                );
                let (ledger, stop) = (Arc::clone(&ledger), Arc::clone(&groups.stop));
                groups.members.push(thread::Builder::new().spawn(move || {
                    if let Err(error) = work(member, &ledger, &stop, rng) {
                        lock(&ledger)
                            .failure
                            .get_or_insert(format!("the share group with order {order}: {error:#}"));
                    }
                })?);
            }
            groups.ledgers.push(ledger);
        }
        Ok(groups)
    }

    /// Fails if a member has seen a rule broken.
    pub(crate) fn check(&self) -> Result<()> {
        self.ledgers
            .iter()
            .find_map(|ledger| lock(ledger).failure.clone())
            .map_or(Ok(()), |why| Err(anyhow!(why)))
    }

    /// Waits until each group has accepted all `written` records. Returns a line of counts.
    pub(crate) fn verify(&self, written: u64) -> Result<String> {
        let count = |fate| {
            self.ledgers
                .iter()
                .map(|ledger| lock(ledger).count(fate))
                .sum::<u64>()
        };
        let (due, mut accepted, mut since) = (written * self.ledgers.len() as u64, 0, Instant::now());
        while accepted < due {
            thread::sleep(Duration::from_millis(50));
            self.check()?;
            if count(Fate::Accepted) > accepted {
                (accepted, since) = (count(Fate::Accepted), Instant::now());
            }
            ensure!(
                since.elapsed() < PATIENCE,
                "the share groups never get {} of their {due} records",
                due - accepted
            );
        }
        Ok(format!(
            "{accepted} records accepted in share groups, {} confirmed",
            count(Fate::Confirmed)
        ))
    }

    pub(crate) fn stop(mut self) -> Result<()> {
        self.stop.store(true, Ordering::Relaxed);
        ensure!(
            self.members.drain(..).all(|member| member.join().is_ok()),
            "a member of a share group panicked"
        );
        self.check()
    }
}

fn work(mut member: ShareMember, ledger: &Mutex<Ledger>, stop: &AtomicBool, mut rng: Rng) -> Result<()> {
    let (mut acknowledged, mut was_cut) = (Vec::<(Acquired, Acknowledgement)>::new(), false);
    while !stop.load(Ordering::Relaxed) {
        let mut held = Vec::new();
        let polled = member.poll(&acknowledged, if was_cut { 0 } else { 100 }, |one, record| {
            held.push((one, record.value.and_then(Line::parse)));
        });
        if let Ok(is_confirmed) = polled {
            for (one, _) in acknowledged
                .drain(..)
                .filter(|(_, kind)| is_confirmed && *kind == Accept)
            {
                *lock(ledger).fate(one.offset) = Fate::Confirmed;
            }
        }
        // The locks of a lost response would outlast many of these brokers.
        match polled.and_then(|_| if was_cut { member.release_all() } else { Ok(()) }) {
            Ok(()) => was_cut = false,
            Err(PeerError::Lost { .. }) => was_cut = true,
            Err(error) => return Err(error.into()),
        }
        let held: Option<Vec<_>> = held.into_iter().map(|(one, line)| Some((one, line?))).collect();
        let held = held.context("a record that was never written is delivered")?;
        held.iter()
            .try_for_each(|(one, line)| lock(ledger).delivered(one.offset, *line))?;
        let is_slow = rng.below(200) == 0;
        thread::sleep(Duration::from_millis(if was_cut {
            10
        } else {
            rng.below(if is_slow { 400 } else { 3 })
        }));
        for (one, line) in held {
            let kind = if one.delivery_count < 3 && rng.below(20) == 0 {
                Release
            } else {
                Accept
            };
            lock(ledger).sent(one.offset, line, kind);
            acknowledged.push((one, kind));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_held_key_a_gap_and_an_undone_acceptance_are_found() {
        let (mut ledger, line) = (
            Ledger {
                is_ordered: true,
                ..Ledger::default()
            },
            |number| Line { key: 7, number },
        );
        ledger.delivered(0, line(0)).unwrap();
        assert!(ledger.delivered(0, line(0)).is_err());
        ledger.sent(0, line(0), Release);
        assert!(ledger.delivered(1, line(1)).is_err());
        ledger.delivered(0, line(0)).unwrap();
        ledger.sent(0, line(0), Accept);
        *ledger.fate(0) = Fate::Confirmed;
        assert!(ledger.delivered(0, line(0)).is_err() && ledger.delivered(2, line(2)).is_err());
        ledger.delivered(1, line(1)).unwrap();
    }
}
