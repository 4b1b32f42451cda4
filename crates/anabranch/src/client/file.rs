//! Finds and reads a file of client properties, as Java or as librdkafka writes it.

use std::io::Read;
use std::path::{Path, PathBuf};

use anabranch_server::settings::{
    COMMAND_CONFIG_VARIABLE, PROFILE_VARIABLE, PropertyError, PropertyLine, decode_file, read_properties,
};

use super::properties::Property;
use crate::failure::{Failure, Outcome, reason};
use crate::output;

const FILE_BYTES_MAX: u64 = 1 << 20;

const PROFILE_SUFFIX: &str = ".properties";

/// Names that only librdkafka has, and whose values may have a backslash. There it is no escape.
const LITERAL: [&str; 7] = [
    "https.ca.location",
    "sasl.oauthbearer.client.secret",
    "sasl.username",
    "sasl.password",
    "ssl.ca.location",
    "ssl.certificate.location",
    "ssl.key.location",
];

/// The flags that name a file of client properties.
#[derive(Debug, Clone, Default, clap::Args)]
#[command(next_help_heading = "Connection")]
pub(crate) struct ClientFile {
    /// A file with TLS and login properties, for Java or librdkafka [env: ANABRANCH_COMMAND_CONFIG].
    #[arg(long, global = true, value_name = "FILE")]
    pub(super) command_config: Option<PathBuf>,
    /// Use ~/.config/anabranch/profiles/NAME.properties as that file [env: ANABRANCH_PROFILE].
    #[arg(long, global = true, value_name = "NAME")]
    pub(super) profile: Option<String>,
}

impl ClientFile {
    pub(super) fn of_environment() -> ClientFile {
        let variable = |name| std::env::var_os(name).filter(|value| !value.is_empty());
        ClientFile {
            command_config: variable(COMMAND_CONFIG_VARIABLE).map(PathBuf::from),
            profile: variable(PROFILE_VARIABLE).map(|name| name.to_string_lossy().into_owned()),
        }
    }

    pub(super) fn is_named(&self) -> bool {
        self.command_config.is_some() || self.profile.is_some()
    }

    /// Returns the file's properties in order; none if no file is named.
    pub(super) fn read(&self) -> Outcome<Vec<Property>> {
        match (&self.command_config, &self.profile) {
            (None, None) => Ok(Vec::new()),
            // Kafka's tools take a relative path from the working directory. A profile is used from anywhere.
            (Some(path), None) => read(path, Path::new("")),
            (None, Some(name)) => {
                let directory = profiles()?;
                read(&profile(&directory, name)?, &directory)
            }
            (Some(_), Some(_)) => Err(Failure::usage(format!(
                "--command-config ({COMMAND_CONFIG_VARIABLE}) and --profile ({PROFILE_VARIABLE}) both name a file; use one"
            ))),
        }
    }
}

fn profiles() -> Outcome<PathBuf> {
    let configured = std::env::var_os("XDG_CONFIG_HOME").map(PathBuf::from);
    let base = configured
        .filter(|path| path.is_absolute())
        .or_else(|| Some(std::env::home_dir()?.join(".config")));
    let base = base.ok_or_else(|| Failure::usage("--profile needs HOME or XDG_CONFIG_HOME to be set"))?;
    Ok(base.join("anabranch/profiles"))
}

fn profile(directory: &Path, name: &str) -> Outcome<PathBuf> {
    if name.contains('/') {
        return Err(
            Failure::usage(format!("--profile {name:?} is a path, not a name"))
                .hint("--command-config FILE names any file"),
        );
    }
    let path = directory.join(format!("{name}{PROFILE_SUFFIX}"));
    if !matches!(path.try_exists(), Ok(false)) {
        return Ok(path);
    }
    let entries = std::fs::read_dir(directory).into_iter().flatten().flatten();
    let names = entries.filter_map(|entry| {
        Some(
            entry
                .file_name()
                .to_str()?
                .strip_suffix(PROFILE_SUFFIX)?
                .to_owned(),
        )
    });
    let mut names: Vec<String> = names.collect();
    names.sort();
    let create = format!("copy a client's properties to {}", path.display());
    Err(
        Failure::usage(format!("there is no profile {name:?}")).hint(match names.is_empty() {
            true => create,
            false => format!("use one of {names:?}, or {create}"),
        }),
    )
}

/// Reads a small text file, as the broker reads its configuration.
pub(crate) fn read_text(source: std::io::Result<impl Read>, name: &str) -> Outcome<String> {
    let mut bytes = Vec::new();
    let read = source.and_then(|source| source.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes));
    let text = match read {
        Ok(length) if length as u64 <= FILE_BYTES_MAX => decode_file(&bytes),
        Ok(_) => Err(format!("it is larger than {FILE_BYTES_MAX} bytes")),
        Err(error) => Err(reason(&error)),
    };
    text.map_err(|reason| Failure::usage(format!("cannot read {name}: {reason}")))
}

fn read(path: &Path, directory: &Path) -> Outcome<Vec<Property>> {
    let name = path.display().to_string();
    let lines = parse(&read_text(std::fs::File::open(path), &name)?)
        .map_err(|(line, reason)| Failure::usage(format!("{name}:{line}: {reason}")))?;
    if lines.is_empty() {
        output::say(&format!("note: {name} has no properties"));
    }
    for (line, ..) in lines.iter().filter(|(.., value)| is_quoted(value)) {
        output::say(&format!(
            "note: {name}:{line}: the quotes are taken as part of the value"
        ));
    }
    let property = |(line, key, value)| Property {
        name: key,
        value,
        line: Some(format!("{name}:{line}")),
        directory: directory.to_owned(),
    };
    Ok(lines.into_iter().map(property).collect())
}

fn is_quoted(value: &str) -> bool {
    value.len() > 1
        && ['"', '\'']
            .into_iter()
            .any(|quote| value.starts_with(quote) && value.ends_with(quote))
}

/// A line's number, with its name and value.
type Line = (usize, String, String);

/// Parses properties. An error has a line's number and never its text, which may be a password.
fn parse(text: &str) -> Result<Vec<Line>, (usize, String)> {
    let checked = |line: Result<PropertyLine, PropertyError>| {
        let PropertyLine { number, name, value } = line.map_err(|error| (error.line(), error.to_string()))?;
        let is_name = name
            .chars()
            .all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || "._-".contains(c));
        let why = match value {
            None => "expected NAME=VALUE; a value goes on in the next line only after a backslash",
            Some(value) if is_name && !name.is_empty() => return Ok((number, name, value)),
            Some(_) => "expected NAME=VALUE, with a name in lower case such as security.protocol",
        };
        Err((number, why.to_owned()))
    };
    read_properties(text, &LITERAL).into_iter().map(checked).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pairs(text: &str) -> Vec<String> {
        let lines = parse(text).unwrap().into_iter();
        lines
            .map(|(line, name, value)| format!("{line} {name}={value}"))
            .collect()
    }

    #[test]
    fn a_backslash_is_an_escape_for_java_only() {
        let text = "# C:\\users\\\r\nsasl.password = a\\tb\\\r\nclient.id: \\u00fc\\\\ \n\n  sasl.jaas.config=M \\\n   required;\nx=";
        assert_eq!(
            pairs(text),
            [
                "2 sasl.password=a\\tb\\",
                "3 client.id=ü\\",
                "5 sasl.jaas.config=M required;",
                "7 x="
            ]
        );
    }

    #[test]
    fn a_line_that_is_no_property_is_named_by_its_number() {
        for text in [
            "a=b\nsesame",
            "a=b\nSesame!=",
            "a=b\n=x",
            "a=b\n[section]",
            "a=b\nc=\\u12",
        ] {
            assert_eq!(parse(text).unwrap_err().0, 2, "{text}");
        }
    }
}
