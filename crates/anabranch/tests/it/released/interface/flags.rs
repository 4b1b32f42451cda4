//! Lists commands, flags and arguments from the help texts, and tries out what the help texts do not list.

use super::Entries;
use crate::support::run;

/// Flags that take one of a few words, and the words. They are tried, since help texts name them only in
/// prose.
const VALUES: &[(&str, &str, &str)] = &[
    ("version", "--format", "text json"),
    ("demo", "--mode", "slices queues"),
    ("demo", "--client", "librdkafka own"),
    ("demo", "--protocol", "classic consumer"),
    ("produce", "--input", "lines json kv"),
    ("produce", "--compression", "none gzip snappy lz4 zstd"),
    ("produce", "--acks", "all 1 0"),
    ("consume", "--from", "start end 5 -5 @-1h @2026-01-31T12:00:00Z"),
    ("consume", "--output", "value json kv raw %t%p%o%k%s%T%h%S"),
    ("topic queues", "--wish", "auto 3"),
];

/// Other names of `--bootstrap`, which no help text shows.
const BOOTSTRAP_ALIASES: [&str; 2] = ["--bootstrap-server", "--brokers"];

/// The pages of `anabranch help`.
const HELP_PAGES: [&str; 8] = [
    "start", "upstream", "lag", "elastic", "queues", "offsets", "trouble", "kafka",
];

pub(super) fn observe(entries: &mut Entries) {
    observe_command("", entries);
    for (command, flag, values) in VALUES {
        for value in values
            .split(' ')
            .filter(|value| accepts(&format!("{command} {flag}={value}")))
        {
            entries.insert(format!("flag {command} {flag} accepts {value}"));
        }
    }
    for page in HELP_PAGES.iter().filter(|page| run(&["help", page]).code == 0) {
        entries.insert(format!("argument help 1 accepts {page}"));
    }
    if accepts("reference") {
        entries.insert("command reference".to_owned());
    }
}

/// Returns whether the start of a command line parses. The `-h` after it keeps the command from running.
fn accepts(line: &str) -> bool {
    run(&line.split_whitespace().chain(["-h"]).collect::<Vec<_>>()).code == 0
}

fn observe_command(command: &str, entries: &mut Entries) {
    let help = run(&command.split_whitespace().chain(["-h"]).collect::<Vec<_>>())
        .expect(0)
        .text();
    let label = if command.is_empty() { "anabranch" } else { command };
    let mut position = 0;
    for (heading, row) in rows(&help) {
        let (syntax, description) = row.split_once("  ").unwrap_or((&row, ""));
        let mut facts = Vec::new();
        let subject = if heading == "Commands:" {
            let subcommand = format!("{command} {syntax}").trim().to_owned();
            observe_command(&subcommand, entries);
            format!("command {subcommand}")
        } else if heading == "Arguments:" {
            position += 1;
            facts.extend(syntax.starts_with('[').then(|| "is optional".to_owned()));
            facts.extend(syntax.ends_with("...").then(|| "can be repeated".to_owned()));
            format!("argument {label} {position}")
        } else if syntax.starts_with('-') {
            let names: Vec<_> = syntax
                .split([' ', ','])
                .filter(|word| word.starts_with('-'))
                .collect();
            let (name, short) = names.split_last().unwrap();
            facts.extend(short.iter().map(|short| format!("alias {short}")));
            facts.extend(syntax.contains('<').then(|| "takes a value".to_owned()));
            if *name == "--bootstrap" {
                let known = BOOTSTRAP_ALIASES
                    .iter()
                    .filter(|alias| accepts(&format!("{command} {alias}=x")));
                facts.extend(known.map(|alias| format!("alias {alias}")));
            }
            format!("flag {label} {name}")
        } else {
            continue;
        };
        facts.extend(annotations(description));
        entries.extend(facts.iter().map(|fact| format!("{subject} {fact}")));
        entries.insert(subject);
    }
}

/// Splits a help text into rows, each with the heading above it and with its wrapped lines joined.
fn rows(help: &str) -> Vec<(&str, String)> {
    let mut rows: Vec<(&str, String)> = Vec::new();
    let mut heading = "";
    for line in help.lines() {
        match (line.len() - line.trim_start().len(), rows.last_mut()) {
            (0, _) => heading = line,
            _ if heading == "Examples:" => {}
            (7.., Some((_, row))) => {
                // Two spaces end the syntax, also where the description starts on a line of its own.
                let separator = if row.contains("  ") { " " } else { "  " };
                *row = format!("{row}{separator}{}", line.trim());
            }
            _ => rows.push((heading, line.trim().to_owned())),
        }
    }
    rows
}

/// Turns the `[name: value]` notes of a description into facts.
fn annotations(description: &str) -> Vec<String> {
    let notes = description
        .split('[')
        .filter_map(|note| note.split_once(']')?.0.split_once(": "));
    let mut facts = Vec::new();
    for (name, value) in notes {
        let each = |word: &str| {
            value
                .split(", ")
                .map(|one| format!("{word} {one}"))
                .collect::<Vec<_>>()
        };
        match name {
            "alias" | "aliases" => facts.extend(each("alias")),
            "possible values" => facts.extend(each("accepts")),
            "env" => facts.extend(each("variable")),
            "default" => {
                // A default that is described in a sentence may be reworded.
                let value = value.split("; ").next().filter(|value| !value.contains(' '));
                facts.extend(value.map(|value| format!("default = {value}")));
            }
            _ => {}
        }
    }
    facts
}
