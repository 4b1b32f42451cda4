//! `anabranch group`: list, describe, reset and delete consumer groups; see and steer how their partitions are divided.
//!
//! ```text
//! list, describe, reset, delete, config         -> client::Admin     -> any Kafka broker
//! describe (slices), split ... explain          -> client::AdminApi  -> Anabranch's HTTP listener
//! ```

mod apply;
mod brakes;
mod connector;
mod defer;
mod describe;
mod disable;
mod drill;
mod elastic;
mod enable;
mod expired_offsets;
mod history;
mod list;
mod redrive;
mod release;
mod reset;
mod rewind;
mod shares;
mod status;
mod uncommitted;
mod waiting;

use anabranch_wire::ErrorCode;
use clap::Subcommand;
use serde::Serialize;

use crate::client::{Admin, AdminUrl, ApiError, ConfigOwner, Connection, GroupDescription};
use crate::failure::{Exit, Failure, Outcome};
use crate::output::{self, Format};
use crate::stored_config;

const EXAMPLES: &str = "\
Examples:
  anabranch group list
  anabranch group describe billing                                 offsets and lag of each partition
  anabranch group describe billing --members
  anabranch group reset billing --topic orders --to-earliest       shows what would change
  anabranch group reset billing --topic orders:0 --to-datetime 2026-01-31T12:00:00Z --execute
  anabranch group delete billing
  anabranch group enable billing --dry-run                         show the safety checklist
  anabranch group drill billing                                    test it in staging
  anabranch group enable billing                                   split it: it needs only key order
  anabranch group enable billing --order-by value:/account/id      keep the order of a field instead
  anabranch group disable billing                                  stop splitting it
  anabranch group apply groups.toml --dry-run                      compare the groups with a file
  anabranch group limit billing --records-per-second 40            slow it down
  anabranch group suspend billing                                  stop it while its members run
  anabranch group suspend billing --key acme                       stop one tenant, while the others go on
  anabranch group defer billing --keepers 1                        the plan to read new records first
  anabranch group explain billing                                  its state, the cause, and what helps
  anabranch group history billing --key k7 --at 03:00              which member had this key then
  anabranch group split billing orders --dry-run
  anabranch group skip billing orders:0 170805                     skip a record that cannot be processed";

#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES, disable_help_subcommand = true)]
pub(crate) struct Args {
    #[command(flatten)]
    pub(crate) connection: Connection,
    #[command(flatten)]
    pub(crate) admin: AdminUrl,
    #[command(subcommand)]
    command: GroupCommand,
}

#[derive(Debug, Subcommand)]
enum GroupCommand {
    /// List groups with their state, members and lag, and those that are enabled or would gain from it.
    #[command(visible_alias = "ls")]
    List {
        /// Only groups whose name matches this regular expression.
        regex: Option<String>,
    },
    /// Describe groups: committed offsets, lag, members, and who holds which slice.
    Describe(describe::Args),
    /// Set the committed offsets of a group that is suspended or has no members.
    Reset(reset::Args),
    /// Delete groups that have no members, with their offsets.
    Delete {
        /// The groups to delete.
        #[arg(required = true, value_name = "GROUP", value_parser = clap::builder::NonEmptyStringValueParser::new())]
        groups: Vec<String>,
    },
    /// Show or change the settings of a group, also before it exists. They override those of topics and the broker.
    Config {
        /// The group.
        #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
        group: String,
        #[command(flatten)]
        changes: stored_config::Changes,
    },
    /// Turn splitting on for a group, and say what its application needs of a partition.
    Enable(enable::Args),
    /// Turn splitting off for a group, and wait until each partition has one member. No offset falls.
    Disable(disable::Args),
    /// Make the settings of groups match a TOML file, with the checks of `group enable`.
    Apply(apply::Args),
    /// Print the settings of groups as a file for `group apply`.
    Export {
        /// Only groups whose name matches this regular expression.
        regex: Option<String>,
    },
    /// For staging and CI: split a running group, delay its members and move their keys, in about two minutes.
    Drill(drill::Args),
    /// Upstream mode: merge the slices of a group, and give it back to Kafka while its members run.
    Release(release::Args),
    /// Split a partition now, with or without a backlog.
    Split(elastic::SplitArgs),
    /// Merge slices: one member's slice goes to the others.
    Merge(elastic::MoveArgs),
    /// Slow a group down: limit its records a second, those of a key or a topic, or the members that share a partition.
    Limit(brakes::LimitArgs),
    /// Stop a group while its members run: they stay in it with nothing assigned, and its offsets can be reset. Or stop only a key, a topic or a partition.
    Suspend(brakes::SuspendArgs),
    /// Let a suspended group work again, or a suspended key, topic or partition.
    Continue(brakes::ContinueArgs),
    /// Read new records first: some members become keepers and read from the end of the log, while the others read the backlog. A key's new records overtake its old ones.
    Defer(defer::Args),
    /// Stop automatic splits and merges of a group until it is resumed. Members keep consuming; `group suspend` stops them. A split that has to end still ends.
    Pause(elastic::GroupArgs),
    /// Split a group again where that helps: ends a pause, and clears the broker's mark that it is not to be split. `group continue` ends a suspension.
    Resume(elastic::GroupArgs),
    /// Keep one record from a group, with or without members.
    Skip(elastic::SkipArgs),
    /// Append the records of a group's dead letters to their partitions again, or to another topic.
    Redrive(redrive::Args),
    /// Show what would be decided about a group now, without doing it.
    Plan(elastic::GroupArgs),
    /// Say what state a group is in, why, and which command helps.
    Explain(elastic::ExplainArgs),
    /// List what has happened to a group, or name the member that had an offset or a key at some time.
    History(history::Args),
}

pub(crate) fn run(args: &Args, format: Format) -> Outcome {
    let only_reads = matches!(
        args.command,
        GroupCommand::List { .. } | GroupCommand::Describe(_) | GroupCommand::Export { .. }
    );
    let kafka = || args.admin.connect_broker(only_reads);
    let api = || args.admin.open();
    match &args.command {
        GroupCommand::List { regex } => list::run(&kafka()?, &args.admin, regex.as_deref(), format),
        GroupCommand::Describe(what) => {
            describe::run(&kafka()?, &shares::Slices::of(&args.admin)?, what, format)
        }
        GroupCommand::Reset(what) => reset::run(&kafka()?, &args.admin, what, format),
        GroupCommand::Enable(what) => enable::run(&kafka()?, &args.connection, &args.admin, what, format),
        GroupCommand::Disable(what) => disable::run(&kafka()?, &args.admin, what, format),
        GroupCommand::Apply(what) => apply::run(&args.connection, &args.admin, what, format),
        GroupCommand::Export { regex } => apply::export::run(&kafka()?, regex.as_deref(), format),
        GroupCommand::Drill(what) => drill::run(&args.admin, what, format),
        GroupCommand::Release(what) => release::run(&args.connection, &args.admin, what, format),
        GroupCommand::Delete { groups } => delete(&kafka()?, groups, format),
        GroupCommand::Config { group, changes } => config(&kafka()?, group, changes, format),
        GroupCommand::Split(what) => elastic::split(&api()?, what, format),
        GroupCommand::Merge(what) => elastic::merge(&api()?, what, format),
        GroupCommand::Limit(what) => brakes::limit(&args.admin, what, format),
        GroupCommand::Suspend(what) => brakes::suspend(&args.admin, what, format),
        GroupCommand::Continue(what) => brakes::end_suspension(&args.admin, what, format),
        GroupCommand::Defer(what) => defer::run(&args.admin, what, format),
        GroupCommand::Pause(what) => elastic::switch(&api()?, "pause", what.name(), format),
        GroupCommand::Resume(what) => elastic::switch(&api()?, "resume", what.name(), format),
        GroupCommand::Skip(what) => elastic::skip(&args.admin, what, format),
        GroupCommand::Redrive(what) => redrive::run(&kafka()?, &args.connection, what, format),
        GroupCommand::History(what) => history::run(&api()?, what, format),
        GroupCommand::Plan(what) => elastic::plan(&api()?, what, format),
        GroupCommand::Explain(what) => explain(args, what, format),
    }
}

/// Explains a group. For one that a node's Kafka cluster still has, it says what splitting would gain.
fn explain(args: &Args, what: &elastic::ExplainArgs, format: Format) -> Outcome {
    let api = args.admin.open()?;
    let custody = || api.custody(&what.group).ok();
    let in_kafka = || {
        let admin = args.admin.broker_of(&api)?;
        let group = find(&admin, &what.group).ok()??;
        Some((admin, group))
    };
    let advise = |admin| crate::advise::explain(&admin, &args.connection, &what.group, format);
    match elastic::explain(&api, what, &args.admin, format) {
        Err(unknown) if unknown.exit == Exit::NotFound => match in_kafka() {
            Some((admin, _)) => advise(admin),
None => Err(unknown.hint("`anabranch group list` shows all groups; for one that is still on Kafka, name the node with -b")),
        },
        // The node remembers the group, whose members may have gone back to Kafka.
        Ok(()) if format == Format::Text && custody().is_some_and(|one| one.state == "free") => {
            match in_kafka().filter(|(_, group)| !group.members.is_empty()) {
                Some((admin, _)) => output::print("\n").and_then(|()| advise(admin)),
                None => Ok(()),
            }
        }
        result => result,
    }
}

fn config(admin: &Admin, group: &str, changes: &stored_config::Changes, format: Format) -> Outcome {
    // `group config elastic.mode=off` would show the settings of a group of that name, and look like a success.
    if changes.is_empty() && group.contains('=') && find(admin, group)?.is_none() {
        return Err(Failure::usage(format!(
            "\"{group}\" looks like a setting, and no group has that name"
        ))
        .hint(format!(
            "name the group first: `anabranch group config GROUP {group}`"
        )));
    }
    stored_config::run(admin, ConfigOwner::Group(group), changes, format)?;
    if format == Format::Text && matches!(find(admin, group), Ok(None)) {
        output::say(&format!(
            "there is no group \"{group}\" yet; these settings apply once there is"
        ));
    }
    Ok(())
}

/// What became of one group.
#[derive(Debug, Serialize)]
struct Done {
    group: String,
    result: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
}

fn delete(admin: &Admin, groups: &[String], format: Format) -> Outcome {
    let mut rows = Vec::new();
    let mut failures = Vec::new();
    for (group, result) in admin.delete_groups(groups)? {
        match result {
            Ok(()) => rows.push(Done {
                group,
                result: "deleted",
                error: None,
            }),
            Err(error) => {
                let failure = brakes::locked_failure(admin, &group, &error)
                    .unwrap_or_else(|| group_failure(&error, &group, "delete"));
                rows.push(Done {
                    group,
                    result: "failed",
                    error: Some(failure.message.clone()),
                });
                failures.push(failure);
            }
        }
    }
    match format {
        Format::Json => output::print_json(&rows)?,
        Format::Text => {
            for row in rows.iter().filter(|row| row.error.is_none()) {
                output::print(&output::line(&format!("deleted group {}", row.group)))?;
            }
        }
    }
    crate::topic::merge(failures)
}

/// The failure of a request about one group, with what to do about the usual ones.
fn group_failure(error: &ApiError, group: &str, verb: &str) -> Failure {
    if error.is(ErrorCode::GroupIdNotFound) {
        return no_group(group);
    }
    if error.is(ErrorCode::NonEmptyGroup) || error.is(ErrorCode::UnknownMemberId) {
        return Failure::failed(format!("cannot {verb} group \"{group}\": it has members")).hint(format!(
            "stop its consumers first; `anabranch group describe --members {}` shows them",
            output::argument(group)
        ));
    }
    error.failure(&format!("{verb} group \"{group}\""))
}

pub(crate) fn no_group(group: &str) -> Failure {
    Failure::not_found(format!("there is no group \"{group}\""))
        .hint("`anabranch group list` shows all groups")
}

/// Describes one group; `None` if it does not exist, which old and new brokers say in different ways.
fn find(admin: &Admin, group: &str) -> Outcome<Option<GroupDescription>> {
    let described = admin.describe_groups(&[group.to_owned()])?.pop();
    described.map_or(Ok(None), |(_, described)| existing(group, described))
}

/// Returns a group's description as [`find`] does.
fn existing(group: &str, described: Result<GroupDescription, ApiError>) -> Outcome<Option<GroupDescription>> {
    match described {
        Err(error) if error.is(ErrorCode::GroupIdNotFound) => Ok(None),
        Err(error) => Err(group_failure(&error, group, "describe")),
        Ok(found) if found.state == "Dead" && found.members.is_empty() => Ok(None),
        Ok(found) => Ok(Some(found)),
    }
}
