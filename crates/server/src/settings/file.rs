//! Reads a configuration file: whether it is TOML or Java properties, and its entries.

use std::path::Path;

use super::source::{self, Dialect, Entry, Origin, Reading, SettingError};
use super::{ENV_PREFIX, KAFKA_ENV_PREFIX, kafka, no_effect, table};
use crate::support::text;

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
    let (mut entries, mut reading) = (Vec::<Entry>::new(), Reading::default());
    for line in text::read_properties(text, &[]) {
        let line = match line {
            Ok(line) => line,
            Err(error) => {
                reading.errors.push(SettingError {
                    origin: origin(error.line()),
                    message: error.to_string(),
                });
                continue;
            }
        };
        let value = line.value.unwrap_or_default();
        let entry = Entry::new(&line.name, &value, origin(line.number), Dialect::Kafka);
        if let Some(at) = entries.iter().position(|earlier| earlier.name == line.name) {
            reading.warnings.extend(entries.remove(at).replaced_by(&entry));
        }
        entries.push(entry);
    }
    (entries, reading)
}
