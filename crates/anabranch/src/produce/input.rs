//! The input flags of `produce`, and the records that they make of a source.

use std::collections::BTreeSet;
use std::io::BufRead;
use std::path::Path;

use clap::ValueEnum;
use encoding_rs::Encoding;

use super::csv::CsvRecords;
use super::json_stream::JsonStream;
use super::{json, unescape};
use crate::failure::{Failure, Outcome};
use crate::number::number;
use crate::record::Record;
use crate::text::{self, Column, Decoded, HeaderRow, Lines, Table, unreadable};

pub(super) const JSON_HINT: &str = "a record is like {\"key\":\"k\",\"value\":\"v\",\"headers\":{\"h\":\"x\"}}; \
    to send whole objects as values, use --key-field NAME or --input lines";

pub(super) const ENCODING_HINT: &str =
    "save it as UTF-8, or name its encoding, for example --encoding windows-1252";

/// The format of the input.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum Input {
    /// Each line is a value, byte for byte.
    Lines,
    /// JSON objects with key, value, headers and timestamp.
    Json,
    /// Each line is key, separator, value.
    Kv,
    /// The rows of a table.
    Csv,
}

/// How input becomes records.
#[derive(Debug, clap::Args)]
pub(super) struct Reading {
    /// The format: lines (byte for byte), kv (key and value), json or csv.
    #[arg(
        long,
        value_enum,
        default_value = "lines",
        value_name = "FORMAT",
        hide_possible_values = true,
        help_heading = "Input"
    )]
    pub(super) input: Input,
    /// What separates key and value; \t is a tab [kv only].
    #[arg(
        short = 'K',
        long,
        value_name = "TEXT",
        default_value = ":",
        help_heading = "Input"
    )]
    key_separator: String,
    /// Send each object whole, with this field as its key: a name, or a JSON Pointer like /customer/id [json only].
    #[arg(long, value_name = "NAME", help_heading = "Input")]
    key_field: Option<String>,
    /// The column with the key: its name, or its number from 1 [csv only].
    #[arg(long, value_name = "COLUMN", help_heading = "Input")]
    key_column: Option<Column>,
    /// The column with the value; by default the value is the row as JSON [csv only].
    #[arg(long, value_name = "COLUMN", help_heading = "Input")]
    value_column: Option<Column>,
    /// The character between columns; by default , ; | or \t is detected [csv only].
    #[arg(long, value_name = "CHAR", value_parser = delimiter, help_heading = "Input")]
    delimiter: Option<u8>,
    /// Whether the first row names the columns; needed unless a column is given by name [csv only].
    #[arg(
        long,
        value_enum,
        value_name = "auto|yes|no",
        hide_possible_values = true,
        help_heading = "Input"
    )]
    csv_header: Option<HeaderRow>,
    /// Skip this many lines at the top of each file [csv only].
    #[arg(long, value_name = "N", value_parser = number("a whole number of lines", 0u64..), help_heading = "Input")]
    skip_lines: Option<u64>,
    /// The encoding, if not UTF-8 and without a byte order mark: windows-1252, shift_jis, ... [kv, json, csv].
    #[arg(long, value_name = "NAME", value_parser = text::encoding, help_heading = "Input")]
    encoding: Option<&'static Encoding>,
}

fn delimiter(text: &str) -> Result<u8, String> {
    match unescape(text)[..] {
        [byte] if !b"\"\r\n".contains(&byte) => Ok(byte),
        _ => Err("expected one ASCII character, or \\t for a tab".to_owned()),
    }
}

impl Reading {
    /// Rejects flags that the format has no use for.
    pub(super) fn check(&self) -> Outcome {
        let flags = [
            ("--key-field", self.key_field.is_some(), Input::Json, "json"),
            ("--key-column", self.key_column.is_some(), Input::Csv, "csv"),
            ("--value-column", self.value_column.is_some(), Input::Csv, "csv"),
            ("--delimiter", self.delimiter.is_some(), Input::Csv, "csv"),
            ("--csv-header", self.csv_header.is_some(), Input::Csv, "csv"),
            ("--skip-lines", self.skip_lines.is_some(), Input::Csv, "csv"),
        ];
        for (flag, is_given, input, name) in flags {
            if is_given && input != self.input {
                return Err(Failure::usage(format!("{flag} needs --input {name}")));
            }
        }
        match self.input {
            Input::Lines if self.encoding.is_some() => Err(Failure::usage(
                "--encoding needs --input kv, json or csv; lines are sent byte for byte",
            )),
            Input::Csv if self.key_separator != ":" => {
                Err(Failure::usage("--key-separator needs --input kv")
                    .hint("--delimiter separates the columns of a table"))
            }
            _ if self.key_separator.is_empty() => Err(Failure::usage("--key-separator must not be empty")),
            _ => Ok(()),
        }
    }

    /// Starts to read `source`, which messages call `name`.
    pub(super) fn records<R: BufRead>(&self, name: &str, source: R) -> Outcome<Records<R>> {
        let decoded = |source| text::decoded(source, self.encoding).map_err(|error| unreadable(name, &error));
        let mut notes = Notes::default();
        let format = match self.input {
            Input::Lines => {
                let extension = Path::new(name).extension().unwrap_or_default();
                if ["csv", "tsv"]
                    .iter()
                    .any(|known| extension.eq_ignore_ascii_case(known))
                {
                    notes.once("table", || {
                        format!("note: each line of {name} is sent as it is, a header too; --input csv reads it as a table")
                    });
                }
                Format::Lines(Lines::new(name, source))
            }
            Input::Kv => Format::Kv(Lines::new(name, decoded(source)?), unescape(&self.key_separator)),
            Input::Json => Format::Json(JsonStream::new(name, decoded(source)?), self.key_field.clone()),
            Input::Csv => {
                let table = Table::open(name, decoded(source)?, &self.table_options())?;
                notes.once("layout", || format!("note: {}", table.layout()));
                let records = CsvRecords::new(table, self.key_column.as_ref(), self.value_column.as_ref())?;
                Format::Csv(Box::new(records))
            }
        };
        Ok(Records { format, notes })
    }

    fn table_options(&self) -> text::Options {
        let columns = self.key_column.iter().chain(&self.value_column);
        text::Options {
            delimiter: self.delimiter,
            header: self.csv_header.unwrap_or_default(),
            skip_lines: self.skip_lines.unwrap_or(0),
            names: columns.filter_map(Column::name).collect(),
            is_strict: true,
        }
    }
}

/// Messages for the user, one of each kind.
#[derive(Default)]
pub(super) struct Notes {
    kinds: BTreeSet<&'static str>,
    /// Those that have not been printed.
    pub(super) pending: Vec<String>,
}

impl Notes {
    pub(super) fn once(&mut self, kind: &'static str, text: impl FnOnce() -> String) {
        if self.kinds.insert(kind) {
            self.pending.push(text());
        }
    }
}

enum Format<R> {
    Lines(Lines<R>),
    /// With the separator.
    Kv(Lines<Decoded<R>>, Vec<u8>),
    /// With `--key-field`.
    Json(JsonStream<Decoded<R>>, Option<String>),
    Csv(Box<CsvRecords<Decoded<R>>>),
}

/// The records of one source.
pub(super) struct Records<R> {
    format: Format<R>,
    pub(super) notes: Notes,
}

impl<R: BufRead> Records<R> {
    /// Returns the next record; `None` at the end.
    pub(super) fn next(&mut self) -> Outcome<Option<Record>> {
        match &mut self.format {
            Format::Lines(lines) => Ok(lines.next_exact()?.map(|line| {
                if lines.number() == 1 && Encoding::for_bom(&line).is_some() {
                    let text = "begins with a byte order mark; --input lines sends it and decodes nothing";
                    self.notes
                        .once("mark", || format!("warning: {} {text}", lines.name()));
                }
                Record {
                    value: Some(line),
                    ..Record::default()
                }
            })),
            Format::Kv(lines, separator) => next_pair(lines, separator),
            Format::Csv(records) => records.next(&mut self.notes),
            Format::Json(stream, key_field) => {
                let Some((line, object)) = stream.next()? else {
                    return Ok(None);
                };
                let record = match key_field {
                    Some(key_field) => json::event(&object, key_field),
                    None => json::record(&object),
                };
                record.map(Some).map_err(|wrong| {
                    let failure = stream.wrong(line + wrong.lines_below, &wrong.why);
                    if key_field.is_some() {
                        failure
                    } else {
                        failure.hint(JSON_HINT)
                    }
                })
            }
        }
    }
}

fn find(bytes: &[u8], part: &[u8]) -> Option<usize> {
    bytes.windows(part.len()).position(|window| window == part)
}

/// Returns a line or a cell as text. `wrong` makes the failure for its place.
pub(super) fn checked_text(bytes: &[u8], wrong: impl Fn(&str) -> Failure) -> Outcome<&str> {
    let text = std::str::from_utf8(bytes).map_err(|_| wrong("it is not UTF-8").hint(ENCODING_HINT))?;
    if text.starts_with('\u{feff}') {
        return Err(wrong("it has a byte order mark, as where two files were joined")
            .hint("name each file by itself, or save the text as UTF-8 without such marks"));
    }
    Ok(text)
}

fn next_pair(lines: &mut Lines<impl BufRead>, separator: &[u8]) -> Outcome<Option<Record>> {
    while let Some(line) = lines.next_text()? {
        checked_text(&line, |why| lines.wrong(why))?;
        let Some(at) = find(&line, separator) else {
            if line.trim_ascii().is_empty() {
                continue;
            }
            let separator = String::from_utf8_lossy(separator).escape_debug().to_string();
            return Err(lines
                .wrong(&format!("there is no \"{separator}\" between key and value"))
                .hint("--key-separator names another separator; --input lines takes the line as it is"));
        };
        let (key, value) = (&line[..at], &line[at + separator.len()..]);
        let opens_quote = key.starts_with(b"\"") && !key[1..].contains(&b'"');
        if opens_quote && find(value, &[b"\"", separator].concat()).is_some() {
            return Err(lines
                .wrong("the key is in quotation marks and contains the separator")
                .hint("--input csv --key-column 1 --value-column 2 reads quoted cells"));
        }
        return Ok(Some(Record {
            key: Some(key.to_vec()),
            value: Some(value.to_vec()),
            ..Record::default()
        }));
    }
    Ok(None)
}
