//! A drill's requests to the broker, and the problems that their responses show.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::sleep;
use std::time::{Duration, Instant};

use anabranch_server::admin::model::{DrillRequest, DrillStatus, Form, Group, Order, Verdict};

use super::Args;
use super::progress::name;
use super::report::{Finding, FindingKind};
use crate::client::AdminApi;
use crate::failure::{Exit, Failure, Outcome};
use crate::names::{name_of, with_names};
use crate::output::{self, Format, plural};

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The interval while nothing is awaited. The broker counts the records of every slice for each look.
const WATCH_INTERVAL: Duration = Duration::from_secs(2);

/// A longer wait is announced.
const SILENT_WAIT: Duration = Duration::from_secs(12);

/// How long a drill that has stopped early waits for the return to log offsets.
const CLOSE_TIME: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Phase {
    /// The broker has not accepted the drill.
    New,
    /// The group may move to the node of its topics, where the drill must begin again.
    Splitting,
    Running,
    /// A node gives the group back to Kafka, where its members get new ids.
    Releasing,
}

pub(super) struct Session<'a> {
    pub(super) api: &'a AdminApi,
    pub(super) args: &'a Args,
    pub(super) phase: Phase,
    /// The latest view of the group, with only the partitions that are in `read`.
    pub(super) group: Group,
    pub(super) status: DrillStatus,
    /// The id of the member whose slices run behind.
    pub(super) laggard: String,
    /// The partitions that have had an owner. A group may also have offsets in topics that it no longer
    /// reads.
    read: BTreeSet<String>,
    id: u64,
    format: Format,
    interrupted: Arc<AtomicBool>,
    /// The latest finding of each kind about each member.
    findings: BTreeMap<(FindingKind, String), String>,
}

/// Waits for a group that starts beside the drill.
fn await_group(api: &AdminApi, args: &Args, format: Format) -> Outcome<Group> {
    let began = Instant::now();
    let mut note = Some(format!(
        "waiting for the members of group \"{}\" to connect",
        args.group
    ));
    loop {
        match api.group(&args.group) {
            Err(unknown) if unknown.exit == Exit::NotFound && began.elapsed() < args.wait => {}
            found => return found,
        }
        if let Some(note) = note.take() {
            output::note(&note, format);
        }
        sleep(POLL_INTERVAL);
    }
}

impl<'a> Session<'a> {
    pub(super) fn open(api: &'a AdminApi, args: &'a Args, format: Format) -> Outcome<Self> {
        Ok(Self {
            api,
            args,
            phase: Phase::New,
            group: await_group(api, args, format)?,
            status: DrillStatus::default(),
            laggard: String::new(),
            read: BTreeSet::new(),
            id: getrandom::u64()
                .map_err(|error| Failure::failed(format!("cannot draw a random id: {error}")))?,
            format,
            interrupted: crate::interrupt::flag()?,
            findings: BTreeMap::new(),
        })
    }

    /// Sends an action, and notes the failed commits in the response.
    pub(super) fn send(&mut self, action: &str) -> Outcome {
        let mut request = DrillRequest {
            id: self.id,
            action: action.to_owned(),
            ..DrillRequest::default()
        };
        match action {
            "begin" => {
                request.order.clone_from(&self.args.order);
                request.connector.clone_from(&self.args.connector);
            }
            "hold" | "hand-over" => request.member = Some(self.laggard.clone()),
            _ => {}
        }
        let status = self.api.drill(&self.args.group, &request)?;
        for member in &status.members {
            if let Some(error) = &member.commit_error {
                let text = format!(
                    "had {}, the last because {error}",
                    plural(member.failed_commits, "failed commit")
                );
                self.find(FindingKind::FailedCommits, &member.member, &text);
            }
        }
        self.status = status;
        Ok(())
    }

    /// Has a partition split or merged. Returns the broker's reason if nothing was decided.
    pub(super) fn order(&self, verb: &str, order: &Order) -> Option<String> {
        let decisions = match self.api.order(&self.args.group, verb, order) {
            Ok(response) => response.decisions,
            Err(failure) => return Some(failure.message),
        };
        match decisions.first() {
            Some(first) if first.outcome == Verdict::Decided => None,
            Some(refusal) => Some(with_names(&self.group, &refusal.text)),
            None => Some("no other member can take its keys".to_owned()),
        }
    }

    /// Notes a problem of a member. `text` follows its name.
    pub(super) fn find(&mut self, kind: FindingKind, member: &str, text: &str) {
        let text = format!("member {} {text}", name_of(&self.group, member));
        self.findings.insert((kind, member.to_owned()), text);
    }

    /// Notes a problem of the group.
    pub(super) fn find_in_group(&mut self, kind: FindingKind, text: &str) {
        self.findings
            .insert((kind, String::new()), with_names(&self.group, text));
    }

    pub(super) fn is_unsplit(&self) -> bool {
        self.group.partitions.iter().all(|one| one.form == Form::Plain)
    }

    /// Renews the lease and reads the group. Fails if the drill cannot continue.
    pub(super) fn refresh(&mut self) -> Outcome {
        if self.interrupted.load(Ordering::Relaxed) {
            return Err(Failure::failed("it was interrupted"));
        }
        match self.phase {
            Phase::New => {}
            Phase::Splitting => self.send("begin")?,
            // A group without splits may move to another node.
            Phase::Releasing if self.is_unsplit() => drop(self.send("watch")),
            Phase::Running | Phase::Releasing => self.send("watch")?,
        }
        let group = match self.api.group(&self.args.group) {
            Err(unknown) if unknown.exit == Exit::NotFound && self.phase == Phase::Releasing => Group {
                members: Vec::new(),
                partitions: Vec::new(),
                ..self.group.clone()
            },
            group => group?,
        };
        let mut gone = Vec::new();
        if matches!(self.phase, Phase::Splitting | Phase::Running) {
            gone.extend(self.group.members.iter().map(|one| one.member.clone()));
            gone.retain(|id| group.members.iter().all(|one| one.member != *id));
        }
        for id in &gone {
            self.find(
                FindingKind::MemberGone,
                id,
                "has left the group, or was removed from it",
            );
        }
        self.group = group;
        let owned = self.group.partitions.iter().filter(|one| !one.shares.is_empty());
        self.read.extend(owned.map(name));
        self.group.partitions.retain(|one| self.read.contains(&name(one)));
        if let Some(mark) = &self.group.elastic.never_split {
            let id = output::argument(&self.args.group);
            let text = format!("{mark}; `anabranch group resume {id}` clears the mark");
            self.find_in_group(FindingKind::Marked, &text);
            return Err(Failure::failed(
                "the broker has marked the group as one that is not split",
            ));
        }
        if gone.is_empty() {
            return Ok(());
        }
        Err(Failure::failed("a member is gone"))
    }

    /// Watches the group for some time.
    pub(super) fn watch(&mut self, time: Duration) -> Outcome {
        let began = Instant::now();
        while let Some(left) = time.checked_sub(began.elapsed()) {
            sleep(left.min(WATCH_INTERVAL));
            self.refresh()?;
        }
        Ok(())
    }

    /// Watches the group until `lacking` returns nothing, which otherwise completes "waiting for ...". When
    /// `--wait` is over, it is called once more, with `true`.
    pub(super) fn wait(&mut self, mut lacking: impl FnMut(&mut Self, bool) -> Option<String>) -> Outcome {
        let began = Instant::now();
        let mut is_announced = false;
        loop {
            self.refresh()?;
            let is_last = began.elapsed() >= self.args.wait;
            let Some(what) = lacking(self, is_last) else {
                return Ok(());
            };
            if is_last {
                return Err(Failure::failed(format!(
                    "waited {} s for {what}",
                    self.args.wait.as_secs_f64()
                )));
            }
            if began.elapsed() >= SILENT_WAIT && !std::mem::replace(&mut is_announced, true) {
                output::note(&format!("waiting for {what}"), self.format);
            }
            sleep(POLL_INTERVAL);
        }
    }

    /// Ends the drill. Returns whether it is known to have left no partition split.
    pub(super) fn close(&mut self) -> bool {
        if self.phase == Phase::New {
            return true;
        }
        // If this fails, the lease ends the drill.
        if self.send("end").is_ok() && !self.is_unsplit() {
            output::note("returning the group to log offsets", self.format);
        }
        let began = Instant::now();
        loop {
            sleep(POLL_INTERVAL);
            match self.api.split_partitions(&self.args.group) {
                Ok(split) if split.is_empty() => return true,
                Ok(_) if began.elapsed() < CLOSE_TIME.min(self.args.wait) => {}
                _ => return false,
            }
        }
    }

    pub(super) fn into_findings(self) -> Vec<Finding> {
        Vec::from_iter(
            self.findings
                .into_iter()
                .map(|((kind, _), text)| Finding { kind, text }),
        )
    }
}
