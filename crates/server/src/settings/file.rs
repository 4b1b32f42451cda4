//! Reads a configuration file: its encoding, whether it is TOML or Java properties, and the properties themselves.

use std::path::Path;

use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE, WINDOWS_1252};
use java_properties::{LineContent, PropertiesIter};

use super::source::{self, Dialect, Entry, Origin, Reading, SettingError};
use super::{ENV_PREFIX, KAFKA_ENV_PREFIX, kafka, no_effect, table};

/// Decodes the bytes of a configuration file: UTF-8 or UTF-16, with or without a byte order mark, or else
/// Latin-1, which is Java's encoding for properties.
///
/// # Errors
/// Fails if the bytes are not text in one of these encodings.
pub fn decode_file(bytes: &[u8]) -> Result<String, String> {
    // A file begins with an ASCII character, whose other byte in UTF-16 is zero.
    let unmarked = match bytes {
        [_, 0, ..] => UTF_16LE,
        [0, _, ..] => UTF_16BE,
        _ if std::str::from_utf8(bytes).is_ok() => UTF_8,
        _ => WINDOWS_1252,
    };
    let (encoding, mark) = Encoding::for_bom(bytes).unwrap_or((unmarked, 0));
    let (text, malformed) = encoding.decode_without_bom_handling(&bytes[mark..]);
    // Lines in another encoding, appended by a shell, would be lost without a word.
    let mixed = encoding != UTF_8 && encoding != WINDOWS_1252 && has_narrow_text(&bytes[mark..]);
    if malformed || mixed || text.contains('\0') {
        return Err("it is not text in one encoding (UTF-8, UTF-16 or Latin-1); save it as UTF-8".to_owned());
    }
    Ok(text.into_owned())
}

/// Returns whether `bytes` have a dotted name in single-byte characters, followed by `=`.
fn has_narrow_text(bytes: &[u8]) -> bool {
    let is_name = |byte: &u8| byte.is_ascii_lowercase() || b". ".contains(byte);
    bytes
        .windows(6)
        .any(|window| window[5] == b'=' && window[..5].iter().all(is_name))
}

/// Reads the entries of the file at `path`.
///
/// Valid TOML is read as TOML whatever the file is called, as release 0.1.0 did; simple properties mean the same in
/// both syntaxes. Anything else is read as properties, unless the name or the content says that TOML was meant.
pub(super) fn read(path: &str, text: &str) -> Reading {
    let has_extension = |wanted: &str| {
        let extension = Path::new(path).extension();
        extension.is_some_and(|extension| extension.eq_ignore_ascii_case(wanted))
    };
    let mut toml_errors = match source::read_toml(path, text) {
        Ok(mut entries) => {
            if has_extension("properties") {
                entries
                    .iter_mut()
                    .for_each(|entry| entry.dialect = Dialect::Kafka);
            }
            return checked(entries, Reading::default());
        }
        Err(errors) => errors,
    };
    let (entries, mut reading) = read_properties(path, text);
    let has_settings = entries.iter().any(|entry| is_known(&entry.name));
    if has_extension("properties") {
        if !has_settings && !entries.is_empty() {
            reading.errors.push(entries[0].error(
                "no line of this file is a broker setting; expected Kafka's server.properties, with lines of KEY=VALUE",
            ));
        }
        return checked(entries, reading);
    }
    if has_settings && !entries.iter().any(looks_like_toml) {
        if !has_extension("toml") {
            return checked(entries, reading);
        }
        for error in &mut toml_errors {
            error
                .message
                .push_str("; if this is Kafka's server.properties, end its name in .properties");
        }
    }
    Reading {
        errors: toml_errors,
        ..Reading::default()
    }
}

fn is_known(name: &str) -> bool {
    table::find(name).is_some() || kafka::key(name).is_some() || no_effect::reason(name).is_some()
}

fn looks_like_toml(entry: &Entry) -> bool {
    entry.name.starts_with(['[', '"']) || entry.text().starts_with(['[', '"', '\''])
}

/// Adds `entries` to `reading`, and rejects lines that Kafka would skip although they were meant to take effect.
fn checked(entries: Vec<Entry>, mut reading: Reading) -> Reading {
    for entry in entries {
        let name = &entry.name;
        if name == "export" || name.starts_with(KAFKA_ENV_PREFIX) || name.starts_with(ENV_PREFIX) {
            reading.errors.push(
                entry.error(
                    "this line sets an environment variable; a file takes names such as num.partitions",
                ),
            );
        } else {
            reading.entries.push(entry);
        }
    }
    reading
}

/// Reads Java properties. Of several lines with one key the last counts, as in Kafka.
fn read_properties(path: &str, text: &str) -> (Vec<Entry>, Reading) {
    let origin = |line| Origin::File {
        path: path.to_owned(),
        line,
        column: 1,
    };
    // The parser drops a last line that ends in a backslash unless a line follows.
    let text = text
        .replace("\r\n", "\n")
        .replace('\r', "\n")
        .replace('\u{feff}', "")
        + "\n";
    let lines: Vec<&str> = text.lines().collect();
    let is_comment = |line: usize| {
        let line = lines.get(line.saturating_sub(1));
        line.is_some_and(|line| line.trim_start().starts_with(['#', '!']))
    };
    let (mut entries, mut reading) = (Vec::<Entry>::new(), Reading::default());
    for line in PropertiesIter::new_with_encoding(text.as_bytes(), UTF_8) {
        let (number, content) = match line {
            Ok(line) => (line.line_number(), line.consume_content()),
            Err(error) => {
                let number = error.line_number().unwrap_or(1);
                // Java does not look at escapes in comments, such as the one in C:\users.
                if !is_comment(number) {
                    reading.errors.push(SettingError {
                        origin: origin(number),
                        message: "\\u is not followed by the four hex digits of a character; write a backslash as \\\\"
                            .to_owned(),
                    });
                }
                continue;
            }
        };
        let LineContent::KVPair(key, value) = content else {
            continue;
        };
        let (key, value) = without_invisible_spaces(&key, &value);
        if is_comment(number) || (key.is_empty() && value.is_empty()) {
            continue;
        }
        let entry = Entry::new(key, value, origin(number), Dialect::Kafka);
        if let Some(at) = entries.iter().position(|earlier| earlier.name == key) {
            reading.warnings.extend(entries.remove(at).replaced_by(&entry));
        }
        entries.push(entry);
    }
    (entries, reading)
}

/// Trims key and value, also of the spaces that text copied from a web page has and Java takes for letters.
fn without_invisible_spaces<'a>(key: &'a str, value: &'a str) -> (&'a str, &'a str) {
    let is_space = |c: char| c.is_whitespace() || c == '\u{200b}';
    let (key, value) = (key.trim_matches(is_space), value.trim_matches(is_space));
    match value.split_once('=') {
        // Indented by such a space and then an ordinary one, at which the parser ended the key.
        Some((key_in_value, rest)) if key.is_empty() => {
            (key_in_value.trim_matches(is_space), rest.trim_matches(is_space))
        }
        _ => (key, value),
    }
}
