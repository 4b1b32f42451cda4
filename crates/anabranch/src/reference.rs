//! The reference page of all commands, made from the help texts themselves.

use clap::{Command, CommandFactory};

use crate::cli::Cli;
use crate::help::command_groups;

const INTRODUCTION: &str = include_str!("reference.txt");

/// The page, in Markdown.
pub(crate) fn page() -> String {
    let mut page = String::from(INTRODUCTION);
    // A fixed width, so that the page does not depend on the terminal.
    let root = Cli::command().term_width(100);
    section(&mut page, "anabranch", &root);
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

fn section(page: &mut String, path: &str, command: &Command) {
    let shown = SHARED.iter().fold(command.clone(), |command, name| {
        let has = command.get_arguments().any(|arg| arg.get_id() == name);
        if has {
            command.mut_arg(name, |arg| arg.hide(true))
        } else {
            command
        }
    });
    let mut shown = shown.bin_name(path).term_width(100);
    let help = if path == "anabranch" {
        command_groups::render(shown).to_string()
    } else {
        shown.render_help().to_string()
    };
    let level = "#".repeat(1 + path.split(' ').count());
    page.push_str(&format!(
        "\n{level} {path}\n\n```text\n{}\n```\n",
        help.trim_end()
    ));
    for child in command.get_subcommands().filter(|child| !child.is_hide_set()) {
        section(page, &format!("{path} {}", child.get_name()), child);
    }
}
