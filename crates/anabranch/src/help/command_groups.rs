//! The program's help with its commands in groups by task. clap has only one heading for all commands, so it
//! renders them in our order, and the headings are put between its lines.
//!
//! Scripts find the commands as the lines that have an indent of two between `Commands:` and the next empty line.
//! So the headings have an indent of one, and no empty line before them.

use std::ffi::OsString;

use clap::builder::StyledStr;
use clap::{Command, CommandFactory};

use crate::cli::Cli;

/// Each heading, and the commands under it.
type Tasks = &'static [(&'static str, &'static [&'static str])];

/// The tasks of the program.
const GROUPS: Tasks = &[
    ("Split a backlog", &["demo", "advise", "serve", "group"]),
    (
        "Watch and diagnose",
        &["top", "decisions", "health", "doctor", "bundle"],
    ),
    ("Work with records", &["topic", "produce", "consume", "txn"]),
    (
        "Configure and secure",
        &["config", "cluster", "init", "user", "acl", "quota"],
    ),
    ("Maintain a data directory", &["backup", "verify", "accept-loss"]),
    ("Get help", &["help", "man", "completions", "version"]),
];

/// The tasks of `anabranch group`.
const OF_GROUP: Tasks = &[
    ("Watch and diagnose", &["list", "describe", "explain", "history"]),
    (
        "Turn splitting on or off",
        &["enable", "disable", "drill", "release"],
    ),
    (
        "Act in an incident",
        &["limit", "suspend", "continue", "defer", "skip", "redrive"],
    ),
    (
        "Change settings and offsets",
        &["config", "apply", "export", "reset", "delete"],
    ),
    (
        "Override the planner",
        &["split", "merge", "plan", "pause", "resume"],
    ),
];

/// Returns the parser for a command line, which begins with the program's name. `--help` and a line without
/// arguments show the groups; `-h` shows the shorter, plain list.
pub(crate) fn parser(mut line: impl ExactSizeIterator<Item = OsString>) -> Command {
    if line.len() == 1 || line.any(|word| word == "--help") {
        with_group_help(Cli::command()).override_help(render(Cli::command()))
    } else {
        Cli::command()
    }
}

/// Gives `anabranch group` its help with the headings of [`OF_GROUP`].
pub(crate) fn with_group_help(root: Command) -> Command {
    let mut built = root
        .clone()
        .mut_subcommand("group", |group| in_order(group, OF_GROUP));
    // That adds the global flags, and the program's name.
    built.build();
    let help = built
        .find_subcommand_mut("group")
        .map(|group| with_headings(group, OF_GROUP));
    root.mut_subcommand("group", |group| group.override_help(help.unwrap_or_default()))
}

/// Renders the help of the root command with the headings of [`GROUPS`].
pub(crate) fn render(root: Command) -> StyledStr {
    with_headings(&mut in_order(root, GROUPS), GROUPS)
}

fn in_order(mut parent: Command, tasks: Tasks) -> Command {
    let names = tasks.iter().flat_map(|(_, names)| *names);
    for (position, name) in names.enumerate() {
        parent = parent.mut_subcommand(name, |command| command.display_order(position));
    }
    parent
}

fn with_headings(parent: &mut Command, tasks: Tasks) -> StyledStr {
    let help = parent.render_help();
    let style = parent.get_styles().get_header();
    let mut grouped = String::new();
    for (plain, styled) in help.to_string().lines().zip(help.ansi().to_string().lines()) {
        if let Some(heading) = heading_before(plain, tasks) {
            grouped.push_str(&format!(" {style}{heading}:{style:#}\n"));
        }
        grouped.push_str(styled);
        grouped.push('\n');
    }
    grouped.into()
}

/// Returns a group's heading if the line lists the group's first command.
fn heading_before(line: &str, tasks: Tasks) -> Option<&'static str> {
    let name = line.strip_prefix("  ")?.split(' ').next()?;
    let (heading, _) = tasks.iter().find(|(_, names)| names.first() == Some(&name))?;
    Some(heading)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_command_is_in_one_group() {
        let root = Cli::command();
        for (parent, tasks) in [
            (&root, GROUPS),
            (root.find_subcommand("group").unwrap(), OF_GROUP),
        ] {
            for command in parent.get_subcommands() {
                let name = command.get_name();
                let groups = tasks.iter().filter(|(_, names)| names.contains(&name));
                assert_eq!(groups.count(), usize::from(!command.is_hide_set()), "{name}");
            }
        }
    }

    #[test]
    fn the_commands_for_a_group_end_with_those_that_override_the_planner() {
        let line = ["anabranch", "group", "--help"];
        let parsed = parser(line.iter().map(OsString::from)).try_get_matches_from(line);
        let help = parsed.unwrap_err().to_string();
        assert!(help.contains("Usage: anabranch group "), "{help}");
        assert!(
            help.contains("\nCommands:\n Watch and diagnose:\n  list"),
            "{help}"
        );
        let (_, last) = help.split_once("\n Override the planner:\n").unwrap();
        let listed = last
            .lines()
            .map_while(|line| line.strip_prefix("  ")?.split(' ').next());
        let listed = Vec::from_iter(listed.filter(|name| !name.is_empty()));
        assert_eq!(listed, ["split", "merge", "plan", "pause", "resume"]);
    }

    #[test]
    fn each_heading_has_its_commands_at_any_width() {
        for width in [30, 60, 100] {
            let help = render(Cli::command().term_width(width)).to_string();
            for (heading, names) in GROUPS {
                let (_, rest) = help.split_once(&format!("\n {heading}:\n")).unwrap();
                let listed: Vec<&str> = rest
                    .lines()
                    .map_while(|line| line.strip_prefix("  ")?.split(' ').next())
                    .filter(|name| !name.is_empty())
                    .collect();
                assert_eq!(listed, *names, "{help}");
            }
        }
    }

    #[test]
    fn all_commands_are_in_one_block_as_released() {
        let help = render(Cli::command()).to_string();
        let (_, rest) = help.split_once("\nCommands:\n").unwrap();
        let (block, _) = rest.split_once("\n\n").unwrap();
        let listed = block
            .lines()
            .filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
        let expected = GROUPS.iter().flat_map(|(_, names)| names.iter().copied());
        assert!(listed.filter(|name| !name.is_empty()).eq(expected), "{help}");
    }

    #[test]
    fn the_help_begins_with_the_purpose_and_the_first_task() {
        for line in [&["anabranch"][..], &["anabranch", "--help"]] {
            let parsed = parser(line.iter().map(OsString::from)).try_get_matches_from(line);
            let help = parsed.unwrap_err().to_string();
            assert!(
                help.starts_with("A Kafka-compatible broker that splits"),
                "{help}"
            );
            assert!(help.contains("\nCommands:\n Split a backlog:\n  demo"), "{help}");
        }
    }

    #[test]
    fn the_examples_can_be_typed_and_lead_to_a_split() {
        let examples = Cli::command().get_after_help().unwrap().to_string();
        let mut commands = Vec::new();
        // A long command has its explanation on the next line, which is empty in this column.
        let column = examples.lines().filter_map(|line| line.split("  ").nth(1));
        for typed in column.filter(|typed| !typed.is_empty()) {
            let matches = Cli::command().try_get_matches_from(typed.split(' ')).unwrap();
            commands.push(matches.subcommand_name().unwrap().to_owned());
        }
        assert_eq!(commands[..4], ["demo", "advise", "serve", "group"]);
    }
}
