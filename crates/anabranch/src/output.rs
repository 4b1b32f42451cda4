//! What commands print: tables for people, JSON for scripts, and messages on standard error.

use std::fmt::Display;
use std::io::{self, Write};

use anabranch_client::printable;
use clap::ValueEnum;
use serde::Serialize;

use crate::failure::{Failure, Outcome};
pub(crate) use crate::table::Table;

/// How results are printed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, ValueEnum)]
pub(crate) enum Format {
    /// Tables and sentences.
    #[default]
    Text,
    /// One JSON document on standard output; errors as a JSON object on standard error.
    Json,
}

/// Prints lines to standard output. Control characters other than newline and tab are escaped, in a way that is valid
/// in JSON too. Text from a broker or a user may hold newlines: pass it through [`line()`] or a [`Table`].
pub(crate) fn print(text: &str) -> Outcome {
    print_controls(&without_controls(text))
}

/// Returns `text` with control characters other than newline and tab as `\u001b`.
pub(crate) fn without_controls(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for c in text.chars() {
        match anabranch_client::is_control(c) && c != '\n' && c != '\t' {
            true => escaped.push_str(&format!("\\u{:04x}", u32::from(c))),
            false => escaped.push(c),
        }
    }
    escaped
}

/// Prints a text with the program's own terminal controls in it.
pub(crate) fn print_controls(text: &str) -> Outcome {
    let mut out = io::stdout().lock();
    out.write_all(text.as_bytes())?;
    out.flush()?;
    Ok(())
}

/// Returns `text` as exactly one line, with its newline.
pub(crate) fn line(text: &str) -> String {
    printable(text) + "\n"
}

/// Returns an id as the last argument of a command that the user may paste into a shell.
pub(crate) fn argument(id: &str) -> String {
    let end_of_flags = if id.starts_with('-') { "-- " } else { "" };
    format!("{end_of_flags}{}", word(id))
}

/// Returns a text as one word of a shell command.
pub(crate) fn word(text: &str) -> String {
    let is_plain = |c: char| c.is_alphanumeric() || "-_.:/@+,".contains(c);
    if !text.is_empty() && text.chars().all(is_plain) {
        text.to_owned()
    } else {
        format!("'{}'", text.replace('\'', "'\\''"))
    }
}

/// Returns `anabranch group VERB` for a group, as the user may paste it. Each of the `flags` follows a space.
pub(crate) fn group_command(verb: &str, group: &str, flags: &str) -> String {
    if group.starts_with('-') {
        format!("anabranch group {verb}{flags} {}", argument(group))
    } else {
        format!("anabranch group {verb} {}{flags}", word(group))
    }
}

/// Returns a value as a cell of a table.
pub(crate) fn or_dash(value: Option<impl ToString>) -> String {
    value.map_or("-".to_owned(), |value| value.to_string())
}

/// That whoever reads the output is still there (`| head`): a command that waits with nothing to write would never know.
pub(crate) fn check_reader() -> Outcome {
    use rustix::event::{PollFd, PollFlags, Timespec, poll};

    let out = io::stdout();
    let mut watched = [PollFd::new(&out, PollFlags::empty())];
    let at_once = Timespec {
        tv_sec: 0,
        tv_nsec: 0,
    };
    let polled = poll(&mut watched, Some(&at_once));
    if polled.is_ok_and(|count| count > 0) && watched[0].revents().contains(PollFlags::ERR) {
        return Err(io::Error::from(io::ErrorKind::BrokenPipe).into());
    }
    Ok(())
}

/// Prints a value as indented JSON.
pub(crate) fn print_json<T: Serialize>(value: &T) -> Outcome {
    let mut text = serde_json::to_string_pretty(value)
        .map_err(|error| Failure::failed(format!("cannot write the result as JSON: {error}")))?;
    text.push('\n');
    print(&text)
}

/// Says something to the person at the terminal, apart from the output. Nobody listening is no failure.
///
/// Control characters are escaped. A message may go on in indented lines, which cannot pass for messages of their own.
pub(crate) fn say(text: &str) {
    let lines: Vec<String> = text.split("\n  ").map(printable).collect();
    let _ = writeln!(io::stderr().lock(), "{}", lines.join("\n  "));
}

/// Says something that is no error, unless standard error is read as JSON.
pub(crate) fn note(text: &str, format: Format) {
    if format == Format::Text {
        say(text);
    }
}

/// Reports a failure the way the format asks for.
pub(crate) fn report(failure: &Failure, format: Format) {
    if failure.quiet {
        return;
    }
    match format {
        Format::Text => {
            say(&format!("error: {}", failure.message));
            if let Some(hint) = &failure.hint {
                say(&format!("hint: {hint}"));
            }
        }
        Format::Json => {
            let object = serde_json::json!({
                "error": failure.message,
                "hint": failure.hint,
                "exit_code": failure.exit as i32,
            });
            let _ = writeln!(io::stderr().lock(), "{}", without_controls(&object.to_string()));
        }
    }
}

/// "1 record", "2 records".
pub(crate) fn plural(count: u64, one: &str) -> String {
    if count == 1 {
        format!("1 {one}")
    } else {
        format!("{count} {one}s")
    }
}

/// A number with commas between thousands.
pub(crate) fn grouped(number: impl Display) -> String {
    let digits = number.to_string();
    let mut text = String::new();
    for (i, digit) in digits.chars().enumerate() {
        if i > 0 && (digits.len() - i).is_multiple_of(3) && text != "-" {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

/// A number of bytes with one digit behind the point: `1.5 MiB`.
pub(crate) fn human_bytes(bytes: u64) -> String {
    const UNITS: [&str; 4] = ["KiB", "MiB", "GiB", "TiB"];
    let mut value = bytes as f64;
    let mut unit = "B";
    for next in UNITS {
        if value < 1024.0 {
            break;
        }
        value /= 1024.0;
        unit = next;
    }
    if unit == "B" {
        format!("{bytes} B")
    } else {
        format!("{value:.1} {unit}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escaped_json_is_the_same_json() {
        let value = serde_json::json!({"id": "a\u{9b}2J\u{202e}\u{2067}\u{200f}\u{7f}\x1b\n"});
        let text = without_controls(&value.to_string());
        assert!(text.is_ascii() && !text.contains(char::is_control), "{text}");
        assert_eq!(serde_json::from_str::<serde_json::Value>(&text).unwrap(), value);
    }

    #[test]
    fn an_id_stays_one_argument() {
        let texts = ["billing", "-x", "a b", "it's $(id)"].map(argument);
        assert_eq!(texts, ["billing", "-- -x", "'a b'", "'it'\\''s $(id)'"]);
    }

    #[test]
    fn bytes_are_readable() {
        let texts = [0, 1023, 1024, 1_572_864, u64::MAX].map(human_bytes);
        assert_eq!(texts, ["0 B", "1023 B", "1.0 KiB", "1.5 MiB", "16777216.0 TiB"]);
    }

    #[test]
    fn thousands_are_set_apart() {
        let texts = [0, 999, 1_000, 1_234_567].map(grouped);
        assert_eq!(texts, ["0", "999", "1,000", "1,234,567"]);
    }
}
