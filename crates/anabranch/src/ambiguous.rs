//! Arguments that may be meant otherwise than they are read, and the notes that say how they were understood.

use clap::ArgMatches;

use crate::failure::{Exit, Failure};
use crate::number::parse_grouped;

/// The ids of arguments whose values are milliseconds unless they have a unit.
const DURATIONS: [&str; 4] = ["wait", "watch", "step_time", "timeout"];

/// The ids of arguments that are points in time.
const TIMES: [&str; 4] = ["at", "since", "until", "to_datetime"];

/// The ids of arguments in which a comma might be meant to separate two numbers.
const POSITIONS: [&str; 3] = ["offset", "to_offset", "partition"];

/// Returns a note for each ambiguous argument of a command.
pub(crate) fn notes(command: &clap::Command, matches: &ArgMatches) -> Vec<String> {
    let mut all = Vec::new();
    for argument in command.get_arguments() {
        let id = argument.get_id().as_str();
        let Some(flag) = argument.get_long() else { continue };
        let values = matches.try_get_raw(id).ok().flatten().into_iter().flatten();
        for text in values.filter_map(|value| value.to_str()) {
            all.extend(reading(id, text.trim()).map(|words| format!("note: --{flag} {text} is {words}")));
        }
    }
    if let Some((name, inner)) = matches.subcommand()
        && let Some(subcommand) = command.find_subcommand(name)
    {
        all.extend(notes(subcommand, inner));
    }
    all
}

/// Says how a value is read; `None` if there is no doubt.
fn reading(id: &str, text: &str) -> Option<String> {
    match parse_grouped::<i64>(text)? {
        number if POSITIONS.contains(&id) && text.contains(',') => Some(format!("one number, {number}")),
        ms @ 1.. if DURATIONS.contains(&id) => Some(format!("{ms} milliseconds; for seconds, write {ms}s")),
        ms @ ..=-1 if TIMES.contains(&id) => Some(format!(
            "{} milliseconds ago; for minutes or hours, write {ms}m or {ms}h",
            ms.unsigned_abs()
        )),
        ms @ 1..1_000_000 if TIMES.contains(&id) => {
            let example = if id == "at" { "03:00" } else { "2026-01-31T03:00" };
            Some(format!(
                "{ms} milliseconds after the start of 1970; for a time of day, write it like {example}"
            ))
        }
        _ => None,
    }
}

/// Reads `orders-0`, as partitions are printed. A topic may have such a name too, and then comes first.
pub(crate) fn printed_partition(text: &str) -> Option<(&str, i32)> {
    let (topic, index) = text.rsplit_once('-').filter(|(topic, _)| !topic.is_empty())?;
    let number: i32 = index.parse().ok()?;
    (number.to_string() == index).then_some((topic, number))
}

/// Says that `orders-0` was read as a partition.
pub(crate) fn partition_note(topic: &str, index: i32) -> String {
    format!("note: {topic}-{index} is taken as {topic}:{index}, partition {index} of topic {topic}")
}

/// Adds to the failure for an unknown topic how its partition is named, if the name looks like one. `separator`
/// stands between the two.
pub(crate) fn hint_at_partition(mut failure: Failure, name: &str, separator: &str) -> Failure {
    if let Some((topic, index)) = printed_partition(name).filter(|_| failure.exit == Exit::NotFound) {
        let before = failure.hint.take().map(|hint| hint + "; ").unwrap_or_default();
        return failure.hint(format!(
            "{before}for partition {index} of {topic}, write {topic}{separator}{index}"
        ));
    }
    failure
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;
    use crate::cli::Cli;

    #[test]
    fn only_an_ambiguous_value_gets_a_note() {
        for (line, words) in [
            ("group drill g --wait 600", Some("--wait 600 is 600 milliseconds")),
            ("group drill g --wait 1m30s --step-time 1.5s", None),
            ("group list --timeout 30", Some("write 30s")),
            ("group history g --at 0300", Some("like 03:00")),
            ("group history g --at -6", Some("6 milliseconds ago")),
            ("group history g --at 1769860800 --offset 170805", None),
            ("group redrive g --offset 170,805", Some("one number, 170805")),
        ] {
            let matches = Cli::command().try_get_matches_from(format!("anabranch {line}").split(' '));
            let notes = notes(&Cli::command(), &matches.unwrap());
            assert_eq!(notes.len(), usize::from(words.is_some()), "{line}: {notes:?}");
            assert!(notes.concat().contains(words.unwrap_or_default()), "{notes:?}");
        }
    }

    #[test]
    fn a_printed_partition_ends_in_a_plain_number() {
        assert_eq!(printed_partition("eu-orders-12"), Some(("eu-orders", 12)));
        for text in ["orders", "-1", "orders-", "logs-2026-01", "orders-0:1"] {
            assert_eq!(printed_partition(text), None, "{text}");
        }
    }
}
