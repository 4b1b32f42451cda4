//! `anabranch group apply`: makes the settings of groups match a file, and `group export`, which prints such a file.
//!
//! ```text
//! file -> plan (with what the broker has) -> the checks of `group enable` -> the broker validates -> it stores -> report
//! ```
//!
//! Nothing is stored until every group has passed every step before. The settings and limits of a group are one change.

pub(super) mod export;
mod file;
mod part_limits;
mod plan;
mod report;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use anabranch_client::printable;
use anabranch_core::config::Values;
use anabranch_core::elastic::SignKind;
use anabranch_core::group::Brakes;
use anabranch_core::limits::ORDERING_KEYS_MAX;
use anabranch_ordering::{OrderBy, OrderingKey, SETTING as ORDER_BY};
use anabranch_server::discovery::LimitOrigins;
use serde::Serialize;

use self::file::{Entry, FORCE, VOUCH, quoted};
use self::plan::{CONNECTOR, Change, ORDER, Plan, Present};
use super::enable::{Checked, Checker, Wanted};
use crate::client::{Admin, AdminUrl, Alteration, ApiError, ConfigChange, Connection, read_text};
use crate::failure::{Exit, Failure, Outcome};
use crate::output::{Format, plural};

const EXAMPLE: &str = "\
The file has a table for each group, with the settings of `anabranch group config`:

  [groups.billing]
  \"elastic.order\" = \"key\"                    # enables the group
  \"elastic.slices.max\" = 8
  \"elastic.brakes.keys\" = \"acme=10\"          # records a second; topics have elastic.brakes.topics

  [groups.\"eu.prices\"]
  \"elastic.order\" = \"key\"
  \"elastic.order.by\" = \"key:/id\"
  \"elastic.accept\" = [\"compacted\"]

What a table leaves out returns to its default, but an operator's suspension, rate limit, deferral or release stays.
`anabranch group export` prints the present settings in this form.";

#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLE)]
pub(super) struct Args {
    /// A TOML file, or - for standard input.
    file: PathBuf,
    /// Also disable the enabled groups that the file lacks. That ends the file's limits on their keys. Their other settings stay, and their offsets do not fall.
    #[arg(long)]
    prune: bool,
    /// Only check the file, and print what would change.
    #[arg(long)]
    dry_run: bool,
    /// With --dry-run: exit with 1 if anything would change, as `git diff` does.
    #[arg(long, requires = "dry_run")]
    exit_code: bool,
}

/// A reason why nothing is changed.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Problem {
    /// Of the file, from 1; `None` for a group that the file lacks.
    line: Option<usize>,
    text: String,
}

/// A group that is listed or pruned, with its plan.
#[derive(Debug, Serialize)]
struct GroupPlan<'a> {
    group: &'a str,
    exists: bool,
    pruned: bool,
    #[serde(flatten)]
    plan: Plan,
    #[serde(skip)]
    entry: Option<&'a Entry>,
    #[serde(skip)]
    present: &'a Present,
}

impl GroupPlan<'_> {
    fn problem(&self, text: &str) -> Problem {
        Problem {
            line: self.entry.map(|entry| entry.line),
            text: format!("group \"{}\": {text}", self.group),
        }
    }

    /// Returns the group's part of a request, with the value that `pick` takes of each change.
    fn request(&self, pick: fn(&Change) -> &Option<String>) -> (String, Vec<ConfigChange>) {
        let of_settings = self.plan.changes.iter().filter(|change| !change.is_of_limits());
        let changes = of_settings.chain(&self.plan.limits).map(|change| ConfigChange {
            name: change.name.clone(),
            value: pick(change).clone(),
        });
        (self.group.to_owned(), changes.collect())
    }
}

impl Args {
    fn is_stdin(&self) -> bool {
        self.file.as_os_str() == "-"
    }

    fn file_name(&self) -> String {
        if self.is_stdin() {
            "standard input".to_owned()
        } else {
            self.file.display().to_string()
        }
    }

    fn read(&self) -> Outcome<Vec<Entry>> {
        let text = if self.is_stdin() {
            read_text(Ok(std::io::stdin()), &self.file_name())?
        } else {
            read_text(std::fs::File::open(&self.file), &self.file_name())?
        };
        file::parse(&text).map_err(|problems| {
            Failure::usage(self.rejection(problems))
                .hint("`anabranch group apply --help` shows the form of the file")
        })
    }

    /// Lists all problems, so that a second try can succeed.
    fn rejection(&self, mut problems: Vec<Problem>) -> String {
        problems.sort_by_key(|problem| problem.line);
        let mut text = format!(
            "{} has {}, so no group was changed:",
            self.file_name(),
            plural(problems.len() as u64, "problem")
        );
        for problem in problems {
            let place = problem
                .line
                .map_or("--prune".to_owned(), |line| format!("line {line}"));
            text += &format!("\n  {place}: {}", printable(&problem.text));
        }
        text
    }
}

pub(super) fn run(connection: &Connection, url: &AdminUrl, args: &Args, format: Format) -> Outcome {
    let entries = args.read()?;
    let admin = url.connect_broker(args.dry_run)?;
    let listed = BTreeMap::from_iter(entries.iter().map(|entry| (entry.group.as_str(), entry)));
    let mut names = BTreeSet::from_iter(entries.iter().map(|entry| entry.group.clone()));
    if args.prune {
        names.extend(all_groups(&admin)?);
    }
    let mut present = read_present(&admin, names)?;
    let with_keys = |group: &str| {
        listed
            .get(group)
            .is_some_and(|entry| entry.settings.contains_key(Brakes::KEYS))
    };
    part_limits::read_file_keys(&admin, &mut present, with_keys)?;
    let plans = present.iter().filter_map(|(group, present)| {
        let entry = listed.get(group.as_str()).copied();
        let plan = match entry {
            Some(entry) => present.listed(&entry.settings),
            None => present.is_enabled().then(|| present.pruned())?,
        };
        Some(GroupPlan {
            group,
            exists: present.status.exists,
            pruned: entry.is_none(),
            plan,
            entry,
            present,
        })
    });
    let mut plans = Vec::from_iter(plans);
    let mut problems = check_enabling(&admin, connection, url, &mut plans)?;
    let changed = Vec::from_iter(plans.iter().filter(|group| !group.plan.changes.is_empty()));
    if let Some(group) = changed.iter().find(|group| group.plan.limits.is_some())
        && admin.lacks_file_limits(group.group)?
    {
        return Err(older_broker());
    }
    // At a node, a request without a change still voids an earlier one that has timed out.
    let is_sent = |group: &&GroupPlan<'_>| !group.plan.changes.is_empty() || !(args.dry_run || group.pruned);
    let sent = Vec::from_iter(plans.iter().filter(is_sent));
    problems.extend(validate(&admin, &sent)?);
    for group in &changed {
        problems.extend(part_limits::check_neighbours(&admin, connection, url, group)?);
        if group
            .plan
            .change_of(Brakes::KEYS)
            .is_some_and(|change| change.to.is_some())
            && group.plan.order != "key"
            && group.plan.change_of(ORDER).is_some()
        {
            problems.push(group.problem(&format!("{} needs \"{ORDER}\" = \"key\"", Brakes::KEYS)));
        }
    }
    if problems.is_empty() {
        problems = check_ordering_keys(&admin, &plans);
    }
    if !problems.is_empty() {
        return Err(Failure::failed(args.rejection(problems)));
    }
    if !args.dry_run {
        store(&admin, &sent)?;
    }
    report::print(&plans, url, args.dry_run, format)?;
    if args.exit_code && !changed.is_empty() {
        let groups = plural(changed.len() as u64, "group");
        return Err(Failure::failed(format!(
            "{} would change {groups}",
            args.file_name()
        )));
    }
    Ok(())
}

/// Sends the changes of groups. Returns the result of each.
fn alter<'a>(
    admin: &Admin,
    groups: &[&'a GroupPlan<'a>],
    alteration: Alteration,
) -> Outcome<Vec<(&'a GroupPlan<'a>, Result<(), ApiError>)>> {
    let requests = Vec::from_iter(groups.iter().map(|group| group.request(|change| &change.to)));
    let results = admin.alter_groups(&requests, alteration)?.into_iter();
    Ok(groups
        .iter()
        .copied()
        .zip(results.map(|(_, result)| result))
        .collect())
}

/// Returns what the broker has against the changes.
fn validate(admin: &Admin, groups: &[&GroupPlan<'_>]) -> Outcome<Vec<Problem>> {
    let results = alter(admin, groups, Alteration::Validate)?.into_iter();
    let problems = results
        .filter_map(|(group, result)| Some(problem_of(group, result.err()?.failure("change its settings"))));
    problems.collect()
}

/// Returns a failure whose exit code lets a script wait for the end of an upgrade.
fn older_broker() -> Failure {
    Failure::unreachable("the broker, or one of the nodes, is older than this command")
        .hint("upgrade it first")
}

/// Returns the groups that have settings, and those that exist.
fn all_groups(admin: &Admin) -> Outcome<BTreeSet<String>> {
    let (existing, errors) = admin.list_groups()?;
    if let Some(error) = errors.first() {
        return Err(error.failure("list groups"));
    }
    let mut groups = BTreeSet::from_iter(admin.configured_groups()?);
    // A group with the empty id can have no settings.
    groups.extend(
        existing
            .into_iter()
            .map(|listed| listed.group)
            .filter(|group| !group.is_empty()),
    );
    Ok(groups)
}

fn read_present(admin: &Admin, names: BTreeSet<String>) -> Outcome<BTreeMap<String, Present>> {
    if admin.instance()?.is_none() {
        return Err(
            Failure::failed("the broker is not Anabranch").hint("name an Anabranch broker or node with -b")
        );
    }
    let names = Vec::from_iter(names);
    let described = admin
        .own_settings(&names)?
        .into_iter()
        .zip(admin.group_statuses(&names)?)
        .zip(admin.limit_origins(&names, false)?);
    let present = described.map(|(((group, own), (_, status)), (_, limits))| {
        let failure = |error: ApiError| error.failure(&format!("read the settings of group \"{group}\""));
        let own = own.map_err(failure)?;
        let status = status.map_err(failure)?.ok_or_else(older_broker)?;
        // All brakes at an older broker count as an operator's.
        let limits = limits.map_err(failure)?.unwrap_or_else(|| LimitOrigins {
            has_operators_keys: own.contains_key(Brakes::KEYS),
            ..LimitOrigins::of(&own)
        });
        Ok((group, Present { own, status, limits }))
    });
    present.collect()
}

/// Makes a failure the problem of one group, unless the broker is out of reach.
fn problem_of(group: &GroupPlan<'_>, failure: Failure) -> Outcome<Problem> {
    // The checks name the flag of `group enable`.
    let message = failure.message.replace("--order-by", ORDER_BY);
    match &failure.hint {
        _ if failure.exit == Exit::Unreachable => Err(failure),
        Some(hint) => Ok(group.problem(&format!("{message}; {hint}"))),
        None => Ok(group.problem(&message)),
    }
}

/// Runs the checks of `group enable` where a plan needs them, and plans again with the ordering keys that they resolve.
fn check_enabling(
    admin: &Admin,
    connection: &Connection,
    url: &AdminUrl,
    plans: &mut [GroupPlan<'_>],
) -> Outcome<Vec<Problem>> {
    let checked = Vec::from_iter(plans.iter_mut().filter(|group| group.plan.needs_check()));
    if checked.is_empty() {
        return Ok(Vec::new());
    }
    let names = Vec::from_iter(checked.iter().map(|group| group.group.to_owned()));
    let mut checker = Checker::new(admin, connection, url, &names)?;
    let mut problems = Vec::new();
    for group in checked {
        let Some(entry) = group.entry else { continue };
        let wanted = wanted(entry, &group.plan.order);
        let result = if wanted.is_unordered && !wanted.order_by.is_empty() {
            Err(Failure::usage(format!(
                "{ORDER}=none keeps no order, and {ORDER_BY} keeps one; remove one of them"
            )))
        } else {
            checker.check(&wanted)
        };
        let result = match result {
            Ok(result) => result,
            Err(mut failure) => {
                if failure.exit == Exit::NotFound {
                    failure = failure.hint(format!(
                        "if the topic comes later, give the group's table {FORCE} = true"
                    ));
                }
                problems.push(problem_of(group, failure)?);
                group.plan.changes.clear();
                group.plan.limits = None;
                continue;
            }
        };
        let resolved = result.changes.iter().find(|change| change.name == ORDER_BY);
        let mut settings = entry.settings.clone();
        settings.extend(resolved.and_then(|change| Some((change.name.clone(), change.value.clone()?))));
        group.plan = group.present.listed(&settings);
        let refusal = refusal_text(&result, &wanted.accept).filter(|_| group.plan.needs_check());
        problems.extend(refusal.map(|text| group.problem(&text)));
        if group.plan.needs_check() {
            let recorded = result.recorded.into_iter().map(|change| Change {
                from: group.present.own.get(&change.name).cloned(),
                name: change.name,
                to: change.value,
            });
            group.plan.changes.extend(recorded);
        }
    }
    Ok(problems)
}

fn order_by(settings: &Values) -> OrderBy {
    settings
        .get(ORDER_BY)
        .and_then(|text| text.parse().ok())
        .unwrap_or_default()
}

fn wanted(entry: &Entry, order: &str) -> Wanted {
    let accepted = entry.settings.get(SignKind::SETTING);
    Wanted {
        group: entry.group.clone(),
        is_unordered: order == "none",
        order_by: order_by(&entry.settings),
        accept: accepted
            .into_iter()
            .flat_map(|names| SignKind::listed_in(names))
            .collect(),
        connector: entry
            .settings
            .get(CONNECTOR)
            .filter(|class| !class.is_empty())
            .cloned(),
        vouch: entry.vouch,
        force: entry.force,
        ..Wanted::default()
    }
}

/// Returns why a group may not be enabled, and all that its table lacks for that; `None` if it may be.
fn refusal_text(checked: &Checked, accepted: &BTreeSet<SignKind>) -> Option<String> {
    let refusal = checked.refusal.as_ref()?;
    let mut lines = Vec::new();
    if !refusal.accept.is_empty() {
        let names = Vec::from_iter(refusal.accept.union(accepted).map(|kind| quoted(kind.name())));
        lines.push(format!("{} = [{}]", quoted(SignKind::SETTING), names.join(", ")));
    }
    lines.extend(
        refusal
            .needs_connector
            .then(|| format!("{} = \"CLASS\"", quoted(CONNECTOR))),
    );
    lines.extend(refusal.needs_vouch.then(|| format!("{VOUCH} = true")));
    lines.extend(refusal.needs_force.then(|| format!("{FORCE} = true")));
    Some(format!(
        "{}. If a split is safe all the same, give its table {}",
        refusal.reasons.join("; "),
        lines.join(" and ")
    ))
}

/// Counts the ordering keys of each topic as they will be. The broker validates each group alone.
fn check_ordering_keys(admin: &Admin, plans: &[GroupPlan<'_>]) -> Vec<Problem> {
    let (changed, unchanged): (Vec<_>, Vec<_>) = plans
        .iter()
        .partition(|group| group.plan.change_of(ORDER_BY).is_some());
    if changed.len() < 2 {
        return Vec::new();
    }
    // Without the permission to read the other groups, the broker rejects a key too many when it is stored.
    let planned = BTreeSet::from_iter(plans.iter().map(|group| group.group));
    let mut others = admin.configured_groups().unwrap_or_default();
    others.retain(|group| !planned.contains(group.as_str()));
    let others = admin.own_settings(&others).unwrap_or_default();
    let others = others.iter().filter_map(|(_, own)| own.as_ref().ok());
    let mut in_use = BTreeMap::<String, BTreeSet<OrderingKey>>::new();
    let mut add = |settings: &Values| {
        let mut crowded = None;
        for (topic, key) in order_by(settings).entries() {
            let Some(topic) = topic else { continue };
            let keys = in_use.entry(topic.to_owned()).or_default();
            if keys.len() < ORDERING_KEYS_MAX {
                keys.insert(key.clone());
            } else if !keys.contains(key) {
                crowded = Some(topic.to_owned());
            }
        }
        crowded
    };
    for settings in others.chain(unchanged.iter().map(|group| &group.plan.after)) {
        add(settings);
    }
    let problems = changed.iter().filter_map(|group| {
        let topic = add(&group.plan.after)?;
        Some(group.problem(&format!(
            "other groups have {ORDERING_KEYS_MAX} different ordering keys for topic {topic}, which is the most; use one of those"
        )))
    });
    problems.collect()
}

/// Stores the changes. If the broker rejects one that it had found valid, the others are taken back.
fn store(admin: &Admin, groups: &[&GroupPlan<'_>]) -> Outcome {
    let results = alter(admin, groups, Alteration::Store).map_err(in_part)?;
    let Some((group, error)) = results
        .iter()
        .find_map(|(group, result)| Some((group.group, result.as_ref().err()?)))
    else {
        return Ok(());
    };
    let failure = error.failure(&format!("change the settings of group \"{group}\""));
    let stored = results.iter().filter(|(_, result)| result.is_ok());
    let undoing = Vec::from_iter(stored.map(|(group, _)| group.request(|change| &change.from)));
    match admin.alter_groups(&undoing, Alteration::Store) {
        Ok(undone) if undone.iter().all(|(_, result)| result.is_ok()) => {
            Err(failure.hint("the changes of the other groups were taken back"))
        }
        _ => Err(in_part(failure)),
    }
}

fn in_part(failure: Failure) -> Failure {
    failure.hint("some groups may have their new settings; run the command again")
}
