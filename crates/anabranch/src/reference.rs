//! The reference page of all commands, made from the help texts themselves.

use std::collections::BTreeMap;

use clap::{Arg, Command, CommandFactory};

use crate::cli::Cli;
use crate::help::command_groups;

const INTRODUCTION: &str = include_str!("reference.txt");

/// The page, in Markdown.
pub(crate) fn page() -> String {
    let mut page = String::from(INTRODUCTION);
    // A fixed width, so that the page does not depend on the terminal.
    let root = Cli::command().term_width(100);
    section(&mut page, &mut FirstUses::new(), "anabranch", &root);
    page
}

/// Flags that all commands share, explained once above.
const SHARED: &[&str] = &[
    "bootstrap",
    "timeout",
    "properties",
    "command_config",
    "profile",
    "format",
    "admin",
];

/// A flag's help of at least so many words is printed only once.
const REPEATED_WORDS_MIN: usize = 8;

/// For each flag and its help, the first command that has both.
type FirstUses = BTreeMap<(String, String), String>;

/// Replaces a flag's help by the name of an earlier command that has the same.
fn refer_to_first_use(first_uses: &mut FirstUses, path: &str, arg: Arg) -> Arg {
    let help = arg.get_help().map(ToString::to_string).unwrap_or_default();
    let Some(flag) = arg
        .get_long()
        .filter(|_| help.split(' ').count() >= REPEATED_WORDS_MIN)
    else {
        return arg;
    };
    let name = path.trim_start_matches("anabranch ");
    let first = first_uses
        .entry((flag.to_owned(), help))
        .or_insert_with(|| name.to_owned());
    if first == name {
        arg
    } else {
        arg.help(format!("See `{first}`"))
    }
}

/// Renders a command's help without `--help`, and without the list of its commands, which have their own sections.
fn without_repeats(first_uses: &mut FirstUses, path: &str, command: Command) -> String {
    let command = command.disable_help_flag(true);
    let usage = command.clone().render_usage().to_string();
    command
        .override_usage(usage.trim_start_matches("Usage: ").to_owned())
        .disable_help_subcommand(true)
        .mut_subcommands(|child| child.hide(true))
        .mut_args(|arg| refer_to_first_use(first_uses, path, arg))
        .render_help()
        .to_string()
}

fn section(page: &mut String, first_uses: &mut FirstUses, path: &str, command: &Command) {
    let shown = SHARED.iter().fold(command.clone(), |command, name| {
        let has = command.get_arguments().any(|arg| arg.get_id() == name);
        if has {
            command.mut_arg(name, |arg| arg.hide(true))
        } else {
            command
        }
    });
    let shown = shown.bin_name(path).term_width(100);
    let help = if path == "anabranch" {
        command_groups::render(shown).to_string()
    } else {
        without_repeats(first_uses, path, shown)
    };
    let level = "#".repeat(1 + path.split(' ').count());
    page.push_str(&format!(
        "\n{level} {path}\n\n```text\n{}\n```\n",
        help.trim_end()
    ));
    for child in command.get_subcommands().filter(|child| !child.is_hide_set()) {
        section(page, first_uses, &format!("{path} {}", child.get_name()), child);
    }
}
