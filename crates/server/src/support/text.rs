//! Turns the bytes of a small file into text, and that into Java properties.

use std::fmt;
use std::path::Path;

use encoding_rs::UTF_8;
use java_properties::{LineContent, PropertiesIter};

/// Decodes a file of settings or secrets: UTF-8, or what its byte order mark says.
///
/// # Errors
/// Fails if the bytes are anything else.
pub fn decode_file(bytes: &[u8]) -> Result<String, String> {
    match UTF_8.decode(bytes) {
        (text, _, false) if !text.contains('\0') => Ok(text.into_owned()),
        _ => Err("it is neither UTF-8 nor UTF-16 with a byte order mark; save it as UTF-8".to_owned()),
    }
}

/// Reads a file and decodes it with [`decode_file`].
pub(crate) fn read_text(path: &Path) -> Result<String, String> {
    decode_file(&std::fs::read(path).map_err(|error| error.to_string())?)
}

/// One logical line of a file of properties.
#[derive(Debug, PartialEq, Eq)]
pub struct PropertyLine {
    /// The number of its first line, from 1.
    pub number: usize,
    /// Its name, without white space around it.
    pub name: String,
    /// Its value, likewise; `None` if the name stands alone, which Java takes for an empty value.
    pub value: Option<String>,
}

/// A line that is no property. It has the line's number and never its text, which may be a password.
#[derive(Debug, PartialEq, Eq)]
pub enum PropertyError {
    /// A `\u` lacks its digits.
    Escape(usize),
    /// The name is not ASCII.
    Name(usize),
}

impl PropertyError {
    /// Returns the number of the line, from 1.
    pub fn line(&self) -> usize {
        let (Self::Escape(line) | Self::Name(line)) = self;
        *line
    }
}

impl fmt::Display for PropertyError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Escape(_) => {
                "\\u is not followed by the four hex digits of a character; write a backslash as \\\\"
            }
            Self::Name(_) => {
                "expected NAME=VALUE, with a name in ASCII; if the file mixes encodings, save it as UTF-8"
            }
        })
    }
}

/// White space, and what editors and web pages leave in its place.
fn is_blank(c: char) -> bool {
    c.is_whitespace() || matches!(c, '\u{200b}' | '\u{feff}')
}

/// Reads properties as Java does. In the values of the `literal` names a backslash is no escape.
pub fn read_properties(text: &str, literal: &[&str]) -> Vec<Result<PropertyLine, PropertyError>> {
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    let lines = Vec::from_iter(text.lines().map(|line| line.trim_start_matches(is_blank)));
    let escaped = |line: &&str| match line.split_once('=') {
        Some((name, _)) if literal.contains(&name.trim_end_matches(is_blank)) => {
            line.replace('\\', "\\\\") + "\n"
        }
        _ => format!("{line}\n"),
    };
    let text = String::from_iter(lines.iter().map(escaped));
    let line = |number: usize| lines.get(number.saturating_sub(1)).copied().unwrap_or_default();
    let property = |parsed: Result<java_properties::Line, java_properties::PropertiesError>| {
        let parsed = match parsed.map_err(|error| error.line_number().unwrap_or(1)) {
            Ok(parsed) => parsed,
            // Java does not look at escapes in comments, such as the one in C:\users.
            Err(number) => {
                return (!line(number).starts_with(['#', '!'])).then_some(Err(PropertyError::Escape(number)));
            }
        };
        let number = parsed.line_number();
        let LineContent::KVPair(name, value) = parsed.consume_content() else {
            return None;
        };
        let name = name.trim_matches(is_blank);
        let value = value.trim_matches(is_blank);
        let has_value = !value.is_empty() || line(number).contains(['=', ':']);
        let found = PropertyLine {
            number,
            name: name.to_owned(),
            value: has_value.then(|| value.to_owned()),
        };
        Some(
            name.is_ascii()
                .then_some(found)
                .ok_or(PropertyError::Name(number)),
        )
    };
    PropertiesIter::new_with_encoding(text.as_bytes(), UTF_8)
        .filter_map(property)
        .collect()
}

/// Reads the names and values in a file of client properties.
pub(crate) fn client_properties(path: &Path) -> Result<Vec<(String, String)>, String> {
    let text = read_text(path).map_err(|why| format!("cannot read it: {why}"))?;
    let pair = |line: Result<PropertyLine, PropertyError>| match line {
        Ok(line) => Ok((line.name, line.value.unwrap_or_default())),
        Err(error) => Err(format!("line {}: {error}", error.line())),
    };
    read_properties(&text, &[]).into_iter().map(pair).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_comment_of_a_clients_file_may_have_a_windows_path() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "# from C:\\users\\anna\r\nsasl.password=a\\\\b\\").unwrap();
        let pairs = client_properties(file.path()).unwrap();
        assert_eq!(pairs, [("sasl.password".to_owned(), "a\\b".to_owned())]);
    }
}
