//! The steps of a drill. Each checks that it has happened, and that the members work and commit after it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use anabranch_server::admin::model::{Form, Order, Partition, Share};

use super::progress::{AwaitedCommits, name};
use super::report::FindingKind;
use super::session::{Phase, Session};
use crate::failure::{Exit, Failure, Outcome};
use crate::names::{name_of, with_names};
use crate::output::plural;

/// One member is held back for so many times `--step-time`, and all members for half as long.
const HOLD_FACTOR: u32 = 8;

/// A member gets its held records so long before the heartbeat at which it learns of the handover.
const HEAD_START: Duration = Duration::from_millis(400);

/// No more time is spent on the orders of one round, so that the lease is renewed.
const ORDERS_TIME: Duration = Duration::from_secs(2);

/// A member has so long from its assignment to fetch its offsets.
const JOIN_TIME: Duration = Duration::from_secs(5);

pub(super) struct Step {
    pub(super) name: &'static str,
    pub(super) run: fn(&mut Session<'_>) -> Outcome<Exercise>,
}

/// What a step has done.
pub(super) struct Exercise {
    pub(super) text: String,
    /// The numbers of the checklist's items that it has put to the test.
    pub(super) items: &'static [usize],
}

pub(super) const STEPS: [Step; 7] = [
    Step {
        name: "split",
        run: split,
    },
    Step {
        name: "run behind",
        run: run_behind,
    },
    Step {
        name: "hand over",
        run: hand_over,
    },
    Step {
        name: "deliver again",
        run: deliver_again,
    },
    Step {
        name: "burst",
        run: burst,
    },
    Step {
        name: "merge",
        run: merge,
    },
    Step {
        name: "return",
        run: return_to_log_offsets,
    },
];

fn holders(partition: &Partition) -> usize {
    BTreeSet::from_iter(partition.shares.iter().map(|slice| &slice.member)).len()
}

fn is_unused(partition: &Partition) -> bool {
    partition.committed < 0 && partition.log_start >= partition.log_end
}

fn split(session: &mut Session<'_>) -> Outcome<Exercise> {
    session.wait(|session, _| {
        let group = &session.group;
        if group.members.len() < 2 {
            return Some(format!("two members; the group has {}", group.members.len()));
        }
        if group.state != "Stable" {
            return Some("the end of the group's rebalance".to_owned());
        }
        if group.partitions.iter().all(is_unused) {
            return Some("records in the group's topics".to_owned());
        }
        let uncommitted = group
            .partitions
            .iter()
            .find(|one| one.committed < 0 && !is_unused(one))?;
        Some(format!("the group's first commit in {}", name(uncommitted)))
    })?;
    session.send("begin")?;
    session.phase = Phase::Splitting;
    session.check_members()?;
    session.order_all("split", |one| !is_unused(one) && holders(one) < 2)?;
    session.phase = Phase::Running;
    session.work()?;
    session.wait(|session, _| {
        let has_shared = session.status.members.iter().any(|one| one.has_shared);
        (!has_shared).then(|| "two members to get records of one partition; send more keys".to_owned())
    })?;
    let (split, unsplit): (Vec<_>, Vec<_>) =
        session.group.partitions.iter().partition(|one| holders(one) > 1);
    let members = BTreeSet::from_iter(
        split
            .iter()
            .flat_map(|one| &one.shares)
            .map(|slice| &slice.member),
    );
    let mut text = format!(
        "split {} among {} members",
        plural(split.len() as u64, "partition"),
        members.len()
    );
    if let Some(first) = unsplit.first() {
        text += &format!(
            ", and left out {} without records, such as {}",
            unsplit.len(),
            name(first)
        );
    }
    Ok(Exercise {
        text,
        items: &[4, 5, 6, 7, 8],
    })
}

fn run_behind(session: &mut Session<'_>) -> Outcome<Exercise> {
    let busiest = session
        .status
        .members
        .iter()
        .max_by_key(|one| (one.has_shared, one.delivered));
    session.laggard = busiest.map(|one| one.member.clone()).unwrap_or_default();
    session.send("hold")?;
    let before = session.delivered();
    session.watch(session.args.step_time * HOLD_FACTOR)?;
    session.wait(|session, _| {
        let is_behind = session.held_records() > 0 && session.delivered() > before;
        (!is_behind).then(|| "new records for several members; keep a producer running".to_owned())
    })?;
    let text = format!(
        "held {} back from one member, while the others got {}",
        plural(session.held_records(), "record"),
        session.delivered().saturating_sub(before)
    );
    Ok(Exercise { text, items: &[1, 4] })
}

fn hand_over(session: &mut Session<'_>) -> Outcome<Exercise> {
    let slots = |session: &Session<'_>| session.sum_of_laggard(|slice| slice.slots.into());
    let before = slots(session);
    session.await_head_start()?;
    let held = session.held_records();
    session.send("resume")?;
    // Some clients get no more records once they have to revoke.
    std::thread::sleep(HEAD_START / 4);
    session.send("hand-over")?;
    session.wait(|session, is_last| {
        session.moving(is_last).or_else(|| {
            (slots(session) >= before).then(|| match session.send("hand-over") {
                Ok(()) => format!(
                    "keys to leave member {}",
                    name_of(&session.group, &session.laggard)
                ),
                Err(failure) => format!("the handover: {failure}"),
            })
        })
    })?;
    session.work()?;
    let text = format!(
        "sent that member its {}, and at once moved keys from it to the others",
        plural(held, "record")
    );
    Ok(Exercise {
        text,
        items: &[2, 4, 5, 10],
    })
}

fn deliver_again(session: &mut Session<'_>) -> Outcome<Exercise> {
    if session.args.fail_commits {
        session.send("fail-commits")?;
        session.await_records()?;
    }
    session.send("reassign")?;
    session.wait(Session::moving)?;
    session.work()?;
    let count = session.status.redelivered;
    let mut text = format!(
        "gave each slice a new id; {} came again",
        plural(count, "uncommitted record")
    );
    if session.args.fail_commits {
        if count == 0 {
            return Err(Failure::failed(
                "no record came again; send more records, or raise --step-time",
            ));
        }
        text += &format!(
            ", after {}",
            plural(session.status.rejected_commits, "rejected commit")
        );
    } else {
        text += ", but members that commit at a revocation need --fail-commits to process any twice";
    }
    Ok(Exercise {
        text,
        items: if count > 0 { &[2, 3, 8] } else { &[2, 8] },
    })
}

fn burst(session: &mut Session<'_>) -> Outcome<Exercise> {
    session.send("hold-all")?;
    session.watch(session.args.step_time * HOLD_FACTOR / 2)?;
    session.wait(|session, _| {
        session
            .undelivered()
            .is_empty()
            .then(|| "new records; keep a producer running".to_owned())
    })?;
    let held = session.undelivered();
    let text = format!(
        "held {} back from {}, and released them together",
        plural(held.values().sum(), "record"),
        plural(held.len() as u64, "member")
    );
    // With very few keys, the handover may have left them all with one member.
    let items: &[usize] = if held.len() > 1 { &[12] } else { &[] };
    session.send("resume")?;
    session.work()?;
    Ok(Exercise { text, items })
}

fn merge(session: &mut Session<'_>) -> Outcome<Exercise> {
    session.order_all("merge", |one| holders(one) > 1)?;
    session.work()?;
    Ok(Exercise {
        text: "merged the slices of each partition at one member".to_owned(),
        items: &[2, 5, 10],
    })
}

fn return_to_log_offsets(session: &mut Session<'_>) -> Outcome<Exercise> {
    let members = session.group.members.len();
    let mut text = "offsets fell from slice offsets to log offsets".to_owned();
    match session.api.custody(&session.args.group) {
        // With an obstacle the node keeps the group while it has members.
        Ok(custody) if custody.obstacle.is_none() => session.phase = Phase::Releasing,
        Err(failure) if failure.exit != Exit::NotFound => return Err(failure),
        _ => {}
    }
    session.send("return")?;
    session.wait(|session, is_last| {
        session.moving(is_last).or_else(|| {
            let split = session
                .group
                .partitions
                .iter()
                .find(|one| one.form == Form::Divided)?;
            Some(format!("{} to return to log offsets", name(split)))
        })
    })?;
    if session.phase == Phase::Releasing {
        session.wait(|session, _| match session.api.custody(&session.args.group) {
            Ok(custody) if custody.state == "passed" => {
                text += ", and Kafka coordinates the group";
                None
            }
            Ok(custody) if custody.state == "held" && custody.obstacle.is_some() => None,
            _ => Some("the members to join the group in Kafka".to_owned()),
        })?;
        session.await_members(members)?;
    }
    session.work()?;
    session.await_members(members)?;
    Ok(Exercise { text, items: &[3, 4] })
}

impl Session<'_> {
    /// Fails if a member may not hold slices. One that has just joined needs a moment to fetch its offsets.
    fn check_members(&mut self) -> Outcome {
        let began = Instant::now();
        loop {
            self.watch(HEAD_START)?;
            let mut members = self.group.members.iter();
            let Some((id, reason)) = members.find_map(|one| Some((&one.member, one.ineligible.as_ref()?)))
            else {
                return Ok(());
            };
            if self.args.connector.is_none() && reason.contains("--connector") {
                return Err(Failure::usage("the group belongs to a Kafka Connect sink")
                    .hint("name its connector.class with --connector CLASS"));
            }
            if began.elapsed() >= JOIN_TIME {
                return Err(Failure::failed(with_names(
                    &self.group,
                    &format!("member {id} gets no slice: {reason}"),
                )));
            }
        }
    }

    fn delivered(&self) -> u64 {
        self.status.members.iter().map(|one| one.delivered).sum()
    }

    fn sum_of_laggard(&self, value: fn(&Share) -> u64) -> u64 {
        let split = self
            .group
            .partitions
            .iter()
            .filter(|one| one.form == Form::Divided);
        let slices = split.flat_map(|one| &one.shares);
        slices
            .filter(|slice| slice.member == self.laggard)
            .map(value)
            .sum()
    }

    /// Returns the records of slices that wait in the broker, for each member that has any.
    fn undelivered(&self) -> BTreeMap<&str, u64> {
        let split = self
            .group
            .partitions
            .iter()
            .filter(|one| one.form == Form::Divided);
        let mut members = BTreeMap::new();
        for slice in split
            .flat_map(|one| &one.shares)
            .filter(|slice| slice.remaining > slice.handed_out)
        {
            *members.entry(slice.member.as_str()).or_default() += slice.remaining - slice.handed_out;
        }
        members
    }

    fn held_records(&self) -> u64 {
        self.undelivered()
            .get(self.laggard.as_str())
            .copied()
            .unwrap_or(0)
    }

    /// Waits until shortly before the laggard's next heartbeat, so that it has to revoke in the middle of its
    /// records.
    fn await_head_start(&mut self) -> Outcome {
        for _ in 0..2 {
            self.send("watch")?;
            let laggard = self.status.members.iter().find(|one| one.member == self.laggard);
            let next = Duration::from_millis(laggard.and_then(|one| one.next_heartbeat_ms).unwrap_or(0));
            match next.checked_sub(HEAD_START) {
                Some(time) => return self.watch(time),
                None => self.watch(next + HEAD_START / 4)?,
            }
        }
        Ok(())
    }

    /// Returns what a move in flight waits for. With `is_last`, that is a finding.
    fn moving(&mut self, is_last: bool) -> Option<String> {
        let moving = self.status.members.iter().filter(|one| one.is_moving);
        let names = Vec::from_iter(moving.map(|one| name_of(&self.group, &one.member))).join(", ");
        if names.is_empty() {
            let mut partitions = self.group.partitions.iter();
            let unowned = partitions.find(|one| !one.loose.is_empty() || !one.transits.is_empty())?;
            return Some(format!("all keys of {} to have an owner", name(unowned)));
        }
        if is_last {
            self.find_in_group(FindingKind::Stall, &format!("a rebalance of {names} did not end"));
        }
        Some(format!("a rebalance of {names}"))
    }

    /// Has partitions split or merged, until none `needs` it and all moves have ended.
    fn order_all(&mut self, verb: &str, needs: fn(&Partition) -> bool) -> Outcome {
        self.wait(|session, is_last| {
            if let Some(moving) = session.moving(is_last) {
                return Some(moving);
            }
            let began = Instant::now();
            let due = session.group.partitions.iter().filter(|one| needs(one));
            let mut lacking = None;
            for partition in due.take_while(|_| began.elapsed() < ORDERS_TIME) {
                let order = Order {
                    topic: partition.topic.clone(),
                    partition: partition.partition,
                    ..Order::default()
                };
                let why = session.order(verb, &order).map(|why| format!(": {why}"));
                lacking.get_or_insert(format!(
                    "the {verb} of {}{}",
                    name(partition),
                    why.unwrap_or_default()
                ));
            }
            lacking
        })
    }

    /// Waits until the group has so many members again, and each partition an owner.
    fn await_members(&mut self, count: usize) -> Outcome {
        self.wait(|session, is_last| {
            let present = session.group.members.len();
            if present < count && is_last {
                let text = format!("only {present} of {count} members are left after the return");
                session.find_in_group(FindingKind::MemberGone, &text);
            }
            let is_assigned = session.group.partitions.iter().all(|one| !one.shares.is_empty());
            (present < count || !is_assigned)
                .then(|| format!("{count} members with all partitions; there are {present}"))
        })
    }

    /// Waits for `--step-time`, and until new records have arrived.
    fn await_records(&mut self) -> Outcome {
        let ends = |session: &Self| {
            session
                .group
                .partitions
                .iter()
                .map(|one| one.log_end)
                .sum::<i64>()
        };
        let before = ends(self);
        self.watch(self.args.step_time)?;
        self.wait(|session, _| {
            (ends(session) <= before).then(|| "new records; keep a producer running".to_owned())
        })
    }

    /// Lets the members work on new records, and waits until all have committed.
    fn work(&mut self) -> Outcome {
        self.await_records()?;
        let mut awaited = AwaitedCommits::new(&self.group.partitions);
        self.wait(|session, is_last| {
            let missing = awaited.missing(&session.group.partitions);
            for (holding, backlog) in missing.iter().rev().filter(|_| is_last) {
                let text = format!(
                    "has stopped committing: it stands at offset {} of {}, before {}",
                    backlog.position,
                    holding.partition,
                    plural(backlog.records, "record")
                );
                session.find(FindingKind::Stall, &holding.member, &text);
            }
            let (first, _) = missing.first()?;
            Some(format!(
                "member {} to commit in {}",
                name_of(&session.group, &first.member),
                first.partition
            ))
        })
    }
}
